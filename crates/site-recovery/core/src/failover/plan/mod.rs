//! The plan of a failover: [`super::decide`] run against a model of the clusters ([`dry_run`]). If nothing else changes,
//! the real failover takes the same steps. Clients get the plan as admission warnings and sort its lines by their labels.

pub mod dry_run;
mod overtake;
mod restore;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use farshore_common::{conditions, meta, words};
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::plan::{DOWNTIME, LEFT_BEHIND, NO_RISK, RISKS};
pub use farshore_site_recovery_api::failover_request::plan::{ENDS, UNDECIDED, WAITS, WHOLE};
use farshore_site_recovery_api::failover_request::{FailoverState, LeftVm};
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::{FailoverRequest, VmRef, names};
use jiff::Timestamp;
use serde::Serialize;

use super::evidence::{data_at_risk, kept_off, unreplicated};
use super::step::Annotated;
use super::{
    LockPurpose, Observed, Step, decide, grace, members, narrow, readiness, timeout, unplanned,
    witness,
};
use crate::drbd::restore::MARK;
use crate::message;

/// Rounds after which a plan that still moves is given up: more than any failover takes.
const ROUNDS: usize = 100;

/// Characters that are told whole. An API server cuts every warning when they have more than 4096 together, and others
/// warn too.
const ROOM: usize = 3800;

/// What a failover would do.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Plan {
    /// The writes, in order. Renewals of the lock are left out: they depend on how long it takes.
    pub steps: Vec<Step>,
    /// The state that it comes to.
    pub ends: FailoverState,
    /// What keeps it from starting the VMs, in the words of its status.
    pub obstacle: Option<String>,
    /// The VMs that take part.
    #[serde(skip)]
    pub vms: BTreeSet<VmRef>,
    /// The members that cannot start, if it starts the others. It then ends as `Failed`, without an obstacle.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<LeftVm>,
    /// The plan for a silent source that turns out to be lost, while DRBD on the target still counts it as connected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub if_lost: Option<Box<Plan>>,
    /// For how long the VMs will be down, as far as the group's last move tells: its name and the seconds.
    pub downtime: Option<(String, i64)>,
    /// What the failover would warn of before it stops the guests.
    pub grace_warning: Option<String>,
    /// Bytes by VM that the target did not hold when this was planned, where that is known.
    pub missing: BTreeMap<VmRef, i64>,
    /// What is written to disks of which the target has no copy.
    pub unreplicated: Vec<String>,
    /// VMs of which nobody can say what the target holds.
    pub unknown: Vec<VmRef>,
}

/// The plan's lines for a request that is made now. `holder` has the group's lock.
pub fn preview(seen: &Observed, holder: Option<&FailoverRequest>, now: Timestamp) -> Vec<String> {
    let after = holder.and_then(|it| overtake::after_holder(seen, it, now));
    let Some((holder, seen)) = holder.zip(after.as_ref()) else {
        return plan(seen, now).lines(seen);
    };
    let mut lines = plan(seen, now).lines(seen);
    let name = meta::name(&holder.metadata);
    lines.insert(
        0,
        format!("End FailoverRequest {name}, which holds the group's lock."),
    );
    lines
}

/// Plans a failover from a fresh look at the world, as it would begin now.
pub fn plan(seen: &Observed, now: Timestamp) -> Plan {
    let mut plan = simulate(seen, now);
    if unplanned::unreachable(seen).is_some() && unplanned::alive(seen).is_some() {
        let mut lost = seen.clone();
        dry_run::lose_peers(&mut lost.target);
        let other = simulate(&lost, now);
        plan.if_lost =
            (other.ends != plan.ends || other.left != plan.left).then(|| Box::new(other));
    }
    plan
}

