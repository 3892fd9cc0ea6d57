//! The nodes of the cause graph, and what each depends on.

use farshore_common::meta::named;
use farshore_common::{Cause, conditions};
use farshore_site_recovery_api::conditions::{
    failover, group, replication, request, resource, test,
};
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
    ReplicationGroupStatus, TestFailover, names,
};
use jiff::Timestamp;

use super::objects::ZoneObjects;
use super::symptom::{self, Symptom};
use super::{Link, ObjectKind};
use crate::failover::resolve_members;
use crate::refs;

/// Reasons that speak of the members of a group, or of the two sides of a VM.
const OF_PARTS: [&str; 16] = [
    failover::BUDGET_EXCEEDED,
    failover::COMPONENT_DOWN,
    failover::IN_PROGRESS,
    failover::MEMBERS_NOT_PROTECTED,
    failover::NOT_IN_SYNC,
    failover::STANDBY_NOT_READY,
    failover::TARGET_INCONSISTENT,
    failover::VM_STOP_TIMEOUT,
    replication::NO_PROTECTED_MEMBERS,
    request::AGENT_NOT_READY,
    request::DEPENDENCIES_MISSING,
    request::INITIAL_SYNC,
    request::NOT_PRIMARY,
    request::NOT_SECONDARY,
    request::PEER_DISCONNECTED,
    test::SNAPSHOT_TIMEOUT,
];

