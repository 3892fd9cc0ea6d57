//! The changes of single objects.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{annotation, items, text};
use serde::Deserialize;
use serde_json::{Value, json};

/// Until format 4, these annotations held what is now in the status.
pub(super) const LATER_OBJECTS: &str = "testudo.softcdata.com/later-objects";
pub(super) const SNAPSHOTS_ON: &str = "testudo.softcdata.com/snapshots-on";
pub(super) const FROZEN_PODS: &str = "testudo.softcdata.com/pods-may-be-frozen";
/// The name of an instance follows.
pub(super) const STALE_MARKS: &str = "stale-marks.testudo.softcdata.com/";

/// Conditions of an instance or a sync that nothing else would remove.
pub(super) const RETIRED_CONDITIONS: [&str; 3] =
    ["LiveCopy", "UnmountedVolumesSkipped", IMPORT_FORBIDDEN];
/// The only one of a sync.
pub(super) const IMPORT_FORBIDDEN: &str = "BackupImportForbidden";

/// In release 0.1.0 `veleroInstall` installed nothing. Later ones set their condition in every status of a Cluster with that
/// field, so a status of the current spec without the condition is that release's. They kept the finding in its reason.
pub(super) fn has_ignored_velero_install(cluster: &Value) -> bool {
    let status = &cluster["status"];
    let was_ignored = match items(&status["conditions"]).find(|it| it["type"] == "VeleroManaged") {
        Some(condition) => condition["reason"] == "NotEnabled",
        None => {
            let observed = status["observedGeneration"].as_i64();
            observed.is_some() && observed >= cluster["metadata"]["generation"].as_i64()
        }
    };
    was_ignored && !cluster["spec"]["veleroInstall"].is_null()
}

pub(super) fn ignore_velero_install(cluster: &mut Value) {
    if has_ignored_velero_install(cluster) {
        cluster["status"]["veleroInstallIgnored"] = true.into();
    }
}

/// A restore of release 0.2.0 first synced the present state, and so the damage, to the standby.
pub(super) fn drop_final_sync(operation: &mut Value) {
    if operation["spec"]["operationType"] != "restore" || operation["status"]["state"] != "Running"
    {
        return;
    }
    let status = &mut operation["status"];
    let is_open = |step: &Value| {
        step["name"] == "FinalSync" && matches!(text(&step["state"]), "Pending" | "Running")
    };
    let Some(at) = items(&status["steps"]).position(is_open) else {
        return;
    };
    let mut steps = Vec::from_iter(items(&status["steps"]).cloned());
    let dropped = steps.remove(at);
    if dropped["state"] == "Running"
        && let Some(next) = steps.get_mut(at)
    {
        next["state"] = "Running".into();
        next["startTime"] = dropped["startTime"].clone();
        status["currentStep"] = next["name"].clone();
    }
    status["steps"] = steps.into();
}

pub(super) fn drop_retired_conditions(object: &mut Value) {
    if let Some(Value::Array(all)) = object.pointer_mut("/status/conditions") {
        all.retain(|it| !RETIRED_CONDITIONS.contains(&text(&it["type"])));
    }
}

/// In format 4 a point that was taken on demand had the reason `Scheduled`.
pub(super) fn name_requested_points(instance: &mut Value) {
    let requested = instance["status"]["onDemandPoints"].clone();
    for list in ["/status/recoveryPoints", "/status/lostRecoveryPoints"] {
        let points = instance.pointer_mut(list).and_then(Value::as_array_mut);
        for point in points.into_iter().flatten() {
            if point["reason"] == "Scheduled" && requested.get(text(&point["name"])).is_some() {
                point["reason"] = "Requested".into();
            }
        }
    }
}

