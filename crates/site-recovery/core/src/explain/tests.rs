//! Causes are found, and nothing else is blamed.

mod world;

use farshore_site_recovery_api::TestFailover;
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::json;
use world::{THEN, condition, degrade, failed, failover, hide, lose, part, read, say, site, world};

use super::{Explanation, ObjectKind, ZoneObjects, explain};

/// The objects of each chain.
fn chains(world: &ZoneObjects, kind: ObjectKind, name: &str) -> Vec<Vec<String>> {
    match explain(world, kind, name) {
        Explanation::Unhealthy(chains) => chains
            .into_iter()
            .map(|chain| chain.into_iter().map(|l| l.object).collect())
            .collect(),
        other => panic!("{other:?}"),
    }
}

/// What each chain ends in.
fn causes(world: &ZoneObjects, kind: ObjectKind, name: &str) -> Vec<String> {
    let chains = chains(world, kind, name);
    chains.into_iter().filter_map(|mut c| c.pop()).collect()
}

#[test]
fn nothing_is_wrong_in_a_well_world() {
    let world = world();
    for (kind, name) in [
        (ObjectKind::ProtectionGroup, "shop"),
        (ObjectKind::ProtectionRequest, "a"),
        (ObjectKind::VirtualMachine, "b"),
        (ObjectKind::VirtualMachine, "shop/b"),
        (ObjectKind::ProtectionZone, "m"),
    ] {
        assert_eq!(explain(&world, kind, name), Explanation::Healthy, "{name}");
    }
    for kind in [ObjectKind::ProtectionGroup, ObjectKind::VirtualMachine] {
        assert_eq!(explain(&world, kind, "shopp"), Explanation::NotFound);
    }
}

#[test]
fn a_lost_node_is_the_one_cause_of_all_that_it_held() {
    let mut world = world();
    degrade(&mut world, "PeerDisconnected");
    part(&mut world, "east", ConnectionState::Connecting);
    let expected = [[
        "ProtectionGroup dr-m/shop",
        "ProtectionRequest dr-m/a",
        "DRBDResource shop/drbd-a (cluster east)",
        "Node west-1 (cluster west)",
    ]];
    // In its first seconds nobody but its peers misses it.
    assert_eq!(
        chains(&world, ObjectKind::ProtectionGroup, "shop"),
        expected
    );
    let ready = site(&mut world, "west").nodes[0].status.as_mut().unwrap();
    ready.conditions.as_mut().unwrap()[0].status = "Unknown".into();
    assert_eq!(
        chains(&world, ObjectKind::ProtectionGroup, "shop"),
        expected
    );
    site(&mut world, "west").nodes.clear();
    assert_eq!(
        chains(&world, ObjectKind::ProtectionGroup, "shop"),
        expected
    );
}

#[test]
fn a_manager_that_is_not_heard_of_is_the_first_cause_of_everything() {
    let mut world = world();
    world.manager_down_since = Some("2026-01-01T00:00:00Z".parse().unwrap());
    let told = causes(&world, ObjectKind::ProtectionGroup, "shop");
    assert_eq!(told, ["Deployment dr-m/manager-control-plane"]);
}

#[test]
fn what_lies_on_a_workload_cluster_can_be_asked_about_too() {
    let mut world = world();
    let asked = [
        (ObjectKind::Node, "west-1"),
        (ObjectKind::DRBDResource, "drbd-b"),
        (ObjectKind::DRBDVolume, "drbd-b-v0"),
    ];
    for (kind, name) in asked {
        assert_eq!(explain(&world, kind, name), Explanation::Healthy, "{name}");
    }
    degrade(&mut world, "PeerDisconnected");
    part(&mut world, "east", ConnectionState::Connecting);
    part(&mut world, "west", ConnectionState::Connecting);
    site(&mut world, "west").nodes.clear();
    for (kind, name) in asked {
        assert_eq!(
            causes(&world, kind, name),
            ["Node west-1 (cluster west)"],
            "{name}"
        );
    }
    for (kind, name) in [
        (ObjectKind::Node, "west-9"),
        (ObjectKind::DRBDVolume, "drbd-b-v7"),
    ] {
        assert_eq!(explain(&world, kind, name), Explanation::NotFound);
    }
}

