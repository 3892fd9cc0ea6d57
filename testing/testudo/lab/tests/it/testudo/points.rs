//! Recovery points: they are kept, drilled and restored.

use farshore_lab::objects::{condition, items, label, name_of, text};
use farshore_lab::scenario::{engine, until};
use farshore_lab::simulators::apps::WRITER;
use farshore_lab::simulators::snapshots;
use serde_json::Value;

use super::*;

const INSTANCE: &str = "DisasterInstance";

fn on() -> Value {
    json!({"recoveryPoints": {}})
}

/// Waits until the last data sync is a point, and returns that.
async fn newest(user: &User) -> Result<Value> {
    let sync = user.status("DataSync", "dr-ds-shop").await?;
    let last = |status: &Value| {
        items(&status["recoveryPoints"])
            .next_back()
            .cloned()
            .unwrap_or_default()
    };
    let is_listed =
        |status: &Value| last(status)["dataBackup"] == sync["lastSuccess"]["backupName"];
    Ok(last(&user.until(INSTANCE, "shop", is_listed).await?))
}

async fn take(user: &User) -> Result<Value> {
    user.operate("shop", "synconce", json!({})).await?;
    newest(user).await
}

/// Protects an application whose writers then rest, and returns a point of that state.
async fn protect(user: &User, app: &App, spec: Value) -> Result<Value> {
    user.protect(app, spec).await?;
    user.writing(false);
    take(user).await
}

/// Adds a file, a Secret and a workload with a PVC on east, and syncs them.
async fn damage(user: &User) -> Result<()> {
    damage_unsynced(user).await?;
    take(user).await.map(drop)
}

async fn damage_unsynced(user: &User) -> Result<()> {
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "later"}});
    user.deploy("east", &App::new("shop").deployment("later").with(secret))
        .await?;
    for claim in ["web", "later"] {
        user.volume("east", "shop", claim)?
            .write("later", "x", user.clock.now());
    }
    Ok(())
}

async fn has_later_objects(user: &User, cluster: &str, expected: bool) -> Result<()> {
    for kind in ["Secret", "Deployment", "PersistentVolumeClaim"] {
        until(
            &format!("{kind} later on {cluster}: {expected}"),
            async || {
                let found = user.objects(cluster, kind, "shop").get("later").await?;
                Ok(found.is_object() == expected)
            },
        )
        .await?;
    }
    Ok(())
}

async fn protected_on(user: &User, cluster: &str) -> Result<Value> {
    let is_so = |it: &Value| it["fsmState"] == "Protected" && it["primaryCluster"] == cluster;
    user.until(INSTANCE, "shop", is_so).await
}

fn drill_of(point: &Value) -> Value {
    json!({"instanceName": "shop", "point": point["name"], "namespaceMapping": {"shop": "copy"}, "confirmed": true})
}

