//! A failover holds to what it was asked when it was first seen.

use farshore_site_recovery_api::failover_request::{FailoverRequestSpec, FailoverType};
use farshore_site_recovery_api::protection_group::Hooks;
use farshore_site_recovery_core::failover::{accepted, decide};

use super::cases::cases;
use super::world::World;

fn turned(spec: &FailoverRequestSpec) -> FailoverRequestSpec {
    FailoverRequestSpec {
        protection_group_ref: farshore_site_recovery_api::LocalRef {
            name: "another".into(),
        },
        target_cluster: "east".into(),
        failover_type: match spec.failover_type {
            FailoverType::Planned => FailoverType::Unplanned,
            FailoverType::Unplanned => FailoverType::Planned,
        },
        force: !spec.force,
        drain_timeout_seconds: Some(7),
        hooks: match spec.hooks {
            Some(_) => None,
            None => Some(Hooks::default()),
        },
        queue: !spec.queue,
        timeout_seconds: Some(spec.timeout_seconds.map_or(3600, |s| s + 1)),
        reason: Some("another".into()),
        ..spec.clone()
    }
}

/// The world as the controller sees it when this spec is stored.
fn with_spec(mut world: World, spec: FailoverRequestSpec) -> World {
    let mut request = world.seen.request.clone();
    request.spec = spec;
    (world.seen.request, world.seen.changed) = accepted::hold(request);
    world
}

#[test]
fn in_every_state_a_spec_that_was_turned_changes_nothing_but_a_condition() {
    let mut compared = 0;
    for (name, mut world) in cases() {
        let asked = world.seen.request.spec.clone();
        let Some(status) = &mut world.seen.request.status else {
            continue;
        };
        status.accepted = Some(accepted::terms(&asked));
        let expected = decide(&world.seen, world.now);
        let world = with_spec(world, turned(&asked));
        let mut decision = decide(&world.seen, world.now);
        assert_eq!(decision.steps, expected.steps, "{name}");
        let told = decision
            .status
            .conditions
            .iter()
            .position(|c| c.type_ == "SpecChanged")
            .unwrap_or_else(|| panic!("{name}: no word of the change"));
        let told = decision.status.conditions.remove(told);
        for field in [
            "protectionGroupRef",
            "targetCluster",
            "failoverType",
            "force",
            "hooks",
            "queue",
            "timeoutSeconds",
            "reason",
        ] {
            let field = format!("spec.{field}");
            assert!(told.message.contains(&field), "{name}: {}", told.message);
        }
        assert_eq!(decision.status, expected.status, "{name}");
        compared += 1;
    }
    assert!(compared > 20, "only {compared} cases have a status");
}

#[test]
fn a_drain_timeout_is_reported_as_ignored() {
    for seconds in [None, Some(7)] {
        let mut world = World::new();
        world.seen.request.spec.drain_timeout_seconds = seconds;
        world.run();
        let all = world.status().conditions;
        let ignored = farshore_common::conditions::is_true(&all, "FieldsIgnored");
        assert_eq!(ignored, seconds.is_some());
    }
}

#[test]
fn a_spec_that_is_turned_back_is_told_once_and_one_that_stays_turned_is_not_told_again() {
    let mut world = World::new();
    let asked = world.seen.request.spec.clone();
    let first = decide(&world.seen, world.now);
    assert_eq!(first.status.accepted, Some(accepted::terms(&asked)));
    world.seen.request.status = Some(first.status);

    let mut world = with_spec(world, turned(&asked));
    let second = decide(&world.seen, world.now);
    let warnings = |notes: &[farshore_common::Note]| {
        let about = notes.iter().filter(|n| n.reason == "SpecChanged");
        about.count()
    };
    assert_eq!(warnings(&second.notes), 1);
    world.seen.request.status = Some(second.status.clone());
    let third = decide(&world.seen, world.now);
    assert_eq!(warnings(&third.notes), 0);
    assert_eq!(third.status, second.status);

    let world = with_spec(world, asked);
    assert!(world.seen.changed.is_empty());
    let fourth = decide(&world.seen, world.now);
    let condition = fourth
        .status
        .conditions
        .iter()
        .find(|c| c.type_ == "SpecChanged");
    assert_eq!(condition.map(|c| c.status.as_str()), Some("False"));
}

#[test]
fn an_abort_that_comes_later_is_heard() {
    let mut world = World::in_state(
        farshore_site_recovery_api::failover_request::FailoverState::StoppingOnSource,
    );
    let asked = world.seen.request.spec.clone();
    world.seen.request.status.as_mut().unwrap().accepted = Some(accepted::terms(&asked));
    let abort = FailoverRequestSpec {
        abort: true,
        ..turned(&asked)
    };
    let world = with_spec(world, abort);
    assert!(world.seen.request.spec.abort);
    let decision = decide(&world.seen, world.now);
    let conditions = &decision.status.conditions;
    assert!(farshore_common::conditions::is_true(conditions, "Aborted"));
}
