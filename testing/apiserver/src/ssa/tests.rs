//! The cases below `cases` and the properties that hold for every sequence of writes.
//!
//! A case has operations on one object, in order, and after them the expected object (without
//! metadata) and who owns what. It begins with the schema `widget`, or is of a built-in `kind`. An
//! operation with `conflicts` must fail with exactly these and change nothing; one with `invalid`
//! must be refused with a message that holds this text; `store` puts an object there by itself.

use std::sync::Arc;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::fieldset::PathElement;
use super::managers::Managers;
use super::*;

const NOW: &str = "2024-05-01T00:00:00Z";

/// The kind of a case.
struct Kind<'a> {
    kind: &'a str,
    /// Of the operation.
    api_version: String,
    versions: Versions,
}

impl Kind<'_> {
    fn complete(&self, object: &Value) -> Value {
        let mut whole = object.clone();
        let map = whole.as_object_mut().unwrap();
        map.entry("apiVersion")
            .or_insert_with(|| self.api_version.as_str().into());
        map.insert("kind".into(), self.kind.into());
        let metadata = map.entry("metadata").or_insert_with(|| json!({}));
        metadata["name"] = "w".into();
        whole
    }

    /// Writes until every object that has to be converted is.
    fn convert<T>(&mut self, mut write: impl FnMut(&Versions) -> Result<T, Unconverted>) -> T {
        loop {
            match write(&self.versions) {
                Ok(written) => return written,
                Err(Unconverted {
                    object,
                    api_version,
                }) => {
                    let there = in_version(&object, &api_version);
                    self.versions.add(object, there);
                }
            }
        }
    }
}

/// An object in a version.
fn in_version(object: &Value, api_version: &str) -> Value {
    let mut there = renamed(object, api_version);
    there["apiVersion"] = api_version.into();
    there
}

/// A value, or a schema, where `size_v1` is named after its version and `note_only` is in v2 alone.
fn renamed(value: &Value, api_version: &str) -> Value {
    match value {
        Value::Object(map) => {
            let version = api_version.rsplit('/').next().unwrap();
            let here = |name: &&String| version == "v2" || !name.ends_with("_only");
            let fields = map
                .iter()
                .filter(|(name, _)| here(name))
                .map(|(name, value)| {
                    let name = name
                        .rsplit_once("_v")
                        .map_or_else(|| name.clone(), |(name, _)| format!("{name}_{version}"));
                    (name, renamed(value, api_version))
                });
            Value::Object(fields.collect())
        }
        Value::Array(list) => list.iter().map(|v| renamed(v, api_version)).collect(),
        other => other.clone(),
    }
}

fn versions(schema: &Value, names: &[&str], by_webhook: bool) -> Versions {
    let schemas = names
        .iter()
        .map(|v| ((*v).to_owned(), Arc::new(renamed(schema, v))));
    Versions::new(schemas.collect(), by_webhook, false)
}

/// Changes an object but for its entries.
fn without_entries(object: &Value, change: impl Fn(&Value) -> Value) -> Value {
    let mut new = change(object);
    if let Some(entries) = object.pointer("/metadata/managedFields") {
        new["metadata"]["managedFields"] = entries.clone();
    }
    new
}

fn object_text<'a>(value: &'a Value, key: &str) -> Option<&'a str> {
    value.get(key).and_then(Value::as_str)
}

fn yaml(text: &str) -> Value {
    // Without it, `y` and `n` are booleans.
    let options = serde_saphyr::options! { strict_booleans: true };
    serde_saphyr::from_str_with_options(text, options).unwrap()
}

fn schemas() -> Value {
    yaml(include_str!("cases/schemas.yaml"))
}

#[test]
fn the_cases_hold() {
    let schemas = schemas();
    for file in [
        include_str!("cases/changes.yaml"),
        include_str!("cases/duplicates.yaml"),
        include_str!("cases/fields.yaml"),
        include_str!("cases/lists.yaml"),
        include_str!("cases/maps.yaml"),
        include_str!("cases/requests.yaml"),
        include_str!("cases/versions.yaml"),
    ] {
        for case in yaml(file).as_array().unwrap() {
            run(case, &schemas);
        }
    }
}

