//! The rows of the board, as the API sends them. They hold times and no ages, so they change only when an object does.

use farshore_common::words;
use farshore_ramen_api::Action;
use farshore_testudo_api::operation::OperationType;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::Serialize;

use super::Verdict;
use super::witness::Witness;
use crate::response_types;

/// The disaster recovery engine. `plans` is the plan operator, which works across the engines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Engine {
    SiteRecovery,
    Testudo,
    Ramen,
    Plans,
}

/// The data that would be lost if the active cluster failed now.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase", tag = "lost")]
pub enum Exposure {
    /// None: every acknowledged write is on both sides.
    Nothing,
    /// The writes in flight: protocol A does not wait for the standby.
    Moments,
    /// All writes after this time.
    Since { time: Time },
    /// At least one disk has no usable replica.
    Everything,
    /// The storage replicates on its own schedule and does not report it.
    Untold,
    /// Unknown.
    Unknown,
}

response_types! {
    /// A protected workload of any engine.
    pub struct Subject {
        /// `<plural>/<namespace>/<name>` of its object on the hub.
        pub id: String,
        pub engine: Engine,
        pub namespace: String,
        pub name: String,
        pub verdict: Verdict,
        pub exposure: Exposure,
        /// The id of its pair of clusters.
        pub pair: String,
        pub active_cluster: Option<String>,
        pub standby_cluster: Option<String>,
        /// What it contains, such as `2 VMs`.
        pub contents: String,
        pub category: Category,
        pub last_test: Option<LastTest>,
    }

    /// Where the overview counts a workload.
    #[derive(Copy)]
    pub enum Category {
        /// Protected. Its last test passed, and still applies.
        Verified,
        /// Protected, but never tested, changed since, or its last test failed.
        NotVerified,
        /// It is down, its state is unknown, or a disaster would cost more data than it should.
        AtRisk,
        /// It has no usable replica, or is a VM without a group.
        NotProtected,
        InOperation,
    }

    /// The last test failover, drill or test of a recovery plan. For Ramen, a completed failover or relocation counts too.
    pub struct LastTest {
        /// The id of its operation or run.
        pub id: String,
        pub time: Time,
        pub passed: bool,
        /// Why it no longer applies; empty if it does.
        pub changes: Vec<String>,
        /// Whether it restored the volumes and started no workload. That verifies nothing, so `changes` is not empty.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub volumes_only: bool,
        /// Whether it powered VMs on and saw no sign of some guest. That verifies nothing, so `changes` is not empty.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub powered_on: bool,
        /// Whether only a recovery point was ever tested. That verifies nothing, so `changes` is not empty.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub point_only: bool,
    }

    /// Both clusters wrote to a VM's disks while they were disconnected.
    pub struct SplitBrain {
        /// The clusters whose data can be kept.
        pub choices: Vec<String>,
        /// The cluster that was chosen.
        pub kept: Option<String>,
        /// The zone manager's report, with the amount that each side wrote.
        pub message: String,
    }

    /// A primary and a standby cluster: a ProtectionZone, a DisasterConfig or a DRPolicy.
    pub struct Pair {
        pub id: String,
        pub engine: Engine,
        pub name: String,
        pub sites: Vec<Site>,
        /// The health of replication between them.
        pub link: Verdict,
    }

    /// A workload cluster, as the hub sees it.
    pub struct Site {
        pub name: String,
        pub verdict: Verdict,
        /// Node counts and versions, as text.
        pub facts: Vec<String>,
    }

    /// A ProtectionZone. Its pair has the same id.
    pub struct Zone {
        pub id: String,
        pub namespace: String,
        pub name: String,
        pub verdict: Verdict,
        pub clusters: Vec<String>,
        pub ports_in_use: Option<i32>,
        pub ports: i32,
        pub budget_seconds: i32,
        pub expiries: Vec<Expiry>,
        pub conditions: Vec<Condition>,
    }

    /// The expiry of a credential or certificate.
    pub struct Expiry {
        pub what: String,
        pub time: Time,
    }

    /// A protected virtual machine. `name` is that of its ProtectionRequest.
    pub struct Vm {
        #[serde(flatten)]
        pub subject: Subject,
        pub zone: String,
        /// `namespace/name` on the workload clusters.
        pub vm: String,
        pub group: Option<String>,
        /// Whether it runs, as its group reports.
        pub state: Option<String>,
        pub node: Option<String>,
        pub standby_node: Option<String>,
        pub sync_percent: Option<i32>,
        pub disks: Vec<Disk>,
        pub split_brain: Option<SplitBrain>,
        /// Whether an instance of it runs on each cluster. Its verdict has the details.
        pub runs_on_both_clusters: bool,
    }

    /// One replicated disk.
    pub struct Disk {
        pub name: String,
        pub size_bytes: i64,
        pub out_of_sync_bytes: Option<i64>,
        pub sync_percent: Option<i32>,
        pub connection: Option<String>,
        pub standby_state: Option<String>,
    }

    /// A ProtectionGroup.
    pub struct Group {
        #[serde(flatten)]
        pub subject: Subject,
        pub zone: String,
        pub generation: Option<i64>,
        pub state: Option<String>,
        /// Whether its `desiredState` is `stopped`.
        pub stays_stopped: bool,
        pub rpo_target_seconds: i64,
        pub rpo_status: Option<String>,
        pub out_of_sync_bytes: Option<i64>,
        pub members: Vec<Member>,
        pub hooks: Vec<Hook>,
        /// Whether it is active on another cluster than before its first recorded failover.
        pub can_fail_back: bool,
        /// When a test failover last passed.
        pub tested: Option<Time>,
        pub witness: Option<Witness>,
        /// Set while some members have failed over without the others. If one of its clusters is then lost, that is
        /// `activeCluster`: it is the one to fail over from.
        pub two_sites: Option<TwoSites>,
        pub conditions: Vec<Condition>,
    }

    /// Where the members of a group run that is on both of its clusters.
    pub struct TwoSites {
        /// The cluster with most members. A failover to it joins the group with the fewest restarts.
        pub main_cluster: String,
        pub other_cluster: String,
        /// The members on `otherCluster`, as `namespace/name`.
        pub other_vms: Vec<String>,
    }

    /// A member of a group.
    pub struct Member {
        /// Name of its ProtectionRequest; absent if it has none.
        pub request: Option<String>,
        pub vm: String,
        pub start_order: i32,
        pub start_delay_seconds: i32,
    }

    /// A Job that runs before or after a failover.
    pub struct Hook {
        pub name: String,
        pub namespace: String,
        /// Whether it runs before the VMs stop; otherwise it runs after they start.
        pub before: bool,
        pub timeout_seconds: i32,
        /// Whether its failure ends the failover.
        pub aborts: bool,
    }

    /// A DisasterInstance.
    pub struct Instance {
        #[serde(flatten)]
        pub subject: Subject,
        pub namespaces: Vec<String>,
        /// The operations that are available now.
        pub operations: Vec<OperationType>,
        pub last_data_sync: Option<Time>,
        pub last_resource_sync: Option<Time>,
        /// When a drill last completed.
        pub tested: Option<Time>,
        pub conditions: Vec<Condition>,
    }

    /// A DRPlacementControl.
    pub struct Application {
        #[serde(flatten)]
        pub subject: Subject,
        /// The global group that it is in.
        pub group: Option<String>,
        /// The global group that has refused it.
        pub refused_by: Option<String>,
        pub action: Option<Action>,
        /// The requested cluster.
        pub target: String,
        pub progression: Option<String>,
        pub conditions: Vec<Condition>,
    }

    /// Applications that share a storage replication group, grouped by the action that they request.
    pub struct GlobalGroup {
        /// Its name.
        pub id: String,
        pub verdict: Verdict,
        pub camps: Vec<Camp>,
    }

    /// Members of a global group that request the same action and have the same progress.
    pub struct Camp {
        /// `Failover to west`, or `no action`.
        pub wish: String,
        /// Whether they wait for the other members.
        pub waiting: bool,
        /// Each as `namespace/name`.
        pub members: Vec<String>,
    }

    /// An operator on the hub, as reported by its Lease.
    pub struct Component {
        pub id: String,
        pub engine: Engine,
        pub namespace: String,
        pub name: String,
        pub verdict: Verdict,
    }

    /// A Kubernetes Event about one of the engines' objects.
    pub struct Event {
        pub id: String,
        pub time: Option<Time>,
        pub warning: bool,
        pub reason: String,
        /// `Kind namespace/name`.
        pub object: String,
        /// The id of that object, and those of the workloads, groups and plans that it is a part of.
        pub about: Vec<String>,
        pub message: String,
    }

    /// Data that the console cannot show. The missing objects may still exist.
    pub struct Gap {
        pub id: String,
        pub cause: GapCause,
        pub message: String,
    }

    /// Why data cannot be shown.
    #[schemars(rename = "Cause")]
    pub enum GapCause {
        /// The hub is unreachable.
        Unreachable,
        /// The user may not read it.
        Forbidden,
        /// The user may read it in some namespaces only.
        Partial,
        /// This version cannot read an object.
        Unreadable,
    }
}

impl TwoSites {
    /// Such as `VM shop/db01 is on west, and the rest on east`.
    pub fn summary(&self) -> String {
        let (vms, other) = (words::list(&self.other_vms), &self.other_cluster);
        format!(
            "VM {vms} is on {other}, and the rest on {}",
            self.main_cluster
        )
    }
}
