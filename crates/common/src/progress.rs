//! The progress of work that grows with the data, and the rule for when such work times out. All engines and plans use it.
//!
//! - A timeout that a user chose counts all time.
//! - A default timeout counts from the last progress. A stored value that equals its default is the default.
//! - While production is stopped and can still roll back, the deadline is fixed beforehand.

use std::fmt;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use crate::{meta, words};

/// The shortest time between two changes of a [`Progress`], each of which costs a write.
const REPORT_INTERVAL: SignedDuration = SignedDuration::from_secs(10);
/// How many times longer than predicted a copy may take while production is stopped.
const PREDICTION_MARGIN: i32 = 2;
/// The least rate that is assumed for storage that copies a clone in full.
const SLOWEST_CLONE_BYTES_PER_SECOND: i64 = 25 << 20;

/// How far a copy of data has come.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Progress {
    /// The most bytes that were done so far.
    pub bytes_done: i64,
    /// The bytes to do in all, as far as they are known.
    pub bytes_total: i64,
    /// When the remaining work last shrank, or was first seen.
    pub last_progress_time: Time,
    /// The recent rate, once it has been measured.
    pub bytes_per_second: Option<i64>,
    /// The time left at that rate, from `lastProgressTime`.
    pub seconds_left: Option<i64>,
}

impl Progress {
    /// The record after an observation. `done` is the total less the remaining work, not a counter of bytes sent.
    ///
    /// Only a new maximum is progress, so work that is undone and repeated does not extend a timeout. Pass no `before` for
    /// a new piece of work. If the work could not be observed, keep the old record.
    pub fn observe(before: Option<&Self>, done: i64, total: i64, now: Timestamp) -> Self {
        let total = total.max(0);
        let done = done.clamp(0, total);
        let time = meta::time(now);
        let mut rate = None;
        if let Some(before) = before {
            let gained = done.saturating_sub(before.bytes_done);
            let elapsed = time.0.duration_since(before.last_progress_time.0);
            if gained <= 0 || (elapsed < REPORT_INTERVAL && done < total) {
                let mut kept = before.clone();
                // More work is no progress, but the record must not pass for complete.
                if before.is_complete() && total > before.bytes_total {
                    (kept.bytes_total, kept.seconds_left) = (total, None);
                }
                return kept;
            }
            let latest = gained / elapsed.as_secs().max(1);
            // Peers report in bursts, so one interval alone would make the time left jump.
            let smoothed = before.bytes_per_second.unwrap_or(latest).midpoint(latest);
            rate = Some(smoothed.max(1));
        }
        Self {
            bytes_done: done,
            bytes_total: total,
            last_progress_time: time,
            bytes_per_second: rate,
            seconds_left: rate.map(|rate| (total - done) / rate),
        }
    }

    /// The progress of several copies that run at the same time.
    pub fn sum<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Option<Self> {
        parts.into_iter().cloned().reduce(|sum, part| Self {
            bytes_done: sum.bytes_done.saturating_add(part.bytes_done),
            bytes_total: sum.bytes_total.saturating_add(part.bytes_total),
            bytes_per_second: [&sum, &part]
                .into_iter()
                .filter(|one| !one.is_complete())
                .filter_map(|one| one.bytes_per_second)
                .reduce(i64::saturating_add),
            seconds_left: sum.time_left().zip(part.time_left()).map(|(a, b)| a.max(b)),
            last_progress_time: sum.last_progress_time.max(part.last_progress_time),
        })
    }

    fn time_left(&self) -> Option<i64> {
        if self.is_complete() {
            Some(0)
        } else {
            self.seconds_left
        }
    }

    /// Whether no known work remains.
    pub fn is_complete(&self) -> bool {
        self.bytes_done >= self.bytes_total
    }

    /// When the remaining work last shrank.
    pub fn last_progress(&self) -> Timestamp {
        self.last_progress_time.0
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (done, total) = (self.bytes_done, self.bytes_total);
        write!(f, "{} of {}", words::bytes(done), words::bytes(total))?;
        match self.seconds_left {
            Some(left) if !self.is_complete() => write!(f, ", about {} left", rounded(left)),
            _ => Ok(()),
        }
    }
}

/// An estimated number of seconds, no more precise than an estimate is: `40 s`, `12 min`, `3 h 5 min`.
pub fn rounded(seconds: i64) -> String {
    let minutes = seconds.saturating_add(30) / 60;
    match (minutes / 60, minutes % 60) {
        _ if seconds < 120 => format!("{} s", seconds.max(1)),
        (0, minutes) => format!("{minutes} min"),
        (hours, 0) => format!("{hours} h"),
        (hours, minutes) => format!("{hours} h {minutes} min"),
    }
}

