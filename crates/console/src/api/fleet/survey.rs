//! Reads a zone and its sites for a selection of VMs.

use farshore_client::protect;
use farshore_site_recovery_api::ProtectionZone;
use farshore_workloads::propose::protect::survey::{Survey, Surveyor};
use farshore_workloads::propose::protect::vms::{ProtectVms, ZoneObjects};

use crate::api::{Call, workload_cluster};
use crate::error::Result;

pub async fn zone(call: &Call) -> Result<ProtectionZone> {
    call.hub().get(&call.namespace(), call.name("zone")).await
}

pub async fn zone_objects(call: &Call) -> Result<ZoneObjects> {
    Ok(protect::zone_objects(&call.hub().client, zone(call).await?).await?)
}

/// Fails for wrong input. The inner error is why the source was not read: a user may protect VMs without the permission to read
/// the cluster's Secret.
pub async fn run(
    call: &Call,
    zone: &ZoneObjects,
    asked: &ProtectVms,
) -> Result<std::result::Result<Survey, String>> {
    let target = asked.target(&zone.zone)?;
    let clusters = [asked.source.as_str(), target].map(|cluster| (call.name("zone"), cluster));
    let sites = workload_cluster::sites(call, &clusters).await;
    let surveyor = Surveyor {
        asked,
        zone,
        target,
    };
    let survey = protect::survey(
        &call.hub().client,
        &sites,
        surveyor,
        call.console.clock.now(),
    )
    .await;
    Ok(survey.map_err(|cause| format!("Cannot read cluster {}: {cause}.", asked.source)))
}
