//! A disk is added to a protected VM, or removed from it.

use farshore_common::Seen;
use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::conditions::resource::UP_TO_DATE;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::json;

use super::world::{EAST, WEST, World, agrees, claim, observed, stop_both};
use crate::drbd::restore::{Disk, Phase, Restore};
use crate::protection::decide;
use crate::protection::manifest::disks;
use crate::vm::{self, Source};

/// A protected VM that gets a disk.
fn with_new_disk() -> World {
    let mut world = World::new(observed());
    world.settle();
    let new = serde_json::from_value(claim("db01-extra", "Block")).unwrap();
    let pvcs = &mut world.side(EAST).pvcs;
    pvcs.insert("db01-extra".into(), Seen::Present(new));
    world.add_disk(EAST);
    world
}

/// The claim behind the new disk of a cluster's VM.
fn extra(world: &World, cluster: &str) -> Option<String> {
    let vm = world.seen.sides[cluster].vm.present().unwrap();
    let volume = vm::volumes(vm).into_iter().find(|v| v.name == "extra")?;
    match volume.source {
        Source::Claim(claim) => Some(claim),
        other => panic!("{other:?}"),
    }
}

fn disks(world: &World, cluster: &str) -> (usize, bool) {
    let spec = &world.resource(cluster).unwrap().spec;
    (spec.volumes.len(), spec.joining.is_some())
}

/// Lets everybody move once.
fn step(world: &mut World) {
    world.reconcile();
    agrees(world.seen.request.status.as_ref().unwrap());
    for cluster in [EAST, WEST] {
        world.agent(cluster);
        world.kubevirt(cluster);
    }
}

/// Goes on until the new disk is half copied.
fn half_copied() -> World {
    let mut world = with_new_disk();
    while world.joined < 40 {
        step(&mut world);
    }
    assert_eq!(
        (disks(&world, EAST), disks(&world, WEST)),
        ((2, true), (2, true))
    );
    world
}

#[test]
fn a_disk_that_is_added_joins_the_others_while_the_vm_runs() {
    let mut world = with_new_disk();
    let mut told = Vec::new();
    for _ in 0..20 {
        let before = world.seen.sides[WEST].vm.clone();
        step(&mut world);
        assert!(world.runs(EAST));
        let (_, _, message) = world.says("Protected").unwrap();
        if told.last() != Some(&message) {
            told.push(message);
        }
        let changed = before != world.seen.sides[WEST].vm;
        let volumes = world.seen.request.status.as_ref().unwrap().volumes.len();
        assert!(
            !changed || world.joined == 100 || volumes == 3,
            "the standby gets whole disks alone"
        );
    }
    insta::assert_snapshot!("disk_joins", told.join("\n"));
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    assert_eq!(
        (disks(&world, EAST), disks(&world, WEST)),
        ((3, false), (3, false))
    );
    assert_eq!(world.seen.drbd_volumes.len(), 3);
    for cluster in [EAST, WEST] {
        assert_eq!(extra(&world, cluster).unwrap(), "db01-extra-drbd");
    }
    assert_eq!(world.settle(), 0, "and then nothing more is written");

    // It moves with the others, and is the VM's own when protection ends.
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    world.delete();
    world.settle();
    assert!(world.gone);
    for cluster in [EAST, WEST] {
        assert_eq!(extra(&world, cluster).unwrap(), "db01-extra");
    }
}

/// The standby VM names what is on its side, and nothing else: it could not start.
#[test]
fn disks_that_are_added_together_join_one_after_the_other() {
    let mut world = with_new_disk();
    let second = serde_json::from_value(claim("db01-second", "Block")).unwrap();
    let pvcs = &mut world.side(EAST).pvcs;
    pvcs.insert("db01-second".into(), Seen::Present(second));
    let Seen::Present(machine) = &mut world.side(EAST).vm else {
        panic!("no VM")
    };
    let volumes = machine.pointer_mut("/spec/template/spec/volumes").unwrap();
    let new = json!({"name": "second", "persistentVolumeClaim": {"claimName": "db01-second"}});
    volumes.as_array_mut().unwrap().push(new);
    for _ in 0..40 {
        step(&mut world);
        let standby = vm::volumes(world.seen.sides[WEST].vm.present().unwrap());
        let claims = standby.into_iter().filter_map(|v| match v.source {
            Source::Claim(claim) => Some(claim),
            _ => None,
        });
        let there = &world.seen.sides[WEST].pvcs;
        for claim in claims {
            let own = claim.strip_suffix("-drbd").unwrap();
            assert!(there[own].present().is_some(), "{claim}");
        }
    }
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    assert_eq!(
        (disks(&world, EAST), disks(&world, WEST)),
        ((4, false), (4, false))
    );
    assert_eq!(world.settle(), 0);
}

