//! How long recovery points stay, how they thin out with age, and which one makes room at a limit.

use std::fmt;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::schedule::Schedule;
use crate::time;

/// The most points of a workload on one site, so that their list fits into its status.
pub const MOST_POINTS: usize = 500;
/// The condition of a workload whose settings ask for more than can be taken or kept. It is absent otherwise.
pub const RECOVERY_POINTS_LIMITED: &str = "RecoveryPointsLimited";

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// A Monday at 00:00 UTC, from which hours, days and weeks are counted.
const MONDAY: i64 = 4 * DAY;
/// The length and the name of each period that keeps its first point.
const PERIODS: [(i64, &str); 4] = [
    (1, "every point"),
    (HOUR, "one an hour"),
    (DAY, "one a day"),
    (7 * DAY, "one a week"),
];
/// Beyond so many points, the tools propose thinning.
const MANY_POINTS: usize = 100;

/// Keeps fewer points as they age. Beyond these ages, the first point of each week stays until the retention ends.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Thinning {
    /// How long every point stays. Default `6h`.
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = [age_rule()]))]
    pub all: Option<String>,
    /// How long the first point of each hour stays. Default `2d`.
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = [age_rule()]))]
    pub hourly: Option<String>,
    /// How long the first point of each day in UTC stays. By default, for the whole retention.
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = [age_rule()]))]
    pub daily: Option<String>,
}

/// `1m`, a month in other tools, must not pass.
fn age_rule() -> kube::core::Rule {
    time::rule(
        "IS_DURATION && [SECONDS].all(s, s == 0 || s >= 3600)",
        "must be 0s, or a duration of at least 1h in m (minutes), h, d or w, such as 48h, 30d or 2w",
    )
}

impl Thinning {
    /// The default thinning, if a schedule would keep very many points without any.
    pub fn advised(schedule: &Schedule, length: SignedDuration) -> Option<Self> {
        (Retention::plain(length).count(schedule) > MANY_POINTS).then(Self::default)
    }
}

/// A valid retention with its thinning.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Retention {
    /// For each of the `PERIODS`. They never decrease.
    lifetimes: [SignedDuration; 4],
}

impl Retention {
    /// Keeps every point for so long.
    pub fn plain(length: SignedDuration) -> Self {
        Self {
            lifetimes: [length; 4],
        }
    }

    /// An error begins with the name of the thinning's field.
    pub fn new(length: SignedDuration, thinning: Option<&Thinning>) -> Result<Self, String> {
        let Some(thinning) = thinning else {
            return Ok(Self::plain(length));
        };
        let age = |field: &str, given: &Option<String>, default: SignedDuration| match given {
            Some(text) => time::signed_duration(text).map_err(|why| why.in_field(field, text)),
            None => Ok(default),
        };
        let daily = age("daily", &thinning.daily, length)?;
        let hourly = age(
            "hourly",
            &thinning.hourly,
            SignedDuration::from_hours(48).min(daily),
        )?;
        let all = age(
            "all",
            &thinning.all,
            SignedDuration::from_hours(6).min(hourly),
        )?;
        let lifetimes = [all, hourly.max(all), daily.max(hourly).max(all), length];
        Ok(Self {
            lifetimes: lifetimes.map(|it| it.min(length)),
        })
    }

    /// How long a point stays that is not thinned out.
    pub fn length(&self) -> SignedDuration {
        self.lifetimes[3]
    }

    /// How long the point of this time stays: as long as the longest period for which no earlier point stands.
    /// `earlier` has their times and lifetimes, oldest first.
    pub fn lifetime(
        &self,
        time: Timestamp,
        earlier: &[(Timestamp, SignedDuration)],
    ) -> SignedDuration {
        for ((seconds, _), lifetime) in PERIODS.into_iter().zip(self.lifetimes).rev() {
            let mut same = earlier
                .iter()
                .rev()
                .take_while(|it| period(it.0, seconds) == period(time, seconds));
            if !same.any(|it| it.1 >= lifetime) {
                return lifetime;
            }
        }
        self.lifetimes[0]
    }

    /// About how many points a schedule keeps, once the retention has passed.
    pub fn count(&self, schedule: &Schedule) -> usize {
        let (mut total, mut from) = (0.0, SignedDuration::ZERO);
        for ((seconds, _), until) in PERIODS.into_iter().zip(self.lifetimes) {
            if until > from {
                total += (until - from).as_secs_f64() / mean_gap(schedule, seconds);
            }
            from = until;
        }
        (total.round() as usize).max(1)
    }

