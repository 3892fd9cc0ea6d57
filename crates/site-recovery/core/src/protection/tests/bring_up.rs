//! From a request to a protected VM.

use farshore_common::Seen;
use farshore_site_recovery_api::protection_request::{ProtectionPhase, SyncMode};
use farshore_site_recovery_api::rule::{LABEL, RESTART_NOT_ALLOWED, RESTART_UNTIL};
use serde_json::json;

use super::world::{EAST, WEST, World, machine, observed};
use crate::protection::{Step, decide};
use crate::vm;

#[test]
fn a_disk_added_during_the_first_sync_keeps_the_request_from_being_called_protected() {
    let mut world = World::new(observed());
    while world.phase() != Some(ProtectionPhase::Syncing) {
        world.reconcile();
        for cluster in [EAST, WEST] {
            world.agent(cluster);
            world.kubevirt(cluster);
        }
    }
    world.add_disk(EAST);
    world.settle();
    assert!(!world.phases.contains(&ProtectionPhase::Protected));
    assert_eq!(world.says("Protected").unwrap().1, "UnreplicatedVolume");
}

#[test]
fn the_request_of_a_rule_stops_its_vm_only_with_a_permit_that_has_not_expired() {
    let mut world = World::new(observed());
    world.seen.request.metadata.labels = Some([(LABEL.into(), "shop".into())].into());
    for (minutes, phase) in [
        (-1, ProtectionPhase::CreatingDRBD),
        (60, ProtectionPhase::Protected),
    ] {
        let until = world.now + jiff::SignedDuration::from_mins(minutes);
        let permit = [(RESTART_UNTIL.into(), until.to_string())];
        world.seen.request.metadata.annotations = Some(permit.into());
        world.settle();
        assert_eq!((world.phase(), world.runs(EAST)), (Some(phase), true));
        let is_held = world.says("Protected").unwrap().1 == RESTART_NOT_ALLOWED;
        assert_eq!(is_held, minutes < 0);
    }
}

/// Nothing stood there when the request was checked.
#[test]
fn a_vm_that_somebody_makes_in_the_standbys_place_is_not_touched() {
    let mut world = World::new(observed());
    while world.phase() != Some(ProtectionPhase::CreatingDRBD) {
        world.reconcile();
        for cluster in [EAST, WEST] {
            world.agent(cluster);
            world.kubevirt(cluster);
        }
    }
    let mut foreign = machine();
    crate::run_state::hold(&mut foreign, crate::run_state::Guest::Alive);
    world.side(WEST).vm = Seen::Present(foreign.clone());
    world.settle();
    assert_eq!(world.seen.sides[WEST].vm, Seen::Present(foreign));
    assert!(world.runs(EAST));
    insta::assert_snapshot!("foreign_standby", world.says("Protected").unwrap().2);
    world.side(WEST).vm = Seen::Absent;
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
}

/// Every decision of an undisturbed protection, in order.
pub(super) fn story(mut world: World) -> (World, String) {
    let mut told = String::new();
    for _ in 0..60 {
        if world.gone {
            break;
        }
        let decision = decide(&world.seen, world.now);
        let seen = world.seen.clone();
        let wrote = world.reconcile();
        if wrote {
            let phase = decision.status.phase.map_or("-", ProtectionPhase::as_str);
            told.push_str(&format!(
                "{phase} {:?}%\n",
                decision.status.sync_percent.unwrap_or(0)
            ));
            for step in &decision.steps {
                told.push_str(&format!("    {}\n", short(step, &seen)));
            }
        }
        for cluster in [EAST, WEST] {
            world.agent(cluster);
            world.kubevirt(cluster);
        }
    }
    (world, told)
}

