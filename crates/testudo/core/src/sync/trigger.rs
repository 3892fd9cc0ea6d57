//! When a run starts.

use farshore_common::text::given;
use farshore_common::time;
use farshore_testudo_api::sync::Cause;
use jiff::Timestamp;

use super::{AnySync, Observed, points};
use crate::schedule::Schedule;

impl AnySync {
    fn schedule(&self) -> Option<Result<Schedule, String>> {
        let expression = given(&self.trigger.schedule)?;
        Some(Schedule::parse(
            expression,
            self.trigger.time_zone.as_deref(),
        ))
    }

    /// The first tick after a moment.
    pub(super) fn tick(&self, after: Timestamp) -> Option<Timestamp> {
        self.schedule().filter(|_| !self.paused)?.ok()?.next(after)
    }

    pub(super) fn manual(&self) -> Option<&str> {
        given(&self.trigger.manual).filter(|stamp| time::timestamp(stamp).is_some())
    }

    /// The message of the condition `InvalidTrigger`.
    pub(super) fn invalid_trigger(&self) -> Option<String> {
        match given(&self.trigger.manual) {
            Some(stamp) if self.manual().is_none() => Some(format!(
                "trigger.manual {stamp:?} is not an RFC 3339 timestamp. To get one, run: date -u +%FT%TZ"
            )),
            _ => self.schedule()?.err(),
        }
    }
}

impl Observed {
    /// Why a run starts now, if one does.
    pub fn due(&self) -> Option<Cause> {
        let (sync, status) = (&self.sync, &self.sync.status);
        if status.run.is_some() {
            None
        } else if self.wants_repair() || self.point_to_restore().is_some() {
            Some(Cause::Repair)
        } else if (!self.is_locked() || self.is_last_sync(&sync.trigger.manual))
            && sync.manual().is_some()
            && sync.trigger.manual != status.observed_manual
        {
            Some(Cause::Manual)
        } else {
            self.next_run()
                .filter(|(at, _)| *at <= self.now)
                .map(|(_, cause)| cause)
        }
    }

    pub(super) fn wants_repair(&self) -> bool {
        let asked = &self.sync.trigger.repair;
        given(asked).is_some() && *asked != self.sync.status.observed_repair
    }

    /// The next run that nobody has to ask for. Ticks count from the end of the last run: those during it are skipped,
    /// and however many an outage took give one run.
    pub(super) fn next_run(&self) -> Option<(Timestamp, Cause)> {
        let status = &self.sync.status;
        if self.sync.paused || self.is_locked() {
            return None;
        }
        let Some(ended) = status
            .history
            .last()
            .and_then(|run| run.completion_time.as_ref())
        else {
            return Some((Timestamp::MIN, Cause::Initial));
        };
        let tick = self.sync.tick(ended.0).map(|at| (at, Cause::Schedule));
        let retry = status
            .next_retry_time
            .as_ref()
            .map(|at| (at.0, Cause::Retry));
        let for_point = match (status.history.last(), &self.points.data_run) {
            (Some(last), Some(data)) if !points::goes_with(last, data) => {
                Some((data.start_time.0, Cause::Schedule))
            }
            _ => None,
        };
        tick.into_iter().chain(retry).chain(for_point).min()
    }
}
