//! Durations as people type and read them.

use std::time::Duration;

use farshore_common::time;
pub use farshore_common::time::{duration, short};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::cluster::host;
use crate::exit::Exit;

/// Reads a time in the past: `2026-03-01T09:30:00Z`, or `2h ago`.
pub fn past(text: &str) -> Result<Timestamp, String> {
    time::past(text, host::clock().now())
}

/// How long ago something was, from an age or from its time.
pub fn ago(text: &str) -> Result<Duration, String> {
    time::age(text).or_else(|_| past(text).map(|time| Duration::from_secs(since(time) + 1)))
}

/// As [`past`], but the time may be in the future.
pub fn moment(text: &str) -> Result<Timestamp, String> {
    time::moment(text, host::clock().now())
}

/// The seconds of a flag that the API limits. Its exit code is that of the API server's own refusal.
pub fn within(flag: &str, value: Duration, min: &str, max: &str) -> anyhow::Result<i32> {
    if !(duration(min)?..=duration(max)?).contains(&value) {
        return Err(Exit::Refused.because(format!("{flag} must be between {min} and {max}")));
    }
    Ok(value.as_secs().try_into()?)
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
    fn a_printed_age_is_read_back() {
        for seconds in [0, 119, 120, 7200, 172_800] {
            assert_eq!(
                ago(&format!("{} ago", short(seconds))),
                Ok(Duration::from_secs(seconds))
            );
        }
    }
}
