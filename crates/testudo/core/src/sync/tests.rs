use farshore_testudo_api::sync::{RunResult, SyncState};
use serde_json::{Value, from_value, json};

use super::*;
use crate::typed;

struct SyncEnv(Observed);

fn volumes(states: &[&str]) -> Value {
    let volume = |(n, state)| json!({"namespace": "shop", "pvc": format!("v{n}"), "state": state});
    states.iter().enumerate().map(volume).collect()
}

fn succeeded(states: &[&str]) -> Value {
    json!({"status": "Succeeded", "volumes": volumes(states)})
}

fn torn() -> Value {
    json!({"status": "PartiallyFailed", "volumesWritten": true, "volumes": volumes(&["Verified", "Failed"])})
}

impl SyncEnv {
    fn new() -> Self {
        Self(Observed {
            sync: DataSync::new("shop", from_value(json!({"instance": "shop"})).unwrap()).into(),
            now: Timestamp::UNIX_EPOCH,
            settings: Settings::default(),
            instance: Some(DisasterInstance::new("shop", from_value(json!({"config": "c", "namespaces": ["shop"]})).unwrap())),
            config: from_value(json!({"sourceCluster": "east", "targetCluster": "west", "storageRepository": "s3"})).unwrap(),
progress: None,
backup: None,
            restore: None,
            sites: Sites::default(),
            last_sync: None,
            points: Default::default(),
            from_snapshots: false,
            source: None,
            second_restore: None,
            restores_again: false,
            copies_unmounted: false,
            runs_restore_hooks: false,
            live: None,
            failover: Default::default(),
            inventory: Some(Ok(Inventory { claims: typed([json!({})]), ..Inventory::default() })),
        })
    }

    fn status(&self) -> &SyncStatus {
        &self.0.sync.status
    }

    fn instance(&mut self, status: Value) {
        self.0.instance.as_mut().unwrap().status = from_value(status).unwrap();
    }

    fn look(&mut self) -> Option<Step> {
        let decision = decide(&self.0);
        self.0.sync.status = decision.status;
        decision.step
    }

    fn due(&mut self, second: i64) -> Option<Cause> {
        self.0.now = Timestamp::from_second(second).unwrap();
        self.0.due()
    }

    /// Plays the AppBackup and the AppRestore of a run, which ends with this status. Returns what was restored.
    fn run(&mut self, end: Value) -> AppRestoreSpec {
        for _ in 0..3 {
            match self.look() {
                Some(Step::RequestBackup(spec)) => {
                    let record = json!({"name": self.status().last_backup_name, "cluster": spec.cluster, "phase": "Completed", "managedStatus": "Completed"});
                    let status = from_value(json!({"history": [record]})).unwrap();
                    self.0.backup = Some(AppBackup {
                        status,
                        ..AppBackup::new("ds-shop", *spec)
                    });
                }
                Some(Step::CreateRestore(name, spec)) => {
                    self.0.restore = Some(AppRestore {
                        status: from_value(end).unwrap(),
                        ..AppRestore::new(&name, *spec)
                    });
                    self.look();
                    return self.0.restore.take().unwrap().spec;
                }
                _ => {}
            }
        }
        panic!("nothing was restored: {:?}", self.status())
    }

    fn ask(&mut self) -> String {
        self.0.now += Duration::from_millis(1);
        self.0
            .sync
            .trigger
            .manual
            .insert(self.0.now.to_string())
            .clone()
    }

    fn again(&mut self, end: Value) -> AppRestoreSpec {
        self.ask();
        self.run(end)
    }
}

#[test]
fn direction_follows_the_runtime_roles_and_falls_back_to_the_config() {
    let mut env = SyncEnv::new();
    assert_eq!(env.run(succeeded(&[])).cluster, "west");
    env.instance(json!({"primaryCluster": "west", "secondaryCluster": "east"}));
    assert_eq!(env.again(succeeded(&[])).cluster, "east");
    assert_eq!(env.0.backup.unwrap().spec.cluster, "west");
}

