//! The commands for after the loss.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::hub::rebuild::Command;
use farshore_common::text::shell;
use farshore_workloads::whatif::outcome::Outcome;

use super::plans::Run;
use crate::pgctl::session::Hub;

/// For scripts: those of one workload, with its engine's own request.
pub fn of(hub: &Hub, one: &Outcome) -> Vec<String> {
    let all = one
        .preparations
        .iter()
        .chain(one.failover.iter().map(|it| &it.1));
    all.map(|it| typed(hub, one.new_hub.as_deref(), it))
        .collect()
}

/// For people: the preparations, the plans, and the failovers of what no plan covers.
pub fn in_order(hub: &Hub, outcomes: &[Outcome], plans: &[Run]) -> Vec<String> {
    let (mut all, mut failovers) = (Vec::new(), Vec::new());
    let mut together = BTreeMap::<_, Vec<&str>>::new();
    for one in outcomes {
        let new_hub = one.new_hub.as_deref();
        all.extend(one.preparations.iter().map(|it| typed(hub, new_hub, it)));
        let is_covered = plans.iter().any(|run| run.covered.contains(&one.id));
        match one.failover.as_ref().filter(|_| !is_covered) {
            // In one command, because the first member of a global group takes the others along.
            Some((to, Command::Kubectl(_))) => together
                .entry((new_hub, to))
                .or_default()
                .push(&one.workload),
            Some((_, own)) => failovers.push(typed(hub, new_hub, own)),
            None => {}
        }
    }
    let runs = plans.iter().filter(|run| !run.covered.is_empty());
    all.extend(runs.map(|run| run.command.clone()).chain(failovers));
    all.extend(together.into_iter().map(|((new_hub, to), names)| {
        let context = new_hub.map(String::from).or(hub.access().context);
        let context = context.map_or(String::new(), |it| format!(" --context {}", shell(&it)));
        let (names, to) = (names.join(" "), shell(to));
        format!("kubectl dr{context} failover {names} --to {to} --type unplanned --wait")
    }));
    let mut seen = BTreeSet::new();
    all.retain(|command| seen.insert(command.clone()));
    all
}

fn typed(hub: &Hub, new_hub: Option<&str>, command: &Command) -> String {
    match (command, new_hub.map(shell)) {
        (Command::Pgctl(words), None) => hub.command(words),
        (Command::Pgctl(words), Some(site)) => format!("pgctl --context {site} {words}"),
        (Command::Kubectl(words), None) => hub.in_context(&format!("kubectl {words}")),
        (Command::Kubectl(words), Some(site)) => format!("kubectl --context {site} {words}"),
    }
}
