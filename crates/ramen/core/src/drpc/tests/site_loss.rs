//! A site is lost in the middle of something. Whatever can start does, and the status names the way.

use farshore_ramen_api::conditions::{RUNS_ON_BOTH_SITES, STILL_RUNNING};

use super::*;

#[test]
fn a_failover_recovers_from_the_loss_of_either_site_at_any_moment_of_a_relocation() {
    for (lost, other) in [("east", "west"), ("west", "east")] {
        for moment in 0..10 {
            let mut env = DrpcEnv::deployed();
            env.ask(RELOCATE, "west");
            for _ in 0..moment {
                env.answer();
                env.step();
            }
            env.lose(lost);
            env.run();
            // Whatever the step, an application that is down comes with the command that starts it.
            let said = env.says(AVAILABLE);
            if env.o.placement.active().is_empty() {
                assert!(said.contains("patch drpc app"), "{lost} {moment}: {said}");
            }
            let refusals = env.o.drpc.refusals(Action::Failover, other);
            assert!(refusals.is_empty(), "{lost} {moment}: {refusals:?}");
            env.ask(FAILOVER, other);
            env.run();
            assert_eq!(env.o.placement.active(), [other], "{lost} {moment}");
        }
    }
}

#[test]
fn a_failover_without_its_source_starts_exactly_if_the_tools_find_no_refusal() {
    for (has_pvc, is_accepted, dry_run, starts) in [
        (true, false, false, true),
        (true, false, true, false),
        (false, false, false, false),
        (false, true, false, true),
    ] {
        let mut env = DrpcEnv::declared();
        if !has_pvc {
            env.claims = &[];
        }
        env.run();
        env.lose("east");
        env.o.drpc.spec.dry_run = dry_run;
        env.ask(FAILOVER, "west");
        if is_accepted {
            env.annotate(annotations::ACCEPT_DATA_LOSS, "west");
        }
        let refusals = env.o.drpc.refusals(Action::Failover, "west");
        env.run();
        let has_started = env.o.placement.active() == ["west"];
        assert_eq!(
            [refusals.is_empty(), has_started],
            [starts; 2],
            "{refusals:?}"
        );
    }
}

#[test]
fn a_relocation_whose_source_waits_for_a_lost_target_names_that() {
    let mut env = DrpcEnv::deployed();
    env.ask(RELOCATE, "west");
    while env.site("east").role() == Some(Role::Primary) {
        env.answer();
        env.step();
    }
    env.answer();
    env.shown("east").state = None;
    env.lose("west");
    env.run();
    env.assert_says(AVAILABLE, "False Relocating", "cluster west");
    assert!(!env.says(AVAILABLE).contains("GitOps"));
}

#[test]
fn a_member_that_needs_a_consent_does_not_hold_its_group() {
    let mut env = DrpcEnv::declared();
    env.claims = &[];
    env.run();
    env.lose("east");
    env.ask(FAILOVER, "west");
    env.with_peer(|peer| (peer.action, peer.ready) = (FAILOVER, false));
    assert_eq!(env.run(), NOTHING);
    env.assert_says(CONSENT_NEEDED, "True", "with empty volumes");

    // The store has a PVC, but nothing tells that it has all.
    env.claims = &["data"];
    env.with_peer(|peer| peer.action = FAILOVER);
    assert_eq!(env.run(), ["west primary", "place (east)"]);
    assert!(Peer::from(&env.o.drpc).ready);
    env.assert_says(CONSENT_NEEDED, "True", "with empty volumes");

    env.annotate(annotations::ACCEPT_DATA_LOSS, "west");
    env.run();
    assert_eq!(env.o.placement.active(), ["west"]);
    assert_eq!(env.says(CONSENT_NEEDED), "");
}

/// A member of a group that has lost east. Another member is ready for the failover to west.
fn awaited() -> DrpcEnv {
    let mut env = DrpcEnv::deployed();
    env.lose("east");
    env.ask(FAILOVER, "west");
    env.with_peer(|peer| peer.action = FAILOVER);
    env
}

