//! The fields of csi-addons' gRPC messages that the sidecar reads or sets. Messages of one shape share a type.

use std::collections::BTreeMap;

use prost::Message;

#[derive(Message)]
pub struct Capabilities {
    #[prost(message, repeated, tag = "1")]
    pub all: Vec<Capability>,
}

#[derive(Message)]
pub struct Capability {
    #[prost(message, optional, tag = "1")]
    pub service: Option<Number>,
    #[prost(message, optional, tag = "3")]
    pub fence: Option<Number>,
    #[prost(message, optional, tag = "4")]
    pub replication: Option<Number>,
    #[prost(message, optional, tag = "5")]
    pub group: Option<Number>,
}

/// The type of a capability, the seconds of a time, or whether a resync has ended.
#[derive(Message)]
pub struct Number {
    #[prost(int64, tag = "1")]
    pub value: i64,
}

/// A volume or a group, as the source or the destination of a replication.
#[derive(Message)]
pub struct Subject {
    #[prost(message, optional, tag = "1")]
    pub volume: Option<Handle>,
    #[prost(message, optional, tag = "2")]
    pub group: Option<Handle>,
}

#[derive(Message)]
pub struct Handle {
    #[prost(string, tag = "1")]
    pub id: String,
    /// For the destination of a group: the destination of each volume.
    #[prost(btree_map = "string, string", tag = "2")]
    pub volumes: BTreeMap<String, String>,
}

/// Enables or disables a replication.
#[derive(Message)]
pub struct Toggle {
    #[prost(message, required, tag = "6")]
    pub subject: Subject,
}

/// Promotes, demotes or resyncs.
#[derive(Message)]
pub struct ChangeRole {
    #[prost(bool, tag = "3")]
    pub force: bool,
    #[prost(message, required, tag = "7")]
    pub subject: Subject,
}

#[derive(Message)]
pub struct GetInfo {
    #[prost(message, required, tag = "5")]
    pub subject: Subject,
}

#[derive(Message)]
pub struct Info {
    #[prost(message, required, tag = "1")]
    pub last_sync: Number,
    /// 1 is healthy, and 2 degraded.
    #[prost(int32, tag = "4")]
    pub status: i32,
    #[prost(string, tag = "5")]
    pub message: String,
}

#[derive(Message)]
pub struct GetDestination {
    #[prost(message, required, tag = "3")]
    pub subject: Subject,
}

#[derive(Message)]
pub struct Destination {
    #[prost(message, required, tag = "1")]
    pub subject: Subject,
}

#[derive(Message)]
pub struct CreateGroup {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, repeated, tag = "5")]
    pub volumes: Vec<String>,
}

/// A group with its volumes, or a client with its CIDRs.
#[derive(Message)]
pub struct Members {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, repeated, tag = "2")]
    pub members: Vec<String>,
}

/// The answer that names a group, or the one client of a site.
#[derive(Message)]
pub struct Answer {
    #[prost(message, required, tag = "1")]
    pub about: Members,
}

/// Deletes a group.
#[derive(Message)]
pub struct Id {
    #[prost(string, tag = "1")]
    pub id: String,
}

/// Fences or unfences.
#[derive(Message)]
pub struct Fence {
    #[prost(string, repeated, tag = "4")]
    pub cidrs: Vec<String>,
}
