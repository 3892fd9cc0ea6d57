use farshore_testudo_api::sync::{RunResult, SyncState};
use serde_json::{Value, from_value, json};

use super::*;

struct World(Observed);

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

impl World {
    fn new() -> Self {
        Self(Observed {
            sync: DataSync::new("shop", from_value(json!({"instance": "shop"})).unwrap()).into(),
            now: Timestamp::UNIX_EPOCH,
            settings: Settings::default(),
            instance: Some(DisasterInstance::new("shop", from_value(json!({"config": "c", "namespaces": ["shop"]})).unwrap())),
            config: from_value(json!({"sourceCluster": "east", "targetCluster": "west", "storageRepository": "s3"})).unwrap(),
            backup: None,
            restore: None,
            survey: Some(Ok(Survey { objects: vec![json!({})], ..Survey::default() })),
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
    let mut world = World::new();
    assert_eq!(world.run(succeeded(&[])).cluster, "west");
    world.instance(json!({"primaryCluster": "west", "secondaryCluster": "east"}));
    assert_eq!(world.again(succeeded(&[])).cluster, "east");
    assert_eq!(world.0.backup.unwrap().spec.cluster, "west");
}

#[test]
fn a_tick_during_a_run_is_skipped_and_those_of_an_outage_are_caught_up_once() {
    let mut world = World::new();
    world.0.sync.trigger.schedule = Some("* * * * *".into());
    assert_eq!(world.due(0), Some(Cause::Initial));
    world.look();
    assert_eq!(world.due(70), None);
    world.run(succeeded(&[]));
    assert_eq!((world.due(119), world.status().overruns), (None, 1));
    assert_eq!(world.due(3630), Some(Cause::Schedule));
    world.run(succeeded(&[]));
    assert_eq!(
        (world.due(3659), world.due(3660)),
        (None, Some(Cause::Schedule))
    );
}

#[test]
fn pause_stops_the_schedule_but_neither_a_running_nor_a_manual_sync() {
    let mut world = World::new();
    world.0.sync.trigger.schedule = Some("* * * * *".into());
    world.look();
    world.0.sync.paused = true;
    world.run(succeeded(&[]));
    assert_eq!(world.due(600), None);
    world.ask();
    assert_eq!(world.due(600), Some(Cause::Manual));
}

#[test]
fn a_manual_trigger_is_never_answered_by_a_run_that_began_before_it() {
    let mut world = World::new();
    world.look();
    let stamp = world.ask();
    let older = world.run(succeeded(&[]));
    assert_eq!(world.status().answer_to(&stamp), None);
    assert_ne!(
        world.run(succeeded(&[])).backup_source,
        older.backup_source,
        "also within one second"
    );
    assert!(world.status().answer_to(&stamp).unwrap().succeeded());
    assert_eq!(world.due(9999), None);
}

#[test]
fn a_trigger_that_cannot_be_read_is_reported() {
    let mut world = World::new();
    world.run(succeeded(&[]));
    world.0.sync.trigger.manual = Some("now".into());
    world.look();
    assert!(
        world.status().run.is_none()
            && conditions::is_true(&world.status().conditions, "InvalidTrigger")
    );
}

#[test]
fn a_failed_first_sync_is_retried_with_back_off_and_still_clears_volume_name() {
    let mut world = World::new();
    for retry in [30, 90, 210] {
        world.run(json!({"status": "Failed"}));
        assert_eq!(
            (world.due(retry - 1), world.due(retry)),
            (None, Some(Cause::Retry))
        );
    }
    assert_eq!(
        (&world.status().last_sync_time, &world.status().torn),
        (&None, &None)
    );
    let clears = |spec: AppRestoreSpec| json!(spec).to_string().contains("/spec/volumeName");
    assert!(clears(world.run(succeeded(&[]))));
    assert!(!clears(world.again(succeeded(&[]))));
}

#[test]
fn without_a_pvc_a_run_is_skipped() {
    let mut world = World::new();
    world.0.survey = Some(Ok(Survey::default()));
    assert_eq!(world.look(), None);
    assert_eq!(
        (world.status().state, world.status().history[0].status),
        (Some(SyncState::Ready), Some(RunResult::Skipped))
    );
    assert!(conditions::is_true(
        &world.status().conditions,
        "NoDataVolumes"
    ));
}

#[test]
fn a_locked_standby_ends_a_run_and_is_only_repaired() {
    let mut world = World::new();
    let broken = world.run(torn());
    world.ask();
    world.look();
    world.instance(json!({"standbyLock": "Failover"}));
    assert_eq!(world.look(), None);
    assert_eq!(world.status().reason.as_deref(), Some("Superseded"));
    world.ask();
    assert_eq!(world.due(999), None);
    world.0.sync.trigger.repair = Some("1".into());
    assert_eq!(
        world
            .run(succeeded(&["Verified", "Verified"]))
            .backup_source,
        broken.backup_source
    );
    assert_eq!(world.status().torn, None);
    assert_eq!(
        world
            .status()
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
    let mut world = World::new();
    world.run(torn());
    world.instance(json!({"primaryCluster": "west", "secondaryCluster": "east"}));
    world.0.sync.trigger.repair = Some("1".into());
    world.look();
    assert_eq!(world.status().run, None);
}

#[test]
fn a_torn_volume_stays_torn_while_no_backup_has_it() {
    let mut world = World::new();
    world.run(torn());
    world.again(json!({"status": "Failed", "volumesWritten": true, "volumes": volumes(&["Failed", "NotMounted"])}));
    for _ in 0..2 {
        world.again(succeeded(&["Verified", "NotMounted"]));
        assert_eq!(
            (world.status().state, world.status().torn.is_some()),
            (Some(SyncState::Failed), true)
        );
    }
}

#[test]
fn a_volume_without_data_fails_the_run_unless_it_is_known_to_be_unused() {
    let mut world = World::new();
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
        world.again(succeeded(&states));
        assert_eq!(
            world.status().state == Some(SyncState::Ready),
            ready,
            "{states:?}"
        );
    }
    assert!(
        conditions::get(&world.status().conditions, "VolumesSkipped")
            .unwrap()
            .message
            .contains("shop/v1")
    );
}

#[test]
fn retention_spares_the_first_of_the_hour_the_restore_point_and_what_a_drill_reads() {
    let mut world = World::new();
    world.0.sync.keep_backups = Some(1);
    let failed = json!({"status": "Failed"});
    let runs = [
        succeeded(&[]),
        succeeded(&[]),
        succeeded(&[]),
        torn(),
        failed.clone(),
        failed,
    ]
    .map(|end| world.again(end));
    let backup = |spec: &AppRestoreSpec| {
        (
            "east".to_owned(),
            json!({"metadata": {"name": spec.backup_source}, "status": {"phase": "Completed"}}),
        )
    };
    let backups = runs.each_ref().map(backup);
    let surplus = retention::surplus(
        &world.0.sync,
        &[],
        &backups,
        &[AppRestore::new("drill", runs[1].clone())],
    );
    assert_eq!(surplus.backups, [("east", &*runs[4].backup_source)]);
}

#[test]
fn a_drill_updates_and_clears_volume_name_only_when_mapped() {
    let mut world = World::new();
    world.run(succeeded(&[]));
    for (to, namespaces) in [("shop", Value::Null), ("drill", json!(["shop", "drill"]))] {
        let mapping = BTreeMap::from([("shop".into(), to.into())]);
        let spec = templates::restore(&templates::Request {
            part: Part::Data,
            instance: world.0.instance.as_ref().unwrap(),
            config: world.0.config.as_ref().unwrap(),
            point: &world.status().history[0],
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
    let mut world = World::new();
    let good = world.run(succeeded(&["Verified"]));
    world.0.survey = Some(Ok(Survey::default()));
    world.ask();
    world.look();
    assert_eq!(world.status().state, Some(SyncState::Failed));
    assert_eq!(
        world.status().last_success.as_ref().unwrap().backup_name,
        Some(good.backup_source)
    );
}

#[test]
fn a_pvc_that_was_created_anew_erases_the_standby_only_on_request() {
    let mut world = World::new();
    world.run(succeeded(&["Verified"]));
    let mut claim = json!({"metadata": {"namespace": "shop", "name": "v0", "creationTimestamp": "1970-01-01T00:01:00Z"}});
    let survey = |claim: &Value| {
        Some(Ok(Survey {
            objects: vec![claim.clone()],
            ..Survey::default()
        }))
    };
    world.0.survey = survey(&claim);
    for second in [100, 200] {
        world.due(second);
        world.ask();
        world.look();
        assert!(
            world
                .status()
                .message
                .as_ref()
                .unwrap()
                .contains("PVC shop/v0 was created anew")
        );
    }
    claim["metadata"]["annotations"]["testudo.softcdata.com/accept-recreated"] = "true".into();
    world.0.survey = survey(&claim);
    world.again(succeeded(&["Verified"]));
    assert_eq!(world.status().state, Some(SyncState::Ready));
}

#[test]
fn each_volume_is_dated_by_the_last_backup_that_had_it() {
    let mut world = World::new();
    world.run(succeeded(&["Verified", "Verified"]));
    world.due(100);
    world.again(succeeded(&["Verified", "PodNotRunning"]));
    let dates = [0, 1].map(|n| {
        world.status().volumes[n]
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
        ("v0", &labels, "shop/v0 was created anew"),
        ("v1", &labels, "v0, which the source no longer has"),
        ("v0", &Value::Null, "v0, but the instance's labelSelector"),
    ] {
        let mut world = World::new();
        world.run(succeeded(&["Verified"]));
        world.due(100);
        world.again(succeeded(&["PodNotRunning"]));
        world.0.instance.as_mut().unwrap().spec.label_selector =
            from_value(json!({"matchLabels": labels})).unwrap();
        let claim = json!({"metadata": {"namespace": "shop", "name": name, "labels": own, "creationTimestamp": "1970-01-01T00:01:00Z"}});
        world.0.survey = Some(Ok(Survey {
            objects: vec![claim],
            workloads: vec![web.clone()],
            ..Survey::default()
        }));
        world.ask();
        world.look();
        assert!(
            world.status().message.as_ref().unwrap().contains(said),
            "{said}"
        );
    }
}

#[test]
fn a_pvc_that_was_gone_for_some_runs_and_comes_back_erases_nothing() {
    let mut world = World::new();
    world.run(succeeded(&["Verified", "Verified"]));
    for second in [100, 200] {
        world.due(second);
        world.again(succeeded(&["Verified"]));
        assert_eq!(world.status().state, Some(SyncState::Ready));
    }
    let claim = json!({"metadata": {"namespace": "shop", "name": "v1", "creationTimestamp": "1970-01-01T00:03:00Z"}});
    world.0.survey = Some(Ok(Survey {
        objects: vec![claim],
        ..Survey::default()
    }));
    world.ask();
    world.look();
    let said = world.status().message.as_ref().unwrap();
    assert!(said.contains("shop/v1 was created anew"), "{said}");
}

#[test]
fn only_a_rule_that_the_standby_lacks_gives_a_drill_hosts_of_its_own() {
    let mut world = World::new();
    world.run(succeeded(&["Verified"]));
    for (apply_to, renames) in [(json!([]), false), (json!(["drill"]), true)] {
        let patch =
            json!({"operation": "replace", "path": "/spec/rules/0/host", "value": "other.example"});
        let rule = json!({"id": "host", "mode": "veleroNative", "applyTo": apply_to,
            "conditions": {"groupResource": "ingresses.networking.k8s.io"}, "veleroRule": {"patches": [patch]}});
        let mut instance = world.0.instance.clone().unwrap();
        instance.spec.restore_policy =
            from_value(json!({"useUnifiedDirectionResolver": true, "modifierRules": [rule]}))
                .unwrap();
        let request = templates::Request {
            part: Part::Resources,
            instance: &instance,
            config: world.0.config.as_ref().unwrap(),
            point: world.status().last_success.as_ref().unwrap(),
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
        let mut world = World::new();
        world.0.survey = Some(Ok(Survey {
            objects: vec![json!({"metadata": {"namespace": "n".repeat(length)}})],
            velero_version: Some(version.into()),
            ..Survey::default()
        }));
        world.look();
        let status = world.status();
        let said = conditions::is_true(&status.conditions, condition::REPOSITORY_NAME_TOO_LONG);
        assert_eq!((said, status.state), (named, Some(SyncState::InProgress)));
    }
}

#[test]
fn a_schedule_that_was_invalid_before_the_upgrade_stays_off_until_an_edit() {
    let mut world = World::new();
    world.0.sync.metadata.generation = Some(1);
    // Leaves the condition that release 0.1.0 wrote for `@every`.
    world.0.sync.trigger.schedule = Some("never".into());
    world.run(succeeded(&[]));
    world.0.sync.trigger.schedule = Some("@every 1m".into());
    for _ in 0..2 {
        assert_eq!(world.due(600), None);
        world.look();
        let off = conditions::get(&world.status().conditions, "InvalidTrigger").unwrap();
        assert_eq!(off.reason, "InvalidTrigger");
        assert!(off.message.contains("To turn it on"), "{}", off.message);
    }
    world.0.sync.metadata.generation = Some(2);
    assert_eq!(world.due(600), Some(Cause::Schedule));
}

#[test]
fn an_invalid_manual_trigger_turns_no_schedule_off() {
    for schedule in ["@every 1m", "* * * * *"] {
        let mut world = World::new();
        world.0.sync.trigger.schedule = Some(schedule.into());
        world.0.sync.trigger.manual = Some("now".into());
        world.run(succeeded(&[]));
        assert!(conditions::is_true(
            &world.status().conditions,
            "InvalidTrigger"
        ));
        assert_eq!(world.due(600), Some(Cause::Schedule), "{schedule}");
    }
}
