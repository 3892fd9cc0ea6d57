//! Admission policies: rules in CEL that the server itself holds writes to.

use http::Method;
use serde_json::{Value, json};

use crate::admission::{MERGE, World, map, world};
use crate::wire::{JSON, MAPS};

pub const POLICIES: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies";
pub const BINDINGS: &str =
    "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings";

/// A policy about ConfigMaps.
pub fn policy(spec: Value) -> Value {
    let rule = json!({"operations": ["CREATE", "UPDATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]});
    let mut policy = json!({"spec": {"matchConstraints": {"resourceRules": [rule]}}});
    for (field, value) in spec.as_object().unwrap() {
        policy["spec"][field] = value.clone();
    }
    policy
}

async fn made(world: &World, path: &str, name: &str, mut object: Value) {
    object["metadata"] = json!({"name": name});
    let (code, body, _) = world.send(Method::POST, path, JSON, object).await;
    assert_eq!(code, 201, "{body}");
}

fn binding(policy: &str, action: &str) -> Value {
    json!({"spec": {"policyName": policy, "validationActions": [action]}})
}

#[tokio::test(start_paused = true)]
async fn a_policy_holds_for_what_its_bindings_say() {
    let world = world();
    let rules = json!({
        "variables": [
            {"name": "words", "expression": "object.data.map(k, object.data[k])"},
            {"name": "long", "expression": "variables.words.filter(w, w.size() > 3)"},
        ],
        "matchConditions": [{"name": "others", "expression": "object.metadata.name != 'free'"}],
        "validations": [
            {"expression": "variables.long.size() == 0", "messageExpression": "'too long: ' + variables.long[0]", "reason": "Forbidden"},
            {"expression": "oldObject == null || object.data.size() >= oldObject.data.size()", "message": "never less"},
            {"expression": "namespaceObject.metadata.name == 'default'"},
        ],
    });
    made(&world, POLICIES, "short", policy(rules)).await;
    let post = async |name: &str, data: Value| {
        let sent = world.send(Method::POST, MAPS, JSON, map(name, data)).await;
        let (code, body, warnings) = sent;
        let told = body["message"].as_str().unwrap_or_default().to_owned();
        (code, told, warnings)
    };
    assert_eq!(post("unbound", json!({"a": "longer"})).await.0, 201);

    made(&world, BINDINGS, "warns", binding("short", "Warn")).await;
    let (code, _, warnings) = post("warned", json!({"a": "longer"})).await;
    assert_eq!(code, 201);
    assert!(
        warnings.concat().contains("Validation failed for ValidatingAdmissionPolicy 'short' with binding 'warns': too long: longer"),
        "{warnings:?}"
    );

    made(&world, BINDINGS, "denies", binding("short", "Deny")).await;
    assert_eq!(
        post("denied", json!({"a": "longer"})).await,
        (
            403,
            "configmaps \"denied\" is forbidden: ValidatingAdmissionPolicy 'short' with binding 'denies' denied request: too long: longer".into(),
            vec!["299 - \"Validation failed for ValidatingAdmissionPolicy 'short' with binding 'warns': too long: longer\"".into()]
        )
    );
    assert_eq!(post("free", json!({"a": "longer"})).await.0, 201);
    assert_eq!(post("good", json!({"a": "b", "c": "d"})).await.0, 201);
    let own = format!("{MAPS}/good");
    let less = json!({"data": {"a": null}});
    let (code, body, _) = world.send(Method::PATCH, &own, MERGE, less).await;
    assert_eq!((code, &body["reason"]), (422, &json!("Invalid")));
    let cause = body["details"]["causes"][0]["message"].as_str().unwrap();
    assert!(cause.ends_with("denied request: never less"), "{cause}");

    // Another kind is none of its business, and it has no say any more when it is gone.
    let secret = json!({"metadata": {"name": "s"}, "stringData": {"a": "longer"}});
    let secrets = "/api/v1/namespaces/default/secrets";
    assert_eq!(world.send(Method::POST, secrets, JSON, secret).await.0, 201);
    let gone = format!("{POLICIES}/short");
    world.send(Method::DELETE, &gone, JSON, json!({})).await;
    assert_eq!(post("late", json!({"a": "longer"})).await.0, 201);
}

#[tokio::test(start_paused = true)]
async fn a_policy_goes_by_its_parameters() {
    let world = world();
    let most = |n: &str| map("most", json!({"most": n}));
    world.send(Method::POST, MAPS, JSON, most("1")).await;
    let rule = json!({"expression": "object.data.size() <= int(params.data.most)"});
    let spec =
        json!({"paramKind": {"apiVersion": "v1", "kind": "ConfigMap"}, "validations": [rule]});
    made(&world, POLICIES, "few", policy(spec)).await;
    let bound = |name: &str| {
        let mut binding = binding("few", "Deny");
        binding["spec"]["paramRef"] = json!({"name": name, "parameterNotFoundAction": "Deny"});
        binding["spec"]["matchResources"] =
            json!({"objectSelector": {"matchLabels": {"by": name}}});
        binding
    };
    for name in ["most", "absent"] {
        made(&world, BINDINGS, name, bound(name)).await;
    }
    let post = async |by: &str, data: Value| {
        let mut object = map("x", data);
        object["metadata"]["labels"] = json!({"by": by});
        let path = format!("{MAPS}?dryRun=All");
        let (code, body, _) = world.send(Method::POST, &path, JSON, object).await;
        (
            code,
            body["message"].as_str().unwrap_or_default().to_owned(),
        )
    };
    let two = json!({"a": "b", "c": "d"});
    assert_eq!(post("most", json!({"a": "b"})).await.0, 201);
    assert_eq!(post("nobody", two.clone()).await.0, 201);
    let (code, told) = post("most", two.clone()).await;
    assert_eq!(code, 422);
    let expression = "failed expression: object.data.size() <= int(params.data.most)";
    assert!(told.ends_with(expression), "{told}");
    let (code, told) = post("absent", two).await;
    assert_eq!(code, 422);
    let missing = "failed to configure binding: no params found for policy binding with `Deny` parameterNotFoundAction";
    assert!(told.ends_with(missing), "{told}");
}

#[tokio::test(start_paused = true)]
async fn an_expression_without_a_value_counts_by_the_failure_policy() {
    let world = world();
    for (name, on_failure, code) in [("strict", "Fail", 422), ("lax", "Ignore", 201)] {
        let spec = json!({
            "failurePolicy": on_failure,
            "variables": [{"name": "none", "expression": "object.data.none"}],
            "validations": [{"expression": "variables.none == 'a'"}],
        });
        made(&world, POLICIES, name, policy(spec)).await;
        made(&world, BINDINGS, name, binding(name, "Deny")).await;
        let object = map("x", json!({"a": "b"}));
        let path = format!("{MAPS}?dryRun=All");
        let (is, body, _) = world.send(Method::POST, &path, JSON, object).await;
        assert_eq!(is, code, "{body}");
        if code == 422 {
            let why = "expression 'variables.none == 'a'' resulted in error: composited variable \"none\" fails to evaluate: no such key: none";
            let told = body["message"].as_str().unwrap();
            assert!(told.ends_with(why), "{told}");
        }
        let gone = format!("{POLICIES}/{name}");
        world.send(Method::DELETE, &gone, JSON, json!({})).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_cannot_work_is_refused() {
    let world = world();
    let valid = json!({"expression": "true"});
    for (spec, problem) in [
        (
            json!({}),
            "spec.validations: Required value: validations or auditAnnotations must contain at least one item",
        ),
        (
            json!({"validations": [{"expression": "object.data.size()"}]}),
            "spec.validations[0].expression: Invalid value: \"object.data.size()\": must evaluate to bool",
        ),
        (
            json!({"validations": [{"expression": "variables.nothing"}]}),
            "undefined field 'nothing'",
        ),
        (
            json!({"validations": [{"expression": "params.a"}]}),
            "undeclared reference to 'params'",
        ),
        (
            json!({"validations": [valid], "matchConstraints": null}),
            "spec.matchConstraints: Required value",
        ),
        (
            json!({"validations": [{"expression": "true", "reason": "Odd"}]}),
            "spec.validations[0].reason: Unsupported value: \"Odd\"",
        ),
    ] {
        let mut object = policy(spec);
        object["metadata"] = json!({"name": "p"});
        let (code, body, _) = world.send(Method::POST, POLICIES, JSON, object).await;
        let told = body["message"].as_str().unwrap();
        assert!(code == 422 && told.contains(problem), "{told}");
    }
    let mut both = binding("p", "Deny");
    both["metadata"] = json!({"name": "b"});
    both["spec"]["validationActions"] = json!(["Deny", "Warn"]);
    let (code, body, _) = world.send(Method::POST, BINDINGS, JSON, both).await;
    let told = body["message"].as_str().unwrap();
    assert!(
        code == 422 && told.contains("must not contain both Deny and Warn"),
        "{told}"
    );
}
