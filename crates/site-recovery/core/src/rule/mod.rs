//! A group's rule: it protects the VMs that match, a few at a time, and makes them members.
//!
//! A VM passes three steps. The rule creates its request, which prepares both sites. The rule then permits the restart,
//! which a stopped VM does not need. When the first sync has ended, the rule adds the VM to `spec.members`. Until then the
//! group knows nothing of the VM, so it holds up no failover, test or recovery point.
//!
//! The rule never unprotects a VM, and removes a member only when you unprotect that. It also creates and adds each only
//! once: its status records the VMs that have had a request or been members, so it fights neither a user nor a GitOps tool.

pub mod machine;
pub mod pace;
mod report;
pub mod request;
pub mod selector;
pub mod settings;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::{Note, Seen, meta, schedule, words};
use farshore_site_recovery_api::conditions::request::{NOT_PROTECTED, PROTECTED, RECOVERABLE};
use farshore_site_recovery_api::protection_group::{DesiredState, GroupMember};
use farshore_site_recovery_api::rule::{Rule, RuleStatus, reasons};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use self::machine::Machine;
use self::pace::{Load, MOST_FAILURES, PERMIT, Stage};
use self::settings::Settings;
use self::survey::{Entry, Standing, Survey};
use crate::by_member::ByMember;
use crate::protection::protect::permit;

/// Pause while a permit or a preparation can expire. All else is watched.
const MOVING: Duration = Duration::from_secs(30);
/// Pause otherwise, in case a watch has failed.
const SETTLED: Duration = Duration::from_mins(5);
/// How long a request that the hub has refused is not tried again.
const AFTER_REJECTION: SignedDuration = SignedDuration::from_mins(5);

/// Everything that the decision about one rule needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The group.
    pub group: ProtectionGroup,
    /// Its zone.
    pub zone: ProtectionZone,
    /// The FailoverRequest that holds its lock. With one, the fields below need not be read.
    pub locked_by: Option<String>,
    /// The zone's other groups.
    pub others: Vec<Arc<ProtectionGroup>>,
    /// All requests of the zone.
    pub requests: Vec<Arc<ProtectionRequest>>,
    /// The VMs of the rule's namespaces, by cluster.
    pub machines: BTreeMap<String, Seen<Vec<Arc<Machine>>>>,
    /// The requests that the hub has refused to create, since this process started.
    pub rejected: BTreeMap<VmRef, Rejection>,
}

/// The refusal of a request by the hub's API server.
#[derive(Clone, Debug)]
pub struct Rejection {
    /// When it came.
    pub at: Timestamp,
    /// What it said.
    pub message: String,
}

/// One write.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Sets `spec.members`, provided that the group is as it was read.
    SetMembers(Vec<GroupMember>),
    /// Lets a request restart its VM, or ends that permit.
    Permit {
        /// Its name.
        request: String,
        /// When the permit ends.
        until: Timestamp,
    },
    /// Creates the request of a VM.
    Create {
        /// The VM.
        vm: VmRef,
        /// The object.
        request: Value,
    },
    /// Deletes a failed request whose VM is gone, provided that the request is as it was read.
    Delete(Box<ObjectMeta>),
}

/// What to do about a rule.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    /// `status.rule`, written before the steps.
    pub status: Option<RuleStatus>,
    /// The writes, in order.
    pub steps: Vec<Step>,
    /// What to tell.
    pub notes: Vec<Note>,
    /// When to look again.
    pub requeue: Option<Duration>,
}

