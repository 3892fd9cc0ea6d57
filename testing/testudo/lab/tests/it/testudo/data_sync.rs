//! What DataSync and ResourceSync do beyond (S3).

use farshore_lab::objects::{items, name_of, text};
use farshore_testudo_lab::{App, User};
use serde_json::{Value, json};

use super::{lab, protected_shop};

pub(super) const DATA: &str = "dr-ds-shop";
const RESOURCES: &str = "dr-rs-shop";
const BACKUPS: &str = "testudo.softcdata.com/app-backup-name=ds-dr-ds-shop";

/// Asserts that an object has all that `part` has.
#[track_caller]
pub(super) fn has(object: &Value, part: Value) {
    for (key, wanted) in part.as_object().expect("an object") {
        match wanted {
            Value::Object(_) => has(&object[key], wanted.clone()),
            _ => assert_eq!(&object[key], wanted, "{key} of {object:#}"),
        }
    }
}

#[track_caller]
pub(super) fn says(status: &Value, reason: &str, words: &str) {
    assert!(
        status["reason"] == reason && text(&status["message"]).contains(words),
        "{status:#}"
    );
}

pub(super) async fn list(user: &User, cluster: &str, kind: &str, labels: &str) -> Vec<Value> {
    user.objects(cluster, kind, "")
        .list(labels)
        .await
        .expect("the cluster answers")
}

async fn on_west(user: &User, kind: &str, name: &str) -> Value {
    user.objects("west", kind, "shop")
        .get(name)
        .await
        .expect("west answers")
}

/// Runs a DataSync while the writers rest: it must leave the same files on both sides, and no pod.
pub(super) async fn arrives(user: &User) -> Value {
    user.writing(false);
    let status = user.sync("DataSync", DATA).await.expect("the run ends");
    has(&status, json!({"state": "Ready", "torn": null}));
    assert_eq!(user.files("west", "shop"), user.files("east", "shop"));
    assert!(
        list(user, "west", "Pod", "trafficless=true")
            .await
            .is_empty()
    );
    user.writing(true);
    status
}

#[tokio::test(start_paused = true)]
async fn deleted_files_vanish_an_emptied_volume_is_emptied_and_old_runs_are_pruned() {
    let user = protected_shop().await.unwrap();
    user.change("DataSync", DATA, json!({"keepBackups": 1}))
        .await
        .unwrap();
    let db = user.volume("east", "shop", "data-db-0").unwrap();
    db.write("wal/1", "segment", user.lab.clock.now());
    let pruned = arrives(&user).await;
    db.with(|files| files.remove("wal/1"));
    user.volume("east", "shop", "web")
        .unwrap()
        .with(|files| files.clear());
    let status = arrives(&user).await;
    assert!(
        items(&status["volumes"]).all(|v| v["removedFiles"].as_i64() > Some(0)),
        "{status:#}"
    );
    has(
        &status["volumes"][1],
        json!({"pvc": "web", "files": 0, "state": "Verified"}),
    );

    let (backup, restore) = (
        text(&pruned["lastBackupName"]),
        text(&pruned["lastRestoreName"]),
    );
    user.until_object(user.hub("AppRestore"), restore, &Value::is_null)
        .await
        .unwrap();
    for (cluster, kind, name) in [
        ("east", "Backup", backup),
        ("west", "Backup", backup),
        ("west", "Restore", &format!("res-{restore}")),
    ] {
        user.until_object(user.objects(cluster, kind, "velero"), name, &Value::is_null)
            .await
            .unwrap();
    }
    assert_eq!(
        list(&user, "east", "Backup", BACKUPS).await.len(),
        2,
        "the latest, and the first of the hour"
    );
}

