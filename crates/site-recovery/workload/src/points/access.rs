//! Whether this site has the permissions of `charts/zone-points-access.yaml`.

use farshore_common::kind::SELF_ACCESS_REVIEW;
use farshore_common::{Cause, CauseKind};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_core::points::record;
use serde_json::{Value, json};

/// Whether this site keeps points. Any other would refuse each read of the records.
pub(super) async fn may_record(frame: &Frame) -> Result<bool, ReconcileError> {
    may(frame, "watch", "configmaps").await
}

/// Fails unless the site may also complete a point. Otherwise each point would hold replication in vain.
pub(super) async fn require_all(frame: &Frame) -> Result<(), ReconcileError> {
    if may(frame, "create", "secrets").await? {
        return Ok(());
    }
    let why = format!(
        "its workload manager may not create Secrets in namespace {}",
        record::NAMESPACE
    );
    Err(Cause::new(CauseKind::Forbidden, why).into())
}

async fn may(frame: &Frame, verb: &str, resource: &str) -> Result<bool, ReconcileError> {
    let asked = json!({"namespace": record::NAMESPACE, "resource": resource, "verb": verb});
    let review = SELF_ACCESS_REVIEW.manifest(json!({"spec": {"resourceAttributes": asked}}));
    let reviews = frame.local::<Value>(SELF_ACCESS_REVIEW, "");
    let answer = reviews.dry_run_admitted(&review).await?;
    Ok(answer.is_some_and(|it| it["status"]["allowed"] == true))
}