fn simulate(seen: &Observed, mut now: Timestamp) -> Plan {
    let mut world = seen.clone();
    // Other failovers only delay it.
    world.full_at = None;
    dry_run::end_restores(&mut world.target);
    if readiness::reattaches(seen) {
        dry_run::reattach(&mut world);
    }
    witness::foresee(&mut world);
    let (mut missing, mut unknown) = match witness::takeover(&world) {
        Some(_) => Default::default(),
        None => data_at_risk(&world),
    };
    let (mut steps, mut may_leave) = (Vec::new(), unplanned::is(seen));
    for _ in 0..ROUNDS {
        dry_run::settle(&mut world);
        let decision = decide(&world, now);
        let at_rest =
            decision.steps.is_empty() && world.request.status.as_ref() == Some(&decision.status);
        dry_run::carry_out(&mut world, &decision);
        steps.extend(decision.steps.into_iter().filter(|step| !is_renewal(step)));
        let state = decision.status.state;
        if at_rest
            && state == Some(FailoverState::StoppingOnSource)
            && unplanned::unreachable(seen).is_some()
        {
            // The two waits that time alone ends.
            now += unplanned::UNREACHABLE_TIMEOUT;
        } else if at_rest && state == Some(FailoverState::Validating) && may_leave {
            now += members::LEAVE_AFTER;
            may_leave = false;
        } else if at_rest {
            break;
        }
    }
    let status = world.request.status.clone().unwrap_or_default();
    // A state that lasts reports its cause.
    let stuck = decide(&world, now + message::STUCK_AFTER).status;
    let status = if stuck.state == status.state {
        stuck
    } else {
        status
    };
    let ends = status.state.unwrap_or(FailoverState::Pending);
    let failed = conditions::get(&status.conditions, reason::FAILED);
    let left = match failed {
        Some(failed) if failed.reason == reason::VMS_LEFT => status.left_vms.clone(),
        _ => Vec::new(),
    };
    let vms = status.vm_statuses.iter();
    let vms = BTreeSet::from_iter(vms.map(|it| VmRef::new(&it.vm_namespace, &it.vm_name)));
    if !vms.is_empty() {
        missing.retain(|vm, _| vms.contains(vm));
        unknown.retain(|vm| vms.contains(vm));
    }
    let grace_warning = conditions::get(&status.conditions, reason::GRACE_PERIOD_TOO_LONG);
    Plan {
        grace_warning: grace_warning.map(|c| c.message.clone()),
        steps,
        ends,
        if_lost: None,
        obstacle: (ends != FailoverState::Completed && left.is_empty())
            .then(|| status.message.unwrap_or_else(|| ends.to_string())),
        downtime: seen
            .last_move
            .as_ref()
            .map(|(name, took)| (name.clone(), took.as_secs())),
        missing,
        unreplicated: unreplicated(&narrow::to(seen, &vms)),
        unknown,
        vms,
        left,
    }
}

fn is_renewal(step: &Step) -> bool {
    matches!(
        step,
        Step::WriteLock {
            purpose: LockPurpose::Renew,
            ..
        }
    )
}

impl Plan {
    /// The plan for a person, a sentence a line: first what must not be missed.
    pub fn lines(&self, seen: &Observed) -> Vec<String> {
        let mut lines = Vec::new();
        if self.if_lost.is_some() {
            lines.push(format!(
                "{UNDECIDED} {} is lost is not confirmed. It is unreachable, but DRBD on {} is still connected to it. That is normal for a few seconds after a loss. If the connection lasts {} s more, the failover ends as {} and changes nothing. Otherwise this preview applies.",
                seen.source.cluster,
                seen.target.cluster,
                unplanned::STOP_LIMIT.as_secs(),
                self.ends
            ));
        }
        lines.extend(self.if_lost.as_deref().unwrap_or(self).sentences(seen));
        if lines.iter().map(|l| l.chars().count()).sum::<usize>() <= ROOM {
            lines.push(WHOLE.into());
        }
        lines
    }

