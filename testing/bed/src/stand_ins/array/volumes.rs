//! Provisions and deletes the array's PersistentVolumes.

use serde_json::{Value, json};

use super::state::{Role, Volume};
use super::storage::Storage;
use crate::api::{CORE, is_deleted, name, namespace, text, uid};
use crate::watch::{Changes, key};

const DRIVER: &str = "array.bed.example";

pub async fn serve(storage: &Storage) -> anyhow::Result<()> {
    let changes = Changes::default();
    let claims = changes.watch(&storage.api, format!("{CORE}/persistentvolumeclaims"));
    let volumes = changes.watch(&storage.api, format!("{CORE}/persistentvolumes"));
    changes
        .repeat("provisioner", async || {
            let volumes = volumes.all()?;
            for claim in claims.all()?.values() {
                if claim["metadata"]["annotations"]["volume.kubernetes.io/storage-provisioner"]
                    == DRIVER
                    && text(claim, "/spec/volumeName").is_empty()
                    && !is_deleted(claim)
                    && !volumes.contains_key(&format!("/pvc-{}", uid(claim)))
                {
                    provision(storage, claim).await?;
                }
            }
            for volume in volumes.values() {
                if volume["status"]["phase"] == "Released"
                    && volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
                {
                    delete(storage, name(volume)).await?;
                }
            }
            Ok(())
        })
        .await
}

async fn provision(storage: &Storage, claim: &Value) -> anyhow::Result<()> {
    let (site, class) = (storage.site, text(claim, "/spec/storageClassName"));
    let parameters = storage
        .api
        .get(&format!("/apis/storage.k8s.io/v1/storageclasses/{class}"))
        .await?["parameters"]
        .take();
    let volume = format!("pvc-{}", uid(claim));
    let new = Volume::new(site, key(claim), text(&parameters, "/kind"));
    storage
        .change(|array| Ok(array.volumes.entry(volume.clone()).or_insert(new).clone()))
        .await?;
    let handle = if parameters["handles"] == "per-site" {
        format!("{}.{volume}", site.name())
    } else {
        volume.clone()
    };
    let object = json!({
        "metadata": {"name": volume, "annotations": {"pv.kubernetes.io/provisioned-by": DRIVER}},
        "spec": {
            "capacity": claim["spec"]["resources"]["requests"], "accessModes": claim["spec"]["accessModes"],
            "storageClassName": class, "persistentVolumeReclaimPolicy": "Delete",
            "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "name": name(claim), "namespace": namespace(claim), "uid": uid(claim)},
            "csi": {"driver": DRIVER, "volumeHandle": handle},
        },
    });
    storage
        .api
        .ensure(&format!("{CORE}/persistentvolumes"), object)
        .await
}

/// Deleting a secondary keeps both copies. Deleting a primary destroys both.
async fn delete(storage: &Storage, volume: &str) -> anyhow::Result<()> {
    storage
        .change(|array| {
            array.volumes.retain(|name, stored| {
                name != volume || stored.role(storage.site) != Some(Role::Primary)
            });
            Ok(())
        })
        .await?;
    storage
        .api
        .remove(&format!("{CORE}/persistentvolumes/{volume}"))
        .await
}
