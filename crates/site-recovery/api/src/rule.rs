//! The rule of a ProtectionGroup, which protects the VMs that match it and makes them members.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Label of a ProtectionRequest: the group whose rule has created it. Its running VM is restarted only until [`RESTART_UNTIL`].
pub const LABEL: &str = "siterecovery.trilio.io/rule";
/// Annotation of such a request: the time until which it may stop its VM. The rule sets it when the VM's turn has come.
pub const RESTART_UNTIL: &str = "siterecovery.trilio.io/restart-until";
/// Reason of such a request's `Protected=False`: both sites are prepared, and the VM may not be restarted now.
pub const RESTART_NOT_ALLOWED: &str = "RestartNotAllowed";

/// The values of `status.rule.reason`, and of the reasons of refused VMs.
pub mod reasons {
    /// No VM is joining or waiting.
    pub const COMPLETE: &str = "Complete";
    /// VMs restart, sync, or wait for their turn.
    pub const PROTECTING: &str = "Protecting";
    /// The remaining VMs run, and the window is closed.
    pub const WAITING_FOR_WINDOW: &str = "WaitingForWindow";
    /// The remaining VMs run, and the rule may not restart them.
    pub const WAITING_FOR_STOP: &str = "WaitingForStop";
    /// Several protections were rolled back, so no further VM is begun.
    pub const TOO_MANY_FAILURES: &str = "TooManyFailures";
    /// A field of the rule cannot be parsed.
    pub const INVALID: &str = "RuleInvalid";
    /// The group is stopped, which would stop a VM that joins it.
    pub const GROUP_STOPPED: &str = "GroupStopped";
    /// The group is failing over.
    pub const FAILOVER_IN_PROGRESS: &str = crate::conditions::group::FAILOVER_IN_PROGRESS;
    /// The members are on different clusters.
    pub const MEMBERS_DISAGREE: &str = "MembersDisagree";
    /// The VMs of a cluster cannot be read.
    pub const CLUSTER_UNREACHABLE: &str = crate::conditions::request::CLUSTER_UNREACHABLE;
    /// The zone accepts no requests.
    pub const ZONE_NOT_VALIDATED: &str = crate::conditions::request::ZONE_NOT_VALIDATED;

    /// The VM's request has failed.
    pub const REQUEST_FAILED: &str = "RequestFailed";
    /// The hub has refused to create the VM's request.
    pub const REQUEST_REFUSED: &str = "RequestRefused";
    /// The VM belongs to another group, or to its rule.
    pub const IN_OTHER_GROUP: &str = "InOtherGroup";
    /// The VM is not on the group's active cluster.
    pub const ON_OTHER_CLUSTER: &str = "OnOtherCluster";
    /// The VM is marked as protected, and has no request in this zone.
    pub const PROTECTED_ELSEWHERE: &str = "ProtectedElsewhere";
    /// The VM's request was deleted.
    pub const UNPROTECTED: &str = "Unprotected";
    /// The VM was taken out of `spec.members`.
    pub const REMOVED_FROM_GROUP: &str = "RemovedFromGroup";
}

/// The default of `maxConcurrentRestarts`.
pub const DEFAULT_CONCURRENT_RESTARTS: i32 = 4;

/// Which VMs a group protects by itself, and adds to `spec.members`. A VM that stops matching stays protected, and stays a member.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rule {
    /// The namespaces of the VMs. The rule reaches no others.
    #[schemars(length(min = 1, max = 100))]
    pub namespaces: Vec<String>,
    /// Selects VMs by their labels, as `kubectl get vm -l` does. Without it, all VMs of the namespaces match.
    #[schemars(length(max = 4096))]
    pub selector: Option<String>,
    /// The cluster that runs the VMs until the group has a member. The default is the zone's first cluster. From then on
    /// the rule follows the group's active cluster.
    pub source_cluster: Option<String>,
    /// When a running VM may be restarted, which its protection needs once. The default is AtNextStop.
    pub restart: Option<Restart>,
    /// When restarts may begin. Required with InWindow.
    pub window: Option<Window>,
    /// The most VMs that are restarted at a time. The default is 4.
    #[schemars(range(min = 1, max = 100))]
    pub max_concurrent_restarts: Option<i32>,
    /// The `spec.copyDependencies` of the ProtectionRequests that the rule creates.
    pub copy_dependencies: Option<bool>,
    /// Label selectors, in the order in which their VMs start. A member gets the position of the first one that it matches as
    /// its `startOrder`, and starts last if it matches none. Without this field, the rule leaves each `startOrder` to you.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 99), inner(length(max = 4096)))]
    pub start_order: Vec<String>,
}

