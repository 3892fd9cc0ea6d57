//! Statuses as csi-addons' controller writes them, and objects as it needs them.

use farshore_ramen_api::conditions::DESTINATION_INFO_AVAILABLE;

use super::*;

const VGR_NAME: &str = "vgr-g-app";

/// A running primary on east with one PVC, in a group of csi-addons or on its own. Its store is empty.
pub(super) fn running(grouped: bool) -> Observed {
    let mut o = member(Role::Primary, None);
    let meta = &mut o.vrg.metadata;
    (meta.labels, meta.uid) = (None, Some("vrg".into()));
    meta.finalizers = Some(vec![finalizers::VRG.into()]);
    on(&mut o, "east");
    let class = json!({"storageClassName": "sc", "storageID": ["a", "b"], "replicationID": "r", "groupreplicationID": "g", "grouping": grouped});
    let replicated = json!({"schedulingInterval": "1m", "peerClasses": [class]});
    o.vrg.spec.async_ = serde_json::from_value(replicated).unwrap();
    let ids = json!({labels::STORAGE_ID: "a", labels::GROUP_REPLICATION_ID: "g", labels::REPLICATION_ID: "r"});
    o.classes.storage[0]["metadata"]["labels"] = ids.clone();
    let class = |name| json!({"metadata": {"name": name, "labels": ids}, "spec": {"provisioner": "csi", "parameters": {"schedulingInterval": "1m"}}});
    (o.classes.replication, o.classes.group_replication) =
        (vec![class("vrc")], vec![class("vgrc")]);
    let owner = pvc::owner_labels(&o);
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["labels"] = owner.clone()
    });
    let mut replication = json!({
        "kind": kinds::VR.kind, "metadata": {"name": "data", "namespace": "ns", "generation": 3, "labels": owner},
        "spec": {"replicationState": "primary"},
        "status": {"state": "Primary", "observedGeneration": 3, "lastSyncTime": now(), "conditions": []},
    });
    if grouped {
        edit(&mut o.claims[0], |claim| {
            let marks = &mut claim["metadata"]["labels"];
            marks[labels::CONSISTENCY_GROUP] = json!("g");
            marks[labels::VGR_OWNER] = json!(VGR_NAME);
        });
        replication["kind"] = json!(kinds::VGR.kind);
        replication["metadata"]["name"] = json!(VGR_NAME);
        replication["spec"]["source"] =
            json!({"selector": {"matchLabels": {labels::CONSISTENCY_GROUP: "g"}}});
        replication["status"]["persistentVolumeClaimsRefList"] = json!([{"name": "data"}]);
    }
    o.replications = vec![replication];
    for (type_, truth) in [
        ("Completed", "True"),
        ("Degraded", "False"),
        ("Resyncing", "False"),
    ] {
        report(&mut o, type_, truth);
    }
    o.vrg.status = Some(decide(&o, now()).status);
    o.stores = vec![("west".into(), Seen::Absent)];
    o
}

pub(super) fn on(o: &mut Observed, cluster: &str) {
    let marks = o.vrg.metadata.annotations.get_or_insert_default();
    marks.insert(annotations::DESTINATION.into(), cluster.into());
}

pub(super) fn report(o: &mut Observed, type_: &str, truth: &str) {
    let status = &mut o.replications[0]["status"];
    let mut all = status["conditions"].as_array().cloned().unwrap_or_default();
    all.retain(|old| old["type"] != type_);
    all.push(json!({"type": type_, "status": truth, "message": "its words", "observedGeneration": 3, "lastTransitionTime": now()}));
    status["conditions"] = json!(all);
}

pub(super) fn upload(o: &Observed) -> Option<Stored> {
    let mut steps = decide(o, now()).steps.into_iter();
    steps.find_map(|step| match step {
        Step::Store(_, stored) => Some(*stored),
        _ => None,
    })
}

