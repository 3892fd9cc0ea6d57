//! A shop's PostgreSQL, in a pod or a VM, as its clients see it from outside the nodes.

pub mod client;
pub mod ledger;
pub mod session;

use std::collections::BTreeSet;

use anyhow::{Context, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::api::{Api, CORE, text};
use crate::layout::{Cluster, Engine};
use crate::packages::POSTGRESQL;
use crate::shell::{progress, until, user};

pub const SHOP: &str = "shop";

pub struct Database {
    pub site: Cluster,
    pub namespace: String,
    /// The connection string.
    connection: String,
}

impl Database {
    pub fn at(site: Cluster, namespace: &str, host: &str) -> Self {
        Self {
            site,
            namespace: namespace.into(),
            connection: format!("host={host} user=postgres dbname=postgres connect_timeout=20"),
        }
    }

    /// Behind the site's Service. A pod needs the password that the site's Secret has; the VM has none.
    async fn find(api: &Api, site: Cluster, namespace: &str) -> anyhow::Result<Self> {
        let mut database = Self::at(site, namespace, &address(api, namespace, "db").await?);
        if Engine::current() != Engine::SiteRecovery {
            let secret = api
                .get(&format!("{CORE}/namespaces/{namespace}/secrets/db"))
                .await?;
            let password = String::from_utf8(STANDARD.decode(text(&secret, "/data/password"))?)?;
            database.connection += &format!(" password={password}");
        }
        Ok(database)
    }

    /// Waits until a database without a Service answers.
    pub async fn answering_at(site: Cluster, namespace: &str, host: &str) -> anyhow::Result<Self> {
        let database = Self::at(site, namespace, host);
        let query = async || database.query("SELECT 1").await;
        until(&format!("the database at {host}"), query).await?;
        Ok(database)
    }

    /// Waits until the database answers.
    pub async fn answering(site: Cluster, namespace: &str) -> anyhow::Result<Self> {
        let api = Api::new(site, "admin").await?;
        until(&format!("the database on {}", site.name()), async || {
            let database = Self::find(&api, site, namespace).await?;
            database.query("SELECT 1").await?;
            Ok(database)
        })
        .await
    }

    pub async fn query(&self, sql: &str) -> anyhow::Result<String> {
        user(&format!(
            "{POSTGRESQL}/psql -XqAt -v ON_ERROR_STOP=1 '{}' -c '{sql}'",
            self.connection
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
            self.connection
        ))
        .await?;
        progress(&format!(
            "  ok  {place} has {what} ({}), and pg_amcheck finds no damage",
            expected.len()
        ));
        Ok(())
    }
}

pub async fn address(api: &Api, namespace: &str, service: &str) -> anyhow::Result<String> {
    let service = api
        .get(&format!("{CORE}/namespaces/{namespace}/services/{service}"))
        .await?;
    Ok(service["spec"]["clusterIP"]
        .as_str()
        .context("the Service has no address")?
        .into())
}
