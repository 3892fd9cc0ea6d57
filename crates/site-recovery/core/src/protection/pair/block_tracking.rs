//! KubeVirt's changed block tracking keeps a qcow2 file for each disk beside the TPM and EFI state, in a volume that
//! does not grow while it is replicated.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Problem, words};
use farshore_site_recovery_api::conditions::request::{CHANGED_BLOCK_TRACKING, STATE_TOO_SMALL};
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::Value;

use super::backing;
use crate::protection::Decision;
use crate::protection::context::RequestContext;
use crate::protection::manifest::volumes;

/// The disks that fit: half of the state volume is usable, and a qcow2 file takes about 128 KiB for each GiB.
const MOST_TRACKED_BYTES: i64 = backing::STATE_BYTES / 2 * 8192;

/// Whether the VM's blocks are tracked now or from its next start. KubeVirt's configuration decides that.
pub(crate) fn is_on(vm: &Value) -> bool {
    let state = vm["status"]["changedBlockTracking"]["state"].as_str();
    matches!(state, Some("Enabled" | "Initializing" | "PendingRestart"))
}

/// The problem of a VM whose tracking may outgrow its replicated state.
pub(crate) fn problem(vm: &Value, replicated: &[ProtectedVolume]) -> Option<Problem> {
    let disks = replicated.iter().filter(|v| !volumes::is_state(v));
    let bytes = disks.map(|v| v.size_bytes).fold(0, i64::saturating_add);
    if !is_on(vm) || bytes <= MOST_TRACKED_BYTES || !replicated.iter().any(volumes::is_state) {
        return None;
    }
    let fact = "Changed block tracking may fill the VM's replicated state volume";
    let cause = format!(
        "it has room to track about {}, and the disks have {}",
        words::bytes(MOST_TRACKED_BYTES),
        words::bytes(bytes)
    );
    let advice =
        "Exclude the VM from KubeVirt's changedBlockTrackingLabelSelectors, and restart it";
    Some(Problem::new(fact, cause).advise(advice))
}

/// Keeps the condition `StateTooSmall`: tracking can be turned on, and disks can grow, after validation.
pub(crate) fn report(ctx: &RequestContext, decision: &mut Decision) {
    let Some(vm) = ctx.s.vm.present() else { return };
    match problem(vm, &decision.status.volumes) {
        Some(found) => ctx.set(
            decision,
            STATE_TOO_SMALL,
            Truth::True,
            CHANGED_BLOCK_TRACKING,
            found,
        ),
        None => conditions::remove(&mut decision.status.conditions, STATE_TOO_SMALL),
    }
}
