//! What the status of a workload counts: nothing is less than none, and no part is more than the whole.

use serde_json::{Value, json};

use super::not_negative;
use crate::field_error::FieldError;
use crate::meta;

/// Numbers of the status per group and kind.
const COUNTED: [(&str, &str, &[&str]); 8] = [
    (
        "batch",
        "Job",
        &["active", "ready", "succeeded", "failed", "terminating"],
    ),
    (
        "apps",
        "Deployment",
        &[
            "observedGeneration",
            "replicas",
            "updatedReplicas",
            "readyReplicas",
            "availableReplicas",
            "unavailableReplicas",
            "collisionCount",
        ],
    ),
    (
        "apps",
        "StatefulSet",
        &[
            "observedGeneration",
            "replicas",
            "readyReplicas",
            "currentReplicas",
            "updatedReplicas",
            "availableReplicas",
            "collisionCount",
        ],
    ),
    ("apps", "ReplicaSet", &REPLICAS),
    ("", "ReplicationController", &REPLICAS),
    (
        "apps",
        "DaemonSet",
        &[
            "currentNumberScheduled",
            "numberMisscheduled",
            "desiredNumberScheduled",
            "numberReady",
            "observedGeneration",
            "updatedNumberScheduled",
            "numberAvailable",
            "numberUnavailable",
            "collisionCount",
        ],
    ),
    (
        "autoscaling",
        "HorizontalPodAutoscaler",
        &["currentReplicas", "desiredReplicas"],
    ),
    (
        "policy",
        "PodDisruptionBudget",
        &[
            "disruptionsAllowed",
            "currentHealthy",
            "desiredHealthy",
            "expectedPods",
        ],
    ),
];

const REPLICAS: [&str; 5] = [
    "replicas",
    "fullyLabeledReplicas",
    "readyReplicas",
    "availableReplicas",
    "observedGeneration",
];

/// Those of them that are parts of `replicas`.
const PARTS: [&str; 5] = [
    "fullyLabeledReplicas",
    "updatedReplicas",
    "readyReplicas",
    "currentReplicas",
    "availableReplicas",
];

/// The rules of the status of `new`; `old` is what it replaces.
pub(super) fn validate(
    (group, kind): (&str, &str),
    new: &Value,
    old: Option<&Value>,
    errors: &mut Vec<FieldError>,
) {
    let row = COUNTED.iter().find(|row| (row.0, row.1) == (group, kind));
    let Some((_, _, counted)) = row else { return };
    if new.get("status").is_none_or(Value::is_null) {
        return;
    }
    let of = |object: &Value, field: &str| {
        let number = meta::field(object, &format!("status.{field}"));
        number.and_then(Value::as_i64).unwrap_or(0)
    };
    for field in *counted {
        not_negative(new, &format!("status.{field}"), errors);
    }
    let mut above = |field: &str, whole: &str, named: &str| {
        let (part, whole) = (of(new, field), of(new, whole));
        if part > whole {
            let why = format!("cannot be greater than {named}");
            errors.push(FieldError::invalid(
                format!("status.{field}"),
                json!(part),
                why,
            ));
        }
    };
    if counted.contains(&"replicas") {
        for part in PARTS.iter().filter(|part| counted.contains(part)) {
            above(part, "replicas", "status.replicas");
        }
        let ready = match kind {
            "StatefulSet" => "status.readyReplicas",
            _ => "readyReplicas",
        };
        above("availableReplicas", "readyReplicas", ready);
    }
    let collisions = of(new, "collisionCount");
    if counted.contains(&"collisionCount")
        && collisions >= 0
        && old.is_some_and(|old| of(old, "collisionCount") > collisions)
    {
        let (path, why) = ("status.collisionCount", "cannot be decremented");
        errors.push(FieldError::invalid(path, json!(collisions), why));
    }
}
