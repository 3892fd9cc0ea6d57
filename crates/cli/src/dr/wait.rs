//! `kubectl dr wait`: for scripts, and to follow an operation again after Ctrl-C.

use farshore_common::words;
use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::RestoreRequest;
use farshore_testudo_api::{DisasterDrill, DisasterOperation};
use farshore_workloads::board::Health;
use serde_json::json;
use tokio::time::Instant;

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object};
use super::progress;
use crate::cluster::name;
use crate::commands::options::WaitOptions;
use crate::commands::{failover_status, run, test_failover};
use crate::exit::Exit;
use crate::time;
use crate::wait::{self, Limit, LimitParser, Progress, line};

#[derive(clap::Args)]
pub struct Wait {
    /// Workloads, plans or operations [default: all workloads]
    #[arg(value_name = "NAME")]
    names: Vec<Name>,
    /// `protected`; `completed`, for the latest operation; `rpo=30s`, for that or less; or `cluster=west` [default: protected, or completed for an operation]
    #[arg(long = "for", value_name = "GOAL", value_parser = goal)]
    goal: Option<Goal>,
    /// How long to wait; an operation continues after that. The default counts from the last progress
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = LimitParser)]
    timeout: Limit,
}

#[derive(Clone, Debug, PartialEq)]
enum Goal {
    Protected,
    Completed,
    /// At most so many seconds.
    Rpo(u64),
    Cluster(String),
}

fn goal(text: &str) -> Result<Goal, String> {
    let seconds = |text| {
        time::duration(text)
            .map(|limit| limit.as_secs())
            .map_err(|why| why.to_string())
    };
    match (text, text.split_once('='), text.strip_prefix("rpo<")) {
        ("protected", ..) => Ok(Goal::Protected),
        ("completed", ..) => Ok(Goal::Completed),
        (_, Some(("cluster", cluster)), _) => name(cluster).map(Goal::Cluster),
        (_, Some(("rpo" | "rpo<", limit)), _) => seconds(limit).map(Goal::Rpo),
        (_, _, Some(limit)) => seconds(limit)?
            .checked_sub(1)
            .map(Goal::Rpo)
            .ok_or("no RPO is below 0".into()),
        _ => Err("expected protected, completed, rpo=DURATION or cluster=NAME".into()),
    }
}

/// Good news from before a requested failover has begun does not count, nor does it while a site is lost.
fn has_reached(inventory: &Inventory, object: &Object, goal: &Goal) -> bool {
    let unusable = inventory.board.unusable(&object.pair);
    let lost = Vec::from_iter(unusable.iter().map(|it| it.cluster.as_str()));
    // Another engine may have noticed the loss first.
    let mut recoveries = inventory.board.outages.iter().flat_map(|o| &o.recoveries);
    let is_down = lost
        .iter()
        .any(|site| Some(*site) == object.active_cluster.as_deref())
        || recoveries.any(|recovery| recovery.workloads.contains(&object.id));
    !is_down
        && inventory.failover_target(object).is_none()
        && match goal {
            Goal::Rpo(limit) => object.rpo_seconds().is_some_and(|rpo| rpo <= *limit),
            Goal::Cluster(cluster) => {
                object.clusters() == [cluster.as_str()] && object.verdict.health > Health::Unknown
            }
            Goal::Protected | Goal::Completed => object.is_healthy() && lost.is_empty(),
        }
}

impl Wait {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let (hub, again) = (&cx.hub, "Nothing was cancelled. Run this command again.");
        let mut limit = self.timeout;
        let first = async || cx.poll().await;
        let inventory = wait::first(&hub.cluster, &mut limit, again, first).await?;
        let began = Instant::now();
        let left = || limit.after(began.elapsed());
        let named = inventory.find_all(&self.names, |_| true)?;
        let operation = named.iter().find(|object| object.kind.is_operation());
        let goal = match (self.goal.clone(), operation) {
            (Some(Goal::Completed), _) | (None, Some(_)) => {
                if named.is_empty() {
                    return Err(Exit::Usage.because("name what has to complete"));
                }
                for object in named {
                    complete(cx, &inventory, object, left()).await?;
                }
                return Ok(());
            }
            (_, Some(operation)) => {
                return Err(Exit::Usage.because(format!(
                    "{} is an operation; use --for completed",
                    operation.reference
                )));
            }
            (goal, None) => goal.unwrap_or(Goal::Protected),
        };
        if let Goal::Cluster(cluster) = &goal
            && let Err(why) = inventory.check_cluster(cluster)
        {
            crate::output::note(&format!("warning: {why}"));
        }
        let poll = async || {
            let inventory = cx.poll().await?;
            let objects = self.workloads(&inventory)?;
            if objects.is_empty() {
                return Err(hub.error(Exit::Error, "no workload is selected", "status"));
            }
            let is_open = |it: &&&Object| !has_reached(&inventory, it, &goal);
            let lines = Vec::from_iter(objects.iter().filter(is_open).map(|it| {
                let cluster = it.active_cluster.as_deref().unwrap_or("no cluster");
                let state = format!("{} on {cluster}", it.verdict.state);
                let why = it.verdict.message.as_ref().map(|why| hub.in_context(why));
                line(&it.reference, &state, why).awaiting(inventory.work(it))
            }));
            let all = objects.into_iter().cloned();
            let end = lines.is_empty().then(|| Vec::from_iter(all));
            Ok(Progress { lines, end })
        };
        let reached = wait::until(&hub.cluster, left(), again, poll).await?;
        let lines = reached
            .iter()
            .map(|object| format!("{} condition met", object.reference));
        hub.print(&reached, &Vec::from_iter(lines).join("\n"))
    }

    /// A plan or a Testudo group stands for its workloads.
    fn workloads<'a>(&self, inventory: &'a Inventory) -> anyhow::Result<Vec<&'a Object>> {
        let mut all = Vec::new();
        for named in inventory.find_all(&self.names, |_| true)? {
            let family = inventory.family(named);
            let is_missing = |id: &&String| inventory.by_id(id).is_none();
            let missing = Vec::from_iter(family.iter().flat_map(|o| &o.members).filter(is_missing));
            anyhow::ensure!(
                missing.is_empty(),
                "{} names {}, which was not found",
                named.reference,
                words::list_by(&missing, |id| inventory.reference(id))
            );
            all.extend(
                family
                    .into_iter()
                    .filter(|o| o.is_workload() || (o.id == named.id && o.vm.is_some())),
            );
        }
        if self.names.is_empty() {
            inventory.ensure_complete()?;
            all.extend(inventory.workloads());
        }
        Ok(all)
    }
}

