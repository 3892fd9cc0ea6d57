use farshore_common::Seen;
use farshore_common::storage::mark::OVERWRITE;
use farshore_ramen_api::conditions::{GLOBAL_DELETION, STILL_RUNNING};
use serde_json::json;

use super::replication::ReplicationRef;
use super::verdict::Verdict;
use super::*;
use crate::kinds::{self, Kind};
use crate::stored::portable;

mod ceph;
mod csi_addons;
mod ownership;
mod relocating;
mod unreplicated;
mod volsync;

const GROUP: &str = "global-g";

pub(super) fn typed<T: serde::de::DeserializeOwned>(object: Value) -> T {
    serde_json::from_value(object).unwrap()
}

fn edit<T: serde::de::DeserializeOwned>(
    object: &mut object::WithJson<T>,
    change: impl FnOnce(&mut Value),
) {
    let mut json = object.json();
    change(&mut json);
    *object = typed(json);
}

fn now() -> Timestamp {
    "2026-01-01T00:00:00Z".parse().unwrap()
}

/// A VRG of a global group that holds one PVC, whose VGR is primary.
fn member(role: Role, action: Option<Action>) -> Observed {
    let class = json!({"storageClassName": "sc", "storageID": ["a", "b"], "groupreplicationID": "g", "grouping": true, "offloaded": true, "global": true});
    let vrg = json!({
        "metadata": {"name": "app", "namespace": "ns", "generation": 2, "labels": {labels::GLOBAL_VGR: GROUP}, "annotations": {annotations::EPOCH: "5"}},
        "spec": {"pvcSelector": {}, "replicationState": role, "action": action, "s3Profiles": ["east", "west"], "async": {"schedulingInterval": "0m", "peerClasses": [class]}},
    });
    let mut o = Observed::new(
        serde_json::from_value(vrg).unwrap(),
        "ramen-system",
        RamenConfig::default(),
    );
    o.outsiders = Some(Vec::new());
    let ids =
        json!({labels::STORAGE_ID: "a", labels::GROUP_REPLICATION_ID: "g", labels::OFFLOADED: ""});
    o.classes.storage =
        vec![json!({"metadata": {"name": "sc", "labels": ids}, "provisioner": "csi"})];
    o.classes.group_replication = vec![
        json!({"metadata": {"name": "vgrc", "labels": ids}, "spec": {"provisioner": "csi", "parameters": {"schedulingInterval": "0m"}}}),
    ];
    let marks = json!({labels::OWNER_NAMESPACE: "ns", labels::OWNER_NAME: "app", labels::CONSISTENCY_GROUP: "g", labels::VGR_OWNER: GROUP});
    o.claims = vec![typed(json!({
        "metadata": {"name": "data", "namespace": "ns", "uid": "1", "labels": marks, "finalizers": [finalizers::PVC]},
        "spec": {"storageClassName": "sc", "volumeName": "pv"}, "status": {"phase": "Bound"},
    }))];
    o.volumes = vec![typed(json!({
        "metadata": {"name": "pv", "annotations": {annotations::RETAINED: "retained"}},
        "spec": {"storageClassName": "sc", "persistentVolumeReclaimPolicy": "Retain", "csi": {"driver": "csi", "volumeHandle": "here"}, "claimRef": {"namespace": "ns", "name": "data", "uid": "1"}},
    }))];
    o.replications = vec![json!({
        "kind": kinds::VGR.kind, "metadata": {"name": GROUP, "namespace": "ramen-system", "generation": 3},
        "spec": {"replicationState": "primary", "external": true}, "status": {"state": "Primary"},
    })];
    o
}

/// Lets the PVC be resynced without a snapshot.
fn consent(o: &mut Observed) {
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["annotations"][OVERWRITE] = json!("1")
    });
}

fn sibling(role: Role) -> Sibling {
    Sibling {
        path: "ns/other".into(),
        role: Some(role),
        action: None,
        deleted: false,
        unused: true,
        releasing: false,
    }
}

