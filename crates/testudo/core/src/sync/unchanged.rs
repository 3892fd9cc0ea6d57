//! Whether the last sync of a lossless failover must restore the objects.
//!
//! Velero runs one restore at a time, so that would add to the downtime. Usually the stop has changed nothing but what
//! Testudo itself has held, and the standby has everything from the final sync. The two backups show that: they hold every
//! kind, also those that the credential may not read.

use std::collections::BTreeMap;

use farshore_common::digest;
use farshore_common::inventory::Resource;
use farshore_testudo_api::app_restore::{AppRestore, Part};
use farshore_testudo_api::sync::{Run, RunResult};
use farshore_testudo_api::velero::RestoreSpec;
use serde_json::{Value, json};

use super::follow::Id;
use super::{Observed, Pass};
use crate::app_restore::{Contents, endpoints, left_out};
use crate::application::{self, Automation, Workload, WorkloadKind};
use crate::kinds::group_resource;
use crate::served::Table;

/// The failover whose last sync may run.
#[derive(Clone, Debug, Default)]
pub struct Failover {
    /// The trigger of its final sync.
    pub final_sync: Option<String>,
    /// Whether the backup of the run in progress was compared with that of the final sync, and is equal.
    pub is_unchanged: bool,
}

impl Observed {
    /// The final sync and the run in progress, if their backups are to be compared now.
    pub fn runs_to_compare(&self) -> Option<(&Run, &Run)> {
        let status = &self.sync.status;
        let (before, run) = (status.last_success.as_ref()?, status.run.as_ref()?);
        let is_wanted = self.sync.part == Part::Resources
            && self.is_last_sync(&run.manual)
            && !self.only_backs_up(run)
            && self.is_about_to_restore(run);
        let has_final_sync = before.manual.is_some()
            && before.manual == self.failover.final_sync
            && status.history.last() == Some(before);
        (is_wanted && has_final_sync).then_some((before, run))
    }

    /// Whether a run's backup would still be restored in this way. You may have edited the instance since.
    pub fn would_repeat(&self, run: &Run, restore: &AppRestore) -> bool {
        self.restore_spec(run)
            .is_ok_and(|spec| spec == restore.spec)
    }
}

impl Pass<'_> {
    /// Ends a run without a restore of its own. It names the AppRestore that has brought the same objects.
    pub(super) fn end_unchanged(&mut self, mut run: Run) {
        let before = self.observed.sync.status.last_success.as_ref();
        run.restore_name = before.and_then(|it| it.restore_name.clone());
        self.succeed(run, RunResult::Completed);
    }
}

/// What decides which differences between two backups count.
#[derive(Clone, Copy)]
pub struct Comparison<'a> {
    pub table: &'a Table,
    /// The kinds of workload that the failover has stopped.
    pub kinds: &'a [WorkloadKind],
    pub restore: &'a RestoreSpec,
}

