//! Protection and unprotection stop a VM last, and start it again if a later step fails.

use std::time::Duration;

use farshore_lab::lab::namespace;
use farshore_lab::wait::TIMEOUT;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{assert_no_data_loss, instance_uid, lab_with_zone, pass, request, request_says, user};

const FAST: (Duration, Duration) = (Duration::from_millis(5), TIMEOUT);

async fn running(lab: &SiteRecoveryLab, namespace: &str) -> Vm {
    let vm = Vm::new(namespace, &format!("{namespace}-vm"), 1, 32);
    user(lab).create_vm("east", &vm).await.unwrap();
    user(lab).vm_runs("east", &vm).await.unwrap();
    vm
}

/// The request names the cause and can be deleted, and the VM is never stopped or left changed.
async fn assert_never_stops(lab: &SiteRecoveryLab, vm: &Vm, condition: (&str, &str), cause: &str) {
    let machines = lab.objects("east", "VirtualMachine", &vm.namespace);
    let before = (
        instance_uid(lab, "east", vm).await,
        machines.get(&vm.name).await.unwrap(),
    );
    request(lab, vm, "Offline").await;
    request_says(lab, &vm.name, condition, cause).await;
    pass(20).await;
    user(lab).unprotect(vm).await.unwrap();
    assert_eq!(instance_uid(lab, "east", vm).await, before.0, "{cause}");
    let after = machines.get(&vm.name).await.unwrap();
    for part in ["/spec", "/metadata/labels", "/metadata/annotations"] {
        assert_eq!(after.pointer(part), before.1.pointer(part), "{cause}");
    }
}

