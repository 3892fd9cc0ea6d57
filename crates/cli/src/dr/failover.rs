//! `kubectl dr failover` and `failback`.

use std::collections::BTreeSet;

use farshore_common::words;
use farshore_plan_api::plan::Mode;
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::action::ended_protection;
use farshore_site_recovery_api::VmRef;
use farshore_workloads::board::outages::Recovery;
use farshore_workloads::points::parse_vm;
use futures::{StreamExt, stream};
use serde_json::json;

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object};
use super::progress::CONCURRENCY;
use super::proposal::{Proposal, Submission, Write, submit};
use super::{plans, ramen, testudo};
use crate::commands::failover::StartOptions;
use crate::commands::run;
use crate::commands::session::Hub;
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
    /// With --from, start all workloads at once, without the order, approvals and Jobs of their recovery plans
    #[arg(long, requires = "from")]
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
    /// Print the preview and change nothing; exits with 4 if the failback would be refused
    #[arg(long, conflicts_with_all = ["wait", "skip_preview"])]
    dry_run: bool,
    #[command(flatten)]
    start: StartOptions,
}

fn fails_over(kind: Kind) -> bool {
    kind.fails_over()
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
    if let Some(object) = objects.iter().find(|object| !fails_over(object.kind)) {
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
        fails_over(object.kind)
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

/// Leaves out what another of the objects takes along: a member of a Testudo group, or of a Ramen global group.
fn without_members<'a>(inventory: &'a Inventory, mut objects: Vec<&'a Object>) -> Vec<&'a Object> {
    objects.sort_by_key(|object| object.kind);
    let mut covered = BTreeSet::new();
    objects.retain(|object| {
        let ids = match object.kind {
            _ if covered.contains(&object.id) => return false,
            Kind::Drpc => ramen::members(inventory, object),
            Kind::DisasterGroup => object.members.clone(),
            _ => Vec::new(),
        };
        let is_new = ids.iter().all(|id| !covered.contains(id));
        // Of two groups that overlap, the second leaves its other members to themselves.
        covered.extend(ids.into_iter().filter(|_| is_new));
        is_new
    });
    objects
}

impl Failover {
    pub async fn run(mut self, cx: &Context) -> anyhow::Result<()> {
        let inventory = cx.read_for(&self.names).await?;
        let mut objects = match self.names.as_slice() {
            [] => self.selected(&inventory),
            names => inventory.find_all(names, fails_over)?,
        };
        if objects.is_empty() {
            if let Some(from) = &self.from {
                inventory.check_cluster(from)?;
            }
            let why = "no workload that could fail over is selected";
            return Err(cx.hub.error(Exit::Error, why, "status"));
        }
        self.start.options.vms = take_vms(&inventory, &mut objects, self.vms)?;
        let (from, to, start) = (self.from.as_deref(), self.to.as_deref(), &self.start);
        let mut left = Vec::new();
        if self.names.is_empty() && start.is_planned() {
            // It keeps running where it is, and the preview of its group names it.
            objects.retain(|object| !is_unprotected(&inventory, object));
        } else if self.names.is_empty() && from.is_some() {
            left = ungrouped_vms(&inventory, from);
        }
        let status = cx.hub.command("status");
        let ends_with_all = |outcome: anyhow::Result<()>| outcome.and(none_left(&left, &status));
        let (selected, mode) = (objects.clone(), plans::mode(start));
        let runs = match from.filter(|_| !self.ignore_recovery_plans) {
            Some(from) => plans::take(&inventory, &mut objects, from, to, mode),
            None => Vec::new(),
        };
        // A run takes a reason, whatever its workloads are.
        if runs.is_empty() || start.group_flag().is_some() {
            check(&cx.hub, &selected, start)?;
        }
        plans::warn_of_bypassed(&inventory, &objects, mode);
        let request = Request {
            hub: &cx.hub,
            inventory: &inventory,
            start,
            from,
            dry_run: self.dry_run,
        };
        if let (&[group], [run]) = (&selected[..], &runs[..])
            && group.kind == Kind::ProtectionGroup
            && !cx.hub.format.is_text()
        {
            return ends_with_all(request.as_one_group(cx, group, run).await);
        }
        let outcome = match objects[..] {
            [plan] if plan.kind == Kind::RecoveryPlan => {
                let to = to.or(plan.standby_cluster.as_deref());
                match start.is_planned() {
                    true => request.run_plan(plan, run::Kind::Planned, to).await,
                    false => request.run_plan(plan, run::Kind::Unplanned, to).await,
                }
            }
            [group] if group.kind == Kind::ProtectionGroup && runs.is_empty() => {
                let (to, zone) = (request.target_of(group, to)?, cx.zone_of(group).await?);
                if self.dry_run {
                    return ends_with_all(start.options.plan(&zone, &group.name, to).await);
                }
                request.check_target(group, to)?;
                start.fail_over(&zone, &group.name, to).await
            }
            _ => {
                let (objects, before) = (without_members(&inventory, objects.clone()), objects);
                let is_taken = |group: &&&Object| objects.iter().any(|taken| taken.id == group.id);
                let shared = before
                    .iter()
                    .find(|o| o.kind == Kind::DisasterGroup && !is_taken(o));
                if let Some(group) = shared.filter(|_| from.is_none()) {
                    let name = &group.reference;
                    return Err(Exit::Usage.because(format!(
                        "{name} shares a member with another group; fail them over one by one"
                    )));
                }
                request.fail_over(&runs, &objects, to).await
            }
        };
        ends_with_all(outcome)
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
        let (inventory, mut start) = (cx.read().await?, self.start);
        let mut objects = vec![inventory.find_among(&self.name, fails_over)?];
        start.options.vms = take_vms(&inventory, &mut objects, self.vms)?;
        let object = objects[0];
        check(&cx.hub, &[object], &start)?;
        plans::warn_of_bypassed(&inventory, &[object], Mode::Failback);
        let name = &object.reference;
        let instead = cx.hub.command(&format!("failover {name} --to CLUSTER"));
        let request = Request {
            hub: &cx.hub,
            inventory: &inventory,
            start: &start,
            from: None,
            dry_run: self.dry_run,
        };
        let home = match object.kind {
            Kind::RecoveryPlan if !start.is_planned() => {
                let why =
                    format!("a plan's failback is always planned. Run: {instead} --type unplanned");
                return Err(Exit::Usage.because(why));
            }
            Kind::RecoveryPlan => return request.run_plan(object, run::Kind::Failback, None).await,
            Kind::ProtectionGroup => {
                if let Some(to) = &object.standby_cluster {
                    request.check_target(object, to)?;
                }
                let zone = cx.zone_of(object).await?;
                return start.fail_back(&zone, &object.name, self.dry_run).await;
            }
            Kind::Drpc => ramen::home(&inventory, object),
            _ => testudo::home(&inventory, object),
        };
        let why = match home {
            Some(home) if object.active_cluster.as_ref() != Some(&home) => {
                return request.fail_over(&[], &[object], Some(&home)).await;
            }
            Some(home) => format!("{name} is on {home}, where it began"),
            None => format!("it is not known where {name} began"),
        };
        Err(Exit::Refused.because(format!(
            "cannot fail back: {why}. Choose the target yourself. Run: {instead}"
        )))
    }
}

/// The cluster that the selected VMs are not on. A group on two sites leaves `from`, or else the one that is lost.
fn default_target<'a>(
    inventory: &Inventory,
    group: &'a Object,
    vms: &[VmRef],
    from: Option<&str>,
) -> anyhow::Result<&'a str> {
    let name = &group.reference;
    let Some(both) = &group.two_sites else {
        let why = || format!("{name} has no active cluster yet; name the target with --to");
        let standby = group.standby_cluster.as_deref();
        return standby.ok_or_else(|| Exit::Usage.because(why()));
    };
    let is_other = |vm: &VmRef| both.other_vms.contains(&vm.to_string());
    let lost = inventory.board.unreachable(&group.pair);
    let (main, other) = (both.main_cluster.as_str(), both.other_cluster.as_str());
    match from.or(lost.first().copied()) {
        Some(source) => Ok(if source == main { other } else { main }),
        None if !vms.is_empty() && vms.iter().all(is_other) => Ok(main),
        None if !vms.is_empty() && !vms.iter().any(is_other) => Ok(other),
        None => Err(Exit::Usage.because(format!(
            "{name} is on two sites: {}. Name the target with --to",
            both.summary()
        ))),
    }
}

