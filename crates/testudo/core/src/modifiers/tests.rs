//! The compiler alone. What Velero makes of its output is tested with the operator.

use serde_json::{Value, json};

use super::*;

fn policy(value: Value) -> RestorePolicy {
    serde_json::from_value(value).expect("a policy")
}

fn direction(from: &str) -> Direction<'static> {
    Direction::of("east", "west", from).expect("a cluster of the pair")
}

fn compiled(value: Value, from: &str) -> Result<Value, Refusal> {
    let shop = ["shop".to_owned()];
    let system = vec![system::volume_name_cleanup(&shop)];
    compile(
        Some(&policy(value)),
        ApplyTo::DataSync,
        direction(from),
        &shop,
        system,
    )
    .map(|rules| json!(rules))
}

/// A policy whose rules each set `volumeName`, changed by the given fields.
fn with_rules(changes: &[(&str, Value)]) -> Value {
    let rules = changes.iter().map(|(value, change)| {
        let mut rule = json!({
            "mode": "reversible",
            "conditions": {"groupResource": "persistentvolumeclaims"},
            "pair": {"path": "/spec/volumeName", "sourceValue": "{{.Flow}}-{{ .SourceCluster }}", "targetValue": value},
        });
        for (field, value) in change.as_object().into_iter().flatten() {
            rule[field] = value.clone();
        }
        rule
    });
    json!({"useUnifiedDirectionResolver": true, "modifierRules": rules.collect::<Vec<_>>()})
}

fn values(policy: Value, from: &str) -> Value {
    let rules = compiled(policy, from).expect("it compiles");
    rules
        .as_array()
        .into_iter()
        .flatten()
        .map(|r| r["patches"][0]["value"].clone())
        .collect()
}

#[test]
fn the_highest_priority_is_applied_last_but_for_the_system() {
    let policy = with_rules(&[
        ("high", json!({"priority": i32::MAX})),
        ("low", json!({"priority": -1})),
    ]);
    assert_eq!(values(policy, "east"), json!(["low", "high", null]));
}

#[test]
fn a_rule_applies_only_to_its_restores_and_its_direction() {
    let policy = with_rules(&[
        ("off", json!({"enabled": false})),
        ("drill", json!({"applyTo": ["drill"]})),
        ("back", json!({"directionPolicy": "ReverseOnly"})),
        (
            "{{ .TargetCluster }}",
            json!({"directionPolicy": "ForwardOnly", "applyTo": ["dataSync"]}),
        ),
    ]);
    assert_eq!(values(policy.clone(), "east"), json!(["west", null]));
    assert_eq!(values(policy, "west"), json!(["reverse-east", null]));
    assert!(Direction::of("east", "west", "north").is_err());
}

#[test]
fn of_two_rules_that_contradict_each_other_one_must_yield() {
    let both = with_rules(&[("a", json!({})), ("b", json!({}))]);
    assert_eq!(
        compiled(both, "east").expect_err("a conflict").reason,
        "ModifierRuleConflict"
    );
    let one = with_rules(&[("a", json!({"onConflict": "Skip"})), ("b", json!({}))]);
    assert_eq!(values(one, "east"), json!(["b", null]));
}

#[test]
fn a_bad_policy_is_refused_with_the_path_of_its_field() {
    let rule = |change: Value| with_rules(&[("x", change)]);
    let native = |patch: Value| {
        rule(json!({"mode": "veleroNative", "pair": null, "veleroRule": {"patches": [patch]}}))
    };
    let mut disabled = rule(json!({}));
    disabled["useUnifiedDirectionResolver"] = false.into();
    for (policy, words) in [
        (disabled, "ModifierFeatureDisabled"),
        (
            with_rules(&[("{{ .Zone }}", json!({}))]),
            "modifierRules[0].pair has an unknown placeholder",
        ),
        (
            rule(json!({"pair": null, "applyTo": ["drill"]})),
            "ModifierRuleNotReversible",
        ),
        (
            rule(json!({"conditions": {"groupResource": "pods", "namespaces": ["shop-drill"]}})),
            "[0].conditions.namespaces would never match",
        ),
        (
            rule(json!({"conditions": {"groupResource": "pods", "resourceNameRegex": "("}})),
            "[0].conditions.resourceNameRegex",
        ),
        (
            native(json!({"operation": "drop", "path": "/a"})),
            "is unknown",
        ),
        (
            native(json!({"operation": "copy", "path": "/a"})),
            "JSON pointer",
        ),
        (
            native(json!({"operation": "Remove", "path": "/spec/initContainers/0"})),
            "reserved",
        ),
        (
            native(json!({"operation": "add", "path": "/metadata", "value": "{}"})),
            "reserved",
        ),
        (
            native(json!({"operation": "move", "path": "/a", "from": "/metadata/name"})),
            "reserved",
        ),
        (
            json!({"bulkModifierActions": [{"action": "removeKey"}]}),
            "bulkModifierActions",
        ),
        (
            json!({"resourceSelection": {"includedNamespaces": ["other"]}}),
            "none of the protected",
        ),
    ] {
        let said = compiled(policy, "east").expect_err(words).to_string();
        assert!(
            said.contains(words) && said.contains("restorePolicy."),
            "{said}"
        );
    }
}

#[test]
fn a_class_is_mapped_by_its_name_and_back_unless_that_is_ambiguous() {
    let mapping = |second: &str| {
        json!({"storageClassMapping": {"unmatchedPolicy": "Fail", "strictTargetValidation": true, "mappings": [
            {"sourceClass": "fast", "targetClass": "ssd"}, {"sourceClass": "slow", "targetClass": second},
        ]}})
    };
    assert_eq!(
        values(mapping("hdd"), "west"),
        json!(["fast", "slow", null])
    );
    let forward = compiled(mapping("ssd"), "east").expect("it compiles");
    assert_eq!(forward[1]["conditions"]["matches"][0]["value"], "slow");
    assert_eq!(
        compiled(mapping("ssd"), "west")
            .expect_err("two ways back")
            .reason,
        "ClassMappingInvalid"
    );

    let check = |used: &str, there: &str| {
        let used = [("shop".to_owned(), used.to_owned())];
        check_classes(
            &policy(mapping("ssd")),
            ClassKind::Storage,
            direction("east"),
            &used,
            &[there.into()],
        )
        .map_err(|r| r.reason)
    };
    assert_eq!(check("fast", "ssd"), Ok(()));
    assert_eq!(check("other", "ssd"), Err("ClassMappingInvalid"));
    assert_eq!(check("fast", "hdd"), Err("StorageClassTargetNotFound"));
}

#[test]
fn a_selection_only_narrows_a_restore() {
    let policy = policy(json!({
        "execution": {"existingResourcePolicy": "None"},
        "resourceSelection": {"includedNamespaces": ["shop", "other"], "includedResources": ["pods", "services"], "excludedResources": ["secrets"]},
    }));
    let mut spec = json!({"includedNamespaces": ["shop", "blog"], "excludedResources": ["pods"]});
    apply_selection(&policy, &mut spec);
    apply_execution(&policy, &mut spec);
    assert_eq!(
        spec,
        json!({
            "includedNamespaces": ["shop"], "includedResources": ["services"], "excludedResources": ["pods", "secrets"], "existingResourcePolicy": "none",
        })
    );
}
