//! The story of `--deleted-namespace`: the Linux guest loses a table, and then its namespace on both sites. One command
//! brings it back.

use anyhow::{Context, ensure};
use serde_json::Value;

use super::user::{command, output, reported, show};
use super::{BOTH, checks, linux, specs};
use crate::api::{items, text};
use crate::layout::Cluster::{East, West};
use crate::shell::progress;
use crate::stories::database::ledger::{self, Ledger};
use crate::stories::database::{Database, SHOP};

pub async fn take_point() -> anyhow::Result<()> {
    show("kubectl dr points shop --now").await?;
    ledger::writes(East).await
}

pub async fn delete() -> anyhow::Result<()> {
    Database::answering(East, SHOP)
        .await?
        .query("DROP TABLE IF EXISTS orders")
        .await?;
    progress("  The table orders is dropped");
    // Both at once, as GitOps would.
    for flags in ["--wait=false", "--timeout 15m"] {
        for site in BOTH {
            let site = site.name();
            command(&format!(
                "kubectl --context {site} delete namespace {SHOP} --ignore-not-found {flags}"
            ))
            .await?;
        }
    }
    Ok(())
}

pub async fn restore() -> anyhow::Result<()> {
    let point = point().await?;
    let name = text(&point, "/name");
    show(&format!(
        "kubectl dr restore shop --point {name} --yes --wait --timeout 30m"
    ))
    .await
}

pub async fn check() -> anyhow::Result<()> {
    // First, because a VM that has started without its protection is restarted.
    command("kubectl dr wait shop --for protected --timeout 30m").await?;
    // The client needs the Service and the table.
    ledger::writes(West).await?;
    let database = Database::answering(West, SHOP).await?;
    let (ledger, time) = (Ledger::read()?, text(&point().await?, "/time").parse()?);
    ledger.served_in_turn(&[East, West])?;
    database
        .holds(
            &ledger.committed_before(time),
            "every row from before the point",
        )
        .await?;
    ledger.print_loss(East, &database.rows().await?, time)?;

    reported("protectionrequests/db01", "Protected", Some(true), &[]).await?;
    super::user::recoverable("protectionrequests/db01").await?;
    ledger::writes(West).await?;
    checks::only_instance(linux::VM, West, BOTH).await?;
    for &site in BOTH {
        linux::check_file_systems(site, SHOP).await?;
    }
    specs::kept(West, linux::VM).await
}

/// The point on demand, as the group lists it.
async fn point() -> anyhow::Result<Value> {
    let group: Value = serde_json::from_str(
        &output("kubectl -n dr-metro get protectiongroup shop -o json").await?,
    )?;
    let point = items(&group, "/status/recoveryPoints")
        .iter()
        .find(|it| it["reason"] == "Scheduled");
    let point = point.context("the group lists no point")?;
    ensure!(point["partial"] != true, "the point is partial: {point}");
    Ok(point.clone())
}
