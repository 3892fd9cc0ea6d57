//! KubeVirt VirtualMachines that are protected, on a workload cluster.
//!
//! | rule | what |
//! | --- | --- |
//! | VM-2 | where it runs stays |
//! | VM-3 | its replicated volumes stay |
//! | VM-4 | the standby copy is started by a failover alone |
//! | VM-5 | it is not deleted |
//!
//! A VM is protected when it says so itself, by the annotation `protected-by`, which is written before
//! anything else is done to it; or when a DRBDResource that stays is there for it. So it is known without
//! the resource in all but one case, and of an unmarked VM whose resource could not be read nothing is
//! refused: an outage of the product never blocks VMs that have nothing to do with it. It gets a
//! warning. The run state needs the resource itself, which alone says whose turn it is.
//!
//! The product's own processes pass: they swap volumes, pin, start and delete. A VM that is being deleted
//! passes too. The namespace controller and the garbage collector may delete a VM: a namespace that is
//! going takes its disks along whatever is refused here. Annotations are no `spec`, so the mark can be taken
//! off by hand; that is the way out when the ProtectionRequest is lost, and the refusal of a deletion says
//! so.

use farshore_common::object::path;
use farshore_common::{Cause, Seen};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::{DRBDResource, names};
use serde_json::Value;

use super::{Asked, Change, Denial, OwnIdentities, Reviewed, Verdict, known};
use crate::drbd::options::Options;
use crate::protection::disks;
use crate::vm::{self, Source};

/// What the answers depend on: changes of run state, placement and volumes, and deletions, look at the
/// resource; the rest does not.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The product on this cluster.
    pub ours: OwnIdentities,
    /// The DRBDResource of the VM: the one of its namespace whose `vmRef` names it.
    pub resource: Seen<DRBDResource>,
    /// For a start: the group that has the VM and is stopped on this cluster.
    pub stopped_group: Option<String>,
}

/// Whether a VM is under protection, as far as can be seen.
pub(super) enum Protection {
    Yes,
    No,
    Unknown(Cause),
}

impl Protection {
    /// From the VM, where it was seen, and its DRBDResource. One that is on its way out protects nothing:
    /// the VM has got its own disks back before.
    pub(super) fn of(vm: Option<&Value>, resource: &Seen<DRBDResource>) -> Self {
        if vm.is_some_and(|vm| disks::owner(vm).is_some()) {
            return Self::Yes;
        }
        match resource {
            Seen::Present(resource) if resource.is_leaving() && vm.is_some() => Self::No,
            Seen::Present(_) => Self::Yes,
            Seen::Absent => Self::No,
            Seen::Unknown(why) => Self::Unknown(why.clone()),
        }
    }
}

/// Answers.
pub fn judge(asked: &Asked<Value>, facts: &Facts) -> Verdict {
    if asked.passes() || facts.ours.has(&asked.by) {
        return Verdict::default();
    }
    match &asked.change {
        // A VM that is made again over the disks of a standby.
        Change::Create { new } if !vm::is_halted(new) => guarded(new, facts, || start(new, facts)),
        Change::Create { .. } => Verdict::default(),
        Change::Update { old, .. } if old.is_leaving() => Verdict::default(),
        Change::Update { old, new } => update(old, new, facts),
        Change::Delete { old } => guarded(old, facts, || Err(no_deletion(old))),
    }
}

/// The rules for a VM if it is protected.
fn guarded(vm: &Value, facts: &Facts, rules: impl FnOnce() -> Result<(), Denial>) -> Verdict {
    match Protection::of(Some(vm), &facts.resource) {
        Protection::Yes => super::verdict(rules(), Vec::new()),
        Protection::No => Verdict::default(),
        Protection::Unknown(why) => super::verdict(
            Ok(()),
            vec![format!(
                "cannot check whether VirtualMachine {} is protected by Site Recovery ({why}); the change is allowed unchecked",
                path(vm)
            )],
        ),
    }
}

fn update(old: &Value, new: &Value, facts: &Facts) -> Verdict {
    let moved = PLACEMENT
        .into_iter()
        .find(|f| placed(old, f) != placed(new, f));
    let volumes = vm::volumes(old) != vm::volumes(new);
    let started = vm::is_halted(old) && !vm::is_halted(new);
    if moved.is_none() && !volumes && !started {
        return Verdict::default();
    }
    let mut verdict = guarded(old, facts, || {
        if let Some(field) = moved {
            let message = format!(
                "VirtualMachine {} is protected by Site Recovery: node placement cannot be changed",
                path(old)
            );
            return Err(Denial::forbidden(
                &format!("spec.template.spec.{field}"),
                message,
            ));
        }
        replicated_volumes(old, new, facts)?;
        if started { start(old, facts) } else { Ok(()) }
    });
    let protected = matches!(Protection::of(Some(old), &facts.resource), Protection::Yes);
    if verdict.is_allowed() && protected {
        verdict.warnings.extend(added(old, new));
        verdict
            .warnings
            .extend(undone(old, facts).filter(|_| started));
    }
    verdict
}

