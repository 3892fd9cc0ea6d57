//! The objects of a zone, as they were read.

use std::collections::BTreeMap;

use farshore_common::meta::named;
use farshore_common::{Cause, Seen, conditions};
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
    ReplicationGroupStatus, TestFailover,
};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;

use crate::replication;
use crate::zone::{Fault, access};

/// A zone: the objects of its namespace on the hub, and its workload clusters.
#[derive(Clone, Debug, Default)]
pub struct ZoneObjects {
    /// Since when the zone's manager has not renewed its Lease, if it should have: what everything says of itself is as old.
    pub manager_down_since: Option<Timestamp>,
    pub zones: Vec<ProtectionZone>,
    pub groups: Vec<ProtectionGroup>,
    pub requests: Vec<ProtectionRequest>,
    pub failovers: Vec<FailoverRequest>,
    pub tests: Vec<TestFailover>,
    pub replication: Vec<ReplicationGroupStatus>,
    /// By name; Unknown says why one could not be looked at.
    pub sites: BTreeMap<String, Seen<ClusterObjects>>,
}

/// A workload cluster.
#[derive(Clone, Debug, Default)]
pub struct ClusterObjects {
    /// Those of the zone.
    pub resources: Vec<DRBDResource>,
    pub nodes: Vec<Node>,
}

impl ZoneObjects {
    /// Why a cluster could not be read, and the next command.
    pub(super) fn fault(&self, cluster: &str, why: &Cause) -> Fault {
        match self.zones.first() {
            Some(zone) => access::unreadable(zone, cluster, why),
            None => access::unreachable(cluster, why),
        }
    }

    /// What was not looked at although it may be well, a sentence each.
    pub fn unseen(&self) -> Vec<String> {
        let here = self
            .unknown()
            .filter(|(name, _)| self.unreachable_since(name).is_none());
        here.map(|(name, why)| {
            format!("Cannot read cluster {name} from here ({why}). The hub does not report it as unreachable, so this explanation relies on the hub.")
        })
        .collect()
    }

    pub(super) fn unknown(&self) -> impl Iterator<Item = (&str, &Cause)> {
        let sites = self.sites.iter();
        sites.filter_map(|(name, site)| Some((name.as_str(), site.unknown()?)))
    }

    pub(super) fn unreachable_since(&self, cluster: &str) -> Option<Timestamp> {
        unreachable_since(cluster, &self.zones, &self.groups, &self.replication)
    }

    /// The node of one side of a pair: Absent when its cluster answers and does not have it.
    pub(super) fn node(&self, side: &DRBDResource) -> Seen<&Node> {
        let site = self.sites.get(&side.spec.cluster).and_then(Seen::present);
        match (site, &side.spec.node_name) {
            (Some(site), Some(name)) => {
                named(&site.nodes, name).map_or(Seen::Absent, Seen::Present)
            }
            _ => Seen::Unknown("it was not read".into()),
        }
    }

    /// Both sides of a request's pair, as far as they were seen.
    pub(super) fn pair(&self, request: &ProtectionRequest) -> impl Iterator<Item = &DRBDResource> {
        let status = request.status.as_ref();
        let name = status.and_then(|s| s.drbd_resource_name.clone());
        let namespace = request.spec.vm_namespace.clone();
        self.resources().filter(move |r| {
            name.is_some()
                && r.metadata.name == name
                && r.metadata.namespace.as_deref() == Some(&namespace)
        })
    }

    /// The other side of a pair.
    pub(super) fn peer(&self, of: &DRBDResource) -> Option<&DRBDResource> {
        let (meta, cluster) = (&of.metadata, &of.spec.peer_cluster);
        self.resources().find(|r| {
            r.spec.cluster == *cluster
                && r.metadata.name == meta.name
                && r.metadata.namespace == meta.namespace
        })
    }

    pub(super) fn resources(&self) -> impl Iterator<Item = &DRBDResource> {
        let sites = self.sites.values().filter_map(Seen::present);
        sites.flat_map(|site| &site.resources)
    }

    /// The FailoverRequest that moves a group, or will before all others.
    pub(super) fn active_failover(&self, group: &str) -> Option<&FailoverRequest> {
        let state = |f: &FailoverRequest| f.status.as_ref().and_then(|s| s.state);
        let goes_on = |f: &&FailoverRequest| {
            f.spec.protection_group_ref.name == group
                && !state(f).is_some_and(|s| s.is_terminal(f.spec.queue))
        };
        self.failovers.iter().filter(goes_on).min_by_key(|&f| {
            let waits = matches!(
                state(f),
                None | Some(FailoverState::Pending | FailoverState::Blocked)
            );
            (waits, crate::age(&f.metadata))
        })
    }
}

/// Since when the hub has had no answer from a cluster, by the objects of its zone; None if it answers.
pub fn unreachable_since<'a>(
    cluster: &str,
    zones: impl IntoIterator<Item = &'a ProtectionZone>,
    groups: impl IntoIterator<Item = &'a ProtectionGroup>,
    monitors: impl IntoIterator<Item = &'a ReplicationGroupStatus>,
) -> Option<Timestamp> {
    let zones = zones.into_iter().filter_map(|z| z.status.as_ref());
    let by_zones = zones
        .flat_map(|s| &s.clusters)
        .filter(|c| c.name == cluster && !c.reachable)
        .filter_map(|c| c.last_probe_time.as_ref());
    let groups = groups.into_iter().filter_map(|g| g.status.as_ref());
    let by_groups = groups
        .flat_map(|s| &s.clusters)
        .filter(|c| c.cluster == cluster)
        .filter_map(|c| c.unreachable_since.as_ref());
    // The monitor asks most often. A watch outlives a revoked token, so it is the first to be refused.
    let monitors = monitors.into_iter().filter_map(|r| r.status.as_ref());
    let by_monitors = monitors
        .filter_map(|s| conditions::get(&s.conditions, &replication::reachable_condition(cluster)))
        .map(|c| &c.last_transition_time);
    by_zones
        .chain(by_groups)
        .chain(by_monitors)
        .map(|t| t.0)
        .min()
}