/// A reason of `status.rule`, and its message.
type State = (&'static str, String);

/// Decides about one group's rule.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let stored = seen.group.status.as_ref();
    let old = stored
        .and_then(|status| status.rule.clone())
        .unwrap_or_default();
    let survey = Survey::new(seen);
    let Some(rule) = &seen.group.spec.rule else {
        return Decision {
            steps: withdrawals(&survey, &old, None, now),
            ..Decision::default()
        };
    };
    let mut decision = Decision {
        requeue: Some(SETTLED),
        ..Decision::default()
    };
    let (mut status, (reason, message)) = match preconditions(seen, rule, &survey) {
        // What could not be counted stays as it was.
        Err(state) => {
            decision.steps = withdrawals(&survey, &old, None, now);
            (old.clone(), state)
        }
        Ok((settings, source)) => {
            let entries = survey.entries(&settings.selector, source, &old);
            let status = report::status(seen, &entries);
            let round = Round {
                seen,
                rule,
                settings,
                source,
                entries,
                now,
            };
            let state = round.advance(&status, &mut decision);
            let ended = withdrawals(&survey, &old, Some(&round), now);
            decision.steps.splice(..0, ended);
            let obsolete = survey.obsolete(rule).into_iter();
            let deletions = obsolete.map(|it| Step::Delete(Box::new(it.metadata.clone())));
            decision.steps.extend(deletions);
            (status, state)
        }
    };
    // Also while the rule is paused. New members join in the next round.
    if let Some(members) = without_unprotected(seen) {
        decision
            .steps
            .retain(|it| !matches!(it, Step::SetMembers(_)));
        decision.steps.push(Step::SetMembers(members));
        decision.requeue = decision.requeue.min(Some(MOVING));
    }
    status.observed_generation = seen.group.metadata.generation;
    // The sites keep a rule with the group's mirrors, and a group without members has none.
    let risk = match seen.group.spec.members.is_empty() && reason != reasons::INVALID {
        true => "Until a VM has joined, a rebuilt hub does not get this rule back. ",
        false => "",
    };
    (status.reason, status.message) = (reason.into(), format!("{risk}{message}"));
    decision.notes = report::notes(&old, &status);
    decision.status = Some(status);
    decision
}

/// The members that stay, if the unprotection of any has begun. Until then a deleted request still fails over with the group.
/// A member without a request stays too, because a hub that is being rebuilt may not have that yet.
fn without_unprotected(seen: &Observed) -> Option<Vec<GroupMember>> {
    if seen.locked_by.is_some() {
        return None;
    }
    let (members, requests) = (&seen.group.spec.members, ByMember::new(&seen.requests));
    let mut staying = Vec::new();
    for member in members {
        let leaves = requests.get(member).is_some_and(|request| {
            request.metadata.deletion_timestamp.is_some() && !crate::is_replicated(request)
        });
        if !leaves {
            staying.push(member.clone());
        }
    }
    (staying.len() < members.len()).then_some(staying)
}

/// Ends the unused permits that the rule would not give now. The time stays, because the VM may just have been stopped.
fn withdrawals(
    survey: &Survey,
    old: &RuleStatus,
    round: Option<&Round>,
    now: Timestamp,
) -> Vec<Step> {
    let is_void = |request: &&ProtectionRequest| {
        pace::unused_permit(request, now)
            .is_some_and(|end| round.is_none_or(|it| !it.allows(request, end)))
    };
    let end = |request: &ProtectionRequest| Step::Permit {
        request: meta::name(&request.metadata).into(),
        until: meta::time(now).0,
    };
    survey.governed(old).filter(is_void).map(end).collect()
}

/// The parsed rule and its cluster, or why no VM can be judged now.
fn preconditions<'a>(
    seen: &Observed,
    rule: &'a Rule,
    survey: &Survey<'a>,
) -> Result<(Settings, &'a str), State> {
    let settings = Settings::parse(rule, Some(&seen.zone))
        .map_err(|why| (reasons::INVALID, format!("{why}.")))?;
    if let Some(failover) = &seen.locked_by {
        let message = format!("The rule is paused until FailoverRequest {failover} has ended.");
        return Err((reasons::FAILOVER_IN_PROGRESS, message));
    }
    for (cluster, machines) in &seen.machines {
        if let Some(why) = machines.unknown() {
            let problem = crate::zone::access::unreadable(&seen.zone, cluster, why)
                .problem("The rule is paused");
            return Err((reasons::CLUSTER_UNREACHABLE, problem.to_string()));
        }
    }
    let message =
        "The rule is paused until all members are on one cluster. See the condition Ready.";
    let source = survey
        .source(rule)
        .ok_or_else(|| (reasons::MEMBERS_DISAGREE, message.into()))?;
    Ok((settings, source))
}

/// One look at a rule whose VMs are known.
struct Round<'a> {
    seen: &'a Observed,
    rule: &'a Rule,
    settings: Settings,
    source: &'a str,
    entries: Vec<Entry<'a>>,
    now: Timestamp,
}

