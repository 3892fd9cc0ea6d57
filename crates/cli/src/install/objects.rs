//! One object of a release: what the cluster has of it, and the write that brings it up to date.

use std::collections::BTreeMap;

use farshore_chart::merged;
use farshore_common::object::{self, items, name, text};
use kube::Client;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::rest;

/// The query of a server-side apply. Helm's own name keeps its later upgrades free of conflicts.
const AS_HELM: &str = "fieldManager=helm&force=true";

/// A manifest and its object.
#[derive(Clone)]
pub struct Object {
    pub manifest: Value,
    /// `None` if the cluster does not serve the kind.
    pub path: Option<String>,
    pub live: Option<Value>,
}

/// Reads objects of any kind. Their paths come from discovery: a plural cannot be derived from a kind.
pub struct Objects<'a> {
    client: &'a Client,
    /// The resources of each API version that was asked for.
    served: BTreeMap<String, Value>,
}

impl<'a> Objects<'a> {
    pub fn new(client: &'a Client) -> Self {
        let served = BTreeMap::new();
        Self { client, served }
    }

    /// `home` is the namespace of a manifest that names none.
    pub async fn read(&mut self, manifest: &Value, home: &str) -> kube::Result<Object> {
        let path = self.path(manifest, home).await?;
        let live = match &path {
            Some(path) => rest::get_opt(self.client, path).await?,
            None => None,
        };
        let manifest = manifest.clone();
        Ok(Object {
            manifest,
            path,
            live,
        })
    }

    async fn path(&mut self, manifest: &Value, home: &str) -> kube::Result<Option<String>> {
        let api = match text(&manifest["apiVersion"]) {
            "v1" => "/api/v1".into(),
            version => format!("/apis/{version}"),
        };
        if !self.served.contains_key(&api) {
            let found = rest::found(rest::get(self.client, &api).await)?.unwrap_or_default();
            self.served.insert(api.clone(), found);
        }
        let resource = items(&self.served[&api]["resources"])
            .find(|it| it["kind"] == manifest["kind"] && !text(&it["name"]).contains('/'));
        Ok(resource.map(|resource| {
            let scope = match (resource["namespaced"] == true, object::namespace(manifest)) {
                (false, _) => String::new(),
                (true, "") => format!("/namespaces/{home}"),
                (true, own) => format!("/namespaces/{own}"),
            };
            format!(
                "{api}{scope}/{}/{}",
                text(&resource["name"]),
                name(manifest)
            )
        }))
    }
}

impl Object {
    /// `Deployment farshore-system/plan-operator`.
    pub fn title(&self) -> String {
        let (kind, name) = (text(&self.manifest["kind"]), name(&self.manifest));
        match object::namespace(&self.manifest) {
            "" => format!("{kind} {name}"),
            home => format!("{kind} {home}/{name}"),
        }
    }

    /// Whether applying the manifest would change the object. The server is asked, because it adds defaults. Fails if it would
    /// refuse the manifest.
    pub async fn dry_run(&self, client: &Client) -> kube::Result<bool> {
        let Some(path) = &self.path else {
            return Ok(true);
        };
        let path = format!("{path}?{AS_HELM}&dryRun=All");
        let applied = rest::apply(client, &path, &self.manifest).await?;
        Ok(Some(content(&applied)) != self.live.as_ref().map(content))
    }

    /// Whether Helm wrote it without a server-side apply, as Helm 3 does.
    pub fn is_client_side(&self) -> bool {
        self.live.as_ref().and_then(applied_fields).is_some()
    }

    pub async fn apply(&self, client: &Client) -> kube::Result<()> {
        let Some(path) = &self.path else {
            return Ok(());
        };
        if self.is_client_side() {
            // Read again, because the list of managers is replaced as a whole.
            let live = rest::get(client, path).await?;
            if let Some(managers) = applied_fields(&live) {
                let patch = json!({ "metadata": { "managedFields": managers } });
                rest::patch(client, path, &patch).await?;
            }
        }
        let path = format!("{path}?{AS_HELM}");
        rest::apply(client, &path, &self.manifest).await.map(drop)
    }

    pub async fn delete(&self, client: &Client) -> kube::Result<()> {
        let (Some(path), Some(live)) = (&self.path, &self.live) else {
            return Ok(());
        };
        let same = json!({ "uid": live["metadata"]["uid"] });
        rest::found(rest::delete(client, path, Some(same)).await).map(drop)
    }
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

/// An object without what changes by itself.
fn content(object: &Value) -> Value {
    let changing = json!({ "managedFields": null, "resourceVersion": null, "generation": null });
    merged(object, &json!({ "status": null, "metadata": changing }))
}

/// The managers of an object that Helm wrote from the client's side, as if it had applied on the server's. Otherwise a field
/// that the chart no longer sets would stay.
fn applied_fields(live: &Value) -> Option<Vec<Value>> {
    let is_helm =
        |entry: &Value| entry["manager"] == "helm" && text(&entry["subresource"]).is_empty();
    let (helm, mut others): (Vec<_>, Vec<_>) = items(&live["metadata"]["managedFields"])
        .cloned()
        .partition(is_helm);
    helm.iter().find(|entry| entry["operation"] == "Update")?;
    let mut one = helm
        .iter()
        .fold(json!({}), |all, entry| merged(&all, entry));
    one["operation"] = "Apply".into();
    others.push(one);
    Some(others)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_fields_that_helm_has_updated_become_applied_ones() {
        let entry = |manager: &str, operation: &str, fields: Value| json!({"manager": manager, "operation": operation, "fieldsV1": fields});
        let of =
            |entries: &[&Value]| applied_fields(&json!({"metadata": {"managedFields": entries}}));
        let applied = entry("helm", "Apply", json!({"f:spec": {"f:a": {}}}));
        let updated = entry("helm", "Update", json!({"f:spec": {"f:b": {}}}));
        let other = entry("kubectl", "Update", json!({"f:spec": {"f:c": {}}}));
        assert_eq!(of(&[&applied, &other]), None);
        let both = entry("helm", "Apply", json!({"f:spec": {"f:a": {}, "f:b": {}}}));
        assert_eq!(of(&[&applied, &updated, &other]).unwrap(), [other, both]);
    }
}
