//! Reads for a group's forecast what a failover would read, from the caches.

use std::sync::Arc;
use std::time::Duration;

use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::forecast::FailoverForecast;
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
};
use farshore_site_recovery_core::failover::{forecast, lock};
use farshore_site_recovery_core::group::hub::lock_holder;
use k8s_openapi::api::coordination::v1::Lease;

use super::observe::{Purpose, observe};
use crate::hub::Hub;

/// How long a slow site may hold up the group's reconcile.
const SITE_TIMEOUT: Duration = Duration::from_secs(2);

/// One for each of [`forecast::requests`]. There is none during a failover, which must not share the processor with its own forecast.
pub(crate) async fn of_group(
    hub: &Hub,
    group: &ProtectionGroup,
    zone: Option<&ProtectionZone>,
    lease: Option<&Lease>,
    failovers: &[FailoverRequest],
    members: &[Arc<ProtectionRequest>],
) -> Result<[Option<FailoverForecast>; 2], ReconcileError> {
    let mut all = [None, None];
    let ignores_lock = lock_holder(lease, failovers, hub.now()).is_some_and(forecast::ignores);
    let Some(zone) = zone.filter(|_| ignores_lock || !lock::is_held(lease, hub.now())) else {
        return Ok(all);
    };
    // A frame of its own: where a failover insists on live reads, the group's reconcile would be repeated with them.
    let (frame, _) = hub.following("forecasts");
    let hub = hub.with(|_| frame.cached().unwatched().needing_only(""));
    for (found, request) in all.iter_mut().zip(forecast::requests(group, zone, members)) {
        let mut seen = Box::pin(observe(&hub, request, SITE_TIMEOUT, Purpose::Forecast)).await?;
        if ignores_lock {
            seen.lease = None;
        }
        *found = forecast::after_site_loss(seen, hub.now());
    }
    Ok(all)
}