#[test]
fn values_differ_merge_and_come_apart_as_they_should() {
    let schemas = schemas();
    let shape = Shape::Schema(&schemas["widget"]["properties"]["spec"]);
    let tables = yaml(include_str!("cases/values.yaml"));
    let rows = |table: &str| tables[table].as_array().unwrap().clone();
    let set = |row: &Value, name: &str| {
        row.get(name)
            .map_or_else(Set::default, |v| Set::from_fields_v1(v).unwrap())
    };
    for row in rows("differences") {
        let (old, new) = (&row["old"], &row["new"]);
        let (added, modified, removed) = (
            set(&row, "added"),
            set(&row, "modified"),
            set(&row, "removed"),
        );
        let there = walk::compare(old, new, shape).unwrap();
        let back = walk::compare(new, old, shape).unwrap();
        assert_eq!(
            (&there.added, &there.modified, &there.removed),
            (&added, &modified, &removed),
            "{row}"
        );
        assert_eq!(
            (&back.added, &back.modified, &back.removed),
            (&removed, &modified, &added),
            "back: {row}"
        );
        if let Some(merged) = row.get("merged") {
            assert_eq!(&walk::merge(old, new, shape).unwrap(), merged, "{row}");
        }
    }
    for row in rows("orders") {
        let list = |name: &str| {
            let letters = row[name].as_str().unwrap().chars().map(String::from);
            json!({"tags": letters.collect::<Vec<_>>()})
        };
        let merged = walk::merge(&list("live"), &list("applied"), shape).unwrap();
        assert_eq!(merged, list("merged"), "{row}");
    }
    for row in rows("sets") {
        let owned = walk::field_set(&row["value"], shape, true).unwrap();
        assert_eq!(owned.to_fields_v1(), row["set"], "{row}");
    }
    for row in rows("removals") {
        let left = walk::remove(&row["value"], &set(&row, "remove"), shape).unwrap();
        assert_eq!(left, row["left"], "{row}");
    }
}