#[tokio::test(start_paused = true)]
async fn a_restore_survives_crashes_removes_what_is_later_and_can_be_undone_in_virtual_time()
-> Result<()> {
    assert!(engine().is_virtual(), "use --skip in_virtual_time");
    let user = lab().await?;
    let point = protect(&user, &App::shop(), on()).await?;
    let good = user.files("east", "shop");
    damage_unsynced(&user).await?;

    user.testudo.kill_at_each_write(true);
    let restore = user
        .begin("shop", "restore", json!({"point": point["name"]}))
        .await?;
    // The last step before the stop. No sync to the standby has these writes.
    let is_late = |it: &Value| it["currentStep"] == "RestoreData";
    user.until("DisasterOperation", &restore, is_late).await?;
    assert_eq!(user.places("shop"), ["east"]);
    assert_eq!(user.files("west", "shop"), good);
    for claim in ["web", "later"] {
        user.volume("east", "shop", claim)?
            .write("last", "x", user.clock.now());
    }
    let present = user.files("east", "shop");
    let backs_up = |it: &Value| it["currentStep"] == "Sync";
    user.until("DisasterOperation", &restore, backs_up).await?;
    assert_eq!(user.places("shop"), ["west"]);
    let done = user.ended(&restore).await?;
    assert_eq!(done["state"], "Completed", "{done}");
    assert!(user.testudo.kill_at_each_write(false) > 30);
    assert_eq!(done["recoveryPoint"], point["time"]);
    let status = protected_on(&user, "west").await?;
    for cluster in ["west", "east"] {
        has_later_objects(&user, cluster, false).await?;
        for claim in ["web", "data-db-0"] {
            assert_eq!(user.files(cluster, "shop")[claim], good[claim]);
        }
    }

    // This point starts on the cluster on which it was taken, and the failback returns it.
    let undo = items(&status["recoveryPoints"]).find(|it| it["reason"] == "BeforeRestore");
    let spec = json!({"point": undo.unwrap()["name"], "failBack": true});
    let restore = user.begin("shop", "restore", spec).await?;
    assert_eq!(user.ended(&restore).await?["targetCluster"], "east");
    let has_result = |it: &Value| {
        items(&it["conditions"]).all(|it| it["type"] != "FailedBack" || it["status"] != "Unknown")
    };
    let done = user
        .until("DisasterOperation", &restore, has_result)
        .await?;
    let has_returned = |it: &Value| it["type"] == "FailedBack" && it["status"] == "True";
    assert!(items(&done["conditions"]).any(has_returned), "{done}");
    protected_on(&user, "west").await?;
    assert_eq!(user.places("shop"), ["west"]);
    for cluster in ["east", "west"] {
        has_later_objects(&user, cluster, true).await?;
        assert_eq!(user.files(cluster, "shop"), present);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_point_from_snapshots_is_restored_without_its_cluster_and_a_failback_returns_it()
-> Result<()> {
    let user = lab().await?;
    for cluster in ["east", "west"] {
        snapshots::start(&user.cluster(cluster).sim).await?;
    }
    let spec = json!({"recoveryPoints": {}, "syncFromSnapshots": true});
    let point = protect(&user, &App::shop(), spec).await?;
    let good = user.files("east", "shop");
    damage(&user).await?;
    let damaged = newest(&user).await?;
    user.fault("east down").await?;
    let forced = |point: &Value| json!({"point": point["name"], "force": true});
    user.operate("shop", "restore", forced(&damaged)).await?;

    // Now there is no standby, and only a stopped application is overwritten.
    let refused = user.begin("shop", "restore", forced(&point)).await?;
    assert_eq!(user.ended(&refused).await?["reason"], "InvalidState");
    for (kind, name) in [
        ("StatefulSet", "db"),
        ("Deployment", "web"),
        ("Deployment", "later"),
    ] {
        user.objects("west", kind, "shop")
            .patch(name, json!({"spec": {"replicas": 0}}))
            .await?;
    }
    user.operate("shop", "restore", forced(&point)).await?;
    assert_eq!(user.files("west", "shop")["web"], good["web"]);

    user.fault("east up").await?;
    user.in_state("DisasterConfig", "east-west", "Ready")
        .await?;
    assert_eq!(
        user.status(INSTANCE, "shop").await?["standbyLock"],
        "FormerPrimary"
    );
    user.operate("shop", "reprotect", json!({})).await?;
    user.operate("shop", "failover", json!({})).await?;
    has_later_objects(&user, "east", false).await?;
    assert_eq!(user.files("east", "shop")["web"], good["web"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_point_that_cannot_be_restored_costs_no_downtime_and_the_standby_catches_up() -> Result<()>
{
    let user = lab().await?;
    let point = protect(&user, &small_shop(), on()).await?;
    damage(&user).await?;
    let named = json!({"point": point["name"]});
    assert!(user.begin("shop", "restore", json!({})).await.is_err());
    assert!(user.begin("shop", "failover", named.clone()).await.is_err());
    let unknown = user
        .begin("shop", "restore", json!({"point": "unknown"}))
        .await?;
    assert_eq!(user.ended(&unknown).await?["reason"], "BackupUnavailable");

    let request =
        json!({"metadata": {"name": "by-hand"}, "spec": {"backupName": point["dataBackup"]}});
    user.objects("east", "DeleteBackupRequest", "velero")
        .create(request)
        .await?;
    let backups = user.objects("east", "Backup", "velero");
    user.until_object(backups, text(&point["dataBackup"]), &Value::is_null)
        .await?;
    let failed = user
        .ended(&user.begin("shop", "restore", named).await?)
        .await?;
    assert_eq!(failed["autoCancelTriggerStep"], "RestoreData", "{failed}");
    assert_eq!(user.places("shop"), ["east"]);
    protected_on(&user, "east").await?;
    has_later_objects(&user, "west", true).await?;
    let is_lost = |it: &Value| it["lostRecoveryPoints"][0]["name"] == point["name"];
    let status = user.until(INSTANCE, "shop", is_lost).await?;
    assert!(items(&status["recoveryPoints"]).all(|it| it["name"] != point["name"]));
    Box::pin(a_partial_point_needs_consent(&user)).await
}

async fn a_partial_point_needs_consent(user: &User) -> Result<()> {
    let scale = async |replicas: u8| {
        let all = user.objects("east", "Deployment", "shop");
        all.patch("later", json!({"spec": {"replicas": replicas}}))
            .await?;
        let pods = user.objects("east", "Pod", "shop");
        until("the pods", async || {
            let mut all = pods.list("").await?;
            all.retain(|it| name_of(it).starts_with("later") && it["status"]["phase"] == "Running");
            Ok(all.len() == usize::from(replicas))
        })
        .await
    };
    user.change(INSTANCE, "shop", json!({"copyUnmountedVolumes": false}))
        .await?;
    scale(0).await?;
    // The first sync without the pod fails.
    user.ended(&user.begin("shop", "synconce", json!({})).await?)
        .await?;
    let point = take(user).await?;
    assert!(point["partial"].is_null());
    let status = user.status(INSTANCE, "shop").await?;
    let claims = items(&status["recoveryPointClaims"]).next_back().unwrap();
    assert_eq!(claims["skipped"], json!(["shop/later"]));
    scale(1).await?;
    take(user).await?;
    let mut spec = json!({"point": point["name"], "skipFinalSync": true});
    let refused = user.begin("shop", "restore", spec.clone()).await?;
    assert_eq!(user.ended(&refused).await?["reason"], "StandbyIncomplete");

    spec["allowIncompleteStandby"] = true.into();
    user.operate("shop", "restore", spec).await?;
    let status = user
        .until(INSTANCE, "shop", |it| it["fsmState"] == "Active")
        .await?;
    assert!(items(&status["recoveryPoints"]).all(|it| it["reason"] == "Scheduled"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_drill_isolates_its_point_keeps_it_from_expiring_and_marks_it() -> Result<()> {
    let user = lab().await?;
    let open = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "open"},
        "spec": {"podSelector": {}, "policyTypes": ["Egress"], "egress": [{}]},
    });
    let point = protect(&user, &small_shop().with(open), on()).await?;
    let good = user.files("east", "shop");
    damage(&user).await?;
    let verdict = |it: &str| json!({"name": "try", "annotations": {"farshore.io/verdict": it}});
    let drills = user.hub("DisasterDrill");
    drills
        .create(json!({"metadata": verdict("Pending"), "spec": drill_of(&point)}))
        .await?;
    user.in_state("DisasterDrill", "try", "Completed").await?;
    assert_eq!(user.files("west", "copy"), good);
    let policies = user
        .objects("west", "NetworkPolicy", "copy")
        .list("")
        .await?;
    assert_eq!(Vec::from_iter(policies.iter().map(name_of)), ["isolated"]);
    let namespace = user.objects("west", "Namespace", "").get("copy").await?;
    assert_eq!(
        label(&namespace, "pod-security.kubernetes.io/enforce"),
        "baseline"
    );

    for _ in 0..12 {
        take(&user).await?;
    }
    let status = user.status(INSTANCE, "shop").await?;
    assert!(items(&status["recoveryPoints"]).len() < 15);
    assert!(
        items(&status["recoveryPoints"]).any(|it| *it == point),
        "{status}"
    );
    for part in ["dataBackup", "resourceBackup"] {
        let backup = user
            .objects("east", "Backup", "velero")
            .get(text(&point[part]))
            .await?;
        assert!(
            text(&backup["spec"]["ttl"]).starts_with("87600h"),
            "{backup}"
        );
    }

    drills
        .patch("try", json!({"metadata": verdict("Passed")}))
        .await?;
    let is_marked = |it: &Value| it["name"] == point["name"] && it["verifiedAt"].is_string();
    // What `recover` rebuilds a hub from.
    until("the mark in west's copy of the hub", async || {
        let map = user
            .objects("west", "ConfigMap", "velero")
            .get("testudo-hub-instance-shop")
            .await?;
        let copy: Value = serde_json::from_str(text(&map["data"]["copy"]))?;
        Ok(items(&copy["instance"]["status"]["recoveryPoints"]).any(is_marked))
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn only_backups_after_the_opt_in_are_points_and_a_pause_is_reported() -> Result<()> {
    let user = protected_shop().await?;
    let reports = async |reason: &str| {
        let is_so = |it: &Value| condition(it, "RecoveryPointsCurrent")["reason"] == reason;
        user.until_object(user.hub(INSTANCE), "shop", &is_so).await
    };
    pass(2).await;
    user.change(INSTANCE, "shop", on()).await?;
    reports("NoPointYet").await?;
    take(&user).await?;
    assert_eq!(
        items(&reports("PointTaken").await?["status"]["recoveryPoints"]).len(),
        1
    );

    // A sync of the data alone brings the objects along.
    pass(2).await;
    user.operate("shop", "syncdata", json!({})).await?;
    let (point, sync) = (
        newest(&user).await?,
        user.status("DataSync", "dr-ds-shop").await?,
    );
    assert_eq!(point["time"], sync["lastSuccess"]["backupTime"]);
    assert!(text(&point["resourceTime"]) >= text(&point["time"]));

    user.operate("shop", "pause", json!({})).await?;
    reports("PointLate").await?;
    Box::pin(a_plan_can_forbid_the_rollback(&user, &point)).await
}

async fn a_plan_can_forbid_the_rollback(user: &User, point: &Value) -> Result<()> {
    user.apps("west").refuse_image(WRITER, true);
    let metadata = json!({"name": "back", "annotations": {"farshore.io/no-rollback": "true"}});
    let spec = json!({"instanceName": "shop", "operationType": "restore", "point": point["name"], "timeoutMinutes": 2});
    user.hub("DisasterOperation")
        .create(json!({"metadata": metadata, "spec": spec}))
        .await?;
    assert_eq!(user.ended("back").await?["currentStep"], "CheckReplicas");
    assert!(!user.places("shop").contains(&"east"));
    let status = user.in_state(INSTANCE, "shop", "Failed").await?;
    assert_eq!(status["restoringPoint"], point["name"]);
    assert!(text(&status["message"]).contains("kubectl dr restore"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn no_reprotect_deletes_files_that_the_undo_point_lacks() -> Result<()> {
    let user = lab().await?;
    let point = protect(&user, &small_shop(), on()).await?;
    let tag = "Signature: 8a477f597d28d172789f06886806bc55";
    user.volume("east", "shop", "web")?
        .write("models/CACHEDIR.TAG", tag, user.clock.now());
    let spec = json!({"point": point["name"], "failBack": true});
    let done = user.operate("shop", "restore", spec).await?;
    assert!(text(&done["message"]).contains("stays on west"), "{done}");
    let step = items(&done["steps"]).find(|it| it["name"] == "Sync");
    let why = text(&step.unwrap()["message"]);
    assert!(why.contains("models/CACHEDIR.TAG"), "{done}");
    let all = user.hub("DisasterOperation").list("").await?;
    let is_reprotect = |it: &Value| it["spec"]["operationType"] == "reprotect";
    assert!(!all.iter().any(is_reprotect));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn points_survive_a_removal_of_their_field_that_is_reverted() -> Result<()> {
    let user = lab().await?;
    let point = protect(&user, &small_shop(), on()).await?;
    let is_off = |it: &Value| items(&it["conditions"]).any(|it| it["type"] == "RecoveryPointsOff");
    for (spec, expected) in [(json!({"recoveryPoints": null}), true), (on(), false)] {
        user.change(INSTANCE, "shop", spec).await?;
        let status = user
            .until(INSTANCE, "shop", |it| is_off(it) == expected)
            .await?;
        assert!(items(&status["recoveryPoints"]).any(|it| it["name"] == point["name"]));
    }
    user.operate("shop", "restore", json!({"point": point["name"]}))
        .await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_point_on_demand_is_marked_to_stay_for_its_own_retention() -> Result<()> {
    let user = lab().await?;
    protect(&user, &small_shop(), on()).await?;
    user.operate(
        "shop",
        "synconce",
        json!({"keepPoint": {"retention": "90d"}}),
    )
    .await?;
    let point = newest(&user).await?;
    assert_eq!(point["reason"], "Requested");
    let taken: jiff::Timestamp = text(&point["time"]).parse()?;
    let until = taken + std::time::Duration::from_hours(90 * 24);
    let status = user.status(INSTANCE, "shop").await?;
    assert_eq!(
        status["onDemandPoints"],
        json!({text(&point["name"]): until})
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_former_primary_makes_room_for_the_points_claims_under_a_full_quota() -> Result<()> {
    let user = lab().await?;
    let point = protect(&user, &App::new("shop").deployment("web"), on()).await?;
    for kind in ["Deployment", "PersistentVolumeClaim"] {
        user.objects("east", kind, "shop").delete("web").await?;
    }
    user.deploy("east", &App::new("shop").deployment("later"))
        .await?;
    let quota = json!({"metadata": {"name": "one", "labels": {"velero.io/exclude-from-backup": "true"}}, "spec": {"hard": {"persistentvolumeclaims": "1"}}});
    user.objects("east", "ResourceQuota", "shop")
        .create(quota)
        .await?;
    user.operate("shop", "restore", json!({"point": point["name"]}))
        .await?;
    protected_on(&user, "west").await?;
    let claims = user
        .objects("east", "PersistentVolumeClaim", "shop")
        .list("")
        .await?;
    assert_eq!(Vec::from_iter(claims.iter().map(name_of)), ["web"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn discarding_the_points_is_announced() -> Result<()> {
    let user = lab().await?;
    protect(&user, &small_shop(), on()).await?;
    user.change(INSTANCE, "shop", json!({"recoveryPoints": null}))
        .await?;
    until("the event", async || {
        let events = user.hub("Event").list("").await?;
        Ok(events.iter().any(|it| it["reason"] == "PointsDiscarded"))
    })
    .await
}
