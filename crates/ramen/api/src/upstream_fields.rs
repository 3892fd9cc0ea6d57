//! What RamenDR's CRDs accept beyond our types: schemas that keep it, and readers that pass over it.

use farshore_common::LocalRef;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

/// Reads a value that the enum lacks as absent. RamenDR has more steps than Farshore, and writes "" for none.
pub(crate) fn known<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    from: D,
) -> Result<Option<T>, D::Error> {
    let text = Option::<String>::deserialize(from)?;
    Ok(text.and_then(|text| serde_json::from_value(text.into()).ok()))
}

/// A reference whose name may be absent.
#[derive(JsonSchema, Default, Deserialize)]
pub(crate) struct OptionalName {
    /// Name of the object.
    name: Option<String>,
}

/// Reads a reference without a name as one with the name "".
pub(crate) fn reference<'de, D: Deserializer<'de>>(from: D) -> Result<LocalRef, D::Error> {
    let name = Option::<OptionalName>::deserialize(from)?.and_then(|reference| reference.name);
    Ok(LocalRef {
        name: name.unwrap_or_default(),
    })
}

/// Reads a reference without a name as absent.
pub(crate) fn optional_reference<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<LocalRef>, D::Error> {
    Ok(Some(reference(from)?).filter(|reference| !reference.name.is_empty()))
}

/// Reads null as Go does.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

/// An object with these fields. Others are kept, because RamenDR's manifests may have them.
fn open(properties: Value) -> Schema {
    json_schema!({"type": "object", "nullable": true, "x-kubernetes-preserve-unknown-fields": true, "properties": properties})
}

fn objects() -> Value {
    json!({"type": "array", "items": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}})
}

pub(crate) fn kube_object_protection(generator: &mut SchemaGenerator) -> Schema {
    let mut selector = json!(LabelSelector::json_schema(generator));
    selector["description"] = json!("Captures only the resources with these labels.");
    open(json!({
        "captureInterval": {"type": "string", "format": "duration", "description": "Time between two captures, such as 5m."},
        "kubeObjectSelector": selector,
        "recipeRef": {
            "type": "object", "description": "The Recipe, on the workload clusters.",
            "properties": {
                "name": {"type": "string", "description": "Name of the Recipe."},
                "namespace": {"type": "string", "description": "Namespace of the Recipe."},
            },
        },
        "recipeParameters": {
            "type": "object", "description": "Values for the Recipe's parameters.",
            "additionalProperties": {"type": "array", "items": {"type": "string"}},
        },
    }))
}

fn without_effect(mut schema: Value) -> Value {
    schema["description"] = json!("Has no effect.");
    schema
}

pub(crate) fn vol_sync(_: &mut SchemaGenerator) -> Schema {
    let list = |description: &str| {
        let mut schema = objects();
        schema["description"] = json!(description);
        schema
    };
    open(json!({
        "disabled": {"type": "boolean", "description": "No further PVC is given to VolSync."},
        "moverConfig": list("For the pods that copy a PVC: pvcNamespace, pvcName, moverSecurityContext and moverServiceAccount."),
        "rdSpec": list("Set by the hub on a secondary VRG: the PVCs to receive."),
        "rsSpec": list("Set by the hub on a primary VRG: where to send each PVC."),
        "serviceAnnotations": {
            "type": "object",
            "additionalProperties": {"type": "string"},
            "description": "Set by the hub on a VRG, from spec.volSync.serviceAnnotations of the site's DRCluster.",
        },
    }))
}

pub(crate) fn static_ip_translation(_: &mut SchemaGenerator) -> Schema {
    open(json!({"ipTranslations": without_effect(objects())}))
}
