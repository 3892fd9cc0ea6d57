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
    /// Further planned failovers, beside the floor. None without rounds.
    pub comparison: Option<Comparison>,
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
    median_downtime_seconds: f64,
    worst_downtime_seconds: f64,
}

/// Planned failovers and floors that took turns.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Comparison {
    failover_seconds: Spread,
    floor_seconds: Spread,
    /// Of each failover to the floor of the same round and direction.
    ratio_to_floor: Spread,
    /// Each failover with its floor.
    pairs: Vec<(Cost, Cost)>,
}

#[derive(Debug, PartialEq, Serialize)]
struct Spread {
    median: f64,
    least: f64,
    most: f64,
}

impl Spread {
    fn new(values: impl Iterator<Item = f64>) -> Option<Self> {
        let mut sorted = Vec::from_iter(values);
        sorted.sort_by(f64::total_cmp);
        let (least, most, count) = (*sorted.first()?, *sorted.last()?, sorted.len());
        Some(Self {
            median: sorted[(count - 1) / 2].midpoint(sorted[count / 2]),
            least,
            most,
        })
    }
}

impl Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.2} ({:.2} to {:.2})",
            self.median, self.least, self.most
        )
    }
}

impl Comparison {
    pub(super) fn new(pairs: Vec<(Cost, Cost)>) -> Option<Self> {
        let seconds = || (pairs.iter()).map(|(failover, floor)| (failover.seconds, floor.seconds));
        Some(Self {
            failover_seconds: Spread::new(seconds().map(|(failover, _)| failover))?,
            floor_seconds: Spread::new(seconds().map(|(_, floor)| floor))?,
            ratio_to_floor: Spread::new(seconds().map(|(failover, floor)| failover / floor))?,
            pairs,
        })
    }
}

impl Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "Planned failovers in turns with the floor; the median and the range of {}:",
            self.pairs.len()
        )?;
        writeln!(f, "  failover: {} s", self.failover_seconds)?;
        writeln!(f, "  floor: {} s", self.floor_seconds)?;
        writeln!(f, "  ratio: {}", self.ratio_to_floor)?;
        let describe = |cost: &Cost| {
            let processor = cost
                .cpu_seconds
                .values()
                .fold(0.0, |sum, seconds| sum + seconds);
            format!(
                "{:.1} s, with {processor:.1} s of processor time and {} requests",
                cost.seconds, cost.requests
            )
        };
        for (failover, floor) in &self.pairs {
            writeln!(f, "    {}; floor {}", describe(failover), describe(floor))?;
        }
        Ok(())
    }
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
    pub(super) fn of_failover((cost, downtimes): (Cost, Vec<Duration>), vms: usize) -> Self {
        let seconds = |downtime: Option<&Duration>| downtime.map_or(0.0, Duration::as_secs_f64);
        let failover = Failover {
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
        if let Some(comparison) = &self.comparison {
            write!(f, "{comparison}")?;
        }
        for (process, mib) in &self.peak_mib {
            writeln!(f, "Peak memory of {process}: {mib} MiB")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_of_an_even_number_lies_between_the_middle_two() {
        let spread = |values: &[f64]| Spread::new(values.iter().copied()).map(|s| s.to_string());
        assert_eq!(
            spread(&[9.0, 21.0, 10.0, 8.0]).unwrap(),
            "9.50 (8.00 to 21.00)"
        );
        assert_eq!(spread(&[9.0, 21.0, 10.0]).unwrap(), "10.00 (9.00 to 21.00)");
        assert_eq!(spread(&[]), None);
    }
}
