//! The example's application, as its clients see it: through its Services, from outside the nodes.

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::api::{Api, CORE, is_ready, name, text};
use crate::layout::Cluster;
use crate::packages::POSTGRESQL;
use crate::shell::{progress, until, user};

pub const SHOP: &str = "shop";

/// What PostgreSQL has found in its volume.
#[derive(Clone, Copy)]
pub enum Start {
    BaseBackup,
    CleanShutdown,
    Crash,
}

pub struct Application {
    pub site: Cluster,
    namespace: String,
    /// The connection string, with the password that this site's Secret has.
    pub database: String,
}

impl Application {
    pub async fn find(api: &Api, site: Cluster, namespace: &str) -> anyhow::Result<Self> {
        let secret = api
            .get(&format!("{CORE}/namespaces/{namespace}/secrets/db"))
            .await?;
        let password = String::from_utf8(STANDARD.decode(text(&secret, "/data/password"))?)?;
        let host = address(api, namespace, "db").await?;
        Ok(Self {
            site,
            namespace: namespace.into(),
            database: format!(
                "host={host} user=postgres dbname=postgres password={password} connect_timeout=20"
            ),
        })
    }

    /// Waits until the database answers.
    pub async fn answering(site: Cluster, namespace: &str) -> anyhow::Result<Self> {
        let api = Api::new(site, "admin").await?;
        until(&format!("the database on {}", site.name()), async || {
            let application = Self::find(&api, site, namespace).await?;
            application.query("SELECT 1").await?;
            Ok(application)
        })
        .await
    }

    /// Waits until the database and the web server answer.
    pub async fn serving(site: Cluster, namespace: &str) -> anyhow::Result<Self> {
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
        Self::answering(site, namespace).await
    }

    pub async fn query(&self, sql: &str) -> anyhow::Result<String> {
        user(&format!(
            "{POSTGRESQL}/psql -XqAt -v ON_ERROR_STOP=1 '{}' -c '{sql}'",
            self.database
        ))
        .await
    }

    pub async fn create_tables(&self) -> anyhow::Result<()> {
        let sql = "CREATE EXTENSION IF NOT EXISTS amcheck;
            CREATE TABLE IF NOT EXISTS stock (item int PRIMARY KEY, sold int NOT NULL);
            CREATE INDEX IF NOT EXISTS by_sales ON stock (sold);
            INSERT INTO stock SELECT generate_series(0, 9999), 0 ON CONFLICT DO NOTHING;
            CREATE TABLE IF NOT EXISTS orders (id bigint PRIMARY KEY, item int NOT NULL, code text NOT NULL UNIQUE)";
        self.query(sql).await?;
        // The templates have two thirds of the files, which emulated nodes take minutes to restore.
        self.query("UPDATE pg_database SET datistemplate = false")
            .await?;
        for template in ["template0", "template1"] {
            self.query(&format!("DROP DATABASE IF EXISTS {template} WITH (FORCE)"))
                .await?;
        }
        Ok(())
    }

    /// The IDs of all orders.
    pub async fn rows(&self) -> anyhow::Result<BTreeSet<i64>> {
        let ids = self.query("SELECT id FROM orders").await?;
        Ok(ids.lines().map(str::parse).collect::<Result<_, _>>()?)
    }

    /// Checks that the database has these orders, that no transaction is there in part, and that `pg_amcheck` finds no damage.
    pub async fn holds(&self, expected: &BTreeSet<i64>, what: &str) -> anyhow::Result<()> {
        let place = format!("{} on {}", self.namespace, self.site.name());
        ensure!(!expected.is_empty(), "the ledger has no row to look for");
        let rows = self.rows().await?;
        let missing: Vec<_> = expected.difference(&rows).collect();
        ensure!(
            missing.is_empty(),
            "data loss: {place} should have {what}, and lacks {} of {}: {missing:?}",
            missing.len(),
            expected.len()
        );
        let surplus = self
            .query("SELECT (SELECT sum(sold) FROM stock) - (SELECT count(*) FROM orders)")
            .await?;
        ensure!(
            surplus == "0",
            "{place} has sold {surplus} more items than it has orders"
        );
        user(&format!(
            "{POSTGRESQL}/pg_amcheck --heapallindexed '{}'",
            self.database
        ))
        .await?;
        progress(&format!(
            "  ok  {place} has {what} ({}), and pg_amcheck finds no damage",
            expected.len()
        ));
        Ok(())
    }

    /// Checks which way the server's last start took, so that the story is known to cover each.
    pub async fn started_from(&self, expected: Start) -> anyhow::Result<()> {
        let log = user(&format!(
            "kubectl --context {} -n {} logs db-0 -c postgres",
            self.site.name(),
            self.namespace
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
}

async fn address(api: &Api, namespace: &str, service: &str) -> anyhow::Result<String> {
    let service = api
        .get(&format!("{CORE}/namespaces/{namespace}/services/{service}"))
        .await?;
    Ok(service["spec"]["clusterIP"]
        .as_str()
        .context("the Service has no address")?
        .into())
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
