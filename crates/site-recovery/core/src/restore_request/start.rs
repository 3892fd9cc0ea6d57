//! When a restored VM starts. Waiting for its protection saves it a second boot, but never keeps it down for long.

use farshore_common::converge::{Decided, Pending, Reads, Write, after};
use farshore_common::object::{label, phase};
use farshore_common::{meta, words};
use farshore_site_recovery_api::conditions::request::{PROTECTED, VALIDATED};
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::restore_request::{RESTORED_BY, RestoredVm, StateRestore};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::{Observed, target};
use crate::group::hub::contains;
use crate::group::local::complaint;
use crate::kinds::{INSTANCE, VM};
use crate::protection::manifest::disks;
use crate::protection::restored;
use crate::run_state::{self, Guest};
use crate::{message, vm};

/// How long a VM waits for a protection that has not attached its disks.
const WHILE_STAGED: SignedDuration = SignedDuration::from_secs(120);
/// How much longer it waits for one that has. Its start then rolls that protection back.
const WHILE_ATTACHED: SignedDuration = SignedDuration::from_secs(300);

/// Ends when the VM has its run strategy, and runs if that asks for it.
pub fn run(
    reads: &Reads,
    seen: &Observed,
    entry: &RestoredVm,
    now: Timestamp,
) -> Decided<RestoredVm> {
    let to = target(&seen.request.spec, &entry.vm);
    let found = reads.get::<Value>(VM, &to.namespace, &to.name)?;
    let Some(machine) =
        found.filter(|it| label(it, RESTORED_BY) == meta::uid(&seen.request.metadata))
    else {
        return Err(Pending::Failed(format!("VM {to} was deleted or replaced")));
    };
    let instance = reads.get::<Value>(INSTANCE, &to.namespace, &to.name)?;
    let (guest, mut new) = (Guest::of(instance.as_ref()), machine.clone());
    if uses_drbd(seen, entry, &machine) && is_group_stopped(seen, entry) {
        return Ok(entry.clone());
    }
    if vm::is_halted(&machine)
        && let Some(cause) = obstacle(seen, entry, &machine, now)
    {
        return Err(Pending::Waiting(cause));
    }
    let is_given_back = run_state::give_back(&mut new, guest);
    after(
        farshore_common::merge_patch::difference(&machine, &new)
            .map(|patch| Write::patch(VM, &machine, patch)),
    )?;
    let runs = instance.as_ref().is_some_and(|it| phase(it) == "Running");
    if is_given_back && (runs || !run_state::wants_running(&machine, guest)) {
        return Ok(entry.clone());
    }
    let cause = complaint(instance.as_ref().unwrap_or(&machine))
        .map_or(String::new(), |it| format!(" ({it})"));
    Err(Pending::Waiting(format!("VM {to} is not running{cause}")))
}

/// Such a group starts the VM with its other members.
fn is_group_stopped(seen: &Observed, entry: &RestoredVm) -> bool {
    let mut stopped = seen
        .groups
        .iter()
        .filter(|it| it.spec.desired_state == DesiredState::Stopped);
    seen.protection(&entry.vm)
        .is_some_and(|request| stopped.any(|it| contains(it, request)))
}

fn uses_drbd(seen: &Observed, entry: &RestoredVm, machine: &Value) -> bool {
    seen.protection(&entry.vm)
        .is_some_and(|it| disks::is_swapped_in_part(machine, it.volumes()))
}

/// What the VM's ProtectionRequest reports, as a clause.
fn protection_status(seen: &Observed, entry: &RestoredVm) -> String {
    let Some(request) = seen.protection(&entry.vm) else {
        return "it has no ProtectionRequest".into();
    };
    let found = request
        .condition(VALIDATED)
        .filter(|it| it.status != "True")
        .or(request.condition(PROTECTED));
    let text = found.map_or("nothing yet", |it| {
        message::without_command(&it.message).trim_end_matches('.')
    });
    format!(
        "ProtectionRequest {} reports: {text}",
        meta::name(&request.metadata)
    )
}

/// Why the halted VM may not start yet.
pub(super) fn obstacle(
    seen: &Observed,
    entry: &RestoredVm,
    machine: &Value,
    now: Timestamp,
) -> Option<String> {
    if seen.request.spec.copy.is_some() {
        return None;
    }
    let (name, peer) = (&entry.vm, seen.other_site());
    let Some((found, Ok(here))) = seen.vms.get(name).map(|it| (it, &it.here)) else {
        return Some(format!("VM {name} cannot be read"));
    };
    if found
        .there
        .as_ref()
        .is_ok_and(|it| it.has_instance || it.machine.as_ref().is_some_and(|it| !vm::is_halted(it)))
    {
        return Some(format!("a VM {name} is running on {peer}"));
    }
    if here.is_mirrored {
        // Once the VM is protected, its group starts it. One that is off has nothing to wait for.
        let is_off =
            uses_drbd(seen, entry, machine) && !run_state::wants_running(machine, Guest::Absent);
        return (!is_off)
            .then(|| format!("the group of VM {name} has neither started nor released it"));
    }
    if vm::annotation(
        machine,
        farshore_site_recovery_api::meta::annotations::RESTART,
    )
    .is_some()
    {
        return Some(format!("its protection is restarting VM {name}"));
    }
    if uses_drbd(seen, entry, machine) {
        let is_primary = here.replica.as_ref().is_some_and(crate::drbd::is_promoted);
        return (!is_primary).then(|| format!("the disks of VM {name} are not Primary"));
    }
    let status = protection_status(seen, entry);
    if entry.state == Some(StateRestore::Replica) {
        return Some(format!(
            "VM {name} gets its TPM and EFI state only with its protection, and {status}"
        ));
    }
    if let (Err(why), false) = (&found.there, seen.request.spec.unplanned) {
        return Some(words::unavailable(peer, why));
    }
    let has_failed = seen.protection(name).is_none_or(|it| {
        let needs_consent =
            (it.condition(VALIDATED)).is_some_and(|it| it.reason == "StandbyNameTaken");
        let phase = it.status.as_ref().and_then(|it| it.phase);
        restored::has_begun(it) && (needs_consent || phase == Some(ProtectionPhase::Failed))
    });
    let limit = match &here.replica {
        Some(replica) if !replica.spec.options.staged => WHILE_STAGED + WHILE_ATTACHED,
        _ if has_failed || found.there.is_err() => SignedDuration::ZERO,
        _ => WHILE_STAGED,
    };
    let began = seen
        .request
        .status
        .as_ref()
        .map_or(now, |it| meta::time_or(&it.phase_start_time, now));
    (now.duration_since(began) < limit)
        .then(|| format!("VM {name} waits for its replicated disks, and {status}"))
}

/// The warning for a VM that has started without its protection.
pub(super) fn warning(seen: &Observed, entry: &RestoredVm) -> Option<String> {
    if seen.request.spec.copy.is_some() || uses_drbd(seen, entry, seen.created(&entry.vm)?) {
        return None;
    }
    Some(format!(
        "VM {} is not protected yet, and its protection will restart it: {}.",
        entry.vm,
        protection_status(seen, entry)
    ))
}
