//! What the tests share.

use farshore_apiserver::{ApiServer, Options};
use kube::api::{Api, DynamicObject, PostParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Client, Error};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

/// A server with its background controllers running until the runtime ends.
pub fn server() -> ApiServer {
    let server = ApiServer::new(Options::default());
    drop(server.spawn(CancellationToken::new()));
    server
}

pub fn client(server: &ApiServer) -> Client {
    Client::new(server.service(Some(&server.admin_token())), "default")
}

pub fn object(value: Value) -> DynamicObject {
    serde_json::from_value(value).unwrap()
}

/// The API of a resource by group, version, kind and plural.
pub fn resource(gvk: (&str, &str, &str), plural: &str) -> ApiResource {
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(gvk.0, gvk.1, gvk.2), plural)
}

pub fn widgets() -> ApiResource {
    resource(("example.com", "v1", "Widget"), "widgets")
}

/// A certificate signing request, as its object holds it.
pub fn signing_request() -> String {
    let key = rcgen::KeyPair::generate().unwrap();
    let request = rcgen::CertificateParams::new(vec!["a.example.com".into()]).unwrap();
    let pem = request.serialize_request(&key).unwrap().pem().unwrap();
    base64::Engine::encode(&base64::prelude::BASE64_STANDARD, pem)
}

/// A CRD `widgets.example.com` with status, scale, defaults, rules and columns.
pub fn widget_crd() -> Value {
    serde_saphyr::from_str(include_str!("widget-crd.yaml")).unwrap()
}

pub async fn install_widgets(client: &Client) {
    let crds: Api<DynamicObject> = Api::all_with(
        client.clone(),
        &resource(
            ("apiextensions.k8s.io", "v1", "CustomResourceDefinition"),
            "customresourcedefinitions",
        ),
    );
    crds.create(&PostParams::default(), &object(widget_crd()))
        .await
        .unwrap();
}

pub fn widget(name: &str, size: i64) -> DynamicObject {
    object(
        json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name}, "spec": {"size": size}}),
    )
}

pub fn widget_api(client: &Client) -> Api<DynamicObject> {
    Api::namespaced_with(client.clone(), "default", &widgets())
}

/// The status code of a refused request.
pub fn code<T: std::fmt::Debug>(result: Result<T, Error>) -> u16 {
    match result {
        Err(Error::Api(status)) => status.code,
        other => panic!("expected a refusal, got {other:?}"),
    }
}

/// The message of a refused request.
pub fn message<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    match result {
        Err(Error::Api(status)) => status.message.clone(),
        other => panic!("expected a refusal, got {other:?}"),
    }
}

/// Sends a request with a body of this media type.
pub async fn send(
    client: &Client,
    method: &str,
    media: &str,
    path: &str,
    body: &Value,
) -> Result<Value, Error> {
    let request = http::Request::builder()
        .method(method)
        .uri(path)
        .header("content-type", media)
        .body(body.to_string().into_bytes())
        .unwrap();
    client.request(request).await
}

/// Creates an object by the path of its collection.
pub async fn create(client: &Client, path: &str, body: Value) -> Result<Value, Error> {
    send(client, "POST", "application/json", path, &body).await
}

/// Sends a merge patch for one object of a collection.
pub async fn merge(client: &Client, path: &str, name: &str, patch: Value) -> Result<Value, Error> {
    let path = format!("{path}/{name}");
    send(
        client,
        "PATCH",
        "application/merge-patch+json",
        &path,
        &patch,
    )
    .await
}
