//! What (S3) says, a test for each claim, in its order. Those that need a world of their own stand elsewhere;
//! coverage.md names them.

use farshore_lab::objects::{items, name_of, namespace_of, text};
use farshore_lab::simulators::apps::Contents;
use farshore_lab::topology::mirrored;
use serde_json::{Value, json};

use super::data_sync::{DATA, has, says};
use super::record::*;

const APP_BACKUP: &str = "ds-dr-ds-shop";
const BUSYBOX: &str = "docker.io/library/busybox:1.36";
const CLAIM: &str = "PersistentVolumeClaim";
const DATA_KINDS: [&str; 3] = ["pods", "persistentvolumeclaims", "persistentvolumes"];

fn backup() -> &'static Value {
    Initial.made("east", "Backup", DATA)
}

fn restore() -> &'static Value {
    Initial.made("west", "Restore", "res-rec-ds-")
}

fn temporary_pod() -> &'static Value {
    Initial.made("west", "Pod", "web-")
}

fn rules(chapter: Chapter) -> &'static Value {
    &chapter.made("hub", "AppRestore", DATA)["spec"]["resourceModifierRules"]
}

fn last_run(chapter: Chapter) -> &'static Value {
    items(&chapter.sync()["history"]).next_back().unwrap()
}

fn holds(chapter: Chapter, cluster: &str, file: &str) -> bool {
    chapter.record().files[cluster]["web"].contains_key(file)
}

fn of_data(object: &Value) -> bool {
    name_of(object).contains(DATA)
}

fn completed(object: &Value) -> bool {
    of_data(object) && object["status"]["phase"] == "Completed"
}

// The model

#[test]
fn data_reaches_the_standby_with_a_run_and_not_in_real_time() {
    assert_eq!(
        [Idle, Manual].map(|chapter| holds(chapter, "west", "order")),
        [false, true]
    );
}

#[test]
fn an_instance_leads_to_a_sync_a_backup_on_the_primary_a_restore_on_the_secondary_and_a_claim() {
    let chain = [
        Initial.when("hub", "DisasterInstance", |_| true),
        Initial.when("hub", "DataSync", of_data),
        Initial.when("hub", "AppBackup", of_data),
        Initial.when("east", "Backup", of_data),
        Initial.when("hub", "AppRestore", of_data),
        Initial.when("west", "Restore", of_data),
        Initial.when("west", CLAIM, |_| true),
    ];
    assert!(chain.is_sorted(), "{chain:?}");
}

#[test]
fn files_travel_by_file_system_backup_through_the_object_store() {
    let copies = Initial.created("west", "PodVolumeRestore");
    assert_eq!(copies.len(), 2);
    for copy in copies {
        let snapshot = &copy["spec"]["snapshotID"];
        Initial.when("east", "PodVolumeBackup", |taken| {
            taken["status"]["snapshotID"] == *snapshot
        });
        assert!(
            Initial
                .record()
                .stored
                .contains(&format!("east/kopia/shop/{}", text(snapshot)))
        );
    }
}

#[test]
fn the_namespaces_and_the_selector_of_the_instance_decide_what_is_synced() {
    let claims = |cluster| Vec::from_iter(Initial.created(cluster, CLAIM).into_iter().map(name_of));
    assert_eq!(
        (claims("east").len(), claims("west")),
        (4, vec!["data-db-0", "web"])
    );
}

#[test]
fn app_backup_and_app_restore_show_what_their_velero_objects_do() {
    has(
        &Initial.left("hub", "AppBackup", APP_BACKUP)["status"]["history"][0],
        json!({"name": name_of(backup()), "phase": "Completed"}),
    );
    for (chapter, phase) in [(Scheduled, "InProgress"), (Paused, "Completed")] {
        let restore = chapter.left(
            "hub",
            "AppRestore",
            text(&chapter.sync()["lastRestoreName"]),
        );
        assert_eq!(restore["status"]["restoreStatus"]["phase"], phase);
    }
}

