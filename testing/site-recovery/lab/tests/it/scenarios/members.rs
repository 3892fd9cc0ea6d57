//! Some members of a group fail over without the others.

use farshore_lab::objects::{condition, items};
use farshore_site_recovery_api::recovery_points::REQUEST;
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use serde_json::{Value, json};

use super::{assert_no_data_loss, instance_uid, lab_with_group, pass, port, user};

/// Runs a request to west with these fields, and returns it when it has ended.
async fn to_west(lab: &SiteRecoveryLab, name: &str, fields: &[(&str, Value)]) -> Value {
    let mut request = user(lab).failover_manifest(name, "shop", "west");
    for (field, value) in fields {
        request["spec"][*field] = value.clone();
    }
    user(lab).apply("hub", &request).await.unwrap();
    json!(user(lab).failover_ended(name).await.unwrap())
}

async fn group_when(lab: &SiteRecoveryLab, holds: fn(&Value) -> bool) -> Value {
    let groups = user(lab).hub("ProtectionGroup");
    let found = groups.until("shop", user(lab).patience(), &holds).await;
    found.unwrap()
}

#[tokio::test(start_paused = true)]
async fn one_vm_fails_over_and_is_restored_while_the_other_keeps_running() {
    let (lab, vms) = lab_with_group().await;
    let (db, web) = (&vms[0], &vms[1]);
    points::allow(&lab).await.unwrap();
    let settings = json!({"spec": {"recoveryPoints": {"schedule": "@yearly", "retention": "1h"}}});
    let groups = user(&lab).hub("ProtectionGroup");
    groups.patch("shop", settings).await.unwrap();
    let point = super::points::point(&lab, "west", "Scheduled").await;
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
    let instance = instance_uid(&lab, "east", db).await;

    let only_web = ("vms", json!([{"namespace": "shop", "name": "web01"}]));
    let moved = to_west(&lab, "alone", std::slice::from_ref(&only_web)).await;
    assert_eq!(moved["status"]["state"], "Completed", "{moved}");
    assert_no_data_loss(&lab, "west", &vms[1..]).await;
    let group = group_when(&lab, |it| {
        condition(it, "Ready")["reason"] == "MembersDisagree" && it["status"]["readyVMs"] == 2
    })
    .await;
    assert_eq!(group["status"]["awayVMs"], only_web.1);
    assert_eq!(group["status"]["activeCluster"], "east");
    // East is now the standby of web01, and takes its first point.
    group_when(&lab, |it| {
        items(&it["status"]["recoveryPoints"]).any(|point| point["site"] == "east")
    })
    .await;

    let ask = json!({"metadata": {"annotations": {REQUEST: "now"}}});
    groups.patch("shop", ask).await.unwrap();
    let group = group_when(&lab, |it| {
        it["status"]["requestedPoint"]["phase"] == "Ready"
    })
    .await;
    for (name, site) in [("now", "west"), ("now-away", "east")] {
        let mut listed = items(&group["status"]["recoveryPoints"]);
        assert!(
            listed.any(|it| it["name"] == name && it["site"] == site),
            "{group}"
        );
    }
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
    user(&lab).fail_over("join", "shop", "east").await.unwrap();
    user(&lab).group_ready("shop").await.unwrap();

    let fields = [only_web, ("point", json!(point)), ("failBack", json!(true))];
    let restored = to_west(&lab, "restore", &fields).await;
    assert_eq!(restored["status"]["state"], "Completed", "{restored}");
    let requests = user(&lab).hub("FailoverRequest");
    let has_ended = |it: &Value| condition(it, "FailedBack")["status"] != "Unknown";
    let restored = requests
        .until("restore", user(&lab).patience(), &has_ended)
        .await
        .unwrap();
    assert_eq!(
        condition(&restored, "FailedBack")["status"],
        "True",
        "{restored}"
    );
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab).vm_runs("east", web).await.unwrap();
    assert_eq!(instance_uid(&lab, "east", db).await, instance);
    assert_no_data_loss(&lab, "east", &vms[..1]).await;
}

#[tokio::test(start_paused = true)]
async fn a_vm_that_was_left_runs_on_its_site_when_that_returns() {
    let (lab, vms) = lab_with_group().await;
    let (db, web) = (&vms[0], &vms[1]);
    // The disks of db01 on west are from different moments.
    let port = port(&lab, "db01", 1).await;
    lab.drbd.block_ports(Some(port..=port));
    pass(20).await;
    lab.set_site("east", false).await.unwrap();
    let ended = to_west(&lab, "lost", &[("failoverType", json!("unplanned"))]).await;
    assert_eq!(condition(&ended, "Failed")["reason"], "VMsLeft", "{ended}");
    assert_eq!(ended["status"]["leftVMs"][0]["vm"]["name"], "db01");
    user(&lab).vm_runs("west", web).await.unwrap();
    let instance = instance_uid(&lab, "west", web).await;

    lab.drbd.block_ports(None);
    lab.set_site("east", true).await.unwrap();
    user(&lab).vm_runs("east", db).await.unwrap();
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
    user(&lab).fail_over("rest", "shop", "west").await.unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    assert_eq!(instance_uid(&lab, "west", web).await, instance);
    assert_no_data_loss(&lab, "west", &vms).await;
}
