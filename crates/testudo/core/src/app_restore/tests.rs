use farshore_common::storage::mark::{OVERWRITE, OWNER, ROLE, VOLUME};
use farshore_testudo_api::app_restore::VolumeState;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{from_value, json};

use super::*;
use crate::{kinds, typed};

fn pod(name: &str, claim: &str, phase: &str) -> Value {
    json!({
        "metadata": {"namespace": "shop", "name": name, "uid": name},
        "spec": {
            "containers": [{"name": "app", "volumeMounts": [{"name": "data"}]}],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}],
        },
        "status": {"phase": phase},
    })
}

fn claim(name: &str) -> Value {
    json!({"metadata": {"namespace": "shop", "name": name}, "spec": {"volumeName": "pv"}, "status": {"phase": "Bound"}})
}

/// Serves as PodVolumeBackup and as PodVolumeRestore.
fn copy() -> Value {
    json!({
        "metadata": {"name": "copy"},
        "spec": {"pod": {"namespace": "shop", "name": "db-0", "uid": "db-0"}, "volume": "data", "snapshotID": "s1"},
        "status": {"phase": "Completed", "snapshotID": "s1", "progress": {"totalBytes": 100, "bytesDone": 100}},
    })
}

fn share() -> Value {
    json!({"metadata": {"name": "pv"}, "spec": {"nfs": {"server": "filer", "path": "/db"}}})
}

/// The PVC on the target, as an earlier sync has left it.
fn standby() -> Value {
    let mut claim = claim("data-db-0");
    claim["metadata"]["uid"] = json!("c1");
    claim["metadata"]["annotations"] =
        json!({OWNER: "testudo/shop", ROLE: "standby", VOLUME: "v1"});
    claim
}

/// A PV that is bound to it.
fn bound(name: &str, path: &str) -> Value {
    let mut volume = reserved(name, path, "shop");
    volume["metadata"]["uid"] = json!("v1");
    volume["spec"]["claimRef"]["uid"] = json!("c1");
    volume
}

fn contents() -> Contents {
    let objects = [
        ("pods", vec![pod("db-0", "data-db-0", "Running")]),
        ("persistentvolumeclaims", vec![claim("data-db-0")]),
        ("persistentvolumes", vec![share()]),
    ];
    Contents {
        objects: objects.into(),
        volume_backups: vec![copy()],
        ..Contents::default()
    }
}

struct RestoreEnv(Observed);

impl RestoreEnv {
    fn pending() -> Self {
        let spec = from_value(json!({"cluster": "west", "sourceCluster": "east", "backupSource": "b", "template": {}, "standby": "Data"})).unwrap();
        Self(Observed {
            plan: Ok(Some(Plan::of(&spec, contents()))),
            restore: AppRestore::new("rec", spec),
            settings: Settings::default(),
            velero_namespace: "velero".into(),
            record: Some(Record {
                instance: "shop".into(),
                ..Record::default()
            }),
            target: Ok(Target {
                volume_backups: vec![copy()],
                claims: typed([standby()]),
                volumes: typed([bound("pv", "/dr")]),
                ..Target::default()
            }),
        })
    }

    fn queued() -> Self {
        let mut env = Self::pending();
        let Some(Step::CreateRestore(restore)) = env.at(0).pop() else {
            panic!("{:?}", env.status())
        };
        env.target().restore = Some(restore);
        env
    }

    /// Everything has arrived, and Velero is in this phase.
    fn restored(phase: &str) -> Self {
        let mut env = Self::queued();
        let mut pod = pod("db-0", "data-db-0", "Running");
        pod["metadata"]["labels"] =
            json!({labels::TRAFFICLESS_RUN: "rec", velero::RESTORE_NAME: "res-rec"});
        let target = env.target();
        target.restore.as_mut().unwrap()["status"] = json!({"phase": phase});
        (target.pods, target.volume_restores) = (typed([pod]), vec![copy()]);
        report(target, "data 3 100 1 0 0 0");
        env
    }

    fn copying() -> Self {
        let mut env = Self::restored("InProgress");
        env.target().volume_restores[0]["status"]["phase"] = json!("InProgress");
        env
    }

    fn target(&mut self) -> &mut Target {
        self.0.target.as_mut().unwrap()
    }

    fn at(&mut self, second: i64) -> Vec<Step> {
        let decision = decide(&self.0, Timestamp::from_second(second).unwrap());
        self.0.restore.status = Some(decision.status);
        decision.steps
    }

    fn status(&self) -> &AppRestoreStatus {
        self.0.restore.status.as_ref().unwrap()
    }

    fn reason(&self) -> &str {
        self.status().reason.as_deref().unwrap_or_default()
    }

    fn ask(&mut self, action: &str) {
        self.0.restore.spec.action =
            from_value(json!({"type": action, "requestAt": "2026-01-01T00:00:00Z"})).unwrap();
    }
}

fn report(target: &mut Target, line: &str) {
    target.pods[0].status.container_statuses =
        typed(json!([{"name": "testudo-prune", "state": {"terminated": {"message": line}}}]));
}

