//! What the console shows, as the API sends it. Rows name moments and never ages, so a quiet world changes none of them.

use farshore_api::ramen::Action;
use farshore_api::testudo::operation::OperationType;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::Serialize;

use super::Verdict;

/// Declares types that the API sends.
macro_rules! sent {
    ($($item:item)+) => {$(
        #[derive(Clone, Debug, PartialEq, ::serde::Serialize, ::schemars::JsonSchema)]
        #[serde(rename_all = "camelCase")]
        $item
    )+};
}
pub(crate) use sent;

/// One of the three ways to protect something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Engine {
    SiteRecovery,
    Testudo,
    Ramen,
}

/// What a loss of the active cluster would cost now.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase", tag = "lost")]
pub enum Exposure {
    /// Every acknowledged write is on both sides.
    Nothing,
    /// The writes that are on their way: protocol A does not wait for the other side.
    Moments,
    /// What was written after this moment.
    Since { time: Time },
    /// There is no usable copy, of some disks at least.
    Everything,
    /// The storage system keeps its own schedule and does not tell it.
    Untold,
    /// Nobody can say.
    Unknown,
}

sent! {
    /// What everything that is protected has, whatever its engine.
    pub struct Subject {
        /// `<plural>/<namespace>/<name>` of its object on the hub.
        pub id: String,
        pub engine: Engine,
        pub namespace: String,
        pub name: String,
        pub verdict: Verdict,
        pub exposure: Exposure,
        /// The pair of sites that it lives on, by its id.
        pub pair: String,
        pub active_cluster: Option<String>,
        pub standby_cluster: Option<String>,
        /// What it consists of: `2 VMs`.
        pub contents: String,
    }

    /// Two clusters that stand in for each other: a ProtectionZone, a DisasterConfig or a DRPolicy.
    pub struct Pair {
        pub id: String,
        pub engine: Engine,
        pub name: String,
        pub sites: Vec<Site>,
        /// Whether data gets across.
        pub link: Verdict,
    }

    /// A workload cluster, as the hub sees it.
    pub struct Site {
        pub name: String,
        pub verdict: Verdict,
        /// Nodes and versions, in words.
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

    /// A credential or certificate that ends.
    pub struct Expiry {
        pub what: String,
        pub time: Time,
    }

    /// A virtual machine under protection. Its name is that of its ProtectionRequest.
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
        /// Whether it is away from where its first move on record began.
        pub can_fail_back: bool,
        /// When a test failover last ran without a fault.
        pub tested: Option<Time>,
        pub conditions: Vec<Condition>,
    }

    /// A member of a group.
    pub struct Member {
        /// Name of its ProtectionRequest; absent if it has none.
        pub request: Option<String>,
        pub vm: String,
        pub start_order: i32,
        pub start_delay_seconds: i32,
    }

    /// A Job around a failover.
    pub struct Hook {
        pub name: String,
        pub namespace: String,
        /// Whether it runs before the VMs are stopped; else after they were started.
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
        /// What makes sense now.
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
        /// The cluster that it asks for.
        pub target: String,
        pub progression: Option<String>,
        pub conditions: Vec<Condition>,
    }

    /// The applications that share a storage replication group, by what they ask for.
    pub struct GlobalGroup {
        /// Its name.
        pub id: String,
        pub verdict: Verdict,
        pub camps: Vec<Camp>,
    }

    /// Members of a global group that ask for the same, and are equally far.
    pub struct Camp {
        /// `Failover to west`, or `no action`.
        pub wish: String,
        /// Whether they wait for the other camps.
        pub waiting: bool,
        /// Each as `namespace/name`.
        pub members: Vec<String>,
    }

    /// A process on the hub, by its Lease.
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
        pub message: String,
    }

    /// Something that the console cannot show. What is missing for that reason is not absent.
    pub struct Gap {
        pub id: String,
        pub cause: Cause,
        pub message: String,
    }

    /// Why something cannot be shown.
    pub enum Cause {
        /// The hub does not answer.
        Unreachable,
        /// The user may not read it.
        Forbidden,
        /// The user may read it in some namespaces only.
        Partial,
        /// This version cannot read an object.
        Unreadable,
    }
}
