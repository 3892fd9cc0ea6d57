//! Everything that the decision about a FailoverRequest reads.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::progress::{Progress, Timeout};
use farshore_common::{Cause, ObjectRef, Seen, meta};
use farshore_site_recovery_api::drbd_resource::DRBDResourceStatus;
use farshore_site_recovery_api::failover_request::{FailoverRequest, FailoverState};
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::protection_group::{CurrentState, GroupMember};
use farshore_site_recovery_api::witness::WitnessStatus;
use farshore_site_recovery_api::zone::ZoneFailover;
use farshore_site_recovery_api::{
    DRBDResource, ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef, names,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;

use super::guest::Guest;
use super::restored;
use crate::by_member::ByMember;
use crate::placement::{self, Constraints, Placed};
use crate::points::contents::Contents;

/// The world as one fresh look showed it. What stands on the hub was read or the look failed as a
/// whole; what stands on a workload cluster may be unknown.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The request, as it was when it was first seen ([`accepted::hold`](super::accepted::hold)).
    pub request: FailoverRequest,
    /// Fields of its spec that were changed since.
    pub changed: Vec<&'static str>,
    /// Its zone.
    pub zone: ProtectionZone,
    /// Its group on the hub.
    pub group: Option<ProtectionGroup>,
    /// The group's members, in the group's order.
    pub members: Vec<Arc<ProtectionRequest>>,
    /// ProtectionRequests of VMs that this failover began with and the group no longer names.
    pub former: Vec<Arc<ProtectionRequest>>,
    /// Members of the group without a ProtectionRequest, as they are written in the group.
    pub unresolved: Vec<String>,
    /// The Lease that locks the group.
    pub lease: Option<Lease>,
    /// Names of FailoverRequests of the group by UID. The holder of the lock is among them, if it exists.
    pub others: BTreeMap<String, String>,
    /// The request for the same group whose turn is before this one, while this one is pending: by
    /// creationTimestamp, then by name.
    pub ahead: Option<String>,
    /// A request for the same group that waits for the lock, and goes first ([`turn::urgent`](super::turn::urgent)).
    pub urgent: Option<String>,
    /// The failback of a restore that has ended. Before its end, the one that it displaces ([`way_back`](super::way_back)).
    pub way_back: Option<Box<FailoverRequest>>,
    /// The request of another group that queues for the same cluster and came earlier; looked for by one that queues.
    pub queued_ahead: Option<String>,
    /// The zone's limit of VMs in flight, if it leaves no room for this request ([`turn`](super::turn)).
    pub full_at: Option<usize>,
    /// When a request of the zone that came before this one last ended.
    pub queue_advanced_at: Option<jiff::Timestamp>,
    /// The last move of the group that completed, and for how long its VMs were down.
    pub last_move: Option<(String, SignedDuration)>,
    /// The cluster that the group leaves. Its mirror is read before its resources: resources seen
    /// equal after the mirror was seen stopped stay equal.
    pub source: Side,
    /// Since when the source has answered none of this process's requests.
    pub source_silent_since: Option<Timestamp>,
    /// The cluster that the group moves to.
    pub target: Side,
    /// Nodes of the target that members are pinned to.
    pub nodes: BTreeMap<String, Seen<Node>>,
    /// Nodes of the target whose drbd-node-agent is Ready: without it no disk there becomes Primary. Looked at before
    /// anything is stopped; later it is Unknown.
    pub agents: Seen<BTreeSet<String>>,
    /// Other groups on the target, inside the scope of the safety check.
    pub neighbours: Seen<Vec<Neighbour>>,
    /// VirtualMachines of the members that exist on the target, with what they require of a node. Looked at before anything is
    /// stopped; later it is Unknown.
    pub standby: Seen<BTreeMap<VmRef, Constraints>>,
    /// Those of [`related_vms`](super::scheduling::related_vms) that run on the target, each with its node. Read with
    /// `standby`, by a planned failover.
    pub running: Seen<Vec<(Placed, placement::Node)>>,
    /// Jobs of the hooks on the target by name, while hooks run.
    pub jobs: BTreeMap<String, Seen<Job>>,
    /// The members' instances on the source, as they were before the stop. Empty if they could not be read.
    pub guests: Arc<BTreeMap<VmRef, Guest>>,
    /// The members whose manifest on the source has a disk that is not replicated. Absent until the roles are about to change.
    pub with_new_disks: Seen<BTreeSet<VmRef>>,
    /// The VMs whose pods the target refused in a dry run. Only a planned failover tries that.
    pub refusals: Vec<(Vec<VmRef>, Cause)>,
    /// The processes that were not seen to renew their Lease lately. Only a planned failover reads those.
    pub unrenewed: Vec<Unrenewed>,
    /// Bytes that the target lacked when the replication monitor last knew.
    pub known_loss: BTreeMap<VmRef, i64>,
    /// The point of a restore, read before anything is stopped.
    pub point: Seen<Contents>,
    /// What stopped the last round of steps, in words.
    pub trouble: Option<String>,
}

