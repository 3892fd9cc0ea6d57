//! KubeVirt VirtualMachineInstanceMigrations, on a workload cluster: VM-1, the live migration of a
//! protected VM is denied, since its disks are on one node. That holds from the moment it is marked, while it
//! still runs on its own disks. It is denied to everybody, the product
//! included, and to KubeVirt's own evacuation.
//!
//! Unlike a change of a VM, a migration whose VM could not be looked at is refused: it is asked for again
//! by whoever needs it, and one that has begun breaks the replication.

use farshore_common::Seen;
use farshore_site_recovery_api::DRBDResource;
use serde_json::Value;

use super::virtual_machine::Protection;
use super::{Asked, Change, Denial, Verdict, known};

/// What a creation depends on; nothing else is asked about.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The VirtualMachine of the instance that shall move: of its namespace, with its name.
    pub vm: Seen<Value>,
    /// The DRBDResource of that VM.
    pub resource: Seen<DRBDResource>,
}

/// Answers.
pub fn judge(asked: &Asked<Value>, facts: &Facts) -> Verdict {
    let Change::Create { new } = &asked.change else {
        return Verdict::default();
    };
    super::verdict(create(new, facts), Vec::new())
}

fn create(new: &Value, facts: &Facts) -> Result<(), Denial> {
    let instance = new.pointer("/spec/vmiName").and_then(Value::as_str);
    let Some(instance) = instance.filter(|i| !i.is_empty()) else {
        // KubeVirt refuses it in its own words.
        return Ok(());
    };
    let namespace = farshore_common::object::namespace(new);
    let vm = format!("VirtualMachine {namespace}/{instance}");
    match Protection::of(facts.vm.present(), &facts.resource) {
        Protection::No => {}
        Protection::Unknown(_) => {
            known(&facts.resource, &format!("the DRBDResource of {vm}"))?;
        }
        Protection::Yes => {
            let staged = facts
                .resource
                .present()
                .is_none_or(|r| r.spec.options.staged);
            let why = match node(facts) {
                Some(node) if !staged || facts.resource.present().is_none() => {
                    format!("it is protected by Site Recovery and pinned to node {node}")
                }
                _ if staged => "Site Recovery is protecting it on its current node".into(),
                _ => "it is protected by Site Recovery and pinned to its node".into(),
            };
            let message = format!("live migration of {vm} is not allowed: {why}");
            return Err(Denial::forbidden("spec.vmiName", message)
                .help("To drain the node, fail over the VM's group or stop the VM."));
        }
    }
    known(&facts.vm, &vm)?;
    Ok(())
}

/// The node that the VM is pinned to.
fn node(facts: &Facts) -> Option<&str> {
    let bound = facts
        .resource
        .present()
        .and_then(|r| r.spec.node_name.as_deref());
    let selected = || {
        let selector = facts
            .vm
            .present()?
            .pointer("/spec/template/spec/nodeSelector")?;
        selector.get("kubernetes.io/hostname")?.as_str()
    };
    bound.or_else(selected)
}
