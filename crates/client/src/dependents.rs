//! The reads for [`farshore_workloads::dependents`]. None of them fails: what cannot be read becomes a warning.

use farshore_common::{Seen, meta};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_site_recovery_api::{ProtectionGroup, VmRef};
use farshore_workloads::dependents::{self, Dependents, ZonePoints};
use kube::{Client, Resource};
use serde::de::DeserializeOwned;

use crate::{points, rest};

async fn everywhere<K>(hub: &Client) -> Seen<Vec<K>>
where
    K: Resource<DynamicType = ()> + DeserializeOwned,
{
    let path = K::url_path(&(), None);
    rest::seen(rest::list_as(hub, &path).await)
}

/// The warnings for the deletion of the group of VMs, the instance or the application with this id on the board.
pub async fn of_workload(hub: &Client, id: &str) -> Vec<String> {
    let workload = points::read(hub, id).await.transpose();
    let mut found = Dependents {
        workload: workload.map_or(Seen::Absent, rest::seen),
        plans: everywhere(hub).await,
        groups: Seen::Absent,
    };
    // A user of another engine need not be allowed to list them.
    if id.starts_with("disasterinstances/") {
        found.groups = everywhere(hub).await;
    }
    found.warnings(id)
}

async fn zone_points(hub: &Client, namespace: &str) -> kube::Result<ZonePoints> {
    let path = rest::collection::<ProtectionGroup>(namespace);
    let groups = rest::list_as(hub, &path).await?;
    let orphaned = points::orphaned(hub, namespace).await?;
    Ok((groups, orphaned))
}

/// The warnings for unprotecting VMs of the zone in this namespace.
pub async fn of_vms(hub: &Client, namespace: &str, vms: &[VmRef]) -> Vec<String> {
    let zone = rest::seen(zone_points(hub, namespace).await);
    dependents::of_vms(namespace, &zone, vms)
}

/// The warnings for the deletion of a plan.
pub async fn of_plan(hub: &Client, plan: &RecoveryPlan) -> Vec<String> {
    let path = rest::collection::<RecoveryRun>(meta::namespace(&plan.metadata));
    dependents::of_plan(plan, &rest::seen(rest::list_as(hub, &path).await))
}
