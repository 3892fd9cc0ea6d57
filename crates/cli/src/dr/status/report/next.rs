//! The one command with which `status` ends.

use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::Mode;
use farshore_workloads::action::Action;
use farshore_workloads::board::runs::waiting_steps;
use farshore_workloads::board::{Health, is_left_out};
use farshore_workloads::lost_site::needs_abort;

use super::Report;
use crate::dr::inventory::Inventory;
use crate::dr::object::Object;
use crate::dr::status::detail::{Advice, join, lacks_standby};

/// None if nothing is needed, or a lost site has its own commands.
pub fn of(inventory: &Inventory, report: &Report) -> Option<Advice> {
    let plans = || report.plans.iter();
    let has_commands = report.lost_sites.iter().any(|it| !it.commands.is_empty());
    if let Some(advice) = (report.operations.iter()).find_map(|it| roll_back(inventory, it)) {
        return Some(advice);
    }
    if let Some(advice) = plans().find_map(|plan| steer(inventory, plan, has_commands)) {
        return Some(advice);
    }
    if has_commands {
        return None;
    }
    fix(inventory, report)
        .or_else(|| rejoin(inventory, report))
        .or_else(|| plans().find_map(|plan| fail_back(inventory, plan)))
}

fn roll_back(inventory: &Inventory, operation: &Object) -> Option<Advice> {
    let id = operation.id.clone();
    needs_abort(&inventory.resources, &inventory.board, &id).then_some((
        "roll back the failover to the lost site",
        Action::Abort { id },
    ))
}

/// The plan's failover or failback that has not ended.
pub fn run_of<'a>(
    inventory: &'a Inventory,
    plan: &'a Object,
) -> Option<(&'a Object, &'a RecoveryRun)> {
    let open = inventory.operations(plan).filter(|run| !run.ended);
    let mut open = open.filter_map(|run| Some((run, inventory.resource::<RecoveryRun>(run).ok()?)));
    open.find(|(_, run)| run.spec.mode != Mode::Test)
}

/// With `has_commands`, a lost site's own commands come before a consent: a restore starts a VM that force would start on
/// corrupt disks.
fn steer(inventory: &Inventory, plan: &Object, has_commands: bool) -> Option<Advice> {
    let (object, run) = run_of(inventory, plan)?;
    let id = object.id.clone();
    let waiting = waiting_steps(run);
    let target = run
        .status
        .as_ref()
        .and_then(|it| it.target_cluster.as_deref());
    let is_target_lost = target.is_some_and(|it| inventory.lost_sites().contains_key(it));
    // Its next steps would send workloads or clients to the lost site, and it holds those that it has stopped.
    if is_target_lost && (run.spec.paused || !waiting.is_empty()) {
        let abort = ("end the run to the lost site", Action::Abort { id });
        return (run.spec.mode.stops_first() && !run.spec.abort).then_some(abort);
    }
    Some(match waiting.first() {
        // It needs the lost source. The unplanned run ends it.
        _ if run.spec.paused && has_commands && run.spec.mode.stops_first() => return None,
        _ if run.spec.paused => ("continue the run", Action::Resume { id }),
        Some(step) if has_commands && step.starts_with("force.") => return None,
        Some(step) => (
            "approve",
            Action::Approve {
                id,
                step: (*step).into(),
            },
        ),
        None => ("follow the run", Action::Follow { id }),
    })
}

/// For the worst problem that has an object.
fn fix(inventory: &Inventory, report: &Report) -> Option<Advice> {
    let mut names = report.problems.iter().flat_map(|it| &it.objects);
    let worst = names.find_map(|name| inventory.all().iter().find(|it| it.reference == *name))?;
    let id = worst.id.clone();
    if worst.is_healthy() {
        return None;
    }
    if let Some(advice) = join(inventory, worst) {
        return Some(advice);
    }
    if !lacks_standby(inventory, worst) {
        return Some(("find the cause", Action::Explain { id }));
    }
    // A plan's failback resyncs it too. But one that runs on both sites cannot wait for that.
    let has_it = |plan: &&Object| inventory.family(plan).iter().any(|it| it.id == worst.id);
    let mut plans = report
        .plans
        .iter()
        .filter(has_it)
        .filter(|_| worst.verdict.health != Health::Critical);
    let alone = (
        "make the former primary a standby",
        Action::Reprotect { id },
    );
    Some(
        plans
            .find_map(|plan| fail_back(inventory, plan))
            .unwrap_or(alone),
    )
}

