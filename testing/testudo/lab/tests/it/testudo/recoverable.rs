//! The condition Recoverable, and the failovers that go by it.

use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{condition, items, text};
use farshore_testudo_lab::{App, User};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::data_sync::says;
use super::{lab, pass, protected_shop};

const INSTANCE: &str = "DisasterInstance";
const INCOMPLETE: &str = "StandbyIncomplete";
/// A little more than the interval of an instance's checks. `pass` would shorten it on real servers.
const A_CHECK: Duration = Duration::from_secs(70);

fn object(api_version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    (fields["apiVersion"], fields["kind"]) = (json!(api_version), json!(kind));
    fields["metadata"]["name"] = json!(name);
    fields
}

fn gold() -> Value {
    object(
        "scheduling.k8s.io/v1",
        "PriorityClass",
        "gold",
        json!({"value": 1000}),
    )
}

/// Deployment `web` without volumes, whose pods have these further fields.
fn stateless(namespace: &str, pod: Value) -> App {
    let labels = json!({"app": "web"});
    let spec = farshore_chart::merged(
        &json!({"containers": [{"name": "main", "image": "idle"}]}),
        &pod,
    );
    let spec = json!({"replicas": 1, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}});
    let fields = json!({"metadata": {"labels": labels}, "spec": spec});
    App::new(namespace).with(object("apps/v1", "Deployment", "web", fields))
}

async fn recoverable(user: &User, instance: &str) -> Result<Value> {
    Ok(condition(&user.hub(INSTANCE).get(instance).await?, "Recoverable").clone())
}

/// The condition after the next periodic check.
async fn rechecked(user: &User) -> Result<Value> {
    sleep(A_CHECK).await;
    recoverable(user, "shop").await
}

/// The status of a planned failover that must fail in this step, with the source untouched.
async fn refused_in(user: &User, step: &str) -> Result<Value> {
    let web = user.objects("east", "Deployment", "shop");
    let before = web.get("web").await?["metadata"]["generation"].clone();
    let status = user
        .ended(&user.begin("shop", "failover", json!({})).await?)
        .await?;
    assert_eq!(status["autoCancelTriggerStep"], step, "{status:#}");
    assert_eq!(web.get("web").await?["metadata"]["generation"], before);
    Ok(status)
}

