//! Built-in kinds where the comparison with a real server does not reach: what is too large, or holds a uid.

use serde_json::{Value, json};

use crate::support::{client, create, merge, message, send, server};

const PODS: &str = "/api/v1/namespaces/default/pods";
const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn pod(name: &str, spec: Value) -> Value {
    let mut pod =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
    pod["spec"]["containers"] = json!([{"name": "a", "image": "b"}]);
    pod
}

fn job(name: &str, spec: Value) -> Value {
    let mut job =
        json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": spec});
    job["spec"]["template"]["spec"] =
        json!({"restartPolicy": "Never", "containers": [{"name": "a", "image": "b"}]});
    job
}

#[tokio::test(start_paused = true)]
async fn gates_of_a_pod_go_one_by_one_and_its_nodes_become_fewer_meanwhile() {
    let client = client(&server());
    let gates = json!([{"name": "example.com/a"}, {"name": "example.com/b"}]);
    let term = |values: &[&str]| {
        let expressions: Vec<Value> = values
            .iter()
            .map(|v| json!({"key": v, "operator": "Exists"}))
            .collect();
        json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution":
            {"nodeSelectorTerms": [{"matchExpressions": expressions}]}}})
    };
    let spec =
        json!({"schedulingGates": gates, "nodeSelector": {"a": "b"}, "affinity": term(&["x"])});
    let mut placed = pod("p", spec.clone());
    placed["spec"]["nodeName"] = json!("n");
    let told = message(create(&client, PODS, placed).await);
    assert!(
        told.contains(
            "spec.nodeName: Forbidden: cannot be set until all schedulingGates have been cleared"
        ),
        "{told}"
    );
    create(&client, PODS, pod("p", spec)).await.unwrap();
    let change = async |spec: Value| merge(&client, PODS, "p", json!({"spec": spec})).await;

    let binding = json!({"apiVersion": "v1", "kind": "Binding", "metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n"}});
    let told = message(create(&client, &format!("{PODS}/p/binding"), binding.clone()).await);
    assert!(
        told.contains("pod p has non-empty .spec.schedulingGates"),
        "{told}"
    );

    change(json!({"nodeSelector": {"c": "d"}})).await.unwrap();
    change(json!({"affinity": term(&["x", "y"])}))
        .await
        .unwrap();
    let more = json!([{"name": "example.com/a"}, {"name": "example.com/c"}]);
    for (spec, problem) in [
        (
            json!({"schedulingGates": more}),
            "spec.schedulingGates[1].name: Forbidden: only deletion is allowed, but found new scheduling gate 'example.com/c'",
        ),
        (
            json!({"nodeSelector": {"a": "z"}}),
            "only additions to spec.nodeSelector are allowed (no mutations or deletions)",
        ),
        (
            json!({"nodeSelector": {"a": null}}),
            "only additions to spec.nodeSelector are allowed (no mutations or deletions)",
        ),
        (
            json!({"affinity": term(&["x"])}),
            "nodeSelectorTerms[0]: Invalid value: {\"matchExpressions\":[{\"key\":\"x\",\"operator\":\"Exists\"}]}: only additions are allowed (no mutations or deletions)",
        ),
        (
            json!({"affinity": null}),
            "no additions/deletions to non-empty NodeSelectorTerms list are allowed",
        ),
        (
            json!({"priorityClassName": "system-node-critical"}),
            "pod updates may not change fields other than",
        ),
    ] {
        let told = message(change(spec).await);
        assert!(told.contains(problem), "{told}");
    }
    change(json!({"schedulingGates": [{"name": "example.com/b"}]}))
        .await
        .unwrap();
    change(json!({"schedulingGates": null})).await.unwrap();
    let told = message(change(json!({"nodeSelector": {"e": "f"}})).await);
    assert!(
        told.contains("pod updates may not change fields other than"),
        "{told}"
    );
    create(&client, &format!("{PODS}/p/binding"), binding)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_pod_keeps_what_admission_gave_it_when_it_is_put_without() {
    let client = client(&server());
    let made = create(&client, PODS, pod("p", json!({}))).await.unwrap();
    let mut put = made.clone();
    for field in ["priority", "preemptionPolicy", "tolerations"] {
        put["spec"].as_object_mut().unwrap().remove(field);
    }
    let path = format!("{PODS}/p");
    let kept = send(&client, "PUT", "application/json", &path, &put)
        .await
        .unwrap();
    assert_eq!(kept["spec"], made["spec"]);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_brings_its_selector_must_say_so() {
    let client = client(&server());
    let labelled = |spec: Value| {
        let mut job = job("j", spec);
        job["spec"]["template"]["metadata"] = json!({"labels": {"a": "b"}});
        job
    };
    let own = json!({"selector": {"matchLabels": {"a": "b"}}});
    let told = message(create(&client, JOBS, labelled(own)).await);
    assert!(told.contains("`selector` not auto-generated"), "{told}");
    assert!(!told.contains("does not match template"), "{told}");
    let told = message(
        create(
            &client,
            JOBS,
            job("j", json!({"selector": {"matchLabels": {"a": "b"}}})),
        )
        .await,
    );
    assert!(
        told.contains("`selector` does not match template `labels`"),
        "{told}"
    );
    let mut other = job("j", json!({}));
    other["spec"]["template"]["metadata"] = json!({"labels": {"job-name": "other"}});
    let told = message(create(&client, JOBS, other).await);
    assert!(
        told.contains("spec.template.metadata.labels[job-name]: Invalid value"),
        "{told}"
    );
    assert!(told.contains("must be 'j'"), "{told}");

    let by_hand = json!({"manualSelector": true, "selector": {"matchLabels": {"a": "b"}}});
    let made = create(&client, JOBS, labelled(by_hand)).await.unwrap();
    assert_eq!(
        made["spec"]["template"]["metadata"]["labels"],
        json!({"a": "b"})
    );
}

#[tokio::test(start_paused = true)]
async fn of_a_job_only_what_can_still_be_heeded_changes() {
    let client = client(&server());
    let indexed = json!({
        "completionMode": "Indexed", "completions": 2, "parallelism": 2, "backoffLimitPerIndex": 1,
        "podFailurePolicy": {"rules": [{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]}]},
    });
    let made = create(&client, JOBS, job("indexed", indexed))
        .await
        .unwrap();
    assert_eq!(made["spec"]["backoffLimit"], i32::MAX);
    assert_eq!(made["spec"]["podReplacementPolicy"], "Failed");
    let change =
        async |name: &str, spec: Value| merge(&client, JOBS, name, json!({"spec": spec})).await;
    change("indexed", json!({"completions": 3, "parallelism": 3}))
        .await
        .unwrap();
    for (spec, problem) in [
        (
            json!({"completions": 4}),
            "spec.completions: Invalid value: 4: can only be modified in tandem with spec.parallelism",
        ),
        (
            json!({"completions": null}),
            "spec.completions: Required value: when completion mode is Indexed",
        ),
        (
            json!({"backoffLimitPerIndex": 2}),
            "spec.backoffLimitPerIndex: Invalid value: 2: field is immutable",
        ),
        (
            json!({"podFailurePolicy": null}),
            "spec.podFailurePolicy: Invalid value: null: field is immutable",
        ),
        (
            json!({"managedBy": "example.com/me"}),
            "spec.managedBy: Invalid value: \"example.com/me\": field is immutable",
        ),
        (
            json!({"successPolicy": {"rules": [{"succeededCount": 1}]}}),
            "field is immutable",
        ),
        (
            json!({"completionMode": "NonIndexed"}),
            "spec.completionMode: Invalid value: \"NonIndexed\": field is immutable",
        ),
        (
            json!({"completionMode": "Other"}),
            "spec.completionMode: Unsupported value: \"Other\"",
        ),
    ] {
        let told = message(change("indexed", spec).await);
        assert!(told.contains(problem), "{told}");
    }

    // Until it runs for the first time, a suspended Job may be told where its pods go.
    create(&client, JOBS, job("later", json!({"suspend": true})))
        .await
        .unwrap();
    let there = json!({"template": {"metadata": {"labels": {"x": "y"}}, "spec": {"nodeSelector": {"a": "b"}}}});
    change("later", there).await.unwrap();
    let image = json!({"template": {"spec": {"containers": [{"name": "a", "image": "c"}]}}});
    let told = message(change("later", image).await);
    assert!(told.contains("spec.template: Invalid value"), "{told}");
    change("later", json!({"suspend": false})).await.unwrap();
    let told = message(
        change(
            "later",
            json!({"template": {"spec": {"nodeSelector": {"c": "d"}}}}),
        )
        .await,
    );
    assert!(told.contains("spec.template: Invalid value"), "{told}");
}

