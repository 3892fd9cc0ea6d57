//! A table is dropped, the damage reaches the standby, and Testudo goes back to an earlier backup.

use anyhow::{Context, ensure};
use serde_json::json;

use super::application::{Application, SHOP};
use super::ledger::{self, Ledger};
use super::user::{INSTANCE, command, completed, object, operate, protected_on, time};
use crate::api::items;
use crate::layout::Cluster::{East, West};
use crate::shell::{progress, until};

const IN_DB: &str = "-n shop exec db-0 -c postgres --";

pub async fn restore() -> anyhow::Result<()> {
    let patch = json!({"spec": {"recoveryPoints": {}}});
    command(&format!(
        "kubectl -n disaster-system patch {INSTANCE} --type merge -p '{patch}'"
    ))
    .await?;
    let shop = Application::serving(East, SHOP).await?;
    shop.query("CREATE TABLE IF NOT EXISTS customers AS SELECT 1 AS id")
        .await?;
    let began = time(&operate("synconce").await?, "/status/startTime")?;
    let point = until("the recovery point", async || {
        let instance = object(INSTANCE).await?;
        let newest = items(&instance, "/status/recoveryPoints")
            .last()
            .context("there is none")?;
        ensure!(time(newest, "/time")? >= began, "the newest is {newest}");
        Ok(newest.clone())
    })
    .await?;

    // The restore's own final sync copies this to the standby.
    shop.query("DROP TABLE customers").await?;
    command("kubectl --context east -n shop create configmap later").await?;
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
    completed(&format!("disasteroperations/{name}")).await?;

    ledger::writes(West).await?;
    let shop = Application::serving(West, SHOP).await?;
    let rows = Ledger::read()?.committed_before(time(&point, "/time")?);
    shop.holds(&rows, "every row from before the point").await?;
    ensure!(
        shop.query("SELECT id FROM customers").await? == "1",
        "the dropped table is empty"
    );
    command(&format!(
        "kubectl --context west {IN_DB} test ! -e /volume/later"
    ))
    .await?;
    protected_on(West).await?;
    for site in ["east", "west"] {
        let left = command(&format!(
            "kubectl --context {site} -n shop get configmap later --ignore-not-found"
        ))
        .await?;
        ensure!(
            left.is_empty(),
            "{site} still has the ConfigMap from after the point"
        );
    }
    progress("  ok  the dropped table is back, and the later file and ConfigMap are gone");
    Ok(())
}