    /// The warning if a schedule asks for more than `limit` points. `cause` is a clause that explains the limit.
    pub fn beyond_limit(&self, schedule: &Schedule, limit: usize, cause: &str) -> Option<String> {
        let count = self.count(schedule);
        (count > limit).then(|| {
            format!(
                "taking a point every {} and keeping {self} makes {count} points, but {cause}. From {limit} on, each new point displaces an earlier one. Thin them out, or take fewer",
                short(interval(schedule))
            )
        })
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut parts, mut from) = (Vec::new(), SignedDuration::ZERO);
        for ((_, name), until) in PERIODS.into_iter().zip(self.lifetimes) {
            if until > from {
                parts.push(format!("{name} for {}", short(until)));
            }
            from = until;
        }
        f.write_str(&parts.join(", "))
    }
}

/// A duration as the settings spell it: `30d`, `1h 30m`.
pub fn short(length: SignedDuration) -> String {
    match length.as_secs() {
        seconds if seconds > 0 && seconds % DAY == 0 => format!("{}d", seconds / DAY),
        _ => format!("{length:#}"),
    }
}

fn period(time: Timestamp, seconds: i64) -> i64 {
    (time.as_second() - MONDAY).div_euclid(seconds)
}

/// The mean time between two ticks.
pub fn interval(schedule: &Schedule) -> SignedDuration {
    SignedDuration::from_secs(mean_gap(schedule, 1).round() as i64)
}

/// The mean seconds between the ticks that are the first of their period. A fixed month is sampled, so that no message
/// changes with the date.
fn mean_gap(schedule: &Schedule, seconds: i64) -> f64 {
    if let Schedule::Every(every) = schedule {
        return seconds.max(*every) as f64;
    }
    // The sample begins with the first tick of a week, or it would count a part of a period as a whole one.
    let first = schedule
        .next(Timestamp::constant(MONDAY - 1, 0))
        .unwrap_or_default();
    // The number of periods with a tick within a span, and the time until the first tick after it.
    let sample = |seconds: i64, span: i64| {
        let (mut tick, mut count) = (first, 0.0);
        while tick.duration_since(first).as_secs() < span {
            let end = Timestamp::from_second(MONDAY + (period(tick, seconds) + 1) * seconds - 1);
            tick = end
                .ok()
                .and_then(|end| schedule.next(end))
                .unwrap_or(Timestamp::MAX);
            count += 1.0;
        }
        (count, tick.duration_since(first).as_secs_f64())
    };
    // Cron matches the same minutes in each of its hours, and the same hours on each of its days.
    let (mut count, span): (f64, f64) = sample(seconds.max(DAY), 28 * DAY);
    for (inner, outer) in [(HOUR, DAY), (1, HOUR)] {
        if seconds <= inner {
            count *= sample(inner, outer).0;
        }
    }
    span / count
}

/// The index of the point that makes room for a new one: the oldest of those that leave the smallest gap. So the points keep
/// their reach, and a flood of new ones displaces only itself. `times` are oldest first, and end with the new point.
pub fn displaced(times: &[Timestamp], may_go: impl Fn(usize) -> bool) -> Option<usize> {
    // Only the magnitude counts, because points are seconds or minutes off their ticks.
    let gap = |index: usize| match index {
        0 => u32::MAX,
        _ => times[index + 1]
            .duration_since(times[index - 1])
            .as_secs()
            .max(1)
            .ilog2(),
    };
    let candidates = (0..times.len().saturating_sub(1)).filter(|index| may_go(*index));
    candidates.min_by_key(|index| gap(*index))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour(n: i64) -> Timestamp {
        Timestamp::from_second(MONDAY + n * HOUR).unwrap()
    }

    #[test]
    fn the_count_predicts_what_the_lifetimes_keep() {
        let weekly = Thinning {
            daily: Some("7d".into()),
            ..Thinning::default()
        };
        for (schedule, days, thinning, count) in [
            ("@every 1h", 30, None, 720),
            ("@every 1h", 30, Some(Thinning::default()), 76),
            ("*/30 * * * *", 28, Some(weekly), 62),
            ("0 9-17 * * 1-5", 14, None, 90),
        ] {
            let schedule = Schedule::parse(schedule, None).unwrap();
            let retention =
                Retention::new(SignedDuration::from_hours(24 * days), thinning.as_ref()).unwrap();
            let (mut kept, mut now) = (Vec::new(), hour(0));
            while now < hour(24 * 35) {
                now = schedule.next(now).unwrap();
                kept.push((now, retention.lifetime(now, &kept)));
                kept.retain(|it| now.duration_since(it.0) < it.1);
            }
            assert_eq!(
                (retention.count(&schedule), kept.len()),
                (count, count),
                "{retention}"
            );
        }
    }

    #[test]
    fn a_flood_of_points_displaces_only_itself() {
        let mut times = Vec::from_iter((0..10).map(hour));
        for second in 1..100 {
            times.push(hour(9) + SignedDuration::from_secs(second));
            times.remove(displaced(&times, |_| true).unwrap());
        }
        assert_eq!(times[..9], Vec::from_iter((0..9).map(hour)));
    }
}
