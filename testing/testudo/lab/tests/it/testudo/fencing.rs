//! Which workloads a failover stops and starts, and what it reports of the others.

use anyhow::Result;
use farshore_lab::objects::{condition, name_of, text};
use farshore_lab::simulators::apps::{WRITER, database, replicas};
use farshore_testudo_lab::{App, SITES, User};
use serde_json::{Value, json};

use super::data_sync::{has, says};
use super::{lab, pass};

const ORIGINAL: &str = "testudo.softcdata.com/original-replicas";

/// A workload of two pods without volumes.
fn stateless(api_version: &str, kind: &str, name: &str) -> Value {
    let labels = json!({"app": name});
    let selector = match kind {
        "ReplicationController" | "DeploymentConfig" => labels.clone(),
        _ => json!({"matchLabels": labels}),
    };
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": {
        "replicas": 2, "selector": selector,
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": "nginx"}]}},
    }})
}

/// It has the labels of the Deployment's pods, as a debug copy has.
fn bare_pod(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": "web"}}, "spec": {
        "containers": [{"name": "main", "image": "nginx"}],
    }})
}

async fn get(user: &User, cluster: &str, kind: &str, name: &str) -> Result<Value> {
    Ok(user.objects(cluster, kind, "shop").get(name).await?)
}

async fn pods(user: &User, cluster: &str) -> Result<usize> {
    Ok(user.objects(cluster, "Pod", "shop").list("").await?.len())
}

fn fence(status: &Value) -> Value {
    condition(&json!({"status": status}), "SourceFenced").clone()
}