type Case = (&'static str, fn(&mut Target));

#[test]
fn success_is_said_only_when_the_trafficless_pods_are_gone() {
    let mut env = RestoreEnv::restored("Completed");
    assert!(matches!(env.at(1)[..], [Step::DeletePod { .. }]));
    assert_eq!(env.0.restore.phase(), RestorePhase::Restoring);
    env.target().pods.clear();
    env.at(2);
    assert_eq!(env.0.restore.phase(), RestorePhase::Succeeded);
    assert!(is_at_rest(&env.0.restore));
}

#[test]
fn a_completed_restore_fails_without_each_piece_of_evidence() {
    let cases: [Case; 9] = [
        ("no PodVolumeRestore", |t| t.volume_restores.clear()),
        ("is Failed", |t| {
            t.volume_restores[0]["status"]["phase"] = json!("Failed")
        }),
        ("another snapshot", |t| {
            t.volume_restores[0]["spec"]["snapshotID"] = json!("s0")
        }),
        ("60 of 100 bytes", |t| {
            t.volume_restores[0]["status"]["progress"]["bytesDone"] = json!(60)
        }),
        ("missing", |t| t.claims.clear()),
        ("pod db-0 is missing", |t| t.pods.clear()),
        ("no report", |t| report(t, "")),
        ("99 bytes were written", |t| report(t, "data 3 99 0 1 0 0")),
        ("errors: 1", |t| {
            t.restore.as_mut().unwrap()["status"]["errors"] = json!(1)
        }),
    ];
    for (said, spoil) in cases {
        let mut env = RestoreEnv::restored("Completed");
        spoil(env.target());
        env.at(1);
        assert!(
            !env.reason().is_empty() && env.status().message.as_ref().unwrap().contains(said),
            "{:?}",
            env.status()
        );
    }
}

#[test]
fn stale_files_that_stay_are_reported() {
    for line in [
        "data 3 100 0 2 0 0",
        "data 4 120 0 0 0 0",
        "data 1 10 0 0 0 1",
    ] {
        let mut env = RestoreEnv::restored("Completed");
        report(env.target(), line);
        env.at(1);
        assert_eq!(env.status().outcome, Some(RestorePhase::Succeeded));
        assert!(env.status().volumes[0].message.is_some(), "{line}");
    }
}

#[test]
fn nothing_is_restored_into_what_is_in_use() {
    let cases: [Case; 4] = [
        ("uses PVC", |t| {
            t.pods.push(typed(pod("other", "data-db-0", "Pending")))
        }),
        ("has the name", |t| {
            t.pods.push(typed(pod("db-0", "other", "Succeeded")))
        }),
        ("storage that production uses", |t| {
            t.volumes = typed([bound("pv", "/db")])
        }),
        ("StatefulSet shop/db is not stopped", |t| {
            let spec =
                json!({"replicas": 1, "volumeClaimTemplates": [{"metadata": {"name": "data"}}]});
            t.workloads.push((
                kinds::STATEFUL_SET,
                json!({"metadata": {"namespace": "shop", "name": "db"}, "spec": spec}),
            ));
        }),
    ];
    for (said, occupy) in cases {
        let mut env = RestoreEnv::pending();
        occupy(env.target());
        assert_eq!([env.at(0), env.at(60)].concat(), []);
        assert_eq!(
            (env.reason(), env.status().volumes_written),
            ("TargetInUse", false)
        );
        assert!(
            env.status().message.as_ref().unwrap().contains(said),
            "{said}"
        );
    }
}

#[test]
fn a_queued_restore_is_taken_back_when_the_application_starts() {
    let mut env = RestoreEnv::queued();
    env.target()
        .pods
        .push(typed(pod("db-0", "data-db-0", "Running")));
    assert_eq!(env.at(1), [Step::DeleteModifiers, Step::DeleteRestore]);
}

#[test]
fn a_trafficless_pod_is_deleted_only_when_its_restore_has_ended() {
    let mut env = RestoreEnv::pending();
    let mut left = pod("db-0", "data-db-0", "Running");
    left["metadata"]["labels"] = json!({labels::TRAFFICLESS_RUN: "older"});
    env.target().pods.push(typed(left));
    assert_eq!(env.at(0), []);
    env.target().ended_runs.insert("older".into());
    assert!(matches!(env.at(1)[..], [Step::DeletePod { .. }]));
}

#[test]
fn time_in_the_queue_of_a_busy_velero_is_no_stall() {
    let mut env = RestoreEnv::queued();
    env.target().busy = true;
    for second in [1, 700, 7000] {
        env.at(second);
    }
    assert_eq!(env.reason(), "");
    env.target().busy = false;
    env.at(7600);
    assert_eq!(env.reason(), "TimeoutExceeded");
}

#[test]
fn only_a_chosen_timeout_ends_a_restore_that_makes_progress() {
    for (timeout, ends) in [(None, None), (Some("60m"), None), (Some("2h"), Some(24))] {
        let mut env = RestoreEnv::copying();
        env.0.restore.spec.timeout = timeout.map(Into::into);
        let ended = (0..99).find(|step| {
            env.target().volume_restores[0]["status"]["progress"]["bytesDone"] = json!(step);
            env.at(step * 300);
            !env.reason().is_empty()
        });
        assert_eq!(ended, ends, "{timeout:?}");
    }
}

#[test]
fn a_copy_that_its_agent_does_not_cancel_is_failed_in_the_end() {
    let mut env = RestoreEnv::copying();
    env.ask("cancel");
    env.target().volume_restores[0]["spec"]["cancel"] = true.into();
    let fails = |second| {
        env.at(second)
            .iter()
            .any(|step| matches!(step, Step::FailVolume(..)))
    };
    assert_eq!([0, 600, 2399, 2400].map(fails), [false, false, false, true]);
}

#[test]
fn a_copy_is_stalled_only_when_no_bytes_move() {
    let mut env = RestoreEnv::copying();
    for step in 0..4 {
        env.target().volume_restores[0]["status"]["progress"]["bytesDone"] = json!(step);
        assert_eq!(env.at(step * 500), []);
    }
    assert!(env.at(2100).contains(&Step::CancelVolume("copy".into())));
    assert_eq!(
        (env.reason(), env.status().volumes_written),
        ("PodVolumeRestoreStalled", true)
    );
}

#[test]
fn an_unknown_phase_is_running_with_a_timeout() {
    let mut env = RestoreEnv::restored("Polishing");
    env.at(1);
    assert_eq!(env.status().outcome, None);
    env.at(601);
    assert_eq!(env.reason(), "TimeoutExceeded");
}

#[test]
fn a_withdrawn_restore_goes_on_once_begun_and_does_not_wait_for_finalizing() {
    let cases = [
        (RestoreEnv::queued(), Some(RestorePhase::Cancelled)),
        (RestoreEnv::copying(), None),
        (
            RestoreEnv::restored("Finalizing"),
            Some(RestorePhase::Succeeded),
        ),
    ];
    for (mut env, outcome) in cases {
        env.ask("Withdraw");
        env.at(1);
        assert_eq!(env.status().outcome, outcome);
    }
}

#[test]
fn a_silent_target_counts_as_written_and_is_cleaned_when_it_returns() {
    let mut env = RestoreEnv::copying();
    let target = std::mem::replace(&mut env.0.target, Err("timed out".into()));
    env.at(600);
    env.at(1200);
    assert_eq!(
        (env.0.restore.phase(), env.status().volumes_written),
        (RestorePhase::Failed, true)
    );
    env.0.target = target;
    assert!(matches!(
        env.at(5000)[..],
        [Step::CancelVolume(_), Step::DeletePod { .. }]
    ));
}

#[test]
fn the_plan_says_why_a_claim_has_no_data() {
    let mut opted_out = pod("d", "d", "Running");
    opted_out["metadata"]["annotations"] =
        json!({"backup.velero.io/backup-volumes-excludes": "cache,data"});
    let pods = vec![
        pod("a", "a", "Pending"),
        pod("b", "b", "Succeeded"),
        pod("c", "c", "Running"),
        opted_out,
    ];
    let objects = [
        ("pods", pods),
        (
            "persistentvolumeclaims",
            ["a", "b", "c", "d"].map(claim).into(),
        ),
    ];
    let plan = Plan::of(
        &RestoreEnv::pending().0.restore.spec,
        Contents {
            objects: objects.into(),
            ..Contents::default()
        },
    );
    let states: Vec<VolumeState> = plan.volumes.iter().map(|v| v.state).collect();
    assert_eq!(
        json!(states),
        json!(["PodNotRunning", "NotMounted", "Unsupported", "Excluded"])
    );
}

#[test]
fn the_plan_follows_the_filters_of_the_template() {
    for (template, state) in [
        (
            json!({"includedNamespaces": ["sh*"], "includedResources": ["po", "pvc", "pv"]}),
            Some(VolumeState::Pending),
        ),
        (
            json!({"includedResources": ["pvc", "pv"]}),
            Some(VolumeState::Excluded),
        ),
        (
            json!({"labelSelector": {"matchLabels": {"app": "web"}}}),
            Some(VolumeState::Excluded),
        ),
        (json!({"excludedNamespaces": ["shop"]}), None),
    ] {
        let mut spec = RestoreEnv::pending().0.restore.spec;
        spec.template = from_value(template).unwrap();
        assert_eq!(
            Plan::of(&spec, contents()).volumes.first().map(|v| v.state),
            state
        );
    }
}

#[test]
fn a_pvc_that_grew_at_the_source_is_named_and_grows_where_its_class_allows() {
    for (has, expands, grown, named) in [
        ("1Gi", true, true, true),
        ("1Gi", false, false, true),
        ("2048Mi", true, false, false),
    ] {
        let (mut env, mut backup) = (RestoreEnv::pending(), contents());
        let sized = |size: &str| json!({"volumeName": "pv", "storageClassName": "ssd", "resources": {"requests": {"storage": size}}});
        backup.objects.get_mut("persistentvolumeclaims").unwrap()[0]["spec"] = sized("2Gi");
        env.0.plan = Ok(Some(Plan::of(&env.0.restore.spec, backup)));
        let target = env.target();
        target.claims[0].spec = typed(sized("1Gi"));
        target.claims[0].status.capacity = typed(json!({"storage": has}));
        target.storage_classes =
            vec![json!({"metadata": {"name": "ssd"}, "allowVolumeExpansion": expands})];
        assert_eq!(
            matches!(&env.at(0)[0], Step::GrowClaim { size, .. } if size == "2Gi"),
            grown
        );
        assert_eq!(
            env.status().differences.contains_key("VolumesTooSmall"),
            named
        );
    }
}

#[test]
fn the_labels_of_a_pvc_follow_and_the_standbys_own_stay() {
    let record = "testudo.softcdata.com/synced-labels";
    let (mut env, mut backup) = (RestoreEnv::pending(), contents());
    backup.objects.get_mut("persistentvolumeclaims").unwrap()[0]["metadata"]["labels"] =
        json!({"tier": "gold", "velero.io/restore-name": "earlier"});
    env.0.plan = Ok(Some(Plan::of(&env.0.restore.spec, backup)));
    let standby = &mut env.target().claims[0].metadata;
    standby.labels = typed(json!({"old": "a", "own": "b"}));
    standby
        .annotations
        .get_or_insert_default()
        .insert(record.into(), "old".into());
    let unasked = decide(&env.0, Timestamp::UNIX_EPOCH).steps;
    assert!(
        !unasked
            .iter()
            .any(|it| matches!(it, Step::LabelClaim { .. }))
    );
    env.target().labels_follow = true;
    let patches = Vec::from_iter(env.at(0).into_iter().filter_map(|step| match step {
        Step::LabelClaim { patch, .. } => Some(patch),
        _ => None,
    }));
    let metadata =
        json!({"labels": {"old": null, "tier": "gold"}, "annotations": {record: "tier"}});
    assert_eq!(patches, [json!({"metadata": metadata})]);
}

#[test]
fn only_what_the_same_sync_restored_is_named_as_stale() {
    let mut env = RestoreEnv::pending();
    env.0.restore.spec.backup_source = "bak-shop-2".into();
    let restored = |(name, backup): (&str, &str)| {
        let mut claim = standby();
        claim["metadata"]["name"] = json!(name);
        claim["metadata"]["labels"] = json!({velero::BACKUP_NAME: backup});
        claim
    };
    env.target().claims = [
        ("data-db-0", "bak-shop-1"),
        ("old", "bak-shop-1"),
        ("foreign", "bak-blog-1"),
        ("local", ""),
    ]
    .map(restored)
    .map(typed)
    .into();
    env.at(0);
    assert!(
        env.status().differences["StaleObjects"].contains(": PersistentVolumeClaim shop/old. ")
    );
}

#[test]
fn volumes_that_no_standby_gets_are_named() {
    let (mut env, mut backup) = (RestoreEnv::pending(), contents());
    backup.objects.get_mut("pods").unwrap()[0]["spec"]["volumes"] = json!([
        {"name": "data", "emptyDir": {"medium": "Memory"}},
        {"name": "raw", "persistentVolumeClaim": {"claimName": "excluded"}},
        {"name": "share", "nfs": {"server": "files"}},
    ]);
    env.0.plan = Ok(Some(Plan::of(&env.0.restore.spec, backup)));
    env.at(0);
    assert!(env.status().differences["VolumesUploaded"].contains(": data of pod shop/db-0."));
    assert!(env.status().differences["InlineVolumes"].contains(": share of pod shop/db-0."));
    assert!(env.status().differences["ClaimsMissing"].contains("shop/excluded"));
}

#[test]
fn a_large_volume_without_its_pvc_is_not_restored_to_the_disk_of_a_node() {
    for (bytes, refused) in [(1_i64 << 20, false), (2 << 30, true)] {
        let (mut env, mut backup) = (RestoreEnv::pending(), contents());
        backup.objects.remove("persistentvolumeclaims");
        backup.volume_backups[0]["status"]["progress"]["totalBytes"] = json!(bytes);
        env.0.plan = Ok(Some(Plan::of(&env.0.restore.spec, backup)));
        assert_eq!(env.at(0).is_empty(), refused);
    }
}

fn stored() -> import::Import {
    let mut running = copy();
    running["metadata"] =
        json!({"name": "late", "uid": "x", "finalizers": ["velero.io/pod-volume-finalizer"]});
    running["status"] = json!({"phase": "New"});
    let labels = json!({"velero.io/storage-location": "s3-source", "team": "a"});
    import::Import {
        backup: json!({
            "metadata": {"name": "b", "namespace": "oadp", "uid": "old", "resourceVersion": "7", "labels": labels, "ownerReferences": [{}]},
            "spec": {"storageLocation": "s3-source"}, "status": {"phase": "Completed"},
        }),
        volume_backups: vec![copy(), running],
        location: "s3-east".into(),
    }
}

#[test]
fn an_imported_backup_is_neither_run_nor_taken_for_an_orphan() {
    let mut backup = stored().backup();
    assert_eq!(
        backup["metadata"],
        json!({"name": "b", "labels": {"team": "a"}, "annotations": {"testudo.softcdata.com/imported-volumes": "2"}})
    );
    assert_eq!(backup["status"]["phase"], "Completed");
    backup["metadata"]["uid"] = json!("new");
    let copies = stored().volume_backups(&backup);
    assert_eq!(
        json!(copies.iter().map(object::phase).collect::<Vec<_>>()),
        json!(["Completed", "Failed"])
    );
    for copy in copies {
        assert_eq!(copy["metadata"]["ownerReferences"][0]["uid"], "new");
        assert_eq!(copy["spec"]["backupStorageLocation"], "s3-east");
        assert!(copy["metadata"]["finalizers"].is_null());
    }
    assert!(import::is_held(&backup) && import::release(&backup, 1).is_none());
    assert_eq!(
        import::release(&backup, 2).unwrap()["metadata"]["labels"],
        json!({"velero.io/storage-location": "s3-east"})
    );
}

#[test]
fn an_import_is_completed_whoever_began_it() {
    let mut env = RestoreEnv::pending();
    let imports = |env: &mut RestoreEnv| match &env.at(0)[..] {
        [Step::Import(what)] => what.volume_backups.len(),
        steps => panic!("{steps:?}"),
    };
    env.target().stored = Some(stored());
    env.target().backup = Some(json!({"metadata": {"uid": "new"}}));
    assert_eq!(imports(&mut env), 1);
    env.target().volume_backups[0]["metadata"]["ownerReferences"] = json!([{"uid": "deleted"}]);
    assert_eq!(imports(&mut env), 2);
    assert_eq!(env.at(90), [Step::ForgetBackup]);
}

#[test]
fn no_restore_is_left_to_wait_for_what_is_being_deleted() {
    let cases: [Case; 2] = [
        (
            "Namespace shop (cluster west) is terminating since 2026-01-01T00:00:00Z",
            |t| {
                t.namespaces = vec![
                    json!({"metadata": {"name": "shop", "deletionTimestamp": "2026-01-01T00:00:00Z"}}),
                ]
            },
        ),
        (
            "shop/data-db-0 (cluster west) is terminating since 2026-01-01T00:00:00Z",
            |t| t.claims[0].metadata.deletion_timestamp = typed("2026-01-01T00:00:00Z"),
        ),
    ];
    for (said, delete) in cases {
        let (mut pending, mut queued) = (RestoreEnv::pending(), RestoreEnv::queued());
        delete(pending.target());
        delete(queued.target());
        assert_eq!(pending.at(0), []);
        assert_eq!(queued.at(1), [Step::DeleteModifiers, Step::DeleteRestore]);
        for env in [pending, queued] {
            assert!(
                env.status().message.as_ref().unwrap().contains(said),
                "{:?}",
                env.status()
            );
        }
    }
}

impl RestoreEnv {
    fn unschedulable() -> Self {
        let mut env = Self::restored("InProgress");
        let target = env.target();
        target.volume_restores[0]["status"] = json!({});
        target.pods[0].status =
            typed(json!({"conditions": [{"type": "PodScheduled", "status": "False"}]}));
        env.at(0);
        env
    }
}

#[test]
fn a_stuck_restore_ends_early_only_while_other_applications_wait() {
    for (waiting, written, limit) in [(0, false, 600), (1, false, 45), (1, true, 180)] {
        let mut env = RestoreEnv::unschedulable();
        env.target().waiting = waiting;
        env.0.restore.status.as_mut().unwrap().volumes_written = written;
        assert_eq!(env.at(limit - 1), []);
        env.at(limit);
        assert_eq!(env.reason(), "TrafficlessPodUnschedulable");
    }
}

#[test]
fn a_repair_makes_way_for_nobody() {
    let mut restore = RestoreEnv::unschedulable().0.restore;
    let late = Timestamp::from_second(45).unwrap();
    restore.metadata.labels = Some([(labels::OWNER_NAME.into(), "ds".into())].into());
    assert!(!queue::may_yield(&restore, late));
    restore.metadata.name = Some(names::data_restore("ds", "b"));
    assert!(queue::may_yield(&restore, late));
}

#[test]
fn a_velero_that_cannot_cancel_keeps_the_pod_of_a_running_copy_and_has_the_others_failed() {
    let mut env = RestoreEnv::copying();
    env.target().lacks_cancel = true;
    env.ask("Cancel");
    assert_eq!(env.at(1), []);

    let mut env = RestoreEnv::unschedulable();
    env.target().lacks_cancel = true;
    env.target().pods.clear();
    assert!(matches!(env.at(1)[..], [Step::FailVolume(..)]));
    assert!(
        env.status()
            .message
            .as_ref()
            .unwrap()
            .contains("pod shop/db-0 was deleted")
    );
}

#[test]
fn finalizing_is_awaited_for_long_only_with_hooks() {
    for (hooks, outcome) in [
        (None, Some(RestorePhase::Succeeded)),
        (Some(json!({})), None),
    ] {
        let mut env = RestoreEnv::restored("Finalizing");
        env.0.restore.spec.template.hooks = hooks;
        assert_eq!([env.at(1), env.at(30)].concat(), []);
        env.at(31);
        assert_eq!(env.status().outcome, outcome);
    }
}

#[test]
fn a_volume_without_its_pod_is_reported_with_the_refusal_of_that_pod() {
    let mut env = RestoreEnv::restored("PartiallyFailed");
    let target = env.target();
    target.restore.as_mut().unwrap()["status"]["errors"] = json!(1);
    (target.pods, target.volume_restores) = (vec![], vec![]);
    let errors =
        json!({"errors": {"namespaces": {"shop": ["pods \"db-0\" is forbidden: exceeded quota"]}}});
    target.messages = Some(Seen::Present(errors));
    env.at(1);
    let message = env.status().message.as_ref().unwrap();
    assert!(
        message.contains("PVC shop/data-db-0") && message.contains("exceeded quota"),
        "{message}"
    );
}

#[test]
fn given_modifiers_are_passed_on_and_never_dropped() {
    let given = json!({"kind": "ConfigMap", "name": "mine"});
    let mut env = RestoreEnv::pending();
    env.0.restore.spec.template.resource_modifier = from_value(given.clone()).unwrap();
    let mut with_own = RestoreEnv(env.0.clone());
    assert_eq!(with_own.at(0), []);
    assert_eq!(with_own.reason(), "BuildRestoreSpecFailed");
    env.0.restore.spec.standby = None;
    assert!(
        matches!(&env.at(0)[..], [Step::CreateRestore(r)] if r["spec"]["resourceModifier"] == given)
    );
}

#[test]
fn a_pod_that_separates_hard_links_is_not_stuck() {
    let mut env = RestoreEnv::unschedulable();
    env.target().waiting = 1;
    env.target().pods[0].status = typed(
        json!({"initContainerStatuses": [{"name": prune::UNLINKER, "state": {"running": {}}}]}),
    );
    assert_eq!((env.at(500), env.reason()), (vec![], ""));
}

#[test]
fn only_a_pod_without_data_and_hooks_is_kept_from_starting() {
    let gated_pods = |web: Value, copied: bool, hooks: Option<Value>| {
        let mut env = RestoreEnv::pending();
        let mut backup = contents();
        backup.objects.entry("pods").or_default().push(web);
        if copied {
            let mut copy = copy();
            copy["spec"]["pod"]["name"] = "web".into();
            env.target().volume_backups.push(copy.clone());
            backup.volume_backups.push(copy);
        }
        let spec = &mut env.0.restore.spec;
        spec.template.hooks = hooks;
        spec.resource_modifier_rules = vec![crate::modifiers::system::trafficless(
            "busybox",
            &[],
            &Default::default(),
        )];
        env.0.plan = Ok(Some(Plan::of(spec, backup)));
        let Some(Step::WriteModifiers(map)) = env.at(0).into_iter().next() else {
            panic!("{:?}", env.status());
        };
        map.to_string().matches("nothing-to-restore").count()
    };
    let mut web = pod("web", "", "Running");
    web["spec"]["volumes"] = json!([{"name": "data", "emptyDir": {}}]);
    assert_eq!(gated_pods(web.clone(), false, None), 1);
    assert_eq!(gated_pods(web.clone(), true, None), 0);
    assert_eq!(gated_pods(web.clone(), false, Some(json!({}))), 0);
    web["metadata"]["annotations"] = json!({"post.hook.restore.velero.io/command": "true"});
    assert_eq!(gated_pods(web, false, None), 0);
}

/// An available PV on the source's filer.
fn export(name: &str, path: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"nfs": {"server": "filer", "path": path}}})
}

