//! The conditions `WitnessArmed` and `FailoverDue`, and the witness's events.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Note, meta, words};
use farshore_site_recovery_api::meta::annotations::ALLOW_SINGLE_SITE;
use farshore_site_recovery_api::witness::{
    ARMED, FAILOVER_DUE, WitnessFailover, WitnessStatus, reasons,
};
use farshore_site_recovery_witness::hub::{self, Facts, Need, Side};
use farshore_site_recovery_witness::{Record, State};
use jiff::Timestamp;

use super::lost_node::LostNodes;
use super::observed::{Observed, Pair};
use super::obstacles::{Obstacle, out_of_sync};
use super::{CALM, Decision, Step, allows_single_site, is_strict, would_not_start};
use crate::drbd::term;
use crate::new_condition::NewCondition;
use crate::replication::is_stale;

/// What a decision has rested on.
pub(super) struct View<'a> {
    pub seen: &'a Observed,
    pub pairs: &'a [Pair<'a>],
    pub facts: &'a Facts<'a>,
    pub obstacle: Option<&'a Obstacle>,
    pub lost_nodes: &'a LostNodes,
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
            let (armed, due) = (self.armed(record), self.due(record));
            let before = conditions::get(&all, ARMED).filter(|it| it.status != "True");
            if let Some(status) = &mut status {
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

    /// A site that could not be read, as a sentence.
    fn unread(&self, cluster: &str) -> Option<String> {
        let cause = self.seen.sites.get(cluster)?.resources.unknown()?;
        Some(format!("Cannot read {cluster}: {cause}."))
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

    fn armed(&self, record: Option<Record>) -> NewCondition {
        if let Some(stuck) = self.stuck(record) {
            return stuck;
        }
        let state = record.map(|it| it.state);
        let is_ours = record.is_some_and(|it| it.holder == Some(self.facts.me));
        if state == Some(State::Armed) && is_ours {
            return self.armed_term();
        }
        let unread = self.seen.sites.keys().find_map(|it| self.unread(it));
        if state == Some(State::TakenOver) {
            let message = "An unplanned failover has ended the term. The witness is armed again when both sites are reachable and in sync.";
            NewCondition::unmet(reasons::TAKEN_OVER, message)
        } else if let Some(found) = self
            .obstacle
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

    /// A term that is armed is of no use without the standby's site and agents.
    fn armed_term(&self) -> NewCondition {
        for pair in self.pairs {
            if let Some(unread) = self.unread(pair.standby.cluster) {
                return NewCondition::unmet(reasons::CLUSTER_UNREACHABLE, unread);
            }
            if let Some(down) = pair.standby.resource.filter(|it| is_stale(it)) {
                let message = format!(
                    "The agent of node {} on {} is down, so the standby of VM {} cannot take over.",
                    down.spec.node_name.as_deref().unwrap_or_default(),
                    pair.standby.cluster,
                    pair.vm
                );
                return NewCondition::unmet(reasons::AGENT_DOWN, message);
            }
        }
        match would_not_start(self.seen) {
            Some(why) => {
                let message = format!("No failover would be due: {why}.");
                NewCondition::unmet(reasons::WOULD_NOT_START, message)
            }
            None => NewCondition::met(reasons::ARMED, "The standby has every acknowledged write."),
        }
    }

    fn due(&self, record: Option<Record>) -> NewCondition {
        let not_due = || NewCondition::unmet(reasons::NOT_DUE, "No failover is due.");
        let is_armed =
            record == self.facts.record && record.is_some_and(|it| it.state == State::Armed);
        let is_cut = |it: &&Pair| it.standby.side().replica().is_some_and(|it| !it.has_peer);
        let Some(first) = self.pairs.iter().find(is_cut).filter(|_| is_armed) else {
            return not_due();
        };
        let (source, target) = (first.primary.cluster, first.standby.cluster);
        let mut cut = self.pairs.iter().filter(is_cut);
        let lost_node = cut.find_map(|it| self.lost_nodes.of(self.seen, &it.vm));
        if !hub::is_failover_due(self.facts) {
            let is_ours = record.is_some_and(|it| it.holder == Some(self.facts.me));
            let message = match lost_node.filter(|(_, until)| *until > self.now) {
                _ if !is_ours => format!(
                    "The standby of VM {} has lost its peer. This manager has not seen both sites since its start, so it starts no failover. If {source} is lost, fail over yourself.",
                    first.vm
                ),
                Some((node, until)) => format!(
                    "Node {node} on {source} is lost. A failover is due at {}, unless its VMs have begun to move to another node.",
                    words::moment(until)
                ),
                None => format!(
                    "The standby of VM {} has lost its peer. A failover is due after the hold-down, if {source} is unreachable or the VM's node is not Ready.",
                    first.vm
                ),
            };
            return NewCondition::unmet(reasons::WAITING, message);
        }
        let (reason, what) = match lost_node {
            Some((node, _)) => (reasons::NODE_LOST, format!("Node {node} on {source}")),
            None => (reasons::SITE_LOST, format!("Cluster {source}")),
        };
        let term = record.map(|it| it.term);
        let mut failovers = self.seen.failovers.iter();
        let request = failovers.find(|it| term::term_of(&it.metadata) == term);
        let next = match (request, self.seen.settings().map(|it| it.failover)) {
            (Some(request), _) => format!("See FailoverRequest {}.", meta::name(&request.metadata)),
            (None, Some(WitnessFailover::Automatic)) => "Failing over.".into(),
            (None, _) => format!(
                "With failover: Automatic, the group would fail over now. Run: kubectl dr failover pg/{} -n {} --to {target} --type unplanned",
                self.seen.name, self.seen.namespace
            ),
        };
        let message = format!("{what} is lost, and {target} has every acknowledged write. {next}");
        NewCondition::met(reason, message)
    }
}
