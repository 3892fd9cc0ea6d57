//! Testudo's checker sees each of its rules broken in a forged run, and a schedule is data.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use farshore_simulation::schedule::AnySchedule;
use farshore_simulation::shrink::shrink;
use farshore_testudo_lab::NAMESPACE;
use farshore_testudo_sim::checker::Checker;
use farshore_testudo_sim::generate;
use farshore_testudo_sim::schedule::Schedule;
use serde_json::{Value, json};

/// A cluster, and an object that is written there.
type Change = (&'static str, Value);

fn object(kind: &str, namespace: &str, name: &str, spec: Value, status: Value) -> Value {
    json!({"kind": kind, "metadata": {"namespace": namespace, "name": name}, "spec": spec, "status": status})
}

/// The first rule that a run breaks when these changes are left out.
fn broken(history: &[Change], without: &[usize]) -> Option<&'static str> {
    let mut checker = Checker::default();
    let mut left = history
        .iter()
        .enumerate()
        .filter(|(n, _)| !without.contains(n));
    let kept = left.try_for_each(|(_, (cluster, object))| checker.changed(cluster, object, false));
    Some(kept.and(checker.all_is_recorded()).err()?.0)
}

#[test]
fn a_sync_that_leaves_out_a_step_repeats_one_or_rewrites_its_history_is_seen() {
    let mut volume = object(
        "PodVolumeBackup",
        "velero",
        "b-1",
        json!({}),
        json!({"phase": "Completed"}),
    );
    volume["metadata"]["labels"] = json!({"velero.io/backup-name": "b"});
    volume["metadata"]["annotations"] = json!({"velero.io/pvc-name": "web"});
    let restore = object(
        "Restore",
        "velero",
        "res-r",
        json!({"backupName": "b"}),
        json!({}),
    );
    let sync = |result: &str| {
        let run = json!({"status": result, "backupName": "b", "restoreName": "r", "sourceCluster": "east", "targetCluster": "west"});
        object(
            "DataSync",
            NAMESPACE,
            "dr-ds-shop",
            json!({}),
            json!({"history": [run]}),
        )
    };
    let history = [
        (
            "east",
            object("PersistentVolumeClaim", "shop", "web", json!({}), json!({})),
        ),
        ("east", volume.clone()),
        ("west", volume),
        ("west", restore.clone()),
        ("hub", sync("Completed")),
    ];
    assert_eq!(broken(&history, &[]), None);
    assert_eq!(broken(&history, &[1, 2]), Some("whole-backup"));
    assert_eq!(broken(&history, &[2]), Some("volume-backups-first"));
    assert_eq!(broken(&history, &[3]), Some("history"));
    assert_eq!(broken(&history, &[4]), Some("history"));
    let then = |change| broken(&[&history[..], &[change]].concat(), &[]);
    assert_eq!(then(("east", restore)), Some("restored-once"));
    assert_eq!(then(("hub", sync("Failed"))), Some("history"));
}

#[test]
fn a_failover_that_leaves_out_the_stop_the_start_or_the_switch_is_seen() {
    let web = |n: u32| {
        object(
            "Deployment",
            "shop",
            "web",
            json!({"replicas": n}),
            json!({}),
        )
    };
    let roles = |primary: &str, secondary: &str| {
        let status = json!({"primaryCluster": primary, "secondaryCluster": secondary});
        object("DisasterInstance", NAMESPACE, "shop", json!({}), status)
    };
    let failover = |state: &str| {
        let status =
            json!({"state": state, "currentStep": "ScaleUpTarget", "sourceCluster": "east"});
        object(
            "DisasterOperation",
            NAMESPACE,
            "move",
            json!({"operationType": "failover"}),
            status,
        )
    };
    let history = [
        ("hub", roles("east", "west")),
        ("east", web(1)),
        ("east", web(0)),
        ("hub", failover("Running")),
        ("west", web(1)),
        ("hub", roles("west", "east")),
        ("hub", failover("Completed")),
    ];
    assert_eq!(broken(&history, &[]), None);
    assert_eq!(broken(&history, &[2]), Some("fenced"));
    assert_eq!(broken(&history, &[4]), Some("roles"));
    assert_eq!(broken(&history, &[5]), Some("roles"));
}

#[test]
fn a_stop_for_a_standby_that_lacks_its_class_or_without_a_rollback_is_seen() {
    let web = |n: u32| {
        object(
            "Deployment",
            "shop",
            "web",
            json!({"replicas": n}),
            json!({}),
        )
    };
    let failover = |state: &str| {
        let status = json!({
            "state": state, "currentStep": "ScaleDownSource", "sourceCluster": "east", "targetCluster": "west",
            "steps": [{"name": "FinalSync", "state": "Completed"}],
        });
        object(
            "DisasterOperation",
            NAMESPACE,
            "move",
            json!({"operationType": "failover"}),
            status,
        )
    };
    let history = [
        (
            "west",
            object("PriorityClass", "", "critical", json!({}), json!({})),
        ),
        ("east", web(1)),
        ("hub", failover("Running")),
        ("east", web(0)),
        ("east", web(1)),
        ("hub", failover("Failed")),
    ];
    assert_eq!(broken(&history, &[]), None);
    assert_eq!(broken(&history, &[0, 3]), None);
    assert_eq!(broken(&history, &[0]), Some("check-first"));
    assert_eq!(broken(&history, &[4]), Some("check-first"));
}

