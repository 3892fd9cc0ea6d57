//! The demo's story on each transport: enable, failover, return, relocate, join, disable.

use std::path::Path;

use anyhow::{Result, ensure};
use farshore_ramen_lab::{Options, Transport, demo};
use tokio::time::Instant;

use super::lab_of;

async fn tell(transport: Transport) -> Result<()> {
    let options = Options {
        transport,
        ..Options::default()
    };
    let user = lab_of(options).await?;
    let kept = demo::run(&user, Path::new(""), Instant::now()).await;
    let violations = user.ramen.oracle.take_violations();
    ensure!(kept?, "a check failed: {violations:#?}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_demo_passes_its_checks_through_open_cluster_management() -> Result<()> {
    tell(Transport::Ocm).await
}

#[tokio::test(start_paused = true)]
async fn the_demo_passes_its_checks_with_direct_access() -> Result<()> {
    tell(Transport::Direct).await
}

#[tokio::test(start_paused = true)]
async fn a_relocation_and_a_failover_complete_while_api_servers_are_slow() -> Result<()> {
    let user = super::steps::registered(Transport::Direct).await?;
    let apps = super::steps::pair();
    user.protect(&apps).await?;
    farshore_lab::scenario::slow_down(&user.lab).await?;
    let arrive = async |action, phase, site| {
        for app in &apps {
            user.ask(app, action, site).await?;
        }
        for app in &apps {
            farshore_lab::scenario::until(phase, async || {
                let reported = user.drpc(app).await?["status"]["phase"] == phase;
                Ok(reported && user.places(app) == [site])
            })
            .await?;
        }
        anyhow::Ok(())
    };
    arrive("Relocate", "Relocated", "west").await?;
    user.settled(&apps, "Relocated").await?;
    farshore_lab::scenario::assert_no_restarts(&user.lab, &farshore_lab::topology::CLUSTERS)
        .await?;
    user.fault("west down").await?;
    arrive("Failover", "FailedOver", "east").await?;
    farshore_lab::scenario::assert_no_restarts(&user.lab, &["hub", "east"]).await
}
