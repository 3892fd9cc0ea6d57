//! The results of failovers, and the history of the RPO.

use farshore_site_recovery_api::FailoverRequest;
use farshore_workloads::board::operations::OperationRecord;
use farshore_workloads::board::{HubObjects, history};
use serde_json::json;

use super::{THEN, add, board, condition};

#[test]
fn an_abort_that_worked_is_not_shown_as_a_failure() {
    for (rolled_back, state) in [(true, "Aborted"), (false, "Failed")] {
        let mut objects = HubObjects::default();
        add::<FailoverRequest>(
            &mut objects,
            "dr-m/f",
            json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"}),
            json!({"state": "Failed", "rolledBack": rolled_back, "conditions": [condition("Aborted", "True")]}),
        );
        assert_eq!(board(&objects).operations[0].verdict.state, state);
    }
}

#[test]
fn a_vm_whose_guest_is_not_ready_has_an_rpo_and_no_rto() {
    for (phase, rpo) in [("Running", Some(0)), ("Failed", None)] {
        let vm = json!({"vmName": "db", "vmNamespace": "shop", "phase": phase, "startTime": THEN});
        let request: FailoverRequest = serde_json::from_value(json!({
            "metadata": {"namespace": "dr-m", "name": "f"},
            "spec": {"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"},
            "status": {"vmStatuses": [vm]},
        }))
        .unwrap();
        let shown = &request.details().unwrap().workloads[0];
        assert_eq!((shown.rpo_seconds, shown.rto_seconds), (rpo, None));
    }
}

#[test]
fn the_rpo_rises_from_a_loss_until_the_recovery_and_has_a_hole_where_nothing_was_known() {
    let event = |minute: u8, from: &str, to: &str, seconds: i64| {
        let spec = json!({
            "protectionGroup": "g", "replicationGroupStatus": "g", "previousStatus": from, "newStatus": to, "eventType": "RPOViolated",
            "timestamp": format!("2026-01-01T00:0{minute}:00Z"), "currentRPOSeconds": seconds, "rpoObjectiveSeconds": 0, "message": "",
        });
        serde_json::from_value(spec).unwrap()
    };
    let events = vec![
        event(3, "Unknown", "Compliant", 0),
        event(1, "Compliant", "Violated", 7),
        event(2, "Violated", "Unknown", 67),
    ];
    let curve = history::of_group(events, serde_json::from_value(json!(THEN)).unwrap());
    assert_eq!(
        Vec::from_iter(
            curve
                .iter()
                .map(|stretch| (stretch.seconds, stretch.rising))
        ),
        [
            (Some(0), false),
            (Some(7), true),
            (None, true),
            (Some(0), false)
        ]
    );
}
