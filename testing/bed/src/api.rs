//! A cluster's API, by path and as plain JSON: the bed shares no type with the product that it judges.

use std::time::Duration;

use anyhow::Context;
use http::Method;
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde_json::Value;

use crate::layout::Cluster;

pub const CORE: &str = "/api/v1";
pub const KUBEVIRT: &str = "/apis/kubevirt.io/v1";
pub const CDI: &str = "/apis/cdi.kubevirt.io/v1beta1";

#[derive(Clone)]
pub struct Api(kube::Client);

impl Api {
    /// Connects to the API server itself, bypassing the relay.
    pub async fn new(cluster: Cluster, user: &str) -> anyhow::Result<Self> {
        let file = Kubeconfig::read_from(cluster.folder().join(format!("{user}.kubeconfig")))?;
        let mut config =
            kube::Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await?;
        config.proxy_url = None;
        config.read_timeout = Some(Duration::from_secs(60));
        Ok(Self(config.try_into()?))
    }

    pub async fn get(&self, path: &str) -> anyhow::Result<Value> {
        self.send(Method::GET, path, None).await
    }

    pub async fn list(&self, path: &str) -> anyhow::Result<Vec<Value>> {
        Ok(serde_json::from_value(
            self.get(path).await?["items"].take(),
        )?)
    }

    pub async fn create(&self, path: &str, object: Value) -> anyhow::Result<()> {
        self.send(Method::POST, path, Some(object)).await.map(drop)
    }

    /// Sends a JSON merge patch.
    pub async fn patch(&self, path: &str, patch: Value) -> anyhow::Result<()> {
        self.send(Method::PATCH, path, Some(patch)).await.map(drop)
    }

    pub async fn delete(&self, path: &str) -> anyhow::Result<()> {
        self.send(Method::DELETE, path, None).await.map(drop)
    }

    async fn send(&self, method: Method, path: &str, body: Option<Value>) -> anyhow::Result<Value> {
        let kind = if method == Method::PATCH {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let body = body
            .map(|body| body.to_string().into_bytes())
            .unwrap_or_default();
        let request = http::Request::builder()
            .method(&method)
            .uri(path)
            .header("content-type", kind)
            .body(body)?;
        self.0
            .request(request)
            .await
            .with_context(|| format!("{method} {path}"))
    }
}

/// The string at a JSON pointer, or an empty one.
pub fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// The list at a JSON pointer, or an empty one.
pub fn items<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    object
        .pointer(pointer)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

pub fn name(object: &Value) -> &str {
    text(object, "/metadata/name")
}

pub fn is_deleted(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

pub fn is_ready(object: &Value) -> bool {
    holds(object, "Ready")
}

/// Whether the condition of this type is True.
pub fn holds(object: &Value, kind: &str) -> bool {
    let mut conditions = items(object, "/status/conditions").iter();
    conditions.any(|condition| condition["type"] == kind && condition["status"] == "True")
}

/// The path of a resource's collection in the namespace of `object`.
pub fn beside(object: &Value, group: &str, resource: &str) -> String {
    format!(
        "{group}/namespaces/{}/{resource}",
        text(object, "/metadata/namespace")
    )
}

pub fn path(object: &Value, group: &str, resource: &str) -> String {
    format!("{}/{}", beside(object, group, resource), name(object))
}

/// The object called `wanted` in the namespace of `object`.
pub fn find<'a>(all: &'a [Value], object: &Value, wanted: &str) -> Option<&'a Value> {
    all.iter().find(|other| {
        name(other) == wanted && other["metadata"]["namespace"] == object["metadata"]["namespace"]
    })
}

/// `ownerReferences` that name `object` as the controller.
pub fn owned_by(object: &Value) -> Value {
    serde_json::json!([{
        "apiVersion": object["apiVersion"], "kind": object["kind"], "name": name(object), "uid": object["metadata"]["uid"],
        "controller": true, "blockOwnerDeletion": true,
    }])
}
