//! What `velero install --use-node-agent --no-default-backup-location` puts into a cluster.

use std::time::Duration;

use serde_json::{Value, json};

use crate::api::{self, Api, Error, unless};
use crate::object::{Object, from_yaml, push};
use crate::repository::default_password;
use crate::{NAMESPACE, Version};

/// Velero's CustomResourceDefinitions. None has a status subresource.
pub fn crds() -> Vec<Value> {
    let table = from_yaml(include_str!("kinds.yaml")).expect("kinds.yaml is YAML");
    let define = |(kind, fields): (&String, &Value)| {
        let plural = api::plural(kind);
        let shape = json!({"spec": fields["spec"], "status": fields["status"]});
        let columns = fields["columns"].as_object().into_iter().flatten();
        let columns: Value = columns
            .map(|(name, path)| json!({"name": name, "type": "string", "jsonPath": path}))
            .collect();
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.velero.io")},
            "spec": {
                "group": "velero.io", "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural, "shortNames": fields.list("shortNames")},
                "versions": [{
                    "name": fields["version"].as_str().unwrap_or("v1"), "served": true, "storage": true,
                    "schema": {"openAPIV3Schema": schema(&shape, &table["types"])}, "additionalPrinterColumns": columns,
                }],
            },
        })
    };
    table["kinds"]
        .as_object()
        .into_iter()
        .flatten()
        .map(define)
        .collect()
}

/// Expands the notation of `kinds.yaml`.
fn schema(shape: &Value, types: &Value) -> Value {
    match shape {
        Value::Array(item) => json!({"type": "array", "items": schema(&item[0], types)}),
        Value::Object(fields) => {
            let mut object = json!({"type": "object"});
            for (name, field) in fields {
                object["properties"][name.trim_end_matches('!')] = schema(field, types);
                if let Some(required) = name.strip_suffix('!') {
                    push(&mut object["required"], required.into());
                }
            }
            object
        }
        word => match word.text("") {
            "map" => json!({"type": "object", "additionalProperties": {"type": "string"}}),
            "any" => json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true}),
            "time" => json!({"type": "string", "format": "date-time"}),
            "bytes" => json!({"type": "string", "format": "byte"}),
            "command" => json!({"type": "array", "items": {"type": "string"}, "minItems": 1}),
            "duration" => {
                json!({"type": "string", "pattern": "^(0|([0-9]*[.]?[0-9]+(ns|us|ms|s|m|h))+)$"})
            }
            choices if choices.contains('|') => {
                json!({"type": "string", "enum": choices.split('|').collect::<Value>()})
            }
            name if types.has(name) => schema(&types[name], types),
            plain => json!({"type": plain}),
        },
    }
}

/// Creates the definitions, the namespace, the repository password, the Deployment `velero` and the DaemonSet
/// `node-agent`; what exists is left alone. Their pods do nothing, but a node has an agent only while a pod of the
/// DaemonSet runs on it. Fails if the API server refuses an object.
pub async fn install(client: &kube::Client, version: Version) -> Result<(), Error> {
    install_in(client, NAMESPACE, version).await
}

/// As [`install`], into the namespace that [`Switches::namespace`](crate::Switches::namespace) names.
pub async fn install_in(
    client: &kube::Client,
    namespace: &str,
    version: Version,
) -> Result<(), Error> {
    let api = Api(client.clone());
    let workload = |kind, name, labels: Value| {
        json!({
            "apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name, "namespace": namespace, "labels": {"component": "velero"}},
            "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": name, "image": version.image()}]}}},
        })
    };
    let definitions = crds();
    let others = [
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}),
        default_password(namespace),
        workload("Deployment", "velero", json!({"deploy": "velero"})),
        workload(
            "DaemonSet",
            "node-agent",
            json!({"name": "node-agent", "role": "node-agent"}),
        ),
    ];
    for object in definitions.iter().chain(&others) {
        unless(409, api.add(object).await)?;
    }
    for definition in &definitions {
        let collection = api::collection(
            &format!(
                "velero.io/{}",
                definition["spec"]["versions"][0].text("name")
            ),
            namespace,
            definition.text("spec.names.plural"),
        );
        let since = tokio::time::Instant::now();
        while let Err(error) = api.read(&collection).await {
            if since.elapsed() > Duration::from_secs(60) {
                return Err(error);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}
