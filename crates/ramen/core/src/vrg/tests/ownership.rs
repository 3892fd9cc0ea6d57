//! What a VRG takes, leaves alone and releases.

use farshore_ramen_api::conditions::{FOREIGN_PVCS, NOT_REPLICATED};

use super::csi_addons::{assert_says, failed_over, on, report, running, upload};
use super::*;

const CLAIM: Kind = kinds::PERSISTENT_VOLUME_CLAIM;

/// Adds a bound PVC that no VRG has touched.
fn add_claim(o: &mut Observed, name: &str, class: &str, created: Timestamp) {
    let volume = format!("pv-{name}");
    o.claims.push(typed(json!({
        "metadata": {"name": name, "namespace": "ns", "creationTimestamp": created},
        "spec": {"storageClassName": class, "volumeName": volume}, "status": {"phase": "Bound"},
    })));
    o.volumes.push(typed(json!({"metadata": {"name": volume}, "spec": {"csi": {"driver": "csi"}, "persistentVolumeReclaimPolicy": "Delete"}})));
}

/// Whether a write has this text. A deletion has `Delete`.
fn touches(decision: &Decision, name: &str) -> bool {
    decision.steps.iter().any(|step| match step {
        Step::Write(Write::Delete(_, it)) => format!("Delete {it}").contains(name),
        Step::Write(Write::Create(_, it) | Write::Patch(_, it)) => it.to_string().contains(name),
        _ => false,
    })
}

fn has(decision: &Decision, type_: &str) -> bool {
    conditions::get(&decision.status.conditions, type_).is_some()
}

fn standby(source: &Observed) -> Observed {
    let mut o = failed_over(source, "west");
    (o.vrg.spec.replication_state, o.vrg.spec.action) = ("secondary".into(), None);
    o
}

#[test]
fn only_a_pvc_that_the_store_has_is_called_left_over() {
    let source = running(false);
    let mut o = standby(&source);
    add_claim(&mut o, "data", "sc", now());
    assert_eq!(o.reads_stores(), Reading::Any);
    let same_name = decide(&o, now());
    assert_says(&same_name, FOREIGN_PVCS, "True", &["PVC ns/data"]);

    edit(&mut o.claims[0], |claim| {
        claim["spec"]["volumeName"] = json!("pv")
    });
    let leftover = decide(&o, now());
    assert_says(
        &leftover,
        NO_CLUSTER_DATA_CONFLICT,
        "False",
        &["delete pvc data"],
    );
    assert!(!has(&leftover, FOREIGN_PVCS) && !has(&leftover, STANDBY_READY));

    o.stores[0].1 = Seen::Unknown("timed out".into());
    let unknown = decide(&o, now());
    assert_says(
        &unknown,
        STANDBY_READY,
        "False",
        &["S3 profile west (timed out)"],
    );
    for decision in [same_name, unknown] {
        let said = says(&decision, NO_CLUSTER_DATA_CONFLICT);
        assert!(
            said.starts_with("False ClusterDataConflictSecondary"),
            "{said}"
        );
        assert!(!said.to_lowercase().contains("delete"), "{said}");
    }
}

#[test]
fn a_promotion_leaves_a_foreign_pvc_alone_for_good_and_takes_later_ones() {
    let (source, later) = (running(false), now() + Duration::from_secs(60));
    // The secondary may not have seen it.
    for was_named in [true, false] {
        let mut o = standby(&source);
        add_claim(&mut o, "stranger", "sc", now());
        o.vrg.status = was_named.then(|| decide(&o, now()).status);
        (o.vrg.spec.replication_state, o.vrg.spec.action) =
            ("primary".into(), Some(Action::Failover));
        o.claims.extend(source.claims.clone());
        o.volumes.extend(source.volumes.clone());
        o.replications.clone_from(&source.replications);
        for _ in 0..2 {
            let decision = decide(&o, now());
            assert!(!touches(&decision, "stranger"), "{decision:?}");
            assert_says(
                &decision,
                NO_CLUSTER_DATA_CONFLICT,
                "False",
                &["ns/stranger"],
            );
            assert_eq!(decision.status.state, Some(State::Primary));
            (o.vrg.status, o.stores) = (Some(decision.status), Vec::new());
        }
        add_claim(&mut o, "newcomer", "sc", later);
        let decision = decide(&o, later);
        assert!(touches(&decision, "newcomer") && !touches(&decision, "stranger"));
        o.claims.remove(0);
        assert!(!has(&decide(&o, later), FOREIGN_PVCS));
    }
}

