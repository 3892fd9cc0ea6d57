//! What an upgrade means for the stored objects.

use farshore_common::migrate::Notice;
use farshore_common::object::{text, true_condition};
use serde_json::Value;

use super::objects::has_ignored_velero_install;

const REFUSED: &str = "a refused schedule or duration takes effect if it is valid now, and its retention then deletes";
const EVERY_15_MINUTES: &str = "runs every 15 minutes, unless a DisasterPolicy applies";

/// The notices of a resource stand together, so that it is listed once.
pub const NOTICES: &[Notice] = &[
    Notice {
        resource: "clusters",
        applies: has_ignored_velero_install,
        text: "veleroInstall would install Velero",
        blocks: true,
    },
    turns_on(
        "disasterinstances",
        |_| true,
        "a planned failover syncs once more after the stop, drills are isolated, and external-dns does not publish the standby",
    ),
    turns_on(
        "disasterinstances",
        |it| it["spec"]["propagateDeletions"].is_null(),
        "what was deleted on the primary is deleted on the standby, unless propagateDeletions is false",
    ),
    turns_on(
        "disasterinstances",
        skipped_unmounted_volumes,
        "PVCs that no pod mounts are copied, unless copyUnmountedVolumes is false",
    ),
    turns_on(
        "disasterinstances",
        |it| it["spec"]["syncFromSnapshots"].is_null(),
        "syncs copy from snapshots where they can, unless syncFromSnapshots is false",
    ),
    turns_on(
        "disasterinstances",
        |it| it["spec"]["runRestoreHooks"].is_null(),
        "the pods' restore hooks run, unless runRestoreHooks is false",
    ),
    turns_on("datasyncs", has_no_schedule, EVERY_15_MINUTES),
    turns_on("datasyncs", has_invalid_trigger, REFUSED),
    turns_on("resourcesyncs", has_no_schedule, EVERY_15_MINUTES),
    turns_on("resourcesyncs", has_invalid_trigger, REFUSED),
    turns_on(
        "disasterpolicies",
        |it| it["status"]["reason"] == "InvalidSchedule",
        REFUSED,
    ),
    turns_on(
        "appbackups",
        |it| it["status"]["reason"] == "InvalidSpec",
        REFUSED,
    ),
    turns_on(
        "operatorruntimeconfigs",
        |it| true_condition(it, "Invalid").is_some(),
        REFUSED,
    ),
];

const fn turns_on(
    resource: &'static str,
    applies: fn(&Value) -> bool,
    text: &'static str,
) -> Notice {
    Notice {
        resource,
        applies,
        text,
        blocks: false,
    }
}

fn skipped_unmounted_volumes(instance: &Value) -> bool {
    instance["spec"]["copyUnmountedVolumes"].is_null()
        && instance["status"]["copiesUnmountedVolumesByDefault"] != true
}

fn has_no_schedule(sync: &Value) -> bool {
    text(&sync["spec"]["trigger"]["schedule"]).is_empty()
}

fn has_invalid_trigger(sync: &Value) -> bool {
    true_condition(sync, "InvalidTrigger").is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_default_is_listed_unless_the_object_has_chosen() {
        let is_listed = |spec: Value| {
            let instance = json!({"spec": spec});
            (NOTICES.iter())
                .any(|it| it.text.contains("is deleted on the standby") && (it.applies)(&instance))
        };
        assert!(is_listed(json!({})));
        assert!(!is_listed(json!({"propagateDeletions": false})));
    }
}
