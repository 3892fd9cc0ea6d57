use super::condition::Condition;
use super::hook::{self, Scale, Work};
use super::*;

fn scope() -> Scope {
    Scope {
        namespaces: vec!["shop".into(), "stock".into()],
        unrestricted: false,
        own: "ramen-ops".into(),
    }
}

fn plan_in(scope: &Scope, spec: &Value, parameters: Value) -> Result<Plan, String> {
    Recipe::new(spec, &serde_json::from_value(parameters).unwrap())?
        .plan(&KubeObjectProtection::default(), scope)
}

fn plan(spec: &Value) -> Result<Plan, String> {
    plan_in(&scope(), spec, json!({}))
}

fn recipe() -> Value {
    json!({
        "groups": [{"name": "all", "type": "resource"}],
        "hooks": [
            {"name": "db", "namespace": "shop", "type": "exec", "nameSelector": "db-.*", "timeout": 9, "ops": [
                {"name": "lock", "command": "sh -c 'echo \"a b\"' c\\ d \"\" # note", "inverseOp": "other/unlock"},
            ]},
            {"name": "other", "namespace": "stock", "type": "exec", "nameSelector": "db", "ops": [
                {"name": "unlock", "command": "[\"a\", \"b c\"]\n", "onError": "continue"},
            ]},
        ],
        "workflows": [{"name": "backup", "sequence": [{"hook": "db/lock"}, {"group": "all"}]}],
    })
}

fn with(pointer: &str, field: &str, value: Value) -> Value {
    let mut spec = recipe();
    spec.pointer_mut(pointer).unwrap()[field] = value;
    spec
}

