//! Writes what a mirror's status shows of its points.

use farshore_common::CauseKind;
use farshore_common::extension::{Extended, merged};
use farshore_common::meta;
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::conditions::group::{POINT_FAILED, POINTS_NOT_PERMITTED};
use farshore_site_recovery_api::protection_group::{PointFailure, PointsOnSite};
use farshore_site_recovery_api::recovery_points::{REQUEST, RequestPhase, RequestedPoint};
use farshore_site_recovery_core::points::settings::Settings;
use farshore_site_recovery_core::points::work::Decision;
use farshore_site_recovery_core::vm;
use kube::ResourceExt;
use serde_json::{Value, json};

/// Reports a decision, and the error of its writes. Without a decision the points could not be read, and stay listed.
pub(super) async fn write(
    frame: &Frame,
    cluster: &str,
    mirror: &Extended<ProtectionGroup>,
    decision: Option<Decision>,
    error: Option<ReconcileError>,
) -> Result<(), ReconcileError> {
    let status = mirror.status.as_ref();
    let stored = Decision {
        points: status
            .map(|it| it.recovery_points.clone())
            .unwrap_or_default(),
        report: status.and_then(|it| it.points_on_site.clone()),
        later: mirror.extension.status.clone(),
        ..Decision::default()
    };
    let (old, is_read) = (fields(&stored), decision.is_some());
    let mut new = decision.unwrap_or(stored);
    if let Some(error) = error.filter(|it| !it.is_conflict()) {
        let (failure, requested) = (
            failure(cluster, &error),
            meta::annotation(&mirror.metadata, REQUEST),
        );
        if requested.is_empty() {
            new.later.requested_point = None;
        } else if !is_read && failure.reason == POINTS_NOT_PERMITTED {
            let since = new
                .later
                .requested_point
                .take()
                .map_or(meta::time(frame.now()), |it| it.since);
            new.later.requested_point = Some(RequestedPoint::new(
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
    match vm::difference(&old, &fields(&new)) {
        Some(patch) => {
            frame
                .beside(&mirror.object)
                .merge_status(&mirror.name_any(), &json!({"status": patch}))
                .await
        }
        None => Ok(()),
    }
}

fn fields(of: &Decision) -> Value {
    let points = (!of.points.is_empty()).then_some(&of.points);
    merged(
        &json!({"recoveryPoints": points, "pointsOnSite": of.report}),
        &of.later,
    )
}

fn failure(cluster: &str, error: &ReconcileError) -> PointFailure {
    let fact = format!("Cluster {cluster} cannot keep recovery points: {error}.");
    let (reason, message) = match error.0.kind == CauseKind::Forbidden {
        true => (
            POINTS_NOT_PERMITTED,
            format!(
                "{fact} If a permission is missing, run: kubectl --context {cluster} apply -f charts/zone-points-access.yaml"
            ),
        ),
        false => (POINT_FAILED, fact),
    };
    PointFailure {
        reason: reason.into(),
        message,
    }
}
