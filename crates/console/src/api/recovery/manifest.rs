//! A plan as the YAML that the editor shows. Every error begins with its field.

use std::sync::LazyLock;

use farshore_common::object::items;
use farshore_common::{spelling, text};
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::RecoveryPlanSpec;
use kube::{CustomResourceExt, Resource};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use serde_path_to_error::{Path, Segment};

/// A struct and no `Value`, which would sort the fields by name.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    api_version: String,
    kind: String,
    metadata: Metadata,
    pub spec: RecoveryPlanSpec,
}

#[derive(Serialize, Deserialize)]
struct Metadata {
    name: String,
    namespace: String,
}

impl Manifest {
    pub fn new(namespace: &str, name: &str, spec: RecoveryPlanSpec) -> Self {
        Self {
            api_version: RecoveryPlan::api_version(&()).into(),
            kind: RecoveryPlan::kind(&()).into(),
            metadata: Metadata {
                name: name.into(),
                namespace: namespace.into(),
            },
            spec,
        }
    }

    /// Reads the manifest of the plan with this name. Its spec is not validated.
    pub fn parse(yaml: &str, namespace: &str, name: &str) -> Result<Self, String> {
        // The snippet would put the text, which may hold a Job's credential, into the audit log.
        let given: Value = serde_saphyr::from_str(yaml)
            .map_err(|why| format!("The YAML is invalid: {}.", why.without_snippet()))?;
        let found: Self = typed(&given)?;
        let own = Self::new(namespace, name, RecoveryPlanSpec::default());
        for (field, is, expected) in [
            ("apiVersion", &found.api_version, &*own.api_version),
            ("kind", &found.kind, &*own.kind),
            ("metadata.name", &found.metadata.name, name),
            ("metadata.namespace", &found.metadata.namespace, namespace),
        ] {
            if is != expected {
                return Err(format!("{field}: must stay {expected}."));
            }
        }
        Ok(found)
    }

    /// Of a plan on the hub. It fails rather than lose a field that it does not know.
    pub fn of_stored(plan: &Value) -> Result<Self, String> {
        let own = &plan["metadata"];
        typed(&json!({
            "apiVersion": plan["apiVersion"], "kind": plan["kind"], "spec": plan["spec"],
            "metadata": {"name": own["name"], "namespace": own["namespace"]},
        }))
    }

    pub fn yaml(&self) -> String {
        match serde_saphyr::to_string(self) {
            Ok(yaml) if text::lines(&yaml) == yaml => yaml,
            // A page escapes control characters, which would change an unquoted scalar. JSON is YAML too, and quotes them all.
            _ => text::lines(&format!("{:#}\n", json!(self))),
        }
    }
}

fn typed(given: &Value) -> Result<Manifest, String> {
    if !given.is_object() {
        return Err("The YAML must be one RecoveryPlan, with its kind, metadata and spec.".into());
    }
    let found: Manifest =
        serde_path_to_error::deserialize(given).map_err(|why| {
            match expected(given, why.path()) {
                Some(expected) => format!("{}: must be {expected}.", why.path()),
                None => format!("{why}."),
            }
        })?;
    match ignored(given, &json!(found), "") {
        Some(why) => Err(why),
        None => Ok(found),
    }
}

/// What the CRD asks of a field that could not be read. The parser's own message names Rust's types, and quotes the value.
/// None for a map that lacks a field, which that message names.
fn expected(given: &Value, path: &Path) -> Option<String> {
    static CRD: LazyLock<Value> = LazyLock::new(|| json!(RecoveryPlan::crd()));
    let (mut schema, mut value) = (
        &CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"],
        given,
    );
    for segment in path {
        (schema, value) = match segment {
            Segment::Seq { index } => (&schema["items"], &value[index]),
            Segment::Map { key } => {
                let field = schema["properties"].get(key);
                (
                    field.unwrap_or(&schema["additionalProperties"]),
                    &value[key],
                )
            }
            Segment::Enum { .. } | Segment::Unknown => return None,
        };
    }
    let choices = Vec::from_iter(items(&schema["enum"]).filter_map(Value::as_str));
    if !choices.is_empty() {
        return Some(format!("one of {}", choices.join(", ")));
    }
    let expected = match schema["type"].as_str()? {
        "integer" => match (schema["minimum"].as_f64(), schema["maximum"].as_f64()) {
            (Some(least), Some(most)) => {
                return Some(format!("a whole number from {least} to {most}"));
            }
            _ => "a whole number",
        },
        "boolean" => "true or false",
        "array" => "a list",
        "string" if !value.is_string() => "text; put a number in quotes",
        "object" if !value.is_object() => "a map of fields",
        _ => return None,
    };
    Some(expected.into())
}

/// The first field that has a value in `given` and is not `kept` by the types.
fn ignored(given: &Value, kept: &Value, path: &str) -> Option<String> {
    match (given, kept) {
        (Value::Array(all), _) => {
            let mut all = all.iter().enumerate();
            all.find_map(|(n, item)| ignored(item, &kept[n], &format!("{path}[{n}]")))
        }
        (Value::Object(all), Value::Object(known)) => all.iter().find_map(|(key, value)| {
            let field = match path {
                "" => key.clone(),
                _ => format!("{path}.{key}"),
            };
            match known.get(key) {
                Some(kept) => ignored(value, kept, &field),
                // The types leave out a field that has its default.
                None if [json!(null), json!(false), json!([])].contains(value) => None,
                None if !field.starts_with("spec.") => {
                    Some(format!("{field}: the console edits only spec."))
                }
                None => {
                    let hint = spelling::hint(key, known.keys());
                    Some(format!("{field}: unknown field{hint}."))
                }
            }
        }),
        _ => None,
    }
}