#[tokio::test(start_paused = true)]
async fn values_of_one_object_have_at_most_a_mebibyte() {
    const MOST: usize = 1024 * 1024;
    let client = client(&server());
    let config_map = |data: usize, binary: usize| {
        // Four characters in base64 are three bytes.
        json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"},
            "data": {"a": "x".repeat(data)}, "binaryData": {"b": "YWFh".repeat(binary / 3)},
        })
    };
    let told = message(create(&client, CONFIG_MAPS, config_map(MOST - 2, 3)).await);
    assert_eq!(
        told,
        "ConfigMap \"c\" is invalid: []: Too long: may not be more than 1048576 bytes"
    );
    create(&client, CONFIG_MAPS, config_map(MOST - 3, 3))
        .await
        .unwrap();

    let secrets = "/api/v1/namespaces/default/secrets";
    let secret = |field: &str, value: String| json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, field: {"a": value}});
    let told = message(create(&client, secrets, secret("stringData", "x".repeat(MOST + 1))).await);
    assert_eq!(
        told,
        "Secret \"s\" is invalid: data: Too long: may not be more than 1048576 bytes"
    );
    create(&client, secrets, secret("stringData", "x".repeat(MOST)))
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn pods_are_found_by_the_network_they_are_in() {
    let client = client(&server());
    create(&client, PODS, pod("inside", json!({})))
        .await
        .unwrap();
    create(&client, PODS, pod("outside", json!({"hostNetwork": true})))
        .await
        .unwrap();
    for (value, wanted) in [("true", "outside"), ("false", "inside")] {
        let path = format!("{PODS}?fieldSelector=spec.hostNetwork%3D{value}");
        let found = send(&client, "GET", "application/json", &path, &json!(null))
            .await
            .unwrap();
        let names: Vec<&Value> = found["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|p| &p["metadata"]["name"])
            .collect();
        assert_eq!(names, [wanted]);
    }
}

#[tokio::test(start_paused = true)]
async fn what_an_acting_user_says_of_itself_is_told_on() {
    let server = server();
    let client = client(&server);
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
    let request = http::Request::post("/apis/authentication.k8s.io/v1/selfsubjectreviews")
        .header("content-type", "application/json")
        .header("impersonate-user", "bob")
        .header("impersonate-extra-acme.com%2Fproject", "x")
        .header("impersonate-extra-scopes", "view")
        .header("impersonate-extra-scopes", "edit")
        .body(review.to_string().into_bytes())
        .unwrap();
    let answer: Value = client.request(request).await.unwrap();
    assert_eq!(
        answer["status"]["userInfo"]["extra"],
        json!({"acme.com/project": ["x"], "scopes": ["view", "edit"]})
    );
}

#[tokio::test(start_paused = true)]
async fn a_pattern_is_checked_as_it_was_accepted() {
    let client = client(&server());
    let crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let definition = |pattern: &str| {
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "seals.example.com"},
            "spec": {
                "group": "example.com", "scope": "Namespaced",
                "names": {"plural": "seals", "kind": "Seal"},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {
                    "type": "object", "properties": {"mark": {"type": "string", "pattern": pattern}},
                }}}],
            },
        })
    };
    let told = message(create(&client, crds, definition("[[:nope:]]")).await);
    assert!(
        told.contains("must be a valid regular expression, but isn't: error parsing regexp: invalid character class range: `[:nope:]`"),
        "{told}"
    );
    create(&client, crds, definition("^[[][\\w-.]+\\]$"))
        .await
        .unwrap();
    let seals = "/apis/example.com/v1/namespaces/default/seals";
    let seal = |mark: &str| json!({"apiVersion": "example.com/v1", "kind": "Seal", "metadata": {"name": "s"}, "mark": mark});
    for mark in ["[a b]", "a", "[]", "[é]"] {
        let told = message(create(&client, seals, seal(mark)).await);
        assert!(told.contains("should match '^[[][\\w-.]+\\]$'"), "{told}");
    }
    create(&client, seals, seal("[a-b.c]")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_cron_job_is_checked_before_it_makes_a_job() {
    const CRON_JOBS: &str = "/apis/batch/v1/namespaces/default/cronjobs";
    let client = client(&server());
    let object = |name: &str, spec: Value| {
        let mut spec = spec;
        let pod = json!({"restartPolicy": "Never", "containers": [{"name": "a", "image": "b"}]});
        spec["jobTemplate"]["spec"]["template"]["spec"] = pod;
        json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": name}, "spec": spec})
    };
    let mut bad = object(
        &"a".repeat(53),
        json!({"schedule": "foo", "timeZone": "Nowhere", "concurrencyPolicy": "Never"}),
    );
    bad["spec"]["jobTemplate"]["spec"]["template"]["spec"]["restartPolicy"] = json!("Always");
    let told = message(create(&client, CRON_JOBS, bad).await);
    for problem in [
        "spec.schedule: Invalid value: \"foo\": expected exactly 5 fields, found 1: [foo]",
        "spec.timeZone: Invalid value: \"Nowhere\": unknown time zone Nowhere",
        "spec.concurrencyPolicy: Unsupported value: \"Never\"",
        "spec.jobTemplate.spec.template.spec.restartPolicy: Required value: valid values: \"OnFailure\", \"Never\"",
        "must be no more than 52 characters",
    ] {
        assert!(told.contains(problem), "{told}");
    }
    let good = json!({"schedule": "*/5 * * * *", "timeZone": "Europe/Berlin"});
    let made = create(&client, CRON_JOBS, object("a", good)).await.unwrap();
    let job = &made["spec"]["jobTemplate"]["spec"];
    assert_eq!(job["template"]["spec"]["dnsPolicy"], "ClusterFirst");
    assert_eq!(job.get("completions"), None, "only a Job has it");
}

#[tokio::test(start_paused = true)]
async fn annotations_have_no_more_than_a_quarter_of_a_mebibyte() {
    let client = client(&server());
    let large = json!({"metadata": {"name": "a", "annotations": {"a": "a".repeat(256 * 1024)}}});
    let told = message(create(&client, CONFIG_MAPS, large).await);
    assert!(
        told.ends_with("metadata.annotations: Too long: may not be more than 262144 bytes"),
        "{told}"
    );
}

#[tokio::test(start_paused = true)]
async fn times_are_kept_in_utc() {
    const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
    let client = client(&server());
    let lease = json!({"metadata": {"name": "a"}, "spec": {"renewTime": "2024-03-01T01:02:03.000004+02:00"}});
    let made = create(&client, LEASES, lease).await.unwrap();
    assert_eq!(made["spec"]["renewTime"], "2024-02-29T23:02:03.000004Z");
    let revision = &made["metadata"]["resourceVersion"];
    let same = json!({"spec": {"renewTime": "2024-02-29T23:02:03.000004Z"}});
    let kept = merge(&client, LEASES, "a", same).await.unwrap();
    assert_eq!(&kept["metadata"]["resourceVersion"], revision);
}
