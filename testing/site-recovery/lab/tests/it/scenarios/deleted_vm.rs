//! RestoreRequests: a copy beside production, and VMs whose namespace was deleted on both sites.

use std::time::Duration;

use bytes::Bytes;
use farshore_lab::fence::CrashPoint;
use farshore_lab::objects::{Objects, items, text};
use farshore_lab::storage::BLOCK_BYTES;
use farshore_lab::wait::TIMEOUT;
use farshore_site_recovery_api::meta::images;
use farshore_site_recovery_api::names;
use farshore_site_recovery_lab::user::Vm;
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use serde_json::{Value, json};

use super::blocked::group_of;
use super::{instance_uid, lab_from, options, request_says, user, with_zone};

/// A block of each disk and of the TPM state, which the slow guests do not reach.
const FILE: u64 = 63;
const GOOD: u8 = 1;
const DAMAGED: u8 = 2;

async fn until(objects: Objects, name: &str, holds: impl Fn(&Value) -> bool + Sync) -> Value {
    objects
        .until(name, (Duration::from_millis(500), TIMEOUT), &holds)
        .await
        .unwrap()
}

/// Writes to every disk and to the TPM state, through DRBD.
async fn write(lab: &SiteRecoveryLab, byte: u8) {
    for resource in lab
        .objects("east", "DRBDResource", "shop")
        .list("")
        .await
        .unwrap()
    {
        for volume in items(&resource["spec"]["volumes"]) {
            let minor = names::minor(volume["port"].as_i64().unwrap() as i32);
            let device = lab
                .drbd
                .open("east", text(&resource["spec"]["nodeName"]), minor, "test")
                .unwrap();
            device
                .write(FILE, Bytes::from(vec![byte; BLOCK_BYTES]))
                .await
                .unwrap();
        }
    }
}

async fn assert_holds(lab: &SiteRecoveryLab, site: &str, vm: &Vm, byte: u8) {
    let volumes = [
        user(lab).disk(site, "shop", &vm.disks[0].0).await,
        user(lab).state(site, vm).await,
    ];
    let found = volumes.map(|it| it.unwrap().read(FILE).map(|block| block[0]));
    assert_eq!(found, [Some(byte); 2], "{} on {site}", vm.name);
}

async fn restore(lab: &SiteRecoveryLab, name: &str, mut spec: Value, reason: &str) {
    (spec["protectionGroupRef"], spec["targetCluster"]) = (json!({"name": "shop"}), json!("west"));
    let requests = user(lab).hub("RestoreRequest");
    requests
        .create(json!({"metadata": {"name": name}, "spec": spec}))
        .await
        .unwrap();
    let ended = until(requests, name, |it| {
        it["status"]["reason"].is_string() && it["metadata"]["finalizers"][0].is_null()
    })
    .await;
    assert_eq!(ended["status"]["reason"], reason, "{:#}", ended["status"]);
    for kind in ["PersistentVolumeClaim", "VolumeSnapshot"] {
        let left = lab
            .objects("west", kind, "site-recovery-points")
            .list("")
            .await
            .unwrap();
        assert!(
            left.iter().all(farshore_lab::objects::is_deleting),
            "{left:?}"
        );
    }
}

