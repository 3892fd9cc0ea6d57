//! The mutating webhook for VirtualMachines with the marks of protection. The owner's manifest gets its protected form, so that
//! applying it again changes nothing, and a copy loses the marks. `virtual_machine` then judges what remains of the change.

use farshore_common::object::path;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::meta::annotations;
use serde_json::{Value, json};

use super::virtual_machine::{Facts, service_account};
use super::{Asked, Change, Denial, Requester, Reviewed, Verdict, known, name, standby};
use crate::protection::manifest::{copy, disks, networks, reapply, site_values};
use crate::run_state::{self, Guest};
use crate::vm;

/// The verdict, and the operations of a JSON patch. `is_copy`: the stored VM has the marks of another VM's request.
pub fn admit(asked: &Asked<Value>, facts: &Facts, is_copy: bool) -> (Verdict, Vec<Value>) {
    let (old, sent) = match &asked.change {
        Change::Create { new } => (None, new),
        Change::Update { old, new } => (Some(old), new),
        Change::Delete { .. } => return Default::default(),
    };
    if facts.ours.has(&asked.by) || sent.is_leaving() {
        return Default::default();
    }
    let (mut new, mut warnings) = (sent.clone(), Vec::new());
    // Marks are ours to add, but a copy's manifest brings them along each time that it is applied.
    let is_marked = old.is_some_and(|old| disks::owner(old).is_some());
    if is_copy || !is_marked && facts.resource.is_absent() {
        copy::use_restored_disks(&mut new);
        copy::release(&mut new);
    } else if let Some(old) = old {
        match update(old, &mut new, &asked.by, facts) {
            Ok(found) => warnings = found,
            Err(denial) => return (super::verdict(Err(denial), Vec::new()), Vec::new()),
        }
    }
    (super::verdict(Ok(()), warnings), json_patch(sent, &new))
}

/// The operations that turn the labels, annotations and spec of `sent` into those of `new`.
pub(super) fn json_patch(sent: &Value, new: &Value) -> Vec<Value> {
    let parts = ["/metadata/labels", "/metadata/annotations", "/spec"];
    let changed = parts
        .into_iter()
        .filter(|at| sent.pointer(at) != new.pointer(at));
    let patch = changed.map(|at| match new.pointer(at) {
        Some(value) => json!({"op": "add", "path": at, "value": value}),
        None => json!({"op": "remove", "path": at}),
    });
    patch.collect()
}

/// Returns warnings where the VM does not get what the user may have meant.
fn update(
    old: &Value,
    new: &mut Value,
    by: &Requester,
    facts: &Facts,
) -> Result<Vec<String>, Denial> {
    if vm::volumes(old) != vm::volumes(new) {
        let what = format!("the DRBDResource of VirtualMachine {}", path(old));
        known(&facts.resource, &what)?;
    }
    let (resource, sent) = (facts.resource.present(), new.clone());
    if let Some(resource) = resource {
        site_values::keep(old, new, &resource.spec.cluster);
    }
    // So the marks can be removed by hand.
    if old["spec"] == sent["spec"] {
        return Ok(Vec::new());
    }
    let is_manifest =
        reapply::keep_protection(old, new, resource.map_or("", |r| name(&r.metadata)));
    // Before the disks are swapped, a manifest looks like `virtctl start`, which cancels the protection. Only its sender differs.
    let is_tool = service_account(by).is_some_and(|account| !account.starts_with("kubevirt-"));
    if is_manifest || is_tool && vm::annotation(old, annotations::RESTART).is_some() {
        let mut warnings = reapply::warnings(old, &sent, new);
        // An edit of the stored VM names the networks of this cluster.
        if is_manifest {
            warnings.extend(networks::keep(old, new));
        }
        warnings.extend(keep_run_state(old, new, resource)?);
        return Ok(warnings);
    }
    Ok(Vec::from_iter((new["spec"] != sent["spec"]).then(|| {
        format!(
            "Site Recovery keeps this VM's node, identity and disk I/O mode, and the fields in its annotation {}",
            annotations::SITE_VALUES
        )
    })))
}

/// A manifest that repeats the owner's run strategy is no request to start a VM that Farshore holds.
fn keep_run_state(
    old: &Value,
    new: &mut Value,
    resource: Option<&DRBDResource>,
) -> Result<Option<String>, Denial> {
    if run_state::keep_held(old, new) {
        return Ok(None);
    }
    let Some(resource) = resource.filter(|r| standby::is_standby(r) && vm::is_halted(old)) else {
        return Ok(None);
    };
    if !vm::is_halted(new) {
        return Err(standby::refuse(old, &["spec.runStrategy".into()], resource));
    }
    // Not refused: a tool that ignores the run strategy sends the stored one.
    Ok(run_state::wants_running(old, Guest::Absent).then(|| {
        format!(
            "this VM is the standby, and is always halted. To stop the VM, edit it on cluster {}",
            resource.spec.peer_cluster
        )
    }))
}
