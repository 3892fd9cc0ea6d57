//! The persistent TPM and EFI state of test VMs.
//!
//! Its replica is an ext4 file system. On a Block claim that is the whole volume, so a snapshot of it can be restored as
//! the Filesystem claim that KubeVirt looks for. In a Filesystem claim it is an image file, which KubeVirt cannot use.

use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::drbd_resource::{DRBDVolumeSpec, VolumeMode};
use farshore_site_recovery_api::{DRBDResource, VmRef};
use k8s_openapi::api::storage::v1::StorageClass;

use super::{Decision, TestContext, set};
use crate::drbd::options::Origin;
use crate::message;
use crate::new_condition::NewCondition;

/// The volume that holds the state.
pub(super) fn volume(resource: &DRBDResource) -> Option<&DRBDVolumeSpec> {
    let options = &resource.spec.options;
    let mut all = resource.spec.volumes.iter();
    all.find(|v| matches!(options.origin(&v.pvc_name), Some(Origin::State { .. })))
}

/// Why the test VM cannot have the state in this volume.
pub(super) fn obstacle(ctx: &TestContext, vm: &VmRef, volume: &DRBDVolumeSpec) -> Option<String> {
    if ctx.copy(vm) != vm.name {
        return Some(
            "the test VM has another name, and the EFI variables are stored by name".into(),
        );
    }
    let classes = ctx.seen.target.storage_classes.present();
    unmountable_state(volume, classes.map_or(&[], Vec::as_slice))
}

/// Why a clone of this volume cannot serve as KubeVirt's plain claim.
pub(crate) fn unmountable_state(
    volume: &DRBDVolumeSpec,
    classes: &[StorageClass],
) -> Option<String> {
    if volume.volume_mode == VolumeMode::Filesystem {
        return Some("its replica is in a Filesystem claim".into());
    }
    let mut classes = classes.iter();
    let class = classes.find(|c| c.metadata.name.as_ref() == Some(&volume.storage_class))?;
    let mut parameters = class.parameters.iter().flatten();
    let (_, other) = parameters
        .find(|(key, value)| key.to_lowercase().ends_with("fstype") && *value != "ext4")?;
    Some(format!(
        "StorageClass {} mounts {other}, not ext4",
        volume.storage_class
    ))
}

/// Sets `StateRestored`, if a VM has state.
pub(super) fn report(ctx: &TestContext, decision: &mut Decision) {
    let resources = ctx.seen.target.resources.present();
    let with_state: Vec<(&VmRef, Option<String>)> = ctx
        .vms
        .iter()
        .filter_map(|vm| Some((vm, obstacle(ctx, vm, volume(resources?.get(vm)?)?))))
        .collect();
    if with_state.is_empty() {
        return;
    }
    let new: Vec<_> = with_state
        .into_iter()
        .filter_map(|(vm, why)| Some((vm, why?)))
        .collect();
    let found = if new.is_empty() {
        let message = "The test VMs have their persistent TPM and EFI state.";
        NewCondition::met("FromSnapshot", message)
    } else {
        let message = format!(
            "These start with a new TPM and blank EFI variables: {}. BitLocker asks for its recovery key. A real failover keeps the state.",
            message::by_cause(new)
        );
        NewCondition::unmet(condition::NEW_STATE, message)
    };
    set(ctx, decision, condition::STATE_RESTORED, found);
}
