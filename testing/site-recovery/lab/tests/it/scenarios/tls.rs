//! TLS for replication. The simulated DRBD has no `tlshd`, so these tests read the Secrets; `e2e-drbd` uses them.

use farshore_lab::objects::condition;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations, labels};
use farshore_site_recovery_core::drbd::tls::{CERTIFICATE_FOLDER, Obstacle};
use farshore_site_recovery_core::zone::certificate::{LIFE, RENEWAL};
use farshore_site_recovery_core::zone::replication_tls::{SECRET, SETTLE};
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::lost_hub::{bring_back, rebuild_hub, rebuilt_from};
use super::witness::{armed, automatic, longest_pause};
use super::{
    ZONE, assert_no_data_loss, instance_uid, lab_with_unguarded_vm, lab_with_vm, lab_with_zone,
    pass, request, request_says, user,
};

const SITES: [&str; 2] = ["east", "west"];
const ENCRYPTED: (&str, &str) = ("Encrypted", "True");
const CLEAR: (&str, &str) = ("Encrypted", "False");

async fn set_policy(lab: &SiteRecoveryLab, spec: Value) {
    let policies = user(lab).hub("DRBDReplicationPolicy");
    let patch = json!({"spec": spec});
    policies.patch("metro-default", patch).await.unwrap();
}

async fn encrypted(lab: &SiteRecoveryLab, vm: &Vm) {
    request_says(lab, &vm.name, ENCRYPTED, "only with TLS").await;
    user(lab).protected(vm).await.unwrap();
}

async fn stored_request(lab: &SiteRecoveryLab) -> Value {
    let requests = user(lab).hub("ProtectionRequest");
    requests.get("db01").await.unwrap()
}

/// The data of each site's Secret, or null.
async fn certificates(lab: &SiteRecoveryLab) -> Vec<Value> {
    let mut all = Vec::new();
    for site in SITES {
        let secret = lab
            .objects(site, "Secret", WORKLOAD_NAMESPACE)
            .get(SECRET)
            .await;
        all.push(secret.unwrap_or_default()["data"].clone());
    }
    all
}

