//! CustomResourceDefinitions: validation, conditions, and the registry entries made from them.

mod conversion;
pub(crate) mod names;
mod rules;

use std::sync::Arc;

use serde_json::{Value, json};

use crate::field_error::FieldError;
use crate::kinds;
use crate::meta;
use crate::names::NameRule;
use crate::registry::{Origin, ResourceInfo, ScalePaths, Traits, VersionInfo, Webhook};
use crate::schema::Structural;
use crate::state::Server;
use crate::store::Key;
use crate::table;

pub(crate) use rules::validate;

/// Table of CRDs in the store.
pub(crate) const TABLE: &str = "customresourcedefinitions.apiextensions.k8s.io";
pub(crate) const GROUP: &str = "apiextensions.k8s.io";
pub(crate) const PLURAL: &str = "customresourcedefinitions";
/// Finalizer that holds a CRD until its objects are gone.
pub(crate) const CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";

pub(crate) fn text<'a>(object: &'a Value, path: &str) -> &'a str {
    meta::field(object, path)
        .and_then(Value::as_str)
        .unwrap_or("")
}

fn flag_of(object: &Value, field: &str) -> bool {
    object.get(field) == Some(&Value::Bool(true))
}

fn strings(object: &Value, path: &str) -> Vec<String> {
    let list = meta::field(object, path).and_then(Value::as_array);
    list.map(|l| {
        l.iter()
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect()
    })
    .unwrap_or_default()
}

fn versions(crd: &Value) -> &[Value] {
    meta::field(crd, "spec.versions")
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

pub(crate) fn storage_version(crd: &Value) -> &str {
    versions(crd)
        .iter()
        .find(|v| v["storage"] == true)
        .and_then(|v| v["name"].as_str())
        .unwrap_or("")
}

/// Fills in names and conversion, and records the storage version in the status.
pub(crate) fn defaults(crd: &mut Value) {
    if crd.get("kind").and_then(Value::as_str) != Some("CustomResourceDefinition") {
        return;
    }
    let kind = text(crd, "spec.names.kind").to_owned();
    if text(crd, "spec.names.singular").is_empty() && !kind.is_empty() {
        meta::set_field(crd, "spec.names.singular", json!(kind.to_lowercase()));
    }
    if text(crd, "spec.names.listKind").is_empty() && !kind.is_empty() {
        meta::set_field(crd, "spec.names.listKind", json!(format!("{kind}List")));
    }
    if meta::field(crd, "spec.conversion").is_none_or(Value::is_null) {
        meta::set_field(crd, "spec.conversion", json!({"strategy": "None"}));
    }
    conversion::defaults(crd);
    if meta::field(crd, "status.acceptedNames").is_none_or(Value::is_null) {
        meta::set_field(
            crd,
            "status.acceptedNames",
            json!({"plural": "", "kind": ""}),
        );
    }
    if meta::field(crd, "status.conditions").is_none() {
        meta::set_field(crd, "status.conditions", Value::Null);
    }
    let mut stored = strings(crd, "status.storedVersions");
    let storing = versions(crd).iter().find(|v| flag_of(v, "storage"));
    if let Some(version) = storing
        && !stored.iter().any(|s| version["name"] == s.as_str())
    {
        stored.push(version["name"].as_str().unwrap_or_default().to_owned());
        meta::set_field(crd, "status.storedVersions", json!(stored));
    }
    let versions = crd.pointer_mut("/spec/versions");
    for version in versions.and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(schema) = version.pointer_mut("/schema/openAPIV3Schema") {
            recode(schema);
        }
    }
}

/// Words of a schema that are left out where they are `false` or an empty text.
const OMITTED: [&str; 11] = [
    "description",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "format",
    "id",
    "nullable",
    "pattern",
    "title",
    "uniqueItems",
    "x-kubernetes-embedded-resource",
    "x-kubernetes-int-or-string",
];

/// Gives a schema the form that its Go type gives it. A default of null is no default, and an example of null no example.
fn recode(schema: &mut Value) {
    let Some(words) = schema.as_object_mut() else {
        return;
    };
    words.retain(|word, value| match value {
        Value::Null => !matches!(word.as_str(), "default" | "example"),
        Value::Bool(false) => !OMITTED.contains(&word.as_str()),
        Value::String(text) => !text.is_empty() || !OMITTED.contains(&word.as_str()),
        _ => true,
    });
    for (word, value) in words {
        match (word.as_str(), value) {
            ("not" | "items" | "additionalProperties", sub) => recode(sub),
            ("allOf" | "anyOf" | "oneOf", Value::Array(list)) => {
                list.iter_mut().for_each(recode);
            }
            ("properties", Value::Object(map)) => map.values_mut().for_each(recode),
            _ => {}
        }
    }
}

/// Marks a CRD that is being deleted: it waits until its objects are gone.
pub(crate) fn mark_deleting(crd: &mut Value, now: &str) {
    let mut finalizers = meta::finalizers(crd);
    if !finalizers.iter().any(|f| f == CLEANUP) {
        finalizers.push(CLEANUP.into());
        meta::set_finalizers(crd, &finalizers);
    }
    meta::set_condition(
        crd,
        "Terminating",
        true,
        "InstanceDeletionPending",
        "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon",
        now,
    );
}

pub(crate) fn is_true(crd: &Value, kind: &str) -> bool {
    let conditions = meta::field(crd, "status.conditions").and_then(Value::as_array);
    conditions.is_some_and(|l| l.iter().any(|c| c["type"] == kind && c["status"] == "True"))
}

/// Whether a CRD is served.
pub(crate) fn is_established(crd: &Value) -> bool {
    is_true(crd, "Established")
}