#[test]
fn a_tick_during_a_run_is_skipped_and_those_of_an_outage_are_caught_up_once() {
    let mut env = SyncEnv::new();
    env.0.sync.trigger.schedule = Some("* * * * *".into());
    assert_eq!(env.due(0), Some(Cause::Initial));
    env.look();
    assert_eq!(env.due(70), None);
    env.run(succeeded(&[]));
    assert_eq!((env.due(119), env.status().overruns), (None, 1));
    assert_eq!(env.due(3630), Some(Cause::Schedule));
    env.run(succeeded(&[]));
    assert_eq!(
        (env.due(3659), env.due(3660)),
        (None, Some(Cause::Schedule))
    );
}

#[test]
fn pause_stops_the_schedule_but_neither_a_running_nor_a_manual_sync() {
    let mut env = SyncEnv::new();
    env.0.sync.trigger.schedule = Some("* * * * *".into());
    env.look();
    env.0.sync.paused = true;
    env.run(succeeded(&[]));
    assert_eq!(env.due(600), None);
    env.ask();
    assert_eq!(env.due(600), Some(Cause::Manual));
}

#[test]
fn a_manual_trigger_is_never_answered_by_a_run_that_began_before_it() {
    let mut env = SyncEnv::new();
    env.look();
    let stamp = env.ask();
    let older = env.run(succeeded(&[]));
    assert_eq!(env.status().answer_to(&stamp), None);
    assert_ne!(
        env.run(succeeded(&[])).backup_source,
        older.backup_source,
        "also within one second"
    );
    assert!(env.status().answer_to(&stamp).unwrap().succeeded());
    assert_eq!(env.due(9999), None);
}

#[test]
fn a_trigger_takes_the_consoles_time() {
    let (mut env, stamp) = (SyncEnv::new(), "2026-01-01 00:00:00 UTC");
    env.run(succeeded(&[]));
    env.0.sync.trigger.manual = Some("now".into());
    env.look();
    env.0.sync.trigger.manual = Some(stamp.into());
    assert_eq!(env.0.sync.manual(), Some(stamp));
}

#[test]
fn a_trigger_that_cannot_be_read_is_reported() {
    let mut env = SyncEnv::new();
    env.run(succeeded(&[]));
    env.0.sync.trigger.manual = Some("now".into());
    env.look();
    assert!(
        env.status().run.is_none()
            && conditions::is_true(&env.status().conditions, "InvalidTrigger")
    );
}

#[test]
fn a_failed_first_sync_is_retried_with_back_off_and_still_clears_volume_name() {
    let mut env = SyncEnv::new();
    for retry in [30, 90, 210] {
        env.run(json!({"status": "Failed"}));
        assert_eq!(
            (env.due(retry - 1), env.due(retry)),
            (None, Some(Cause::Retry))
        );
    }
    assert_eq!(
        (&env.status().last_sync_time, &env.status().torn),
        (&None, &None)
    );
    let clears = |spec: AppRestoreSpec| json!(spec).to_string().contains("/spec/volumeName");
    assert!(clears(env.run(succeeded(&[]))));
    assert!(!clears(env.again(succeeded(&[]))));
}

#[test]
fn without_a_pvc_a_run_is_skipped() {
    let mut env = SyncEnv::new();
    env.0.inventory = Some(Ok(Inventory::default()));
    assert_eq!(env.look(), None);
    assert_eq!(
        (env.status().state, env.status().history[0].status),
        (Some(SyncState::Ready), Some(RunResult::Skipped))
    );
    assert!(conditions::is_true(
        &env.status().conditions,
        "NoDataVolumes"
    ));
}

#[test]
fn a_locked_standby_ends_a_run_and_is_only_repaired() {
    let mut env = SyncEnv::new();
    let broken = env.run(torn());
    env.ask();
    env.look();
    env.instance(json!({"standbyLock": "Failover"}));
    assert_eq!(env.look(), None);
    assert_eq!(env.status().reason.as_deref(), Some("Superseded"));
    env.ask();
    assert_eq!(env.due(999), None);
    env.0.sync.trigger.repair = Some("1".into());
    assert_eq!(
        env.run(succeeded(&["Verified", "Verified"])).backup_source,
        broken.backup_source
    );
    assert_eq!(env.status().torn, None);
    assert_eq!(
        env.status()
            .last_success
            .as_ref()
            .unwrap()
            .backup_time
            .0
            .as_second(),
        0
    );
}