/// The same VRG on a cluster that has nothing yet, after a failover.
pub(super) fn failed_over(o: &Observed, cluster: &str) -> Observed {
    let mut target = o.clone();
    target.stores = vec![("west".into(), Seen::Present(upload(o).unwrap()))];
    (target.vrg.status, target.vrg.spec.action) = (None, Some(Action::Failover));
    (target.claims, target.volumes) = (Vec::new(), Vec::new());
    (target.replications, target.contents) = (Vec::new(), Vec::new());
    on(&mut target, cluster);
    target
}

#[track_caller]
pub(super) fn assert_says(decision: &Decision, type_: &str, start: &str, parts: &[&str]) {
    let said = says(decision, type_);
    let has = |part: &&str| said.contains(part);
    assert!(said.starts_with(start) && parts.iter().all(has), "{said}");
}

#[test]
fn without_a_schedule_the_link_is_seen_only_if_the_storage_reports_it_and_a_sync_of_each_pvc() {
    let mut o = member(Role::Primary, None);
    report(&mut o, "Replicating", "True");
    assert_eq!(decide(&o, now()).status.link_reported, Some(false));
    o.replications[0]["status"]["lastSyncTime"] = json!(now());
    let mut joined = o.clone();
    edit(&mut joined.claims[0], |claim| {
        claim["metadata"]["creationTimestamp"] = json!(now() + Duration::from_secs(1))
    });
    assert_eq!(decide(&joined, now()).status.link_reported, Some(false));
    for (status, is_reported) in [
        ("Unknown", Some(false)),
        ("True", Some(true)),
        ("False", Some(true)),
    ] {
        report(&mut o, "Replicating", status);
        assert_eq!(
            decide(&o, now()).status.link_reported,
            is_reported,
            "{status}"
        );
    }
}

#[test]
fn stopped_mirroring_is_an_error_and_does_not_hold_up_a_promotion() {
    for mut o in [running(false), running(true), member(Role::Primary, None)] {
        report(&mut o, "Replicating", "Unknown");
        assert!(!says(&decide(&o, now()), DATA_PROTECTED).contains("Error"));
        report(&mut o, "Replicating", "False");
        let decision = decide(&o, now());
        let parts = [
            object::name(&o.replications[0]),
            "is not replicating (its words)",
        ];
        assert_says(&decision, DATA_PROTECTED, "False Error", &parts);
        assert_eq!(decision.status.state, Some(State::Primary));
    }
}

#[test]
fn a_sync_turns_late_without_an_event_but_never_at_0m() {
    let after = |seconds| now() + Duration::from_secs(seconds);
    for mut o in [running(false), running(true)] {
        o.stores.clear();
        let decision = decide(&o, after(200));
        assert_says(&decision, DATA_PROTECTED, "False Replicating", &[]);
        assert_eq!(decision.requeue, Duration::from_secs(40));
        let late = decide(&o, after(240));
        assert_says(
            &late,
            DATA_PROTECTED,
            "False Error",
            &["last synced at 2026-01-01T00:00:00Z"],
        );
        o.vrg.status = Some(late.status.clone());
        assert_eq!(decide(&o, after(9000)).status, late.status);
        o.replications[0]["status"]["lastSyncTime"] = Value::Null;
        assert_says(
            &decide(&o, after(240)),
            DATA_PROTECTED,
            "False Error",
            &["no sync"],
        );
    }
    let mut o = member(Role::Primary, None);
    o.replications[0]["status"]["lastSyncTime"] = json!(now());
    assert_says(&decide(&o, after(9000)), DATA_PROTECTED, "True", &[]);
}

