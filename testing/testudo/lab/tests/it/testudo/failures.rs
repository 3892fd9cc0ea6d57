//! A failure names its cause, and stays with its own instance.

use farshore_lab::objects::{items, text};
use farshore_velero_sim::Version;
use serde_json::Value;

use super::data_sync::{DATA, list, says};
use super::*;

/// Waits until the instance reports these words.
async fn instance_says(user: &User, instance: &str, words: &str) -> Result<Value> {
    let said = |status: &Value| status.to_string().contains(words);
    user.until("DisasterInstance", instance, said).await
}

fn node_port(namespace: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "namespace": namespace},
        "spec": {"type": "NodePort", "selector": {"app": "web"}, "ports": [{"port": 80, "nodePort": 31080}]},
    })
}

#[tokio::test(start_paused = true)]
async fn what_the_standby_refuses_is_quoted_by_the_sync_and_the_instance() -> Result<()> {
    let user = lab().await?;
    user.apply("west", &node_port("default")).await?;
    user.deploy("east", &App::new("shop").with(node_port("shop")))
        .await?;
    user.create_instance("shop", json!({})).await?;
    let status = user
        .in_state("ResourceSync", "dr-rs-shop", "Failed")
        .await?;
    says(&status, "RestorePartiallyFailed", "already allocated");
    instance_says(&user, "shop", "already allocated")
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_failed_final_sync_quotes_velero_in_the_operation() -> Result<()> {
    let user = protected_shop().await?;
    let velero = &user.testudo.site("east").velero;
    velero.switch(|s| s.fail_volume_backups = ["data-db-0".into()].into());
    let status = user
        .ended(&user.begin("shop", "failover", json!({})).await?)
        .await?;
    says(
        &status,
        "SyncFailed",
        "volume data of pod shop/db-0 on node",
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_terminating_namespace_is_named_and_gets_no_restore() -> Result<()> {
    let user = lab().await?;
    let blocker = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "b", "finalizers": ["example.com/hold"]}});
    user.install("west", &App::new("shop").with(blocker))
        .await?;
    user.objects("west", "Namespace", "").delete("shop").await?;
    user.deploy("east", &small_shop()).await?;
    user.create_instance("shop", json!({})).await?;
    let status = user
        .in_state("ResourceSync", "dr-rs-shop", "Failed")
        .await?;
    says(
        &status,
        "NamespaceTerminating",
        "Namespace shop (cluster west) is terminating since 2",
    );
    assert_eq!(
        list(&user, "west", "Restore", "").await,
        Vec::<Value>::new()
    );
    user.protect(&App::new("bill").deployment("inv"), json!({}))
        .await?;

    let released = json!({"metadata": {"finalizers": null}});
    user.objects("west", "ConfigMap", "shop")
        .patch("b", released)
        .await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_cannot_start_makes_way_for_another_instance() -> Result<()> {
    for version in [Version::V1_14, Version::default()] {
        let mut options = Options::default();
        options.velero.version = version;
        let user = lab_of(options).await?;
        user.register().await?;
        user.protect(&small_shop(), json!({})).await?;
        user.apps("west").refuse_image("mirror/busybox", true);
        let image = json!({"trafficlessConfig": {"image": "mirror/busybox"}});
        user.change("DataSync", DATA, image).await?;
        let (status, other) = futures::join!(user.sync("DataSync", DATA), async {
            user.until("DataSync", DATA, |s| s["run"]["restoreName"].is_string())
                .await?;
            user.protect(&App::new("bill").deployment("inv"), json!({}))
                .await
        });
        other?;
        let status = status?;
        says(&status, "TrafficlessPodImagePullFailed", "to make way for");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_no_node_agent_begins_makes_way_for_another_instance() -> Result<()> {
    let user = protected_shop().await?;
    let velero = &user.testudo.site("east").velero;
    velero.switch(|s| s.prepare_queue_full = true);
    let (status, other) = futures::join!(user.sync("DataSync", DATA), async {
        user.until("AppBackup", "ds-dr-ds-shop", |s| {
            s["history"][0]["phase"] == "InProgress"
        })
        .await?;
        user.deploy("east", &App::new("bill").with(node_port("bill")))
            .await?;
        user.create_instance("bill", json!({})).await
    });
    other?;
    says(
        &status?,
        "BackupFailed",
        "no node agent began to copy volume data of pod shop/",
    );
    user.in_state("DisasterInstance", "bill", "Protected")
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_may_be_frozen_is_reported_until_a_backup_has_run_its_hooks() -> Result<()> {
    const THAW: &str = r"Run: kubectl --context east -n shop get pod db-0 -o 'jsonpath={.metadata.annotations.post\.hook\.backup\.velero\.io/command}'";
    let user = lab().await?;
    let mut app = App::new("shop").stateful_set("db", 1);
    app.manifest("StatefulSet", "db")["spec"]["template"]["metadata"]["annotations"] = json!({
        "pre.hook.backup.velero.io/command": r#"["fsfreeze", "-f", "/data"]"#,
        "post.hook.backup.velero.io/command": r#"["fsfreeze", "-u", "/data"]"#,
    });
    user.protect(&app, json!({})).await?;
    user.operate("shop", "pause", json!({})).await?;
    let velero = &user.testudo.site("east").velero;
    velero.switch(|s| s.prepare_queue_full = true);
    let (status, ()) = futures::join!(user.sync("DataSync", DATA), async {
        // The first copy shows that the pre hook has run.
        let running = |s: &Value| s["history"][0]["phase"] == "InProgress";
        user.until("AppBackup", "ds-dr-ds-shop", running)
            .await
            .unwrap();
        pass(5).await;
        assert_eq!(list(&user, "east", "PodVolumeBackup", "").await.len(), 2);
        velero.restart_server();
    });
    says(&status?, "BackupFailed", THAW);
    let frozen = |s: &Value| {
        items(&s["conditions"])
            .any(|c| c["type"] == "PodsMayBeFrozen" && text(&c["message"]).ends_with(THAW))
    };
    user.until("DataSync", DATA, frozen).await?;
    user.until("DisasterInstance", "shop", frozen).await?;
    for kind in ["DisasterInstance", "DataSync", "AppBackup", "Event"] {
        let shown = json!(user.hub(kind).list("").await?).to_string();
        assert!(!shown.contains("fsfreeze"), "{shown}");
    }

    velero.switch(|s| s.prepare_queue_full = false);
    assert_eq!(user.sync("DataSync", DATA).await?["state"], "Ready");
    user.until("DisasterInstance", "shop", |s| !frozen(s))
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn the_final_sync_of_a_failover_makes_way_for_nobody() -> Result<()> {
    let user = protected_shop().await?;
    let image = json!({"trafficlessConfig": {"image": "mirror/busybox"}});
    user.change("DataSync", DATA, image).await?;
    user.apps("west").refuse_image("mirror/busybox", true);
    let operation = user.begin("shop", "failover", json!({})).await?;
    user.until("DataSync", DATA, |s| s["run"]["restoreName"].is_string())
        .await?;
    user.deploy("east", &App::new("bill").deployment("inv"))
        .await?;
    user.create_instance("bill", json!({})).await?;
    pass(90).await;
    user.apps("west").refuse_image("mirror/busybox", false);
    assert_eq!(user.ended(&operation).await?["state"], "Completed");
    let status = user.status("DataSync", DATA).await?;
    assert!(
        items(&status["history"]).all(|run| run["status"] == "Completed"),
        "{status}"
    );
    Ok(())
}
