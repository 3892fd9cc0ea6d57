//! Recovery points, and their settings.

use farshore_common::migrate::{self, Step};
use farshore_common::object::items;
use farshore_common::points::PointReason;
use farshore_common::{schedule, time};
use farshore_site_recovery_api::recovery_points::PointSettings;
use serde_json::{Value, json};

/// Up to release 0.3.0, a point on demand had the reason `Scheduled`, and this flag beside it.
const FLAG: &str = "onDemand";

/// The steps for the text of a record. Records are no objects, so they have a list of their own.
const OF_RECORDS: &[Step] = &[Step {
    kind: "",
    marks: &[FLAG],
    apply: |record| {
        if record.as_object_mut().and_then(|it| it.remove(FLAG)) == Some(true.into()) {
            record["point"]["reason"] = json!(PointReason::Requested);
        }
    },
}];

/// The record with this text in the current format. None if it has that already.
pub fn open_record(text: &str) -> Option<Value> {
    migrate::open_text(OF_RECORDS, "", text)
}

/// The same for the points that a group lists. An unreachable site does not list them again.
pub const REQUESTED: Step = Step {
    kind: "ProtectionGroup",
    marks: &[FLAG],
    apply: |group| {
        let flagged = items(&group["status"]["pointDetails"]).filter(|it| it[FLAG] == true);
        let names = Vec::from_iter(flagged.flat_map(|it| items(&it["points"])).cloned());
        let points = group
            .pointer_mut("/status/recoveryPoints")
            .and_then(Value::as_array_mut);
        for point in points.into_iter().flatten() {
            if names.contains(&point["name"]) {
                point["reason"] = json!(PointReason::Requested);
            }
        }
    },
};

/// The settings as Go would spell them. A site that still runs release 0.3.0 or earlier reads no other form, and would then
/// resync without a point.
pub fn for_sites(given: &PointSettings) -> PointSettings {
    PointSettings {
        schedule: schedule::for_go(&given.schedule),
        retention: time::go_duration(&given.retention).unwrap_or_else(|_| given.retention.clone()),
        thinning: given.thinning.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(name: &str, reason: &str) -> Value {
        json!({"name": name, "reason": reason})
    }

    #[test]
    fn a_flagged_record_is_a_requested_point() {
        let stored = json!({"point": point("a", "Scheduled"), FLAG: true});
        let opened = open_record(&stored.to_string()).unwrap();
        assert_eq!(opened, json!({"point": point("a", "Requested")}));
        assert_eq!(open_record(&opened.to_string()), None);
    }

    #[test]
    fn a_group_lists_only_its_flagged_points_as_requested() {
        let mut group = json!({"status": {
            "recoveryPoints": [point("a", "Scheduled"), point("b", "Scheduled")],
            "pointDetails": [{"points": ["a"], FLAG: true}, {"points": ["b"]}],
        }});
        (REQUESTED.apply)(&mut group);
        let wanted = json!([point("a", "Requested"), point("b", "Scheduled")]);
        assert_eq!(group["status"]["recoveryPoints"], wanted);
    }
}
