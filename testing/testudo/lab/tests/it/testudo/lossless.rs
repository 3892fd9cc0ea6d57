//! Lossless failovers of an application that writes all the time.

use anyhow::Result;
use farshore_lab::objects::{condition, items, name_of, text};
use farshore_lab::scenario::{engine, slow_down, until};
use farshore_lab::simulators::apps::WRITER;
use farshore_testudo_lab::{App, User};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::operations::reaches;
use super::{CheckedUser, lab, pass};

const INSTANCE: &str = "DisasterInstance";
const OPERATION: &str = "DisasterOperation";
const SOURCE_PODS: &str = "testudo.softcdata.com/last-sync";

fn lossless() -> Value {
    json!({"lossless": true})
}

async fn protected_db() -> Result<CheckedUser> {
    let user = lab().await?;
    user.protect(&App::new("shop").stateful_set("db", 1), json!({}))
        .await?;
    user.share_mounts("shop").await?;
    Ok(user)
}

/// The PVCs on which the application last started on `target` with other contents than the stopped `source` has.
fn lost(user: &User, source: &str, target: &str) -> Vec<String> {
    let starts = user.apps(target).starts();
    let mut left = user.files(source, "shop");
    assert!(!left.is_empty());
    left.retain(|claim, files| {
        let start = starts.iter().rfind(|start| start.claim == *claim);
        start.is_none_or(|start| start.found != *files)
    });
    left.into_keys().collect()
}

/// The status of the condition `Lossless`.
fn verdict(status: &Value) -> String {
    text(&condition(&json!({"status": status}), "Lossless")["status"]).into()
}

fn step<'a>(status: &'a Value, name: &str) -> &'a Value {
    items(&status["steps"])
        .find(|step| step["name"] == name)
        .unwrap()
}

async fn source_pods(user: &User, cluster: &str) -> Result<Vec<Value>> {
    Ok(user
        .objects(cluster, "Pod", "shop")
        .list(SOURCE_PODS)
        .await?)
}

/// The probe pod has the same label, and may still be terminating.
async fn has_source_pod(user: &User) -> Result<bool> {
    let pods = source_pods(user, "east").await?;
    Ok(pods.iter().any(|pod| name_of(pod) == "last-sync-data-db-0"))
}

async fn until_no_source_pod(user: &User) -> Result<()> {
    until("the deletion of the source pods", async || {
        Ok(source_pods(user, "east").await?.is_empty())
    })
    .await
}

/// Begins a lossless failover, and holds its last backup in Velero.
async fn in_last_backup(user: &User, more: Value) -> Result<String> {
    let name = user
        .begin(
            "shop",
            "failover",
            farshore_chart::merged(&lossless(), &more),
        )
        .await?;
    reaches(user, &name, "ScaleDownSource").await?;
    hold_backups(user, true);
    user.in_state("DataSync", "dr-ds-shop", "InProgress")
        .await?;
    assert!(user.places("shop").is_empty());
    assert!(!source_pods(user, "east").await?.is_empty());
    Ok(name)
}

fn hold_backups(user: &User, on: bool) {
    let velero = &user.testudo.site("east").velero;
    velero.switch(|s| s.hold_backups_in = on.then(|| "InProgress".into()));
}

