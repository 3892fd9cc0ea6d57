//! The results of the benchmark with many VMs, as JSON and as text.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Duration;

use farshore_lab::bench::cost::Cost;
use farshore_lab::profile::Profile;
use serde::Serialize;

/// All results.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The sizes and rates of the lab.
    pub profile: Profile,
    /// Number of VMs.
    pub vms: usize,
    /// Number of groups that they are in.
    pub groups: usize,
    /// Protecting VMs that run.
    pub protect: Phase,
    /// A minute without a change.
    pub idle: Phase,
    /// A planned failover.
    pub planned: Phase,
    /// An unplanned one, while requests to the lost site hang.
    pub unplanned: Phase,
    /// A recovery point of each group.
    pub point: Phase,
    /// How many groups have a point that lacks a VM.
    #[serde(rename = "partialPoints")]
    pub partial_points: usize,
    /// Peak memory of the largest process of each name.
    #[serde(rename = "peakMiB")]
    pub peak_mib: BTreeMap<String, u64>,
}

/// One step of the benchmark.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Phase {
    /// The totals.
    #[serde(flatten)]
    pub cost: Cost,
    /// Reads and writes.
    pub requests_per_vm: f64,
    /// Writes, events among them.
    pub writes_per_vm: f64,
    #[serde(flatten)]
    failover: Option<Failover>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Failover {
    floor_seconds: f64,
    ratio_to_floor: f64,
    median_downtime_seconds: f64,
    worst_downtime_seconds: f64,
}

impl Phase {
    pub(super) fn new(cost: Cost, vms: usize) -> Self {
        Self {
            requests_per_vm: cost.requests as f64 / vms as f64,
            writes_per_vm: cost.writes as f64 / vms as f64,
            cost,
            failover: None,
        }
    }

    /// The downtimes are in ascending order.
    pub(super) fn of_failover(
        (cost, downtimes): (Cost, Vec<Duration>),
        vms: usize,
        floor_seconds: f64,
    ) -> Self {
        let seconds = |downtime: Option<&Duration>| downtime.map_or(0.0, Duration::as_secs_f64);
        let failover = Failover {
            floor_seconds,
            ratio_to_floor: cost.seconds / floor_seconds,
            median_downtime_seconds: seconds(downtimes.get(downtimes.len() / 2)),
            worst_downtime_seconds: seconds(downtimes.last()),
        };
        Self {
            failover: Some(failover),
            ..Self::new(cost, vms)
        }
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Profile: {}", self.profile)?;
        let phases = [
            ("Protect", &self.protect),
            ("Idle", &self.idle),
            ("Planned failover", &self.planned),
            ("Unplanned failover", &self.unplanned),
            ("Recovery point", &self.point),
        ];
        for (name, phase) in phases {
            writeln!(f, "{name}, {} VMs: {:.1} s", self.vms, phase.cost.seconds)?;
            if let Some(it) = &phase.failover {
                writeln!(
                    f,
                    "  {:.1} times the floor of {:.1} s",
                    it.ratio_to_floor, it.floor_seconds
                )?;
                writeln!(
                    f,
                    "  downtime of a VM: median {:.1} s, worst {:.1} s",
                    it.median_downtime_seconds, it.worst_downtime_seconds
                )?;
            }
            for (process, seconds) in &phase.cost.cpu_seconds {
                writeln!(f, "  processor time of {process}: {seconds:.1} s")?;
            }
            writeln!(
                f,
                "  for each VM: {:.1} requests, {:.1} of them writes",
                phase.requests_per_vm, phase.writes_per_vm
            )?;
            for (kind, count) in &phase.cost.by_kind {
                let each = *count as f64 / self.vms as f64;
                if each >= 0.5 {
                    writeln!(f, "{each:>10.1}  {kind}")?;
                }
            }
        }
        if self.partial_points > 0 {
            writeln!(
                f,
                "  partial in {} of {} groups",
                self.partial_points, self.groups
            )?;
        }
        for (process, mib) in &self.peak_mib {
            writeln!(f, "Peak memory of {process}: {mib} MiB")?;
        }
        Ok(())
    }
}
