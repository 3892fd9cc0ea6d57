//! Durations as people type and read them.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::cluster::host;
use crate::exit::Exit;

/// Reads `90s`, `1h30m`, `365d` or `0`.
pub fn duration(text: &str) -> Result<Duration, String> {
    let read = || {
        let span: Span = if text == "0" { "0s" } else { text }.parse().ok()?;
        span.to_duration(SpanRelativeTo::days_are_24_hours())
            .ok()?
            .try_into()
            .ok()
    };
    read().ok_or_else(|| {
        "expected a number with the unit s, m, h, d or w, such as 90s, 1h30m or 365d".into()
    })
}

/// Reads a time in the past: `2026-03-01T09:30:00Z`, or `2h` for so long ago.
pub fn past(text: &str) -> Result<Timestamp, String> {
    past_at(text, host::clock().now())
}

fn past_at(text: &str, now: Timestamp) -> Result<Timestamp, String> {
    // 10:00:00 is also a valid duration, but is meant as a time of day.
    let age = duration(text).ok().filter(|_| !text.contains(':'));
    let ago = || now.checked_sub(age?).ok();
    let time = text.parse::<Timestamp>().ok().or_else(ago);
    // The API stores whole seconds, and a dry run must select what the run will.
    match time.and_then(|time| Timestamp::from_second(time.as_second()).ok()) {
        Some(time) if time <= now => Ok(time),
        Some(_) => Err("that is in the future; check its time zone".into()),
        None => Err(
            "expected a time with its zone, such as 2026-03-01T09:30:00Z, or an age, such as 2h"
                .into(),
        ),
    }
}

/// The seconds of a flag that the API limits. Its exit code is that of the API server's own refusal.
pub fn within(flag: &str, value: Duration, min: &str, max: &str) -> anyhow::Result<i32> {
    let limit = |text| duration(text).map_err(anyhow::Error::msg);
    if !(limit(min)?..=limit(max)?).contains(&value) {
        return Err(Exit::Refused.because(format!("{flag} must be between {min} and {max}")));
    }
    Ok(value.as_secs().try_into()?)
}

/// Seconds in the largest unit of which there are two, as kubectl shows ages.
pub fn short(seconds: u64) -> String {
    let mut units = [(86_400, 'd'), (3600, 'h'), (60, 'm')].into_iter();
    let (size, unit) = units
        .find(|(size, _)| seconds >= 2 * size)
        .unwrap_or((1, 's'));
    format!("{}{unit}", seconds / size)
}

/// Seconds since a moment; 0 for one that is yet to come.
pub fn since(moment: Timestamp) -> u64 {
    host::clock()
        .now()
        .duration_since(moment)
        .as_secs()
        .try_into()
        .unwrap_or(0)
}

/// The time since a moment, as kubectl shows ages.
pub fn age(moment: &Time) -> String {
    short(since(moment.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_out_of_range_is_refused_with_its_flag_and_the_range() {
        let budget = |seconds| within("--budget", Duration::from_secs(seconds), "1m", "1h");
        assert_eq!([budget(60).unwrap(), budget(3600).unwrap()], [60, 3600]);
        for error in [59, 3601].map(|seconds| budget(seconds).unwrap_err()) {
            assert_eq!(error.to_string(), "--budget must be between 1m and 1h");
            assert_eq!(Exit::of(&error), Exit::Refused);
        }
    }

    #[test]
    fn a_time_in_the_past_has_a_zone_or_is_an_age() {
        let read = |text| past_at(text, "2026-03-01T12:00:00.5Z".parse().unwrap());
        for text in ["2026-03-01T10:00:00Z", "2026-03-01T13:00:00+03:00", "2h"] {
            assert_eq!(read(text).unwrap().to_string(), "2026-03-01T10:00:00Z");
        }
        for text in [
            "2026-03-01T10:00:00",
            "2026-03-01T13:00:00Z",
            "10:00",
            "10:00:00",
            "-2h",
            "",
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_duration_has_a_unit_and_is_not_negative() {
        for (text, seconds) in [("0", 0), ("90s", 90), ("1h30m", 5400), ("2d", 172_800)] {
            assert_eq!(duration(text), Ok(Duration::from_secs(seconds)));
        }
        for text in ["", "5", "-5s", "1y", "soon"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
