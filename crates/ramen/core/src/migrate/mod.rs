//! What earlier releases have stored. No other code of Ramen knows of them. See [`farshore_common::migrate`].

mod hub_copy;
#[cfg(test)]
mod tests;
mod vrg;

use farshore_common::migrate::{self, Notice, Step};
use farshore_common::object::{annotation, items, text};
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::conditions::{CLEAN, FENCED, UNSUPPORTED};
use farshore_ramen_api::meta::NO_S3;
use serde_json::Value;

pub(crate) use self::hub_copy::wrote;
pub(crate) use self::vrg::{mark_replica, recipe_keeps_reach};
pub use self::vrg::{open_vrg, vrg_for_site};
use crate::kinds::{self, Kind};

/// On a DRPC of release 0.3.0: what is now `status.failsOverWithoutCapture`.
const INACTIVE_KUBE_OBJECTS: &str = "ramendr.openshift.io/inactive-kube-object-protection";
/// In the condition Unsupported of a DRPC whose resources releases 0.1.0 and 0.2.0 did not capture.
const IGNORED_FIELD: &str = "spec.kubeObjectProtection";

/// The steps, oldest first.
pub const STEPS: &[Step] = &[
    Step {
        kind: kinds::DR_CLUSTER.kind,
        marks: &["FenceError"],
        apply: keep_fence_ignored,
    },
    Step {
        kind: kinds::DRPC.kind,
        marks: &[INACTIVE_KUBE_OBJECTS, IGNORED_FIELD],
        apply: record_missing_capture,
    },
];

/// What an upgrade means for stored objects.
pub const NOTICES: &[Notice] = &[
    Notice {
        resource: "drclusters",
        applies: |it| it["spec"]["clusterFence"] == "Fenced" && has_ignored_fence(it),
        text: "clusterFence has had no effect since release 0.1.0, and would cut the cluster off from its storage. Remove it, also in Git",
        blocks: true,
    },
    Notice {
        resource: "drclusters",
        applies: |it| it["spec"]["s3ProfileName"] == NO_S3,
        text: "a failover takes no PVC that was provisioned on its target, unless it has Ramen's mark. Annotate each that a standby's VRG names in NoClusterDataConflict",
        blocks: false,
    },
    Notice {
        resource: "drplacementcontrols",
        applies: |it| !it["spec"]["kubeObjectProtection"].is_null(),
        text: "kubeObjectProtection captures and runs its Recipe's hooks, also if it was ignored",
        blocks: false,
    },
    Notice {
        resource: "drplacementcontrols",
        applies: |it| it["spec"]["volSyncSpec"]["disabled"] != true,
        text: "VolSync copies the PVCs that the storage does not mirror, unless volSyncSpec.disabled is true",
        blocks: false,
    },
];

/// Brings an object that was not read from an API server to the current format.
pub fn open(kind: Kind, object: &mut Value) {
    migrate::open(STEPS, kind.kind, object);
}

fn condition<'a>(object: &'a Value, type_: &str) -> &'a Value {
    let found = items(&object["status"]["conditions"]).find(|it| it["type"] == type_);
    found.unwrap_or(&Value::Null)
}

/// Release 0.1.0 answered `Fenced` with these two reasons, and later ones kept them until the field changed.
fn has_ignored_fence(cluster: &Value) -> bool {
    [FENCED, CLEAN].map(|type_| text(&condition(cluster, type_)["reason"]))
        == ["FenceError", "Clean"]
}

fn keep_fence_ignored(cluster: &mut Value) {
    if has_ignored_fence(cluster) {
        cluster["status"]["fenceIgnored"] = true.into();
    }
}

fn record_missing_capture(drpc: &mut Value) {
    let was_ignored = !annotation(drpc, INACTIVE_KUBE_OBJECTS).is_empty()
        || text(&condition(drpc, UNSUPPORTED)["message"]).contains(IGNORED_FIELD);
    if was_ignored
        && !drpc["spec"]["kubeObjectProtection"].is_null()
        && drpc["status"]["lastKubeObjectProtectionTime"].is_null()
    {
        drpc["status"]["failsOverWithoutCapture"] = true.into();
    }
    if let Some(Value::Object(annotations)) = drpc.pointer_mut("/metadata/annotations") {
        annotations.remove(INACTIVE_KUBE_OBJECTS);
    }
}

/// Whether a DRPC whose `placementRef` has no kind and leads nowhere is deployed by hand. Release 0.1.0 deployed such a DRPC.
pub fn needs_no_placement(drpc: &DRPlacementControl) -> bool {
    drpc.primary().is_some()
}

/// What stands for a kind in the names of the ManagedClusterViews of release 0.1.0, unless those are RamenDR's.
pub fn view_type(kind: Kind) -> Option<String> {
    (![kinds::VRG, kinds::NAMESPACE].contains(&kind)).then(|| kind.kind.to_lowercase())
}