/// apiVersion and kind of the objects that a CRD serves.
pub(crate) fn served_kinds(crd: &Value) -> Vec<(Value, Value)> {
    let group = text(crd, "spec.group");
    let kind = text(crd, "status.acceptedNames.kind");
    let served = versions(crd).iter().filter(|v| flag_of(v, "served"));
    let names = served.filter_map(|v| v["name"].as_str());
    names
        .map(|version| (json!(format!("{group}/{version}")), json!(kind)))
        .collect()
}

/// The registry entry of a CRD, by the names it was given.
pub(crate) fn resource(crd: &Value) -> Result<ResourceInfo, Vec<FieldError>> {
    let (mut served, mut unserved) = (Vec::new(), Vec::new());
    for version in versions(crd) {
        let info = self::version(crd, version)?;
        match flag_of(version, "served") {
            true => served.push(info),
            false => unserved.push(info),
        }
    }
    served.sort_by_key(|v| std::cmp::Reverse(version_order(&v.name)));
    Ok(ResourceInfo {
        group: text(crd, "spec.group").into(),
        kind: text(crd, "status.acceptedNames.kind").into(),
        list_kind: text(crd, "status.acceptedNames.listKind").into(),
        plural: text(crd, "spec.names.plural").into(),
        singular: text(crd, "status.acceptedNames.singular").into(),
        short_names: strings(crd, "status.acceptedNames.shortNames"),
        categories: strings(crd, "status.acceptedNames.categories"),
        namespaced: text(crd, "spec.scope") == "Namespaced",
        verbs: kinds::all_verbs(),
        versions: served,
        storage_version: storage_version(crd).into(),
        unserved,
        table: meta::name(crd).into(),
        conversion: Webhook::of(crd),
        origin: Origin::Crd {
            uid: meta::uid(crd).into(),
            generation: meta::generation(crd),
        },
        traits: Traits {
            generation: true,
            names: NameRule::Subdomain,
            ..Traits::default()
        },
    })
}

fn version(crd: &Value, version: &Value) -> Result<VersionInfo, Vec<FieldError>> {
    let name = version["name"].as_str().unwrap_or("");
    let any = json!({"type": "object"});
    let schema = meta::field(version, "schema.openAPIV3Schema").unwrap_or(&any);
    let structural = Structural::parse(schema)?.settled(meta::generation(crd) == 1);
    let mut subresources = Vec::new();
    if meta::field(version, "subresources.status").is_some() {
        subresources.push(kinds::status());
    }
    if let Some(scale) = meta::field(version, "subresources.scale") {
        let path = |field: &str| {
            scale
                .get(field)
                .and_then(Value::as_str)
                .unwrap_or("")
                .to_owned()
        };
        subresources.push(kinds::scale(ScalePaths {
            spec_replicas: path("specReplicasPath"),
            status_replicas: path("statusReplicasPath"),
            selector: Some(path("labelSelectorPath")).filter(|p| !p.is_empty()),
        }));
    }
    let fields = version
        .get("selectableFields")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let fields = fields
        .filter_map(|f| f["jsonPath"].as_str())
        .map(|p| p.trim_start_matches('.').to_owned());
    let deprecated = (version["deprecated"] == true).then(|| {
        version["deprecationWarning"]
            .as_str()
            .map_or_else(|| deprecation(crd, name), str::to_owned)
    });
    Ok(VersionInfo {
        name: name.into(),
        deprecated,
        schema: Some(structural.source()),
        structural: Some(Arc::new(structural)),
        columns: Arc::new(table::custom_columns(&version["additionalPrinterColumns"])),
        subresources,
        selectable_fields: fields.collect(),
    })
}

/// What is said of a deprecated version that says nothing itself: that it is one, and which to use instead.
fn deprecation(crd: &Value, name: &str) -> String {
    let (group, kind) = (text(crd, "spec.group"), text(crd, "spec.names.kind"));
    let later = versions(crd)
        .iter()
        .filter(|v| flag_of(v, "served") && !flag_of(v, "deprecated"))
        .filter_map(|v| v["name"].as_str())
        .filter(|other| version_order(other) > version_order(name));
    let instead = match later.max_by_key(|other| version_order(other)) {
        Some(best) => format!("; use {group}/{best} {kind}"),
        None => String::new(),
    };
    format!("{group}/{name} {kind} is deprecated{instead}")
}

/// Sorts versions as Kubernetes does: v2 before v1 before v1beta2 before v1alpha1 before anything else.
fn version_order(name: &str) -> (u8, u64, u64) {
    let parse = || -> Option<(u8, u64, u64)> {
        let rest = name.strip_prefix('v')?;
        let digits = rest
            .find(|c: char| !c.is_ascii_digit())
            .unwrap_or(rest.len());
        let major = rest[..digits].parse().ok()?;
        let (stage, minor) = match &rest[digits..] {
            "" => (3, 0),
            suffix => match (suffix.strip_prefix("beta"), suffix.strip_prefix("alpha")) {
                (Some(n), _) => (2, n.parse().ok()?),
                (_, Some(n)) => (1, n.parse().ok()?),
                _ => return None,
            },
        };
        Some((stage, major, minor))
    };
    parse().unwrap_or((0, 0, 0))
}

/// Whether the CRD of that name is being deleted.
pub(crate) fn is_terminating(server: &Server, name: &str) -> bool {
    server
        .store
        .get(TABLE, &Key::new("", name))
        .is_some_and(|crd| meta::is_deleting(&crd.value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_by_stability_then_number() {
        let mut names = vec!["v1alpha1", "v10", "v1beta2", "foo", "v2", "v1beta10"];
        names.sort_by_key(|n| std::cmp::Reverse(version_order(n)));
        assert_eq!(
            names,
            ["v10", "v2", "v1beta10", "v1beta2", "v1alpha1", "foo"]
        );
    }
}
