//! From a power cut to a served client. The times are virtual, so they count the product's own waits and no more.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use farshore_plan_lab::{CombinedLab, Options, demo};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{VMS, options};

#[tokio::test(start_paused = true)]
async fn a_client_is_served_a_minute_and_a_boot_after_a_power_cut() -> Result<()> {
    let own = Options {
        plans: true,
        ..Options::default()
    };
    let lab = CombinedLab::start(options(), VMS, own, CancellationToken::new()).await?;
    let (passed, figures) =
        demo::unattended::run(&lab, Path::new(".farshore"), Instant::now()).await?;
    assert!(passed);
    assert!(figures.pause <= Duration::from_secs(10), "{figures:?}");
    assert!(
        figures.outage <= Duration::from_secs(60) + figures.boot,
        "{figures:?}"
    );
    Ok(())
}