impl Round<'_> {
    fn advance(&self, counts: &RuleStatus, decision: &mut Decision) -> State {
        if self.seen.group.spec.desired_state == DesiredState::Stopped {
            let message = "The rule is paused while the group is stopped, because a VM that joined would be stopped too.";
            return (reasons::GROUP_STOPPED, message.into());
        }
        decision.steps.extend(self.set_members());
        if let Some(why) = crate::protection::zone_refusal(&self.seen.zone) {
            return (
                reasons::ZONE_NOT_VALIDATED,
                format!("The rule is paused: {why}."),
            );
        }
        let load = self.load();
        let namespace = meta::namespace(&self.seen.group.metadata);
        if load.rolled_back >= MOST_FAILURES {
            let message = format!(
                "The protection of {} was rolled back, so the rule restarts no further VM. Fix the cause, then delete those requests. Run: kubectl -n {namespace} get protectionrequests",
                words::count(load.rolled_back, "VM")
            );
            return (reasons::TOO_MANY_FAILURES, message);
        }
        let (most, until) = (
            self.rule.concurrent_restarts(),
            self.settings.restarts_until(self.now),
        );
        if let Some(until) = until {
            decision
                .steps
                .extend(self.permits(until).take(most.saturating_sub(load.down)));
        }
        decision
            .steps
            .extend(self.requests(load.room(most, until), until.is_some()));
        if load.down + load.preparing > 0 {
            decision.requeue = Some(MOVING);
        }

        let window = self.settings.next_window(self.now);
        if let Some(opens) = window {
            decision.requeue = decision.requeue.min(Some(schedule::until(opens, self.now)));
        }
        if counts.matched == 0 {
            let message = "No VM matches this rule. VMs that match later are protected.";
            return (reasons::COMPLETE, message.into());
        }
        if counts.joining + counts.waiting == 0 {
            return (
                reasons::COMPLETE,
                "No VM is joining or waiting. VMs that match later are protected too.".into(),
            );
        }
        if counts.joining > 0 || until.is_some() || !decision.steps.is_empty() {
            let message = format!(
                "Protecting the VMs on {}.{} Run: kubectl -n {namespace} get protectionrequests",
                self.source,
                self.delays().unwrap_or_default()
            );
            return (reasons::PROTECTING, message);
        }
        match window {
            Some(opens) => (
                reasons::WAITING_FOR_WINDOW,
                format!("The remaining VMs are restarted in the next window, which opens at {}.", words::moment(opens)),
            ),
            None => (
                reasons::WAITING_FOR_STOP,
                "Each remaining VM is protected when its owner stops it. To restart them instead, set spec.rule.restart to Now or InWindow.".into(),
            ),
        }
    }

    /// What the rule's requests occupy. It takes over those of a rule that is gone, if their VMs match.
    fn load(&self) -> Load {
        let name = meta::name(&self.seen.group.metadata);
        let begun = BTreeSet::from_iter(self.begun().map(|(_, it)| &it.metadata.name));
        let machines = self.seen.machines.get(self.source).and_then(Seen::present);
        let booting =
            BTreeSet::from_iter(machines.into_iter().flatten().filter_map(|it| it.booting()));
        let mut load = Load::default();
        for request in &self.seen.requests {
            let is_own = permit::issuer(request)
                .is_some_and(|it| it == name || begun.contains(&request.metadata.name));
            if is_own && request.metadata.deletion_timestamp.is_none() {
                load.add(request, booting.contains(&request.vm()), self.now);
            }
        }
        // A prepared VM that gets no permit must not keep its place in the queue.
        load.prepared = self.prepared().count();
        load
    }

    fn begun(&self) -> impl Iterator<Item = (&Entry<'_>, &ProtectionRequest)> {
        self.entries
            .iter()
            .filter_map(|entry| match entry.standing {
                Standing::Begun(request) => Some((entry, request)),
                _ => None,
            })
    }

    /// Names the VMs whose preparation is stuck, as with a full storage pool, and quotes the first. The counts show them as joining.
    fn delays(&self) -> Option<String> {
        let stuck = self.begun().filter(|(_, it)| pace::is_stuck(it, self.now));
        let stuck = Vec::from_iter(stuck.map(|(_, it)| it));
        let cause = &stuck.first()?.condition(PROTECTED)?.message;
        Some(format!(
            " VM {} cannot be restarted yet. {}",
            words::list_by(&stuck, |it| it.vm().to_string()),
            crate::message::without_command(cause).trim_end()
        ))
    }

    /// The requests that wait for a permit. A VM that no longer matches gets none.
    fn prepared(&self) -> impl Iterator<Item = &ProtectionRequest> {
        let matching = self
            .begun()
            .filter(|(entry, _)| entry.matches)
            .map(|(_, it)| it);
        matching.filter(|it| Stage::of(it) == Stage::Waiting && !pace::is_down(it, self.now))
    }

    /// Whether this request may restart its VM until then.
    fn allows(&self, request: &ProtectionRequest, end: Timestamp) -> bool {
        let until = self.settings.restarts_until(self.now);
        until.is_some_and(|until| end <= until)
            && self
                .begun()
                .any(|(entry, it)| entry.matches && it.metadata.name == request.metadata.name)
    }

    fn permits(&self, window_end: Timestamp) -> impl Iterator<Item = Step> {
        let until = meta::time(window_end.min(self.now + PERMIT)).0;
        self.prepared().map(move |it| Step::Permit {
            request: meta::name(&it.metadata).into(),
            until,
        })
    }

    /// Adds the VMs that are ready to join, and gives each member its place in the rule's start order.
    fn set_members(&self) -> Option<Step> {
        let stored = &self.seen.group.spec.members;
        let mut members = [stored.clone(), self.joining()].concat();
        if !self.rule.start_order.is_empty() {
            let machines = self.seen.machines.get(self.source).and_then(Seen::present);
            let machines = machines.into_iter().flatten();
            let labels =
                BTreeMap::from_iter(machines.map(|machine| (&machine.vm, &machine.labels)));
            let requests = ByMember::new(&self.seen.requests);
            let orders = Vec::from_iter(members.iter().map(|member| {
                let vm = requests.get(member)?.vm();
                self.settings.start_order(labels.get(&vm)?)
            }));
            for (member, order) in members.iter_mut().zip(orders) {
                member.start_order = order.unwrap_or(member.start_order);
            }
        }
        (members != *stored).then_some(Step::SetMembers(members))
    }

    /// Only a VM that is in order joins, since any other would keep the group from failing over.
    fn joining(&self) -> Vec<GroupMember> {
        let is_protected = |request: &ProtectionRequest| {
            Stage::of(request) == Stage::Protected
                && request
                    .condition(PROTECTED)
                    .is_some_and(|it| it.status == "True")
                // Until then, the standby has not been checked.
                && request
                    .condition(RECOVERABLE)
                    .is_some_and(|it| it.reason != NOT_PROTECTED)
        };
        let ready = self
            .begun()
            .filter(|(entry, it)| !entry.is_member && is_protected(it));
        Vec::from_iter(ready.map(|(_, it)| GroupMember {
            protection_request_ref: it.metadata.name.clone(),
            ..GroupMember::default()
        }))
    }

    fn requests(&self, room: usize, may_restart: bool) -> Vec<Step> {
        let seen = self.seen;
        let is_due = |entry: &&Entry| {
            let rejection = seen.rejected.get(&entry.vm);
            matches!(entry.standing, Standing::New(machine) if may_restart || machine.is_stopped)
                && rejection.is_none_or(|it| self.now.duration_since(it.at) >= AFTER_REJECTION)
        };
        let mut names: Vec<Value> = Vec::new();
        let mut steps = Vec::new();
        for Entry { vm, .. } in self.entries.iter().filter(is_due).take(room) {
            // A member whose request is missing would get this VM, in whatever group it is.
            let is_taken = |name: &str| {
                let groups = seen.others.iter().map(|it| &**it).chain([&seen.group]);
                let mut members = groups.flat_map(|it| &it.spec.members);
                names.iter().any(|it| *it == name)
                    || seen
                        .requests
                        .iter()
                        .any(|it| meta::name(&it.metadata) == name)
                    || members.any(|it| it.protection_request_ref.as_deref() == Some(name))
            };
            let mut metadata = request::naming(vm, is_taken);
            names.extend(metadata.get("name").cloned());
            metadata["namespace"] = meta::namespace(&seen.group.metadata).into();
            let group = meta::name(&seen.group.metadata);
            let request = request::manifest(metadata, vm, self.source, group, self.rule);
            steps.push(Step::Create {
                vm: vm.clone(),
                request,
            });
        }
        steps
    }
}
