//! The profile `production`, with Testudo's default timeouts. The link is slowed where a copy must outlast them: volumes that
//! did so in every step would cost processor time for each virtual minute.

use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{items, text};
use farshore_lab::profile::{MIB, Profile, TIB};
use farshore_lab::scenario::options;
use farshore_testudo_lab::{App, Options, User, state_of};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::CheckedUser;

const INSTANCE: &str = "DisasterInstance";

async fn production() -> Result<CheckedUser> {
    let mut testudo = Options::default();
    testudo.velero.timings.progress = Duration::from_mins(1);
    let lab = options().with_profile(Profile::Production);
    let user = User::start(lab, testudo, CancellationToken::new()).await?;
    user.register().await?;
    Ok(CheckedUser(user))
}

fn app(name: &str, size: &str) -> App {
    let mut app = App::new(name).deployment("web");
    app.manifest("PersistentVolumeClaim", "web")["spec"]["resources"]["requests"]["storage"] =
        size.into();
    app
}

fn seconds_of(status: &Value, step: &str) -> i64 {
    let step = items(&status["steps"])
        .find(|it| it["name"] == step)
        .unwrap();
    let at = |field: &str| text(&step[field]).parse::<Timestamp>().unwrap().as_second();
    at("completionTime") - at("startTime")
}

fn has_time_left(status: &Value) -> bool {
    status["progress"]["secondsLeft"].as_i64() > Some(0)
}

async fn fail_over_as_predicted(user: &User, skip_final_sync: bool) -> Result<()> {
    let spec = json!({"lossless": true, "skipFinalSync": skip_final_sync});
    let status = user.operate("shop", "failover", spec).await?;
    let (predicted, took) = (
        status["predictedSyncSeconds"].as_i64().unwrap(),
        seconds_of(&status, "Sync"),
    );
    println!("The last sync took {took} s; predicted: {predicted} s.");
    assert!((predicted - took).abs() <= took / 4);
    assert_eq!(user.places("shop"), [text(&status["targetCluster"])]);
    Ok(())
}

/// The drill's restore takes more than an hour, and another instance's sync is queued behind it.
async fn drill_over_a_slow_link(user: &User) -> Result<()> {
    user.bandwidth.set_link_rate(Some(3 * MIB / 2));
    let spec =
        json!({"instanceName": "shop", "namespaceMapping": {"shop": "copy"}, "confirmed": true});
    user.create("DisasterDrill", "slow", spec).await?;
    let drill = user.until("DisasterDrill", "slow", has_time_left).await?;
    assert!(text(&drill["message"]).contains(" left)"), "{drill}");
    let queued = user.operate("blog", "syncresource", json!({})).await?;
    assert!(seconds_of(&queued, "Sync") > 3600, "{queued}");
    user.in_state("DisasterDrill", "slow", "Completed").await?;
    user.bandwidth
        .set_link_rate(user.profile.figures().link_rate);
    user.delete("DisasterDrill", "slow").await
}

#[tokio::test(start_paused = true)]
#[ignore = "long, so the gate runs it apart: cargo xtask verify production"]
async fn an_application_lives_through_production_with_the_defaults_in_virtual_time() -> Result<()> {
    let user = production().await?;
    user.protect(&app("shop", "8Gi"), json!({})).await?;
    user.protect(&app("blog", "12Gi"), json!({})).await?;
    drill_over_a_slow_link(&user).await?;

    // The last sync must wait for this one.
    user.begin("blog", "syncdata", json!({})).await?;
    user.until("DataSync", "dr-ds-blog", |it| {
        it["run"]["restoreName"].is_string()
    })
    .await?;
    fail_over_as_predicted(&user, true).await?;
    user.delete(INSTANCE, "blog").await?;
    user.operate("shop", "reprotect", json!({})).await?;

    // The primary is lost while the standby is half written.
    user.begin("shop", "syncdata", json!({})).await?;
    user.until("DataSync", "dr-ds-shop", |it| it["progress"].is_object())
        .await?;
    user.set_site("west", false).await?;
    user.operate("shop", "failover", json!({"force": true}))
        .await?;
    assert_eq!(user.places("shop"), ["east"]);
    user.set_site("west", true).await?;
    user.operate("shop", "reprotect", json!({})).await?;
    fail_over_as_predicted(&user, false).await?;
    user.delete(INSTANCE, "shop").await?;
    assert_eq!(user.places("shop"), ["west"]);

    // A first sync of many hours reports them, and ends with its instance.
    user.deploy("east", &app("archive", "4Ti")).await?;
    user.create_instance("archive", json!({})).await?;
    let progress = &user.until(INSTANCE, "archive", has_time_left).await?["progress"];
    assert_eq!(progress["bytesTotal"].as_u64().unwrap() / TIB, 3);
    assert_eq!(progress["secondsLeft"].as_u64().unwrap() / 3600, 8);
    let sync = user.status("DataSync", "dr-ds-archive").await?;
    user.delete(INSTANCE, "archive").await?;
    let backups = user.objects("east", "Backup", "velero");
    user.until_object(backups, text(&sync["run"]["backupName"]), &Value::is_null)
        .await?;
    Ok(())
}

/// The core's tests have all pairs. In these, the second operation meets a half-written volume, which the oracle checks.
#[tokio::test(start_paused = true)]
#[ignore = "long, so the gate runs it apart: cargo xtask verify production"]
async fn operations_that_interrupt_a_restore_leave_consistent_volumes_in_virtual_time() -> Result<()>
{
    let user = production().await?;
    user.protect(&app("shop", "1Gi"), json!({})).await?;
    let drill = json!({"drillConfig": {"namespaceMapping": {"shop": "copy"}}});
    let lossless = json!({"lossless": true, "skipFinalSync": true});
    for (first, spec, aborted, second, place) in [
        ("drill", &drill, false, "drill-cleanup", "east"),
        ("failover", &lossless, false, "cancel", "east"),
        ("failover", &lossless, true, "failover", "west"),
    ] {
        user.in_state(INSTANCE, "shop", "Protected").await?;
        let name = user.begin("shop", first, spec.clone()).await?;
        let copies = user.objects("west", "PodVolumeRestore", "velero");
        farshore_lab::scenario::until("a restore", async || {
            Ok(copies
                .list("")
                .await?
                .iter()
                .any(|it| state_of(&it["status"]) == "InProgress"))
        })
        .await?;
        if aborted {
            user.delete("DisasterOperation", &name).await?;
        }
        user.operate("shop", second, json!({"skipFinalSync": aborted}))
            .await?;
        if !aborted {
            assert_eq!(
                user.ended(&name).await?["reason"],
                "SupersededByNewOperation"
            );
        }
        user.rolled_out(place, "shop").await?;
        assert_eq!(user.places("shop"), [place], "{second} during {first}");
        assert!(
            user.objects("west", "Namespace", "")
                .get("copy")
                .await?
                .is_null()
        );
    }
    Ok(())
}