    fn sentences(&self, whole: &Observed) -> Vec<String> {
        let narrowed = narrow::to(whole, &self.vms);
        let (seen, starts) = (&*narrowed, self.obstacle.is_none());
        let (source, target) = (&seen.source.cluster, &seen.target.cluster);
        let queues = seen.request.spec.queue;
        let how = if self.ends.is_terminal(queues) {
            ENDS
        } else {
            WAITS
        };
        let obstacle = self.obstacle.iter();
        let mut lines: Vec<String> = obstacle
            .map(|why| format!("{how}{}. {why}", self.ends))
            .collect();
        let [not_on, cluster] = RISKS;
        if let Some(first) = self.left.first() {
            lines.push(format!(
                "{cluster}{target}{LEFT_BEHIND}this group. The failover starts the other VMs but not VM {}, and ends as Failed ({}). {}",
                words::list_by(&self.left, |it| it.vm.to_string()),
                reason::VMS_LEFT,
                message::without_command(&first.message)
            ));
        }
        if starts {
            let mut expected = match &self.downtime {
                _ if seen.request.point().is_some() => {
                    restore::downtime(seen, self.downtime.as_ref())
                }
                Some((name, seconds)) => {
                    format!("{DOWNTIME}{seconds} s, as in the group's last failover ({name}).")
                }
                None => format!(
                    "{DOWNTIME}unknown, because the group has not failed over yet; at most the failover timeout."
                ),
            };
            if !unplanned::is(seen) && seen.request.point().is_none() {
                expected += &format!(
                    " At its deadline, after {} s including checks and hooks, a stalled failover rolls back.",
                    timeout::while_stopped(seen).as_secs()
                );
            }
            lines.push(match (&self.grace_warning, grace::seconds(seen)) {
                (Some(warning), _) => format!("{expected} {warning}"),
                (None, 0) => expected,
                (None, seconds) => {
                    format!("{expected} The guests may take up to {seconds} s to shut down.")
                }
            });
        }
        let skew = unplanned::skew_warning(seen);
        lines.extend(skew.clone());
        lines.extend(restore::discarded(whole));
        if !self.missing.is_empty() {
            lines.push(format!(
                "{not_on}{target} yet, and therefore at risk: at least {}{}.",
                words::list(&unplanned::by_vm(&self.missing)),
                unplanned::last_in_sync(seen, self.missing.keys())
            ));
        }
        let outside = readiness::outside_group(seen);
        lines
            .extend(outside.map(|it| format!("{cluster}{target}{LEFT_BEHIND}this workload. {it}")));
        // Of what stands still before anything is stopped, not everything was looked at.
        let known = self.ends == FailoverState::Completed
            && self.unknown.is_empty()
            && skew.is_none()
            && outside.is_none()
            && seen.request.point().is_none();
        let left_behind = readiness::left_behind(seen).filter(|_| starts);
        if let Some(what) = left_behind {
            lines.push(format!(
                "{cluster}{target}{LEFT_BEHIND}{what}. Run: {}",
                seen.hub_command("get protectionrequests")
            ));
        } else if known && self.missing.is_empty() && self.unreplicated.is_empty() {
            lines.push(format!(
                "{NO_RISK}. Cluster {target} has every write so far."
            ));
        }
        if !self.unreplicated.is_empty() {
            lines.push(format!(
                "{cluster}{target} has no replica of some disks, so their data is at risk. {}.",
                words::list(&self.unreplicated)
            ));
        }
        if !self.unknown.is_empty() {
            lines.push(format!(
                "{cluster}{target} has every write of VM {} up to its disconnect from {source}{}. Later writes are unknown and at risk. Run: kubectl --context {target} get drbdresource -A",
                words::list_by(&self.unknown, VmRef::to_string),
                unplanned::last_in_sync(seen, &self.unknown),
            ));
        }
        // A plan that only locks and unlocks has no steps worth listing.
        let is_lock = |step: &Step| {
            matches!(
                step,
                Step::AddFinalizer | Step::RemoveFinalizer | Step::WriteLock { .. }
            )
        };
        if self.steps.iter().all(is_lock) {
            return lines;
        }
        let steps = self.steps.chunk_by(is_alike);
        lines.extend(steps.filter_map(|alike| sentence(alike, seen)));
        lines
    }
}

/// A line of a plan as a user shall read it: with a subject, and as what would happen.
pub fn for_display(line: &str) -> String {
    match (line.strip_prefix(ENDS), line.strip_prefix(WAITS)) {
        (Some(rest), _) => format!("The failover would end as {rest}"),
        (_, Some(rest)) => format!("The failover would wait in {rest}"),
        _ => line.into(),
    }
}

