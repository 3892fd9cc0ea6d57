//! What a protected VM is said to be while its world changes.

use farshore_common::{Seen, conditions};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::json;

use super::world::{EAST, WEST, World, agrees, claim, machine, observed, stop_both};
use crate::protection::{Side, Step, decide};
use crate::vm;

#[test]
fn an_added_disk_is_said_loudly_until_it_is_detached() {
    for running_only in [false, true] {
        let mut world = World::new(observed());
        world.settle();
        if running_only {
            // As `virtctl addvolume` does without --persist.
            world.side(EAST).vmi = Seen::Present(json!({"metadata": {}, "spec": {"volumes": [
                {"name": "extra", "persistentVolumeClaim": {"claimName": "db01-extra", "hotpluggable": true}},
            ]}}));
        } else {
            world.add_disk(EAST);
        }
        let standby = world.seen.sides[WEST].vm.clone();
        let decision = decide(&world.seen, world.now);
        let told: Vec<_> = decision
            .notes
            .iter()
            .map(|n| (n.warning, n.reason.as_str()))
            .collect();
        assert_eq!(told, [(true, "UnreplicatedVolume")]);
        world.settle();
        agrees(world.seen.request.status.as_ref().unwrap());
        assert_eq!(world.phase(), Some(ProtectionPhase::Degraded));
        let (status, reason, message) = world.says("Protected").unwrap();
        assert_eq!(
            (status.as_str(), reason.as_str()),
            ("False", "UnreplicatedVolume")
        );
        if !running_only {
            insta::assert_snapshot!("unreplicated_volume", message);
        }
        assert!(message.contains("volume extra"), "{message}");
        assert_eq!(
            world.seen.sides[WEST].vm, standby,
            "the standby can still start"
        );
        assert_eq!(world.says("StandbyInStep").unwrap().1, "UnreplicatedVolume");
        assert!(decide(&world.seen, world.now).notes.is_empty());

        world.link = false;
        world.settle();
        let (_, reason, message) = world.says("Protected").unwrap();
        assert_eq!(reason, "UnreplicatedVolume");
        assert!(
            message.contains(". Also, ") && message.contains("not connected"),
            "{message}"
        );
        world.link = true;
        if running_only {
            world.side(EAST).vmi = Seen::Present(json!({"metadata": {}}));
        } else {
            world.remove_disk(EAST);
        }
        world.settle();
        assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
        assert_eq!(world.says("Protected").unwrap().0, "True");
        assert_eq!(world.says("StandbyInStep").unwrap().0, "True");
    }
}

#[test]
fn a_claim_that_placement_made_larger_does_not_enlarge_its_disk() {
    let mut world = World::new(observed());
    world.settle();
    for (ours, grows) in [(900_i64 << 30, false), (800 << 30, true)] {
        let mut large = claim("db01-data", "Block");
        large["metadata"]["annotations"][crate::placement::REQUESTED_BYTES] =
            json!(ours.to_string());
        large["spec"]["resources"]["requests"]["storage"] = json!("900Gi");
        large["status"]["capacity"]["storage"] = json!("900Gi");
        let large = Seen::Present(serde_json::from_value(large).unwrap());
        world.side(EAST).pvcs.insert("db01-data".into(), large);
        world.settle();
        assert_eq!(
            world.seen.request.volumes()[1].size_bytes == 900 << 30,
            grows
        );
    }
}

#[test]
fn a_grown_disk_grows_on_both_sides_while_the_vm_stays_protected() {
    let mut world = World::new(observed());
    world.settle();
    let resize = |world: &mut World, asked: &str, has: &str| {
        let mut grown = claim("db01-data", "Block");
        grown["spec"]["resources"]["requests"]["storage"] = json!(asked);
        grown["status"]["capacity"]["storage"] = json!(has);
        grown["metadata"] = json!(world.seen.sides[EAST].claim("db01-data").unwrap().metadata);
        let grown = serde_json::from_value(grown).unwrap();
        let pvcs = &mut world.side(EAST).pvcs;
        pvcs.insert("db01-data".into(), Seen::Present(grown));
    };
    let sizes = |world: &World| {
        let of = |r: &farshore_site_recovery_api::DRBDResource| r.spec.volumes[1].size_bytes >> 30;
        let view = world
            .seen
            .drbd_volumes
            .iter()
            .find(|v| v.spec.volume_index == 1);
        let view = view.unwrap().spec.size_bytes >> 30;
        [
            of(world.resource(EAST).unwrap()),
            of(world.resource(WEST).unwrap()),
            view,
        ]
    };
    // Nobody asked for what the storage gives beyond the request.
    resize(&mut world, "1Gi", "2Gi");
    assert_eq!(decide(&world.seen, world.now).steps, []);
    // While the two sides differ, the size stays.
    resize(&mut world, "3Gi", "3Gi");
    world.link = false;
    for cluster in [EAST, WEST] {
        world.agent(cluster);
    }
    world.reconcile();
    world.reconcile();
    assert_eq!(sizes(&world), [1; 3]);
    let (status, _, message) = world.says("ResizePending").unwrap();
    assert_eq!(status, "True");
    insta::assert_snapshot!("resize_pending", message);
    world.link = true;
    world.settle();
    assert_eq!(sizes(&world), [3; 3]);
    assert_eq!(world.says("ResizePending"), None);
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    // A disk does not shrink.
    resize(&mut world, "1Gi", "1Gi");
    world.settle();
    assert_eq!(sizes(&world), [3; 3]);
}

