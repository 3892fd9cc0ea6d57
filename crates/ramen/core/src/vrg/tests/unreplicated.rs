//! What a former primary saves before its resync.

use farshore_common::snapshot::SNAPSHOT;
use farshore_ramen_api::conditions::{GLOBAL_SECONDARY, UNREPLICATED_DATA_SAVED as SAVED};

use super::csi_addons::{assert_says, running};
use super::*;
use crate::kinds::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM};

/// A former primary for each kind of replication. GitOps has deleted its PVC.
fn returned() -> [Observed; 3] {
    [running(false), running(true), member(Role::Primary, None)].map(|mut o| {
        (o.vrg.spec.replication_state, o.vrg.spec.action) =
            ("secondary".into(), Some(Action::Failover));
        edit(&mut o.claims[0], |claim| {
            claim["metadata"]["deletionTimestamp"] = json!(now())
        });
        o.classes.snapshot = vec![json!({"metadata": {"name": "any"}, "driver": "csi"})];
        o
    })
}

fn resyncs(o: &Observed) -> bool {
    decide(o, now()).steps.iter().any(|step| match step {
        Step::Write(Write::Patch(_, patch)) | Step::WriteShared(Write::Patch(_, patch)) => {
            patch["spec"]["autoResync"] == true
        }
        _ => false,
    })
}