#[tokio::test(start_paused = true)]
async fn data_arrives_through_a_pod_that_could_not_run_on_the_standby() {
    let user = lab().await.unwrap();
    let mut app = App::shop();
    for kind in ["ConfigMap", "Secret", "ServiceAccount"] {
        app.manifests.insert(
            0,
            json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "local"}}),
        );
    }
    user.apply("east", &json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "high"}, "value": 9})).await.unwrap();
    for node in list(&user, "east", "Node", "").await {
        user.objects("east", "Node", "")
            .patch(
                name_of(&node),
                json!({"metadata": {"labels": {"site": "east"}}}),
            )
            .await
            .unwrap();
    }
    let spec = app.pod_spec("Deployment", "web");
    *spec = json!({
        "serviceAccountName": "local", "priorityClassName": "high", "nodeSelector": {"site": "east"},
        "initContainers": [{"name": "migrate", "image": "private/tools"}],
        "containers": [
            {
                "name": "proxy", "image": "private/tools", "args": ["--serve"],
                "ports": [{"containerPort": 80, "hostPort": 80}], "livenessProbe": {"tcpSocket": {"port": 80}},
                "envFrom": [{"secretRef": {"name": "local"}}],
                "volumeMounts": [{"name": "config", "mountPath": "/config"}, {"name": "tmp", "mountPath": "/tmp"}],
            },
            spec["containers"][0],
        ],
        "volumes": [spec["volumes"][0], {"name": "config", "configMap": {"name": "local"}}, {"name": "tmp", "emptyDir": {}}],
    });
    user.apps("west").refuse_image("private/tools", true);
    user.testudo
        .site("west")
        .velero
        .switch(|s| s.inject_init_container = Some("istio-init".into()));
    let mut class = list(&user, "east", "StorageClass", "").await.remove(0);
    let mapping = json!({"sourceClass": name_of(&class), "targetClass": "cheap"});
    let hook = json!({"name": "check", "labelSelector": {"matchLabels": {"app": "db"}}, "postHooks": [{"exec": {"command": ["true"]}}]});
    user.deploy("east", &app).await.unwrap();
    let instance = json!({
        "veleroHooks": {"dataRestore": {"resources": [hook]}},
        "restorePolicy": {
            "resourceSelection": {"excludedResources": ["configmaps", "secrets", "serviceaccounts"]},
            "execution": {"existingResourcePolicy": "None"},
            "storageClassMapping": {"strictTargetValidation": true, "mappings": [mapping]},
        },
    });
    user.create_instance("shop", instance).await.unwrap();
    says(
        &user.in_state("DataSync", DATA, "Failed").await.unwrap(),
        "BuildRestoreSpecFailed",
        "cheap",
    );
    class["metadata"] = json!({"name": "cheap"});
    user.objects("west", "StorageClass", "")
        .create(class)
        .await
        .unwrap();

    let status = arrives(&user).await;
    has(
        &status["lastSuccess"]["restoreHookStatus"],
        json!({"hooksAttempted": 1}),
    );
    has(
        &on_west(&user, "PersistentVolumeClaim", "web").await,
        json!({"spec": {"storageClassName": "cheap"}}),
    );
    assert!(
        on_west(&user, "ConfigMap", "local").await.is_null()
            && user.apps("west").starts().is_empty()
    );
}

