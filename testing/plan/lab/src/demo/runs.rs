//! Prints the progress of runs.

use anyhow::{Result, bail};
use farshore_lab::demo::Timeline;
use farshore_lab::objects::{items, text};
use futures::StreamExt;
use serde_json::Value;

use crate::plans::Planner;

/// Prints the actions of a run whose state has changed.
pub fn show(timeline: &Timeline, run: &Value) {
    for step in items(&run["status"]["steps"]).filter(|s| s["state"] != "Pending") {
        timeline.status(text(&step["name"]), text(&step["state"]).into());
    }
}

/// Shows each run that has not ended, until `work` is done.
pub async fn follow<T>(
    timeline: &Timeline,
    planner: &Planner,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let changes = planner.runs.changes().for_each(|(run, _)| {
        if run["status"]["completionTime"].is_null() {
            show(timeline, &run);
        }
        async {}
    });
    tokio::select! {
        biased;
        () = changes => bail!("the watch of the runs ended"),
        done = work => done,
    }
}
