//! A group with a witness. The races of its protocol are in `testing/model`.

mod activities;
mod faults;
mod lost_node;

use std::time::Duration;

use farshore_lab::objects::{condition, text};
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{assert_no_data_loss, lab_with_group, lab_with_vm, pass, user};

async fn change_group(lab: &SiteRecoveryLab, spec: Value) {
    let groups = user(lab).hub("ProtectionGroup");
    groups.patch("shop", json!({"spec": spec})).await.unwrap();
}

async fn group(lab: &SiteRecoveryLab) -> Value {
    user(lab).hub("ProtectionGroup").get("shop").await.unwrap()
}

/// Waits until a condition of the group has this reason, and returns its message.
async fn says(lab: &SiteRecoveryLab, type_: &str, reason: &str) -> String {
    let has_it = |group: &Value| condition(group, type_)["reason"] == reason;
    let poll = (Duration::from_millis(200), Duration::from_secs(600));
    let found = user(lab)
        .hub("ProtectionGroup")
        .until("shop", poll, &has_it)
        .await;
    let group = found.unwrap_or_else(|error| panic!("{type_} is not {reason}: {error:#}"));
    text(&condition(&group, type_)["message"]).to_owned()
}

pub(super) async fn armed(lab: &SiteRecoveryLab) {
    says(lab, "WitnessArmed", "Armed").await;
}

pub(super) async fn with_witness(
    (lab, vms): (SiteRecoveryLab, Vec<Vm>),
    failover: &str,
) -> (SiteRecoveryLab, Vec<Vm>) {
    change_group(&lab, json!({"witness": {"failover": failover}})).await;
    armed(&lab).await;
    (lab, vms)
}

/// One VM with two disks.
pub(super) async fn automatic() -> (SiteRecoveryLab, Vec<Vm>) {
    with_witness(lab_with_vm(2).await, "Automatic").await
}

/// Two VMs.
async fn automatic_group() -> (SiteRecoveryLab, Vec<Vm>) {
    with_witness(lab_with_group().await, "Automatic").await
}

async fn cut(lab: &SiteRecoveryLab, routes: &str) {
    lab.fault(&format!("wire partition {routes} --for 1h"))
        .await
        .unwrap();
}

async fn heal(lab: &SiteRecoveryLab) {
    lab.fault("wire heal").await.unwrap();
    lab.drbd.link(true);
}

async fn failovers(lab: &SiteRecoveryLab) -> Vec<Value> {
    user(lab).hub("FailoverRequest").list("").await.unwrap()
}

async fn node(lab: &SiteRecoveryLab, cluster: &str) -> String {
    let request = user(lab)
        .hub("ProtectionRequest")
        .get("db01")
        .await
        .unwrap();
    text(&request["status"]["nodes"][cluster]).to_owned()
}

/// Whether a write of the VM is acknowledged within the next seconds.
async fn writes(lab: &SiteRecoveryLab, vm: &Vm) -> bool {
    let since = Instant::now();
    pass(3).await;
    let times = lab.guests.ledger().first_and_last(&vm.key());
    times.is_some_and(|(_, last)| last > since)
}

/// The VM's longest time without an acknowledged write since then, in virtual time.
pub(super) fn longest_pause(lab: &SiteRecoveryLab, vm: &Vm, since: Instant) -> Duration {
    let gaps = lab.guests.ledger().gaps(&vm.key()).into_iter();
    let lengths = gaps
        .filter(|gap| gap.to > since)
        .map(|gap| gap.to - gap.from);
    lengths.max().unwrap_or_default()
}

/// The VMs write on east, and nothing has tried to fail over.
async fn assert_stays(lab: &SiteRecoveryLab, vms: &[Vm]) {
    for vm in vms {
        assert!(writes(lab, vm).await, "{}", group(lab).await["status"]);
        assert_eq!(lab.guests.places(&vm.key()), ["east"]);
    }
    assert_eq!(failovers(lab).await, [Value::Null; 0]);
}

/// The witness's one request has brought the VMs to west, with every acknowledged write.
async fn assert_taken_over(lab: &SiteRecoveryLab, vms: &[Vm]) {
    says(lab, "WitnessArmed", "TakenOver").await;
    let [request] = &failovers(lab).await[..] else {
        panic!("{:?}", failovers(lab).await);
    };
    assert_lossless(lab, text(&request["metadata"]["name"]), vms).await;
}

/// This request brings the VMs to west, with every acknowledged write.
async fn assert_lossless(lab: &SiteRecoveryLab, name: &str, vms: &[Vm]) {
    user(lab).failover_ended(name).await.unwrap();
    let request = user(lab).hub("FailoverRequest").get(name).await.unwrap();
    assert_eq!(request["status"]["state"], "Completed", "{request}");
    assert_eq!(request["spec"]["force"], false);
    assert_eq!(condition(&request, "DataAtRisk")["status"], "False");
    for vm in vms {
        assert!(writes(lab, vm).await);
        assert_eq!(lab.guests.places(&vm.key()), ["west"]);
    }
    assert_no_data_loss(lab, "west", vms).await;
}
