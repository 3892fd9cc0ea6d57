//! Requests to an API server, in JSON. Unlike `kube::Api`, they are compiled once and not for each kind.
//!
//! The engines' objects are returned in the current format, and written with strict field validation.

use farshore_common::Seen;
use farshore_common::object::{self, text};
use farshore_runtime::dry_run;
use farshore_runtime::failure::cause_of;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::migrate;
use futures::future::BoxFuture;
use http::Method;
use http::header::CONTENT_TYPE;
use kube::{Client, Resource};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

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

pub(crate) fn is_of_engine(path: &str) -> bool {
    let is_of = |engine: &Engine| path.starts_with(&format!("/apis/{}/", engine.api_version()));
    Engine::ALL.iter().any(is_of)
}

/// Makes the hub refuse a field that its CRD lacks. A dropped field would change the request, as from a restore to a failover.
fn strict(path: &str) -> String {
    if !is_of_engine(path) || path.contains("fieldValidation=") {
        return path.into();
    }
    let separator = if path.contains('?') { '&' } else { '?' };
    format!("{path}{separator}fieldValidation=Strict")
}

/// Adds the remedy to a refusal that [`strict`] has caused.
fn with_remedy(mut error: kube::Error) -> kube::Error {
    if let kube::Error::Api(status) = &mut error
        && status.message.contains("strict decoding error")
    {
        status.message +=
            ". Upgrade the engine with `kubectl dr install`, or use the tools of its version";
    }
    error
}

fn send<'a>(
    client: &'a Client,
    method: Method,
    path: &str,
    format: &str,
    body: Option<&Value>,
) -> Response<'a> {
    let response = exchange(client, method, path, format, body);
    Box::pin(async move {
        let mut object = response.await.map_err(with_remedy)?;
        migrate::open(&mut object);
        Ok(object)
    })
}

fn exchange<'a>(
    client: &'a Client,
    method: Method,
    path: &str,
    format: &str,
    body: Option<&Value>,
) -> Response<'a> {
    let request = http::Request::builder()
        .method(method)
        .uri(path)
        .header(CONTENT_TYPE, format!("application/{format}"));
    let request = request.body(body.map(Value::to_string).unwrap_or_default().into_bytes());
    Box::pin(async move {
        client
            .request(request.map_err(kube::Error::HttpError)?)
            .await
    })
}

pub fn get<'a>(client: &'a Client, path: &str) -> Response<'a> {
    send(client, Method::GET, path, "json", None)
}

/// As [`get`], in the format in which it is stored.
pub fn get_stored<'a>(client: &'a Client, path: &str) -> Response<'a> {
    exchange(client, Method::GET, path, "json", None)
}

/// `None` if the server reports that the object does not exist.
pub async fn get_opt(client: &Client, path: &str) -> kube::Result<Option<Value>> {
    match get(client, path).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(None),
        found => found.map(Some),
    }
}

/// `None` for any 404, also that of an API that is not served, which is plain text.
pub fn found<T>(response: kube::Result<T>) -> kube::Result<Option<T>> {
    match response {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        response => response.map(Some),
    }
}

/// A 404 is absent, and any other error is unknown.
pub fn seen<T>(response: kube::Result<T>) -> Seen<T> {
    match found(response) {
        Ok(found) => found.map_or(Seen::Absent, Seen::Present),
        Err(error) => Seen::Unknown(cause_of(&error)),
    }
}

/// The UID of the namespace kube-system, by which a cluster is known.
pub async fn identity(client: &Client) -> kube::Result<String> {
    let system = get(client, "/api/v1/namespaces/kube-system").await?;
    Ok(object::uid(&system).into())
}

/// Whether a user, or else the client's own, is allowed what these `resourceAttributes` describe.
/// An empty namespace or name stands for all.
pub async fn allowed(
    client: &Client,
    user: Option<&str>,
    mut what: Value,
    (namespace, name): (&str, &str),
) -> kube::Result<bool> {
    (what["namespace"], what["name"]) = (namespace.into(), name.into());
    let mut review =
        json!({ "apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview" });
    review["spec"]["resourceAttributes"] = what;
    if let Some(user) = user {
        (review["kind"], review["spec"]["user"]) = ("SubjectAccessReview".into(), user.into());
    }
    Ok(create_manifest(client, &review).await?["status"]["allowed"] == true)
}

pub async fn list(client: &Client, path: &str) -> kube::Result<Vec<Value>> {
    match get(client, path).await?.get_mut("items").map(Value::take) {
        Some(Value::Array(items)) => Ok(items),
        // Decoding reports what it is instead. It would copy every value of an array.
        other => serde_json::from_value(other.unwrap_or_default()).map_err(kube::Error::SerdeError),
    }
}

pub fn create<'a>(client: &'a Client, path: &str, object: &Value) -> Response<'a> {
    send(client, Method::POST, &strict(path), "json", Some(object))
}

/// Creates an object in the [`collection_of`] its manifest.
pub fn create_manifest<'a>(client: &'a Client, manifest: &Value) -> Response<'a> {
    create(client, &collection_of(manifest), manifest)
}

/// A merge patch.
pub fn patch<'a>(client: &'a Client, path: &str, patch: &Value) -> Response<'a> {
    send(
        client,
        Method::PATCH,
        &strict(path),
        "merge-patch+json",
        Some(patch),
    )
}

/// What admission warns of in a dry run of [`create`].
pub async fn warnings(client: &Client, path: &str, object: &Value) -> kube::Result<Vec<String>> {
    let lines = dry_run::warnings(client, &strict(path), object).await;
    lines.map_err(with_remedy)
}

/// The same for a [`patch`].
pub async fn patch_warnings(
    client: &Client,
    path: &str,
    patch: &Value,
) -> kube::Result<Vec<String>> {
    let lines = dry_run::patch_warnings(client, &strict(path), patch).await;
    lines.map_err(with_remedy)
}

/// Replaces the whole status of the object at `path`, whatever its resourceVersion.
pub fn replace_status<'a>(client: &'a Client, path: &str, status: &Value) -> Response<'a> {
    let patch = json!([{ "op": "add", "path": "/status", "value": status }]);
    let path = format!("{path}/status");
    send(
        client,
        Method::PATCH,
        &path,
        "json-patch+json",
        Some(&patch),
    )
}

/// A server-side apply.
pub fn apply<'a>(client: &'a Client, path: &str, object: &Value) -> Response<'a> {
    send(
        client,
        Method::PATCH,
        path,
        "apply-patch+yaml",
        Some(object),
    )
}

/// `preconditions` may hold a `uid` and a `resourceVersion`.
pub fn delete<'a>(client: &'a Client, path: &str, preconditions: Option<Value>) -> Response<'a> {
    let options = json!({ "preconditions": preconditions });
    send(client, Method::DELETE, path, "json", Some(&options))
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

/// As [`list`], decoded.
pub async fn list_as<K: DeserializeOwned>(client: &Client, path: &str) -> kube::Result<Vec<K>> {
    all_typed(list(client, path).await?)
}

/// As [`get_opt`], decoded.
pub async fn find<K: DeserializeOwned>(client: &Client, path: &str) -> kube::Result<Option<K>> {
    get_opt(client, path).await?.map(typed).transpose()
}

/// The name and groups under which the cluster knows the client's user. Those before Kubernetes 1.28 do not tell.
pub async fn user_info(client: &Client) -> kube::Result<Value> {
    let review = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview" });
    Ok(create_manifest(client, &review).await?["status"]["userInfo"].clone())
}