#[test]
fn a_first_sync_has_time_by_its_size_and_no_earlier_sync_of_a_group_replaces_it() {
    let hours = Duration::from_hours;
    for (mut o, last) in [
        (running(false), None),
        (running(true), Some(now() - hours(1))),
    ] {
        edit(&mut o.claims[0], |claim| {
            claim["spec"]["resources"] = json!({"requests": {"storage": "100Gi"}})
        });
        o.replications[0]["status"]["lastSyncTime"] = json!(last);
        o.vrg.status.as_mut().unwrap().protected_pvcs[0].last_sync_time = None;
        let waiting = decide(&o, now() + hours(5));
        assert_says(&waiting, DATA_PROTECTED, "False Replicating", &[]);
        assert_eq!(waiting.status.last_group_sync_time, None);
        assert_says(
            &decide(&o, now() + hours(60)),
            DATA_PROTECTED,
            "False Error",
            &[],
        );
        o.replications[0]["status"]["lastSyncTime"] = json!(now());
        assert!(decide(&o, now()).status.last_group_sync_time.is_some());
    }
}

#[test]
fn a_group_is_primary_only_when_the_storage_has_answered_this_request() {
    let mut demoted = running(true);
    demoted.replications[0]["status"]["state"] = json!("Secondary");
    assert_says(
        &decide(&demoted, now()),
        DATA_READY,
        "False",
        &["is not Primary yet"],
    );

    // The group's status is the old one, while its VolumeReplication is between two requests.
    let mut o = running(true);
    let mut inner = running(false).replications.remove(0);
    inner["metadata"] = json!({"name": "inner", "namespace": "ns", "generation": 5});
    o.replications[0]["spec"]["volumeReplicationName"] = json!("inner");
    o.replications.push(inner);
    assert_eq!(decide(&o, now()).status.state, Some(State::Unknown));
    o.replications[1]["metadata"]["generation"] = json!(3);
    assert_eq!(decide(&o, now()).status.state, Some(State::Primary));
}

#[test]
fn a_failed_validation_counts_until_a_promotion_succeeds() {
    let mut o = running(false);
    report(&mut o, "Validated", "False");
    assert_says(&decide(&o, now()), DATA_READY, "True", &[]);
    report(&mut o, "Completed", "False");
    o.replications[0]["status"]["message"] = json!("the driver's error");
    assert_says(
        &decide(&o, now()),
        DATA_READY,
        "False Error",
        &["its words: the driver's error"],
    );
}

#[test]
fn a_pvc_must_be_listed_by_its_group_unless_that_is_external() {
    let mut o = running(true);
    let status = &mut o.replications[0]["status"];
    status["persistentVolumeClaimsRefList"] = json!([{"name": "other"}]);
    status["message"] = json!("too many");
    assert_says(
        &decide(&o, now()),
        DATA_READY,
        "False",
        &["PVC ns/data", VGR_NAME, "too many"],
    );
    o.vrg.spec.run_final_sync = true;
    assert_says(
        &decide(&o, now()),
        CLUSTER_DATA_PROTECTED,
        "False",
        &["PVC ns/data"],
    );
    o.replications[0]["spec"]["source"]["selector"]["matchLabels"]["old"] = json!("selector");
    assert_says(&decide(&o, now()), DATA_READY, "False", &["immutable"]);
    o.replications[0]["spec"]["external"] = json!(true);
    assert_says(&decide(&o, now()), DATA_READY, "True", &[]);
}

#[test]
fn a_first_upload_waits_until_a_volumes_handle_on_the_other_cluster_is_known() {
    let mut global = member(Role::Primary, None);
    global.vrg.status = Some(decide(&global, now()).status);
    global.stores = vec![("west".into(), Seen::Absent)];
    for mut o in [running(false), running(true), global] {
        assert!(upload(&o).is_some());
        for (truth, why) in [("False", "its words"), ("True", "no handle for PV pv")] {
            report(&mut o, DESTINATION_INFO_AVAILABLE, truth);
            let decision = decide(&o, now());
            for type_ in [CLUSTER_DATA_PROTECTED, DESTINATION_INFO_AVAILABLE] {
                assert_says(&decision, type_, "False", &["PVC ns/data", why]);
            }
            assert_eq!(
                (decision.status.state, upload(&o)),
                (Some(State::Primary), None)
            );
        }
    }
    let mut o = running(false);
    report(&mut o, DESTINATION_INFO_AVAILABLE, "True");
    o.replications[0]["status"]["destinationVolumeID"] = json!("there");
    for (cluster, handle) in [("west", "there"), ("east", "here")] {
        let decision = decide(&failed_over(&o, cluster), now());
        let volume = written(&decision, kinds::PERSISTENT_VOLUME).unwrap();
        assert_eq!(volume["spec"]["csi"]["volumeHandle"], handle);
    }
}

