//! What built-in kinds always show: structs and times that are there even where nobody wrote them, and no empty lists.

use serde_json::{Map, Value, json};

use crate::meta;
use crate::openapi;
use crate::registry::ResourceInfo;

/// A field that became a list, and the one it was before, say the same: the first item. Where they differ the older field
/// is right. `inside`: the field of the items that holds it, if they are no plain texts.
pub(crate) fn in_step(map: &mut Map<String, Value>, older: &str, list: &str, inside: Option<&str>) {
    let first = map.get(list).and_then(|all| all.get(0));
    let first = first.and_then(|item| inside.map_or(Some(item), |field| item.get(field)));
    let given = map
        .get(older)
        .filter(|v| v.as_str().is_some_and(|text| !text.is_empty()));
    match (given.cloned(), first.cloned()) {
        (Some(given), first) if first.as_ref() != Some(&given) => {
            let item = inside.map_or_else(|| given.clone(), |field| json!({field: given}));
            map.insert(list.into(), json!([item]));
        }
        (None, Some(first)) => drop(map.insert(older.into(), first)),
        _ => {}
    }
}

/// Makes an object what its type makes of it.
pub(crate) fn fill_in(resource: &ResourceInfo, object: &mut Value) {
    let (group, kind) = (resource.group.as_str(), resource.kind.as_str());
    let api_version = meta::field_text(object, "apiVersion");
    let Some(map) = object.as_object_mut() else {
        return;
    };
    openapi::complete(&api_version, kind, map, false);
    if (group, kind) == ("", "Pod")
        && let Some(status) = map.get_mut("status").and_then(Value::as_object_mut)
    {
        in_step(status, "podIP", "podIPs", Some("ip"));
    }
}
