//! The step `dns`: a name that follows its workloads from site to site.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A DNS name, and its targets on each site.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Dns {
    /// The name, in lower case and without a final dot.
    pub name: String,
    /// How long clients may cache the record.
    #[serde(default = "ten_seconds")]
    #[schemars(range(min = 1, max = 86400))]
    pub ttl_seconds: i32,
    /// For each of the plan's two sites: IPv4 and IPv6 addresses, or one host name for a CNAME. Both need the same record types.
    pub targets: BTreeMap<String, Vec<String>>,
    /// The addresses or host names of the authoritative servers that must serve the targets. The default is all in the
    /// zone's NS records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub name_servers: Vec<String>,
    /// Whether `nameServers` are the resolvers that serve a cloud's private zone. Their answers then count although
    /// they are not authoritative.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub private_zone: bool,
    /// The value of external-dns's flag --txt-prefix, by which readiness finds the record's owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub txt_prefix: Option<String>,
}

fn ten_seconds() -> i32 {
    10
}
