//! Predicts the time of each step of an operation from the workload's earlier ones.

use farshore_common::words;
use farshore_plan_core::{SAMPLES, median};

use super::{Details, Operation, Sort, StepState, seconds};
use crate::board::Health;

impl Details {
    /// Its row, with the measured steps that predict those of later operations.
    pub(super) fn into_row(self) -> Operation {
        let done = self.steps.into_iter();
        let times = done.filter(|step| step.state == StepState::Done);
        let times = times.filter_map(|step| {
            let took = seconds(step.start_time.as_ref(), step.end_time.as_ref())?;
            Some((step.name, took))
        });
        Operation {
            step_seconds: times.collect(),
            ..self.operation
        }
    }

    /// A workload's first unplanned failover is often the one that matters, so failovers of another type stand in.
    pub fn predict(&mut self, newest_first: &[Operation]) {
        let own = &self.operation;
        let is_earlier = |other: &&Operation| {
            (&other.subject, other.sort) == (&own.subject, own.sort)
                && other.point.is_some() == own.point.is_some()
                && other.id != own.id
                && other.verdict.health == Health::Ok
                && !other.step_seconds.is_empty()
                && other.end_time.is_some()
                && other.end_time <= own.creation_time
        };
        let earlier = Vec::from_iter(newest_first.iter().filter(is_earlier));
        let is_alike = |other: &&Operation| match own.sort {
            Sort::Failover => other.unplanned == own.unplanned,
            _ => other.title == own.title,
        };
        let alike = Vec::from_iter(earlier.iter().copied().filter(is_alike));
        let (samples, caveat) = match own.sort {
            Sort::Failover if alike.is_empty() && own.unplanned => (
                earlier,
                " No unplanned failover is on record, so it may differ.",
            ),
            Sort::Failover if alike.is_empty() => (
                earlier,
                " No planned failover is on record, so it may differ.",
            ),
            _ => (alike, ""),
        };
        for step in &mut self.steps {
            let times = samples
                .iter()
                .filter_map(|o| o.step_seconds.get(&step.name));
            step.predicted_seconds = median(times.copied().collect());
        }
        if self.steps.iter().any(|s| s.predicted_seconds.is_some()) {
            let names = Vec::from_iter(samples.iter().take(SAMPLES).map(|other| &other.name));
            self.predicted_from = Some(format!("Predicted from {}.{caveat}", words::list(&names)));
        }
    }
}
