//! What the manager asks of one side: a DRBDResource's `spec.options`.

use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
pub use farshore_site_recovery_api::drbd_resource::options::{
    Blocks, Difference, Options, Origin, VerifyRun, VolumeOptions,
};

/// The added disk of a primary, while it is only checked and the VM may still use its claim.
pub fn staged_disk(resource: &DRBDResource) -> Option<&DRBDVolumeSpec> {
    let joining = resource.spec.joining.as_ref();
    joining.filter(|_| resource.spec.role == Role::Primary && resource.spec.options.joining_staged)
}
