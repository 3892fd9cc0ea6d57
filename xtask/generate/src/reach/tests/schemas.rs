//! Any text in a spec could name a namespace or an object, so the table must account for each.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::manifests;
use crate::reach::table::Table;

/// The paths of all fields that can hold free text.
fn texts(schema: &Value, path: &str, found: &mut Vec<String>) {
    if let Some(properties) = schema["properties"].as_object() {
        for (name, property) in properties {
            texts(property, &format!("{path}.{name}"), found);
        }
    } else if schema["items"].is_object() {
        texts(&schema["items"], &format!("{path}[]"), found);
    } else if schema["type"] == "object"
        || schema["x-kubernetes-preserve-unknown-fields"] == true
        || (schema["type"] == "string"
            && schema["enum"].is_null()
            && schema["format"] != "date-time")
    {
        found.push(path.into());
    }
}

fn is_within(path: &str, entry: &str) -> bool {
    path.strip_prefix(entry)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

/// The schema of each kind, by its chart and its resource.
fn schemas() -> BTreeMap<(String, String), Value> {
    let mut all = BTreeMap::new();
    for (path, text) in manifests::render().unwrap() {
        if let ["charts", chart, "crds", file] = Vec::from_iter(path.split('/'))[..] {
            let crd: Value = serde_saphyr::from_str(&text).unwrap();
            let schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"].clone();
            all.insert(
                (chart.into(), file.trim_end_matches(".yaml").into()),
                schema,
            );
        }
    }
    all
}

#[test]
fn each_field_that_could_name_something_is_checked_or_exempt_for_a_reason() {
    let (table, mut wrong) = (Table::read().unwrap(), Vec::new());
    let schemas = schemas();
    assert!(schemas.len() > 40);
    for ((chart, resource), schema) in schemas {
        let Some(kind) = table.charts.get(&chart).and_then(|all| all.get(&resource)) else {
            wrong.push(format!("{resource} of {chart} is missing"));
            continue;
        };
        let checked = kind.checked.iter().map(|check| check.field.as_str());
        let entries = Vec::from_iter(checked.chain(kind.exempt.keys().map(String::as_str)));
        let mut fields = Vec::new();
        texts(&schema["properties"]["spec"], "spec", &mut fields);
        for field in &fields {
            let is_plain = |name: &str| table.plain.iter().any(|it| it == name);
            if field != "spec"
                && !field.split(['.', '[']).any(is_plain)
                && !entries.iter().any(|entry| is_within(field, entry))
            {
                wrong.push(format!("{resource}: {field} is neither checked nor exempt"));
            }
        }
        // A misspelt path would check nothing.
        for entry in entries.iter().filter(|it| !it.starts_with("metadata.")) {
            let pointer = format!("/properties/{}", entry.replace('.', "/properties/"));
            if schema.pointer(&pointer.replace("[]", "/items")).is_none() {
                wrong.push(format!("{resource} has no field {entry}"));
            }
        }
        for (field, _) in kind.exempt.iter().filter(|(_, reason)| reason.is_empty()) {
            wrong.push(format!("{resource}: {field} has no reason"));
        }
    }
    assert!(
        wrong.is_empty(),
        "correct xtask/generate/reach.yaml:\n{}",
        wrong.join("\n")
    );
}
