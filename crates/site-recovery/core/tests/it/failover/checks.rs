//! What is checked before anything is stopped, and what a blocked failover reports.

use std::sync::Arc;
use std::time::Duration;

use farshore_common::Seen;
use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::failover_request::FailoverState::*;
use farshore_site_recovery_api::failover_request::{FailoverType, VmFailoverPhase};
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_core::failover::guest::{Guest, probes};
use farshore_site_recovery_core::failover::{Side, Step, Unrenewed};
use serde_json::json;

use super::world::{World, at, fault, time, told, vms};

fn recoverable(world: &mut World, reason: &str, message: &str) {
    let all = &mut Arc::make_mut(&mut world.seen.members[0])
        .status
        .as_mut()
        .unwrap()
        .conditions;
    conditions::set(
        all,
        "Recoverable",
        Truth::False,
        reason,
        message,
        None,
        at(0),
    );
}

fn unrenewed(node: Option<&str>, seconds: u64) -> Vec<Unrenewed> {
    vec![Unrenewed {
        cluster: "west".into(),
        node: node.map(Into::into),
        error: None,
        waited: Duration::from_secs(seconds),
    }]
}

fn cordon(world: &mut World) {
    let Some(Seen::Present(node)) = world.seen.nodes.get_mut("west-1") else {
        panic!("no node")
    };
    node.spec.as_mut().unwrap().unschedulable = Some(true);
}

fn lost() -> World {
    let mut world = World::new();
    world.seen.request.spec.failover_type = FailoverType::Unplanned;
    world.seen.source = Side::unknown("east", "connection refused");
    for resource in World::each_resource(&mut world.seen.target) {
        resource.status.as_mut().unwrap().connection_state = Some(ConnectionState::Connecting);
    }
    world
}

/// The mirror reports its first VM as one that its owner keeps off.
fn keep_first_off(side: &mut Side) {
    World::mirror(side).status.as_mut().unwrap().vms[0].state = CurrentState::Stopped;
    World::mirror(side).status.as_mut().unwrap().vms[0].off = true;
}

type Spoil = fn(&mut World);

