//! Many applications in one global group, and their failover: how soon the vendor's word reaches all VRGs, API writes, memory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use farshore_api::ramen::meta::{CLUSTER_IMAGE, HUB_IMAGE};
use farshore_runtime::Clock;
use futures::StreamExt;
use futures::future::BoxFuture;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{App, NAMESPACE, Options, Transport, User, VGR, VRG};
use crate::bench::{memory_of, quiet_options};
use crate::engine::temporary;
use crate::lab::{CLUSTERS, Lab, LabOptions};
use crate::objects::name_of;

/// Measures in real time, with each operator as a program of its own. Virtual time would hide what computing takes.
pub fn run(vrgs: usize, transport: Transport) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let program = std::env::current_exe()
            .context("finding this program")?
            .with_file_name("farshore-operator");
        ensure!(
            program.exists(),
            "{} is missing; `cargo xtask bench ramen` builds it",
            program.display()
        );
        println!("{vrgs} VRGs of one group on each site, transport {transport:?}, in real time:");
        let dir = temporary()?;
        let options = LabOptions {
            clock: Clock::system(),
            dir: Some(dir.clone()),
            ..quiet_options(1)
        };
        let ramen = Options {
            transport,
            ..Options::default()
        };
        let measured = measure(vrgs, options, ramen, program).await;
        let _ = std::fs::remove_dir_all(dir);
        measured
    })
}

async fn measure(vrgs: usize, options: LabOptions, ramen: Options, program: PathBuf) -> Result<()> {
    let user = &User::new(Arc::new(
        Lab::with_ramen(options, ramen, CancellationToken::new()).await?,
    ))?;
    let lab = &user.lab;
    lab.processes.apart().with(program);
    lab.processes.restart(HUB_IMAGE);
    lab.processes.restart(CLUSTER_IMAGE);
    user.register().await?;
    let apps = Vec::from_iter((0..vrgs).map(|n| App::global(&format!("app{n:03}"))));
    let begun = Instant::now();
    user.protect(&apps).await?;
    println!(
        "  all deployed and protected after {} s",
        begun.elapsed().as_secs()
    );

    let (marks, begun) = (
        CLUSTERS.map(|name| lab.cluster(name).server.mark()),
        Instant::now(),
    );
    let (spread, ()) = tokio::try_join!(biased; Box::pin(promotion(user, &apps)), Box::pin(user.fail_over(&apps, "west")))?;
    println!("  all run on west after {} s", begun.elapsed().as_secs());
    user.settled(&apps, "FailedOver").await?;
    println!("  east is cleaned up after {} s", begun.elapsed().as_secs());
    println!(
        "  from the vendor's status to the last VRG that says Primary: {:.2} s",
        spread.as_secs_f64()
    );
    print_writes(lab, marks, vrgs);
    for (process, cluster, id) in lab.processes.apart().running() {
        let kib = memory_of(&id.to_string()).with_context(|| format!("{process} has restarted"))?;
        println!(
            "  peak memory of {process} on {cluster}: {} MiB",
            kib / 1024
        );
    }
    user.promises_kept()
}

/// Holds the vendor on west until every VRG there waits for it alone, and measures from its word to the last VRG.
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

/// Those of the operators, leases aside; what Open Cluster Management's agents write for them is not counted.
fn print_writes(lab: &Lab, marks: [u64; 3], vrgs: usize) {
    let (ours, mut counts) = (
        format!("system:serviceaccount:{NAMESPACE}:"),
        BTreeMap::<String, usize>::new(),
    );
    for (cluster, mark) in CLUSTERS.into_iter().zip(marks) {
        for write in lab.cluster(cluster).server.writes_since(mark) {
            if write.user.starts_with(&ours) && write.resource != "leases" {
                *counts
                    .entry(format!(
                        "{cluster}: {} {} {}",
                        write.verb, write.resource, write.subresource
                    ))
                    .or_default() += 1;
            }
        }
    }
    let each = |writes: usize| writes as f64 / vrgs as f64;
    println!(
        "  {:.1} API writes of the operators for each application",
        each(counts.values().sum())
    );
    for (what, count) in counts {
        println!("{:>10.1}  {what}", each(count));
    }
}
