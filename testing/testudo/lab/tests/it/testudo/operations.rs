//! Failovers and the ways back, drills and groups. The decisions' own tests go through every moment of an operation; these
//! show that they fit the syncs, Velero and Kubernetes.

use std::time::Duration;

use anyhow::{Result, bail};
use farshore_lab::objects::{items, name_of, text};
use farshore_testudo_lab::{App, User};
use futures::StreamExt;
use serde_json::{Value, json};

use super::{lab, pass};

const INSTANCE: &str = "DisasterInstance";
const OPERATION: &str = "DisasterOperation";
const DRILL: &str = "DisasterDrill";

fn small(name: &str) -> App {
    App::new(name).stateful_set("db", 1)
}

fn fenced(status: &Value) -> &str {
    items(&status["conditions"])
        .find(|c| c["type"] == "SourceFenced")
        .map_or("", |c| text(&c["status"]))
}

/// Waits until a step of an operation has begun.
pub(super) async fn reaches(user: &User, operation: &str, step: &str) -> Result<Value> {
    let operations = user.hub(OPERATION);
    // Watched: a step can begin and end between two looks.
    let mut changes = operations.changes();
    while let Ok(Some((object, _))) =
        tokio::time::timeout(Duration::from_mins(15), changes.next()).await
    {
        let status = &object["status"];
        if name_of(&object) == operation
            && items(&status["steps"]).any(|s| s["name"] == step && s["state"] != "Pending")
        {
            return Ok(status.clone());
        }
    }
    bail!(
        "{operation} did not reach {step}\n{}",
        user.describe().await
    )
}

async fn protected_on(user: &User, cluster: &str) -> Result<()> {
    let status = user.in_state(INSTANCE, "shop", "Protected").await?;
    assert_eq!(status["primaryCluster"], cluster);
    assert_eq!(user.places("shop"), [cluster]);
    Ok(())
}

