//! Volumes that hold a copy of another claim: read-only disks, and KubeVirt's persistent TPM and EFI state.
//!
//! Each copy can be repeated from its beginning, and counts only when a condition says that it has ended. Nothing
//! that would change the copy is possible before that condition is stored.

use std::time::Duration;

use farshore_common::conditions::{self, Truth};
use farshore_common::meta;
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::super::options::Origin;
use super::{Finding, Observed, Plan, StateCopy, Step, config, images, kernel_name, node};

/// What one step copies: even slow storage does it within the deadline of a command.
const CHUNK: i64 = 128 << 20;

fn stored<'a>(seen: &'a Observed, type_: &str) -> Option<&'a Condition> {
    let status = seen.resource.status.as_ref()?;
    conditions::get(&status.conditions, type_).filter(|c| c.status == "True")
}

/// The read-only claim that this side copies into a volume.
pub(super) fn read_only_claim(seen: &Observed, volume: &DRBDVolumeSpec) -> Option<String> {
    match seen.options().origin(&volume.pvc_name)? {
        Origin::ReadOnly { claim } if config::is_source(seen, volume) => Some(claim.clone()),
        _ => None,
    }
}

/// The plain claim of a volume of persistent state.
pub(super) fn state_claim(seen: &Observed, volume: &DRBDVolumeSpec) -> Option<String> {
    match seen.options().origin(&volume.pvc_name)? {
        Origin::State { claim, .. } => Some(claim.clone()),
        Origin::ReadOnly { .. } => None,
    }
}

/// While the resource is staged its claims may be recreated, so only what this process has copied into them counts.
fn is_copied(seen: &Observed, volume: &DRBDVolumeSpec) -> bool {
    let known = config::known(seen, volume);
    let is_whole = known.is_some_and(|v| {
        let bytes = v.origin.as_ref().and_then(|o| o.bytes);
        bytes.is_some_and(|bytes| v.copied_bytes >= bytes)
    });
    let was_stored = !seen.options().staged
        && !config::is_joining(seen, volume)
        && stored(seen, condition::ORIGIN_COPIED).is_some();
    let is_up = seen
        .kernel
        .contains_key(&kernel_name(&seen.resource, volume));
    is_whole || was_stored || is_up || config::was_in_use(seen, volume)
}

/// Copies the next part of a read-only origin. Returns whether the volume has all of it, or has no such origin.
pub(super) fn copy_read_only(seen: &Observed, volume: &DRBDVolumeSpec, plan: &mut Plan) -> bool {
    let Some(claim) = read_only_claim(seen, volume).filter(|_| !is_copied(seen, volume)) else {
        return true;
    };
    let namespace = meta::namespace(&seen.resource.metadata);
    let known = config::known(seen, volume);
    let Some((from, to, offset)) =
        known.and_then(|v| Some((v.origin.clone()?, v.data_disk.clone()?, v.copied_bytes)))
    else {
        not_attached(seen, &claim, plan);
        return false;
    };
    match from.bytes {
        None => images::missing(seen, &claim, plan),
        Some(needed) if to.bytes < Some(needed) => {
            let claim = volume.pvc_name.clone();
            let disk = &to;
            images::Part {
                disk,
                claim,
                needed,
            }
            .lacks_room(seen, plan);
        }
        Some(total) => {
            plan.hold(
                condition::COPYING,
                format!(
                    "Copying PVC {namespace}/{claim} to {} ({} %).",
                    volume.pvc_name,
                    offset / (total / 100).max(1)
                ),
            );
            plan.again(Duration::from_millis(1));
            plan.steps.push(Step::Copy {
                index: volume.index,
                from,
                to,
                offset,
                bytes: CHUNK.min(total - offset),
            });
        }
    }
    false
}