/// It was added while the VM was down, or the VM was restarted before anybody looked: DRBD would not see its writes.
#[test]
fn a_disk_that_the_vm_writes_to_joins_when_the_vm_is_restarted() {
    let mut world = with_new_disk();
    let runs = json!({"metadata": {}, "spec": {"volumes": [
        {"name": "extra", "persistentVolumeClaim": {"claimName": "db01-extra"}},
    ]}});
    world.side(EAST).vmi = Seen::Present(runs);
    world.settle();
    assert!(world.resource(EAST).unwrap().spec.options.joining_staged);
    assert_eq!(disks(&world, WEST), (2, false));
    assert_eq!(extra(&world, EAST).unwrap(), "db01-extra-drbd");
    insta::assert_snapshot!("disk_in_use", world.says("Protected").unwrap().2);
    world.side(EAST).vmi = Seen::Absent;
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    assert_eq!(disks(&world, EAST), (3, false));
}

/// The other site got the disk after the roles had changed once, and is left before the VM there heard of it.
#[test]
fn a_disk_that_was_left_behind_is_taken_out_of_the_vm_that_becomes_the_standby() {
    let mut world = half_copied();
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    let notes = &mut world.seen.request.metadata.annotations;
    let notes = notes.get_or_insert_default();
    notes.insert(annotations::FORCE_PRIMARY.into(), "2".into());
    world.settle();
    assert_eq!((extra(&world, EAST), extra(&world, WEST)), (None, None));
}

/// Half a copy must not take the place of the disk: what was written to it stays where it is.
#[test]
fn a_disk_that_is_half_copied_stays_behind_when_its_site_is_lost() {
    for returns in [false, true] {
        let mut world = half_copied();
        stop_both(&mut world);
        world.seen.request.spec.source_cluster = WEST.into();
        let notes = world
            .seen
            .request
            .metadata
            .annotations
            .get_or_insert_default();
        notes.insert(annotations::FORCE_PRIMARY.into(), "2".into());
        let dark = world.seen.sides.remove(EAST).unwrap();
        world
            .seen
            .sides
            .insert(EAST.into(), crate::protection::Side::unreachable("timeout"));
        for _ in 0..6 {
            world.reconcile();
            assert!(disks(&world, WEST) == (2, false) || world.role(WEST) != Some(Role::Primary));
            world.agent(WEST);
        }
        assert_eq!(world.role(WEST), Some(Role::Primary));
        assert_eq!(
            (disks(&world, WEST), extra(&world, WEST)),
            ((2, false), None)
        );
        world.seen.sides.insert(EAST.into(), dark);
        if returns {
            // Nothing was started there, and the roles go back.
            world.seen.request.spec.source_cluster = EAST.into();
            world.settle();
            assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
            assert_eq!(disks(&world, EAST), (3, false), "it joins anew");
            assert_eq!(extra(&world, WEST).unwrap(), "db01-extra-drbd");
        } else {
            world.settle();
            assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
            assert_eq!(disks(&world, EAST), (2, false));
            assert!(
                world.seen.sides[EAST].pvcs["db01-extra"]
                    .present()
                    .is_some()
            );
        }
    }
}

#[test]
fn a_disk_that_is_taken_out_again_leaves_nothing() {
    let mut world = half_copied();
    world.remove_disk(EAST);
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    assert_eq!(
        (disks(&world, EAST), disks(&world, WEST)),
        ((2, false), (2, false))
    );
    let vm = world.seen.sides[EAST].vm.present().unwrap();
    let kept = vm::annotation(vm, annotations::ORIGINAL_VOLUMES).unwrap();
    assert!(!kept.contains("extra"), "{kept}");
    assert!(
        world.seen.sides[EAST].pvcs["db01-extra"]
            .present()
            .is_some()
    );
    assert!(
        world.seen.sides[WEST]
            .pvcs
            .get("db01-extra")
            .is_none_or(Seen::is_absent)
    );
}

