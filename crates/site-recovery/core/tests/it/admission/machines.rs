//! VirtualMachines and their migrations.

use farshore_common::Seen;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_core::admission::{Asked, migration, virtual_machine};
use farshore_site_recovery_core::vm::set;
use serde_json::{Value, json};

use super::world::*;
use super::{Case, could_not_read, table};

pub fn vm_facts(resource: Seen<DRBDResource>) -> virtual_machine::Facts {
    virtual_machine::Facts {
        ours: on_workload(),
        resource,
        stopped_group: None,
    }
}

fn edited(vm: &Value, path: &[&str], value: Value) -> Asked<Value> {
    update(vm, |vm| set(vm, path, value))
}

const POD: [&str; 3] = ["spec", "template", "spec"];

fn in_pod(field: &str) -> Vec<&str> {
    POD.into_iter().chain([field]).collect()
}

#[test]
fn a_protected_vm_stays_where_it_is_and_keeps_its_disks() {
    use virtual_machine::judge;
    let primary = || vm_facts(Seen::Present(resource("Primary", &[7000, 7001])));
    let standby = || vm_facts(Seen::Present(resource("Secondary", &[7000, 7001])));
    let (silent, none) = (vm_facts(unknown()), vm_facts(Seen::Absent));
    let (plain, vm) = (machine(), protected_machine());
    let moved = |vm: &Value, field: &str| edited(vm, &in_pod(field), json!({"a": "b"}));
    let volumes = |vm: &Value, change: fn(&mut Vec<Value>)| {
        update(vm, |vm| {
            let all = vm.pointer_mut("/spec/template/spec/volumes");
            change(all.and_then(Value::as_array_mut).unwrap());
        })
    };
    let swap = |all: &mut Vec<Value>| {
        all[0] = json!({"name": "root", "persistentVolumeClaim": {"claimName": "other"}})
    };
    let add = |all: &mut Vec<Value>| {
        all.push(json!({"name": "more", "persistentVolumeClaim": {"claimName": "more"}}))
    };
    let start = |vm: &Value| {
        edited(
            &halted(vm.clone()),
            &["spec", "runStrategy"],
            json!("Always"),
        )
    };
    let new_standby = create(&vm);
    let half: DRBDResource = leaving(&resource("Primary", &[7000, 7001]));
    let place = Some(
        "VirtualMachine shop/db01 is protected by Site Recovery: node placement cannot be changed",
    );
    let disks = Some(
        "VirtualMachine shop/db01 is protected by Site Recovery: replicated volumes cannot be changed now; try again when its ProtectionRequest is Protected",
    );
    let copy = Some("VirtualMachine shop/db01 is a standby; it can only be started by a failover");
    let gone = Some(
        "VirtualMachine shop/db01 is protected by Site Recovery; delete its ProtectionRequest first",
    );
    let cases = [
        Case(
            "VM-2 nodeSelector",
            judge(&moved(&vm, "nodeSelector"), &primary()),
            place,
        ),
        Case(
            "VM-2 affinity",
            judge(&moved(&vm, "affinity"), &silent),
            place,
        ),
        Case(
            "VM-2 nodeName, not marked yet",
            judge(
                &edited(&plain, &in_pod("nodeName"), json!("n2")),
                &primary(),
            ),
            place,
        ),
        Case(
            "VM-2 an empty affinity is none",
            judge(&edited(&vm, &in_pod("affinity"), json!({})), &primary()),
            None,
        ),
        Case(
            "VM-2 an unprotected VM",
            judge(&moved(&plain, "nodeSelector"), &none),
            None,
        ),
        Case(
            "VM-2 unmarked, not read",
            judge(&moved(&plain, "nodeSelector"), &silent),
            None,
        ),
        Case(
            "VM-2 by the manager",
            judge(&by(REMOTE, moved(&vm, "nodeSelector")), &silent),
            None,
        ),
        Case(
            "VM-3 a disk replaced",
            judge(&volumes(&vm, swap), &silent),
            disks,
        ),
        Case(
            "VM-3 a disk removed",
            judge(&volumes(&vm, |all| drop(all.remove(1))), &none),
            disks,
        ),
        Case(
            "VM-3 a disk replaced before the swap",
            judge(&volumes(&plain, swap), &primary()),
            disks,
        ),
        Case(
            "VM-3 a disk that stays on its side",
            judge(&volumes(&vm, |all| drop(all.pop())), &primary()),
            None,
        ),
        Case(
            "VM-3 order of disks",
            judge(&volumes(&vm, |all| all.swap(0, 1)), &primary()),
            None,
        ),
        Case("a disk added", judge(&volumes(&vm, add), &primary()), None),
        Case(
            "a disk added to an unprotected VM",
            judge(&volumes(&plain, add), &none),
            None,
        ),
        Case(
            "VM-3 by the manager",
            judge(&by(REMOTE, volumes(&vm, swap)), &silent),
            None,
        ),
        Case(
            "more CPUs",
            judge(&edited(&vm, &in_pod("domain"), json!({"cpu": 4})), &silent),
            None,
        ),
        Case("VM-4 standby started", judge(&start(&vm), &standby()), copy),
        Case(
            "VM-4 standby made manual",
            judge(
                &edited(
                    &halted(vm.clone()),
                    &["spec", "runStrategy"],
                    json!("Manual"),
                ),
                &standby(),
            ),
            copy,
        ),
        Case(
            "VM-4 standby made anew, running",
            judge(&new_standby, &standby()),
            copy,
        ),
        Case(
            "VM-4 standby made anew, halted",
            judge(&create(&halted(vm.clone())), &standby()),
            None,
        ),
        Case(
            "VM-4 the mark is off, the resource is there",
            judge(&start(&plain), &standby()),
            copy,
        ),
        Case(
            "VM-4 active side started",
            judge(&start(&vm), &primary()),
            None,
        ),
        Case(
            "VM-4 standby stopped",
            judge(
                &edited(&vm, &["spec", "runStrategy"], json!("Halted")),
                &standby(),
            ),
            None,
        ),
        Case(
            "VM-4 by the group controller",
            judge(&by(WORKLOAD, start(&vm)), &standby()),
            None,
        ),
        Case("VM-4 unprotected VM", judge(&start(&plain), &none), None),
        Case("VM-5 deleted", judge(&delete(&vm), &none), gone),
        Case(
            "VM-5 deleted, not marked",
            judge(&delete(&plain), &primary()),
            gone,
        ),
        Case(
            "VM-5 deleted when it has its disks back",
            judge(&delete(&plain), &vm_facts(Seen::Present(half))),
            None,
        ),
        Case("VM-5 unprotected VM", judge(&delete(&plain), &none), None),
        Case(
            "VM-5 unmarked, not read",
            judge(&delete(&plain), &silent),
            None,
        ),
        Case(
            "VM-5 by the manager",
            judge(&by(REMOTE, delete(&vm)), &standby()),
            None,
        ),
        Case(
            "VM-5 its namespace goes",
            judge(&by(NAMESPACES, delete(&vm)), &standby()),
            None,
        ),
        Case(
            "VM-5 being deleted already",
            judge(&delete(&leaving(&vm)), &standby()),
            None,
        ),
        Case(
            "a VM on its way out",
            judge(&moved(&leaving(&vm), "nodeSelector"), &standby()),
            None,
        ),
        Case(
            "the mark taken off",
            judge(
                &update(&vm, |vm| {
                    farshore_site_recovery_core::vm::remove(vm, &["metadata", "annotations"])
                }),
                &standby(),
            ),
            None,
        ),
    ];
    insta::assert_snapshot!(table(&cases));
    assert!(could_not_read(
        &judge(&start(&vm), &silent),
        "DRBDResource of VirtualMachine shop/db01"
    ));
}

