//! The leftovers that a failback deletes, because the other cluster has deleted its copy or their owners.

use std::collections::BTreeSet;

use farshore_common::inventory::{Id, Item, Leftover, Resource, deletion_order};
use farshore_common::meta;
use farshore_common::object::owners;
use farshore_ramen_api::inventory::{ObjectList, RemovableObject};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::super::Observed;
use super::super::contents::Contents;
use super::last_capture;
use crate::recipe::Group;

/// A leftover to delete.
#[derive(Clone, Debug, PartialEq)]
pub struct Deletion {
    /// Its kind, namespace, name and UID.
    pub object: RemovableObject,
    /// Whether the garbage collector deletes what it owns.
    pub cascades: bool,
    /// Whether it is deleted only because its owners are. They precede it.
    pub is_dependent: bool,
}

impl Deletion {
    /// Whether the object must be read first, for [`Self::objection`]. A Secret never is.
    pub fn is_checked(&self) -> bool {
        let resource = self.object.resource();
        is_custom(&resource) || (self.is_dependent && !resource.is_secret())
    }

    /// Whether it stays with an owner. `kept` has the UIDs of the objects whose deletion has failed.
    pub fn stays_with(&self, kept: &BTreeSet<&str>) -> bool {
        self.is_dependent && (self.object.owners.iter()).any(|it| kept.contains(it.as_str()))
    }

    /// What it has got since its capture that keeps it. An orphaning deletion adds a finalizer itself.
    pub fn objection(&self, live: &ObjectMeta) -> Option<&'static str> {
        if live.deletion_timestamp.is_some() {
            return None;
        }
        if meta::uid(live) != self.object.uid {
            return self.is_dependent.then_some("it has been recreated");
        }
        let has_finalizer = live.finalizers.as_ref().is_some_and(|it| !it.is_empty());
        let mut owners = live.owner_references.iter().flatten();
        if has_finalizer && is_custom(&self.object.resource()) {
            Some("its finalizer could delete data")
        } else if self.is_dependent && owners.any(|it| !self.object.owners.contains(&it.uid)) {
            Some("it has another owner")
        } else {
            None
        }
    }
}

/// Whether a kind may have a controller that does anything at all when one of its objects is deleted.
pub(in crate::vrg) fn is_custom(resource: &Resource) -> bool {
    let group = resource.group();
    group.contains('.') && !["networking.k8s.io", "rbac.authorization.k8s.io"].contains(&group)
}

/// Whether an object has neither of Velero's labels. To keep a leftover, its owner removes only that of the Restore.
pub(in crate::vrg) fn has_lost_labels(item: &Item) -> bool {
    let is_veleros = |key: &String| key.starts_with("velero.io/") && key.ends_with("-name");
    !item.labels.keys().any(is_veleros)
}

impl Observed {
    /// The objects that this cluster has captured as the primary, and that the other neither requires nor accepts.
    pub(in crate::vrg) fn former_objects(&self) -> Vec<&RemovableObject> {
        let (Some(former), Some(asked)) = (&self.recorded().inventory, self.asked_objects()) else {
            return Vec::new();
        };
        let is_wanted = |id: Id| self.accepts(&id) || asked.required.iter().any(|it| it.id() == id);
        // The list comes from an archive in a store, which others can write.
        let namespaces = self.namespaces();
        let all = former.removable.iter();
        all.filter(|it| namespaces.contains(&it.namespace.as_str()) && !is_wanted(it.id()))
            .collect()
    }

    /// Those that a restore deletes if the other cluster reports their deletion. That must have captured the same namespaces
    /// whole.
    pub(in crate::vrg) fn removable_leftovers(&self) -> Vec<&RemovableObject> {
        let (Some(former), Some(asked), Some(plan)) = (
            &self.recorded().inventory,
            self.asked_objects(),
            self.valid_plan(),
        ) else {
            return Vec::new();
        };
        let is_whole = |group: &Group| group.is_default() && group.selector.is_none();
        // Velero knows many names for a kind, so any exclusion that this cluster lacked may be why an object is absent.
        let excludes_no_more = !asked.excluded.is_empty()
            && (asked.excluded.iter()).all(|it| former.objects.excluded.contains(it));
        if asked.truncated
            || !excludes_no_more
            || former.plan != self.current_plan()
            || !plan.restore.groups().all(is_whole)
        {
            return Vec::new();
        }
        let owns_a_claim = |uid: &str| {
            (self.claims.iter()).any(|claim| owners(claim).iter().any(|it| it.uid == uid))
        };
        let mut all = self.former_objects();
        all.retain(|it| !owns_a_claim(&it.uid));
        all
    }

