//! What is printed before a failover is what then runs.

use farshore_common::Seen;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState};
use farshore_site_recovery_api::failover_request::{FailoverState, FailoverType};
use farshore_site_recovery_api::protection_group::CurrentState;
use farshore_site_recovery_core::failover::plan::{Plan, WHOLE, for_display, plan, preview};
use farshore_site_recovery_core::failover::{LockPurpose, Side, Step};
use serde_json::json;

use super::world::{UID, World, vms};

/// Steps without renewals of the lock, and without what depends on the clock and on versions.
fn essence(steps: &[Step]) -> Vec<serde_json::Value> {
    let renewal = |s: &&Step| {
        !matches!(
            s,
            Step::WriteLock {
                purpose: LockPurpose::Renew,
                ..
            }
        )
    };
    let plain = |step: &Step| {
        let mut step = serde_json::to_value(step).unwrap();
        for field in ["spec", "resourceVersion"] {
            step.as_object_mut().unwrap().remove(field);
        }
        step
    };
    steps.iter().filter(renewal).map(plain).collect()
}

fn text(plan: &Plan, world: &World) -> String {
    plan.lines(&world.seen).join("\n")
}

#[test]
fn a_plan_says_step_by_step_what_is_done() {
    let mut world = World::new();
    world.hooks(json!({
        "preFailover": [{"name": "quiesce", "namespace": "ops", "jobTemplate": {"spec": {}}}],
        "postFailover": [{"name": "smoke", "namespace": "ops", "jobTemplate": {"spec": {}}}],
    }));
    world.taint(&["drbd.linbit.com/lost-quorum"]);
    let told = plan(&world.seen, world.now);
    assert_eq!(told.ends, FailoverState::Completed);
    insta::assert_snapshot!(text(&told, &world));
}

#[test]
fn what_is_planned_is_what_runs() {
    let hooks = json!({"preFailover": [{"name": "quiesce", "namespace": "ops", "jobTemplate": {"spec": {}}}]});
    for (of_group, of_request) in [(false, false), (true, false), (false, true), (true, true)] {
        for taint in [false, true] {
            let mut world = World::new();
            if of_group {
                world.hooks(hooks.clone());
            }
            if of_request {
                let own = serde_json::from_value(hooks.clone()).unwrap();
                world.seen.request.spec.hooks = Some(own);
            }
            if taint {
                world.taint(&["drbd.linbit.com/lost-quorum"]);
            }
            let told = plan(&world.seen, world.now);
            assert_eq!(told.ends, FailoverState::Completed);
            assert_eq!(world.run(), told.ends);
            assert_eq!(essence(&world.trace), essence(&told.steps));
        }
    }
}

#[test]
fn a_plan_names_the_waves_of_a_group() {
    let mut world = World::new();
    let last = |mirror: &mut farshore_site_recovery_api::ProtectionGroup| {
        let member = mirror.spec.members.last_mut().unwrap();
        (member.start_order, member.start_delay_seconds) = (5, 10);
    };
    last(World::mirror(&mut world.seen.source));
    last(World::mirror(&mut world.seen.target));
    last(world.seen.group.as_mut().unwrap());
    let told = text(&plan(&world.seen, world.now), &world);
    for line in [
        "Stop VMs shop/web01, then shop/db01 on east.",
        "Start VMs shop/db01, then 10 s later shop/web01 on west.",
    ] {
        assert!(told.contains(line), "{told}");
    }
}

#[test]
fn planning_changes_nothing() {
    let world = World::new();
    let before = format!("{:?}", world.seen);
    plan(&world.seen, world.now);
    assert_eq!(format!("{:?}", world.seen), before);
}

type Change = fn(&mut World);

#[test]
fn what_is_in_the_way_is_told_before_anything_is_done() {
    let cases: [(&str, Change); 6] = [
        ("another failover", |w| w.hold_lock("uid-of-shop-0", w.now)),
        ("another group runs there", |w| {
            w.taint(&["drbd.linbit.com/lost-quorum"]);
            w.neighbour("bank", Some(CurrentState::Running));
        }),
        ("the target is silent", |w| {
            w.seen.target = Side::unknown("west", "no answer within 5 s");
        }),
        ("the target has no good data", |w| {
            for resource in World::each_resource(&mut w.seen.target) {
                let status = resource.status.as_mut().unwrap();
                status.disk_state = Some(DiskState::Inconsistent);
                status.volumes[0].disk_state = DiskState::Inconsistent;
                status.volumes[0].out_of_sync_bytes = 5 << 20;
            }
        }),
        ("no member has a request", |w| {
            w.seen.unresolved = vec!["ProtectionRequest db02".into()];
        }),
        ("it is there already", |w| {
            w.flip_all();
            w.seen.request.spec.target_cluster = "west".into();
            std::mem::swap(&mut w.seen.source.mirror, &mut w.seen.target.mirror);
        }),
    ];
    let mut told = String::new();
    for (name, change) in cases {
        let mut world = World::new();
        change(&mut world);
        let plan = plan(&world.seen, world.now);
        assert_ne!(plan.ends, FailoverState::Completed, "{name}");
        let touches = |s: &Step| {
            matches!(
                s,
                Step::SetDesiredState { .. } | Step::SetSourceCluster { .. }
            )
        };
        assert!(!plan.steps.iter().any(touches), "{name}: {plan:?}");
        let lines = text(&plan, &world);
        assert!(!lines.contains("Data at risk: none"), "{name}: {lines}");
        told.push_str(&format!("== {name}\n{lines}\n"));
    }
    insta::assert_snapshot!(told);
}

