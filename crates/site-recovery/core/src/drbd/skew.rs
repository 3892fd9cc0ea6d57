//! Whether the replicas of a VM's disks show one moment.
//!
//! Each disk is a DRBD resource with a connection of its own, and DRBD orders writes only within one. With protocol C a
//! guest's write waits until the replica has it or the primary gives that connection up. So the replicas are skewed only if
//! one was written after the connection of another had ended. The times of the disconnects do not show that: after the loss
//! of a site each connection times out by itself, seconds apart, and nothing is written meanwhile.
//!
//! A standby that leaves in order is different: its primary writes on at once. Its disks, which are then Outdated, show one
//! moment only if the agent has stopped them together ([`Alignment::StoppedTogether`]).
//!
//! The node agents record what they see ([`Interruption`]), and the failover, the ProtectionRequest and the agent that promotes
//! all decide by those records ([`of`]).

use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::conditions::{
    request as condition, resource as resource_condition,
};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Protocol, Role};
use farshore_site_recovery_api::drbd_resource::{DRBDResourcePhase, DRBDResourceStatus};
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde::{Deserialize, Serialize};

/// Why the replicas may be from different moments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skew {
    /// One disk was replicated while another was not. It lasts until all are in sync.
    ReplicatedSeparately,
    /// Some disks are connected and some are not. After the loss of a site this ends within seconds.
    Disconnecting,
    /// No write waits for its replica, so each disk is behind by another amount.
    ProtocolA,
    /// Disks have left a running primary, and nothing shows that all did so together.
    Unconfirmed,
}

impl Skew {
    /// The reason of the condition `DisksSkewed`.
    pub fn reason(self) -> &'static str {
        match self {
            Self::ReplicatedSeparately => condition::REPLICATED_SEPARATELY,
            Self::Disconnecting => condition::DISCONNECTING,
            Self::ProtocolA => condition::PROTOCOL_A,
            Self::Unconfirmed => condition::STOP_UNCONFIRMED,
        }
    }

    /// What the record of a standby means.
    pub fn recorded(disks: Alignment) -> Option<Self> {
        match disks {
            Alignment::Skewed => Some(Self::ReplicatedSeparately),
            Alignment::Disconnecting => Some(Self::Disconnecting),
            Alignment::Aligned | Alignment::Unobserved => None,
            Alignment::StoppedTogether => None,
        }
    }

    /// What the condition `DisksSkewed` of a request reports.
    pub fn reported(request: &ProtectionRequest) -> Option<Self> {
        let all = &request.status.as_ref()?.conditions;
        let reason = &conditions::get(all, condition::DISKS_SKEWED)?.reason;
        [
            Self::ReplicatedSeparately,
            Self::Disconnecting,
            Self::ProtocolA,
            Self::Unconfirmed,
        ]
        .into_iter()
        .find(|skew| skew.reason() == reason)
    }
}

impl std::fmt::Display for Skew {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::ReplicatedSeparately => "one disk was replicated while another was not",
            Self::Disconnecting => "only some of the disks are connected",
            Self::ProtocolA => "protocol A does not keep the order of writes across disks",
            Self::Unconfirmed => "the disks are not known to have stopped together",
        })
    }
}

/// Whether a replica in this state holds its disk as it was at some moment.
pub fn is_consistent(disk: DiskState) -> bool {
    matches!(
        disk,
        DiskState::UpToDate | DiskState::Consistent | DiskState::Outdated
    )
}

/// Whether a disk of this side has left its primary in order, and lacks what was written since.
pub fn is_outdated(resource: &DRBDResource) -> bool {
    let mut volumes = resource.status.iter().flat_map(|s| &s.volumes);
    volumes.any(|v| v.disk_state == DiskState::Outdated)
}

/// Why the standby's disks may be from different moments if the primary is lost now. A side that cannot be read is `None`.
///
/// A skew that either side has seen counts, and the request remembers it when the primary's site is lost. Disks that
/// disconnect one by one on the primary count too, unless the standby's agent watches them. `is_stale`: that agent is down.
pub fn of(
    request: &ProtectionRequest,
    primary: Option<&DRBDResource>,
    standby: Option<&DRBDResource>,
    is_stale: bool,
) -> Option<Skew> {
    let disks = match standby.or(primary) {
        Some(resource) => resource.spec.volumes.len(),
        None => request.status.as_ref().map_or(0, |s| s.volumes.len()),
    };
    if disks < 2 {
        return None;
    }
    let live = standby.filter(|_| !is_stale);
    let in_sync = live.and_then(|r| r.status.as_ref()?.phase) == Some(DRBDResourcePhase::Ready);
    let record = live.and_then(Interruption::of);
    let is_watched = record.is_some_and(|r| r.disks != Alignment::Unobserved);
    let by_standby = standby.and_then(|r| Skew::recorded(alignment(r, Role::Secondary)?));
    let by_primary = match primary {
        Some(primary) => alignment(primary, Role::Primary).and_then(Skew::recorded),
        None => Skew::reported(request).filter(|s| *s == Skew::ReplicatedSeparately && !in_sync),
    };
    let found = match by_primary {
        Some(Skew::Disconnecting) if is_watched => by_standby,
        Some(Skew::Disconnecting) if in_sync => by_primary,
        Some(_) => Some(Skew::ReplicatedSeparately),
        None => by_standby,
    };
    let is_unconfirmed = standby.is_some_and(|r| {
        is_outdated(r) && alignment(r, Role::Secondary) != Some(Alignment::StoppedTogether)
    });
    found
        .or(is_unconfirmed.then_some(Skew::Unconfirmed))
        .or((request.spec.replication_protocol == Protocol::A).then_some(Skew::ProtocolA))
}

