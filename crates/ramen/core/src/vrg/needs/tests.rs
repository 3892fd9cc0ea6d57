use farshore_ramen_api::meta::finalizers;
use serde_json::{Value, json};

use super::*;
use crate::stored::Pvc;
use crate::vrg::tests::typed;

fn object(version: &str, kind: &str, name: &str, mut rest: Value) -> Value {
    (rest["apiVersion"], rest["kind"]) = (json!(version), json!(kind));
    rest["metadata"]["namespace"] = json!("shop");
    rest["metadata"]["name"] = json!(name);
    rest
}

fn using(secret: &str) -> Value {
    json!({"spec": {"template": {"spec": {"containers": [{"envFrom": [{"secretRef": {"name": secret}}]}]}}}})
}

#[test]
fn a_capture_needs_what_it_would_start_with_and_does_not_contain() {
    let [mut set, mut done, mut old] = ["outside", "of-job", "of-old-revision"].map(using);
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}}]);
    done["status"]["conditions"] = json!([{"type": "Complete", "status": "True"}]);
    old["metadata"]["ownerReferences"] = json!([{"apiVersion": "apps/v1", "controller": true}]);
    let routed = json!({"spec": {"ingressClassName": "nginx"}});
    let mut captured = Captured::default();
    for (resource, object) in [
        (
            "statefulsets.apps",
            object("apps/v1", "StatefulSet", "db", set),
        ),
        (
            "deployments.apps",
            object("apps/v1", "Deployment", "web", using("inside")),
        ),
        (
            "replicasets.apps",
            object("apps/v1", "ReplicaSet", "web-1", old),
        ),
        ("jobs.batch", object("batch/v1", "Job", "migrate", done)),
        ("secrets", object("v1", "Secret", "inside", json!({}))),
        (
            "ingresses.networking.k8s.io",
            object("networking.k8s.io/v1", "Ingress", "web", routed),
        ),
        (
            "monitors.example.com",
            object("example.com/v2", "Monitor", "web", json!({})),
        ),
    ] {
        captured.add(resource, &object);
    }
    let names = Vec::from_iter(captured.outside().0.into_keys().map(|it| it.name));
    assert_eq!(names, ["nginx", "data-db-0", "outside"]);
    assert_eq!(
        Vec::from_iter(captured.apis().map(Api::resource)),
        ["monitors.example.com"]
    );
    let class = captured.of_cluster().remove(0);
    captured.note_absent(&class);
    assert!(captured.of_cluster().is_empty());
}

#[test]
fn the_classes_of_templates_and_the_images_of_an_internal_registry_are_named() {
    const REGISTRY: &str = "image-registry.openshift-image-registry.svc:5000";
    let claim =
        |class: &str| json!({"metadata": {"name": "data"}, "spec": {"storageClassName": class}});
    let pod = json!({
        "initContainers": [{"image": format!("{REGISTRY}/shop/migrate")}],
        "containers": [{"image": "registry.example/db"}, {"image": "library.svc"}],
        "volumes": [{"name": "scratch", "ephemeral": {"volumeClaimTemplate": claim("local")}}],
    });
    let set = json!({"spec": {"template": {"spec": pod}, "volumeClaimTemplates": [claim("old")]}});
    let mut captured = Captured::default();
    captured.add(
        "statefulsets.apps",
        &object("apps/v1", "StatefulSet", "db", set),
    );

    let vrg = |annotations: Value| {
        let spec = json!({"pvcSelector": {}, "replicationState": "primary", "s3Profiles": []});
        let metadata = json!({"namespace": "shop", "name": "shop", "annotations": annotations});
        let vrg = json!({"metadata": metadata, "spec": spec});
        let mut o = Observed::new(typed(vrg), "ramen-system", Default::default());
        o.needs.captured = Some(Arc::new(captured.clone()));
        o
    };
    let classes = of_cluster(&vrg(json!({})), &captured).unwrap().objects;
    assert_eq!(
        Vec::from_iter(
            classes
                .iter()
                .map(|it| (&*it.kind, &*it.name, it.essential))
        ),
        [
            ("StorageClass", "local", true),
            ("StorageClass", "old", false)
        ]
    );
    let need = format!("Registry {REGISTRY}");
    let found = left_out(&vrg(json!({})));
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| (&*it.need, it.is_certain))),
        [(&*need, false)]
    );
    assert!(left_out(&vrg(json!({IGNORE_NEEDS: need}))).is_empty());
}

