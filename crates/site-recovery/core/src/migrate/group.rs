//! ProtectionGroups and their mirrors.

use farshore_common::conditions;
use farshore_common::migrate::{Notice, Step};
use farshore_common::object::items;
use farshore_site_recovery_api::conditions::group::{
    ADOPTED, POINT_SETTINGS_INVALID, RECOVERY_POINTS_CURRENT, RUN_STATE_KEPT,
};
use farshore_site_recovery_api::{ProtectionGroup, VmRef};
use serde_json::Value;

const OFF: &str = "its owner keeps it powered off";

/// Up to release 0.3.0, only its message showed that the owner of a VM keeps it off.
pub const OWNER_KEEPS_OFF: Step = Step {
    kind: "ProtectionGroup",
    marks: &[OFF],
    apply: |group| {
        let vms = group
            .pointer_mut("/status/vms")
            .and_then(Value::as_array_mut);
        for vm in vms.into_iter().flatten() {
            if vm["state"] == "stopped" && vm["message"] == OFF {
                vm["off"] = true.into();
            }
        }
    },
};

/// Earlier releases read fewer forms of schedules and durations.
pub const REFUSED_SCHEDULE: Notice = Notice {
    resource: "protectiongroups",
    applies: |group| {
        items(&group["status"]["conditions"]).any(|it| {
            it["type"] == RECOVERY_POINTS_CURRENT && it["reason"] == POINT_SETTINGS_INVALID
        })
    },
    text: "a refused schedule or duration takes effect if it is valid now, and its retention then deletes",
    blocks: false,
};

/// Stands in for the UID of the hub's group in a mirror of release 0.1.0. Every group then has to adopt that mirror.
pub const UNKNOWN_GROUP: &str = "unknown";

/// Whether a mirror that names no group was written by a predecessor of this one. Release 0.1.0 wrote no UID, but always the
/// group's status before a mirror. A group that is adopting has the condition `Adopted` until it has rewritten all its mirrors.
pub fn inherits_unmarked_mirror(group: &ProtectionGroup) -> bool {
    let status = group.status.as_ref();
    status.is_none_or(|it| conditions::get(&it.conditions, ADOPTED).is_some())
}

/// Whether this member is to be started if it is halted, although no annotation says so. Release 0.1.0 started every halted
/// member, and its status lacks the condition `RunStateKept`.
pub fn starts_halted_member(mirror: &ProtectionGroup, vm: &VmRef) -> bool {
    mirror.status.as_ref().is_some_and(|status| {
        let mut reported = status.vms.iter();
        conditions::get(&status.conditions, RUN_STATE_KEPT).is_none()
            && reported.any(|it| it.name == vm.name && it.namespace == vm.namespace)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_vm_that_was_reported_as_kept_off_is_off() {
        let vms = json!([{"state": "stopped", "message": OFF}, {"state": "stopped"}]);
        let mut group = json!({"status": {"vms": vms}});
        (OWNER_KEEPS_OFF.apply)(&mut group);
        let vms = &group["status"]["vms"];
        assert_eq!(
            (&vms[0]["off"], &vms[1]["off"]),
            (&json!(true), &Value::Null)
        );
    }
}
