//! Whether a node's agent is alive. Its Lease must change; the time in it is never compared with this process's clock.

use farshore_common::text::shell;
use farshore_common::{Cause, Problem};
use farshore_site_recovery_api::conditions::resource::AGENT_READY;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, components};
use jiff::{SignedDuration, Timestamp};

use super::{AgentState, NewCondition, Observed, previous, reasons};
use crate::drbd::node_report::EXPIRY;
use crate::refs;

/// After a longer gap between two reads, the agent may have been unable to reach the API server too.
const LONGEST_GAP: SignedDuration = SignedDuration::from_secs(15);

/// The reads of one agent's Lease so far.
#[derive(Clone, Debug, Default)]
pub struct Liveness {
    state: AgentState,
    renewed: Option<Timestamp>,
    read_at: Option<Timestamp>,
    unchanged_for: SignedDuration,
}

impl Liveness {
    /// The conclusion.
    pub fn state(&self) -> AgentState {
        self.state
    }

    /// Takes the `renewTime` of a successful read; none if there is no Lease.
    pub fn read(&mut self, renewed: Option<Timestamp>, now: Timestamp) {
        let gap = self.read_at.replace(now).map(|at| now.duration_since(at));
        if renewed.is_some() && renewed != self.renewed {
            (self.renewed, self.unchanged_for) = (renewed, SignedDuration::ZERO);
            // The first read shows a Lease, not a renewal.
            if gap.is_some() {
                self.state = AgentState::Alive;
            }
        } else if self.renewed.is_none() {
            self.state = AgentState::NoLease;
        } else {
            self.unchanged_for = match gap.filter(|gap| *gap <= LONGEST_GAP) {
                Some(gap) => self.unchanged_for + gap.max(SignedDuration::ZERO),
                None => SignedDuration::ZERO,
            };
            if self.unchanged_for.unsigned_abs() >= EXPIRY {
                self.state = AgentState::Down;
            }
        }
    }

    /// The node is NotReady or gone: earlier renewals no longer prove that its agent is alive.
    pub fn node_down(&mut self) {
        if self.state == AgentState::Alive {
            self.state = AgentState::Undecided;
        }
    }
}

/// The condition `AgentReady`, if it is False.
pub(super) fn verdict(seen: &Observed, bound: &str) -> Option<NewCondition> {
    let before = previous(seen, AGENT_READY).map(|c| c.reason.as_str());
    let node = refs::node(&seen.cluster, bound);
    let stale = |reason, cause: Cause, command: String| {
        let problem = Problem::new("The state of the disks is unknown", cause);
        let command = format!("kubectl --context {} {command}", shell(&seen.cluster));
        Some(NewCondition::unmet(reason, problem.run(command)))
    };
    let pods = format!("-n {WORKLOAD_NAMESPACE} get pods --field-selector spec.nodeName={bound}");
    let agent = components::DRBD_NODE_AGENT;
    match (seen.nodes.iter().find(|n| n.name == bound), seen.agent) {
        (None, _) => stale(
            reasons::NODE_NOT_FOUND,
            Cause::of(node, "no longer exists"),
            "get nodes".into(),
        ),
        (Some(found), _) if !found.ready => stale(
            reasons::NODE_NOT_READY,
            Cause::of(node, "is NotReady"),
            format!("describe node {bound}"),
        ),
        (_, AgentState::Alive) => None,
        (_, AgentState::Undecided | AgentState::NoLease) if before.is_none() => None,
        (_, AgentState::NoLease) if before != Some(reasons::AGENT_DOWN) => None,
        (_, AgentState::Undecided) if before != Some(reasons::AGENT_DOWN) => {
            let cause =
                format!("{node} is Ready again, but its {agent} has not renewed its Lease yet");
            stale(reasons::NODE_NOT_READY, cause.into(), pods)
        }
        _ => {
            let cause = format!("the {agent} of {node} has stopped renewing its Lease");
            stale(reasons::AGENT_DOWN, cause.into(), pods)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::AgentState::*;
    use super::*;

    /// The state after reads at these seconds, each of a Lease that was renewed at that second of another clock.
    fn after(reads: impl IntoIterator<Item = (i64, Option<i64>)>) -> AgentState {
        let mut liveness = Liveness::default();
        let at = |second| Timestamp::from_second(second).unwrap();
        for (now, renewed) in reads {
            liveness.read(renewed.map(at), at(1_000_000 + now));
        }
        liveness.state()
    }

    fn unchanged(from: i64, to: i64) -> impl Iterator<Item = (i64, Option<i64>)> {
        (from..=to).step_by(4).map(|now| (now, Some(7)))
    }

    #[test]
    fn only_a_renewal_that_was_seen_proves_life() {
        assert_eq!(after(unchanged(0, 32)), Undecided);
        assert_eq!(after(unchanged(0, 36)), Down);
        assert_eq!(after(unchanged(0, 36).chain([(40, Some(3))])), Alive);
        assert_eq!(after([(0, None), (4, Some(7))]), Alive);
    }

    #[test]
    fn time_without_a_read_does_not_count_and_revives_no_agent() {
        let alive = || [(-4, Some(1))].into_iter().chain(unchanged(0, 8));
        assert_eq!(after(alive().chain(unchanged(300, 332))), Alive);
        assert_eq!(after(alive().chain(unchanged(300, 336))), Down);
        assert_eq!(after(unchanged(0, 36).chain(unchanged(300, 304))), Down);
    }

    #[test]
    fn an_agent_that_never_had_a_lease_is_not_down_but_one_that_lost_it_is() {
        let absent = || (4..=60).step_by(4).map(|now| (now, None));
        assert_eq!(after(absent()), NoLease);
        assert_eq!(after(unchanged(0, 0).chain(absent())), Down);
    }
}