/// A failover or failback as it was typed, and the hub that it is for.
struct Request<'a> {
    hub: &'a Hub,
    inventory: &'a Inventory,
    start: &'a StartOptions,
    from: Option<&'a str>,
    dry_run: bool,
}

impl Request<'_> {
    fn target_of<'a>(&self, group: &'a Object, to: Option<&'a str>) -> anyhow::Result<&'a str> {
        match to {
            Some(to) => Ok(to),
            None => default_target(self.inventory, group, &self.start.options.vms, self.from),
        }
    }

    async fn run_plan(
        &self,
        plan: &Object,
        mode: run::Kind,
        to: Option<&str>,
    ) -> anyhow::Result<()> {
        let start = run::Start {
            plan: plan.name.clone(),
            mode,
            to: to.map(Into::into),
            before: None,
            skip_undo_point: false,
            stay: false,
            force: self.start.options.force,
            reason: self.start.options.reason.clone(),
            dry_run: self.dry_run,
            confirmation: self.start.confirmation,
            waiting: self.start.waiting,
        };
        start.run(&self.hub.within(&plan.namespace)).await
    }

    /// The manager would wait for a lost target, and move the group if that returned in time.
    /// `pgctl` only warns of this.
    fn check_target(&self, group: &Object, to: &str) -> anyhow::Result<()> {
        let unusable = self.inventory.board.unusable(&group.pair);
        let target = match unusable.into_iter().find(|it| it.cluster == to) {
            Some(target) if !self.start.skip_preview => target,
            _ => return Ok(()),
        };
        if let Some(message) = target.rejection {
            return Err(Exit::Refused.because(message));
        }
        Err(Exit::Refused.because(format!(
            "the target {to} of {} is unreachable. To request the failover anyway, add --skip-preview",
            group.reference
        )))
    }

    /// Shows the plans of all, asks once, and starts them side by side.
    async fn fail_over(
        &self,
        runs: &[Recovery],
        objects: &[&Object],
        to: Option<&str>,
    ) -> anyhow::Result<()> {
        let (hub, inventory, start) = (self.hub, self.inventory, self.start);
        let (planned, mut proposals) = (start.is_planned(), Vec::new());
        let members = |run: &Recovery| {
            Vec::from_iter(run.workloads.iter().filter_map(|id| inventory.by_id(id)))
        };
        for run in runs {
            // The checks of an unplanned run block nothing and mostly report the lost source, so the engines are asked.
            let mut asked = without_members(inventory, members(run));
            asked.retain(|_| !planned);
            let own = self.propose(&asked, run.target_cluster.as_deref()).await;
            proposals.push(plans::propose(hub, inventory, run, own, start).await?);
        }
        proposals.extend(self.propose(objects, to).await);
        for proposal in proposals
            .iter_mut()
            .filter(|it| start.skip_preview && !it.writes.is_empty())
        {
            proposal.warnings.append(&mut proposal.blockers);
        }
        let ready = Vec::from_iter(proposals.iter().filter(|p| p.blockers.is_empty()));
        let names = words::list_by(&ready, |proposal| proposal.workload.clone());
        let all = runs.iter().flat_map(members).chain(objects.iter().copied());
        // What returns to the cluster where it last ran leaves the other one.
        let sources =
            BTreeSet::from_iter(
                all.filter_map(|object| match object.active_cluster.as_deref() {
                    active if to.is_some() && active == to => object.standby_cluster.as_deref(),
                    active => active,
                }),
            );
        let lost = inventory.lost_sites();
        if let Some(source) = sources.iter().find(|it| planned && lost.contains_key(**it)) {
            output::note(&format!(
                "warning: if {source} is lost, add --type unplanned."
            ));
        }
        let sources = words::list(&Vec::from_iter(sources));
        // A run that can start has this warning itself.
        let is_warned = proposals[..runs.len()]
            .iter()
            .any(|it| !it.writes.is_empty());
        if let Some(last) = proposals.last_mut().filter(|_| !planned && !is_warned) {
            last.warnings.push(format!(
            "If {sources} is only disconnected, the workloads keep running there, and both sites write. Make sure that it is down."
        ));
        }
        let how = Submission {
            question: Some(format!("Fail over {names} ({})?", start.options.kind)),
            confirmation: start.confirmation,
            waiting: start.waiting,
            dry_run: self.dry_run,
            skips_blocked: !planned,
        };
        submit(hub, &proposals, how).await
    }

    /// Runs the plan of a site's only group. Scripts get what they do without a plan: the manager's plan, or the request.
    async fn as_one_group(
        &self,
        cx: &Context,
        group: &Object,
        run: &Recovery,
    ) -> anyhow::Result<()> {
        let (hub, start) = (&self.hub.aside(), self.start);
        let aside = Request { hub, ..*self };
        let outcome = aside.fail_over(std::slice::from_ref(run), &[], None).await;
        if self.dry_run {
            let to = self.target_of(group, run.target_cluster.as_deref())?;
            let zone = cx.zone_of(group).await?;
            return outcome.and(start.options.plan(&zone, &group.name, to).await);
        }
        if matches!(&outcome, Err(error) if Exit::of(error) != Exit::Error) {
            return outcome;
        }
        let poll = async || plans::requested(self.inventory, &cx.poll().await?, &group.id, &run.id);
        if let Some(made) = hub.until(start.waiting.timeout, "status", poll).await? {
            self.hub.print(&made, "")?;
        }
        outcome
    }

    async fn propose(&self, objects: &[&Object], to: Option<&str>) -> Vec<Proposal> {
        let (inventory, planned) = (self.inventory, self.start.is_planned());
        let force = self.start.options.force && !planned;
        let proposals = stream::iter(objects).map(|object| async move {
            let command = |words: &str| self.hub.command(words);
            let proposal = match object.kind {
                Kind::ProtectionGroup => self.of_group(object, to).await,
                Kind::Drpc if force => ramen::forced_failover(inventory, object, to),
                Kind::Drpc => ramen::failover(inventory, object, to, planned),
                _ if !planned
                    && let Some(other) =
                        testudo::fallback(inventory, object, to, force, command) =>
                {
                    Ok(other)
                }
                _ => Ok(testudo::failover(inventory, object, to, planned, command)),
            };
            let name = &object.reference;
            proposal.unwrap_or_else(|error| {
                Proposal::new(name, format!("Fail over {name}"))
                    .blocked(format!("{:#}", self.hub.failed(error)))
            })
        });
        proposals.buffered(CONCURRENCY).collect().await
    }

    /// The zone manager's own plan.
    async fn of_group(&self, group: &Object, to: Option<&str>) -> anyhow::Result<Proposal> {
        let session = self.hub.session_in(&group.namespace).await?;
        let (name, to, start) = (&group.reference, self.target_of(group, to)?, self.start);
        self.check_target(group, to)?;
        let review = start.review(&session, &group.name, to).await?;
        let mut proposal = Proposal::new(name, format!("Fail over {name} to {to}"));
        proposal.steps = review.steps;
        match review.verdict {
            // The others would move without it.
            Ok(Some(why)) if start.is_planned() && !start.options.queue => {
                proposal.blockers.push(why)
            }
            Ok(warning) => proposal.warnings.extend(warning),
            Err(why) => proposal.blockers.push(format!("{why:#}")),
        }
        proposal.writes.push(Write::Create(json!(review.request)));
        Ok(proposal)
    }
}

