//! Strict mode: no write is acknowledged on one site alone.

use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::names;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::json;

use super::{assert_no_data_loss, lab_with_vm, pass, port, request_says, user};

const STRICT: (&str, &str) = ("Strict", "True");

async fn strict_lab() -> (SiteRecoveryLab, Vec<Vm>) {
    let (lab, vms) = lab_with_vm(2).await;
    let policies = user(&lab).hub("DRBDReplicationPolicy");
    policies
        .patch("metro-default", json!({"spec": {"strict": true}}))
        .await
        .unwrap();
    for vm in &vms {
        request_says(&lab, &vm.name, STRICT, "No write").await;
    }
    pass(5).await;
    (lab, vms)
}

async fn allow_single_site(lab: &SiteRecoveryLab) {
    let allow = json!({"metadata": {"annotations": {annotations::ALLOW_SINGLE_SITE: "true"}}});
    let requests = user(lab).hub("ProtectionRequest");
    requests.patch("db01", allow).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn writes_wait_for_the_peer_until_one_site_is_allowed() {
    let (lab, vms) = strict_lab().await;
    lab.drbd.link(false);
    request_says(&lab, "db01", STRICT, "suspended").await;
    pass(30).await;
    assert_no_data_loss(&lab, "west", &vms).await;

    allow_single_site(&lab).await;
    pass(30).await;
    let verdicts = user(&lab).verify("west", &vms[0]).await.unwrap();
    assert!(verdicts.values().any(|v| !v.is_complete()), "{verdicts:?}");
    assert_no_data_loss(&lab, "west", &vms[1..]).await;

    lab.drbd.link(true);
    request_says(&lab, "db01", STRICT, "No write").await;
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn an_unplanned_failover_after_a_cut_link_loses_nothing_and_the_vms_write_again() {
    let (lab, vms) = strict_lab().await;
    lab.drbd.link(false);
    pass(40).await;
    lab.set_site("east", false).await.unwrap();
    user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    user(&lab).vm_runs("west", &vms[0]).await.unwrap();
    let written = async || {
        user(&lab)
            .verify("west", &vms[0])
            .await
            .unwrap()
            .values()
            .map(|v| v.present)
            .sum::<u64>()
    };
    let before = written().await;
    pass(20).await;
    assert!(written().await > before);
    assert_no_data_loss(&lab, "west", &vms).await;

    lab.drbd.link(true);
    lab.set_site("east", true).await.unwrap();
    request_says(&lab, "db01", STRICT, "No write").await;
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_running_vm_is_told_to_restart_for_io_threads_and_a_failover_starts_it_with_them() {
    let (lab, _) = strict_lab().await;
    pass(60).await;
    request_says(&lab, "db01", STRICT, "from its next start").await;
    request_says(&lab, "db01", ("RestartRequired", "True"), "restart db01").await;
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    pass(10).await;
    let instances = lab.objects("west", "VirtualMachineInstance", "shop");
    let instance = instances.get("db01").await.unwrap();
    assert_eq!(
        instance["spec"]["domain"]["devices"]["disks"][0]["io"],
        "threads"
    );
    let message = request_says(&lab, "db01", STRICT, "No write").await;
    assert!(!message.contains("io: threads"), "{message}");
    let requests = user(&lab).hub("ProtectionRequest");
    let status = requests.get("db01").await.unwrap()["status"].to_string();
    assert!(!status.contains("RestartRequired"), "{status}");
}

fn acknowledged(lab: &SiteRecoveryLab, vm: &Vm) -> u64 {
    let ledger = lab.guests.ledger();
    ledger.last_acknowledged(&vm.key(), &vm.disks[0].0)
}

async fn fail_disk(lab: &SiteRecoveryLab, cluster: &str, fails: bool) {
    let request = user(lab)
        .hub("ProtectionRequest")
        .get("db01")
        .await
        .unwrap();
    let node = request["status"]["nodes"][cluster].as_str().unwrap();
    let minor = names::minor(port(lab, "db01", 0).await.into());
    lab.drbd.fail_disk(cluster, node, minor, fails);
}

#[tokio::test(start_paused = true)]
async fn writes_wait_while_the_standbys_disk_fails_and_it_then_gets_them_all() {
    let (lab, vms) = strict_lab().await;
    let before = acknowledged(&lab, &vms[0]);
    fail_disk(&lab, "west", true).await;
    pass(60).await;
    // DRBD completes the write that meets the failure.
    assert!(acknowledged(&lab, &vms[0]) <= before + 1);
    request_says(&lab, "db01", STRICT, "allow-single-site").await;

    fail_disk(&lab, "west", false).await;
    allow_single_site(&lab).await;
    request_says(&lab, "db01", STRICT, "No write").await;
    pass(5).await;
    assert!(acknowledged(&lab, &vms[0]) > before + 1);
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn writes_wait_after_the_primarys_disk_has_failed_until_one_site_is_allowed() {
    let (lab, vms) = strict_lab().await;
    let before = acknowledged(&lab, &vms[0]);
    fail_disk(&lab, "east", true).await;
    request_says(&lab, "db01", STRICT, "on east has failed").await;
    pass(30).await;
    assert!(acknowledged(&lab, &vms[0]) <= before + 1);

    allow_single_site(&lab).await;
    pass(30).await;
    assert!(acknowledged(&lab, &vms[0]) > before + 1);
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn held_writes_are_not_acknowledged_to_begin_the_resync_of_a_rebooted_standby() {
    let (lab, vms) = strict_lab().await;
    lab.set_site("west", false).await.unwrap();
    request_says(&lab, "db01", STRICT, "suspended").await;
    pass(30).await;
    let before = acknowledged(&lab, &vms[0]);
    lab.set_site("west", true).await.unwrap();
    request_says(&lab, "db01", STRICT, "when you allow them").await;
    pass(60).await;
    assert_eq!(acknowledged(&lab, &vms[0]), before);
    assert_no_data_loss(&lab, "west", &vms).await;

    allow_single_site(&lab).await;
    request_says(&lab, "db01", STRICT, "No write").await;
    pass(10).await;
    assert!(acknowledged(&lab, &vms[0]) > before + 1);
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn an_unplanned_failover_powers_off_the_frozen_guests_of_a_reachable_site() {
    let (lab, vms) = strict_lab().await;
    lab.drbd.link(false);
    pass(40).await;
    user(&lab)
        .fail_over_unplanned("cut", "shop", "west")
        .await
        .unwrap();
    assert_eq!(lab.guests.places(&vms[0].key()), ["west"]);
    let request = user(&lab).hub("FailoverRequest").get("cut").await.unwrap();
    assert!(!request.to_string().contains("BlocksMissing"), "{request}");
    assert_no_data_loss(&lab, "west", &vms).await;

    lab.drbd.link(true);
    request_says(&lab, "db01", STRICT, "No write").await;
    assert_no_data_loss(&lab, "east", &vms).await;
}