fn reserved(name: &str, path: &str, namespace: &str) -> Value {
    let mut volume = export(name, path);
    volume["spec"]["claimRef"] = json!({"namespace": namespace, "name": "data-db-0"});
    volume
}

/// The PV that a restore gives the PVC, or why it refuses.
fn binds(restore: &str, target: &Target) -> String {
    let (mut observed, mut backup) = (RestoreEnv::pending().0, contents());
    let spec = &mut observed.restore.spec;
    let saved = &mut backup.objects.get_mut("persistentvolumeclaims").unwrap()[0];
    match restore {
        "drill" => spec.template.namespace_mapping = [("shop".into(), "copy".into())].into(),
        "point" => spec.cluster = "east".into(),
        "unnamed" => {
            saved["metadata"]["annotations"] =
                json!({"pv.kubernetes.io/bound-by-controller": "yes"})
        }
        "ramen" => saved["metadata"]["labels"] = json!({"ramendr.openshift.io/owner-name": "shop"}),
        "by hand" => spec.standby = None,
        _ => {}
    }
    let plan = Plan::of(spec, backup);
    observed.record = None;
    match binding::judge(&observed, &plan, target) {
        Ok(claims) => match claims.rules.first() {
            Some(rule) => format!("gets {}", rule.patches[0].value.as_ref().unwrap()),
            None => "is left to a provisioner".into(),
        },
        Err(fault) => fault.cause.to_string(),
    }
}

