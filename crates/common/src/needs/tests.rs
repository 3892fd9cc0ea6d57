use serde_json::{Value, json};

use super::UsedFields;
use crate::inventory::{ACCEPT, problem};

const WIDGETS: &str = "widgets.example.com";
const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";

fn widget(spec: Value) -> Value {
    json!({
        "apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a", "labels": {"a": "b"}},
        "spec": spec, "status": {"ready": true},
    })
}

fn used(spec: Value) -> UsedFields {
    let mut all = UsedFields::default();
    all.add(WIDGETS, &widget(spec));
    all.shortened()
}

fn with(properties: Value) -> Value {
    json!({"type": "object", "properties": properties})
}

fn definition(spec: Value) -> Value {
    let schema = json!({"openAPIV3Schema": with(json!({"spec": spec}))});
    let versions = json!([{"name": "v1", "served": true, "schema": schema}]);
    json!({"metadata": {"name": WIDGETS}, "spec": {"versions": versions}})
}

fn dropped(spec: Value, schema: Value) -> String {
    let found = used(spec).dropped_by(&definition(schema));
    found.map_or(String::new(), |it| it.entry.dropped_fields.join(" "))
}

#[test]
fn a_field_is_named_where_an_api_server_would_prune_it() {
    let (text, known) = (json!({"type": "string"}), with(json!({"old": {}})));
    let both = json!({"old": 1, "new": {"a": 1, "b": 2}, "unset": null});
    let map = |of: &Value| json!({"type": "object", "additionalProperties": of});
    let embedded = json!({"type": "object", "x-kubernetes-embedded-resource": true});
    let manifest =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "status": {}});
    for (value, schema, expected) in [
        (
            json!({"old": 1}),
            with(json!({"old": {}, "unused": {}})),
            "",
        ),
        (both.clone(), known.clone(), "spec.x.new"),
        (
            json!([{"old": 1}, both]),
            json!({"type": "array", "items": known}),
            "spec.x[*].new",
        ),
        (json!(["a"]), json!({"type": "array", "items": text}), ""),
        (json!({"a/b": "c", "*": "d"}), map(&text), ""),
        (json!({"a/b~": both}), map(&known), "spec.x.a/b~.new"),
        (
            json!({"a": 1, "b": {"c": 1}}),
            map(&json!(true)),
            "spec.x.b.c",
        ),
        (json!([[both]]), json!({PRESERVE: true}), ""),
        (
            json!([both]),
            json!({"type": "array", PRESERVE: true, "items": known}),
            "",
        ),
        (
            json!({"free": both, "typed": both}),
            json!({"type": "object", PRESERVE: true, "properties": {"typed": known}}),
            "spec.x.typed.new",
        ),
        (manifest, embedded, "spec.x.status"),
        (json!({"kind": "a"}), known.clone(), "spec.x.kind"),
        (json!({"a\nb": 1}), known.clone(), "spec.x.a\\nb"),
    ] {
        let found = dropped(json!({"x": value}), with(json!({"x": schema})));
        assert_eq!(found, expected, "{value} by {schema}");
    }
}

#[test]
fn only_the_served_version_of_an_object_counts() {
    let (fields, strict) = (used(json!({"new": 1})), definition(with(json!({}))));
    assert!(fields.dropped_by(&strict).is_some());
    let [mut other, mut unserved, mut legacy] = [(); 3].map(|()| strict.clone());
    other["spec"]["versions"][0]["name"] = json!("v2");
    unserved["spec"]["versions"][0]["served"] = json!(false);
    legacy["spec"]["preserveUnknownFields"] = json!(true);
    for definition in [other, unserved, legacy] {
        assert_eq!(fields.dropped_by(&definition), None);
    }
}

#[test]
fn a_record_has_no_values_and_no_built_in_or_controlled_objects() {
    let mut fields = used(json!({"users": [{"password": "secret"}], "tags": ["a"]}));
    let [mut owned, mut ingress] = [(); 2].map(|()| widget(json!({"other": 1})));
    owned["metadata"]["ownerReferences"] = json!([{"kind": "Shop", "controller": true}]);
    ingress["apiVersion"] = json!("networking.k8s.io/v1");
    fields.add(WIDGETS, &owned);
    fields.add("ingresses.networking.k8s.io", &ingress);
    assert_eq!(
        json!(fields),
        json!({"widgets.example.com/v1": ["/spec/tags", "/spec/users/*/password"]})
    );
    assert_eq!(Vec::from_iter(fields.definitions()), [WIDGETS]);
    let invalid: UsedFields = serde_json::from_value(json!({"a?b/v1": [], "../v1": []})).unwrap();
    assert!(invalid.definitions().is_empty());
}

#[test]
fn a_large_record_loses_its_deepest_level_and_a_long_finding_is_counted() {
    let keys = |count| Value::from_iter((0..count).map(|n| (format!("key{n}"), 1)));
    assert_eq!(
        json!(used(json!({"new": 1, "values": keys(5000)}))),
        json!({"widgets.example.com/v1": ["/spec/new", "/spec/values"]})
    );
    assert!(dropped(keys(12), with(json!({}))).ends_with(" 2 more"));
}

#[test]
fn the_message_names_the_fields_until_the_crd_is_accepted() {
    let found = used(json!({"a": 1, "b": 1})).dropped_by(&definition(with(json!({}))));
    let found = Vec::from_iter(found);
    let message = |accepted: &str| {
        let metadata = json!({"name": "shop", "annotations": {ACCEPT: accepted}});
        let metadata = serde_json::from_value(metadata).unwrap();
        problem(&found, "west", "drpc", &metadata).map(String::from)
    };
    let all = message("").unwrap();
    let cause = "cluster west has another CustomResourceDefinition widgets.example.com (it would drop spec.a, spec.b).";
    let pattern = "CustomResourceDefinition/widgets.example.com";
    assert!(all.contains(cause) && all.contains(pattern), "{all}");
    assert_eq!(message(pattern), None);
}