impl Comparison<'_> {
    /// Whether the backup of the `stopped` application has just the objects of the `running` one, held or not.
    pub fn is_unchanged(self, running: &Contents, stopped: &Contents) -> bool {
        let (before, after) = (self.restored(running), self.restored(stopped));
        let is_same = |(id, old): (&Id, &&Value)| {
            let new = self.digest(id, after[id]);
            self.digest(id, old) == new
                || (self.held(id, old)).is_some_and(|held| self.digest(id, &held) == new)
        };
        running.data_digests == stopped.data_digests
            && before.keys().eq(after.keys())
            && before.iter().all(is_same)
    }

    /// The objects of a backup, without those that Kubernetes derives from the pods.
    fn restored(self, backup: &Contents) -> BTreeMap<Id, &Value> {
        let is_derived = |resource: &str, object: &Value| {
            left_out::is_derived(self.table, resource)
                || endpoints::is_generated(backup, object)
                || (self.kind(resource)).is_some_and(|it| application::is_derived(it.api(), object))
        };
        (backup.all())
            .filter(|(resource, object)| !is_derived(resource, object))
            .map(|(resource, object)| (Id::of(&resource, object), object))
            .collect()
    }

    fn kind(self, resource: &str) -> Option<WorkloadKind> {
        let mut kinds = WorkloadKind::BASIC.iter().chain(self.kinds).copied();
        kinds.find(|kind| group_resource(kind.api()) == resource)
    }

    /// The object as a failover leaves it on the source, if it holds its kind.
    fn held(self, id: &Id, object: &Value) -> Option<Value> {
        let fields = &self.table.get(&id.resource).hold;
        let patch = match self.kind(&id.resource) {
            Some(kind) => Workload::read(kind, object).hold(),
            None if fields.is_empty() => return None,
            None => Automation::read(&Resource::default(), fields, object).hold?,
        };
        let mut held = object.clone();
        json_patch::merge(&mut held, &patch);
        Some(held)
    }

    fn digest(self, id: &Id, object: &Value) -> String {
        let mut object = object.clone();
        for field in ["resourceVersion", "generation", "managedFields"] {
            object["metadata"][field] = Value::Null;
        }
        // That of a Job or CronJob decides whether it runs again.
        let has_runs = self.kind(&id.resource).is_some_and(WorkloadKind::is_batch);
        if !has_runs && self.restore.restore_status.is_none() {
            object["status"] = json!({});
        }
        digest::of(&object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOTE: &str = "testudo.softcdata.com/original-replicas";

    fn running() -> Value {
        let owner = json!([{"kind": "Deployment", "name": "web", "controller": true}]);
        json!({
            "deployments.apps": {"spec": {"replicas": 2}, "status": {"readyReplicas": 2}},
            "replicasets.apps": {"metadata": {"ownerReferences": owner}, "spec": {"replicas": 2}},
            "cronjobs.batch": {"spec": {"suspend": true}, "status": {"lastScheduleTime": "1"}},
            "secrets": {"data": {"password": "YQ=="}},
            "widgets.example.com": {"spec": {"size": 1}},
            "helmreleases.helm.toolkit.fluxcd.io": {"spec": {}},
        })
    }

    /// Each object is called `shop/web`.
    fn backup(objects: &Value) -> Contents {
        let mut contents = Contents::default();
        for (resource, object) in objects.as_object().unwrap() {
            let mut object = object.clone();
            object["metadata"]["namespace"] = json!("shop");
            object["metadata"]["name"] = json!("web");
            let path = format!("resources/{resource}/namespaces/shop/web.json");
            contents.add(&path, object.to_string().as_bytes()).unwrap();
        }
        contents
    }

    fn is_unchanged_by(change: Value, restore: &RestoreSpec) -> bool {
        let mut stopped = running();
        let stop = json!({
            "deployments.apps": {
                "metadata": {"annotations": {NOTE: "2"}, "generation": 2, "resourceVersion": "7"},
                "spec": {"replicas": 0}, "status": {"readyReplicas": 0},
            },
            "replicasets.apps": {"spec": {"replicas": 0}},
            "helmreleases.helm.toolkit.fluxcd.io": {
                "metadata": {"annotations": {"testudo.softcdata.com/original-fields": r#"{"/spec/suspend":null}"#}},
                "spec": {"suspend": true},
            },
        });
        json_patch::merge(&mut stopped, &stop);
        json_patch::merge(&mut stopped, &change);
        let comparison = Comparison {
            table: &Table::default(),
            kinds: &WorkloadKind::OPTIONAL,
            restore,
        };
        comparison.is_unchanged(&backup(&running()), &backup(&stopped))
    }

    #[test]
    fn only_what_the_stop_itself_has_changed_needs_no_restore() {
        let plain = RestoreSpec::default();
        assert!(is_unchanged_by(json!({}), &plain));
        for change in [
            json!({"deployments.apps": {"metadata": {"annotations": {NOTE: "3"}}}}),
            json!({"deployments.apps": {"spec": {"paused": true}}}),
            json!({"cronjobs.batch": {"status": {"lastScheduleTime": "2"}}}),
            json!({"secrets": {"data": {"password": "Yg=="}}}),
            json!({"secrets": {"metadata": {"annotations": {"a": "b"}}}}),
            json!({"secrets": null}),
            json!({"widgets.example.com": {"spec": {"size": 2}}}),
            json!({"widgets.example.com": {"metadata": {"labels": {"a": "b"}}}}),
            json!({"widgets.example.com": null}),
            json!({"gadgets.example.com": {"spec": {}}}),
        ] {
            assert!(!is_unchanged_by(change.clone(), &plain), "{change}");
        }
        let with_status = RestoreSpec {
            restore_status: Some(json!({})),
            ..plain
        };
        assert!(!is_unchanged_by(json!({}), &with_status));
    }
}
