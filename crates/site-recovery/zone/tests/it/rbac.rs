//! With the API servers enforcing RBAC, what the charts and the probes ask for is enough.

use std::time::Duration;

use farshore_chart::{Chart, PROTECTIONZONE_CONTROLLER, Release, WORKLOAD_CONTROL_PLANE};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_core::site_access::Access;
use farshore_site_recovery_core::zone::permissions;
use kube::Api;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use serde_json::{Value, json};

use crate::support::{World, condition, phase};

/// Whom the kubeconfigs authenticate as.
const ACCOUNT: &str = "system:serviceaccount:site-recovery-access:site-recovery";

/// Installs the controller's own chart on the hub as its operator would, but without the permissions for one resource.
async fn install_chart(world: &World, without: Option<&str>) {
    let release = Release {
        name: "site-recovery".into(),
        namespace: "site-recovery-system".into(),
    };
    for mut manifest in Chart::embedded(PROTECTIONZONE_CONTROLLER)
        .unwrap()
        .with_registry("farshore")
        .render(&release, &json!({"restrictForce": false}))
        .unwrap()
    {
        if let (Some(without), Some(Value::Array(rules))) = (without, manifest.get_mut("rules")) {
            for resources in rules
                .iter_mut()
                .filter_map(|it| it["resources"].as_array_mut())
            {
                resources.retain(|it| it != without);
            }
        }
        world.make("hub", manifest).await;
    }
}

/// The credential that a cluster's administrator makes for a zone.
async fn access(world: &World, cluster: &str) -> String {
    for manifest in farshore_chart::zone_access().unwrap() {
        world.make(cluster, manifest).await;
    }
    let groups = [
        "system:serviceaccounts",
        "system:serviceaccounts:site-recovery-access",
    ];
    world.servers[cluster].issue_token(ACCOUNT, &groups)
}

#[test]
fn the_published_role_holds_all_that_the_workload_chart_grants() {
    let release = Release {
        name: "site-recovery".into(),
        namespace: "trilio-site-recovery-system".into(),
    };
    let values = json!({"zone": {"name": "metro1"}, "cluster": {"name": "east"}});
    let chart = Chart::embedded(WORKLOAD_CONTROL_PLANE)
        .unwrap()
        .with_registry("farshore");
    let mut manifests = chart.render(&release, &values).unwrap();
    let in_namespace = Access::new("metro1", "shop", &[], &[]).manifests();
    manifests.extend(in_namespace.into_iter().map(|(_, manifest)| manifest));
    let granted = permissions::of_roles(&manifests);
    let held = farshore_zone::required_permissions().unwrap();
    let lacking: Vec<String> = granted.difference(&held).map(ToString::to_string).collect();
    assert_eq!(
        lacking,
        Vec::<String>::new(),
        "add to charts/zone-access.yaml"
    );
}

#[tokio::test(start_paused = true)]
async fn a_zone_is_provisioned_removed_and_denied_nothing_with_exactly_what_is_granted() {
    provision_and_remove(None).await;
}

#[tokio::test(start_paused = true)]
async fn a_controller_with_the_role_of_an_earlier_release_does_without_restore_requests() {
    provision_and_remove(Some("restorerequests")).await;
}

