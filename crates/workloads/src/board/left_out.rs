//! The clusters without which the hub was rebuilt. It cannot see their return until `recover` has read them.

use farshore_common::meta::annotation;
use farshore_ramen_api::{self as ramen, DRCluster};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_core::zone::access::left_out_since;
use farshore_testudo_api::{self as testudo, Cluster};

use super::HubObjects;

/// Whether an unreachable cluster may be one. Ramen records only that the hub was rebuilt, so the other engines come first.
pub fn is_left_out(objects: &HubObjects, name: &str) -> bool {
    let zones = objects.all::<ProtectionZone>();
    let zones = zones.filter(|zone| zone.cluster(name).is_some());
    let recorded = zones.map(|zone| left_out_since(zone, name).is_some());
    let recorded = recorded.chain(objects.find("", name).map(by_testudo)).max();
    let is_rebuilt = |it: &DRCluster| !annotation(&it.metadata, ramen::hub_copy::EPOCH).is_empty();
    recorded.unwrap_or_else(|| objects.find("", name).is_some_and(is_rebuilt))
}

/// Whether a rebuilt hub has never reached it.
pub(super) fn by_testudo(cluster: &Cluster) -> bool {
    !annotation(&cluster.metadata, testudo::hub_copy::EPOCH).is_empty()
        && cluster.status.iter().all(|it| it.k8s_version.is_none())
}
