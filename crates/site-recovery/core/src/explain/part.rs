//! What can be a cause or an effect, and what each leans on.

use farshore_common::{conditions, words};
use farshore_site_recovery_api::conditions::{
    failover, group, replication, request, resource, test,
};
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
    ReplicationGroupStatus, TestFailover,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::symptom::{self, Symptom};
use super::{Link, ZoneObjects};

/// Reasons that speak of the members of a group, or of the two sides of a VM.
const OF_PARTS: [&str; 14] = [
    failover::BUDGET_EXCEEDED,
    failover::IN_PROGRESS,
    failover::MEMBERS_NOT_PROTECTED,
    failover::NOT_IN_SYNC,
    failover::STANDBY_NOT_READY,
    failover::TARGET_INCONSISTENT,
    failover::VM_STOP_TIMEOUT,
    replication::NO_PROTECTED_MEMBERS,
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
    Cluster(&'a str, &'a farshore_common::Cause, Timestamp),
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
            Self::Request(o) => symptom::request(o),
            Self::Failover(o) => symptom::failover(o),
            Self::Test(o) => symptom::test(o),
            Self::Replication(o) => symptom::replication(o),
            Self::Cluster(name, why, since) => Some(Symptom {
                what: world.describe(name, why).0,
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
    pub fn leans_on(&self, world: &'a ZoneObjects, reason: &str) -> Vec<Self> {
        match reason {
            symptom::UNTOUCHED | request::ZONE_NOT_VALIDATED | request::NO_DEFAULT_POLICY => {
                world.zones()
            }
            request::CLUSTER_UNREACHABLE | group::MIRRORS_NOT_IN_STEP => world.silent(),
            group::FAILOVER_IN_PROGRESS | failover::LOCK_HELD => {
                let first = self.group().and_then(|group| world.mover(group));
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
                .chain(world.silent())
                .collect(),
        }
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
                    match symptom::apart_since(peer) {
                        Some(_) => Self::Connection(side, peer),
                        None => Self::Resource(peer),
                    },
                ]),
                None => all.extend(world.silent().into_iter().filter(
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
        Link {
            object: self.name(),
            trouble: trouble.what,
            since: trouble.since,
            look: self.look(world),
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Zone(o) => format!("ProtectionZone {}", path(&o.metadata)),
            Self::Group(o) => format!("ProtectionGroup {}", path(&o.metadata)),
            Self::Request(o) => format!("ProtectionRequest {}", path(&o.metadata)),
            Self::Failover(o) => format!("FailoverRequest {}", path(&o.metadata)),
            Self::Test(o) => format!("TestFailover {}", path(&o.metadata)),
            Self::Replication(o) => format!("ReplicationGroupStatus {}", path(&o.metadata)),
            Self::Cluster(name, ..) => format!("Cluster {name}"),
            Self::Resource(o) => {
                format!(
                    "DRBDResource {} (cluster {})",
                    path(&o.metadata),
                    o.spec.cluster
                )
            }
            Self::Node(o) => {
                let node = o.spec.node_name.as_deref().unwrap_or("?");
                format!("Node {node} (cluster {})", o.spec.cluster)
            }
            Self::Connection(one, other) => {
                let mut ends = [symptom::end(one), symptom::end(other)];
                ends.sort();
                format!("Connection between {}", ends.join(" and "))
            }
        }
    }

    /// The command that shows it.
    fn look(&self, world: &ZoneObjects) -> String {
        let on_hub = |kind: &str, meta: &ObjectMeta| {
            let (namespace, name) = (&meta.namespace, &meta.name);
            format!(
                "kubectl -n {} describe {kind} {}",
                namespace.as_deref().unwrap_or_default(),
                name.as_deref().unwrap_or_default()
            )
        };
        match self {
            Self::Zone(o) => on_hub("protectionzone", &o.metadata),
            Self::Group(o) => on_hub("protectiongroup", &o.metadata),
            Self::Request(o) => on_hub("protectionrequest", &o.metadata),
            Self::Failover(o) => on_hub("failoverrequest", &o.metadata),
            Self::Test(o) => on_hub("testfailover", &o.metadata),
            Self::Replication(o) => on_hub("replicationgroupstatus", &o.metadata),
            Self::Cluster(name, why, _) => world.describe(name, why).1,
            Self::Resource(o) | Self::Connection(o, _) => {
                let there = on_hub("drbdresource", &o.metadata);
                words::in_context(&there, &o.spec.cluster)
            }
            Self::Node(o) => {
                let node = o.spec.node_name.as_deref().unwrap_or_default();
                format!("kubectl --context {} describe node {node}", o.spec.cluster)
            }
        }
    }
}

fn path(meta: &ObjectMeta) -> String {
    let (namespace, name) = (&meta.namespace, &meta.name);
    format!(
        "{}/{}",
        namespace.as_deref().unwrap_or_default(),
        name.as_deref().unwrap_or_default()
    )
}