async fn is_back_on_east(user: &User) -> Result<()> {
    let status = user.in_state(INSTANCE, "shop", "Protected").await?;
    assert_eq!(status["primaryCluster"], "east");
    assert_eq!(user.places("shop"), ["east"]);
    assert_eq!(source_pods(user, "east").await?, [] as [Value; 0]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_failover_loses_writes_only_if_it_opts_out() -> Result<()> {
    let user = lab().await?;
    user.protect(&App::shop(), json!({})).await?;
    let plain = user
        .operate("shop", "failover", json!({"lossless": false}))
        .await?;
    assert_eq!(lost(&user, "east", "west"), ["data-db-0", "web"]);
    assert_eq!((items(&plain["steps"]).len(), &*verdict(&plain)), (7, ""));
    user.operate("shop", "reprotect", json!({})).await?;
    user.in_state(INSTANCE, "shop", "Protected").await?;

    let instance = user.hub(INSTANCE).get("shop").await?;
    let estimate = text(&condition(&instance, "ExpectedDowntime")["message"]);
    assert!(
        estimate.contains("stops the application for about"),
        "{instance}"
    );
    let name = user.begin("shop", "failover", json!({})).await?;
    reaches(&user, &name, "ScaleUpTarget").await?;
    assert_eq!(source_pods(&user, "west").await?, [] as [Value; 0]);
    let status = user.ended(&name).await?;
    assert_eq!(verdict(&status), "True", "{status}");
    assert_eq!(lost(&user, "west", "east"), [] as [&str; 0]);
    assert!(text(&step(&status, "PreCheck")["message"]).contains(estimate));
    assert!(
        text(&status["recoveryPoint"]) >= text(&step(&status, "ScaleDownSource")["completionTime"])
    );

    user.operate("shop", "undo", json!({})).await?;
    user.in_state(INSTANCE, "shop", "Protected").await?;
    assert_eq!(user.places("shop"), ["west"]);
    Ok(())
}

/// The runs of the objects in a failover's final sync and in its last sync.
async fn last_object_runs(user: &User) -> Result<[Value; 2]> {
    let status = user.status("ResourceSync", "dr-rs-shop").await?;
    let runs = Vec::from_iter(items(&status["history"]).cloned());
    assert_eq!(runs.last(), Some(&status["lastSuccess"]));
    Ok(runs.last_chunk().unwrap().clone())
}

#[tokio::test(start_paused = true)]
async fn objects_that_the_stop_has_not_changed_add_nothing_to_the_downtime() -> Result<()> {
    let user = lab().await?;
    let labels = json!({"app": "logs"});
    let logs = json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "logs"}, "spec": {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": "logs"}]}},
    }});
    user.protect(&App::shop().with(logs), json!({})).await?;
    let name = in_last_backup(&user, json!({})).await?;
    pass(20).await;
    let objects = user.status("ResourceSync", "dr-rs-shop").await?;
    assert_eq!(
        objects["state"], "Ready",
        "they must not be ahead of the data"
    );
    hold_backups(&user, false);
    assert_eq!(verdict(&user.ended(&name).await?), "True");
    let [before, last] = last_object_runs(&user).await?;
    assert_ne!(before["backupName"], last["backupName"]);
    assert_eq!(before["restoreName"], last["restoreName"]);
    assert_eq!(user.places("shop"), ["west"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_secret_that_changes_during_the_stop_arrives() -> Result<()> {
    let user = lab().await?;
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "state"}, "data": {"clean": "bm8="}});
    let app = App::new("shop").stateful_set("db", 1).with(secret);
    user.protect(&app, json!({})).await?;
    let name = in_last_backup(&user, json!({})).await?;
    let secrets = |cluster| user.objects(cluster, "Secret", "shop");
    let change = json!({"data": {"clean": "eWVz"}});
    secrets("east").patch("state", change.clone()).await?;
    hold_backups(&user, false);
    assert_eq!(verdict(&user.ended(&name).await?), "True");
    assert_eq!(secrets("west").get("state").await?["data"], change["data"]);
    let [before, last] = last_object_runs(&user).await?;
    assert_ne!(before["restoreName"], last["restoreName"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_update_that_the_standby_refused_in_the_final_sync_is_repeated() -> Result<()> {
    let user = lab().await?;
    let ports = |port: u16| json!({"selector": {"app": "db"}, "ports": [{"port": port}]});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "db"}, "spec": ports(1)});
    let app = App::new("shop").stateful_set("db", 1).with(service);
    user.protect(&app, json!({})).await?;
    let webhooks = user.objects("west", "ValidatingWebhookConfiguration", "");
    let down = json!({"metadata": {"name": "down"}, "webhooks": [{
        "name": "down.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"service": {"namespace": "shop", "name": "gone"}},
        "matchConditions": [{"name": "edited", "expression": "object.spec.ports[0].port == 2"}],
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["services"], "operations": ["UPDATE"]}],
    }]});
    webhooks.create(down).await?;
    let services = |cluster| user.objects(cluster, "Service", "shop");
    let port =
        async || anyhow::Ok(services("west").get("db").await?["spec"]["ports"][0]["port"].take());
    services("east")
        .patch("db", json!({"spec": ports(2)}))
        .await?;

    let name = in_last_backup(&user, json!({})).await?;
    assert_eq!(port().await?, 1);
    webhooks.delete("down").await?;
    hold_backups(&user, false);
    assert_eq!(verdict(&user.ended(&name).await?), "True");
    assert_eq!(port().await?, 2);
    Ok(())
}

