//! Which version of `charts/zone-points-access.yaml` this site has, if any.

use farshore_common::kind::SELF_ACCESS_REVIEW;
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_core::points::record;
use serde_json::{Value, json};

/// Whether this site keeps points. Any other would refuse each read of the records.
pub(super) async fn may_record(frame: &Frame) -> Result<bool, ReconcileError> {
    may(frame, "watch", "configmaps").await
}

/// Whether it may also retain their storage, which the file of release 0.2.0 does not allow. This is the file's last new rule.
pub(super) async fn may_keep(frame: &Frame) -> Result<bool, ReconcileError> {
    may(frame, "create", "secrets").await
}

async fn may(frame: &Frame, verb: &str, resource: &str) -> Result<bool, ReconcileError> {
    let asked = json!({"namespace": record::NAMESPACE, "resource": resource, "verb": verb});
    let review = SELF_ACCESS_REVIEW.manifest(json!({"spec": {"resourceAttributes": asked}}));
    let reviews = frame.local::<Value>(SELF_ACCESS_REVIEW, "");
    let answer = reviews.dry_run_admitted(&review).await?;
    Ok(answer.is_some_and(|it| it["status"]["allowed"] == true))
}
