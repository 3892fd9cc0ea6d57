//! Planned failovers and floors in turns, in one lab. Each begins when the clusters have settled.
//!
//! Both go from west to east and back, so that the managers find the VMs where they left them.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::bench::cost::Cost;
use farshore_lab::lab::Lab;
use farshore_lab::objects::name_of;
use farshore_lab::topology::CLUSTERS;
use farshore_lab::wait::eventually;
use farshore_workload::MARK_DELAY;
use futures::{StreamExt, TryStreamExt, stream};
use kube::runtime::watcher::Event;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::floor::{self, Floor};
use super::setup::all_ready;
use crate::user::{User, Vm, has_ended};

/// FailoverRequests that are created at a time.
const AT_ONCE: usize = 16;
/// As long as an agent waits before it repeats a step.
const QUIET: Duration = Duration::from_secs(5);
const THERE_AND_BACK: [(&str, &str); 2] = [("west", "east"), ("east", "west")];

/// Waits until no process of Farshore has written for a while.
pub(super) async fn settle(lab: &Lab) -> Result<()> {
    eventually("the clusters to settle", || async {
        let pause = async {
            sleep(QUIET).await;
            Ok(())
        };
        let (cost, ()) = Cost::of(lab, pause).await?;
        Ok((cost.writes == 0).then_some(()))
    })
    .await
}

/// The costs of two planned failovers.
pub(super) async fn failovers(
    user: &User<'_>,
    groups: &[String],
    vms: &[Vm],
    round: usize,
) -> Result<Vec<Cost>> {
    let (mut costs, label) = (Vec::new(), format!("round-{round}"));
    for (_, target) in THERE_AND_BACK {
        settle(user.lab).await?;
        let failover = fail_over(user, groups, &label, target, "planned");
        costs.push(Cost::of(user.lab, failover).await?.0);
        let marks = sleep(MARK_DELAY);
        has_every_write(user, target, vms).await?;
        for group in groups {
            user.group_ready(group).await?;
        }
        // Otherwise the next failover would find the claims marked as it needs them.
        marks.await;
    }
    settle(user.lab).await?;
    Ok(costs)
}

/// The costs of two floors. The managers are removed for them, and installed again.
pub(super) async fn floors(user: &User<'_>, groups: &[String], vms: &[Vm]) -> Result<Vec<Cost>> {
    let (lab, mut costs) = (user.lab, Vec::new());
    let installed = floor::remove_managers(user).await?;
    for (source, target) in THERE_AND_BACK {
        settle(lab).await?;
        let floor = Floor::watch(user, source, target).await?;
        costs.push(Cost::of(lab, floor.run()).await?.0);
        has_every_write(user, target, vms).await?;
    }
    settle(lab).await?;
    lab.install_zone_controller(true).await?;
    for (cluster, kind, name) in installed {
        eventually(&format!("{kind} {name} on {cluster}"), || async {
            let all = lab.objects(cluster, kind, "").list("").await?;
            Ok(all
                .iter()
                .any(|object| name_of(object) == name)
                .then_some(()))
        })
        .await?;
    }
    for cluster in CLUSTERS {
        lab.until_all(cluster, "Deployment", "Available").await?;
    }
    roles_are_adopted(user).await?;
    all_ready(user, groups).await?;
    Ok(costs)
}

/// Waits until the new manager leads, and every request has the epoch that the floor gave its disks.
async fn roles_are_adopted(user: &User<'_>) -> Result<()> {
    let resources = user
        .lab
        .objects("west", "DRBDResource", "")
        .list("")
        .await?;
    for resource in resources {
        let (vm, epoch) = (floor::vm_of(&resource), &resource["spec"]["roleEpoch"]);
        let has_epoch = |request: &serde_json::Value| request["status"]["roleEpoch"] == *epoch;
        let requests = user.hub("ProtectionRequest");
        requests.until(&vm, user.patience(), &has_epoch).await?;
    }
    Ok(())
}

/// Asks all groups at once, and waits until each has completed.
pub(super) async fn fail_over(
    user: &User<'_>,
    groups: &[String],
    label: &str,
    target: &str,
    type_: &str,
) -> Result<()> {
    let name = |group: &String| format!("{group}-{label}-to-{target}");
    let create = async |group: &String| {
        let mut manifest = user.failover_manifest(&name(group), group, target);
        manifest["spec"]["failoverType"] = json!(type_);
        user.apply("hub", &manifest).await.map(drop)
    };
    let all = stream::iter(groups).map(Ok);
    all.try_for_each_concurrent(AT_ONCE, create).await?;
    // A watch, as the floor has. The request lists every VM, so polling it would take time from the failover.
    let mut open = BTreeSet::from_iter(groups.iter().map(name));
    let mut events = user.hub("FailoverRequest").events();
    while !open.is_empty() {
        let event = timeout(user.patience().1, events.next())
            .await
            .ok()
            .flatten();
        let event = event.with_context(|| format!("timed out waiting for {open:?}"))?;
        if let Event::Apply(request) | Event::InitApply(request) = event
            && has_ended(&request)
        {
            open.remove(name_of(&request));
        }
    }
    for group in groups {
        user.failover_completed(&name(group)).await?;
    }
    Ok(())
}

pub(super) async fn has_every_write(user: &User<'_>, cluster: &str, vms: &[Vm]) -> Result<()> {
    for vm in vms {
        user.vm_runs(cluster, vm).await?;
        for (disk, verdict) in user.verify(cluster, vm).await? {
            let is_whole = verdict.is_complete() && verdict.present > 0;
            ensure!(
                is_whole,
                "disk {disk} of VM {} has lost data: {verdict:?}",
                vm.key()
            );
        }
    }
    Ok(())
}