#[test]
fn a_removal_gives_the_vm_a_disk_that_was_half_copied() {
    let mut world = half_copied();
    world.delete();
    world.settle();
    assert!(world.gone && world.runs(EAST));
    assert_eq!(extra(&world, EAST).unwrap(), "db01-extra");
    assert!(disks::is_restored(
        world.seen.sides[EAST].vm.present().unwrap()
    ));
    let left = world.seen.sides[WEST]
        .pvcs
        .get("db01-extra")
        .and_then(Seen::present);
    assert!(left.is_none(), "{left:?}");
}

/// Takes the first disk out of a cluster's VM.
fn remove_root(world: &mut World, cluster: &str) {
    let Seen::Present(machine) = &mut world.side(cluster).vm else {
        panic!("no VM")
    };
    let volumes = machine.pointer_mut("/spec/template/spec/volumes").unwrap();
    volumes.as_array_mut().unwrap().remove(0);
}

#[test]
fn a_removed_disk_is_replicated_until_the_vm_lets_go_and_the_other_keeps_its_index() {
    let mut world = World::new(observed());
    world.settle();
    world.side(EAST).vmi = Seen::Present(json!({"metadata": {}, "spec": {"volumes": [
        {"name": "root", "persistentVolumeClaim": {"claimName": "db01-root-drbd"}},
    ]}}));
    world.phases.clear();
    remove_root(&mut world, EAST);
    world.settle();
    assert_eq!(disks(&world, WEST), (2, false));
    let standby = vm::volumes(world.seen.sides[WEST].vm.present().unwrap());
    assert_eq!(standby[0].name, "data");

    world.side(EAST).vmi = Seen::Absent;
    world.settle();
    assert_eq!(world.phases, [ProtectionPhase::Protected]);
    for cluster in [EAST, WEST] {
        let volumes = &world.resource(cluster).unwrap().spec.volumes;
        assert_eq!(Vec::from_iter(volumes.iter().map(|v| v.index)), [1]);
        let is_deleted = world.seen.sides[cluster].pvcs["db01-root"].is_absent();
        assert_eq!(is_deleted, cluster == WEST);
    }
    assert_eq!(world.seen.drbd_volumes.len(), 1);
    assert_eq!(world.seen.request.leaving(), None);
}

#[test]
fn a_disk_that_is_removed_after_a_failover_outlasts_the_protection() {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    world.settle();
    remove_root(&mut world, WEST);
    world.settle();
    assert_eq!(disks(&world, EAST), (1, false));
    world.seen.request.spec.source_cluster = EAST.into();
    world.settle();
    world.delete();
    world.settle();
    assert!(world.gone);
    let west = &world.seen.sides[WEST].pvcs;
    assert!(west["db01-root"].present().is_some() && west["db01-data"].is_absent());
}

#[test]
fn the_replica_of_a_removed_disk_stays_if_the_site_that_kept_its_data_has_lost_it() {
    for is_lost in [false, true] {
        let mut world = World::new(observed());
        world.settle();
        remove_root(&mut world, EAST);
        for _ in 0..10 {
            if world.seen.request.leaving().is_none() {
                step(&mut world);
            }
        }
        assert!(world.seen.request.leaving().is_some());
        stop_both(&mut world);
        world.seen.request.spec.source_cluster = WEST.into();
        if is_lost {
            let pvcs = &mut world.side(EAST).pvcs;
            pvcs.insert("db01-root".into(), Seen::Absent);
        }
        world.settle();
        assert_eq!(world.seen.request.leaving(), None);
        let replica = &world.seen.sides[WEST].pvcs["db01-root"];
        assert_eq!(replica.present().is_some(), is_lost);
    }
}

#[test]
fn a_copy_that_became_writable_outlasts_its_volume_and_its_protection() {
    let set = |world: &mut World, read_only: bool| {
        let Seen::Present(machine) = &mut world.side(EAST).vm else {
            panic!("no VM")
        };
        machine["spec"]["template"]["spec"]["domain"]["devices"] =
            json!({"disks": [{"name": "root", "disk": {"readonly": read_only}}]});
    };
    for (read_only, unprotects) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut world = World::new(observed());
        set(&mut world, true);
        world.settle();
        let copy = world.seen.request.volumes()[0].pvc.clone();
        set(&mut world, read_only);
        world.settle();
        match unprotects {
            true => world.delete(),
            false => remove_root(&mut world, EAST),
        }
        world.settle();
        let east = &world.seen.sides[EAST];
        assert_eq!(east.pvcs[&copy].is_absent(), read_only);
        let is_used = vm::volumes(east.vm.present().unwrap())[0].source == Source::Claim(copy);
        assert_eq!(is_used, unprotects && !read_only);
    }
}

