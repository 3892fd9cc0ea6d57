//! Databases that an operator runs, and that cannot scale to zero.

use anyhow::{Context, Result};
use farshore_lab::objects::{condition, text};
use farshore_lab::simulators::apps::{WRITER, cloudnativepg, database};
use farshore_testudo_lab::{App, SITES, User};
use serde_json::{Value, json};

use super::data_sync::has;
use super::{CheckedUser, lab};

const MANUAL: &str = include_str!("../../../../../../docs/testudo/operators.md");
const ACCESS: &str = include_str!("../../../../../../examples/testudo/cloudnativepg-access.yaml");

async fn protect(user: &User, database: Value, pod: &str, spec: Value) -> Result<()> {
    user.install("east", &App::new("shop").with(database))
        .await?;
    runs(user, "east", "shop", pod).await?;
    user.create_instance("shop", spec).await?;
    user.in_state("DisasterInstance", "shop", "Protected")
        .await
        .map(drop)
}

async fn runs(user: &User, cluster: &str, namespace: &str, pod: &str) -> Result<()> {
    let is_ready = |pod: &Value| condition(pod, "Ready")["status"] == "True";
    user.until_object(user.objects(cluster, "Pod", namespace), pod, &is_ready)
        .await
        .map(drop)
}

/// Runs a drill into the namespace `copy`, whose claim must be the restored one.
async fn drill(user: &User, claim: &str) -> Result<()> {
    let spec =
        json!({"instanceName": "shop", "namespaceMapping": {"shop": "copy"}, "confirmed": true});
    user.create("DisasterDrill", "friday", spec).await?;
    user.in_state("DisasterDrill", "friday", "Completed")
        .await?;
    let claims = user.objects("west", "PersistentVolumeClaim", "copy");
    assert!(claims.get(claim).await?["metadata"]["labels"]["velero.io/restore-name"].is_string());
    Ok(())
}

/// A lab in which the Cluster `pg` is protected as the manual describes.
async fn with_recipe() -> Result<CheckedUser> {
    let user = lab().await?;
    for site in SITES {
        cloudnativepg::install(&user.lab.cluster(site).sim).await?;
        user.apply_all(site, ACCESS).await?;
    }
    let mut blocks = MANUAL.split("```").filter_map(|it| it.strip_prefix("yaml"));
    let recipe = blocks.find(|block| block.contains("cnpg.io"));
    let recipe: Value = serde_saphyr::from_str(recipe.context("the manual has no recipe")?)?;
    let cluster = json!({
        "apiVersion": "postgresql.cnpg.io/v1", "kind": "Cluster",
        "metadata": {"name": "pg", "annotations": {"cnpg.io/hibernation": "off"}}, "spec": {"instances": 1},
    });
    protect(&user, cluster, "pg-1", recipe["spec"].clone()).await?;
    Ok(user)
}

#[tokio::test(start_paused = true)]
async fn the_recipe_for_cloudnativepg_passes_a_drill_a_failover_and_a_forced_failback() -> Result<()>
{
    let user = with_recipe().await?;
    let recoverable = |it: &Value| condition(it, "Recoverable")["status"] == "True";
    user.until_object(user.hub("DisasterInstance"), "shop", &recoverable)
        .await?;
    drill(&user, "pg-1").await?;
    assert_eq!(user.places("copy"), ["west"]);
    assert_eq!(user.places("shop"), ["east"]);

    user.writing(false);
    user.operate("shop", "failover", json!({"lossless": true}))
        .await?;
    assert_eq!(user.places("shop"), ["west"]);
    assert_eq!(user.files("west", "shop"), user.files("east", "shop"));

    user.operate("shop", "reprotect", json!({})).await?;
    user.fault("west down").await?;
    user.operate("shop", "failover", json!({"force": true}))
        .await?;
    assert!(user.places("shop").contains(&"east"));
    let clusters = cloudnativepg::clusters(&user.lab.cluster("east").sim, "shop");
    assert_eq!(
        clusters.get("pg").await?["metadata"]["annotations"],
        json!({"cnpg.io/hibernation": "off"})
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_failover_is_rolled_back_although_a_database_that_failed_to_start_does_not_hibernate()
-> Result<()> {
    let user = with_recipe().await?;
    user.apps("west").refuse_image(WRITER, true);
    let failover = user
        .begin("shop", "failover", json!({"timeoutMinutes": 2}))
        .await?;
    has(
        &user.ended(&failover).await?,
        json!({"autoCancelTriggerStep": "CheckReplicas", "autoCancelStatus": "Completed"}),
    );
    runs(&user, "east", "shop", "pg-1").await?;
    let pods = user.objects("west", "Pod", "shop");
    assert!(pods.get("pg-1").await?.is_null());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_database_that_a_rule_stops_gets_its_data_first_in_a_drill_and_is_named_by_a_failover()
-> Result<()> {
    let user = lab().await?;
    for site in SITES {
        database::install(&user.lab.cluster(site).sim).await?;
    }
    let rule = json!({
        "mode": "veleroNative", "applyTo": ["resourceSync"], "conditions": {"groupResource": "databases.lab.farshore.io"},
        "veleroRule": {"patches": [{"operation": "add", "path": "/spec/hibernated", "value": "true"}]},
    });
    let policy = json!({"useUnifiedDirectionResolver": true, "modifierRules": [rule]});
    let database = json!({"apiVersion": "lab.farshore.io/v1", "kind": "Database", "metadata": {"name": "pg"}, "spec": {}});
    protect(&user, database, "pg", json!({"restorePolicy": policy})).await?;
    let secrets = |cluster, namespace| user.objects(cluster, "Secret", namespace);
    secrets("east", "shop")
        .create(json!({"metadata": {"name": "registry"}}))
        .await?;
    user.operate("shop", "synconce", json!({})).await?;
    // The data cannot arrive until the pull secret has.
    user.apps("west")
        .refuse_image("docker.io/library/busybox:1.36", true);
    let registry = async {
        let found = user
            .until_object(secrets("west", "copy"), "registry", &Value::is_object)
            .await;
        user.apps("west")
            .refuse_image("docker.io/library/busybox:1.36", false);
        found
    };
    tokio::try_join!(drill(&user, "pg"), registry)?;
    runs(&user, "west", "copy", "pg").await?;

    user.fault("east down").await?;
    let status = user
        .operate("shop", "failover", json!({"force": true}))
        .await?;
    assert!(text(&status["message"]).contains("Database shop/pg"));
    let operation = json!({"status": status});
    assert_eq!(
        condition(&operation, "WorkloadsNotStarted")["status"],
        "True"
    );
    Ok(())
}