/// Why the owner's start of the primary will not last.
fn undone(vm: &Value, facts: &Facts) -> Option<String> {
    if let Some(group) = &facts.stopped_group {
        return Some(format!(
            "ProtectionGroup {group} is stopped or failing over, so the VM is stopped again; it starts when the group is running"
        ));
    }
    vm::annotation(vm, annotations::RESTART).map(|_| {
        "Site Recovery has stopped this VM to switch its disks, and starts it afterwards; if it runs before that, it is stopped again".into()
    })
}

/// What decides where a VM runs, in its template's spec.
const PLACEMENT: [&str; 3] = ["nodeSelector", "affinity", "nodeName"];

/// A field of [`PLACEMENT`]; one that is empty is as good as none.
fn placed<'a>(vm: &'a Value, field: &str) -> Option<&'a Value> {
    vm.pointer("/spec/template/spec")?
        .get(field)
        .filter(|value| match value {
            Value::Null => false,
            Value::String(text) => !text.is_empty(),
            Value::Object(fields) => !fields.is_empty(),
            _ => true,
        })
}

/// VM-3. Replicated is what runs from its replicated disk already, and what the resource names.
fn replicated_volumes(old: &Value, new: &Value, facts: &Facts) -> Result<(), Denial> {
    let originals = disks::unprotected_volumes(old);
    let named = |name: &str| {
        let resource = facts.resource.present();
        resource.is_some_and(|r| r.spec.volumes.iter().any(|v| v.name == name))
    };
    // One that was added, and has not been copied yet, can be taken out again.
    let joins = |name: &str| {
        let resource = facts.resource.present();
        resource.is_some_and(|r| r.spec.joining.iter().any(|v| v.name == name))
    };
    let (before, after) = (vm::volumes(old), vm::volumes(new));
    for (volume, original) in before.iter().zip(&originals) {
        let replicated = volume.source != original.source || named(&volume.name);
        let is_out = after.iter().all(|v| v.name != volume.name) && joins(&volume.name);
        if replicated && !after.contains(volume) && !is_out {
            let message = format!(
                "VirtualMachine {} is protected by Site Recovery: replicated volumes cannot be changed; unprotect it first",
                path(old)
            );
            return Err(Denial::forbidden("spec.template.spec.volumes", message));
        }
    }
    Ok(())
}

/// Disks that come to a protected VM: nothing copies them.
fn added(old: &Value, new: &Value) -> Vec<String> {
    let before = vm::volumes(old);
    let came = vm::volumes(new)
        .into_iter()
        .filter(|v| matches!(v.source, Source::Claim(_)) && !before.contains(v));
    came.map(|v| {
        format!(
            "volume {} is not replicated yet: the ProtectionRequest is Degraded and its group cannot fail over until the volume is in sync or detached",
            v.name
        )
    })
    .collect()
}

/// VM-4. `vm` is what stands there, or shall.
fn start(vm: &Value, facts: &Facts) -> Result<(), Denial> {
    let what = format!("the DRBDResource of VirtualMachine {}", path(vm));
    // While it is staged, the VM runs on its own disks whatever the role.
    let own_disks = |r: &DRBDResource| r.spec.initial_source && Options::of(r).staged;
    match known(&facts.resource, &what)? {
        Some(resource) if resource.spec.role == Role::Secondary && !own_disks(resource) => {
            let message = format!(
                "VirtualMachine {} is a standby; it can only be started by a failover",
                path(vm)
            );
            Err(Denial::forbidden("spec", message).help(format!(
                "Create a FailoverRequest to {} on the hub, in namespace {}.",
                resource.spec.cluster,
                names::zone_namespace(&resource.spec.zone)
            )))
        }
        _ => Ok(()),
    }
}

/// VM-5.
fn no_deletion(vm: &Value) -> Denial {
    let message = format!(
        "VirtualMachine {} is protected by Site Recovery; delete its ProtectionRequest first",
        path(vm)
    );
    let owner = disks::owner(vm).unwrap_or("of this VM");
    Denial::forbidden("", message).help(format!(
        "ProtectionRequest {owner} is on the hub. If the hub is permanently lost, remove this VM's DRBDResource and the annotation {}.",
        annotations::PROTECTED_BY
    ))
}
