//! The group on the hub: resolves its members, keeps its mirrors on both workload clusters in step
//! and reports what they report.
//!
//! Each member runs on its request's `sourceCluster`. After a failover of some members, both mirrors therefore run, and
//! each has the other's VMs in `stoppedVMs`.
//!
//! A mirror's `desiredState` belongs to whoever holds the failover lock of the group. This decision
//! touches it only while nobody does; since mirrors are read before the lock, and written only as they
//! were read, a failover that began in between makes the write fail.

mod adoption;
mod members;
mod mirrors;
mod report;
pub mod start;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::activity::{Activity, Lock};
use crate::new_condition::NewCondition;
use crate::outside_group::{self, VMS_OUTSIDE_GROUP};
use crate::protection::protect::interrupted::awaits_source;
use crate::zone::access;
use crate::{message, points};
pub use adoption::GROUP_UID;
use farshore_common::{Cause, Note, ObjectRef, Problem, Seen, conditions, meta};
use farshore_site_recovery_api::conditions::group as condition;
use farshore_site_recovery_api::forecast::FailoverForecast;
use farshore_site_recovery_api::meta::{annotations, finalizers, labels};
use farshore_site_recovery_api::protection_group::{
    CurrentState, DesiredState, GroupMember, ProtectionGroupStatus,
};
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus,
    names,
};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
pub use members::{contains, holds_members, lock_holder, locked_by};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Reason of a group that is to go, and waits for a failover.
const FAILOVER_ACTIVE: &str = "FailoverActive";
const MOVING: Duration = Duration::from_secs(5);
const WAITING: Duration = Duration::from_secs(15);
const SETTLED: Duration = Duration::from_secs(60);

/// Everything that the decision about one group needs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Observed {
    /// The group.
    pub group: ProtectionGroup,
    /// The zone of its namespace.
    pub zone: Option<ProtectionZone>,
    /// Its mirror on each workload cluster; read before the lock.
    pub mirrors: BTreeMap<String, Seen<ProtectionGroup>>,
    /// The Lease that locks it; read before the requests.
    pub lease: Option<Lease>,
    /// Its FailoverRequests.
    pub failovers: Vec<FailoverRequest>,
    /// The requests that its members name, and those of the VMs that they name.
    pub requests: Vec<Arc<ProtectionRequest>>,
    /// The other groups that may have one of its members.
    pub others: Vec<Arc<ProtectionGroup>>,
    /// Its ReplicationGroupStatus.
    pub replication: Option<ReplicationGroupStatus>,
    /// What the failover's own checks answer for the loss of the active cluster.
    pub forecast: Option<FailoverForecast>,
    /// The same for the other cluster, if members run there.
    pub away_forecast: Option<FailoverForecast>,
    /// Why a step of the last attempt failed, if one did.
    pub trouble: Option<String>,
}

/// One write.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Step {
    /// Puts the finalizer on the group.
    AddFinalizer,
    /// Lets the group go.
    RemoveFinalizer,
    /// Removes the mark of an interrupted failover, so that a later stop counts as the owner's.
    ClearInterrupted,
    /// Removes an `abandon-standby` that does not apply, or a short outage during a later deletion would leave a mirror behind.
    ClearAbandon,
    /// Creates the mirror of a cluster, and its namespace if that is absent.
    CreateMirror {
        /// Where.
        cluster: String,
        /// The object.
        mirror: Box<ProtectionGroup>,
    },
    /// Changes a mirror, provided that it is as it was read.
    PatchMirror {
        /// Where.
        cluster: String,
        /// A merge patch with resourceVersion.
        patch: Value,
    },
    /// Deletes a mirror.
    DeleteMirror {
        /// Where.
        cluster: String,
    },
    /// Creates the ReplicationGroupStatus.
    CreateReplicationStatus {
        /// The object.
        status: Box<ReplicationGroupStatus>,
    },
    /// Changes the ReplicationGroupStatus.
    PatchReplicationStatus {
        /// A merge patch.
        patch: Value,
    },
}

/// What to do about a group.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Decision {
    /// The status, written before the steps.
    pub status: ProtectionGroupStatus,
    /// The writes, in order.
    pub steps: Vec<Step>,
    /// What to tell.
    pub notes: Vec<Note>,
    /// When to look again.
    pub requeue: Option<Duration>,
}