pub(super) fn not_attached(seen: &Observed, claim: &str, plan: &mut Plan) {
    plan.hold(
        condition::WAITING,
        format!(
            "PVC {}/{claim} is not attached to node {}. See the condition BackingReady.",
            meta::namespace(&seen.resource.metadata),
            node(seen)
        ),
    );
}

/// The condition `OriginCopied`.
pub(super) fn read_only_finding(seen: &Observed) -> Option<Finding> {
    let volumes = seen.resource.spec.volumes.iter();
    let copies: Vec<_> = volumes
        .filter_map(|v| Some((v, read_only_claim(seen, v)?)))
        .collect();
    copies.first()?;
    Some(match copies.iter().find(|(v, _)| !is_copied(seen, v)) {
        Some((_, claim)) => {
            let message = format!("The copy of PVC {claim} is not complete.");
            (Truth::False, condition::COPYING, message)
        }
        None => {
            let message = "The VM has its own copy of each read-only disk.".into();
            (Truth::True, "Copied", message)
        }
    })
}

/// An export that is no longer asked for is out of date: the VM may run on the DRBD device again.
fn state_copied(seen: &Observed) -> Option<StateCopy> {
    let stored = stored(seen, condition::STATE_COPIED).map(|c| match c.reason.as_str() {
        condition::EXPORTED => StateCopy::Exported,
        _ => StateCopy::Imported,
    });
    let restored = seen.options().state_restored.then_some(StateCopy::Imported);
    let copied = seen.state_copied.or(stored).or(restored)?;
    Some(match seen.options().export_state {
        true => copied,
        false => StateCopy::Imported,
    })
}

/// Whether a volume may get its frontend. The kubelet formats a device that has no file system, and a repeated import
/// would overwrite what the guest has written.
pub(super) fn may_be_mounted(seen: &Observed, volume: &DRBDVolumeSpec) -> bool {
    state_claim(seen, volume).is_none()
        || !seen.resource.spec.initial_source
        || stored(seen, condition::STATE_COPIED).is_some()
}

/// Imports and exports persistent state on the Primary.
pub(super) fn copy_state(seen: &Observed, plan: &mut Plan) {
    let spec = &seen.resource.spec;
    for (volume, known) in spec.volumes.iter().zip(&seen.volumes) {
        let state = seen.kernel.get(&kernel_name(&seen.resource, volume));
        let primary = state.filter(|s| s.role == Role::Primary && spec.role == Role::Primary);
        let (Some(claim), Some(state)) = (state_claim(seen, volume), primary) else {
            continue;
        };
        let copied = state_copied(seen);
        // A frontend proves an import that the status has forgotten.
        let imports = spec.initial_source && copied.is_none() && !known.frontend;
        let exports = seen.options().export_state && copied != Some(StateCopy::Exported);
        let minor = state.minor;
        match known.origin.as_ref().and_then(|o| o.folder.clone()) {
            _ if !imports && !exports => {}
            None => not_attached(seen, &claim, plan),
            Some(folder) if imports => plan.steps.push(Step::ImportState {
                folder,
                minor,
                bytes: volume.size_bytes,
            }),
            Some(folder) => plan.steps.push(Step::ExportState { folder, minor }),
        }
    }
}

/// The condition `StateCopied`.
pub(super) fn state_finding(seen: &Observed) -> Option<Finding> {
    let mut volumes = seen.resource.spec.volumes.iter().zip(&seen.volumes);
    let has_frontend = volumes.any(|(v, known)| known.frontend && state_claim(seen, v).is_some());
    let proven = (has_frontend && seen.resource.spec.initial_source).then_some(StateCopy::Imported);
    let (reason, message) = match state_copied(seen).or(proven)? {
        StateCopy::Imported => (
            condition::IMPORTED,
            "The TPM and EFI state is on the replicated volume.",
        ),
        StateCopy::Exported => (
            condition::EXPORTED,
            "The TPM and EFI state was copied back to its plain PVC.",
        ),
    };
    Some((Truth::True, reason, message.into()))
}
