//! A relocation checks first, and does not leave the application stopped.

use farshore_ramen_api::conditions::FINAL_SYNC_RUNNING;

use super::*;

impl DrpcEnv {
    /// Goes on until the record has this cluster and stage.
    fn run_to(&mut self, cluster: &str, stage: Stage) {
        for _ in 0..12 {
            self.answer();
            self.step();
            let primary = self.o.primary().unwrap();
            if (&*primary.cluster, primary.stage) == (cluster, stage) {
                return;
            }
        }
        panic!("{:?}", self.status());
    }
}

#[test]
fn nothing_stops_until_the_target_has_answered_a_new_spec() {
    let mut env = DrpcEnv::deployed();
    // The standby's VRG has no action, then Relocate, then Failover.
    for (action, target) in [(RELOCATE, "west"), (FAILOVER, "east"), (RELOCATE, "west")] {
        env.deaf.push(target);
        env.ask(RELOCATE, target);
        assert_eq!(env.run(), NOTHING);
        env.assert_says(AVAILABLE, "False Waiting", "Checking that");
        env.deaf.clear();
        env.ask(action, target);
        env.run();
        assert_eq!(env.o.placement.active(), [target]);
    }
}

#[test]
fn removing_the_action_at_any_moment_leaves_the_application_running() {
    for moment in 0..10 {
        let mut env = DrpcEnv::deployed();
        env.ask(RELOCATE, "west");
        for _ in 0..moment {
            env.answer();
            env.step();
        }
        let last = underway::home(&env.o.drpc).unwrap().to_owned();
        env.ask(None, "west");
        env.run();
        assert_eq!(env.o.placement.active(), [last], "{moment}");
        env.assert_says(AVAILABLE, "True", "");
        env.assert_says(PROTECTED, "True", "");
    }
}

#[test]
fn a_relocation_that_keeps_failing_is_rolled_back_until_it_is_requested_again() {
    let mut env = DrpcEnv::deployed();
    env.ask(RELOCATE, "west");
    env.run_to("west", Stage::Promoting);
    env.reports("west", ["DataReady", "False", "Error", "no licence"]);
    env.run();
    assert_eq!(env.says(ROLLED_BACK), "");

    env.now += SignedDuration::from_mins(5);
    env.step();
    env.deaf.clear();
    assert_eq!(env.run(), ["west secondary", "east primary", "place east"]);
    env.now += DEADLINE;
    assert_eq!(env.run(), NOTHING);
    env.assert_says(AVAILABLE, "False RolledBack", "no licence");
    env.assert_says(PROTECTED, "True", "");
    assert_eq!(env.says(STALLED), "");

    // An edit of another field.
    env.ask(RELOCATE, "west");
    assert_eq!(env.run(), NOTHING);
    env.ask(None, "west");
    env.ask(RELOCATE, "west");
    env.run();
    assert_eq!(env.o.placement.active(), ["west"]);
    assert_eq!(env.says(ROLLED_BACK), "");
}

#[test]
fn a_relocation_that_is_only_slow_or_may_have_promoted_a_lost_target_goes_on() {
    for lost in [false, true] {
        let mut env = DrpcEnv::deployed();
        env.ask(RELOCATE, "west");
        env.run_to("west", Stage::Promoting);
        env.deaf.push("west");
        if lost {
            env.lose("west");
        }
        env.now += DEADLINE;
        env.run();
        assert_eq!(env.says(ROLLED_BACK), "");
    }
}

#[test]
fn a_member_returns_with_its_group_unless_another_runs_on_the_target() {
    let stopped = || {
        let mut env = DrpcEnv::deployed();
        env.with_peer(|_| {});
        env.ask(RELOCATE, "west");
        env.run_to("east", Stage::Vacating);
        env
    };
    let mut env = stopped();
    env.with_peer(|peer| peer.action = None);
    env.run();
    env.assert_says(AVAILABLE, "False RolledBack", "ns/other of its group stays");
    assert_eq!(env.o.placement.active(), ["east"]);
    assert_eq!(Peer::from(&env.o.drpc).target, "east");

    let mut env = stopped();
    env.with_peer(|peer| (peer.primary, peer.placed) = (Some("west".into()), Some("west".into())));
    env.ask(None, "west");
    env.run();
    assert_eq!(env.o.placement.active(), ["west"]);
}