#[test]
fn a_repair_never_goes_to_the_primary() {
    let mut env = SyncEnv::new();
    env.run(torn());
    env.instance(json!({"primaryCluster": "west", "secondaryCluster": "east"}));
    env.0.sync.trigger.repair = Some("1".into());
    env.look();
    assert_eq!(env.status().run, None);
}

#[test]
fn a_torn_volume_stays_torn_while_no_backup_has_it() {
    let mut env = SyncEnv::new();
    env.run(torn());
    env.again(json!({"status": "Failed", "volumesWritten": true, "volumes": volumes(&["Failed", "NotMounted"])}));
    for _ in 0..2 {
        env.again(succeeded(&["Verified", "NotMounted"]));
        assert_eq!(
            (env.status().state, env.status().torn.is_some()),
            (Some(SyncState::Failed), true)
        );
    }
}

#[test]
fn a_volume_without_data_fails_the_run_unless_it_is_known_to_be_unused() {
    let mut env = SyncEnv::new();
    for (states, ready) in [
        (["NotMounted", "NotMounted"], false),
        (["Verified", "NotMounted"], true),
        (["Verified", "PodNotRunning"], false),
        (["Verified", "Unsupported"], false),
        (["Verified", "Excluded"], true),
        (["Verified", "Verified"], true),
        (["Verified", "NotMounted"], false),
        (["Verified", "NotMounted"], true),
    ] {
        env.again(succeeded(&states));
        assert_eq!(
            env.status().state == Some(SyncState::Ready),
            ready,
            "{states:?}"
        );
    }
    assert!(
        conditions::get(&env.status().conditions, "VolumesSkipped")
            .unwrap()
            .message
            .contains("shop/v1")
    );
}

#[test]
fn retention_spares_the_first_of_the_hour_the_restore_point_and_what_a_drill_reads() {
    let mut env = SyncEnv::new();
    env.0.sync.keep_backups = Some(1);
    let failed = json!({"status": "Failed"});
    let runs = [
        succeeded(&[]),
        succeeded(&[]),
        succeeded(&[]),
        torn(),
        failed.clone(),
        failed,
    ]
    .map(|end| env.again(end));
    let backup = |spec: &AppRestoreSpec| {
        (
            "east".to_owned(),
            json!({"metadata": {"name": spec.backup_source}, "status": {"phase": "Completed"}}),
        )
    };
    let backups = runs.each_ref().map(backup);
    let surplus = retention::surplus(
        &env.0.sync,
        &env.0.points,
        &[],
        &backups,
        &[AppRestore::new("drill", runs[1].clone())],
    );
    assert_eq!(surplus.backups, [("east", &*runs[4].backup_source)]);
}

#[test]
fn a_drill_updates_and_clears_volume_name() {
    let mut env = SyncEnv::new();
    env.run(succeeded(&[]));
    for (to, namespaces) in [
        ("shop", json!(["shop"])),
        ("drill", json!(["shop", "drill"])),
    ] {
        let mapping = BTreeMap::from([("shop".into(), to.into())]);
        let spec = templates::restore(&templates::Request {
            part: Part::Data,
            instance: env.0.instance.as_ref().unwrap(),
            config: env.0.config.as_ref().unwrap(),
            sites: &env.0.sites,
            point: &env.status().history[0],
            trafficless: None,
            first: false,
            drill: Some(templates::Drill {
                cluster: "west",
                mapping: &mapping,
                policy: None,
                hooks: None,
            }),
        });
        let spec = json!(spec.unwrap());
        assert_eq!(spec["template"]["existingResourcePolicy"], "update");
        assert_eq!(
            spec["resourceModifierRules"][1]["conditions"]["namespaces"],
            namespaces
        );
    }
}

#[test]
fn a_source_that_lost_all_its_pvcs_does_not_replace_the_restore_point() {
    let mut env = SyncEnv::new();
    let good = env.run(succeeded(&["Verified"]));
    env.0.inventory = Some(Ok(Inventory::default()));
    env.ask();
    env.look();
    assert_eq!(env.status().state, Some(SyncState::Failed));
    assert_eq!(
        env.status().last_success.as_ref().unwrap().backup_name,
        Some(good.backup_source)
    );
}

