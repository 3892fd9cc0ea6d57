//! The steps that the stories `--volsync` and `--ceph` share. They protect a shop's PostgreSQL, which a client writes to.
//!
//! The hub is east, which is the standby when west is lost.

pub mod manual;

use anyhow::ensure;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::consent;
use crate::api::{Api, RAMEN, condition, holds, text, time};
use crate::images::REGISTRY;
use crate::layout::Cluster::{self, East, West};
use crate::shell::{command, now, progress, until};
use crate::stories::database::ledger::{self, Ledger};
use crate::stories::database::{Database, SHOP, client};
use crate::{clusters, daemons, ramen_bed};

/// Creates the classes of a block of the manual, and starts the database of Testudo's example. A snapshot needs none of its hooks.
pub async fn start(classes: &str, class: &str, interval: &str) -> anyhow::Result<()> {
    for site in Cluster::SITES {
        manual::create_classes(site, classes, interval).await?;
    }
    let edit = format!(r"/hook.backup/d; s/^\( *\)accessModes.*/&\n\1storageClassName: {class}/");
    command(&format!(
        r"sed '{edit}' examples/testudo/postgresql.yaml | awk -v RS='---\n' -v ORS='---\n' '!/pages|web/' | kubectl apply -f -"
    ))
    .await
    .map(drop)
}

pub async fn install(interval: &str) -> anyhow::Result<()> {
    for site in Cluster::SITES {
        ramen_bed::apply(site, "secret.yaml").await?;
    }
    command(&format!(
        "kubectl dr install ramen --registry {REGISTRY} --site east --site west --set transport=direct \
         -f testing/bed/files/ramen/values.yaml -f - <<<'nodeSelector: {{kubernetes.io/hostname: stand-in}}'"
    ))
    .await?;
    manual::create_policy(interval).await
}

/// Starts the client, and applies the DRPC of a file.
pub async fn protect(file: &str) -> anyhow::Result<()> {
    client::start(&Database::answering(East, SHOP).await?).await?;
    let since = now();
    ramen_bed::apply(East, file).await?;
    protected(since).await
}

pub async fn drpc() -> anyhow::Result<Value> {
    let hub = Api::new(East, "admin").await?;
    hub.get(&format!(
        "{RAMEN}/namespaces/ramen-ops/drplacementcontrols/shop"
    ))
    .await
}

/// Waits until the standby has a sync that began after `since`.
async fn protected(since: Timestamp) -> anyhow::Result<()> {
    let point = until("a sync", async || {
        let drpc = drpc().await?;
        if let Some(line) = consent::command(&drpc) {
            command(line).await?;
        }
        for kind in ["Protected", "PeerReady"] {
            ensure!(
                holds(&drpc, kind),
                "{kind}: {}",
                text(condition(&drpc, kind), "/message")
            );
        }
        let point = time(&drpc, "/status/lastGroupSyncTime")?;
        ensure!(point >= since, "the last one began at {point}");
        Ok(point)
    })
    .await?;
    progress(&format!("  ok  the standby has the sync of {point}"));
    manual::run(manual::WAIT).await
}

async fn remove_app(site: Cluster) -> anyhow::Result<()> {
    let site = site.name();
    command(&format!(
        "kubectl --context {site} -n shop delete statefulset/db pvc/data-db-0 --ignore-not-found --wait=false"
    ))
    .await
    .map(drop)
}

pub async fn relocate() -> anyhow::Result<()> {
    if drpc().await?["spec"]["action"] != "Relocate" {
        manual::run(manual::RELOCATE).await?;
        remove_app(East).await?;
    }
    command("kubectl dr wait drpc/shop --for cluster=west").await?;
    ledger::writes(West).await?;
    let ledger = Ledger::read()?;
    ledger.served_in_turn(&[East, West])?;
    let shop = Database::answering(West, SHOP).await?;
    shop.holds(&ledger.committed_before(now()), "every committed row")
        .await?;
    progress(&format!(
        "  time  the outage took {} s",
        ledger.outage(West)?
    ));
    Ok(())
}

/// Waits until east has rows that only replication can have taken there.
pub async fn protected_on_west() -> anyhow::Result<()> {
    protected(Ledger::read()?.first_commit(West)?).await
}

pub async fn lose_west() -> anyhow::Result<()> {
    progress("  West loses power: its node, its control plane and its storage");
    clusters::power_off(West).await
}

pub async fn fail_over() -> anyhow::Result<()> {
    let point = time(&drpc().await?, "/status/lastGroupSyncTime")?;
    manual::run(manual::FAIL_OVER).await?;
    ledger::writes(East).await?;
    let ledger = Ledger::read()?;
    ledger.served_in_turn(&[East, West, East])?;
    let shop = Database::answering(East, SHOP).await?;
    shop.holds(
        &ledger.committed_before(point),
        "every row from before the reported sync time",
    )
    .await?;
    ledger.print_loss(West, &shop.rows().await?, point)
}

pub async fn west_returns() -> anyhow::Result<()> {
    // West starts its database again, and the manual says to keep clients away from it.
    client::pause().await?;
    let since = now();
    if !daemons::is_started(West, "etcd") {
        clusters::power_on(West).await?;
    }
    remove_app(West).await?;
    protected(since).await
}