#[test]
fn a_group_is_stored_once_its_content_is_complete_and_restored_with_this_clusters_names() {
    let mut o = running(true);
    o.replications[0]["spec"]["volumeGroupReplicationContentName"] = json!("content");
    o.contents = vec![json!({
        "metadata": {"name": "content"},
        "spec": {"volumeGroupReplicationHandle": "group-here", "volumeGroupReplicationClassName": "vgrc", "source": {"volumeHandles": ["here"]}},
    })];
    assert_says(
        &decide(&o, now()),
        CLUSTER_DATA_PROTECTED,
        "False",
        &["content does not list PV pv"],
    );
    let mapping = json!({"name": "pv", "volumeHandle": "here", "destinationVolumeHandle": "there"});
    o.contents[0]["status"] = json!({"destinationVolumeGroupID": "group-there", "persistentVolumeMappingList": [mapping]});
    for (cluster, handle) in [("west", "there"), ("east", "here")] {
        let mut target = failed_over(&o, cluster);
        // A leftover, which csi-addons would not find.
        (target.claims, target.volumes) = (o.claims.clone(), o.volumes.clone());
        edit(&mut target.volumes[0], |it| {
            it["spec"]["csi"]["volumeHandle"] = json!(handle)
        });
        edit(&mut target.claims[0], |claim| {
            claim["metadata"] = json!({"namespace": "ns", "name": "data", "uid": "1"})
        });
        let class = &mut target.classes.group_replication[0];
        class["metadata"]["name"] = json!("local");
        class["spec"]["parameters"]["clusterID"] = json!("b");
        let decision = decide(&target, now());
        assert_eq!(
            written(&decision, kinds::VGR_CONTENT).unwrap()["spec"],
            json!({
                "volumeGroupReplicationHandle": format!("group-{handle}"), "volumeGroupReplicationClassName": "local",
                "volumeGroupAttributes": {"clusterID": "b"}, "source": {"volumeHandles": [handle]},
            })
        );
        let spec = &written(&decision, kinds::VGR).unwrap()["spec"];
        assert_eq!(spec["volumeGroupReplicationClassName"], "local");
        let Step::Write(Write::Patch(_, first)) = &decision.steps[0] else {
            panic!("{decision:?}")
        };
        assert_eq!(first["metadata"]["labels"][labels::CONSISTENCY_GROUP], "g");
    }
}

#[test]
fn a_restored_pvc_has_no_annotation_of_the_other_clusters_csi_addons() {
    let mut o = running(false);
    edit(
        &mut o.claims[0],
        |claim| claim["metadata"]["annotations"] = json!({"replication.storage.openshift.io/volume-replication-name": "data", "mine": "stays"}),
    );
    let decision = decide(&failed_over(&o, "west"), now());
    assert_eq!(
        written(&decision, kinds::PERSISTENT_VOLUME_CLAIM).unwrap()["metadata"]["annotations"],
        json!({"mine": "stays", annotations::RESTORED: "True"})
    );
}

#[test]
fn a_recreated_pvc_gets_the_finalizer_of_its_group_again() {
    let member = "replication.storage.openshift.io/vgr-protection";
    let mut o = running(true);
    o.replications[0]["metadata"]["finalizers"] = json!([member]);
    let decision = decide(&o, now());
    let patch = written(&decision, kinds::PERSISTENT_VOLUME_CLAIM).unwrap();
    assert_eq!(
        patch["metadata"]["finalizers"],
        json!([finalizers::PVC, member])
    );
    assert_says(&decision, DATA_READY, "False", &["PVC ns/data"]);
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["finalizers"] = patch["metadata"]["finalizers"].clone()
    });
    assert_says(&decide(&o, now()), DATA_READY, "True", &[]);
}

