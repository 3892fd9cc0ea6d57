//! A replica moves to another node of its site.

use std::time::Duration;

use farshore_lab::objects::{condition, text};
use farshore_lab::wait::TIMEOUT;
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::meta::labels::PROTECTION_REQUEST_UID;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{
    SiteRecoveryLab, assert_no_data_loss, instance_uid, lab_with_group, lab_with_vm, lab_with_zone,
    pass, request, request_says, user,
};

const POLL: (Duration, Duration) = (Duration::from_millis(200), TIMEOUT);

pub(super) async fn node(lab: &SiteRecoveryLab, cluster: &str) -> String {
    let request = user(lab)
        .hub("ProtectionRequest")
        .get("db01")
        .await
        .unwrap();
    text(&request["status"]["nodes"][cluster]).to_owned()
}

async fn replace(lab: &SiteRecoveryLab, value: &str) {
    let patch = json!({"metadata": {"annotations": {REPLACE_NODE: value}}});
    user(lab)
        .hub("ProtectionRequest")
        .patch("db01", patch)
        .await
        .unwrap();
}

/// Waits until the request was carried out or dropped.
async fn ended(lab: &SiteRecoveryLab) {
    let is_over = |request: &Value| {
        request["metadata"]["annotations"][REPLACE_NODE].is_null()
            && condition(request, "MovingNode").is_null()
            && request["status"]["phase"] == "Protected"
    };
    let requests = user(lab).hub("ProtectionRequest");
    requests.until("db01", POLL, &is_over).await.unwrap();
}