#[test]
fn a_failover_starts_on_the_data_that_the_standby_already_has() {
    assert_eq!(Disaster.created("east", "Restore").len(), 0);
    assert!(Disaster.record().places == ["east"] && holds(Disaster, "east", "last-order"));
}

// Direction

#[test]
fn after_a_reprotect_the_same_data_sync_runs_the_other_way() {
    assert_eq!(
        Reprotect.left("hub", "DataSync", DATA)["metadata"]["uid"],
        Initial.made("hub", "DataSync", DATA)["metadata"]["uid"]
    );
    has(
        last_run(Reprotect),
        json!({"sourceCluster": "west", "targetCluster": "east", "status": "Completed"}),
    );
    assert_eq!(
        Reprotect.made("east", "Restore", DATA)["spec"]["backupName"],
        name_of(Reprotect.made("west", "Backup", DATA))
    );
}

// Triggers

#[test]
fn a_data_sync_without_a_last_sync_time_runs_by_itself() {
    assert!(Initial.left("hub", "DataSync", DATA)["spec"]["trigger"]["manual"].is_null());
    has(
        last_run(Initial),
        json!({"trigger": "Initial", "status": "Completed"}),
    );
}

#[test]
fn a_five_field_cron_schedule_starts_a_run() {
    has(
        Scheduled.left("hub", "DataSync", DATA),
        json!({"spec": {"trigger": {"schedule": "* * * * *"}}, "status": {"run": {"trigger": "Schedule"}}}),
    );
}

#[test]
fn each_new_manual_timestamp_starts_a_run_at_once() {
    let stamp = &Manual.left("hub", "DataSync", DATA)["spec"]["trigger"]["manual"];
    has(
        last_run(Manual),
        json!({"trigger": "Manual", "startTime": stamp}),
    );
    assert_eq!(Manual.created("east", "Backup").len(), 2);
}

#[test]
fn a_paused_sync_has_no_scheduled_runs() {
    assert_eq!(Paused.created("east", "Backup").len(), 0);
}

#[test]
fn a_run_goes_on_when_its_sync_is_paused() {
    has(
        last_run(Paused),
        json!({"backupName": Scheduled.sync()["run"]["backupName"], "status": "Completed"}),
    );
}

#[test]
fn a_tick_is_skipped_while_a_run_is_in_progress() {
    assert_eq!(Scheduled.created("east", "Backup").len(), 1);
}

// Backup

#[test]
fn no_backup_is_requested_unless_the_storage_repository_is_available() {
    says(
        NoStore.sync(),
        "StorageUnavailable",
        "StorageRepository lab",
    );
    let [before, after] = [Stopped, NoStore]
        .map(|chapter| &chapter.left("hub", "AppBackup", APP_BACKUP)["spec"]["action"]);
    assert_eq!(before, after);
}

#[test]
fn one_app_backup_named_after_the_data_sync_serves_all_runs() {
    assert_eq!(
        Disaster.left("hub", "AppBackup", APP_BACKUP)["metadata"]["uid"],
        Initial.made("hub", "AppBackup", DATA)["metadata"]["uid"]
    );
}

#[test]
fn each_run_writes_a_backup_action_with_its_time() {
    for chapter in [Initial, Manual, Paused] {
        has(
            &chapter.left("hub", "AppBackup", APP_BACKUP)["spec"]["action"],
            json!({"type": "Backup", "requestAt": last_run(chapter)["startTime"]}),
        );
    }
}

#[test]
fn the_backup_is_in_namespace_velero_and_takes_pods_claims_and_volumes_of_the_protected_namespace()
{
    assert_eq!(namespace_of(backup()), "velero");
    has(
        &backup()["spec"],
        json!({"includedNamespaces": ["shop"], "excludedNamespaces": ["velero", "kube-system"], "includedResources": ([&DATA_KINDS[..], &["namespaces"]].concat())}),
    );
}