#[test]
fn a_new_claim_binds_only_a_volume_that_was_prepared_for_it() {
    let (named, other) = (|| export("pv", "/dr"), || export("other", "/x/y"));
    #[rustfmt::skip]
    let cases = [
        ("sync", vec![other(), named()], "gets pv"),
        ("by hand", vec![other(), named()], "gets pv"),
        ("sync", vec![named(), reserved("own", "/o", "shop")], "gets own"),
        ("sync", vec![other()], "could bind PV other"),
        ("sync", vec![reserved("pv", "/dr", "blog")], "has no PV"),
        ("sync", vec![reserved("own", "/db/dr", "shop")], "source's own storage"),
        ("sync", vec![export("pv", "/x"), other()], "overlaps PV other"),
        ("unnamed", vec![named()], "could bind PV pv"),
        ("ramen", vec![named()], "protected by Ramen"),
        ("drill", vec![named()], "could bind PV pv"),
        ("drill", vec![reserved("own", "/o", "copy")], "gets own"),
        ("drill", vec![reserved("own", "/dr/o", "copy"), reserved("pv", "/dr", "shop")], "overlaps PV pv"),
        ("point", vec![other(), share()], "gets pv"),
        ("point", vec![named()], "could bind PV pv"),
    ];
    for (restore, volumes, expected) in cases {
        let found = binds(
            restore,
            &Target {
                volumes: typed(volumes),
                ..Target::default()
            },
        );
        assert!(found.contains(expected), "{restore}, {expected}: {found}");
    }
}