#[test]
fn a_pvc_that_was_created_anew_erases_the_standby_only_on_request() {
    let mut env = SyncEnv::new();
    env.run(succeeded(&["Verified"]));
    let mut claim = json!({"metadata": {"namespace": "shop", "name": "v0", "creationTimestamp": "1970-01-01T00:01:00Z"}});
    let inventory = |claim: &Value| {
        Some(Ok(Inventory {
            claims: typed([claim.clone()]),
            ..Inventory::default()
        }))
    };
    env.0.inventory = inventory(&claim);
    for second in [100, 200] {
        env.due(second);
        env.ask();
        env.look();
        assert!(
            env.status()
                .message
                .as_ref()
                .unwrap()
                .contains("PVC shop/v0 was recreated")
        );
    }
    claim["metadata"]["annotations"]["testudo.softcdata.com/accept-recreated"] = "true".into();
    env.0.inventory = inventory(&claim);
    env.again(succeeded(&["Verified"]));
    assert_eq!(env.status().state, Some(SyncState::Ready));
}

#[test]
fn each_volume_is_dated_by_the_last_backup_that_had_it() {
    let mut env = SyncEnv::new();
    env.run(succeeded(&["Verified", "Verified"]));
    env.due(100);
    env.again(succeeded(&["Verified", "PodNotRunning"]));
    let dates = [0, 1].map(|n| {
        env.status().volumes[n]
            .backup_time
            .as_ref()
            .unwrap()
            .0
            .as_second()
    });
    assert_eq!(dates, [100, 0]);
}

