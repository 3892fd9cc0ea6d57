//! The answers of ceph-csi, and PVCs that have never synced.

use farshore_ramen_api::conditions::REPLICAS_MISSING;
use farshore_ramen_api::vrg::LeftOutPvc;

use super::csi_addons::{assert_says, demoted, failed_over, report, running, upload};
use super::*;

const NO_SNAPSHOT: &str = "failed to promote image: exit status 22";

/// Makes a replication report a failed call.
fn fail(replication: &mut Value, reason: &str, message: &str) {
    let completed =
        json!({"type": "Completed", "status": "False", "reason": reason, "observedGeneration": 3});
    let status = &mut replication["status"];
    (status["conditions"], status["message"]) = (json!([completed]), json!(message));
}

fn annotate(o: &mut Observed, key: &str, value: &str) {
    let marks = o.vrg.metadata.annotations.get_or_insert_default();
    marks.insert(key.into(), value.into());
}

fn deletes(decision: &Decision, kind: Kind) -> bool {
    let mut steps = decision.steps.iter();
    steps.any(|step| matches!(step, Step::Write(Write::Delete(of, _)) if *of == kind))
}

/// Decides, and keeps the status.
fn step(o: &mut Observed, at: Timestamp) -> Decision {
    let decision = decide(o, at);
    o.vrg.status = Some(decision.status.clone());
    decision
}

/// A primary whose PVC waits for its first sync. RamenDR has started its replication, unless `is_new`.
fn syncing(is_new: bool) -> Observed {
    let mut o = running(false);
    o.replications[0]["status"]["lastSyncTime"] = Value::Null;
    if is_new {
        let replication = o.replications.remove(0);
        step(&mut o, now());
        o.replications.push(replication);
    }
    step(&mut o, now());
    o
}

/// The target of a failover from that primary, with consent. Its storage has refused the promotion with this message.
fn refused(source: &Observed, message: &str) -> Observed {
    let mut o = failed_over(source, "west");
    annotate(&mut o, annotations::AWAITS_APPLICATION, "true");
    annotate(&mut o, annotations::ACCEPT_DATA_LOSS, "west");
    (o.claims, o.volumes) = (source.claims.clone(), source.volumes.clone());
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["annotations"] = json!({annotations::RESTORED: "True"})
    });
    let mut replication = source.replications[0].clone();
    replication["metadata"]["creationTimestamp"] = json!(now());
    replication["status"] = json!({"state": "Unknown", "observedGeneration": 3});
    fail(&mut replication, "FailedToPromote", message);
    o.replications = vec![replication];
    step(&mut o, now());
    o
}

fn later() -> Timestamp {
    now() + Duration::from_mins(1)
}

fn leaves_out(o: &Observed, at: Timestamp) -> bool {
    !decide(o, at).status.left_out_pvcs.is_empty()
}

#[test]
fn a_new_pvc_is_stored_as_unsynced_until_its_first_sync() {
    let mut o = syncing(true);
    let stored = upload(&o).unwrap();
    assert_eq!(stored.status().unsynced_pvcs, ["ns/data"]);
    o.stores[0].1 = Seen::Present(stored);
    assert_eq!(upload(&o), None);
    o.replications[0]["status"]["lastSyncTime"] = json!(now());
    assert_eq!(upload(&o).unwrap().status().unsynced_pvcs, [""; 0]);
    step(&mut o, now());
    o.replications[0]["status"]["lastSyncTime"] = Value::Null;
    assert_eq!(decide(&o, now()).status.unsynced_pvcs, [""; 0]);
}

#[test]
fn only_a_pvc_that_never_synced_and_that_the_storage_lacks_is_left_out() {
    for (is_new, message, expected) in [
        (true, NO_SNAPSHOT, true),
        // No other volume shows that the driver is set up.
        (true, "volume 0001 not found", false),
        (false, NO_SNAPSHOT, false),
        (true, "timeout: context deadline exceeded", false),
        (true, "volume 0001 not found: pool not found", false),
        (true, "secrets \"rbd\" not found", false),
        (true, "no licence", false),
    ] {
        let o = refused(&syncing(is_new), message);
        assert_eq!(leaves_out(&o, later()), expected, "{is_new} {message}");
    }
}

#[test]
fn a_pvc_is_left_out_only_after_a_minute_by_consent_and_when_the_others_are_primary() {
    let mut o = refused(&syncing(true), NO_SNAPSHOT);
    assert!(!leaves_out(&o, now() + Duration::from_secs(59)));
    let mut other = o.claims[0].clone();
    edit(&mut other, |claim| {
        claim["metadata"]["name"] = json!("other")
    });
    o.claims.push(other);
    assert!(!leaves_out(&o, later()));
    o.claims.pop();
    annotate(&mut o, annotations::ACCEPT_DATA_LOSS, "");
    assert!(!leaves_out(&o, later()));
    assert_says(&decide(&o, later()), REPLICAS_MISSING, "True", &["ns/data"]);
}

