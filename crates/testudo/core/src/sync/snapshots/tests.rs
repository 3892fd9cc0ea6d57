use farshore_common::object::annotation;
use farshore_common::snapshot::SNAPSHOT;
use farshore_testudo_api::snapshots::SNAPSHOTS_NOT_SUPPORTED;
use farshore_testudo_api::{DataSync, DisasterInstance};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::objects::{Manifests, OFFERED_VOLUMES, prefix};
use super::{Source, check_binding, clean_up};
use crate::app_restore::clones;
use crate::application::EXCLUDED_VOLUMES;
use crate::kinds::PERSISTENT_VOLUME_CLAIM as CLAIM;
use crate::sync::source_pod::claims_of;
use crate::typed;

fn instance() -> DisasterInstance {
    DisasterInstance::new(
        "shop",
        typed(json!({"config": "c", "namespaces": ["shop"]})),
    )
}

/// Two pods that share the PVCs `data` and `cache`.
fn source(annotations: Value) -> Source {
    let names = ["data", "cache"];
    let volumes = names.map(|it| json!({"name": it, "persistentVolumeClaim": {"claimName": it}}));
    let pods = ["a", "b"].map(|it| {
        json!({
            "metadata": {"namespace": "shop", "name": it, "annotations": annotations},
            "spec": {"containers": [{"name": "db"}], "volumes": volumes},
        })
    });
    let claims = names.map(|it| {
        json!({
            "metadata": {"namespace": "shop", "name": it},
            "spec": {"storageClassName": "lvm", "volumeName": "pv"}, "status": {"phase": "Bound"},
        })
    });
    let term =
        json!({"matchExpressions": [{"key": "node", "operator": "In", "values": ["east-2"]}]});
    let volume = json!({"csi": {"driver": "lvm"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}});
    Source {
        pods: serde_json::from_str(&json!(pods).to_string()).unwrap(),
        claims: typed(claims),
        volumes: vec![json!({"metadata": {"name": "pv"}, "spec": volume})],
        storage_classes: vec![
            json!({"metadata": {"name": "lvm"}, "volumeBindingMode": "WaitForFirstConsumer"}),
        ],
        snapshot_classes: vec![
            json!({"metadata": {"name": "lvm"}, "driver": "lvm", "deletionPolicy": "Delete"}),
        ],
        ..Source::default()
    }
}

#[test]
fn one_pod_mounts_only_clones_on_the_source_and_only_the_applications_pvcs_on_the_standby() {
    let source = source(json!({EXCLUDED_VOLUMES: "cache"}));
    let selection = source.select(&instance(), "east", &[]).unwrap();
    let assigned = selection.assign(&[]);
    assert_eq!((selection.copied.len(), assigned.len()), (1, 1));
    let at = Timestamp::UNIX_EPOCH;
    let run = typed(json!({
        "trigger": "Manual", "sourceCluster": "east", "targetCluster": "west", "storageRepository": "s3",
        "startTime": at, "backupTime": at, "backupName": "first",
    }));
    let sync = DataSync::new("shop", typed(json!({"instance": "shop"}))).into();
    let (original, taken) = &assigned[0];
    let manifests = Manifests {
        sync: &sync,
        run: &run,
        trafficless: Default::default(),
    };
    let pod = manifests.pod(original, taken, &source.affinities(original, taken), &[]);
    let clone = prefix("shop") + "0-data";
    assert_eq!(Vec::from_iter(claims_of(&pod)), [("data", clone.as_str())]);
    assert_eq!(annotation(&pod, OFFERED_VOLUMES), "data");
    assert!(pod["spec"]["affinity"].to_string().contains("east-2"));
    assert!(clones::is_pod_of(&pod, "first") && !clones::is_pod_of(&pod, "second"));

    let restored = clones::as_original(&pod);
    assert_eq!(restored["spec"]["volumes"], original["spec"]["volumes"]);
    assert!(restored["spec"]["affinity"].is_null());
    assert!(selection.assign(&[restored]).is_empty());
}

