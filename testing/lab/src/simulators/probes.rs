//! Whether the server that a recovery plan's probe tries would respond. Ports and paths are not simulated.

use farshore_velero_sim::Tree;
use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::placement::bound_volume;
use super::{Sim, SimError, absent_is_fine};
use crate::objects::{condition, items, name_of, namespace_of, selects};
use crate::storage::Volume;

/// Begins each block and file that ransomware has written. A server that has one does not respond.
pub const SCRAMBLED: &str = "!ransom!";

/// Whether a disk has a [scrambled](SCRAMBLED) block.
pub fn has_scrambled_block(disk: &Volume) -> bool {
    let written = disk.written(0, disk.blocks()).into_iter();
    let mut blocks = written.filter_map(|block| disk.read(block));
    blocks.any(|bytes| bytes.starts_with(SCRAMBLED.as_bytes()))
}

/// Whether a volume has a [scrambled](SCRAMBLED) file.
pub fn has_scrambled_file(tree: &Tree) -> bool {
    tree.values()
        .any(|file| file.content.starts_with(SCRAMBLED.as_bytes()))
}

/// Reads only plain block volumes, as a test VM has, and no DRBD device.
async fn is_scrambled(sim: &Sim, vmi: &Value) -> Result<bool, SimError> {
    for volume in items(&vmi["spec"]["volumes"]) {
        if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str()
            && let Some(bound) = bound_volume(sim, namespace_of(vmi), claim).await?
            && let Some(disk) = sim.storage.volume(&sim.cluster, name_of(&bound))
            && has_scrambled_block(&disk)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether this is a probe's pod whose host is neither a running VM's address, nor a Service of its namespace with a ready pod;
/// or whose host has scrambled data.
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
    let instance = instances.unwrap_or_default().into_iter().find(has_address);
    if let Some(vmi) = instance {
        return is_scrambled(sim, &vmi).await;
    }
    if let Some(apps) = &sim.apps {
        let claims = apps.claims(&pod.namespace().unwrap_or_default());
        if claims
            .values()
            .any(|volume| has_scrambled_file(&volume.tree()))
        {
            return Ok(true);
        }
    }
    let service = objects("Service").get(host).await?;
    let selector = json!({ "matchLabels": service["spec"]["selector"] });
    let serves = |pod: &Value| {
        selects(&selector, &pod["metadata"]["labels"])
            && condition(pod, "Ready")["status"] == "True"
    };
    Ok(service.is_null() || !objects("Pod").list("").await?.iter().any(serves))
}
