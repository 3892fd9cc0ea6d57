//! Post-processing of derived CustomResourceDefinitions.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use serde_json::Value;

use crate::migrate;
use crate::object::{items, label};

/// The label that names a CRD's engine. A watch of the CRDs selects by it.
pub const LABEL: &str = "app.kubernetes.io/part-of";

/// The derived CRDs of an engine, made ready to install.
pub fn finished(
    engine: &str,
    mut all: Vec<CustomResourceDefinition>,
) -> Vec<CustomResourceDefinition> {
    for crd in &mut all {
        let labels = crd.metadata.labels.get_or_insert_default();
        labels.insert(LABEL.into(), engine.into());
        let annotations = crd.metadata.annotations.get_or_insert_default();
        annotations.insert(migrate::ANNOTATION.into(), migrate::FORMAT.to_string());
    }
    for version in all.iter_mut().flat_map(|crd| &mut crd.spec.versions) {
        let root = version.schema.as_mut();
        if let Some(schema) = root.and_then(|s| s.open_api_v3_schema.as_mut()) {
            explain(schema);
            bound(schema);
        }
    }
    all
}

/// Whether the Operator Lifecycle Manager has installed this CRD, and would undo a change of it.
pub fn is_managed_by_olm(crd: &Value) -> bool {
    label(crd, "olm.managed") == "true"
}

/// The paths of the fields that the CRD `wanted` has, and that an API server with the CRD `installed` would drop.
pub fn dropped_fields(wanted: &Value, installed: &Value) -> Vec<String> {
    let mut dropped = Vec::new();
    for version in items(&wanted["spec"]["versions"]) {
        let same =
            items(&installed["spec"]["versions"]).find(|other| other["name"] == version["name"]);
        let (wanted, installed) = (&version["schema"], &same.unwrap_or(&Value::Null)["schema"]);
        for part in ["spec", "status"] {
            let installed = &installed["openAPIV3Schema"];
            compare_field(
                &wanted["openAPIV3Schema"],
                installed,
                part,
                part,
                &mut dropped,
            );
        }
    }
    dropped
}

fn compare_field(
    wanted: &Value,
    installed: &Value,
    name: &str,
    path: &str,
    dropped: &mut Vec<String>,
) {
    let Some(mut wanted) = wanted["properties"].get(name) else {
        return;
    };
    let Some(mut field) = installed["properties"].get(name) else {
        dropped.extend(
            (installed["x-kubernetes-preserve-unknown-fields"] != true).then(|| path.into()),
        );
        return;
    };
    while let Some((below, other)) = ["items", "additionalProperties"]
        .iter()
        .find_map(|key| wanted.get(key).zip(field.get(key)))
    {
        (wanted, field) = (below, other);
    }
    for name in wanted["properties"]
        .as_object()
        .into_iter()
        .flat_map(|fields| fields.keys())
    {
        compare_field(wanted, field, name, &format!("{path}.{name}"), dropped);
    }
}

/// Limits integers to what their type holds. The API server makes nothing of their format, and one object that the
/// programs cannot decode would end their watch of all others.
fn bound(schema: &mut JSONSchemaProps) {
    if schema.format.as_deref() == Some("int32") {
        schema.minimum.get_or_insert(i32::MIN.into());
        schema.maximum.get_or_insert(i32::MAX.into());
    }
    below(schema, bound);
}

/// Calls with each schema that stands directly in this one.
fn below(schema: &mut JSONSchemaProps, with: fn(&mut JSONSchemaProps)) {
    for field in schema.properties.iter_mut().flat_map(|p| p.values_mut()) {
        with(field);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = &mut schema.items {
        with(items);
    }
    if let Some(JSONSchemaPropsOrBool::Schema(values)) = &mut schema.additional_properties {
        with(values);
    }
}

/// Makes `kubectl explain` read well: a kind is described by what its spec says, and the line breaks
/// of the source's comments are none of the reader's.
fn explain(root: &mut JSONSchemaProps) {
    let fields = root.properties.as_ref();
    let spec = fields.and_then(|fields| fields.get("spec"));
    if let Some(description) = spec.and_then(|spec| spec.description.clone()) {
        root.description = Some(description);
    }
    unwrap_lines(root);
}

fn unwrap_lines(schema: &mut JSONSchemaProps) {
    if let Some(description) = &mut schema.description {
        let paragraphs = description.split("\n\n");
        let unwrapped: Vec<String> = paragraphs.map(|p| p.replace('\n', " ")).collect();
        *description = unwrapped.join("\n\n");
    }
    below(schema, unwrap_lines);
}
