//! Relocations of StatefulSets, and beside pods that no DRPC protects.

use anyhow::Result;
use farshore_lab::objects::is_deleting;
use farshore_ramen_lab::classes::VOLUME;
use farshore_ramen_lab::{App, PVC, Removal, Transport};
use serde_json::{Value, json};

use super::pass;
use super::steps::*;

#[tokio::test(start_paused = true)]
async fn the_pvc_of_a_stateful_set_is_deleted_once_that_is_removed() -> Result<()> {
    let user = registered(Transport::Ocm).await?;
    // Its PVC `data-db-0` is also the first of this StatefulSet.
    let apps = [App::of("data-db", VOLUME)];
    let (app, labels) = (&apps[0], json!({"app": "db"}));
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let spec = json!({
        "replicas": 0, "serviceName": "db", "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "db", "image": "busybox"}]}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    });
    user.protect(&apps).await?;
    let sets = user.objects("east", "StatefulSet", &app.namespace);
    sets.create(json!({"metadata": {"name": "db"}, "spec": spec}))
        .await?;
    user.set_removal(app, Removal::KeepingClaims).await?;

    user.ask(app, "Relocate", "west").await?;
    user.progressed(app, "EnsuringVolumesAreSecondary").await?;
    pass(30).await;
    let kept = user.claim("east", app).await?;
    assert!(kept.is_object() && !is_deleting(&kept), "{kept}");

    sets.delete("db").await?;
    user.relocate(&apps, "west").await?;
    user.lost_nothing(app, "west");
    let claims = user.objects("east", PVC, &app.namespace);
    user.until(claims, "data-db-0", Value::is_null).await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_appears_on_the_groups_storage_rolls_a_relocation_back_in_virtual_time()
-> Result<()> {
    let (user, apps) = (registered(Transport::Direct).await?, pair());
    let [member, bystander] = &apps;
    user.protect_group(&apps[..1]).await?;
    user.set_removal(member, Removal::Held).await?;
    user.ask(member, "Relocate", "west").await?;
    user.progressed(member, "EnsuringVolumesAreSecondary")
        .await?;
    user.deploy(bystander).await?;
    user.set_removal(member, Removal::Prompt).await?;

    user.hears(member, "RolledBack", "True", &["pod app-2-ns/"])
        .await?;
    user.runs(member, "east").await?;
    let rollback = user.gauge("ramen_rollback_timestamp_seconds", member);
    assert!(rollback.await?.is_some());
    assert_eq!(user.vgr("east").await?["metadata"]["generation"], 1);
    Ok(())
}