#[test]
fn a_standby_that_cannot_be_written_is_not_called_in_step() {
    let mut world = World::new(observed());
    world.settle();
    let Seen::Present(machine) = &mut world.side(EAST).vm else {
        panic!()
    };
    machine["spec"]["template"]["spec"]["domain"]["cpu"]["cores"] = json!(16);
    world.seen.trouble = Some("VirtualMachine shop/db01 was refused".into());
    let status = decide(&world.seen, world.now).status;
    let told = conditions::get(&status.conditions, "StandbyInStep").unwrap();
    assert_eq!(
        (told.status.as_str(), told.reason.as_str()),
        ("False", "NotWritten")
    );
    assert!(told.message.contains("was refused"), "{}", told.message);
}

#[test]
fn a_shared_secret_that_is_deleted_by_hand_is_made_again() {
    for cluster in [EAST, WEST] {
        let mut world = World::new(observed());
        world.settle();
        world.side(cluster).secret = Seen::Absent;
        let decision = decide(&world.seen, world.now);
        assert!(decision.steps.contains(&Step::ShareSecret), "{cluster}");
        world.side(cluster).secret = Seen::Unknown("timeout".into());
        let decision = decide(&world.seen, world.now);
        assert!(!decision.steps.contains(&Step::ShareSecret), "{cluster}");
    }
}

#[test]
fn a_pair_of_which_nothing_is_left_is_told_as_that() {
    let mut world = World::new(observed());
    world.settle();
    for cluster in [EAST, WEST] {
        world.side(cluster).resource = Seen::Absent;
    }
    world.reconcile();
    let (_, _, message) = world.says("Protected").unwrap();
    for part in [
        "east and west are gone",
        "delete this ProtectionRequest",
        "Then start the VM there",
        "describe vm",
    ] {
        assert!(message.contains(part), "{part}: {message}");
    }
    let (_, _, message) = world.says("DRBDCreated").unwrap();
    assert!(message.contains("gone from east and west"), "{message}");
}

#[test]
fn a_settled_world_wants_nothing() {
    let mut world = World::new(observed());
    world.settle();
    let decision = decide(&world.seen, world.now);
    assert_eq!(decision.steps, []);
    assert_eq!(decision.notes, []);
    assert_eq!(Some(decision.status), world.seen.request.status);
}

#[test]
fn the_template_follows_the_source_in_either_direction() {
    let mut world = World::new(observed());
    world.settle();
    for (source, standby) in [(EAST, WEST), (WEST, EAST)] {
        if source == WEST {
            stop_both(&mut world);
            world.seen.request.spec.source_cluster = WEST.into();
            world.settle();
        }
        let Seen::Present(machine) = &mut world.side(source).vm else {
            panic!()
        };
        machine["spec"]["template"]["spec"]["domain"]["cpu"]["cores"] =
            json!(source.len() * 7 + usize::from(source == WEST));
        let want = machine["spec"]["template"]["spec"]["domain"].clone();
        world.settle();
        let copy = world.seen.sides[standby].vm.present().unwrap();
        assert_eq!(
            copy["spec"]["template"]["spec"]["domain"]["cpu"], want["cpu"],
            "{source} → {standby}"
        );
        assert!(vm::is_halted(copy));
        assert_eq!(
            copy["spec"]["template"]["spec"]["nodeSelector"]["kubernetes.io/hostname"],
            format!("{standby}-1")
        );
    }
}

#[test]
fn a_cut_link_degrades_and_heals() {
    let mut world = World::new(observed());
    world.settle();
    world.link = false;
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Degraded));
    let status = world.seen.request.status.clone().unwrap();
    let protected = conditions::get(&status.conditions, "Protected").unwrap();
    assert_eq!(protected.reason, "PeerDisconnected");
    insta::assert_snapshot!("degraded", protected.message);
    world.link = true;
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
}