#[test]
fn a_connection_is_blamed_when_both_ends_are_up_and_miss_it() {
    let expected = [[
        "ProtectionRequest dr-m/b",
        "DRBDResource shop/drbd-b (cluster east)",
        "Connection between Node east-1 (cluster east) and Node west-1 (cluster west)",
    ]];
    for (state, what) in [
        (ConnectionState::Connecting, "cannot reach each other"),
        (ConnectionState::StandAlone, "refuses the connection"),
    ] {
        let mut world = world();
        degrade(&mut world, "PeerDisconnected");
        part(&mut world, "east", ConnectionState::Connecting);
        part(&mut world, "west", state);
        assert_eq!(chains(&world, ObjectKind::ProtectionRequest, "b"), expected);
        let told = explain(&world, ObjectKind::ProtectionRequest, "b").to_string();
        assert!(told.contains(what), "{told}");
    }
}

#[test]
fn a_lost_site_is_the_one_cause_of_what_no_longer_reaches_it() {
    for reason in ["ClusterUnreachable", "PeerDisconnected"] {
        let mut world = world();
        degrade(&mut world, reason);
        part(&mut world, "east", ConnectionState::Connecting);
        lose(&mut world, "west", THEN);
        for (kind, name) in [
            (ObjectKind::ProtectionGroup, "shop"),
            (ObjectKind::ProtectionRequest, "a"),
        ] {
            assert_eq!(causes(&world, kind, name), ["Cluster west"], "{reason}");
        }
        assert!(world.unseen().is_empty());
    }
}

#[test]
fn a_cluster_that_only_this_look_misses_is_told_and_not_blamed() {
    let mut world = world();
    hide(&mut world, "west");
    let said = explain(&world, ObjectKind::ProtectionGroup, "shop");
    assert_eq!(said, Explanation::Healthy);
    let unseen = world.unseen();
    assert!(
        unseen.len() == 1 && unseen[0].contains("west") && unseen[0].contains("timed out"),
        "{unseen:?}"
    );
    let zone = world.zones[0].status.as_mut().unwrap();
    say(
        &mut zone.conditions,
        "Ready",
        "False",
        "KubeVirtNotInstalled",
    );
    let told = causes(&world, ObjectKind::ProtectionZone, "m");
    assert_eq!(told, ["ProtectionZone dr-m/m"]);
}

#[test]
fn what_says_itself_what_to_do_blames_nothing_else() {
    for reason in [
        "Paused",
        "HeldForSnapshots",
        "SplitBrainDetected",
        "ResourceMissing",
    ] {
        let mut world = world();
        degrade(&mut world, reason);
        part(&mut world, "east", ConnectionState::StandAlone);
        site(&mut world, "west").resources.clear();
        let told = causes(&world, ObjectKind::ProtectionRequest, "a");
        assert_eq!(told, ["ProtectionRequest dr-m/a"], "{reason}");
    }
    let mut world = world();
    degrade(&mut world, "ClusterUnreachable");
    lose(&mut world, "east", THEN);
    world.failovers = vec![failed("HookFailed", "2026-01-02T00:00:00Z")];
    let told = causes(&world, ObjectKind::FailoverRequest, "f");
    assert_eq!(told, ["FailoverRequest dr-m/f"]);
    let zone = world.zones[0].status.as_mut().unwrap();
    say(&mut zone.conditions, "Ready", "False", "Renewing");
    let status = world.requests[0].status.as_mut().unwrap();
    status.phase = Some(ProtectionPhase::Failed);
    let all = &mut status.conditions;
    say(all, "Validated", "False", "StorageClassNotMapped");
    let told = causes(&world, ObjectKind::ProtectionRequest, "a");
    assert_eq!(told, ["ProtectionRequest dr-m/a"]);
}