#[test]
fn a_bound_pvc_that_no_protection_has_is_recorded_until_it_is_accepted() {
    let spec = json!({"pvcSelector": {"matchLabels": {"app": "shop"}}, "replicationState": "primary", "s3Profiles": [], "sync": {}});
    let vrg = json!({"metadata": {"namespace": "shop", "name": "shop"}, "spec": spec});
    let mut o = Observed::new(typed(vrg), "ramen-system", Default::default());
    let pod =
        json!([{"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "1", "controller": true}]);
    for (name, metadata, phase) in [
        ("data", json!({"labels": {"app": "shop"}}), "Bound"),
        ("uploads", json!({}), "Bound"),
        ("unused", json!({}), "Pending"),
        (
            "of-sibling",
            json!({"finalizers": [finalizers::PVC]}),
            "Bound",
        ),
        ("p-scratch", json!({"ownerReferences": pod}), "Bound"),
    ] {
        let rest = json!({"metadata": metadata, "status": {"phase": phase}});
        o.claims
            .push(typed(object("v1", "PersistentVolumeClaim", name, rest)));
    }
    let unselected = |o: &Observed| {
        let decision = crate::vrg::decide(o, jiff::Timestamp::UNIX_EPOCH);
        decision.status.unselected_pvcs
    };
    assert_eq!(unselected(&o), ["shop/uploads"]);
    for (accepted, left) in [
        ("UnselectedPVC/uploads", 0),
        ("PersistentVolumeClaim/uploads", 0),
        ("*,*/*", 1),
    ] {
        let key = farshore_common::inventory::ACCEPT;
        o.vrg.metadata.annotations = Some([(key.into(), accepted.into())].into());
        assert_eq!(unselected(&o).len(), left, "{accepted}");
    }
}

#[test]
fn a_pvc_is_named_if_it_is_mounted_beside_a_selected_one_or_all_are_terminating() {
    let spec = json!({"pvcSelector": {"matchLabels": {"app": "shop"}}, "replicationState": "primary", "s3Profiles": []});
    let vrg = json!({"metadata": {"namespace": "shop", "name": "shop"}, "spec": spec});
    let mut o = Observed::new(typed(vrg), "ramen-system", Default::default());
    let claim = |name: &str, metadata: Value| -> Pvc {
        typed(object(
            "v1",
            "PersistentVolumeClaim",
            name,
            json!({"metadata": metadata}),
        ))
    };
    let pod = |claims: [&str; 2]| -> Pod {
        let volumes = claims.map(|name| json!({"persistentVolumeClaim": {"claimName": name}}));
        typed(object(
            "v1",
            "Pod",
            "p",
            json!({"spec": {"volumes": volumes}}),
        ))
    };
    o.claims = vec![
        claim("data", json!({"labels": {"app": "shop"}})),
        claim("uploads", json!({})),
        claim(
            "of-sibling",
            json!({"finalizers": [finalizers::PVC], "labels": {"app": "other"}}),
        ),
    ];
    o.needs.pods = vec![pod(["data", "of-sibling"]), pod(["of-sibling", "uploads"])];
    assert!(left_out(&o).is_empty() && terminating(&o).is_none());
    o.needs.pods.push(pod(["data", "uploads"]));
    assert!(
        matches!(&left_out(&o)[..], [one] if one.is_certain && one.problem.fact.contains("shop/uploads"))
    );
    o.needs.pods[2].spec.restart_policy = "Never".into();
    assert!(matches!(&left_out(&o)[..], [one] if !one.is_certain));

    let deleted = json!({"labels": {"app": "shop"}, "deletionTimestamp": "2026-01-01T00:00:00Z"});
    o.claims[0] = claim("data", deleted);
    assert!(terminating(&o).unwrap().fact.contains("shop/data"));
}