#[test]
fn a_split_brain_is_told_with_the_command_that_ends_it() {
    let mut world = World::new(observed());
    world.settle();
    let Seen::Present(resource) = &mut world.side(WEST).resource else {
        panic!()
    };
    let told = resource.status.as_mut().unwrap();
    (told.split_brain, told.out_of_sync_bytes) = (Some(true), Some(3 << 20));
    let Seen::Present(resource) = &mut world.side(EAST).resource else {
        panic!()
    };
    resource.status.as_mut().unwrap().out_of_sync_bytes = Some(0);
    let status = decide(&world.seen, world.now).status;
    let told = conditions::get(&status.conditions, "SplitBrain").unwrap();
    let both = "wrote while disconnected (cluster east 0 B, cluster west 3 MiB).";
    assert!(told.message.contains(both), "{}", told.message);
    let told = conditions::get(&status.conditions, "Protected").unwrap();
    assert_eq!(told.reason, "SplitBrainDetected");
    for part in [
        "choose which data to keep",
        "kubectl -n dr-metro1 annotate --overwrite protectionrequest db01 siterecovery.trilio.io/resolve-split-brain=<cluster>",
    ] {
        assert!(told.message.contains(part), "{part}: {}", told.message);
    }
    assert!(!told.message.contains("resyncs when"), "{}", told.message);
}

/// Each disk replicates by itself: one that only the source wrote to has been copied again when the split of another is
/// seen.
#[test]
fn no_vm_gets_disks_of_two_histories() {
    for witnesses in [&[EAST, WEST][..], &[EAST], &[WEST]] {
        only_the_whole_side_can_be_kept(witnesses);
    }
}

fn only_the_whole_side_can_be_kept(witnesses: &[&str]) {
    let mut world = World::new(observed());
    world.settle();
    for cluster in [EAST, WEST] {
        let Seen::Present(resource) = &mut world.side(cluster).resource else {
            panic!()
        };
        let status = resource.status.as_mut().unwrap();
        status.split_brain = Some(witnesses.contains(&cluster));
        status.volumes[0].connection_state = match witnesses.contains(&cluster) {
            true => ConnectionState::StandAlone,
            false => ConnectionState::Connecting,
        };
        assert_eq!(
            status.volumes[1].connection_state,
            ConnectionState::Connected
        );
    }
    let name = "siterecovery.trilio.io/resolve-split-brain";
    let told_to_keep = |world: &World| {
        let steps = decide(&world.seen, world.now).steps;
        let patches = steps.into_iter().filter_map(|step| match step {
            Step::PatchResource { .. } => step.patch(&world.seen)?["metadata"]["annotations"][name]
                .as_str()
                .map(str::to_owned),
            _ => None,
        });
        patches.collect::<Vec<_>>()
    };
    for (chosen, kept) in [(WEST, vec![]), (EAST, vec![EAST, EAST])] {
        let notes = &mut world.seen.request.metadata.annotations;
        notes
            .get_or_insert_default()
            .insert(name.into(), chosen.into());
        assert_eq!(told_to_keep(&world), kept);
    }
    world.seen.request.metadata.annotations = None;
    world.reconcile();
    let (_, _, message) = world.says("SplitBrain").unwrap();
    assert!(
        message.contains("only the data of east is consistent"),
        "{message}"
    );
}

/// The copy is removed when a person says so and the source is there to copy from, and at no other time.
fn gives_up_its_copy_for_a_word(world: &mut World) {
    let removes = |world: &World| {
        let decision = decide(&world.seen, world.now);
        assert_ne!(decision.status.phase, Some(ProtectionPhase::Protected));
        let cluster = WEST.to_owned();
        decision.steps.contains(&Step::DeleteResource { cluster })
    };
    world.reconcile();
    assert!(!removes(world), "nobody gave it up");
    let name = "siterecovery.trilio.io/resolve-split-brain".to_owned();
    let notes = &mut world.seen.request.metadata.annotations;
    notes.get_or_insert_default().insert(name, EAST.into());
    let east = std::mem::replace(world.side(EAST), Side::unreachable("timeout"));
    assert!(!removes(world), "it may be all that is left");
    *world.side(EAST) = east;
    assert!(removes(world));
    world.settle();
}

/// DRBD knows nothing of what was written beside it, and would call the two sides equal.
#[test]
fn what_was_written_beside_drbd_is_copied_anew() {
    let mut world = World::new(observed());
    world.settle();
    let swapped = world.seen.sides[EAST].vm.clone();
    world.side(EAST).vm = Seen::Present(machine());
    world.side(EAST).vmi = Seen::Present(json!({"metadata": {"name": "db01"}}));
    world.reconcile();
    assert_eq!(world.phase(), Some(ProtectionPhase::Degraded));
    world.side(EAST).vm = swapped;
    gives_up_its_copy_for_a_word(&mut world);
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
}

