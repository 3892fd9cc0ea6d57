//! What Velero passes over in silence is named, by the syncs and by the failover; and what is left over goes.

use anyhow::Result;
use farshore_lab::objects::{condition, text};
use farshore_testudo_lab::App;
use serde_json::{Value, json};

use super::{lab, lab_of};

fn definition(plural: &str, kind: &str) -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.shop.test")},
        "spec": {
            "group": "shop.test", "scope": "Namespaced", "names": {"plural": plural, "kind": kind},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    })
}

#[tokio::test(start_paused = true)]
async fn a_failover_names_deleted_objects_and_missing_crds_and_finds_its_pvc_grown() -> Result<()> {
    let user = lab_of(Default::default()).await?;
    user.apply("east", &definition("widgets", "Widget")).await?;
    for cluster in ["east", "west"] {
        user.apply(cluster, &definition("gadgets", "Gadget"))
            .await?;
        let class = json!({"metadata": {"name": "elastic"}, "provisioner": "lab.farshore.io", "allowVolumeExpansion": true});
        user.objects(cluster, "StorageClass", "")
            .create(class)
            .await?;
    }
    user.register().await?;
    let custom = |kind: &str| json!({"apiVersion": "shop.test/v1", "kind": kind, "metadata": {"name": "one"}});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "db"}, "spec": {"ports": [{"port": 80}]}});
    let mut app = App::shop()
        .with(custom("Widget"))
        .with(custom("Gadget"))
        .with(service);
    app.manifest("PersistentVolumeClaim", "web")["spec"]["storageClassName"] = json!("elastic");
    user.protect(&app, json!({"propagateDeletions": false}))
        .await?;

    let east = |kind| user.objects("east", kind, "shop");
    east("Service").delete("db").await?;
    east("StatefulSet").delete("db").await?;
    user.until_object(east("Pod"), "db-0", &Value::is_null)
        .await?;
    east("PersistentVolumeClaim").delete("data-db-0").await?;
    let larger = json!({"requests": {"storage": "2Gi"}});
    east("PersistentVolumeClaim")
        .patch("web", json!({"spec": {"resources": larger}}))
        .await?;

    let despite_the_crd = json!({"allowIncompleteStandby": true, "lossless": false});
    let failover = json!({"status": user.operate("shop", "failover", despite_the_crd).await?});
    let said = text(&condition(&failover, "StandbyDiffers")["message"]);
    for named in [
        ": widgets.shop.test.",
        ": StatefulSet shop/db, Service shop/db.",
        ": PersistentVolumeClaim shop/data-db-0.",
        "PVC shop/web (1Gi of 2Gi)",
    ] {
        assert!(said.contains(named), "{named} is not in: {said}");
    }
    let west = |kind| user.objects("west", kind, "shop");
    assert_eq!(west("StatefulSet").get("db").await?["spec"]["replicas"], 0);
    assert_eq!(
        west("PersistentVolumeClaim").get("web").await?["spec"]["resources"],
        larger
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_operation_that_ended_long_ago_is_deleted() -> Result<()> {
    let user = lab().await?;
    let name = user.begin("absent", "synconce", json!({})).await?;
    user.ended(&name).await?;
    let operations = user.hub("DisasterOperation");
    operations
        .patch_status(
            &operations.get(&name).await?,
            json!({"completionTime": "2020-01-01T00:00:00Z"}),
        )
        .await?;
    user.until_object(operations, &name, &Value::is_null)
        .await
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_forced_failover_frees_the_name_that_a_trafficless_pod_holds_on_a_dead_node() -> Result<()>
{
    let user = lab().await?;
    user.protect(&App::new("shop").stateful_set("db", 1), json!({}))
        .await?;
    let sync = user.status("DataSync", "dr-ds-shop").await?;
    let labels = json!({"trafficless": "true", "testudo.softcdata.com/trafficless-run": sync["lastRestoreName"]});
    let spec = json!({"nodeName": "west-2", "terminationGracePeriodSeconds": 1, "containers": [{"name": "main", "image": "busybox"}]});
    user.fault("node west/west-2 down").await?;
    user.objects("west", "Pod", "shop")
        .create(json!({"metadata": {"name": "db-0", "labels": labels}, "spec": spec}))
        .await?;
    user.operate(
        "shop",
        "failover",
        json!({"force": true, "skipFinalSync": true}),
    )
    .await?;
    assert_eq!(user.places("shop"), ["west"]);
    Ok(())
}
