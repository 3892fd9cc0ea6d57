use farshore_common::snapshot::SNAPSHOT;
use farshore_common::storage::mark;
use farshore_ramen_api::conditions::{REPLICAS_MISSING, REPLICAS_RETAINED, VOLSYNC_READY};
use farshore_ramen_api::volsync::{ENABLE, SUBMARINER};

use super::*;
use crate::kinds::{PERSISTENT_VOLUME_CLAIM, REPLICATION_DESTINATION, REPLICATION_SOURCE};
use crate::vrg::volsync::Key;

const STOP: &str = "PREPARE-FOR-FINAL-SYNC-STOP-SCHEDULING";

fn data() -> Value {
    json!({"namespace": "ns", "name": "data", "storageClassName": "sc", "volumeName": "pv", "resources": {"requests": {"storage": "1Gi"}}})
}

fn ours(name: &str) -> Value {
    let labels = json!({labels::OWNER_NAMESPACE: "ns", labels::OWNER_NAME: "app", labels::CREATED_BY_RAMEN: "true"});
    json!({"namespace": "ns", "name": name, "uid": name, "labels": labels, "creationTimestamp": now()})
}

/// A VRG on east, in an epoch in which this cluster was promoted, with the replica of one PVC.
fn site(role: Role, action: Option<Action>, primary: &str, settings: Value) -> Observed {
    let marks = json!({ENABLE: "true", annotations::DESTINATION: "east", annotations::PRIMARY_CLUSTER: primary, annotations::AWAITS_APPLICATION: (role == Role::Primary).to_string()});
    let class = json!({"storageClassName": "sc", "storageID": ["a", "b"]});
    let vrg = json!({
        "metadata": {"name": "app", "namespace": "ns", "generation": 2, "annotations": marks, "finalizers": [finalizers::VRG]},
        "spec": {"pvcSelector": {}, "replicationState": role, "action": action, "s3Profiles": [NO_S3], "volSync": settings, "async": {"schedulingInterval": "5m", "peerClasses": [class]}},
    });
    let mut o = Observed::new(typed(vrg), "ramen-system", RamenConfig::default());
    let metadata = json!({"name": "sc", "labels": {labels::STORAGE_ID: "a"}});
    o.classes.storage = vec![json!({"metadata": metadata, "provisioner": "csi"})];
    o.classes.snapshot = vec![json!({"metadata": metadata, "driver": "csi"})];
    o.volsync.key = Key::new("hunter22");
    let mut replica = ours("data-vs-replica");
    replica["annotations"] =
        json!({mark::OWNER: "ramen/ns/app", mark::ROLE: "standby", mark::VOLUME: "v1"});
    o.claims = vec![typed(
        json!({"metadata": replica, "spec": {"volumeName": "pv", "resources": data()["resources"]}, "status": {"phase": "Bound"}}),
    )];
    let bound = json!({"namespace": "ns", "name": "data-vs-replica", "uid": "data-vs-replica"});
    o.volumes = vec![typed(
        json!({"metadata": {"name": "pv", "uid": "v1"}, "spec": {"claimRef": bound, "capacity": {"storage": "1Gi"}}}),
    )];
    o.vrg.status.get_or_insert_default().rd_info = vec![typed(json!({"protectedPVC": data()}))];
    o
}

fn standby() -> Observed {
    let settings = json!({"rdSpec": [{"protectedPVC": data()}]});
    site(Role::Secondary, None, "west", settings)
}

fn make_original(o: &mut Observed) {
    edit(&mut o.claims[0], |it| {
        it["metadata"]["annotations"] = json!({annotations::ORIGINAL_VOLUME: "true"})
    });
    o.vrg.status.get_or_insert_default().vol_sync =
        Some(typed(json!({"sources": [{"protectedPVC": data()}]})));
}

/// Snapshots `s0`, `s1` and so on, a minute apart.
fn receive(o: &mut Observed, ready: &[bool]) {
    for (at, is_ready) in ready.iter().enumerate() {
        let time = json!(now() + Duration::from_mins(at as u64));
        let mut metadata = ours(&format!("s{at}"));
        metadata["annotations"] = json!({annotations::RECEIVED: time});
        metadata["creationTimestamp"] = time;
        let source = json!({"persistentVolumeClaimName": "data-vs-replica"});
        o.volsync.snapshots.push(typed(
            json!({"metadata": metadata, "spec": {"source": source}, "status": {"readyToUse": is_ready}}),
        ));
    }
}