/// A workload manager or a node agent whose Lease was not seen to change.
#[derive(Clone, Debug)]
pub struct Unrenewed {
    /// Its cluster.
    pub cluster: String,
    /// The node of an agent; none for the workload manager.
    pub node: Option<String>,
    /// Why the Lease could not be read.
    pub error: Option<Cause>,
    /// For how long it was watched without a change, by the manager's clock.
    pub waited: Duration,
}

/// Another group on the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Neighbour {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// What its mirror reports; None when it has not reported.
    pub current: Option<CurrentState>,
    /// Whether a failover that goes before this one brings it there ([`arriving`]); looked for before anything is stopped.
    pub arrives: bool,
    /// Nodes that its members are pinned to there; None when that is not known for all.
    pub nodes: Option<BTreeSet<String>>,
}

/// One workload cluster.
#[derive(Clone, Debug)]
pub struct Side {
    /// Its name in the zone.
    pub cluster: String,
    /// The mirror of the group there.
    pub mirror: Seen<ProtectionGroup>,
    /// The members' DRBDResources there, by VM.
    pub resources: Seen<BTreeMap<VmRef, Arc<DRBDResource>>>,
    /// Whether the nodes there that hold members report: what a DRBDResource says of one that does not is old. One that
    /// could not be asked about is left out. Looked for by unplanned failovers alone.
    pub nodes: BTreeMap<String, bool>,
}

impl Side {
    /// A cluster of which nothing is known.
    pub fn unknown(cluster: &str, why: impl Into<Cause>) -> Self {
        let why = &why.into();
        Self {
            cluster: cluster.into(),
            mirror: Seen::Unknown(why.into()),
            resources: Seen::Unknown(why.into()),
            nodes: BTreeMap::new(),
        }
    }

    /// The resource of a VM.
    pub fn resource(&self, vm: &VmRef) -> Seen<&DRBDResource> {
        match &self.resources {
            Seen::Present(all) => all.get(vm).map_or(Seen::Absent, |it| Seen::Present(&**it)),
            Seen::Absent => Seen::Absent,
            Seen::Unknown(why) => Seen::Unknown(why.clone()),
        }
    }

    /// The status of that resource.
    pub fn status(&self, vm: &VmRef) -> Option<&DRBDResourceStatus> {
        self.resources.present()?.get(vm)?.status.as_ref()
    }

    /// The node that it is bound to.
    pub fn node_name(&self, vm: &VmRef) -> Option<&String> {
        self.resources.present()?.get(vm)?.spec.node_name.as_ref()
    }

    /// The members that the mirror lists.
    pub fn members(&self) -> &[GroupMember] {
        self.mirror.present().map_or(&[], |m| &m.spec.members)
    }

    /// The node that holds this VM's disks, and whether it reports; None if that is not known.
    pub fn node(&self, vm: &VmRef) -> Option<(&String, bool)> {
        let node = self.node_name(vm)?;
        self.nodes.get(node).map(|reports| (node, *reports))
    }
}

impl Observed {
    /// The resync that the request has recorded.
    pub fn progress(&self) -> Option<&Progress> {
        self.request.status.as_ref()?.progress.as_ref()
    }

    /// The record of the group's witness.
    pub(super) fn witness(&self) -> Option<&WitnessStatus> {
        self.group.as_ref()?.status.as_ref()?.witness.as_ref()
    }

