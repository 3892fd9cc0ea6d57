//! What the commands know of an installation, and the first installation of a chart on a hub that is rebuilt.

pub mod component;
pub mod credentials;
pub mod health;
pub mod rollout;
pub mod site;
pub mod webhook;

use farshore_chart::record::Record;
use farshore_chart::{Chart, Release};
use serde_json::{Value, json};

use crate::cluster::{Cluster, host};
use crate::rest;

/// The query of a server-side apply. Helm's own name keeps its later upgrades free of conflicts.
pub const AS_HELM: &str = "fieldManager=helm&force=true";

/// Applies the chart's objects and Helm's record of them. It can be repeated after an interruption.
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
    for manifest in deployments_last(manifests.iter().chain([&record])) {
        let path = format!("{}?{AS_HELM}", rest::path_of(manifest));
        rest::apply(&cluster.client, &path, manifest).await?;
    }
    Ok(())
}

/// A chart counts as installed once its Deployment exists, so nothing may follow that.
fn deployments_last<'a>(manifests: impl Iterator<Item = &'a Value>) -> Vec<&'a Value> {
    let mut all = Vec::from_iter(manifests);
    all.sort_by_key(|manifest| manifest["kind"] == "Deployment");
    all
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_webhooks_and_helms_record_precede_the_deployment() {
        let helms_order = [
            "Service",
            "Deployment",
            "MutatingWebhookConfiguration",
            "Secret",
        ];
        let manifests = helms_order.map(|kind| json!({ "kind": kind }));
        let applied = deployments_last(manifests.iter());
        assert_eq!(
            Vec::from_iter(applied.iter().map(|it| &it["kind"])),
            [
                "Service",
                "MutatingWebhookConfiguration",
                "Secret",
                "Deployment"
            ]
        );
    }
}
