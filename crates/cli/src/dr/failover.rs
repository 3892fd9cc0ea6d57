//! `kubectl dr failover` and `failback`.

use std::collections::BTreeSet;

use farshore_common::words;
use farshore_plan_api::RecoveryPlan;
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::action::ended_protection;
use farshore_site_recovery_api::VmRef;
use farshore_workloads::points::parse_vm;
use farshore_workloads::propose::failover::{Failover as Asked, new_run};
use farshore_workloads::propose::{self, Intent, Proposal, site};

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object};
use super::submit::{Submission, proposer, submit};
use crate::commands::failover::{self, StartOptions};
use crate::commands::session::Hub;
use crate::commands::{covering_plan, run};
use crate::exit::Exit;
use crate::output;

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("what").args(["names", "from", "selector"]).required(true).multiple(true))]
pub struct Failover {
    /// Groups, instances or applications; VMs of one group; or one plan
    #[arg(value_name = "NAME")]
    names: Vec<Name>,
    /// Fail over only this VM of the group; the others keep running. Can be repeated
    #[arg(long = "vm", value_name = "NAMESPACE/NAME", value_delimiter = ',', value_parser = parse_vm, conflicts_with_all = ["from", "selector"])]
    vms: Vec<VmRef>,
    /// Fail over everything that is active on this cluster: by its recovery plan if it has one
    #[arg(long, value_name = "CLUSTER", conflicts_with = "names")]
    from: Option<String>,
    /// Fail the workloads over at once, without the order, approvals, Jobs and DNS steps of their recovery plans
    #[arg(long)]
    ignore_recovery_plans: bool,
    /// Cluster to fail over to [default: the standby of each]
    #[arg(long, value_name = "CLUSTER")]
    to: Option<String>,
    /// Print the preview and change nothing; exits with 4 if the failover would be refused
    #[arg(long, conflicts_with_all = ["wait", "skip_preview"])]
    dry_run: bool,
    #[command(flatten)]
    start: StartOptions,
}

#[derive(clap::Args)]
pub struct Failback {
    /// A group, VM, instance, application or plan
    #[arg(value_name = "NAME")]
    name: Name,
    /// Fail back only this VM of the group; the others keep running. Can be repeated
    #[arg(long = "vm", value_name = "NAMESPACE/NAME", value_delimiter = ',', value_parser = parse_vm)]
    vms: Vec<VmRef>,
    /// Fail the workload back without the order, approvals, Jobs and DNS steps of its recovery plan
    #[arg(long)]
    ignore_recovery_plans: bool,
    /// Print the preview and change nothing; exits with 4 if the failback would be refused
    #[arg(long, conflicts_with_all = ["wait", "skip_preview"])]
    dry_run: bool,
    #[command(flatten)]
    start: StartOptions,
}

/// Replaces VMs by their group. Returns them, or those of `--vm`: the members that fail over alone.
fn take_vms<'a>(
    inventory: &'a Inventory,
    objects: &mut Vec<&'a Object>,
    mut vms: Vec<VmRef>,
) -> anyhow::Result<Vec<VmRef>> {
    let mut groups = BTreeSet::new();
    let mut has_whole = false;
    let by_flag = !vms.is_empty();
    for object in objects.iter_mut() {
        let named = *object;
        match (&named.vm, inventory.parent(named)) {
            (Some((namespace, name)), Some(group)) => {
                vms.push(VmRef::new(namespace, name));
                *object = group;
            }
            _ => has_whole = true,
        }
        groups.insert(object.id.clone());
    }
    if vms.is_empty() {
        return Ok(vms);
    }
    if groups.len() > 1 || objects[0].kind != Kind::ProtectionGroup || (has_whole && !by_flag) {
        return Err(Exit::Usage.because("select the VMs of one group, and name nothing else"));
    }
    objects.truncate(1);
    vms.sort();
    vms.dedup();
    Ok(vms)
}

