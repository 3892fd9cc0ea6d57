//! What the runs of earlier releases have left, where no step can supply what they did not record.

use farshore_testudo_api::app_restore::AppRestoreSpec;
use serde_json::json;

use crate::volumes::LAST_SYNC_LABEL;

/// Whether the rules of a restore select source pods already. Release 0.1.0 stored the spec in that form.
pub(crate) fn is_adapted(restore: &AppRestoreSpec) -> bool {
    json!(restore).to_string().contains(LAST_SYNC_LABEL)
}

/// The nine numbers that a trafficless pod reports of a volume. The pods of earlier releases report the first six or eight.
pub(crate) fn prune_columns(mut numbers: Vec<i64>) -> Option<[i64; 9]> {
    if matches!(numbers.len(), 6 | 8) {
        numbers.resize(9, 0);
    }
    numbers.try_into().ok()
}

/// An estimate from an incremental run, for a sync whose first backup was taken before such times were recorded.
pub(crate) fn first_backup_seconds(backup: i64, restore: i64) -> i64 {
    backup.max(restore / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_report_of_a_release_is_filled_up() {
        assert_eq!(prune_columns(vec![1; 6]), Some([1, 1, 1, 1, 1, 1, 0, 0, 0]));
        assert_eq!(prune_columns(vec![1; 9]), Some([1; 9]));
        assert_eq!(prune_columns(vec![1; 7]), None);
    }
}