#[test]
fn a_replicated_volume_may_go_unless_it_is_the_last_or_would_bypass_drbd() {
    let facts = vm_facts(Seen::Present(resource("Primary", &[7000, 7001])));
    let root = ("root", "root-drbd");
    for (volumes, allowed) in [
        (vec![root], true),
        (vec![root, ("data", "another")], true),
        (vec![root, ("data", "data")], false),
        (vec![root, ("renamed", "data")], false),
        (vec![root, ("renamed", "data-drbd")], false),
        (vec![("root", "another")], false),
    ] {
        let list = volumes.iter();
        let list = list.map(
            |(name, claim)| json!({"name": name, "persistentVolumeClaim": {"claimName": claim}}),
        );
        let asked = edited(&protected_machine(), &in_pod("volumes"), list.collect());
        let verdict = virtual_machine::judge(&asked, &facts);
        assert_eq!(verdict.is_allowed(), allowed, "{volumes:?}");
    }
}

#[test]
fn a_protected_vm_is_not_migrated() {
    let asked = |instance: Value| {
        create(&json!({
            "kind": "VirtualMachineInstanceMigration", "metadata": {"name": "m", "namespace": "shop"},
            "spec": {"vmiName": instance},
        }))
    };
    let here = || Seen::Present(resource("Primary", &[7000, 7001]));
    let seen = |vm: Seen<Value>, resource: Seen<DRBDResource>| {
        migration::judge(&asked(json!("db01")), &migration::Facts { vm, resource })
    };
    let no = Some(
        "live migration of VirtualMachine shop/db01 is not allowed: it is protected by Site Recovery and pinned to node n1",
    );
    let (plain, marked) = (
        || Seen::Present(machine()),
        || Seen::Present(protected_machine()),
    );
    let all = migration::Facts {
        vm: marked(),
        resource: here(),
    };
    let cases = [
        Case("VM-1 protected", seen(marked(), here()), no),
        Case(
            "VM-1 marked, resource not read",
            seen(marked(), unknown()),
            no,
        ),
        Case(
            "VM-1 resource there, VM not read",
            seen(unknown(), here()),
            no,
        ),
        Case(
            "VM-1 by the product",
            migration::judge(&by(REMOTE, asked(json!("db01"))), &all),
            no,
        ),
        Case("VM-1 unprotected", seen(plain(), Seen::Absent), None),
        Case(
            "VM-1 has its disks back",
            seen(
                plain(),
                Seen::Present(leaving(&resource("Primary", &[7000]))),
            ),
            None,
        ),
        Case(
            "an instance without a VM",
            seen(Seen::Absent, Seen::Absent),
            None,
        ),
        Case(
            "no instance named",
            migration::judge(&asked(Value::Null), &all),
            None,
        ),
        Case("deleted", migration::judge(&delete(&json!({})), &all), None),
    ];
    insta::assert_snapshot!(table(&cases));
    let resource_unread = seen(plain(), unknown());
    assert!(could_not_read(
        &resource_unread,
        "the DRBDResource of VirtualMachine shop/db01"
    ));
    assert!(could_not_read(
        &seen(unknown(), Seen::Absent),
        "VirtualMachine shop/db01"
    ));
}