#[test]
fn a_class_that_would_provision_the_folder_of_the_source_is_refused() {
    let class = json!({
        "metadata": {"name": "nfs", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
        "parameters": {"server": "filer", "share": "/", "subDir": "${pvc.metadata.name}"},
    });
    let mut target = Target {
        storage_classes: vec![class],
        ..Target::default()
    };
    assert_eq!(binds("sync", &target), "is left to a provisioner");
    target.storage_classes[0]["parameters"]["subDir"] = json!("db");
    assert!(binds("sync", &target).contains("source's own storage"));
}

/// The marks that a restore writes before it creates its Velero Restore, or why it refuses.
fn outcome(mut env: RestoreEnv) -> String {
    let steps = env.at(0);
    if !matches!(steps.last(), Some(Step::CreateRestore(_))) {
        assert_eq!(steps, []);
        return env.status().message.clone().unwrap();
    }
    let marks = steps.iter().filter_map(|step| match step {
        Step::MarkClaim(claim) => Some(&claim.patch["metadata"]["annotations"]),
        _ => None,
    });
    let marks = marks.map(|it| format!("{} {} {}", it[OWNER], it[ROLE], it[VOLUME]));
    format!("restores [{}]", String::from_iter(marks).replace('"', ""))
}

#[test]
fn a_claim_is_written_only_with_its_mark_a_record_of_that_very_claim_or_a_consent() {
    let marked = |owner: &str, role: &str| json!({OWNER: owner, ROLE: role});
    let (own, marks) = ("testudo/shop", "restores [testudo/shop standby v1]");
    // Its annotations, the second at which the DataSync has seen it, and whether an operation has handed it over.
    #[rustfmt::skip]
    let cases = [
        (standby()["metadata"]["annotations"].take(), None, false, "restores []"),
        (json!({}), None, true, "was not created by Farshore"),
        (json!({}), Some(100), false, marks),
        (json!({}), Some(99), false, "farshore.io/overwrite=c1"),
        (json!({OVERWRITE: "c1"}), None, false, marks),
        (marked(own, "primary"), Some(100), false, "was last a primary"),
        (marked(own, "primary"), None, true, marks),
        (marked("testudo/blog", "primary"), Some(100), true, "belongs to testudo/blog"),
        (marked(own, "standby"), None, false, "neither provisioned nor prepared"),
    ];
    for (annotations, seen, may_demote, expected) in cases {
        let (mut env, mut backup) = (RestoreEnv::pending(), contents());
        // The PVC does not name its PV.
        backup.objects.get_mut("persistentvolumeclaims").unwrap()[0]["metadata"]["annotations"] =
            json!({"pv.kubernetes.io/bound-by-controller": "yes"});
        env.0.plan = Ok(Some(Plan::of(&env.0.restore.spec, backup)));
        let claim = &mut env.target().claims[0].metadata;
        claim.annotations = typed(&annotations);
        claim.creation_timestamp = typed("1970-01-01T00:01:40Z");
        let record = env.0.record.as_mut().unwrap();
        let seen = seen.map(|second| Timestamp::from_second(second).unwrap());
        record.copied = Vec::from_iter(seen.map(|at| ("shop".into(), "data-db-0".into(), at)));
        record.may_demote = may_demote;
        record.synced.insert("shop/data-db-0".into());
        let found = outcome(env);
        assert!(
            found.contains(expected),
            "{annotations}, {expected}: {found}"
        );
    }
}

#[test]
fn a_former_primary_is_demoted_only_after_an_operation_has_handed_it_over() {
    let at = |hour: u8| format!("2027-01-01T0{hour}:00:00Z");
    // The targets of the config and of the last sync, and when the standby was unlocked.
    for (target, last_target, unlocked, expected) in [
        ("west", None, Some(3), false),
        ("east", None, None, false),
        ("east", None, Some(3), true),
        ("west", Some("west"), None, false),
        ("west", Some("west"), Some(1), false),
        ("west", Some("west"), Some(2), false),
        ("west", Some("west"), Some(3), true),
        ("west", Some("east"), Some(3), true),
    ] {
        let spec =
            json!({"sourceCluster": "other", "targetCluster": target, "storageRepository": "s3"});
        let config = typed(json!({"metadata": {}, "spec": spec}));
        let last = last_target.map(|target| {
            farshore_testudo_api::sync::Run::new(typed("Manual"), "other", target, typed(at(2)))
        });
        let mut sync: farshore_testudo_api::DataSync =
            typed(json!({"metadata": {}, "spec": {"instance": "shop"}}));
        sync.status.get_or_insert_default().last_success = last;
        let spec = json!({"config": "c", "namespaces": ["shop"]});
        let status = json!({"standbyUnlockTime": unlocked.map(at)});
        let instance = typed(json!({"metadata": {}, "spec": spec, "status": status}));
        let record = Record::new(&sync, &instance, Some(&config), "west");
        assert_eq!(record.may_demote, expected, "{last_target:?} {unlocked:?}");
    }
}

#[test]
fn a_former_primary_that_no_sync_has_copied_stays_a_primary() {
    for (was_copied, expected) in [
        (false, "restores []"),
        (true, "restores [testudo/shop standby v1]"),
    ] {
        let mut env = RestoreEnv::pending();
        let mut other = standby();
        other["metadata"]["name"] = json!("other");
        other["metadata"]["creationTimestamp"] = json!(Timestamp::UNIX_EPOCH);
        other["metadata"]["annotations"][ROLE] = json!("primary");
        env.target().claims.push(typed(other));
        let record = env.0.record.as_mut().unwrap();
        record.may_demote = true;
        let copied = ("shop".into(), "other".into(), Timestamp::UNIX_EPOCH);
        record.copied.extend(was_copied.then_some(copied));
        record
            .synced
            .extend(was_copied.then(|| "shop/other".into()));
        assert_eq!(outcome(env), expected);
    }
}

/// The record on west, which a reprotect has unlocked at 3:00. `point` is the reason, cluster and hour of one with the PVC.
fn after_reprotect(state: &str, point: Option<(&str, &str, u8)>) -> Record {
    let at = |hour: u8| format!("2027-01-01T0{hour}:00:00Z");
    let mut sync: farshore_testudo_api::DataSync =
        typed(json!({"metadata": {}, "spec": {"instance": "shop"}}));
    let status = sync.status.get_or_insert_default();
    let last = farshore_testudo_api::sync::Run::new(typed("Manual"), "west", "east", typed(at(1)));
    status.last_success = Some(last);
    status.volumes = typed(json!([{"namespace": "shop", "pvc": "data-db-0", "state": state}]));
    let points = Vec::from_iter(point.map(|(reason, cluster, hour)| {
        json!({
            "name": "p", "time": at(hour), "reason": reason, "site": cluster, "sourceCluster": cluster,
            "storageRepository": "s3", "resourceBackup": "r", "resourceTime": at(hour),
        })
    }));
    let status = json!({
        "standbyUnlockTime": at(3), "recoveryPoints": points,
        "recoveryPointClaims": [{"points": ["p"], "copied": ["shop/data-db-0"]}],
    });
    let spec = json!({"config": "c", "namespaces": ["shop"]});
    let instance = typed(json!({"metadata": {}, "spec": spec, "status": status}));
    Record::new(&sync, &instance, None, "west")
}

#[test]
fn a_former_primary_that_the_syncs_skipped_is_demoted_only_if_the_undo_point_has_it() {
    for (state, point, is_demoted) in [
        ("Verified", None, true),
        ("NotMounted", None, false),
        ("Excluded", None, false),
        ("NotMounted", Some(("BeforeDiscard", "west", 2)), true),
        ("NotMounted", Some(("BeforeRestore", "west", 2)), true),
        ("NotMounted", Some(("BeforeDiscard", "west", 0)), false),
        ("NotMounted", Some(("BeforeDiscard", "east", 2)), false),
        ("NotMounted", Some(("Scheduled", "west", 2)), false),
    ] {
        // Whether the new primary's backup has data for it.
        for has_data in [false, true] {
            let (mut env, mut backup) = (RestoreEnv::pending(), contents());
            if !has_data {
                backup.objects.remove("pods");
                backup.volume_backups.clear();
                env.target().volume_backups.clear();
            }
            env.0.plan = Ok(Some(Plan::of(&env.0.restore.spec, backup)));
            env.0.record = Some(after_reprotect(state, point));
            let mut claim = standby();
            claim["metadata"]["annotations"][ROLE] = json!("primary");
            env.target().claims = typed([claim]);
            let expected = match (is_demoted, has_data) {
                (true, _) => "restores [testudo/shop standby v1]",
                (false, true) => "was last a primary",
                (false, false) => "restores []",
            };
            let found = outcome(env);
            assert!(found.contains(expected), "{state} {point:?}: {found}");
        }
    }
}

/// A PVC as the deletion of its instance leaves a standby.
fn former_standby(name: &str, uid: &str) -> Value {
    let mut claim = claim(name);
    claim["metadata"]["uid"] = json!(uid);
    claim["metadata"]["annotations"] = json!({
        "testudo.softcdata.com/former-owner": format!("shop/{uid}"), ROLE: "standby", VOLUME: "v1",
    });
    claim
}

#[test]
fn the_standby_of_a_deleted_instance_is_written_only_after_an_undo_point_or_by_a_restore_in_an_outage()
 {
    let marks = "restores [testudo/shop standby v1]";
    for (is_saved, restores_in_outage, expected) in [
        (false, false, "was the standby of a deleted instance"),
        (true, false, marks),
        (false, true, marks),
    ] {
        let mut env = RestoreEnv::pending();
        env.target().claims = typed([former_standby("data-db-0", "c1")]);
        let record = env.0.record.as_mut().unwrap();
        (record.may_demote, record.restores_in_outage) = (true, restores_in_outage);
        record
            .saved
            .extend(is_saved.then(|| "shop/data-db-0".into()));
        let found = outcome(env);
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn one_command_consents_to_all_claims_that_are_refused_for_the_same_cause() {
    let (mut env, mut backup) = (RestoreEnv::pending(), contents());
    for name in ["logs", "theirs"] {
        let mut copy = copy();
        copy["metadata"]["name"] = json!(name);
        copy["spec"]["pod"]["name"] = json!(name);
        env.target().volume_backups.push(copy.clone());
        backup.volume_backups.push(copy);
        let objects = &mut backup.objects;
        (objects.entry("pods").or_default()).push(pod(name, name, "Running"));
        (objects.entry("persistentvolumeclaims").or_default()).push(claim(name));
    }
    env.0.plan = Ok(Some(Plan::of(&env.0.restore.spec, backup)));
    env.target().claims = typed([
        former_standby("data-db-0", "c1"),
        former_standby("logs", "c2"),
        claim("theirs"),
    ]);
    let annotate = "kubectl --context west -n shop annotate --overwrite pvc";
    let command =
        format!("Run: {annotate} data-db-0 {OVERWRITE}=c1 && {annotate} logs {OVERWRITE}=c2");
    let found = outcome(env);
    assert!(found.ends_with(&command), "{found}");
}

#[test]
fn a_new_claim_is_bound_without_files_and_compared_before_its_data_is_restored() {
    for (path, expected) in [
        ("/dr", "restores [testudo/shop standby v1]"),
        ("/db", "storage that production uses"),
        ("/x", "overlaps PV other"),
    ] {
        let mut env = RestoreEnv::pending();
        let class = json!({"metadata": {"name": "nfs", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}});
        let target = env.target();
        (target.claims, target.volumes, target.storage_classes) = (vec![], vec![], vec![class]);
        let Some(Step::CreateRestore(mut binder)) = env.at(0).pop() else {
            panic!("{:?}", env.status())
        };
        assert_eq!(
            binder["spec"]["includedResources"],
            json!(["persistentvolumeclaims"])
        );

        binder["status"] = json!({"phase": "Completed"});
        let mut claim = standby();
        claim["metadata"]["annotations"] = json!({OWNER: "testudo/shop", ROLE: "standby"});
        (claim["spec"], claim["status"]) = (json!({}), json!({"phase": "Pending"}));
        (env.target().binder, env.target().claims) = (Some(binder), typed([&claim]));
        assert_eq!(env.at(0), []);

        (claim["spec"], claim["status"]) =
            (json!({"volumeName": "pvc-c1"}), json!({"phase": "Bound"}));
        env.target().claims = typed([claim]);
        env.target().volumes = typed([bound("pvc-c1", path), export("other", "/x/y")]);
        let found = outcome(env);
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

/// A first sync whose binder has got this folder on a server of another name than the source's.
fn bound_on_alias(path: &str) -> RestoreEnv {
    let mut env = RestoreEnv::pending();
    let (mut claim, mut volume) = (standby(), bound("pvc-c1", path));
    claim["metadata"]["annotations"] = json!({OWNER: "testudo/shop", ROLE: "standby"});
    claim["spec"]["volumeName"] = json!("pvc-c1");
    volume["spec"]["nfs"]["server"] = json!("192.0.2.1");
    env.target().claims = typed([claim]);
    env.target().volumes = typed([volume, export("other", "/x/y")]);
    env
}

#[test]
fn another_name_is_no_proof_of_another_server() {
    let (restores, separate) = (
        "restores [testudo/shop standby v1]",
        "testudo.softcdata.com/separate-storage",
    );
    let confirm = format!("kubectl --context west annotate --overwrite pv pvc-c1 {separate}=true");
    for (path, expected) in [
        ("/db", confirm.as_str()),
        ("/db/dr", "same folder as PV pv on east"),
        ("/export/db", "same folder as PV pv on east"),
        ("/x", "same folder as PV other on west"),
        ("/dr", restores),
        ("/db/pvc-c1", restores),
    ] {
        let found = outcome(bound_on_alias(path));
        assert!(found.contains(expected), "{path}: {found}");
    }

    let annotate = |metadata: &mut ObjectMeta, key: &str, value: &str| {
        let all = metadata.annotations.get_or_insert_default();
        all.insert(key.into(), value.into());
    };
    let [mut confirmed, mut overwritten, mut replicating] = ["/db"; 3].map(bound_on_alias);
    annotate(
        &mut confirmed.target().volumes[0].metadata,
        separate,
        "true",
    );
    assert_eq!(outcome(confirmed), restores);
    annotate(
        &mut overwritten.target().claims[0].metadata,
        OVERWRITE,
        "c1",
    );
    assert!(outcome(overwritten).contains(&confirm));
    annotate(&mut replicating.target().claims[0].metadata, VOLUME, "v1");
    assert_eq!(outcome(replicating), "restores []");
}

#[test]
fn a_refused_folder_is_not_erased_together_with_its_claim() {
    let mut env = bound_on_alias("/db");
    let target = env.target();
    target.claims[0].metadata.labels = typed(json!({velero::RESTORE_NAME: names::binder("rec")}));
    target.volumes[0].spec.persistent_volume_reclaim_policy = "Delete".into();
    assert_eq!(env.at(0), [Step::RetainVolume("pvc-c1".into())]);
}

/// A restore by hand to an empty cluster, of a backup that also has a PVC `logs` without files.
fn by_hand(annotations: &Value) -> RestoreEnv {
    let (mut env, mut backup) = (RestoreEnv::pending(), contents());
    let mut logs = claim("logs");
    logs["metadata"]["annotations"] = annotations.clone();
    logs["spec"]["volumeName"] = json!("disk");
    let claims = backup.objects.get_mut("persistentvolumeclaims").unwrap();
    claims.push(logs);
    (env.0.restore.spec.standby, env.0.record) = (None, None);
    env.0.plan = Ok(Some(Plan::of(&env.0.restore.spec, backup)));
    let class = json!({"metadata": {"name": "nfs", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}});
    let target = env.target();
    (target.claims, target.volumes, target.storage_classes) = (vec![], vec![], vec![class]);
    env
}

/// The name of the Velero Restore that is created, or why none is.
fn first_restore(mut env: RestoreEnv) -> String {
    match env.at(0).pop() {
        Some(Step::CreateRestore(restore)) => object::name(&restore).into(),
        _ => env.status().message.clone().unwrap(),
    }
}

#[test]
fn a_restore_by_hand_binds_first_or_is_refused() {
    let (plain, binder) = (json!({}), names::binder("rec"));
    assert_eq!(first_restore(by_hand(&plain)), binder);

    let mut env = by_hand(&plain);
    env.0.restore.spec.template.resource_modifier =
        from_value(json!({"kind": "ConfigMap", "name": "mine"})).unwrap();
    assert!(first_restore(env).contains("Move its rules"));

    let spoiled = "PVC logs without its snapshot";
    let mut env = by_hand(&plain);
    env.target().backup = Some(json!({"status": {"volumeSnapshotsCompleted": 1}}));
    assert!(first_restore(env).contains(spoiled));
    for key in [
        "velero.io/volume-snapshot-name",
        "velero.io/data-upload-name",
    ] {
        let mut env = by_hand(&json!({key: "s"}));
        assert!(first_restore(RestoreEnv(env.0.clone())).contains(spoiled));
        env.target().claims = typed([claim("logs")]);
        assert_eq!(first_restore(env), binder);
    }
}

#[test]
fn the_data_mover_gets_no_volume_that_exists() {
    let env = || {
        let mut env = by_hand(&json!({"velero.io/data-upload-name": "s"}));
        env.target().claims = typed([standby()]);
        env.target().volumes = typed([bound("pv", "/dr")]);
        env
    };
    assert_eq!(first_restore(env()), names::restore("rec"));

    let (mut with_volume, mut with_folder) = (env(), env());
    let mut available = export("idle", "/idle");
    available["spec"]["storageClassName"] = json!("nfs");
    with_volume.target().volumes.push(typed(available));
    assert!(first_restore(with_volume).contains("the available PV idle"));
    with_folder.target().storage_classes[0]["parameters"] =
        json!({"server": "alias", "share": "/", "subDir": "db"});
    assert!(first_restore(with_folder).contains("the folder of PV pv"));
}

#[test]
fn a_queued_restore_is_taken_back_when_its_claim_is_replaced() {
    let mut env = RestoreEnv::queued();
    let target = env.target();
    target.restore.as_mut().unwrap()["metadata"]["creationTimestamp"] =
        json!("2027-01-01T01:00:00Z");
    target.claims[0].metadata.creation_timestamp = typed("2027-01-01T01:00:01Z");
    assert_eq!(env.at(1), [Step::DeleteModifiers, Step::DeleteRestore]);
}

#[test]
fn the_claim_of_another_engines_vm_is_left_out_and_one_of_the_instances_pod_is_refused() {
    for (owner, expected) in [
        ("VirtualMachineInstance", "restores []"),
        ("ReplicaSet", "PVC shop/disk is protected by Site Recovery"),
    ] {
        let (mut env, mut backup) = (RestoreEnv::pending(), contents());
        let (mut disk, mut user) = (claim("disk"), pod("user", "disk", "Running"));
        disk["metadata"]["labels"] = json!({"siterecovery.trilio.io/protection-request": "db01"});
        user["metadata"]["labels"] = json!({"vm": "db01"});
        user["metadata"]["ownerReferences"] =
            json!([{"apiVersion": "v1", "kind": owner, "name": "db01", "uid": "1"}]);
        backup
            .objects
            .get_mut("persistentvolumeclaims")
            .unwrap()
            .push(disk.clone());
        backup.objects.get_mut("pods").unwrap().push(user.clone());
        env.0.plan = Ok(Some(Plan::of(&env.0.restore.spec, backup)));
        let found = outcome(RestoreEnv(env.0.clone()));
        assert!(found.contains(expected), "{expected}: {found}");
        if let Some(Step::CreateRestore(restore)) = env.at(0).pop() {
            let template = typed(&restore["spec"]);
            assert!(!takes(&template, kinds::POD, &user));
            assert!(!takes(&template, kinds::PERSISTENT_VOLUME_CLAIM, &disk));
            assert!(
                env.status().differences["ObjectsLeftOut"]
                    .contains("PVC shop/disk (Site Recovery)")
            );
        }
    }
}

#[test]
fn no_restore_starts_a_vm_and_no_drill_gets_what_deploys_the_original() {
    // Whether a sync restores it, and a drill.
    for (resource, owner, expected) in [
        ("virtualmachines.kubevirt.io", "", [false, false]),
        ("virtualmachineinstances.kubevirt.io", "", [false, false]),
        (
            "volumereplicationgroups.ramendr.openshift.io",
            "",
            [false, false],
        ),
        (
            "kustomizations.kustomize.toolkit.fluxcd.io",
            "",
            [true, false],
        ),
        ("drbdresources.siterecovery.trilio.io", "", [false, false]),
        ("applications.argoproj.io", "", [true, false]),
        ("secrets", "helm", [true, false]),
        ("configmaps", "helm", [true, false]),
        ("secrets", "team", [true, true]),
    ] {
        let object =
            json!({"metadata": {"namespace": "shop", "name": "it", "labels": {"owner": owner}}});
        for (mapping, expected) in [json!({}), json!({"shop": "copy"})]
            .into_iter()
            .zip(expected)
        {
            let (mut env, mut backup) = (RestoreEnv::pending(), Contents::default());
            backup.others.insert(resource.into(), vec![object.clone()]);
            let spec = &mut env.0.restore.spec;
            spec.standby = Some(Part::Resources);
            spec.template.namespace_mapping = typed(mapping);
            env.0.plan = Ok(Some(Plan::of(spec, backup)));
            let Some(Step::CreateRestore(restore)) = env.at(0).pop() else {
                panic!("{:?}", env.status())
            };
            let template = typed(restore["spec"].clone());
            assert_eq!(
                takes_resource(&template, resource, &object),
                expected,
                "{resource}"
            );
            let named = env.status().differences.get("ObjectsLeftOut");
            assert_eq!(named.is_some_and(|it| it.contains("shop/it")), !expected);
        }
    }
}

#[test]
fn a_restore_stalls_ten_minutes_after_its_most_bytes_also_with_the_data_mover() {
    for uses_mover in [false, true] {
        let mut env = RestoreEnv::copying();
        env.target().volume_restores[0]["status"]["progress"]["bytesDone"] = json!(0);
        env.target().downloads = Vec::from_iter(uses_mover.then(copy));
        let ended = (0..99).find(|step| {
            let target = env.target();
            let copy = target
                .downloads
                .first_mut()
                .unwrap_or(&mut target.volume_restores[0]);
            // The copy starts again after 20 bytes.
            copy["status"]["progress"]["bytesDone"] = json!(step % 21);
            env.at(step * 300);
            !env.reason().is_empty()
        });
        assert_eq!(ended, Some(22));
    }
}

#[test]
fn only_an_own_pvc_without_a_volume_is_replaced_after_its_class_was_mapped() {
    let is_deleted = |change: fn(&mut Value), volumes: &[Value]| {
        let mut env = RestoreEnv::pending();
        let class = crate::modifiers::system::patch("add", "/spec/storageClassName", "premium");
        let rule = crate::modifiers::system::rule("persistentvolumeclaims", vec![class]);
        env.0.restore.spec.resource_modifier_rules = vec![rule];
        let mut live = standby();
        live["metadata"]["annotations"] = json!({OWNER: "testudo/shop", ROLE: "standby"});
        live["spec"] = json!({"storageClassName": "standard"});
        live["status"] = json!({"phase": "Pending"});
        change(&mut live);
        env.target().claims = typed([live]);
        env.target().volumes = typed(volumes);
        matches!(&env.at(0)[..], [Step::DeleteOutdated { uid, .. }] if uid == "c1")
    };
    assert!(is_deleted(|_| {}, &[]));
    assert!(!is_deleted(|_| {}, &[reserved("pv", "/dr", "shop")]));
    let kept: [fn(&mut Value); 5] = [
        |live| live["spec"]["storageClassName"] = json!("premium"),
        |live| live["spec"]["volumeName"] = json!("pv"),
        |live| live["metadata"]["annotations"] = json!({}),
        |live| live["metadata"]["annotations"][OWNER] = json!("testudo/other"),
        |live| live["metadata"]["annotations"][ROLE] = json!("primary"),
    ];
    for change in kept {
        assert!(!is_deleted(change, &[]));
    }
}
