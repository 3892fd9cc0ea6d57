//! When a replica is too old to count as one. The hub and the clusters judge by the same rule.

use jiff::{SignedDuration, Timestamp};

/// A healthy sync can look two intervals old: one until the next is due, and one until csi-addons asks for it.
const INTERVALS: i64 = 3;
/// For the transfer, and for the report's way to the hub.
const ALLOWANCE: SignedDuration = SignedDuration::from_mins(1);
/// Bytes per second of one volume, when about 200 share a link of 1 Gbit/s.
const SLOWEST_RATE: i64 = 512 << 10;
/// After this time a copy of any size, or of an unknown one, is reported. The storage continues it.
pub(crate) const LONGEST_COPY: SignedDuration = SignedDuration::from_hours(7 * 24);

/// How long a full copy counts as making progress. csi-addons reports nothing about a sync before its end.
pub(crate) fn longest_copy(bytes: i64) -> SignedDuration {
    SignedDuration::from_secs(bytes / SLOWEST_RATE).min(LONGEST_COPY)
}

/// The time from which a sync at `last` is late. None if the interval leaves the timing to the storage.
pub fn deadline(interval: &str, last: Timestamp) -> Option<Timestamp> {
    let seconds = crate::policy::interval_seconds(interval)?.checked_mul(INTERVALS);
    let allowed = SignedDuration::from_secs(seconds.filter(|seconds| *seconds > 0)?);
    last.checked_add(allowed.checked_add(ALLOWANCE)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_is_late_after_three_intervals_and_a_minute_and_never_without_a_schedule() {
        let after = |interval| deadline(interval, Timestamp::UNIX_EPOCH).map(Timestamp::as_second);
        assert_eq!(
            ["1m", "2h", "1d"].map(after),
            [240, 21_660, 259_260].map(Some)
        );
        assert_eq!(["0m", "0h", "", "99999999999999999d"].map(after), [None; 4]);
    }
}