#[test]
fn a_pvc_is_removed_only_after_its_record_is_stored_and_not_if_it_was_promoted_meanwhile() {
    let mut o = refused(&syncing(true), NO_SNAPSHOT);
    assert!(!deletes(&step(&mut o, later()), kinds::VR));
    assert!(deletes(&decide(&o, later()), kinds::VR));
    o.replications[0]["status"]["state"] = json!("Primary");
    report(&mut o, "Completed", "True");
    let decision = decide(&o, later());
    assert!(!deletes(&decision, kinds::VR) && decision.status.left_out_pvcs.is_empty());
}

#[test]
fn a_former_primary_that_is_deleted_before_its_demotion_retains_what_was_left_out() {
    let mut o = running(false);
    let (mut successor, mut entry) = (stored(&o, 6), LeftOutPvc::default());
    entry.volume_name = "pv".into();
    (successor.vrg.as_mut().unwrap().status)
        .get_or_insert_default()
        .left_out_pvcs
        .push(entry);
    o.stores = vec![("west".into(), Seen::Present(successor))];
    o.vrg.metadata.deletion_timestamp = Some(Time(now()));
    o.replications.clear();
    let decision = decide(&o, now());
    let spec = &written(&decision, kinds::PERSISTENT_VOLUME).unwrap()["spec"];
    assert_eq!(spec["persistentVolumeReclaimPolicy"], "Retain");
    assert_eq!(decision.notes[0].reason, "VolumeRetained");
}

#[test]
fn a_demoted_image_without_a_snapshot_time_is_waited_for_and_never_taken_for_a_replica() {
    let unsettled = "no snapshot details: last sync time not found";
    let copying = "empty local snapshot timestamp: last sync time not found";
    for (action, message, expected) in [
        (Action::Relocate, unsettled, "False Progressing"),
        (Action::Relocate, copying, "False Progressing"),
        (Action::Failover, unsettled, "False Progressing"),
        (Action::Failover, copying, "False Replicating"),
        (Action::Relocate, "permission denied", "False Error"),
    ] {
        let mut o = demoted(action);
        edit(&mut o.volumes[0], |it| {
            it["spec"]["csi"]["driver"] = json!("rbd.csi.ceph.com")
        });
        fail(&mut o.replications[0], "FailedToResync", message);
        let decision = decide(&o, now());
        assert_says(&decision, DATA_PROTECTED, expected, &[]);
        assert!(!deletes(&decision, kinds::VR), "{action} {message}");
    }
}

#[test]
fn a_missing_image_is_waited_for_only_after_a_demotion_that_resyncs() {
    for (action, state, expected) in [
        (Action::Failover, "Secondary", "False Progressing"),
        (Action::Failover, "Primary", "False Error"),
        (Action::Relocate, "Secondary", "False Error"),
    ] {
        let mut o = demoted(action);
        edit(&mut o.volumes[0], |it| {
            it["spec"]["csi"]["driver"] = json!("rbd.csi.ceph.com")
        });
        o.replications[0]["status"]["state"] = json!(state);
        let message = "volume 0001 not found: image not found";
        fail(&mut o.replications[0], "FailedToDemote", message);
        let decision = decide(&o, now());
        assert_says(&decision, DATA_READY, expected, &[message]);
        assert!(!deletes(&decision, kinds::VR), "{action} {state}");
    }
}

#[test]
fn an_error_is_dated_from_its_own_start() {
    let mut o = demoted(Action::Relocate);
    report(&mut o, "Degraded", "True");
    step(&mut o, now());
    fail(&mut o.replications[0], "FailedToDemote", "busy");
    for at in [later(), later() + Duration::from_mins(1)] {
        step(&mut o, at);
        let said = o.vrg.condition(DATA_READY).unwrap();
        assert_eq!(
            (&*said.reason, said.last_transition_time.0),
            ("Error", later())
        );
    }
}

/// Adds a newer class of each kind that also fits, and sorts first.
fn add_flattening_class(o: &mut Observed, is_default: bool) {
    for all in [&mut o.classes.replication, &mut o.classes.group_replication] {
        let mut class = all[0].clone();
        all[0]["metadata"]["creationTimestamp"] = json!(now());
        class["metadata"]["name"] = json!("flatten");
        class["metadata"]["creationTimestamp"] = json!(later());
        class["metadata"]["annotations"] =
            json!({annotations::DEFAULT_CLASS: is_default.to_string()});
        class["spec"]["parameters"]["flattenMode"] = json!("force");
        all.insert(0, class);
    }
}

#[test]
fn a_second_class_leaves_a_protected_pvc_with_the_class_of_its_replication() {
    for (grouped, field) in [
        (false, "volumeReplicationClass"),
        (true, "volumeReplicationClassName"),
    ] {
        for used in ["vrc", "flatten"] {
            let mut o = running(grouped);
            o.replications[0]["spec"][field] = json!(used);
            add_flattening_class(&mut o, false);
            assert_says(&decide(&o, now()), DATA_READY, "True", &[]);
            let chosen = classify::one(&o, &o.claims[0]).unwrap().class;
            assert_eq!(object::name(chosen.unwrap()), used);
        }
    }
}