#[tokio::test(start_paused = true)]
async fn the_skeleton_is_held_still_follows_the_source_and_outlives_its_namespace() {
    let user = lab().await.unwrap();
    let object = |api: &str, kind: &str, spec: Value| json!({"apiVersion": api, "kind": kind, "metadata": {"name": "x"}, "spec": spec});
    let pod = |restart: &str| json!({"metadata": {"labels": {"app": "x"}}, "spec": {"restartPolicy": restart, "containers": [{"name": "x", "image": "x"}]}});
    let settings = |value: &str| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "shop", "name": "x"}, "immutable": true, "data": {"a": value}});
    let app = App::shop()
        .with(object(
            "apps/v1",
            "DaemonSet",
            json!({"selector": {"matchLabels": {"app": "x"}}, "template": pod("Always")}),
        ))
        .with(object(
            "batch/v1",
            "CronJob",
            json!({"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": pod("Never")}}}),
        ))
        .with(object(
            "batch/v1",
            "Job",
            json!({"suspend": true, "template": pod("Never")}),
        ))
        .with(settings("1"));
    user.protect(&app, json!({})).await.unwrap();
    let east = |kind| user.objects("east", kind, "shop");
    east("StatefulSet")
        .patch("db", json!({"spec": {"replicas": 2, "minReadySeconds": 3}}))
        .await
        .unwrap();
    user.testudo
        .site("west")
        .velero
        .switch(|s| _ = s.vanish_before_update.insert("replicasets.apps".into()));
    has(
        &user.sync("ResourceSync", RESOURCES).await.unwrap(),
        json!({"state": "Ready"}),
    );
    has(
        &on_west(&user, "StatefulSet", "db").await["spec"],
        json!({"replicas": 0, "minReadySeconds": 3}),
    );
    has(
        &on_west(&user, "CronJob", "x").await["spec"],
        json!({"suspend": true}),
    );
    assert!(
        user.objects("west", "Pod", "shop")
            .list("")
            .await
            .unwrap()
            .is_empty()
    );

    // Velero only warns of an update that is refused.
    east("ConfigMap").delete("x").await.unwrap();
    user.apply("east", &settings("2")).await.unwrap();
    has(
        &user.sync("ResourceSync", RESOURCES).await.unwrap(),
        json!({"state": "Ready"}),
    );
    assert_eq!(on_west(&user, "ConfigMap", "x").await["data"]["a"], "2");

    east("Namespace").delete("shop").await.unwrap();
    for (kind, name) in [("DataSync", DATA), ("ResourceSync", RESOURCES)] {
        says(
            &user.sync(kind, name).await.unwrap(),
            "DependencyFailed",
            "namespace shop",
        );
    }
    let record = user
        .hub("ConfigMap")
        .get("replicas-dr-rs-shop")
        .await
        .unwrap();
    assert_eq!(
        serde_json::from_str::<Value>(text(&record["data"]["replicas"])).unwrap(),
        json!({"shop/deployments/web": 1, "shop/statefulsets/db": 2, "shop/daemonsets/x": 1, "shop/cronjobs/x": 1, "shop/jobs/x": 0})
    );
}

#[tokio::test(start_paused = true)]
async fn a_users_own_app_restore_is_verified_and_shows_a_failed_validation_at_once() {
    let user = protected_shop().await.unwrap();
    let backup = &user.status("DataSync", DATA).await.unwrap()["lastBackupName"];
    let template =
        json!({"namespaceMapping": {"shop": "copy"}, "existingResourcePolicy": "Replace"});
    let created = user
        .create(
            "AppRestore",
            "mine",
            json!({"cluster": "east", "backupSource": backup, "template": template}),
        )
        .await
        .unwrap();
    says(
        &user.in_state("AppRestore", "mine", "Failed").await.unwrap(),
        "RestoreFailed",
        "FailedValidation",
    );
    let action = json!({"type": "Retry", "requestAt": created["metadata"]["creationTimestamp"]});
    user.change(
        "AppRestore",
        "mine",
        json!({"action": action, "template": {"existingResourcePolicy": "None"}}),
    )
    .await
    .unwrap();
    let status = user
        .in_state("AppRestore", "mine", "Succeeded")
        .await
        .unwrap();
    has(
        &status["volumes"][0],
        json!({"namespace": "copy", "state": "Verified"}),
    );
    user.delete("AppRestore", "mine").await.unwrap();
    assert_eq!(
        user.objects("east", "Pod", "copy")
            .list("")
            .await
            .unwrap()
            .len(),
        2
    );
}

#[tokio::test(start_paused = true)]
async fn the_claim_of_an_ephemeral_volume_does_not_stay_on_the_standby() {
    let user = protected_shop().await.unwrap();
    let pod = user
        .objects("east", "Pod", "shop")
        .get("db-0")
        .await
        .unwrap();
    let mut claim = App::new("shop").claim("db-0-tmp").manifests.remove(0);
    claim["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "v1", "kind": "Pod", "name": "db-0", "uid": pod["metadata"]["uid"]}]);
    let claims = |cluster| user.objects(cluster, "PersistentVolumeClaim", "shop");
    claims("east").create(claim).await.unwrap();
    has(
        &user.sync("DataSync", DATA).await.unwrap(),
        json!({"state": "Ready", "conditions": null}),
    );
    user.until_object(claims("west"), "db-0-tmp", &Value::is_null)
        .await
        .unwrap();
}
