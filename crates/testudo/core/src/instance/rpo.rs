//! The recovery point and RPO of an instance.
//!
//! The age of the recovery point is a sawtooth: it grows until the next restore has ended. Status holds the moment and the
//! peaks, which change once a run; the age now is left to whoever reads it.

use farshore_testudo_api::instance::{DisasterInstanceStatus, Rpo, Trend};

use super::syncs::{Syncs, is_current};

pub(super) fn of(syncs: &Syncs, instance: &DisasterInstanceStatus) -> Option<Rpo> {
    if instance.standby_lock.is_some()
        || syncs.data.is_torn_on(instance.secondary_cluster.as_ref()?)
    {
        return None;
    }
    let sync = syncs.leading();
    let history = sync.status.history.iter();
    let runs: Vec<_> = history
        .filter(|run| run.succeeded() && is_current(run, instance))
        .collect();
    let peaks: Vec<i64> = runs
        .windows(2)
        .filter_map(|pair| {
            Some(
                pair[1].completion_time.as_ref()?.0.as_second() - pair[0].backup_time.0.as_second(),
            )
        })
        .collect();
    Some(Rpo {
        recovery_point: sync.current_success(instance)?.backup_time.clone(),
        last_seconds: peaks.last().copied(),
        worst_seconds: peaks.iter().max().copied(),
        trend: trend(&peaks),
    })
}

/// A change of up to a fifth is noise.
fn trend(peaks: &[i64]) -> Option<Trend> {
    let half = peaks.len() / 2;
    let older: i64 = peaks.iter().take(half).sum();
    let newer: i64 = peaks.iter().rev().take(half).sum();
    (half >= 2).then_some(if newer * 5 > older * 6 {
        Trend::Worsening
    } else if newer * 5 < older * 4 {
        Trend::Improving
    } else {
        Trend::Stable
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trend_needs_four_peaks_and_more_than_a_fifth() {
        assert_eq!(trend(&[60, 600, 6000]), None);
        assert_eq!(trend(&[100, 100, 120, 120]), Some(Trend::Stable));
        assert_eq!(trend(&[100, 100, 120, 121]), Some(Trend::Worsening));
        assert_eq!(trend(&[100, 100, 900, 80, 79]), Some(Trend::Improving));
    }
}
