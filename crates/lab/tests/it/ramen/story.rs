//! The demo's story on each transport: enable, failover, return, relocate, join, disable.

use std::path::Path;

use anyhow::{Result, ensure};
use farshore_lab::ramen::{Options, Transport, demo};
use tokio::time::Instant;

use super::lab_of;

async fn tell(transport: Transport) -> Result<()> {
    let options = Options {
        transport,
        ..Options::default()
    };
    let user = lab_of(options).await?;
    let kept = demo::run(user.lab.clone(), Path::new(""), Instant::now()).await;
    let violations = user.ramen.oracle.take_violations();
    ensure!(kept?, "a promise was broken: {violations:#?}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_demo_keeps_its_promises_through_open_cluster_management() -> Result<()> {
    tell(Transport::Ocm).await
}

#[tokio::test(start_paused = true)]
async fn the_demo_keeps_its_promises_with_direct_access() -> Result<()> {
    tell(Transport::Direct).await
}
