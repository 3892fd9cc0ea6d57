//! The parts of the witness that neither its model nor the lab reaches.

use std::time::Duration;

use farshore_site_recovery_api::recovery_points::{PointCosts, PointSettings};
use farshore_site_recovery_core::drbd::model::ResourceState;
use farshore_site_recovery_core::drbd::node::witness::Pauses;
use farshore_site_recovery_core::points::preview::Preview;
use farshore_site_recovery_core::points::settings::Settings;
use farshore_site_recovery_core::witness::preview::warnings;
use serde_json::json;

fn primary(minor: i32, term: Option<i64>, is_suspended: bool) -> ResourceState {
    let state = json!({
        "name": format!("disk-{minor}"), "minor": minor, "term": term, "noQuorum": is_suspended, "role": "Primary",
        "diskState": "UpToDate", "sizeBytes": 1, "open": true, "connectionState": "Connected", "peerRole": "Secondary",
        "replicationState": "Established", "peerDiskState": "UpToDate", "outOfSyncBytes": 0, "syncPercent": 100, "splitBrain": false,
    });
    serde_json::from_value(state).unwrap()
}

/// The paused and the resumed minor numbers.
fn look(pauses: &mut Pauses, kernel: &[ResourceState], seconds: u64) -> Option<[Vec<i32>; 2]> {
    let change = pauses.look(kernel, false, Duration::from_secs(seconds))?;
    Some([change.paused, change.resumed])
}

#[test]
fn only_a_guest_with_a_witness_is_paused_and_a_reconnect_restarts_its_time() {
    let kernel = |is_suspended| {
        [
            primary(1, Some(7), is_suspended),
            primary(2, None, is_suspended),
        ]
    };
    let pauses = &mut Pauses::default();
    look(pauses, &kernel(false), 0);
    for _ in 0..2 {
        assert_eq!(look(pauses, &kernel(false), 1), None);
        assert_eq!(look(pauses, &kernel(true), 60), None);
        assert_eq!(look(pauses, &kernel(true), 9), None);
    }
    assert_eq!(look(pauses, &kernel(true), 1), Some([vec![1], vec![]]));
    assert!(!pauses.is_counting());
    assert_eq!(look(pauses, &kernel(false), 1), Some([vec![], vec![1]]));
}

#[test]
fn a_new_agent_pauses_and_resumes_what_its_predecessor_has_left() {
    let kernel = [primary(1, Some(7), true), primary(2, None, false)];
    assert_eq!(
        look(&mut Pauses::default(), &kernel, 0),
        Some([vec![1], vec![2]])
    );
}

#[test]
fn no_process_is_signalled_on_a_node_that_never_had_a_witness() {
    let (kernel, pauses) = ([primary(1, None, false)], &mut Pauses::default());
    assert_eq!(look(pauses, &kernel, 0), None);
    assert_eq!(
        pauses.look(&kernel, true, Duration::ZERO).unwrap().resumed,
        [1]
    );
}

#[test]
fn points_that_disarm_a_witness_for_over_two_percent_get_a_warning() {
    let mut costs = PointCosts::default();
    (costs.vms, costs.snapshots, costs.held_disks) = (1, 2, 2);
    for (schedule, warns) in [("@hourly", false), ("@every 15m", true)] {
        let settings = Settings::parse(&PointSettings::new(schedule, "1d")).unwrap();
        let all = warnings(false, Some(&Preview::new(&settings, &costs)));
        assert_eq!(
            all.concat().contains("% of the time"),
            warns,
            "{schedule}: {all:?}"
        );
    }
}
