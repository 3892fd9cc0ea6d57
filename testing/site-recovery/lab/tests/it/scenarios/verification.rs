//! Online verification of the replicas.

use farshore_lab::objects::{condition, items};
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::meta::annotations::{
    ALLOW_SINGLE_SITE, REPLACE_NODE, RESYNC_FROM, VERIFY,
};
use farshore_site_recovery_api::names;
use farshore_site_recovery_lab::user::Vm;
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use serde_json::{Value, json};

use super::node_moves::node;
use super::points::point;
use super::{
    assert_no_data_loss, instance_uid, lab_with_group, lab_with_vm, lab_with_zone, pass, port,
    request, request_says, user,
};

const EQUAL: (&str, &str) = ("ReplicasVerified", "True");
const DIFFER: (&str, &str) = ("ReplicasVerified", "False");
const UNKNOWN: (&str, &str) = ("ReplicasVerified", "Unknown");

async fn annotate(lab: &SiteRecoveryLab, key: &str, value: &str) {
    let patch = json!({"metadata": {"annotations": {key: value}}});
    user(lab)
        .hub("ProtectionRequest")
        .patch("db01", patch)
        .await
        .unwrap();
}

async fn set_policy(lab: &SiteRecoveryLab, spec: Value) {
    let policies = user(lab).hub("DRBDReplicationPolicy");
    policies
        .patch("metro-default", json!({"spec": spec}))
        .await
        .unwrap();
}

async fn reason(lab: &SiteRecoveryLab, type_: &str) -> Value {
    let request = user(lab)
        .hub("ProtectionRequest")
        .get("db01")
        .await
        .unwrap();
    condition(&request, type_)["reason"].clone()
}

async fn find_difference(lab: &SiteRecoveryLab) {
    lab.drbd
        .corrupt("west", names::minor(port(lab, "db01", 1).await.into()));
    annotate(lab, VERIFY, "true").await;
    request_says(lab, "db01", DIFFER, "resync-from=east").await;
}

#[tokio::test(start_paused = true)]
async fn a_difference_blocks_a_planned_failover_until_it_is_resynced_on_request() {
    let (lab, vms) = lab_with_vm(2).await;
    let before = instance_uid(&lab, "east", &vms[0]).await;
    find_difference(&lab).await;
    request_says(&lab, "db01", ("Recoverable", "False"), "").await;
    let manifest = user(&lab).failover_manifest("refused", "shop", "west");
    user(&lab).apply("hub", &manifest).await.unwrap();
    let ended = user(&lab).failover_ended("refused").await.unwrap();
    let message = ended.status.unwrap().message.unwrap();
    assert!(message.contains("ReplicasDiffer"), "{message}");
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, before);

    annotate(&lab, RESYNC_FROM, "west").await;
    pass(60).await;
    assert_eq!(reason(&lab, "Protected").await, "ReplicasDiffer");
    annotate(&lab, RESYNC_FROM, "east").await;
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;
    annotate(&lab, VERIFY, "true").await;
    request_says(&lab, "db01", UNKNOWN, "Verifying").await;
    request_says(&lab, "db01", EQUAL, "").await;
    assert_no_data_loss(&lab, "west", &vms).await;
}

/// Breaks the link until DRBD has noticed, and gives the pair time to reconnect.
async fn interrupt(lab: &SiteRecoveryLab) {
    lab.drbd.link(false);
    pass(30).await;
    lab.drbd.link(true);
    pass(60).await;
}