#[test]
fn one_disk_of_several_that_was_written_beside_drbd_is_copied_anew() {
    let mut world = World::new(observed());
    world.settle();
    let own = &super::world::machine()["spec"]["template"]["spec"]["volumes"][0];
    let beside = json!({"spec": {"volumes": [own]}, "status": {"phase": "Running"}});
    let before = std::mem::replace(&mut world.side(EAST).vmi, Seen::Present(beside));
    world.reconcile();
    world.side(EAST).vmi = before;
    gives_up_its_copy_for_a_word(&mut world);
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
}

/// Nobody knows what it ran from before it was looked at.
#[test]
fn a_vm_that_was_made_anew_is_marked_and_copied_anew() {
    let mut world = World::new(observed());
    world.settle();
    let Seen::Present(machine) = &mut world.side(EAST).vm else {
        panic!("no VM")
    };
    machine["metadata"]["annotations"] = json!({});
    machine["metadata"]["labels"] = json!({});
    gives_up_its_copy_for_a_word(&mut world);
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    let machine = world.seen.sides[EAST].vm.present().unwrap();
    assert!(crate::protection::manifest::disks::owner(machine).is_some());
}

#[test]
fn a_label_that_somebody_took_off_a_resource_is_put_on_again() {
    let mut world = World::new(observed());
    world.settle();
    for cluster in [EAST, WEST] {
        let Seen::Present(resource) = &mut world.side(cluster).resource else {
            panic!()
        };
        let before = resource.metadata.labels.take();
        assert!(before.is_some());
        world.settle();
        assert_eq!(world.resource(cluster).unwrap().metadata.labels, before);
    }
}

/// As after an etcd of last week was put back: what runs must go on.
#[test]
fn a_hub_with_older_roles_than_its_sites_touches_nothing_that_runs() {
    let mut world = World::new(observed());
    world.settle();
    let old = world.seen.request.clone();
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    world.settle();

    world.seen.request = old;
    let decision = decide(&world.seen, world.now);
    assert_eq!(decision.steps, []);
    let told = conditions::get(&decision.status.conditions, "Protected").unwrap();
    assert_eq!(told.reason, "HubBehind");
    assert!(
        told.message.contains("the VM is assigned to west"),
        "{}",
        told.message
    );

    world.seen.request.spec.source_cluster = WEST.into();
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    assert_eq!(world.role(WEST), Some(Role::Primary));
}

#[test]
fn what_is_given_up_in_a_split_brain_is_told_once() {
    let mut world = World::new(observed());
    world.settle();
    let Seen::Present(resource) = &mut world.side(WEST).resource else {
        panic!()
    };
    resource.status.as_mut().unwrap().split_brain = Some(true);
    world.reconcile();
    let told = |world: &World| {
        let notes = decide(&world.seen, world.now).notes;
        let decided = notes
            .into_iter()
            .filter(|n| n.reason == "SplitBrainDecided");
        decided.map(|n| n.message).collect::<Vec<_>>()
    };
    assert_eq!(told(&world), [""; 0]);
    let notes = world
        .seen
        .request
        .metadata
        .annotations
        .get_or_insert_default();
    notes.insert(
        "siterecovery.trilio.io/resolve-split-brain".into(),
        WEST.into(),
    );
    let message = &told(&world)[0];
    assert!(message.contains("What east wrote"), "{message}");
    world.reconcile();
    assert_eq!(told(&world), [""; 0]);
}

#[test]
fn a_side_that_is_going_is_degraded_although_it_still_replicates() {
    for cluster in [EAST, WEST] {
        for deleted in [true, false] {
            let mut world = World::new(observed());
            world.settle();
            let now = world.now;
            let Seen::Present(resource) = &mut world.side(cluster).resource else {
                panic!()
            };
            if deleted {
                resource.metadata.deletion_timestamp =
                    Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(now));
            } else {
                conditions::set(
                    &mut resource.status.as_mut().unwrap().conditions,
                    "BackingReady",
                    conditions::Truth::False,
                    "VolumeLost",
                    "PersistentVolume pv-1 is gone",
                    None,
                    now,
                );
            }
            let decision = decide(&world.seen, world.now);
            assert_eq!(decision.status.phase, Some(ProtectionPhase::Degraded));
            let protected = conditions::get(&decision.status.conditions, "Protected").unwrap();
            let (reason, fact) = if deleted {
                ("ResourceBeingDeleted", "is being deleted")
            } else {
                ("VolumeLost", "PersistentVolume pv-1 is gone")
            };
            assert_eq!(protected.reason, reason);
            let look = format!("Run: kubectl --context {cluster} ");
            for part in [fact, look.as_str()] {
                assert!(protected.message.contains(part), "{}", protected.message);
            }
        }
    }
}