#[test]
fn only_a_launcher_that_was_evicted_with_its_guest_running_counts_as_evicted() {
    use farshore_site_recovery_core::admission::eviction::EvictedLauncher;
    let owner = json!({"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "name": "db01", "uid": "1"});
    let (evicted, deleted) = ("EvictionByEvictionAPI", Some("2026-01-01T00:00:00Z"));
    for (reason, deletion, uid, phase, expected) in [
        (evicted, deleted, "1", "Running", true),
        (evicted, None, "1", "Running", false),
        ("DeletionByTaintManager", deleted, "1", "Running", false),
        (evicted, deleted, "2", "Running", false),
        (evicted, deleted, "1", "Succeeded", false),
    ] {
        let pod = json!({
            "metadata": {"deletionTimestamp": deletion, "ownerReferences": [owner]},
            "status": {"conditions": [{"type": "DisruptionTarget", "status": "True", "reason": reason}]},
        });
        let instance = json!({"metadata": {"uid": uid}, "status": {"phase": phase}});
        let launcher = EvictedLauncher::from_pod(&serde_json::from_value(pod.clone()).unwrap());
        let found =
            launcher.is_some_and(|it| it.shuts_down(&instance, &resource("Primary", &[7000])));
        assert_eq!(found, expected, "{pod} {instance}");
    }
}

#[test]
fn a_protected_vm_gets_no_virtual_machine_state_and_may_keep_one() {
    let primary = vm_facts(Seen::Present(resource("Primary", &[7000, 7001])));
    let field = in_pod("virtualMachineState");
    let state = || json!({"source": {"name": "tpm"}});
    let mut with_state = protected_machine();
    set(&mut with_state, &field, state());
    let is_allowed = |asked: Asked<Value>, facts: &virtual_machine::Facts| {
        virtual_machine::judge(&asked, facts).is_allowed()
    };
    let added = |vm: &Value| edited(vm, &field, state());
    assert!(!is_allowed(added(&protected_machine()), &primary));
    assert!(is_allowed(added(&machine()), &vm_facts(Seen::Absent)));
    let renamed = edited(&with_state, &in_pod("hostname"), json!("db"));
    assert!(is_allowed(renamed, &primary));
}
