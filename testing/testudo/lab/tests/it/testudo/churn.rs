//! Ordinary changes of an application need nothing done on its standby.

use anyhow::Result;
use farshore_lab::objects::{condition, text};
use farshore_testudo_lab::App;
use serde_json::{Value, json};

use super::data_sync::has;
use super::lab;

#[tokio::test(start_paused = true)]
async fn a_failover_follows_a_recreated_stateful_set_and_keeps_the_pvcs_that_it_owned() -> Result<()>
{
    let user = lab().await?;
    let mut app = App::new("shop").stateful_set("db", 1);
    user.protect(&app, json!({})).await?;
    let east = |kind| user.objects("east", kind, "shop");
    let west = |kind| user.objects("west", kind, "shop");
    // As on a former primary with `whenDeleted: Delete`.
    let set = west("StatefulSet").get("db").await?;
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": set["metadata"]["uid"]});
    let claim = west("PersistentVolumeClaim")
        .patch(
            "data-db-0",
            json!({"metadata": {"ownerReferences": [owner]}}),
        )
        .await?;

    east("StatefulSet").delete("db").await?;
    user.until_object(east("Pod"), "db-0", &Value::is_null)
        .await?;
    let larger = json!({"requests": {"storage": "2Gi"}});
    app.manifest("StatefulSet", "db")["spec"]["volumeClaimTemplates"][0]["spec"]["resources"] =
        larger.clone();
    user.deploy("east", &app).await?;
    user.operate("shop", "failover", json!({})).await?;

    assert_eq!(user.places("shop"), ["west"]);
    let set = west("StatefulSet").get("db").await?;
    assert_eq!(
        set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"],
        larger
    );
    has(
        &west("PersistentVolumeClaim").get("data-db-0").await?["metadata"],
        json!({"uid": claim["metadata"]["uid"], "deletionTimestamp": null}),
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn jobs_come_and_go_unreported_and_a_cron_job_resumes_after_its_last_run() -> Result<()> {
    let user = lab().await?;
    let pod = |image: &str| json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": image}]}});
    let batch = |kind: &str, name: &str, spec: Value| json!({"apiVersion": "batch/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    let job = |name: &str, image: &str| {
        batch(
            "Job",
            name,
            json!({"suspend": true, "template": pod(image)}),
        )
    };
    let schedule =
        json!({"schedule": "0 0 29 2 *", "jobTemplate": {"spec": {"template": pod("v1")}}});
    let app = (App::new("shop").deployment("web"))
        .with(job("import", "v1"))
        .with(job("migrate", "v1"))
        .with(batch("CronJob", "invoices", schedule));
    user.protect(&app, json!({})).await?;
    let east = |kind| user.objects("east", kind, "shop");
    let west = |kind| user.objects("west", kind, "shop");
    for name in ["import", "migrate"] {
        east("Job").delete(name).await?;
        user.until_object(east("Job"), name, &Value::is_null)
            .await?;
    }
    east("Job").create(job("migrate", "v2")).await?;
    let last_run = format!("{:.0}", user.lab.clock.now());
    east("CronJob")
        .merge_status("invoices", json!({"lastScheduleTime": last_run}))
        .await?;

    let status = user
        .operate("shop", "failover", json!({"lossless": true}))
        .await?;
    let operation = json!({"status": status});
    assert_eq!(
        text(&condition(&operation, "StandbyDiffers")["message"]),
        ""
    );
    assert!(west("Job").get("import").await?.is_null());
    let migrate = west("Job").get("migrate").await?;
    assert_eq!(
        migrate["spec"]["template"]["spec"]["containers"][0]["image"],
        "v2"
    );
    has(
        &west("CronJob").get("invoices").await?,
        json!({"spec": {"suspend": false}, "status": {"lastScheduleTime": last_run}}),
    );
    Ok(())
}