/// A damaged annotation stays as it is. It has never had an effect.
pub(super) fn move_later_objects(sync: &mut Value) {
    #[derive(Deserialize)]
    struct Stored {
        cluster: String,
        after: String,
        objects: BTreeMap<String, (String, String, bool)>,
    }
    let Ok(stored) = serde_json::from_str::<Stored>(annotation(sync, LATER_OBJECTS)) else {
        return;
    };
    let mut later = json!({"cluster": stored.cluster, "after": stored.after, "objects": {}});
    for (id, (version, kind, copied)) in stored.objects {
        later["objects"][id] = json!({"apiVersion": version, "kind": kind, "copied": copied});
    }
    take_annotation(sync, LATER_OBJECTS);
    sync["status"]["laterObjects"] = later;
}

pub(super) fn move_snapshot_clusters(sync: &mut Value) {
    if let Some(listed) = take_annotation(sync, SNAPSHOTS_ON) {
        let clusters = text(&listed).split(',').filter(|it| !it.is_empty());
        sync["status"]["snapshotClusters"] = clusters.collect();
    }
}

pub(super) fn move_frozen_pods(backup: &mut Value) {
    if let Some(message) = take_annotation(backup, FROZEN_PODS) {
        backup["status"]["frozenPods"] = message;
    }
}

pub(super) fn move_stale_marks(cluster: &mut Value) {
    let annotations = cluster["metadata"]["annotations"].as_object();
    let keys = annotations.into_iter().flat_map(|all| all.keys());
    let instances = keys.filter_map(|key| key.strip_prefix(STALE_MARKS));
    let mut instances = BTreeSet::from_iter(instances.map(String::from));
    if instances.is_empty() {
        return;
    }
    for instance in &instances {
        take_annotation(cluster, &format!("{STALE_MARKS}{instance}"));
    }
    instances.extend(items(&cluster["status"]["staleMarks"]).map(|it| text(it).into()));
    cluster["status"]["staleMarks"] = json!(instances);
}

fn take_annotation(object: &mut Value, key: &str) -> Option<Value> {
    let annotations = object.pointer_mut("/metadata/annotations")?;
    annotations.as_object_mut()?.remove(key)
}

#[cfg(test)]
mod tests {
    use farshore_common::migrate::open_text;
    use farshore_testudo_api::sync::SyncStatus;

    use super::*;
    use crate::migrate::STEPS;
    use crate::typed;

    /// The object after the migration, which must then leave it alone. None if it is current.
    fn opened(kind: &str, stored: &Value) -> Option<Value> {
        let opened = open_text(STEPS, kind, &stored.to_string())?;
        assert_eq!(open_text(STEPS, kind, &opened.to_string()), None);
        Some(opened)
    }

    /// The status that the annotations become. None of them may stay.
    fn moved(kind: &str, annotations: Value) -> Value {
        let stored = json!({"metadata": {"annotations": annotations}, "spec": {}});
        let mut opened = opened(kind, &stored).unwrap();
        assert_eq!(opened["metadata"]["annotations"], json!({}));
        opened["status"].take()
    }

    #[test]
    fn only_a_velero_install_that_had_no_effect_stays_ignored() {
        let managed = |reason: &str| json!([{"type": "VeleroManaged", "reason": reason}]);
        for (status, is_ignored) in [
            (json!({"observedGeneration": 2}), true),
            (
                json!({"observedGeneration": 1, "conditions": managed("NotEnabled")}),
                true,
            ),
            (
                json!({"observedGeneration": 2, "conditions": managed("UpToDate")}),
                false,
            ),
            // The field has just been added.
            (json!({"observedGeneration": 1}), false),
            (json!({"clusterUID": "1"}), false),
            (Value::Null, false),
        ] {
            let mut cluster = json!({"metadata": {"generation": 2}, "spec": {"veleroInstall": {}}, "status": status});
            let flag =
                opened("Cluster", &cluster).map(|it| it["status"]["veleroInstallIgnored"].clone());
            assert_eq!(flag, is_ignored.then_some(json!(true)), "{cluster}");
            cluster["spec"] = json!({});
            assert!(!has_ignored_velero_install(&cluster));
        }
    }

