//! The VMs that could be protected. This is the one place where the console calls a workload cluster, with the zone's kubeconfig,
//! for a user who may read that Secret anyway.
//!
//! Whoever writes a kubeconfig chooses an address. So the console opens only the very version of the Secret that the zone
//! controller has found to lead to the zone's cluster, asks for one fixed path, and repeats no error of the other end.

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_api::ProtectionZone;
use farshore_api::conditions::zone::CLUSTERS_VALIDATED;
use farshore_api::meta::{annotations, labels};
use farshore_common::conditions;
use farshore_common::object::{annotation, items, label, name, namespace, text};

use k8s_openapi::api::core::v1::Secret;
use serde_json::Value;

use super::Call;
use crate::NAME;
use crate::error::{ApiError, Result};
use crate::schema::response_types;

const MACHINES: &str = "/apis/kubevirt.io/v1/virtualmachines";

response_types! {
    /// A VirtualMachine of a workload cluster.
    pub struct Candidate {
        namespace: String,
        name: String,
        /// KubeVirt's printable status.
        state: String,
    }
}

pub async fn list(call: Call) -> Result<Vec<Candidate>> {
    let (hub, cluster) = (call.hub(), call.name("cluster"));
    let zone: ProtectionZone = hub.get(&call.namespace(), call.name("zone")).await?;
    let listed = zone
        .spec
        .clusters
        .iter()
        .find(|known| known.name == cluster);
    let key = &listed
        .ok_or_else(|| ApiError::not_found(format!("The zone has no cluster {cluster}.")))?
        .kubeconfig_secret_ref;
    let secret = hub
        .read(&crate::hub::path::<Secret>(&call.namespace(), &key.name)?)
        .await?;
    let kubeconfig = secret["data"][&key.key]
        .as_str()
        .and_then(|data| BASE64_STANDARD.decode(data).ok());
    let Some(kubeconfig) = kubeconfig.filter(|_| is_validated(&zone, cluster, &secret)) else {
        return Err(ApiError::conflict(format!(
            "The current kubeconfig of {cluster} is not validated yet. The console uses it only after the zone controller has validated it."
        )));
    };
    let failed = || ApiError::unavailable(format!("Cannot list the VMs of cluster {cluster}."));
    let client = call
        .console
        .connector
        .connect(&kubeconfig, NAME)
        .await
        .map_err(|_| failed())?;
    let request = http::Request::get(MACHINES)
        .body(Vec::new())
        .map_err(|_| failed())?;
    let machines: Value = client.request(request).await.map_err(|_| failed())?;
    let is_ours = |vm: &&Value| {
        let marks = [
            annotation(vm, annotations::PROTECTED_BY),
            annotation(vm, annotations::CREATED_BY),
            label(vm, labels::TEST_FAILOVER),
        ];
        !marks[0].is_empty()
            || !marks[2].is_empty()
            || (!marks[1].is_empty() && farshore_site_recovery_core::vm::is_halted(vm))
    };
    let candidate = |vm: &Value| Candidate {
        namespace: namespace(vm).into(),
        name: name(vm).into(),
        state: text(&vm["status"]["printableStatus"]).into(),
    };
    Ok(items(&machines["items"])
        .filter(|vm| !is_ours(vm))
        .map(candidate)
        .collect())
}

fn is_validated(zone: &ProtectionZone, cluster: &str, secret: &Value) -> bool {
    zone.status.as_ref().is_some_and(|status| {
        let version = secret["metadata"]["resourceVersion"].as_str();
        status.observed_generation == zone.metadata.generation
            && conditions::is_true(&status.conditions, CLUSTERS_VALIDATED)
            && status.credentials.iter().any(|used| {
                used.cluster == cluster && used.secret_resource_version.as_deref() == version
            })
    })
}