#[cfg(test)]
mod tests {
    use farshore_ramen_api::meta::labels::GLOBAL_VGR;

    use super::super::fixtures::*;
    use super::*;

    #[test]
    fn vms_fail_over_through_their_group_and_to_the_site_that_they_are_not_on() {
        let mut all = [group("shop", 3), vec![config(), instance("wiki")]].concat();
        all[1]["status"]["awayVMs"] = json!([{ "namespace": "shop", "name": "vm-0" }]);
        let inventory = inventory(&all);
        let target = |names: &str, from: Option<&str>| {
            let find = |name: &str| inventory.find(&name.parse().unwrap()).unwrap();
            let mut objects = Vec::from_iter(names.split(' ').map(find));
            let vms = take_vms(&inventory, &mut objects, Vec::new()).ok()?;
            assert_eq!((objects.len(), &*objects[0].reference), (1, "pg/shop"));
            default_target(&inventory, objects[0], &vms, from).ok()
        };
        assert_eq!(target("vm-0", None), Some("east"));
        assert_eq!(target("vm-1 vm-2", None), Some("west"));
        assert_eq!(target("pg/shop", Some("west")), Some("east"));
        for unclear in ["pg/shop", "vm-0 vm-1", "vm-0 wiki", "vm-0 pg/shop"] {
            assert_eq!(target(unclear, None), None, "{unclear}");
        }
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
    fn a_site_fails_over_with_one_request_for_each_group() {
        let mut all = vec![
            policy(),
            drpc("pay"),
            drpc("tax"),
            instance("moved"),
            config(),
            plan("site", "a"),
        ];
        for member in &mut all[1..=2] {
            member["metadata"]["labels"] = json!({ GLOBAL_VGR: "lun" });
        }
        all[3]["status"]["primaryCluster"] = json!("west");
        all.extend(["a", "b", "c", "d"].map(instance));
        all.extend([
            disaster_group("first", &["a", "b"]),
            disaster_group("second", &["b", "c"]),
        ]);
        let inventory = inventory(&all);
        let found = without_members(&inventory, select(&inventory, Some("east"), None));
        let found = Vec::from_iter(found.iter().map(|object| &object.reference));
        assert_eq!(found, ["dg/first", "di/c", "di/d", "drpc/pay"]);
    }
}