#[tokio::test(start_paused = true)]
async fn a_missing_priority_class_is_named_and_stops_a_planned_failover_until_it_is_created()
-> Result<()> {
    let user = lab().await?;
    user.apply("east", &gold()).await?;
    let mut app = App::shop();
    app.pod_spec("Deployment", "web")["priorityClassName"] = json!("gold");
    user.protect(&app, json!({})).await?;
    let lacks = "Cluster west lacks PriorityClass gold: it is needed by Deployment shop/web.";
    says(&recoverable(&user, "shop").await?, INCOMPLETE, lacks);
    says(&refused_in(&user, "PreCheck").await?, INCOMPLETE, lacks);

    user.apply("west", &gold()).await?;
    assert_eq!(rechecked(&user).await?["status"], "True");
    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(user.places("shop"), ["west"]);
    assert_eq!(rechecked(&user).await?["reason"], "NoStandby");
    user.operate("shop", "reprotect", json!({})).await?;
    assert_eq!(rechecked(&user).await?["status"], "True");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn helms_records_follow_a_selected_release_or_are_named() -> Result<()> {
    let user = lab().await?;
    for (namespace, key, copied, reason) in [
        ("shop", "app.kubernetes.io/instance", 1, "ChecksPassed"),
        ("blog", "team", 0, "PartlyProtected"),
    ] {
        let mut app = stateless(namespace, json!({}));
        let web = &mut app.manifest("Deployment", "web")["metadata"];
        web["labels"][key] = json!("orders");
        web["annotations"] = json!({"meta.helm.sh/release-name": "orders", "meta.helm.sh/release-namespace": namespace});
        for release in ["orders", "other"] {
            let fields = json!({"metadata": {"labels": {"owner": "helm", "name": release, "status": "deployed"}}});
            app = app.with(object(
                "v1",
                "Secret",
                &format!("sh.helm.release.v1.{release}.v1"),
                fields,
            ));
        }
        user.protect(
            &app,
            json!({"labelSelector": {"matchLabels": {key: "orders"}}}),
        )
        .await?;
        let records = user
            .objects("west", "Secret", namespace)
            .list("owner=helm")
            .await?;
        assert_eq!(records.len(), copied);
        assert_eq!(recoverable(&user, namespace).await?["reason"], reason);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_volume_with_a_kopiaignore_is_named_until_that_is_accepted() -> Result<()> {
    let user = lab().await?;
    user.protect(&super::small_shop(), json!({})).await?;
    for (rules, reason) in [
        ("*.tmp", "PartlyProtected"),
        ("*.tmp\n# testudo: accepted", "ChecksPassed"),
    ] {
        let volume = user.volume("east", "shop", "web")?;
        volume.write(".kopiaignore", rules, user.lab.clock.now());
        user.operate("shop", "synconce", json!({})).await?;
        assert_eq!(rechecked(&user).await?["reason"], reason);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_folder_that_a_default_sync_skips_is_named_until_that_is_accepted() -> Result<()> {
    let user = lab().await?;
    user.protect(&super::small_shop(), json!({})).await?;
    let tag = "Signature: 8a477f597d28d172789f06886806bc55";
    let volume = user.volume("east", "shop", "web")?;
    volume.write("models/CACHEDIR.TAG", tag, user.lab.clock.now());
    user.operate("shop", "synconce", json!({})).await?;
    let seen = rechecked(&user).await?;
    says(&seen, "PartlyProtected", "shop/web/models");

    let accepted = json!({"testudo.softcdata.com/accept-skipped": "shop/db/tmp, shop/*/models"});
    let patch = json!({"metadata": {"annotations": accepted}});
    user.hub(INSTANCE).patch("shop", patch).await?;
    let seen = rechecked(&user).await?;
    assert_eq!(seen["reason"], "ChecksPassed");
    assert!(!text(&seen["message"]).contains("CACHEDIR.TAG"), "{seen}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_credential_that_may_not_read_logs_syncs_and_gets_the_command_to_search() -> Result<()> {
    let user = lab().await?;
    user.protect(&super::small_shop(), json!({})).await?;
    user.testudo.allow_forbidden(true);
    let roles = user.objects("east", "Role", "velero");
    let role = roles.get("testudo").await?;
    let kept = Vec::from_iter(items(&role["rules"]).filter(|it| it["resources"][0] != "pods/log"));
    roles.patch("testudo", json!({"rules": kept})).await?;
    user.operate("shop", "synconce", json!({})).await?;
    let seen = rechecked(&user).await?;
    says(&seen, "ChecksPassed", "pods/log");
    says(&seen, "ChecksPassed", "-name CACHEDIR.TAG");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_need_that_arrives_with_the_final_sync_is_found_before_the_source_stops() -> Result<()> {
    let user = lab().await?;
    user.protect(&stateless("shop", json!({})), json!({}))
        .await?;
    user.apply("east", &gold()).await?;
    user.deploy(
        "east",
        &stateless("shop", json!({"priorityClassName": "gold"})),
    )
    .await?;
    says(
        &refused_in(&user, "ScaleDownSource").await?,
        INCOMPLETE,
        "PriorityClass gold",
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_group_stops_no_member_while_a_later_one_would_not_start() -> Result<()> {
    let user = lab().await?;
    for site in ["east", "west"] {
        user.apply(site, &gold()).await?;
    }
    user.protect(&stateless("shop", json!({})), json!({}))
        .await?;
    user.protect(
        &stateless("bill", json!({"priorityClassName": "gold"})),
        json!({}),
    )
    .await?;
    user.create(
        "DisasterGroup",
        "all",
        json!({"levels": [["shop"], ["bill"]]}),
    )
    .await?;
    user.objects("west", "PriorityClass", "")
        .delete("gold")
        .await?;

    let spec = json!({"groupName": "all", "operationType": "failover"});
    user.create("DisasterOperation", "all", spec).await?;
    says(
        &user.ended("all").await?,
        INCOMPLETE,
        "Member bill: Cluster west lacks PriorityClass gold",
    );
    assert_eq!(user.hub("DisasterOperation").list("").await?.len(), 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn bindings_classes_and_filtered_objects_are_named_and_a_forced_failover_warns_without_the_source()
-> Result<()> {
    let user = lab().await?;
    let rbac = "rbac.authorization.k8s.io/v1";
    let granting = |role: &str| {
        json!({
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
            "subjects": [{"kind": "ServiceAccount", "namespace": "shop", "name": "app"}],
        })
    };
    let routing = |class: &str| json!({"spec": {"ingressClassName": class, "defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}}});
    let of_cluster = [
        object(rbac, "ClusterRole", "node-reader", json!({})),
        object(rbac, "ClusterRole", "pod-reader", json!({})),
        object(
            rbac,
            "ClusterRoleBinding",
            "shop-nodes",
            granting("node-reader"),
        ),
        object(
            "node.k8s.io/v1",
            "RuntimeClass",
            "kata",
            json!({"handler": "kata"}),
        ),
        object(
            "networking.k8s.io/v1",
            "IngressClass",
            "nginx",
            json!({"spec": {"controller": "example.com/nginx"}}),
        ),
    ];
    user.apply_each("east", &of_cluster).await?;
    let pod = json!({"serviceAccountName": "app", "runtimeClassName": "kata", "volumes": [{"name": "k", "secret": {"secretName": "key"}}]});
    let app = stateless("shop", pod)
        .with(object("v1", "ServiceAccount", "app", json!({})))
        .with(object(
            "v1",
            "Secret",
            "key",
            json!({"stringData": {"k": "hunter2"}}),
        ))
        .with(object(rbac, "RoleBinding", "pods", granting("pod-reader")))
        .with(object(rbac, "RoleBinding", "dangling", granting("nowhere")))
        .with(object(
            "networking.k8s.io/v1",
            "Ingress",
            "mapped",
            routing("nginx"),
        ))
        .with(object(
            "networking.k8s.io/v1",
            "Ingress",
            "dangling",
            routing("nowhere"),
        ));
    let policy = json!({"restorePolicy": {
        "resourceSelection": {"excludedResources": ["secrets"]},
        "ingressClassMapping": {"mappings": [{"sourceClass": "nginx", "targetClass": "traefik"}]},
    }});
    user.protect(&app, policy).await?;
    let lacking = |condition: &Value| {
        let lines = text(&condition["message"]).lines();
        let named = lines.filter_map(|line| {
            Some(
                line.strip_prefix("Cluster west lacks ")?
                    .split_once(':')?
                    .0
                    .to_owned(),
            )
        });
        let mut all = Vec::from_iter(named);
        all.sort();
        all.join(", ")
    };
    let all = "ClusterRole node-reader, ClusterRole pod-reader, ClusterRoleBinding shop-nodes, IngressClass traefik, RuntimeClass kata, Secret shop/key";
    assert_eq!(lacking(&recoverable(&user, "shop").await?), all);

    user.fault("east down").await?;
    assert_eq!(lacking(&rechecked(&user).await?), all);
    let forced = json!({"force": true, "skipPodReadyCheck": true});
    let status = user.operate("shop", "failover", forced).await?;
    assert_eq!(
        lacking(condition(&json!({"status": status}), INCOMPLETE)),
        all
    );
    assert!(text(&status["message"]).contains("may not start on cluster west"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn admission_quota_and_nodes_of_the_standby_are_followed_without_a_sync() -> Result<()> {
    let user = lab().await?;
    let mut app = stateless("shop", json!({"hostPID": true}));
    app.manifest("Deployment", "web")["spec"]["replicas"] = json!(3);
    user.protect(&app, json!({})).await?;
    assert_eq!(recoverable(&user, "shop").await?["status"], "True");

    let namespaces = user.objects("west", "Namespace", "");
    let enforcing = |level: &str| json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": level}}});
    namespaces.patch("shop", enforcing("baseline")).await?;
    says(&rechecked(&user).await?, INCOMPLETE, "violates PodSecurity");
    namespaces.patch("shop", enforcing("privileged")).await?;

    // One pod fits, and only its LimitRange gives it a request.
    let limits =
        json!({"spec": {"limits": [{"type": "Container", "defaultRequest": {"cpu": "400m"}}]}});
    let quota = |cpu: &str| {
        object(
            "v1",
            "ResourceQuota",
            "team",
            json!({"spec": {"hard": {"requests.cpu": cpu}}}),
        )
    };
    let limited = App::new("shop")
        .with(object("v1", "LimitRange", "defaults", limits))
        .with(quota("1"));
    user.install("west", &limited).await?;
    says(
        &rechecked(&user).await?,
        INCOMPLETE,
        "requests.cpu=1 of 1200m",
    );
    user.install("west", &App::new("shop").with(quota("1200m")))
        .await?;

    let nodes = user.objects("west", "Node", "");
    for (taints, status) in [
        (json!([{"key": "team", "effect": "NoSchedule"}]), "False"),
        (json!([]), "True"),
    ] {
        for node in nodes.list("").await? {
            nodes
                .patch(
                    text(&node["metadata"]["name"]),
                    json!({"spec": {"taints": taints}}),
                )
                .await?;
        }
        let seen = rechecked(&user).await?;
        assert_eq!(seen["status"], status, "{seen}");
    }

    let rule = json!({"apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["deployments"]});
    let webhook = json!({"webhooks": [{
        "name": "gate.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "rules": [rule],
        "clientConfig": {"service": {"namespace": "qa", "name": "none"}},
    }]});
    user.apply(
        "west",
        &object(
            "admissionregistration.k8s.io/v1",
            "ValidatingWebhookConfiguration",
            "gate",
            webhook,
        ),
    )
    .await?;
    says(
        &refused_in(&user, "PreCheck").await?,
        INCOMPLETE,
        "gate.example.com",
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_pods_of_a_restore_in_a_full_quota_raise_no_alarm() -> Result<()> {
    let user = lab().await?;
    let quota = object(
        "v1",
        "ResourceQuota",
        "team",
        json!({"spec": {"hard": {"pods": "2"}}}),
    );
    let often = json!({"instance": {"steadyRequeue": "2s"}});
    user.create("OperatorRuntimeConfig", "default", often)
        .await?;
    user.protect(&App::shop().with(quota), json!({})).await?;
    pass(10).await;
    let before = recoverable(&user, "shop").await?;
    assert_eq!(before["status"], "True", "{before}");

    // Its pods stay until their image is there.
    user.apps("west")
        .refuse_image("docker.io/library/busybox:1.36", true);
    let trigger = json!({"trigger": {"manual": user.lab.clock.now()}});
    user.change("DataSync", "dr-ds-shop", trigger).await?;
    pass(150).await;
    assert_eq!(user.objects("west", "Pod", "shop").list("").await?.len(), 2);
    let during = recoverable(&user, "shop").await?;
    assert_eq!(during["reason"], "StandbyUpdating", "{during}");
    let events = user.hub("Event").list("").await?;
    assert!(events.iter().all(|it| it["reason"] != "StandbyIncomplete"));
    user.apps("west")
        .refuse_image("docker.io/library/busybox:1.36", false);
    user.in_state("DataSync", "dr-ds-shop", "Ready").await?;
    user.operate("shop", "failover", json!({})).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_taken_node_port_and_an_unserved_version_are_named() -> Result<()> {
    let user = lab().await?;
    let definition = |version: &str| {
        let schema = json!({"openAPIV3Schema": {"type": "object"}});
        let spec = json!({
            "group": "example.com", "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
            "versions": [{"name": version, "served": true, "storage": true, "schema": schema}],
        });
        object(
            "apiextensions.k8s.io/v1",
            "CustomResourceDefinition",
            "widgets.example.com",
            json!({"spec": spec}),
        )
    };
    user.apply("east", &definition("v2")).await?;
    user.apply("west", &definition("v1")).await?;
    let service = |name: &str| {
        object(
            "v1",
            "Service",
            name,
            json!({"spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 31080}]}}),
        )
    };
    user.install("west", &App::new("other").with(service("proxy")))
        .await?;
    let app = stateless("shop", json!({}))
        .with(service("web"))
        .with(object("example.com/v2", "Widget", "a", json!({})));
    user.deploy("east", &app).await?;
    user.create_instance("shop", json!({})).await?;
    user.in_state(INSTANCE, "shop", "Failed").await?;

    let seen = recoverable(&user, "shop").await?;
    says(
        &seen,
        INCOMPLETE,
        "Service other/proxy (cluster west) has its node port 31080",
    );
    says(
        &seen,
        INCOMPLETE,
        "does not serve widgets.example.com in version v2",
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_is_deleted_is_named_and_a_final_sync_restores_it() -> Result<()> {
    let user = protected_shop().await?;
    let held = json!({"metadata": {"name": "held", "finalizers": ["example.com/hold"]}});
    let maps = user.objects("west", "ConfigMap", "shop");
    maps.create(held).await?;
    user.objects("west", "Namespace", "").delete("shop").await?;
    says(
        &rechecked(&user).await?,
        INCOMPLETE,
        "Namespace shop (cluster west) is terminating since",
    );
    says(
        &refused_in(&user, "PreCheck").await?,
        INCOMPLETE,
        "terminating",
    );

    maps.patch("held", json!({"metadata": {"finalizers": null}}))
        .await?;
    says(
        &rechecked(&user).await?,
        INCOMPLETE,
        "no longer has shop/deployments/web, shop/statefulsets/db, PVC shop/data-db-0",
    );
    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(user.places("shop"), ["west"]);
    // The oracle has seen the volumes that this test deleted.
    let seen = user.testudo.oracle.take_violations();
    assert!(
        seen.iter().all(|v| v.contains("on west has no volume")),
        "{seen:?}"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_credential_without_the_permissions_says_so_and_blocks_nothing() -> Result<()> {
    let user = lab().await?;
    user.testudo.allow_forbidden(true);
    for site in ["east", "west"] {
        user.apply(site, &gold()).await?;
        let roles = user.objects(site, "ClusterRole", "");
        let role = roles.get("testudo").await?;
        let kept = items(&role["rules"]).filter(|rule| {
            !items(&rule["resources"]).any(|r| {
                [
                    "pods",
                    "priorityclasses",
                    "clusterrolebindings",
                    "resourcequotas",
                ]
                .contains(&text(r))
            })
        });
        let pods = json!({"apiGroups": [""], "resources": ["pods"], "verbs": ["list", "delete"]});
        roles
            .patch(
                "testudo",
                json!({"rules": Vec::from_iter(kept.chain([&pods]))}),
            )
            .await?;
    }
    user.protect(
        &stateless("shop", json!({"priorityClassName": "gold"})),
        json!({}),
    )
    .await?;
    let seen = recoverable(&user, "shop").await?;
    assert_eq!(seen["status"], "Unknown");
    says(
        &seen,
        "PermissionMissing",
        "cluster west may not create pods (as a dry run), get priorityclasses",
    );
    says(
        &seen,
        "PermissionMissing",
        "Run: kubectl --context east apply -f charts/testudo-access.yaml",
    );
    user.operate("shop", "failover", json!({"lossless": false}))
        .await?;
    Ok(())
}