#[test]
fn a_fault_that_appears_during_the_preparation_stops_nothing() {
    let mut env = DrpcEnv::deployed();
    env.deaf.push("west");
    env.ask(RELOCATE, "west");
    env.run();
    env.now += DEADLINE;
    env.deaf.clear();
    env.run_to("east", Stage::Vacating);
    env.reports("west", ["ForeignPVCs", "True", "Found", "PVC stranger"]);
    assert_eq!(env.run(), NOTHING);
    env.assert_says(AVAILABLE, "False Relocating", "PVC stranger");
    env.now += DEADLINE;
    assert_eq!(env.run(), NOTHING);
    env.assert_says(AVAILABLE, "False RolledBack", "PVC stranger");
}

#[test]
fn a_target_that_refuses_its_promotion_does_not_hold_up_the_return() {
    let mut env = DrpcEnv::deployed();
    env.ask(RELOCATE, "west");
    env.run_to("west", Stage::Promoting);
    env.deaf.push("west");
    env.site("west").delivery = Delivery::Refused("denied".into());
    env.run();
    env.now += DEADLINE;
    assert_eq!(env.run(), ["west secondary", "east primary", "place east"]);
    env.assert_says(AVAILABLE, "False RolledBack", "denied");
}

#[test]
fn a_return_does_not_forget_a_pvc_that_the_target_lacked() {
    let mut env = DrpcEnv::declared();
    env.claims = &["data", "logs"];
    env.run();
    env.ask(RELOCATE, "west");
    env.run_to("west", Stage::Promoting);
    env.claims = &["data"];
    env.run();
    env.ask(None, "west");
    env.run();
    assert_eq!(env.o.placement.active(), NOTHING);
    env.assert_says(AVAILABLE, "False", "PVC logs is in no S3 store");
}

#[test]
fn a_relocation_does_not_roll_back_while_its_user_removes_the_application() {
    let mut env = DrpcEnv::deployed();
    env.o.placement = Placement::Manual;
    env.ask(RELOCATE, "west");
    while env.site("east").role() == Some(Role::Primary) {
        env.answer();
        env.step();
    }
    env.answer();
    env.shown("east").state = None;
    env.reports("west", ["DataReady", "False", "Error", "no licence"]);
    env.now += DEADLINE;
    env.run();
    assert_eq!(env.says(ROLLED_BACK), "");
    env.assert_says(AVAILABLE, "False Relocating", "Do not remove it");
    env.deaf.retain(|name| *name != "east");
    env.run();
    env.assert_says(AVAILABLE, "False RolledBack", "no licence");
}

#[test]
fn deleting_the_drpc_at_any_moment_leaves_the_application_placed() {
    for moment in 0..10 {
        let mut env = DrpcEnv::deployed();
        env.ask(RELOCATE, "west");
        for _ in 0..moment {
            env.answer();
            env.step();
        }
        let last = underway::home(&env.o.drpc).unwrap().to_owned();
        env.o.drpc.metadata.deletion_timestamp = Some(Time(env.now));
        env.run();
        assert_eq!(env.o.placement.active(), [last], "{moment}");
        assert!(env.o.sites.iter().all(|site| site.sent.is_absent()));
    }
}

#[test]
fn a_deletion_waits_for_a_slow_return_unless_the_promoted_target_is_given_up() {
    for is_given_up in [false, true] {
        let mut env = DrpcEnv::deployed();
        env.ask(RELOCATE, "west");
        env.run_to("west", Stage::Promoting);
        env.deaf.push("west");
        env.o.drpc.metadata.deletion_timestamp = Some(Time(env.now));
        env.run();
        env.now += SignedDuration::from_hours(1);
        env.run();
        assert!(env.o.sites.iter().all(|site| site.role().is_some()));
        if is_given_up {
            let retired = Some(Time(env.now));
            env.site("west")
                .cluster
                .as_mut()
                .unwrap()
                .metadata
                .deletion_timestamp = retired;
        } else {
            env.deaf.clear();
        }
        env.run();
        assert!(env.site("east").sent.is_absent());
        assert_eq!(env.o.placement.active() == ["east"], !is_given_up);
    }
}