#[tokio::test(start_paused = true)]
async fn replicas_that_differ_reconnect_only_with_a_consent() {
    let (lab, vms) = lab_with_vm(2).await;
    let before = instance_uid(&lab, "east", &vms[0]).await;
    find_difference(&lab).await;
    pass(30).await;
    assert_eq!(reason(&lab, "Protected").await, "ReplicasDiffer");
    let minor = names::minor(port(&lab, "db01", 1).await.into());
    lab.cluster("hub").server.set_down(true);
    interrupt(&lab).await;
    lab.cluster("hub").server.set_down(false);
    request_says(&lab, "db01", ("Protected", "False"), "stays disconnected").await;
    assert!(lab.drbd.is_corrupt("west", minor));

    annotate(&lab, RESYNC_FROM, "east").await;
    request_says(&lab, "db01", EQUAL, "").await;
    assert!(!lab.drbd.is_corrupt("west", minor));
    interrupt(&lab).await;
    user(&lab).protected(&vms[0]).await.unwrap();
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, before);
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_loses_its_disk_after_a_finding_reconnects_to_its_only_data() {
    let (lab, vms) = lab_with_vm(2).await;
    find_difference(&lab).await;
    pass(30).await;
    let minor = names::minor(port(&lab, "db01", 0).await.into());
    let node = node(&lab, "east").await;
    lab.drbd.fail_disk("east", &node, minor, true);
    pass(30).await;
    interrupt(&lab).await;
    let states = lab.drbd.kernel("east", &node).status().await.unwrap();
    let found = Vec::from_iter(states.iter().map(|it| {
        (
            it.minor == minor,
            it.connection_state == ConnectionState::Connected,
        )
    }));
    assert_eq!(found.len(), 2);
    assert!(
        found
            .iter()
            .all(|(has_failed, is_connected)| has_failed == is_connected),
        "{found:?}"
    );
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_replaces_a_differing_one_is_synced() {
    let (lab, vm) = (lab_with_zone().await, Vm::new("shop", "db01", 2, 32));
    let local = |claim: &mut Value| claim["spec"]["storageClassName"] = json!("lab-local");
    user(&lab)
        .create_vm_with("east", &vm, local, |_| {})
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    request(&lab, &vm, "Online").await;
    user(&lab).protected(&vm).await.unwrap();
    find_difference(&lab).await;
    let old = node(&lab, "west").await;
    lab.set_node("west", &old, false).await.unwrap();
    request_says(&lab, "db01", ("NodeLost", "True"), &old).await;
    annotate(&lab, REPLACE_NODE, &old).await;
    pass(300).await;
    assert_ne!(node(&lab, "west").await, old);
    annotate(&lab, VERIFY, "true").await;
    request_says(&lab, "db01", EQUAL, "").await;
}

#[tokio::test(start_paused = true)]
async fn replicas_that_differ_reconnect_once_a_point_has_the_standby() {
    let (lab, _) = lab_with_vm(2).await;
    points::allow(&lab).await.unwrap();
    let spec = json!({"recoveryPoints": {"schedule": "@yearly", "retention": "1d"}});
    let groups = user(&lab).hub("ProtectionGroup");
    groups.patch("shop", json!({"spec": spec})).await.unwrap();
    point(&lab, "west", "Scheduled").await;
    find_difference(&lab).await;
    for _ in 0..2 {
        interrupt(&lab).await;
        let is_connected = ("Protected", "False");
        request_says(&lab, "db01", is_connected, "found a difference").await;
    }
    request_says(&lab, "db01", DIFFER, "A BeforeDiscard point on west").await;
    let group = groups.get("shop").await.unwrap();
    let all = items(&group["status"]["recoveryPoints"]);
    assert_eq!(all.filter(|it| it["reason"] == "BeforeDiscard").count(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_unplanned_failover_reports_the_difference_and_the_former_primary_keeps_its_blocks() {
    let (lab, vms) = lab_with_vm(2).await;
    find_difference(&lab).await;
    lab.set_site("east", false).await.unwrap();
    pass(60).await;
    let ended = user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    let status = json!(ended.status).to_string();
    assert!(status.contains("The replicas differ"), "{status}");
    lab.set_site("east", true).await.unwrap();
    pass(60).await;
    request_says(&lab, "db01", ("Protected", "False"), "stays disconnected").await;
    annotate(&lab, RESYNC_FROM, "west").await;
    user(&lab).protected(&vms[0]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_strict_vm_is_resynced_only_with_permission_and_is_strict_again_afterwards() {
    let (lab, _) = lab_with_vm(2).await;
    set_policy(&lab, json!({"strict": true})).await;
    request_says(&lab, "db01", ("Strict", "True"), "No write").await;
    find_difference(&lab).await;
    annotate(&lab, RESYNC_FROM, "east").await;
    pass(60).await;
    request_says(&lab, "db01", DIFFER, ALLOW_SINGLE_SITE).await;
    assert_eq!(reason(&lab, "Strict").await, "Enforced");
    annotate(&lab, ALLOW_SINGLE_SITE, "true").await;
    request_says(&lab, "db01", EQUAL, "").await;
    request_says(&lab, "db01", ("Strict", "True"), "No write").await;
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_verification_starts_over() {
    let (lab, _) = lab_with_vm(2).await;
    lab.drbd
        .corrupt("west", names::minor(port(&lab, "db01", 0).await.into()));
    annotate(&lab, VERIFY, "true").await;
    request_says(&lab, "db01", UNKNOWN, "Verifying").await;
    pass(3).await;
    lab.drbd.link(false);
    pass(60).await;
    assert_eq!(reason(&lab, "ReplicasVerified").await, "Verifying");
    lab.drbd.link(true);
    request_says(&lab, "db01", DIFFER, "").await;
}

#[tokio::test(start_paused = true)]
async fn a_schedule_starts_runs_and_a_node_verifies_one_disk_at_a_time() {
    let (lab, _) = lab_with_group().await;
    set_policy(&lab, json!({"verifySchedule": "never"})).await;
    request_says(&lab, "db01", UNKNOWN, "never verified").await;
    set_policy(&lab, json!({"verifySchedule": "weekly"})).await;
    request_says(&lab, "db01", UNKNOWN, "is invalid").await;
    set_policy(&lab, json!({"verifySchedule": "*/3 * * * *"})).await;
    let request = user(&lab)
        .hub("ProtectionRequest")
        .get("db01")
        .await
        .unwrap();
    let kernel = lab
        .drbd
        .kernel("east", request["status"]["sourceNode"].as_str().unwrap());
    let mut most = 0;
    // A settled request is looked at every five minutes.
    for _ in 0..90 {
        pass(5).await;
        let states = kernel.status().await.unwrap();
        most = states.iter().filter(|s| s.verifying).count().max(most);
        assert_eq!(reason(&lab, "Protected").await, "InSync");
    }
    assert_eq!(most, 1);
    request_says(&lab, "db01", EQUAL, "").await;
}
