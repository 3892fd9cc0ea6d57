//! The entries of `status.volumes`, which restores, syncs and operations all report on.

use farshore_common::projection::Pod;
use farshore_testudo_api::app_restore::{Volume, VolumeState};
use farshore_testudo_api::velero::HookStatus;
use farshore_velero::errors;

/// Start of the name of a pod that mounts PVCs for a last sync.
pub(crate) const LAST_SYNC_POD: &str = "last-sync-";
/// Label of such a pod: the name of its instance.
pub(crate) const LAST_SYNC_LABEL: &str = "testudo.softcdata.com/last-sync";
/// The container that searches volumes for what Kopia skips.
pub(crate) const SCAN_CONTAINER: &str = "testudo-scan";

/// What a pod's search has found, if it has ended: a line for each volume with a finding.
pub(crate) fn scan_report(pod: &Pod) -> Option<&str> {
    let status = pod
        .container_statuses()
        .find(|it| it.name == SCAN_CONTAINER)?;
    let ended = status.state.terminated.as_ref()?;
    (ended.exit_code == 0).then(|| ended.message.trim())
}

/// The entry of a PVC.
pub(crate) fn entry<'a>(all: &'a [Volume], namespace: &str, pvc: &str) -> Option<&'a Volume> {
    all.iter()
        .find(|v| v.namespace == namespace && v.pvc == pvc)
}

/// `PVC <namespace>/<name>`.
pub(crate) fn claim_name(volume: &Volume) -> String {
    format!("PVC {}/{}", volume.namespace, volume.pvc)
}

/// `<namespace>/<name>`.
pub(crate) fn claim_path(volume: &Volume) -> String {
    format!("{}/{}", volume.namespace, volume.pvc)
}

/// The PVC, and why its copy failed.
pub(crate) fn failure(volume: &Volume) -> String {
    let why = errors::quote(volume.message.as_deref().unwrap_or_default());
    format!("{}: {why}", claim_name(volume))
}

/// The PVCs in use that a data restore has verified. The application must not start without them.
pub(crate) fn on_standby(all: &[Volume]) -> impl Iterator<Item = &Volume> {
    all.iter().filter(|volume| {
        volume.state == VolumeState::Verified
            || (volume.state == VolumeState::PodNotRunning && volume.backup_time.is_some())
    })
}

/// The PVCs that the last sync should have copied, and did not.
pub(crate) fn left_behind(all: &[Volume]) -> Vec<&Volume> {
    let wanted = |v: &&Volume| !matches!(v.state, VolumeState::Excluded | VolumeState::Gone);
    Vec::from_iter(all.iter().filter(wanted).filter(|v| !v.state.is_carried()))
}

/// Whether a backup had hooks, and all of them succeeded.
pub(crate) fn have_run(hooks: Option<&HookStatus>) -> bool {
    hooks.is_some_and(|it| it.hooks_attempted > Some(0) && it.hooks_failed.unwrap_or(0) == 0)
}
