//! What an operation's conditions `SourceFenced` and `TargetFenced` mean.

use farshore_common::{conditions, meta};
use farshore_testudo_api::meta::annotations::SKIP_SCALE_DOWN_SOURCE;
use farshore_testudo_api::operation::{DisasterOperation, DisasterOperationStatus, condition};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// Reason of a fence: every workload has stopped, and the pods that still run cannot write to a PVC.
pub(crate) const UNHELD_PODS_RUNNING: &str = "UnheldPodsRunning";

/// Whether `spec.skipScaleDownSource` or its annotation is set.
pub(crate) fn skips_scale_down(operation: &DisasterOperation) -> bool {
    operation.spec.skip_scale_down_source
        || meta::annotation(&operation.metadata, SKIP_SCALE_DOWN_SOURCE) == "true"
}

/// Whether nothing on the source can write to the application's volumes any more.
pub(crate) fn source_was_stopped(status: &DisasterOperationStatus) -> bool {
    conditions::get(&status.conditions, condition::SOURCE_FENCED).is_some_and(is_stopped)
}

fn is_stopped(fence: &Condition) -> bool {
    fence.status == "True" || fence.reason == UNHELD_PODS_RUNNING
}

/// Whether an operation was to stop the application on this cluster, and has not. None if it has not come to that.
pub(crate) fn owes_stop(operation: &DisasterOperation, cluster: &str) -> Option<bool> {
    let status = operation.status.as_ref()?;
    let is_source = status.source_cluster.as_deref() == Some(cluster);
    let fenced = if is_source {
        condition::SOURCE_FENCED
    } else {
        condition::TARGET_FENCED
    };
    let fence = conditions::get(&status.conditions, fenced)?;
    let is_spared = is_source && skips_scale_down(operation);
    Some(!is_spared && !is_stopped(fence))
}
