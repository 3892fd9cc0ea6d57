//! Reads the fields of recovery points.

use farshore_common::extension::Extended;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::points::InstancePoints;
use farshore_testudo_api::{DisasterDrill, DisasterInstance, DisasterOperation};
use farshore_testudo_core::instance::points::Requests;
use farshore_testudo_core::operation::has_begun_to_restore;
use kube::ResourceExt;

use crate::context::labelled;
use crate::{Context, Result};

/// An instance, if it exists, and its points.
pub(crate) async fn instance(
    cx: &Context,
    name: Option<&str>,
) -> Result<(Option<DisasterInstance>, InstancePoints)> {
    let found = cx.named::<Extended<DisasterInstance>>(name).await?;
    let points = found.as_ref().map(InstancePoints::from).unwrap_or_default();
    Ok((found.map(|it| it.object), points))
}

/// The requests for an instance's points. Nothing is read while it has none.
pub(crate) async fn requests(cx: &Context, of: &InstancePoints) -> Result<Requests> {
    let mut all = Requests::default();
    if of.status.recovery_points.is_empty() {
        return Ok(all);
    }
    let own = labelled(labels::INSTANCE, &of.name_any());
    let operations = cx.hub::<Extended<DisasterOperation>>().list(&own).await?;
    for Extended {
        object: operation,
        extension,
        ..
    } in operations
    {
        if operation.has_ended() {
            continue;
        }
        if has_begun_to_restore(&operation) {
            all.restoring.clone_from(&extension.spec.point);
        }
        all.operations.extend(extension.spec.point);
    }
    let drills = cx.hub::<Extended<DisasterDrill>>().list("").await?;
    for Extended {
        object: drill,
        extension,
        ..
    } in drills
    {
        if drill.spec.instance_name == of.metadata.name {
            all.drills
                .extend(extension.spec.point.map(|point| (point, drill)));
        }
    }
    Ok(all)
}
