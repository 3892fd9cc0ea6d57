//! Failovers that meet an obstacle: it is found before the stop where it can be, it is named, and production runs.

use std::time::Duration;

use farshore_lab::objects::{condition, items, text};
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{
    assert_no_data_loss, lab_with_group, lab_with_unguarded_vm, lab_with_vm, lab_with_zone, pass,
    user,
};

/// A zone with the group `shop` of these VMs, whose manifests are edited first.
pub(super) async fn group_of(
    lab: &SiteRecoveryLab,
    vms: &[Vm],
    claim: impl Fn(&mut Value),
    machine: impl Fn(&mut Value),
) {
    let user = user(lab);
    for vm in vms {
        user.create_vm_with("east", vm, &claim, &machine)
            .await
            .unwrap();
        user.vm_runs("east", vm).await.unwrap();
        user.apply("hub", &user.protection_manifest(vm, "east", "Online"))
            .await
            .unwrap();
    }
    for vm in vms {
        user.protected(vm).await.unwrap();
    }
    user.create_group("shop", vms).await.unwrap();
}

/// Requests a failover to west with more in its spec.
async fn begin(lab: &SiteRecoveryLab, name: &str, spec: Value) {
    let mut manifest = user(lab).failover_manifest(name, "shop", "west");
    for (key, value) in spec.as_object().unwrap() {
        manifest["spec"][key] = value.clone();
    }
    user(lab).apply("hub", &manifest).await.unwrap();
}

async fn ended(lab: &SiteRecoveryLab, name: &str) -> Value {
    json!(user(lab).failover_ended(name).await.unwrap())
}

async fn in_state(lab: &SiteRecoveryLab, name: &str, state: &str) {
    let reached = |request: &Value| request["status"]["state"] == state;
    let poll = (Duration::from_millis(50), Duration::from_secs(120));
    user(lab)
        .hub("FailoverRequest")
        .until(name, poll, &reached)
        .await
        .unwrap();
}

/// The request failed for this reason, with these words, and never began to stop a VM.
fn assert_refused(request: &Value, reason: &str, words: &str) {
    let failed = condition(request, "Failed");
    assert_eq!(failed["reason"], reason, "{request}");
    assert!(text(&failed["message"]).contains(words), "{failed}");
    let stopped = items(&request["status"]["steps"]).any(|s| s["name"] == "StoppingOnSource");
    assert!(!stopped, "{request}");
}

async fn fault(lab: &SiteRecoveryLab, fault: &str) {
    lab.inject(&fault.parse().unwrap()).await.unwrap();
}

/// A webhook without a service, which refuses this operation on instances.
pub(super) fn broken_webhook(operation: &str) -> Value {
    json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": {"name": "hold"},
        "webhooks": [{
            "name": "hold.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 1,
            "clientConfig": {"service": {"namespace": "shop", "name": "none"}},
            "rules": [{"apiGroups": ["kubevirt.io"], "apiVersions": ["v1"], "operations": [operation], "resources": ["virtualmachineinstances"]}],
        }],
    })
}

fn quota(memory: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "small", "namespace": "shop"},
        "spec": {"hard": {"requests.memory": memory}},
    })
}

fn one_gibibyte(machine: &mut Value) {
    machine["spec"]["template"]["spec"]["domain"]["resources"] =
        json!({"requests": {"memory": "1Gi"}});
}