#[test]
fn a_pvc_that_nothing_replicates_is_named_and_the_others_are_stored() {
    let mut o = running(false);
    let labelled = |id| json!({labels::STORAGE_ID: id});
    for (class, labels) in [
        ("fs", labelled("f")),
        ("bare", json!({})),
        ("local", labelled("l")),
    ] {
        let class = json!({"metadata": {"name": class, "labels": labels}, "provisioner": "csi"});
        o.classes.storage.push(class);
    }
    let snapshots = json!({"storageClassName": "fs", "storageID": ["f", "g"]});
    let peers = &mut o.vrg.spec.async_.as_mut().unwrap().peer_classes;
    peers.push(serde_json::from_value(snapshots).unwrap());
    for (class, why) in [
        (
            "fs",
            "lacks the annotation ramendr.openshift.io/enable-volsync",
        ),
        ("bare", "lacks the label ramendr.openshift.io/storageid"),
        ("local", "no peerClass has StorageClass local"),
        ("gone", "StorageClass gone does not exist"),
        ("", "no spec.storageClassName"),
    ] {
        let mut o = o.clone();
        add_claim(&mut o, "cache", class, now());
        let stored = upload(&o).unwrap();
        assert_eq!(Vec::from_iter(stored.of(CLAIM).map(object::name)), ["data"]);
        o.stores[0].1 = Seen::Present(stored);
        let decision = decide(&o, now());
        assert_eq!(decision.steps, []);
        assert_eq!(decision.status.state, Some(State::Primary));
        assert_says(
            &decision,
            DATA_PROTECTED,
            "False Error",
            &["PVC ns/cache", why],
        );
        assert_says(
            &decision,
            CLUSTER_DATA_PROTECTED,
            "False",
            &["PVC ns/cache"],
        );
        assert_eq!(
            decision.status.protected_pvcs[0].conditions[0].reason,
            NOT_REPLICATED
        );
        o.claims.remove(0);
        assert_says(
            &decide(&o, now()),
            DATA_READY,
            "False Error",
            &["PVC ns/cache", why],
        );
    }
}

#[test]
fn an_unknown_handle_withholds_only_its_own_pvc_from_a_store_that_this_cluster_wrote() {
    let mut o = running(false);
    o.stores[0].1 = Seen::Present(upload(&o).unwrap());
    let [claim, volume, replication] = [
        o.claims[0].json(),
        o.volumes[0].json(),
        o.replications[0].clone(),
    ]
    .map(|it| {
        it.to_string()
            .replace("\"data\"", "\"logs\"")
            .replace("\"pv\"", "\"pv2\"")
    });
    o.claims.push(serde_json::from_str(&claim).unwrap());
    o.volumes.push(serde_json::from_str(&volume).unwrap());
    o.replications
        .push(serde_json::from_str(&replication).unwrap());
    report(&mut o, "DestinationInfoAvailable", "False");
    let stored = upload(&o).unwrap();
    assert_eq!(Vec::from_iter(stored.of(CLAIM).map(object::name)), ["logs"]);
    let kept = ["v1.PersistentVolume/pv", "v1.PersistentVolumeClaim/ns/data"];
    assert_eq!(stored.withheld, kept);

    let mut successor = o.clone();
    on(&mut successor, "west");
    assert_eq!(upload(&successor), None);
    o.stores[0].1 = Seen::Present(stored);
    assert_eq!(upload(&o), None);
    assert_says(
        &decide(&o, now()),
        CLUSTER_DATA_PROTECTED,
        "False",
        &["PVC ns/data"],
    );
}