#[test]
fn a_pvc_that_stays_pending_does_not_keep_the_others_out_of_the_stores() {
    let mut o = running(false);
    o.claims.push(typed(json!({
        "metadata": {"name": "later", "namespace": "ns", "creationTimestamp": now()},
        "spec": {"storageClassName": "sc"}, "status": {"phase": "Pending"},
    })));
    let uploads = |decision: &Decision| {
        decision
            .steps
            .iter()
            .any(|step| matches!(step, Step::Store(..)))
    };
    let early = decide(&o, now());
    assert!(!uploads(&early) && early.requeue == Duration::from_mins(1));
    let late = decide(&o, now() + early.requeue);
    assert!(uploads(&late));
    assert_says(
        &late,
        DATA_PROTECTED,
        "False Error",
        &["PVC ns/later: PVC not bound yet"],
    );
}

/// A former primary whose PVC is deleted, and whose VolumeReplication is demoted.
pub(super) fn demoted(action: Action) -> Observed {
    let mut o = running(false);
    (o.vrg.spec.replication_state, o.vrg.spec.action) = ("secondary".into(), Some(action));
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["deletionTimestamp"] = json!(now())
    });
    o.replications[0]["spec"] =
        json!({"replicationState": "secondary", "autoResync": action == Action::Failover});
    o.replications[0]["status"]["state"] = json!("Secondary");
    o
}

#[test]
fn a_replication_that_is_deleted_during_its_demotion_proves_no_final_sync() {
    let mut o = demoted(Action::Relocate);
    let confirmed = decide(&o, now()).status;
    o.replications[0]["metadata"]["deletionTimestamp"] = json!(now());
    assert_says(
        &decide(&o, now()),
        DATA_READY,
        "False Error",
        &["before its demotion was confirmed"],
    );
    o.vrg.status = Some(confirmed);
    assert_eq!(decide(&o, now()).status.state, Some(State::Secondary));
}

#[test]
fn the_replication_of_ceph_is_deleted_once_it_reports_a_resync() {
    let mut o = demoted(Action::Failover);
    for type_ in ["Degraded", "Resyncing"] {
        report(&mut o, type_, "True");
    }
    let deletes = |o: &Observed| {
        let mut steps = decide(o, now()).steps.into_iter();
        steps.any(|step| matches!(step, Step::Write(Write::Delete(kinds::VR, _))))
    };
    assert!(!deletes(&o));
    edit(&mut o.volumes[0], |it| {
        it["spec"]["csi"]["driver"] = json!("openshift-storage.rbd.csi.ceph.com")
    });
    assert!(deletes(&o));
    o.replications[0]["metadata"]["deletionTimestamp"] = json!(now());
    assert_says(&decide(&o, now()), DATA_PROTECTED, "False", &[]);
    o.replications.clear();
    assert_says(&decide(&o, now()), DATA_PROTECTED, "True", &[]);
}

#[test]
fn a_return_does_not_wait_for_a_deletion_that_the_storage_refuses() {
    let mut o = running(false);
    let old = &mut o.replications[0];
    old["spec"]["replicationState"] = json!("secondary");
    old["metadata"]["deletionTimestamp"] = json!(now());
    old["metadata"]["finalizers"] = json!(["replication.storage.openshift.io", "other"]);
    assert_eq!(written(&decide(&o, now()), kinds::VR), None);
    let later = decide(&o, now() + Duration::from_mins(1));
    assert_eq!(
        written(&later, kinds::VR).unwrap()["metadata"]["finalizers"],
        json!(["other"])
    );
}
