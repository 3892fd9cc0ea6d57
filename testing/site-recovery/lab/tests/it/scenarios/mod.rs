//! The whole system: zone, protection, failover, failback, and what goes wrong on the way.
//!
//! Each test starts a lab of its own. By default everything is inside the process, in virtual time;
//! with `FARSHORE_ENGINE=kube` the API servers are real ones and time is the machine's. `C1` to `C40`
//! are the observable contracts of Site Recovery.

mod admission;
mod agents;
mod bad_input;
mod blocked;
mod boot;
mod check_first;
mod clones;
mod conflicts;
mod contracts;
mod deleted_vm;
mod deletions;
mod dependencies;
mod disk_changes;
mod disks;
mod drains;
mod edits;
mod evidence;
mod explain;
mod failover;
mod gather;
mod held;
mod interruption;
mod large_group;
mod life;
mod link_check;
mod links;
mod lost_hub;
mod members;
mod metrics;
mod module;
mod networks;
mod node_moves;
mod node_storage;
mod nodes;
mod one_moment;
mod pairs;
mod placement;
mod point_storage;
mod points;
mod ports;
mod protection;
mod restore;
mod restored_hub;
mod rights;
mod rolling;
mod rule_joining;
mod rules;
mod run_state;
mod shapes;
mod site_groups;
mod strict;
mod surroundings;
mod sync_settings;
mod test_failover;
mod tls;
mod unplanned;
mod unprotecting;
mod verification;
mod waits;
mod whole_vm;
mod wire;
mod witness;
mod zone;

use std::time::Duration;

use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{condition, text};
use farshore_lab::wait::TIMEOUT;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::{User, Vm};
use kube::api::DynamicObject;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use farshore_lab::scenario::{engine, options, pass};

const ZONE: &str = "metro";

async fn lab() -> SiteRecoveryLab {
    lab_of(true).await
}

/// A lab whose zones have admission webhooks, or not: then what they would refuse is told in conditions.
async fn lab_of(webhooks: bool) -> SiteRecoveryLab {
    let mut options = options();
    options.webhooks = webhooks;
    options.timings.guest_write = Duration::from_millis(250);
    lab_from(options).await
}

async fn lab_from(mut options: LabOptions) -> SiteRecoveryLab {
    // Nothing reads the nodes' Leases.
    options.timings.node_heartbeat = Duration::from_secs(60);
    SiteRecoveryLab::start(options, CancellationToken::new())
        .await
        .unwrap()
}

/// A lab with a ready zone.
async fn lab_with_zone() -> SiteRecoveryLab {
    with_zone(lab().await).await
}

async fn with_zone(lab: SiteRecoveryLab) -> SiteRecoveryLab {
    User::new(&lab, ZONE).create_zone().await.unwrap();
    lab
}

fn user(lab: &SiteRecoveryLab) -> User<'_> {
    User::new(lab, ZONE)
}

/// Two VMs, one of them with two disks.
fn shop() -> Vec<Vm> {
    vec![
        Vm::new("shop", "db01", 2, 32),
        Vm::new("shop", "web01", 1, 32),
    ]
}

/// A lab in which the group `shop` is protected and runs on east.
async fn lab_with_group() -> (SiteRecoveryLab, Vec<Vm>) {
    with_group(lab_with_zone().await).await
}

/// The same with guests that write twenty times a second, for what depends on the order of writes.
async fn lab_with_busy_group() -> (SiteRecoveryLab, Vec<Vm>) {
    with_group(with_zone(lab_from(options()).await).await).await
}

/// A lab whose group has only `db01`. It is cheaper, for tests in which a second VM has no part.
async fn lab_with_vm(disks: usize) -> (SiteRecoveryLab, Vec<Vm>) {
    with_vms(
        lab_with_zone().await,
        vec![Vm::new("shop", "db01", disks, 32)],
    )
    .await
}

/// The same with one disk, and without webhooks.
async fn lab_with_unguarded_vm() -> (SiteRecoveryLab, Vec<Vm>) {
    let lab = with_zone(lab_of(false).await).await;
    with_vms(lab, vec![Vm::new("shop", "db01", 1, 32)]).await
}

