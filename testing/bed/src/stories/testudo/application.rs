//! The example's application, as its clients see it: through its Services, from outside the nodes.

use anyhow::ensure;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::api::{Api, CORE, is_ready, name};
use crate::layout::Cluster;
use crate::shell::{progress, until, user};
use crate::stories::database::{Database, SHOP, address};

/// What PostgreSQL has found in its volume.
#[derive(Clone, Copy)]
pub enum Start {
    BaseBackup,
    CleanShutdown,
    Crash,
}

/// Waits until the database and the web server answer.
pub async fn serving(site: Cluster, namespace: &str) -> anyhow::Result<Database> {
    let api = Api::new(site, "admin").await?;
    until(&format!("{namespace} on {}", site.name()), async || {
        ensure!(
            is_ready(
                &api.get(&format!("{CORE}/namespaces/{namespace}/pods/db-0"))
                    .await?
            ),
            "db-0 is not ready"
        );
        let mut web = TcpStream::connect((address(&api, namespace, "web").await?, 80)).await?;
        web.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
        let mut page = String::new();
        web.read_to_string(&mut page).await?;
        ensure!(page.ends_with("Welcome to the shop"), "web answers {page}");
        Ok(())
    })
    .await?;
    Database::answering(site, namespace).await
}

/// Checks which way the server's last start took, so that the story is known to cover each.
pub async fn started_from(database: &Database, expected: Start) -> anyhow::Result<()> {
    let log = user(&format!(
        "kubectl --context {} -n {} logs db-0 -c postgres",
        database.site.name(),
        database.namespace
    ))
    .await?;
    let (recovered, clean, crashed) = (
        log.contains("Recovering from the base backup"),
        log.contains("database system was shut down at"),
        log.contains("automatic recovery in progress"),
    );
    let (fits, how) = match expected {
        Start::BaseBackup => (recovered && !clean, "the hook's base backup"),
        Start::CleanShutdown => (clean && !recovered, "a clean shutdown"),
        Start::Crash => (crashed && !recovered, "the files of a running server"),
    };
    ensure!(fits, "db-0 has not started from {how}:\n{log}");
    progress(&format!("  ok  PostgreSQL has started from {how}"));
    Ok(())
}

/// Checks that no pod of the application is on the site, and waits until the last trafficless pod has gone too.
pub async fn stopped(site: Cluster) -> anyhow::Result<()> {
    let api = Api::new(site, "admin").await?;
    let pods = format!("{CORE}/namespaces/{SHOP}/pods");
    let own = api.list(&format!("{pods}?labelSelector=app")).await?;
    let own: Vec<_> = own.iter().map(name).collect();
    ensure!(
        own.is_empty(),
        "the application runs on {}: {own:?}",
        site.name()
    );
    until("the trafficless pods to go", async || {
        let left = api.list(&pods).await?;
        ensure!(
            left.is_empty(),
            "{:?}",
            left.iter().map(name).collect::<Vec<_>>()
        );
        Ok(())
    })
    .await?;
    progress(&format!("  ok  {} has no pod in {SHOP}", site.name()));
    Ok(())
}
