//! A vendor's controller for the global group, as `docs/reference/installation.md` asks for it. All of the group's volumes are on
//! one LUN, and change their role together.

use serde_json::{Value, json};

use super::storage::Storage;
use crate::api::{REPLICATION, is_deleted, path};
use crate::watch::Changes;

pub async fn serve(storage: &Storage) -> anyhow::Result<()> {
    let changes = Changes::default();
    let groups = changes.watch(
        &storage.api,
        format!("{REPLICATION}/volumegroupreplications"),
    );
    changes
        .repeat("vendor", async || {
            for group in groups.all()?.values() {
                if group["spec"]["external"] == true && !is_deleted(group) {
                    reconcile(storage, group).await?;
                }
            }
            Ok(())
        })
        .await
}

async fn reconcile(storage: &Storage, group: &Value) -> anyhow::Result<()> {
    let site = storage.site;
    let lun: Vec<_> = {
        let array = storage.array.lock().await;
        let global = array
            .volumes
            .iter()
            .filter(|(_, volume)| volume.kind == "global");
        global.map(|(name, _)| name.clone()).collect()
    };
    let is_primary = group["spec"]["replicationState"] == "primary";
    let state = if is_primary { "Primary" } else { "Secondary" };
    let generation = &group["metadata"]["generation"];
    let is_new = group["status"]["observedGeneration"] != *generation;
    if is_new && !is_primary {
        storage.demote(&lun).await?;
    }
    storage
        .change(|array| {
            array.each(site, &lun, |volume| {
                if !is_primary {
                    volume.resync(site, group["spec"]["autoResync"] == true);
                    return Ok(());
                }
                volume.enable(site);
                volume.promote(site, true)
            })
        })
        .await?;
    if !is_new {
        return Ok(());
    }
    let status = json!({"status": {"state": state, "observedGeneration": generation}});
    storage
        .api
        .patch(
            &format!(
                "{}/status",
                path(group, REPLICATION, "volumegroupreplications")
            ),
            status,
        )
        .await
}
