//! Many applications in one global group, and their failover: how soon the vendor's status reaches all VRGs, API writes, memory.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use farshore_lab::bench::cost::Cost;
use farshore_lab::bench::{
    Marks, conditions, lab_options, operator_program, print_memory, print_writes,
};
use farshore_lab::objects::name_of;
use farshore_lab::profile::Profile;
use farshore_lab::topology::CLUSTERS;
use farshore_ramen_api::meta::{CLUSTER_IMAGE, HUB_IMAGE};
use futures::StreamExt;
use futures::future::BoxFuture;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{App, NAMESPACE, Options, Transport, User, VGR, VRG};

/// In real time, each operator is a program of its own.
pub fn run(vrgs: usize, transport: Transport, profile: Profile) -> BoxFuture<'static, Result<()>> {
    Box::pin(measure(vrgs, transport, profile))
}

async fn measure(vrgs: usize, transport: Transport, profile: Profile) -> Result<()> {
    let (mut options, _dir) = lab_options(profile)?;
    // The pods of the applications must fit.
    options.nodes = options.nodes.max(vrgs.div_ceil(200));
    println!(
        "{vrgs} VRGs of one group on each site, transport {transport:?}, {}:",
        conditions(profile)
    );
    let ramen = Options {
        transport,
        ..Options::default()
    };
    let user = &User::start(options, ramen, CancellationToken::new()).await?;
    let lab = &user.lab;
    if profile.is_quick() {
        lab.processes
            .subprocesses()
            .with(operator_program("ramen")?);
        lab.processes.restart(HUB_IMAGE);
        lab.processes.restart(CLUSTER_IMAGE);
    }
    user.register().await?;
    let apps = Vec::from_iter((0..vrgs).map(|n| App::global(&format!("app{n:03}"))));
    let begun = Instant::now();
    user.protect(&apps).await?;
    // At the interval 0m only the storage shows a first sync.
    while user.ramen.array.lacks_a_replica() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    println!(
        "  all deployed and protected after {} s",
        begun.elapsed().as_secs()
    );

    let (marks, begun) = (Marks::now(lab), Instant::now());
    let failover = async {
        let (spread, ()) = tokio::try_join!(biased; Box::pin(promotion(user, &apps)), Box::pin(user.fail_over(&apps, "west")))?;
        println!("  all run on west after {} s", begun.elapsed().as_secs());
        user.settled(&apps, "FailedOver").await.map(|_| spread)
    };
    let (cost, spread) = Cost::of(lab, failover).await?;
    println!("  east is cleaned up after {} s", begun.elapsed().as_secs());
    println!(
        "  from the vendor's status to the last VRG that reports Primary: {:.2} s",
        spread.as_secs_f64()
    );
    // The requests of Open Cluster Management's agents do not count.
    let reads = cost.reads_of("ramen") as f64 / vrgs as f64;
    println!("  API reads per application: {reads:.1}");
    print_writes(
        &marks.writes_from(lab, &format!("{NAMESPACE}:")),
        vrgs,
        "application",
    );
    print_memory(lab, &CLUSTERS)?;
    user.check_invariants()
}

/// Holds the vendor on west until every VRG there waits for it alone, and measures from its status to the last VRG.
async fn promotion(user: &User, apps: &[App]) -> Result<Duration> {
    user.ramen.set_vendor("west", |vendor| vendor.paused = true);
    for app in apps {
        user.until_vrg("west", app, |vrg| {
            vrg["status"]["protectedPVCs"][0].is_object()
        })
        .await?;
    }
    let watches = [VGR, VRG].map(|kind| {
        user.objects("west", kind, "")
            .changes()
            .map(move |(object, _)| (kind, object))
    });
    let mut changes = futures::stream::select_all(watches);
    user.ramen.set_vendor("west", |vendor| {
        (vendor.paused, vendor.delay) = (false, Duration::from_secs(5))
    });
    let (mut said, mut primary) = (None, BTreeSet::new());
    while let Some((kind, object)) = changes.next().await {
        if object["status"]["state"] == "Primary" {
            let said = *said.get_or_insert_with(Instant::now);
            if kind == VRG
                && primary.insert(name_of(&object).to_owned())
                && primary.len() == apps.len()
            {
                return Ok(said.elapsed());
            }
        }
    }
    bail!("the watches of west have ended")
}
