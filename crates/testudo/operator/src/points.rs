//! Reads and writes the fields of recovery points.

use farshore_common::status_differs;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::points::{InstancePoints, PointRequest, PointsStatus};
use farshore_testudo_api::{DisasterDrill, DisasterInstance, DisasterOperation};
use farshore_testudo_core::instance::points::Requests;
use kube::ResourceExt;
use serde_json::json;

use crate::context::labelled;
use crate::extended::Extended;
use crate::{Context, Result};

/// An operation or a drill with its point.
pub(crate) type WithPoint<K> = Extended<K, PointRequest>;
/// An instance with its points.
pub(crate) type WithPoints = Extended<DisasterInstance, InstancePoints>;

/// An instance, if it exists, and its points.
pub(crate) async fn instance(
    cx: &Context,
    name: Option<&str>,
) -> Result<(Option<DisasterInstance>, InstancePoints)> {
    let found = cx.named::<WithPoints>(name).await?;
    Ok(found.map(|it| (Some(it.0), it.1)).unwrap_or_default())
}

/// The requests for an instance's points. Nothing is read while it has none.
pub(crate) async fn requests(cx: &Context, of: &InstancePoints) -> Result<Requests> {
    let mut all = Requests::default();
    if of.status.recovery_points.is_empty() {
        return Ok(all);
    }
    let own = labelled(labels::INSTANCE, &of.name_any());
    let operations = cx.hub::<WithPoint<DisasterOperation>>().list(&own).await?;
    for Extended(operation, request) in operations {
        all.operations
            .extend(request.spec.point.filter(|_| !operation.has_ended()));
    }
    let drills = cx.hub::<WithPoint<DisasterDrill>>().list("").await?;
    for Extended(drill, request) in drills {
        if drill.spec.instance_name == of.metadata.name {
            all.drills
                .extend(request.spec.point.map(|point| (point, drill)));
        }
    }
    Ok(all)
}

/// Writes an instance's complete status, if it differs. The released type would drop the points.
pub(crate) async fn write_status(
    cx: &Context,
    instance: &DisasterInstance,
    before: &PointsStatus,
    status: &PointsStatus,
) -> Result<()> {
    if status_differs(before, status) {
        let mut whole = json!(instance);
        whole["status"] = json!(status);
        cx.hub::<DisasterInstance>()
            .replace(&whole, Some("status"))
            .await?;
    }
    Ok(())
}
