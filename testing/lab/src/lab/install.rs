//! Installs things into a lab: manifests, charts and object stores.

use std::sync::Arc;

use anyhow::{Context, Result};
use farshore_chart::{Chart, Release};
use farshore_velero_sim::S3;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::Lab;
use crate::manifests::{apply_unread, documents};
use crate::objects::condition;
use crate::wait::eventually;

/// The access key of every object store.
pub const STORE_ACCESS_KEY: &str = "lab-access-key";

impl Lab {
    /// Applies a manifest on a cluster.
    pub async fn apply(&self, cluster: &str, manifest: &Value) -> Result<()> {
        apply_unread(&self.cluster(cluster).admin, manifest)
            .await
            .map(drop)
    }

    /// Applies manifests in order.
    pub async fn apply_each(&self, cluster: &str, manifests: &[Value]) -> Result<()> {
        for manifest in manifests {
            self.apply(cluster, manifest).await?;
        }
        Ok(())
    }

    /// Applies every document of a YAML file.
    pub async fn apply_all(&self, cluster: &str, yaml: &str) -> Result<()> {
        self.apply_each(cluster, &documents(yaml)?).await
    }

    /// Applies an embedded chart, and the namespace of its release.
    pub async fn install_chart(
        &self,
        cluster: &str,
        chart: &str,
        (name, within): (&str, &str),
        values: &Value,
    ) -> Result<()> {
        let release = Release {
            name: name.into(),
            namespace: within.into(),
        };
        let manifests = Chart::embedded(chart)?
            .with_registry("farshore")
            .render(&release, values)?;
        self.apply(cluster, &namespace(within)).await?;
        self.apply_each(cluster, &manifests).await
    }

    /// Waits until a condition is true of every object of a kind.
    pub async fn until_all(&self, cluster: &str, kind: &str, wanted: &str) -> Result<()> {
        let objects = self.objects(cluster, kind, "");
        let holds = |object: &Value| condition(object, wanted)["status"] == "True";
        eventually(
            &format!("every {kind} on {cluster} to be {wanted}"),
            || async { Ok(objects.list("").await?.iter().all(holds).then_some(())) },
        )
        .await
    }

    /// Starts an object store with one bucket, and returns it with its URL. It listens on a port if the API servers do.
    pub async fn add_store(
        &mut self,
        name: &str,
        bucket: &'static str,
        secret_key: &str,
    ) -> Result<(S3, String)> {
        let clock = self.clock.clone();
        let store = S3::new(Arc::new(move || clock.now()));
        store.add_user(STORE_ACCESS_KEY, secret_key);
        store.create_bucket(bucket);
        if let Some(recording) = &self.recording {
            recording.fill_store(name, &store)?;
        }
        let mut url = format!("http://{name}.lab");
        let hub = self.wire.endpoint("hub");
        if hub.is_some_and(|hub| hub.authority.is_some()) {
            let listener = TcpListener::bind("127.0.0.1:0")
                .await
                .context("opening a loopback port")?;
            url = format!("http://{}", listener.local_addr()?);
            let (store, shutdown) = (store.clone(), self.shutdown.clone());
            tokio::spawn(async move { store.serve(listener, shutdown).await });
        }
        self.wire.add_store(&url, store.client());
        self.stores.push((name.into(), bucket, store.clone()));
        Ok((store, url))
    }
}

/// The manifest of a Namespace.
pub fn namespace(name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } })
}

/// The manifest of a Secret.
pub fn secret(namespace: &str, name: &str, data: Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name, "namespace": namespace }, "stringData": data })
}
