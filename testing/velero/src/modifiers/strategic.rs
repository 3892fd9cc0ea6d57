//! Strategic merge patches, for the kinds that Velero has Go types of.

use serde_json::{Map, Value};

use crate::object::Object;

const DIRECTIVE: &str = "$patch";
const ORDER: &str = "$setElementOrder/";

pub fn apply(object: &mut Value, patch: &Value) -> Result<(), String> {
    let (version, kind) = (object.text("apiVersion"), object.text("kind").to_owned());
    let group = version.split_once('/').map_or("", |(group, _)| group);
    if !["", "apps", "batch", "snapshot.storage.k8s.io", "velero.io"].contains(&group) {
        return Err(format!(
            "no kind {kind:?} is registered for version {version:?} in scheme"
        ));
    }
    match (object, patch) {
        (Value::Object(object), Value::Object(patch)) => merge(object, patch, &kind),
        _ => Err("a strategic merge patch must be an object".into()),
    }
}

/// The field that tells the items of a list apart (empty: the item itself), or `None` if the list is replaced whole.
fn merge_key(parent: &str, list: &str) -> Option<&'static str> {
    let parent = if matches!(parent, "initContainers" | "ephemeralContainers") {
        "containers"
    } else {
        parent
    };
    Some(match (parent, list) {
        (
            "spec",
            "containers"
            | "initContainers"
            | "ephemeralContainers"
            | "volumes"
            | "imagePullSecrets"
            | "schedulingGates"
            | "resourceClaims",
        )
        | ("containers", "env")
        | ("ServiceAccount", "secrets") => "name",
        ("spec", "hostAliases") => "ip",
        ("spec", "topologySpreadConstraints") => "topologyKey",
        ("spec", "ports") => "port",
        ("containers", "ports") => "containerPort",
        ("containers", "volumeMounts") => "mountPath",
        ("containers", "volumeDevices") => "devicePath",
        ("metadata", "ownerReferences") => "uid",
        ("metadata", "finalizers") => "",
        _ => return None,
    })
}

/// `name` is that of the field that holds the object.
fn merge(
    object: &mut Map<String, Value>,
    patch: &Map<String, Value>,
    name: &str,
) -> Result<(), String> {
    if let Some(directive) = patch.get(DIRECTIVE) {
        match directive.as_str() {
            Some("delete") => object.clear(),
            Some("replace") => object.clone_from(patch),
            _ => return Err(format!("unknown patch type: {directive}")),
        }
        object.remove(DIRECTIVE);
        return Ok(());
    }
    if let Some(retained) = patch.get("$retainKeys").map(|keys| keys.texts("")) {
        if patch.iter().any(|(key, value)| {
            !key.starts_with('$') && !value.is_null() && !retained.contains(&key.as_str())
        }) {
            return Err("invalid patch format of retainKeys".into());
        }
        object.retain(|key, _| retained.contains(&key.as_str()));
    }
    for (field, value) in patch {
        if let Some(list) = field.strip_prefix("$deleteFromPrimitiveList/") {
            if let Some(Value::Array(items)) = object.get_mut(list) {
                items.retain(|item| !value.list("").contains(item));
            }
        } else if let Some(list) = field.strip_prefix(ORDER) {
            if !patch.contains_key(list)
                && let (Some(Value::Array(items)), Some(key)) =
                    (object.get_mut(list), merge_key(name, list))
            {
                merge_list(items, &[], Some(value.list("")), list, key)?;
            }
        } else if field != "$retainKeys" {
            match (object.get_mut(field), value, merge_key(name, field)) {
                (Some(Value::Object(old)), Value::Object(new), _) => merge(old, new, field)?,
                (Some(Value::Array(old)), Value::Array(new), Some(key)) => {
                    let order = patch
                        .get(&format!("{ORDER}{field}"))
                        .map(|order| order.list(""));
                    merge_list(old, new, order, field, key)?;
                }
                (Some(Value::Array(old)), Value::Array(new), None) => old.clone_from(new),
                _ => match without_directives(value) {
                    Some(new) => _ = object.insert(field.clone(), new),
                    None => _ = object.remove(field),
                },
            }
        }
    }
    Ok(())
}

/// Where there is nothing to merge with, nulls and all objects that carry `$patch` are dropped, even with `replace`.
fn without_directives(value: &Value) -> Option<Value> {
    match value {
        Value::Null => None,
        Value::Object(fields) if fields.contains_key(DIRECTIVE) => None,
        Value::Object(fields) => Some(
            fields
                .iter()
                .filter_map(|(key, value)| Some((key.clone(), without_directives(value)?)))
                .collect(),
        ),
        Value::Array(items) => Some(items.iter().filter_map(without_directives).collect()),
        scalar => Some(scalar.clone()),
    }
}

fn merge_list(
    items: &mut Vec<Value>,
    patch: &[Value],
    order: Option<&[Value]>,
    name: &str,
    key: &str,
) -> Result<(), String> {
    let place =
        |list: &[Value], item: &Value| list.iter().position(|other| other.at(key) == item.at(key));
    let (mut plain, mut replaces) = (Vec::new(), false);
    for item in patch {
        match item.text(DIRECTIVE) {
            "replace" => replaces = true,
            _ if !item.has(key) => {
                return Err(format!(
                    "map: {item} does not contain declared merge key: {key}"
                ));
            }
            "delete" => items.retain(|old| old.at(key) != item.at(key)),
            "" => plain.push(item.clone()),
            other => return Err(format!("unknown patch type: {other}")),
        }
    }
    let order = order.filter(|order| !order.is_empty()).unwrap_or(&plain);
    let mut rest = order.iter();
    if !plain
        .iter()
        .all(|item| rest.any(|listed| listed.at(key) == item.at(key)))
    {
        return Err(format!(
            "The order in patch list {name} doesn't match setElementOrder list"
        ));
    }
    if replaces {
        *items = plain;
        return Ok(());
    }
    let before = items.clone();
    for item in &plain {
        match (place(items, item).map(|index| &mut items[index]), item) {
            (Some(Value::Object(old)), Value::Object(new)) => merge(old, new, name)?,
            (Some(_), _) => {}
            (None, _) => items.push(item.clone()),
        }
    }
    // An item that the patch does not name goes ahead of a named one only if it stood ahead of it. So new ones come first.
    let (mut listed, others): (Vec<_>, Vec<_>) = items
        .drain(..)
        .partition(|item| place(order, item).is_some());
    listed.sort_by_key(|item| place(order, item));
    let mut others = others.into_iter().peekable();
    for item in listed {
        while let Some(other) =
            others.next_if(|other| place(&before, other) < place(&before, &item))
        {
            items.push(other);
        }
        items.push(item);
    }
    items.extend(others);
    Ok(())
}
