//! Groups of VMs that fail over as one.

pub mod hub;
pub mod local;
pub mod on_site;

use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::meta::labels::MIRROR;

/// Whether a group is a mirror of one on the hub.
pub fn is_mirror(group: &ProtectionGroup) -> bool {
    farshore_common::meta::label(&group.metadata, MIRROR) == "true"
}

/// The label selector of mirrors.
pub fn mirror_selector() -> String {
    format!("{MIRROR}=true")
}