#[test]
fn a_deletion_that_has_begun_does_not_turn_into_a_return() {
    for is_last_member in [true, false] {
        let mut env = DrpcEnv::deployed();
        env.ask(RELOCATE, "west");
        env.run_to("west", Stage::Promoting);
        let deleted = Some(Time(env.now));
        env.o.drpc.metadata.deletion_timestamp.clone_from(&deleted);
        if is_last_member {
            env.with_peer(|peer| peer.deleted = true);
            env.step();
            assert_eq!(env.status().phase, Some(Phase::Deleting));
            env.o.peers = Arc::default();
        } else if let Seen::Present(vrg) = &mut env.site("east").view {
            vrg.metadata.deletion_timestamp = deleted;
        }
        env.step();
        assert_eq!(env.status().phase, Some(Phase::Deleting));
    }
}

#[test]
fn a_failover_takes_over_from_a_relocation_whose_source_is_lost() {
    let mut env = DrpcEnv::deployed();
    env.ask(RELOCATE, "west");
    env.run_to("west", Stage::Promoting);
    env.deaf.push("west");
    env.run();
    env.lose("east");
    env.ask(FAILOVER, "west");
    env.run();
    assert_eq!(env.status().phase, Some(Phase::FailingOver));
    env.deaf.retain(|name| *name != "west");
    env.run();
    assert_eq!(env.status().phase, Some(Phase::FailedOver));
}

#[test]
fn a_cluster_that_is_being_removed_is_neither_a_standby_nor_a_source() {
    let retired = |name| {
        let mut env = DrpcEnv::deployed();
        let now = Some(Time(env.now));
        env.site(name)
            .cluster
            .as_mut()
            .unwrap()
            .metadata
            .deletion_timestamp = now;
        env
    };
    let mut env = retired("west");
    env.run();
    for type_ in [PROTECTED, PEER_READY] {
        env.assert_says(type_, "False", "DRCluster west is being deleted");
    }
    let mut env = retired("east");
    env.ask(RELOCATE, "west");
    env.run();
    env.assert_says(
        AVAILABLE,
        "False Waiting",
        "DRCluster east is being deleted",
    );
}

#[test]
fn a_member_that_turns_invalid_is_no_longer_ready() {
    let mut env = DrpcEnv::deployed();
    env.with_peer(|peer| peer.action = None);
    env.ask(RELOCATE, "west");
    env.run();
    assert!(Peer::from(&env.o.drpc).ready);
    env.o.placement = Placement::Missing;
    env.run();
    assert!(!Peer::from(&env.o.drpc).ready);
}

#[test]
fn a_stopped_application_returns_at_a_deadline_that_allows_for_its_last_sync() {
    // The relocation is the DRPC's second generation.
    for (by_hand, chosen, of_step, minutes) in [
        (false, "", "1/7200", 55),
        (false, "", "2/7200", 120),
        (false, "15m", "2/7200", 15),
        (true, "", "2/300", 55),
    ] {
        let mut env = DrpcEnv::deployed();
        if by_hand {
            env.o.placement = Placement::Manual;
        }
        env.annotate(annotations::RELOCATION_TIMEOUT, chosen);
        env.annotate(annotations::STEP_TIMEOUT, of_step);
        // Another application's first sync halves the rate.
        let mut other = env.o.drpc.clone();
        other.metadata.name = Some("other".into());
        other
            .status
            .as_mut()
            .unwrap()
            .conditions
            .push(of(condition(SYNCING, 1)));
        env.o.all = vec![Arc::new(other)];
        env.ask(RELOCATE, "west");
        while env.site("east").role() == Some(Role::Primary) {
            env.answer();
            env.shown("east").last_group_sync_duration = "10m0s".into();
            env.deaf.clear();
            env.step();
        }
        env.answer();
        env.shown("east").state = None;
        env.run();
        assert_eq!(env.status().stop_time.is_none(), by_hand);
        env.reports("east", [FINAL_SYNC_RUNNING, "True", "Demoting", ""]);
        env.step();

        let deadline =
            env.status().stop_time.clone().unwrap().0 + SignedDuration::from_mins(minutes);
        assert_eq!(env.status().rollback_time, Some(Time(deadline)));
        env.now = deadline - SignedDuration::from_secs(2);
        env.step();
        assert_eq!(env.says(ROLLED_BACK), "");
        env.step();
        env.deaf.clear();
        env.run();
        env.assert_says(AVAILABLE, "False RolledBack", "timed out after");
        assert_eq!(env.status().rollback_time, None);
    }
}