/// Carries out the steps up to the snapshot, and returns that.
fn take_snapshot(o: &mut Observed) -> Value {
    let mut created = |kind, change: fn(&mut Observed, Value)| {
        assert!(!resyncs(o));
        let object = written(&decide(o, now()), kind).unwrap().clone();
        change(o, object.clone());
        object
    };
    created(PERSISTENT_VOLUME_CLAIM, |o, mut claim| {
        claim["metadata"]["uid"] = json!("second");
        claim["status"] = json!({"phase": "Bound"});
        o.claims.push(typed(claim));
    });
    let volume = created(PERSISTENT_VOLUME, |o, mut volume| {
        volume["spec"]["claimRef"]["uid"] = json!("second");
        o.volumes.push(typed(volume));
    });
    assert_eq!(volume["spec"]["csi"]["volumeHandle"], "here");
    assert_eq!(volume["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    created(SNAPSHOT, |o, snapshot| o.unreplicated.push(typed(snapshot)))
}

fn make_ready(o: &mut Observed, mut snapshot: Value) {
    snapshot["status"] = json!({"readyToUse": true, "boundVolumeSnapshotContentName": "c"});
    o.unreplicated = vec![typed(snapshot)];
}

fn deleted(decision: &Decision) -> Vec<(Kind, &str)> {
    let all = decision.steps.iter().filter_map(|step| match step {
        Step::Write(Write::Delete(kind, object)) => Some((*kind, object::name(object))),
        _ => None,
    });
    all.collect()
}

#[test]
fn a_resync_begins_only_once_a_snapshot_is_ready_and_only_its_source_is_deleted() {
    for mut o in returned() {
        let snapshot = take_snapshot(&mut o);
        assert!(!resyncs(&o));
        if o.global().is_some() {
            assert_says(&decide(&o, now()), GLOBAL_SECONDARY, "False", &[]);
        }
        make_ready(&mut o, snapshot.clone());
        assert!(resyncs(&o));
        let (decision, name) = (decide(&o, now()), object::name(&snapshot));
        assert_says(&decision, SAVED, "True", &[name]);
        assert_eq!(
            deleted(&decision),
            [(PERSISTENT_VOLUME, name), (PERSISTENT_VOLUME_CLAIM, name)]
        );
    }
}

#[test]
fn a_snapshot_of_an_earlier_failover_or_from_before_a_pod_came_back_saves_nothing() {
    let [mut o, ..] = returned();
    let mut snapshot = take_snapshot(&mut o);
    make_ready(&mut o, snapshot.clone());

    let mut later = o.clone();
    let marks = later.vrg.metadata.annotations.as_mut().unwrap();
    marks.insert(annotations::EPOCH.into(), "9".into());
    assert!(!resyncs(&later));

    let volumes = json!([{"persistentVolumeClaim": {"claimName": "data"}}]);
    let pod = json!({"metadata": {"namespace": "ns"}, "spec": {"volumes": volumes}});
    o.pods.push(typed(pod));
    let decision = decide(&o, now());
    let patch = written(&decision, SNAPSHOT).unwrap();
    snapshot["metadata"]["annotations"] = patch["metadata"]["annotations"].clone();
    make_ready(&mut o, snapshot.clone());
    o.pods.clear();
    assert!(!resyncs(&o));
    let decision = decide(&o, now());
    let second = written(&decision, PERSISTENT_VOLUME_CLAIM).unwrap();
    assert_ne!(object::name(second), object::name(&snapshot));
}

#[test]
fn without_a_snapshot_class_a_resync_needs_a_consent_that_names_the_pvc() {
    for mut o in returned() {
        let of_other_storage = json!({"name": "other", "labels": {labels::STORAGE_ID: "z"}});
        o.classes.snapshot[0]["metadata"] = of_other_storage;
        let command = format!("pvc data {OVERWRITE}=1");
        let parts = ["has no VolumeSnapshotClass", &command];
        assert_says(&decide(&o, now()), SAVED, "False ConsentNeeded", &parts);
        for (value, expected) in [("true", false), ("1", true)] {
            edit(&mut o.claims[0], |claim| {
                claim["metadata"]["annotations"] = json!({OVERWRITE: value})
            });
            assert_eq!(resyncs(&o), expected, "{value}");
        }
    }
}

#[test]
fn a_snapshot_that_never_gets_ready_leads_to_the_consent() {
    let [mut o, ..] = returned();
    take_snapshot(&mut o);
    let decision = decide(&o, now());
    assert_says(&decision, SAVED, "False Progressing", &[]);
    o.vrg.status = Some(decision.status);
    let decision = decide(&o, now() + Duration::from_mins(2));
    assert_says(&decision, SAVED, "False ConsentNeeded", &[OVERWRITE]);
}

#[test]
fn a_former_primary_that_is_deleted_retains_its_volumes() {
    for (epoch, is_reclaimed) in [(5, true), (6, false)] {
        let mut o = running(false);
        o.stores = vec![("west".into(), Seen::Present(stored(&o, epoch)))];
        o.vrg.metadata.deletion_timestamp = Some(Time(now()));
        o.replications.clear();
        let decision = decide(&o, now());
        assert_eq!(
            written(&decision, PERSISTENT_VOLUME).is_some(),
            is_reclaimed
        );
    }
}

/// A former primary of a global group whose own PVC may be overwritten, on a cluster with these other PVCs and PVs.
fn beside(claims: &[Value], volumes: &[Value]) -> Observed {
    let [_, _, mut o] = returned();
    consent(&mut o);
    assert!(o.reads_outsiders());
    let classes = o.classes.storage.clone();
    let claims = [o.claims.clone(), typed_all(claims)].concat();
    let volumes = [o.volumes.clone(), typed_all(volumes)].concat();
    o.find_outsiders(&classes, &claims, &volumes);
    o
}

fn typed_all<T: serde::de::DeserializeOwned>(all: &[Value]) -> Vec<T> {
    all.iter().cloned().map(typed).collect()
}

fn stranger() -> (Value, Value) {
    let claim = json!({
        "metadata": {"namespace": "other", "name": "cache", "uid": "7"},
        "spec": {"storageClassName": "sc", "volumeName": "pv-7"},
    });
    let volume = json!({"metadata": {"name": "pv-7", "uid": "8"}, "spec": {
        "storageClassName": "sc", "persistentVolumeReclaimPolicy": "Retain",
        "csi": {"driver": "csi", "volumeHandle": "here"}, "claimRef": {"namespace": "other", "name": "cache", "uid": "7"},
    }});
    (claim, volume)
}

#[test]
fn the_resync_of_a_global_group_waits_for_each_volume_on_its_storage() {
    let (claim, volume) = stranger();
    for (claims, within, command) in [
        (vec![claim], "other", format!("pvc cache {OVERWRITE}=7")),
        (vec![], "ramen-system", format!("pv pv-7 {OVERWRITE}=8")),
    ] {
        let mut o = beside(&claims, std::slice::from_ref(&volume));
        let mut without_class = o.clone();
        without_class.classes.snapshot.clear();
        let decision = decide(&without_class, now());
        assert_says(&decision, SAVED, "False ConsentNeeded", &[&command]);

        let snapshot = take_snapshot(&mut o);
        assert_eq!(object::namespace(&snapshot), within);
        make_ready(&mut o, snapshot);
        assert!(resyncs(&o));

        // Only the first member has read them.
        let path = "a/first".into();
        o.siblings = Arc::new(vec![Sibling {
            path,
            ..sibling(Role::Secondary)
        }]);
        assert!(!o.reads_outsiders() && !resyncs(&o));
    }
}

#[test]
fn an_unprotected_pvc_that_is_in_use_is_overwritten_only_by_consent() {
    let (mut claim, volume) = stranger();
    let volumes = json!([{"persistentVolumeClaim": {"claimName": "cache"}}]);
    let pod =
        json!({"metadata": {"namespace": "other", "name": "p"}, "spec": {"volumes": volumes}});
    let used = |claim: &Value| {
        let mut o = beside(std::slice::from_ref(claim), std::slice::from_ref(&volume));
        o.pods.push(typed(pod.clone()));
        o
    };
    let decision = decide(&used(&claim), now());
    assert_says(&decision, SAVED, "False ConsentNeeded", &["pod other/p"]);
    assert!(!resyncs(&used(&claim)));
    claim["metadata"]["annotations"] = json!({OVERWRITE: "7"});
    assert!(resyncs(&used(&claim)));
}

fn removes_consent(o: &Observed, kind: Kind) -> bool {
    let decision = decide(o, now());
    written(&decision, kind)
        .is_some_and(|it| it["metadata"]["annotations"].get(OVERWRITE) == Some(&Value::Null))
}

#[test]
fn the_resync_of_a_global_group_uses_up_the_consents_of_the_other_volumes() {
    let (mut claim, mut volume) = stranger();
    claim["metadata"]["annotations"] = json!({OVERWRITE: "7"});
    volume["metadata"]["annotations"] = json!({OVERWRITE: "8"});
    for (claims, kind) in [
        (vec![claim], PERSISTENT_VOLUME_CLAIM),
        (vec![], PERSISTENT_VOLUME),
    ] {
        let o = beside(&claims, std::slice::from_ref(&volume));
        assert!(resyncs(&o) && removes_consent(&o, kind));

        let mut unsaved = volume.clone();
        unsaved["metadata"] = json!({"name": "pv-9", "uid": "9"});
        let o = beside(&claims, &[volume.clone(), unsaved]);
        assert!(!resyncs(&o) && !removes_consent(&o, kind));
    }
}

#[test]
fn a_pvc_that_is_released_after_its_resync_loses_its_consent() {
    let [mut o, ..] = returned();
    consent(&mut o);
    assert!(!removes_consent(&o, PERSISTENT_VOLUME_CLAIM));
    o.replications.clear();
    assert!(removes_consent(&o, PERSISTENT_VOLUME_CLAIM));
}
