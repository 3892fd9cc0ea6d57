//! The demo of [ransomware](crate::ransomware).

use std::path::Path;

use anyhow::Result;
use farshore_lab::demo::{Timeline, print_checks};
use futures::future::LocalBoxFuture;
use tokio::time::Instant;

use super::runs::follow;
use crate::CombinedLab;
use crate::plans::Planner;
use crate::ransomware::{Part, Story, protect};

const PROBE_SECONDS: u32 = 20;

fn heading(part: Part) -> &'static str {
    match part {
        Part::Keep => "Keep recovery points of both",
        Part::Attack => "Ransomware scrambles the shop, and replication copies the damage to west",
        Part::TestNewest => "Test the newest points in isolation. Their probes must fail",
        Part::TestEarlier => "Test the points from before the attack",
        Part::Restore => "Restore the plan to that time",
    }
}

/// Runs the demo in a lab with Site Recovery, Testudo and the plan operator, and returns whether every check passed.
pub fn run<'a>(
    lab: &'a CombinedLab,
    dir: &'a Path,
    start: Instant,
) -> LocalBoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let title = "Start three clusters, with Site Recovery and Testudo on the hub";
        let timeline = Timeline::begin(start, title, dir, "get recoveryruns -A");
        timeline.heading(
            "Protect a shop on east: a database VM with two disks, and a Testudo namespace",
        );
        Box::pin(protect(lab, PROBE_SECONDS)).await?;
        let planner = Planner::on(&lab.lab, "hub");
        let print = |line: &str| timeline.line(line);
        let mut story = Story::new(lab, &print);
        for part in Part::ALL {
            timeline.heading(heading(part));
            follow(&timeline, &planner, story.play(part)).await?;
        }
        timeline.heading("Checks");
        let mut checks = Vec::from_iter(story.checks.into_iter().map(|it| (it.text, it.holds)));
        let violations = Vec::from_iter(lab.check_invariants().err().map(|e| e.to_string()));
        checks.push((
            "No engine broke an invariant.".into(),
            violations.is_empty(),
        ));
        Ok(print_checks(&checks, &violations))
    })
}