/// The last whole minute in which clones of this size may have been copying. CSI reports no bytes of that work.
pub fn last_clone_progress(began: Timestamp, bytes: i64, now: Timestamp) -> Timestamp {
    let elapsed = now.duration_since(began).as_secs();
    let seconds = elapsed.min(bytes / SLOWEST_CLONE_BYTES_PER_SECOND);
    began + SignedDuration::from_mins(seconds.div_euclid(60))
}

/// A time limit, and whether a user chose it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeout {
    limit: SignedDuration,
    chosen: bool,
}

impl Timeout {
    /// API servers store defaults, so only another value shows a user's choice.
    pub fn new(stored: Option<SignedDuration>, default: SignedDuration) -> Self {
        let limit = stored.unwrap_or(default);
        Self {
            limit,
            chosen: limit != default,
        }
    }

    /// Its length.
    pub fn limit(self) -> SignedDuration {
        self.limit
    }

    /// Whether a user chose it. Progress then does not extend it.
    pub fn is_chosen(self) -> bool {
        self.chosen
    }

    /// When work times out while production runs, or can no longer roll back.
    pub fn deadline(self, started: Timestamp, last_progress: Option<Timestamp>) -> Timestamp {
        let from = match last_progress {
            Some(at) if !self.chosen => at.max(started),
            _ => started,
        };
        from.saturating_add(self.limit).unwrap_or(Timestamp::MAX)
    }

    /// How long production may stay stopped before it is rolled back, whatever the progress. `predicted_copy` is the
    /// copying that must happen meanwhile, as predicted before the stop.
    pub fn while_stopped(self, predicted_copy: SignedDuration) -> SignedDuration {
        if self.chosen {
            return self.limit;
        }
        let copy = predicted_copy.max(SignedDuration::ZERO);
        self.limit
            .saturating_add(copy.saturating_mul(PREDICTION_MARGIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: i64 = 1 << 30;
    const DEFAULT: SignedDuration = SignedDuration::from_secs(300);

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    /// A copy of 1 TiB after these observations of a second and the GiB done.
    fn after(observations: &[(i64, i64)]) -> Progress {
        let observe = |before: Option<Progress>, (second, done): &(i64, i64)| {
            Some(Progress::observe(
                before.as_ref(),
                done * GIB,
                1024 * GIB,
                at(*second),
            ))
        };
        observations.iter().fold(None, observe).unwrap()
    }

    #[test]
    fn only_a_default_timeout_is_extended_by_progress() {
        let chosen = Some(SignedDuration::from_secs(600));
        for (stored, deadline, stopped) in [
            (None, 5300, 500),
            (Some(DEFAULT), 5300, 500),
            (chosen, 600, 600),
        ] {
            let timeout = Timeout::new(stored, DEFAULT);
            assert_eq!(timeout.deadline(at(0), Some(at(5000))), at(deadline));
            let copy = SignedDuration::from_secs(100);
            assert_eq!(timeout.while_stopped(copy).as_secs(), stopped);
        }
    }

    #[test]
    fn repeated_work_is_no_progress() {
        let repeated = after(&[(0, 0), (60, 50), (120, 10), (180, 50)]);
        assert_eq!(repeated, after(&[(0, 0), (60, 50)]));
    }

    #[test]
    fn only_the_end_is_reported_at_once() {
        assert_eq!(after(&[(0, 0), (5, 1)]), after(&[(0, 0)]));
        assert!(after(&[(0, 0), (5, 1024)]).is_complete());
    }

    #[test]
    fn work_that_has_not_begun_has_no_time_left() {
        let finished = after(&[(0, 0), (100, 1024)]);
        let beside = Progress::sum([&finished, &after(&[(0, 0)])]).unwrap();
        let added = Progress::observe(Some(&finished), 1024 * GIB, 2048 * GIB, at(200));
        for both in [beside, added] {
            assert_eq!((both.bytes_total, both.seconds_left), (2048 * GIB, None));
            assert_eq!(both.last_progress(), at(100));
        }
    }

    #[test]
    fn the_time_left_follows_from_the_rate() {
        let slow = after(&[(0, 0), (96, 24)]);
        assert!(
            slow.to_string().ends_with(", about 1 h 7 min left"),
            "{slow}"
        );
        let sum = Progress::sum([&slow, &after(&[(0, 0), (100, 1024)])]).unwrap();
        assert_eq!(sum.bytes_done, 1048 * GIB);
        assert_eq!(sum.bytes_per_second, Some(GIB / 4));
        assert_eq!(sum.seconds_left, Some(4000));
        assert_eq!(sum.last_progress(), at(100));
    }
}
