//! PVCs that come and go while their application is protected.

use anyhow::Result;
use farshore_lab::objects::{has_finalizer, is_deleting, items, label, text};
use farshore_ramen_lab::classes::{GLOBAL, GROUP, VOLUME};
use farshore_ramen_lab::{App, NAMESPACE, Options, PV, PVC, Transport};
use serde_json::{Value, json};

use super::steps::*;

#[tokio::test(start_paused = true)]
async fn a_claim_leaves_protection_only_where_that_is_switched_on() -> Result<()> {
    let user = registered_with(Options {
        transport: Transport::Ocm,
        volume_unprotection: false,
        ..Options::default()
    })
    .await?;
    let apps = [
        App::of("volumes", VOLUME),
        App::of("grouped", GROUP),
        App::of("global", GLOBAL),
    ];
    let stored = |name: &str| {
        user.keys("west")
            .iter()
            .filter(|key| key.ends_with(name))
            .count()
    };
    user.protect(&apps).await?;
    for app in &apps {
        let claims = user.objects("east", PVC, &app.namespace);
        let spec = json!({
            "storageClassName": app.classes[0], "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } },
        });
        for name in ["deleted", "deselected"] {
            claims.create(json!({ "metadata": { "name": name, "labels": { "app": app.name } }, "spec": spec })).await?;
        }
        user.until_vrg("east", app, |vrg| {
            items(&vrg["status"]["protectedPVCs"]).len() == 3
                && tells(vrg, "ClusterDataProtected", "True", &[])
        })
        .await?;
        claims.delete("deleted").await?;
        claims
            .patch(
                "deselected",
                json!({ "metadata": { "labels": { "app": null } } }),
            )
            .await?;
        user.hears(
            app,
            "Protected",
            "False",
            &["/deleted", "/deselected", "volumeUnprotectionEnabled"],
        )
        .await?;
        assert!(is_deleting(&claims.get("deleted").await?));
        assert!(has_finalizer(
            &claims.get("deselected").await?,
            PVC_FINALIZER
        ));
    }
    assert_eq!(["/deleted", "/deselected"].map(stored), [3; 2]);

    let (maps, name, key) = (
        user.objects("east", "ConfigMap", NAMESPACE),
        "ramen-dr-cluster-operator-config",
        "ramen_manager_config.yaml",
    );
    let mut config: Value = serde_saphyr::from_str(text(&maps.get(name).await?["data"][key]))?;
    config["volumeUnprotectionEnabled"] = json!(true);
    maps.patch(name, json!({ "data": { key: config.to_string() } }))
        .await?;
    for app in &apps {
        let claims = user.objects("east", PVC, &app.namespace);
        user.until(claims.clone(), "deleted", Value::is_null)
            .await?;
        let left = user
            .until(claims, "deselected", |claim| {
                !has_finalizer(claim, PVC_FINALIZER)
            })
            .await?;
        assert_eq!(label(&left, CONSISTENCY_GROUP), "");
        let volume = user
            .objects("east", PV, "")
            .get(text(&left["spec"]["volumeName"]))
            .await?;
        assert_eq!(volume["spec"]["persistentVolumeReclaimPolicy"], "Delete");
    }
    user.settled(&apps, "Deployed").await?;
    // What has left must be neither restored nor missed.
    user.relocate(&apps, "west").await?;
    assert_eq!(["/deleted", "/deselected"].map(stored), [0; 2]);
    assert_eq!(user.objects("west", PVC, "").list("").await?.len(), 3);
    Ok(())
}