fn later() -> Timestamp {
    now() + Duration::from_hours(1)
}

fn deleted(decision: &Decision, kind: Kind) -> Vec<&str> {
    let all = decision.steps.iter().filter_map(|step| match step {
        Step::Write(Write::Delete(of, object)) if *of == kind => Some(object::name(object)),
        _ => None,
    });
    all.collect()
}

#[test]
fn the_final_sync_begins_only_on_an_idle_source_and_counts_only_when_it_has_ended() {
    let running = json!(now());
    for (pvc, trigger, last, began, begins, ends) in [
        ("data", STOP, "", &running, false, false),
        ("data", STOP, STOP, &running, false, false),
        ("data", STOP, STOP, &Value::Null, true, false),
        (
            "data",
            "vrg-final-sync",
            "vrg-final-sync",
            &Value::Null,
            false,
            false,
        ),
        (
            "data-vs-replica",
            "vrg-final-sync",
            STOP,
            &running,
            false,
            false,
        ),
        (
            "data-vs-replica",
            "vrg-final-sync",
            "vrg-final-sync",
            &Value::Null,
            false,
            true,
        ),
    ] {
        let mut o = site(Role::Secondary, Some(Action::Relocate), "east", json!({}));
        make_original(&mut o);
        o.volsync.sources = vec![typed(json!({
            "metadata": ours("data"), "spec": {"sourcePVC": pvc, "trigger": {"manual": trigger}},
            "status": {"lastManualSync": last, "lastSyncStartTime": began},
        }))];
        let decision = decide(&o, now());
        let case = format!("{pvc} {trigger} {last} {began}");
        assert_eq!(
            written(&decision, REPLICATION_SOURCE).is_some(),
            begins,
            "{case}"
        );
        assert_eq!(
            decision.status.state == Some(State::Secondary),
            ends,
            "{case}"
        );
    }
}

#[test]
fn a_former_primary_receives_only_once_a_snapshot_of_its_own_data_is_ready() {
    let mut o = standby();
    make_original(&mut o);
    let first = decide(&o, now());
    let mut snapshot = written(&first, SNAPSHOT).unwrap().clone();
    assert_eq!(first.steps.len(), 1);
    for is_ready in [false, true] {
        snapshot["status"] = json!({"readyToUse": is_ready});
        o.volsync.snapshots = vec![typed(snapshot.clone())];
        let decision = decide(&o, now());
        assert_eq!(
            written(&decision, PERSISTENT_VOLUME_CLAIM).is_some(),
            is_ready
        );
        assert_eq!(written(&decision, REPLICATION_DESTINATION), None);
    }
}

#[test]
fn a_snapshot_is_deleted_only_when_a_newer_one_is_ready_and_slow_ones_do_not_pile_up() {
    for (ready, expected) in [
        (&[true, false][..], &[][..]),
        (&[true, true, false], &["s0"]),
        (&[true, false, false, false], &["s2"]),
        (&[false, false, true], &["s0", "s1"]),
    ] {
        let mut o = standby();
        receive(&mut o, ready);
        assert_eq!(
            deleted(&decide(&o, later()), SNAPSHOT),
            expected,
            "{ready:?}"
        );
    }
}

#[test]
fn a_replica_is_removed_by_an_empty_list_and_never_by_a_missing_one() {
    for (settings, expected) in [(json!({}), 0), (json!({"rdSpec": []}), 1)] {
        let mut o = site(Role::Secondary, None, "west", settings);
        receive(&mut o, &[true]);
        assert_eq!(deleted(&decide(&o, later()), SNAPSHOT).len(), expected);
    }
}

#[test]
fn a_failover_takes_the_newest_ready_snapshot_and_a_relocation_the_volume_itself() {
    for (action, snapshot, volume) in [
        (Action::Failover, json!("s1"), Value::Null),
        (Action::Relocate, Value::Null, json!("pv")),
    ] {
        let mut o = site(Role::Primary, Some(action), "east", json!({}));
        receive(&mut o, &[true, true, false]);
        let decision = decide(&o, later());
        let spec = &written(&decision, PERSISTENT_VOLUME_CLAIM).unwrap()["spec"];
        assert_eq!(
            (&spec["dataSource"]["name"], &spec["volumeName"]),
            (&snapshot, &volume)
        );
    }
}

