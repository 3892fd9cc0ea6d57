//! Whether LVMS would add a DRBD device to a node's volume group. To LVMS, a guest's blank disk is a spare disk.

use farshore_common::kind::{Kind, kind};
use farshore_common::object::{items, name, namespace, path, text};
use farshore_common::problem::split_command;
use farshore_common::{CauseKind, Problem, conditions};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone as types;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::Value;

use super::Observed;
use crate::new_condition::NewCondition;

/// The API group of LVMS. TopoLVM alone does not serve it, and discovers no devices.
pub const GROUP: &str = "lvm.topolvm.io";
/// The configuration of LVMS.
pub const LVM_CLUSTER: Kind = kind("lvm.topolvm.io/v1alpha1", "LVMCluster", "lvmclusters");

/// The first device class that takes every new device. `command` makes a command of kubectl's arguments.
pub fn problem(
    cluster: &str,
    lvm_clusters: &[Value],
    command: impl FnOnce(&str) -> String,
) -> Option<Problem> {
    // LVMS takes an unset policy for Dynamic, and a selector without paths selects nothing.
    let takes_all = |class: &&Value| {
        class["deviceSelector"].is_null() && class["deviceDiscoveryPolicy"] != "Static"
    };
    let (object, class) = lvm_clusters.iter().find_map(|object| {
        let class = items(&object["spec"]["storage"]["deviceClasses"]).find(takes_all)?;
        Some((object, text(&class["name"])))
    })?;
    let problem = Problem::new(
        format!("LVMS on cluster {cluster} could overwrite a protected disk"),
        format!(
            "device class {class} of LVMCluster {} takes every blank device",
            path(object)
        ),
    )
    .advise("Set its deviceDiscoveryPolicy to Static; upgrade LVMS if it lacks that field")
    .advise("A deviceSelector also works, but LVMS accepts one only for a new device class");
    let edit = format!("-n {} edit lvmcluster {}", namespace(object), name(object));
    Some(problem.run(command(&edit)))
}

fn reported(zone: &ProtectionZone) -> Option<&Condition> {
    let all = &zone.status.as_ref()?.conditions;
    conditions::get(all, types::DEVICE_DISCOVERY_SAFE).filter(|c| c.status == "False")
}

/// Why no further disk may be protected in a zone. LVMS that was never read stops nothing.
pub fn obstacle(zone: &ProtectionZone) -> Option<Problem> {
    let (cause, command) = split_command(&reported(zone)?.message);
    Some(Problem::new("Protection is waiting", cause).run(command.unwrap_or_default()))
}

/// The zone's `DeviceDiscoverySafe`, unless it is to be absent.
pub(super) fn condition(observed: &Observed) -> Option<NewCondition> {
    let all = || {
        let clusters = observed.clusters.iter();
        clusters.filter_map(|c| Some((c.name.as_str(), c.details.lvm_clusters.as_ref()?)))
    };
    let kubectl =
        |cluster: &str, arguments: &str| format!("kubectl --context {cluster} {arguments}");
    let found = all().find_map(|(cluster, seen)| {
        problem(cluster, seen.present()?, |edit| kubectl(cluster, edit))
    });
    if let Some(found) = found {
        return Some(NewCondition::unmet(types::LVMS_TAKES_DEVICES, found));
    }
    let (cluster, cause) = all().find_map(|(cluster, seen)| Some((cluster, seen.unknown()?)))?;
    let next = match (cause.kind, reported(&observed.zone)) {
        (CauseKind::Forbidden, _) => "apply -f charts/zone-access.yaml",
        // A failed request takes nothing back. A missing permission lasts, and would keep a finding that is fixed.
        (_, Some(before)) => return Some(NewCondition::unmet(&before.reason, &before.message)),
        (_, None) => "get lvmclusters -A",
    };
    let fact = format!("Cannot check whether LVMS on cluster {cluster} takes protected disks");
    let unread = Problem::new(fact, cause)
        .advise("Each device class needs a deviceSelector, or deviceDiscoveryPolicy Static")
        .run(kubectl(cluster, next));
    Some(NewCondition::unknown(types::LVMS_UNREADABLE, unread))
}
