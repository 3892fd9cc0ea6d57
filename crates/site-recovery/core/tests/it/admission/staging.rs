//! What the owner and the manager may do with a primary, also while it is staged and runs on its own disks.

use farshore_common::Seen;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd_resource::VolumeMode;
use farshore_site_recovery_core::admission::{Verdict, drbd_resource, migration, virtual_machine};
use farshore_site_recovery_core::protection::manifest::disks;
use serde_json::{Value, json};

use super::machines::vm_facts;
use super::world::*;

fn staged(role: &str, source: bool) -> DRBDResource {
    let mut staged = resource(role, &[7000, 7001]);
    staged.spec.initial_source = source;
    staged.spec.options.staged = true;
    staged
}

fn marked() -> Value {
    let mut vm = machine();
    disks::mark(&mut vm, "metro1/db01", &Default::default());
    vm
}

fn set(vm: &Value, strategy: &str, facts: &virtual_machine::Facts) -> Verdict {
    virtual_machine::judge(
        &update(vm, |vm| vm["spec"]["runStrategy"] = json!(strategy)),
        facts,
    )
}

#[test]
fn the_owner_stops_and_starts_the_primary() {
    for (vm, resource) in [
        (
            protected_machine(),
            Seen::Present(resource("Primary", &[7000, 7001])),
        ),
        (marked(), Seen::Present(staged("Secondary", true))),
        (marked(), Seen::Absent),
    ] {
        let mut facts = vm_facts(resource);
        assert_eq!(set(&vm, "Halted", &facts), Verdict::default());
        for strategy in ["Always", "Manual", "RerunOnFailure", "Once"] {
            assert_eq!(
                set(&halted(vm.clone()), strategy, &facts),
                Verdict::default()
            );
        }
        facts.stopped_group = Some("shop".into());
        let warned = set(&halted(vm), "Always", &facts);
        assert!(warned.is_allowed() && warned.warnings[0].contains("stopped again"));
    }
    let standby = vm_facts(Seen::Present(staged("Secondary", false)));
    assert!(!set(&halted(protected_machine()), "Manual", &standby).is_allowed());
}

#[test]
fn a_vm_is_not_migrated_from_the_moment_it_is_marked() {
    let asked = create(&json!({"metadata": {"namespace": "shop"}, "spec": {"vmiName": "db01"}}));
    for resource in [Seen::Absent, Seen::Present(staged("Primary", true))] {
        let vm = Seen::Present(marked());
        let refusal = migration::judge(&asked, &migration::Facts { vm, resource }).refusal;
        assert!(
            refusal
                .unwrap()
                .message
                .ends_with("is protecting it on its current node")
        );
    }
}

#[test]
fn the_manager_corrects_sizes_in_both_directions_and_makes_dry_runs() {
    let mut old = staged("Primary", true);
    (
        old.spec.volumes[0].volume_mode,
        old.spec.volumes[0].size_bytes,
    ) = (VolumeMode::Filesystem, 8192);
    let facts = drbd_resource::Facts {
        ours: on_workload(),
        others: Seen::Present(vec![old.clone()]),
    };
    assert_eq!(
        drbd_resource::judge(&by(REMOTE, create(&old)), &facts),
        Verdict::default()
    );
    for size in [4096, 16384] {
        let asked = by(
            REMOTE,
            update(&old, |r| r.spec.volumes[0].size_bytes = size),
        );
        assert_eq!(drbd_resource::judge(&asked, &facts), Verdict::default());
    }
    let mut swap = by(REMOTE, update(&marked(), |vm| *vm = protected_machine()));
    swap.dry_run = true;
    assert_eq!(
        virtual_machine::judge(&swap, &vm_facts(Seen::Present(old))),
        Verdict::default()
    );
}
