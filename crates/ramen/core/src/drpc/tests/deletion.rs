//! The deletion of a DRPC while a cluster is lost.

use super::volsync::replicating;
use super::*;

fn delete(env: &mut DrpcEnv) {
    env.o.drpc.metadata.deletion_timestamp = Some(Time(env.now));
}

fn has_vrg(env: &mut DrpcEnv, cluster: &str) -> bool {
    env.site(cluster).sent.present().is_some()
}

/// An application on mirrored storage and one on VolSync, whose DRPCs were deleted after the loss of east.
fn deleted_after_the_loss() -> [DrpcEnv; 2] {
    [DrpcEnv::deployed(), replicating(Some(6))].map(|mut env| {
        env.run();
        env.lose("east");
        delete(&mut env);
        env.run();
        env
    })
}

#[test]
fn the_standby_of_a_lost_cluster_goes_only_by_a_consent_that_names_it() {
    for mut env in deleted_after_the_loss() {
        let retired = Some(Time(env.now));
        let cluster = env.site("east").cluster.as_mut().unwrap();
        cluster.metadata.deletion_timestamp = retired;
        for consent in ["", "true", "east"] {
            env.annotate(annotations::DISCARD_LAST_COPY, consent);
            env.run();
            env.assert_says(AVAILABLE, "False Deleting", "discard-last-copy=west");
            assert!(has_vrg(&mut env, "west"), "{consent}");
        }
        env.annotate(annotations::DISCARD_LAST_COPY, "west");
        env.run();
        assert!(!has_vrg(&mut env, "west"));
    }
}

#[test]
fn a_standby_that_cannot_be_read_either_still_counts_as_the_copy() {
    for mut env in deleted_after_the_loss() {
        env.lose("west");
        assert_eq!(decide(&env.o, env.now).steps, []);
    }
}

#[test]
fn a_drpc_whose_deletion_waits_still_fails_over() {
    for mut env in deleted_after_the_loss() {
        env.ask(FAILOVER, "west");
        env.run();
        assert_eq!(env.o.placement.active(), ["west"]);
        env.assert_says(AVAILABLE, "False Deleting", "delete drcluster east");
    }
}

#[test]
fn a_deleted_drpc_is_refused_a_failover_only_once_its_standby_is_gone() {
    let is_refused = |env: &DrpcEnv| !env.o.drpc.refusals(Action::Failover, "west").is_empty();
    for env in deleted_after_the_loss() {
        assert!(env.o.drpc.follows_group() && !is_refused(&env));
    }
    let mut env = DrpcEnv::deployed();
    delete(&mut env);
    env.step();
    env.lose("east");
    env.run();
    assert!(!has_vrg(&mut env, "west"));
    assert!(!env.o.drpc.follows_group() && is_refused(&env));
}

#[test]
fn replicas_stay_until_the_primary_has_answered_the_deletion() {
    let mut env = replicating(Some(6));
    env.run();
    delete(&mut env);
    let steps = decide(&env.o, env.now).steps;
    assert_eq!(steps, [Step::Withdraw("east".into())]);
    env.step();
    let steps = decide(&env.o, env.now).steps;
    let [Step::Send(_, vrg)] = &steps[..] else {
        panic!("{steps:?}")
    };
    assert_eq!(json!(vrg.spec.vol_sync)["rdSpec"], json!([]));
    env.run();
    assert!(!has_vrg(&mut env, "west"));
}

#[test]
fn a_deleted_member_does_not_keep_its_group_from_failing_over() {
    for (action, stays) in [(None, true), (FAILOVER, false)] {
        let [mut env, _] = deleted_after_the_loss();
        env.with_peer(|peer| peer.action = action);
        env.step();
        assert_eq!(has_vrg(&mut env, "west"), stays);
    }
}

#[test]
fn a_former_primary_is_demoted_before_its_vrg_is_deleted() {
    let mut env = DrpcEnv::deployed();
    let before = env.site("east").view.clone();
    env.lose("east");
    env.ask(FAILOVER, "west");
    env.run();
    delete(&mut env);
    env.run();
    assert!(has_vrg(&mut env, "east"));
    env.deaf.clear();
    env.site("east").view = before;
    assert_eq!(env.run(), ["east secondary"]);
    assert!(!has_vrg(&mut env, "east") && !has_vrg(&mut env, "west"));
}
