//! Protects many VMs as one group, idles, fails over planned and unplanned, and measures the floor.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use farshore_lab::bench::cost::{Cost, note_peaks};
use farshore_lab::bench::{operator_program, real_time};
use farshore_lab::lab::LabOptions;
use farshore_lab::servers::ServerKind;
use farshore_lab::topology::node_names;
use futures::future::{LocalBoxFuture, try_join_all};
use serde_json::json;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::downtime::Instances;
use super::floor;
use super::report::{Phase, Report};
use crate::lab::SiteRecoveryLab;
use crate::user::{User, Vm};

/// Most nodes of each site, and the VMs of each.
const NODES: usize = 20;
const VMS_PER_NODE: usize = 50;
/// Long enough for every periodic task but the slowest.
const IDLE: Duration = Duration::from_secs(60);
/// What follows a step by itself has ended after this time.
const SETTLE: Duration = Duration::from_secs(10);

/// Runs in real time, with each control plane as a program of its own.
pub fn run(count: usize, engine: ServerKind) -> LocalBoxFuture<'static, Result<Report>> {
    Box::pin(async move {
        let (program, (options, _dir)) = (operator_program("site-recovery")?, real_time()?);
        let options = sized(LabOptions { engine, ..options }, count);
        let shutdown = CancellationToken::new();
        let _end = shutdown.clone().drop_guard();
        let lab = SiteRecoveryLab::bare(options, shutdown).await?;
        lab.processes.subprocesses().with(program);
        lab.install_zone_controller(true).await?;
        let report = all_steps(&lab, count).await;
        lab.clusters
            .values()
            .for_each(|cluster| cluster.server.stop());
        report
    })
}

/// The same under tokio's paused clock, where only the counts mean something.
pub fn in_virtual_time(count: usize) -> LocalBoxFuture<'static, Result<Report>> {
    Box::pin(async move {
        let options = sized(LabOptions::virtual_time(1), count);
        all_steps(
            &SiteRecoveryLab::start(options, CancellationToken::new()).await?,
            count,
        )
        .await
    })
}

async fn all_steps(lab: &SiteRecoveryLab, count: usize) -> Result<Report> {
    let (user, vms) = (&User::new(lab, "metro"), &many_vms(count));
    let mut peak_mib = BTreeMap::new();
    user.create_zone().await?;
    create_all(user, vms).await?;
    let (protect, ()) = Cost::of(lab, protect_all(user, vms)).await?;
    user.create_group("shop", vms).await?;
    sleep(SETTLE).await;
    let (idle, ()) = Cost::of(lab, async {
        sleep(IDLE).await;
        Ok(())
    })
    .await?;

    let instances = Instances::watch(lab, Some("east"), "west", count);
    let failover = user.fail_over("to-west", "shop", "west");
    let planned = Cost::of(lab, instances.during(failover)).await?;
    has_every_write(user, "west", vms).await?;
    user.group_ready("shop").await?;
    sleep(SETTLE).await;
    note_peaks(lab, &mut peak_mib)?;

    lab.set_site("west", false).await?;
    // A site without power does not refuse a connection: it lets every request wait.
    let lost = &lab.cluster("west").server;
    lost.set_latency(Duration::from_secs(3600));
    lost.set_down(false);
    let instances = Instances::watch(lab, None, "east", count);
    let failover = user.fail_over_unplanned("west-is-lost", "shop", "east");
    let unplanned = Cost::of(lab, instances.during(failover)).await?;
    has_every_write(user, "east", vms).await?;
    note_peaks(lab, &mut peak_mib)?;

    // The floor comes last, because it removes the control plane.
    lost.set_down(true);
    lost.set_latency(Duration::ZERO);
    lab.set_site("west", true).await?;
    floor::prepare(user, count).await?;
    sleep(SETTLE).await;
    let floor = floor::run(user, "east", "west").await?.as_secs_f64();
    has_every_write(user, "west", vms).await?;
    Ok(Report {
        vms: count,
        protect: Phase::new(protect, count),
        idle: Phase::new(idle, count),
        planned: Phase::of_failover(planned, count, floor),
        unplanned: Phase::of_failover(unplanned, count, floor),
        peak_mib,
    })
}

async fn has_every_write(user: &User<'_>, cluster: &str, vms: &[Vm]) -> Result<()> {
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

fn nodes(count: usize) -> usize {
    count.div_ceil(VMS_PER_NODE).min(NODES)
}

fn sized(mut options: LabOptions, count: usize) -> LabOptions {
    options.nodes = nodes(count);
    // The writes of the guests are not what is measured.
    options.timings.guest_write = Duration::from_secs(30);
    options
}

fn many_vms(count: usize) -> Vec<Vm> {
    Vec::from_iter((0..count).map(|i| Vm::new("shop", &format!("vm{i:04}"), 1, 4)))
}

async fn create_all(user: &User<'_>, vms: &[Vm]) -> Result<()> {
    let (count, nodes) = (nodes(vms.len()), user.lab.objects("east", "Node", ""));
    // The lab's scheduler takes the first node that fits.
    let only = async |open: Option<usize>| {
        for (at, node) in node_names("east", count).enumerate() {
            let cordoned = open.is_some_and(|open| open != at);
            nodes
                .patch(&node, json!({"spec": {"unschedulable": cordoned}}))
                .await?;
        }
        anyhow::Ok(())
    };
    for (batch, some) in vms.chunks(VMS_PER_NODE).enumerate() {
        only(Some(batch % count)).await?;
        try_join_all(some.iter().map(|vm| user.create_vm("east", vm))).await?;
    }
    only(None).await
}

/// Protects a node's VMs at a time, as folders of manifests would.
async fn protect_all(user: &User<'_>, vms: &[Vm]) -> Result<()> {
    for some in vms.chunks(VMS_PER_NODE) {
        for vm in some {
            user.apply("hub", &user.protection_manifest(vm, "east", "Online"))
                .await?;
        }
        for vm in some {
            user.protected(vm).await?;
        }
    }
    Ok(())
}
