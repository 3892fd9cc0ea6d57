//! A primary's node is lost, and its site is not.

use super::super::{instance_uid, request_says};
use super::*;

async fn lose_node(lab: &SiteRecoveryLab) -> String {
    let old = node(lab, "east").await;
    lab.set_node("east", &old, false).await.unwrap();
    request_says(lab, "db01", ("NodeLost", "True"), &old).await;
    old
}

async fn taint(lab: &SiteRecoveryLab, node: &str) {
    let taint = json!({"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"});
    let nodes = lab.objects("east", "Node", "");
    nodes
        .patch(node, json!({"spec": {"taints": [taint]}}))
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_whole_group_moves_once_a_members_node_is_not_ready() {
    let (lab, vms) = automatic_group().await;
    lose_node(&lab).await;
    assert_taken_over(&lab, &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_vm_restarts_on_its_own_site_when_its_node_is_out_of_service() {
    for has_witness in [false, true] {
        let (lab, vms) = match has_witness {
            true => automatic().await,
            false => lab_with_vm(2).await,
        };
        if has_witness {
            change_group(&lab, json!({"nodeFailover": {}})).await;
        }
        let instance = instance_uid(&lab, "east", &vms[0]).await;
        let old = lose_node(&lab).await;
        pass(120).await;
        assert_eq!(node(&lab, "east").await, old);
        taint(&lab, &old).await;
        pass(300).await;
        assert_ne!(node(&lab, "east").await, old);
        assert_ne!(instance_uid(&lab, "east", &vms[0]).await, instance);
        assert_stays(&lab, &vms).await;
        assert_no_data_loss(&lab, "east", &vms).await;
        if has_witness {
            armed(&lab).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_group_fails_over_if_the_node_is_not_out_of_service_in_time() {
    let (lab, vms) = automatic().await;
    change_group(&lab, json!({"nodeFailover": {"waitSeconds": 100}})).await;
    let old = lose_node(&lab).await;
    pass(80).await;
    let message = says(&lab, "FailoverDue", "Waiting").await;
    assert!(message.contains(&old), "{message}");
    assert_eq!(failovers(&lab).await, [Value::Null; 0]);
    let errors = "wire server-error --on hub --to east --percent 100 --for 3s";
    lab.fault(errors).await.unwrap();
    pass(40).await;
    let [request] = &failovers(&lab).await[..] else {
        panic!("the failed reads have restarted the wait");
    };
    assert_lossless(&lab, text(&request["metadata"]["name"]), &vms).await;
}
