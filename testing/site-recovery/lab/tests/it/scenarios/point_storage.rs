//! The storage of a recovery point lives exactly as long as its record.

use std::time::Duration;

use farshore_lab::objects::{Objects, condition, name_of, text};
use farshore_lab::processes::account_token;
use farshore_lab::wait::{TIMEOUT, eventually};
use farshore_site_recovery_core::points::record::{self, NAMESPACE, POINT};
use farshore_site_recovery_lab::points;
use serde_json::{Value, json};

use super::{assert_rule, lab_with_vm, pass, user};

const POLL: (Duration, Duration) = (Duration::from_secs(1), TIMEOUT);
const SHOP_USER: &str = "
{apiVersion: v1, kind: ServiceAccount, metadata: {name: dev, namespace: shop}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: dev, namespace: shop}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: site-recovery-points}
subjects: [{kind: ServiceAccount, name: dev, namespace: shop}]
";

#[tokio::test(start_paused = true)]
async fn a_point_outlives_its_namespace_and_is_freed_with_its_record() {
    let (lab, _) = lab_with_vm(2).await;
    points::allow(&lab).await.unwrap();
    let groups = user(&lab).hub("ProtectionGroup");
    let settings = json!({"spec": {"recoveryPoints": {"schedule": "@yearly", "retention": "48h"}}});
    groups.patch("shop", settings).await.unwrap();
    let has_point = |it: &Value| it["status"]["recoveryPoints"][0].is_object();
    groups.until("shop", POLL, &has_point).await.unwrap();
    pass(5).await;
    let contents = lab.objects("west", "VolumeSnapshotContent", "");
    let [lost, kept]: [Value; 2] = contents.list(POINT).await.unwrap().try_into().unwrap();
    let (handle, volume) = (
        text(&kept["status"]["snapshotHandle"]),
        text(&kept["spec"]["source"]["volumeHandle"]),
    );
    let snapshot = text(&lost["spec"]["volumeSnapshotRef"]["name"]);

    lab.apply_all("west", SHOP_USER).await.unwrap();
    let orphan = json!({"metadata": {"labels": null}});
    for (home, account, kind, name) in [
        ("shop", "dev", "VolumeSnapshot", snapshot),
        (
            "site-recovery-access",
            "site-recovery",
            "PersistentVolume",
            volume,
        ),
    ] {
        let token = account_token(&lab.cluster("west").admin, home, account)
            .await
            .unwrap();
        let client = lab.wire.own_client("west", &token).await.unwrap();
        let objects = Objects::new(&client, kind, "shop");
        assert_rule(objects.delete(name).await, "recovery point");
        assert_rule(objects.patch(name, orphan.clone()).await, "recovery point");
    }

    contents.delete(name_of(&lost)).await.unwrap();
    let reports_loss = |it: &Value| {
        it["status"]["recoveryPoints"][0]["partial"] == true
            && condition(it, "RecoveryPointsCurrent")["reason"] == "PointFailed"
    };
    groups.until("shop", POLL, &reports_loss).await.unwrap();

    groups.delete("shop").await.unwrap();
    for site in ["east", "west"] {
        lab.objects(site, "Namespace", "")
            .delete("shop")
            .await
            .unwrap();
    }
    let is_released = |it: &Value| it["status"]["phase"] == "Released";
    lab.objects("west", "PersistentVolume", "")
        .until(volume, POLL, &is_released)
        .await
        .unwrap();
    let its_snapshot = text(&kept["spec"]["volumeSnapshotRef"]["name"]);
    lab.objects("west", "VolumeSnapshot", "shop")
        .until(its_snapshot, POLL, &Value::is_null)
        .await
        .unwrap();
    pass(5).await;
    let have_data = || [handle, volume].map(|it| lab.storage.volume("west", it).is_some());
    assert_eq!(have_data(), [true; 2]);

    let records = lab.objects("west", "ConfigMap", NAMESPACE);
    for point in records.list(&record::of_group("shop")).await.unwrap() {
        records.delete(name_of(&point)).await.unwrap();
    }
    eventually("the point's storage is freed", || async {
        let is_gone = records.list(POINT).await?.is_empty() && contents.list("").await?.is_empty();
        Ok((is_gone && have_data() == [false; 2]).then_some(()))
    })
    .await
    .unwrap();
}
