//! The condition of the link between the clusters, from the agents' probes.

use farshore_common::{Problem, words};
use farshore_site_recovery_api::conditions::zone as types;

use super::super::settings;
use super::{NewCondition, Writer};
use crate::drbd::node_report::ROUND_TRIP_LIMIT_MILLIS as LIMIT;

/// The warning ends at this round trip, so that a link at the limit does not flap.
const RECOVERED: u64 = 45;
/// Longer than any probe waits.
const LONGEST: u64 = 10_000;

impl Writer<'_> {
    pub(super) fn link(&self) -> NewCondition {
        self.round_trip().map_or_else(|why| why, reachable)
    }

    /// The round trip to show, in milliseconds, or the condition that says why there is none.
    pub(super) fn round_trip(&self) -> Result<u64, NewCondition> {
        let mut round_trips = Vec::new();
        let mut complete = true;
        for cluster in &self.observed.clusters {
            let target = settings::probe_target(self.observed, cluster);
            let agents = cluster.details.nodes.iter();
            let agents: Vec<_> = agents
                .filter_map(|n| Some((&n.name, n.report.as_ref()?)))
                .collect();
            let Some(target) = target.filter(|_| !agents.is_empty()) else {
                let message = "The link is not measured: that takes a node agent with a replication address on each cluster.";
                return Err(NewCondition::unknown(types::NO_AGENT_REPORTS, message));
            };
            let probes = agents.iter().filter_map(|(node, report)| {
                Some((
                    *node,
                    report.link.as_ref().filter(|link| link.target == target)?,
                ))
            });
            let (reached, failed): (Vec<_>, Vec<_>) =
                probes.partition(|(_, link)| link.round_trip_micros.is_some());
            if let Some((_, first)) = failed.first() {
                let cause = format!(
                    "{target} is unreachable from {} of cluster {} ({})",
                    words::list_by(&failed, |(node, _)| format!("node {node}")),
                    cluster.name,
                    first.error.as_deref().unwrap_or("no response")
                );
                let ports = &self.observed.zone.spec.ports;
                let problem =
                    Problem::new("The clusters do not reach each other", cause).advise(format!(
                        "Allow TCP ports {} to {} between their nodes, in both directions",
                        ports.start, ports.end
                    ));
                return Err(NewCondition::unmet(types::LINK_UNREACHABLE, problem));
            }
            complete &= !reached.is_empty();
            round_trips.extend(
                reached
                    .iter()
                    .filter_map(|(_, link)| link.round_trip_micros),
            );
        }
        round_trips.sort_unstable();
        let median = round_trips.get(round_trips.len() / 2).filter(|_| complete);
        match median {
            Some(micros) => Ok(self.steady(micros.div_ceil(1000).clamp(1, LONGEST))),
            None => Err(NewCondition::unknown(
                types::MEASURING,
                "Measuring the link.",
            )),
        }
    }

    /// Keeps the stored figure while it is near the measurement, so that jitter causes no write.
    fn steady(&self, millis: u64) -> u64 {
        let Some(shown) = self.old.link_round_trip_millis.map(i64::unsigned_abs) else {
            return millis;
        };
        let has_same_verdict = if shown > LIMIT {
            millis > RECOVERED
        } else {
            millis <= LIMIT
        };
        if has_same_verdict && shown.abs_diff(millis) <= 2 + millis / 4 {
            shown
        } else {
            millis
        }
    }
}

fn reachable(millis: u64) -> NewCondition {
    let fact = format!(
        "The link is reachable in both directions, with a round trip of about {millis} ms."
    );
    if millis <= LIMIT {
        return NewCondition::met("Reachable", fact);
    }
    let message = format!(
        "{fact} That is above {LIMIT} ms, the limit for synchronous replication: every write of a protected VM waits that long."
    );
    NewCondition::unmet(types::HIGH_LATENCY, message)
}
