//! A client outside the nodes. It tries both sites' Services all the time, and writes to whichever answers.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::ensure;
use tokio::time::{sleep, timeout};

use super::session::Session;
use super::{Database, SHOP, ledger};
use crate::api::{Api, items, text};
use crate::daemons;
use crate::layout::{Cluster, FULL_LOAD};

/// Creates the tables, and waits until the client writes to them.
pub async fn start(database: &Database) -> anyhow::Result<()> {
    database.create_tables().await?;
    resume()?;
    ledger::writes(database.site).await
}

/// Leaves the nodes' processors to other work.
pub async fn pause() -> anyhow::Result<()> {
    if daemons::is_started(Cluster::Hub, "client") {
        daemons::kill(Cluster::Hub, "client").await?;
    }
    Ok(())
}

pub fn resume() -> anyhow::Result<()> {
    if !daemons::is_started(Cluster::Hub, "client") {
        daemons::start(Cluster::Hub, "client", "farshore-bed client")?;
    }
    Ok(())
}

pub async fn serve() -> anyhow::Result<()> {
    let sites = Cluster::SITES.map(async |site| {
        let api = Api::new(site, "admin").await?;
        let mut seen = BTreeSet::new();
        tokio::join!(
            repeat(site.name(), async || write(
                &Database::find(&api, site, SHOP).await?
            )
            .await),
            repeat(site.name(), async || note_endpoints(&api, site, &mut seen)
                .await),
        );
        anyhow::Ok(())
    });
    futures::future::try_join_all(sites).await.map(drop)
}

/// Errors are normal: at most times one site has no database.
pub async fn repeat(target: &str, mut attempt: impl AsyncFnMut() -> anyhow::Result<()>) {
    let mut last = String::new();
    loop {
        let outcome = attempt()
            .await
            .err()
            .map(|error| format!("{error:#}"))
            .unwrap_or_default();
        if outcome != last {
            eprintln!("{} {target}: {outcome}", ledger::now());
            last = outcome;
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Commits two orders a second until the connection fails. Each changes two tables and their indexes.
pub async fn write(database: &Database) -> anyhow::Result<()> {
    let mut session = Session::open(database)?;
    loop {
        let id = ledger::now().as_microsecond();
        let item = id % 10_000;
        let order = format!(
            "WITH sale AS (UPDATE stock SET sold = sold + 1 WHERE item = {item})
             INSERT INTO orders VALUES ({id}, {item}, md5('{id}')) RETURNING id"
        );
        // A site without power closes no connection.
        let answer = timeout(Duration::from_secs(60), session.ask(&order)).await??;
        ensure!(answer == id.to_string(), "order {id} returned {answer}");
        ledger::append("commit", database.site, &id.to_string())?;
        if !FULL_LOAD.is_set() {
            sleep(Duration::from_millis(500)).await;
        }
    }
}

/// Records each pod that a Service of the application selects, ready or not. A trafficless pod would refuse the client, unnoticed.
async fn note_endpoints(
    api: &Api,
    site: Cluster,
    seen: &mut BTreeSet<String>,
) -> anyhow::Result<()> {
    let path = format!("/apis/discovery.k8s.io/v1/namespaces/{SHOP}/endpointslices");
    for slice in api.list(&path).await? {
        for endpoint in items(&slice, "/endpoints") {
            let [name, uid] =
                ["/targetRef/name", "/targetRef/uid"].map(|field| text(endpoint, field));
            let pod = format!("{name}/{uid}");
            if !seen.contains(&pod) {
                ledger::append("endpoint", site, &pod)?;
                seen.insert(pod);
            }
        }
    }
    Ok(())
}
