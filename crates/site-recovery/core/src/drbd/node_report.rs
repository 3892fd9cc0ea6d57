//! What a node agent reports of its node: the annotation `node-report` of its Lease.

use std::time::Duration;

use farshore_site_recovery_api::meta::annotations;
use k8s_openapi::api::coordination::v1::Lease;
use serde::{Deserialize, Serialize};

use super::model::Series;

/// How often an agent renews its Lease.
pub const RENEW_INTERVAL: Duration = Duration::from_secs(10);
/// An agent counts as down when its Lease was not seen to change for this long. Clocks of two machines are never compared.
pub const EXPIRY: Duration = Duration::from_secs(35);
/// The longest round trip that suits synchronous replication.
pub const ROUND_TRIP_LIMIT_MILLIS: u64 = 50;

/// The report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeReport {
    /// The format of the objects that the agent reads.
    pub format: i64,
    /// The DRBD module that is loaded, if one is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub module: Option<Series>,
    /// Its version, such as `9.3.3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub module_version: Option<String>,
    /// Why none is loaded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub module_error: Option<String>,
    /// The node's IP addresses, without loopback and link-local ones.
    pub addresses: Vec<String>,
    /// The TCP ports on which something listens. No new disk gets one of them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listening: Vec<u16>,
    /// The last measurement of the link to the annotation `probe-target`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<LinkReport>,
}

/// One TCP probe of the other cluster. A refused connection counts as reachable: the packets went both ways.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LinkReport {
    /// The `address:port` that was probed.
    pub target: String,
    /// The round trip; none if the target was unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub round_trip_micros: Option<u64>,
    /// Why it was unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl NodeReport {
    /// Whether the module can leave replicas different.
    pub(crate) fn module_lacks_fixes(&self) -> bool {
        (self.module_version.as_deref()).is_some_and(super::release::may_diverge)
    }

    /// The report on an agent's Lease.
    pub fn of(lease: &Lease) -> Option<Self> {
        let all = lease.metadata.annotations.as_ref()?;
        serde_json::from_str(all.get(annotations::NODE_REPORT)?).ok()
    }
}