#[test]
fn without_a_store_a_promotion_takes_no_volume_that_was_provisioned_here_unless_it_was_protected() {
    let mut o = running(false);
    (o.vrg.spec.s3_profiles, o.stores) = (vec![NO_S3.into()], Vec::new());
    (o.vrg.spec.replication_state, o.replications) = ("secondary".into(), Vec::new());
    o.vrg.spec.action = Some(Action::Failover);
    let released = decide(&o, now());
    let marks = written(&released, CLAIM).unwrap()["metadata"]["annotations"].clone();
    let mark = marks[annotations::RESTORED].as_str().unwrap();

    (o.claims, o.volumes) = (Vec::new(), Vec::new());
    for name in ["stranger", "leftover", "kept-here", "by-hand"] {
        add_claim(&mut o, name, "sc", now());
    }
    for volume in &mut o.volumes[..3] {
        edit(volume, |it| {
            it["metadata"]["annotations"] = json!({"pv.kubernetes.io/provisioned-by": "csi"});
            it["metadata"]["creationTimestamp"] = json!(now());
        });
    }
    edit(&mut o.claims[1], |it| {
        it["metadata"]["annotations"] = json!({annotations::RESTORED: mark})
    });
    edit(&mut o.volumes[2], |it| {
        it["metadata"]["annotations"][annotations::RETAINED] = json!("retained");
    });
    let standby = decide(&o, now());
    assert!(!has(&standby, FOREIGN_PVCS), "it would hold a failover");
    (o.vrg.status, o.vrg.spec.replication_state) = (Some(standby.status), "primary".into());
    for _ in 0..2 {
        let decision = decide(&o, now());
        let taken =
            ["stranger", "leftover", "kept-here", "by-hand"].map(|it| touches(&decision, it));
        assert_eq!(taken, [false, true, true, true]);
        assert_says(
            &decision,
            FOREIGN_PVCS,
            "True",
            &["PVC ns/stranger matches", annotations::RESTORED],
        );
        o.vrg.status = Some(decision.status);
    }
}

#[test]
fn a_pvc_that_another_engine_protects_is_named_and_left_alone() {
    for marks in [
        json!({"labels": {"siterecovery.trilio.io/protection-request": "db"}}),
        json!({"annotations": {"farshore.io/owner": "testudo/shop"}}),
    ] {
        let source = running(false);
        let [primary, secondary] = [source.clone(), standby(&source)].map(|mut o| {
            add_claim(&mut o, "theirs", "sc", now());
            edit(o.claims.last_mut().unwrap(), |claim| {
                let fields = marks.as_object().unwrap().clone();
                claim["metadata"].as_object_mut().unwrap().extend(fields);
            });
            decide(&o, now())
        });
        let mut steps = primary.steps.iter();
        assert!(!steps.any(|step| matches!(step, Step::Write(_))));
        let parts = ["PVC ns/theirs: it is protected by"];
        assert_says(&primary, DATA_PROTECTED, "False", &parts);
        assert_eq!(primary.status.state, Some(State::Primary));
        assert!(!has(&secondary, FOREIGN_PVCS));
    }
}

#[test]
fn a_replication_outlives_a_change_of_its_classes_and_of_the_selectors_validity() {
    for grouped in [true, false] {
        let mut o = running(grouped);
        o.stores.clear();
        o.config.volume_unprotection_enabled = true;
        o.vrg.spec.async_.as_mut().unwrap().peer_classes[0].grouping = !grouped;
        assert_eq!(decide(&o, now()).steps, []);
        o.classes.replication.clear();
        let decision = decide(&o, now());
        assert_eq!(decision.steps, []);
        assert_says(
            &decision,
            DATA_READY,
            "False Error",
            &["PVC ns/data", "schedulingInterval 1m"],
        );
        let selector = json!({"matchExpressions": [{"key": "app", "operator": "In"}]});
        o.vrg.spec.pvc_selector = serde_json::from_value(selector).unwrap();
        let decision = decide(&o, now());
        assert_eq!(decision.steps, []);
        assert_says(
            &decision,
            DATA_READY,
            "False Error",
            &["spec.pvcSelector.matchExpressions[0]"],
        );
    }
}