    /// Those of them that the other cluster has deleted, followed by what they own. `is_captured` tells what it still has.
    pub(in crate::vrg) fn deleted_leftovers(
        &self,
        is_captured: &dyn Fn(&Id) -> bool,
    ) -> Vec<&RemovableObject> {
        let asked = self.asked_objects().unwrap_or_default();
        let mut all = self.removable_leftovers();
        all.retain(|it| !is_captured(&it.id()));
        // An operator may also recreate what it owns without being its controller.
        all.sort_by_key(|it| !is_custom(&it.resource()));
        let all = all.into_iter().filter_map(|object| {
            let owners = match is_deleted_there(&asked, object) {
                true => Vec::new(),
                false if object.owners.is_empty() => return None,
                false => object.owners.iter().map(String::as_str).collect(),
            };
            let uid = object.uid.as_str();
            Some(Leftover {
                object,
                uid,
                owners,
            })
        });
        deletion_order(all.collect())
    }

    /// Whether a restore updates only the objects that have kept Velero's label, which a recreated Secret has not.
    pub(in crate::vrg) fn skips_recreated_secrets(&self) -> bool {
        self.restore_groups().all(|(group, _)| !group.overwrite)
    }
}

/// Whether a user has deleted this very object on the other cluster. A controller's deletion is left to the controller here.
fn is_deleted_there(asked: &ObjectList, object: &RemovableObject) -> bool {
    !object.derived && asked.deleted.contains(&object.id().to_string())
}