/// Decides about one group.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let old = seen.group.status.clone().unwrap_or_default();
    let mut status = ProtectionGroupStatus {
        observed_generation: seen.group.metadata.generation,
        failover_forecast: seen.forecast.clone(),
        away_forecast: seen.away_forecast.clone(),
        ..old.clone()
    };
    points::report::gather(&mut status, &seen.group, &seen.mirrors, now);
    let mut hub = Hub {
        seen,
        now,
        name: meta::name(&seen.group.metadata),
        lock: lock_holder(seen.lease.as_ref(), &seen.failovers, now).map(Lock::held_by),
        decision: Decision {
            status,
            steps: Vec::new(),
            notes: Vec::new(),
            requeue: Some(SETTLED),
        },
    };
    let held = crate::has_finalizer(&seen.group.metadata, finalizers::GROUP_CLEANUP);
    match (seen.group.metadata.deletion_timestamp.is_some(), held) {
        (true, false) => hub.decision.requeue = None,
        (true, true) => hub.clean_up(),
        (false, _) => {
            if !held {
                hub.decision.steps.push(Step::AddFinalizer);
            }
            if seen.group.spec.desired_state == DesiredState::Running
                && !meta::annotation(&seen.group.metadata, annotations::INTERRUPTED).is_empty()
            {
                hub.decision.steps.push(Step::ClearInterrupted);
            }
            if !hub.abandoned().is_empty() {
                hub.decision.steps.push(Step::ClearAbandon);
                let message = format!(
                    "Removed the annotation {}: it applies only while this group is being deleted.",
                    annotations::ABANDON_STANDBY
                );
                hub.decision
                    .notes
                    .push(Note::normal("AbandonStandbyForgotten", message));
            }
            hub.keep();
        }
    }
    note_changes(&old, &mut hub.decision);
    hub.decision
}

/// Tells where the group runs and whether, once for each change.
fn note_changes(old: &ProtectionGroupStatus, decision: &mut Decision) {
    let new = &decision.status;
    let mut notes = Vec::new();
    if let Some(active) = &new.active_cluster
        && old.active_cluster.as_ref() != Some(active)
    {
        let before = match &old.active_cluster {
            Some(before) => format!(" (was {before})"),
            None => String::new(),
        };
        let message = format!("The active cluster is now {active}{before}.");
        notes.push(Note::normal("ActiveClusterChanged", message));
    }
    if let Some(state) = new.current_state
        && old.current_state != Some(state)
    {
        let before = match old.current_state {
            Some(before) => format!(" (was {before})"),
            None => String::new(),
        };
        let on = match &new.active_cluster {
            Some(active) => format!(" on {active}"),
            None => String::new(),
        };
        let state = match state {
            CurrentState::Mixed => "partly running",
            CurrentState::Unknown => "in an unknown state",
            state => state.as_str(),
        };
        let message = format!("The group is {state}{on}{before}.");
        notes.push(Note::normal("CurrentStateChanged", message));
    }
    decision.notes.append(&mut notes);
}

/// The members of one cluster's mirror. It would start a VM whose protection was interrupted there on disks that DRBD holds.
fn listed_on<'a>(
    cluster: &str,
    members: &[members::Member],
    wanted: &'a [GroupMember],
) -> Cow<'a, [GroupMember]> {
    let mut listed = Cow::Borrowed(wanted);
    for request in members.iter().filter_map(|it| it.request) {
        if request.spec.source_cluster == cluster && awaits_source(request) {
            let vm = Some(request.vm());
            listed.to_mut().retain(|it| it.vm_ref != vm);
        }
    }
    listed
}

struct Hub<'a> {
    seen: &'a Observed,
    now: Timestamp,
    name: &'a str,
    lock: Option<Lock>,
    decision: Decision,
}

impl<'a> Hub<'a> {
    fn set(&mut self, type_: &str, found: NewCondition) {
        let generation = self.seen.group.metadata.generation;
        let all = &mut self.decision.status.conditions;
        found.set(all, type_, generation, self.now);
    }

    fn not_ready(&mut self, reason: &str, problem: Problem) {
        let problem = message::with_last_error(problem, self.seen.trouble.as_ref());
        self.set(condition::READY, NewCondition::unmet(reason, problem));
    }

    fn locked_by(&self) -> Option<String> {
        self.lock.as_ref().map(|it| it.holder.clone())
    }

    /// Whether the mirrors' members follow the group's. A failover's checks wait for that, so they do not suspend it.
    fn members_follow(&self) -> bool {
        !self
            .lock
            .as_ref()
            .is_some_and(|it| it.suspends(Activity::EditGroup))
    }

