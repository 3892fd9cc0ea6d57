//! The end of a protection gives the VM back, and loses nothing.

use farshore_common::{Seen, conditions};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;

use super::bring_up::story;
use super::world::{EAST, WEST, World, agrees, machine, observed, stop_both};
use crate::protection::decide;
use crate::protection::manifest::disks;
use crate::vm;

#[test]
fn the_conditions_of_a_request_that_goes_stay_current() {
    let mut world = World::new(observed());
    world.settle();
    world.delete();
    world.reconcile();
    agrees(world.seen.request.status.as_ref().unwrap());
    world.link = false;
    world.agent(EAST);
    world.agent(WEST);
    world.reconcile();
    assert_eq!(
        world.says("Connected").unwrap().0,
        "False",
        "the cut is seen"
    );
    let mut told = Vec::new();
    for _ in 0..60 {
        if world.gone {
            break;
        }
        world.reconcile();
        agrees(world.seen.request.status.as_ref().unwrap());
        let (status, _, message) = world.says("Unprotected").unwrap();
        assert_eq!(status, "False");
        // A step is one sentence until it lasts; then its cause and a command follow.
        let is_one_line = !message.contains(':') && message.ends_with('.');
        assert!(
            is_one_line || message.contains(" Run: kubectl "),
            "{message}"
        );
        assert_eq!(world.says("Protected").unwrap().2, message);
        if told.last() != Some(&message) {
            told.push(message);
        }
        for cluster in [EAST, WEST] {
            world.agent(cluster);
            world.kubevirt(cluster);
        }
    }
    assert!(world.gone);
    assert_eq!(world.says("DRBDCreated").unwrap().0, "False");
    insta::assert_snapshot!("unprotecting_step_by_step", told.join("\n"));
}

#[test]
fn unprotecting_gives_the_vm_back_as_it_was() {
    let mut world = World::new(observed());
    world.settle();
    world.seen.request.metadata.deletion_timestamp = Some(Time(world.now));
    let (world, told) = story(world);
    insta::assert_snapshot!(told);
    assert!(world.gone);
    let mut vm = world.seen.sides[EAST].vm.present().unwrap().clone();
    vm["metadata"]["resourceVersion"] = json!("1");
    assert_eq!(vm, machine());
    assert!(world.runs(EAST));
    assert!(world.seen.sides[WEST].vm.is_absent());
}

#[test]
fn a_stopped_vm_gets_its_own_disks_without_its_standby_if_they_are_up_to_date() {
    for state in [DiskState::UpToDate, DiskState::Diskless] {
        let mut world = World::new(observed());
        world.settle();
        world.delete();
        world.reconcile();
        world.reconcile();
        world.kubevirt(EAST);
        assert!(!world.runs(EAST));
        // No time passes, so no timeout starts it.
        for _ in 0..3 {
            if let Seen::Present(resource) = &mut world.side(EAST).resource {
                resource.status.as_mut().unwrap().disk_state = Some(state);
            }
            let decision = decide(&world.look(&[WEST]), world.now);
            world.act(&decision, usize::MAX);
            world.agent(EAST);
            world.kubevirt(EAST);
        }
        let is_back = state == DiskState::UpToDate;
        assert_eq!(world.runs(EAST), is_back);
        assert_eq!(world.resource(EAST).is_none(), is_back);
        assert!(!world.gone && world.resource(WEST).is_some());
        world.settle();
        assert!(world.gone && world.runs(EAST));
    }
}

/// A group that is stopped has halted its VMs, and only the annotation knows how they ran.
#[test]
fn unprotecting_a_halted_vm_keeps_how_it_ran() {
    let mut world = World::new(observed());
    world.settle();
    let Seen::Present(machine) = &mut world.side(EAST).vm else {
        panic!("no VM")
    };
    let ran = vm::annotation(machine, "siterecovery.trilio.io/run-strategy").map(str::to_owned);
    assert_eq!(ran, None, "it runs and remembers nothing");
    crate::run_state::hold(machine, crate::run_state::Guest::Alive);
    let ran = vm::annotation(machine, "siterecovery.trilio.io/run-strategy").map(str::to_owned);
    assert!(ran.is_some());
    world.settle();
    world.delete();
    world.settle();
    assert!(world.gone);
    let left = world.seen.sides[EAST].vm.present().unwrap();
    assert!(vm::is_halted(left) && disks::is_restored(left));
    let kept = vm::annotation(left, "siterecovery.trilio.io/run-strategy").map(str::to_owned);
    assert_eq!(kept, ran);
    let mut again = left.clone();
    crate::run_state::give_back(&mut again, crate::run_state::Guest::Absent);
    again["metadata"]["resourceVersion"] = json!("1");
    assert_eq!(again, self::machine());
}