#[test]
fn a_dark_cluster_degrades_and_nothing_is_taken_for_gone() {
    let mut world = World::new(observed());
    world.settle();
    for dark in [EAST, WEST] {
        let decision = decide(&world.look(&[dark]), world.now);
        assert_eq!(decision.status.phase, Some(ProtectionPhase::Degraded));
        let protected = conditions::get(&decision.status.conditions, "Protected").unwrap();
        assert_eq!(protected.reason, "ClusterUnreachable");
        let creates = |s: &Step| matches!(s, Step::CreateVm { .. } | Step::CreateResource { .. });
        assert!(!decision.steps.iter().any(creates), "{:?}", decision.steps);
    }
}

#[test]
fn what_cannot_be_seen_is_not_called_created() {
    for dark in [EAST, WEST] {
        let mut world = World::new(observed());
        world.settle();
        assert_eq!(world.says("DRBDCreated").unwrap().0, "True");
        let lit = world.seen.clone();
        for round in 0..3 {
            world.seen = world.look(&[dark]);
            let wrote = world.reconcile();
            assert_eq!(wrote, round == 0, "an unchanged darkness is told once");
        }
        let (status, reason, message) = world.says("DRBDCreated").unwrap();
        assert_eq!(
            (status.as_str(), reason.as_str()),
            ("Unknown", "ClusterUnreachable")
        );
        assert!(
            message.contains(&format!("cluster {dark} cannot be read")),
            "{message}"
        );
        let status = world.seen.request.status.take();
        world.seen = lit;
        world.seen.request.status = status;
        world.settle();
        assert_eq!(world.says("DRBDCreated").unwrap().0, "True");
    }
}

#[test]
fn a_cut_link_with_nothing_to_copy_says_why_it_is_not_called_100_percent() {
    let mut world = World::new(observed());
    world.settle();
    let status = world.seen.request.status.clone().unwrap();
    assert_eq!(status.sync_percent, Some(100));
    world.link = false;
    world.settle();
    let status = world.seen.request.status.clone().unwrap();
    assert_eq!(status.sync_percent, Some(99));
    assert_eq!(status.volumes[0].out_of_sync_bytes, Some(0));
    let (truth, _, message) = world.says("Synced").unwrap();
    assert_eq!(truth, "False");
    assert!(message.contains("No block is known to differ"), "{message}");
}

#[test]
fn a_gone_standby_resource_is_not_called_created() {
    let mut world = World::new(observed());
    world.settle();
    world.side(WEST).resource = Seen::Absent;
    world.reconcile();
    let (status, reason, _) = world.says("DRBDCreated").unwrap();
    assert_eq!(
        (status.as_str(), reason.as_str()),
        ("False", "ResourceMissing")
    );
}

#[test]
fn a_gone_source_resource_is_told_with_the_way_out() {
    let mut world = World::new(observed());
    world.settle();
    world.side(EAST).resource = Seen::Absent;
    world.reconcile();
    let (status, reason, message) = world.says("Protected").unwrap();
    assert_eq!(
        (status.as_str(), reason.as_str()),
        ("False", "ResourceMissing")
    );
    assert!(
        message.contains("recreate this ProtectionRequest")
            && message.contains("--context west")
            && !message.contains("resyncs when"),
        "{message}"
    );
}

#[test]
fn a_drbd_volume_that_is_deleted_by_hand_is_made_again() {
    for link in [true, false] {
        let mut world = World::new(observed());
        world.settle();
        world.link = link;
        world.settle();
        let before = world.seen.drbd_volumes.clone();
        let phase = world.phase();
        world.seen.drbd_volumes.remove(0);
        world.settle();
        let kept = |all: &[farshore_site_recovery_api::DRBDVolume]| {
            let mut all: Vec<_> = all
                .iter()
                .map(|v| {
                    let status = v.status.clone().unwrap();
                    (
                        v.metadata.name.clone(),
                        v.spec.clone(),
                        status.phase,
                        status.sync_percent,
                    )
                })
                .collect();
            all.sort_by(|a, b| a.0.cmp(&b.0));
            all
        };
        assert_eq!(kept(&world.seen.drbd_volumes), kept(&before));
        assert_eq!(world.phase(), phase);
        assert!(!world.reconcile(), "and then nothing more is written");
    }
    // One that goes with its request stays away.
    let mut world = World::new(observed());
    world.settle();
    world.delete();
    world.seen.lock = Seen::Present(crate::activity::Lock::named("move"));
    world.seen.drbd_volumes.clear();
    world.settle();
    assert!(world.seen.drbd_volumes.is_empty());
}

