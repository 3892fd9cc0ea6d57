//! An application to protect, as manifests.

use farshore_lab::simulators::apps::WRITER;
use serde_json::{Value, json};

/// An application in a namespace of its own. Its DisasterInstance has the name of the namespace.
///
/// Each container of the image [`WRITER`] creates, changes and deletes files in its volumes all the time.
#[derive(Clone, Debug)]
pub struct App {
    /// Namespace.
    pub name: String,
    /// Its objects; the namespace is filled in when they are applied.
    pub manifests: Vec<Value>,
}

impl App {
    /// An empty namespace.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            manifests: Vec::new(),
        }
    }

    /// StatefulSet `db` with the claim `data-db-0`, and Deployment `web` with the claim `web`.
    pub fn shop() -> Self {
        Self::new("shop").stateful_set("db", 1).deployment("web")
    }

    /// With any other object.
    pub fn with(mut self, manifest: Value) -> Self {
        self.manifests.push(manifest);
        self
    }

    /// With a claim of the default class.
    pub fn claim(self, name: &str) -> Self {
        self.with(claim(name))
    }

    /// With a Deployment of one writer, whose volume `data` is a claim of the same name.
    pub fn deployment(self, name: &str) -> Self {
        let mut deployment = workload("Deployment", name, 1);
        deployment["spec"]["template"]["spec"]["volumes"] =
            json!([{ "name": "data", "persistentVolumeClaim": { "claimName": name } }]);
        self.claim(name).with(deployment)
    }

    /// With a StatefulSet of writers; their claims are `data-<name>-<ordinal>`.
    pub fn stateful_set(self, name: &str, replicas: u32) -> Self {
        let mut set = workload("StatefulSet", name, replicas);
        set["spec"]["serviceName"] = json!(name);
        set["spec"]["volumeClaimTemplates"] = json!([claim("data")]);
        self.with(set)
    }

    /// The manifest of this kind and name, to change it. Panics if there is none.
    pub fn manifest(&mut self, kind: &str, name: &str) -> &mut Value {
        let mut all = self.manifests.iter_mut();
        all.find(|m| m["kind"] == kind && m["metadata"]["name"] == name)
            .unwrap_or_else(|| panic!("the application has no {kind} {name}"))
    }

    /// The pod spec of a workload, to change it. Panics if there is none.
    pub fn pod_spec(&mut self, kind: &str, name: &str) -> &mut Value {
        &mut self.manifest(kind, name)["spec"]["template"]["spec"]
    }
}

fn claim(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": name },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    })
}

fn workload(kind: &str, name: &str, replicas: u32) -> Value {
    let labels = json!({ "app": name });
    json!({
        "apiVersion": "apps/v1", "kind": kind, "metadata": { "name": name, "labels": labels },
        "spec": { "replicas": replicas, "selector": { "matchLabels": labels }, "template": {
            "metadata": { "labels": labels },
            "spec": { "containers": [{
                "name": "main", "image": WRITER, "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
            }] },
        } },
    })
}