#[test]
fn after_a_failover_unprotecting_keeps_the_vm_that_the_user_made() {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    world.settle();
    world.seen.request.metadata.deletion_timestamp = Some(Time(world.now));
    world.settle();
    assert!(world.gone);
    let old = world.seen.sides[EAST].vm.present().unwrap();
    assert!(vm::is_halted(old) && disks::is_restored(old));
    assert!(
        world.seen.sides[EAST].pvcs["db01-root"].present().is_some(),
        "the user's disk stays"
    );
    let new = world.seen.sides[WEST].vm.present().unwrap();
    assert!(disks::is_restored(new));
}

/// Deletes the request after its source was changed by hand while the VM runs on the other side.
fn unprotected_towards_the_wrong_side(cut: bool) -> World {
    let mut world = World::new(observed());
    world.settle();
    world.link = !cut;
    world.seen.request.spec.source_cluster = WEST.into();
    world.seen.request.metadata.deletion_timestamp = Some(Time(world.now));
    world.settle();
    world
}

#[test]
fn unprotecting_touches_nothing_while_the_vm_runs_on_the_side_that_is_to_lose_its_data() {
    for cut in [false, true] {
        let world = unprotected_towards_the_wrong_side(cut);
        assert!(!world.gone && world.runs(EAST) && !world.runs(WEST));
        for cluster in [EAST, WEST] {
            let machine = world.seen.sides[cluster].vm.present().unwrap();
            assert!(!disks::is_restored(machine), "{cluster}");
            assert!(world.resource(cluster).is_some());
        }
        let status = world.seen.request.status.clone().unwrap();
        let told = conditions::get(&status.conditions, "Protected").unwrap();
        assert!(
            told.message.contains("is running on east"),
            "{}",
            told.message
        );
    }
}

#[test]
fn unprotecting_keeps_the_newest_data_until_the_named_side_has_it() {
    let mut world = unprotected_towards_the_wrong_side(true);
    stop_both(&mut world);
    world.settle();
    assert!(!world.gone);
    for cluster in [EAST, WEST] {
        assert!(world.resource(cluster).is_some(), "{cluster}");
    }
    assert!(world.seen.sides[EAST].pvcs["db01-root"].present().is_some());
}

#[test]
fn unprotecting_waits_for_a_failover_and_for_a_dark_peer() {
    let mut world = World::new(observed());
    world.settle();
    world.seen.request.metadata.deletion_timestamp = Some(Time(world.now));
    world.seen.lock = Seen::Present(crate::activity::Lock::named("move-shop"));
    let decision = decide(&world.seen, world.now);
    assert_eq!(decision.steps, []);
    agrees(&decision.status);
    let waits = conditions::get(&decision.status.conditions, "Unprotected").unwrap();
    assert_eq!(waits.reason, "FailoverActive");
    insta::assert_snapshot!("unprotect_waits_for_a_failover", waits.message);
    assert_eq!(decision.status.phase, Some(ProtectionPhase::Protected));

    world.seen.lock = Seen::Absent;
    world.reconcile();
    let decision = decide(&world.look(&[WEST]), world.now);
    assert_eq!(decision.steps, []);
    let protected = conditions::get(&decision.status.conditions, "Protected").unwrap();
    assert_eq!(protected.reason, "ClusterUnreachable");
    insta::assert_snapshot!("unprotect_waits", protected.message);
}

