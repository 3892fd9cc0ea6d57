use farshore_velero_sim::Modifiers;
use serde_json::{Value, json};

fn parse(rules: Value) -> Result<Modifiers, String> {
    Modifiers::parse(&json!({"version": "V1", "resourceModifierRules": rules}).to_string())
}

fn rule(patches: &[[&str; 3]]) -> Value {
    let patches: Value = patches.iter().map(|[operation, path, value]| json!({"operation": operation, "path": path, "value": value})).collect();
    json!({"conditions": {"groupResource": "*.apps"}, "patches": patches})
}

/// The spec afterwards, and the number of errors.
fn apply(rules: Value) -> (Value, usize) {
    let mut object = json!({"kind": "Deployment", "metadata": {"name": "web-1", "namespace": "shop"}, "spec": {"x": "old"}});
    let errors = parse(rules).unwrap().apply(&mut object, "deployments.apps");
    (object["spec"].take(), errors.len())
}

#[test]
fn the_type_of_a_value_is_guessed_and_nothing_is_escaped() {
    let set = |value| apply(json!([rule(&[["add", "/spec/x", value]])]));
    for (value, read) in [
        ("", json!("")),
        ("7", json!(7)),
        ("\"007\"", json!("007")),
        ("true", json!(true)),
        ("[]", json!([])),
        ("1e999", json!("1e999")),
        (r"a\tb", json!("a\tb")),
    ] {
        assert_eq!(set(value), (json!({"x": read}), 0), "{value}");
    }
    for value in [
        "007",
        "True",
        "NaN",
        "Infinity",
        "a\"b",
        r"c:\dir",
        "{{ x }}",
        "two\nlines",
    ] {
        assert_eq!(set(value), (json!({"x": "old"}), 1), "{value}");
    }
}

#[test]
fn a_rule_applies_whole_or_not_at_all_and_sees_the_original() {
    let set = ["add", "/spec/x", "new"];
    for (second, errors) in [
        (["remove", "/spec/y", ""], 1),
        (["add", "/spec/y/z", ""], 1),
        (["ADD", "/spec/y", ""], 1),
        (["test", "/spec/y", "1"], 0),
        (["test", "/spec/y/z", "1"], 1),
    ] {
        assert_eq!(
            apply(json!([rule(&[set, second])])),
            (json!({"x": "old"}), errors),
            "{second:?}"
        );
    }
    assert_eq!(
        apply(json!([
            rule(&[]),
            rule(&[["add", "/spec/x", "[1,2]"], ["remove", "/spec/x/-1", ""]])
        ])),
        (json!({"x": [1]}), 1)
    );
    for (conditions, winner) in [
        (
            json!({"matches": [{"path": "/spec/x", "value": "old"}]}),
            "last",
        ),
        (
            json!({"matches": [{"path": "/spec/x", "value": "new"}]}),
            "new",
        ),
        (
            json!({"matches": [{"path": "/spec/y/z", "value": "new"}]}),
            "new",
        ),
        (
            json!({"resourceNameRegex": "eb", "namespaces": ["sh*"]}),
            "last",
        ),
        (json!({"groupResource": "{pods,deployments.apps}"}), "last"),
        (json!({"groupResource": "deployments"}), "new"),
        (json!({"groupResource": "*"}), "new"),
        (
            json!({"labelSelector": {"matchExpressions": [{"key": "a", "operator": "Exists"}]}}),
            "new",
        ),
    ] {
        let mut last = rule(&[["add", "/spec/x", "last"]]);
        json_patch::merge(&mut last["conditions"], &conditions);
        assert_eq!(
            apply(json!([rule(&[set]), last])),
            (json!({"x": winner}), 0),
            "{conditions}"
        );
    }
}

#[test]
fn a_config_map_is_read_strictly() {
    for change in [
        json!({"id": "a"}),
        json!({"conditions": null}),
        json!({"mergePatches": [{}]}),
        json!({"patches": [{"operation": "add", "path": "/a", "value": []}]}),
    ] {
        let mut changed = rule(&[["add", "/a", ""]]);
        json_patch::merge(&mut changed, &change);
        assert!(parse(json!([changed])).is_err(), "{change}");
    }
    assert!(parse(json!([])).is_err());
    assert!(
        Modifiers::from_config_map(&json!({"data": {"a": "", "b": ""}}))
            .unwrap_err()
            .contains("exactly one")
    );
}

#[tokio::test(start_paused = true)]
async fn strategic_patches_do_what_they_do_in_the_api_server() {
    let east = crate::site::east().await;
    let container = |name| json!({"name": name, "image": "i:1", "imagePullPolicy": "Always", "resources": {}, "terminationMessagePath": "/t", "terminationMessagePolicy": "File", "env": [{"name": "A"}], "args": ["a"]});
    let spec = json!({"initContainers": (["a", "b", "c"].map(container)), "containers": [container("d")], "volumes": [{"name": "v", "emptyDir": {}}], "securityContext": {"runAsUser": 1}});
    let (path, labels) = (
        "/apis/apps/v1/namespaces/shop/deployments",
        json!({"a": "b"}),
    );
    east.create(path, "web", json!({"spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}})).await;
    let strategic = |patch: &Value| {
        parse(json!([{"conditions": {"groupResource": "**"}, "strategicPatches": [{"patchData": patch.to_string()}]}])).unwrap()
    };
    for (valid, spec) in [
        (true, json!({"initContainers": [container("new")]})),
        (
            true,
            json!({"initContainers": [{"name": "b"}, container("new")]}),
        ),
        (
            true,
            json!({"initContainers": [{"name": "c"}, {"name": "a", "env": [{"name": "B"}], "args": ["b"]}]}),
        ),
        (
            true,
            json!({"initContainers": [{"name": "b", "$patch": "delete"}, {"name": "absent", "$patch": "delete"}]}),
        ),
        (
            true,
            json!({"initContainers": [{"$patch": "replace"}, container("new")]}),
        ),
        (
            true,
            json!({"$setElementOrder/initContainers": [{"name": "a"}, {"name": "new"}], "initContainers": [container("new")]}),
        ),
        (
            true,
            json!({"$setElementOrder/initContainers": [{"name": "c"}, {"name": "a"}]}),
        ),
        (
            true,
            json!({"volumes": [{"name": "v", "$retainKeys": ["name", "nfs"], "nfs": {"server": "s", "path": "/"}}]}),
        ),
        (
            true,
            json!({"securityContext": {"$patch": "replace", "fsGroup": 2}, "nodeSelector": {"$patch": "replace", "a": "b"}, "volumes": null}),
        ),
        (false, json!({"containers": [{"image": "nameless"}]})),
        (
            false,
            json!({"$setElementOrder/containers": [{"name": "x"}], "containers": [{"name": "d"}]}),
        ),
    ] {
        let patch = json!({"spec": {"template": {"spec": spec}}});
        let mut ours = east.get(&format!("{path}/web")).await;
        let errors = strategic(&patch).apply(&mut ours, "deployments.apps");
        let theirs = east
            .call("STRATEGIC", &format!("{path}/web?dryRun=All"), patch)
            .await;
        assert_eq!([errors.is_empty(), theirs.is_ok()], [valid; 2], "{spec}");
        if let Ok(theirs) = theirs {
            assert_eq!(ours["spec"], theirs["spec"], "{spec}");
        }
    }
    let mut ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress"});
    assert!(
        strategic(&json!({})).apply(&mut ingress, "ingresses.networking.k8s.io")[0]
            .contains("no kind")
    );
}
