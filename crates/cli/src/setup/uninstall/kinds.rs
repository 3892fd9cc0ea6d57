//! What the objects of each of our kinds mean for an uninstallation.

use farshore_common::object::{items, label, name, namespace, text};
use farshore_common::outcome::Outcome;
use farshore_common::words;
use farshore_plan_api::RecoveryRun;
use farshore_ramen_api::DRTest;
use farshore_site_recovery_api::{FailoverRequest, RestoreRequest, TestFailover};
use farshore_testudo_api::meta::labels::OWNER_NAME;
use farshore_testudo_api::{AppRestore, DisasterDrill, DisasterOperation};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::removal::{Stage, full_name};
use crate::install::site::Place;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It protects a workload, so only the user may end it.
    Protection,
    /// An operator creates it for a protected workload, and removes it with the protection.
    Part,
    /// It is deleted while its operator still runs.
    Deleted(Stage),
    /// It has no finalizer, and goes with its CRD.
    Derived,
    /// The user's, so its CRD stays. That is also the role of a kind that is not listed.
    Users,
}

pub fn role(kind: &str) -> Role {
    match kind {
        "ProtectionRequest" | "DisasterInstance" | "AppBackup" | "BackupPolicy"
        | "DisasterBackup" | "DisasterJob" | "DRPlacementControl" => Role::Protection,
        "DRBDResource"
        | "DRBDVolume"
        | "DataSync"
        | "ResourceSync"
        | "DRGlobalGroup"
        | "VolumeReplicationGroup"
        | "VolumeReplicationGroupTest"
        | "ReplicationGroupSource"
        | "ReplicationGroupDestination" => Role::Part,
        "FailoverRequest" | "TestFailover" | "RestoreRequest" | "DisasterOperation"
        | "DisasterDrill" | "AppRestore" | "DRTest" | "RecoveryRun" => {
            Role::Deleted(Stage::Operations)
        }
        "ProtectionGroup" | "DisasterGroup" | "RecoveryPlan" => Role::Deleted(Stage::Groups),
        "ProtectionZone" | "DisasterConfig" | "DRPolicy" => Role::Deleted(Stage::Pairings),
        "Cluster" | "StorageRepository" | "DisasterPolicy" | "DRCluster" => {
            Role::Deleted(Stage::Registrations)
        }
        "DRBDReplicationPolicy"
        | "ReplicationGroupStatus"
        | "RPOEvent"
        | "BackupRestoreStatistics"
        | "OperatorRuntimeConfig"
        | "DRClusterConfig"
        | "MaintenanceMode"
        | "ProtectedVolumeReplicationGroupList" => Role::Derived,
        _ => Role::Users,
    }
}

/// The role of one object, which may differ from that of its kind.
pub fn role_of(object: &Value) -> Role {
    match text(&object["kind"]) {
        // A rule protects each VM that comes to match it.
        "ProtectionGroup" if object["spec"]["rule"].is_object() => Role::Protection,
        "AppBackup" if !label(object, OWNER_NAME).is_empty() => Role::Part,
        kind => role(kind),
    }
}

/// Whether it is a plan with a DNSEndpoint. Clients reach the workloads by its names, so that must outlive the plan.
pub fn publishes_names(object: &Value) -> bool {
    object["kind"] == "RecoveryPlan"
        && items(&object["spec"]["steps"]).any(|step| step["dns"].is_object())
}

/// Whether an operation runs, or a test still has its copy. One that cannot be read may.
pub fn is_running(object: &Value) -> bool {
    fn runs<K: DeserializeOwned>(object: &Value, outcome: fn(&K) -> Outcome) -> bool {
        !K::deserialize(object).is_ok_and(|it| outcome(&it).end.is_some())
    }
    match text(&object["kind"]) {
        "FailoverRequest" => runs(object, FailoverRequest::outcome),
        "RestoreRequest" => runs(object, RestoreRequest::outcome),
        "DisasterOperation" => runs(object, DisasterOperation::outcome),
        "RecoveryRun" => runs(object, RecoveryRun::outcome),
        "TestFailover" => runs(object, TestFailover::cleanup_outcome),
        "DisasterDrill" => runs(object, DisasterDrill::cleanup_outcome),
        "DRTest" => runs(object, DRTest::cleanup_outcome),
        "AppRestore" => {
            let restore = serde_json::from_value::<AppRestore>(object.clone()).ok();
            let phase = restore.and_then(|it| it.status?.status);
            !phase.is_some_and(|it| it.has_ended())
        }
        _ => false,
    }
}