/// It may have been deleted by mistake, and the VM has to be moved now.
#[test]
fn a_request_that_is_deleted_while_a_site_is_lost_protects_its_vm_until_that_is_back() {
    for by_node in [false, true] {
        let mut world = World::new(observed());
        world.settle();
        world.delete();
        let mut seen = match by_node {
            false => world.look(&[EAST]),
            true => world.seen.clone(),
        };
        seen.sides.get_mut(EAST).unwrap().node_lost = Seen::Present(by_node);
        let decision = decide(&seen, world.now);
        assert_ne!(decision.status.phase, Some(ProtectionPhase::Unprotecting));
        agrees(&decision.status);
        let told = conditions::get(&decision.status.conditions, "Unprotected").unwrap();
        assert_eq!(told.status, "False");
        insta::assert_snapshot!(
            format!("unprotect_waits_for_the_site_{by_node}"),
            told.message
        );
        world.settle();
        assert!(world.gone, "it goes when the site is back");
    }
}

/// A DRBDResource can be deleted by hand; the volume behind it stays, and with it what the VM wrote there.
#[test]
fn no_missing_object_makes_unprotecting_remove_newer_data() {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.delete();
    world.reconcile();
    let time = Time(world.now);
    let status = |resource: &mut Seen<DRBDResource>, role, state| {
        let Seen::Present(resource) = resource else {
            panic!("no DRBDResource")
        };
        let status = resource.status.as_mut().unwrap();
        (status.role, status.disk_state) = (Some(role), Some(state));
        status.connection_state = Some(ConnectionState::Connecting);
    };
    let old = |s: &mut World| {
        let resource = &mut s.side(EAST).resource;
        status(resource, Role::Secondary, DiskState::Outdated);
    };
    type Case<'a> = (&'a str, &'a dyn Fn(&mut World));
    let cases: [Case; 5] = [
        ("its own is outdated and being deleted", &|s| {
            old(s);
            let east = s.side(EAST);
            let (Seen::Present(resource), Seen::Present(vm)) = (&mut east.resource, &mut east.vm)
            else {
                panic!("no DRBDResource or VM")
            };
            resource.metadata.deletion_timestamp = Some(time.clone());
            disks::restore(vm);
        }),
        ("its own is a drained standby", &|s| {
            old(s);
            let resource = &mut s.side(WEST).resource;
            status(resource, Role::Primary, DiskState::UpToDate);
            let Seen::Present(resource) = &mut s.side(EAST).resource else {
                panic!("no DRBDResource")
            };
            resource.spec.role = Role::Secondary;
            resource.status.as_mut().unwrap().disk_state = None;
        }),
        ("the other side's is gone", &|s| {
            old(s);
            s.side(WEST).resource = Seen::Absent;
        }),
        ("the other side's is being deleted", &|s| {
            old(s);
            let Seen::Present(resource) = &mut s.side(WEST).resource else {
                panic!("no DRBDResource")
            };
            resource.metadata.deletion_timestamp = Some(time.clone());
        }),
        ("its own is gone and the other side was written", &|s| {
            let resource = &mut s.side(WEST).resource;
            status(resource, Role::Primary, DiskState::UpToDate);
            s.side(EAST).resource = Seen::Absent;
        }),
    ];
    for (name, change) in cases {
        let before = world.seen.clone();
        change(&mut world);
        let decision = decide(&world.seen, world.now);
        assert_eq!(decision.steps, [], "{name}");
        let told = conditions::get(&decision.status.conditions, "Unprotected").unwrap();
        assert!(told.message.contains("give-up-copy"), "{}", told.message);
        let notes = &mut world.seen.request.metadata.annotations;
        notes
            .get_or_insert_default()
            .insert(annotations::GIVE_UP_COPY.into(), "true".into());
        let decision = decide(&world.seen, world.now);
        assert_ne!(
            decision.steps,
            [],
            "{name}: a person gave the other copy up"
        );
        world.seen = before;
    }
}

#[test]
fn a_vm_that_lost_the_note_of_its_own_disks_gets_them_back_all_the_same() {
    let mut world = World::new(observed());
    world.settle();
    let Seen::Present(machine) = &mut world.side(EAST).vm else {
        panic!("no VM")
    };
    vm::annotate(machine, annotations::ORIGINAL_VOLUMES, None);
    world.delete();
    world.settle();
    assert!(world.gone && world.runs(EAST));
    let after = world.seen.sides[EAST].vm.present().unwrap();
    assert_eq!(vm::volumes(after), vm::volumes(&super::world::machine()));
}