#[test]
fn the_backup_copies_files_and_takes_no_snapshots() {
    has(
        &backup()["spec"],
        json!({"snapshotVolumes": false, "defaultVolumesToFsBackup": true}),
    );
}

#[test]
fn the_location_is_named_after_the_repository_and_the_source_cluster() {
    assert_eq!(backup()["spec"]["storageLocation"], "lab-east");
    assert_eq!(
        Reprotect.made("west", "Backup", DATA)["spec"]["storageLocation"],
        "lab-west"
    );
}

#[test]
fn clusters_share_a_bucket_under_prefixes_of_their_names() {
    for (chapter, cluster) in [(Failover, "east"), (Reprotect, "west")] {
        let key = format!(
            "{cluster}/backups/{}/velero-backup.json",
            text(&chapter.sync()["lastBackupName"])
        );
        assert!(Reprotect.record().stored.contains(&key), "{key}");
    }
}

// Restore

#[test]
fn the_app_restore_is_created_after_the_backup_has_completed() {
    assert!(
        Scheduled.when("east", "Backup", completed) < Scheduled.when("hub", "AppRestore", of_data)
    );
}

#[test]
fn the_app_restore_is_named_after_the_data_sync_and_a_hash_of_the_backup() {
    let hash = |chapter: Chapter| {
        name_of(chapter.made("hub", "AppRestore", DATA))
            .strip_prefix("rec-ds-dr-ds-shop-")
            .unwrap()
    };
    let [first, second] =
        [Initial, Manual].map(|chapter| u32::from_str_radix(hash(chapter), 16).unwrap());
    assert_ne!(first, second);
}

#[test]
fn the_target_gets_a_location_with_the_prefix_of_the_source_before_it_restores() {
    for (chapter, source, target) in [(Initial, "east", "west"), (Reprotect, "west", "east")] {
        let usable = chapter.when(target, "BackupStorageLocation", |location| {
            name_of(location) == format!("lab-{source}")
                && location["spec"]["objectStorage"]["prefix"] == source
                && location["status"]["phase"] == "Available"
        });
        assert!(usable < chapter.when(target, "Restore", of_data));
    }
}

#[test]
fn the_restore_takes_pods_claims_and_volumes_of_that_backup_and_preserves_node_ports() {
    has(
        &restore()["spec"],
        json!({
            "backupName": name_of(backup()), "includedNamespaces": ["shop"], "includedResources": DATA_KINDS,
            "restorePVs": true, "preserveNodePorts": true,
        }),
    );
}

#[test]
fn a_data_sync_leaves_existing_resources_alone() {
    assert_eq!(restore()["spec"]["existingResourcePolicy"], "none");
    has(
        &Manual.left("west", CLAIM, "web")["metadata"]["labels"],
        json!({"own": "west", "velero.io/restore-name": name_of(Initial.made("west", "Restore", "bind-"))}),
    );
}

#[test]
fn a_drill_updates_existing_resources() {
    assert_eq!(
        Drill.made("west", "Restore", "res-ddr-")["spec"]["existingResourcePolicy"],
        "update"
    );
}

#[test]
fn a_restore_policy_maps_storage_and_ingress_classes() {
    assert!(rules(Policy).to_string().contains("cheap"));
    assert_eq!(
        Drill.made("west", CLAIM, "web")["spec"]["storageClassName"],
        "cheap"
    );
    assert_eq!(
        Failover.left("west", "Ingress", "web")["spec"]["ingressClassName"],
        "traefik"
    );
}

#[test]
fn a_manual_sync_applies_the_changed_rules_for_data_sync_and_no_others() {
    has(
        &Policy.made("west", "Pod", "db-0")["metadata"]["annotations"],
        json!({"dataSync": "applied", "resourceSync": null, "drill": null}),
    );
}

// volumeName

#[test]
fn without_a_policy_the_first_restore_has_a_rule_appended_that_removes_volume_name() {
    // It follows the sites' class mapping and the trafficless rule.
    assert_eq!(
        rules(Initial)[2],
        json!({
            "conditions": {"groupResource": "persistentvolumeclaims", "namespaces": ["shop"]},
            "patches": [{"operation": "remove", "path": "/spec/volumeName"}],
        })
    );
}

