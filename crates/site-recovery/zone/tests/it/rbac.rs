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

/// Installs the controller's own chart on the hub as its operator would.
async fn install_chart(world: &World) {
    let release = Release {
        name: "site-recovery".into(),
        namespace: "site-recovery-system".into(),
    };
    for manifest in Chart::embedded(PROTECTIONZONE_CONTROLLER)
        .unwrap()
        .with_registry("farshore")
        .render(&release, &json!({"restrictForce": false}))
        .unwrap()
    {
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
    let world = World::new(true).await;
    install_chart(&world).await;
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
        "lacks 4 permissions (get nodes, list nodes, patch nodes",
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
        ready.message.contains("lacks 4 permissions"),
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
async fn a_site_with_an_outdated_role_is_not_claimed_and_one_that_is_claimed_stays_validated() {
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
    let mut fewer = role["rules"].as_array().unwrap().clone();
    fewer.retain(|rule| rule["resources"][0] != "storageclasses");
    grant(&json!(fewer)).await;
    world.start(&world.servers["hub"].admin_token());
    world.served().await;
    world.zone("dr-metro1", "metro1", &["east", "west"]).await;
    world
        .refused("dr-metro1", "metro1", "InsufficientPermissions")
        .await;
    assert!(world.claim("west").await.is_none());
    grant(&role["rules"]).await;
    world.ready().await;

    grant(&json!(fewer)).await;
    let is_reported = |zone: &ProtectionZone| condition(zone, "PermissionsComplete").is_some();
    let zone = world
        .zone_until("dr-metro1", "metro1", "the report", is_reported)
        .await;
    assert_eq!(
        condition(&zone, "PermissionsComplete").unwrap().message,
        "A site's role is outdated: on cluster west, the credential may not list storageclasses.storage.k8s.io. Run: kubectl --context west apply -f charts/zone-access.yaml"
    );
    let statuses =
        ["ClustersValidated", "WorkloadsDeployed"].map(|it| condition(&zone, it).unwrap().status);
    assert_eq!(statuses, ["True", "False"]);
    grant(&role["rules"]).await;
    assert!(!is_reported(&world.ready().await));
}

#[tokio::test(start_paused = true)]
async fn lvms_that_takes_every_device_is_reported_and_is_unknown_without_the_permission() {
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
    let mut fewer = role["rules"].as_array().unwrap().clone();
    fewer.retain(|rule| rule["resources"][0] != "lvmclusters");
    for cluster in ["east", "west"] {
        let token = access(&world, cluster).await;
        world
            .kubeconfig("dr-metro1", cluster, cluster, &token)
            .await;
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
        let is_outdated = condition(&zone, "PermissionsComplete").is_some();
        assert_eq!(is_outdated, status == Some("Unknown"));
    };
    reports(Some("False")).await;
    change("west", role, json!({"rules": fewer})).await;
    reports(Some("Unknown")).await;
    change("west", role, json!({"rules": role["rules"]})).await;
    reports(Some("False")).await;
    lvms["spec"]["storage"]["deviceClasses"][0]["deviceDiscoveryPolicy"] = json!("Static");
    change("west", &lvms, lvms.clone()).await;
    reports(None).await;
}
