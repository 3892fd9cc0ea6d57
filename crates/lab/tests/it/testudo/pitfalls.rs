//! Pitfalls of Velero that come from the application's storage and Services, or from others in the target cluster.

use anyhow::Result;
use farshore_lab::testudo::App;
use serde_json::{Value, json};

use super::data_sync::{DATA, arrives, has, says};
use super::lab;

#[tokio::test(start_paused = true)]
async fn a_retained_late_binding_shared_claim_and_a_chosen_node_port_survive_sync_and_drill()
-> Result<()> {
    let user = lab().await?;
    let class = json!({
        "metadata": {"name": "local"}, "provisioner": "lab.farshore.io",
        "reclaimPolicy": "Retain", "volumeBindingMode": "WaitForFirstConsumer",
    });
    for cluster in ["east", "west"] {
        user.objects(cluster, "StorageClass", "")
            .create(class.clone())
            .await?;
    }
    let mut app = App::new("shop").deployment("web").with(json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
        "spec": {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30007}]},
    }));
    app.manifest("PersistentVolumeClaim", "web")["spec"]["storageClassName"] = json!("local");
    app.manifest("Deployment", "web")["spec"]["replicas"] = json!(2);
    // Both pods need the node of their ReadWriteOnce volume; the trafficless pods lose this selector.
    app.pod_spec("Deployment", "web")["nodeSelector"] = json!({"disk": "local"});
    for cluster in ["east", "west"] {
        let label = json!({"metadata": {"labels": {"disk": "local"}}});
        user.objects(cluster, "Node", "")
            .patch(&format!("{cluster}-1"), label)
            .await?;
    }
    user.protect(&app, json!({})).await?;
    arrives(&user).await;

    let drill =
        json!({"instanceName": "shop", "namespaceMapping": {"shop": "copy"}, "confirmed": true});
    user.create("DisasterDrill", "friday", drill).await?;
    user.in_state("DisasterDrill", "friday", "Completed")
        .await?;
    for (namespace, keeps_port) in [("shop", true), ("copy", false)] {
        let service = user
            .objects("west", "Service", namespace)
            .get("web")
            .await?;
        assert_eq!(
            service["spec"]["ports"][0]["nodePort"]
                .as_u64()
                .map(|port| port == 30007),
            Some(keeps_port)
        );
    }

    user.testudo
        .site("east")
        .velero
        .switch(|s| s.snapshot_empty_volumes = true);
    user.writing(false);
    user.volume("east", "shop", "web")?
        .with(|files| files.clear());
    arrives(&user).await;
    assert!(user.volume("west", "shop", "web")?.tree().is_empty());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_sync_waits_behind_a_foreign_restore_and_fails_on_a_lost_pod_or_another_password()
-> Result<()> {
    let user = lab().await?;
    user.protect(&App::new("shop").stateful_set("db", 1), json!({}))
        .await?;
    user.operate("shop", "pause", json!({})).await?;
    let patience = json!({"restore": {"podVolumeRestorePendingMaxWait": "40s"}});
    user.create("OperatorRuntimeConfig", "default", patience)
        .await?;
    let velero = &user.testudo.site("west").velero;

    velero.switch(|s| s.hold_restores_in = Some("InProgress".into()));
    let backup = user.status("DataSync", DATA).await?["lastBackupName"].take();
    let foreign = json!({"metadata": {"name": "foreign"}, "spec": {"backupName": backup, "includedResources": ["secrets"]}});
    user.objects("west", "Restore", "velero")
        .create(foreign)
        .await?;
    tokio::join!(arrives(&user), async {
        super::pass(100).await;
        velero.switch(|s| s.hold_restores_in = None);
    });

    // Velero alone would wait four hours for this pod, and the next run with it.
    velero.switch(|s| s.prepare_queue_full = true);
    let (status, ()) = tokio::try_join!(user.sync("DataSync", DATA), async {
        let pods = user.objects("west", "Pod", "shop");
        user.until_object(pods.clone(), "db-0", &Value::is_object)
            .await?;
        pods.delete("db-0").await?;
        user.until_object(pods, "db-0", &Value::is_null).await?;
        velero.switch(|s| s.prepare_queue_full = false);
        Ok(())
    })?;
    has(&status, json!({"state": "Failed", "torn": null}));
    arrives(&user).await;

    let password = json!({"stringData": {"repository-password": "another"}});
    user.objects("west", "Secret", "velero")
        .patch("velero-repo-credentials", password)
        .await?;
    let status = user.sync("DataSync", DATA).await?;
    says(&status, "PodVolumeRestoreFailed", "shop/data-db-0");
    has(&status, json!({"torn": null}));
    Ok(())
}
