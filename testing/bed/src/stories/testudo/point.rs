//! A table is dropped, and Testudo goes back to an earlier backup.

use anyhow::{Context, ensure};
use serde_json::json;

use super::user::{INSTANCE, apply_policies, command, completed, object, protected_on, time};
use super::{application, manual};
use crate::api::{items, text};
use crate::layout::Cluster::{self, East, West};
use crate::shell::progress;
use crate::stories::database::SHOP;
use crate::stories::database::ledger::{self, Ledger};

const IN_DB: &str = "-n shop exec db-0 -c postgres --";

/// The first sync yields the point. The schedules are so rare that no other sync runs.
pub async fn take_first() -> anyhow::Result<()> {
    let shop = application::serving(East, SHOP).await?;
    shop.query("CREATE TABLE IF NOT EXISTS customers AS SELECT 1 AS id")
        .await?;
    manual::install_without_instance().await?;
    apply_policies("@yearly").await?;
    let instance = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "DisasterInstance",
        "metadata": {"name": SHOP, "namespace": "disaster-system"},
        "spec": {
            "config": "east-west", "namespaces": [SHOP], "recoveryPoints": {},
            "dataSyncPolicy": "data", "resourceSyncPolicy": "resources",
        },
    });
    command(&format!("kubectl apply -f - <<<'{instance}'")).await?;
    protected_on(East).await
}

pub async fn restore() -> anyhow::Result<()> {
    let instance = object(INSTANCE).await?;
    let point = items(&instance, "/status/recoveryPoints")
        .first()
        .context("the first sync has yielded no recovery point")?;
    let shop = application::serving(East, SHOP).await?;

    // Only the restore's undo point will have this.
    shop.query("DROP TABLE IF EXISTS customers").await?;
    command("kubectl --context east -n shop create configmap later --dry-run=client -o yaml | kubectl --context east apply -f -").await?;
    command(&format!(
        "kubectl --context east {IN_DB} touch /volume/later"
    ))
    .await?;
    let operation = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "DisasterOperation",
        "metadata": {"generateName": "shop-restore-", "namespace": "disaster-system"},
        "spec": {"instanceName": "shop", "operationType": "restore", "point": point["name"]},
    });
    let name = command(&format!(
        "kubectl create -o jsonpath={{.metadata.name}} -f - <<<'{operation}'"
    ))
    .await?;
    let done = completed(&format!("disasteroperations/{name}")).await?;

    ledger::writes(West).await?;
    let shop = application::serving(West, SHOP).await?;
    let rows = Ledger::read()?.committed_before(time(point, "/time")?);
    shop.holds(&rows, "every row from before the point").await?;
    ensure!(
        shop.query("SELECT id FROM customers").await? == "1",
        "the dropped table is empty"
    );
    command(&format!(
        "kubectl --context west {IN_DB} sh -c 'test ! -e /volume/later'"
    ))
    .await?;
    lacks_later_object(West).await?;
    progress("  ok  the dropped table is back, and the later file and ConfigMap are gone");

    // A restore also completes without an undo point, and then no reprotect follows.
    for step in items(&done, "/status/steps") {
        ensure!(step["state"] == "Completed", "a step was skipped: {step}");
    }
    progress("  ok  the stopped source is kept as a point");
    Ok(())
}

/// Follows the reprotect that the restore has created.
pub async fn reprotected() -> anyhow::Result<()> {
    let all = object("disasteroperations").await?;
    let reprotect = items(&all, "/items")
        .iter()
        .find(|it| it["spec"]["operationType"] == "reprotect")
        .context("the restore has created no reprotect")?;
    let name = text(reprotect, "/metadata/name");
    completed(&format!("disasteroperations/{name}")).await?;
    protected_on(West).await?;
    lacks_later_object(East).await
}

async fn lacks_later_object(site: Cluster) -> anyhow::Result<()> {
    let site = site.name();
    let left = command(&format!(
        "kubectl --context {site} -n shop get configmap later --ignore-not-found"
    ))
    .await?;
    ensure!(
        left.is_empty(),
        "{site} still has the ConfigMap from after the point"
    );
    Ok(())
}
