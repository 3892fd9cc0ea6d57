//! An API server without controllers or nodes. The story plays their part where Velero needs it.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

pub const VELERO: &str = "/apis/velero.io/v1/namespaces/velero";

/// Fails instead of hanging.
pub async fn eventually<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(600);
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn collection(object: &Value) -> String {
    let plural = match text(&object["kind"]).to_lowercase() {
        kind if kind.ends_with("class") => kind + "es",
        kind if kind.ends_with('s') => kind,
        kind => kind + "s",
    };
    let root = match text(&object["apiVersion"]) {
        "v1" => "/api/v1".to_owned(),
        group => format!("/apis/{group}"),
    };
    match text(&object["metadata"]["namespace"]) {
        "" => format!("{root}/{plural}"),
        namespace => format!("{root}/namespaces/{namespace}/{plural}"),
    }
}

pub fn path(object: &Value) -> String {
    format!(
        "{}/{}",
        collection(object),
        text(&object["metadata"]["name"])
    )
}

#[derive(Clone)]
pub struct Cluster(pub kube::Client);

impl Cluster {
    pub async fn call(
        &self,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<String, kube::Error> {
        let media = if method == "PATCH" {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let joint = if path.contains('?') { '&' } else { '?' };
        let request = http::Request::builder()
            .method(method)
            .uri(format!("{path}{joint}fieldManager=story"));
        let body = if body.is_null() {
            Vec::new()
        } else {
            body.to_string().into()
        };
        self.0
            .request_text(request.header("content-type", media).body(body).unwrap())
            .await
    }

    pub async fn send(&self, method: &str, path: &str, body: &Value) -> Value {
        let answer = self.call(method, path, body).await;
        answer
            .unwrap_or_else(|error| panic!("{method} {path}: {error}"))
            .parse()
            .unwrap()
    }

    /// Null if it is absent.
    pub async fn get(&self, path: &str) -> Value {
        match self.call("GET", path, &Value::Null).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Value::Null,
            answer => answer.unwrap().parse().unwrap(),
        }
    }

    pub async fn list(&self, collection: &str) -> Vec<Value> {
        items(&self.get(collection).await["items"]).to_vec()
    }

    /// With its status, also where that is a subresource.
    pub async fn create(&self, object: &Value) -> Value {
        let collection = collection(object);
        eventually(&collection, async || {
            self.get(&collection).await.is_object().then_some(())
        })
        .await;
        let created = self.send("POST", &collection, object).await;
        if object["status"].is_object() && !collection.starts_with(VELERO) {
            self.send(
                "PATCH",
                &format!("{}/status", path(object)),
                &json!({"status": object["status"]}),
            )
            .await;
        }
        created
    }

    /// The phases that an object of Velero's has had since it was created.
    pub async fn phases(&self, created: &Value) -> String {
        let (name, version) = (
            text(&created["metadata"]["name"]),
            text(&created["metadata"]["resourceVersion"]),
        );
        let watch = format!(
            "{}?watch=true&timeoutSeconds=1&resourceVersion={version}&fieldSelector=metadata.name%3D{name}",
            collection(created)
        );
        let events = self.call("GET", &watch, &Value::Null).await.unwrap();
        let events: Vec<Value> = events.lines().map(|line| line.parse().unwrap()).collect();
        let mut phases: Vec<_> = events
            .iter()
            .filter_map(|event| event["object"]["status"]["phase"].as_str())
            .collect();
        phases.dedup();
        phases.join(" ")
    }

    /// Brings the pod of a PodVolumeRestore as far as a running `restore-wait`, as a provisioner, the scheduler and a kubelet would.
    pub async fn start_pod(&self, copy: &Value) {
        let (namespace, name) = (
            text(&copy["spec"]["pod"]["namespace"]),
            text(&copy["spec"]["pod"]["name"]),
        );
        let root = format!("/api/v1/namespaces/{namespace}");
        let pod = self.get(&format!("{root}/pods/{name}")).await;
        if pod["spec"]["nodeName"].is_string() {
            return;
        }
        for claim in items(&pod["spec"]["volumes"])
            .iter()
            .filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())
        {
            let (path, volume) = (
                format!("{root}/persistentvolumeclaims/{claim}"),
                format!("{namespace}-{claim}"),
            );
            if self.get(&path).await["status"]["phase"] == "Bound" {
                continue;
            }
            let bound = json!({"phase": "Bound"});
            let spec = json!({
                "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteMany"], "nfs": {"server": "west", "path": "/"},
                "claimRef": {"namespace": namespace, "name": claim},
            });
            self.create(&json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": volume}, "spec": spec, "status": bound})).await;
            self.send("PATCH", &path, &json!({"spec": {"volumeName": volume}}))
                .await;
            self.send(
                "PATCH",
                &format!("{path}/status"),
                &json!({"status": bound}),
            )
            .await;
        }
        let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": {"name": "node"}});
        self.send("POST", &format!("{root}/pods/{name}/binding"), &binding)
            .await;
        let running = json!({"status": {"initContainerStatuses": [{"name": "restore-wait", "state": {"running": {}}}]}});
        self.send("PATCH", &format!("{root}/pods/{name}/status"), &running)
            .await;
    }
}