#[test]
fn a_pvc_that_is_replaced_lost_or_not_selected_fails_the_run_by_name() {
    let labels = json!({"app": "shop"});
    let pod = json!({"spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "v0"}}]}});
    let web =
        json!({"metadata": {"namespace": "shop", "labels": labels}, "spec": {"template": pod}});
    for (name, own, said) in [
        ("v0", &labels, "shop/v0 was recreated"),
        ("v1", &labels, "v0, which the source no longer has"),
        ("v0", &Value::Null, "v0, but the instance's labelSelector"),
    ] {
        let mut env = SyncEnv::new();
        env.run(succeeded(&["Verified"]));
        env.due(100);
        env.again(succeeded(&["PodNotRunning"]));
        env.0.instance.as_mut().unwrap().spec.label_selector =
            from_value(json!({"matchLabels": labels})).unwrap();
        let claim = json!({"metadata": {"namespace": "shop", "name": name, "labels": own, "creationTimestamp": "1970-01-01T00:01:00Z"}});
        env.0.inventory = Some(Ok(Inventory {
            claims: typed([claim]),
            workloads: vec![web.clone()],
            ..Inventory::default()
        }));
        env.ask();
        env.look();
        assert!(
            env.status().message.as_ref().unwrap().contains(said),
            "{said}"
        );
    }
}

#[test]
fn a_pvc_that_was_gone_for_some_runs_and_comes_back_erases_nothing() {
    let mut env = SyncEnv::new();
    env.run(succeeded(&["Verified", "Verified"]));
    for second in [100, 200] {
        env.due(second);
        env.again(succeeded(&["Verified"]));
        assert_eq!(env.status().state, Some(SyncState::Ready));
    }
    let claim = json!({"metadata": {"namespace": "shop", "name": "v1", "creationTimestamp": "1970-01-01T00:03:00Z"}});
    env.0.inventory = Some(Ok(Inventory {
        claims: typed([claim]),
        ..Inventory::default()
    }));
    env.ask();
    env.look();
    let said = env.status().message.as_ref().unwrap();
    assert!(said.contains("shop/v1 was recreated"), "{said}");
}

#[test]
fn only_a_rule_that_the_standby_lacks_gives_a_drill_hosts_of_its_own() {
    let mut env = SyncEnv::new();
    env.run(succeeded(&["Verified"]));
    for (apply_to, renames) in [(json!([]), false), (json!(["drill"]), true)] {
        let patch =
            json!({"operation": "replace", "path": "/spec/rules/0/host", "value": "other.example"});
        let rule = json!({"id": "host", "mode": "veleroNative", "applyTo": apply_to,
            "conditions": {"groupResource": "ingresses.networking.k8s.io"}, "veleroRule": {"patches": [patch]}});
        let mut instance = env.0.instance.clone().unwrap();
        instance.spec.restore_policy =
            from_value(json!({"useUnifiedDirectionResolver": true, "modifierRules": [rule]}))
                .unwrap();
        let request = templates::Request {
            part: Part::Resources,
            instance: &instance,
            config: env.0.config.as_ref().unwrap(),
            sites: &env.0.sites,
            point: env.status().last_success.as_ref().unwrap(),
            trafficless: None,
            first: false,
            drill: Some(templates::Drill {
                cluster: "west",
                mapping: &Default::default(),
                policy: None,
                hooks: None,
            }),
        };
        templates::restore(&request).unwrap();
        assert_eq!(templates::renames_hosts(&request), renames);
    }
}

#[test]
fn a_repository_that_velero_cannot_maintain_is_named_and_the_run_goes_on() {
    // `-s3-east-kopia` has 14 characters.
    for (length, version, named) in [
        (50, "v1.17.1", true),
        (49, "v1.17.1", false),
        (50, "v1.18.0", false),
    ] {
        let mut env = SyncEnv::new();
        env.0.inventory = Some(Ok(Inventory {
            claims: typed([json!({"metadata": {"namespace": "n".repeat(length)}})]),
            velero_version: Some(version.into()),
            ..Inventory::default()
        }));
        env.look();
        let status = env.status();
        let said = conditions::is_true(&status.conditions, condition::REPOSITORY_NAME_TOO_LONG);
        assert_eq!((said, status.state), (named, Some(SyncState::InProgress)));
    }
}

#[test]
fn a_valid_schedule_starts_despite_a_stored_refusal() {
    let mut env = SyncEnv::new();
    env.0.sync.metadata.generation = Some(1);
    // Leaves the condition InvalidTrigger for this generation.
    env.0.sync.trigger.schedule = Some("never".into());
    env.run(succeeded(&[]));
    env.0.sync.trigger.schedule = Some("@every 1m".into());
    assert_eq!(env.due(600), Some(Cause::Schedule));
}

#[test]
fn an_invalid_manual_trigger_turns_no_schedule_off() {
    for schedule in ["@every 1m", "* * * * *"] {
        let mut env = SyncEnv::new();
        env.0.sync.trigger.schedule = Some(schedule.into());
        env.0.sync.trigger.manual = Some("now".into());
        env.run(succeeded(&[]));
        assert!(conditions::is_true(
            &env.status().conditions,
            "InvalidTrigger"
        ));
        assert_eq!(env.due(600), Some(Cause::Schedule), "{schedule}");
    }
}

#[test]
fn snapshots_have_time_by_their_size_unless_they_fail_or_the_timeout_was_chosen() {
    let failing = json!({"error": {"message": "the pool is full"}});
    for (size, status, limit, ends) in [
        ("1Gi", json!({}), 10, 10),
        ("100Gi", json!({}), 10, 78),
        ("100Gi", json!({}), 20, 20),
        ("100Gi", failing, 10, 10),
    ] {
        let mut env = SyncEnv::new();
        env.0.from_snapshots = true;
        env.0.settings.backup_unknown_max_wait = Duration::from_mins(limit);
        let mut source = snapshots::Source {
            claims: typed([json!({
                "metadata": {"namespace": "shop", "name": "data"},
                "spec": {"storageClassName": "lvm", "volumeName": "pv"},
                "status": {"phase": "Bound", "capacity": {"storage": size}},
            })]),
            volumes: vec![json!({"metadata": {"name": "pv"}, "spec": {"csi": {"driver": "lvm"}}})],
            storage_classes: vec![json!({"metadata": {"name": "lvm"}})],
            snapshot_classes: vec![
                json!({"metadata": {"name": "lvm"}, "driver": "lvm", "deletionPolicy": "Delete"}),
            ],
            ..Default::default()
        };
        let ended = (0..99).find(|minute| {
            env.0.now = Timestamp::from_second(minute * 60).unwrap();
            env.0.source = Some(Ok(source.clone()));
            let decision = decide(&env.0);
            for (_, mut snapshot) in decision.create {
                snapshot["status"] = status.clone();
                source.snapshots.push(typed(snapshot));
            }
            env.0.sync.status = decision.status;
            env.status().run.is_none()
        });
        assert_eq!(ended, Some(ends), "{:?}", env.status().message);
    }
}

#[test]
fn snapshots_are_not_preferred_after_they_have_failed_a_run() {
    let mut env = SyncEnv::new();
    (env.0.copies_unmounted, env.0.from_snapshots) = (true, true);
    assert!(env.0.prefers_snapshots());
    assert!(decide(&env.0).status.from_snapshots);
    env.look();
    let refused = farshore_common::Cause::new(farshore_common::CauseKind::Forbidden, "a quota");
    env.0.source = Some(Err(refused));
    env.look();
    assert_eq!(env.status().reason.as_deref(), Some("SnapshotFailed"));
    assert!(!env.0.prefers_snapshots());
}

#[test]
fn snapshots_are_not_preferred_after_three_failed_backups_or_first_tried_in_a_final_sync() {
    let mut env = SyncEnv::new();
    env.0.copies_unmounted = true;
    env.run(succeeded(&["Verified"]));
    env.0.sync.paused = true;
    assert!(!env.0.prefers_snapshots());
    env.0.sync.paused = false;
    for _ in 0..3 {
        assert!(env.0.prefers_snapshots());
        env.again(succeeded(&["PodNotRunning"]));
    }
    assert!(!env.0.prefers_snapshots());
}

#[test]
fn a_backup_is_the_first_again_in_another_repository() {
    let mut env = SyncEnv::new();
    assert!(env.0.has_no_backup());
    env.run(succeeded(&["Verified"]));
    assert!(!env.0.has_no_backup());
    env.0.config = typed(
        json!({"sourceCluster": "east", "targetCluster": "west", "storageRepository": "other"}),
    );
    assert!(env.0.has_no_backup());
}

#[test]
fn an_excluded_pvc_that_cannot_be_skipped_refuses_only_a_first_backup() {
    for is_first in [true, false] {
        let mut env = SyncEnv::new();
        if !is_first {
            env.run(succeeded(&["Verified"]));
            env.ask();
        }
        let claim = json!({"metadata": {"namespace": "shop", "name": "exports", "labels": {source_pod::EXCLUDED: "true"}}});
        env.0.live = Some(Ok(live::Source {
            claims: typed([claim]),
            velero_version: Some("v1.18.1".into()),
            ..live::Source::default()
        }));
        add_pod(&mut env, &pod_of_job("a", json!({"phase": "Pending"})));
        env.look();
        assert_eq!(env.look().is_none(), is_first, "{:?}", env.status());
    }
}

/// A run that has mounted the idle PVC `exports` on node `a`, and whose backup is in this state.
fn with_idle_claim(state: &str) -> SyncEnv {
    let mut env = SyncEnv::new();
    let claim = json!({
        "metadata": {"namespace": "shop", "name": "exports"},
        "spec": {"volumeName": "pv", "accessModes": ["ReadWriteOnce"]}, "status": {"phase": "Bound"},
    });
    let source = live::Source {
        claims: typed([claim]),
        volumes: vec![json!({"metadata": {"name": "pv"}})],
        ..live::Source::default()
    };
    (env.0.copies_unmounted, env.0.live) = (true, Some(Ok(source)));
    env.look();
    let (_, mut pod) = decide(&env.0).create.remove(0);
    assert_eq!(env.look(), None);
    (pod["spec"]["nodeName"], pod["status"]) = (json!("a"), json!({"phase": "Running"}));
    add_pod(&mut env, &pod);
    let Some(Step::RequestBackup(spec)) = env.look() else {
        panic!("{:?}", env.status())
    };
    let record = json!({"name": env.status().last_backup_name, "cluster": "east", "phase": state, "managedStatus": state});
    env.0.backup = Some(AppBackup {
        status: typed(json!({"history": [record]})),
        ..AppBackup::new("ds-shop", *spec)
    });
    env
}

fn add_pod(env: &mut SyncEnv, pod: &Value) {
    let source = env.0.live.as_mut().unwrap().as_mut().unwrap();
    let pod = serde_json::from_str(&pod.to_string()).unwrap();
    source.pods.push(pod);
}

fn pod_of_job(node: &str, status: Value) -> Value {
    let volumes = json!([{"name": "out", "persistentVolumeClaim": {"claimName": "exports"}}]);
    let owners = json!([{"apiVersion": "batch/v1", "kind": "Job", "name": "export", "uid": "1"}]);
    json!({
        "metadata": {"namespace": "shop", "name": "export-1", "ownerReferences": owners},
        "spec": {"nodeName": node, "volumes": volumes}, "status": status,
    })
}

#[test]
fn a_job_that_cannot_attach_its_pvc_gets_it_back_and_the_run_backs_up_again() {
    for (node, is_blocked) in [("a", false), ("b", true)] {
        let mut env = with_idle_claim("InProgress");
        let first = env.status().last_backup_name.clone();
        add_pod(&mut env, &pod_of_job(node, json!({"phase": "Pending"})));
        env.look();
        assert_eq!(env.status().last_backup_name != first, is_blocked);
        assert_eq!(decide(&env.0).delete.len(), usize::from(is_blocked));
        assert_eq!(env.status().history, []);
    }
}

#[test]
fn a_backup_fails_its_run_unless_a_job_has_ended_under_it() {
    for (ended, failures) in [("1969-12-31T00:00:00Z", 1), ("1970-01-01T00:00:05Z", 0)] {
        let mut env = with_idle_claim("Failed");
        let container = json!({"state": {"terminated": {"finishedAt": ended}}});
        let status = json!({"phase": "Succeeded", "containerStatuses": [container]});
        add_pod(&mut env, &pod_of_job("a", status));
        env.look();
        assert_eq!(env.status().consecutive_failures, failures);
    }
}

/// Gives the source the PVC `v1`, which no pod mounts.
fn leave_idle(env: &mut SyncEnv) {
    let claim = json!({"metadata": {"namespace": "shop", "name": "v1"}, "spec": {"volumeName": "pv"}, "status": {"phase": "Bound"}});
    let volume =
        json!({"metadata": {"name": "pv"}, "spec": {"persistentVolumeReclaimPolicy": "Delete"}});
    env.0.live = Some(Ok(live::Source {
        claims: typed([claim]),
        volumes: vec![volume],
        ..live::Source::default()
    }));
}

#[test]
fn a_reprotect_does_not_overwrite_a_pvc_that_the_failover_left_behind() {
    let turn = |env: &mut SyncEnv, primary: &str, secondary: &str| {
        env.instance(json!({"primaryCluster": primary, "secondaryCluster": secondary}));
    };
    let mut env = SyncEnv::new();
    env.run(succeeded(&["Verified", "NotMounted"]));
    env.0.copies_unmounted = true;
    leave_idle(&mut env);
    turn(&mut env, "west", "east");
    for _ in 0..2 {
        env.ask();
        env.look();
        assert_eq!(decide(&env.0).create.len(), 0);
        env.run(succeeded(&["Verified", "NotMounted"]));
        let said = json!(env.status().conditions).to_string();
        assert!(
            said.contains("PVC shop/v1. Save it from cluster east"),
            "{said}"
        );
    }
    // One that is absent or not bound is still empty when it appears.
    for states in [
        &["Verified"][..],
        &["Verified", "Excluded"],
        &["Verified", "NotMounted"],
    ] {
        env.again(succeeded(states));
        assert_eq!(env.0.sync.status.claims_left_behind, ["shop/v1"]);
    }
    // After a failback, the source has the data again.
    turn(&mut env, "east", "west");
    env.ask();
    env.look();
    assert_eq!(decide(&env.0).create.len(), 1);
}

#[test]
fn a_missed_pvc_of_a_job_fails_a_final_sync_and_one_that_mounts_nothing() {
    for (copies_unmounted, is_final, failures) in
        [(true, false, 0), (true, true, 1), (false, false, 1)]
    {
        let mut env = SyncEnv::new();
        env.run(succeeded(&["Verified", "Verified"]));
        (env.0.copies_unmounted, env.0.sync.paused) = (copies_unmounted, is_final);
        env.ask();
        env.look();
        env.0.sync.status.idle_claims = vec!["shop/v1".into()];
        env.run(succeeded(&["Verified", "NotMounted"]));
        assert_eq!(env.status().consecutive_failures, failures);
    }
}

#[test]
fn a_pod_that_would_fail_a_backup_with_the_volume_policy_is_left_out_or_named() {
    let mut env = SyncEnv::new();
    leave_idle(&mut env);
    let volumes = json!([{"name": "shm", "emptyDir": {"medium": "Memory"}}]);
    add_pod(
        &mut env,
        &json!({"metadata": {"namespace": "shop", "name": "web", "labels": {"app": "shop"}}, "spec": {"volumes": volumes}}),
    );
    env.look();
    assert!(decide(&env.0).volume_policy.is_some());
    let mut pod = pod_of_job("a", json!({"phase": "Succeeded"}));
    pod["metadata"]["labels"] = json!({"app": "shop", "job": "export"});
    add_pod(&mut env, &pod);
    let Some(Step::RequestBackup(spec)) = decide(&env.0).step else {
        panic!("{:?}", env.status())
    };
    assert!(spec.template.resource_policy.is_some());
    assert_eq!(
        json!(spec.template.label_selector),
        json!({"matchExpressions": [{"key": "job", "operator": "NotIn", "values": ["export"]}]})
    );

    pod["metadata"]["labels"] = json!({"app": "shop"});
    add_pod(&mut env, &pod);
    let decision = decide(&env.0);
    let said = format!("{:?}", decision.notes);
    assert!(said.contains("while pod shop/export-1 has a PVC"), "{said}");
    assert_eq!(decision.step, None);
}

#[test]
fn a_backup_skips_scratch_and_excluded_pvcs_as_far_as_its_velero_can() {
    let cache = json!({"name": "cache", "persistentVolumeClaim": {"claimName": "cache"}});
    let scratch = json!({"name": "tmp", "emptyDir": {}});
    for (volume, version, by_label) in [
        (&cache, "v1.16.0", Some(true)),
        (&cache, "v1.15.2", None),
        (&scratch, "v1.15.2", Some(false)),
        (&json!({"name": "etc", "configMap": {}}), "v1.16.0", None),
    ] {
        let mut env = SyncEnv::new();
        let labels = json!({source_pod::EXCLUDED: "true"});
        let claim = json!({"metadata": {"namespace": "shop", "name": "cache", "labels": labels}, "status": {"phase": "Bound"}});
        env.0.live = Some(Ok(live::Source {
            claims: typed([claim]),
            velero_version: Some(version.into()),
            ..live::Source::default()
        }));
        let pod = json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": {"volumes": [volume]}});
        add_pod(&mut env, &pod);
        env.look();
        let policy = decide(&env.0).volume_policy;
        let found = policy.map(|it| it.to_string().contains("pvcLabels"));
        assert_eq!(found, by_label, "{volume} with {version}");
    }
}

#[test]
fn a_backup_of_resources_excludes_what_release_0_2_0_did() {
    let instance = SyncEnv::new().0.instance.unwrap();
    let excluded = templates::backup(Part::Resources, &instance, "s3", &[]).excluded_resources;
    assert_eq!(
        excluded[crate::app_restore::DATA.len()..].join(" "),
        "controllerrevisions.apps events events.events.k8s.io leases.coordination.k8s.io"
    );
}

#[test]
fn a_restore_follows_what_the_sites_state_in_both_directions() {
    let env = SyncEnv::new();
    let clusters = ["east", "west"].map(|name| {
        let site = json!({
            "storageClasses": {"fast": format!("{name}-disks")},
            "registries": {"apps": format!("{name}.example")},
            "helperImage": format!("{name}.example/busybox"),
        });
        farshore_testudo_api::Cluster::new(name, typed(json!({"site": site})))
    });
    for (from, to) in [("east", "west"), ("west", "east")] {
        let run = Run {
            backup_name: Some("b".into()),
            ..Run::new(Cause::Repair, from, to, meta::time(env.0.now))
        };
        let [data, resources] = [Part::Data, Part::Resources].map(|part| {
            let request = templates::Request {
                part,
                instance: env.0.instance.as_ref().unwrap(),
                config: env.0.config.as_ref().unwrap(),
                sites: &Sites::new(&clusters),
                point: &run,
                trafficless: None,
                first: false,
                drill: None,
            };
            json!(templates::restore(&request).unwrap())
        });
        let class = &data["resourceModifierRules"][0];
        assert_eq!(
            class["conditions"]["matches"][0]["value"],
            format!("{from}-disks")
        );
        assert_eq!(class["patches"][0]["value"], format!("{to}-disks"));
        assert!(data.to_string().contains(&format!("{to}.example/busybox")));
        assert_eq!(
            resources["imageRewrites"],
            json!([{"sourcePrefix": format!("{from}.example"), "targetPrefix": format!("{to}.example")}])
        );
    }
}
