//! Installs an embedded chart as a Helm release.

use farshore_chart::record::Record;
use farshore_chart::{Chart, Release};
use serde_json::{Value, json};

use crate::cluster::{Cluster, host};
use crate::rest;

/// Applies the chart's objects, and then Helm's record of them. It can be repeated after an interruption.
pub async fn chart(
    cluster: &Cluster,
    chart: &str,
    release: &Release,
    values: &Value,
) -> anyhow::Result<()> {
    let chart = Chart::embedded(chart)?;
    let manifests = chart.render(release, values)?;
    let now = host::clock().now().to_string();
    let record = Record::first(&chart, release, values, &manifests, &now).secret();
    namespace(cluster, &release.namespace).await?;
    for manifest in manifests.iter().chain([&record]) {
        let path = rest::path_of(manifest) + "?fieldManager=helm&force=true";
        rest::apply(&cluster.client, &path, manifest).await?;
    }
    Ok(())
}

/// Creates a namespace, unless it exists.
pub async fn namespace(cluster: &Cluster, name: &str) -> kube::Result<()> {
    let namespace =
        json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } });
    match rest::create(&cluster.client, rest::NAMESPACES, &namespace).await {
        // Who may not make namespaces may have been given this one.
        Err(kube::Error::Api(status)) if matches!(status.code, 403 | 409) => Ok(()),
        made => made.map(drop),
    }
}