#[test]
fn what_a_group_that_is_well_does_not_speak_of_is_told() {
    let mut world = world();
    let status = world.requests[1].status.as_mut().unwrap();
    let all = &mut status.conditions;
    say(all, "DependenciesMissing", "True", "NotOnStandby");
    let told = causes(&world, ObjectKind::ProtectionGroup, "shop");
    assert_eq!(told, ["ProtectionRequest dr-m/b"]);
}

#[test]
fn a_manager_that_does_not_run_is_found_behind_what_nobody_looks_at() {
    let mut world = world();
    world.requests[0].status = Some(read(json!({"phase": "Pending"})));
    let told = causes(&world, ObjectKind::ProtectionRequest, "a");
    assert_eq!(told, ["ProtectionRequest dr-m/a"]);
    let zone = world.zones[0].status.as_mut().unwrap();
    say(&mut zone.conditions, "Ready", "False", "RolloutPending");
    world.failovers = vec![failover("new", json!(null))];
    for (kind, name) in [
        (ObjectKind::FailoverRequest, "new"),
        (ObjectKind::ProtectionGroup, "shop"),
        (ObjectKind::ProtectionRequest, "a"),
    ] {
        let told = causes(&world, kind, name);
        assert_eq!(told, ["ProtectionZone dr-m/m"], "{name}");
    }
    world.zones[0].status = None;
    let told = chains(&world, ObjectKind::ProtectionZone, "m");
    assert_eq!(told, [["ProtectionZone dr-m/m"]]);
}

#[test]
fn a_role_change_that_stands_still_leads_to_the_side_that_does_not_follow() {
    let mut world = world();
    let status = world.requests[0].status.as_mut().unwrap();
    status.phase = Some(ProtectionPhase::FailingOver);
    say(&mut status.conditions, "Protected", "False", "FailingOver");
    // That it takes a moment is nothing wrong.
    let said = explain(&world, ObjectKind::ProtectionRequest, "a");
    assert_eq!(said, Explanation::Healthy);
    let open = "the device is held open";
    let side = &mut site(&mut world, "west").resources[0];
    side.status.as_mut().unwrap().message = Some(open.into());
    let status = world.requests[0].status.as_mut().unwrap();
    say(&mut status.conditions, "Protected", "False", "NotSecondary");
    let told = explain(&world, ObjectKind::ProtectionRequest, "a").to_string();
    assert!(told.contains(open), "{told}");
    let told = causes(&world, ObjectKind::ProtectionRequest, "a");
    assert_eq!(told, ["DRBDResource shop/drbd-a (cluster west)"]);
}

#[test]
fn placement_tells_itself_why_a_side_has_no_disks() {
    let mut world = world();
    degrade(&mut world, "PeerDisconnected");
    let side = &mut site(&mut world, "west").resources[0];
    let status = side.status.as_mut().unwrap();
    status.message = Some("the pod does not run on this node yet".into());
    let all = &mut status.conditions;
    say(all, "BackingReady", "False", "AnchorNotRunning");
    let told = explain(&world, ObjectKind::ProtectionRequest, "a").to_string();
    assert!(told.contains("AnchorNotRunning"), "{told}");
    assert!(!told.contains("does not run on this node"), "{told}");
}