/// An application whose PVCs are selected only through its pods, under everything that can refuse or misuse another pod.
fn demanding() -> App {
    let object = |kind: &str, name: &str, spec: Value| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    let mut app = App::shop()
        .claim("cache")
        .with(object("Service", "all", json!({"selector": {"part-of": "shop"}, "publishNotReadyAddresses": true, "ports": [{"port": 80}]})))
        .with(object("ResourceQuota", "full", json!({"hard": {"pods": "2", "limits.memory": "64Mi"}})));
    for (kind, name) in [("StatefulSet", "db"), ("Deployment", "web")] {
        let workload = app.manifest(kind, name);
        workload["metadata"]["labels"]["part-of"] = json!("shop");
        workload["spec"]["template"]["metadata"]["labels"]["part-of"] = json!("shop");
        let spec = app.pod_spec(kind, name);
        spec["securityContext"] = json!({"runAsNonRoot": true, "fsGroup": 999, "seccompProfile": {"type": "RuntimeDefault"}});
        spec["imagePullSecrets"] = json!([{"name": "registry"}]);
        spec["nodeSelector"] = json!({"kubernetes.io/os": "linux"});
        let container = &mut spec["containers"][0];
        container["securityContext"] =
            json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
        container["resources"] = json!({"limits": {"memory": "32Mi"}});
    }
    let db = &mut app.manifest("StatefulSet", "db")["spec"];
    db["persistentVolumeClaimRetentionPolicy"] = json!({"whenScaled": "Delete"});
    db["volumeClaimTemplates"][0]["spec"]["accessModes"] = json!(["ReadWriteOncePod"]);
    db["template"]["metadata"]["annotations"] =
        json!({"pre.hook.backup.velero.io/command": "[\"true\"]"});
    let web = &mut app.manifest("Deployment", "web")["spec"]["template"];
    web["metadata"]["annotations"] = json!({"backup.velero.io/backup-volumes-excludes": "cache"});
    let push = |list: &mut Value, item| list.as_array_mut().unwrap().push(item);
    push(
        &mut web["spec"]["volumes"],
        json!({"name": "cache", "persistentVolumeClaim": {"claimName": "cache"}}),
    );
    push(
        &mut web["spec"]["containers"][0]["volumeMounts"],
        json!({"name": "cache", "mountPath": "/cache"}),
    );
    app
}

