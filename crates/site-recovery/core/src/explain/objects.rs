//! Everything that can be a cause, as it was read.

use std::collections::BTreeMap;

use farshore_common::{Seen, conditions, words};
use farshore_site_recovery_api::conditions::replication::REACHABLE;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
    ReplicationGroupStatus, TestFailover, names,
};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::ObjectKind;
use super::part::Part;
use crate::failover::resolve_members;
use crate::zone::access;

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
    pub(super) fn find(&self, kind: ObjectKind, name: &str) -> Option<Part<'_>> {
        Some(match kind {
            ObjectKind::ProtectionZone => Part::Zone(named(&self.zones, name, |o| &o.metadata)?),
            ObjectKind::ProtectionGroup => Part::Group(named(&self.groups, name, |o| &o.metadata)?),
            ObjectKind::ProtectionRequest => {
                Part::Request(named(&self.requests, name, |o| &o.metadata)?)
            }
            ObjectKind::FailoverRequest => {
                Part::Failover(named(&self.failovers, name, |o| &o.metadata)?)
            }
            ObjectKind::VirtualMachine => {
                let names =
                    |r: &&ProtectionRequest| r.spec.vm_name == name || r.vm().to_string() == name;
                Part::Request(self.requests.iter().find(names)?)
            }
            ObjectKind::TestFailover => Part::Test(named(&self.tests, name, |o| &o.metadata)?),
            ObjectKind::ReplicationGroupStatus => {
                Part::Replication(named(&self.replication, name, |o| &o.metadata)?)
            }
            ObjectKind::DRBDResource => {
                let is = |r: &&DRBDResource| r.metadata.name.as_deref() == Some(name);
                self.worst(self.resources().filter(is).map(Part::Resource))?
            }
            ObjectKind::DRBDVolume => {
                let of = |r: &&ProtectionRequest| {
                    let status = r.status.as_ref();
                    let resource = status.and_then(|s| s.drbd_resource_name.as_deref());
                    let volumes = status.map_or(0, |s| s.volumes.len());
                    let mut indices = 0..i32::try_from(volumes).unwrap_or(i32::MAX);
                    resource.is_some_and(|r| indices.any(|i| names::drbd_volume(r, i) == name))
                };
                Part::Request(self.requests.iter().find(of)?)
            }
            ObjectKind::Node => {
                let on = |r: &&DRBDResource| r.spec.node_name.as_deref() == Some(name);
                self.worst(self.resources().filter(on).map(Part::Node))?
            }
        })
    }

    /// The first that is not well; the first of all if they are.
    fn worst<'a>(&'a self, all: impl Iterator<Item = Part<'a>>) -> Option<Part<'a>> {
        let mut all: Vec<Part> = all.collect();
        let ill = all.iter().position(|part| part.trouble(self).is_some());
        (!all.is_empty()).then(|| all.swap_remove(ill.unwrap_or(0)))
    }

    pub(super) fn zones(&self) -> Vec<Part<'_>> {
        self.zones.iter().map(Part::Zone).collect()
    }

    /// The clusters that do not answer. What only this look does not reach says more of who looks.
    pub(super) fn silent(&self) -> Vec<Part<'_>> {
        let silent = |(name, why)| Some(Part::Cluster(name, why, self.unreachable_since(name)?));
        self.unknown().filter_map(silent).collect()
    }

    /// What was not looked at although it may be well, a sentence each.
    pub fn unseen(&self) -> Vec<String> {
        let here = self
            .unknown()
            .filter(|(name, _)| self.unreachable_since(name).is_none());
        here.map(|(name, why)| {
            format!(
                "Cluster {name} could not be looked at from here ({why}). The hub has not reported it as unreachable; the above relies on what the hub knows."
            )
        })
        .collect()
    }

    /// Why a cluster could not be read, and the next command.
    pub(super) fn describe(&self, cluster: &str, why: &farshore_common::Cause) -> (String, String) {
        match self.zones.first() {
            Some(zone) => access::describe(zone, cluster, why),
            None => (
                words::unavailable(cluster, why),
                crate::remedy::for_cluster("ZONE", cluster, why),
            ),
        }
    }

    fn unknown(&self) -> impl Iterator<Item = (&str, &farshore_common::Cause)> {
        let sites = self.sites.iter();
        sites.filter_map(|(name, site)| Some((name.as_str(), site.unknown()?)))
    }

    fn unreachable_since(&self, cluster: &str) -> Option<Timestamp> {
        unreachable_since(cluster, &self.zones, &self.groups, &self.replication)
    }

    /// The node of one side of a pair: Absent when its cluster answers and does not have it.
    pub(super) fn node(&self, side: &DRBDResource) -> Seen<&Node> {
        let site = self.sites.get(&side.spec.cluster).and_then(Seen::present);
        match (site, &side.spec.node_name) {
            (Some(site), Some(name)) => {
                named(&site.nodes, name, |n| &n.metadata).map_or(Seen::Absent, Seen::Present)
            }
            _ => Seen::Unknown("it was not looked at".into()),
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

    fn resources(&self) -> impl Iterator<Item = &DRBDResource> {
        let sites = self.sites.values().filter_map(Seen::present);
        sites.flat_map(|site| &site.resources)
    }

    /// The requests of a group.
    pub(super) fn members(&self, group: &str) -> Vec<Part<'_>> {
        let Some(group) = named(&self.groups, group, |g| &g.metadata) else {
            return vec![];
        };
        let (members, _) = resolve_members(group, &self.requests);
        let is_member =
            |r: &&ProtectionRequest| members.iter().any(|m| m.metadata.name == r.metadata.name);
        let all = self.requests.iter().filter(is_member);
        all.map(Part::Request).collect()
    }

    /// The FailoverRequest that moves a group, or will before all others.
    pub(super) fn mover(&self, group: &str) -> Option<&FailoverRequest> {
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
            let made = f.metadata.creation_timestamp.as_ref().map(|t| t.0);
            (waits, made, &f.metadata.name)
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
        .filter_map(|s| conditions::get(&s.conditions, REACHABLE))
        .filter(|c| c.status == "False" && c.message.contains(&format!("cluster {cluster} (")))
        .map(|c| &c.last_transition_time);
    by_zones
        .chain(by_groups)
        .chain(by_monitors)
        .map(|t| t.0)
        .min()
}

fn named<'a, T>(all: &'a [T], name: &str, meta: impl Fn(&T) -> &ObjectMeta) -> Option<&'a T> {
    all.iter().find(|o| meta(o).name.as_deref() == Some(name))
}
