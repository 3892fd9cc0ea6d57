//! The Kubernetes API, untyped.

use std::time::Duration;

use http::{Method, Request};
use http_body_util::BodyExt;
use kube::client::Body;
use serde_json::{Value, json};

use crate::object::{Object, from_json};

/// From a failure to the next attempt.
pub const RETRY: Duration = Duration::from_secs(2);

/// Something that was refused or could not be done.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The HTTP status, or 0 if no server said so.
    pub code: u16,
    /// The reason, in words.
    pub message: String,
}

impl From<String> for Error {
    fn from(message: String) -> Self {
        Self { code: 0, message }
    }
}

pub type Result<T = ()> = std::result::Result<T, Error>;

/// Turns the error with this code into `None`.
pub fn unless<T>(code: u16, result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.code == code => Ok(None),
        other => other.map(Some),
    }
}

/// The path of a collection; an empty namespace stands for the cluster.
pub fn collection(api_version: &str, namespace: &str, plural: &str) -> String {
    let root = if api_version == "v1" { "api" } else { "apis" };
    match namespace {
        "" => format!("/{root}/{api_version}/{plural}"),
        _ => format!("/{root}/{api_version}/namespaces/{namespace}/{plural}"),
    }
}

/// The collection of a kind of the core group.
pub fn core(namespace: &str, plural: &str) -> String {
    collection("v1", namespace, plural)
}

/// The plural of a kind of Velero's, or of one that it is installed with.
pub fn plural(kind: &str) -> String {
    format!(
        "{}s",
        kind.to_lowercase().replace("repository", "repositorie")
    )
}

/// The collection that such an object belongs to.
pub fn home(object: &Value) -> String {
    collection(
        object.text("apiVersion"),
        object.namespace(),
        &plural(object.text("kind")),
    )
}

/// A client that waits for a server that is away, so its errors are refusals.
pub struct Api(pub kube::Client);

impl Api {
    async fn call(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        let media = if method == Method::PATCH {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        loop {
            let body = body.map_or_else(Body::empty, |body| body.to_string().into_bytes().into());
            let request = Request::builder()
                .method(&method)
                .uri(path)
                .header("content-type", media)
                .header("user-agent", "velero-server");
            let request = request.body(body).map_err(|error| error.to_string())?;
            if let Ok(response) = self.0.send(request).await
                && let code = response.status().as_u16()
                && !matches!(code, 429 | 502..=504)
                && let Ok(bytes) = response.into_body().collect_bytes().await
            {
                let answer = from_json(&bytes).unwrap_or_default();
                return match code {
                    ..300 => Ok(answer),
                    // The answer for a path that no API serves is plain text.
                    404 if !answer.has("message") => Err(Error {
                        code,
                        message: "the server could not find the requested resource".into(),
                    }),
                    _ => Err(Error {
                        code,
                        message: answer.text("message").into(),
                    }),
                };
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    pub async fn read(&self, path: &str) -> Result<Value> {
        Box::pin(self.call(Method::GET, path, None)).await
    }

    pub async fn get(&self, collection: &str, name: &str) -> Result<Value> {
        if name.is_empty() {
            return Err(Error {
                code: 404,
                message: "resource name may not be empty".into(),
            });
        }
        self.read(&format!("{collection}/{name}")).await
    }

    pub async fn list(&self, collection: &str) -> Result<Vec<Value>> {
        Ok(items(self.read(collection).await?))
    }

    pub async fn create(&self, collection: &str, object: &Value) -> Result<Value> {
        Box::pin(self.call(Method::POST, collection, Some(object))).await
    }

    pub async fn patch(&self, collection: &str, name: &str, patch: &Value) -> Result<Value> {
        Box::pin(self.call(Method::PATCH, &format!("{collection}/{name}"), Some(patch))).await
    }

    /// Creates an object of Velero's.
    pub async fn add(&self, object: &Value) -> Result<Value> {
        self.create(&home(object), object).await
    }

    /// Patches an object of Velero's.
    pub async fn change(&self, object: &Value, patch: Value) -> Result<Value> {
        self.patch(&home(object), object.name(), &patch).await
    }

    /// Patches its status, which is no subresource.
    pub async fn report(&self, object: &Value, status: Value) -> Result<Value> {
        self.change(object, json!({"status": status})).await
    }

    /// Deletes an object of Velero's, if it is still there.
    pub async fn delete(&self, object: &Value) -> Result {
        let path = format!("{}/{}", home(object), object.name());
        unless(404, Box::pin(self.call(Method::DELETE, &path, None)).await).map(drop)
    }

    /// Hands over the type and object of each event after a version, until the collection must be listed again.
    pub async fn watch(
        &self,
        collection: &str,
        mut version: String,
        seen: &(dyn Fn(&str, Value) + Sync),
    ) -> Option<()> {
        let joint = if collection.contains('?') { '&' } else { '?' };
        loop {
            let uri = format!(
                "{collection}{joint}watch=true&timeoutSeconds=3600&resourceVersion={version}"
            );
            let response = self
                .0
                .send(Request::get(uri).body(Body::empty()).ok()?)
                .await
                .ok()?;
            let mut body = response
                .status()
                .is_success()
                .then(|| response.into_body())?;
            let mut pending = Vec::new();
            while let Some(frame) = body.frame().await {
                pending.extend_from_slice(frame.ok()?.data_ref()?);
                if pending.last() != Some(&b'\n') {
                    continue;
                }
                for line in std::str::from_utf8(&pending).ok()?.lines() {
                    let mut event = line
                        .parse::<Value>()
                        .ok()
                        .filter(|event| event["type"] != "ERROR")?;
                    let object = event["object"].take();
                    version = object.text("metadata.resourceVersion").into();
                    seen(event.text("type"), object);
                }
                pending.clear();
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

/// The items of a list, each with its kind, which lists of built-in kinds leave out.
pub fn items(mut list: Value) -> Vec<Value> {
    let Value::Array(mut items) = list["items"].take() else {
        return Vec::new();
    };
    for item in items.iter_mut().filter(|item| !item.has("kind")) {
        item["apiVersion"] = list["apiVersion"].clone();
        item["kind"] = list.text("kind").trim_end_matches("List").into();
    }
    items
}
