//! A site is lost while Farshore's own work keeps the standby behind.

use farshore_lab::objects::{condition, text};
use farshore_site_recovery_api::restore::POINT;
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use serde_json::{Value, json};

use super::{lab_with_vm, pass, refusal, request_says, user};

async fn standby(lab: &SiteRecoveryLab) -> Value {
    let all = lab.objects("west", "DRBDResource", "shop").list("").await;
    all.unwrap().remove(0)
}

#[tokio::test(start_paused = true)]
async fn a_paused_or_drained_standby_starts_without_force_after_a_reboot_of_its_node() {
    for drains in [false, true] {
        let (lab, _) = lab_with_vm(2).await;
        let node = text(&standby(&lab).await["spec"]["nodeName"]).to_owned();
        if drains {
            user(&lab).drain("west", &node).await.unwrap();
        } else {
            let (requests, pause) = (user(&lab).hub("ProtectionRequest"), json!({"paused": true}));
            requests
                .patch("db01", json!({"spec": pause}))
                .await
                .unwrap();
        }
        pass(15).await;
        lab.set_site("east", false).await.unwrap();
        for up in [false, true] {
            lab.set_node("west", &node, up).await.unwrap();
            pass(60).await;
        }
        user(&lab).cordon("west", &node, false).await.unwrap();

        let ended = user(&lab).fail_over_unplanned("lost", "shop", "west").await;
        let ended = json!(ended.unwrap());
        let risk = condition(&ended, "DataAtRisk");
        assert_eq!(risk["status"], "True", "{risk}");
        assert!(text(&risk["message"]).contains("in sync at"), "{risk}");

        // What east wrote meanwhile is kept.
        if drains {
            lab.set_site("east", true).await.unwrap();
            request_says(&lab, "db01", ("SplitBrain", "True"), "both clusters wrote").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_point_that_a_refusal_offers_during_a_resync_is_restored() {
    let (lab, vms) = lab_with_vm(2).await;
    points::allow(&lab).await.unwrap();
    let settings = json!({"recoveryPoints": {"schedule": "@yearly", "retention": "1h"}});
    let groups = user(&lab).hub("ProtectionGroup");
    groups
        .patch("shop", json!({"spec": settings}))
        .await
        .unwrap();
    super::points::point(&lab, "west", "Scheduled").await;
    pass(15).await;
    lab.drbd.link(false);
    let point = super::points::point(&lab, "west", "BeforeResync").await;
    // One disk catches up, and the other does not.
    let port = super::port(&lab, "db01", 1).await;
    lab.drbd.block_ports(Some(port..=port));
    lab.drbd.link(true);
    pass(30).await;
    lab.set_site("east", false).await.unwrap();

    let refused = refusal(user(&lab).fail_over_unplanned("lost", "shop", "west").await);
    let offer = format!("--point {point} --vm shop/db01 --type unplanned --force");
    assert!(refused.contains(&offer), "{refused}");

    let mut restore = user(&lab).failover_manifest("back", "shop", "west");
    restore["metadata"]["annotations"] = json!({POINT: point});
    restore["spec"]["failoverType"] = json!("unplanned");
    restore["spec"]["force"] = json!(true);
    user(&lab).apply("hub", &restore).await.unwrap();
    let ended = json!(user(&lab).failover_ended("back").await.unwrap());
    assert_eq!(ended["status"]["state"], "Completed", "{ended}");
    user(&lab).vm_runs("west", &vms[0]).await.unwrap();
}