/// Refuses what cannot fail over, and flags that would have no effect.
fn check(hub: &Hub, objects: &[&Object], start: &StartOptions) -> anyhow::Result<()> {
    let usage = |why: String| Err(Exit::Usage.because(why));
    if let Some(object) = objects.iter().find(|object| !object.kind.fails_over()) {
        let (name, zone) = (&object.reference, &object.namespace);
        return usage(match &object.vm {
            Some((namespace, vm)) => format!(
                "{name} cannot fail over until it is in a group. Run: {}",
                hub.command(&format!(
                    "group create {vm} --vm {namespace}/{vm} -n {zone}"
                ))
            ),
            None => format!("{name} is an operation; name a workload or a plan"),
        });
    }
    let has = |kind| objects.iter().any(|object| object.kind == kind);
    if has(Kind::RecoveryPlan) && objects.len() > 1 {
        return usage("a plan fails over by itself; name nothing else".into());
    }
    let flag = match (has(Kind::ProtectionGroup), has(Kind::RecoveryPlan)) {
        (true, _) => None,
        (_, true) => start
            .group_flag()
            .or(start.skip_preview.then_some("--skip-preview")),
        _ if start.options.force && start.is_planned() => Some("--force for a planned failover"),
        _ => start
            .group_flag()
            .or(start.options.reason.as_ref().map(|_| "--reason")),
    };
    flag.map_or(Ok(()), |flag| {
        usage(format!("{} does not have {flag}", objects[0].reference))
    })
}

/// What `--from` and `-l` select.
fn select<'a>(inventory: &'a Inventory, from: Option<&str>, to: Option<&str>) -> Vec<&'a Object> {
    let is_meant = |object: &&Object| {
        let active = object.clusters();
        object.kind.fails_over()
            && object.kind != Kind::RecoveryPlan
            && from.is_none_or(|from| active.contains(&from))
            && to.is_none_or(|to| active != [to])
    };
    inventory.selected().filter(is_meant).collect()
}

/// The protected VMs on a cluster that are in no group, and so cannot fail over.
fn ungrouped_vms<'a>(inventory: &'a Inventory, from: Option<&str>) -> Vec<&'a String> {
    let is_left = |vm: &&Object| {
        vm.vm.is_some() && from.is_none_or(|from| vm.active_cluster.as_deref() == Some(from))
    };
    let vms = inventory.workloads().filter(is_left);
    vms.map(|vm| &vm.reference).collect()
}

/// Fails if the failover of a lost site has left these VMs down. `next` is the command that shows what to do.
fn none_left(vms: &[&String], next: &str) -> anyhow::Result<()> {
    if vms.is_empty() {
        return Ok(());
    }
    let vms = words::list(vms);
    Err(Exit::Refused.because(format!(
        "{vms} did not fail over: a VM needs a group. Run: {next}"
    )))
}

/// Whether it is a DRPC whose deletion has ended its protection.
fn is_unprotected(inventory: &Inventory, object: &Object) -> bool {
    let drpc = inventory.resource::<DRPlacementControl>(object);
    drpc.is_ok_and(|it| ended_protection(it.conditions()).is_some())
}

impl Failover {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let inventory = cx.read_for(&self.names).await?;
        let mut objects = match self.names.as_slice() {
            [] => self.selected(&inventory),
            names => inventory.find_all(names, Kind::fails_over)?,
        };
        let mut left = Vec::new();
        if self.names.is_empty() && self.start.is_planned() {
            // It keeps running where it is, and the preview of its group names it.
            objects.retain(|object| !is_unprotected(&inventory, object));
        } else if self.names.is_empty() && self.from.is_some() {
            left = ungrouped_vms(&inventory, self.from.as_deref());
        }
        if objects.is_empty() {
            if let Some(from) = &self.from {
                inventory.check_cluster(from)?;
            }
            let why = "no workload that could fail over is selected";
            return Err(cx.hub.error(Exit::Error, why, "status"));
        }
        let vms = take_vms(&inventory, &mut objects, self.vms)?;
        let request = Request {
            cx,
            inventory: &inventory,
            asked: Asked {
                vms,
                from: self.from,
                ignore_plans: self.ignore_recovery_plans,
                ..self.start.asked(&objects[0].id, self.to.as_deref())?
            },
            start: &self.start,
            dry_run: self.dry_run,
        };
        let outcome = match objects[..] {
            [one] if !self.names.is_empty() => request.named(one).await,
            _ => request.several(&objects).await,
        };
        outcome.and(none_left(&left, &cx.hub.command("status")))
    }

    fn selected<'a>(&self, inventory: &'a Inventory) -> Vec<&'a Object> {
        let from = self.from.as_deref();
        let vms = ungrouped_vms(inventory, from);
        if !vms.is_empty() {
            output::note(&format!(
                "warning: VMs fail over only with a group, so these are left out: {}.",
                words::list(&vms)
            ));
        }
        select(inventory, from, self.to.as_deref())
    }
}