async fn provision_and_remove(without: Option<&str>) {
    let world = World::new(true).await;
    install_chart(&world, without).await;
    // West is OpenShift: the agents there are granted the use of privileged SecurityContextConstraints.
    let (group, kind, plural) = (
        "security.openshift.io",
        "SecurityContextConstraints",
        "securitycontextconstraints",
    );
    world.serve("west", group, kind, plural, "Cluster").await;
    world.pass(Duration::from_secs(1)).await;
    let resource =
        ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, "v1", kind), plural);
    let constraints: Api<DynamicObject> = Api::all_with(world.client("west"), &resource);
    constraints
        .create(
            &PostParams::default(),
            &DynamicObject::new("privileged", &resource),
        )
        .await
        .unwrap();
    for cluster in ["east", "west"] {
        let token = access(&world, cluster).await;
        world
            .kubeconfig("dr-metro1", cluster, cluster, &token)
            .await;
    }
    let account = "system:serviceaccount:site-recovery-system:protectionzone-controller";
    let token = world.servers["hub"].issue_token(
        account,
        &[
            "system:serviceaccounts",
            "system:serviceaccounts:site-recovery-system",
        ],
    );
    world.start(&token);
    world.served().await;
    world.zone("dr-metro1", "metro1", &["east", "west"]).await;
    world.ready().await;
    let zones: Api<ProtectionZone> = world.api("hub", "dr-metro1");
    zones.delete("metro1", &Default::default()).await.unwrap();
    world
        .until("the zone is gone", || async {
            zones
                .get_opt("metro1")
                .await
                .unwrap()
                .is_none()
                .then_some(())
        })
        .await;
    for (name, server) in &world.servers {
        let refused: Vec<String> = server
            .request_log()
            .entries()
            .iter()
            .filter(|e| e.code == 403)
            .map(ToString::to_string)
            .collect();
        assert_eq!(refused, Vec::<String>::new(), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_right_that_is_taken_away_is_named_with_the_command_that_grants_it() {
    let world = World::new(true).await;
    for cluster in ["east", "west"] {
        let token = access(&world, cluster).await;
        world
            .kubeconfig("dr-metro1", cluster, cluster, &token)
            .await;
    }
    world.start(&world.servers["hub"].admin_token());
    world.served().await;
    world.zone("dr-metro1", "metro1", &["east", "west"]).await;
    world.ready().await;

    let manifests = farshore_chart::zone_access().unwrap();
    let role = manifests
        .iter()
        .find(|m| m["kind"] == "ClusterRole")
        .unwrap();
    let roles = world.dynamic("west", role);
    let write = async |rules: &Value| {
        let patch = Patch::Merge(json!({"rules": rules}));
        let params = PatchParams::default();
        roles
            .patch("site-recovery-zone", &params, &patch)
            .await
            .unwrap();
    };
    let mut fewer = role["rules"].as_array().unwrap().clone();
    fewer.retain(|rule| rule["resources"][0] != "nodes");
    write(&json!(fewer)).await;
    let message = world
        .refused("dr-metro1", "metro1", "InsufficientPermissions")
        .await
        .message;
    for part in [
        "on cluster west, the credential",
        "lacks 3 permissions (get nodes, list nodes, patch nodes)",
        "Run: kubectl --context west apply -f charts/zone-access.yaml",
    ] {
        assert!(message.contains(part), "{message}");
    }
    write(&role["rules"]).await;
    world.ready().await;

    // Also of a zone that shall go.
    write(&json!(fewer)).await;
    let zones: Api<ProtectionZone> = world.api("hub", "dr-metro1");
    zones.delete("metro1", &Default::default()).await.unwrap();
    let zone = world
        .zone_until("dr-metro1", "metro1", "Deleting", |zone| {
            phase(zone) == "Deleting"
        })
        .await;
    let ready = condition(&zone, "Ready").unwrap();
    assert!(
        ready.message.contains("lacks 3 permissions"),
        "{}",
        ready.message
    );
    write(&role["rules"]).await;
    world
        .until("the zone is gone", || async {
            let zone = zones.get_opt("metro1").await.unwrap();
            zone.is_none().then_some(())
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn where_rules_cannot_be_listed_each_right_is_asked_for() {
    let world = World::new(true).await;
    let refuses = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "refuses"},
        "webhooks": [{
            "name": "nobody.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"url": "https://127.0.0.1:1/nobody"},
            "rules": [{"apiGroups": ["authorization.k8s.io"], "apiVersions": ["v1"], "operations": ["CREATE"],
                "resources": ["selfsubjectrulesreviews"]}],
        }],
    });
    for cluster in ["east", "west"] {
        let token = access(&world, cluster).await;
        world
            .kubeconfig("dr-metro1", cluster, cluster, &token)
            .await;
        world.make(cluster, refuses.clone()).await;
    }
    world.start(&world.servers["hub"].admin_token());
    world.served().await;
    world.zone("dr-metro1", "metro1", &["east", "west"]).await;
    world.ready().await;
    for cluster in ["east", "west"] {
        let asked = world.servers[cluster].request_log().entries();
        let listing = asked
            .iter()
            .filter(|e| e.resource == "selfsubjectrulesreviews" && e.user == ACCOUNT);
        let codes: Vec<u16> = listing.map(|e| e.code).collect();
        assert!(
            !codes.is_empty() && codes.iter().all(|c| *c == 500),
            "{codes:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_zone_without_the_optional_permissions_is_ready_and_names_what_is_off() {
    let world = World::new(true).await;
    for cluster in ["east", "west"] {
        let token = access(&world, cluster).await;
        world
            .kubeconfig("dr-metro1", cluster, cluster, &token)
            .await;
    }
    let manifests = farshore_chart::zone_access().unwrap();
    let role = manifests
        .iter()
        .find(|m| m["kind"] == "ClusterRole")
        .unwrap();
    let grant = async |rules: &Value| {
        let (roles, patch) = (
            world.dynamic("west", role),
            Patch::Merge(json!({"rules": rules})),
        );
        roles
            .patch("site-recovery-zone", &PatchParams::default(), &patch)
            .await
            .unwrap();
    };
    let required = farshore_zone::required_permissions().unwrap();
    let rule = |p: &permissions::Permission| {
        let resource = format!("{}/{}", p.resource, p.subresource);
        json!({"apiGroups": [p.group], "resources": [resource.trim_end_matches('/')], "verbs": [p.verb]})
    };
    let fewer = Value::from_iter(required.iter().map(rule));
    grant(&fewer).await;
    world.start(&world.servers["hub"].admin_token());
    world.served().await;
    world.zone("dr-metro1", "metro1", &["east", "west"]).await;
    let told = condition(&world.ready().await, "PermissionsComplete")
        .unwrap()
        .message;
    for part in [
        "on cluster west, the credential may not",
        "list services",
        "create mutatingwebhookconfigurations",
        "create priorityclasses.scheduling.k8s.io",
        "protects anchor pods from preemption",
        "Run: kubectl --context west apply -f charts/zone-access.yaml",
    ] {
        assert!(told.contains(part), "{told}");
    }
    let has_class = async |cluster| {
        let class = json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass"});
        world
            .dynamic(cluster, &class)
            .get_opt("site-recovery-anchor")
            .await
            .unwrap()
            .is_some()
    };
    assert_eq!(
        (has_class("east").await, has_class("west").await),
        (true, false)
    );

    // Granted, and taken away again: the class that can no longer be removed does not fail the installation.
    for (rules, lacking) in [(&role["rules"], false), (&fewer, true)] {
        grant(rules).await;
        let is = |zone: &ProtectionZone| {
            phase(zone) == "Ready" && condition(zone, "PermissionsComplete").is_some() == lacking
        };
        world
            .zone_until("dr-metro1", "metro1", "the permissions", is)
            .await;
        assert!(has_class("west").await);
    }
}

#[tokio::test(start_paused = true)]
async fn lvms_that_takes_every_device_is_reported_and_is_unknown_to_an_older_credential() {
    let world = World::new(true).await;
    let manifests = farshore_chart::zone_access().unwrap();
    let role = manifests
        .iter()
        .find(|m| m["kind"] == "ClusterRole")
        .unwrap();
    let change = async |cluster: &str, object: &Value, patch: Value| {
        let (api, name) = (
            world.dynamic(cluster, object),
            object["metadata"]["name"].as_str().unwrap(),
        );
        api.patch(name, &PatchParams::default(), &Patch::Merge(patch))
            .await
            .unwrap();
    };
    let mut older = role["rules"].as_array().unwrap().clone();
    older.retain(|rule| rule["resources"][0] != "lvmclusters");
    for cluster in ["east", "west"] {
        let token = access(&world, cluster).await;
        world
            .kubeconfig("dr-metro1", cluster, cluster, &token)
            .await;
        change(cluster, role, json!({"rules": older})).await;
    }
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "lvmclusters.lvm.topolvm.io"},
        "spec": {
            "group": "lvm.topolvm.io", "scope": "Namespaced",
            "names": {"kind": "LVMCluster", "plural": "lvmclusters", "singular": "lvmcluster", "listKind": "LVMClusterList"},
            "versions": [{"name": "v1alpha1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        },
    });
    world.make("west", crd).await;
    world.pass(Duration::from_secs(1)).await;
    let mut lvms = json!({
        "apiVersion": "lvm.topolvm.io/v1alpha1", "kind": "LVMCluster",
        "metadata": {"name": "local", "namespace": "kube-system"},
        "spec": {"storage": {"deviceClasses": [{"name": "vg1"}]}},
    });
    world.make("west", lvms.clone()).await;
    world.start(&world.servers["hub"].admin_token());
    world.served().await;
    world.zone("dr-metro1", "metro1", &["east", "west"]).await;
    let reports = async |status: Option<&str>| {
        let is = |zone: &ProtectionZone| {
            let found = condition(zone, "DeviceDiscoverySafe").map(|c| c.status);
            phase(zone) == "Ready" && found.as_deref() == status
        };
        let zone = world.zone_until("dr-metro1", "metro1", "LVMS", is).await;
        assert!(condition(&zone, "PermissionsComplete").is_none());
    };
    reports(Some("Unknown")).await;
    change("west", role, json!({"rules": role["rules"]})).await;
    reports(Some("False")).await;
    lvms["spec"]["storage"]["deviceClasses"][0]["deviceDiscoveryPolicy"] = json!("Static");
    change("west", &lvms, lvms.clone()).await;
    reports(None).await;
}