/// A lab with the group `shop`, where nobody keeps people from what breaks a pair.
async fn lab_without_guards() -> (SiteRecoveryLab, Vec<Vm>) {
    with_group(with_zone(lab_of(false).await).await).await
}

async fn with_group(lab: SiteRecoveryLab) -> (SiteRecoveryLab, Vec<Vm>) {
    with_vms(lab, shop()).await
}

async fn with_vms(lab: SiteRecoveryLab, vms: Vec<Vm>) -> (SiteRecoveryLab, Vec<Vm>) {
    user(&lab).protect("east", &vms, "Online").await.unwrap();
    user(&lab).create_group("shop", &vms).await.unwrap();
    for vm in &vms {
        user(&lab).vm_runs("east", vm).await.unwrap();
    }
    (lab, vms)
}

/// Everything acknowledged is on the cluster, and no VM ever ran twice.
async fn assert_no_data_loss(lab: &SiteRecoveryLab, cluster: &str, vms: &[Vm]) {
    for vm in vms {
        for (disk, verdict) in user(lab).verify(cluster, vm).await.unwrap() {
            assert!(
                verdict.is_complete() && verdict.present > 0,
                "{} {disk} on {cluster}: {verdict:?}",
                vm.key()
            );
        }
    }
    assert_eq!(lab.guests.violations(), Vec::<String>::new());
}

/// An object as plain JSON.
fn plain(object: &DynamicObject) -> Value {
    serde_json::to_value(object).unwrap()
}

/// A write that a validation rule of our kinds refuses.
fn assert_rule<T, E>(result: Result<T, E>, rule: &str)
where
    T: std::fmt::Debug,
    E: std::fmt::Debug + Into<anyhow::Error>,
{
    let said = refusal(result.map_err(Into::into));
    assert!(said.contains(rule), "{said}");
}

/// The message of an API error.
fn refusal<T: std::fmt::Debug>(result: anyhow::Result<T>) -> String {
    format!("{:#}", result.expect_err("it was accepted"))
}

/// Waits until a condition of a ProtectionRequest has this status and contains this text, and returns its message.
async fn request_says(
    lab: &SiteRecoveryLab,
    name: &str,
    (type_, status): (&str, &str),
    part: &str,
) -> String {
    let message = |request: &Value| text(&condition(request, type_)["message"]).to_owned();
    let says = |request: &Value| {
        condition(request, type_)["status"] == status && message(request).contains(part)
    };
    let requests = user(lab).hub("ProtectionRequest");
    let poll = (Duration::from_millis(200), TIMEOUT);
    message(&requests.until(name, poll, &says).await.unwrap())
}

/// The port of one disk of a protected VM.
async fn port(lab: &SiteRecoveryLab, name: &str, disk: usize) -> u16 {
    let request = user(lab).hub("ProtectionRequest").get(name).await.unwrap();
    serde_json::from_value(request["status"]["volumes"][disk]["port"].clone()).unwrap()
}

/// The UID of a VM's instance, or null. It changes with every restart.
async fn instance_uid(lab: &SiteRecoveryLab, cluster: &str, vm: &Vm) -> Value {
    let instances = lab.objects(cluster, "VirtualMachineInstance", &vm.namespace);
    instances.get(&vm.name).await.unwrap()["metadata"]["uid"].take()
}

/// Creates the request for a VM on east, without waiting.
async fn request(lab: &SiteRecoveryLab, vm: &Vm, mode: &str) {
    let manifest = user(lab).protection_manifest(vm, "east", mode);
    user(lab).apply("hub", &manifest).await.unwrap();
}

/// Deletes a claim of a protected VM, past the refusal and the finalizer of a claim in use.
async fn break_glass_and_delete(
    claims: &kube::Api<k8s_openapi::api::core::v1::PersistentVolumeClaim>,
    name: &str,
) {
    let annotated = serde_json::json!({ "metadata": { "annotations": { "siterecovery.trilio.io/break-glass": "true" }, "finalizers": null } });
    claims
        .patch(
            name,
            &Default::default(),
            &kube::api::Patch::Merge(annotated),
        )
        .await
        .unwrap();
    claims.delete(name, &Default::default()).await.unwrap();
}