#[test]
fn later_restores_leave_volume_name_and_the_bindings_alone() {
    for chapter in [Manual, Scheduled, Policy, Failover, Reprotect] {
        assert!(
            !rules(chapter).to_string().contains("volumeName"),
            "{chapter:?}"
        );
        assert_eq!(
            chapter.left("west", CLAIM, "web")["spec"],
            Initial.left("west", CLAIM, "web")["spec"]
        );
    }
}

#[test]
fn a_restored_claim_binds_anew_to_a_volume_of_the_target() {
    assert!(Initial.made("west", CLAIM, "web")["spec"]["volumeName"].is_null());
    let [east, west] = ["east", "west"].map(|cluster| Initial.left(cluster, CLAIM, "web"));
    assert_eq!(west["status"]["phase"], "Bound");
    assert_ne!(east["spec"]["volumeName"], west["spec"]["volumeName"]);
}

#[test]
fn a_mapped_drill_removes_volume_name_too() {
    let rules = &Drill.made("hub", "AppRestore", "ddr-")["spec"]["resourceModifierRules"];
    let rule = items(rules).find(|rule| rule["patches"][0]["path"] == "/spec/volumeName");
    assert_eq!(
        rule.unwrap()["conditions"]["namespaces"],
        json!(["shop", "copy"])
    );
    has(
        Drill.made("west", CLAIM, "web"),
        json!({"metadata": {"namespace": "copy"}, "spec": {"volumeName": null}}),
    );
}

// Trafficless pods

#[test]
fn the_standby_has_workloads_at_zero_replicas_and_no_business_pod() {
    for (kind, name) in [("Deployment", "web"), ("StatefulSet", "db")] {
        assert_eq!(Initial.made("west", kind, name)["spec"]["replicas"], 0);
    }
    assert!(
        Initial
            .written("west", "Pod")
            .iter()
            .all(|pod| pod["metadata"]["labels"]["trafficless"] == "true")
    );
}

