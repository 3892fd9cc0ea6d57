//! The recovery plans among the workloads of a failover.

use std::collections::BTreeSet;

use farshore_common::{meta, words};
use farshore_plan_api::plan::{CheckResult, Mode};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_plan_core::preview::{Preview, preview};
use farshore_site_recovery_api::FailoverRequest;
use farshore_workloads::board::Health;
use farshore_workloads::board::objects::id_of;
use farshore_workloads::board::outages::{Recovery, runs_from};
use farshore_workloads::board::plans::{covered, named};
use serde_json::{Value, json};

use super::inventory::Inventory;
use super::object::{Kind, Object};
use super::proposal::{Proposal, Write};
use crate::cluster::host;
use crate::commands::failover::StartOptions;
use crate::commands::session::Hub;
use crate::commands::{self, readiness};
use crate::output;
use crate::wait::{Progress, line};

pub fn mode(start: &StartOptions) -> Mode {
    match start.is_planned() {
        true => Mode::Planned,
        false => Mode::Unplanned,
    }
}

/// Replaces the workloads that leave a cluster by the runs of their plans. A run must not move more than was selected.
pub fn take<'a>(
    inventory: &'a Inventory,
    objects: &mut Vec<&'a Object>,
    from: &str,
    to: Option<&str>,
    mode: Mode,
) -> Vec<Recovery> {
    let mut runs = runs_from(&inventory.resources, &inventory.board, from, mode);
    runs.retain(|run| {
        let is_selected = |id: &String| objects.iter().any(|object| object.id == *id);
        run.workloads.iter().all(is_selected)
            && (to.is_none() || to == run.target_cluster.as_deref())
    });
    let is_taken = |id: &String| runs.iter().any(|run| run.workloads.contains(id));
    let groups = Vec::from_iter(objects.extract_if(.., |it| it.members.iter().any(is_taken)));
    for group in groups {
        let is_left =
            |it: &&Object| !is_taken(&it.id) && it.active_cluster.as_deref() == Some(from);
        for member in inventory.members(group).filter(is_left) {
            output::note(&format!(
                "warning: a plan has only a part of {}, so {} fails over without that group's order.",
                group.reference, member.reference
            ));
            objects.retain(|it| it.id != member.id);
            objects.push(member);
        }
    }
    objects.retain(|object| !is_taken(&object.id));
    runs
}

pub fn warn_of_bypassed(inventory: &Inventory, objects: &[&Object], mode: Mode) {
    let workloads = objects.iter().filter(|it| it.kind != Kind::RecoveryPlan);
    let moved = |it: &Object| match it.kind {
        Kind::Drpc => super::ramen::members(inventory, it),
        _ => vec![it.id.clone()],
    };
    let workloads = BTreeSet::from_iter(
        workloads
            .flat_map(|it| inventory.family(it))
            .flat_map(moved),
    );
    let verb = match mode {
        Mode::Restore => "restores",
        _ => "fails over",
    };
    for plan in inventory.resources.all::<RecoveryPlan>() {
        let mut ids = covered(&inventory.resources, plan, mode);
        ids.retain(|id| workloads.contains(id));
        if !ids.is_empty() {
            output::note(&format!(
                "warning: this {verb} {} without the order, approvals and Jobs of {}.",
                words::list_by(&ids, |id| inventory.reference(id)),
                inventory.reference(&id_of(plan))
            ));
        }
    }
}

