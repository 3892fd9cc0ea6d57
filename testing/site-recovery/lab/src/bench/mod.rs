//! The benchmarks of Site Recovery.

mod downtime;
pub mod fleet;
mod floor;
pub mod points;
pub mod report;
mod rounds;
pub mod scale;
pub mod setup;

use std::time::Duration;

use anyhow::Result;
use farshore_lab::bench::{Marks, in_virtual_time, print_writes, real_time};
use farshore_lab::lab::LabOptions;
use farshore_lab::profile::Profile;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::lab::SiteRecoveryLab;
use crate::measure::measure;
use crate::user::{User, Vm};

/// Prints the start time of a lab, and the API writes of ten VMs when idle and in a failover.
pub fn overview(profile: Profile) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        println!("Time until `lab is ready`, with TLS, five starts:");
        for _ in 0..5 {
            let ((options, _dir), start) = (real_time()?, Instant::now());
            let _lab =
                SiteRecoveryLab::start(options.with_profile(profile), CancellationToken::new())
                    .await?;
            println!("  {:.2} s", start.elapsed().as_secs_f64());
        }
        in_virtual_time(ten_vms(profile))
    })
}

async fn ten_vms(profile: Profile) -> Result<()> {
    let lab = SiteRecoveryLab::start(
        LabOptions::virtual_time(1).with_profile(profile),
        CancellationToken::new(),
    )
    .await?;
    let user = User::new(&lab, "metro");
    user.create_zone().await?;
    let vms = Vec::from_iter((0..10).map(|i| Vm::new("shop", &format!("vm{i:02}"), 1, 64)));
    user.protect("east", &vms, "Online").await?;
    user.create_group("shop", &vms).await?;
    sleep(Duration::from_secs(120)).await;

    let marks = Marks::now(&lab);
    sleep(Duration::from_secs(60)).await;
    println!(
        "Ten protected VMs with one disk each, profile {profile}, idle (Leases are not counted):"
    );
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