async fn quota(lab: &SiteRecoveryLab, cluster: &str, name: &str, hard: Value) {
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "small", "namespace": name}, "spec": {"hard": hard}});
    for manifest in [namespace(name), quota] {
        user(lab).apply(cluster, &manifest).await.unwrap();
    }
    pass(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_vm_is_not_stopped_for_a_protection_that_cannot_be_built() {
    let lab = lab_with_zone().await;
    let waits = ("Protected", "False");

    let vm = running(&lab, "terminating").await;
    user(&lab)
        .apply("west", &namespace("terminating"))
        .await
        .unwrap();
    user(&lab)
        .terminate_namespace("west", "terminating")
        .await
        .unwrap();
    assert_never_stops(&lab, &vm, ("Validated", "Unknown"), "is being deleted").await;

    let vm = running(&lab, "memory").await;
    quota(&lab, "west", "memory", json!({"requests.memory": "100Mi"})).await;
    assert_never_stops(&lab, &vm, ("Validated", "False"), "exceeded quota").await;

    for cluster in ["east", "west"] {
        let vm = running(&lab, cluster).await;
        quota(&lab, cluster, cluster, json!({"requests.storage": "40Mi"})).await;
        assert_never_stops(&lab, &vm, waits, "exceeded quota").await;
    }

    let vm = running(&lab, "firewall").await;
    lab.drbd.block_ports(Some(7000..=8000));
    assert_never_stops(&lab, &vm, waits, "cannot reach TCP port 7000").await;
}

/// Requests protection, and returns when it has halted the VM.
async fn halted(lab: &SiteRecoveryLab, vm: &Vm) {
    request(lab, vm, "Offline").await;
    let machines = lab.objects("east", "VirtualMachine", &vm.namespace);
    let halted = |machine: &Value| machine["spec"]["runStrategy"] == "Halted";
    machines.until(&vm.name, FAST, &halted).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_vm_does_not_wait_for_a_first_sync_that_has_stalled() {
    let lab = lab_with_zone().await;
    let vm = running(&lab, "shop").await;
    halted(&lab, &vm).await;
    lab.drbd.link(false);
    // In full on real servers too: a sync counts as stalled 30 s after the link is reported down.
    tokio::time::sleep(Duration::from_secs(90)).await;
    assert_eq!(lab.guests.places(&vm.key()), ["east"]);
    request_says(&lab, &vm.name, ("Protected", "False"), "").await;
    lab.drbd.link(true);
    user(&lab).protected(&vm).await.unwrap();
    assert_no_data_loss(&lab, "west", &[vm]).await;
}

#[tokio::test(start_paused = true)]
async fn a_vm_runs_on_its_own_disks_again_when_its_agent_fails_after_the_stop() {
    let lab = lab_with_zone().await;
    let vm = running(&lab, "shop").await;
    halted(&lab, &vm).await;
    let cut = "wire partition --process drbd-node-agent --on east --for 3m";
    lab.fault(cut).await.unwrap();
    request_says(&lab, &vm.name, ("RolledBack", "True"), "agent").await;
    user(&lab).vm_runs("east", &vm).await.unwrap();
    let instance = instance_uid(&lab, "east", &vm).await;
    pass(240).await;
    for cluster in ["east", "west"] {
        let left = lab.objects(cluster, "DRBDResource", "shop").list("").await;
        assert_eq!(left.unwrap(), [Value::Null; 0], "{cluster}");
    }
    user(&lab).unprotect(&vm).await.unwrap();
    assert_eq!(instance_uid(&lab, "east", &vm).await, instance);

    request(&lab, &vm, "Offline").await;
    user(&lab).protected(&vm).await.unwrap();
    assert_no_data_loss(&lab, "west", &[vm]).await;
}

#[tokio::test(start_paused = true)]
async fn unprotecting_stops_no_vm_whose_agent_is_down_and_restarts_one_that_it_has_stopped() {
    let lab = lab_with_zone().await;
    let vm = running(&lab, "shop").await;
    request(&lab, &vm, "Online").await;
    user(&lab).protected(&vm).await.unwrap();
    let instance = instance_uid(&lab, "east", &vm).await;
    let cut = "wire partition --process drbd-node-agent --on east --for 2m";
    lab.fault(cut).await.unwrap();
    request_says(&lab, &vm.name, ("Protected", "False"), "agent").await;
    user(&lab)
        .hub("ProtectionRequest")
        .delete(&vm.name)
        .await
        .unwrap();
    request_says(
        &lab,
        &vm.name,
        ("Unprotected", "False"),
        "node agent is back",
    )
    .await;
    assert_eq!(instance_uid(&lab, "east", &vm).await, instance);

    let machines = lab.objects("east", "VirtualMachine", "shop");
    let halted = |machine: &Value| machine["spec"]["runStrategy"] == "Halted";
    machines.until(&vm.name, FAST, &halted).await.unwrap();
    lab.set_site("west", false).await.unwrap();
    // In full on real servers too: the VM stays down for 30 s, in case the fault passes.
    tokio::time::sleep(Duration::from_secs(120)).await;
    assert_eq!(lab.guests.places(&vm.key()), ["east"]);
    lab.set_site("west", true).await.unwrap();
    let requests = user(&lab).hub("ProtectionRequest");
    requests
        .until(&vm.name, (Duration::from_secs(1), TIMEOUT), &Value::is_null)
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    assert_no_data_loss(&lab, "east", &[vm]).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_larger_than_its_claim_is_replicated_whole() {
    let lab = lab_with_zone().await;
    for (cluster, parameters) in [("east", json!({"hiddenExtra": "4Mi"})), ("west", json!({}))] {
        user(&lab)
            .create_class(cluster, "odd", parameters)
            .await
            .unwrap();
    }
    let vm = Vm::new("shop", "db01", 1, 32);
    let class = |claim: &mut Value| claim["spec"]["storageClassName"] = json!("odd");
    user(&lab)
        .create_vm_with("east", &vm, class, |_| {})
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    request(&lab, &vm, "Offline").await;
    user(&lab).protected(&vm).await.unwrap();
    let found = user(&lab)
        .hub("ProtectionRequest")
        .get("db01")
        .await
        .unwrap();
    assert_eq!(found["status"]["volumes"][0]["sizeBytes"], 36 << 20);
    assert_no_data_loss(&lab, "west", &[vm]).await;
}