#[tokio::test(start_paused = true)]
async fn nothing_is_stopped_while_an_agent_or_a_workload_manager_is_dead() {
    let (lab, vms) = lab_with_vm(1).await;
    for (process, words) in [
        ("drbd-node-agent", "drbd-node-agent"),
        ("workload-manager", "workload manager"),
    ] {
        // A renewal counts for 15 s. No status shows the death that soon.
        for (cluster, dead_for) in [("west", 45), ("west", 17), ("east", 17)] {
            fault(
                &lab,
                &format!("wire partition --process {process} --on {cluster} --for 10m"),
            )
            .await;
            pass(dead_for).await;
            let name = format!("{process}-{cluster}-{dead_for}");
            begin(&lab, &name, json!({})).await;
            let request = ended(&lab, &name).await;
            assert_refused(&request, "ComponentDown", words);
            assert!(text(&request["status"]["message"]).contains(&format!("--context {cluster}")));
            fault(&lab, "wire heal").await;
            pass(90).await;
            user(&lab).group_ready("shop").await.unwrap();
        }
    }
    user(&lab)
        .fail_over("at-last", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_quota_that_fits_each_vm_but_not_all_is_found_before_the_stop() {
    let (lab, vms) = (lab_with_zone().await, super::shop());
    group_of(&lab, &vms, |_| {}, one_gibibyte).await;
    user(&lab).apply("west", &quota("2Gi")).await.unwrap();
    pass(1).await;
    begin(&lab, "too-small", json!({})).await;
    assert_refused(
        &ended(&lab, "too-small").await,
        "StartRefused",
        "exceeded quota: small",
    );
    user(&lab).apply("west", &quota("4Gi")).await.unwrap();
    pass(1).await;
    user(&lab)
        .fail_over("enough", "shop", "west")
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn nothing_is_stopped_for_a_namespace_that_is_being_deleted() {
    let (lab, vms) = lab_with_vm(1).await;
    user(&lab)
        .terminate_namespace("west", "shop")
        .await
        .unwrap();
    begin(&lab, "go", json!({})).await;
    let request = ended(&lab, "go").await;
    assert_eq!(request["status"]["state"], "Failed");
    assert!(
        !items(&request["status"]["steps"]).any(|s| s["name"] == "StoppingOnSource"),
        "{request}"
    );
    assert_no_data_loss(&lab, "east", &vms).await;
}

/// One VM starts on west and writes there. Its writes come back with it.
#[tokio::test(start_paused = true)]
async fn a_group_that_does_not_start_on_the_target_runs_on_the_source_again() {
    let (lab, vms) = lab_with_group().await;
    let mut webhook = broken_webhook("CREATE");
    webhook["webhooks"][0]["objectSelector"] = json!({"matchLabels": {"vm": "web01"}});
    user(&lab).apply("west", &webhook).await.unwrap();
    begin(&lab, "go", json!({"timeoutSeconds": 60})).await;
    user(&lab).vm_runs("west", &vms[0]).await.unwrap();
    let status = ended(&lab, "go").await["status"].take();
    assert_eq!(
        (&status["state"], &status["rolledBack"]),
        (&json!("Failed"), &json!(true)),
        "{status:#}"
    );
    assert!(
        text(&status["message"]).contains("VM shop/web01 has not started on west"),
        "{status:#}"
    );
    for vm in &vms {
        user(&lab).vm_runs("east", vm).await.unwrap();
        user(&lab).protected(vm).await.unwrap();
    }
    user(&lab).group_ready("shop").await.unwrap();
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_does_not_go_away_is_named() {
    let (lab, _) = lab_with_vm(1).await;
    user(&lab)
        .apply("east", &broken_webhook("UPDATE"))
        .await
        .unwrap();
    pass(1).await;
    begin(&lab, "go", json!({})).await;
    in_state(&lab, "go", "StoppingOnSource").await;
    pass(18).await;
    let request = user(&lab).hub("FailoverRequest").get("go").await.unwrap();
    let message = text(&request["status"]["message"]);
    for words in ["its instance", "finalizer", "describe vmi"] {
        assert!(message.contains(words), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_hung_guest_gets_its_grace_period_and_fails_no_unplanned_failover() {
    for (type_, grace, seconds) in [
        ("planned", 180, 180..300),
        ("unplanned", 180, 180..300),
        ("unplanned", 3600, 60..120),
    ] {
        let (lab, vms) = (lab_with_zone().await, [Vm::new("shop", "db01", 1, 32)]);
        let set_grace = |vm: &mut Value| {
            vm["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = json!(grace)
        };
        group_of(&lab, &vms, |_| {}, set_grace).await;
        lab.guests.set_shutdown_time(&vms[0].key(), Duration::MAX);
        begin(&lab, "go", json!({"failoverType": type_})).await;
        let request = ended(&lab, "go").await;
        assert_eq!(request["status"]["state"], "Completed", "{request}");
        let took = request["status"]["durationSeconds"].as_i64().unwrap();
        assert!(seconds.contains(&took), "{type_}, {grace}: {took}");
        assert_eq!(
            condition(&request, "GracePeriodTooLong")["status"] == "True",
            grace == 3600
        );
        assert_no_data_loss(&lab, "west", &vms).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_whose_holder_does_not_exist_blocks_nothing() {
    let (lab, vms) = lab_with_vm(1).await;
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "failover-lock-shop", "namespace": "dr-metro"},
        "spec": {"holderIdentity": "gone", "renewTime": "2099-01-01T00:00:00.000000Z", "leaseDurationSeconds": 300},
    });
    user(&lab).apply("hub", &lease).await.unwrap();
    lab.set_site("east", false).await.unwrap();
    user(&lab)
        .fail_over_unplanned("go", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn an_unplanned_failover_to_a_drained_node_waits_for_the_uncordon() {
    let (lab, vms) = lab_with_group().await;
    let request = user(&lab)
        .hub("ProtectionRequest")
        .get("db01")
        .await
        .unwrap();
    let node = text(&request["status"]["targetNode"]);
    user(&lab).drain("west", node).await.unwrap();
    let counted = |monitor: &Value| monitor["status"]["outOfSyncBytes"].as_i64() > Some(0);
    let poll = (Duration::from_millis(500), Duration::from_secs(60));
    user(&lab)
        .hub("ReplicationGroupStatus")
        .until("shop-replication", poll, &counted)
        .await
        .unwrap();
    lab.set_site("east", false).await.unwrap();
    begin(&lab, "drained", json!({"failoverType": "unplanned"})).await;
    let request = ended(&lab, "drained").await;
    let (left, failed) = (
        &request["status"]["leftVMs"][0],
        condition(&request, "Failed"),
    );
    assert_eq!(left["vm"]["name"], "db01", "{request}");
    assert_eq!(left["reason"], "StandbyNotReady", "{request}");
    assert!(text(&failed["message"]).contains(&format!("uncordon {node}")));
    let stayed = user(&lab).hub("ProtectionRequest").get("db01").await;
    assert_eq!(stayed.unwrap()["spec"]["sourceCluster"], "east");
    user(&lab).cordon("west", node, false).await.unwrap();
    pass(30).await;
    // The replica has missed the writes since the drain.
    begin(
        &lab,
        "again",
        json!({"failoverType": "unplanned", "force": true}),
    )
    .await;
    let request = ended(&lab, "again").await;
    assert_eq!(request["status"]["state"], "Completed", "{request}");
    assert_eq!(condition(&request, "DataAtRisk")["status"], "True");
    for vm in &vms {
        user(&lab).vm_runs("west", vm).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_from_a_backup_or_from_git_starts_no_failover() {
    let (lab, vms) = lab_with_unguarded_vm().await;
    let (user, requests) = (user(&lab), user(&lab).hub("FailoverRequest"));
    let delete = async || {
        requests.delete("go").await.unwrap();
        pass(5).await;
    };
    let backup = json!(user.fail_over("go", "shop", "west").await.unwrap());
    user.group_ready("shop").await.unwrap();
    user.fail_over("back", "shop", "east").await.unwrap();
    user.group_ready("shop").await.unwrap();

    delete().await;
    let mut restored = user.failover_manifest("go", "shop", "west");
    restored["metadata"]["annotations"] = backup["metadata"]["annotations"].clone();
    user.apply("hub", &restored).await.unwrap();
    assert_refused(&ended(&lab, "go").await, "Restored", "from a backup");

    // The hub loses the group, and Git brings it back together with the request.
    delete().await;
    fault(&lab, "wire partition --process tsr-manager --for 5s").await;
    let groups = user.hub("ProtectionGroup");
    groups
        .patch("shop", json!({"metadata": {"finalizers": null}}))
        .await
        .unwrap();
    groups.delete("shop").await.unwrap();
    user.apply("hub", &user.group_manifest("shop", &vms))
        .await
        .unwrap();
    begin(&lab, "go", json!({})).await;
    assert_refused(
        &ended(&lab, "go").await,
        "Restored",
        "before the hub was restored",
    );

    delete().await;
    user.group_ready("shop").await.unwrap();
    user.fail_over("go", "shop", "west").await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_fails_over_from_a_deleted_namespace_and_is_protected_again() {
    let (lab, vms) = lab_with_group().await;
    lab.objects("east", "Namespace", "")
        .delete("shop")
        .await
        .unwrap();
    pass(90).await;
    begin(&lab, "planned", json!({})).await;
    assert_refused(
        &ended(&lab, "planned").await,
        "MembersNotProtected",
        "failoverType unplanned",
    );
    begin(
        &lab,
        "unplanned",
        json!({"failoverType": "unplanned", "force": true}),
    )
    .await;
    let request = ended(&lab, "unplanned").await;
    assert_eq!(request["status"]["state"], "Completed", "{request}");
    for vm in &vms {
        user(&lab).vm_runs("west", vm).await.unwrap();
        user(&lab).protected(vm).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_site_whose_webhook_is_down_with_its_nodes_does_not_hold_up_the_start() {
    let (lab, vms) = lab_with_vm(1).await;
    let mut webhook = broken_webhook("*");
    webhook["webhooks"][0]["rules"] = json!([{
        "apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"],
        "resources": ["protectiongroups", "virtualmachines", "secrets"],
    }]);
    lab.apply("east", &webhook).await.unwrap();
    for node in ["east-1", "east-2"] {
        lab.set_node("east", node, false).await.unwrap();
    }
    pass(90).await;
    user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}
