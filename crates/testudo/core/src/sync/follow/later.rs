//! The objects that were created after a restored point. Velero deletes none, and any of them may be the damage.
//!
//! They are deleted on the standby before it starts, and on the former primary by the first sync to it. Until then the sync
//! keeps them in its status, which the sites' copies carry. Only what a sync has copied, or the undo point holds, is
//! ever deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_common::object::{creation_time, finalizers, is_deleted, owners, uid};
use farshore_common::{Cause, CauseKind, Seen};
use farshore_testudo_api::app_restore::{AppRestoreSpec, Volume};
use farshore_testudo_api::sync::{LaterObject, LaterObjects, Run, SyncStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::record::{self, Id, NAMESPACES, Record};
use crate::app_restore::Contents;
use crate::claim_marks;
use crate::kinds::PERSISTENT_VOLUME_CLAIM as CLAIM;
use crate::other_engines::protector;
use crate::sync::points::is_deletable;

/// How far a cluster's clock may be behind the hub's.
const SKEW: Duration = Duration::from_mins(1);

/// The rules for a sync's `status.laterObjects`.
#[derive(Clone, Debug)]
pub struct Later(pub LaterObjects);

fn claim(volume: &Volume) -> Id {
    Id {
        resource: CLAIM.plural.into(),
        namespace: volume.namespace.clone(),
        name: volume.pvc.clone(),
    }
}

impl Later {
    /// What a sync has recorded.
    pub fn of(sync: &SyncStatus) -> Option<Self> {
        sync.later_objects.clone().map(Self)
    }

    /// For the run of a point, with the sync's `volumes`. An earlier attempt may have deleted its objects on the standby.
    pub fn new(sync: &SyncStatus, primary: &str, run: &Run, volumes: &[Volume]) -> Self {
        let mut later = Self(LaterObjects {
            cluster: primary.into(),
            after: run.backup_time.clone(),
            objects: Self::of(sync).map(|it| it.0.objects).unwrap_or_default(),
        });
        later.add_claims(volumes.iter().filter(|it| is_deletable(it, run)));
        later
    }

    /// Adds what the syncs have restored. A rebuilt hub has no record, and knows only the `latest` backup.
    pub fn add(&mut self, mut record: Record, restore: &AppRestoreSpec, latest: &Contents) {
        let copied = record.clone().copied();
        record.take(String::new(), restore, latest, &Value::Null);
        self.extend(record, |id| copied.contains(&String::from(id.clone())));
    }

    /// Adds the objects of the undo point, some of which only the former primary has.
    pub fn add_undo_objects(&mut self, restore: &AppRestoreSpec, undo: &Contents) {
        let mut record = Record::default();
        record.take(String::new(), restore, undo, &Value::Null);
        self.extend(record, |_| true);
    }

    /// Adds PVCs whose data a backup holds.
    pub fn add_claims<'a>(&mut self, volumes: impl Iterator<Item = &'a Volume>) {
        let entry = || LaterObject {
            api_version: CLAIM.api_version.into(),
            kind: CLAIM.kind.into(),
            copied: true,
        };
        self.0
            .objects
            .extend(volumes.map(|it| (claim(it).into(), entry())));
    }

    fn extend(&mut self, record: Record, is_copied: impl Fn(&Id) -> bool) {
        for (id, entry) in record.objects {
            // An operator's own bookkeeping, which no credential is expected to reach.
            let is_derived = id.is_custom() && entry.controller.is_some();
            if id.resource != NAMESPACES && !is_derived {
                let entry = LaterObject {
                    api_version: entry.api_version,
                    kind: entry.kind,
                    copied: is_copied(&id),
                };
                // The record forgets what an earlier attempt has deleted.
                self.0.objects.entry(id.into()).or_insert(entry);
            }
        }
    }

    /// Leaves out what has just been restored.
    pub fn spare(&mut self, contents: &Contents, volumes: &[Volume]) {
        let mut restored: BTreeSet<Id> = record::saved(contents);
        restored.extend(volumes.iter().map(claim));
        self.0
            .objects
            .retain(|id, _| !restored.contains(&id.clone().into()));
    }

    /// Each object, with enough of its manifest to address it.
    pub fn objects(&self) -> Vec<(Id, Value)> {
        let all = self.0.objects.iter().map(|(id, object)| {
 let id = Id::from(id.clone());
            let manifest = json!({"apiVersion": object.api_version, "kind": object.kind, "metadata": {"namespace": id.namespace}});
            (id, manifest)
        });
        all.collect()
    }

    /// The UID to delete, if any; or why the object stays although it should go.
    pub fn judge(
        &self,
        instance: &str,
        id: &Id,
        live: Seen<ObjectMeta>,
    ) -> Result<Option<String>, Cause> {
        let Some(live) = live.known()? else {
            return Ok(None);
        };
        // An older one is missing from the point for another reason, such as a filter.
        let is_older = creation_time(&live).is_some_and(|at| at + SKEW < self.0.after.0);
        let listed = self.0.objects.get(&String::from(id.clone()));
        let has_owner = id.resource != CLAIM.plural && !owners(&live).is_empty();
        if is_older || has_owner || is_deleted(&live) {
            Ok(None)
        } else if listed.is_some_and(|it| !it.copied) {
            Err("no sync is known to have created it".into())
        } else if id.resource == CLAIM.plural
            && (claim_marks::own_mark(&live, instance).is_none() || protector(&live).is_some())
        {
            Err("it is not marked as the instance's own".into())
        } else if id.is_custom() && !finalizers(&live).is_empty() {
            Err("its finalizer could delete what both clusters share".into())
        } else {
            Ok(Some(uid(&live).into()))
        }
    }
}