/// Why these objects prevent the uninstallation, with the command. They have one kind and one namespace, and `resource` is
/// the name of their CRD.
pub fn blocker(objects: &[&Value], resource: &str, place: &Place) -> String {
    let (kind, home) = (text(&objects[0]["kind"]), namespace(objects[0]));
    let names = words::list_by(objects, |it| full_name(it));
    let kubectl = |words: &str| match home {
        "" => place.run(words),
        _ => place.run(&format!("-n {home} {words}")),
    };
    let each = |prefix: &str| {
        String::from_iter(objects.iter().map(|it| format!(" {prefix}{}", name(*it))))
    };
    let unprotect = |short: &str| {
        let names = each(&format!("{short}/{home}/"));
        format!(
            "Run: {}",
            place.command(&format!("unprotect{names} --wait"))
        )
    };
    let delete = kubectl(&format!("delete {resource}{}", each("")));
    let why = match (kind, role_of(objects[0])) {
        ("ProtectionRequest", _) => format!(
            "still protected. Unprotecting restarts each VM, a few at a time, and deletes its standby. {} && kubectl{} -n {home} delete protectionrequests --all",
            kubectl("delete protectiongroups --all"),
            place.context_flag
        ),
        ("ProtectionGroup", _) => format!("a rule still protects VMs. {delete}"),
        ("DisasterInstance", _) => format!("still protected. {}", unprotect("di")),
        ("DRPlacementControl", _) => format!("still protected. {}", unprotect("drpc")),
        (_, Role::Protection) => format!("still in use. {delete}"),
        ("TestFailover" | "DisasterDrill" | "DRTest", _) => {
            format!("the test is not cleaned up. {delete}")
        }
        (_, Role::Part) => format!(
            "left from a protected workload. Wait until it is removed. {}",
            kubectl(&format!("describe {resource} {}", name(objects[0])))
        ),
        _ => format!(
            "still running. Wait for its end, or abort it. {}",
            kubectl(&format!("get {resource}{}", each("")))
        ),
    };
    format!("{kind} {names} on {}: {why}", place.name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::install::component::{Component, RAMEN_SITE};

    #[test]
    fn each_of_our_kinds_has_a_role_and_an_operation_without_a_status_runs() {
        let packages = Component::ALL.map(Component::package);
        for package in packages.into_iter().chain([RAMEN_SITE]) {
            for crd in items(&(package.crds)()) {
                let kind = text(&crd["spec"]["names"]["kind"]);
                assert_eq!(role(kind) == Role::Users, kind == "Recipe", "{kind}");
                let is_operation = role(kind) == Role::Deleted(Stage::Operations);
                assert_eq!(is_running(&json!({ "kind": kind })), is_operation, "{kind}");
            }
        }
    }

    #[test]
    fn a_blocker_names_the_command_for_all_its_objects() {
        let instance = |name| json!({"kind": "DisasterInstance", "metadata": {"namespace": "dr", "name": name}});
        let said = blocker(
            &[&instance("a"), &instance("b")],
            "",
            &Place::new("hub", Some("h")),
        );
        assert!(
            said.ends_with("Run: kubectl dr unprotect di/dr/a di/dr/b --wait --context h"),
            "{said}"
        );
        let group = |spec| role_of(&json!({"kind": "ProtectionGroup", "spec": spec}));
        assert_eq!(group(json!({"rule": {}})), Role::Protection);
        assert_eq!(group(json!({})), Role::Deleted(Stage::Groups));
    }
}
