//! The standby follows the source where Velero alone would not, or the difference is named; and a drill stays inside its
//! namespace.

use anyhow::Result;
use farshore_lab::objects::{condition, items, text};
use farshore_testudo_lab::{App, User};
use serde_json::{Value, json};

use super::data_sync::{DATA, arrives, has};
use super::lab;

const RESOURCES: &str = "dr-rs-shop";
const HOST: &str = "kubernetes.io/hostname";

fn object(api_version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    (fields["apiVersion"], fields["kind"]) = (api_version.into(), kind.into());
    fields["metadata"]["name"] = name.into();
    fields
}

fn settings(name: &str) -> Value {
    object(
        "v1",
        "ConfigMap",
        name,
        json!({"data": {"kept": "1", "removed": "1"}}),
    )
}

/// Runs the ResourceSync, which must succeed, and returns it.
async fn sync(user: &User) -> Result<Value> {
    let status = user.sync("ResourceSync", RESOURCES).await?;
    has(&status, json!({"state": "Ready"}));
    Ok(json!({"status": status}))
}

#[track_caller]
fn names(sync: &Value, type_: &str, words: &[&str]) {
    let said = text(&condition(sync, type_)["message"]);
    let fits = words.iter().all(|word| said.contains(word));
    assert!(
        fits && words.is_empty() == said.is_empty(),
        "{type_}: {said}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_namespace_has_the_sources_labels_from_the_start_and_keeps_its_own() -> Result<()> {
    const RANGE: &str = "openshift.io/sa.scc.uid-range";
    let user = lab().await?;
    user.deploy("east", &App::new("shop").stateful_set("db", 1))
        .await?;
    let [east, west] = ["east", "west"].map(|cluster| user.objects(cluster, "Namespace", ""));
    let first = json!({"metadata": {"labels": {"mesh": "on", "tier": "1"}, "annotations": {RANGE: "1000/10"}}});
    east.patch("shop", first.clone()).await?;
    // The ResourceSync fails, so the data is first.
    let rewrite =
        json!({"sourcePrefix": "a.test", "targetPrefix": "b.test", "unmatchedPolicy": "Fail"});
    let policy =
        json!({"bulkModifierActions": [{"action": "rewriteImage", "imageRewrite": rewrite}]});
    user.create_instance("shop", json!({"restorePolicy": policy}))
        .await?;
    user.in_state("DataSync", DATA, "Ready").await?;
    has(&west.get("shop").await?, first);

    user.change("DisasterInstance", "shop", json!({"restorePolicy": null}))
        .await?;
    west.patch(
        "shop",
        json!({"metadata": {"labels": {"own": "west", "team": "west"}}}),
    )
    .await?;
    let labels = json!({"mesh": null, "tier": "2", "team": "east"});
    east.patch(
        "shop",
        json!({"metadata": {"labels": labels, "annotations": {RANGE: "2000/10", "note": "new"}}}),
    )
    .await?;
    names(
        &sync(&user).await?,
        "NamespaceDiffers",
        &["in label team, which Testudo did not set"],
    );
    let labels = json!({"mesh": null, "tier": "2", "team": "west", "own": "west"});
    has(
        &west.get("shop").await?,
        json!({"metadata": {"labels": labels, "annotations": {RANGE: "1000/10", "note": "new"}}}),
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn hand_written_endpoints_follow_and_no_address_or_node_port_that_kubernetes_chose()
-> Result<()> {
    let user = lab().await?;
    let service = |name, spec| object("v1", "Service", name, json!({"spec": spec}));
    let subsets = |ip| json!({"subsets": [{"addresses": [{"ip": ip}], "ports": [{"port": 80}]}]});
    let slice = |name, service, manager| {
        let labels = json!({"kubernetes.io/service-name": service, "endpointslice.kubernetes.io/managed-by": manager});
        let fields = json!({"metadata": {"labels": labels}, "addressType": "IPv4", "endpoints": [{"addresses": ["192.0.2.3"]}]});
        object("discovery.k8s.io/v1", "EndpointSlice", name, fields)
    };
    let ports = json!([{"port": 80}]);
    let app = App::new("shop")
        .with(service("legacy", json!({"ports": ports})))
        .with(object("v1", "Endpoints", "legacy", subsets("192.0.2.1")))
        .with(slice("by-hand", "legacy", "staff"))
        .with(service(
            "web",
            json!({"type": "NodePort", "selector": {"app": "web"}, "ports": ports}),
        ))
        .with(object("v1", "Endpoints", "web", subsets("10.100.0.1")))
        .with(slice("web-x", "web", "endpointslice-controller.k8s.io"));
    user.install("east", &app).await?;
    let chosen = user.objects("east", "Service", "shop").get("web").await?["spec"]["ports"].take();
    let other = service("other", json!({"type": "NodePort", "ports": chosen}));
    user.objects("west", "Service", "default")
        .create(other)
        .await?;
    user.create_instance("shop", json!({})).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;

    let west = |kind| user.objects("west", kind, "shop");
    let port = west("Service").get("web").await?["spec"]["ports"][0]["nodePort"].take();
    assert!(port.is_number() && port != chosen[0]["nodePort"]);
    user.objects("east", "Endpoints", "shop")
        .patch("legacy", subsets("192.0.2.2"))
        .await?;
    let synced = sync(&user).await?;
    names(&synced, "ObjectsOutdated", &[]);
    assert_eq!(
        west("Service").get("web").await?["spec"]["ports"][0]["nodePort"],
        port
    );
    assert_eq!(
        west("Endpoints").get("legacy").await?["subsets"][0]["addresses"][0]["ip"],
        "192.0.2.2"
    );
    assert!(west("Endpoints").get("web").await?["subsets"].is_null());
    assert_eq!(
        west("EndpointSlice").get("by-hand").await?["endpoints"][0]["addresses"][0],
        "192.0.2.3"
    );
    assert!(west("EndpointSlice").get("web-x").await?.is_null());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn deletions_follow_only_for_what_a_restore_created_and_after_an_opt_out_are_named()
-> Result<()> {
    let user = lab().await?;
    user.install("west", &App::new("shop").with(settings("theirs")))
        .await?;
    let account = json!({"metadata": {"annotations": {"role": "old"}}});
    let mut app = (App::shop().with(settings("ours")).with(settings("theirs")))
        .with(settings("hidden"))
        .with(settings("edited"))
        .with(object(
            "v1",
            "Secret",
            "key",
            json!({"stringData": {"key": "hunter2"}}),
        ))
        .with(object("v1", "ServiceAccount", "app", account));
    app.manifest("StatefulSet", "db")["spec"]["persistentVolumeClaimRetentionPolicy"] =
        json!({"whenDeleted": "Delete"});
    user.protect(&app, json!({"propagateDeletions": false}))
        .await?;

    let (east, west) = (
        |kind| user.objects("east", kind, "shop"),
        |kind| user.objects("west", kind, "shop"),
    );
    for (kind, name) in [
        ("ConfigMap", "ours"),
        ("ConfigMap", "theirs"),
        ("Secret", "key"),
        ("StatefulSet", "db"),
    ] {
        east(kind).delete(name).await?;
    }
    let excluded = json!({"metadata": {"labels": {"velero.io/exclude-from-backup": "true"}}});
    east("ConfigMap").patch("hidden", excluded).await?;
    east("ConfigMap")
        .patch("edited", json!({"data": {"removed": null}}))
        .await?;
    east("ServiceAccount")
        .patch("app", json!({"metadata": {"annotations": {"role": "new"}}}))
        .await?;
    let synced = sync(&user).await?;
    let all = "StatefulSet shop/db, ConfigMap shop/ours, ConfigMap shop/theirs, Secret shop/key.";
    let hidden = "the backup lacks them: ConfigMap shop/hidden.";
    names(&synced, "StaleObjects", &[all, hidden]);
    has(
        &west("ServiceAccount").get("app").await?,
        json!({"metadata": {"annotations": {"role": "new"}}}),
    );
    assert_eq!(
        west("ConfigMap").get("edited").await?["data"],
        json!({"kept": "1"})
    );
    assert!(west("ConfigMap").get("ours").await?.is_object());

    user.change(
        "DisasterInstance",
        "shop",
        json!({"propagateDeletions": null}),
    )
    .await?;
    let synced = sync(&user).await?;
    let kept = [
        "shop/db (a PVC could",
        hidden,
        "shop/theirs (not created by",
    ];
    names(&synced, "StaleObjects", &kept);
    names(&synced, "ObjectsOutdated", &[]);
    for (kind, name, stays) in [
        ("ConfigMap", "ours", false),
        ("Secret", "key", false),
        ("ConfigMap", "theirs", true),
        ("ConfigMap", "hidden", true),
        ("StatefulSet", "db", true),
        ("PersistentVolumeClaim", "data-db-0", true),
    ] {
        assert_eq!(
            west(kind).get(name).await?.is_object(),
            stays,
            "{kind} {name}"
        );
    }

    east("Deployment").delete("web").await?;
    east("ConfigMap").delete("edited").await?;
    names(
        &sync(&user).await?,
        "StaleObjects",
        &["shop/web (the whole application", "shop/edited (the whole"],
    );
    assert!(west("ConfigMap").get("edited").await?.is_object());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn what_is_deleted_after_a_failover_leaves_the_former_primary_in_one_sync() -> Result<()> {
    let user = lab().await?;
    let spec = json!({"spec": {"selector": {"app": "db"}, "ports": [{"port": 80}]}});
    let app = (App::new("shop").stateful_set("db", 1))
        .with(object("v1", "Service", "old", spec))
        .with(object("v1", "Secret", "key", json!({})))
        .with(settings("early"));
    user.protect(&app, json!({})).await?;
    user.operate("shop", "failover", json!({})).await?;
    let objects = |site, kind| user.objects(site, kind, "shop");
    objects("west", "ConfigMap").delete("early").await?;
    user.operate("shop", "reprotect", json!({})).await?;
    assert!(objects("east", "ConfigMap").get("early").await?.is_null());

    objects("west", "Service").delete("old").await?;
    objects("west", "Secret").delete("key").await?;
    names(&sync(&user).await?, "StaleObjects", &[]);
    assert!(objects("east", "Service").get("old").await?.is_null());
    assert!(objects("east", "Secret").get("key").await?.is_null());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_credential_that_lacks_permissions_syncs_and_names_what_it_may_not_follow() -> Result<()>
{
    let user = lab().await?;
    let app = App::new("shop").stateful_set("db", 1).with(settings("old"));
    user.protect(&app, json!({})).await?;
    user.testudo.allow_forbidden(true);
    let roles = user.objects("west", "ClusterRole", "");
    let mut rules = roles.get("testudo").await?["rules"].take();
    for rule in rules.as_array_mut().into_iter().flatten() {
        let has = |resource| items(&rule["resources"]).any(|r| r == resource);
        if has("configmaps") {
            rule["resources"] = json!(["podtemplates"]);
        } else if has("namespaces") {
            rule["verbs"] = json!(["get", "list", "create", "delete"]);
        }
    }
    roles.patch("testudo", json!({"rules": rules})).await?;
    user.objects("east", "ConfigMap", "shop")
        .delete("old")
        .await?;
    user.objects("east", "Namespace", "")
        .patch("shop", json!({"metadata": {"labels": {"mesh": "on"}}}))
        .await?;
    let synced = sync(&user).await?;
    let grant = "Run: kubectl --context west apply -f charts/testudo-access.yaml";
    names(&synced, "StaleObjects", &["ConfigMap shop/old", grant]);
    names(&synced, "NamespaceDiffers", &["label mesh", grant]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn local_volumes_bind_where_their_pods_can_run_or_are_named() -> Result<()> {
    let user = lab().await?;
    for (cluster, node) in [("east", "east-1"), ("west", "west-2")] {
        user.objects(cluster, "Node", "")
            .patch(node, json!({"metadata": {"labels": {"disk": "fast"}}}))
            .await?;
    }
    let mut app = App::new("shop")
        .stateful_set("db", 2)
        .stateful_set("queue", 2)
        .stateful_set("cache", 1);
    for name in ["db", "queue", "cache"] {
        app.manifest("StatefulSet", name)["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] =
            json!("lab-local");
    }
    let selector = |app| json!({"matchLabels": {"app": app}});
    let apart = json!([{"labelSelector": selector("db"), "topologyKey": HOST}]);
    app.pod_spec("StatefulSet", "db")["affinity"] =
        json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": apart}});
    app.pod_spec("StatefulSet", "queue")["topologySpreadConstraints"] = json!([{"labelSelector": selector("queue"), "topologyKey": HOST, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}]);
    app.pod_spec("StatefulSet", "cache")["nodeSelector"] = json!({"disk": "fast"});
    user.protect(&app, json!({})).await?;
    names(
        &json!({"status": arrives(&user).await}),
        "VolumesMisplaced",
        &[],
    );

    let nodes = user.objects("west", "Node", "");
    let move_label = async |from, to| {
        nodes
            .patch(from, json!({"metadata": {"labels": {"disk": null}}}))
            .await?;
        nodes
            .patch(to, json!({"metadata": {"labels": {"disk": "fast"}}}))
            .await
    };
    move_label("west-2", "west-1").await?;
    let synced = json!({"status": arrives(&user).await});
    names(
        &synced,
        "VolumesMisplaced",
        &[": shop/data-cache-0 (pod cache-0 is on no node"],
    );
    move_label("west-1", "west-2").await?;
    user.operate("shop", "failover", json!({})).await?;
    user.rolled_out("west", "shop").await?;
    for app in ["db", "queue"] {
        let pods = user
            .objects("west", "Pod", "shop")
            .list(&format!("app={app}"))
            .await?;
        assert_ne!(pods[0]["spec"]["nodeName"], pods[1]["spec"]["nodeName"]);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn hard_links_on_the_standby_are_separated_and_a_hook_in_an_annotation_is_named() -> Result<()>
{
    let user = lab().await?;
    let mut app = App::new("shop").stateful_set("db", 1);
    app.manifest("StatefulSet", "db")["spec"]["template"]["metadata"]["annotations"] =
        json!({"post.hook.restore.velero.io/command": "false"});
    user.protect(&app, json!({})).await?;
    let (east, west) = (
        user.volume("east", "shop", "data-db-0")?,
        user.volume("west", "shop", "data-db-0")?,
    );
    let now = user.lab.clock.now();
    west.write("a", "0000", now);
    west.link("a", "b");
    west.link("a", "stale");
    east.write("a", "1111", now);
    east.write("b", "2222", now);
    names(
        &json!({"status": arrives(&user).await}),
        "RestoreHooksIgnored",
        &[": shop/db-0."],
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_drill_on_either_cluster_has_the_namespaces_labels_and_changes_no_cluster_object()
-> Result<()> {
    let user = lab().await?;
    let app = App::new("shop").stateful_set("db", 1).with(object(
        "v1",
        "ServiceAccount",
        "app",
        json!({}),
    ));
    user.deploy("east", &app).await?;
    let binding = json!({
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
        "subjects": [{"kind": "ServiceAccount", "namespace": "shop", "name": "app"}],
    });
    user.apply(
        "east",
        &object(
            "rbac.authorization.k8s.io/v1",
            "ClusterRoleBinding",
            "orders",
            binding,
        ),
    )
    .await?;
    let mesh = json!({"labels": {"istio-injection": "enabled", "argocd.argoproj.io/instance": "shop"}, "annotations": {"linkerd.io/inject": "enabled"}});
    user.objects("east", "Namespace", "")
        .patch("shop", json!({"metadata": mesh}))
        .await?;
    let policy = json!({"resourceSelection": {"includeClusterResources": true}});
    user.create_instance("shop", json!({"restorePolicy": policy}))
        .await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    for cluster in ["west", "east"] {
        let bindings = user.objects(cluster, "ClusterRoleBinding", "");
        let before = bindings.get("orders").await?;
        assert_eq!(before["subjects"][0]["namespace"], "shop");
        let drill = json!({"instanceName": "shop", "targetCluster": cluster, "namespaceMapping": {"shop": "copy"}, "confirmed": true});
        user.create("DisasterDrill", cluster, drill).await?;
        user.in_state("DisasterDrill", cluster, "Completed").await?;
        assert!(user.files(cluster, "copy")["data-db-0"].files > 0);
        let labels = json!({"istio-injection": "enabled", "argocd.argoproj.io/instance": null});
        has(
            &user.objects(cluster, "Namespace", "").get("copy").await?,
            json!({"metadata": {"labels": labels, "annotations": mesh["annotations"]}}),
        );
        let policies = user.objects(cluster, "NetworkPolicy", "copy");
        assert_eq!(
            policies.get("isolated").await?["spec"]["policyTypes"],
            json!(["Ingress", "Egress"])
        );
        user.delete("DisasterDrill", cluster).await?;
        assert_eq!(bindings.get("orders").await?, before);
    }
    assert_eq!(user.places("shop"), ["east"]);
    Ok(())
}