/// Whether two steps are told in one sentence: a group has as many role changes as it has VMs.
fn is_alike(one: &Step, next: &Step) -> bool {
    matches!((one, next), (Step::SetSourceCluster { to: a, .. }, Step::SetSourceCluster { to: b, .. }) if a == b)
        || matches!((one, next), (Step::Annotate { object: a, .. }, Step::Annotate { object: b, .. }) if discriminant(a) == discriminant(b))
}

/// The VMs of the group in the order in which they do as they are told: a wave begins when the one before it is there.
fn in_waves(seen: &Observed, desired: DesiredState) -> String {
    let mut waves: BTreeMap<i32, (i32, Vec<String>)> = BTreeMap::new();
    let off = kept_off(&seen.source);
    for vm in seen
        .members
        .iter()
        .map(|m| m.vm())
        .filter(|vm| !off.contains(vm))
    {
        let mut written = seen.source.members().iter().chain(seen.target.members());
        let written = written.find(|m| m.vm_ref.as_ref() == Some(&vm));
        let (order, delay) = written.map_or((0, 0), |m| (m.start_order, m.start_delay_seconds));
        let wave = waves.entry(order).or_default();
        wave.0 = wave.0.max(delay);
        wave.1.push(vm.to_string());
    }
    let mut waves: Vec<(i32, Vec<String>)> = waves.into_values().collect();
    if desired == DesiredState::Stopped {
        waves.reverse();
    }
    let told = waves.iter().enumerate().map(|(n, (delay, vms))| {
        let later = desired == DesiredState::Running && n > 0 && *delay > 0;
        let pause = later.then(|| format!("{delay} s later "));
        format!("{}{}", pause.unwrap_or_default(), words::list(vms))
    });
    told.collect::<Vec<_>>().join(", then ")
}

/// Steps that are alike, for a person; None for what only keeps the books.
fn sentence(steps: &[Step], seen: &Observed) -> Option<String> {
    let vms = if seen.members.len() == 1 { "VM" } else { "VMs" };
    Some(match steps.first()? {
        Step::AddFinalizer
        | Step::RemoveFinalizer
        | Step::PowerOff { .. }
        | Step::AbortFailback { .. } => return None,
        Step::CreateFailback { request } => restore::failback(request),
        Step::InterruptGroup { stopped: true } => "Keep the group stopped.".into(),
        Step::InterruptGroup { stopped: false } => {
            "Set the group's desiredState to running.".into()
        }
        Step::Annotate { object, patch, .. } => {
            let (point, target) = (seen.request.point()?, &seen.target.cluster);
            match object {
                Annotated::Point(_) => format!("Clone point {point} on {target}."),
                Annotated::Resource(..) => {
                    patch["metadata"]["annotations"][MARK].as_str()?;
                    format!("Replace the disks on {target} with the clones.")
                }
            }
        }
        Step::WriteLock { purpose, .. } => {
            let lease = format!("Lease {}/{}", seen.namespace(), seen.lease_name());
            match purpose {
                LockPurpose::Take => format!("Lock the group with {lease}."),
                LockPurpose::Renew => return None,
                LockPurpose::Release => format!("Release {lease}."),
            }
        }
        Step::CreateHookJob {
            cluster,
            namespace,
            name,
            ..
        } => {
            // The request that is asked about is not stored: the Job of the real one has another mark in its name.
            let name = name.replace(&names::hook_mark(seen.name(), seen.uid()), "*");
            format!("Run Job {namespace}/{name} on {cluster}.")
        }
        Step::SetDesiredState {
            cluster, desired, ..
        } => {
            let names = in_waves(seen, *desired);
            match desired {
                _ if names.is_empty() => return None,
                DesiredState::Stopped => {
                    format!("Stop {vms} {names} on {cluster}.")
                }
                DesiredState::Running => {
                    format!("Start {vms} {names} on {cluster}.")
                }
            }
        }
        Step::SetTaints {
            cluster,
            node,
            removed,
            ..
        } => format!(
            "Remove taint {} from node {node} on {cluster}.",
            words::list(removed)
        ),
        Step::SetSourceCluster { to, .. } => {
            let named = |step: &Step| match step {
                Step::SetSourceCluster {
                    protection_request, ..
                } => protection_request.clone(),
                _ => String::new(),
            };
            format!(
                "Promote the disks of {} on {to}.",
                words::list_by(steps, named)
            )
        }
    })
}