fn stored(o: &Observed, epoch: i64) -> Stored {
    let mut vrg = o.vrg.clone();
    vrg.metadata.annotations = Some([(annotations::EPOCH.into(), epoch.to_string())].into());
    Stored {
        whole: true,
        withheld: Vec::new(),
        vrg: Some(vrg),
        objects: vec![
            portable(kinds::PERSISTENT_VOLUME, &o.volumes[0].json()),
            portable(kinds::PERSISTENT_VOLUME_CLAIM, &o.claims[0].json()),
        ],
    }
}

fn says(decision: &Decision, type_: &str) -> String {
    let said = conditions::get(&decision.status.conditions, type_).unwrap();
    format!("{} {}: {}", said.status, said.reason, said.message)
}

fn shared(decision: &Decision) -> Option<&Write> {
    decision.steps.iter().find_map(|step| {
        if let Step::WriteShared(write) = step {
            Some(write)
        } else {
            None
        }
    })
}

fn written(decision: &Decision, kind: Kind) -> Option<&Value> {
    decision.steps.iter().find_map(|step| match step {
        Step::Write(Write::Create(of, object) | Write::Patch(of, object)) if *of == kind => {
            Some(object)
        }
        _ => None,
    })
}

#[test]
fn the_shared_vgr_is_demoted_only_when_nothing_at_all_is_in_the_way() {
    for case in 0..1 << 7 {
        let [relocates, kept, pod, attached, dissent, busy, newcomer] =
            std::array::from_fn(|bit| case >> bit & 1 == 1);
        let mut o = member(
            Role::Secondary,
            Some(if relocates {
                Action::Relocate
            } else {
                Action::Failover
            }),
        );
        consent(&mut o);
        if !kept {
            edit(&mut o.claims[0], |claim| {
                claim["metadata"]["deletionTimestamp"] = json!(now())
            });
        }
        o.pods.extend(pod.then(|| typed(json!({"metadata": {"namespace": "ns"}, "spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}}))));
        o.attachments
            .extend(attached.then(|| json!({"spec": {"source": {"persistentVolumeName": "pv"}}})));
        o.siblings = Arc::new(vec![Sibling {
            unused: !busy,
            ..sibling(if dissent {
                Role::Primary
            } else {
                Role::Secondary
            })
        }]);
        o.group_users.extend(newcomer.then(|| "a pod".into()));
        let decision = decide(&o, now());
        let free = !((relocates && kept) || pod || attached || dissent || busy || newcomer);
        assert_eq!(shared(&decision).is_some(), free, "{case:07b}");
        assert_eq!(
            written(&decision, kinds::PERSISTENT_VOLUME_CLAIM),
            None,
            "no PVC is released before the storage has answered"
        );
        assert_eq!(decision.status.state, Some(State::Unknown));
    }
}

#[test]
fn only_a_pod_that_runs_after_a_failover_is_reported_as_still_running() {
    for (action, phase, expected) in [
        (Action::Failover, "Running", true),
        (Action::Failover, "Succeeded", false),
        (Action::Relocate, "Running", false),
    ] {
        let mut o = member(Role::Secondary, Some(action));
        let volumes = json!([{"persistentVolumeClaim": {"claimName": "data"}}]);
        o.pods.push(typed(json!({"metadata": {"namespace": "ns"}, "spec": {"volumes": volumes}, "status": {"phase": phase}})));
        let status = decide(&o, now()).status;
        assert_eq!(
            conditions::is_true(&status.conditions, STILL_RUNNING),
            expected
        );
    }
}

#[test]
fn a_first_deployment_creates_the_shared_vgr_only_once_its_hub_has_admitted_it() {
    for (primary, admitted, action, creates) in [
        ("east", "", None, false),
        ("east", GROUP, None, true),
        ("east", "", Some(Action::Failover), true),
        ("", "", None, true),
    ] {
        let mut o = member(Role::Primary, action);
        o.replications.clear();
        let marks = o.vrg.metadata.annotations.get_or_insert_default();
        marks.insert(annotations::PRIMARY_CLUSTER.into(), primary.into());
        marks.insert(annotations::ADMITTED_GROUP.into(), admitted.into());
        let decision = decide(&o, now());
        assert_eq!(shared(&decision).is_some(), creates, "{decision:?}");
    }
}

#[test]
fn one_member_that_relocates_keeps_the_secondary_from_discarding_its_writes() {
    for (other, resync) in [
        (None, true),
        (Some(Action::Failover), true),
        (Some(Action::Relocate), false),
    ] {
        let mut o = member(Role::Secondary, Some(Action::Failover));
        consent(&mut o);
        o.siblings = Arc::new(vec![Sibling {
            action: other,
            ..sibling(Role::Secondary)
        }]);
        let decision = decide(&o, now());
        let Some(Write::Patch(_, patch)) = shared(&decision) else {
            panic!("{decision:?}")
        };
        assert_eq!(patch["spec"]["autoResync"], resync, "{other:?}");
    }
}

#[test]
fn what_a_pvc_was_told_for_an_older_spec_does_not_make_a_blocked_vrg_ready() {
    let mut o = member(Role::Primary, None);
    o.vrg.status = Some(decide(&o, now()).status);
    o.siblings = Arc::new(vec![sibling(Role::Secondary)]);
    assert_eq!(decide(&o, now()).status.state, Some(State::Primary));
    o.vrg.metadata.generation = Some(3);
    let decision = decide(&o, now());
    assert!(says(&decision, DATA_READY).contains("VRG ns/other wants secondary"));
    assert_eq!(decision.status.state, Some(State::Unknown));
}

#[test]
fn a_status_is_read_by_the_rules_of_its_interval() {
    let all =
        |truths: [&str; 3]| {
            let types = ["Completed", "Degraded", "Resyncing"]
                .into_iter()
                .zip(truths);
            Vec::from_iter(types.map(
                |(type_, truth)| json!({"type": type_, "status": truth, "observedGeneration": 3}),
            ))
        };
    let full = |state: &str, truths| json!({"state": state, "observedGeneration": 3, "conditions": all(truths)});
    #[rustfmt::skip]
    let cases = [
        ("0m", Role::Primary, json!({"state": "Primary"}), "ProviderManaged"),
        ("0m", Role::Primary, json!({"state": "Unknown"}), "Waiting"),
        ("0m", Role::Primary, json!({"state": "Unknown", "message": "the array is busy"}), "Failed"),
        ("0m", Role::Primary, json!({"state": "Secondary"}), "Waiting"),
        ("0m", Role::Primary, json!({"state": "Primary", "observedGeneration": 2}), "Waiting"),
        ("0m", Role::Primary, full("Primary", ["False", "True", "True"]), "ProviderManaged"),
        ("0m", Role::Primary, full("Secondary", ["False", "True", "False"]), "Failed"),
        ("5m", Role::Primary, json!({"state": "Primary"}), "Waiting"),
        ("5m", Role::Primary, json!({"state": "Primary", "observedGeneration": 3}), "Waiting"),
        ("5m", Role::Primary, full("Primary", ["True", "False", "False"]), "Replicating"),
        ("5m", Role::Primary, full("Primary", ["True", "True", "False"]), "Degraded"),
        ("5m", Role::Secondary, full("Secondary", ["True", "True", "False"]), "Waiting"),
        ("5m", Role::Secondary, full("Secondary", ["True", "True", "True"]), "Replicating"),
        ("5m", Role::Secondary, full("Secondary", ["True", "False", "False"]), "Synced"),
        ("5m", Role::Secondary, full("Primary", ["True", "False", "False"]), "Waiting"),
    ];
    for (interval, role, status, expected) in cases {
        let mut o = member(role, None);
        o.vrg.spec.async_.as_mut().unwrap().scheduling_interval = interval.into();
        o.replications[0]["spec"]["replicationState"] = json!(role);
        o.replications[0]["status"] = status.clone();
        let verdict: Verdict =
            ReplicationRef::shared(&o)
                .unwrap()
                .verdict(&o, &o.replications[0], role);
        assert!(
            format!("{verdict:?}").starts_with(expected),
            "{interval} {role} {status}: {verdict:?}"
        );
    }
}

#[test]
fn a_store_that_does_not_answer_is_not_taken_for_empty() {
    let mut o = member(Role::Primary, Some(Action::Failover));
    o.claims.clear();
    o.stores = vec![
        ("east".into(), Seen::Unknown("no answer".into())),
        ("west".into(), Seen::Absent),
    ];
    let decision = decide(&o, now());
    assert!(says(&decision, CLUSTER_DATA_READY).starts_with("False Error"));
    assert_eq!(decision.steps, [Step::AddFinalizer]);
}

#[test]
fn the_newest_store_is_restored_with_the_handle_and_the_secrets_of_this_cluster() {
    let mut o = member(Role::Primary, Some(Action::Failover));
    let (old, mut new) = (stored(&o, 3), stored(&o, 4));
    new.objects[0]["metadata"]["annotations"][annotations::DESTINATION_HANDLE] = json!("there");
    o.stores = vec![
        ("east".into(), Seen::Present(new)),
        ("west".into(), Seen::Present(old)),
    ];
    o.classes.storage[0]["parameters"] = json!({"clusterID": "b", "csi.storage.k8s.io/node-stage-secret-name": "s", "csi.storage.k8s.io/node-stage-secret-namespace": "n"});
    (o.claims, o.volumes) = (Vec::new(), Vec::new());
    let decision = decide(&o, now());
    let spec = &written(&decision, kinds::PERSISTENT_VOLUME).unwrap()["spec"];
    assert_eq!(
        spec["csi"],
        json!({"driver": "csi", "volumeHandle": "there", "volumeAttributes": {"clusterID": "b"}, "nodeStageSecretRef": {"name": "s", "namespace": "n"}})
    );
    assert_eq!(spec["claimRef"].get("uid"), None);
}

#[test]
fn a_restore_overwrites_nothing_and_stays_in_its_namespaces() {
    let mut o = member(Role::Primary, Some(Action::Failover));
    o.stores = vec![("west".into(), Seen::Present(stored(&o, 4)))];
    let mut other_volume = o.clone();
    edit(&mut other_volume.claims[0], |claim| {
        claim["spec"]["volumeName"] = json!("empty")
    });
    let mut other_claim = o.clone();
    edit(&mut other_claim.volumes[0], |it| {
        it["spec"]["claimRef"]["name"] = json!("foreign")
    });
    let mut other_storage = o.clone();
    edit(&mut other_storage.volumes[0], |it| {
        it["spec"]["csi"]["volumeHandle"] = json!("other")
    });
    assert!(!says(&decide(&other_storage, now()), CLUSTER_DATA_READY).starts_with("False Error"));
    edit(&mut other_storage.volumes[0], |it| {
        it["metadata"]["annotations"] = json!({})
    });
    for o in [other_volume, other_claim, other_storage] {
        let decision = decide(&o, now());
        assert!(says(&decision, CLUSTER_DATA_READY).starts_with("False Error"));
        assert_eq!(decision.steps, [Step::AddFinalizer]);
    }
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["namespace"] = json!("kube-system")
    });
    o.stores[0].1 = Seen::Present(stored(&o, 4));
    (o.claims, o.volumes) = (Vec::new(), Vec::new());
    assert_eq!(written(&decide(&o, now()), kinds::PERSISTENT_VOLUME), None);
}

#[test]
fn a_corrupt_stored_pvc_fails_the_restore_and_is_named() {
    let mut o = member(Role::Primary, Some(Action::Failover));
    let mut copy = stored(&o, 4);
    copy.objects[1]["spec"]["accessModes"] = json!(1);
    o.stores = vec![("west".into(), Seen::Present(copy))];
    (o.claims, o.volumes) = (Vec::new(), Vec::new());
    let decision = decide(&o, now());
    let said = says(&decision, CLUSTER_DATA_READY);
    assert!(
        said.starts_with("False Error") && said.contains("ns/data"),
        "{said}"
    );
    assert_eq!(decision.steps, [Step::AddFinalizer]);
}

#[test]
fn a_former_primary_neither_writes_nor_empties_the_store_of_its_successor() {
    for (epoch, touches) in [(5, true), (6, false)] {
        let mut o = member(Role::Primary, None);
        o.vrg.status = Some(decide(&o, now()).status);
        o.stores = vec![
            ("east".into(), Seen::Absent),
            ("west".into(), Seen::Present(stored(&o, epoch))),
        ];
        assert_eq!(
            decide(&o, now())
                .steps
                .iter()
                .any(|step| matches!(step, Step::Store(..))),
            touches
        );
        o.claims.clear();
        o.vrg.metadata.deletion_timestamp = Some(Time(now()));
        assert_eq!(
            decide(&o, now())
                .steps
                .contains(&Step::DeleteStored("west".into())),
            touches
        );
    }
}

#[test]
fn a_vrg_does_not_follow_an_older_epoch() {
    let mut o = member(Role::Secondary, Some(Action::Failover));
    o.vrg.status = Some(VolumeReplicationGroupStatus {
        observed_epoch: Some(6),
        ..Default::default()
    });
    let decision = decide(&o, now());
    assert_eq!(
        (&decision.steps[..], decision.status.observed_epoch),
        (&[][..], Some(6))
    );
}

#[test]
fn the_shared_vgr_is_deleted_only_after_every_vrg_has_let_go() {
    for (deleted, releasing, leaving, deletes, goes) in [
        (false, false, false, false, false),
        (false, false, true, false, true),
        (true, true, true, false, false),
        (true, false, false, true, false),
    ] {
        let mut o = member(Role::Primary, None);
        o.vrg.metadata.deletion_timestamp = Some(Time(now()));
        (o.claims, o.leaving) = (Vec::new(), leaving);
        o.siblings = Arc::new(vec![Sibling {
            deleted,
            releasing,
            ..sibling(Role::Primary)
        }]);
        let decision = decide(&o, now());
        assert_eq!(
            (
                shared(&decision).is_some(),
                decision.steps.contains(&Step::RemoveFinalizer)
            ),
            (deletes, goes),
            "{:?}",
            o.siblings
        );
        assert_eq!(
            says(&decision, GLOBAL_DELETION).contains("VRG ns/other"),
            !deleted
        );
    }
}

#[test]
fn a_vrg_that_is_deleted_in_the_middle_of_a_move_leaves_its_volumes_retained() {
    for (role, vacated, reclaimed) in [
        (Role::Primary, false, true),
        (Role::Primary, true, false),
        (Role::Secondary, false, false),
    ] {
        let mut o = member(role, None);
        o.vrg.spec.run_final_sync = vacated;
        o.vrg.metadata.deletion_timestamp = Some(Time(now()));
        let decision = decide(&o, now());
        assert!(written(&decision, kinds::PERSISTENT_VOLUME_CLAIM).is_some());
        assert_eq!(
            written(&decision, kinds::PERSISTENT_VOLUME).is_some(),
            reclaimed,
            "{role} {vacated}"
        );
    }
}

#[test]
fn a_vrg_that_is_deleted_retains_the_volume_of_a_deleted_pvc_unless_a_consent_names_it() {
    for (discarded, policy) in [("", "Retain"), ("pv", "Delete")] {
        let mut o = member(Role::Primary, None);
        o.vrg.metadata.deletion_timestamp = Some(Time(now()));
        let marks = o.vrg.metadata.annotations.get_or_insert_default();
        marks.insert(annotations::DISCARD_VOLUMES.into(), discarded.into());
        edit(&mut o.claims[0], |claim| {
            claim["metadata"]["deletionTimestamp"] = json!(now())
        });
        let decision = decide(&o, now());
        assert!(written(&decision, kinds::PERSISTENT_VOLUME_CLAIM).is_some());
        let volume = written(&decision, kinds::PERSISTENT_VOLUME).unwrap();
        assert_eq!(volume["spec"]["persistentVolumeReclaimPolicy"], policy);
        let is_named = (decision.notes.iter()).any(|it| it.reason == "VolumeRetained");
        assert_eq!(is_named, policy == "Retain");
    }
}

fn awaiting() -> Observed {
    let mut o = member(Role::Primary, Some(Action::Failover));
    o.vrg
        .metadata
        .annotations
        .get_or_insert_default()
        .insert(annotations::AWAITS_APPLICATION.into(), "true".into());
    o
}

#[test]
fn a_target_leaves_the_stores_alone_until_it_has_the_application() {
    let mut o = awaiting();
    o.vrg.status = Some(decide(&o, now()).status);
    let mut fuller = stored(&o, 4);
    fuller
        .objects
        .extend(fuller.objects.clone().iter().map(|object| {
            serde_json::from_str::<Value>(
                &object
                    .to_string()
                    .replace(r#""pv""#, r#""pv2""#)
                    .replace(r#""data""#, r#""logs""#),
            )
            .unwrap()
        }));
    o.stores = vec![
        ("east".into(), Seen::Present(fuller)),
        ("west".into(), Seen::Absent),
    ];
    let decision = decide(&o, now());
    assert_eq!(
        written(&decision, kinds::PERSISTENT_VOLUME_CLAIM).unwrap()["metadata"]["name"],
        "logs"
    );

    o.stores[0].1 = Seen::Present(stored(&o, 4));
    assert_eq!(decide(&o, now()).steps, [Step::AddFinalizer]);
    o.vrg.metadata.deletion_timestamp = Some(Time(now()));
    assert_eq!(written(&decide(&o, now()), kinds::PERSISTENT_VOLUME), None);
    o.claims.clear();
    assert!(
        !decide(&o, now())
            .steps
            .iter()
            .any(|step| matches!(step, Step::DeleteStored(_)))
    );
}

#[test]
fn a_store_that_has_lost_one_object_is_written_again() {
    let mut o = member(Role::Primary, None);
    o.vrg.status = Some(decide(&o, now()).status);
    o.stores = vec![("west".into(), Seen::Absent)];
    let upload = |o: &Observed| {
        decide(o, now()).steps.into_iter().find_map(|step| {
            if let Step::Store(_, stored) = step {
                Some(*stored)
            } else {
                None
            }
        })
    };
    let mut stored = upload(&o).unwrap();
    o.stores[0].1 = Seen::Present(stored.clone());
    assert_eq!(upload(&o), None);
    stored.objects.pop();
    o.stores[0].1 = Seen::Present(stored);
    assert!(upload(&o).is_some());
}

#[test]
fn a_deleted_pvc_that_csi_addons_holds_makes_way_for_its_restore() {
    let mut o = awaiting();
    o.stores = vec![("west".into(), Seen::Present(stored(&o, 4)))];
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["deletionTimestamp"] = json!(now())
    });
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["uid"] = json!("old")
    });
    edit(&mut o.volumes[0], |it| {
        it["spec"]["claimRef"]["uid"] = json!("old")
    });
    let held = [
        finalizers::PVC,
        "replication.storage.openshift.io/pvc-protection",
        "example.com/other",
        "kubernetes.io/pvc-protection",
    ];
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["finalizers"] = json!(held)
    });
    let in_use = decide(&o, now());
    assert_eq!(written(&in_use, kinds::PERSISTENT_VOLUME_CLAIM), None);
    assert_eq!(written(&in_use, kinds::PERSISTENT_VOLUME), None);

    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["finalizers"] = json!(held[..3])
    });
    let unused = decide(&o, now());
    assert_eq!(
        written(&unused, kinds::PERSISTENT_VOLUME_CLAIM).unwrap()["metadata"]["finalizers"],
        json!(["example.com/other"])
    );
    // The next PVC of that name gets the volume, whoever creates it.
    assert_eq!(
        written(&unused, kinds::PERSISTENT_VOLUME).unwrap()["spec"],
        json!({"claimRef": {"uid": null, "resourceVersion": null}})
    );
}

#[test]
fn a_replication_that_vanishes_proves_no_relocation() {
    let mut o = member(Role::Secondary, Some(Action::Relocate));
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["deletionTimestamp"] = json!(now())
    });
    o.replications.clear();
    let decision = decide(&o, now());
    assert_eq!(
        (decision.status.state, &decision.steps[..]),
        (Some(State::Unknown), &[Step::AddFinalizer][..])
    );
}

#[test]
fn a_replication_without_a_pvc_is_demoted_before_it_is_deleted() {
    let mut o = member(Role::Secondary, Some(Action::Failover));
    o.vrg.metadata.labels = None;
    o.replications[0]["metadata"]["labels"] =
        o.claims.remove(0).json()["metadata"]["labels"].take();
    let decision = decide(&o, now());
    assert_eq!(
        written(&decision, kinds::VGR).unwrap()["spec"]["replicationState"],
        "secondary"
    );
    assert_eq!(
        (decision.steps.len(), decision.status.state),
        (2, Some(State::Unknown))
    );
}