/// What to delete before these contents are restored.
pub(super) fn deletions(o: &Observed, contents: &Contents) -> Vec<Deletion> {
    let restored = last_capture(o.recorded()).and_then(|it| it.start_time.as_ref());
    let former = (o.recorded().inventory.as_ref()).and_then(|it| it.capture_time.as_ref());
    // An older capture lacks what was created since.
    if restored <= former {
        return Vec::new();
    }
    let asked = o.asked_objects().unwrap_or_default();
    let recreated = contents.items().filter(|it| {
        it.resource.is_secret()
            && has_lost_labels(it)
            && asked.secrets.contains_key(&it.id.to_string())
    });
    let recreated = Vec::from_iter(recreated.map(|it| &it.id));
    let mut replaced = o.removable_leftovers();
    replaced.retain(|it| !it.derived && recreated.contains(&&it.id()));
    // Orphaning takes time, in which Velero would find the old Secret and skip the new one.
    let replaced = replaced.into_iter().map(|object| Deletion {
        object: object.clone(),
        cascades: true,
        is_dependent: false,
    });
    let deleted = o.deleted_leftovers(&|id| contents.has(id));
    let deleted = deleted.into_iter().map(|object| Deletion {
        object: object.clone(),
        // Its pods must stop. What any other object owns may still be wanted, or hold data.
        cascades: ["apps", "batch"].contains(&object.resource().group()),
        is_dependent: !is_deleted_there(&asked, object),
    });
    deleted.chain(replaced).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::vrg::inventory::tests::{after_restore, captured, compare, object, primary_with};
    use crate::vrg::tests::typed;

    fn widget(name: &str) -> Value {
        object("example.com/v1", "Widget", name, json!({}))
    }

    fn owned(version: &str, kind: &str, name: &str, by: &[&str]) -> Value {
        let reference = |by| json!({"kind": "Widget", "name": by, "uid": by, "controller": true});
        let owners = Vec::from_iter(by.iter().map(reference));
        object(
            version,
            kind,
            name,
            json!({"metadata": {"ownerReferences": owners}}),
        )
    }

    /// The deletions of a failback to `east`, which has these objects, from a cluster that has `now` of those `restored`.
    fn failback(
        east: &mut Observed,
        here: &[Value],
        restored: &[Value],
        now: &[Value],
    ) -> Vec<Deletion> {
        compare(east, here, &after_restore(restored, now));
        let status = east
            .vrg
            .status
            .get_or_insert_default()
            .kube_object_protection
            .get_or_insert_default();
        let capture = status.capture_to_recover_from.insert(Default::default());
        capture.start_time = typed(json!("2026-01-01T00:00:00Z"));
        deletions(east, &captured(now).contents)
    }

    fn uids(all: &[Deletion]) -> Vec<&str> {
        all.iter().map(|it| it.object.uid.as_str()).collect()
    }

    #[test]
    fn only_what_was_deleted_there_is_deleted_here() {
        let all = ["kept", "deleted", "never-arrived"].map(widget);
        let found = failback(&mut primary_with(&all), &all, &all[..2], &all[..1]);
        assert_eq!(uids(&found), ["deleted"]);
        let deletion = &found[0];
        assert!(deletion.is_checked() && !deletion.cascades);

        let mut live = json!({"uid": "deleted"});
        assert_eq!(deletion.objection(&typed(live.clone())), None);
        live["finalizers"] = json!(["example.com/bucket"]);
        assert!(deletion.objection(&typed(live.clone())).is_some());
        live["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        assert_eq!(deletion.objection(&typed(live)), None);
    }

    #[test]
    fn what_a_deleted_owner_owned_follows_it_unless_it_is_captured_or_has_another_owner() {
        let all = [
            object("apps/v1", "Deployment", "api", json!({})),
            widget("living"),
            owned("v1", "Secret", "orphaned", &["gone"]),
            widget("gone"),
            owned("example.com/v1", "Widget", "part", &["gone"]),
            owned("v1", "Secret", "key", &["part"]),
            owned("apps/v1", "Deployment", "web", &["gone"]),
            owned("v1", "ConfigMap", "shared", &["gone", "living"]),
            owned("apps/v1", "Deployment", "scaled-away", &["living"]),
        ];
        let mut east = primary_with(&all);
        let found = failback(&mut east, &all, &all, &all[..3]);
        assert_eq!(uids(&found), ["gone", "part", "web", "key"]);
        let [_, _, web, key] = &found[..] else {
            unreachable!()
        };
        assert!(web.cascades && web.is_checked() && !key.is_checked());
        assert!(web.stays_with(&["gone"].into()) && !web.stays_with(&["part"].into()));
        let owner = |uid| json!([{"apiVersion": "v1", "kind": "Any", "name": uid, "uid": uid}]);
        for (live, objection) in [
            (json!({"uid": "web"}), None),
            (
                json!({"uid": "web", "ownerReferences": owner("gone")}),
                None,
            ),
            (
                json!({"uid": "web", "ownerReferences": owner("new")}),
                Some("it has another owner"),
            ),
            (json!({"uid": "new"}), Some("it has been recreated")),
        ] {
            assert_eq!(web.objection(&typed(live)), objection);
        }

        // The operator is killed once the owner is gone, and with it the references.
        let orphans = [owned("apps/v1", "Deployment", "web", &[])];
        assert_eq!(failback(&mut east, &orphans, &all, &all[..3]), found);
    }

    #[test]
    fn a_dependent_that_its_controller_has_recreated_on_the_standby_is_deleted() {
        let before = [
            widget("kept"),
            widget("gone"),
            owned("v1", "ConfigMap", "old", &["gone"]),
        ];
        let mut here = before.to_vec();
        here[2]["metadata"]["uid"] = json!("recreated");
        here.push(owned("apps/v1", "Deployment", "later", &["gone"]));
        let found = failback(&mut primary_with(&before), &here, &before, &before[..1]);
        assert_eq!(uids(&found), ["gone", "recreated", "later"]);
    }

    #[test]
    fn an_owner_of_data_or_of_pods_stays_with_all_that_it_owns() {
        for (version, kind) in [
            ("v1", "PersistentVolumeClaim"),
            ("apps/v1", "StatefulSet"),
            ("v1", "Pod"),
        ] {
            let all = [
                object("apps/v1", "Deployment", "api", json!({})),
                widget("db"),
                owned("v1", "Secret", "key", &["db"]),
                owned("example.com/v1", "Widget", "shard", &["db"]),
                owned(version, kind, "data", &["shard"]),
            ];
            assert_eq!(
                failback(&mut primary_with(&all), &all, &all, &all[..1]),
                [],
                "{kind}"
            );
        }
    }
}
