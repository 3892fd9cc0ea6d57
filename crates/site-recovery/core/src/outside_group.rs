//! The VMs that match a rule and do not fail over with its group. The group's condition reports them, and all others quote it.

use std::collections::BTreeSet;

use farshore_common::text::shell;
use farshore_common::{conditions, words};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::rule::{RuleStatus, reasons};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// Condition of a group and of its failover, and its reason. It is absent unless it is True, and blocks nothing.
pub const VMS_OUTSIDE_GROUP: &str = "VMsOutsideGroup";

/// The group's condition.
pub fn of(group: &ProtectionGroup) -> Option<&Condition> {
    conditions::get(&group.status.as_ref()?.conditions, VMS_OUTSIDE_GROUP)
}

/// Its message. The rule's status has no names of the VMs that still lack a request. A VM that you have unprotected is no gap.
pub(crate) fn message(group: &str, status: &RuleStatus) -> Option<String> {
    let wanted = status.matched - status.unprotected.unwrap_or(0);
    if wanted <= status.protected {
        return None;
    }
    let refused = status.refused_vms.iter();
    let mut names = BTreeSet::from_iter(refused.map(|it| format!("{}/{}", it.namespace, it.name)));
    names.extend(status.requested_vms.iter().cloned());
    for vm in &status.unmatched_vms {
        names.remove(&vm.to_string());
    }
    for vm in &status.refused_vms {
        if vm.reason == reasons::UNPROTECTED {
            names.remove(&format!("{}/{}", vm.namespace, vm.name));
        }
    }
    let among = match names.is_empty() {
        true => String::new(),
        false => format!(", including {}", words::list(&Vec::from_iter(names))),
    };
    Some(format!(
        "The group fails over without {} of the {wanted} VMs that match its rule{among}. Run: kubectl dr group show {}",
        wanted - status.protected,
        shell(group)
    ))
}
