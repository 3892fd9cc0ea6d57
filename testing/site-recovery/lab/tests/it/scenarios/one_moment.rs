//! A VM starts only on disks from one moment, unless you force it.

use std::time::Duration;

use farshore_lab::objects::{condition, text};
use farshore_site_recovery_lab::SiteRecoveryLab;
use serde_json::json;

use super::{
    assert_no_data_loss, lab_with_busy_group, lab_with_vm, pass, port, refusal, request_says, user,
};

const SKEWED: (&str, &str) = ("DisksSkewed", "True");
const AGENT: &str = "farshore/drbd-node-agent";

async fn block_one_port(lab: &SiteRecoveryLab) {
    let port = port(lab, "db01", 1).await;
    lab.drbd.block_ports(Some(port..=port));
}

/// East is lost. The failover is refused, and completes with force.
async fn needs_force(lab: &SiteRecoveryLab) {
    let refused = refusal(user(lab).fail_over_unplanned("lost", "shop", "west").await);
    assert!(refused.contains("VM shop/db01 (one disk"), "{refused}");
    request_says(lab, "db01", SKEWED, "different moments").await;

    let mut forced = user(lab).failover_manifest("forced", "shop", "west");
    forced["spec"]["failoverType"] = json!("unplanned");
    forced["spec"]["force"] = json!(true);
    user(lab).apply("hub", &forced).await.unwrap();
    let ended = json!(user(lab).failover_ended("forced").await.unwrap());
    assert_eq!(ended["status"]["state"], "Completed");
    let risk = text(&condition(&ended, "DataAtRisk")["message"]);
    assert!(risk.contains("different moments"), "{risk}");
}

#[tokio::test(start_paused = true)]
async fn a_blocked_port_is_remembered_through_a_reboot_of_the_standby() {
    let (lab, _) = lab_with_vm(2).await;
    block_one_port(&lab).await;
    pass(9).await;
    lab.set_site("east", false).await.unwrap();
    pass(10).await;
    for up in [false, true] {
        lab.set_site("west", up).await.unwrap();
        pass(60).await;
    }
    needs_force(&lab).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_has_caught_up_alone_needs_force() {
    let (lab, _) = lab_with_vm(2).await;
    lab.drbd.link(false);
    pass(20).await;
    block_one_port(&lab).await;
    lab.drbd.link(true);
    pass(2).await;
    lab.set_site("east", false).await.unwrap();
    needs_force(&lab).await;
}

#[tokio::test(start_paused = true)]
async fn a_connected_site_is_left_without_force_although_its_disks_disconnect_apart() {
    for agent_restarts in [false, true] {
        let (lab, vms) = lab_with_busy_group().await;
        // An earlier skew ends when the disks are in sync.
        block_one_port(&lab).await;
        request_says(&lab, "db01", SKEWED, "one disk").await;
        lab.drbd.block_ports(None);
        user(&lab).protected(&vms[0]).await.unwrap();
        pass(5).await;

        lab.drbd.stagger_timeouts(Duration::from_secs(4));
        lab.set_site("east", false).await.unwrap();
        request_says(&lab, "db01", SKEWED, "only some").await;
        if agent_restarts {
            lab.processes.restart_on(AGENT, "west");
        }
        let left = user(&lab).fail_over_unplanned("lost", "shop", "west").await;
        left.unwrap();
        assert_no_data_loss(&lab, "west", &vms).await;
    }
}