impl Failback {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let inventory = cx.read().await?;
        let mut objects = vec![inventory.find_among(&self.name, Kind::fails_over)?];
        let vms = take_vms(&inventory, &mut objects, self.vms)?;
        let object = objects[0];
        if object.kind == Kind::RecoveryPlan && !self.start.is_planned() {
            let instead = format!(
                "failover {} --to CLUSTER --type unplanned",
                object.reference
            );
            let why = "a plan's failback is always planned";
            return Err(cx.hub.error(Exit::Usage, why, &instead));
        }
        let request = Request {
            cx,
            inventory: &inventory,
            asked: Asked {
                vms,
                failback: true,
                ignore_plans: self.ignore_recovery_plans,
                ..self.start.asked(&object.id, None)?
            },
            start: &self.start,
            dry_run: self.dry_run,
        };
        request.named(object).await
    }
}

/// A failover or failback as it was typed, and the hub that it is for.
struct Request<'a> {
    cx: &'a Context,
    inventory: &'a Inventory,
    /// Of the first object.
    asked: Asked,
    start: &'a StartOptions,
    dry_run: bool,
}

impl Request<'_> {
    /// None for a dry run.
    fn real_start(&self) -> Option<&StartOptions> {
        (!self.dry_run).then_some(self.start)
    }

    /// One workload or plan that the user has named.
    async fn named(&self, object: &Object) -> anyhow::Result<()> {
        let hub = &self.cx.hub;
        let proposer = proposer(hub, self.inventory);
        if object.kind == Kind::ProtectionGroup {
            let zone = self.cx.zone_of(object).await?;
            return failover::named(&zone, proposer, &self.asked, self.real_start()).await;
        }
        let confirmation = self.real_start().map(|start| start.confirmation);
        let plan = covering_plan::choose(hub, proposer, &self.asked, confirmation)?;
        // A run takes a reason, whatever its workloads are.
        if plan.is_none() || self.start.group_flag().is_some() {
            check(hub, &[object], self.start)?;
        }
        if object.kind == Kind::RecoveryPlan {
            return self.run_plan(object).await;
        }
        let intent = Intent::Failover(plan.unwrap_or_else(|| self.asked.clone()));
        let proposal = proposer.propose(&intent).await;
        self.submit(&[object], &[proposal]).await
    }

    /// What `--from`, `-l` or several names select.
    async fn several(&self, objects: &[&Object]) -> anyhow::Result<()> {
        let hub = &self.cx.hub;
        let proposer = proposer(hub, self.inventory);
        let ids = Vec::from_iter(objects.iter().map(|object| object.id.clone()));
        let propose = |cx: &propose::Context| site::propose(cx, &ids, &self.asked);
        let is_run = |proposal: &Proposal| is_plan(&proposal.subject);
        let has_run = proposer.foresee(propose).iter().any(is_run);
        // A run takes a reason, whatever its workloads are.
        if !has_run || self.start.group_flag().is_some() || ids.iter().any(|id| is_plan(id)) {
            check(hub, objects, self.start)?;
        }
        match objects {
            [group] if group.kind == Kind::ProtectionGroup && !has_run => {
                let zone = self.cx.zone_of(group).await?;
                failover::alone(&zone, proposer, &self.asked, self.real_start()).await
            }
            _ => {
                let proposals = proposer.decide(propose).await;
                self.submit(objects, &proposals).await
            }
        }
    }

    async fn run_plan(&self, plan: &Object) -> anyhow::Result<()> {
        let hub = &self.cx.hub.within(&plan.namespace);
        let proposer = proposer(hub, self.inventory);
        let asked = proposer.foresee(|cx| new_run(cx, &self.asked));
        let launch = run::Launch {
            dry_run: self.dry_run,
            confirmation: self.start.confirmation,
            waiting: self.start.waiting,
        };
        let plan = self.inventory.resource::<RecoveryPlan>(plan)?;
        launch.run(hub, proposer, plan, &asked).await
    }

    /// Shows all, asks once, and starts them side by side.
    async fn submit(&self, objects: &[&Object], proposals: &[Proposal]) -> anyhow::Result<()> {
        let (hub, inventory, start) = (&self.cx.hub, self.inventory, self.start);
        let ready = Vec::from_iter(proposals.iter().filter(|one| one.blockers.is_empty()));
        let names = words::list_by(&ready, |one| inventory.reference(&one.subject));
        let how = Submission {
            question: Some(format!("Fail over {names} ({})?", start.options.kind)),
            confirmation: start.confirmation,
            waiting: start.waiting,
            dry_run: self.dry_run,
            skips_blocked: self.asked.unplanned,
        };
        let (group, run) = match (objects, proposals) {
            ([group], [run]) if group.kind == Kind::ProtectionGroup && !hub.format.is_text() => {
                (group, run)
            }
            _ => return submit(hub, inventory, proposals, how).await,
        };
        // A plan runs for this one group.
        let outcome = submit(&hub.aside(), inventory, proposals, how).await;
        let (zone, proposer) = (self.cx.zone_of(group).await?, proposer(hub, inventory));
        let subjects = (&self.asked, run.subject.as_str());
        failover::after_run(&zone, proposer, subjects, self.real_start(), outcome).await
    }
}