/// Follows an operation, or the latest one of an object, to its end.
async fn complete(
    cx: &Context,
    inventory: &Inventory,
    object: &Object,
    timeout: Limit,
) -> anyhow::Result<()> {
    let has_action = inventory
        .board
        .operations
        .iter()
        .any(|row| row.id == object.id);
    let unfinished = inventory
        .operations(object)
        .find(|o| !o.ended && !o.is_healthy());
    let operation = match object.kind.is_operation() || has_action {
        true => Some(object),
        false => unfinished.or(inventory.operations(object).next()),
    };
    let operation = operation
        .ok_or_else(|| anyhow::anyhow!("{} has no operation on record", object.reference))?;
    let hub = &cx.hub.within(&operation.namespace);
    let waiting = WaitOptions::at_most(timeout);
    let manifest = match operation.kind {
        Kind::RecoveryRun => {
            return run::follow(hub, inventory.resource(operation).cloned()?, waiting).await;
        }
        Kind::TestFailover => {
            let test = inventory.resource(operation).cloned()?;
            return test_failover::report(hub, test, waiting).await;
        }
        // The view of `failover --wait`, with each VM.
        Kind::FailoverRequest => {
            let request = inventory.resource(operation).cloned()?;
            return failover_status::report(&cx.hub, request, waiting).await;
        }
        Kind::RestoreRequest => json!(inventory.resource::<RestoreRequest>(operation)?),
        Kind::DisasterOperation => json!(inventory.resource::<DisasterOperation>(operation)?),
        Kind::DisasterDrill => json!(inventory.resource::<DisasterDrill>(operation)?),
        Kind::DrTest => json!(inventory.resource::<DRTest>(operation)?),
        _ => json!(inventory.resource::<DRPlacementControl>(operation)?),
    };
    let again = format!("wait {} --for completed", operation.reference);
    progress::follow(&cx.hub, &[manifest], timeout, &again).await
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;

    #[test]
    fn goals_are_read_as_typed() {
        assert_eq!(goal("rpo=2m"), Ok(Goal::Rpo(120)));
        assert_eq!(goal("rpo<30s"), Ok(Goal::Rpo(29)));
        assert_eq!(goal("cluster=west"), Ok(Goal::Cluster("west".into())));
        for wrong in ["rpo", "rpo<0", "rpo=soon", "cluster=", "ready"] {
            assert!(goal(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_status_from_before_a_request_or_a_loss_does_not_end_the_wait() {
        let is_protected = |manifests: &[serde_json::Value]| {
            let inventory = inventory(manifests);
            let shop = inventory.find(&"shop".parse().unwrap()).unwrap();
            has_reached(&inventory, shop, &Goal::Protected)
        };
        assert!(is_protected(&[config(), instance("shop")]));
        assert!(!is_protected(&[config_without("west"), instance("shop")]));

        for (lost, reached) in [("east", false), ("west", true)] {
            let all = inventory(&[config_without(lost), instance("shop")]);
            let shop = all.find(&"shop".parse().unwrap()).unwrap();
            for goal in [Goal::Rpo(u64::MAX), Goal::Cluster("east".into())] {
                assert_eq!(has_reached(&all, shop, &goal), reached, "{lost} {goal:?}");
            }
        }

        let mut shop = drpc("shop");
        assert!(is_protected(&[policy(), shop.clone()]));
        shop["spec"]["action"] = json!("Relocate");
        shop["spec"]["preferredCluster"] = json!("west");
        assert!(!is_protected(&[policy(), shop]));
    }
}