farshore_common::string_enum! {
    /// When a rule may restart a running VM: now, in the window, or never. With AtNextStop, the VM is protected when its
    /// owner has stopped it.
    pub enum Restart { Now = "Now", InWindow = "InWindow", AtNextStop = "AtNextStop" }
}

/// A recurring maintenance window.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Window {
    /// When it opens: a cron expression in UTC, such as `0 22 * * 6`, or with `CRON_TZ=` in front.
    pub schedule: String,
    /// How long it stays open, such as `4h`.
    pub duration: String,
}

impl Window {
    /// The window that opens on this schedule.
    pub fn new(schedule: impl Into<String>, duration: impl Into<String>) -> Self {
        Self {
            schedule: schedule.into(),
            duration: duration.into(),
        }
    }
}

impl Rule {
    /// The rule for these VMs, with all defaults.
    pub fn new(namespaces: Vec<String>, selector: Option<String>) -> Self {
        Self {
            namespaces,
            selector,
            ..Self::default()
        }
    }

    /// `restart`, or its default.
    pub fn restart(&self) -> Restart {
        self.restart.unwrap_or(Restart::AtNextStop)
    }

    /// `maxConcurrentRestarts`, or its default.
    pub fn concurrent_restarts(&self) -> usize {
        let most = self.max_concurrent_restarts;
        usize::try_from(most.unwrap_or(DEFAULT_CONCURRENT_RESTARTS)).unwrap_or(0)
    }
}

/// How far a rule has come. Each VM that matches is counted as protected, joining, waiting or refused.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RuleStatus {
    /// The generation of the group that these counts are for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The VMs that match.
    pub matched: i64,
    /// Those that are protected, and members.
    pub protected: i64,
    /// Those that restart or sync. They become members when their first sync has ended.
    pub joining: i64,
    /// Those that wait for their turn, for the window, or for their next stop.
    pub waiting: i64,
    /// Those that the rule cannot protect, or leaves out.
    pub refused: i64,
    /// Those of the refused VMs that you have unprotected. The group is complete without them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unprotected: Option<i64>,
    /// The VMs that have matched, and no longer do. They stay protected.
    pub unmatched: i64,
    /// The first refused VMs, each with its cause.
    #[serde(rename = "refusedVMs", skip_serializing_if = "Vec::is_empty")]
    pub refused_vms: Vec<RefusedVm>,
    /// The first VMs that no longer match.
    #[serde(rename = "unmatchedVMs", skip_serializing_if = "Vec::is_empty")]
    pub unmatched_vms: Vec<crate::VmRef>,
    /// What the rule does or waits for, such as Complete, Protecting or WaitingForWindow.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The same as a sentence, with the next step.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The VMs that have had a request while they matched, as NAMESPACE/NAME. The rule creates no second one.
    #[serde(rename = "requestedVMs", skip_serializing_if = "Vec::is_empty")]
    pub requested_vms: Vec<String>,
    /// The same for those that have been members. The rule does not add them again.
    #[serde(rename = "joinedVMs", skip_serializing_if = "Vec::is_empty")]
    pub joined_vms: Vec<String>,
}

/// A VM that matches a rule, and that the rule does not protect.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RefusedVm {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// The kind of cause, such as RequestFailed or InOtherGroup.
    pub reason: String,
    /// The cause, and what to do.
    pub message: String,
}

impl RefusedVm {
    /// This VM, for this cause.
    pub fn new(vm: &crate::VmRef, reason: &str, message: String) -> Self {
        Self {
            namespace: vm.namespace.clone(),
            name: vm.name.clone(),
            reason: reason.into(),
            message,
        }
    }
}
