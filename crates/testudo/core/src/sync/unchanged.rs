//! Whether the last sync of a lossless failover must restore the objects.
//!
//! Velero runs one restore at a time, so that would add to the downtime. Usually the stop has changed nothing but what
//! Testudo itself has held, and the standby has everything from the final sync. The two backups show that: they hold every
//! kind, also those that the credential may not read.

use std::collections::BTreeMap;

use farshore_common::inventory::Resource;
use farshore_common::{conditions, digest};
use farshore_testudo_api::app_restore::{AppRestore, OBJECTS_LEFT_OUT, OBJECTS_REDIRECTED, Part};
use farshore_testudo_api::sync::condition::{OBJECTS_OUTDATED, STALE_OBJECTS};
use farshore_testudo_api::sync::{Run, RunResult};
use serde_json::Value;

use super::follow::Id;
use super::{Observed, Pass};
use crate::app_restore::{Contents, endpoints, left_out};
use crate::application::{self, Automation, Workload, WorkloadKind};
use crate::kinds::{AUTOSCALER, group_resource};
use crate::served::Table;

/// The findings of a restore that no second one changes.
const LASTING: [&str; 3] = [OBJECTS_LEFT_OUT, OBJECTS_REDIRECTED, STALE_OBJECTS];

/// What the API server changes along with an object's other fields.
const COUNTERS: [&str; 4] = [
    "/metadata/resourceVersion",
    "/metadata/generation",
    "/metadata/managedFields",
    "/metadata/annotations/deprecated.daemonset.template.generation",
];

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

    /// Whether another restore of a run's backup would add nothing to this one. An update may have been refused, or you may
    /// have edited the instance since.
    pub fn has_brought_all(&self, run: &Run, restore: &AppRestore) -> bool {
        let mut differences = restore.status.iter().flat_map(|it| it.differences.keys());
        differences.all(|type_| LASTING.contains(&type_.as_str()))
            && conditions::get(&self.sync.status.conditions, OBJECTS_OUTDATED).is_none()
            && self
                .restore_spec(run)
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

    /// The objects of a backup, without those that their controllers recreate.
    fn restored(self, backup: &Contents) -> BTreeMap<Id, &Value> {
        let is_derived = |resource: &str, object: &Value| {
            left_out::is_derived(self.table, resource)
                || (resource == group_resource(AUTOSCALER) && left_out::is_of_keda(object))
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
        let fields = &self.table.held_fields(&id.resource, object);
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
        // The status of a Job or CronJob decides whether it runs again. Velero updates no other.
        let has_runs = self.kind(&id.resource).is_some_and(WorkloadKind::is_batch);
        for pointer in COUNTERS.into_iter().chain((!has_runs).then_some("/status")) {
            let (parent, field) = pointer.rsplit_once('/').unwrap_or_default();
            if let Some(fields) = object.pointer_mut(parent).and_then(Value::as_object_mut) {
                fields.remove(field);
            }
        }
        digest::of(&object)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
            "horizontalpodautoscalers.autoscaling": {"metadata": {"labels": {"app.kubernetes.io/managed-by": "keda-operator"}}},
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

    fn is_unchanged_by(change: Value) -> bool {
        let mut stopped = running();
        let stop = json!({
            "deployments.apps": {
                "metadata": {"annotations": {NOTE: "2"}, "generation": 2, "resourceVersion": "7"},
                "spec": {"replicas": 0}, "status": {"readyReplicas": 0},
            },
            "replicasets.apps": {"spec": {"replicas": 0}},
            "horizontalpodautoscalers.autoscaling": null,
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
        };
        comparison.is_unchanged(&backup(&running()), &backup(&stopped))
    }

    #[test]
    fn only_what_the_stop_itself_has_changed_needs_no_restore() {
        assert!(is_unchanged_by(json!({})));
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
            assert!(!is_unchanged_by(change.clone()), "{change}");
        }
    }
}