fn command(plan: &Plan, name: &str) -> Vec<String> {
    match &plan.operations[name].work {
        Work::Exec { command, .. } => command.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn operations_take_their_defaults_and_bring_their_inverses() {
    let plan = plan(&recipe()).unwrap();
    assert_eq!(
        command(&plan, "db/lock"),
        ["sh", "-c", "echo \"a b\"", "c d", ""]
    );
    assert_eq!(command(&plan, "other/unlock"), ["a", "b c"]);
    let settings = plan
        .operations
        .values()
        .map(|op| (op.timeout, op.continues));
    assert_eq!(Vec::from_iter(settings), [(9, false), (300, true)]);
    let restored = Vec::from_iter(
        plan.restore
            .groups()
            .map(|group| (&*group.backup, &group.namespaces)),
    );
    assert_eq!(restored, [("all", &scope().namespaces)]);
}

#[test]
fn a_recipe_reaches_only_the_namespaces_that_the_vrg_protects() {
    let volumes = json!({"name": "v", "type": "volume", "includedNamespaces": ["kube-system"]});
    for (spec, field) in [
        (
            with("/hooks/0", "namespace", json!("kube-system")),
            "spec.hooks[db].namespace",
        ),
        (
            with("/hooks/1", "namespace", json!("kube-system")),
            "spec.hooks[other].namespace",
        ),
        (
            with("/groups/0", "includedNamespaces", json!(["*"])),
            "spec.groups[all].includedNamespaces",
        ),
        (
            with("", "volumes", volumes),
            "spec.volumes.includedNamespaces",
        ),
    ] {
        let error = plan(&spec).unwrap_err();
        assert!(
            error.starts_with(field) && error.contains("does not protect"),
            "{error}"
        );
    }
    let by_parameter = with("/hooks/0", "namespace", json!("$NS"));
    assert!(plan_in(&scope(), &by_parameter, json!({"NS": ["kube-system"]})).is_err());
    let admin = Scope {
        unrestricted: true,
        ..scope()
    };
    assert!(plan_in(&admin, &by_parameter, json!({"NS": ["kube-system"]})).is_ok());
}

#[test]
fn a_mistake_is_named_with_its_field() {
    let sequence = |steps| with("/workflows/0", "sequence", steps);
    let mut uncaptured = with(
        "",
        "groups",
        json!([{"name": "all", "type": "resource"}, {"name": "b", "type": "resource"}]),
    );
    uncaptured["workflows"]
        .as_array_mut()
        .unwrap()
        .push(json!({"name": "restore", "sequence": [{"group": "b"}]}));
    for (spec, part) in [
        (
            sequence(json!([{"group": "none"}])),
            "sequence[0] names group \"none\"",
        ),
        (sequence(json!([{"hook": "db"}])), "hook/operation"),
        (
            sequence(json!([{"hook": "db/none"}])),
            "not in spec.hooks[db].ops",
        ),
        (sequence(json!([{"hook": "db/lock"}])), "has no group"),
        (
            sequence(json!([{"hook": "db/lock", "group": "all"}])),
            "must have one key",
        ),
        (
            with("/hooks/0/ops/0", "inverseOp", json!("none")),
            "the inverseOp of db/lock",
        ),
        (
            with("/hooks/0/ops/0", "command", json!("echo 'a")),
            "ops[lock].command",
        ),
        (
            with("/hooks/0", "nameSelector", json!("(")),
            "spec.hooks[db].nameSelector",
        ),
        (
            with("/hooks/0", "nameSelector", json!("")),
            "needs a nameSelector",
        ),
        (
            with("/hooks/0", "selectResource", json!("../v1/secrets")),
            "selectResource",
        ),
        (
            with("/groups/0", "excludedNamespaces", json!(["shop", "stock"])),
            "leaves no namespace",
        ),
        (uncaptured, "Set its backupRef"),
    ] {
        let error = plan(&spec).unwrap_err();
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn parameters_are_text_and_what_has_no_effect_is_named() {
    let mut spec = with("/groups/0", "includedNamespaces", json!(["${NS}"]));
    spec["groups"][0]["nameSelector"] = json!("a");
    spec["hooks"][0]["ops"][0]["command"] = json!("echo '$WORD' x$NONE $1 $(id)");
    let values = json!({"NS": ["stock", "shop"], "WORD": ["\",\"namespace\":\"x"]});
    let plan = plan_in(&scope(), &spec, values.clone()).unwrap();
    assert_eq!(
        plan.backup.groups().next().unwrap().namespaces,
        ["stock", "shop"]
    );
    assert_eq!(
        command(&plan, "db/lock"),
        ["echo", "\",\"namespace\":\"x", "x", "$1", "$(id)"]
    );
    assert!(plan.ignored[0].starts_with("$NONE"), "{:?}", plan.ignored);
    assert_eq!(plan.ignored[1..], ["spec.groups[all].nameSelector"]);
    let error = plan_in(
        &scope(),
        &with("/hooks/0", "namespace", json!("$NS")),
        values,
    )
    .unwrap_err();
    assert!(
        error.starts_with("spec.hooks[0].namespace is not a list"),
        "{error}"
    );
}

#[test]
fn a_recipe_without_a_spec_and_that_for_vms_have_workflows() {
    assert_eq!(plan(&Value::Null).unwrap().restore.groups().count(), 1);
    assert!(Recipe::for_vms(&BTreeMap::new()).is_err());
    let values = serde_json::from_value(
        json!({"K8S_RESOURCE_SELECTOR": ["a"], "PVC_RESOURCE_SELECTOR": ["b"]}),
    )
    .unwrap();
    let vms = Recipe::for_vms(&values).unwrap();
    let selector = vms.volumes(&scope()).unwrap().unwrap().selector;
    assert_eq!(
        json!(selector)["matchExpressions"][0]["values"],
        json!(["b"])
    );
    let plan = vms
        .plan(&KubeObjectProtection::default(), &scope())
        .unwrap();
    assert_eq!(plan.restore.groups().next().unwrap().backup, "vm-backup");
}

#[test]
fn conditions_compare_fields_and_literals() {
    let object = json!({
        "metadata": {"labels": {"app-name": "a && b"}}, "spec": {"replicas": 10, "paused": true},
        "status": {"readyReplicas": 10, "phase": "Running", "conditions": [{"type": "A", "status": "False"}, {"type": "Ready", "status": "True"}]},
    });
    for (text, holds) in [
        ("{$.spec.replicas} == {$.status.readyReplicas}", true),
        ("{$.spec.replicas} > {9}", true),
        ("{$.spec.replicas} <= {9.5}", false),
        (
            "{$.status.phase} == {Running} && {$.spec.paused} != {False}",
            true,
        ),
        (
            "({$.spec.replicas} < {1}) || ({$.status.phase} == {\"Running\"})",
            true,
        ),
        (
            "({$.spec.replicas} < {1} || {$.spec.paused} == {true}) && {1} == {2}",
            false,
        ),
        (
            "{$.status.conditions[?(@.type==\"Ready\")].status} == {True}",
            true,
        ),
        ("{$.status.conditions[0].status} == {true}", false),
        ("{$.status.conditions[-1]['type']} == {'Ready'}", true),
        ("{$.metadata.labels.app-name} == {\"a && b\"}", true),
        ("{$.status.none} != {1}", false),
    ] {
        assert_eq!(
            Condition::parse(text).unwrap().holds(&object),
            holds,
            "{text}"
        );
    }
    for text in [
        "",
        "{$.a}",
        "{$..a} == {1}",
        "{.a} == {1}",
        "({$.a} == {1}",
        "{$.a[} == {ü}",
    ] {
        assert!(Condition::parse(text).is_err(), "{text}");
    }
}

#[test]
fn a_command_runs_in_the_running_pods_of_its_workloads() {
    let object = |name: &str, owner: &str, phase: &str| json!({"metadata": {"name": name, "uid": name, "ownerReferences": [{"uid": owner}]}, "status": {"phase": phase}});
    let (workloads, sets) = ([object("d", "", "")], [object("rs", "d", "")]);
    let pods = [
        object("a", "rs", "Pending"),
        object("b", "rs", "Running"),
        object("c", "rs", "Running"),
        object("x", "other", "Running"),
    ];
    assert_eq!(
        hook::pods_of(&workloads, &sets, &pods, false, hook::Purpose::Capture).unwrap(),
        [&pods[1], &pods[2]]
    );
    assert_eq!(
        hook::pods_of(&workloads, &sets, &pods, true, hook::Purpose::Capture).unwrap(),
        [&pods[1]]
    );
    assert_eq!(
        hook::pods_of(&workloads, &sets, &pods[..1], true, hook::Purpose::Capture).unwrap_err(),
        "d has no running pod"
    );
    assert_eq!(
        hook::running(&pods, false, hook::Purpose::Capture).unwrap_err(),
        "pod a is not running"
    );
    assert_eq!(
        hook::running(&pods, true, hook::Purpose::Capture).unwrap(),
        [&pods[1]]
    );
    let resumed = hook::running(&pods, false, hook::Purpose::Resume).unwrap();
    assert!(resumed.contains(&&pods[1]) && !resumed.contains(&&pods[0]));
}

#[test]
fn scaling_twice_loses_no_replicas() {
    let down = hook::scale(Scale::Down, &json!({"spec": {"replicas": 3}}))
        .unwrap()
        .unwrap();
    assert_eq!(hook::scale(Scale::Down, &down), Ok(None));
    let up = hook::scale(Scale::Up, &down).unwrap().unwrap();
    assert_eq!(up["spec"]["replicas"], 3);
    assert_eq!(hook::scale(Scale::Up, &up), Ok(None));
    assert!(hook::scale(Scale::Sync, &up).is_err());
}