#[test]
fn a_write_to_what_is_anothers_or_by_a_drill_outside_its_namespace_is_seen() {
    let labelled = |kind, namespace, labels: Value| {
        let mut object = object(kind, namespace, "a", json!({}), json!({}));
        object["metadata"]["labels"] = labels;
        ("west", object)
    };
    let foreign = labelled("ConfigMap", "shop", json!({"example.com/foreign": "west"}));
    let drill = object(
        "Restore",
        "velero",
        "d",
        json!({"namespaceMapping": {"shop": "copy"}}),
        json!({}),
    );
    let restored =
        |kind, namespace| labelled(kind, namespace, json!({"velero.io/restore-name": "d"}));
    let history = [
        foreign.clone(),
        ("west", drill),
        restored("Service", "copy"),
    ];
    assert_eq!(broken(&history, &[]), None);
    let deleting =
        json!({"replicas": 0, "persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}});
    for change in [
        labelled("ConfigMap", "shop", json!({})),
        restored("ClusterRoleBinding", ""),
        (
            "west",
            object("StatefulSet", "shop", "db", deleting, json!({})),
        ),
    ] {
        assert_eq!(
            broken(&[&history[..], &[change]].concat(), &[]),
            Some("owners-choices")
        );
    }
    let mut checker = Checker::default();
    checker.changed("west", &foreign.1, false).unwrap();
    assert_eq!(
        checker.changed("west", &foreign.1, true).unwrap_err().0,
        "owners-choices"
    );
}

#[test]
fn the_deletion_of_a_last_backup_or_a_point_and_a_reprotect_without_a_backup_are_seen() {
    let hub = |kind, spec, status| ("hub", object(kind, NAMESPACE, "shop", spec, status));
    let east = |kind, namespace, spec, status| ("east", object(kind, namespace, "a", spec, status));
    let reprotect = |lock: Value| {
        let status = json!({"targetCluster": "east", "roleStatus": {"standbyLock": lock}});
        hub(
            "DisasterOperation",
            json!({"operationType": "reprotect"}),
            status,
        )
    };
    let mut history = vec![
        hub(
            "DataSync",
            json!({}),
            json!({"lastSuccess": {"backupName": "last"}}),
        ),
        hub(
            "DisasterInstance",
            json!({}),
            json!({"recoveryPoints": [{"dataBackup": "point"}]}),
        ),
        reprotect(json!("FormerPrimary")),
        east("Pod", "shop", json!({}), json!({})),
        reprotect(Value::Null),
    ];
    assert_eq!(broken(&history, &[3]), None);
    assert_eq!(broken(&history, &[]), Some("last-copy"));
    history.truncate(2);
    for (backup, expected) in [
        ("old", None),
        ("last", Some("last-copy")),
        ("point", Some("last-copy")),
    ] {
        let request = east(
            "DeleteBackupRequest",
            "velero",
            json!({"backupName": backup}),
            json!({}),
        );
        assert_eq!(broken(&[&history[..], &[request]].concat(), &[]), expected);
    }
}

#[test]
fn a_restore_into_a_foreign_claim_or_one_that_was_not_bound_before_is_seen() {
    let claim = |labels: Value| {
        let mut claim = object(
            "PersistentVolumeClaim",
            "shop",
            "web",
            json!({}),
            json!({"phase": "Bound"}),
        );
        (claim["metadata"]["uid"], claim["metadata"]["labels"]) = (json!("c1"), labels);
        ("west", claim)
    };
    let spec = json!({"namespaceMapping": {"shop": "copy"}});
    let restore = ("west", object("Restore", "velero", "r", spec, json!({})));
    let mut copy = object("PodVolumeRestore", "velero", "r-1", json!({}), json!({}));
    copy["metadata"]["labels"] = json!({"velero.io/restore-name": "r", "velero.io/pvc-uid": "c1"});
    let (own, foreign) = (
        claim(json!({})),
        claim(json!({"example.com/foreign": "archive"})),
    );
    for (first, second, expected) in [
        (&own, &restore, None),
        (&restore, &own, Some("proven-volume")),
        (&foreign, &restore, Some("proven-volume")),
    ] {
        let history = [first.clone(), second.clone(), ("west", copy.clone())];
        assert_eq!(broken(&history, &[]), expected);
    }
}

#[test]
fn a_schedule_reads_back_as_printed_and_shrinks_to_the_causing_fault_and_its_step() {
    for schedule in (0..100).map(generate::schedule) {
        let read: Schedule = serde_json::from_value(json!(schedule)).unwrap();
        assert_eq!(read, schedule);
        for guilty in schedule.steps.iter().flat_map(|step| &step.faults) {
            let breaks =
                |s: &Schedule| Ok(s.steps.iter().position(|step| step.faults.contains(guilty)));
            assert_eq!(shrink(&schedule, 100, breaks).unwrap().0.size(), 2);
        }
    }
}

#[test]
fn a_schedule_with_a_misspelt_key_is_refused() {
    let mut written = json!(generate::schedule(0));
    let fault = json!({"afterMs": 0, "forMs": 0, "what": "cancel"});
    written["scenes"] = json!([{"action": "protect", "faults": [fault]}]);
    serde_json::from_value::<Schedule>(written.clone()).unwrap();
    for place in ["", "/stem", "/scenes/0", "/scenes/0/faults/0"] {
        let mut misspelt = written.clone();
        misspelt.pointer_mut(place).unwrap()["fualts"] = json!([]);
        let refusal = serde_json::from_value::<Schedule>(misspelt).unwrap_err();
        assert!(refusal.to_string().contains("fualts"), "{refusal}");
    }
}
