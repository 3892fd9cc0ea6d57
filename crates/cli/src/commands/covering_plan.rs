//! The recovery plan that covers a workload which the user has named: whether it runs, and what a script then reads.

use farshore_client::operations::Proposer;
use farshore_common::words;
use farshore_plan_api::RecoveryRun;
use farshore_site_recovery_api::FailoverRequest;
use farshore_workloads::board::operations::Sort;
use farshore_workloads::board::{Board, Health, HubObjects};
use farshore_workloads::propose::failover::{Failover, covering_plan};
use serde_json::{Value, json};

use super::proposals::Reading;
use super::session::{Hub, Session};
use super::spelling::{self, full_reference, short_reference};
use crate::output::{self, Confirmation};
use crate::wait::{Limit, Progress, line};

/// The failover of the plan that runs in place of the workload's. A dry run has no `confirmation`.
///
/// The words of a command have one meaning, with `--dry-run`, `--yes` or neither. So a plan that fails over more runs only if
/// the user chooses it in a question of its own.
pub fn choose(
    hub: &Hub,
    proposer: Proposer<'_>,
    asked: &Failover,
    confirmation: Option<Confirmation>,
) -> anyhow::Result<Option<Failover>> {
    let Some(plan) = proposer.foresee(|cx| covering_plan(cx, asked)) else {
        return Ok(None);
    };
    let reference = |id: &str| proposer.foresee(|cx| cx.reference(id));
    let (name, plan_name) = (reference(&asked.id), reference(&plan.failover.id));
    if plan.replaces_workload() {
        output::note(&format!(
            "{name} is in {plan_name}, so it fails over by that plan. To skip the plan, add --ignore-recovery-plans."
        ));
        return Ok(Some(plan.failover));
    }
    if let Some(confirmation) = confirmation
        && hub.format.is_text()
        && !asked.skip_preview
    {
        let others = words::list_by(&plan.others, |id| reference(id));
        let question = format!(
            "{name} is in {plan_name}, which also fails over {others}. Run that plan instead?"
        );
        if confirmation.offer(&question)? {
            return Ok(Some(plan.failover));
        }
    }
    let run = hub.dr_command(&spelling::words(&plan.failover.action(), &full_reference));
    output::note(&format!(
        "{name} fails over alone. To fail over by its recovery plan instead, run: {run}"
    ));
    Ok(None)
}

/// Prints the request that the plan's run makes for the group, which is what a script gets without a plan. `before` is the board
/// from before the run was requested.
pub async fn print_request(
    session: &Session,
    before: &Board,
    (group, plan): (&str, &str),
    limit: Limit,
) -> anyhow::Result<()> {
    let poll = async || {
        let now = Reading::new(session, &session.namespace).await?;
        Ok(requested(before, &now.resources, &now.board, group, plan))
    };
    if let Some(made) = session.aside().until(limit, "status", poll).await? {
        session.print(&made, "")?;
    }
    Ok(())
}

/// Ends with the request that a plan's run has made for a group; or with the run, if that ends or needs the user first.
pub fn requested(
    before: &Board,
    objects: &HubObjects,
    now: &Board,
    group: &str,
    plan: &str,
) -> Progress<Option<Value>> {
    let earlier_run = |id: &str| before.runs.iter().find(|run| run.id == id);
    let mut runs = now.runs.iter();
    let Some(run) =
        runs.find(|run| run.plan == plan && earlier_run(&run.id).is_none_or(|old| !old.ended))
    else {
        return Progress {
            lines: Vec::new(),
            end: Some(None),
        };
    };
    let is_joined = earlier_run(&run.id).is_some();
    let is_of_run = |id: &str| {
        let earlier = before.operations.iter().find(|old| old.id == id);
        earlier.is_none_or(|old| is_joined && !old.ended)
    };
    let request = (now.operations.iter())
        .filter(|row| row.sort == Sort::Failover && row.subject == group && is_of_run(&row.id))
        .find_map(|row| objects.find::<FailoverRequest>(&row.namespace, &row.name));
    let end = match request {
        Some(request) => Some(Some(json!(request))),
        None if run.verdict.health == Health::Busy => None,
        None => {
            let stored = objects.find::<RecoveryRun>(&run.namespace, &run.name);
            Some(stored.map(|run| json!(run)))
        }
    };
    let state = line(&short_reference(&run.id), &run.verdict.state, None);
    Progress {
        lines: vec![state.awaiting(objects.work(&run.id))],
        end,
    }
}
