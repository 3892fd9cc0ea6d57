//! How long a lossless failover is expected to stop the application.

use farshore_testudo_api::sync::{Cause, SyncStatus};

/// Condition of a DisasterInstance. Its message has the estimate.
pub const EXPECTED_DOWNTIME: &str = "ExpectedDowntime";

/// How many of the latest runs count.
const RUNS: usize = 3;

/// The estimate, as a sentence. None before the first successful run.
pub fn estimate(syncs: [&SyncStatus; 2]) -> Option<String> {
    let durations = syncs.into_iter().flat_map(|sync| {
        // A repair takes no backup.
        let latest_first = sync.history.iter().rev().chain(&sync.last_success);
        latest_first
            .filter(|run| run.succeeded() && run.trigger != Cause::Repair)
            .take(RUNS)
            .filter_map(|run| {
                Some(run.completion_time.as_ref()?.0.as_second() - run.start_time.0.as_second())
            })
    });
    // The two syncs run side by side.
    let time = match durations.max()? {
        seconds @ ..120 => format!("{} s", seconds.max(1)),
        seconds => format!("{} min", (seconds + 59) / 60),
    };
    Some(format!(
        "A lossless failover stops the application for about {time}, as long as the slowest recent sync, plus the time that its pods take to stop and start."
    ))
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use serde_json::{Value, from_value, json};

    use super::*;

    fn sync(runs: &[(i64, &str, &str)]) -> SyncStatus {
        let start = Timestamp::UNIX_EPOCH;
        let run = |&(seconds, trigger, status): &(i64, &str, &str)| {
            json!({
                "trigger": trigger, "status": status, "sourceCluster": "east", "targetCluster": "west", "storageRepository": "s3",
                "startTime": start, "backupTime": start, "completionTime": Timestamp::from_second(seconds).unwrap(),
            })
        };
        from_value(json!({"history": runs.iter().map(run).collect::<Value>()})).unwrap()
    }

    #[test]
    fn the_estimate_is_the_slowest_of_the_last_three_complete_runs() {
        let data = sync(&[
            (900, "Initial", "Completed"),
            (95, "Schedule", "Completed"),
            (80, "Schedule", "Completed"),
            (600, "Schedule", "Failed"),
            (500, "Repair", "Completed"),
            (70, "Manual", "Completed"),
        ]);
        let (none, slow) = (sync(&[]), sync(&[(121, "Initial", "Completed")]));
        assert!(estimate([&data, &none]).unwrap().contains("about 95 s,"));
        assert!(estimate([&data, &slow]).unwrap().contains("about 3 min,"));
        assert_eq!(estimate([&none, &none]), None);
    }
}