#[test]
fn a_second_class_holds_up_a_new_pvc_and_no_failover() {
    let mut o = refused(&running(false), "");
    o.replications.clear();
    add_flattening_class(&mut o, false);
    let decision = decide(&o, now());
    let spec = &written(&decision, kinds::VR).unwrap()["spec"];
    assert_eq!(spec["volumeReplicationClass"], "vrc");

    let mut o = running(false);
    o.replications.clear();
    edit(&mut o.claims[0], |it| {
        it["metadata"]["finalizers"] = json!([])
    });
    add_flattening_class(&mut o, false);
    assert_says(&decide(&o, now()), DATA_READY, "False", &["multiple"]);
}

#[test]
fn a_clone_that_ceph_never_mirrored_is_recreated_once_the_default_class_flattens() {
    let refusal = "failed to enable mirroring on image \"a\": parent image \"b\" is not enabled for mirroring";
    for (message, state, is_default, expected) in [
        (refusal, "Unknown", true, true),
        (refusal, "Unknown", false, false),
        (refusal, "Primary", true, false),
        ("no licence", "Unknown", true, false),
    ] {
        let mut o = running(false);
        let validated = json!({"type": "Validated", "status": "False", "reason": "PrerequisiteNotMet", "message": message, "observedGeneration": 3});
        let found = &mut o.replications[0];
        found["spec"]["volumeReplicationClass"] = json!("vrc");
        found["status"] =
            json!({"state": state, "observedGeneration": 3, "conditions": [validated]});
        let is_advised = says(&decide(&o, now()), DATA_READY).contains("flattenMode: force");
        assert_eq!(is_advised, message == refusal && state == "Unknown");
        add_flattening_class(&mut o, is_default);
        assert_eq!(deletes(&decide(&o, now()), kinds::VR), expected);
        if expected {
            o.replications.clear();
            let decision = decide(&o, now());
            let spec = &written(&decision, kinds::VR).unwrap()["spec"];
            assert_eq!(spec["volumeReplicationClass"], "flatten");
        }
    }
}

fn minute(number: u64) -> Timestamp {
    now() + Duration::from_mins(number)
}

/// A primary that has seen no sync yet.
fn on_rbd(grouped: bool) -> Observed {
    let mut o = running(grouped);
    o.vrg.status.as_mut().unwrap().protected_pvcs[0].last_sync_time = None;
    edit(&mut o.volumes[0], |it| {
        it["spec"]["csi"]["driver"] = json!("rook-ceph.rbd.csi.ceph.com")
    });
    o
}

/// The recovery point after the storage has reported a sync of that minute.
fn after_sync(o: &mut Observed, number: u64) -> Option<Timestamp> {
    o.replications[0]["status"]["lastSyncTime"] = json!(minute(number));
    Some(step(o, minute(number)).status.last_group_sync_time?.0)
}

#[test]
fn the_recovery_point_of_rbd_is_the_sync_before_the_newest() {
    for grouped in [false, true] {
        let mut o = on_rbd(grouped);
        let points = [0, 0, 1, 1, 4, 2].map(|number| after_sync(&mut o, number));
        let expected = [None, None, Some(0), Some(0), Some(1), Some(2)];
        assert_eq!(points, expected.map(|it| it.map(minute)), "{grouped}");
    }
}

#[test]
fn an_upgrade_keeps_the_reported_sync_of_rbd_until_the_next() {
    let mut o = running(false);
    assert_eq!(after_sync(&mut o, 0), Some(minute(0)));
    o.volumes = on_rbd(false).volumes;
    let points = [0, 1, 2].map(|number| after_sync(&mut o, number));
    assert_eq!(points, [0, 0, 1].map(|it| Some(minute(it))));
}

#[test]
fn only_a_relocation_makes_the_first_sync_of_rbd_safe() {
    for (action, expected) in [(Action::Relocate, Some(now())), (Action::Failover, None)] {
        let mut o = on_rbd(false);
        o.vrg.spec.action = Some(action);
        o.replications[0]["metadata"]["creationTimestamp"] = json!(now());
        edit(&mut o.claims[0], |claim| {
            claim["metadata"]["annotations"] = json!({annotations::RESTORED: "True"})
        });
        assert_eq!(after_sync(&mut o, 1), expected, "{action}");
    }
}

#[test]
fn a_primary_reports_the_pools_in_the_handles_of_its_images() {
    for (driver, expected) in [("rbd.csi.ceph.com", &["east/2"][..]), ("csi", &[])] {
        let mut o = running(false);
        edit(&mut o.volumes[0], |it| {
            let handle = "0001-0004-east-0000000000000002-b0285c97-a0ce-11eb-8c66-0242ac110002";
            it["spec"]["csi"] = json!({"driver": driver, "volumeHandle": handle})
        });
        assert_eq!(decide(&o, now()).status.ceph_pools, expected);
    }
}