#[test]
fn a_planned_failover_stops_nothing_for_what_can_be_known_first() {
    let cases: [(&str, &str, Spoil); 10] = [
        (
            "ComponentDown",
            "Node west-1 (cluster west) is not reporting",
            |w| fault(&mut w.seen.target, "AgentReady", "AgentDown"),
        ),
        (
            "ComponentDown",
            "Node east-1 (cluster east) is not reporting",
            |w| fault(&mut w.seen.source, "AgentReady", "AgentDown"),
        ),
        (
            "ComponentDown",
            "the workload manager on west is not renewing",
            |w| w.seen.unrenewed = unrenewed(None, 35),
        ),
        (
            "ComponentDown",
            "west-1 (cluster west) is not renewing",
            |w| w.seen.unrenewed = unrenewed(Some("west-1"), 35),
        ),
        ("StandbyNotReady", "VolumeTerminating", |w| {
            fault(&mut w.seen.target, "BackingReady", "VolumeTerminating")
        }),
        ("StandbyNotReady", "ClaimPending", |w| {
            fault(&mut w.seen.target, "MetadataReady", "ClaimPending")
        }),
        ("StandbyNotReady", "FrontendReplaced", |w| {
            fault(&mut w.seen.target, "FrontendReady", "FrontendReplaced")
        }),
        ("StandbyNotReady", "no node has gpu=yes", |w| {
            recoverable(w, "NoEligibleNode", "no node has gpu=yes")
        }),
        ("StartRefused", "exceeded quota: small", |w| {
            w.seen.refusals = vec![(vms(), "exceeded quota: small".into())]
        }),
        ("MirrorNotReady", "desiredState differs", |w| {
            let all = &mut w
                .seen
                .group
                .as_mut()
                .unwrap()
                .status
                .get_or_insert_default()
                .conditions;
            conditions::set(
                all,
                "Adopted",
                Truth::False,
                "SpecDiffers",
                "desiredState differs",
                None,
                at(0),
            );
        }),
    ];
    for (reason, words, spoil) in cases {
        let mut world = World::new();
        spoil(&mut world);
        assert!(world.plan().contains(words), "{words}: {}", world.plan());
        assert_eq!(world.run(), Failed, "{words}");
        assert!(!world.touched_production(), "{words}");
        let (why, message) = world.condition("Failed");
        assert_eq!(why, reason, "{message}");
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn a_sign_of_life_is_awaited_also_after_a_long_validation_and_after_hooks() {
    for state in [Validating, RunningPreHooks] {
        let mut world = World::in_state(state);
        world.now = at(100);
        world.seen.unrenewed = unrenewed(None, 3);
        world.round();
        assert_eq!(world.state(), state);
        world.seen.unrenewed.clear();
        assert_eq!(world.run(), Completed);
    }
}

#[test]
fn force_overrides_a_refused_dry_run() {
    let mut world = World::new();
    world.seen.refusals = vec![(vms(), "denied".into())];
    world.seen.request.spec.force = true;
    assert_eq!(world.run(), Completed);
}

#[test]
fn what_is_left_behind_is_in_the_plan_and_blocks_nothing() {
    let mut world = World::new();
    recoverable(
        &mut world,
        "VolumesLeftBehind",
        "Volume scratch is a hostDisk.",
    );
    let plan = world.plan();
    assert!(
        plan.contains("VM shop/db01 (Volume scratch is a hostDisk)"),
        "{plan}"
    );
    assert!(!plan.contains("Data at risk: none"), "{plan}");
    assert_eq!(world.run(), Completed);
}

#[test]
fn a_finding_about_the_standby_stays_in_the_plan_when_the_source_is_lost() {
    let unprotected = || {
        let mut world = lost();
        recoverable(&mut world, "NotProtected", "The VM is not protected.");
        world
    };
    // The console finds the line by these words.
    let line = "Cluster west does not have everything of VM shop/db01";
    assert!(!unprotected().plan().contains(line));
    for (type_, truth) in [
        ("DependenciesMissing", Truth::True),
        ("StandbyInStep", Truth::False),
        ("UnreplicatedState", Truth::True),
    ] {
        let mut world = unprotected();
        let all = &mut Arc::make_mut(&mut world.seen.members[0])
            .status
            .as_mut()
            .unwrap()
            .conditions;
        let message = "It lacks ConfigMap a.b. Copy it from east. Run: kubectl";
        conditions::set(all, type_, truth, type_, message, None, at(0));
        let (plan, expected) = (world.plan(), format!("{line} (It lacks ConfigMap a.b)."));
        assert!(plan.contains(&expected), "{type_}: {plan}");
        assert_eq!(world.run(), Completed, "{type_}");
    }
    let mut world = unprotected();
    fault(&mut world.seen.target, "NodeEligible", "NoEligibleNode");
    let (plan, expected) = (world.plan(), format!("{line} (It reports NoEligibleNode)."));
    assert!(plan.contains(&expected), "{plan}");
}

#[test]
fn a_namespace_is_probed_once_for_each_size_and_once_for_the_sum() {
    let guest =
        |memory: &str| Guest::of(&json!({"spec": {"domain": {"memory": {"guest": memory}}}}));
    let vm = |name: &str| farshore_site_recovery_api::VmRef {
        namespace: "shop".into(),
        name: name.into(),
    };
    let all = probes(
        &[
            (vm("a"), guest("1Gi")),
            (vm("b"), guest("1Gi")),
            (vm("c"), guest("2Gi")),
        ]
        .into(),
    );
    let shape = |n: usize| {
        (
            all[n].vms.len(),
            json!(all[n].pod)["spec"]["containers"]
                .as_array()
                .unwrap()
                .len(),
            all[n].is_sum,
        )
    };
    assert_eq!(
        (all.len(), shape(0), shape(1), shape(2)),
        (3, (2, 1, false), (1, 1, false), (3, 3, true))
    );
    let wanted = json!({"cpu": "100m", "memory": (1224_i64 << 20).to_string()});
    assert_eq!(
        json!(all[0].pod)["spec"]["containers"][0]["resources"],
        json!({"requests": wanted, "limits": wanted})
    );
}

#[test]
fn a_planned_failover_counts_on_drained_disks_but_stops_nothing_until_they_are_back() {
    let mut world = World::new();
    let Seen::Present(all) = &mut world.seen.source.resources else {
        panic!("no DRBDResources")
    };
    let resource = Arc::make_mut(all.values_mut().next().unwrap());
    resource.spec.role = farshore_site_recovery_api::drbd::Role::Primary;
    let status = resource.status.as_mut().unwrap();
    (status.role_epoch, status.connection_state) = (Some(resource.spec.role_epoch), None);
    let all = &mut status.conditions;
    conditions::set(
        all,
        "Released",
        Truth::True,
        "NodeDrained",
        "",
        None,
        world.now,
    );
    let plan = farshore_site_recovery_core::failover::plan::plan(&world.seen, world.now);
    assert_eq!(plan.ends, Completed);
    assert_eq!(world.run(), Failed);
    assert!(!world.touched_production());
}

#[test]
fn an_unplanned_failover_changes_no_role_towards_a_cordoned_or_drained_node() {
    let drain: Spoil = |w| {
        for resource in World::each_resource(&mut w.seen.target) {
            let all = &mut resource.status.as_mut().unwrap().conditions;
            conditions::set(
                all,
                "BackingReady",
                Truth::False,
                "NodeDrained",
                "It is drained.",
                None,
                at(0),
            );
        }
    };
    for (spoil, forced) in [(cordon as Spoil, Completed), (drain, Failed)] {
        let mut world = lost();
        spoil(&mut world);
        let mut with_force = world.clone();
        assert_eq!(world.run(), Failed);
        assert!(!world.touched_production());
        let (_, message) = world.condition("Failed");
        assert!(
            message.ends_with("kubectl --context west uncordon west-1"),
            "{message}"
        );
        with_force.seen.request.spec.force = true;
        assert_eq!(with_force.run(), forced);
    }
}

#[test]
fn a_vm_that_is_kept_off_holds_up_nothing_and_is_reported_as_off() {
    let mut world = World::in_state(Validating);
    recoverable(&mut world, "NoEligibleNode", "no node has gpu=yes");
    keep_first_off(&mut world.seen.source);
    world.round();
    assert_eq!(world.state(), StoppingOnSource);

    let mut world = World::in_state(StartingOnTarget);
    world.source_has_stopped();
    world.roles_have_flipped();
    told(&mut world.seen.target, DesiredState::Running);
    World::report(&mut world.seen.target, CurrentState::Running);
    keep_first_off(&mut world.seen.target);
    world.round();
    assert_eq!(world.state(), Completed);
    let phases = Vec::from_iter(
        world
            .status()
            .vm_statuses
            .iter()
            .map(|vm| (vm.phase, vm.end_time.is_some())),
    );
    assert_eq!(
        phases,
        [
            (VmFailoverPhase::Promoted, true),
            (VmFailoverPhase::Running, true)
        ]
    );
}

#[test]
fn the_lock_of_a_request_that_no_longer_exists_is_taken_over() {
    let mut world = lost();
    world.hold_lock("gone", at(1_000_000));
    assert_eq!(world.run(), Completed);
}

#[test]
fn known_data_loss_outlives_the_site_that_counted_it() {
    let mut world = lost();
    world.seen.known_loss = [(vms()[0].clone(), 3 << 20)].into();
    for member in &mut world.seen.members {
        Arc::make_mut(member)
            .status
            .as_mut()
            .unwrap()
            .last_in_sync_time = Some(time(at(0)));
    }
    let words = "at least 3 MiB of VM shop/db01 (last seen in sync at 2026-01-01T00:00:00Z)";
    assert!(world.plan().contains(words), "{}", world.plan());
    assert_eq!(world.run(), Completed);
    let (reason, message) = world.condition("DataAtRisk");
    assert_eq!(reason, "BlocksMissing");
    assert!(
        message.contains(words) && message.contains("unknown for VM shop/web01"),
        "{message}"
    );
}

#[test]
fn a_deleted_hook_job_is_not_run_again() {
    let name = "shop-1-decb7c42-pre-0";
    let hook = json!({"name": "quiesce", "namespace": "ops", "jobTemplate": {"spec": {}}});
    let succeeded = json!({"status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    for (job, ends) in [(json!({}), Failed), (succeeded, Completed)] {
        let mut world = World::in_state(RunningPreHooks);
        world.hooks(json!({"preFailover": [hook, hook]}));
        world.seen.jobs.insert(
            name.into(),
            Seen::Present(serde_json::from_value(job).unwrap()),
        );
        world.round();
        world.seen.jobs.insert(name.into(), Seen::Absent);
        assert_eq!(world.run(), ends);
        let again =
            |s: &Step| matches!(s, Step::CreateHookJob { name: created, .. } if created == name);
        assert!(!world.trace.iter().any(again));
        if ends == Failed {
            let (_, message) = world.condition("Failed");
            assert!(message.contains("deleted before it finished"), "{message}");
        }
    }
}