#[test]
fn a_member_whose_status_is_lost_during_its_promotion_starts_on_what_the_target_has_restored() {
    let mut env = awaited();
    env.deaf.push("west");
    assert!(env.run().contains(&"west primary".into()));
    env.o.drpc.status = None;
    env.run();
    env.deaf = vec!["east"];
    env.run();
    assert_eq!(
        env.o.placement.active(),
        ["west"],
        "{}",
        env.says(AVAILABLE)
    );
    assert!(env.status().knows_pvcs());
}

#[test]
fn a_member_whose_replica_is_behind_holds_its_group_only_while_the_source_can_resync_it() {
    for is_lost in [false, true] {
        let mut env = awaited();
        if !is_lost {
            env.deaf.clear();
        }
        env.reports("west", ["DataProtected", "False", "Resyncing", "Half."]);
        assert_eq!(env.run(), NOTHING);
        env.now += SignedDuration::from_mins(1);
        assert_eq!(env.run().contains(&"west primary".into()), is_lost);
        if !is_lost {
            continue;
        }
        env.deaf = vec!["east"];
        env.run();
        assert!(env.o.placement.active().is_empty() && Peer::from(&env.o.drpc).ready);
        env.assert_says(CONSENT_NEEDED, "True", "not a valid Secondary target");

        // The source keeps what only it has.
        env.deaf.clear();
        assert_eq!(env.run(), NOTHING);
        env.annotate(annotations::ACCEPT_DATA_LOSS, "west");
        assert!(env.run().contains(&"east secondary".into()));
        assert_eq!(env.o.placement.active(), ["west"]);
    }
}

#[test]
fn a_member_with_an_invalid_placement_is_promoted_with_its_group_and_placed_after_the_fix() {
    let mut env = awaited();
    let valid = std::mem::replace(&mut env.o.placement, Placement::Missing);
    assert_eq!(env.run(), ["west primary"]);
    assert!(Peer::from(&env.o.drpc).ready);
    env.assert_says(AVAILABLE, "False Error", "no such Placement");
    env.o.placement = valid;
    env.run();
    assert_eq!(env.o.placement.active(), ["west"]);
}

#[test]
fn a_member_that_holds_a_failover_is_named_with_its_command() {
    let says = |change: fn(&mut Peer), part: &str| {
        let mut env = awaited();
        env.with_peer(change);
        assert_eq!(env.run(), NOTHING);
        env.assert_says(AVAILABLE, "False", part);
        assert_eq!(env.says(CONSENT_NEEDED), "");
    };
    says(|_| {}, "kubectl -n ns patch drpc other");
    says(
        |peer| (peer.action, peer.dry_run) = (None, true),
        r#""dryRun":false"#,
    );
    says(
        |peer| (peer.action, peer.ready, peer.needs_consent) = (FAILOVER, false, true),
        "kubectl -n ns annotate drpc other",
    );
    says(
        |peer| (peer.action, peer.ready) = (FAILOVER, false),
        "kubectl -n ns describe drpc other",
    );
}

#[test]
fn a_site_that_returns_with_the_application_is_reported_until_that_stops() {
    let mut env = DrpcEnv::deployed();
    env.lose("east");
    env.ask(FAILOVER, "west");
    env.run();
    env.deaf.clear();
    env.run();
    env.reports("east", [STILL_RUNNING, "True", "PVCsInUse", "Pod ns/web"]);
    env.run();
    env.assert_says(RUNS_ON_BOTH_SITES, "True", "Pod ns/web");
    env.lose("east");
    env.run();
    env.assert_says(RUNS_ON_BOTH_SITES, "Unknown", "may still run");
    env.deaf.clear();
    env.run();
    assert_eq!(env.says(RUNS_ON_BOTH_SITES), "");
}