fn is_plan(id: &str) -> bool {
    matches!(Kind::split_id(id), Some((Kind::RecoveryPlan, ..)))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::fixtures::*;
    use super::*;

    #[test]
    fn vms_fail_over_through_their_one_group() {
        let mut all = [group("shop", 3), vec![config(), instance("wiki")]].concat();
        all[1]["status"]["awayVMs"] = json!([{ "namespace": "shop", "name": "vm-0" }]);
        let inventory = inventory(&all);
        let taken = |names: &str| {
            let find = |name: &str| inventory.find(&name.parse().unwrap()).unwrap();
            let mut objects = Vec::from_iter(names.split(' ').map(find));
            let vms = take_vms(&inventory, &mut objects, Vec::new()).ok()?;
            assert_eq!((objects.len(), &*objects[0].reference), (1, "pg/shop"));
            Some(vms.len())
        };
        assert_eq!(taken("vm-1 vm-2"), Some(2));
        assert_eq!(taken("pg/shop"), Some(0));
        assert_eq!(taken("vm-0 wiki"), None);
        assert_eq!(taken("vm-0 pg/shop"), None);
        assert_eq!(select(&inventory, Some("west"), None).len(), 1);
    }

    #[test]
    fn the_failover_of_a_site_is_refused_for_a_vm_there_that_has_no_group() {
        let mut all = group("shop", 2);
        let error = |all: &[serde_json::Value], from: &str| {
            none_left(&ungrouped_vms(&inventory(all), Some(from)), "status").err()
        };
        assert!(error(&all, "east").is_none());
        all[1]["spec"]["members"] = json!([{ "protectionRequestRef": "vm-0" }]);
        assert!(error(&all, "west").is_none());
        let refusal = error(&all, "east").unwrap();
        let message = refusal.to_string();
        assert_eq!(Exit::of(&refusal), Exit::Refused);
        assert!(
            message.contains("vm-1") && !message.contains("vm-0"),
            "{message}"
        );
    }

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
            // A repeated command joins the run, and sees it beforehand.
            for before in [&inventory(&all), &now] {
                let end = covering_plan::requested(
                    &before.board,
                    &now.resources,
                    &now.board,
                    group,
                    plan,
                )
                .end;
                assert_eq!(
                    end.map(|it| it.unwrap()["kind"].clone()),
                    kind.map(Value::from)
                );
            }
        }
    }
}
