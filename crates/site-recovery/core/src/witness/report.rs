//! The condition `WitnessArmed`, and the witness's status and events.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Note, Problem, meta, words};
use farshore_site_recovery_api::forecast::ForecastOutcome;
use farshore_site_recovery_api::meta::annotations::ALLOW_SINGLE_SITE;
use farshore_site_recovery_api::witness::{ARMED, FAILOVER_DUE, WitnessStatus, reasons};
use farshore_site_recovery_witness::hub::{self, Facts, Need, Side};
use farshore_site_recovery_witness::{Record, State};
use jiff::Timestamp;

use super::needs::{Demand, out_of_sync};
use super::observed::{Observed, Pair};
use super::requests::{Standing, left_and_due, standing};
use super::{
    CALM, Decision, Memory, Step, allows_single_site, due, forecast, is_strict, not_worth_it,
};
use crate::drbd::term;
use crate::new_condition::NewCondition;
use crate::replication::is_stale;

/// What a decision has rested on.
pub(super) struct View<'a> {
    pub seen: &'a Observed,
    pub pairs: &'a [Pair<'a>],
    pub facts: &'a Facts<'a>,
    pub demand: Option<&'a Demand>,
    pub memory: &'a Memory,
    pub now: Timestamp,
}

/// Whether the last term is known to have ended everywhere.
pub(super) fn is_over(seen: &Observed, facts: &Facts) -> bool {
    let mut sides = facts.vms.iter().flat_map(hub::Vm::sides);
    facts.record.is_none_or(|it| it.state == State::Released)
        && seen
            .sites
            .values()
            .all(|it| it.resources.unknown().is_none())
        && sides.all(|it| it.replica().is_none_or(|it| it.open_term().is_none()))
}