    /// The request's timeout, or else the zone's.
    pub(super) fn timeout(&self) -> Timeout {
        let duration = |seconds: i32| SignedDuration::from_secs(seconds.into());
        let stored = self
            .request
            .spec
            .timeout_seconds
            .unwrap_or(self.zone.spec.failover.budget_seconds);
        Timeout::new(
            Some(duration(stored)),
            duration(ZoneFailover::default().budget_seconds),
        )
    }

    /// UID of the request: its identity as holder of the lock.
    pub fn uid(&self) -> &str {
        self.request.metadata.uid.as_deref().unwrap_or_default()
    }

    /// Name of the request.
    pub fn name(&self) -> &str {
        meta::name(&self.request.metadata)
    }

    /// The zone namespace: that of the request, the group, the Lease and both mirrors.
    pub fn namespace(&self) -> &str {
        meta::namespace(&self.request.metadata)
    }

    /// Name of the group.
    pub fn group_name(&self) -> &str {
        &self.request.spec.protection_group_ref.name
    }

    /// Name of the Lease.
    pub fn lease_name(&self) -> String {
        names::failover_lock(self.group_name())
    }

    /// The group for a person: `ProtectionGroup dr-m/shop`.
    pub fn group_title(&self) -> String {
        format!("ProtectionGroup {}/{}", self.namespace(), self.group_name())
    }

    /// The mirror of the group on a cluster.
    pub fn mirror_ref(&self, cluster: &str) -> ObjectRef {
        ObjectRef::new("ProtectionGroup", self.namespace(), self.group_name()).on(cluster)
    }

    /// A kubectl command for the zone's namespace on the hub.
    pub fn hub_command(&self, arguments: &str) -> String {
        format!("kubectl -n {} {arguments}", self.namespace())
    }

    /// The request, to tell whether it was restored.
    pub fn origin(&self) -> restored::Request<'_> {
        restored::Request {
            kind: "FailoverRequest",
            metadata: &self.request.metadata,
            group: self.group.as_ref(),
        }
    }

    /// Whether the request carries the finalizer.
    pub fn has_finalizer(&self) -> bool {
        crate::has_finalizer(&self.request.metadata, finalizers::FAILOVER_LOCK)
    }

    /// The holder of a lock for a person: its name, or that it no longer exists.
    pub fn holder_name(&self, uid: &str) -> String {
        match self.others.get(uid) {
            Some(name) => format!("FailoverRequest {}/{name}", self.namespace()),
            None => format!("a deleted FailoverRequest (UID {uid})"),
        }
    }

    /// Whether this member's role is on the target.
    pub fn flipped(&self, member: &ProtectionRequest) -> bool {
        member.spec.source_cluster == self.target.cluster
    }

    /// Whether every member's role is on the target.
    pub fn all_flipped(&self) -> bool {
        !self.members.is_empty() && self.members.iter().all(|m| self.flipped(m))
    }

    /// Whether any member's role is on the target.
    pub fn any_flipped(&self) -> bool {
        self.members.iter().any(|m| self.flipped(m))
    }
}

/// Which pending request of the same group has its turn before this one.
pub fn first_ahead<'a>(
    request: &FailoverRequest,
    all: impl IntoIterator<Item = &'a FailoverRequest>,
) -> Option<String> {
    first(request, all, |r, state| {
        matches!(state, None | Some(FailoverState::Pending))
            && r.spec.protection_group_ref == request.spec.protection_group_ref
    })
}

/// Which request that queues for the same cluster goes there before this one.
pub fn first_queued<'a>(
    request: &FailoverRequest,
    all: impl IntoIterator<Item = &'a FailoverRequest>,
) -> Option<String> {
    first(request, all, |r, state| {
        state == Some(FailoverState::Blocked)
            && r.spec.queue
            && r.spec.target_cluster == request.spec.target_cluster
    })
}

