//! KubeVirt VirtualMachines that are protected, on a workload cluster.
//!
//! | rule | what |
//! | --- | --- |
//! | VM-2 | where it runs stays |
//! | VM-3 | no volume bypasses DRBD, and no copy becomes writable |
//! | VM-4 | the standby copy is started by a failover alone |
//! | VM-5 | it is not deleted |
//! | VM-6 | the standby is not edited |
//! | VM-7 | it has the values of its site |
//! | VM-8 | it gets no `virtualMachineState` |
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
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::{DRBDResource, names};
use serde_json::Value;

use super::{
    Asked, Change, Denial, OwnIdentities, Requester, Reviewed, Verdict, known, standby, vm_volumes,
};
use crate::activity::Activities;
use crate::protection::manifest::blueprint::Edit;
use crate::protection::manifest::volumes::{DECLARED_STATE, has_declared_state};
use crate::protection::manifest::{disks, site_values};
use crate::vm;

/// What the answers depend on.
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

/// Whether the request is allowed whatever the facts are. Unlike other kinds, a VM shares labels and annotations with its standby.
pub fn passes(asked: &Asked<Value>, ours: &OwnIdentities) -> bool {
    let edits = || matches!(&asked.change, Change::Update { old, new } if Edit::of(old, new) != Edit::default());
    ours.has(&asked.by) || asked.passes() && !edits()
}

/// The name of the requester's ServiceAccount. KubeVirt's are the same in every namespace that it is installed in.
pub(super) fn service_account(by: &Requester) -> Option<&str> {
    by.username
        .strip_prefix("system:serviceaccount:")?
        .rsplit(':')
        .next()
}

/// Answers.
pub fn judge(asked: &Asked<Value>, facts: &Facts) -> Verdict {
    if passes(asked, &facts.ours) {
        return Verdict::default();
    }
    match &asked.change {
        // A VM that is made again over the disks of a standby.
        Change::Create { new } if !vm::is_halted(new) => guarded(new, facts, || start(new, facts)),
        Change::Create { .. } => Verdict::default(),
        Change::Update { old, .. } if old.is_leaving() => Verdict::default(),
        Change::Update { old, new } => update(old, new, &asked.by, facts),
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

fn update(old: &Value, new: &Value, by: &Requester, facts: &Facts) -> Verdict {
    let moved = PLACEMENT
        .into_iter()
        .find(|f| placed(old, f) != placed(new, f));
    let volumes = vm::volumes(old) != vm::volumes(new);
    let writable = vm_volumes::made_writable(old, new);
    let started = vm::is_halted(old) && !vm::is_halted(new);
    // KubeVirt fills in defaults on both sites, and could not reconcile a VM that refused them.
    let edit = match service_account(by) {
        Some("kubevirt-controller") => Edit::default(),
        _ => Edit::of(old, new),
    };
    let declares_state = has_declared_state(new) && !has_declared_state(old);
    let changes_storage = volumes || !writable.is_empty() || declares_state;
    if moved.is_none() && !changes_storage && !started && edit == Edit::default() {
        return Verdict::default();
    }
    let mut warning = None;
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
        if declares_state {
            let message = format!(
                "VirtualMachine {} is protected by Site Recovery: {DECLARED_STATE}",
                path(old)
            );
            let field = "spec.template.spec.virtualMachineState";
            return Err(Denial::forbidden(field, message));
        }
        warning = shared(new, &edit, facts)?;
        if volumes {
            vm_volumes::check(old, new, &facts.resource)?;
        }
        for volume in &writable {
            vm_volumes::check_writable(old, volume, &facts.resource)?;
        }
        if started { start(old, facts) } else { Ok(()) }
    });
    let protected = matches!(Protection::of(Some(old), &facts.resource), Protection::Yes);
    if verdict.is_allowed() && protected {
        verdict.warnings.extend(warning);
        verdict.warnings.extend(vm_volumes::warnings(old, new));
        verdict
            .warnings
            .extend(undone(old, facts).filter(|_| started));
    }
    verdict
}

/// VM-6 and VM-7. Returns the warning for an edit that is allowed.
fn shared(new: &Value, edit: &Edit, facts: &Facts) -> Result<Option<String>, Denial> {
    match &facts.resource {
        Seen::Present(resource) if !resource.is_leaving() => {
            let warning = standby::check(new, edit, resource)?;
            if !edit.fields.is_empty() {
                site_values::check(new, &resource.spec.cluster, &resource.spec.peer_cluster)
                    .map_err(|why| Denial::invalid("metadata.annotations", why.to_string()))?;
            }
            Ok(warning)
        }
        Seen::Unknown(why) if !edit.fields.is_empty() => Ok(Some(format!(
            "cannot check whether this VM is the standby, whose edits are overwritten ({why})"
        ))),
        _ => Ok(None),
    }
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

/// VM-4. `vm` is what stands there, or shall.
fn start(vm: &Value, facts: &Facts) -> Result<(), Denial> {
    let what = format!("the DRBDResource of VirtualMachine {}", path(vm));
    match known(&facts.resource, &what)? {
        Some(resource) if standby::is_standby(resource) => {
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
        resource => match resource.and_then(Activities::start_blocker) {
            Some(other) => {
                let message = format!(
                    "VirtualMachine {} cannot start: {}. {}",
                    path(vm),
                    other.cause(),
                    other.advice()
                );
                Err(Denial::forbidden("spec", message))
            }
            None => Ok(()),
        },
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