fn rejoin(inventory: &Inventory, report: &Report) -> Option<Advice> {
    let mut lost = report.lost_sites.iter().map(|site| &site.cluster);
    let lost = lost.find(|name| is_left_out(&inventory.resources, name))?;
    let mut pairs = inventory.board.pairs.iter();
    let pair = pairs.find(|pair| pair.sites.iter().any(|site| site.name == *lost))?;
    let clusters = Vec::from_iter(pair.sites.iter().map(|site| site.name.clone()));
    Some((
        "take the lost site over when it is back",
        Action::Recover { clusters },
    ))
}

/// For a plan whose workloads run on its recovery site, and are replicated again or will be by the failback.
fn fail_back(inventory: &Inventory, plan: &Object) -> Option<Advice> {
    let row = inventory.board.plans.iter().find(|row| row.id == plan.id)?;
    let mut workloads = inventory
        .family(plan)
        .into_iter()
        .filter(|it| it.is_workload());
    let is_ready = plan.standby_cluster.as_ref() == Some(&row.primary_cluster)
        && row.verdict.health != Health::Unknown
        && inventory.lost_sites().is_empty()
        && workloads.all(|it| it.is_healthy() || lacks_standby(inventory, it));
    let action = Action::Failback {
        id: plan.id.clone(),
    };
    is_ready.then_some(("fail back when you can afford the downtime", action))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::{failing, report};
    use crate::dr::fixtures::*;

    fn next(manifests: &[Value]) -> Option<String> {
        report(manifests).next.map(|next| next.command)
    }

    fn failed_over() -> Value {
        let mut shop = instance("shop");
        shop["status"] = json!({ "fsmState": "Active", "primaryCluster": "west", "secondaryCluster": "east", "standbyLock": "FormerPrimary" });
        shop
    }

    #[test]
    fn a_run_to_a_lost_site_is_aborted_and_neither_approved_nor_resumed() {
        let approval = json!({ "name": "approval/go", "step": "go", "action": "Approval", "stage": "Recover", "state": "Running" });
        let run = |mode: &str, paused: bool| {
            json!({
                "apiVersion": "farshore.io/v1alpha1", "kind": "RecoveryRun", "metadata": { "name": "one", "namespace": "dr-plans" },
                "spec": { "planRef": { "name": "night" }, "mode": mode, "paused": paused },
                "status": { "phase": "WaitingForApproval", "targetCluster": "west", "steps": [approval] },
            })
        };
        let advice = |config: Value, run: Value| {
            let command = next(&[config, instance("shop"), plan("night", "shop"), run]);
            command.filter(|it| it.starts_with("run "))
        };
        let abort = "run abort -n dr-plans one";
        for (paused, go_on) in [
            (false, "run approve -n dr-plans one go"),
            (true, "run resume -n dr-plans one"),
        ] {
            let planned = || run("Planned", paused);
            assert_eq!(advice(config(), planned()).unwrap(), go_on);
            assert_eq!(advice(config_without("west"), planned()).unwrap(), abort);
            let unplanned = run("Unplanned", paused);
            assert_eq!(advice(config_without("west"), unplanned), None);
        }
        assert_eq!(advice(config_without("east"), run("Planned", true)), None);
    }

    #[test]
    fn a_request_that_has_stopped_vms_for_a_lost_site_is_aborted() {
        let abort = "abort -n dr-metro one";
        for (lost, type_, is_aborted) in [
            (0..1, "planned", false),
            (1..2, "planned", true),
            (1..2, "unplanned", true),
            (0..2, "unplanned", false),
        ] {
            let mut all = group("shop", 1);
            for cluster in lost {
                all[0]["status"]["clusters"][cluster]["reachable"] = json!(false);
            }
            let request = json!({
                "apiVersion": all[0]["apiVersion"], "kind": "FailoverRequest", "metadata": { "name": "one", "namespace": "dr-metro" },
                "spec": { "protectionGroupRef": { "name": "shop" }, "targetCluster": "west", "failoverType": type_ },
                "status": { "state": "RemovingTaints", "sourceCluster": "east" },
            });
            all.push(request);
            assert_eq!(next(&all).as_deref() == Some(abort), is_aborted);
        }
    }

    #[test]
    fn each_state_of_a_workload_has_its_command() {
        for (config, shop, command) in [
            (config(), instance("shop"), None),
            (config_without("east"), instance("shop"), None),
            (config_without("east"), failed_over(), None),
            (config(), failed_over(), Some("protect di/shop --wait")),
            (config(), failing("shop", "Full."), Some("explain di/shop")),
        ] {
            assert_eq!(next(&[config, shop]).as_deref(), command);
        }
    }
}