async fn has_tlshd(lab: &SiteRecoveryLab) -> bool {
    let agents = lab.objects("west", "DaemonSet", WORKLOAD_NAMESPACE);
    let agents = json!(agents.list("").await.unwrap()).to_string();
    agents.contains(CERTIFICATE_FOLDER) && agents.contains(&format!(r#""secretName":"{SECRET}""#))
}

#[tokio::test(start_paused = true)]
async fn a_running_vm_is_encrypted_once_its_nodes_can_and_until_the_policy_says_false() {
    let (lab, vms) = lab_with_vm(2).await;
    let instance = instance_uid(&lab, "east", &vms[0]).await;
    assert!(!has_tlshd(&lab).await);
    lab.drbd
        .set_tls_obstacle("west", Obstacle::of_module("9.3.2"));
    set_policy(&lab, json!({"tls": true})).await;
    request_says(
        &lab,
        "db01",
        CLEAR,
        "on west cannot use TLS: it runs DRBD 9.3.2",
    )
    .await;
    pass(60).await;
    assert_no_data_loss(&lab, "west", &vms).await;
    assert!(has_tlshd(&lab).await);

    lab.drbd.set_tls_obstacle("west", None);
    encrypted(&lab, &vms[0]).await;
    assert_no_data_loss(&lab, "west", &vms).await;
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, instance);
    user(&lab).fail_over("there", "shop", "west").await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;

    // Neither a lost field nor a lost tlshd ends TLS.
    set_policy(&lab, json!({"tls": null})).await;
    lab.drbd.set_tls_obstacle("east", Some(Obstacle::NoDaemon));
    lab.drbd.link(false);
    pass(30).await;
    lab.drbd.link(true);
    pass(90).await;
    request_says(&lab, "db01", ENCRYPTED, "tlshd is not running").await;
    request_says(&lab, "db01", ("Protected", "False"), "").await;
    assert!(has_tlshd(&lab).await);

    set_policy(&lab, json!({"tls": false})).await;
    user(&lab).protected(&vms[0]).await.unwrap();
    pass(120).await;
    assert_no_data_loss(&lab, "east", &vms).await;
    assert_eq!(
        *condition(&stored_request(&lab).await, "Encrypted"),
        Value::Null
    );
    assert!(!has_tlshd(&lab).await);
    assert_eq!(certificates(&lab).await, [Value::Null, Value::Null]);
}

#[tokio::test(start_paused = true)]
async fn a_new_vm_is_not_stopped_and_sends_nothing_before_its_nodes_can_encrypt() {
    let (lab, vm) = (lab_with_zone().await, Vm::new("shop", "db01", 1, 32));
    lab.drbd
        .set_tls_obstacle("west", Some(Obstacle::NoCertificate));
    set_policy(&lab, json!({"tls": true})).await;
    user(&lab).create_vm("east", &vm).await.unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    let instance = instance_uid(&lab, "east", &vm).await;
    request(&lab, &vm, "Online").await;
    request_says(
        &lab,
        "db01",
        ("Protected", "False"),
        "on west cannot use TLS",
    )
    .await;
    pass(60).await;
    assert_eq!(instance_uid(&lab, "east", &vm).await, instance);
    for site in SITES {
        let resources = lab.objects(site, "DRBDResource", "shop").list("").await;
        assert_eq!(condition(&resources.unwrap()[0], "Up")["reason"], "Staged");
    }
    lab.drbd.set_tls_obstacle("west", None);
    encrypted(&lab, &vm).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_vm_that_waits_for_tls_goes_on_when_the_field_is_removed() {
    let (lab, vm) = (lab_with_zone().await, Vm::new("shop", "db01", 1, 32));
    lab.drbd
        .set_tls_obstacle("west", Obstacle::of_tools("9.22.0"));
    set_policy(&lab, json!({"tls": true})).await;
    user(&lab).create_vm("east", &vm).await.unwrap();
    request(&lab, &vm, "Online").await;
    request_says(&lab, "db01", ("Protected", "False"), "cannot use TLS").await;
    set_policy(&lab, json!({"tls": null})).await;
    user(&lab).protected(&vm).await.unwrap();
    let request = stored_request(&lab).await;
    assert_eq!(*condition(&request, "Encrypted"), Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_strict_vm_switches_only_when_one_site_is_allowed_and_is_strict_again() {
    let (lab, vms) = lab_with_vm(1).await;
    set_policy(&lab, json!({"strict": true})).await;
    request_says(&lab, "db01", ("Strict", "True"), "No write").await;
    let since = tokio::time::Instant::now();
    set_policy(&lab, json!({"tls": true})).await;
    request_says(&lab, "db01", CLEAR, "allow-single-site").await;
    pass(60).await;
    request_says(&lab, "db01", CLEAR, "allow-single-site").await;

    let allow = json!({"metadata": {"annotations": {annotations::ALLOW_SINGLE_SITE: "true"}}});
    let requests = user(&lab).hub("ProtectionRequest");
    requests.patch("db01", allow).await.unwrap();
    encrypted(&lab, &vms[0]).await;
    request_says(&lab, "db01", ("Strict", "True"), "No write").await;
    assert_no_data_loss(&lab, "west", &vms).await;
    assert!(longest_pause(&lab, &vms[0], since).as_secs() < 2);
}

#[tokio::test(start_paused = true)]
async fn certificates_are_renewed_and_outlive_the_hub() {
    let (lab, vms) = lab_with_unguarded_vm().await;
    let mut secrets = Default::default();
    let issued = lab.clock.now() - (LIFE - RENEWAL);
    farshore_zone::replication_tls::advance(SITES, &mut secrets, Some("old".into()), issued)
        .unwrap();
    for (site, secret) in SITES.into_iter().zip(secrets) {
        let metadata = json!({"name": SECRET, "labels": {labels::ZONE: ZONE}});
        let secret =
            json!({"metadata": metadata, "type": "kubernetes.io/tls", "data": secret.data});
        let stored = lab.objects(site, "Secret", WORKLOAD_NAMESPACE);
        stored.create(secret).await.unwrap();
    }
    let old = certificates(&lab).await;
    set_policy(&lab, json!({"tls": true})).await;
    encrypted(&lab, &vms[0]).await;
    let staged = certificates(&lab).await;
    pass(SETTLE.as_secs() + 90).await;
    let renewed = certificates(&lab).await;
    for site in 0..2 {
        assert_eq!(staged[site]["tls.crt"], old[site]["tls.crt"]);
        assert_eq!(renewed[site]["tls.crt"], staged[site]["next.crt"]);
        assert_eq!(renewed[site]["ca.crt"], staged[1 - site]["ca.crt"]);
    }

    // `recover` creates the policies of a site's copy before the zone. Here the policy stays instead.
    let copy = rebuilt_from(&lab, "east").await;
    assert_eq!(copy.policies[0]["spec"]["tls"], true);
    let policies = user(&lab).hub("DRBDReplicationPolicy");
    let orphan = json!({"metadata": {"ownerReferences": null}});
    policies.patch("metro-default", orphan).await.unwrap();
    lab.set_site("west", false).await.unwrap();
    rebuild_hub(&lab, "east", &vms).await;
    bring_back(&lab, "west", &vms).await;
    encrypted(&lab, &vms[0]).await;
    let ready = user(&lab)
        .zone_condition("ReplicationCertificatesReady", "True")
        .await;
    ready.unwrap();
    assert_eq!(certificates(&lab).await, renewed);
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_witness_is_disarmed_for_the_switch_and_no_guest_pauses() {
    let (lab, vms) = automatic().await;
    let since = tokio::time::Instant::now();
    lab.drbd.set_tls_obstacle("west", Some(Obstacle::NoDaemon));
    set_policy(&lab, json!({"tls": true})).await;
    // The agents restart with their sidecar.
    pass(120).await;
    armed(&lab).await;
    lab.drbd.set_tls_obstacle("west", None);
    encrypted(&lab, &vms[0]).await;
    armed(&lab).await;
    assert!(longest_pause(&lab, &vms[0], since).as_secs() < 2);
    assert_no_data_loss(&lab, "west", &vms).await;
}
