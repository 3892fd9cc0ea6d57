//! Whether the server that a recovery plan's probe tries would respond. Ports and paths are not simulated.

use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::{Sim, SimError, absent_is_fine};
use crate::objects::{condition, items, selects};

/// Whether this is a probe's pod whose host is neither a running VM's address, nor a Service of its namespace with a ready pod.
pub(super) async fn is_unanswered(sim: &Sim, pod: &DynamicObject) -> Result<bool, SimError> {
    let mut env = items(&pod.data["spec"]["containers"][0]["env"]);
    let host = env.find(|variable| variable["name"] == "PROBE_HOST");
    let Some(host) = host.and_then(|variable| variable["value"].as_str()) else {
        return Ok(false);
    };
    let objects = |kind| sim.objects(kind, &pod.namespace().unwrap_or_default());
    let instances = absent_is_fine(objects("VirtualMachineInstance").list("").await)?;
    let has_address = |vmi: &Value| {
        vmi["status"]["phase"] == "Running"
            && items(&vmi["status"]["interfaces"]).any(|i| i["ipAddress"] == host)
    };
    if instances.iter().flatten().any(has_address) {
        return Ok(false);
    }
    let service = objects("Service").get(host).await?;
    let selector = json!({ "matchLabels": service["spec"]["selector"] });
    let serves = |pod: &Value| {
        selects(&selector, &pod["metadata"]["labels"])
            && condition(pod, "Ready")["status"] == "True"
    };
    Ok(service.is_null() || !objects("Pod").list("").await?.iter().any(serves))
}