/// `workloads` are the engines' own proposals, if they were asked.
pub async fn propose(
    hub: &Hub,
    inventory: &Inventory,
    run: &Recovery,
    workloads: Vec<Proposal>,
    start: &StartOptions,
) -> anyhow::Result<Proposal> {
    let (name, target) = (inventory.reference(&run.id), run.target_cluster.as_deref());
    let mut plans = inventory.resources.all::<RecoveryPlan>();
    let plan = plans.find(|plan| id_of(*plan) == run.id);
    let plan = plan.ok_or_else(|| anyhow::anyhow!("{name} was not found"))?;
    let names = words::list_by(&run.workloads, |id| inventory.reference(id));
    let title = format!(
        "Run {name}, which fails over {names} to {}",
        target.unwrap_or_default()
    );
    let mut proposal = Proposal::new(&name, title);
    // A run with force overtakes one without; its preview decides.
    let force = start.options.force;
    let is_run = |id: &str| {
        inventory
            .by_id(id)
            .is_some_and(|it| it.kind == Kind::RecoveryRun)
    };
    if let Some(id) = run.running.as_ref().filter(|id| !(force && is_run(id))) {
        return Ok(proposal.blocked(format!(
            "It is already failing over: {}.",
            inventory.reference(id)
        )));
    }
    proposal.blockers.extend(run.blocker.clone());
    let (namespace, own) = meta::namespace_and_name(&plan.metadata);
    let record = (
        format!("run status -n {namespace} {own}"),
        "See what was lost.".into(),
    );
    proposal.next = (start.waiting.wait && !start.is_planned()).then_some(record);
    let (mode, now) = (mode(start), host::clock().now());
    match commands::plans::decide(hub, |facts| {
        preview(plan, mode, target, None, force, facts, now)
    })
    .await
    {
        Ok(found) => {
            match commands::run::admitted(
                hub,
                plan,
                &found,
                None,
                false,
                start.options.reason.as_deref(),
            )
            .await
            {
                Ok(run) => proposal.writes.push(Write::Create(json!(run))),
                Err(error) => proposal
                    .blockers
                    .push(format!("{:#}", hub.failed(error.into()))),
            }
            describe(&mut proposal, inventory, plan, found);
        }
        Err(why) => proposal.blockers.push(why),
    }
    if !force && workloads.iter().any(|own| !own.blockers.is_empty()) {
        let note = "A step that needs force waits for your approval. To give it now, add --force.";
        proposal.steps.push(note.into());
    }
    for own in workloads {
        let fails = own
            .blockers
            .iter()
            .map(|why| format!("{} will not fail over as it is: {why}", own.workload));
        let warnings = own
            .warnings
            .iter()
            .map(|why| format!("{}: {why}", own.workload));
        proposal.warnings.extend(fails.chain(warnings));
    }
    let flag = start.group_flag();
    proposal
        .warnings
        .extend(flag.map(|flag| format!("{flag} does not apply to a plan's workloads.")));
    if !proposal.blockers.is_empty() {
        proposal
            .blockers
            .push("To fail over without the plan, add --ignore-recovery-plans.".into());
    }
    Ok(proposal)
}

/// Ends with the request that a plan's new run has made for a group; or with the run, if that ends or needs the user first.
pub fn requested(
    before: &Inventory,
    now: &Inventory,
    group: &str,
    plan: &str,
) -> anyhow::Result<Progress<Option<Value>>> {
    let new = |kind: Kind, of: &str| {
        let mut all = now.all().iter().filter(|it| before.by_id(&it.id).is_none());
        all.find(|it| it.kind == kind && it.parent.as_deref() == Some(of))
    };
    let run = new(Kind::RecoveryRun, plan);
    let end = match (new(Kind::FailoverRequest, group), run) {
        (_, None) => Some(None),
        (Some(request), _) => Some(Some(json!(now.resource::<FailoverRequest>(request)?))),
        (None, Some(run)) if run.verdict.health == Health::Busy => None,
        (None, Some(run)) => Some(Some(json!(now.resource::<RecoveryRun>(run)?))),
    };
    let lines = Vec::from_iter(
        run.map(|it| line(&it.reference, &it.verdict.state, None).awaiting(now.work(it))),
    );
    Ok(Progress { lines, end })
}

