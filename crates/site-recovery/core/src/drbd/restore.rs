//! What the [restore](farshore_site_recovery_api::drbd_resource::restore) of a VM's disks means for its DRBDResource.

pub use farshore_site_recovery_api::drbd_resource::restore::{
    CLONE_FOR, ClonedDisk, Delay, Disk, MARK, Order, Phase, Restore, is_half_restored,
};
use farshore_site_recovery_api::{DRBDResource, names};

/// Reason of a DRBDResource's conditions while its disks are being replaced.
pub const RESTORING: &str = "Restoring";

/// Condition of a ProtectionRequest, only while it is True: a failover would bring back the data that a restore has replaced.
pub const STANDBY_PREDATES_RESTORE: &str = "StandbyPredatesRestore";

/// Whether the backing claims are being recreated, while DRBD is down.
pub fn is_detached(resource: &DRBDResource) -> bool {
    Restore::of(resource).is_some_and(|it| it.phase() == Phase::Detached)
}

/// Whether this backing claim is one of them.
pub(crate) fn replaces(resource: &DRBDResource, claim: &str) -> bool {
    let restore = Restore::of(resource).filter(|it| it.phase() == Phase::Detached);
    restore.is_some_and(|it| it.disks.iter().any(|disk| disk.claim == claim))
}

/// Whether the peer has yet to get the restored data. Strict mode is off meanwhile, or the VM would wait for the resync.
pub(crate) fn awaits_resync(resource: &DRBDResource) -> bool {
    Restore::of(resource).is_some_and(|it| {
        it.order().is_some() && (Phase::Detached..Phase::Done).contains(&it.phase())
    })
}

/// Name of the point that keeps the disks which a request replaces.
pub fn undo_point(request: &str) -> String {
    let mark = names::test_mark(&format!("{request}/disks"));
    format!("before-restore-{mark}")
}
