//! Requests to an API server, in JSON. Unlike `kube::Api`, they are compiled once and not for each kind.

use farshore_common::object::{self, text};
use futures::future::BoxFuture;
use http::Method;
use http::header::CONTENT_TYPE;
use kube::{Client, Resource};
use serde::de::DeserializeOwned;
use serde_json::Value;

pub type Response<'a, T = Value> = BoxFuture<'a, kube::Result<T>>;

pub const NAMESPACES: &str = "/api/v1/namespaces";

/// The path of a kind's objects in a namespace.
pub fn collection<K: Resource<DynamicType = ()>>(namespace: &str) -> String {
    K::url_path(&(), Some(namespace))
}

/// The path of an object.
pub fn path<K: Resource<DynamicType = ()>>(namespace: &str, name: &str) -> String {
    format!("{}/{name}", collection::<K>(namespace))
}

/// The path of the objects of a manifest's kind and namespace. The kind must have a regular plural.
pub fn collection_of(manifest: &Value) -> String {
    let (api_version, kind) = (
        text(&manifest["apiVersion"]),
        text(&manifest["kind"]).to_lowercase(),
    );
    let root = if api_version == "v1" { "api" } else { "apis" };
    let scope = match object::namespace(manifest) {
        "" => String::new(),
        namespace => format!("/namespaces/{namespace}"),
    };
    let plural = match kind.strip_suffix('y') {
        Some(stem) => format!("{stem}ies"),
        None if kind.ends_with('s') => kind + "es",
        None => kind + "s",
    };
    format!("/{root}/{api_version}{scope}/{plural}")
}

/// The path of a manifest's object.
pub fn path_of(manifest: &Value) -> String {
    format!("{}/{}", collection_of(manifest), object::name(manifest))
}

fn send<'a>(
    client: &'a Client,
    method: Method,
    path: &str,
    content: &str,
    body: Option<&Value>,
) -> Response<'a> {
    let request = http::Request::builder()
        .method(method)
        .uri(path)
        .header(CONTENT_TYPE, content);
    let request = request.body(body.map(Value::to_string).unwrap_or_default().into_bytes());
    Box::pin(async move {
        client
            .request(request.map_err(kube::Error::HttpError)?)
            .await
    })
}

pub fn get<'a>(client: &'a Client, path: &str) -> Response<'a> {
    send(client, Method::GET, path, "application/json", None)
}

/// `None` if the server reports that the object does not exist.
pub async fn get_opt(client: &Client, path: &str) -> kube::Result<Option<Value>> {
    match get(client, path).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(None),
        found => found.map(Some),
    }
}

pub async fn list(client: &Client, path: &str) -> kube::Result<Vec<Value>> {
    let items = get(client, path).await?.get_mut("items").map(Value::take);
    serde_json::from_value(items.unwrap_or_default()).map_err(kube::Error::SerdeError)
}

pub fn create<'a>(client: &'a Client, path: &str, object: &Value) -> Response<'a> {
    send(client, Method::POST, path, "application/json", Some(object))
}

/// A merge patch.
pub fn patch<'a>(client: &'a Client, path: &str, patch: &Value) -> Response<'a> {
    send(
        client,
        Method::PATCH,
        path,
        "application/merge-patch+json",
        Some(patch),
    )
}

/// Replaces the whole status of the object at `path`, whatever its resourceVersion.
pub fn replace_status<'a>(client: &'a Client, path: &str, status: &Value) -> Response<'a> {
    let patch = serde_json::json!([{ "op": "add", "path": "/status", "value": status }]);
    let (path, content) = (format!("{path}/status"), "application/json-patch+json");
    send(client, Method::PATCH, &path, content, Some(&patch))
}

/// A server-side apply.
pub fn apply<'a>(client: &'a Client, path: &str, object: &Value) -> Response<'a> {
    send(
        client,
        Method::PATCH,
        path,
        "application/apply-patch+yaml",
        Some(object),
    )
}

/// `preconditions` may hold a `uid` and a `resourceVersion`.
pub fn delete<'a>(client: &'a Client, path: &str, preconditions: Option<Value>) -> Response<'a> {
    let options = serde_json::json!({ "preconditions": preconditions });
    send(
        client,
        Method::DELETE,
        path,
        "application/json",
        Some(&options),
    )
}

/// An object as its type, without `managedFields`.
pub fn typed<K: DeserializeOwned>(mut object: Value) -> kube::Result<K> {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.remove("managedFields");
    }
    serde_json::from_value(object).map_err(kube::Error::SerdeError)
}

pub fn all_typed<K: DeserializeOwned>(objects: Vec<Value>) -> kube::Result<Vec<K>> {
    objects.into_iter().map(typed).collect()
}