/// What a side has recorded in this role. Of an agent that keeps no record, only its present connections are known.
fn alignment(resource: &DRBDResource, role: Role) -> Option<Alignment> {
    let status = resource.status.as_ref()?;
    if let Some(record) = Interruption::of(resource) {
        return (record.role == role).then_some(record.disks);
    }
    is_partly_connected(status).then_some(Alignment::Disconnecting)
}

/// Whether some disks are connected and some are not.
pub fn is_partly_connected(status: &DRBDResourceStatus) -> bool {
    let volumes = status.volumes.iter();
    let connected = volumes.filter(|v| v.connection_state == ConnectionState::Connected);
    (1..status.volumes.len()).contains(&connected.count())
}

/// Whether the replicas of a VM's disks show one moment, as one node has seen it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Alignment {
    /// Some disks are still connected, and nothing was written since the first was lost.
    Disconnecting,
    /// All stopped at one moment.
    Aligned,
    /// The agent has stopped all at one moment, and none was connected since. That needs no watching: DRBD's metadata
    /// keeps them Outdated until a resync begins.
    StoppedTogether,
    /// One was replicated while another was not.
    Skewed,
    /// All have stopped, and no agent has watched them all the time.
    Unobserved,
}

impl Alignment {
    /// Status, reason and message of its condition.
    fn finding(self) -> (Truth, &'static str, &'static str) {
        match self {
            Self::Disconnecting => (
                Truth::Unknown,
                "Disconnecting",
                "Only some of the disks are connected.",
            ),
            Self::Aligned => (
                Truth::True,
                "Aligned",
                "Replication to all disks stopped at one moment.",
            ),
            Self::StoppedTogether => (
                Truth::True,
                "StoppedTogether",
                "The node agent stopped replication to all disks at one moment.",
            ),
            Self::Skewed => (
                Truth::False,
                "Skewed",
                "One disk was replicated while another was not. The replicas may be from different moments until all are in sync.",
            ),
            Self::Unobserved => (
                Truth::Unknown,
                "Unobserved",
                "Replication to all disks has stopped. The node agent was restarted, and has not seen when.",
            ),
        }
    }
}

/// The record of one side while the disks of a VM are not all in sync. It is stored as a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interruption {
    /// When the first disk was lost.
    pub since: Timestamp,
    /// The role of this side. A Primary reports on the disks of its peer.
    pub role: Role,
    /// What was seen.
    pub disks: Alignment,
}

impl Interruption {
    /// The record in the status of a resource.
    pub fn of(resource: &DRBDResource) -> Option<Self> {
        use Alignment::{Aligned, Disconnecting, Skewed, StoppedTogether, Unobserved};
        let all = &resource.status.as_ref()?.conditions;
        [Role::Secondary, Role::Primary]
            .into_iter()
            .find_map(|role| {
                let stored = conditions::get(all, Self::condition(role))?;
                let mut known = [Aligned, StoppedTogether, Disconnecting, Unobserved].into_iter();
                let disks = known.find(|known| known.finding().1 == stored.reason);
                Some(Self {
                    since: stored.last_transition_time.0,
                    role,
                    disks: disks.unwrap_or(Skewed),
                })
            })
    }

    /// Puts a record, or none, into the conditions of a resource.
    pub fn store(record: Option<Self>, all: &mut Vec<Condition>, generation: Option<i64>) {
        for role in [Role::Secondary, Role::Primary] {
            let type_ = Self::condition(role);
            match record.filter(|record| record.role == role) {
                Some(Self { since, disks, .. }) => {
                    let (truth, reason, message) = disks.finding();
                    conditions::set(all, type_, truth, reason, message, generation, since);
                }
                None => conditions::remove(all, type_),
            }
        }
    }

    fn condition(role: Role) -> &'static str {
        match role {
            Role::Primary => resource_condition::PEER_DISKS_ALIGNED,
            _ => resource_condition::DISKS_ALIGNED,
        }
    }
}
