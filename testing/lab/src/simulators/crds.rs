//! Lenient CRDs for the kinds of simulated peers.

use serde_json::{Value, json};

use crate::objects::resource;

/// The schema of an object with any fields.
pub fn open() -> Value {
    json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// A CRD with a status subresource. `short_names` are separated by spaces; a column is its name and its path.
pub fn definition(
    kind: &str,
    short_names: &str,
    fields: &Value,
    columns: &[(&str, &str)],
) -> Value {
    let (resource, namespaced) = resource(kind);
    let column = |(name, path): &(&str, &str)| {
        let of = match *name {
            "Age" => "date",
            "ReadyToUse" => "boolean",
            _ => "string",
        };
        json!({ "name": name, "type": of, "jsonPath": path })
    };
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{}.{}", resource.plural, resource.group) },
        "spec": {
            "group": resource.group, "scope": if namespaced { "Namespaced" } else { "Cluster" },
            "names": { "kind": kind, "plural": resource.plural, "shortNames": Vec::from_iter(short_names.split_whitespace()) },
            "versions": [{
                "name": resource.version, "served": true, "storage": true, "subresources": { "status": {} },
                "additionalPrinterColumns": Vec::from_iter(columns.iter().map(column)),
                "schema": { "openAPIV3Schema": { "type": "object", "properties": fields } },
            }],
        },
    })
}

/// Removes the status subresource from a [`definition`].
pub fn remove_status(definition: &mut Value) {
    if let Some(version) = definition["spec"]["versions"][0].as_object_mut() {
        version.remove("subresources");
    }
}

/// The column with the age of an object.
pub const AGE: (&str, &str) = ("Age", ".metadata.creationTimestamp");
