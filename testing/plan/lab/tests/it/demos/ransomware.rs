//! A plan for a time, through both engines that keep recovery points.

use std::path::Path;

use anyhow::Result;
use farshore_plan_lab::ransomware::ENGINES;
use farshore_plan_lab::{CombinedLab, Options, demo};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::options;

#[tokio::test(start_paused = true)]
async fn the_shop_is_restored_to_the_points_that_a_test_has_verified() -> Result<()> {
    let own = Options {
        plans: true,
        ..Options::default()
    };
    let lab = CombinedLab::start(options(), ENGINES, own, CancellationToken::new()).await?;
    assert!(demo::ransomware::run(&lab, Path::new(".farshore"), Instant::now()).await?);
    Ok(())
}