#[test]
fn a_manifest_that_is_applied_again_ends_replication_and_says_so() {
    let mut world = World::new(observed());
    world.settle();
    let Seen::Present(live) = &mut world.side(EAST).vm else {
        panic!()
    };
    live["spec"]["template"]["spec"]["volumes"] =
        machine()["spec"]["template"]["spec"]["volumes"].clone();
    world.settle();
    agrees(world.seen.request.status.as_ref().unwrap());
    assert_eq!(world.phase(), Some(ProtectionPhase::Degraded));
    let (_, reason, message) = world.says("Protected").unwrap();
    assert_eq!(reason, "UnreplicatedVolume");
    insta::assert_snapshot!("manifest_applied_again", message);
    let (truth, reason, _) = world.says("Synced").unwrap();
    assert_eq!(
        (truth.as_str(), reason.as_str()),
        ("False", "UnreplicatedVolume")
    );
    assert!(!world.reconcile(), "and then nothing more is written");
}

#[test]
fn a_vm_that_is_gone_is_not_called_protected() {
    let mut world = World::new(observed());
    world.settle();
    world.side(EAST).vm = Seen::Absent;
    world.side(EAST).vmi = Seen::Absent;
    world.reconcile();
    assert_eq!(world.phase(), Some(ProtectionPhase::Degraded));
    let (_, reason, message) = world.says("Protected").unwrap();
    assert_eq!(reason, "VMNotFound");
    insta::assert_snapshot!("vm_gone", message);
    assert!(!world.reconcile(), "and then nothing more is written");
}

#[test]
fn a_pair_is_connected_only_when_both_sides_say_so() {
    for (dead, peer) in [(EAST, WEST), (WEST, EAST)] {
        let mut world = World::new(observed());
        world.settle();
        // The node of one side died, and its last report stays.
        let Seen::Present(resource) = &mut world.side(peer).resource else {
            panic!()
        };
        for volume in &mut resource.status.as_mut().unwrap().volumes {
            volume.connection_state = ConnectionState::Connecting;
        }
        let status = decide(&world.seen, world.now).status;
        let connected = conditions::get(&status.conditions, "Connected").unwrap();
        assert_eq!(connected.status, "False", "{dead}");
        let protected = conditions::get(&status.conditions, "Protected").unwrap();
        assert_eq!(protected.reason, "PeerDisconnected", "{dead}");
        if dead == EAST {
            insta::assert_snapshot!("source_node_dead", protected.message);
        }
    }
}

#[test]
fn a_silent_source_is_told_with_its_vm_and_the_way_out() {
    let mut world = World::new(observed());
    world.settle();
    let status = decide(&world.look(&[EAST]), world.now).status;
    let protected = conditions::get(&status.conditions, "Protected").unwrap();
    insta::assert_snapshot!("source_silent", protected.message);
}

#[test]
fn the_side_whose_disks_lack_something_is_the_one_that_is_named() {
    let mut world = World::new(observed());
    world.settle();
    let Seen::Present(resource) = &mut world.side(EAST).resource else {
        panic!()
    };
    for volume in &mut resource.status.as_mut().unwrap().volumes {
        volume.disk_state = DiskState::Inconsistent;
        volume.replication_state = ReplicationState::SyncTarget;
    }
    let status = decide(&world.seen, world.now).status;
    let protected = conditions::get(&status.conditions, "Protected").unwrap();
    let said = "east lack data that only west has";
    assert!(protected.message.contains(said), "{}", protected.message);
}

#[test]
fn the_last_time_in_sync_is_not_after_a_cut_that_was_noticed_late() {
    let mut world = World::new(observed());
    world.settle();
    let cut = world.now + jiff::SignedDuration::from_secs(60);
    world.now = cut + jiff::SignedDuration::from_secs(20);
    world.link = false;
    world.agent(EAST);
    let ended = decide(&world.seen, world.now).status.last_in_sync_time;
    assert_eq!(cut.duration_since(ended.unwrap().0).as_secs(), 2);
}