#[test]
fn a_group_keeps_its_name_and_gets_another_only_if_the_usual_one_is_taken() {
    let mut o = running(true);
    let name = |o: &Observed| ReplicationRef::of(o, &o.claims[0], "g").name;
    o.replications[0]["metadata"]["name"] = json!("of-an-early-release");
    assert_eq!(name(&o), "of-an-early-release");

    o.vrg.metadata.name = Some("x".repeat(63));
    let usual = name(&o);
    assert_eq!(usual, format!("vgr-g-{}", "x".repeat(57)));
    o.replications[0]["metadata"]["name"] = json!(usual);
    let unique = name(&o);
    assert!(unique != usual && unique.len() == 63, "{unique}");
    o.replications.clear();
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["labels"][labels::VGR_OWNER] = json!(unique)
    });
    assert_eq!(name(&o), unique, "the other cluster arrives at the same");
}

#[test]
fn a_replication_of_another_owner_is_neither_demoted_nor_deleted_nor_waited_for() {
    let mut o = running(false);
    o.replications[0]["metadata"]["labels"] = json!({});
    assert_says(
        &decide(&o, now()),
        DATA_READY,
        "False Error",
        &["not owned by this VRG"],
    );
    (o.vrg.spec.replication_state, o.vrg.spec.action) =
        ("secondary".into(), Some(Action::Failover));
    assert_eq!(written(&decide(&o, now()), kinds::VR), None);
    o.vrg.metadata.deletion_timestamp = Some(Time(now()));
    let decision = decide(&o, now());
    assert!(written(&decision, CLAIM).is_some());
    let empties = |step: &Step| matches!(step, Step::DeleteStored(_));
    assert!(!touches(&decision, "Delete") && !decision.steps.iter().any(empties));
}

#[test]
fn what_ramendr_has_marked_is_adopted_unchanged_and_released_completely() {
    let mut o = running(true);
    o.stores.clear();
    let replication = &mut o.replications[0]["metadata"];
    replication["labels"] = json!({});
    replication["ownerReferences"] = json!([{"uid": "vrg", "controller": true}]);
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["annotations"] = json!({annotations::ARCHIVED: "1"})
    });
    edit(&mut o.claims[0], |claim| {
        claim["metadata"]["finalizers"] =
            json!([finalizers::PVC, finalizers::VOLSYNC_PVC, "theirs"])
    });
    let marks = [
        annotations::ARCHIVED,
        annotations::RESTORED,
        annotations::DESTINATION_HANDLE,
    ];
    for key in marks {
        edit(&mut o.volumes[0], |it| {
            it["metadata"]["annotations"][key] = json!("1")
        });
    }
    let decision = decide(&o, now());
    assert_eq!(decision.steps, []);
    assert_eq!(decision.status.state, Some(State::Primary));

    o.vrg.metadata.deletion_timestamp = Some(Time(now()));
    assert!(matches!(
        decide(&o, now()).steps[..],
        [Step::Write(Write::Delete(..))]
    ));
    o.replications.clear();
    let decision = decide(&o, now());
    for (kind, before) in [
        (CLAIM, &o.claims[0].json()),
        (kinds::PERSISTENT_VOLUME, &o.volumes[0].json()),
    ] {
        let patch = &written(&decision, kind).unwrap()["metadata"];
        for part in ["labels", "annotations"] {
            for (key, _) in before["metadata"][part].as_object().into_iter().flatten() {
                assert_eq!(patch[part].get(key), Some(&Value::Null), "{key}");
            }
        }
    }
    assert_eq!(
        written(&decision, CLAIM).unwrap()["metadata"]["finalizers"],
        json!(["theirs"])
    );
}