#[test]
fn what_broke_after_something_had_ended_did_not_end_it() {
    let (before, after) = ("2025-12-31T00:00:00Z", "2026-01-02T00:00:00Z");
    let test = |at: &str| -> TestFailover {
        let mut failed = condition("Failed", "True", "SnapshotTimeout");
        failed["lastTransitionTime"] = json!(at);
        read(json!({
            "metadata": {"name": "f", "namespace": "dr-m"},
            "spec": {"protectionGroupRef": {"name": "shop"}},
            "status": {"phase": "Failed", "conditions": [failed]},
        }))
    };
    let mut world = world();
    degrade(&mut world, "PeerDisconnected");
    part(&mut world, "east", ConnectionState::Connecting);
    for (ended, depth) in [(before, 1), (after, 4)] {
        world.failovers = vec![failed("NotInSync", ended)];
        world.tests = vec![test(ended)];
        for kind in [ObjectKind::FailoverRequest, ObjectKind::TestFailover] {
            let told = chains(&world, kind, "f");
            assert!(told.iter().all(|c| c.len() == depth), "{told:?}");
        }
    }
    // Nobody knows when a node went that is gone, and the site was lost the day after.
    site(&mut world, "west").nodes.clear();
    let told = causes(&world, ObjectKind::FailoverRequest, "f");
    assert!(!told.iter().any(|c| c.starts_with("Node")), "{told:?}");
    lose(&mut world, "west", "2026-01-03T00:00:00Z");
    world.failovers = vec![failed("ClusterUnreachable", after)];
    let told = causes(&world, ObjectKind::FailoverRequest, "f");
    assert_eq!(told, ["FailoverRequest dr-m/f"]);
}

#[test]
fn those_that_wait_are_explained_by_the_one_that_goes_first() {
    let mut world = world();
    let waits =
        json!({"state": "Pending", "conditions": [condition("Complete", "False", "LockHeld")]});
    let names = (0..200).map(|n| format!("f{n:03}"));
    world.failovers = names.map(|name| failover(&name, waits.clone())).collect();
    let group = world.groups[0].status.as_mut().unwrap();
    say(
        &mut group.conditions,
        "Ready",
        "False",
        "FailoverInProgress",
    );
    let first = "FailoverRequest dr-m/f000";
    assert_eq!(
        chains(&world, ObjectKind::FailoverRequest, "f000"),
        [[first]]
    );
    assert_eq!(
        chains(&world, ObjectKind::FailoverRequest, "f199"),
        [["FailoverRequest dr-m/f199", first]]
    );
    assert_eq!(causes(&world, ObjectKind::ProtectionGroup, "shop"), [first]);
    // Whoever has the lock goes on, however late it was made.
    let runs = world.failovers[7].status.as_mut().unwrap();
    runs.state =
        Some(farshore_site_recovery_api::failover_request::FailoverState::StoppingOnSource);
    let told = causes(&world, ObjectKind::FailoverRequest, "f199");
    assert_eq!(told, ["FailoverRequest dr-m/f007"]);
}

#[test]
fn a_test_that_is_not_to_be_isolated_says_why_its_copies_do_not_start() {
    let mut world = world();
    let all = [
        condition("IsolationEnforced", "False", "NotAsked"),
        condition("Started", "False", "InProgress"),
    ];
    world.tests = vec![read(json!({
        "metadata": {"name": "t", "namespace": "dr-m"},
        "spec": {"protectionGroupRef": {"name": "shop"}},
        "status": {"phase": "Starting", "conditions": all},
    }))];
    let told = explain(&world, ObjectKind::TestFailover, "t").to_string();
    assert!(told.contains("Started is False"), "{told}");
}

#[test]
fn a_vm_that_runs_on_both_clusters_is_the_first_cause_whatever_else_is_wrong() {
    let mut world = world();
    let group = world.groups[0].status.as_mut().unwrap();
    say(&mut group.conditions, "Ready", "False", "NameTooLong");
    world.requests[1].metadata.deletion_timestamp = Some(read(json!(THEN)));
    let vm = world.requests[1].status.as_mut().unwrap();
    say(&mut vm.conditions, "RunsOnBothClusters", "True", "Twice");
    for (kind, name) in [
        (ObjectKind::ProtectionGroup, "shop"),
        (ObjectKind::ProtectionZone, "m"),
        (ObjectKind::ProtectionRequest, "b"),
    ] {
        assert_eq!(causes(&world, kind, name)[0], "ProtectionRequest dr-m/b");
    }
}