async fn delete_namespace(lab: &SiteRecoveryLab) {
    for site in ["east", "west"] {
        lab.objects(site, "Namespace", "")
            .delete("shop")
            .await
            .unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_point_brings_back_a_copy_and_then_the_vms_of_a_deleted_namespace() {
    let mut options = options();
    (options.webhooks, options.timings.guest_write) = (true, Duration::from_secs(60));
    let lab = &with_zone(lab_from(options).await).await;
    let vms = ["db01", "web01"].map(|name| Vm::new("shop", name, 1, 16));
    // The state of web01 is then an image file, which only DRBD can serve.
    let claim = |claim: &mut Value| {
        if claim["metadata"]["name"] == "web01-0" {
            claim["spec"]["volumeMode"] = json!("Filesystem");
        }
    };
    let tpm = |vm: &mut Value| {
        vm["spec"]["template"]["spec"]["domain"]["devices"]["tpm"] = json!({"persistent": true})
    };
    group_of(lab, &vms, claim, tpm).await;
    let services = lab.objects("west", "Service", "shop");
    services.create(json!({"metadata": {"name": "db"}, "spec": {"selector": {"vm": "db01"}, "ports": [{"port": 5432}]}})).await.unwrap();
    let policies = lab.objects("west", "NetworkPolicy", "shop");
    let closed = json!({"podSelector": {}, "policyTypes": ["Ingress"]});
    policies
        .create(json!({"metadata": {"name": "closed"}, "spec": closed}))
        .await
        .unwrap();
    points::allow(lab).await.unwrap();
    write(lab, GOOD).await;
    let settings =
        json!({"spec": {"recoveryPoints": {"schedule": "@every 24h", "retention": "48h"}}});
    user(lab)
        .hub("ProtectionGroup")
        .patch("shop", settings)
        .await
        .unwrap();
    let first = |group: &Value| group["status"]["recoveryPoints"][0]["name"].clone();
    let point = first(
        &until(user(lab).hub("ProtectionGroup"), "shop", |it| {
            first(it).is_string()
        })
        .await,
    );
    user(lab).group_ready("shop").await.unwrap();
    write(lab, DAMAGED).await;

    restore(lab, "early", json!({"point": point}), "StillReplicated").await;
    let db01 = json!([{"namespace": "shop", "name": "db01"}]);
    restore(
        lab,
        "copy",
        json!({"point": point, "vms": db01, "copy": {"name": "old"}}),
        "Restored",
    )
    .await;
    let copied = user(lab).disk("west", "shop", "old-db01-0").await.unwrap();
    assert_eq!(copied.read(FILE).unwrap()[0], GOOD);
    assert_holds(lab, "east", &vms[0], DAMAGED).await;
    lab.objects("west", "VirtualMachine", "shop")
        .delete("old")
        .await
        .unwrap();
    until(
        lab.objects("west", "PersistentVolumeClaim", "shop"),
        "old-db01-0",
        Value::is_null,
    )
    .await;

    delete_namespace(lab).await;
    request_says(
        lab,
        "db01",
        ("Protected", "False"),
        "kubectl dr restore pg/shop",
    )
    .await;
    assert!(
        !lab.processes
            .kill_at_write(
                images::TSR_MANAGER,
                Some("hub"),
                40,
                CrashPoint::AfterApplied
            )
            .is_empty()
    );
    restore(lab, "back", json!({"point": point}), "Restored").await;
    let booted = instance_uid(lab, "west", &vms[0]).await;
    user(lab)
        .hub("RestoreRequest")
        .delete("back")
        .await
        .unwrap();
    user(lab).group_ready("shop").await.unwrap();
    for vm in &vms {
        user(lab).protected(vm).await.unwrap();
        assert_holds(lab, "west", vm, GOOD).await;
        assert_holds(lab, "east", vm, GOOD).await;
    }
    assert!(booted.is_string() && booted == instance_uid(lab, "west", &vms[0]).await);
    assert!(services.get("db").await.unwrap().is_object());
    assert_eq!(policies.get("closed").await.unwrap()["spec"], closed);

    without_the_group_and_the_other_site(
        lab,
        &vms,
        json!({"point": point, "vms": db01, "unplanned": true}),
    )
    .await;
    assert_eq!(lab.guests.violations(), Vec::<String>::new());
}

async fn without_the_group_and_the_other_site(lab: &SiteRecoveryLab, vms: &[Vm], spec: Value) {
    delete_namespace(lab).await;
    user(lab)
        .hub("ProtectionGroup")
        .delete("shop")
        .await
        .unwrap();
    for vm in vms {
        request_says(lab, &vm.name, ("Protected", "False"), "kubectl dr restore").await;
        user(lab).unprotect(vm).await.unwrap();
    }
    let is_listed = |zone: &Value| {
        items(&zone["status"]["orphanedPoints"]).any(|it| {
            it["points"][0]["name"] == spec["point"] && it["points"][0]["partial"].is_null()
        })
    };
    until(user(lab).hub("ProtectionZone"), super::ZONE, is_listed).await;
    lab.cluster("east").server.set_down(true);
    user(lab).zone_condition("Ready", "False").await.unwrap();
    restore(lab, "alone", spec, "Restored").await;
    assert_holds(lab, "west", &vms[0], GOOD).await;
    lab.cluster("east").server.set_down(false);
    user(lab).group_ready("shop").await.unwrap();
    assert_holds(lab, "east", &vms[0], GOOD).await;
}
