//! Gives restored objects their owners back, which Velero strips.
//!
//! A reference needs the UID of the owner on this cluster: the garbage collector deletes an object with any other. So this
//! follows the last Restore. Restoring the owners first would let their controllers generate new passwords and keys.

use std::collections::BTreeMap;

use farshore_common::inventory::{Class, Id, Item, Resource};
use farshore_common::meta;
use farshore_common::object::text;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use serde_json::{Value, json};

use super::super::Observed;
use super::restores::{RESTORE_NAME, restore_labels};
use crate::kinds::JOB;
use crate::permission::Permission;

/// A captured object with its captured owners.
#[derive(Clone, Debug, PartialEq)]
pub struct Dependent {
    /// Its kind.
    pub resource: Resource,
    /// Its namespace and name.
    pub id: Id,
    /// The kind of each owner, and the reference to it without a UID.
    pub owners: Vec<(Resource, OwnerReference)>,
    /// The values of the label with which the VRG's Restores mark an object.
    restores: Vec<String>,
}

impl Dependent {
    /// What it takes to read it and its owners, and to change its owners on any cluster.
    pub fn permissions(&self) -> Vec<Permission> {
        let owners = self.owners.iter().map(|(kind, _)| ("get", kind));
        let all = owners.chain([("get", &self.resource), ("patch", &self.resource)]);
        all.map(|(verb, kind)| Permission::new(verb, kind, &self.id.namespace))
            .chain([self.deletion()])
            .collect()
    }

    /// Whether to try the patch although these permissions are denied. Only some API servers, such as OpenShift's, ask
    /// for `delete`, and none tells beforehand.
    pub fn may_succeed_without(&self, denied: &[Permission]) -> bool {
        denied.iter().all(|it| *it == self.deletion())
    }

    fn deletion(&self) -> Permission {
        Permission::new("delete", &self.resource, &self.id.namespace)
    }

    /// The merge patch that adds the owners that it lacks. `owners` has what this cluster has of each of [`Self::owners`].
    /// An object that Ramen has not restored is this cluster's own, and stays as it is.
    pub fn patch(&self, live: &ObjectMeta, owners: &[Option<ObjectMeta>]) -> Option<Value> {
        let restored_by = meta::label(live, RESTORE_NAME);
        if self.restores.iter().all(|it| it != restored_by) {
            return None;
        }
        let mut all = live.owner_references.clone().unwrap_or_default();
        let known = all.len();
        for ((_, reference), owner) in self.owners.iter().zip(owners) {
            let Some(owner) = owner.as_ref().filter(|it| it.deletion_timestamp.is_none()) else {
                continue;
            };
            let (uid, controls) = (meta::uid(owner), reference.controller == Some(true));
            let conflicts =
                |it: &OwnerReference| it.uid == uid || (controls && it.controller == Some(true));
            if !all.iter().any(conflicts) {
                all.push(OwnerReference {
                    uid: uid.into(),
                    ..reference.clone()
                });
            }
        }
        // Not its resourceVersion: controllers keep writing the status of a new object.
        (all.len() > known).then(|| json!({"metadata": {"uid": live.uid, "ownerReferences": all}}))
    }
}

/// The objects to give their owners once the group of this step is restored. None before the last group.
pub(super) fn dependents(o: &Observed, index: usize) -> Vec<Dependent> {
    let Some(contents) = o.needs.restoring.as_ref().map(|it| &it.contents) else {
        return Vec::new();
    };
    if o.restore_groups()
        .last()
        .is_none_or(|(_, last)| last != index)
    {
        return Vec::new();
    }
    let restores = o.restore_groups().flat_map(|(_, at)| restore_labels(o, at));
    let (restores, namespaces) = (Vec::from_iter(restores), o.namespaces());
    let inside = (contents.items()).filter(|it| namespaces.contains(&it.id.namespace.as_str()));
    let by_uid = BTreeMap::from_iter(inside.map(|it| (it.uid.as_str(), it)));
    // An operator takes a Job of its own for work that it has begun. No volume is put at the garbage collector's mercy.
    let is_linked = |item: &&Item| item.id.kind != JOB.kind && item.class != Class::Volume;
    let all = by_uid
        .values()
        .copied()
        .filter(is_linked)
        .filter_map(|item| {
            let owners = contents.references(item).filter_map(|reference| {
                let owner = by_uid.get(text(&reference["uid"]))?;
                // Without blockOwnerDeletion, which takes a permission on the owner's finalizers.
                let reference = OwnerReference {
                    api_version: owner.resource.api_version.clone(),
                    kind: owner.id.kind.clone(),
                    name: owner.id.name.clone(),
                    controller: reference["controller"].as_bool(),
                    ..OwnerReference::default()
                };
                Some((Resource::clone(&owner.resource), reference))
            });
            let owners = Vec::from_iter(owners);
            (!owners.is_empty()).then(|| Dependent {
                resource: Resource::clone(&item.resource),
                id: item.id.clone(),
                owners,
                restores: restores.clone(),
            })
        });
    all.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vrg::inventory::tests::{captured, discovered, object};
    use crate::vrg::tests::typed;

    #[test]
    fn only_a_restored_object_without_another_controller_gets_its_owner() {
        let owned =
            |by: &str| json!({"metadata": {"ownerReferences": [{"uid": by, "controller": true}]}});
        let mut o = discovered();
        let objects = [
            object("example.com/v1", "Database", "db", json!({})),
            object("v1", "Service", "db-rw", owned("db")),
            object("batch/v1", "Job", "db-init", owned("db")),
            object("v1", "Service", "other", owned("not-captured")),
        ];
        o.needs.restoring = Some(captured(&objects).into());
        let [service] = &dependents(&o, 0)[..] else {
            panic!("only one object is linked");
        };
        let needs = |verb| Permission::new(verb, &service.resource, &service.id.namespace);
        assert!(service.permissions().contains(&needs("delete")));
        assert!(service.may_succeed_without(&[needs("delete")]));
        assert!(!service.may_succeed_without(&[needs("patch"), needs("delete")]));
        let patch = |live: Value, owner: Value| service.patch(&typed(live), &[typed(owner)]);
        let (labels, owner) = (json!({RESTORE_NAME: "ops--shop--0"}), json!({"uid": "new"}));
        let reference = json!({"apiVersion": "example.com/v1", "kind": "Database", "name": "db", "uid": "new", "controller": true});
        assert_eq!(
            patch(json!({"uid": "live", "labels": labels}), owner.clone()),
            Some(json!({"metadata": {"uid": "live", "ownerReferences": [reference]}}))
        );
        assert_eq!(patch(json!({"labels": labels}), Value::Null), None);
        assert_eq!(patch(json!({}), owner), None);
        let controlled = json!({"labels": labels, "ownerReferences": [reference]});
        assert_eq!(patch(controlled, json!({"uid": "another"})), None);
    }
}
