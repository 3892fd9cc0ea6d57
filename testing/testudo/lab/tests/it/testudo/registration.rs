//! Clusters, repositories, configs and policies: what is said when they are wrong, and that they mend by themselves.

use farshore_lab::objects::{condition, text};
use farshore_testudo_lab::{BUCKET, SITES};
use serde_json::Value;

use super::*;

async fn reason(user: &User, kind: &str, name: &str, reason: &str) -> Result<String> {
    let status = user
        .until(kind, name, |status| status["reason"] == reason)
        .await?;
    Ok(text(&status["message"]).into())
}

#[tokio::test(start_paused = true)]
async fn outages_are_named_and_pass_and_then_nothing_is_written() -> Result<()> {
    let user = lab().await?;
    assert_eq!(
        user.status("Cluster", "east").await?["veleroVersion"],
        "v1.18.2"
    );
    for (what, expected) in [("east", "ClusterNotReady"), ("store", "StorageUnavailable")] {
        user.fault(&format!("{what} down")).await?;
        let message = reason(&user, "DisasterConfig", "east-west", expected).await?;
        assert!(!message.contains("X-Amz"), "{message}");
        user.fault(&format!("{what} up")).await?;
        user.in_state("DisasterConfig", "east-west", "Ready")
            .await?;
    }
    for policy in ["data-every-minute", "resources-every-minute"] {
        user.delete("DisasterPolicy", policy).await?;
    }
    user.protect(&App::shop(), json!({})).await?;
    pass(70).await;
    let servers = ["hub", "east", "west"].map(|name| &user.lab.cluster(name).server);
    let marks = servers.map(|server| server.mark());
    pass(130).await;
    for (server, mark) in servers.into_iter().zip(marks) {
        let mut writes = server.writes_since(mark);
        writes.retain(|write| write.user.contains("testudo") && write.resource != "leases");
        // A review of permissions is a POST that stores nothing.
        writes.retain(|write| !write.resource.starts_with("selfsubject"));
        assert_eq!(writes, []);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn mistakes_are_refused_or_named() -> Result<()> {
    let user = lab().await?;
    let swapped = json!({"sourceCluster": "west", "targetCluster": "east"});
    let refusal = user
        .change("DisasterConfig", "east-west", swapped)
        .await
        .unwrap_err();
    assert!(
        refusal.to_string().contains("cannot be changed"),
        "{refusal}"
    );
    let policy = json!({"type": "DataSync", "schedule": "daily", "state": "Enabled"});
    let elsewhere = user.objects("hub", "DisasterPolicy", "default");
    let refusal = elsewhere
        .create(json!({"metadata": {"name": "p"}, "spec": policy}))
        .await
        .unwrap_err();
    assert!(
        refusal.to_string().contains("serves only the namespace"),
        "{refusal}"
    );
    user.create("DisasterPolicy", "p", policy).await?;
    reason(&user, "DisasterPolicy", "p", "InvalidSchedule").await?;

    let pair =
        json!({"sourceCluster": "east", "targetCluster": "twin", "storageRepository": "lab"});
    user.create("DisasterConfig", "twins", pair).await?;
    reason(&user, "DisasterConfig", "twins", "TargetClusterNotFound").await?;
    user.create(
        "Cluster",
        "twin",
        json!({"kubeConfigSecretRef": {"name": "none"}}),
    )
    .await?;
    assert!(
        reason(&user, "Cluster", "twin", "ConfigError")
            .await?
            .contains("Secret disaster-system/none")
    );
    user.change(
        "Cluster",
        "twin",
        user.hub("Cluster").get("east").await?["spec"].take(),
    )
    .await?;
    reason(&user, "DisasterConfig", "twins", "SameCluster").await?;

    // The token's claims are {"exp":1}.
    let endpoint = user.status("Cluster", "east").await?["endpoint"].take();
    user.create(
        "Cluster",
        "old",
        json!({"endpoint": endpoint, "token": "e30.eyJleHAiOjF9.x"}),
    )
    .await?;
    reason(&user, "Cluster", "old", "TokenExpired").await?;

    user.testudo.store.add_user("new", "right");
    let repository = json!({
        "storageType": "S3", "endpoint": user.testudo.endpoint, "region": "us-east-1", "bucket": "missing",
        "accessKey": "new", "secretKey": "wrong",
    });
    user.create("StorageRepository", "plain", repository)
        .await?;
    let message = reason(&user, "StorageRepository", "plain", "ValidationFailed").await?;
    assert!(message.contains("SignatureDoesNotMatch"), "{message}");
    user.change("StorageRepository", "plain", json!({"secretKey": "right"}))
        .await?;
    user.in_state("StorageRepository", "plain", "Available")
        .await?;
    let ask =
        json!({"metadata": {"annotations": {"testudo.softcdata.com/ensure-storage": "plain"}}});
    user.hub("Cluster").patch("west", ask).await?;
    let available = |location: &Value| location["status"]["phase"] == "Available";
    user.until_object(
        user.objects("west", "BackupStorageLocation", "velero"),
        "plain-west",
        &available,
    )
    .await
    .map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_rotated_key_reaches_velero_and_what_is_in_use_is_deleted_last() -> Result<()> {
    let user = protected_shop().await?;
    let secrets = user.objects("west", "Secret", "velero");
    let before = secrets.get("disaster-s3-credentials").await?;
    user.testudo.store.add_user("rotated", "secret");
    let repository = user.hub("StorageRepository").get("lab").await?;
    let keys = json!({"stringData": {"accessKey": "rotated", "secretKey": "secret"}});
    user.hub("Secret")
        .patch(
            text(&repository["spec"]["credentialSecretRef"]["name"]),
            keys,
        )
        .await?;
    user.until_object(secrets.clone(), "disaster-s3-credentials", &|secret| {
        secret["data"] != before["data"]
    })
    .await?;

    let all = [
        ("DisasterConfig", "east-west"),
        ("StorageRepository", "lab"),
        ("Cluster", "east"),
        ("Cluster", "west"),
    ];
    for (kind, name) in all {
        user.hub(kind).delete(name).await?;
        user.until_object(user.hub(kind), name, &|o| {
            condition(o, "DeletionBlocked")["status"] == "True"
        })
        .await?;
    }
    assert_eq!(user.sync("DataSync", "dr-ds-shop").await?["state"], "Ready");
    user.until("BackupRestoreStatistics", "ds-dr-ds-shop-stats", |s| {
        s["statistics"]["completed"] == 2
    })
    .await?;

    last_copy::delete_with_backups(&user).await?;
    for (kind, name) in all {
        user.until_object(user.hub(kind), name, &Value::is_null)
            .await?;
    }
    assert_eq!(user.testudo.store.keys(BUCKET, "east/backups/").len(), 0);
    for site in SITES {
        assert_eq!(
            user.objects(site, "BackupStorageLocation", "velero")
                .list("")
                .await?
                .len(),
            0
        );
    }
    assert!(secrets.get("disaster-s3-credentials").await?["data"]["lab"].is_null());
    assert_eq!(user.places("shop"), ["east"]);
    Ok(())
}
