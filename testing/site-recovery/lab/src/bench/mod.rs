//! The benchmarks of Site Recovery.

mod downtime;
mod floor;
pub mod report;
pub mod scale;

use std::time::Duration;

use anyhow::{Context, Result};
use farshore_lab::bench::{Marks, print_writes, real_time};
use farshore_lab::lab::LabOptions;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::lab::SiteRecoveryLab;
use crate::measure::measure;
use crate::user::{User, Vm};

/// Prints the start time of a lab, and the API writes of ten VMs when idle and in a failover.
pub fn overview() -> BoxFuture<'static, Result<()>> {
    Box::pin(async {
        println!("Time until `lab is ready`, with TLS, five starts:");
        for _ in 0..5 {
            let ((options, _dir), start) = (real_time()?, Instant::now());
            let _lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
            println!("  {:.2} s", start.elapsed().as_secs_f64());
        }
        in_virtual_time(ten_vms())
    })
}

async fn ten_vms() -> Result<()> {
    let lab = SiteRecoveryLab::start(LabOptions::virtual_time(1), CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    user.create_zone().await?;
    let vms = Vec::from_iter((0..10).map(|i| Vm::new("shop", &format!("vm{i:02}"), 1, 64)));
    user.protect("east", &vms, "Online").await?;
    user.create_group("shop", &vms).await?;
    sleep(Duration::from_secs(120)).await;

    let marks = Marks::now(&lab);
    sleep(Duration::from_secs(60)).await;
    println!("Ten protected VMs with one disk each, idle (Leases are not counted):");
    print_writes(&marks.writes(&lab), 1, "minute");

    let result = measure(
        &user,
        "west",
        &vms,
        user.fail_over("to-west", "shop", "west"),
    )
    .await?;
    println!("Their planned failover:");
    print_writes(&result.by_writer, vms.len(), "VM");
    Ok(())
}

/// Runs it in a runtime of its own, on this thread alone.
fn in_virtual_time(what: impl Future<Output = Result<()>>) -> Result<()> {
    tokio::task::block_in_place(|| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build();
        runtime
            .context("starting a runtime for virtual time")?
            .block_on(what)
    })
}