fn run(case: &Value, schemas: &Value) {
    let name = object_text(case, "name").unwrap();
    let by_webhook = case.get("webhook") == Some(&Value::Bool(true));
    let custom = |schema: &str, names: &[&str]| {
        let names: Vec<String> = names.iter().map(|v| format!("example.com/{v}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        versions(&schemas[schema], &names, by_webhook)
    };
    let (own_version, versions) = match object_text(case, "kind") {
        Some("Deployment") => ("apps/v1", Versions::default()),
        Some(_) => ("v1", Versions::default()),
        None => ("example.com/v1", custom("widget", &["v1", "v2", "v3"])),
    };
    let mut kind = Kind {
        kind: object_text(case, "kind").unwrap_or("Widget"),
        api_version: own_version.into(),
        versions,
    };
    let mut live: Option<Value> = None;
    for (i, op) in case["ops"].as_array().unwrap().iter().enumerate() {
        let place = format!("{name}, operation {i}");
        let now = format!("2024-05-01T00:00:{i:02}Z");
        let sub = object_text(op, "subresource");
        kind.api_version = match object_text(op, "version") {
            Some(version) => format!("example.com/{version}"),
            None => own_version.into(),
        };
        let version = kind.api_version.clone();
        live = live.map(|l| without_entries(&l, |l| in_version(l, &version)));
        if let Some(schema) = object_text(op, "schema") {
            kind.versions = custom(schema, &["v1", "v2", "v3"]);
        } else if let Some(gone) = object_text(op, "gone") {
            let left: Vec<&str> = ["v1", "v2", "v3"]
                .into_iter()
                .filter(|v| *v != gone)
                .collect();
            kind.versions = custom("widget", &left);
        } else if let Some(object) = op.get("store") {
            live = Some(kind.complete(object));
        } else if let Some(manager) = object_text(op, "update") {
            let mut new = kind.complete(&op["object"]);
            kind.convert(|versions| {
                track_update(
                    live.as_ref(),
                    &mut new,
                    versions,
                    manager,
                    sub,
                    &version,
                    &now,
                )
            });
            live = Some(new);
        } else {
            let manager = object_text(op, "apply").unwrap();
            let applied = kind.complete(&op["object"]);
            let force = op.get("force") == Some(&Value::Bool(true));
            let mut go = |live: Option<&Value>, now: &str| {
                kind.convert(|versions| {
                    match apply(live, &applied, versions, manager, sub, &version, force, now) {
                        Err(ApplyError::Unconverted(needed)) => Err(needed),
                        done => Ok(done),
                    }
                })
            };
            match (
                go(live.as_ref(), &now),
                object_text(op, "conflicts"),
                object_text(op, "invalid"),
            ) {
                (Ok(object), None, None) => {
                    let again = go(Some(&object), "2030-01-01T00:00:00Z").unwrap();
                    assert_eq!(again, object, "{place}: applying again must change nothing");
                    live = Some(object);
                }
                (Err(e @ ApplyError::Conflicts(_)), Some(expected), None) => {
                    assert_eq!(e.to_string(), expected, "{place}")
                }
                (Err(e), None, Some(expected)) => {
                    let message = e.to_string();
                    assert!(message.contains(expected), "{place}: {message}");
                }
                (result, ..) => panic!("{place}: {result:?}"),
            }
        }
    }
    let live = live.unwrap_or_else(|| json!({}));
    let mut body = live.clone();
    ["apiVersion", "kind", "metadata"]
        .into_iter()
        .for_each(|k| drop(body.as_object_mut().unwrap().remove(k)));
    assert_eq!(body, case["object"], "{name}: object");
    let Some(expected) = case.get("managed").and_then(Value::as_object) else {
        return;
    };
    let managers = Managers::decode(live.pointer("/metadata/managedFields")).unwrap();
    let mut owned = serde_json::Map::new();
    for (id, entry) in &managers.entries {
        let sub = if id.subresource.is_empty() {
            String::new()
        } else {
            format!("/{}", id.subresource)
        };
        let version = match entry.api_version.strip_prefix("example.com/") {
            None | Some("v1") => String::new(),
            Some(other) => format!("@{other}"),
        };
        owned.insert(
            format!("{}{sub}{version}", id.name),
            entry.set.to_fields_v1(),
        );
    }
    let mut expected = expected.clone();
    for skipped in case
        .get("skip-managed")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
    {
        expected.remove(skipped.as_str().unwrap());
        owned.remove(skipped.as_str().unwrap());
    }
    assert_eq!(
        Value::Object(owned),
        Value::Object(expected),
        "{name}: owners"
    );
}

#[test]
fn finalizers_of_a_dropped_applier_go_and_others_stay() {
    let widget = |finalizers: Value| json!({"apiVersion": "e.com/v1", "kind": "W", "metadata": {"name": "w", "finalizers": finalizers}});
    let go = |live: Option<&Value>, object: &Value, manager: &str| {
        apply(
            live,
            object,
            &Versions::default(),
            manager,
            None,
            "e.com/v1",
            false,
            NOW,
        )
        .unwrap()
    };
    let one = go(None, &widget(json!(["one"])), "a");
    let both = go(Some(&one), &widget(json!(["two"])), "b");
    assert_eq!(both["metadata"]["finalizers"], json!(["one", "two"]));
    let left = go(Some(&both), &widget(json!([])), "a");
    assert_eq!(left["metadata"]["finalizers"], json!(["two"]));
    assert_eq!(left["metadata"]["name"], "w");
}

#[test]
fn system_metadata_in_the_applied_object_has_no_effect() {
    let live = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "w", "uid": "u", "resourceVersion": "5",
        "creationTimestamp": "2024-01-01T00:00:00Z", "generation": 3}});
    let applied = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "w", "uid": "x", "resourceVersion": "5",
        "creationTimestamp": null, "generation": 9, "labels": {"l": "v"}}});
    let result = apply(
        Some(&live),
        &applied,
        &Versions::default(),
        "a",
        None,
        "v1",
        false,
        NOW,
    )
    .unwrap();
    let mut metadata = result["metadata"].clone();
    metadata.as_object_mut().unwrap().remove("managedFields");
    assert_eq!(
        metadata,
        json!({"name": "w", "uid": "u", "resourceVersion": "5",
        "creationTimestamp": "2024-01-01T00:00:00Z", "generation": 3, "labels": {"l": "v"}})
    );
}

