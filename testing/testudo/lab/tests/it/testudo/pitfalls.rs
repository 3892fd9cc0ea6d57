//! Pitfalls of Velero that come from the application's storage and Services, or from others in the target cluster.

use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::text;
use farshore_lab::simulators::apps::{POD_SECURITY, database};
use farshore_lab::wait::eventually;
use farshore_testudo_lab::{App, User};
use serde_json::{Value, json};

use super::data_sync::{DATA, arrives, has, list, says};
use super::{CheckedUser, lab};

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

fn small() -> App {
    App::new("shop").stateful_set("db", 1)
}

/// A lab in which a restore gives up on a stall after 20 s.
async fn impatient() -> Result<CheckedUser> {
    let user = lab().await?;
    user.create(
        "OperatorRuntimeConfig",
        "default",
        json!({"restore": {"podVolumeRestorePendingMaxWait": "20s"}}),
    )
    .await?;
    Ok(user)
}

/// Waits until an object of Velero's is in a phase.
async fn one_is(user: &User, cluster: &str, kind: &str, phase: Value) -> Result<()> {
    eventually(&format!("a {kind} in phase {phase}"), || async {
        Ok(list(user, cluster, kind, "")
            .await
            .iter()
            .any(|o| o["status"]["phase"] == phase)
            .then_some(()))
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn a_first_sync_that_lost_its_store_still_clears_volume_name_and_one_that_lost_velero_is_retried()
-> Result<()> {
    let user = lab().await?;
    let [east, west] = ["east", "west"].map(|cluster| &user.testudo.site(cluster).velero);
    for velero in [east, west] {
        velero.switch(|s| s.prepare_queue_full = true);
    }
    user.deploy("east", &small()).await?;
    user.create_instance("shop", json!({})).await?;
    one_is(&user, "east", "PodVolumeBackup", Value::Null).await?;
    user.fault("store down").await?;
    east.switch(|s| s.prepare_queue_full = false);
    has(
        &user.in_state("DataSync", DATA, "Failed").await?,
        json!({"reason": "BackupFailed", "lastSyncTime": null}),
    );
    user.fault("store up").await?;

    one_is(&user, "west", "PodVolumeRestore", Value::Null).await?;
    west.restart_server();
    says(
        &user.in_state("DataSync", DATA, "Failed").await?,
        "RestoreFailed",
        "during the server starting",
    );
    west.switch(|s| s.prepare_queue_full = false);

    let status = user.in_state("DataSync", DATA, "Ready").await?;
    assert_eq!(status["lastSuccess"]["trigger"], "Retry");
    let restore = user
        .hub("AppRestore")
        .get(text(&status["lastRestoreName"]))
        .await?;
    assert!(
        restore["spec"]["resourceModifierRules"]
            .to_string()
            .contains("/spec/volumeName")
    );
    user.in_state("DisasterInstance", "shop", "Protected")
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_the_target_cannot_provision_is_named_and_a_static_volume_mends_it()
-> Result<()> {
    let user = impatient().await?;
    user.objects("west", "StorageClass", "")
        .delete("west-block")
        .await?;
    user.deploy("east", &small()).await?;
    user.create_instance("shop", json!({})).await?;
    let status = user.in_state("DataSync", DATA, "Failed").await?;
    says(
        &status,
        "TargetPVCNotReady",
        "west has no StorageClass west-block for PVC shop/data-db-0",
    );
    let claims = user.objects("west", "PersistentVolumeClaim", "shop");
    assert!(claims.list("").await?.is_empty());

    // Neither class has a provisioner. So the PVC stays Pending, and follows the mapping when that changes.
    for class in ["other", "lab-block"] {
        user.change(
            "Cluster",
            "west",
            json!({"site": {"storageClasses": {"default": class}}}),
        )
        .await?;
        user.until("Cluster", "west", |s| {
            s.to_string()
                .contains(&format!("has no StorageClass {class}"))
        })
        .await?;
        user.objects("west", "StorageClass", "")
            .create(json!({"metadata": {"name": class}, "provisioner": "absent.example"}))
            .await?;
        let status = user.sync("DataSync", DATA).await?;
        says(
            &status,
            "TargetPVCNotReady",
            &format!("PVC data-db-0 of StorageClass \"{class}\""),
        );
        has(&status, json!({"torn": null, "lastSyncTime": null}));
    }
    assert_eq!(claims.get("data-db-0").await?["status"]["phase"], "Pending");

    let volume = json!({"metadata": {"name": "by-hand"}, "spec": {
        "storageClassName": "lab-block", "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
        "nfs": {"server": "west", "path": "/db"},
    }});
    user.objects("west", "PersistentVolume", "")
        .create(volume)
        .await?;
    // Kubernetes binds any PV that fits, so that alone does not show whose it is.
    says(
        &user.sync("DataSync", DATA).await?,
        "TargetInUse",
        "PV by-hand, which was neither provisioned nor prepared for it",
    );
    assert_eq!(user.files("west", "shop")["data-db-0"].files, 0);
    let uid = claims.get("data-db-0").await?["metadata"]["uid"].take();
    let accepted = json!({"farshore.io/overwrite": uid});
    claims
        .patch("data-db-0", json!({"metadata": {"annotations": accepted}}))
        .await?;
    arrives(&user).await;
    assert_eq!(
        claims.get("data-db-0").await?["spec"]["volumeName"],
        "by-hand"
    );
    user.in_state("DisasterInstance", "shop", "Protected")
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn data_arrives_in_a_namespace_that_admits_only_restricted_pods() -> Result<()> {
    let user = impatient().await?;
    user.apply_all("west", POD_SECURITY).await?;
    let mut app = small();
    let spec = app.pod_spec("StatefulSet", "db");
    // The user is the image's, and neither BusyBox nor Velero's helper has a numeric one.
    spec["securityContext"] =
        json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}});
    spec["containers"][0]["securityContext"] =
        json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
    let namespace = json!({"metadata": {"name": "shop", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    user.objects("west", "Namespace", "")
        .create(namespace)
        .await?;
    user.protect(&app, json!({})).await?;
    assert!(user.files("west", "shop")["data-db-0"].files > 0);

    let plain = json!({"metadata": {"name": "plain"}, "spec": {"containers": [{"name": "x", "image": "busybox"}]}});
    let refusal = user
        .objects("west", "Pod", "shop")
        .create(plain)
        .await
        .unwrap_err();
    assert!(
        refusal.to_string().contains("violates PodSecurity"),
        "{refusal}"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_injected_init_container_is_opted_out_of_or_awaited_and_named_if_it_hangs() -> Result<()>
{
    let user = impatient().await?;
    let velero = &user.testudo.site("west").velero;
    velero.switch(|s| s.inject_init_container = Some("mesh-init".into()));
    user.apps("west").refuse_image("mesh-init", true);
    user.protect(&small(), json!({})).await?;

    velero.switch(|s| s.injection_ignores_opt_out = true);
    says(
        &user.sync("DataSync", DATA).await?,
        "TrafficlessPodImagePullFailed",
        "mesh-init",
    );
    user.apps("west").refuse_image("mesh-init", false);
    arrives(&user).await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_claim_of_a_completed_job_is_named_and_never_restored_into_the_storage_of_the_source()
-> Result<()> {
    let user = lab().await?;
    for cluster in ["east", "west"] {
        let class = json!({"metadata": {"name": "kept"}, "provisioner": "lab.farshore.io", "reclaimPolicy": "Retain"});
        user.objects(cluster, "StorageClass", "")
            .create(class)
            .await?;
    }
    let mut app = small().deployment("reports");
    app.manifest("PersistentVolumeClaim", "reports")["spec"]["storageClassName"] = json!("kept");
    app.manifest("Deployment", "reports")["spec"]["replicas"] = json!(0);
    let mut once = app.pod_spec("Deployment", "reports").clone();
    once["restartPolicy"] = json!("Never");
    let app = app.with(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "once"}, "spec": {"template": {"spec": once}}}));
    user.deploy("east", &app).await?;
    one_is(&user, "east", "Pod", json!("Succeeded")).await?;
    user.create_instance("shop", json!({"copyUnmountedVolumes": false}))
        .await?;
    says(
        &user.in_state("DataSync", DATA, "Ready").await?["conditions"][0],
        "VolumesSkipped",
        "PVC shop/reports",
    );

    // Velero has restored the retained volume as it is. Now there is data to write into it.
    user.objects("east", "Deployment", "shop")
        .patch("reports", json!({"spec": {"replicas": 1}}))
        .await?;
    user.rolled_out("east", "shop").await?;
    says(
        &user.sync("DataSync", DATA).await?,
        "TargetInUse",
        "storage that production uses",
    );
    assert_eq!(user.files("west", "shop")["reports"].files, 0);
    user.objects("west", "PersistentVolumeClaim", "shop")
        .delete("reports")
        .await?;
    arrives(&user).await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_queues_behind_other_work_of_the_node_agents_is_no_stall() -> Result<()> {
    let user = impatient().await?;
    user.protect(&small(), json!({})).await?;
    user.deploy("west", &App::new("blog").deployment("web"))
        .await?;
    let velero = &user.testudo.site("west").velero;
    velero.switch(|s| s.timings.file = Duration::from_secs(100));
    let template = json!({"includedNamespaces": ["blog"], "defaultVolumesToFsBackup": true, "storageLocation": "lab"});
    user.create(
        "AppBackup",
        "blog",
        json!({"cluster": "west", "template": template}),
    )
    .await?;
    one_is(&user, "west", "PodVolumeBackup", json!("InProgress")).await?;
    velero.switch(|s| s.prepare_queue_full = true);
    tokio::join!(arrives(&user), async {
        one_is(&user, "west", "PodVolumeRestore", Value::Null)
            .await
            .unwrap();
        super::pass(50).await;
        velero.switch(|s| (s.prepare_queue_full, s.timings) = Default::default());
    });
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_queues_behind_the_upload_of_a_snapshot_is_no_stall() -> Result<()> {
    let user = impatient().await?;
    user.protect(&small(), json!({})).await?;
    let upload = json!({"metadata": {"name": "other"}, "status": {"phase": "InProgress"}});
    user.objects("west", "DataUpload", "velero")
        .create(upload)
        .await?;
    let velero = &user.testudo.site("west").velero;
    velero.switch(|s| s.prepare_queue_full = true);
    tokio::join!(arrives(&user), async {
        one_is(&user, "west", "PodVolumeRestore", Value::Null)
            .await
            .unwrap();
        super::pass(50).await;
        velero.switch(|s| s.prepare_queue_full = false);
    });
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_database_that_its_operator_starts_on_the_standby_is_named_and_syncs_once_hibernated()
-> Result<()> {
    let user = lab().await?;
    for cluster in ["east", "west"] {
        database::install(&user.lab.cluster(cluster).sim).await?;
    }
    let runs = async |cluster| {
        user.until_object(user.objects(cluster, "Pod", "shop"), "pg", &|pod| {
            pod["status"]["phase"] == "Running"
        })
        .await
    };
    let app = App::new("shop").with(json!({"apiVersion": "lab.farshore.io/v1", "kind": "Database", "metadata": {"name": "pg"}, "spec": {}}));
    user.install("east", &app).await?;
    runs("east").await?;
    user.create_instance("shop", json!({})).await?;
    // Whether or not the data wins the race, the standby is then written to. No further sync is needed to see that.
    user.until("DisasterInstance", "shop", |s| {
        s["fsmState"] == "Failed" && text(&s["message"]).contains("shop/pg")
    })
    .await?;
    says(
        &user.sync("DataSync", DATA).await?,
        "TargetInUse",
        "pod shop/pg",
    );
    assert_eq!(user.places("shop"), ["east", "west"]);

    let rule = json!({
        "mode": "veleroNative", "applyTo": ["resourceSync"], "conditions": {"groupResource": "databases.lab.farshore.io"},
        "veleroRule": {"patches": [{"operation": "add", "path": "/spec/hibernated", "value": "true"}]},
    });
    user.change(
        "DisasterInstance",
        "shop",
        json!({"restorePolicy": {"useUnifiedDirectionResolver": true, "modifierRules": [rule]}}),
    )
    .await?;
    user.sync("ResourceSync", "dr-rs-shop").await?;
    // What the database wrote there may be in no backup.
    says(
        &user.sync("DataSync", DATA).await?,
        "TargetInUse",
        "was last a primary",
    );
    let claims = user.objects("west", "PersistentVolumeClaim", "shop");
    let uid = claims.get("pg").await?["metadata"]["uid"].take();
    let consent = json!({"metadata": {"annotations": {"farshore.io/overwrite": uid}}});
    claims.patch("pg", consent).await?;
    arrives(&user).await;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;

    // Testudo can neither stop nor start it, and waits for a person to.
    user.writing(false);
    let hibernate = async |cluster, on: bool| {
        user.objects(cluster, "Database", "shop")
            .patch("pg", json!({"spec": {"hibernated": on}}))
            .await
    };
    let failover = user.begin("shop", "failover", json!({})).await?;
    user.until("DisasterOperation", &failover, |s| {
        text(&s["message"]).contains("you must stop")
    })
    .await?;
    hibernate("east", true).await?;
    has(&user.ended(&failover).await?, json!({"state": "Completed"}));
    hibernate("west", false).await?;
    runs("west").await?;
    assert_eq!(user.places("shop"), ["west"]);
    assert_eq!(user.files("west", "shop"), user.files("east", "shop"));
    Ok(())
}