#[test]
fn each_restore_has_the_trafficless_rule_of_four_patches() {
    for chapter in [Initial, Manual, Policy, Reprotect] {
        let image = mirrored(text(&last_run(chapter)["targetCluster"]), BUSYBOX);
        let rule = json!({"conditions": {"groupResource": "pods"}, "patches": [
            {"operation": "add", "path": "/metadata/labels", "value": r#"{"trafficless":"true"}"#},
            {"operation": "add", "path": "/metadata/ownerReferences", "value": "[]"},
            {"operation": "replace", "path": "/spec/containers/0/image", "value": image},
            {"operation": "add", "path": "/spec/containers/0/command", "value": r#"["sleep","3600"]"#},
        ]});
        assert!(items(rules(chapter)).any(|own| *own == rule), "{chapter:?}");
    }
}

#[test]
fn no_service_selects_the_temporary_pod() {
    assert_eq!(
        Initial.left("west", "Service", "web")["spec"]["selector"],
        json!({"app": "web"})
    );
    has(
        &temporary_pod()["metadata"]["labels"],
        json!({"trafficless": "true", "app": null}),
    );
}

#[test]
fn no_controller_adopts_or_deletes_the_temporary_pod() {
    assert!(
        Initial
            .written("west", "Pod")
            .iter()
            .all(|pod| pod["metadata"]["ownerReferences"][0].is_null())
    );
    let deleted = Initial.when("west", "Pod", |pod| {
        pod["metadata"]["deletionTimestamp"].is_string()
    });
    assert!(Initial.when("west", "Restore", completed) < deleted);
}

#[test]
fn the_temporary_pod_sleeps_in_busybox_in_place_of_the_application() {
    has(
        &temporary_pod()["spec"]["containers"][0],
        json!({"image": mirrored("west", BUSYBOX), "command": ["sleep", "3600"]}),
    );
    assert!(!temporary_pod()["spec"].to_string().contains("lab-writer"));
}

#[test]
fn the_temporary_pod_has_the_name_and_the_mounts_of_the_original() {
    let original = Initial.left("east", "Pod", name_of(temporary_pod()));
    for path in [
        "/spec/volumes/0/persistentVolumeClaim",
        "/spec/containers/0/volumeMounts/0",
    ] {
        assert_eq!(
            temporary_pod().pointer(path),
            Some(original.pointer(path).unwrap())
        );
    }
}

#[test]
fn the_temporary_pods_are_deleted_after_the_restore() {
    for name in ["db-0", name_of(temporary_pod())] {
        assert!(Initial.left("west", "Pod", name).is_null());
    }
}

#[test]
fn the_registry_for_velero_does_not_change_the_trafficless_image() {
    let registry = Initial.left("hub", "Cluster", "west")["spec"]["veleroInstall"]["imageRegistry"]
        .as_str()
        .unwrap();
    assert!(
        !temporary_pod()["spec"]["containers"]
            .to_string()
            .contains(registry)
    );
}

// ResourceSync

#[test]
fn the_resource_sync_brings_the_skeleton_and_the_data_sync_brings_the_claims() {
    let brought_by = |kind, name| {
        text(&Manual.left("west", kind, name)["metadata"]["labels"]["velero.io/restore-name"])
    };
    for (kind, name) in [
        ("Deployment", "web"),
        ("StatefulSet", "db"),
        ("Service", "web"),
        ("ConfigMap", "web"),
        ("Secret", "web"),
        ("Ingress", "web"),
    ] {
        assert!(brought_by(kind, name).contains("dr-rs-shop"), "{kind}");
    }
    assert!(brought_by(CLAIM, "web").contains(DATA));
}

#[test]
fn after_a_sync_the_claims_of_the_target_hold_the_latest_data() {
    for claim in ["data-db-0", "web"] {
        let [east, west] =
            ["east", "west"].map(|cluster| Contents::of(&Manual.record().files[cluster][claim]));
        assert!(east == west && west.files > 0, "{east} and {west}");
    }
}

#[test]
fn an_instance_is_protected_only_when_both_syncs_are_ready() {
    let protected = Initial.when("hub", "DisasterInstance", |o| {
        o["status"]["fsmState"] == "Protected"
    });
    for kind in ["DataSync", "ResourceSync"] {
        assert!(Initial.when("hub", kind, |o| o["status"]["state"] == "Ready") < protected);
    }
}

// Failover

#[test]
fn a_failover_pauses_and_runs_both_syncs_then_stops_the_source_then_starts_the_target() {
    for kind in ["DataSync", "ResourceSync"] {
        let order = [
            Failover.when("hub", kind, |o| o["spec"]["paused"] == true),
            Failover.when("hub", kind, |o| o["status"]["run"]["trigger"] == "Manual"),
            Failover.when("hub", kind, |o| {
                text(&o["status"]["lastSyncTime"]).parse().ok() > Some(Drill.record().end)
            }),
            Failover.when("east", "StatefulSet", |o| o["spec"]["replicas"] == 0),
            Failover.when("west", "StatefulSet", |o| o["spec"]["replicas"] == 1),
        ];
        assert!(order.is_sorted(), "{kind}: {order:?}");
    }
    let steps = [
        "PauseSchedules",
        "FinalSync",
        "ScaleDownSource",
        "ScaleUpTarget",
    ];
    assert!(
        steps
            .map(
                |step| Failover.when("hub", "DisasterOperation", |o| o["status"]["currentStep"]
                    == step)
            )
            .is_sorted()
    );
}

#[test]
fn the_final_sync_reads_the_last_writes_while_the_pods_of_the_source_still_run() {
    let stopped = Failover.when("east", "Pod", |pod| {
        pod["metadata"]["deletionTimestamp"].is_string()
    });
    assert!(Failover.when("east", "Backup", completed) < stopped);
    assert!(holds(Failover, "west", "last-order"));
}

#[test]
fn without_the_source_a_failover_skips_the_final_sync_and_loses_what_came_after_the_last_success() {
    let status = &Disaster.written("hub", "DisasterOperation").pop().unwrap()["status"];
    assert!(
        items(&status["steps"])
            .any(|step| step["name"] == "FinalSync" && step["state"] == "Skipped")
    );
    assert_eq!(status["recoveryPoint"], last_run(Reprotect)["backupTime"]);
    assert_eq!(
        ["west", "east"].map(|cluster| holds(Disaster, cluster, "lost-order")),
        [true, false]
    );
}

// Consistency

#[test]
fn a_volume_that_is_written_during_its_backup_arrives_in_a_state_that_never_existed() {
    // Each step of the writer ends with `head`.
    let files = &Paused.record().files["west"]["data-db-0"];
    assert!(files.values().any(|file| file.mtime > files["head"].mtime));
}

#[test]
fn freeze_hooks_run_with_the_backup() {
    assert_eq!(last_run(Initial)["backupHookStatus"]["hooksAttempted"], 2);
}

#[test]
fn a_run_that_outlasts_the_schedule_shows_in_the_rpo() {
    let [before, after] = [Manual, Paused].map(|chapter| {
        chapter.left("hub", "DisasterInstance", "shop")["status"]["rpo"]["lastSeconds"]
            .as_i64()
            .unwrap()
    });
    assert!(before < 60 && after > 60, "{before} and {after}");
}

#[test]
fn each_volume_has_a_snapshot_of_its_own() {
    let copies = Scheduled.created("east", "PodVolumeBackup");
    let [one, other] = [0, 1].map(|n| {
        &Scheduled.left("east", "PodVolumeBackup", name_of(copies[n]))["status"]["snapshotID"]
    });
    assert_ne!(one, other);
}

#[test]
fn the_volumes_of_stopped_pods_are_not_read() {
    says(Stopped.sync(), "VolumesNotBackedUp", "shop/web");
    assert!(!holds(Stopped, "east", "lost-order"));
}

// Status

#[test]
fn the_state_is_ready_in_progress_or_failed_with_a_reason() {
    has(Initial.sync(), json!({"state": "Ready", "reason": null}));
    has(
        Scheduled.sync(),
        json!({"state": "InProgress", "reason": null}),
    );
    has(
        NoStore.sync(),
        json!({"state": "Failed", "reason": "StorageUnavailable"}),
    );
}

#[test]
fn last_sync_time_is_that_of_the_last_completed_run() {
    assert_eq!(
        NoStore.sync()["lastSyncTime"],
        text(&last_run(Reprotect)["completionTime"])
    );
}

#[test]
fn the_status_names_the_last_velero_backup_and_the_last_app_restore() {
    has(
        Policy.sync(),
        json!({
            "lastBackupName": name_of(Policy.made("east", "Backup", DATA)),
            "lastRestoreName": name_of(Policy.made("hub", "AppRestore", DATA)),
        }),
    );
}

#[test]
fn the_history_has_names_counts_duration_and_result_of_each_run() {
    let progress =
        |cluster, kind, object| &Initial.left(cluster, kind, name_of(object))["status"]["progress"];
    let history = &NoStore.sync()["history"];
    has(
        &history[0],
        json!({
            "backupName": name_of(backup()), "restoreName": name_of(Initial.made("hub", "AppRestore", DATA)),
            "backupResourceCount": progress("east", "Backup", backup())["itemsBackedUp"].as_i64().unwrap(),
            "restoreResourceCount": progress("west", "Restore", restore())["itemsRestored"].as_i64().unwrap(),
        }),
    );
    assert!(text(&history[0]["duration"]).ends_with('s'));
    let results = Vec::from_iter(items(history).map(|run| text(&run["status"])));
    // Two of them are the failover's: before and after the stop.
    assert_eq!(results, [&["Completed"; 8][..], &["Failed"; 2]].concat());
}