/// An object of the zone, or of one of its workload clusters.
pub(super) enum Part<'a> {
    Zone(&'a ProtectionZone),
    Group(&'a ProtectionGroup),
    Request(&'a ProtectionRequest),
    Failover(&'a FailoverRequest),
    Test(&'a TestFailover),
    Replication(&'a ReplicationGroupStatus),
    /// A workload cluster that does not answer, why, and since when.
    Cluster(&'a str, &'a Cause, Timestamp),
    /// One side of a pair, on the cluster that its spec names.
    Resource(&'a DRBDResource),
    /// The node of such a side.
    Node(&'a DRBDResource),
    /// What lies between the nodes of a pair.
    Connection(&'a DRBDResource, &'a DRBDResource),
}

impl<'a> Part<'a> {
    /// What is wrong with it; None when it is well.
    pub fn trouble(&self, world: &ZoneObjects) -> Option<Symptom> {
        match self {
            Self::Zone(o) => symptom::zone(o),
            Self::Group(o) => symptom::group(o),
            Self::Request(o) => symptom::request(o).or_else(|| symptom::encryption(o)),
            Self::Failover(o) => symptom::failover(o),
            Self::Test(o) => symptom::test(o),
            Self::Replication(o) => symptom::replication(o),
            Self::Cluster(name, why, since) => Some(Symptom {
                what: {
                    let fault = world.fault(name, why);
                    match fault.advice.as_str() {
                        "" => fault.cause.into(),
                        advice => format!("{}. {advice}.", fault.cause),
                    }
                },
                since: Some(*since),
                ..Symptom::default()
            }),
            Self::Resource(o) => symptom::resource(o),
            Self::Node(o) => symptom::node(world.node(o), o, world.peer(o)),
            Self::Connection(one, other) => Some(symptom::connection(one, other)),
        }
    }

    /// What its trouble can come from: the reason says where to look. Whatever has a reason that is not named here
    /// says itself what to do.
    pub fn depends_on(&self, world: &'a ZoneObjects, reason: &str) -> Vec<Self> {
        match reason {
            symptom::UNTOUCHED | request::ZONE_NOT_VALIDATED | request::NO_DEFAULT_POLICY => {
                world.zones()
            }
            request::CLUSTER_UNREACHABLE | group::MIRRORS_NOT_IN_STEP => world.unreachable(),
            group::FAILOVER_IN_PROGRESS | failover::LOCK_HELD => {
                let first = self.group().and_then(|group| world.active_failover(group));
                first.map(Self::Failover).into_iter().collect()
            }
            reason if OF_PARTS.contains(&reason) => self.parts(world),
            reason => match self {
                Self::Resource(o) => Self::below(o, world, reason),
                _ => vec![],
            },
        }
    }

    /// What can be wrong although it says that it is well: its status may be old, and does not speak of everything.
    pub fn may_hide(&self, world: &'a ZoneObjects) -> Vec<Self> {
        match self {
            // These have done what they were for.
            Self::Failover(_) | Self::Test(_) => vec![],
            _ => self
                .parts(world)
                .into_iter()
                .chain(world.zones())
                .chain(world.unreachable())
                .collect(),
        }
    }

    /// The VMs of a group or a zone that run on both clusters. No condition of the group or zone leads to them.
    pub fn running_twice(&self, world: &'a ZoneObjects) -> Vec<Link> {
        let vms = match self {
            Self::Zone(_) => world.requests.iter().map(Self::Request).collect(),
            Self::Group(_) => self.parts(world),
            _ => vec![],
        };
        let link = |vm: &Self| match vm {
            Self::Request(o) => Some(vm.link(world, symptom::runs_on_both_clusters(o)?)),
            _ => None,
        };
        vms.iter().filter_map(link).collect()
    }

    /// The members of a group, or the two sides of a VM.
    fn parts(&self, world: &'a ZoneObjects) -> Vec<Self> {
        match self {
            Self::Request(o) => world.pair(o).map(Self::Resource).collect(),
            _ => self.group().map_or(vec![], |group| world.members(group)),
        }
    }

    /// The first thing that keeps one side of a pair from being well: what comes after it suffers by it too.
    fn below(side: &'a DRBDResource, world: &'a ZoneObjects, reason: &str) -> Vec<Self> {
        let mut all = vec![Self::Node(side)];
        if reason == resource::PEER_NOT_CONNECTED {
            match world.peer(side) {
                Some(peer) => all.extend([
                    Self::Node(peer),
                    match symptom::disconnected_since(peer) {
                        Some(_) => Self::Connection(side, peer),
                        None => Self::Resource(peer),
                    },
                ]),
                None => all.extend(world.unreachable().into_iter().filter(
                    |c| matches!(c, Self::Cluster(name, ..) if *name == side.spec.peer_cluster),
                )),
            }
        }
        let first = all.into_iter().find(|part| part.trouble(world).is_some());
        first.into_iter().collect()
    }

    fn group(&self) -> Option<&'a str> {
        match self {
            Self::Group(o) => o.metadata.name.as_deref(),
            Self::Failover(o) => Some(&o.spec.protection_group_ref.name),
            Self::Test(o) => Some(&o.spec.protection_group_ref.name),
            Self::Replication(o) => Some(&o.spec.protection_group_ref.name),
            _ => None,
        }
    }

    /// When it ended, if it is something that ends: nothing later can be the reason.
    pub fn ended(&self) -> Option<Timestamp> {
        match self {
            Self::Failover(o) => Some(o.status.as_ref()?.completion_time.as_ref()?.0),
            Self::Test(o) => {
                let failed = conditions::get(&o.status.as_ref()?.conditions, test::FAILED);
                Some(failed?.last_transition_time.0)
            }
            _ => None,
        }
    }

    pub fn link(&self, world: &ZoneObjects, trouble: Symptom) -> Link {
        let link = |object: String, look: String| Link {
            object,
            trouble: trouble.what,
            since: trouble.since,
            look,
        };
        let object = match self {
            Self::Zone(o) => refs::object("ProtectionZone", &o.metadata),
            Self::Group(o) => refs::object("ProtectionGroup", &o.metadata),
            Self::Request(o) => refs::object("ProtectionRequest", &o.metadata),
            Self::Failover(o) => refs::object("FailoverRequest", &o.metadata),
            Self::Test(o) => refs::object("TestFailover", &o.metadata),
            Self::Replication(o) => refs::object("ReplicationGroupStatus", &o.metadata),
            Self::Resource(o) => refs::resource(o),
            Self::Node(o) => {
                refs::node(&o.spec.cluster, o.spec.node_name.as_deref().unwrap_or("?"))
            }
            Self::Cluster(name, why, _) => {
                return link(format!("Cluster {name}"), world.fault(name, why).command);
            }
            Self::Connection(one, other) => {
                let mut ends = [symptom::end(one), symptom::end(other)];
                ends.sort();
                return link(
                    format!("Connection between {}", ends.join(" and ")),
                    refs::resource(one).describe_command(),
                );
            }
        };
        link(object.to_string(), object.describe_command())
    }
}

impl ZoneObjects {
    pub(super) fn find(&self, kind: ObjectKind, name: &str) -> Option<Part<'_>> {
        Some(match kind {
            ObjectKind::ProtectionZone => Part::Zone(named(&self.zones, name)?),
            ObjectKind::ProtectionGroup => Part::Group(named(&self.groups, name)?),
            ObjectKind::ProtectionRequest => Part::Request(named(&self.requests, name)?),
            ObjectKind::FailoverRequest => Part::Failover(named(&self.failovers, name)?),
            ObjectKind::VirtualMachine => {
                let names =
                    |r: &&ProtectionRequest| r.spec.vm_name == name || r.vm().to_string() == name;
                Part::Request(self.requests.iter().find(names)?)
            }
            ObjectKind::TestFailover => Part::Test(named(&self.tests, name)?),
            ObjectKind::ReplicationGroupStatus => {
                Part::Replication(named(&self.replication, name)?)
            }
            ObjectKind::DRBDResource => {
                let is = |r: &&DRBDResource| r.metadata.name.as_deref() == Some(name);
                self.worst(self.resources().filter(is).map(Part::Resource))?
            }
            ObjectKind::DRBDVolume => {
                let of = |r: &&ProtectionRequest| {
                    let status = r.status.as_ref();
                    let resource = status.and_then(|s| s.drbd_resource_name.as_deref());
                    let mut indices = r.volumes().iter().map(|v| r.index_of(v));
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

    fn zones(&self) -> Vec<Part<'_>> {
        self.zones.iter().map(Part::Zone).collect()
    }

    /// The clusters that do not answer. What only this look does not reach says more of who looks.
    fn unreachable(&self) -> Vec<Part<'_>> {
        let part = |(name, why)| Some(Part::Cluster(name, why, self.unreachable_since(name)?));
        self.unknown().filter_map(part).collect()
    }

    /// The requests of a group.
    fn members(&self, group: &str) -> Vec<Part<'_>> {
        let Some(group) = named(&self.groups, group) else {
            return vec![];
        };
        let (members, _) = resolve_members(group, &self.requests);
        let is_member =
            |r: &&ProtectionRequest| members.iter().any(|m| m.metadata.name == r.metadata.name);
        let all = self.requests.iter().filter(is_member);
        all.map(Part::Request).collect()
    }
}