#[test]
fn the_time_moves_with_every_change_and_only_then() {
    let versions = versions(&schema(), &["e.com/v1"], false);
    let mut live: Option<Value> = None;
    let mut expected = String::new();
    for (second, (spec, moves)) in [
        (json!({"a": 1, "set": [1, 2]}), true),
        (json!({"a": 1, "set": [1, 2]}), false),
        (json!({"a": 2, "set": [1, 2]}), true),
        (json!({"a": 2, "set": [2, 1]}), true),
        (json!({"set": [2, 1]}), true),
        (json!({"set": [2, 1]}), false),
    ]
    .into_iter()
    .enumerate()
    {
        let now = format!("2024-01-01T00:00:0{second}Z");
        let object =
            json!({"apiVersion": "e.com/v1", "kind": "W", "metadata": {"name": "w"}, "spec": spec});
        let new = apply(
            live.as_ref(),
            &object,
            &versions,
            "a",
            None,
            "e.com/v1",
            false,
            &now,
        );
        let new = new.unwrap();
        if moves {
            expected = now;
        }
        let time = new.pointer("/metadata/managedFields/0/time").unwrap();
        assert_eq!(time, &expected, "{object}");
        live = Some(new);
    }
}

#[test]
fn kubectl_keeps_its_last_applied_annotation_in_step() {
    let key = "kubectl.kubernetes.io/last-applied-configuration";
    let config = |size: i64| json!({"apiVersion": "e.com/v1", "kind": "W", "metadata": {"name": "w"}, "spec": {"size": size}});
    let mut live = config(1);
    live["metadata"]["annotations"] = json!({key: config(1).to_string()});
    track_update(
        None,
        &mut live,
        &Versions::default(),
        "kubectl-client-side-apply",
        None,
        "e.com/v1",
        NOW,
    )
    .unwrap();
    let result = apply(
        Some(&live),
        &config(2),
        &Versions::default(),
        "kubectl",
        None,
        "e.com/v1",
        false,
        NOW,
    )
    .unwrap();
    let text = result["metadata"]["annotations"][key].as_str().unwrap();
    assert_eq!(serde_json::from_str::<Value>(text).unwrap(), config(2));
    let by_other = apply(
        Some(&live),
        &config(1),
        &Versions::default(),
        "helm",
        None,
        "e.com/v1",
        false,
        NOW,
    )
    .unwrap();
    assert_eq!(
        by_other["metadata"]["annotations"],
        live["metadata"]["annotations"]
    );
}

#[test]
fn update_entries_are_capped() {
    let mut live = None;
    for n in 0..30 {
        let mut new =
            json!({"apiVersion": "e.com/v1", "kind": "W", "metadata": {"name": "w"}, "spec": {}});
        for k in 0..=n {
            new["spec"][format!("f{k}")] = k.into();
        }
        let now = format!("2024-01-01T00:00:{n:02}Z");
        track_update(
            live.as_ref(),
            &mut new,
            &Versions::default(),
            &format!("m{n}"),
            None,
            "e.com/v1",
            &now,
        )
        .unwrap();
        live = Some(new);
    }
    let managers = Managers::decode(live.unwrap().pointer("/metadata/managedFields")).unwrap();
    assert_eq!(managers.entries.len(), 10);
    assert!(
        managers
            .entries
            .keys()
            .any(|id| id.name == "ancient-changes")
    );
}

