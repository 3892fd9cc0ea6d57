//! What the DRBDResources of a pair record of online verification.

use farshore_common::conditions;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::resource::VERIFYING;
use farshore_site_recovery_api::drbd_resource::Verification;
use jiff::Timestamp;

use super::options::{Blocks, VerifyRun};

/// The run that this side is asked for and has not completed.
pub(crate) fn pending(resource: &DRBDResource) -> Option<VerifyRun> {
    let completed = latest([resource]).filter(|v| v.completed_at.is_some());
    let run = resource.spec.options.verify?;
    completed
        .is_none_or(|v| v.requested_at.0 != run.at)
        .then_some(run)
}

/// The agent's sentence about how far its run has come.
pub(crate) fn progress(resource: &DRBDResource) -> Option<&str> {
    let found = conditions::get(&resource.status.as_ref()?.conditions, VERIFYING)?;
    Some(&found.message)
}

/// The newest result. It stays on the side that was the primary then.
pub(crate) fn latest<'a>(
    sides: impl IntoIterator<Item = &'a DRBDResource>,
) -> Option<&'a Verification> {
    let all = sides
        .into_iter()
        .filter_map(|r| r.status.as_ref()?.verification.as_ref());
    all.max_by_key(|v| v.requested_at.0)
}

/// The difference that the newest result has, as a clause.
pub(crate) fn differing<'a>(sides: impl IntoIterator<Item = &'a DRBDResource>) -> Option<String> {
    let found = latest(sides).filter(|v| v.differing_bytes > 0)?;
    let bytes = farshore_common::words::bytes(found.differing_bytes);
    Some(format!(
        "verification found a difference of at least {bytes}"
    ))
}

/// When the newest run was asked for, if it has found a difference.
pub(crate) fn differing_run<'a>(
    sides: impl IntoIterator<Item = &'a DRBDResource>,
) -> Option<Timestamp> {
    let found = latest(sides).filter(|v| v.differing_bytes > 0)?;
    Some(found.requested_at.0)
}

/// Whether this side must accept no new connection, whose resync would overwrite the differing blocks.
///
/// That falls to the side which found them, whatever its role is now: it knows of them without the hub, also after a reboot.
pub(crate) fn refuses_peer(resource: &DRBDResource) -> bool {
    differing_run([resource]).is_some_and(|run| {
        let decided = resource.spec.options.difference;
        decided.is_none_or(|it| it.run < run || it.blocks == Blocks::Kept)
    })
}