impl View<'_> {
    /// The decision with this status and these steps.
    pub fn report(&self, mut status: Option<WitnessStatus>, steps: Vec<Step>) -> Decision {
        let group = self.seen.group.as_ref();
        let stored_status = group.and_then(|it| it.status.as_ref());
        let mut all = stored_status
            .map(|it| it.conditions.clone())
            .unwrap_or_default();
        let mut notes = Vec::new();
        let is_ending = self.seen.settings().is_none();
        if is_ending && (status.is_none() || is_over(self.seen, self.facts)) {
            conditions::remove(&mut all, ARMED);
            conditions::remove(&mut all, FAILOVER_DUE);
            status = None;
        } else {
            let record = status.as_ref().map(term::record);
            // As the next round will find them.
            let facts = Facts {
                record,
                ..*self.facts
            };
            let armed = self.armed(&facts);
            let due = due::condition(
                self.seen,
                self.pairs,
                self.facts,
                record,
                self.memory,
                self.now,
            );
            let before = conditions::get(&all, ARMED).filter(|it| it.status != "True");
            if let Some(status) = &mut status {
                status.lossless = forecast::is_lossless(&facts);
                if let Some(before) = before.filter(|_| armed.truth == Truth::True) {
                    let lasted = self.now.duration_since(before.last_transition_time.0);
                    match status.first_armed_time {
                        Some(_) => status.disarmed_seconds += lasted.as_secs(),
                        None => status.first_armed_time = Some(meta::time(self.now)),
                    }
                }
                if due.truth == Truth::True && !conditions::is_true(&all, FAILOVER_DUE) {
                    status.last_due_time = Some(meta::time(self.now));
                    notes.push(Note::warning(FAILOVER_DUE, &due.message));
                }
            }
            notes.extend(self.release_note(record));
            let generation = group.and_then(|it| it.metadata.generation);
            armed.set(&mut all, ARMED, generation, self.now);
            due.set(&mut all, FAILOVER_DUE, generation, self.now);
        }
        Decision {
            status,
            conditions: all,
            steps,
            notes,
            requeue: None,
        }
    }

    fn suspended(&self) -> Vec<&Pair<'_>> {
        let waits = |it: &&Pair| {
            it.primary
                .side()
                .replica()
                .is_some_and(|it| it.is_suspended)
        };
        self.pairs.iter().filter(waits).collect()
    }

    fn release_note(&self, record: Option<Record>) -> Option<Note> {
        let was_open = self.facts.record.is_some_and(|it| it.state <= State::Armed);
        let suspended = self.suspended();
        let first = suspended.first()?;
        (was_open && record?.state == State::Released).then(|| {
            let message = format!(
                "VM {} lost its standby. Its writes continue on {} alone, and nothing fails over automatically until the replicas are in sync.",
                words::list_by(&suspended, |it| it.vm.to_string()),
                first.primary.cluster
            );
            Note::warning("WitnessReleased", message)
        })
    }

    /// Writes that no decision of this process will release.
    fn stuck(&self, record: Option<Record>) -> Option<NewCondition> {
        let is_decided =
            record.is_some_and(|it| it.state == State::Released && it.holder.is_some());
        let waits = |pair: &&Pair| {
            let is_unread = matches!(pair.standby.side(), Side::Unreachable | Side::Unknown);
            is_strict(pair) || is_unread && !is_decided
        };
        let is_exempt = self.facts.is_single_site_allowed || self.facts.failover.is_some();
        let pair = self
            .suspended()
            .into_iter()
            .find(waits)
            .filter(|_| !is_exempt)?;
        let standby = pair.standby.cluster;
        let cause = match is_strict(pair) {
            true => "its policy is strict".into(),
            false => format!("this manager cannot see whether {standby} has taken over"),
        };
        let message = format!(
            "The writes of VM {} are suspended and its guest is paused, because {cause}. If you know that no VM of the group runs on {standby}, allow writes on one site. Run: kubectl -n {} annotate protectionrequest {} {ALLOW_SINGLE_SITE}=true",
            pair.vm,
            self.seen.namespace,
            meta::name(&pair.request?.metadata)
        );
        Some(NewCondition::unmet(reasons::SUSPENDED, message))
    }

    fn armed(&self, facts: &Facts) -> NewCondition {
        let record = facts.record;
        if let Some(stuck) = self.stuck(record) {
            return stuck;
        }
        let state = record.map(|it| it.state);
        let is_ours = record.is_some_and(|it| it.holder == Some(self.facts.me));
        if state == Some(State::Armed) && is_ours {
            return self.armed_term(facts);
        }
        let mut sites = self.seen.sites.keys();
        let unread = sites.find_map(|it| self.seen.unread(it, format!("Cannot read {it}")));
        if state == Some(State::TakenOver) {
            let message = self.left_behind(facts).unwrap_or_else(|| {
                "An unplanned failover has ended the term. The witness is armed again when both sites are reachable and in sync.".into()
            });
            NewCondition::unmet(reasons::TAKEN_OVER, message)
        } else if let Some(found) = self
            .demand
            .filter(|it| it.need == Need::End || unread.is_none())
        {
            NewCondition::unmet(found.reason, &found.message)
        } else if let Some(unread) = unread {
            NewCondition::unmet(reasons::CLUSTER_UNREACHABLE, unread)
        } else if let Some(pair) = self.pairs.iter().find(|it| allows_single_site(it)) {
            let message = format!(
                "VM {} has the annotation allow-single-site. It is removed after the next resync.",
                pair.vm
            );
            NewCondition::unmet(reasons::SINGLE_SITE_ALLOWED, message)
        } else if let Some(behind) = out_of_sync(self.pairs) {
            NewCondition::unmet(reasons::NOT_IN_SYNC, behind)
        } else if state == Some(State::Arming) {
            let message = "Waiting for the node agents to enforce quorum.";
            NewCondition::unmet(reasons::ARMING, message)
        } else {
            let seconds = CALM.as_secs();
            let message = format!(
                "The witness is armed when the replicas have been in sync for {seconds} s."
            );
            NewCondition::unmet(reasons::ARMING, message)
        }
    }

    /// The message about the members that a takeover has left, if the witness is going to fail them over.
    fn left_behind(&self, facts: &Facts) -> Option<String> {
        let Standing::HeldBack(_) = standing(self.seen, self.memory, facts.record?.term) else {
            return None;
        };
        let left = left_and_due(self.seen, self.pairs, facts, self.now)?;
        let first = left.first()?;
        let forecast = self.seen.forecast_to(first.standby.cluster);
        let message = format!(
            "The failover has left VM {} on {}. The witness creates another FailoverRequest when its checks would pass. {}",
            words::list_by(&left, |it| it.vm.to_string()),
            first.primary.cluster,
            forecast
                .and_then(|it| it.message.as_deref())
                .unwrap_or_default()
        );
        Some(message.trim_end().into())
    }

    /// What an armed term is worth: what the witness would decide after each loss, and what the failover would do then.
    fn armed_term(&self, facts: &Facts) -> NewCondition {
        let may_fail_over = not_worth_it(self.seen, true).is_none();
        let fact = match (
            forecast::survives_site_loss(facts, self.pairs, may_fail_over),
            forecast::survives_link_loss(facts, self.pairs),
        ) {
            (true, true) => return self.takeover(),
            (true, false) => "The guests would stay paused after a loss of the link",
            (false, true) => "The loss of the VMs' site would start no failover",
            (false, false) => {
                "The VMs would not run again after a loss of their site or of the link"
            }
        };
        self.explain(fact)
    }

    /// Whether the failover that follows a takeover would start every VM.
    fn takeover(&self) -> NewCondition {
        let first = self.pairs.first();
        let forecast = first.and_then(|it| self.seen.forecast_to(it.standby.cluster));
        let obstacle = forecast.filter(|it| it.outcome != ForecastOutcome::Complete);
        let message = match (obstacle, not_worth_it(self.seen, false)) {
            (Some(obstacle), _) => obstacle.message.clone().unwrap_or_default(),
            (None, Some(why)) => format!(
                "A failover would be due only after the loss of the whole site, and {why}. Run: kubectl -n {} describe protectionrequests",
                self.seen.namespace
            ),
            (None, None) => {
                let message = "The standby has every acknowledged write.";
                return NewCondition::met(reasons::ARMED, message);
            }
        };
        NewCondition::unmet(reasons::WOULD_NOT_START, message)
    }

    /// Finds the words for a loss that the VMs would not survive. It decides nothing: without words, the fact stands alone.
    fn explain(&self, fact: &str) -> NewCondition {
        let unread = |cluster: &str, fact: &str| {
            let fact = format!("{fact}, because the hub cannot read {cluster}");
            self.seen.unread(cluster, fact)
        };
        for pair in self.pairs {
            let primary = Some(pair.primary).filter(|it| it.side() == Side::Unknown);
            let paused = "The standby has lost its peer, and the guests stay paused";
            let paused = primary
                .filter(|_| pair.is_cut())
                .and_then(|it| unread(it.cluster, paused));
            if let Some(problem) = paused {
                return NewCondition::unmet(reasons::SUSPENDED, problem);
            }
            let mut places = primary.into_iter().chain([pair.standby]);
            if let Some(problem) = places.find_map(|it| unread(it.cluster, fact)) {
                return NewCondition::unmet(reasons::CLUSTER_UNREACHABLE, problem);
            }
            if let Some(down) = pair.resources().find(|it| is_stale(it)) {
                let cause = format!(
                    "the agent of node {} on {}, which has the disks of VM {}, is down",
                    down.spec.node_name.as_deref().unwrap_or_default(),
                    down.spec.cluster,
                    pair.vm
                );
                return NewCondition::unmet(reasons::AGENT_DOWN, Problem::new(fact, cause));
            }
        }
        let message = match not_worth_it(self.seen, true) {
            Some(why) => format!("{fact}: {why}."),
            None => format!("{fact}."),
        };
        NewCondition::unmet(reasons::WOULD_NOT_START, message)
    }
}