/// After an unplanned failover the site that was left may turn out to be alive.
#[test]
fn a_vm_that_runs_on_both_clusters_is_said_until_one_has_stopped() {
    let mut world = World::new(observed());
    world.settle();
    let began = world
        .seen
        .request
        .status
        .as_ref()
        .unwrap()
        .last_in_sync_time
        .clone();
    world.side(WEST).vmi = Seen::Present(json!({"status": {"phase": "Running"}}));
    world.side(WEST).mirrored = Seen::Present(true);
    world.link = false;
    world.agent(EAST);
    let cut = world.now;
    let Seen::Present(resource) = &mut world.side(EAST).resource else {
        panic!("no DRBDResource")
    };
    let all = &mut resource.status.as_mut().unwrap().conditions;
    let (type_, truth) = ("Connected", conditions::Truth::False);
    conditions::set(
        all,
        type_,
        truth,
        "PeerNotConnected",
        "It is cut.",
        Some(1),
        cut,
    );
    world.now += jiff::SignedDuration::from_secs(3600);
    let decision = decide(&world.seen, world.now);
    assert!(
        decision
            .notes
            .iter()
            .any(|n| n.reason == "RunsOnBothClusters")
    );
    world.reconcile();
    let (status, _, message) = world.says("RunsOnBothClusters").unwrap();
    assert_eq!(status, "True");
    insta::assert_snapshot!("runs_on_both_clusters", message);
    // Nobody looked for an hour: the copy is as old as the cut all the same.
    let ended = world
        .seen
        .request
        .status
        .as_ref()
        .unwrap()
        .last_in_sync_time
        .clone();
    assert!(ended >= began && ended.unwrap().0 <= cut);

    let dark = decide(&world.look(&[WEST]), world.now);
    assert!(conditions::get(&dark.status.conditions, "RunsOnBothClusters").is_some());
    world.side(WEST).vmi = Seen::Absent;
    world.reconcile();
    assert_eq!(world.says("RunsOnBothClusters"), None);
}

#[test]
fn an_instance_on_a_site_that_returns_counts_as_running_only_if_the_site_lived_on() {
    for (role, connection, has_witness, truth) in [
        (Role::Primary, ConnectionState::Connected, false, "Unknown"),
        (
            Role::Secondary,
            ConnectionState::Connecting,
            false,
            "Unknown",
        ),
        (Role::Primary, ConnectionState::Connecting, false, "True"),
        (Role::Primary, ConnectionState::Connecting, true, "Unknown"),
    ] {
        let mut world = World::new(observed());
        world.settle();
        let notes = world
            .seen
            .request
            .metadata
            .annotations
            .get_or_insert_default();
        notes.insert(
            farshore_site_recovery_api::meta::annotations::FORCE_PRIMARY.into(),
            "1".into(),
        );
        if has_witness {
            notes.insert(farshore_site_recovery_api::witness::TERM.into(), "3".into());
        }
        world.side(WEST).vmi = Seen::Present(json!({"status": {"phase": "Running"}}));
        let Seen::Present(resource) = &mut world.side(WEST).resource else {
            panic!("no DRBDResource")
        };
        let status = resource.status.as_mut().unwrap();
        (status.role, status.connection_state) = (Some(role), Some(connection));
        let decision = decide(&world.seen, world.now);
        let told = conditions::get(&decision.status.conditions, "RunsOnBothClusters");
        assert_eq!(told.unwrap().status, truth, "{role} {connection}");
        let warns = decision
            .notes
            .iter()
            .any(|n| n.reason == "RunsOnBothClusters");
        assert_eq!(warns, truth == "True");
    }
}

/// Its group may be gone, and with it whoever would have stopped it.
#[test]
fn a_vm_that_runs_where_its_role_is_not_is_stopped_by_its_group_or_without_one() {
    for grouped in [
        Seen::Present(true),
        Seen::Present(false),
        Seen::Unknown("?".into()),
    ] {
        let mut world = World::new(observed());
        world.settle();
        let Seen::Present(standby) = &mut world.side(WEST).vm else {
            panic!("no standby")
        };
        crate::run_state::give_back(standby, crate::run_state::Guest::Absent);
        world.side(WEST).vmi = Seen::Present(json!({"status": {"phase": "Running"}}));
        world.side(WEST).mirrored = grouped.clone();
        let steps = decide(&world.seen, world.now).steps;
        let stops = |s: &Step| matches!(s, Step::PatchVm { cluster, .. } if cluster == WEST);
        let alone = grouped == Seen::Present(false);
        assert_eq!(steps.iter().any(stops), alone, "{grouped:?}: {steps:?}");
    }
}

