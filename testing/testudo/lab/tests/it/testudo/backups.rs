//! AppBackups on their own.

use farshore_lab::objects::{items, text};
use farshore_testudo_lab::BUCKET;
use serde_json::Value;

use super::*;

fn spec() -> Value {
    json!({"cluster": "east", "template": {"includedNamespaces": ["shop"], "defaultVolumesToFsBackup": true, "storageLocation": "lab"}})
}

async fn ask(user: &User, action: &str, target: &Value) -> Result<()> {
    pass(1).await;
    let at = format!("{:.0}", user.lab.clock.now());
    user.change(
        "AppBackup",
        "b",
        json!({"action": {"type": action, "requestAt": at, "targetBackup": target}}),
    )
    .await?;
    user.until("AppBackup", "b", |s| s["lastAction"]["requestAt"] == at)
        .await
        .map(drop)
}

async fn latest(user: &User, phase: &str) -> Result<Value> {
    user.until("AppBackup", "b", |s| s["history"][0]["phase"] == phase)
        .await
}

#[tokio::test(start_paused = true)]
async fn each_request_is_carried_out_once_though_the_operator_dies_at_every_write() -> Result<()> {
    let user = lab().await?;
    user.deploy("east", &App::shop()).await?;
    let velero = &user.testudo.site("east").velero;
    user.testudo.kill_at_each_write(true);
    user.create("AppBackup", "b", spec()).await?;
    let first = latest(&user, "Completed").await?["history"][0]["name"].take();

    velero.switch(|s| s.prepare_queue_full = true);
    ask(&user, "Backup", &Value::Null).await?;
    latest(&user, "InProgress").await?;
    ask(&user, "Cancel", &Value::Null).await?;
    user.until("AppBackup", "b", |s| s["totalBackups"] == 1)
        .await?;

    velero
        .switch(|s| (s.prepare_queue_full, s.fail_volume_backups) = (false, ["web".into()].into()));
    ask(&user, "Retry", &Value::Null).await?;
    assert_eq!(
        latest(&user, "PartiallyFailed").await?["reason"],
        "BackupPartiallyFailed"
    );

    ask(&user, "Delete", &first).await?;
    let status = user
        .until("AppBackup", "b", |s| s["totalBackups"] == 1)
        .await?;
    let outcomes: Vec<_> = items(&status["history"])
        .map(|r| &r["managedStatus"])
        .collect();
    assert_eq!(outcomes, ["Failed", "Canceled"]);
    let stored = user.testudo.store.keys(BUCKET, "east/backups/");
    assert!(
        stored
            .iter()
            .all(|key| key.contains(text(&status["history"][0]["name"]))),
        "{stored:?}"
    );
    let counts = json!({"total": 3, "completed": 1, "failed": 1, "canceled": 1, "inProgress": 0, "unknown": 0});
    user.until("BackupRestoreStatistics", "b-stats", |s| {
        s["statistics"] == counts
    })
    .await
    .map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_schedule_follows_its_policy_and_a_lost_cluster_holds_nothing_for_ever() -> Result<()> {
    let user = lab().await?;
    user.install("east", &App::new("shop")).await?;
    let policy = json!({"type": "AutoBackup", "schedule": "* * * * *", "timeZone": "Asia/Tokyo", "state": "Enabled", "ttl": "3d"});
    user.create("DisasterPolicy", "often", policy).await?;
    let mut scheduled = spec();
    scheduled["disasterPolicy"] = json!("often");
    scheduled["skipImmediately"] = json!(true);
    user.create("AppBackup", "b", scheduled).await?;
    user.until("AppBackup", "b", |s| {
        s["history"][1]["phase"] == "Completed"
    })
    .await?;
    let backups = user
        .objects("east", "Backup", "velero")
        .list("testudo.softcdata.com/app-backup-type=Schedule")
        .await?;
    assert!(text(&backups[0]["spec"]["ttl"]).starts_with("72h"));

    let schedules = user.objects("east", "Schedule", "velero");
    user.change("DisasterPolicy", "often", json!({"state": "Disabled"}))
        .await?;
    user.until_object(schedules.clone(), "app-schedule-b", &|s| {
        s["spec"]["paused"] == true
    })
    .await?;
    user.change("AppBackup", "b", json!({"disasterPolicy": null}))
        .await?;
    user.until_object(schedules, "app-schedule-b", &Value::is_null)
        .await?;

    user.create(
        "OperatorRuntimeConfig",
        "default",
        json!({"backup": {"unknownMaxWait": "20s"}}),
    )
    .await?;
    user.fault("east down").await?;
    ask(&user, "Backup", &Value::Null).await?;
    let status = latest(&user, "TimeoutFailed").await?;
    assert!(
        text(&status["history"][0]["message"]).contains("after 20 s"),
        "{status}"
    );
    user.delete("AppBackup", "b").await
}

#[tokio::test(start_paused = true)]
async fn a_restore_by_schedule_name_takes_the_newest_backup_with_its_volumes() -> Result<()> {
    let user = lab().await?;
    user.deploy("east", &App::new("shop").stateful_set("db", 1))
        .await?;
    let template = json!({"includedNamespaces": ["shop"], "defaultVolumesToRestic": true, "storageLocation": "lab"});
    user.create(
        "AppBackup",
        "b",
        json!({"cluster": "east", "schedule": "* * * * *", "template": template}),
    )
    .await?;
    user.until("AppBackup", "b", |s| {
        s["history"][1]["phase"] == "Completed"
    })
    .await?;
    user.change("AppBackup", "b", json!({"paused": true}))
        .await?;
    let newest = latest(&user, "Completed").await?["history"][0]["name"].take();
    let template = json!({"scheduleName": "app-schedule-b", "namespaceMapping": {"shop": "copy"}});
    user.create(
        "AppRestore",
        "r",
        json!({"cluster": "east", "backupSource": "b", "template": template}),
    )
    .await?;
    let status = user.in_state("AppRestore", "r", "Succeeded").await?;
    assert!(text(&status["message"]).contains(text(&newest)), "{status}");
    assert_eq!(status["volumes"][0]["state"], "Verified");
    Ok(())
}