/// One workload of each kind, an autoscaler, and a CronJob that its owner has suspended.
fn every_kind() -> App {
    let object = |version: &str, kind: &str, name: &str, spec: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec});
    let containers = json!([{"name": "main", "image": "nginx:1.27"}]);
    let job = json!({"template": {"spec": {"restartPolicy": "Never", "containers": containers}}});
    let cron = |name, suspend: bool| {
        object(
            "batch/v1",
            "CronJob",
            name,
            json!({"schedule": "0 0 29 2 *", "suspend": suspend, "jobTemplate": {"spec": job}}),
        )
    };
    let pods = |name: &str| json!({"selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": containers}}});
    let scaled = json!({"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 3});
    small("shop")
        .with(object("apps/v1", "Deployment", "web", pods("web")))
        .with(object(
            "autoscaling/v2",
            "HorizontalPodAutoscaler",
            "web",
            scaled,
        ))
        .with(object("apps/v1", "DaemonSet", "logs", pods("logs")))
        .with(cron("invoices", false))
        .with(cron("retired", true))
}

/// The workloads that are not held still.
async fn released(user: &User, cluster: &str, namespace: &str) -> Result<String> {
    let mut names = Vec::new();
    for kind in ["StatefulSet", "Deployment", "DaemonSet", "CronJob"] {
        for workload in user.objects(cluster, kind, namespace).list("").await? {
            let spec = &workload["spec"];
            let nowhere = spec["template"]["spec"]["nodeSelector"]["testudo.softcdata.com/standby"]
                .is_string();
            if spec["replicas"] != 0 && spec["suspend"] != true && !nowhere {
                names.push(name_of(&workload).to_owned());
            }
        }
    }
    Ok(names.join(" "))
}

#[tokio::test(start_paused = true)]
async fn after_a_reprotect_cancel_and_undo_go_by_the_roles_and_release_every_kind() -> Result<()> {
    let user = lab().await?;
    user.protect(&every_kind(), json!({})).await?;
    let runs_on_west = async || {
        assert_eq!(
            released(&user, "west", "shop").await?,
            "db web logs invoices"
        );
        assert_eq!(released(&user, "east", "shop").await?, "");
        protected_on(&user, "west").await
    };
    user.testudo.kill_at_each_write(true);
    assert_eq!(
        fenced(
            &user
                .operate("shop", "failover", json!({"skipFinalSync": true}))
                .await?
        ),
        "True"
    );
    user.testudo.kill_at_each_write(false);
    user.operate("shop", "reprotect", json!({})).await?;
    runs_on_west().await?;

    user.apps("east").refuse_image("nginx:1.27", true);
    let failover = user
        .begin("shop", "failover", json!({"skipFinalSync": true}))
        .await?;
    reaches(&user, &failover, "CheckReplicas").await?;
    user.testudo.kill_at_each_write(true);
    user.operate("shop", "cancel", json!({})).await?;
    user.testudo.kill_at_each_write(false);
    assert_eq!(
        user.ended(&failover).await?["reason"],
        "SupersededByNewOperation"
    );
    runs_on_west().await?;

    user.operate(
        "shop",
        "failover",
        json!({"skipFinalSync": true, "skipPodReadyCheck": true}),
    )
    .await?;
    user.testudo.kill_at_each_write(true);
    user.operate("shop", "undo", json!({})).await?;
    user.testudo.kill_at_each_write(false);
    runs_on_west().await
}

#[tokio::test(start_paused = true)]
async fn neither_a_run_under_way_nor_a_cron_tick_stands_in_for_the_final_sync() -> Result<()> {
    let user = lab().await?;
    user.protect(
        &small("shop"),
        json!({"dataSyncPolicy": "data-every-minute"}),
    )
    .await?;
    let hold = |phase: Option<&str>| {
        user.testudo
            .site("west")
            .velero
            .switch(|s| s.hold_restores_in = phase.map(Into::into))
    };
    hold(Some("InProgress"));
    let before = user
        .until("DataSync", "dr-ds-shop", |s| {
            s["run"]["restoreName"].is_string()
        })
        .await?;
    user.writing(false);
    user.volume("east", "shop", "data-db-0")?
        .write("last-order", "42", user.lab.clock.now());

    let failover = user
        .begin("shop", "failover", json!({"lossless": false}))
        .await?;
    reaches(&user, &failover, "FinalSync").await?;
    pass(65).await;
    assert_eq!(
        user.places("shop"),
        ["east"],
        "file-system backup needs the source's pods"
    );
    assert_eq!(
        user.status(INSTANCE, "shop").await?["fsmState"],
        "FailingOver"
    );
    hold(None);
    assert_eq!(user.ended(&failover).await?["state"], "Completed");
    assert_eq!(user.files("west", "shop"), user.files("east", "shop"));

    // Nothing syncs before a reprotect, whoever asks.
    user.change(
        "DataSync",
        "dr-ds-shop",
        json!({"paused": false, "trigger": {"manual": "2040-01-01T00:00:00Z"}}),
    )
    .await?;
    pass(65).await;
    let after = user.status("DataSync", "dr-ds-shop").await?;
    let since: Vec<_> = items(&after["history"])
        .skip(items(&before["history"]).len())
        .map(|run| &run["trigger"])
        .collect();
    assert_eq!(since, ["Schedule", "Manual"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_torn_standby_is_restored_again_without_the_source_before_the_application_starts()
-> Result<()> {
    let user = lab().await?;
    user.protect(&small("shop"), json!({})).await?;
    user.operate("shop", "pause", json!({})).await?;
    let velero = &user.testudo.site("west").velero;
    velero.switch(|s| s.fail_volume_restores = ["*".into()].into());
    user.writing(false);
    assert!(user.sync("DataSync", "dr-ds-shop").await?["torn"].is_object());
    user.fault("east down").await?;

    let refused = user
        .ended(
            &user
                .begin("shop", "failover", json!({"force": true}))
                .await?,
        )
        .await?;
    assert_eq!(refused["reason"], "StandbyIncomplete", "{refused}");
    assert_eq!(released(&user, "west", "shop").await?, "");
    velero.switch(|s| s.fail_volume_restores.clear());
    user.operate("shop", "failover", json!({"force": true}))
        .await?;
    assert_eq!(user.places("shop"), ["west"]);
    assert_eq!(user.files("west", "shop"), user.files("east", "shop"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_group_is_drilled_beside_its_standby_and_fails_over_level_by_level() -> Result<()> {
    let user = lab().await?;
    let mut front = App {
        name: "front".into(),
        ..every_kind()
    };
    front
        .manifests
        .retain(|manifest| manifest["kind"] != "StatefulSet");
    user.protect(&front, json!({})).await?;
    user.protect(&small("shop"), json!({})).await?;
    user.create(
        "DisasterGroup",
        "all",
        json!({"levels": [["shop"], ["front"]]}),
    )
    .await?;
    user.until("DisasterGroup", "all", |s| s["readyInstances"] == 2)
        .await?;
    let standby = user.files("west", "shop");

    user.create(
        DRILL,
        "unmapped",
        json!({"instanceName": "shop", "confirmed": true}),
    )
    .await?;
    assert_eq!(
        user.in_state(DRILL, "unmapped", "Failed").await?["reason"],
        "ValidationFailed"
    );
    user.delete(DRILL, "unmapped").await?;

    user.create(
        DRILL,
        "friday",
        json!({"groupName": "all", "namespaceMapping": {"shop": "copy", "front": "front-copy"}}),
    )
    .await?;
    assert_eq!(
        user.in_state(DRILL, "friday", "Ready").await?["restoreMode"],
        "Mixed"
    );
    user.change(DRILL, "friday", json!({"confirmed": true}))
        .await?;
    user.in_state(DRILL, "friday", "Completed").await?;
    assert_eq!(user.places("copy"), ["west"]);
    assert_eq!(released(&user, "west", "front-copy").await?, "web logs");

    // Run again, and deleted halfway.
    let namespaces = user.objects("west", "Namespace", "");
    let restart = json!({"metadata": {"annotations": {"testudo.softcdata.com/restart-timestamp": user.lab.clock.now()}}});
    user.hub(DRILL).patch("friday", restart).await?;
    user.in_state(DRILL, "friday", "Ready").await?;
    assert!(namespaces.get("copy").await?.is_null());
    user.change(DRILL, "friday", json!({"confirmed": true}))
        .await?;
    user.until_object(namespaces.clone(), "copy", &Value::is_object)
        .await?;
    user.delete(DRILL, "friday").await?;
    assert_eq!(user.files("west", "shop"), standby);

    user.create(
        OPERATION,
        "move",
        json!({"groupName": "all", "operationType": "failover"}),
    )
    .await?;
    user.in_state(OPERATION, "move", "Completed").await?;
    let (first, second) = (
        user.ended("move-shop").await?,
        user.ended("move-front").await?,
    );
    assert!(text(&first["completionTime"]) <= text(&second["startTime"]));
    assert_eq!(released(&user, "west", "front").await?, "web logs invoices");
    assert!(namespaces.get("copy").await?.is_null());

    // An instance that is made anew has the config's roles. It must not sync over the application, and a reset mends it.
    user.delete(INSTANCE, "shop").await?;
    user.create_instance("shop", json!({})).await?;
    user.until(INSTANCE, "shop", |s| s["reason"] == "RoleDriftDetected")
        .await?;
    user.in_state("ResourceSync", "dr-rs-shop", "Failed")
        .await?;
    user.operate("shop", "reset", json!({})).await?;
    user.operate("shop", "reprotect", json!({})).await?;
    protected_on(&user, "west").await
}
