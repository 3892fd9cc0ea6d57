//! Finds what is wrong with a collected object, for the summary.

use farshore_common::object::{items, name, text};
use farshore_common::words::count;
use farshore_site_recovery_api::conditions::{failover, request};
use jiff::Timestamp;
use serde_json::Value;

use super::bundle::{Bundle, Topic};
use crate::install::health::{self, Health};
use crate::install::rollout;

/// Notes what is wrong with an object, or with the items of a list, that is kept under this path.
pub fn examine(bundle: &Bundle, path: &str, object: &Value) {
    for object in items(&object["items"]).chain([object]) {
        if let Some((topic, what)) = trouble(object, bundle.now()) {
            let what = what.trim_end_matches([':', ' ']);
            bundle.found(
                topic,
                &format!(
                    "[{} {}]({path}) {what}",
                    text(&object["kind"]),
                    name(object)
                ),
            );
        }
    }
}

fn trouble(object: &Value, now: Timestamp) -> Option<(Topic, String)> {
    let status = &object["status"];
    let condition = |kind: &str| rollout::condition(object, kind);
    let holds = |kind: &str| condition(kind)["status"] == "True";
    let told = |kind: &str| match condition(kind)["lastTransitionTime"].as_str() {
        Some(since) => format!("since {since}: {}", text(&condition(kind)["message"])),
        None => String::new(),
    };
    let state = status["phase"]
        .as_str()
        .or(status["state"].as_str())
        .unwrap_or("Pending");
    let (made, message) = (
        text(&object["metadata"]["creationTimestamp"]),
        text(&status["message"]),
    );
    let operation = |note: &str| format!("is {state}{note} (created {made}): {message}");
    Some(match (text(&object["kind"]), state) {
        ("ProtectionRequest", _) if holds(request::RUNS_ON_BOTH_CLUSTERS) => {
            let report = told(request::RUNS_ON_BOTH_CLUSTERS);
            (Topic::SplitBrain, format!("runs on both clusters {report}"))
        }
        ("ProtectionRequest", _) if holds(request::SPLIT_BRAIN) => {
            (Topic::SplitBrain, told(request::SPLIT_BRAIN))
        }
        ("ProtectionRequest", "Protected")
            if condition(request::RECOVERABLE)["status"] == "False" =>
        {
            (
                Topic::Unprotected,
                format!("is not recoverable {}", told(request::RECOVERABLE)),
            )
        }
        ("ProtectionRequest", "Protected") => {
            let flaws = [request::UNREPLICATED_VOLUME, request::DEPENDENCIES_MISSING];
            let flaw = flaws.into_iter().find(|flaw| holds(flaw))?;
            (Topic::Unprotected, format!("has {flaw} {}", told(flaw)))
        }
        ("ProtectionRequest", _) => (
            Topic::Unprotected,
            format!("is {state} {}", told(request::PROTECTED)),
        ),
        ("FailoverRequest", "Failed")
            if holds(failover::ABORTED) && status["rolledBack"] != false =>
        {
            return None;
        }
        ("FailoverRequest" | "TestFailover", "Failed" | "Blocked") => {
            (Topic::Failed, operation(""))
        }
        ("FailoverRequest", "Completed") | ("Pod", "Succeeded") => return None,
        ("FailoverRequest", _) => {
            let overdue = text(&status["deadline"])
                .parse()
                .is_ok_and(|end: Timestamp| end < now);
            let stuck = if overdue {
                " and past its deadline"
            } else {
                ""
            };
            (Topic::Unfinished, operation(stuck))
        }
        ("Node" | "Pod", _) if !holds("Ready") => {
            let waits = text(&status["containerStatuses"][0]["state"]["waiting"]["reason"]);
            (
                Topic::Process,
                format!("is not ready {} {waits}", told("Ready")),
            )
        }
        ("Pod", _) => {
            let containers = items(&status["containerStatuses"]);
            let restarts = containers
                .filter_map(|c| c["restartCount"].as_u64())
                .max()
                .filter(|n| *n > 0)?;
            (
                Topic::Process,
                format!("had {}", count(restarts as usize, "restart")),
            )
        }
        ("Deployment", _) if status["availableReplicas"].as_u64().unwrap_or(0) == 0 => {
            (Topic::Process, "has no available pod".into())
        }
        ("DisasterInstance", _) if !holds("Protected") => {
            let state = status["fsmState"].as_str().unwrap_or(state);
            (Topic::Applications, format!("is {state}: {message}"))
        }
        ("DisasterInstance", _) if condition("Recoverable")["reason"] == "StandbyUpdating" => {
            return None;
        }
        (kind @ ("DisasterInstance" | "DRPlacementControl" | "RecoveryPlan"), _) => {
            let wanted: &[&str] = match kind {
                "DisasterInstance" => &["Recoverable"],
                "DRPlacementControl" => &["Available", "Protected", "PeerReady"],
                _ => &["Ready", "Copied"],
            };
            let unmet = wanted.iter().find(|kind| !holds(kind))?;
            (
                Topic::Applications,
                format!("is not {unmet} {}", told(unmet)),
            )
        }
        ("DisasterOperation" | "DisasterDrill" | "RecoveryRun", "Failed") => {
            (Topic::Failed, operation(""))
        }
        ("DRTest", "Failed") if status["reason"] != "Cancelled" => (Topic::Failed, operation("")),
        ("DRTest" | "VolumeReplicationGroupTest", _) => return None,
        ("DisasterOperation" | "RecoveryRun", "Completed" | "Aborted") => return None,
        ("DisasterOperation" | "RecoveryRun", _) => (Topic::Unfinished, operation("")),
        ("BackupStorageLocation", "Unavailable") => {
            (Topic::Settings, format!("is {state}: {message}"))
        }
        // Its causes have a section of their own.
        ("ProtectionZone", _) => return None,
        (kind, _) => match health::of(kind, object)? {
            Health::Ready => return None,
            Health::Pending => (Topic::Settings, "is pending".into()),
            Health::NotReady(why) => (Topic::Settings, format!("is not ready: {why}")),
        },
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn split_brain_and_stuck_failovers_are_told_apart_from_what_is_well() {
        let now = "2026-01-01T12:00:00Z".parse().unwrap();
        let of = |kind: &str, status: Value| trouble(&json!({"kind": kind, "status": status}), now);
        let split = |is: &str| json!({"phase": "Degraded", "conditions": [{"type": "SplitBrain", "status": is}]});
        assert_eq!(
            of("ProtectionRequest", split("True")).unwrap().0,
            Topic::SplitBrain
        );
        assert_eq!(
            of("ProtectionRequest", split("False")).unwrap().0,
            Topic::Unprotected
        );
        let failover = |state: &str, hour: u8| {
            of(
                "FailoverRequest",
                json!({"state": state, "deadline": format!("2026-01-01T{hour}:00:00Z")}),
            )
        };
        assert!(
            failover("PromotingTarget", 11)
                .unwrap()
                .1
                .contains("past its deadline")
        );
        assert!(
            !failover("PromotingTarget", 13)
                .unwrap()
                .1
                .contains("past its deadline")
        );
        assert_eq!(failover("Failed", 11).unwrap().0, Topic::Failed);
        assert_eq!(failover("Completed", 11), None);
    }

    #[test]
    fn the_other_engines_objects_are_reported_unless_they_are_well() {
        let now = "2026-01-01T12:00:00Z".parse().unwrap();
        let of = |kind: &str, status: Value| {
            Some(trouble(&json!({"kind": kind, "status": status}), now)?.0)
        };
        let all = |kinds: &[&str]| json!({"conditions": Value::from_iter(kinds.iter().map(|it| json!({"type": it, "status": "True"})))});
        assert_eq!(
            of("DisasterInstance", all(&["Protected", "Recoverable"])),
            None
        );
        assert_eq!(
            of("DisasterInstance", all(&["Protected"])),
            Some(Topic::Applications)
        );
        assert_eq!(
            of("DRPlacementControl", all(&["Available"])),
            Some(Topic::Applications)
        );
        assert_eq!(of("DRCluster", all(&["Validated"])), None);
        assert_eq!(
            of("StorageRepository", json!({"status": "Unavailable"})),
            Some(Topic::Settings)
        );
        assert_eq!(
            of("RecoveryRun", json!({"phase": "Paused"})),
            Some(Topic::Unfinished)
        );
        assert_eq!(
            of("DisasterOperation", json!({"state": "Failed"})),
            Some(Topic::Failed)
        );
    }
}