#[test]
fn a_pvc_in_a_removed_namespace_leaves_only_by_consent_and_holds_up_no_relocation() {
    let mut o = running(false);
    o.config.ramen_ops_namespace = "ns".into();
    o.vrg.spec.protected_namespaces = vec!["other".into()];
    let decision = decide(&o, now());
    let kept = farshore_ramen_api::conditions::REMOVED_PVCS_KEPT;
    assert_says(&decision, kept, "True", &["ns/data", "discard-volumes=pv"]);
    assert_says(&decision, NO_CLUSTER_DATA_CONFLICT, "True", &[]);
    assert!(decision.status.protected_pvcs.is_empty() && !touches(&decision, "data"));

    for (named, is_released) in [("pv-2", false), ("pv-2, pv", true)] {
        let mut o = o.clone();
        let marks = o.vrg.metadata.annotations.get_or_insert_default();
        marks.insert(annotations::DISCARD_VOLUMES.into(), named.into());
        let decision = decide(&o, now());
        assert_eq!(touches(&decision, "Delete"), is_released);
        assert_eq!(decision.status.removed_pvcs[0].released, is_released);
    }

    let mut source = o.clone();
    (source.vrg.spec.replication_state, source.vrg.spec.action) =
        ("secondary".into(), Some(Action::Relocate));
    assert!(touches(&decide(&source, now()), "Delete"));
    source.replications.clear();
    let decision = decide(&source, now());
    let volume = written(&decision, kinds::PERSISTENT_VOLUME).unwrap();
    assert_eq!(volume["spec"]["persistentVolumeReclaimPolicy"], "Retain");
    assert!(written(&decision, CLAIM).is_some());

    o.config.volume_unprotection_enabled = true;
    assert!(touches(&decide(&o, now()), "Delete"));
    o.deleted_namespaces.insert("ns".into());
    assert!(!touches(&decide(&o, now()), "Delete"));
}

#[test]
fn a_deletion_empties_removed_stores_and_waits_for_none_of_them() {
    let mut o = running(false);
    on(&mut o, "east");
    let copy = upload(&o).unwrap();
    o.stores[0].1 = Seen::Present(copy.clone());
    o.vrg.spec.s3_profiles = vec!["north".into()];
    o.vrg.metadata.generation = Some(3);
    o.vrg.status = Some(decide(&o, now()).status);
    (o.claims, o.replications, o.stores) = (Vec::new(), Vec::new(), Vec::new());
    o.vrg.metadata.deletion_timestamp = Some(Time(now()));
    assert_eq!(o.former_profiles(), ["east", "west"]);
    o.former_stores = vec![
        ("east".into(), Seen::Unknown("timed out".into())),
        ("west".into(), Seen::Present(copy)),
    ];
    o.contents = vec![json!({"metadata": {"name": "unbound", "labels": pvc::owner_labels(&o)}})];
    let decision = decide(&o, now());
    assert!(decision.steps.contains(&Step::DeleteStored("west".into())));
    assert!(touches(&decision, "unbound") && decision.steps.contains(&Step::RemoveFinalizer));
    assert!(format!("{:?}", decision.notes).contains("S3 profile east: timed out"));
    o.last_error = Some("forbidden".into());
    let decision = decide(&o, now());
    assert_eq!(decision.steps, [Step::RemoveFinalizer]);
    assert_says(&decision, RECONCILED, "False Error", &["forbidden"]);
}

#[test]
fn the_hooks_that_the_original_never_ran_are_not_taken_for_failed() {
    let mut o = member(Role::Primary, None);
    let left = json!({"conditions": [{
        "type": "HooksReady", "status": "Unknown", "reason": "Initializing", "observedGeneration": 1,
        "message": "Initializing VolumeReplicationGroup", "lastTransitionTime": "2026-01-01T00:00:00Z",
    }]});
    o.vrg.status = Some(serde_json::from_value(left).unwrap());
    assert_eq!(
        says(&decide(&o, now()), "HooksReady"),
        "True Unused: No hook has run"
    );
}
