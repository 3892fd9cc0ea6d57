//! Reads the requests for recovery points, and lists their backups.

use std::time::Duration;

use farshore_testudo_api::meta::labels;
use farshore_testudo_api::{DisasterDrill, DisasterInstance, DisasterOperation, StorageRepository};
use farshore_testudo_core::instance::lost_points::{Listing, Place, places};
use farshore_testudo_core::instance::points::Requests;
use farshore_testudo_core::operation::has_begun_to_restore;
use kube::ResourceExt;
use tokio::time::timeout;

use crate::context::labelled;
use crate::{Context, Result};

/// Time between two listings of an instance's backups.
const LIST_EVERY: Duration = Duration::from_mins(5);
/// Time for one of them.
const LIST_LIMIT: Duration = Duration::from_secs(20);

/// The requests for an instance's points. Nothing is read while it keeps none.
pub(crate) async fn requests(cx: &Context, of: &DisasterInstance) -> Result<Requests> {
    let mut all = Requests::default();
    if of.recovery_points().is_empty() && of.spec.recovery_points.is_none() {
        return Ok(all);
    }
    let own = labelled(labels::INSTANCE, &of.name_any());
    let operations = cx.hub::<DisasterOperation>().list(&own).await?;
    for operation in operations {
        if let Some(asked) = operation.spec.keep_point.clone() {
            all.on_demand.push((asked, operation.clone()));
        }
        if operation.has_ended() {
            continue;
        }
        if has_begun_to_restore(&operation) {
            all.restoring.clone_from(&operation.spec.point);
        }
        all.operations.extend(operation.spec.point);
    }
    let drills = cx.hub::<DisasterDrill>().list("").await?;
    for drill in drills {
        if drill.spec.instance_name == of.metadata.name {
            all.drills
                .extend(drill.spec.point.clone().map(|point| (point, drill)));
        }
    }
    Ok(all)
}

/// The keys of the points' backups, if a listing is due.
pub(crate) async fn list_backups(cx: &Context, instance: &DisasterInstance) -> Option<Listing> {
    let last = cx.stores().listed.get(&instance.name_any()).copied();
    let places = places(instance.status.as_ref()?);
    if places.is_empty() || last.is_some_and(|at| at.elapsed() < LIST_EVERY) {
        return None;
    }
    let (cx, mut listing) = (cx.unwatched(), Listing::new());
    for place in places {
        if let Ok(Some(keys)) = timeout(LIST_LIMIT, keys(&cx, &place)).await {
            listing.insert(place, keys.into_iter().collect());
        }
    }
    Some(listing)
}

/// None if the bucket cannot be read, which its StorageRepository reports.
async fn keys(cx: &Context, place: &Place) -> Option<Vec<String>> {
    let repository = cx
        .hub::<StorageRepository>()
        .require(&place.repository)
        .await
        .ok()?;
    if !repository.is_available() {
        return None;
    }
    cx.store(&repository)
        .await
        .ok()?
        .bucket
        .keys(&place.prefix)
        .await
        .ok()
}