#[test]
fn a_malformed_timeout_stops_nothing() {
    let mut env = DrpcEnv::deployed();
    env.annotate(annotations::RELOCATION_TIMEOUT, "45");
    env.ask(RELOCATE, "west");
    assert_eq!(env.run(), NOTHING);
    env.assert_says(AVAILABLE, "False ValidationFailed", "not a duration");
}

#[test]
fn a_first_sync_of_hours_is_waited_for_while_the_application_runs() {
    for has_begun in [false, true] {
        let mut env = DrpcEnv::declared();
        env.o.policy.as_mut().unwrap().spec.scheduling_interval = "5m".into();
        env.run();
        env.ask(RELOCATE, "west");
        if has_begun {
            env.run_to("east", Stage::Vacating);
            env.answer();
        }
        let pvc = |name, size| json!({"name": name, "conditions": [condition("DataReady", 1)], "resources": {"requests": {"storage": size}}});
        let mut synced = pvc("data", "8Gi");
        synced["lastSyncTime"] = json!(env.now);
        (synced["lastSyncDuration"], synced["lastSyncBytes"]) =
            (json!("1m20s"), json!(8_i64 << 30));
        env.shown("east").protected_pvcs = of(json!([synced, pvc("archive", "4Ti")]));
        env.run();
        env.now += SignedDuration::from_hours(9);
        assert_eq!(env.run(), NOTHING);
        assert_eq!(env.o.placement.active(), ["east"]);
        env.assert_says(AVAILABLE, "False", "first sync of PVC /archive");
        env.assert_says(SYNCING, "True FirstSync", "archive");
        let progress = env.status().progress.clone().unwrap();
        assert_eq!(
            (progress.bytes_done, progress.seconds_left),
            (8 << 30, Some(40_960))
        );

        env.deaf.clear();
        env.claims = &["data", "archive"];
        for _ in 0..16 {
            assert_eq!([env.says(STALLED), env.says(ROLLED_BACK)], ["", ""]);
            env.answer();
            env.step();
        }
        assert_eq!(env.o.placement.active(), ["west"]);
        assert_eq!(
            (env.says(SYNCING), &env.status().progress),
            (String::new(), &None)
        );
    }
}

#[test]
fn without_a_schedule_a_first_sync_is_known_only_in_a_class_that_reports_syncs() {
    for (class, waits) in [("reporting", true), ("other", false)] {
        let mut env = DrpcEnv::declared();
        env.o.policy.as_mut().unwrap().spec.scheduling_interval = "0m".into();
        env.run();
        let pvc = |name, class| json!({"name": name, "storageClassName": class, "conditions": [condition("DataReady", 1)], "resources": {"requests": {"storage": "1Ti"}}});
        let mut synced = pvc("data", "reporting");
        synced["lastSyncTime"] = json!(env.now);
        env.shown("east").protected_pvcs = of(json!([synced, pvc("archive", class)]));
        env.ask(RELOCATE, "west");
        env.run();
        assert_eq!(env.o.primary().unwrap().stage == Stage::Placed, waits);
        if waits {
            for (hours, syncing) in [(9, true), (200, false)] {
                env.now += SignedDuration::from_hours(hours);
                assert_eq!(env.run(), NOTHING);
                env.assert_says(AVAILABLE, "False", "first sync of PVC /archive");
                assert_eq!(env.says(SYNCING).starts_with("True"), syncing);
            }
        }
    }
}

#[test]
fn an_error_that_begins_late_in_a_relocation_has_a_minute_to_pass() {
    let mut env = DrpcEnv::deployed();
    env.ask(RELOCATE, "west");
    env.run_to("west", Stage::Promoting);
    env.reports("west", ["DataReady", "False", "Error", "busy"]);
    env.now += SignedDuration::from_mins(6);
    let began = Time(env.now);
    let error = env.shown("west").conditions.last_mut().unwrap();
    error.last_transition_time = began;
    env.run();
    assert_eq!(env.says(ROLLED_BACK), "");
    env.now += SignedDuration::from_mins(1);
    env.step();
    env.assert_says(ROLLED_BACK, "True", "busy");
}
