//! Writes what a mirror's status shows of its points.

use farshore_common::{CauseKind, merge_patch, meta};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::conditions::group::{POINT_FAILED, POINTS_NOT_PERMITTED};
use farshore_site_recovery_api::protection_group::{
    PointFailure, PointsOnSite, ProtectionGroupStatus,
};
use farshore_site_recovery_api::recovery_points::{REQUEST, RequestPhase, RequestedPoint};
use farshore_site_recovery_core::points::settings::Settings;
use farshore_site_recovery_core::points::work::Decision;
use kube::ResourceExt;
use serde_json::{Value, json};

/// Reports a decision, and the error of its writes. Without a decision the points could not be read, and stay listed.
pub(super) async fn write(
    frame: &Frame,
    cluster: &str,
    mirror: &ProtectionGroup,
    decision: Option<Decision>,
    error: Option<ReconcileError>,
) -> Result<(), ReconcileError> {
    let stored = mirror.status.as_ref().map(|status| Decision {
        points: status.recovery_points.clone(),
        report: status.points_on_site.clone(),
        details: status.point_details.clone(),
        requested: status.requested_point.clone(),
        costs: status.point_costs.clone(),
        not_retained_on: status.points_not_retained_on.clone(),
        ..Decision::default()
    });
    let stored = stored.unwrap_or_default();
    let (old, is_read) = (fields(&stored), decision.is_some());
    let mut new = decision.unwrap_or(stored);
    if let Some(error) = error.filter(|it| !it.is_conflict()) {
        let (failure, requested) = (
            failure(cluster, &error),
            meta::annotation(&mirror.metadata, REQUEST),
        );
        if requested.is_empty() {
            new.requested = None;
        } else if !is_read && failure.reason == POINTS_NOT_PERMITTED {
            let since = new
                .requested
                .take()
                .map_or(meta::time(frame.now()), |it| it.since);
            new.requested = Some(RequestedPoint::new(
                requested,
                RequestPhase::Failed,
                since,
                failure.message.clone(),
            ));
        }
        // If nothing wants or has a point, a report would keep the mirror in the rounds for ever.
        let matters = Settings::of_mirror(mirror).is_some()
            || !requested.is_empty()
            || !new.points.is_empty();
        new.report = matters.then_some(PointsOnSite {
            failure: Some(failure),
            held: false,
        });
    }
    match merge_patch::difference(&old, &fields(&new)) {
        Some(patch) => {
            frame
                .beside(mirror)
                .merge_status(&mirror.name_any(), &json!({"status": patch}))
                .await
        }
        None => Ok(()),
    }
}

fn fields(of: &Decision) -> Value {
    json!(ProtectionGroupStatus {
        recovery_points: of.points.clone(),
        points_on_site: of.report.clone(),
        point_details: of.details.clone(),
        requested_point: of.requested.clone(),
        point_costs: of.costs.clone(),
        points_not_retained_on: of.not_retained_on.clone(),
        ..ProtectionGroupStatus::default()
    })
}

fn failure(cluster: &str, error: &ReconcileError) -> PointFailure {
    let fact = format!("Cluster {cluster} cannot keep recovery points: {error}.");
    let (reason, message) = match error.0.kind == CauseKind::Forbidden {
        true => (
            POINTS_NOT_PERMITTED,
            format!(
                "{fact} If a permission is missing, apply the file of the installed release. Run: kubectl --context {cluster} apply -f charts/zone-points-access.yaml"
            ),
        ),
        false => (POINT_FAILED, fact),
    };
    PointFailure {
        reason: reason.into(),
        message,
    }
}
