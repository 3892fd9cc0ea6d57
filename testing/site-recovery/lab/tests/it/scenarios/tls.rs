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
use super::witness::{armed, longest_pause, with_witness};
use super::{
    ZONE, assert_no_data_loss, instance_uid, lab_of, lab_with_zone, pass, request, request_says,
    user, with_vms, with_zone,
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

/// A group that replicates in clear text, as earlier releases left it.
async fn in_clear_text(lab: SiteRecoveryLab, vms: Vec<Vm>) -> (SiteRecoveryLab, Vec<Vm>) {
    set_policy(&lab, json!({"tls": false})).await;
    with_vms(lab, vms).await
}

async fn vm_in_clear_text(disks: usize) -> (SiteRecoveryLab, Vec<Vm>) {
    let vm = Vm::new("shop", "db01", disks, 32);
    in_clear_text(lab_with_zone().await, vec![vm]).await
}

async fn use_the_default(lab: &SiteRecoveryLab) {
    set_policy(lab, json!({"tls": null})).await;
}

#[tokio::test(start_paused = true)]
async fn a_running_vm_is_encrypted_once_its_nodes_can_and_until_the_policy_says_false() {
    let (lab, vms) = vm_in_clear_text(2).await;
    let instance = instance_uid(&lab, "east", &vms[0]).await;
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;
    assert!(!has_tlshd(&lab).await);
    lab.drbd
        .set_tls_obstacle("west", Obstacle::of_module("9.3.2"));
    use_the_default(&lab).await;
    let cause = "on west cannot use TLS: it runs DRBD 9.3.2";
    request_says(&lab, "db01", CLEAR, cause).await;
    pass(60).await;
    let doubt = request_says(&lab, "db01", ("Recoverable", "Unknown"), cause).await;
    assert!(
        doubt.contains("spec.tls: false") && doubt.ends_with("accept=ClearText"),
        "{doubt}"
    );
    assert_eq!(stored_request(&lab).await["status"]["phase"], "Protected");
    assert_no_data_loss(&lab, "west", &vms).await;
    assert!(has_tlshd(&lab).await);
    let accept = json!({"metadata": {"annotations": {"farshore.io/accept": "ClearText"}}});
    let requests = user(&lab).hub("ProtectionRequest");
    requests.patch("db01", accept).await.unwrap();
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;

    let full_syncs = lab.drbd.full_syncs();
    lab.drbd.set_tls_obstacle("west", None);
    encrypted(&lab, &vms[0]).await;
    assert!(full_syncs > 0 && lab.drbd.full_syncs() == full_syncs);
    assert_no_data_loss(&lab, "west", &vms).await;
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, instance);
    user(&lab).fail_over("there", "shop", "west").await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;

    // A lost tlshd does not end TLS.
    lab.drbd.set_tls_obstacle("east", Some(Obstacle::NoDaemon));
    lab.drbd.link(false);
    pass(30).await;
    lab.drbd.link(true);
    pass(180).await;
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
async fn a_new_vm_whose_node_cannot_encrypt_names_the_setting_that_lets_it_go_on() {
    let (lab, vm) = (lab_with_zone().await, Vm::new("shop", "db01", 1, 32));
    lab.drbd
        .set_tls_obstacle("east", Obstacle::of_module("8.4.11"));
    user(&lab).create_vm("east", &vm).await.unwrap();
    request(&lab, &vm, "Online").await;
    let command =
        r#"patch drbdreplicationpolicy metro-default --type=merge -p '{"spec":{"tls":false}}'"#;
    let refusal = request_says(&lab, "db01", ("Protected", "False"), command).await;
    assert!(refusal.contains("it runs DRBD 8.4.11"), "{refusal}");
    set_policy(&lab, json!({"tls": false})).await;
    user(&lab).protected(&vm).await.unwrap();
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;
    let request = stored_request(&lab).await;
    assert_eq!(*condition(&request, "Encrypted"), Value::Null);
}

#[tokio::test(start_paused = true)]
async fn four_vms_switch_at_a_time_and_return_to_clear_text_if_no_handshake_succeeds() {
    let vms = Vec::from_iter((1..=5).map(|n| Vm::new("shop", &format!("db0{n}"), 1, 32)));
    let (lab, vms) = in_clear_text(lab_with_zone().await, vms).await;
    lab.drbd.fail_handshakes(true);
    use_the_default(&lab).await;
    let (mut most, mut has_waited) = (0, false);
    for _ in 0..90 {
        pass(5).await;
        let all = user(&lab).hub("ProtectionRequest").list("").await.unwrap();
        let with = |reason| {
            let all = all.iter();
            Vec::from_iter(all.filter(|it| condition(it, "Encrypted")["reason"] == reason))
        };
        most = most.max(with("TurningOn").len());
        for waiting in with("WaitingForTurn") {
            has_waited = true;
            assert_eq!(condition(waiting, "Recoverable")["status"], "True");
        }
        if with("SwitchFailed").len() == vms.len() {
            break;
        }
    }
    assert_eq!((most, has_waited), (4, true));
    for vm in &vms {
        let cause = "did not connect with TLS";
        request_says(&lab, &vm.name, ("Recoverable", "Unknown"), cause).await;
        user(&lab).protected(vm).await.unwrap();
    }
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_switch_is_taken_back_while_the_primarys_agent_is_down() {
    let (lab, _) = vm_in_clear_text(1).await;
    lab.drbd.fail_handshakes(true);
    use_the_default(&lab).await;
    request_says(&lab, "db01", ENCRYPTED, "Reconnecting").await;
    let fault = "wire partition --process drbd-node-agent --on east --for 1h";
    lab.inject(&fault.parse().unwrap()).await.unwrap();
    pass(300).await;
    let standbys = lab.objects("west", "DRBDResource", "shop");
    let standby = &standbys.list("").await.unwrap()[0];
    assert_eq!(*condition(standby, "Encrypted"), Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_site_that_is_lost_during_the_switch_blocks_no_failover_and_replicates_again() {
    let (lab, vms) = vm_in_clear_text(2).await;
    lab.drbd.fail_handshakes(true);
    use_the_default(&lab).await;
    request_says(&lab, "db01", ENCRYPTED, "Reconnecting").await;
    pass(5).await;
    lab.set_site("east", false).await.unwrap();
    user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    user(&lab).vm_runs("west", &vms[0]).await.unwrap();
    lab.drbd.fail_handshakes(false);
    lab.set_site("east", true).await.unwrap();
    // East has written alone, as after any disconnect.
    request_says(&lab, "db01", ("SplitBrain", "True"), "").await;
    let keep = json!({"metadata": {"annotations": {annotations::RESOLVE_SPLIT_BRAIN: "west"}}});
    let requests = user(&lab).hub("ProtectionRequest");
    requests.patch("db01", keep).await.unwrap();
    user(&lab).protected(&vms[0]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_strict_vm_switches_only_when_one_site_is_allowed_and_is_strict_again() {
    let (lab, vms) = vm_in_clear_text(1).await;
    set_policy(&lab, json!({"strict": true})).await;
    request_says(&lab, "db01", ("Strict", "True"), "No write").await;
    let since = tokio::time::Instant::now();
    use_the_default(&lab).await;
    request_says(&lab, "db01", CLEAR, "allow-single-site").await;
    pass(60).await;
    request_says(&lab, "db01", ("Doubted", "True"), "strict mode").await;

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
    let lab = with_zone(lab_of(false).await).await;
    let (lab, vms) = in_clear_text(lab, vec![Vm::new("shop", "db01", 1, 32)]).await;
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
    let (lab, vms) = with_witness(vm_in_clear_text(2).await, "Automatic").await;
    let since = tokio::time::Instant::now();
    lab.drbd.set_tls_obstacle("west", Some(Obstacle::NoDaemon));
    use_the_default(&lab).await;
    // The agents restart with their sidecar.
    pass(120).await;
    armed(&lab).await;
    lab.drbd.set_tls_obstacle("west", None);
    encrypted(&lab, &vms[0]).await;
    armed(&lab).await;
    assert!(longest_pause(&lab, &vms[0], since).as_secs() < 2);
    assert_no_data_loss(&lab, "west", &vms).await;
}