#[test]
fn a_rebuilt_hub_finishes_the_removal_of_a_disk() {
    // The site that the old hub did not reach any more still has the disk.
    for missed in [&[WEST][..], &[EAST], &[]] {
        let mut world = World::new(observed());
        world.settle();
        remove_root(&mut world, EAST);
        while world.seen.request.leaving().is_none() {
            step(&mut world);
        }
        let decision = decide(&world.look(missed), world.now);
        world.act(&decision, usize::MAX);
        for cluster in [EAST, WEST] {
            assert_eq!(disks(&world, cluster).0 == 2, missed.contains(&cluster));
            // Adoption goes by this condition, which this world's agent does not set.
            let now = world.now;
            let Seen::Present(resource) = &mut world.side(cluster).resource else {
                panic!("no DRBDResource")
            };
            let all = &mut resource.status.as_mut().unwrap().conditions;
            conditions::set(all, UP_TO_DATE, Truth::True, "UpToDate", "", None, now);
        }

        world.seen.request.status = None;
        world.seen.request.metadata.uid = Some("rebuilt".into());
        world.seen.drbd_volumes.clear();
        world.settle();
        assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
        assert_eq!(world.seen.request.leaving(), None);
        for cluster in [EAST, WEST] {
            let side = &world.seen.sides[cluster];
            assert_eq!(disks(&world, cluster), (1, false), "{missed:?}");
            assert_eq!(side.pvcs["db01-root"].is_absent(), cluster == WEST);
            assert_eq!(side.leaving(), None);
        }
    }
}

#[test]
fn a_status_needs_no_field_of_disk_changes_until_there_is_one() {
    let mut world = World::new(observed());
    world.settle();
    let stored = json!(world.seen.request.status);
    assert_eq!(stored.get("leaving").or(stored.get("volumeIndexes")), None);
    world.seen.request.status = serde_json::from_value(stored).unwrap();
    let request = &world.seen.request;
    let indexes = request.volumes().iter().map(|v| request.index_of(v));
    assert_eq!(Vec::from_iter(indexes), [0, 1]);
}

#[test]
fn disks_are_neither_added_nor_removed_until_a_restore_has_ended() {
    let mut removing = World::new(observed());
    removing.settle();
    remove_root(&mut removing, EAST);
    for (mut world, after) in [(removing, 1), (with_new_disk(), 3)] {
        let until = "2100-01-01T00:00:00Z".parse().unwrap();
        let replica = world.resource(WEST).unwrap();
        let data = &replica.spec.volumes[1];
        let restored = vec![Disk::new(replica, data, data)];
        let mut record = Restore::new("r", "shop", "noon", restored, until);
        for (phases, count) in [
            (&[Phase::Readable, Phase::Cloned][..], 2),
            (&[Phase::Detached, Phase::Swapped], after),
        ] {
            for phase in phases {
                record.reach(*phase);
            }
            let Seen::Present(resource) = &mut world.side(WEST).resource else {
                panic!("no DRBDResource")
            };
            resource.spec.restore = Some(Box::new(record.clone()));
            (0..20).for_each(|_| step(&mut world));
            assert_eq!(
                [EAST, WEST].map(|it| disks(&world, it)),
                [(count, false); 2]
            );
        }
    }
}

#[test]
fn a_claim_that_takes_the_name_of_a_planned_replica_is_not_overwritten() {
    for (mut world, name) in [
        (World::new(observed()), "db01-root"),
        (with_new_disk(), "db01-extra"),
    ] {
        while !world.seen.request.all_volumes().any(|it| it.pvc == name) {
            world.reconcile();
        }
        let foreign = serde_json::from_value(claim(name, "Block")).unwrap();
        world
            .side(WEST)
            .pvcs
            .insert(name.into(), Seen::Present(foreign));
        (0..20).for_each(|_| step(&mut world));
        let standby = world.resource(WEST);
        assert!(standby.is_none_or(|it| it.spec.all_volumes().all(|v| v.pvc_name != name)));
        let (_, _, message) = world.says("Protected").unwrap();
        assert!(
            message.contains(name) && message.contains("overwrite"),
            "{message}"
        );
    }
}