fn describe(proposal: &mut Proposal, inventory: &Inventory, plan: &RecoveryPlan, found: Preview) {
    proposal.steps.push(commands::run::report::steps(&found));
    let time = found.prediction.rto_seconds;
    proposal
        .steps
        .extend(time.map(|seconds| format!("Predicted time: {seconds} s.")));
    proposal.steps.extend(found.deadlines);
    let steps = || plan.spec.steps.iter();
    for (step, loss) in &found.data_at_risk {
        let ids = Vec::from_iter(steps().filter(|it| it.name == *step).flat_map(named));
        let names = words::list_by(&ids, |id| inventory.reference(id));
        let line = format!("Data at risk in {names}: {}", loss.message);
        proposal.steps.push(line);
    }
    // The engines speak for the workloads that exist, and the sites' checks would repeat that one is lost.
    let is_news = |name: &str| {
        let mut steps = steps().filter(|step| step.name == name).map(named);
        found.mode != Mode::Unplanned
            || steps.any(|ids| ids.is_empty() || ids.iter().any(|id| inventory.by_id(id).is_none()))
    };
    let open = found.checks.iter().filter(|it| {
        it.result != CheckResult::Passed && (is_news(&it.step) || it.name == "GlobalGroup")
    });
    proposal
        .warnings
        .extend(open.map(readiness::line).chain(found.cautions));
    proposal.blockers.extend(found.blockers);
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;

    #[test]
    fn a_script_gets_the_request_of_a_run_unless_the_run_stops_first() {
        let all = group("shop", 1);
        let run = |phase: &str| {
            json!({
                "apiVersion": "farshore.io/v1alpha1", "kind": "RecoveryRun", "metadata": { "name": "one", "namespace": "dr-plans" },
                "spec": { "planRef": { "name": "night" }, "mode": "Unplanned" }, "status": { "phase": phase },
            })
        };
        let request = json!({
            "apiVersion": all[0]["apiVersion"], "kind": "FailoverRequest", "metadata": { "name": "one", "namespace": "dr-metro" },
            "spec": { "protectionGroupRef": { "name": "shop" }, "targetCluster": "west", "failoverType": "unplanned" },
        });
        let (group, plan) = (
            "protectiongroups/dr-metro/shop",
            "recoveryplans/dr-plans/night",
        );
        for (new, kind) in [
            (vec![run("Running")], None),
            (vec![run("WaitingForApproval")], Some("RecoveryRun")),
            (vec![run("Running"), request], Some("FailoverRequest")),
        ] {
            let now = inventory(&[all.clone(), new].concat());
            let end = requested(&inventory(&all), &now, group, plan).unwrap().end;
            assert_eq!(
                end.map(|it| it.unwrap()["kind"].clone()),
                kind.map(Value::from)
            );
        }
    }

    #[test]
    fn a_plan_whose_group_is_missing_takes_no_instance() {
        let mut plan = plan("night", "a");
        plan["spec"]["steps"] = json!([{ "name": "it", "disasterGroup": { "namespace": "disaster-system", "name": "gone" } }]);
        let inventory = inventory(&[config(), instance("a"), plan]);
        let mut objects = Vec::from_iter(inventory.workloads());
        assert_eq!(
            take(&inventory, &mut objects, "east", None, Mode::Unplanned),
            []
        );
        assert_eq!(objects.len(), 1);
    }

    #[test]
    fn a_plan_replaces_its_workloads_if_all_are_selected_and_go_to_its_site() {
        let mut plan = plan("night", "a");
        plan["spec"]["steps"] = json!([{ "name": "it", "disasterGroup": { "namespace": "disaster-system", "name": "both" } }]);
        let both = disaster_group("both", &["a", "b"]);
        let inventory = inventory(&[
            config(),
            instance("a"),
            instance("b"),
            instance("c"),
            both,
            disaster_group("other", &["b", "c"]),
            plan,
        ]);
        for (selected, to, requests) in [
            ("both a b c", None, "night c"),
            ("a b", Some("west"), "night"),
            ("a c", None, "a c"),
            ("other a b", None, "night c"),
            ("a b", Some("north"), "a b"),
        ] {
            let find = |name: &str| inventory.find(&name.parse().unwrap()).unwrap();
            let mut objects = Vec::from_iter(selected.split(' ').map(find));
            let runs = take(&inventory, &mut objects, "east", to, Mode::Unplanned);
            let names = runs
                .iter()
                .map(|it| &*it.name)
                .chain(objects.iter().map(|it| &*it.name));
            assert_eq!(Vec::from_iter(names).join(" "), requests);
        }
    }
}
