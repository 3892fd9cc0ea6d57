//! Stores and manifests as users have them.

use farshore_lab::objects::{condition, text};
use farshore_testudo_api::storage::ADDRESS;
use farshore_testudo_lab::BUCKET;

use super::*;

#[tokio::test(start_paused = true)]
async fn an_edit_of_the_repository_does_not_lose_its_restore_points() -> Result<()> {
    let user = protected_shop().await?;
    let move_to = async |bucket: &str| {
        user.change("StorageRepository", "lab", json!({"bucket": bucket}))
            .await
    };
    let backups = user.objects("west", "Backup", "velero");
    let before = backups.list("").await?.len();

    move_to("second-home").await?;
    let status = user
        .in_state("StorageRepository", "lab", "Unavailable")
        .await?;
    assert_eq!(status["reason"], "RestorePointsMissing");
    let old = format!(
        "the restore points are in {}/{BUCKET}",
        user.testudo.endpoint
    );
    assert!(text(&status["message"]).contains(&old), "{status}");
    let instance = user
        .in_state("DisasterInstance", "shop", "ConfigError")
        .await?;
    assert!(text(&instance["message"]).contains(&old), "{instance}");
    pass(130).await;
    assert!(backups.list("").await?.len() >= before);

    move_to(BUCKET).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;

    move_to("second-home").await?;
    let status = user
        .in_state("StorageRepository", "lab", "Unavailable")
        .await?;
    let new = format!("{}/second-home", user.testudo.endpoint);
    assert!(
        text(&status["message"]).ends_with(&format!("{ADDRESS}={new}")),
        "{status}"
    );
    let confirmation = json!({"metadata": {"annotations": {ADDRESS: new}}});
    user.hub("StorageRepository")
        .patch("lab", confirmation)
        .await?;
    user.in_state("StorageRepository", "lab", "Available")
        .await?;
    user.in_state("DisasterConfig", "east-west", "Ready")
        .await?;
    assert_eq!(user.sync("DataSync", "dr-ds-shop").await?["state"], "Ready");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_repository_without_backups_can_be_edited() -> Result<()> {
    let user = lab().await?;
    let edit = json!({"bucket": "second-home", "caSecretRef": {}});
    let edited = user.change("StorageRepository", "lab", edit).await?;
    let generation = &edited["metadata"]["generation"];
    let status = user
        .until("StorageRepository", "lab", |s| {
            s["observedGeneration"] == *generation
        })
        .await?;
    assert_eq!(status["status"], "Available");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn softcdatas_spellings_are_accepted_beside_the_released_ones() -> Result<()> {
    let user = lab().await?;
    let sections = json!({
        "backupRuntime": {"inProgressMaxWait": "3h", "pollInterval": "10s"}, "sync": {"historyRetention": 5},
    });
    user.create("OperatorRuntimeConfig", "default", sections.clone())
        .await?;
    let status = user
        .until("OperatorRuntimeConfig", "default", |s| {
            s["active"] == sections
        })
        .await?;
    let config = json!({"status": status});
    assert_eq!(condition(&config, "Ready")["status"], "True");
    let ignored = text(&condition(&config, "SettingsIgnored")["message"]);
    assert!(
        ignored.starts_with("Ignored settings: backupRuntime.pollInterval."),
        "{ignored}"
    );

    let rule = json!({"id": "reserved", "mode": "veleroNative", "enabled": false, "conditions": {"groupResource": "services"},
        "veleroRule": {"mergePatches": ["{}", {"patchData": "{}"}], "strategicPatches": ["{}"]}});
    user.protect(
        &App::shop(),
        json!({"restorePolicy": {"useUnifiedDirectionResolver": true, "modifierRules": [rule]}}),
    )
    .await?;
    retentions(&user).await
}

/// The CRD's rule takes the forms that people type, and the operator reads them.
async fn retentions(user: &User) -> Result<()> {
    let keep = async |text: &str| {
        let spec = json!({"recoveryPoints": {"retention": text}});
        user.change("DisasterInstance", "shop", spec).await
    };
    for wrong in [
        "",
        "1m",
        "1M",
        "1mo",
        "-1d",
        "417d",
        "1h1d",
        "99999999999999999999w",
    ] {
        let why = format!("{:#}", keep(wrong).await.unwrap_err());
        assert!(why.contains("such as 48h, 30d or 2w"), "{wrong}: {why}");
    }
    let policy = json!({"type": "DataSync", "state": "Enabled", "schedule": "@every 100w"});
    user.create("DisasterPolicy", "seldom", policy).await?;
    user.change(
        "DisasterInstance",
        "shop",
        json!({"dataSyncPolicy": "seldom"}),
    )
    .await?;
    for text in ["9999h", "30d", "2 weeks", "720h0m0s", "3\u{a0}h 5\u{a0}min"] {
        keep(text).await?;
        let warning = format!("retention is {text}, which is shorter");
        user.until("DisasterInstance", "shop", |s| {
            s["conditions"].to_string().contains(&warning)
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_smallest_instance_syncs_every_15_minutes_and_a_disabled_policy_is_a_doubt()
-> Result<()> {
    let user = lab().await?;
    user.protect(&small_shop(), json!({})).await?;
    for (kind, name) in [("DataSync", "dr-ds-shop"), ("ResourceSync", "dr-rs-shop")] {
        let sync = user.hub(kind).get(name).await?;
        assert_eq!(sync["spec"]["trigger"]["schedule"], "*/15 * * * *");
    }
    let policy = "data-every-minute";
    user.change("DisasterPolicy", policy, json!({"state": "Disabled"}))
        .await?;
    user.change(
        "DisasterInstance",
        "shop",
        json!({"dataSyncPolicy": policy}),
    )
    .await?;
    let is_doubted =
        |it: &serde_json::Value| condition(it, "Recoverable")["reason"] == "MissedSyncs";
    user.until_object(user.hub("DisasterInstance"), "shop", &is_doubted)
        .await?;
    user.fault("east down").await?;
    user.operate("shop", "failover", json!({"force": true}))
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn only_a_first_backup_needs_consent_for_plain_http_and_the_public_password() -> Result<()> {
    let user = lab().await?;
    let allow = async |http: bool, password: bool| {
        let spec = json!({"allowPlainHTTP": http, "allowPublicPassword": password});
        user.change("StorageRepository", "lab", spec).await
    };
    allow(false, false).await?;
    for site in ["east", "west"] {
        let public = json!({"stringData": {"repository-password": "static-passw0rd"}});
        let secrets = user.objects(site, "Secret", "velero");
        secrets.patch("velero-repo-credentials", public).await?;
    }
    user.deploy("east", &small_shop()).await?;
    user.create_instance("shop", json!({})).await?;
    for (kind, name) in [("DataSync", "dr-ds-shop"), ("ResourceSync", "dr-rs-shop")] {
        user.until(kind, name, |it| it["reason"] == "PlainHTTP")
            .await?;
    }
    assert!(
        user.objects("east", "Backup", "velero")
            .list("")
            .await?
            .is_empty()
    );

    allow(true, false).await?;
    user.until("DataSync", "dr-ds-shop", |it| {
        it["reason"] == "RepositoryPassword"
    })
    .await?;
    assert!(
        user.objects("east", "PodVolumeBackup", "velero")
            .list("")
            .await?
            .is_empty()
    );

    allow(true, true).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await?;
    allow(false, false).await?;
    user.operate("shop", "synconce", json!({})).await.map(drop)
}