/// Waits until the condition Recoverable names all of these.
async fn is_named(user: &User, names: &[&str]) -> Result<()> {
    let names_all = |instance: &Value| {
        let recoverable = condition(instance, "Recoverable");
        let message = text(&recoverable["message"]);
        recoverable["status"] == "False" && names.iter().all(|name| message.contains(name))
    };
    user.until_object(user.hub("DisasterInstance"), "shop", &names_all)
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn sets_rollouts_and_deployment_configs_are_held_moved_and_given_back() -> Result<()> {
    let user = lab().await?;
    for site in SITES {
        for kind in ["Rollout", "DeploymentConfig"] {
            user.apply(site, &replicas::definition(kind)).await?;
        }
    }
    pass(3).await;
    let held = [
        ("apps/v1", "ReplicaSet", "mailer"),
        ("v1", "ReplicationController", "queue"),
        ("argoproj.io/v1alpha1", "Rollout", "canary"),
        ("apps.openshift.io/v1", "DeploymentConfig", "legacy"),
    ];
    let mut app = App::shop();
    app.manifest("StatefulSet", "db")["spec"]["persistentVolumeClaimRetentionPolicy"] =
        json!({"whenScaled": "Delete"});
    app.manifests
        .extend(held.map(|(version, kind, name)| stateless(version, kind, name)));
    user.protect(&app, json!({})).await?;
    let runs_on = async |active: &str| -> Result<()> {
        for site in SITES {
            let (replicas, when_scaled, all) = if site == active {
                (2, "Delete", 10)
            } else {
                (0, "Retain", 0)
            };
            for (_, kind, name) in held {
                has(
                    &get(&user, site, kind, name).await?,
                    json!({"spec": {"replicas": replicas}}),
                );
            }
            let policy =
                json!({"persistentVolumeClaimRetentionPolicy": {"whenScaled": when_scaled}});
            has(
                &get(&user, site, "StatefulSet", "db").await?["spec"],
                policy,
            );
            assert_eq!(pods(&user, site).await?, all, "pods on {site}");
        }
        Ok(())
    };
    runs_on("east").await?;
    for (kind, own) in [("ReplicaSet", "mailer"), ("ReplicationController", "queue")] {
        let copies = user.objects("west", kind, "shop");
        let copies = copies.list("velero.io/restore-name").await?;
        assert_eq!(Vec::from_iter(copies.iter().map(name_of)), [own]);
    }

    let status = user
        .operate("shop", "failover", json!({"lossless": true}))
        .await?;
    has(&fence(&status), json!({"status": "True"}));
    runs_on("west").await?;

    user.operate("shop", "undo", json!({})).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    runs_on("east").await?;
    let given_back = get(&user, "east", "Rollout", "canary").await?;
    assert!(given_back["metadata"]["annotations"][ORIGINAL].is_null());
    Ok(())
}

/// Installs the kind Database with its permission on both sites, and one such object on east.
async fn install_database(user: &User) -> Result<()> {
    for site in SITES {
        database::install(&user.lab.cluster(site).sim).await?;
        let role = json!({"metadata": {"name": "databases"}, "rules": [
            {"apiGroups": ["lab.farshore.io"], "resources": ["databases"], "verbs": ["list", "patch"]},
        ]});
        user.objects(site, "ClusterRole", "").create(role).await?;
        let binding = json!({
            "metadata": {"name": "databases"},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "databases"},
            "subjects": [{"kind": "ServiceAccount", "name": "testudo", "namespace": "testudo-access"}],
        });
        user.objects(site, "ClusterRoleBinding", "")
            .create(binding)
            .await?;
    }
    let database = json!({"apiVersion": "lab.farshore.io/v1", "kind": "Database", "metadata": {"name": "pg"}, "spec": {"instances": 1}});
    user.install("east", &App::new("shop").with(database))
        .await?;
    pass(5).await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_listed_kind_is_held_through_its_scale_subresource_and_a_mistyped_one_is_named()
-> Result<()> {
    let user = lab().await?;
    install_database(&user).await?;
    let kinds = json!([{"resource": "databases.lab.farshore.io"}, {"resource": "database.lab.farshore.io"}]);
    user.create_instance("shop", json!({"holdKinds": kinds}))
        .await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    is_named(&user, &["database.lab.farshore.io"]).await?;
    assert_eq!(user.places("shop"), ["east"]);

    user.writing(false);
    let status = user.operate("shop", "failover", json!({})).await?;
    has(&fence(&status), json!({"status": "True"}));
    assert_eq!(user.places("shop"), ["west"]);
    assert_eq!(user.files("west", "shop"), user.files("east", "shop"));
    has(
        &get(&user, "east", "Database", "pg").await?,
        json!({"metadata": {"annotations": {ORIGINAL: "1"}}, "spec": {"instances": 0}}),
    );

    user.operate("shop", "undo", json!({})).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    assert_eq!(user.places("shop"), ["east"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_bare_pod_is_named_and_left_alone_and_does_not_prevent_a_rollback() -> Result<()> {
    let user = lab().await?;
    let app = App::new("shop").deployment("web").with(bare_pod("debug"));
    user.protect(&app, json!({})).await?;
    is_named(&user, &["Pod shop/debug"]).await?;

    user.apps("west").refuse_image(WRITER, true);
    let failover = user
        .begin("shop", "failover", json!({"timeoutMinutes": 2}))
        .await?;
    let status = user.ended(&failover).await?;
    has(
        &status,
        json!({"autoCancelTriggerStep": "CheckReplicas", "autoCancelStatus": "Completed"}),
    );
    user.rolled_out("east", "shop").await?;
    assert_eq!(user.places("shop"), ["east"]);

    user.apps("west").refuse_image(WRITER, false);
    user.operate("shop", "resume", json!({})).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    let status = user.operate("shop", "failover", json!({})).await?;
    has(
        &fence(&status),
        json!({"status": "False", "reason": "UnheldPodsRunning"}),
    );
    assert!(
        text(&status["message"]).contains("Pod shop/debug"),
        "{status:#}"
    );
    has(
        &get(&user, "east", "Pod", "debug").await?,
        json!({"status": {"phase": "Running"}}),
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn production_runs_on_while_a_pod_or_an_autoscaler_could_write_after_the_stop() -> Result<()>
{
    let user = lab().await?;
    let mut writer = bare_pod("import");
    writer["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/data"}]);
    writer["spec"]["volumes"] =
        json!([{"name": "data", "persistentVolumeClaim": {"claimName": "web"}}]);
    let keda = json!({"metadata": {"name": "keda-hpa-web", "ownerReferences": [
        {"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "name": "orders", "uid": "1", "controller": true},
    ]}, "spec": {"maxReplicas": 3, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}}});
    let app = App::new("shop").deployment("web");
    user.deploy("east", &app).await?;
    let east = |kind| user.objects("east", kind, "shop");
    writer["spec"]["nodeName"] = east("Pod").list("").await?[0]["spec"]["nodeName"].clone();
    east("Pod").create(writer).await?;
    east("HorizontalPodAutoscaler").create(keda).await?;
    user.create_instance("shop", json!({})).await?;
    is_named(&user, &["Pod shop/import", "ScaledObject shop/orders"]).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;

    let failover = user.begin("shop", "failover", json!({})).await?;
    for (named, kind, name) in [
        (
            "ScaledObject shop/orders",
            "HorizontalPodAutoscaler",
            "keda-hpa-web",
        ),
        ("stop Pod shop/import", "Pod", "import"),
    ] {
        user.until("DisasterOperation", &failover, |s| {
            text(&s["message"]).contains(named)
        })
        .await?;
        pass(5).await;
        has(
            &get(&user, "east", "Deployment", "web").await?,
            json!({"spec": {"replicas": 1}}),
        );
        east(kind).delete(name).await?;
    }
    let status = user.ended(&failover).await?;
    has(&status, json!({"state": "Completed"}));
    has(&fence(&status), json!({"status": "True"}));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_workload_that_the_target_may_not_start_is_not_stopped() -> Result<()> {
    let user = lab().await?;
    install_database(&user).await?;
    let kinds = json!([{"resource": "databases.lab.farshore.io"}]);
    user.create_instance("shop", json!({"holdKinds": kinds}))
        .await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    user.testudo.allow_forbidden(true);
    user.objects("west", "ClusterRoleBinding", "")
        .delete("databases")
        .await?;
    let failover = user.begin("shop", "failover", json!({})).await?;
    let status = user.ended(&failover).await?;
    has(&status, json!({"autoCancelTriggerStep": "PreCheck"}));
    says(
        &status,
        "StandbyIncomplete",
        "databases.lab.farshore.io on cluster west",
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_failover_gives_up_on_a_workload_that_is_scaled_up_again() -> Result<()> {
    let user = lab().await?;
    user.protect(&App::new("shop").deployment("web"), json!({}))
        .await?;
    // Its pod outlasts the stop, as that of a slow application does.
    let pods = user.objects("east", "Pod", "shop");
    let pod = pods.list("").await?.remove(0);
    pods.patch(
        name_of(&pod),
        json!({"metadata": {"finalizers": ["example.com/slow"]}}),
    )
    .await?;
    let failover = user.begin("shop", "failover", json!({})).await?;
    user.until("DisasterOperation", &failover, |s| {
        text(&s["message"]).contains("to terminate")
    })
    .await?;
    pass(40).await;
    let deployments = user.objects("east", "Deployment", "shop");
    deployments
        .patch("web", json!({"spec": {"replicas": 1}}))
        .await?;
    let status = user.ended(&failover).await?;
    has(&status, json!({"autoCancelStatus": "Completed"}));
    says(
        &status,
        "StepFailed",
        "Deployment shop/web does not stay stopped",
    );
    has(
        &deployments.get("web").await?,
        json!({"spec": {"replicas": 1}}),
    );
    Ok(())
}