    #[test]
    fn a_restore_goes_on_without_its_final_sync() {
        let operation = |type_: &str, state: &str| {
            let steps = json!([
                {"name": "FinalSync", "state": state, "startTime": "then"},
                {"name": "RestoreResource", "state": "Pending"},
            ]);
            json!({"spec": {"operationType": type_}, "status": {"state": "Running", "steps": steps}})
        };
        let status = |state| {
            opened("DisasterOperation", &operation("restore", state)).map(|it| it["status"].clone())
        };
        let running = status("Running").unwrap();
        assert_eq!(
            running["steps"],
            json!([{"name": "RestoreResource", "state": "Running", "startTime": "then"}])
        );
        assert_eq!(running["currentStep"], "RestoreResource");
        assert_eq!(
            status("Pending").unwrap()["steps"],
            json!([{"name": "RestoreResource", "state": "Pending"}])
        );
        assert_eq!(status("Completed"), None);

        let mut failover = operation("failover", "Running");
        drop_final_sync(&mut failover);
        assert_eq!(failover, operation("failover", "Running"));
    }

    #[test]
    fn an_instance_loses_its_retired_conditions() {
        let stored = json!({"status": {"conditions": [{"type": "LiveCopy"}, {"type": "Protected"}, {"type": "UnmountedVolumesSkipped"}]}});
        let opened = opened("DisasterInstance", &stored).unwrap();
        assert_eq!(
            opened["status"]["conditions"],
            json!([{"type": "Protected"}])
        );
    }

    #[test]
    fn a_sync_loses_its_retired_condition() {
        let stored = json!({"status": {"conditions": [{"type": IMPORT_FORBIDDEN}, {"type": "StaleObjects"}]}});
        for kind in ["DataSync", "ResourceSync"] {
            let opened = opened(kind, &stored).unwrap();
            assert_eq!(
                opened["status"]["conditions"],
                json!([{"type": "StaleObjects"}])
            );
        }
    }

    #[test]
    fn a_point_on_demand_gets_its_own_reason() {
        let instance = |reason: &str| {
            json!({"status": {
                "onDemandPoints": {"a": "then", "c": "then", "undo": "then"},
                "recoveryPoints": [{"name": "a", "reason": reason}, {"name": "b", "reason": "Scheduled"}, {"name": "undo", "reason": "BeforeRestore"}],
                "lostRecoveryPoints": [{"name": "c", "reason": reason}],
            }})
        };
        assert_eq!(
            opened("DisasterInstance", &instance("Scheduled")),
            Some(instance("Requested"))
        );
    }

    #[test]
    fn the_pending_deletions_become_a_field_unless_they_are_damaged() {
        let stored = json!({"cluster": "east", "after": "2026-01-01T00:00:00Z", "objects": {"secrets/shop/a": ["v1", "Secret", true]}});
        for kind in ["DataSync", "ResourceSync"] {
            let status = moved(kind, json!({LATER_OBJECTS: stored.to_string()}));
            let later = typed::<SyncStatus>(&status).later_objects.unwrap();
            assert_eq!(json!(later), status["laterObjects"]);
            let object = &later.objects["secrets/shop/a"];
            assert_eq!(
                (&*later.cluster, &*object.kind, object.copied),
                ("east", "Secret", true)
            );
            assert_eq!(
                opened(
                    kind,
                    &json!({"metadata": {"annotations": {LATER_OBJECTS: "{"}}})
                ),
                None
            );
        }
    }

    #[test]
    fn the_other_annotations_become_fields() {
        assert_eq!(
            moved("DataSync", json!({SNAPSHOTS_ON: "east,west"})),
            json!({"snapshotClusters": ["east", "west"]})
        );
        assert_eq!(
            moved("AppBackup", json!({FROZEN_PODS: "Pod shop/db"})),
            json!({"frozenPods": "Pod shop/db"})
        );
        let marks =
            json!({format!("{STALE_MARKS}shop"): "true", format!("{STALE_MARKS}blog"): "true"});
        assert_eq!(
            moved("Cluster", marks),
            json!({"staleMarks": ["blog", "shop"]})
        );
    }
}
