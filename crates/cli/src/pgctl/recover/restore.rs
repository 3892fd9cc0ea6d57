//! Creates an engine's operator and objects on the new hub. What exists there is left as it is.

use std::time::Duration;

use farshore_chart::{Release, merged};
use farshore_common::object::{annotation, items, name, namespace, text};
use serde_json::{Value, json};

use crate::cluster::{Cluster, host};
use crate::exit::Exit;
use crate::tsrctl::{Kubeconfig, endpoint_of};
use crate::wait::{self, Progress, line};
use crate::{install, output, rest};

/// A year, as in the installation guides.
const LIFETIME: u64 = 365 * 24 * 60 * 60;

/// The objects at a path. A kind that is not served has none.
pub async fn list(cluster: &Cluster, path: &str) -> kube::Result<Vec<Value>> {
    match rest::list(&cluster.client, path).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(Vec::new()),
        listed => listed,
    }
}

/// A kubeconfig with a new token of a site's ServiceAccount.
pub async fn token(site: &Cluster, namespace: &str, account: &str) -> anyhow::Result<Vec<u8>> {
    let path = format!(
        "{}/{namespace}/serviceaccounts/{account}/token",
        rest::NAMESPACES
    );
    let request = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": { "expirationSeconds": LIFETIME } });
    let issued = rest::create(&site.client, &path, &request).await;
    let issued = issued.map_err(|error| site.failed(error))?;
    Ok(Kubeconfig::new(&endpoint_of(site), text(&issued["status"]["token"])).0)
}

/// The epoch that a hub has, or gets. `own` is the highest of its objects, and `seen` that of the sites. A new one is the
/// time, so that of two hubs that were each rebuilt from one site, the later wins.
pub fn epoch(engine: &str, own: Option<i64>, seen: i64) -> anyhow::Result<i64> {
    match own {
        Some(own) if own < seen => Err(earlier_hub(engine, &engine.to_lowercase())),
        Some(own) if own > 0 => Ok(own),
        _ => Ok(host::clock().now().as_second().max(seen.saturating_add(1))),
    }
}

pub fn earlier_hub(engine: &str, section: &str) -> anyhow::Error {
    Exit::Refused.because(format!(
        "this cluster has the {engine} objects of an earlier hub, whose roles may be outdated. Select another cluster with --context, or remove them first (docs/operations/losing-the-hub.md#{section})"
    ))
}

/// A site that has an engine's objects must not look like one without that engine.
pub fn warn_of_missing_copy(site: &Cluster, what: &str, section: &str) {
    output::note(&format!(
        "warning: {} has no readable copy of {what}. It cannot be rebuilt from this site. See docs/operations/losing-the-hub.md#{section}",
        site.name
    ));
}

pub fn owned(mut object: Value, owner: &Value) -> Value {
    object["metadata"]["ownerReferences"] = json!([{
        "apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": name(owner), "uid": owner["metadata"]["uid"], "controller": true,
    }]);
    object
}

pub struct Restore<'a> {
    pub hub: &'a Cluster,
    pub timeout: Duration,
    /// The annotation that keeps the engine's operator from an object.
    pub unfinished: &'static str,
}

impl Restore<'_> {
    /// Polls until `poll` names nothing that it waits for.
    pub async fn until(
        &self,
        what: &str,
        poll: impl AsyncFn() -> anyhow::Result<Option<String>>,
    ) -> anyhow::Result<()> {
        wait::until(self.hub, self.timeout, "", async || {
            let waits = poll().await?;
            let state = if waits.is_some() { "Waiting" } else { "Done" };
            Ok(Progress {
                end: waits.is_none().then_some(()),
                lines: vec![line(what, state, waits)],
            })
        })
        .await
    }

    /// Creates CRDs, and waits until they are served.
    pub async fn definitions(&self, what: &str, definitions: &Value) -> anyhow::Result<()> {
        for definition in items(definitions) {
            self.create(definition).await?;
        }
        self.until(what, async || {
            for definition in items(definitions) {
                let stored = rest::get(&self.hub.client, &rest::path_of(definition)).await?;
                let mut conditions = items(&stored["status"]["conditions"]);
                if !conditions.any(|c| c["type"] == "Established" && c["status"] == "True") {
                    return Ok(Some(format!("{} is not established", name(definition))));
                }
            }
            Ok(None)
        })
        .await
    }

    /// Installs a chart, unless the Deployment of its name exists.
    pub async fn operator(
        &self,
        engine: &str,
        chart: &str,
        release: &Release,
        values: &Value,
    ) -> anyhow::Result<()> {
        let path = format!("/apis/apps/v1/deployments?fieldSelector=metadata.name%3D{chart}");
        let (installed, home) = (
            rest::list(&self.hub.client, &path).await?,
            &release.namespace,
        );
        match installed.first().map(namespace) {
            Some(other) if other != home => Err(Exit::Refused.because(format!(
                "{engine}'s operator serves the namespace {other}, but the lost hub used {home}. Install it there"
            ))),
            Some(_) => Ok(()),
            None => install::chart(self.hub, chart, release, values).await,
        }
    }

    /// Returns the object, whether it is new or not.
    pub async fn create(&self, manifest: &Value) -> kube::Result<Value> {
        let mut new = manifest.clone();
        if let Some(fields) = new.as_object_mut() {
            fields.remove("status");
        }
        let path = rest::collection_of(manifest) + "?fieldManager=pgctl";
        match rest::create(&self.hub.client, &path, &new).await {
            Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => {
                rest::get(&self.hub.client, &rest::path_of(manifest)).await
            }
            created => created,
        }
    }

    /// Merges the manifest's status into its object, if it has one.
    pub async fn write_status(&self, manifest: &Value) -> kube::Result<()> {
        if manifest["status"].is_object() {
            let (path, status) = (rest::path_of(manifest), &manifest["status"]);
            rest::patch(
                &self.hub.client,
                &(path + "/status"),
                &json!({ "status": status }),
            )
            .await?;
        }
        Ok(())
    }

    pub fn is_unfinished(&self, object: &Value) -> bool {
        !annotation(object, self.unfinished).is_empty()
    }

    /// Creates an object with its status, which takes two requests. Without the annotation, the operator would act in
    /// between, on roles that it derives from the spec.
    pub async fn begin(&self, manifest: &Value) -> kube::Result<Value> {
        let marked = json!({ "metadata": { "annotations": { self.unfinished: "true" } } });
        let object = self.create(&merged(manifest, &marked)).await?;
        if self.is_unfinished(&object) {
            self.write_status(manifest).await?;
        }
        Ok(object)
    }

    pub async fn finish(&self, object: &Value) -> kube::Result<()> {
        if self.is_unfinished(object) {
            let done = json!({ "metadata": { "annotations": { self.unfinished: null } } });
            rest::patch(&self.hub.client, &rest::path_of(object), &done).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hub_never_claims_a_site_with_the_epoch_of_the_first_hub() {
        for own in [None, Some(0)] {
            assert!(epoch("Testudo", own, 0).unwrap() > 0);
        }
        assert_eq!(epoch("Testudo", Some(7), 7).unwrap(), 7);
        let refused = epoch("Testudo", Some(0), 7).unwrap_err();
        assert_eq!(Exit::of(&refused), Exit::Refused);
    }
}