#[tokio::test(start_paused = true)]
async fn source_pods_fit_where_the_application_did_and_take_neither_its_traffic_nor_its_backup_hooks()
-> Result<()> {
    let user = lab().await?;
    let exec = json!([{"exec": {"container": "main", "command": ["true"]}}]);
    let instance = json!({
        "labelSelector": {"matchLabels": {"part-of": "shop"}},
        "veleroHooks": {
            "dataBackup": {"resources": [{"name": "freeze", "pre": exec}]},
            "dataRestore": {"resources": [{"name": "check", "labelSelector": {"matchLabels": {"app": "db"}}, "postHooks": exec}]},
        },
    });
    user.protect(&demanding(), instance).await?;
    let restricted =
        json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    user.objects("east", "Namespace", "")
        .patch("shop", restricted)
        .await?;

    let name = in_last_backup(&user, json!({})).await?;
    let pods = source_pods(&user, "east").await?;
    assert_eq!(
        pods.iter().map(name_of).collect::<Vec<_>>(),
        ["last-sync-cache", "last-sync-data-db-0"]
    );
    assert_eq!(
        user.objects("east", "Pod", "shop")
            .list("part-of")
            .await?
            .len(),
        0
    );
    for pod in &pods {
        assert!(pod["metadata"]["ownerReferences"].is_null());
        let spec = &pod["spec"];
        assert_eq!(spec["imagePullSecrets"][0]["name"], "registry");
        assert_eq!(spec["nodeSelector"]["kubernetes.io/os"], "linux");
        assert_eq!(spec["securityContext"]["fsGroup"], 999);
        assert_eq!(
            spec["securityContext"]["fsGroupChangePolicy"],
            "OnRootMismatch"
        );
        assert_eq!(
            spec["containers"][0]["volumeMounts"][0],
            json!({"name": "data", "mountPath": "/data", "readOnly": true})
        );
    }
    hold_backups(&user, false);
    let status = user.ended(&name).await?;
    assert_eq!(lost(&user, "east", "west"), ["cache"], "{status}");
    assert_eq!(verdict(&status), "False");
    for message in [&status["message"], &step(&status, "PreCheck")["message"]] {
        let warning = "PVC shop/cache is excluded from backups, and no backup hook runs";
        assert!(text(message).contains(warning), "{message}");
    }
    let sync = user.status("DataSync", "dr-ds-shop").await?;
    // Without its backup hook, a restore hook would load an old dump.
    let hooks = |run: &Value| {
        ["backupHookStatus", "restoreHookStatus"]
            .map(|of| run[of]["hooksAttempted"].as_i64().unwrap_or(0))
    };
    assert_eq!(
        items(&sync["history"]).map(hooks).collect::<Vec<_>>(),
        [[2, 1], [2, 1], [0, 0]]
    );
    let db = user
        .objects("west", "StatefulSet", "shop")
        .get("db")
        .await?;
    assert_eq!(
        db["spec"]["persistentVolumeClaimRetentionPolicy"]["whenScaled"],
        "Delete"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_pvc_without_a_pod_is_copied_if_a_workload_mounts_it_and_named_otherwise() -> Result<()> {
    let user = lab().await?;
    let mut app = App::new("shop")
        .stateful_set("db", 2)
        .claim("orphan")
        .deployment("stranded");
    app.manifest("Deployment", "stranded")["spec"]["replicas"] = json!(0);
    app.pod_spec("Deployment", "stranded")["nodeSelector"] = json!({"zone": "gone"});
    user.deploy("east", &app).await?;
    let sets = user.objects("east", "StatefulSet", "shop");
    sets.patch("db", json!({"spec": {"replicas": 1}})).await?;
    user.until_object(user.objects("east", "Pod", "shop"), "db-1", &Value::is_null)
        .await?;
    user.create_instance("shop", json!({"copyUnmountedVolumes": false}))
        .await?;
    user.in_state(INSTANCE, "shop", "Protected").await?;

    let status = user.operate("shop", "failover", lossless()).await?;
    let expected = text(&step(&status, "PreCheck")["message"]);
    assert!(
        expected.contains("PVC shop/data-db-1, shop/stranded, which no pod mounts"),
        "{expected}"
    );
    assert!(
        expected.contains("PVC shop/orphan cannot be copied"),
        "{expected}"
    );
    assert_eq!(verdict(&status), "False");
    let message = text(&status["message"]);
    assert!(
        message.contains("could not copy PVC shop/orphan, shop/stranded.")
            && !message.contains("data-db-1"),
        "{message}"
    );
    let [east, west] =
        ["east", "west"].map(|cluster| user.files(cluster, "shop")["data-db-1"].clone());
    assert!(east.files > 0 && east == west);

    // A sync would overwrite the stranded PVC once west mounts its own.
    let refused = user.begin("shop", "reprotect", json!({})).await?;
    let status = user.ended(&refused).await?;
    assert_eq!(status["reason"], "UndoPointFailed");
    assert_eq!(status["undoPoint"]["skipped"], json!(["shop/stranded"]));
    let consent = json!({"discardWritesOn": "east"});
    user.operate("shop", "reprotect", consent).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_lossless_failback_spares_the_pvc_that_the_failover_left_behind() -> Result<()> {
    let user = lab().await?;
    user.deploy("east", &App::new("shop").stateful_set("db", 2))
        .await?;
    let sets = user.objects("east", "StatefulSet", "shop");
    sets.patch("db", json!({"spec": {"replicas": 1}})).await?;
    user.until_object(user.objects("east", "Pod", "shop"), "db-1", &Value::is_null)
        .await?;
    user.create_instance("shop", json!({"copyUnmountedVolumes": false}))
        .await?;
    user.in_state(INSTANCE, "shop", "Protected").await?;
    let only_data = || user.files("east", "shop")["data-db-1"].clone();
    let before = only_data();

    user.operate("shop", "failover", json!({"lossless": false}))
        .await?;
    user.operate("shop", "reprotect", json!({})).await?;
    let status = user.operate("shop", "failover", lossless()).await?;
    assert!(before.files > 0 && before == only_data());
    assert_eq!(verdict(&status), "False");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn what_would_fail_the_last_sync_is_refused_before_anything_stops() -> Result<()> {
    let user = protected_db().await?;
    let pods = user.objects("east", "Pod", "shop");
    let uid = pods.get("db-0").await?["metadata"]["uid"].clone();
    let refused = async |kind: &str, more: Value, why: &str| {
        let status = user.ended(&user.begin("shop", kind, more).await?).await?;
        assert!(text(&status["message"]).contains(why), "{why}: {status}");
        assert!(
            kind != "failover" || status["autoCancelMode"] == "DirectRollback",
            "{status}"
        );
        assert_eq!(verdict(&status), "");
        pass(5).await;
        assert_eq!(pods.get("db-0").await?["metadata"]["uid"], uid);
        is_back_on_east(&user).await
    };
    refused("pause", lossless(), "applies only to a failover").await?;
    refused(
        "failover",
        json!({"lossless": true, "skipScaleDownSource": true}),
        "skipScaleDownSource",
    )
    .await?;

    user.apps("east")
        .refuse_image("docker.io/library/busybox:1.36", true);
    refused("failover", lossless(), "ImagePullBackOff").await?;
    user.apps("east")
        .refuse_image("docker.io/library/busybox:1.36", false);

    let quotas = user.objects("east", "ResourceQuota", "shop");
    quotas
        .create(json!({"metadata": {"name": "lowered"}, "spec": {"hard": {"pods": "0"}}}))
        .await?;
    pass(3).await;
    refused("failover", lossless(), "exceeded quota: lowered").await?;
    quotas.delete("lowered").await?;

    let level = |level: Value| json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": level}}});
    let namespaces = user.objects("east", "Namespace", "");
    namespaces.patch("shop", level(json!("restricted"))).await?;
    refused("failover", lossless(), "PodSecurity").await?;
    namespaces.patch("shop", level(Value::Null)).await?;

    // A credential that may not create pods.
    user.testudo.allow_forbidden(true);
    let roles = user.objects("east", "ClusterRole", "");
    let mut rules = roles.get("testudo").await?["rules"].clone();
    for rule in rules.as_array_mut().unwrap() {
        if rule["resources"] == json!(["pods"]) {
            rule["verbs"] = json!(["list", "delete"]);
        }
    }
    roles.patch("testudo", json!({"rules": rules})).await?;
    refused(
        "failover",
        lossless(),
        "apply -f charts/testudo-access.yaml",
    )
    .await?;
    let forced = user
        .operate("shop", "failover", json!({"lossless": true, "force": true}))
        .await?;
    assert_eq!(verdict(&forced), "False");
    assert!(text(&forced["message"]).contains("is not lossless"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_source_runs_again_when_the_last_sync_fails_times_out_or_is_overtaken_by_a_writer()
-> Result<()> {
    let user = protected_db().await?;
    let rolled_back = async |name: &str, reason: &str, why: &str| {
        let status = user.ended(name).await?;
        assert_eq!(
            [
                &status["reason"],
                &status["autoCancelTriggerStep"],
                &status["autoCancelStatus"]
            ],
            [reason, "Sync", "Completed"],
            "{status}"
        );
        assert!(text(&status["message"]).contains(why), "{status}");
        user.rolled_out("east", "shop").await
    };
    let quick = json!({"skipFinalSync": true, "timeoutMinutes": 2});

    let name = in_last_backup(&user, quick.clone()).await?;
    let west = &user.testudo.site("west").velero;
    west.switch(|s| s.fail_volume_restores = ["*".into()].into());
    hold_backups(&user, false);
    rolled_back(&name, "SyncFailed", "The standby on west is inconsistent").await?;
    west.switch(|s| s.fail_volume_restores.clear());
    is_back_on_east(&user).await?;
    assert!(user.status("DataSync", "dr-ds-shop").await?["torn"].is_null());

    let name = in_last_backup(&user, quick.clone()).await?;
    rolled_back(&name, "TimeoutExceeded", "Timed out after 2 min").await?;
    hold_backups(&user, false);
    is_back_on_east(&user).await?;

    let name = in_last_backup(&user, quick).await?;
    let sets = user.objects("east", "StatefulSet", "shop");
    sets.patch("db", json!({"spec": {"replicas": 1}})).await?;
    rolled_back(
        &name,
        "StepFailed",
        "StatefulSet shop/db runs on cluster east",
    )
    .await?;
    hold_backups(&user, false);
    is_back_on_east(&user).await
}

#[tokio::test(start_paused = true)]
async fn a_last_sync_can_be_cancelled_or_deleted_and_leaves_no_pod() -> Result<()> {
    let user = protected_db().await?;
    let quick = json!({"skipFinalSync": true});
    in_last_backup(&user, quick.clone()).await?;
    user.operate("shop", "cancel", json!({})).await?;
    hold_backups(&user, false);
    is_back_on_east(&user).await?;

    let name = in_last_backup(&user, quick).await?;
    let standby = user.files("west", "shop");
    user.delete(OPERATION, &name).await?;
    hold_backups(&user, false);
    pass(30).await;
    assert_eq!(source_pods(&user, "east").await?, [] as [Value; 0]);
    assert_eq!(user.files("west", "shop"), standby);
    assert_eq!(
        user.status(INSTANCE, "shop").await?["reason"],
        "FailoverOperationMissing"
    );
    let again = json!({"lossless": true, "skipFinalSync": true});
    let refused = user
        .ended(&user.begin("shop", "failover", again).await?)
        .await?;
    assert!(
        text(&refused["message"]).contains("Cancel first"),
        "{refused}"
    );
    user.operate("shop", "cancel", json!({})).await?;
    is_back_on_east(&user).await
}

#[tokio::test(start_paused = true)]
async fn a_source_that_is_lost_in_the_last_sync_is_left_by_force_and_its_pods_go_when_it_returns()
-> Result<()> {
    let user = protected_db().await?;
    let name = in_last_backup(&user, json!({"skipFinalSync": true})).await?;
    user.lab.set_site("east", false).await?;
    user.change(OPERATION, &name, json!({"force": true}))
        .await?;
    let status = user.ended(&name).await?;
    assert_eq!(
        [text(&status["state"]), &verdict(&status)],
        ["Completed", "False"],
        "{status}"
    );
    assert_eq!(user.places("shop"), ["west"]);
    let released = |operation: &Value| items(&operation["metadata"]["finalizers"]).len() == 0;
    user.until_object(user.hub(OPERATION), &name, &released)
        .await?;

    hold_backups(&user, false);
    user.lab.set_site("east", true).await?;
    assert!(has_source_pod(&user).await?);
    until_no_source_pod(&user).await?;
    user.operate("shop", "reprotect", json!({})).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_pods_of_an_operation_that_is_deleted_while_the_source_is_down_go_when_it_returns()
-> Result<()> {
    let user = protected_db().await?;
    let name = in_last_backup(&user, json!({"skipFinalSync": true})).await?;
    user.lab.set_site("east", false).await?;
    user.delete(OPERATION, &name).await?;
    hold_backups(&user, false);
    user.lab.set_site("east", true).await?;
    assert!(has_source_pod(&user).await?);
    until_no_source_pod(&user).await?;
    user.operate("shop", "cancel", json!({})).await?;
    is_back_on_east(&user).await
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_is_stopped_by_hand_is_replaced_from_the_record() -> Result<()> {
    let user = lab().await?;
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "bare"}, "spec": {
        "containers": [{"name": "main", "image": WRITER, "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "bare"}}],
    }});
    user.protect(
        &App::new("shop")
            .claim("bare")
            .with(pod)
            .stateful_set("db", 1),
        json!({}),
    )
    .await?;
    let name = user.begin("shop", "failover", lossless()).await?;
    user.until(OPERATION, &name, |s| {
        text(&s["message"]).contains("you must stop Pod shop/bare")
    })
    .await?;
    pass(3).await;
    user.objects("east", "Pod", "shop").delete("bare").await?;
    let status = user.ended(&name).await?;
    assert_eq!(verdict(&status), "True", "{status}");
    assert_eq!(
        user.files("west", "shop")["bare"],
        user.files("east", "shop")["bare"]
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_group_fails_over_losslessly_with_an_operator_that_dies_at_every_write_in_virtual_time()
-> Result<()> {
    assert!(engine().is_virtual(), "use --skip in_virtual_time");
    let user = protected_db().await?;
    user.create("DisasterGroup", "all", json!({"levels": [["shop"]]}))
        .await?;
    user.testudo.kill_at_each_write(true);
    let spec = json!({"groupName": "all", "operationType": "failover"});
    user.create(OPERATION, "all", spec).await?;
    let status = user.ended("all").await?;
    assert!(user.testudo.kill_at_each_write(false) > 30);
    assert_eq!(status["state"], "Completed", "{}", user.describe().await);
    assert_eq!(verdict(&user.ended("all-shop").await?), "True");
    assert_eq!(lost(&user, "east", "west"), [] as [&str; 0]);
    assert_eq!(source_pods(&user, "east").await?, [] as [Value; 0]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn nothing_is_lost_while_api_servers_are_slow() -> Result<()> {
    let user = protected_db().await?;
    slow_down(&user.lab).await?;
    let spec = json!({"lossless": true, "skipFinalSync": true});
    let name = user.begin("shop", "failover", spec).await?;
    until("the end of the failover", async || {
        let status = user.status(OPERATION, &name).await?;
        assert_ne!(status["state"], "Failed", "{status}");
        Ok(status["state"] == "Completed")
    })
    .await?;
    assert_eq!(lost(&user, "east", "west"), [] as [&str; 0]);
    Ok(())
}

/// Begins a lossless failover, and returns when it has begun to stop the application.
async fn in_stop(user: &User) -> Result<String> {
    let name = user.begin("shop", "failover", lossless()).await?;
    let is_stopping =
        |status: &Value| items(&status["conditions"]).any(|it| it["type"] == "SourceFenced");
    user.until(OPERATION, &name, is_stopping).await?;
    Ok(name)
}

#[tokio::test(start_paused = true)]
async fn a_source_pod_runs_before_the_stop_and_cannot_change_the_volume() -> Result<()> {
    let user = lab().await?;
    let mut app = App::new("shop").stateful_set("db", 2);
    app.pod_spec("StatefulSet", "db")["affinity"] = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [
        {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "db"}}},
    ]}});
    user.protect(&app, json!({})).await?;
    user.share_mounts("shop").await?;
    let name = in_stop(&user).await?;
    let pods = user.objects("east", "Pod", "shop");
    for early in ["last-sync-data-db-0", "last-sync-data-db-1"] {
        let pod = pods.get(early).await?;
        assert_eq!(pod["status"]["phase"], "Running", "{pod}");
        let claim = &pod["spec"]["volumes"][0]["persistentVolumeClaim"];
        assert_eq!(claim["readOnly"], true);
    }
    let status = user.ended(&name).await?;
    assert_eq!(verdict(&status), "True", "{status}");
    assert_eq!(lost(&user, "east", "west"), [] as [&str; 0]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_source_pod_that_cannot_run_beside_the_application_starts_after_the_stop() -> Result<()> {
    let object = |kind: &str, spec: Value| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "tight"}, "spec": spec});
    let db = || App::new("shop").stateful_set("db", 1);
    let mut exclusive = db();
    exclusive.manifest("StatefulSet", "db")["spec"]["volumeClaimTemplates"][0]["spec"]["accessModes"] =
        json!(["ReadWriteOncePod"]);
    let full = db().with(object("ResourceQuota", json!({"hard": {"pods": "1"}})));
    for (app, is_driver_known) in [(exclusive, true), (full, true), (db(), false)] {
        let user = lab().await?;
        user.protect(&app, json!({})).await?;
        if is_driver_known {
            user.share_mounts("shop").await?;
        }
        let name = in_stop(&user).await?;
        assert!(!has_source_pod(&user).await?);
        let status = user.ended(&name).await?;
        assert_eq!(verdict(&status), "True", "{status}");
        assert_eq!(lost(&user, "east", "west"), [] as [&str; 0]);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_source_pod_that_does_not_start_early_delays_the_stop_and_not_the_last_sync() -> Result<()>
{
    let user = protected_db().await?;
    let name = user.begin("shop", "failover", lossless()).await?;
    reaches(&user, &name, "FinalSync").await?;
    user.apps("east")
        .refuse_image("docker.io/library/busybox:1.36", true);
    reaches(&user, &name, "ScaleDownSource").await?;
    pass(20).await;
    assert!(has_source_pod(&user).await?);
    assert_eq!(user.places("shop"), ["east"]);
    reaches(&user, &name, "Sync").await?;
    user.apps("east")
        .refuse_image("docker.io/library/busybox:1.36", false);
    let status = user.ended(&name).await?;
    assert_eq!(verdict(&status), "True", "{status}");
    let time = |of, field| text(&step(&status, of)[field]).parse::<Timestamp>();
    let waited = time("ScaleDownSource", "startTime")?.as_second()
        - time("FinalSync", "completionTime")?.as_second();
    assert!((30..40).contains(&waited), "{status}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_folder_that_kopia_skips_is_named_even_if_it_is_made_during_the_stop() -> Result<()> {
    let user = lab().await?;
    user.protect(&super::small_shop(), json!({})).await?;
    user.share_mounts("shop").await?;
    let name = in_stop(&user).await?;
    let tag = "Signature: 8a477f597d28d172789f06886806bc55";
    let volume = user.volume("east", "shop", "web")?;
    volume.write("models/CACHEDIR.TAG", tag, user.lab.clock.now());
    let status = user.ended(&name).await?;
    assert_eq!(verdict(&status), "False");
    assert!(
        text(&status["message"]).contains("models/CACHEDIR.TAG"),
        "{status}"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_search_that_does_not_end_is_named_and_does_not_keep_the_application_down() -> Result<()>
{
    let user = protected_db().await?;
    let name = in_last_backup(&user, json!({})).await?;
    user.apps("east")
        .refuse_image("docker.io/library/busybox:1.36", true);
    hold_backups(&user, false);
    let status = user.ended(&name).await?;
    assert_eq!(
        [text(&status["state"]), &verdict(&status)],
        ["Completed", "False"]
    );
    let why = "Cannot tell whether all files of PVC shop/data-db-0 are copied";
    assert!(text(&status["message"]).contains(why), "{status}");
    assert_eq!(lost(&user, "east", "west"), [] as [&str; 0]);
    until_no_source_pod(&user).await
}

#[tokio::test(start_paused = true)]
async fn a_source_pod_never_mounts_a_volume_in_use_on_another_node() -> Result<()> {
    let user = protected_db().await?;
    let pods = user.objects("east", "Pod", "shop");
    let node = pods.get("db-0").await?["spec"]["nodeName"].take();
    let taint = json!({"spec": {"taints": [{"key": "retiring", "effect": "NoSchedule"}]}});
    let nodes = user.objects("east", "Node", "");
    nodes.patch(text(&node), taint).await?;
    let name = user.begin("shop", "failover", lossless()).await?;
    reaches(&user, &name, "ScaleDownSource").await?;
    until("the stop", async || {
        let early = pods.get("last-sync-data-db-0").await?;
        let is_running = user.places("shop") == ["east"];
        assert!(!is_running || early["spec"]["nodeName"].is_null());
        Ok(!is_running)
    })
    .await?;
    assert_eq!(verdict(&user.ended(&name).await?), "True");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_search_whose_pod_is_evicted_begins_again() -> Result<()> {
    let user = protected_db().await?;
    let name = in_last_backup(&user, json!({})).await?;
    user.apps("east")
        .refuse_image("docker.io/library/busybox:1.36", true);
    hold_backups(&user, false);
    let pods = || user.objects("east", "Pod", "shop");
    let scanner = "scan-last-sync-data-db-0";
    let waits = |pod: &Value| pod["status"]["containerStatuses"].is_array();
    user.until_object(pods(), scanner, &waits).await?;
    let pod = pods().get(scanner).await?;
    let evicted = json!({"phase": "Failed", "reason": "Evicted"});
    pods().patch_status(&pod, evicted).await?;
    pass(1).await;
    user.apps("east")
        .refuse_image("docker.io/library/busybox:1.36", false);
    assert_eq!(verdict(&user.ended(&name).await?), "True");
    Ok(())
}
