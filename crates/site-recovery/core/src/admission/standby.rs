//! VM-6: the standby follows the primary, so an edit that would be overwritten is refused with the cluster to edit.

use farshore_common::object::path;
use farshore_common::words;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations::SITE_VALUES;
use serde_json::Value;

use super::Denial;
use crate::protection::manifest::blueprint::Edit;

/// Whether the VM of this resource is the standby. While it is staged, the VM runs on its own disks whatever the role.
pub(super) fn is_standby(resource: &DRBDResource) -> bool {
    let has_own_disks = resource.spec.initial_source && resource.spec.options.staged;
    resource.spec.role == Role::Secondary && !has_own_disks
}

/// Returns the warning for an edit that is allowed. The tools of the standby's cluster keep their own annotations there, and
/// this site cannot tell those from the primary's.
pub(super) fn check(
    vm: &Value,
    edit: &Edit,
    resource: &DRBDResource,
) -> Result<Option<String>, Denial> {
    if !is_standby(resource) {
        return Ok(None);
    }
    if !edit.fields.is_empty() {
        return Err(refuse(vm, &edit.fields, resource).help(format!(
            "For a value that differs between the sites, set the annotation {SITE_VALUES} there."
        )));
    }
    Ok(edit.annotations.then(|| {
        format!(
            "this VM is the standby: its annotations do not reach the primary, and those of the primary overwrite them. Edit the VM on cluster {}",
            resource.spec.peer_cluster
        )
    }))
}

pub(super) fn refuse(vm: &Value, fields: &[String], resource: &DRBDResource) -> Denial {
    let message = format!(
        "VirtualMachine {} is the standby, and follows the primary. Change {} on cluster {}",
        path(vm),
        words::list(fields),
        resource.spec.peer_cluster
    );
    Denial::forbidden(fields.first().map_or("", String::as_str), message)
}