#[test]
fn a_relocation_takes_no_volume_that_is_empty_in_use_or_anothers() {
    let obstacles: [fn(&mut Observed); 4] = [
        |o| {
            edit(&mut o.claims[0], |it| {
                it["metadata"]["creationTimestamp"] = json!(later())
            })
        },
        |o| {
            edit(&mut o.volumes[0], |it| {
                it["spec"]["claimRef"]["namespace"] = json!("other")
            })
        },
        |o| o.volsync.destinations = vec![typed(json!({"metadata": ours("data")}))],
        |o| {
            let volumes = json!([{"persistentVolumeClaim": {"claimName": "data-vs-replica"}}]);
            o.pods = vec![typed(
                json!({"metadata": ours("mover"), "spec": {"volumes": volumes}}),
            )]
        },
    ];
    for obstacle in obstacles {
        let mut o = site(Role::Primary, Some(Action::Relocate), "east", json!({}));
        receive(&mut o, &[true]);
        obstacle(&mut o);
        let decision = decide(&o, later());
        assert_eq!(written(&decision, PERSISTENT_VOLUME_CLAIM), None);
        assert_eq!(written(&decision, kinds::PERSISTENT_VOLUME), None);
        assert!(says(&decision, CLUSTER_DATA_READY).starts_with("False"));
    }
}

#[test]
fn the_standby_names_what_it_lacks() {
    type Gap = fn(&mut Observed);
    let gaps: [(Gap, &str); 3] = [
        (|o| o.volsync.is_missing = true, "VolSync is not installed"),
        (
            |o| o.classes.snapshot.clear(),
            "has no VolumeSnapshotClass with the driver csi",
        ),
        (
            |o| o.volsync.key = None,
            "the hub has not sent Secret ramen-system/ramen-volsync-key",
        ),
    ];
    for (gap, expected) in gaps {
        let mut o = standby();
        gap(&mut o);
        let decision = decide(&o, now());
        assert!(says(&decision, VOLSYNC_READY).contains(expected));
        assert_eq!(written(&decision, REPLICATION_DESTINATION), None);
    }
}

#[test]
fn with_submariner_the_destination_is_exported_and_its_key_is_in_a_secret_only() {
    let mut o = standby();
    let marks = o.vrg.metadata.annotations.as_mut().unwrap();
    marks.insert(SUBMARINER.into(), "true".into());
    let mut destination = written(&decide(&o, now()), REPLICATION_DESTINATION)
        .unwrap()
        .clone();
    assert_eq!(destination["spec"]["rsyncTLS"]["serviceType"], "ClusterIP");
    destination["status"] = json!({"rsyncTLS": {"address": "10.0.0.1"}});
    o.volsync.destinations = vec![typed(destination)];
    let decision = decide(&o, now());
    let service = object::name(written(&decision, kinds::SERVICE_EXPORT).unwrap());
    let status = json!(decision.status);
    assert_eq!(
        status["rdInfo"][0]["rsyncTLS"]["address"],
        format!("{service}.ns.svc.clusterset.local")
    );
    let key = object::text(&written(&decision, kinds::SECRET).unwrap()["stringData"]["psk.txt"]);
    let public = format!("{status} {:?} {o:?}", decision.status);
    assert!(!public.contains(key.split_once(':').unwrap().1) && !public.contains("hunter22"));
}

#[test]
fn a_long_name_is_exported_under_the_name_that_volsync_gives_its_service() {
    let fitting = "a".repeat(41);
    for (name, expected) in [
        (fitting.clone(), fitting.as_str()),
        ("a".repeat(42), "e2146a55"),
    ] {
        let mut pvc = data();
        pvc["name"] = json!(name);
        let settings = json!({"rdSpec": [{"protectedPVC": pvc}]});
        let mut o = site(Role::Secondary, None, "west", settings);
        o.vrg.status.get_or_insert_default().rd_info = vec![typed(json!({"protectedPVC": pvc}))];
        let marks = o.vrg.metadata.annotations.as_mut().unwrap();
        marks.insert(SUBMARINER.into(), "true".into());
        edit(&mut o.claims[0], |it| {
            it["metadata"]["name"] = json!(format!("{name}-vs-replica"))
        });
        edit(&mut o.volumes[0], |it| {
            it["spec"]["claimRef"]["name"] = json!(format!("{name}-vs-replica"))
        });
        let decision = decide(&o, now());
        let destination = written(&decision, REPLICATION_DESTINATION).unwrap();
        assert_eq!(object::name(destination), name);
        o.volsync.destinations = vec![typed(destination.clone())];
        let decision = decide(&o, now());
        let service = object::name(written(&decision, kinds::SERVICE_EXPORT).unwrap());
        assert_eq!(service, format!("volsync-rsync-tls-dst-{expected}"));
    }
}