/// The volumes of the data and of DRBD's metadata.
async fn volumes(lab: &SiteRecoveryLab, cluster: &str) -> Vec<String> {
    let all = lab
        .objects(cluster, "PersistentVolume", "")
        .list("")
        .await
        .unwrap();
    let provisioned = all.iter().filter(|it| it["spec"]["csi"].is_object());
    provisioned
        .map(|it| text(&it["metadata"]["name"]).to_owned())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn both_replicas_move_with_their_claims_and_only_the_primarys_move_restarts_the_vm() {
    let (lab, vms) = lab_with_group().await;
    let instance = instance_uid(&lab, "east", &vms[0]).await;
    for (cluster, role) in [("west", "standby/"), ("east", "primary/")] {
        let (old, before) = (node(&lab, cluster).await, volumes(&lab, cluster).await);
        replace(&lab, &format!("{role}{old}")).await;
        ended(&lab).await;
        assert_ne!(node(&lab, cluster).await, old);
        assert_eq!(volumes(&lab, cluster).await, before);
        user(&lab).vm_runs("east", &vms[0]).await.unwrap();
        assert_eq!(
            instance_uid(&lab, "east", &vms[0]).await == instance,
            cluster == "west"
        );
    }
    pass(5).await;
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_standby_on_local_storage_keeps_its_old_volumes_until_it_has_resynced() {
    let (lab, vms) = (lab_with_zone().await, [Vm::new("shop", "db01", 1, 32)]);
    let local = |claim: &mut Value| claim["spec"]["storageClassName"] = json!("lab-local");
    user(&lab)
        .create_vm_with("east", &vms[0], local, |_| {})
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
    request(&lab, &vms[0], "Online").await;
    user(&lab).protected(&vms[0]).await.unwrap();
    user(&lab).create_group("shop", &vms).await.unwrap();
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
    let instance = instance_uid(&lab, "east", &vms[0]).await;
    let (old, before) = (node(&lab, "west").await, volumes(&lab, "west").await);

    lab.drbd.link(false);
    replace(&lab, &format!("standby/{old}")).await;
    request_says(&lab, "db01", ("MovingNode", "True"), &before[0]).await;
    pass(60).await;
    let during = volumes(&lab, "west").await;
    assert!(
        before.iter().all(|name| during.contains(name)),
        "{during:?}"
    );
    lab.drbd.link(true);
    ended(&lab).await;
    let all = lab.objects("west", "PersistentVolume", "");
    for name in &before {
        all.until(name, POLL, &Value::is_null).await.unwrap();
    }
    assert_ne!(node(&lab, "west").await, old);
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, instance);
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;

    // The standby is now on the VM's original claim, which goes with a lost node only after its owner's consent.
    let (lost, instance) = (
        node(&lab, "east").await,
        instance_uid(&lab, "west", &vms[0]).await,
    );
    lab.set_node("east", &lost, false).await.unwrap();
    request_says(&lab, "db01", ("NodeLost", "True"), &lost).await;
    replace(&lab, &lost).await;
    let is_dropped = |request: &Value| request["metadata"]["annotations"][REPLACE_NODE].is_null();
    let requests = user(&lab).hub("ProtectionRequest");
    let refused = requests.until("db01", POLL, &is_dropped).await.unwrap();
    assert_eq!(node(&lab, "east").await, lost);
    let consent =
        json!({"metadata": {"labels": {PROTECTION_REQUEST_UID: refused["metadata"]["uid"]}}});
    let claims = lab.objects("east", "PersistentVolumeClaim", "shop");
    claims.patch("db01-0", consent).await.unwrap();
    replace(&lab, &lost).await;
    ended(&lab).await;
    assert_ne!(node(&lab, "east").await, lost);
    assert_eq!(instance_uid(&lab, "west", &vms[0]).await, instance);
}

#[tokio::test(start_paused = true)]
async fn a_primary_moves_with_its_tpm_state_although_its_standby_is_lost_meanwhile() {
    let (lab, vm) = (lab_with_zone().await, Vm::new("shop", "db01", 1, 32));
    let tpm = |vm: &mut Value| {
        vm["spec"]["template"]["spec"]["domain"]["devices"]["tpm"] = json!({"persistent": true});
    };
    user(&lab)
        .create_vm_with("east", &vm, |_| {}, tpm)
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    request(&lab, &vm, "Online").await;
    user(&lab).protected(&vm).await.unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    pass(5).await;
    let old = node(&lab, "east").await;
    replace(&lab, &format!("primary/{old}")).await;
    request_says(&lab, "db01", ("MovingNode", "True"), "").await;
    lab.set_site("west", false).await.unwrap();
    let has_moved = |request: &Value| condition(request, "MovingNode").is_null();
    let requests = user(&lab).hub("ProtectionRequest");
    requests.until("db01", POLL, &has_moved).await.unwrap();
    assert_ne!(node(&lab, "east").await, old);
    user(&lab).vm_runs("east", &vm).await.unwrap();
    let disks = user(&lab).verify("east", &vm).await.unwrap();
    assert!(disks.contains_key("persistent-state"));
    assert_no_data_loss(&lab, "east", &[vm]).await;
}

#[tokio::test(start_paused = true)]
async fn a_primary_leaves_a_node_that_is_out_of_service() {
    let (lab, vms) = lab_with_vm(2).await;
    let by_hand = json!({"spec": {"nodeFailover": {"enabled": false}}});
    let groups = user(&lab).hub("ProtectionGroup");
    groups.patch("shop", by_hand).await.unwrap();
    let old = node(&lab, "east").await;
    pass(5).await;
    lab.set_node("east", &old, false).await.unwrap();
    request_says(&lab, "db01", ("NodeLost", "True"), &old).await;
    let taint = json!({"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"});
    lab.objects("east", "Node", "")
        .patch(&old, json!({"spec": {"taints": [taint]}}))
        .await
        .unwrap();
    pass(60).await;
    assert_eq!(node(&lab, "east").await, old);
    replace(&lab, &format!("primary/{old}")).await;
    ended(&lab).await;
    assert_ne!(node(&lab, "east").await, old);
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
    assert_no_data_loss(&lab, "east", &vms[..1]).await;
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_move_returns_to_its_node() {
    let (lab, vms) = lab_with_vm(1).await;
    let old = node(&lab, "east").await;
    pass(5).await;
    replace(&lab, &format!("primary/{old}")).await;
    request_says(&lab, "db01", ("MovingNode", "True"), "").await;
    let has_begun = |request: &Value| request["metadata"]["annotations"][REPLACE_NODE].is_null();
    let requests = user(&lab).hub("ProtectionRequest");
    requests.until("db01", POLL, &has_begun).await.unwrap();
    replace(&lab, "Cancel").await;
    ended(&lab).await;
    assert_eq!(node(&lab, "east").await, old);
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_primary_returns_to_its_node_if_the_vm_cannot_start_on_the_new_one() {
    let (lab, vms) = lab_with_vm(1).await;
    let old = node(&lab, "east").await;
    let new = if old == "east-1" { "east-2" } else { "east-1" };
    pass(5).await;
    replace(&lab, &format!("primary/{old}")).await;
    request_says(&lab, "db01", ("MovingNode", "True"), new).await;
    user(&lab).cordon("east", new, true).await.unwrap();
    ended(&lab).await;
    assert_eq!(node(&lab, "east").await, old);
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_move_waits_for_a_guest_within_its_grace_period() {
    let (lab, vm) = (lab_with_zone().await, Vm::new("shop", "db01", 1, 32));
    let slow = |machine: &mut Value| {
        machine["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = json!(3600)
    };
    user(&lab)
        .create_vm_with("east", &vm, |_| {}, slow)
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    request(&lab, &vm, "Online").await;
    user(&lab).protected(&vm).await.unwrap();
    lab.guests
        .set_shutdown_time(&vm.key(), Duration::from_secs(330));
    let old = node(&lab, "east").await;
    replace(&lab, &format!("primary/{old}")).await;
    pass(330).await;
    ended(&lab).await;
    assert_ne!(node(&lab, "east").await, old);
}