fn short(step: &Step, seen: &crate::protection::Observed) -> String {
    match step {
        Step::CreateResource { cluster, resource } => format!(
            "create DRBDResource on {cluster}: {} epoch {}, ports {:?}",
            resource.spec.role,
            resource.spec.role_epoch,
            resource
                .spec
                .volumes
                .iter()
                .map(|v| v.port)
                .collect::<Vec<_>>()
        ),
        Step::PatchResource { cluster, .. } => {
            let patch = step.patch(seen).unwrap();
            format!("patch DRBDResource on {cluster}: {}", patch["spec"])
        }
        Step::PatchVm {
            cluster, purpose, ..
        } => format!("patch VM on {cluster}: {purpose}"),
        Step::CreateVm { cluster, .. } => format!("create standby VM on {cluster}"),
        Step::CreateDrbdVolume { volume } => {
            format!("create DRBDVolume of {}", volume.spec.pvc_name)
        }
        Step::ReportDrbdVolume { name, status } => {
            let end = name.rsplit('-').next().unwrap();
            format!("report {end}: {}", status.phase.unwrap())
        }
        other => serde_json::to_string(other).unwrap(),
    }
}

#[test]
fn offline_stops_the_vm_until_the_first_full_sync() {
    let (world, told) = story(World::new(observed()));
    insta::assert_snapshot!(told);
    assert!(world.runs(EAST) && !world.runs(WEST));
    let standby = world.seen.sides[WEST].vm.present().unwrap();
    assert!(vm::is_halted(standby));
    insta::assert_yaml_snapshot!("standby_vm", standby);
    insta::assert_yaml_snapshot!(
        "protected_status",
        world.seen.request.status.as_ref().unwrap()
    );
}

#[test]
fn online_stops_the_vm_only_for_the_swap() {
    let mut seen = observed();
    seen.request.spec.sync_mode = SyncMode::Online;
    let (world, told) = story(World::new(seen));
    insta::assert_snapshot!(told);
    assert!(world.runs(EAST) && !world.runs(WEST));
}

#[test]
fn a_vm_that_did_not_run_is_not_started() {
    let mut seen = observed();
    let east = seen.sides.get_mut(EAST).unwrap();
    east.vmi = Seen::Absent;
    let Seen::Present(vm) = &mut east.vm else {
        panic!()
    };
    vm["spec"]["runStrategy"] = json!("Halted");
    let mut world = World::new(seen);
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    assert!(!world.runs(EAST));
}

pub(super) fn stopped_for_its_first_sync() -> World {
    let mut world = World::new(observed());
    for _ in 0..30 {
        world.reconcile();
        for cluster in [EAST, WEST] {
            world.copied = 0;
            world.agent(cluster);
            world.kubevirt(cluster);
        }
    }
    assert!(!world.runs(EAST));
    world
}

#[test]
fn a_vm_starts_at_its_deadline_although_its_sync_advances() {
    let mut world = stopped_for_its_first_sync();
    let switches = |seconds| {
        let now = world.now + jiff::SignedDuration::from_secs(seconds);
        // Without an earlier record, the last progress is now.
        world.seen.request.status.as_mut().unwrap().progress = None;
        let steps = decide(&world.seen, now).steps;
        steps
            .iter()
            .any(|step| matches!(step, Step::PatchVm { cluster, .. } if cluster == EAST))
    };
    assert_eq!([400, 1000].map(switches), [false, true]);
}

#[test]
fn a_vm_does_not_stay_down_for_a_sync_without_progress() {
    let mut world = stopped_for_its_first_sync();
    world.seen.request.status.as_mut().unwrap().progress = None;
    let progress = decide(&world.seen, world.now).status.progress;
    world.seen.request.status.as_mut().unwrap().progress = progress;
    let switches = |seconds| {
        let steps = decide(
            &world.seen,
            world.now + jiff::SignedDuration::from_secs(seconds),
        )
        .steps;
        steps
            .iter()
            .any(|step| matches!(step, Step::PatchVm { cluster, .. } if cluster == EAST))
    };
    assert_eq!([299, 300].map(switches), [false, true]);
}