/// The message about the objects that stay on a cluster, if any do.
pub fn left(cluster: &str, velero_namespace: &str, all: &[(Id, Cause)]) -> Option<String> {
    let (first, why) = all.first()?;
    let names = Vec::from_iter(all.iter().map(|(id, _)| String::from(id.clone())));
    let advice = match why.kind {
        CauseKind::Forbidden => {
            let namespaces = BTreeMap::from([(cluster.to_owned(), velero_namespace.to_owned())]);
            format!("Run: {}", record::grant(first, cluster, &namespaces))
        }
        _ => "Delete them there.".into(),
    };
    Some(format!(
        "Cluster {cluster} may have objects from after the restored point: {}. Cannot delete the first: {why}. {advice}",
        record::list(&names)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::typed;

    #[test]
    fn an_object_stays_if_it_is_older_or_not_copied_or_has_an_owner_or_an_operators_finalizer() {
        let objects = json!({"secrets/shop/foreign": {"apiVersion": "v1", "kind": "Secret", "copied": false}});
        let later = Later(typed(
            json!({"cluster": "east", "after": "2027-01-01T12:00:00Z", "objects": objects}),
        ));
        let deletes = |id: &str, metadata: Value| {
            let judged = later.judge(
                "shop",
                &Id::from(id.to_owned()),
                Seen::Present(typed(metadata)),
            );
            judged.ok().map(|uid| uid.is_some())
        };
        let created = |hour: u8| json!({"creationTimestamp": format!("2027-01-01T{hour}:00:00Z")});
        let owned = json!({"ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "1"}]});
        assert_eq!(deletes("secrets/shop/a", created(13)), Some(true));
        assert_eq!(deletes("secrets/shop/foreign", created(13)), None);
        assert_eq!(deletes("secrets/shop/a", created(11)), Some(false));
        assert_eq!(deletes("secrets/shop/a", owned.clone()), Some(false));
        assert_eq!(
            deletes("persistentvolumeclaims/shop/a", owned.clone()),
            None
        );
        for (owner, expected) in [("testudo/shop", Some(true)), ("testudo/blog", None)] {
            let mut claim = owned.clone();
            claim["annotations"] = json!({"farshore.io/owner": owner});
            assert_eq!(deletes("persistentvolumeclaims/shop/a", claim), expected);
        }
        assert_eq!(
            deletes("buckets.example.com/shop/a", json!({"finalizers": ["x"]})),
            None
        );
    }
}