#[test]
fn a_hold_whose_agent_is_down_is_a_disconnection() {
    let mut world = World::new(observed());
    world.settle();
    let now = farshore_common::meta::time(world.now);
    for (ready, reason) in [("True", "HeldForSnapshots"), ("False", "PeerDisconnected")] {
        for cluster in [EAST, WEST] {
            let mut resource = json!(world.resource(cluster).unwrap());
            let status = &mut resource["status"];
            status["connectionState"] = json!(ConnectionState::StandAlone);
            for volume in status["volumes"].as_array_mut().unwrap() {
                volume["connectionState"] = json!(ConnectionState::StandAlone);
            }
            if cluster == WEST {
                status["heldUntil"] = json!(now);
                let all = status["conditions"].as_array_mut().unwrap();
                all.retain(|it| it["type"] != "AgentReady");
                all.push(json!({"type": "AgentReady", "status": ready, "reason": "", "message": "", "lastTransitionTime": now}));
            }
            world.side(cluster).resource = Seen::Present(serde_json::from_value(resource).unwrap());
        }
        let status = decide(&world.seen, world.now).status;
        let synced = conditions::get(&status.conditions, "Synced").unwrap();
        assert_eq!((&*synced.status, &*synced.reason), ("False", reason));
    }
}

#[test]
fn another_checksum_reaches_both_sides_or_neither() {
    let mut world = World::new(observed());
    world.settle();
    world.seen.policies[0].spec.net.verify_algorithm = "sha512".into();
    let changes = |world: &World| {
        let steps = decide(&world.seen, world.now).steps;
        let has_it = |step: &&Step| format!("{step:?}").contains("sha512");
        steps.iter().filter(has_it).count()
    };
    assert_eq!(changes(&world), 2);
    *world.side(WEST) = Side::unreachable("timed out");
    assert_eq!(changes(&world), 0);
}

fn on_drbd(version: &str) -> World {
    let mut world = World::new(observed());
    world.settle();
    for cluster in [EAST, WEST] {
        let Seen::Present(resource) = &mut world.side(cluster).resource else {
            panic!("no replica")
        };
        resource.status.as_mut().unwrap().module_version = Some(version.into());
    }
    world
}

#[test]
fn a_vm_is_verified_monthly_and_only_a_few_at_a_time() {
    for (days, others, version, schedule, begins) in [
        (31, 3, "9.3.4", None, true),
        (29, 0, "9.3.4", None, false),
        (31, 4, "9.3.4", None, false),
        (31, 0, "9.3.2", None, false),
        (31, 0, "9.3.4", Some("never"), false),
    ] {
        let mut world = on_drbd(version);
        world.seen.others_at_work =
            Seen::Present((crate::protection::pair::turn::Work::Verification, others));
        world.seen.policies[0].spec.verify_schedule = schedule.map(Into::into);
        let created = world.seen.request.metadata.creation_timestamp.clone();
        let now = created.unwrap().0 + jiff::SignedDuration::from_hours(days * 24);
        let all = decide(&world.seen, now).status.conditions;
        let has_begun = all.iter().any(|it| it.reason == "Verifying");
        assert_eq!(has_begun, begins, "{days} {others} {version} {schedule:?}");
    }
}

#[test]
fn a_drbd_with_known_divergence_is_a_doubt_until_it_is_accepted() {
    let verdict = |world: &World| {
        let all = decide(&world.seen, world.now).status.conditions;
        let found = all.iter().find(|it| it.type_ == "Recoverable").unwrap();
        format!("{} {}", found.status, found.reason)
    };
    assert_eq!(verdict(&on_drbd("9.3.4")), "True Recoverable");
    let mut world = on_drbd("9.3.3");
    assert_eq!(verdict(&world), "Unknown KnownDivergence");
    world.seen.checks.shortages = Some(vec!["its node is full".into()]);
    assert_eq!(verdict(&world), "False InsufficientCapacity");
    let all = decide(&world.seen, world.now).status.conditions;
    assert!(conditions::is_true(&all, "Doubted"));
    world.seen.checks.shortages = None;
    let accepted = ("farshore.io/accept".into(), "KnownDivergence/9.3.3".into());
    world.seen.request.metadata.annotations = Some([accepted].into());
    assert_eq!(verdict(&world), "True Recoverable");
}

#[test]
fn an_unknown_drbd_is_a_doubt_and_its_skipped_verification_is_reported() {
    let mut world = on_drbd("9.3.4");
    let Seen::Present(resource) = &mut world.side(WEST).resource else {
        panic!("no replica")
    };
    resource.status.as_mut().unwrap().module_version = None;
    world.seen.others_at_work =
        Seen::Present((crate::protection::pair::turn::Work::Verification, 0));
    let later = world.now + jiff::SignedDuration::from_hours(31 * 24);
    let all = decide(&world.seen, later).status.conditions;
    for (type_, reason, part) in [
        ("Recoverable", "KnownDivergence", "KnownDivergence/unknown"),
        ("ReplicasVerified", "NotScheduled", "the node on west"),
    ] {
        let found = conditions::get(&all, type_).unwrap();
        assert_eq!((&*found.status, &*found.reason), ("Unknown", reason));
        assert!(found.message.contains(part), "{}", found.message);
    }
}