#[test]
fn a_volume_that_the_new_primary_does_not_know_is_retained() {
    let settings = json!({"rdSpec": []});
    let mut o = site(Role::Secondary, Some(Action::Failover), "west", settings);
    make_original(&mut o);
    edit(&mut o.volumes[0], |it| {
        it["metadata"]["annotations"] = json!({annotations::RETAINED: "retained"})
    });
    let decision = decide(&o, now());
    let patch = written(&decision, kinds::PERSISTENT_VOLUME).unwrap();
    assert_eq!(patch["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    assert_eq!(decision.steps.len(), 1);
}

#[test]
fn a_rollback_finds_the_volume_although_its_replica_was_deleted_unless_that_has_received() {
    for has_received in [false, true] {
        let mut o = site(Role::Secondary, Some(Action::Failover), "west", json!({}));
        let replica = o.claims[0].clone();
        make_original(&mut o);
        if has_received {
            o.claims[0] = replica;
        }
        let mut promoted = site(Role::Primary, Some(Action::Relocate), "east", json!({}));
        promoted.vrg.status = Some(decide(&o, now()).status);
        promoted.claims.clear();
        let decision = decide(&promoted, now());
        let claim = written(&decision, PERSISTENT_VOLUME_CLAIM);
        assert_eq!(claim.is_some(), !has_received);
    }
}

#[test]
fn a_deletion_keeps_the_snapshots_unless_they_are_restored_or_the_hub_has_released_them() {
    for (role, settings, expected) in [
        (Role::Primary, json!({}), 0),
        (Role::Secondary, json!({}), 0),
        (
            Role::Secondary,
            json!({"rdSpec": [{"protectedPVC": data()}]}),
            0,
        ),
        (Role::Secondary, json!({"rdSpec": []}), 1),
    ] {
        let mut o = site(role, Some(Action::Failover), "east", settings);
        o.vrg.metadata.deletion_timestamp = Some(Time(now()));
        receive(&mut o, &[true]);
        assert_eq!(deleted(&decide(&o, now()), SNAPSHOT).len(), expected);
    }
}

#[test]
fn a_namespace_that_leaves_the_spec_keeps_its_replica_until_the_primary_has_released_it() {
    let mut o = standby();
    o.config.ramen_ops_namespace = "ns".into();
    o.vrg.spec.protected_namespaces = vec!["other".into()];
    receive(&mut o, &[true]);
    assert_eq!(deleted(&decide(&o, later()), SNAPSHOT), [""; 0]);
}

#[test]
fn the_snapshot_of_unreplicated_writes_outlives_the_resync_and_serves_no_later_failover() {
    for (action, is_kept) in [(Action::Failover, true), (Action::Relocate, false)] {
        let mut o = standby();
        o.vrg.spec.action = Some(action);
        let replica = o.claims[0].clone();
        make_original(&mut o);
        let mut snapshot = written(&decide(&o, now()), SNAPSHOT).unwrap().clone();
        snapshot["status"] = json!({"readyToUse": true, "boundVolumeSnapshotContentName": "c"});
        (o.claims[0], o.volsync.snapshots) = (replica, vec![typed(snapshot)]);
        receive(&mut o, &[true]);
        let decision = decide(&o, later());
        assert_eq!(deleted(&decision, SNAPSHOT).is_empty(), is_kept);
        let labels = written(&decision, SNAPSHOT).map(|it| &it["metadata"]["labels"]);
        let disowned = json!({labels::OWNER_NAMESPACE: null, labels::OWNER_NAME: null});
        assert_eq!(labels == Some(&disowned), is_kept);
    }
}

#[test]
fn volsync_receives_only_into_a_volume_that_is_proved_to_be_the_replicas() {
    let marked = |owner: &str, role: &str, volume: &str| json!({mark::OWNER: owner, mark::ROLE: role, mark::VOLUME: volume});
    let mut consent = marked("ramen/ns/app", "standby", "");
    consent[mark::OVERWRITE] = json!("data-vs-replica");
    for (annotations, has_synced, refusal) in [
        (marked("ramen/ns/app", "standby", "v1"), false, None),
        (
            marked("ramen/ns/app", "standby", ""),
            true,
            Some("is bound to PV pv"),
        ),
        (
            marked("ramen/ns/app", "primary", "v1"),
            true,
            Some("was last a primary"),
        ),
        (
            marked("ramen/ops/app", "standby", "v1"),
            true,
            Some("belongs to"),
        ),
        (
            marked("testudo/app", "standby", "v1"),
            true,
            Some("is protected by Testudo"),
        ),
        (consent, false, None),
        // Unmarked, but it has synced.
        (json!({}), true, None),
        (json!({}), false, Some("is bound to PV pv")),
    ] {
        let mut o = standby();
        edit(&mut o.claims[0], |it| {
            it["metadata"]["annotations"] = annotations.clone()
        });
        if has_synced {
            receive(&mut o, &[true]);
        }
        let decision = decide(&o, later());
        let receives = written(&decision, REPLICATION_DESTINATION).is_some();
        assert_eq!(receives, refusal.is_none(), "{annotations}");
        if let Some(cause) = refusal {
            assert!(
                says(&decision, VOLSYNC_READY).contains(cause),
                "{annotations}"
            );
            continue;
        }
        let patch = written(&decision, PERSISTENT_VOLUME_CLAIM);
        let recorded = patch.map_or(&annotations, |it| &it["metadata"]["annotations"]);
        assert_eq!(recorded[mark::VOLUME], "v1", "{annotations}");
    }
}

#[test]
fn a_destination_that_only_gets_its_replica_bound_has_a_key_that_no_source_has() {
    let keys = [true, false].map(|is_bound| {
        let mut o = standby();
        o.classes.storage[0]["volumeBindingMode"] = json!("WaitForFirstConsumer");
        if !is_bound {
            o.volumes.clear();
        }
        let decision = decide(&o, now());
        let destination = written(&decision, REPLICATION_DESTINATION).unwrap();
        o.volsync.destinations = vec![typed(destination.clone())];
        let decision = decide(&o, now());
        let secret = written(&decision, kinds::SECRET).unwrap();
        (
            object::name(secret).to_owned(),
            secret["stringData"].clone(),
        )
    });
    assert!(keys[0].0 != keys[1].0 && keys[0].1 != keys[1].1);
}

#[test]
fn a_destination_stops_when_another_pvc_has_the_name_of_its_replica() {
    let mut o = standby();
    edit(&mut o.claims[0], |it| it["metadata"]["labels"] = json!({}));
    o.volsync.destinations = vec![typed(json!({"metadata": ours("data")}))];
    assert_eq!(
        deleted(&decide(&o, now()), REPLICATION_DESTINATION),
        ["data"]
    );
}

#[test]
fn a_new_destination_does_not_inherit_the_snapshot_of_a_deleted_one() {
    let mut o = standby();
    edit(&mut o.claims[0], |it| {
        it["metadata"]["annotations"] = json!({"volsync.backube/snapname": "old"})
    });
    let decision = decide(&o, now());
    assert!(written(&decision, PERSISTENT_VOLUME_CLAIM).is_some());
    assert_eq!(written(&decision, REPLICATION_DESTINATION), None);
}

#[test]
fn a_restored_pvc_that_no_pod_mounts_is_bound_beside_its_replica() {
    let node = "volume.kubernetes.io/selected-node";
    let mut o = site(Role::Primary, Some(Action::Failover), "east", json!({}));
    o.classes.storage[0]["volumeBindingMode"] = json!("WaitForFirstConsumer");
    edit(&mut o.claims[0], |it| {
        it["metadata"]["annotations"] = json!({node: "n1"})
    });
    receive(&mut o, &[true]);
    let mut claim = written(&decide(&o, now()), PERSISTENT_VOLUME_CLAIM)
        .unwrap()
        .clone();
    claim["metadata"]["creationTimestamp"] = json!(now());
    o.claims.push(typed(claim));
    assert_eq!(decide(&o, now()).status.state, Some(State::Primary));
    let marks = o.vrg.metadata.annotations.as_mut().unwrap();
    marks.remove(annotations::AWAITS_APPLICATION);
    assert_eq!(written(&decide(&o, now()), PERSISTENT_VOLUME_CLAIM), None);
    let decision = decide(&o, later());
    let patch = written(&decision, PERSISTENT_VOLUME_CLAIM).unwrap();
    assert_eq!(patch["metadata"]["annotations"][node], "n1");
    assert_eq!(deleted(&decision, SNAPSHOT), [""; 0]);
}

#[test]
fn a_failover_does_not_start_on_a_volume_that_is_no_clone_of_the_snapshot() {
    for (volume, is_clone) in [("pvc-restored", true), ("spare", false)] {
        let mut o = site(Role::Primary, Some(Action::Failover), "east", json!({}));
        receive(&mut o, &[true]);
        let decision = decide(&o, now());
        let mut claim = written(&decision, PERSISTENT_VOLUME_CLAIM).unwrap().clone();
        claim["metadata"]["uid"] = json!("restored");
        claim["spec"]["volumeName"] = json!(volume);
        claim["status"] = json!({"phase": "Bound"});
        o.claims.push(typed(claim));
        let bound = json!({"namespace": "ns", "name": "data", "uid": "restored"});
        let spec = json!({"claimRef": bound, "capacity": {"storage": "1Gi"}});
        (o.volumes).push(typed(json!({"metadata": {"name": volume}, "spec": spec})));
        let decision = decide(&o, now());
        let is_named = json!(decision.status)
            .to_string()
            .contains("not provisioned from");
        assert_eq!(is_named, !is_clone, "{:?}", decision.status);
        if !is_clone {
            assert_ne!(decision.status.state, Some(State::Primary));
            assert_eq!(written(&decision, REPLICATION_SOURCE), None);
        }
    }
}

/// The target of a failover whose replica has lost its snapshot.
fn without_snapshot() -> Observed {
    let mut o = site(Role::Primary, Some(Action::Failover), "east", json!({}));
    o.vrg.status.get_or_insert_default().rd_info[0]
        .pvc
        .volume_name = "pv-on-west".into();
    edit(&mut o.volumes[0], |it| {
        it["spec"]["persistentVolumeReclaimPolicy"] = json!("Delete")
    });
    o
}

#[test]
fn a_failover_offers_a_replica_without_a_snapshot_and_starts_from_the_users_snapshot_of_it() {
    let mut o = without_snapshot();
    let decision = decide(&o, now());
    let said = says(&decision, REPLICAS_MISSING);
    assert!(said.contains("PVC ns/data-vs-replica has what"), "{said}");
    assert_eq!(decision.steps, []);

    let owner = json!({labels::OWNER_NAMESPACE: "ns", labels::OWNER_NAME: "app"});
    for (key, value) in owner.as_object().unwrap() {
        assert!(said.contains(&format!("{key}={}", object::text(value))));
    }
    o.volsync.snapshots = vec![typed(json!({
        "metadata": {"namespace": "ns", "name": "mine", "labels": owner},
        "spec": {"source": {"persistentVolumeClaimName": "data-vs-replica"}}, "status": {"readyToUse": true},
    }))];
    let decision = decide(&o, now());
    let claim = written(&decision, PERSISTENT_VOLUME_CLAIM).unwrap();
    assert_eq!(claim["spec"]["dataSource"]["name"], "mine");
}

#[test]
fn the_replica_of_a_pvc_that_is_left_out_is_deleted_only_once_its_volume_is_retained() {
    let mut o = without_snapshot();
    let marks = o.vrg.metadata.annotations.as_mut().unwrap();
    marks.insert(annotations::ACCEPT_DATA_LOSS.into(), "east".into());
    o.vrg.status = Some(decide(&o, now()).status);
    let placed = |o: &Observed| {
        let mut o = o.clone();
        let marks = o.vrg.metadata.annotations.as_mut().unwrap();
        marks.remove(annotations::AWAITS_APPLICATION);
        o
    };
    for o in [o.clone(), placed(&o)] {
        let decision = decide(&o, now());
        let patch = written(&decision, kinds::PERSISTENT_VOLUME).unwrap();
        assert_eq!(patch["spec"]["persistentVolumeReclaimPolicy"], "Retain");
        assert!(patch["metadata"]["annotations"][annotations::RETAINED].is_null());
        assert_eq!(deleted(&decision, PERSISTENT_VOLUME_CLAIM), [""; 0]);
        assert_ne!(decision.status.state, Some(State::Primary));
    }

    edit(&mut o.volumes[0], |it| {
        it["spec"]["persistentVolumeReclaimPolicy"] = json!("Retain")
    });
    let decision = decide(&o, now());
    assert_eq!(decision.status.state, Some(State::Primary));
    o.vrg.status = Some(decision.status);
    let decision = decide(&placed(&o), now());
    assert_eq!(
        deleted(&decision, PERSISTENT_VOLUME_CLAIM),
        ["data-vs-replica"]
    );
    assert_eq!(written(&decision, kinds::PERSISTENT_VOLUME), None);
    assert!(says(&decision, REPLICAS_RETAINED).contains("PV pv is retained"));
}

#[test]
fn a_class_that_never_had_a_peer_names_the_cluster_without_a_snapshot_class() {
    for (is_here, cluster) in [(false, "on this cluster"), (true, "on the other cluster")] {
        let mut o = site(Role::Primary, None, "east", json!({}));
        assert!(!o.lacks_peer_class());
        o.vrg.spec.async_.as_mut().unwrap().peer_classes[0].storage_class_name = "other".into();
        o.vrg.status.get_or_insert_default().rd_info.clear();
        o.claims = vec![typed(
            json!({"metadata": {"namespace": "ns", "name": "data"}, "spec": {"storageClassName": "sc"}}),
        )];
        assert!(o.lacks_peer_class());
        if !is_here {
            o.classes.snapshot.clear();
        }
        let said = says(&decide(&o, now()), DATA_READY);
        assert!(
            said.contains(cluster) && said.contains("has no VolumeSnapshotClass"),
            "{said}"
        );
    }
}

#[test]
fn a_failover_retains_the_replica_of_a_removed_pvc_that_it_cannot_restore() {
    let mut o = without_snapshot();
    o.vrg.status.get_or_insert_default().rd_info[0].pvc.removed = true;
    let decision = decide(&o, now());
    let patch = written(&decision, kinds::PERSISTENT_VOLUME).unwrap();
    assert_eq!(patch["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    assert!(patch["metadata"]["annotations"][annotations::RETAINED].is_null());
    assert_ne!(decision.status.state, Some(State::Primary));

    edit(&mut o.volumes[0], |it| {
        it["spec"]["persistentVolumeReclaimPolicy"] = json!("Retain")
    });
    assert_eq!(decide(&o, now()).status.state, Some(State::Primary));
}

#[test]
fn a_former_primary_awaits_no_sync_of_a_removed_pvc_once_its_own_data_is_saved() {
    for (is_removed, is_saved, expected) in [
        (false, true, "False"),
        (true, false, "False"),
        (true, true, "True"),
    ] {
        let mut wanted = data();
        wanted["removed"] = json!(is_removed);
        let settings = json!({"rdSpec": [{"protectedPVC": wanted}]});
        let mut o = site(Role::Secondary, Some(Action::Failover), "west", settings);
        let replica = o.claims[0].clone();
        make_original(&mut o);
        if is_saved {
            o.claims[0] = replica;
        }
        let decision = decide(&o, now());
        let said = says(&decision, DATA_PROTECTED);
        assert!(said.starts_with(expected), "{is_removed} {is_saved} {said}");
        assert_eq!(written(&decision, SNAPSHOT).is_none(), is_saved);
    }
}

#[test]
fn a_destination_has_exactly_the_service_annotations_of_its_site() {
    let o = standby();
    let mut destination = written(&decide(&o, now()), REPLICATION_DESTINATION)
        .unwrap()
        .clone();
    assert_eq!(
        destination["spec"]["rsyncTLS"].get("serviceAnnotations"),
        None
    );
    let settings =
        json!({"rdSpec": [{"protectedPVC": data()}], "serviceAnnotations": {"internal": "true"}});
    let mut o = site(Role::Secondary, None, "west", settings);
    let annotations = |o: &Observed| {
        written(&decide(o, now()), REPLICATION_DESTINATION).unwrap()["spec"]["rsyncTLS"]["serviceAnnotations"].clone()
    };
    assert_eq!(annotations(&o), json!({"internal": "true"}));
    destination["spec"]["rsyncTLS"]["serviceAnnotations"] = json!({"earlier": "true"});
    o.volsync.destinations = vec![typed(destination)];
    assert_eq!(
        annotations(&o),
        json!({"internal": "true", "earlier": null})
    );
}
