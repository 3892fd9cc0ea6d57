//! Keeps a recent report of the node's DRBD in the log, where `gather` finds it.

use std::time::Duration;

use farshore_runtime::Process;
use farshore_runtime::node_report::NodeReport;
use tokio::time::{Instant, sleep};

use crate::kernel::SharedKernel;

/// Between two looks at the kernel.
const LOOK: Duration = Duration::from_secs(5);
/// An unchanged state is reported again after this long: counters move, and logs are rotated.
const REPEAT: Duration = Duration::from_secs(600);
/// Reports take no more of the log than this, however a link flaps.
const BYTES_PER_SECOND: u64 = 1024;

/// Reports until the process shuts down.
pub(crate) async fn run(process: &Process, kernel: &SharedKernel) {
    // A simulation keeps no logs.
    if !process.clock.is_virtual() {
        process
            .shutdown
            .run_until_cancelled(report(process, kernel))
            .await;
    }
}

async fn report(process: &Process, kernel: &SharedKernel) {
    let (mut reported, mut due) = (None, Instant::now());
    loop {
        let mut state = kernel.status().await;
        for resource in state.iter_mut().flatten() {
            (resource.out_of_sync_bytes, resource.sync_percent) = (0, 0);
        }
        let mut pause = LOOK;
        if reported.as_ref() != Some(&state) || due <= Instant::now() {
            let report = NodeReport {
                at: process.clock.now(),
                files: kernel.report().await,
            };
            match report.to_line() {
                Ok(line) => {
                    tracing::info!("{line}");
                    pause = pause.max(Duration::from_secs(line.len() as u64 / BYTES_PER_SECOND));
                }
                Err(error) => tracing::warn!(%error, "the state of DRBD cannot be reported"),
            }
            (reported, due) = (Some(state), Instant::now() + REPEAT);
        }
        sleep(pause).await;
    }
}