/// The last move of the same group that completed: its name, and the time between the order to stop and the moment at
/// which the group was seen running again.
pub fn last_move<'a>(
    request: &FailoverRequest,
    all: impl IntoIterator<Item = &'a FailoverRequest>,
) -> Option<(String, SignedDuration)> {
    let group = &request.spec.protection_group_ref;
    let moves = all
        .into_iter()
        .filter(|r| r.spec.protection_group_ref == *group && r.point().is_none())
        .filter(|r| r.spec.vms.is_none() || r.spec.vms == request.spec.vms);
    let last = moves.filter_map(|other| {
        let status = other.status.as_ref()?;
        let step = |name| status.steps.iter().find(|s| s.name == name);
        let down = step(FailoverState::StoppingOnSource)?.start_time.0;
        let started = step(FailoverState::StartingOnTarget)?.end_time.as_ref()?.0;
        // With hooks, the guests boot in the next step.
        let ready = status
            .vm_statuses
            .iter()
            .filter_map(|vm| vm.end_time.as_ref());
        let up = ready.fold(started, |last, at| last.max(at.0));
        let done = status.state == Some(FailoverState::Completed);
        // An unplanned failover may have waited for no guest to shut down, so one of the same type predicts better.
        let is_alike = other.spec.failover_type == request.spec.failover_type;
        done.then(|| {
            (
                (is_alike, up),
                other.metadata.name.clone(),
                up.duration_since(down),
            )
        })
    });
    let (_, name, took) = last.max()?;
    Some((name?, took))
}

/// Groups that other failovers are bringing to the same cluster and that go before this request's: those that have passed
/// their own safety check, and of those that are at it, the ones whose turn is earlier. So of two that begin at once, one goes.
pub fn arriving<'a>(
    request: &FailoverRequest,
    all: impl IntoIterator<Item = &'a FailoverRequest>,
) -> BTreeSet<String> {
    use FailoverState as S;
    let goes_first = |r: &&FailoverRequest| match r.status.as_ref().and_then(|s| s.state) {
        Some(S::Validating) => turn(r) < turn(request),
        Some(
            S::RunningPreHooks
            | S::StoppingOnSource
            | S::RemovingTaints
            | S::PromotingTarget
            | S::StartingOnTarget,
        ) => true,
        _ => false,
    };
    let there = |r: &&FailoverRequest| r.spec.target_cluster == request.spec.target_cluster;
    let all = all.into_iter().filter(there).filter(goes_first);
    all.map(|r| r.spec.protection_group_ref.name.clone())
        .collect()
}

/// Requests take their turns by creationTimestamp, then by name.
pub(super) fn turn(request: &FailoverRequest) -> (Option<Timestamp>, &str) {
    crate::age(&request.metadata)
}

/// The request whose turn is first of those that wait, if that is before this one. One that is being deleted has given up
/// its turn.
fn first<'a>(
    request: &FailoverRequest,
    all: impl IntoIterator<Item = &'a FailoverRequest>,
    waits: impl Fn(&FailoverRequest, Option<FailoverState>) -> bool,
) -> Option<String> {
    let own = turn(request);
    let stays = |r: &&FailoverRequest| {
        let state = r.status.as_ref().and_then(|s| s.state);
        r.metadata.deletion_timestamp.is_none() && waits(r, state)
    };
    let turns = all.into_iter().filter(stays).map(turn);
    turns
        .filter(|t| *t < own)
        .min()
        .map(|(_, name)| name.to_owned())
}

/// Finds the ProtectionRequest of each member of a group, in the group's order; a member is named
/// by its request or by its VM. The second value tells the members that have none.
pub fn resolve_members<R: Borrow<ProtectionRequest> + Clone>(
    group: &ProtectionGroup,
    requests: &[R],
) -> (Vec<R>, Vec<String>) {
    let known = ByMember::new(requests);
    let (mut found, mut unresolved) = (Vec::new(), Vec::new());
    for member in &group.spec.members {
        let hit = known.get(member);
        match (hit, &member.protection_request_ref, &member.vm_ref) {
            (Some(request), ..) => found.push(request.clone()),
            (None, Some(name), _) => unresolved.push(format!("ProtectionRequest {name}")),
            (None, None, Some(vm)) => unresolved.push(format!("VM {vm}")),
            (None, None, None) => unresolved.push("a member without a name".into()),
        }
    }
    (found, unresolved)
}