fn schema() -> Value {
    json!({"type": "object", "properties": {"spec": {"type": "object", "properties": {
        "a": {"type": "integer"}, "b": {"type": "integer"},
        "set": {"type": "array", "items": {"type": "integer"}, "x-kubernetes-list-type": "set"},
        "list": {"type": "array", "items": {"type": "integer"}},
        "whole": {"type": "object", "x-kubernetes-map-type": "atomic", "additionalProperties": {"type": "integer"}},
        "map": {"type": "object", "additionalProperties": {"type": "integer"}},
        "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
        "items": {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"],
            "items": {"type": "object", "properties": {"k": {"type": "integer"}, "v": {"type": "integer"},
                "deep": {"type": "object", "properties": {"x": {"type": "integer"}}}}}},
    }}}})
}

/// Objects of the schema above, keyed lists and sets without duplicates. No map or list to merge is empty: who empties one
/// leaves null, which the schema refuses.
fn arbitrary_object() -> impl Strategy<Value = Value> {
    use prop::collection::{btree_map, btree_set, vec};
    use prop::option::weighted;
    let small = || 0..3i64;
    let key = || "[p-r]";
    let item = (weighted(0.5, small()), weighted(0.3, small())).prop_map(|(v, deep)| {
        let mut item = json!({});
        if let Some(v) = v {
            item["v"] = v.into();
        }
        if let Some(deep) = deep {
            item["deep"] = json!({"x": deep});
        }
        item
    });
    let items = btree_map(small(), item, 1..3).prop_map(|m| {
        let with_key = m.into_iter().map(|(k, mut item)| {
            item["k"] = k.into();
            item
        });
        Value::from(with_key.collect::<Vec<_>>())
    });
    let free = prop_oneof![
        small().prop_map(|n| json!({"x": n})),
        small().prop_map(|n| json!({"x": {"y": n}})),
        Just(json!({"l": [1]}))
    ];
    let fields: Vec<(&'static str, BoxedStrategy<Value>)> = vec![
        ("a", small().prop_map(Value::from).boxed()),
        ("b", small().prop_map(Value::from).boxed()),
        (
            "set",
            btree_set(small(), 1..3).prop_map(|s| json!(s)).boxed(),
        ),
        ("list", vec(small(), 0..3).prop_map(|l| json!(l)).boxed()),
        (
            "whole",
            btree_map(key(), small(), 0..2)
                .prop_map(|m| json!(m))
                .boxed(),
        ),
        (
            "map",
            btree_map(key(), small(), 1..3)
                .prop_map(|m| json!(m))
                .boxed(),
        ),
        ("free", free.boxed()),
        ("items", items.boxed()),
    ];
    let optional: Vec<_> = fields
        .into_iter()
        .map(|(name, s)| weighted(0.5, s).prop_map(move |v| (name, v)))
        .collect();
    (optional, weighted(0.3, btree_map(key(), "[st]", 1..2))).prop_map(|(fields, labels)| {
        let mut object = json!({"apiVersion": "e.com/v1", "kind": "W", "metadata": {"name": "w"}});
        if let Some(labels) = labels {
            object["metadata"]["labels"] = json!(labels);
        }
        let spec: serde_json::Map<String, Value> = fields
            .into_iter()
            .filter_map(|(name, v)| Some((name.to_owned(), v?)))
            .collect();
        if !spec.is_empty() {
            object["spec"] = Value::Object(spec);
        }
        object
    })
}

#[derive(Debug, Clone)]
enum Write {
    Apply {
        manager: &'static str,
        object: Value,
        force: bool,
    },
    Update {
        manager: &'static str,
        object: Value,
    },
}

fn write() -> impl Strategy<Value = Write> {
    let manager = prop::sample::select(vec!["a", "b", "c"]);
    prop_oneof![
        3 => (manager.clone(), arbitrary_object(), any::<bool>()).prop_map(|(manager, object, force)| Write::Apply { manager, object, force }),
        1 => (manager, arbitrary_object(), any::<[bool; 2]>()).prop_map(|(manager, mut object, [set, items])| {
            // An updater may store an item twice.
            for (name, twice) in [("set", set), ("items", items)] {
                let list = object.pointer_mut("/spec").and_then(|s| s.get_mut(name)).and_then(Value::as_array_mut);
                if let Some(list) = list && twice {
                    list.extend(list.first().cloned());
                }
            }
            Write::Update { manager, object }
        }),
    ]
}

