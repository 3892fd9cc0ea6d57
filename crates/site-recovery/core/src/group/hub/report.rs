//! The status of a group on the hub.

use std::collections::BTreeMap;

use farshore_common::conditions::{self, Truth};
use farshore_common::doubt::{DOUBTED, is_doubt};
use farshore_common::words::{self};
use farshore_common::{Seen, credential, meta};
use farshore_site_recovery_api::conditions::{group as condition, request, resource};
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::forecast::ForecastOutcome;
use farshore_site_recovery_api::protection_group::{
    CurrentState, GroupClusterStatus, GroupMember, GroupVmStatus,
};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::restore_request::reasons::VM_GONE;
use farshore_site_recovery_api::{FailoverRequest, VmRef, names};

use super::members::{Division, Member};
use super::{Hub, SETTLED, Step, WAITING};
use crate::new_condition::NewCondition;
use crate::protection::STANDBY_NODE_LOST;
use crate::protection::settled::drain;
use crate::surroundings::ADVISORY;
use crate::{has_begun, message};

impl Hub<'_> {
    pub(super) fn report(&mut self, active: Option<&str>) {
        let before = std::mem::take(&mut self.decision.status.clusters);
        let status = &mut self.decision.status;
        for (cluster, mirror) in &self.seen.mirrors {
            let reported = mirror
                .present()
                .and_then(|m| m.status.clone())
                .unwrap_or_default();
            let since = before
                .iter()
                .find(|c| c.cluster == *cluster)
                .and_then(|c| c.unreachable_since.clone());
            let (all, generation) = (&mut status.conditions, self.seen.group.metadata.generation);
            crate::zone::access::report_rejection(
                all,
                cluster,
                mirror.unknown(),
                generation,
                self.now,
            );
            status.clusters.push(GroupClusterStatus {
                cluster: cluster.clone(),
                current_state: reported.current_state.unwrap_or(CurrentState::Unknown),
                desired_state: mirror.present().map(|m| m.spec.desired_state),
                observed_generation: reported.observed_generation,
                unreachable_since: mirror
                    .unknown()
                    .map(|_| since.unwrap_or(meta::time(self.now))),
            });
        }
        let of_active = active
            .and_then(|a| self.seen.mirrors.get(a))
            .and_then(Seen::present);
        let reported = of_active.and_then(|m| m.status.clone()).unwrap_or_default();
        status.current_state = Some(reported.current_state.unwrap_or(CurrentState::Unknown));
        status.active_cluster = active.map(Into::into).or(status.active_cluster.take());
        let type_ = condition::RUN_STATE_KEPT;
        if let Some(kept) = conditions::get(&reported.conditions, type_) {
            let kept =
                NewCondition::new((kept.status == "True").into(), &kept.reason, &kept.message);
            let generation = self.seen.group.metadata.generation;
            kept.set(&mut status.conditions, type_, generation, self.now);
        } else {
            conditions::remove(&mut status.conditions, type_);
        }
        status.vms = reported.vms;
        status.ready_vms = Some(reported.ready_vms.unwrap_or(0));
        status.total_vms = i32::try_from(self.seen.group.spec.members.len()).ok();
        status.replication_status_ref = Some(names::replication_status(self.name));
        status.rpo_status = self
            .seen
            .replication
            .as_ref()
            .and_then(|r| r.status.as_ref()?.rpo_status);
        let ended = self.seen.failovers.iter().filter_map(|f| {
            let status = f.status.as_ref().filter(|s| has_begun(s))?;
            let at = status.completion_time.as_ref()?.0;
            Some((at, f.metadata.name.clone()?))
        });
        if let Some((_, last)) = ended.max() {
            status.last_failover = Some(last);
        }
    }

    /// Reports each VM of a group that is on both clusters from its own. The active cluster stays the one that it was.
    pub(super) fn report_division(&mut self, wanted: &[GroupMember], division: Option<&Division>) {
        let status = &mut self.decision.status;
        status.away_vms.clear();
        let Some(division) = division else {
            return;
        };
        let size = |cluster: &&String| division.values().filter(|on| on == cluster).count();
        let largest = self.seen.mirrors.keys().max_by_key(size).cloned();
        status.active_cluster = status.active_cluster.take().or(largest);
        let away = division
            .iter()
            .filter(|(_, on)| status.active_cluster.as_ref() != Some(*on));
        status.away_vms = away.map(|(vm, _)| vm.clone()).collect();
        let mut reported = BTreeMap::new();
        for (cluster, mirror) in &self.seen.mirrors {
            let of_mirror = mirror.present().and_then(|it| it.status.as_ref());
            for found in of_mirror.into_iter().flat_map(|it| &it.vms) {
                let vm = VmRef::new(&found.namespace, &found.name);
                if division.get(&vm) == Some(cluster) {
                    reported.insert(vm, found.clone());
                }
            }
        }
        let of_vm = |vm: &VmRef| {
            reported.remove(vm).unwrap_or_else(|| GroupVmStatus {
                name: vm.name.clone(),
                namespace: vm.namespace.clone(),
                state: CurrentState::Unknown,
                replication: None,
                node: None,
                off: false,
                message: Some("its cluster does not report it".into()),
            })
        };
        status.vms = wanted.iter().flat_map(|m| &m.vm_ref).map(of_vm).collect();
        status.current_state = Some(CurrentState::together(&status.vms));
        let running = status
            .vms
            .iter()
            .filter(|vm| vm.state == CurrentState::Running);
        status.ready_vms = i32::try_from(running.count()).ok();
    }

    /// A plan reads only the group, and must know that its restore cannot bring a member back.
    pub(super) fn report_gone_vms(&mut self, members: &[Member]) {
        let all = &mut self.decision.status.conditions;
        let mut requests = members.iter().filter_map(|m| m.request);
        if let Some(gone) = requests.find(|it| it.is_vm_gone()) {
            let message = format!("VM {} was deleted on both sites.", gone.vm());
            let generation = self.seen.group.metadata.generation;
            NewCondition::met(VM_GONE, message).set(all, VM_GONE, generation, self.now);
        } else {
            conditions::remove(all, VM_GONE);
        }
    }

    /// An instance stays Running for minutes after its node has died, and the mirror's writer may have died with it.
    pub(super) fn report_lost_nodes(&mut self, members: &[Member]) {
        let requests = members.iter().filter_map(|m| m.request);
        let lost = requests.filter(|r| {
            r.condition(request::NODE_LOST).is_some() && r.condition(STANDBY_NODE_LOST).is_none()
        });
        let status = &mut self.decision.status;
        for lost in lost.map(|r| r.vm()) {
            let mut running = status
                .vms
                .iter_mut()
                .filter(|v| v.state == CurrentState::Running);
            let Some(vm) = running.find(|v| v.name == lost.name && v.namespace == lost.namespace)
            else {
                continue;
            };
            (vm.state, vm.replication) = (CurrentState::Unknown, None);
            vm.message = Some("its node is not reporting".into());
            status.ready_vms = status.ready_vms.map(|ready| ready - 1);
            status.current_state = Some(CurrentState::Unknown);
            for cluster in &mut status.clusters {
                if status.active_cluster.as_ref() == Some(&cluster.cluster) {
                    cluster.current_state = CurrentState::Unknown;
                }
            }
        }
    }

    pub(super) fn report_conditions(
        &mut self,
        members: &[Member],
        active: &Result<String, BTreeMap<String, Vec<String>>>,
    ) {
        let group = self.name;
        let locked = match &self.locked_by() {
            Some(failover) => NewCondition::met(
                "Locked",
                format!("ProtectionGroup {group} is locked by FailoverRequest {failover}."),
            ),
            None => NewCondition::unmet("NotLocked", "No failover is in progress."),
        };
        let (synced, protected) = (self.synced(), self.protected(members));
        let mut forecasts = self.seen.forecast.iter().chain(&self.seen.away_forecast);
        let obstacle = forecasts.find(|it| it.outcome != ForecastOutcome::Complete);
        let recoverable = match obstacle.filter(|_| protected.truth == Truth::True) {
            Some(it) => NewCondition::unmet(
                it.reason.as_deref().unwrap_or("MembersNotRecoverable"),
                it.message.clone().unwrap_or_default(),
            ),
            None => self.recoverable(members),
        };
        // A failover that only looks yet hides nothing of what it waits for.
        let only_looks = |f: &FailoverRequest| {
            let state = f.status.as_ref().and_then(|s| s.state);
            f.metadata.name == self.locked_by()
                && matches!(
                    state,
                    None | Some(FailoverState::Pending | FailoverState::Validating)
                )
        };
        let is_well =
            protected.truth == Truth::True && synced.truth == Truth::True && active.is_ok();
        let hidden = !is_well && self.seen.failovers.iter().any(only_looks);
        let ready = match (&self.locked_by(), active) {
            (Some(failover), _) if !hidden => NewCondition::unmet(
                condition::FAILOVER_IN_PROGRESS,
                format!("FailoverRequest {failover} is in progress."),
            ),
            (_, Err(sides)) if sides.len() > 1 => {
                let told: Vec<String> = sides
                    .iter()
                    .map(|(cluster, vms)| format!("{cluster} ({})", words::list(vms)))
                    .collect();
                let advice = if self.decision.status.away_vms.is_empty() {
                    "No VM is started or stopped until they agree. Create a FailoverRequest to one of the clusters"
                } else {
                    "Each VM stays on its own cluster. To bring them together, fail the group over to either one"
                };
                let message = format!(
                    "The members have different source clusters: {}. {advice}.",
                    told.join(", ")
                );
                NewCondition::unmet("MembersDisagree", message)
            }
            _ if protected.truth != Truth::True => {
                let message = self
                    .rejection()
                    .unwrap_or_else(|| protected.message.clone());
                NewCondition::unmet("MembersNotProtected", message)
            }
            _ if synced.truth != Truth::True => {
                NewCondition::unmet(condition::MIRRORS_NOT_IN_STEP, &synced.message)
            }
            _ if obstacle.is_some_and(|it| it.outcome == ForecastOutcome::Blocked) => {
                NewCondition::met(
                    "Ready",
                    "Every member is protected, but a failover after a lost site would not begin. See the condition Recoverable.",
                )
            }
            _ if recoverable.truth == Truth::False => NewCondition::met(
                "Ready",
                "The group can fail over, but not completely. See the condition Recoverable.",
            ),
            _ => NewCondition::met("Ready", "The group can fail over."),
        };
        let is_ready = ready.truth == Truth::True && obstacle.is_none();
        self.decision.requeue = Some(if is_ready { SETTLED } else { WAITING });
        self.set(condition::FAILOVER_IN_PROGRESS, locked);
        self.set(condition::SYNCED, synced);
        self.set(condition::MEMBERS_PROTECTED, protected);
        self.set(condition::RECOVERABLE, recoverable);
        self.report_doubts(members);
        self.set(condition::READY, ready);
    }

    /// The message about a rejected credential. The members' reason would only suggest an unreachable cluster.
    fn rejection(&self) -> Option<String> {
        let (zone, all) = (self.seen.zone.as_ref()?, &self.decision.status.conditions);
        self.seen.mirrors.keys().find_map(|cluster| {
            let found = conditions::get(all, &credential::condition_for(cluster))?;
            let credential = crate::zone::access::credential(zone, cluster);
            Some(credential.rejected(&found.reason, found.message.as_str()))
        })
    }

    fn synced(&self) -> NewCondition {
        let Some(zone) = &self.seen.zone else {
            let message = "This namespace has no ProtectionZone. Create one.";
            return NewCondition::unknown("ZoneNotFound", message);
        };
        for (cluster, mirror) in &self.seen.mirrors {
            let Some(why) = mirror.unknown() else {
                continue;
            };
            let told = crate::zone::access::unreadable(zone, cluster, why)
                .problem(format!("Cannot update the mirror on {cluster}"));
            let told = message::with_last_error(told, self.seen.trouble.as_ref());
            return NewCondition::unknown("ClusterUnreachable", told);
        }
        let adoption = conditions::get(&self.decision.status.conditions, condition::ADOPTED);
        if let Some(message) = adoption.map(|c| c.message.clone()) {
            return NewCondition::unmet("NotAdopted", message);
        }
        let behind: Vec<String> = self
            .decision
            .steps
            .iter()
            .filter_map(|s| match s {
                // Annotations change with every failover, which must not wait for them.
                Step::PatchMirror { patch, .. } if patch.get("spec").is_none() => None,
                Step::CreateMirror { cluster, .. }
                | Step::PatchMirror { cluster, .. }
                | Step::DeleteMirror { cluster } => Some(cluster.clone()),
                _ => None,
            })
            .collect();
        let missing = self.seen.mirrors.values().all(Seen::is_absent);
        if !behind.is_empty() {
            let trouble = self
                .seen
                .trouble
                .as_ref()
                .map_or(String::new(), |t| format!(" The last attempt failed: {t}"));
            let message = format!("Updating the mirrors on {}.{trouble}", words::list(&behind));
            NewCondition::unmet("Writing", message)
        } else if missing {
            NewCondition::unmet(
                "NoMirror",
                "No member can be mirrored yet. See the condition MembersProtected.",
            )
        } else {
            let message = format!(
                "The mirrors on {} are up to date.",
                words::list(&self.clusters())
            );
            NewCondition::met("InStep", message)
        }
    }

    /// Keeps the condition `Doubted`.
    fn report_doubts(&mut self, members: &[Member]) {
        let doubted = Vec::from_iter(members.iter().filter_map(|m| {
            let found = m.request?.condition(DOUBTED)?;
            Some((m.request?.vm(), found.reason.clone()))
        }));
        let Some((_, reason)) = doubted.first().cloned() else {
            return conditions::remove(&mut self.decision.status.conditions, DOUBTED);
        };
        let message = format!(
            "The replicas of some members are in doubt: {}.",
            message::by_cause(doubted)
        );
        self.set(DOUBTED, NewCondition::met(&reason, message));
    }

    /// False if a member reports that a failover would leave something behind. That does not keep the group from failing over.
    fn recoverable(&self, members: &[Member]) -> NewCondition {
        let told = Vec::from_iter(members.iter().filter_map(|m| {
            let found = m.request?.condition(request::RECOVERABLE)?;
            Some((m.request?.vm(), found))
        }));
        let with = |status: &str| {
            let found = told.iter().filter(|(_, c)| c.status == status);
            Vec::from_iter(found.map(|(vm, c)| (vm, c.reason.clone())))
        };
        let (lacking, namespace) = (with("False"), self.namespace());
        let mut doubted = with("Unknown");
        doubted.retain(|(_, reason)| is_doubt(reason));
        let has_only_doubts = doubted.len() + with("True").len() == members.len();
        if let Some((_, first)) = lacking.first() {
            let reason = match lacking
                .iter()
                .all(|(_, it)| ADVISORY.contains(&it.as_str()))
            {
                true => first.clone(),
                false => "MembersNotRecoverable".into(),
            };
            let message = format!(
                "Not every member would be recovered completely: {}. Run: kubectl -n {namespace} describe protectionrequests",
                message::by_cause(lacking)
            );
            NewCondition::unmet(&reason, message)
        } else if let Some((_, first)) = doubted.first().filter(|_| has_only_doubts) {
            let reason = first.clone();
            let message = format!(
                "The replicas of some members are in doubt: {}. Run: kubectl -n {namespace} describe protectionrequests",
                message::by_cause(doubted)
            );
            NewCondition::unknown(&reason, message)
        } else if members.is_empty() || with("True").len() < members.len() {
            let message = format!(
                "Not every member is known to be recoverable. Run: kubectl -n {namespace} get protectionrequests"
            );
            NewCondition::unknown("MembersUnknown", message)
        } else {
            NewCondition::met("Recoverable", "Every member is recoverable.")
        }
    }

    /// Whether every member is there and protected.
    fn protected(&self, members: &[Member]) -> NewCondition {
        let namespace = self.namespace();
        if members.is_empty() {
            let message = format!(
                "The group has no member yet. Its rule adds each VM when its first sync has ended. Run: kubectl -n {namespace} describe protectiongroup {}",
                self.name
            );
            return NewCondition::unmet("NoMembers", message);
        }
        if let Some(member) = members.iter().find(|m| m.taken_by.is_some()) {
            let message = format!(
                "{} already belongs to ProtectionGroup {}. Remove it from one of the two groups. Run: kubectl -n {namespace} edit protectiongroup {}",
                member.named,
                member.taken_by.as_deref().unwrap_or_default(),
                self.name
            );
            return NewCondition::unmet("MemberInAnotherGroup", message);
        }
        if let Some(member) = members.iter().find(|m| m.repeated) {
            let message = format!(
                "{} is listed twice in spec.members. Remove one entry, or name the VM that you meant. Run: kubectl -n {namespace} edit protectiongroup {}",
                member.named, self.name
            );
            return NewCondition::unmet("MemberNamedTwice", message);
        }
        let missing: Vec<&str> = members
            .iter()
            .filter(|m| m.request.is_none())
            .map(|m| m.named.as_str())
            .collect();
        if !missing.is_empty() {
            let message = format!(
                "Namespace {namespace} has no ProtectionRequest for {}. Create it, or remove the member from the group.",
                words::list(&missing)
            );
            return NewCondition::unmet("MemberNotFound", message);
        }
        let mut are_drained = true;
        let behind = Vec::from_iter(members.iter().filter_map(|m| {
            let of = m.request?;
            let phase = of.status.as_ref().and_then(|s| s.phase);
            let doubt = of
                .condition(request::PROTECTED)
                .filter(|c| c.status != "True");
            if phase == Some(ProtectionPhase::Protected) && doubt.is_none() {
                return None;
            }
            are_drained &=
                drain::is_only_primary_drained(of) && of.condition(request::NODE_LOST).is_none();
            let phase = phase.map_or("new", ProtectionPhase::as_str);
            let why = doubt.filter(|c| c.reason != phase);
            let why = why.map_or(String::new(), |c| format!(", {}", c.reason));
            Some((of.vm(), format!("{phase}{why}")))
        }));
        if behind.is_empty() {
            let message = format!("{} protected.", words::count(members.len(), "member"));
            return NewCondition::met("Protected", message);
        }
        let message = format!(
            "Not every member is Protected: {}. Run: kubectl -n {namespace} get protectionrequests",
            message::by_cause(behind)
        );
        let reason = if are_drained {
            resource::NODE_DRAINED
        } else {
            "NotProtected"
        };
        NewCondition::unmet(reason, message)
    }
}
