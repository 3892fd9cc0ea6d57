//! Provisions `local` PVs: a logical volume on the node that the scheduler selected. The kubelet formats and mounts
//! that of a Filesystem claim.

use anyhow::Context;
use serde_json::{Value, json};

use crate::api::{Api, CORE, is_deleted, name, text};
use crate::layout::Node;
use crate::nodes;

const PROVISIONER: &str = "bed.example/lvm";
const HOSTNAME: &str =
    "/spec/nodeAffinity/required/nodeSelectorTerms/0/matchExpressions/0/values/0";

pub async fn reconcile(api: &Api) -> anyhow::Result<()> {
    let volumes = api.list(&format!("{CORE}/persistentvolumes")).await?;
    for claim in api.list(&format!("{CORE}/persistentvolumeclaims")).await? {
        let annotations = &claim["metadata"]["annotations"];
        let node = annotations["volume.kubernetes.io/selected-node"]
            .as_str()
            .and_then(Node::named);
        let volume = format!("pvc-{}", text(&claim, "/metadata/uid"));
        if let Some(node) = node
            && annotations["volume.kubernetes.io/storage-provisioner"] == PROVISIONER
            && text(&claim, "/spec/volumeName").is_empty()
            && !is_deleted(&claim)
            && !volumes.iter().any(|other| name(other) == volume)
        {
            provision(api, &claim, node, &volume).await?;
        }
    }
    for volume in &volumes {
        if volume["metadata"]["annotations"]["pv.kubernetes.io/provisioned-by"] == PROVISIONER
            && text(volume, "/status/phase") == "Released"
            && text(volume, "/spec/persistentVolumeReclaimPolicy") == "Delete"
            && let Some(node) = Node::named(text(volume, HOSTNAME))
        {
            let volume = name(volume);
            nodes::run(
                node,
                &format!("[ ! -e /dev/bed/{volume} ] || lvremove --yes bed/{volume}"),
            )
            .await?;
            api.delete(&format!("{CORE}/persistentvolumes/{volume}"))
                .await?;
        }
    }
    Ok(())
}

async fn provision(api: &Api, claim: &Value, node: Node, volume: &str) -> anyhow::Result<()> {
    let request = text(claim, "/spec/resources/requests/storage");
    let size = bytes(request).with_context(|| format!("unsupported size {request}"))?;
    // LVM rounds up to whole extents and leaves old bytes in place, as real storage does.
    let script = format!(
        "[ -e /dev/bed/{volume} ] || lvcreate --quiet --yes --size {}k --name {volume} bed >/dev/null &&
         blockdev --getsize64 /dev/bed/{volume}",
        size.div_ceil(1024)
    );
    let output = nodes::run(node, &script).await?;
    let pv = json!({
        "metadata": {"name": volume, "annotations": {"pv.kubernetes.io/provisioned-by": PROVISIONER}},
        "spec": {
            "capacity": {"storage": output.lines().last()},
            "accessModes": ["ReadWriteOnce"],
            "volumeMode": claim["spec"]["volumeMode"],
            "storageClassName": claim["spec"]["storageClassName"],
            "persistentVolumeReclaimPolicy": "Delete",
            "claimRef": {"name": name(claim), "namespace": claim["metadata"]["namespace"], "uid": claim["metadata"]["uid"]},
            "local": {"path": format!("/dev/bed/{volume}")},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                {"key": "kubernetes.io/hostname", "operator": "In", "values": [node.hostname()]},
            ]}]}},
        },
    });
    api.create(&format!("{CORE}/persistentvolumes"), pv).await
}

/// Reads a quantity in the canonical form that the API server stores.
fn bytes(quantity: &str) -> Option<u64> {
    let digits = quantity.trim_end_matches(char::is_alphabetic);
    let unit: u64 = match &quantity[digits.len()..] {
        "" => 1,
        "k" => 1_000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(unit)
}
