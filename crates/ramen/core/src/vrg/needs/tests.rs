use farshore_ramen_api::meta::finalizers;
use serde_json::{Value, json};

use super::*;
use crate::stored::Pvc;
use crate::vrg::inventory::tests::discovered;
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
fn the_classes_of_templates_are_needed() {
    let claim =
        |class: &str| json!({"metadata": {"name": "data"}, "spec": {"storageClassName": class}});
    let pod = json!({
        "containers": [{"image": "registry.example/db"}],
        "volumes": [{"name": "scratch", "ephemeral": {"volumeClaimTemplate": claim("local")}}],
    });
    let set = json!({"spec": {"template": {"spec": pod}, "volumeClaimTemplates": [claim("old")]}});
    let mut captured = Captured::default();
    captured.add(
        "statefulsets.apps",
        &object("apps/v1", "StatefulSet", "db", set),
    );
    let classes = of_cluster(&discovered(), &captured).unwrap().objects;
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
}

#[test]
fn an_image_that_the_standbys_registry_lacks_is_named_and_certain_unless_openshift_may_bring_one() {
    let reference = format!("{}:5000/shop/web", farshore_common::internal_registry::HOST);
    let containers = json!([{"image": reference}, {"image": "registry.example/db"}]);
    for (trigger, from, is_certain) in [
        ("ConfigChange", "ImageStreamTag", true),
        ("ImageChange", "ImageStreamTag", false),
        ("ConfigChange", "DockerImage", false),
    ] {
        let spec = json!({"triggers": [{"type": trigger}], "template": {"spec": {"containers": containers}}});
        let config = object(
            "apps.openshift.io/v1",
            "DeploymentConfig",
            "web",
            json!({"spec": spec}),
        );
        let tags = json!({"spec": {"tags": [{"from": {"kind": from}}]}});
        let stream = object("image.openshift.io/v1", "ImageStream", "web", tags);
        let mut captured = Captured::default();
        captured.add("deploymentconfigs.apps.openshift.io", &config);
        captured.add("imagestreams.image.openshift.io", &stream);

        let (mut primary, mut standby) = (discovered(), discovered());
        let needs = of_cluster(&primary, &captured).unwrap();
        let images = BTreeSet::from_iter(needs.objects.iter().filter_map(image));
        let mut vrg = json!(standby.vrg);
        vrg["spec"]["replicationState"] = json!("secondary");
        vrg["spec"]["primaryReport"] = json!({"needs": needs});
        standby.vrg = typed(vrg);
        assert!(lacking(&standby).is_empty());
        standby.needs.absent_images = images;
        let found = lacking(&standby);
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].is_certain, is_certain, "{trigger} {from}");
        assert!(found[0].problem.to_string().contains(&reference));

        let accepted = [("farshore.io/accept".into(), "ImageStream/web".into())];
        primary.vrg.metadata.annotations = Some(accepted.into());
        assert!(of_cluster(&primary, &captured).unwrap().objects.is_empty());
    }
}

#[test]
fn a_namespace_has_set_users_if_its_capture_has_pods_with_pvcs_and_all_set_one() {
    let mut captured = Captured::default();
    let mut add = |name: &str, user: Option<i64>, volume: &str| {
        let pod = json!({
            "securityContext": {"runAsUser": user},
            "containers": [{"volumeMounts": [{"name": "data"}]}],
            "volumes": [{"name": "data", volume: {"claimName": "data"}}],
        });
        let rest = json!({"spec": {"template": {"spec": pod}}});
        captured.add(
            "deployments.apps",
            &object("apps/v1", "Deployment", name, rest),
        );
        captured.namespaces_with_set_users()
    };
    assert!(add("web", None, "emptyDir").is_empty());
    assert_eq!(add("db", Some(26), "persistentVolumeClaim"), ["shop"]);
    assert!(add("cache", None, "persistentVolumeClaim").is_empty());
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
