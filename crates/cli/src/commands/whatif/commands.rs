//! The commands for after the loss.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::hub::rebuild::Command;
use farshore_common::text::shell;
use farshore_workloads::whatif::outcome::Outcome;

use super::plans::Run;
use crate::commands::session::Hub;

/// For scripts: those of one workload, with its engine's own request.
pub fn of(hub: &Hub, one: &Outcome) -> Vec<String> {
    let hub = hub.rebuilt_on(one.new_hub.as_deref());
    let failover = one.failover.iter().map(|it| &it.1);
    let all = one.preparations.iter().chain(failover);
    all.map(|it| hub.proposed(it)).collect()
}

/// For people: the preparations, the plans, and the failovers of what no plan covers.
pub fn in_order(hub: &Hub, outcomes: &[Outcome], plans: &[Run]) -> Vec<String> {
    let (mut all, mut failovers) = (Vec::new(), Vec::new());
    let mut together = BTreeMap::<_, Vec<&str>>::new();
    for one in outcomes {
        let new_hub = one.new_hub.as_deref();
        let hub = hub.rebuilt_on(new_hub);
        all.extend(one.preparations.iter().map(|it| hub.proposed(it)));
        let is_covered = plans.iter().any(|run| run.covered.contains(&one.id));
        match one.failover.as_ref().filter(|_| !is_covered) {
            // In one command, because the first member of a global group takes the others along.
            Some((to, Command::Kubectl(_))) => together
                .entry((new_hub, to))
                .or_default()
                .push(&one.workload),
            Some((_, own)) => failovers.push(hub.proposed(own)),
            None => {}
        }
    }
    let runs = plans.iter().filter(|run| !run.covered.is_empty());
    all.extend(runs.map(|run| run.command.clone()).chain(failovers));
    all.extend(together.into_iter().map(|((new_hub, to), names)| {
        let (names, to) = (names.join(" "), shell(to));
        let words = format!("failover {names} --to {to} --type unplanned --wait");
        hub.rebuilt_on(new_hub).dr_command(&words)
    }));
    let mut seen = BTreeSet::new();
    all.retain(|command| seen.insert(command.clone()));
    all
}
