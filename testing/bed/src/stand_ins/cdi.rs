//! Plays CDI with a volume populator: a DataVolume gets its claim, and succeeds when a consumer has bound that.

use serde_json::json;

use crate::api::{Api, CDI, CORE, beside, find, is_deleted, name, owned_by, path, text};

pub async fn reconcile(api: &Api) -> anyhow::Result<()> {
    let volumes = api.list(&format!("{CDI}/datavolumes")).await?;
    if volumes.is_empty() {
        return Ok(());
    }
    let claims = api.list(&format!("{CORE}/persistentvolumeclaims")).await?;
    for volume in volumes.iter().filter(|volume| !is_deleted(volume)) {
        let Some(claim) = find(&claims, volume, name(volume)) else {
            // The storage profile of block storage supplies the modes.
            let claim = json!({
                "metadata": {"name": name(volume), "labels": volume["metadata"]["labels"], "ownerReferences": owned_by(volume)},
                "spec": {"accessModes": ["ReadWriteOnce"], "volumeMode": "Block", "resources": volume["spec"]["storage"]["resources"]},
            });
            api.create(&beside(volume, CORE, "persistentvolumeclaims"), claim)
                .await?;
            continue;
        };
        let phase = if text(claim, "/status/phase") == "Bound" {
            "Succeeded"
        } else {
            "PendingPopulation"
        };
        if text(volume, "/status/phase") != phase {
            let status = json!({"status": {"phase": phase, "claimName": name(volume)}});
            api.patch(
                &format!("{}/status", path(volume, CDI, "datavolumes")),
                status,
            )
            .await?;
        }
    }
    Ok(())
}