    fn clusters(&self) -> Vec<&'a str> {
        self.seen.mirrors.keys().map(String::as_str).collect()
    }

    fn namespace(&self) -> &'a str {
        meta::namespace(&self.seen.group.metadata)
    }

    /// The cluster that the user has declared destroyed, or nothing.
    fn abandoned(&self) -> &'a str {
        meta::annotation(&self.seen.group.metadata, annotations::ABANDON_STANDBY)
    }

    /// Removes the mirrors, never a VM.
    fn clean_up(&mut self) {
        self.decision.requeue = Some(WAITING);
        if let Some(lock) = &self.lock
            && lock.blocks(Activity::EditGroup)
        {
            let failover = lock.holder.clone();
            let cause = Cause::from(format!(
                "ProtectionGroup {} is locked by FailoverRequest {failover}",
                self.name
            ));
            let told = Problem::new(
                "The group cannot be deleted yet",
                cause.about(ObjectRef::new(
                    "FailoverRequest",
                    self.namespace(),
                    &failover,
                )),
            )
            .advise(
                "It is deleted when that failover ends. VMs that are stopped then stay stopped",
            );
            return self.not_ready(FAILOVER_ACTIVE, told);
        }
        const DELETING: &str = "Deleting the mirrors of the group";
        let (mut left, mut abandoned) = (Vec::new(), None);
        for (cluster, mirror) in &self.seen.mirrors {
            match mirror {
                Seen::Present(mirror) => {
                    if mirror.metadata.deletion_timestamp.is_none() {
                        self.decision.steps.push(Step::DeleteMirror {
                            cluster: cluster.clone(),
                        });
                    }
                    let mirror =
                        ObjectRef::new("ProtectionGroup", self.namespace(), self.name).on(cluster);
                    left.push(Problem::new(DELETING, Cause::of(mirror, "still exists")));
                }
                Seen::Unknown(_) if cluster == self.abandoned() => {
                    let message = format!(
                        "Cluster {cluster} was not cleaned up. If it returns, delete ProtectionGroup {} there.",
                        self.name
                    );
                    abandoned = Some(Note::warning("StandbyAbandoned", message));
                }
                Seen::Unknown(why) => {
                    let problem = access::unreachable(cluster, why).problem(DELETING);
                    left.insert(0, problem.advise(message::if_destroyed(cluster)));
                }
                Seen::Absent => {}
            }
        }
        let Some(problem) = left.into_iter().next() else {
            self.decision.notes.extend(abandoned);
            return self.decision.steps.push(Step::RemoveFinalizer);
        };
        self.decision.requeue = Some(MOVING);
        self.not_ready("Deleting", problem.advise("The VMs are not touched"));
    }

    /// A server that knows no rules on names has let one in that does not fit.
    fn refuse_name(&mut self) {
        let message = format!(
            "The name has {} characters, but at most {} fit into the label {}. Nothing was changed. Recreate the group with a shorter name.",
            self.name.len(),
            names::LABEL_LIMIT,
            labels::PROTECTION_GROUP
        );
        for type_ in [condition::SYNCED, condition::READY] {
            let reason = condition::NAME_TOO_LONG;
            self.set(type_, NewCondition::unmet(reason, &message));
        }
    }

    /// This hub has older data than its clusters: whom it would stop may be the one that runs.
    fn report_overtaken(&mut self, cluster: &str) {
        let cause = format!(
            "cluster {cluster} has newer roles than this hub, which may have been restored from an older backup"
        );
        let told = Problem::new("The group cannot start, stop or fail over", cause)
            .advise("Each ProtectionRequest reports what it needs to catch up")
            .run(format!(
                "kubectl -n {} describe protectionrequests",
                self.namespace()
            ));
        self.not_ready(condition::HUB_BEHIND, told);
    }

    fn report_outside(&mut self) {
        let (rule, status) = (&self.seen.group.spec.rule, &self.decision.status.rule);
        let type_ = VMS_OUTSIDE_GROUP;
        match rule
            .as_ref()
            .and_then(|_| outside_group::message(self.name, status.as_ref()?))
        {
            Some(message) => self.set(type_, NewCondition::met(type_, message)),
            None => conditions::remove(&mut self.decision.status.conditions, type_),
        }
    }

    fn keep(&mut self) {
        if !names::fits_label(self.name) {
            return self.refuse_name();
        }
        let seen = self.seen;
        let members = self.members();
        let active = self.active(&members);
        let wanted: Vec<GroupMember> = members
            .iter()
            .filter(|m| m.ready())
            .filter_map(mirrors::member)
            .collect();
        let mut order = self.clusters();
        // The side that stops is written first.
        order.sort_by_key(|c| Some(*c) == active.as_deref().ok());
        let later = self.overtaken_by();
        let division = self.division(&members, &active);
        let obstacle = match &division {
            Some(division) => self.adopt_divided(&members, division),
            None => self.adopt(&members, &wanted, active.as_deref().ok()),
        };
        if obstacle.is_some() {
            self.release_leaving(&members);
        } else if seen.zone.is_some() && later.is_none() {
            for cluster in order {
                let listed = listed_on(cluster, &members, &wanted);
                self.mirror(cluster, &listed, active.as_deref().ok(), division.as_ref());
            }
        }
        self.report_adoption(obstacle.as_ref());
        self.replication_status();
        self.report(active.as_deref().ok());
        self.report_division(&wanted, division.as_ref());
        self.report_lost_nodes(&members);
        self.report_gone_vms(&members);
        self.report_outside();
        self.report_conditions(&members, &active);
        points::report::update(
            &mut self.decision.status,
            &seen.group,
            &seen.mirrors,
            self.now,
        );
        if let Some(cluster) = later {
            self.report_overtaken(cluster);
        }
        if !self.decision.steps.is_empty() {
            self.decision.requeue = Some(MOVING);
        }
    }
}

#[cfg(test)]
mod tests;
