//! What `pgctl protect` reads for the plan of a VM.

use farshore_common::Cause;
use farshore_workloads::protect_plan::Objects;
pub use farshore_workloads::protect_plan::Plan;
use kube::Client;

use crate::lookup::Lookup;
use crate::rest;
use crate::zone_state::bounded;

pub async fn read(site: &Client, namespace: &str) -> Result<Objects, Cause> {
    let list = async |api: &str, plural: &str| {
        let path = format!("{api}/namespaces/{namespace}/{plural}");
        bounded(rest::list(site, &path)).await
    };
    let vms = list("/apis/kubevirt.io/v1", "virtualmachines").await?;
    let instances = list("/apis/kubevirt.io/v1", "virtualmachineinstances").await;
    let claims = list("/api/v1", "persistentvolumeclaims").await?;
    Ok(Objects::new(vms, instances.unwrap_or_default(), claims))
}

/// A missing name fails a dry run. The real run only warns, because releases have accepted it.
pub fn add(plan: &mut Plan, lookup: &Lookup, dry_run: bool) {
    match lookup {
        Lookup::Found => {}
        Lookup::Missing(why) if dry_run => plan.refused.push(why.clone()),
        Lookup::Missing(why) | Lookup::Unknown(why) => plan.plan.push(format!("Warning: {why}")),
    }
}