/// The item that is meant. Of several nothing more is owned than that they are there.
fn item<'v>(
    list: &'v Value,
    rest: &[PathElement],
    meant: impl Fn(&Value) -> bool,
) -> Option<&'v Value> {
    let mut items = list.as_array()?.iter().filter(|i| meant(i));
    let first = items.next();
    first.filter(|_| rest.is_empty() || items.next().is_none())
}

/// Whether the path leads to something in the object.
fn exists(object: &Value, path: &[PathElement]) -> bool {
    let Some((first, rest)) = path.split_first() else {
        return true;
    };
    let next = match first {
        PathElement::Field(name) => object.get(name),
        PathElement::Key(json) => {
            let key: Value = serde_json::from_str(json).unwrap();
            let key = key.as_object().unwrap();
            item(object, rest, |i| {
                key.iter().all(|(k, v)| i.get(k) == Some(v))
            })
        }
        PathElement::Value(json) => {
            let value: Value = serde_json::from_str(json).unwrap();
            item(object, rest, |i| *i == value)
        }
        PathElement::Index(_) => None,
    };
    next.is_some_and(|v| exists(v, rest))
}

fn check(object: &Value, context: &str) -> Result<(), TestCaseError> {
    let managers = Managers::decode(object.pointer("/metadata/managedFields")).unwrap();
    for (id, entry) in &managers.entries {
        prop_assert!(!entry.set.is_empty(), "{context}: {id:?} owns nothing");
        for path in entry.set.paths() {
            prop_assert!(
                exists(object, &path),
                "{context}: {id:?} owns {} of {object}",
                path_text(&path)
            );
        }
    }
    if !managers.entries.is_empty() {
        prop_assert_eq!(
            managers.encode(),
            object["metadata"]["managedFields"].clone()
        );
    }
    Ok(())
}

proptest! {
    #[test]
    fn every_sequence_of_writes_keeps_the_books(writes in prop::collection::vec(write(), 1..7)) {
        let schema = schema();
        let versions = versions(&schema, &["e.com/v1"], false);
        let mut live: Option<Value> = None;
        for (i, write) in writes.iter().enumerate() {
            let now = format!("2024-01-01T00:00:{i:02}Z");
            match write {
                Write::Update { manager, object } => {
                    let mut new = object.clone();
                    track_update(live.as_ref(), &mut new, &versions, manager, None, "e.com/v1", &now).unwrap();
                    check(&new, "update")?;
                    let mut again = new.clone();
                    track_update(Some(&new), &mut again, &versions, manager, None, "e.com/v1", "2030-01-01T00:00:00Z").unwrap();
                    prop_assert_eq!(&again, &new, "the same update again");
                    live = Some(new);
                }
                Write::Apply { manager, object, force } => {
                    let go = |live: Option<&Value>, force: bool, now: &str| apply(live, object, &versions, manager, None, "e.com/v1", force, now);
                    let result = go(live.as_ref(), *force, &now);
                    if *force {
                        prop_assert!(result.is_ok(), "force cannot fail: {result:?}");
                    }
                    let Ok(new) = result else { continue };
                    check(&new, "apply")?;
                    let shape = Shape::of_object("e.com/v1", "W", Some(&schema));
                    let lost = walk::compare(object, &new, shape).unwrap();
                    prop_assert!(lost.modified.is_empty(), "every applied value holds: {lost:?}");
                    prop_assert_eq!(&go(Some(&new), false, "2030-01-01T00:00:00Z").unwrap(), &new, "the same apply again");
                    live = Some(new);
                }
            }
        }
    }

    #[test]
    fn the_difference_of_a_value_with_itself_is_empty(object in arbitrary_object()) {
        let schema = schema();
        let shape = Shape::of_object("e.com/v1", "W", Some(&schema));
        prop_assert_eq!(walk::compare(&object, &object, shape).unwrap(), walk::Comparison::default());
        prop_assert_eq!(walk::merge(&object, &object, shape).unwrap(), object.clone());
        prop_assert_eq!(walk::remove(&object, &Set::default(), shape).unwrap(), object);
    }
}
