//! TestFailovers that run during an upgrade.

use farshore_common::migrate::Step;
use farshore_common::object::{items, true_condition};
use farshore_site_recovery_api::conditions::test::{GUESTS_READY, GUESTS_SEEN, STARTED};
use serde_json::Value;

/// Up to release 0.3.0, the `endTime` of a test VM was when it was powered on, and there was no condition `GuestsSeen`. A test that
/// is still starting measures again.
pub const POWER_ON_TIMES: Step = Step {
    kind: "TestFailover",
    marks: &["\"Starting\""],
    apply: |test| {
        let is_measured = items(&test["status"]["conditions"]).any(|it| {
            it["type"] == GUESTS_SEEN || (it["type"] == GUESTS_READY && it["status"] == "False")
        });
        if test["status"]["phase"] != "Starting"
            || is_measured
            || true_condition(test, STARTED).is_some()
        {
            return;
        }
        let vms = test
            .pointer_mut("/status/vmStatuses")
            .and_then(Value::as_array_mut);
        for vm in vms.into_iter().flatten().filter_map(Value::as_object_mut) {
            vm.remove("endTime");
        }
    },
};

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_start_that_has_not_seen_its_guests_forgets_its_times() {
        let keeps_time = |phase: &str, conditions: Value| {
            let vms = [json!({"endTime": "2026-01-01T00:00:00Z"})];
            let mut test =
                json!({"status": {"phase": phase, "conditions": conditions, "vmStatuses": vms}});
            (POWER_ON_TIMES.apply)(&mut test);
            test["status"]["vmStatuses"][0]["endTime"].is_string()
        };
        assert!(!keeps_time("Starting", json!([])));
        assert!(keeps_time("Starting", json!([{"type": GUESTS_SEEN}])));
        assert!(keeps_time("Running", json!([])));
    }
}