/// The VM has moved to west since the hub's backup and is stopped there; east still says what it said before it was lost.
#[test]
fn a_hub_from_an_older_backup_removes_nothing_of_a_vm_that_has_moved() {
    let mut world = World::new(observed());
    world.settle();
    let Seen::Present(west) = &mut world.side(WEST).resource else {
        panic!("no DRBDResource")
    };
    (west.spec.role, west.spec.role_epoch) = (Role::Primary, 2);
    world.delete();
    for _ in 0..3 {
        assert_eq!(decide(&world.seen, world.now).steps, []);
        world.reconcile();
    }
    assert_eq!(world.says("Unprotected").unwrap().1, "HubBehind");
}

/// Both sides hold writes that the other lacks, and nobody has chosen: the request may have been deleted in despair.
#[test]
fn unprotecting_in_a_split_brain_waits_for_a_word() {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.delete();
    world.reconcile();
    for cluster in [EAST, WEST] {
        let Seen::Present(resource) = &mut world.side(cluster).resource else {
            panic!("no DRBDResource")
        };
        resource.status.as_mut().unwrap().split_brain = Some(true);
    }
    let decision = decide(&world.seen, world.now);
    assert_eq!(decision.steps, []);
    let told = conditions::get(&decision.status.conditions, "Unprotected").unwrap();
    insta::assert_snapshot!("unprotect_in_a_split_brain", told.message);
}

#[test]
fn unprotecting_stops_a_vm_that_lives_on_where_its_role_is_not() {
    let mut world = World::new(observed());
    world.settle();
    let Seen::Present(standby) = &mut world.side(WEST).vm else {
        panic!("no standby")
    };
    crate::run_state::give_back(standby, crate::run_state::Guest::Absent);
    world.side(WEST).vmi = Seen::Present(json!({"metadata": {"name": "db01"}}));
    world.delete();
    world.settle();
    assert!(world.gone && world.runs(EAST) && !world.runs(WEST));
}

/// It would cost a copy in a deletion that nobody thinks of yet.
#[test]
fn a_copy_can_only_be_given_up_while_a_deletion_waits_for_it() {
    let mut world = World::new(observed());
    world.settle();
    let notes = world
        .seen
        .request
        .metadata
        .annotations
        .get_or_insert_default();
    notes.insert(annotations::GIVE_UP_COPY.into(), "true".into());
    world.settle();
    let notes = world.seen.request.metadata.annotations.unwrap();
    assert!(!notes.contains_key(annotations::GIVE_UP_COPY));
}

#[test]
fn only_a_few_vms_restart_at_a_time_and_never_both_of_a_pair() {
    for (restarting, minutes_ago, waits) in [
        ("a b c", 0, false),
        ("a b c d", 0, true),
        ("a b c d", 11, false),
        ("db02", 0, true),
    ] {
        let mut world = World::new(observed());
        world.settle();
        world.delete();
        let since = world.now - jiff::SignedDuration::from_mins(minutes_ago);
        let begun = serde_json::json!({"type": "Unprotected", "status": "False", "reason": "Unprotecting", "message": "", "lastTransitionTime": since});
        let status = serde_json::json!({"phase": "Unprotecting", "conditions": [begun]});
        for name in restarting.split(' ') {
            let mut other = super::world::request(name, name);
            other.status = serde_json::from_value(status.clone()).unwrap();
            let seen = &mut world.seen;
            seen.removals.add(&seen.request, &other, world.now);
        }
        world.settle();
        assert_eq!(world.gone, !waits, "{restarting}");
        if waits {
            assert_eq!(world.says("Unprotected").unwrap().1, "WaitingForTurn");
            assert!(world.runs(EAST) && world.says("Protected").unwrap().0 == "True");
            world.seen.lock = Seen::Present(crate::activity::Lock::named("move-shop"));
            world.settle();
            assert!(crate::waits_to_be_unprotected(&world.seen.request));
        }
    }
}