/// An API server cuts each of its warnings after 256 characters when they have more than 4096 together.
#[test]
fn a_plan_for_many_vms_is_short_and_one_that_will_be_cut_does_not_call_itself_whole() {
    let world = World::new();
    let vms = (0..200).map(|n| farshore_site_recovery_api::VmRef {
        namespace: "shop".into(),
        name: format!("vm-{n:03}"),
    });
    let flip = |n| Step::SetSourceCluster {
        protection_request: format!("vm-{n:03}"),
        to: "west".into(),
        answers_for: None,
        consistent_only: false,
        takeover: None,
    };
    let mut long = Plan {
        steps: (0..200).map(flip).collect(),
        ends: FailoverState::Failed,
        obstacle: Some("a hook failed".into()),
        vms: Default::default(),
        left: vec![],
        if_lost: None,
        downtime: None,
        grace_warning: None,
        unreplicated: vec![],
        missing: vms.clone().map(|vm| (vm, 5 << 20)).collect(),
        unknown: vms.collect(),
    };
    let lines = long.lines(&world.seen);
    assert_eq!(lines[0], "It ends Failed. a hook failed");
    assert_eq!(
        for_display(&lines[0]),
        "The failover would end as Failed. a hook failed"
    );
    assert_eq!(lines.last().unwrap(), WHOLE);
    assert!(lines.concat().len() < 1000, "{lines:#?}");
    long.obstacle = Some("x".repeat(4096));
    assert!(!long.lines(&world.seen).contains(&WHOLE.into()));
}

#[test]
fn data_that_is_missing_or_unknown_is_told_by_vm() {
    let mut world = World::new();
    let [db, web] = [vms()[0].clone(), vms()[1].clone()];
    let resources = World::resources(&mut world.seen.source);
    let status = std::sync::Arc::make_mut(resources.get_mut(&db).unwrap())
        .status
        .as_mut()
        .unwrap();
    status.volumes[0].out_of_sync_bytes = 3 << 20;
    resources.remove(&web);
    world.seen.target.resources = Seen::Unknown("no answer".into());
    let told = plan(&world.seen, world.now);
    assert_eq!(
        told.missing.into_iter().collect::<Vec<_>>(),
        [(db, 3 << 20)]
    );
    assert_eq!(told.unknown, [web]);
}

#[test]
fn a_target_that_stands_alone_does_not_know_what_it_lacks() {
    let mut world = World::new();
    world.seen.source.resources = Seen::Unknown("no answer".into());
    let connected = plan(&world.seen, world.now);
    assert!(connected.unknown.is_empty() && connected.missing.is_empty());
    for resource in World::each_resource(&mut world.seen.target) {
        let status = resource.status.as_mut().unwrap();
        status.connection_state = Some(ConnectionState::Connecting);
    }
    let alone = plan(&world.seen, world.now);
    assert_eq!(alone.unknown, vms());
    assert!(text(&alone, &world).contains("Run: kubectl --context west"));
}

#[test]
fn a_certificate_error_on_the_source_does_not_suggest_an_unplanned_failover() {
    for (reason, reachable) in [("CertificateInvalid", true), ("ClusterUnreachable", false)] {
        let mut world = World::in_state(FailoverState::Validating);
        world.seen.source = Side::unknown("east", "why");
        let usable = json!({"type": "ClusterUsable.east", "status": "False", "reason": reason, "message": "probe", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let east =
            json!({"name": "east", "reachable": reachable, "leaseHeld": true, "message": "probe"});
        let status = json!({"conditions": [usable], "clusters": [east]});
        world.seen.zone.status = serde_json::from_value(status).unwrap();
        world.round();
        let message = json!(world.status()).to_string();
        for words in ["failoverType unplanned", "is unreachable"] {
            assert_eq!(message.contains(words), !reachable, "{message}");
        }
    }
}

#[test]
fn the_vms_outside_the_group_are_named_and_block_nothing() {
    let (mut world, message) = (World::new(), "It fails over without erp/c.");
    let found = serde_json::json!({
        "type": "VMsOutsideGroup", "status": "True", "reason": "VMsOutsideGroup", "message": message,
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    });
    let status = &mut world.seen.group.as_mut().unwrap().status;
    let all = &mut status.get_or_insert_default().conditions;
    all.push(serde_json::from_value(found).unwrap());
    let plan = world.plan();
    assert!(plan.contains(message), "{plan}");
    assert!(!plan.contains("Data at risk: none"), "{plan}");
    assert_eq!(world.run().as_str(), "Completed");
    assert_eq!(world.condition("VMsOutsideGroup").1, message);
}

#[test]
fn a_preview_waits_only_for_a_request_that_would_not_make_room() {
    use FailoverType::{Planned, Unplanned};
    for (type_, is_lost, overtakes) in [
        (Unplanned, true, true),
        (Unplanned, false, false),
        (Planned, true, false),
    ] {
        let mut world = World::in_state(FailoverState::StoppingOnSource);
        if is_lost {
            world.seen.source = Side::unknown("east", "connection refused");
            farshore_site_recovery_core::failover::plan::dry_run::lose_peers(
                &mut world.seen.target,
            );
        }
        let holder = std::mem::replace(&mut world.seen.request, World::new().seen.request);
        let request = &mut world.seen.request;
        (request.metadata.name, request.metadata.uid) = (None, Some("new".into()));
        request.spec.failover_type = type_;
        world.seen.others.insert(UID.into(), "shop-1".into());
        let lines = preview(&world.seen, Some(&holder), world.now).join("\n");
        assert_eq!(
            lines.starts_with("End FailoverRequest shop-1"),
            overtakes,
            "{lines}"
        );
        assert_eq!(
            lines.contains("Waiting for another failover"),
            !overtakes,
            "{lines}"
        );
        assert_eq!(lines.contains("Promote the disks"), overtakes, "{lines}");
    }
}
