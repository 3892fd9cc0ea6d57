//! The witness of a ProtectionGroup, and the restart of a VM whose node is lost.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Annotation of a FailoverRequest: it may run only as the takeover of this term, which loses no write. The failover
/// passes it on to the ProtectionRequests and their DRBDResources.
pub const TERM: &str = "siterecovery.trilio.io/witness-term";

/// Condition of a group with `spec.witness`: whether its VMs would run again, with every write, after the loss of
/// their site or of the link.
pub const ARMED: &str = "WitnessArmed";
/// Condition of such a group: whether its site is lost, and the standby can take over with every acknowledged write.
pub const FAILOVER_DUE: &str = "FailoverDue";

/// Reasons of [`ARMED`] and [`FAILOVER_DUE`].
pub mod reasons {
    pub const ARMED: &str = "Armed";
    /// The replicas have not been in sync for long enough, or their agents have not confirmed the term.
    pub const ARMING: &str = "Arming";
    /// A replica is disconnected or resyncing.
    pub const NOT_IN_SYNC: &str = "NotInSync";
    /// A scheduled recovery point or a test holds replication.
    pub const HELD: &str = "ReplicationHeld";
    /// Another activity of a member disarms the witness.
    pub const ACTIVITY: &str = "ActivityInProgress";
    /// The group or a member cannot have a witness.
    pub const NOT_SUPPORTED: &str = "NotSupported";
    pub const SINGLE_SITE_ALLOWED: &str = "SingleSiteAllowed";
    pub const CLUSTER_UNREACHABLE: &str = "ClusterUnreachable";
    pub const AGENT_DOWN: &str = "AgentDown";
    /// An unplanned failover has ended the term.
    pub const TAKEN_OVER: &str = "TakenOver";
    /// The VMs' writes wait, and only a user can release them.
    pub const SUSPENDED: &str = "WritesSuspended";
    pub const SITE_LOST: &str = "SiteLost";
    pub const NODE_LOST: &str = "NodeLost";
    pub const NOT_DUE: &str = "NotDue";
    /// The standby has lost its peer, and the hold-down or the wait for a lost node runs.
    pub const WAITING: &str = "Waiting";
    /// A failover would not start every VM.
    pub const WOULD_NOT_START: &str = "WouldNotStart";
}

/// The hub decides which site continues when the two have lost each other.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Witness {
    /// Automatic fails over when the VMs' site is lost. Manual only sets the condition FailoverDue.
    pub failover: WitnessFailover,
    /// For how long the standby must have lost its peer before it can take over.
    #[schemars(range(min = 25, max = 3600))]
    pub hold_down_seconds: i32,
}

impl Default for Witness {
    fn default() -> Self {
        Self {
            failover: WitnessFailover::Manual,
            hold_down_seconds: 30,
        }
    }
}

string_enum! {
    /// Who starts a failover that is due.
    pub enum WitnessFailover { Manual = "Manual", Automatic = "Automatic" }
}

/// Restarts a VM on another node of its site, once its node has the taint node.kubernetes.io/out-of-service.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeFailover {
    /// With false, a VM stays down until its node returns or you fail it over.
    pub enabled: bool,
    /// For how long a witness waits for that, before a failover of the whole group is due.
    #[schemars(range(min = 0, max = 3600))]
    pub wait_seconds: i32,
}

impl Default for NodeFailover {
    fn default() -> Self {
        Self {
            enabled: true,
            wait_seconds: 300,
        }
    }
}

string_enum! {
    /// Where a term stands. Released and TakenOver end it.
    pub enum WitnessState { Arming = "Arming", Armed = "Armed", TakenOver = "TakenOver", Released = "Released" }
}

/// The witness's record.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WitnessStatus {
    /// The state of the term.
    pub state: WitnessState,
    /// Counts the armings.
    pub term: i64,
    /// The manager process that began the term, while every decision in it was its own.
    pub holder: Option<String>,
    /// The cluster that ran the VMs when the term began.
    #[serde(default)]
    pub active_cluster: String,
    /// When the witness was first armed.
    pub first_armed_time: Option<Time>,
    /// For how long it was not armed between then and its last arming.
    #[serde(default)]
    pub disarmed_seconds: i64,
    /// When a failover last became due.
    pub last_due_time: Option<Time>,
    /// Whether the witness would vouch that an unplanned failover now loses no write.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lossless: bool,
}

impl WitnessStatus {
    /// The record of a group that was never armed.
    pub fn new(state: WitnessState, term: i64) -> Self {
        Self {
            state,
            term,
            holder: None,
            active_cluster: String::new(),
            first_armed_time: None,
            disarmed_seconds: 0,
            last_due_time: None,
            lossless: false,
        }
    }
}

string_enum! {
    /// Enforce acknowledges no write that the peer lacks. Release ends that.
    pub enum OrderMode { Enforce = "Enforce", Release = "Release" }
}

/// The witness's order to one replica.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WitnessOrder {
    /// The ProtectionGroup on the hub.
    pub group: String,
    /// The term.
    pub term: i64,
    /// The manager process that holds it. A release has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<String>,
    /// The replica's role epoch when the order was given.
    pub role_epoch: i64,
    /// What the replica is to do.
    pub mode: OrderMode,
    /// The group's hold-down.
    pub hold_down_seconds: i32,
}

/// What a node agent tells the witness.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct WitnessReport {
    /// The term for which the node has quorum configured.
    pub configured_term: Option<i64>,
    /// The term in which the agent saw both disks UpToDate under quorum, and no damage since.
    pub confirmed_term: Option<i64>,
    /// Whether the peer has been disconnected for the hold-down.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub alone: bool,
}

impl WitnessOrder {
    /// An order without a holder.
    pub fn new(group: &str, term: i64, role_epoch: i64, mode: OrderMode) -> Self {
        Self {
            group: group.into(),
            term,
            holder: None,
            role_epoch,
            mode,
            hold_down_seconds: Witness::default().hold_down_seconds,
        }
    }
}