#[test]
fn what_cannot_be_copied_or_cleaned_up_is_refused() {
    let changes: [fn(&mut Source); 7] = [
        |it| it.snapshot_classes[0]["deletionPolicy"] = json!("Retain"),
        |it| it.snapshot_classes[0]["driver"] = json!("other"),
        |it| it.storage_classes.clear(),
        |it| {
            it.volumes
                .push(json!({"metadata": {"name": "spare"}, "spec": {"storageClassName": "lvm"}}))
        },
        |it| it.volumes[0]["spec"]["csi"] = Value::Null,
        |it| it.claims[0].spec.volume_mode = "Block".into(),
        |it| *it = source(json!({"pre.hook.backup.velero.io/command": "dump"})),
    ];
    for change in changes {
        let mut source = source(json!({}));
        change(&mut source);
        let fault = source.select(&instance(), "east", &[]).err();
        assert_eq!(fault.map(|it| it.reason), Some(SNAPSHOTS_NOT_SUPPORTED));
    }
}

#[test]
fn an_existing_pv_that_a_clone_has_bound_is_neither_copied_nor_deleted() {
    let clone = json!({"name": prefix("shop") + "0-data", "uid": "12345678-9"});
    for (name, is_own) in [("pvc-12345678-9", true), ("spare", false)] {
        let left = [(
            CLAIM,
            json!({"metadata": clone, "spec": {"volumeName": name}}),
        )];
        let claim = typed(&left[0].1);
        assert_eq!(check_binding(&claim).is_ok(), is_own);
        assert_eq!(clean_up::deletions(&left).len(), usize::from(is_own));
        assert_eq!(
            clean_up::stuck(&left, "east", Timestamp::UNIX_EPOCH).is_none(),
            is_own
        );
        let volume = json!({"metadata": {"name": name}, "spec": {"persistentVolumeReclaimPolicy": "Retain", "claimRef": clone}});
        assert_eq!(clean_up::is_retained_clone(&volume, "shop"), is_own);
        assert!(!clean_up::is_retained_clone(&volume, "other"));
    }
}

#[test]
fn the_label_alone_makes_no_pvc_a_clone() {
    let claims = [prefix("shop") + "0-data", "rescued".to_owned()]
        .map(|name| json!({"metadata": {"name": name}}));
    assert_eq!(
        claims.map(|it| clean_up::is_own(CLAIM, &it, "shop")),
        [true, false]
    );
}

#[test]
fn a_snapshot_is_deleted_after_its_clone() {
    let left = [CLAIM, SNAPSHOT].map(|kind| (kind, json!({"metadata": {"name": "one"}})));
    assert_eq!(clean_up::deletions(&left), [&left[0]]);
    assert_eq!(clean_up::deletions(&left[1..]), [&left[1]]);
}

#[test]
fn an_unschedulable_pod_is_stuck_once_its_clones_are_bound() {
    let pod = typed(json!({
        "spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "clone"}}]},
        "status": {"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]},
    }));
    for (phase, stuck) in [("Pending", false), ("Bound", true)] {
        let clone = typed(json!({"metadata": {"name": "clone"}, "status": {"phase": phase}}));
        assert_eq!(super::is_stuck(&pod, &[clone]), stuck);
    }
}

#[test]
fn the_refusal_can_be_known_before_a_sync() {
    let mut source = source(json!({}));
    assert_eq!(source.refusal(&instance(), "east"), None);
    source.snapshot_classes.clear();
    let why = source.refusal(&instance(), "east").unwrap();
    assert!(
        why.contains("Cluster east cannot sync these PVCs from snapshots"),
        "{why}"
    );
}

#[test]
fn a_pvc_that_a_failover_left_behind_gets_a_snapshot_only_while_a_pod_mounts_it() {
    let (mut source, left) = (source(json!({})), ["shop/data".to_owned()]);
    let copied = |source: &Source| {
        source
            .select(&instance(), "west", &left)
            .unwrap()
            .copied
            .len()
    };
    assert_eq!(copied(&source), 2);
    source.pods.clear();
    assert_eq!(copied(&source), 1);
}

#[test]
fn snapshots_are_the_default_only_where_they_work_and_leave_out_no_hook() {
    assert!(source(json!({})).suits_snapshots(&instance()));
    for key in [
        "pre.hook.backup.velero.io/command",
        "init.hook.restore.velero.io/command",
    ] {
        assert!(
            !source(json!({key: "dump"})).suits_snapshots(&instance()),
            "{key}"
        );
    }
    let mut without_class = source(json!({}));
    without_class.snapshot_classes.clear();
    assert!(!without_class.suits_snapshots(&instance()));
}
