//! Everyday work beside a witness: it disarms the witness first, and pauses no guest.

use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::test_failover::TestPhase;

use super::super::{refusal, test_failover};
use super::*;

async fn change_request(lab: &SiteRecoveryLab, patch: Value) {
    let requests = user(lab).hub("ProtectionRequest");
    requests.patch("db01", patch).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_test_a_pause_a_drain_and_a_move_of_the_standby_pause_no_guest() {
    let (lab, vms) = automatic().await;
    let since = Instant::now();

    let test = test_failover::manifest("drill", json!({}));
    user(&lab).apply("hub", &test).await.unwrap();
    user(&lab)
        .test_in_phase("drill", TestPhase::Running)
        .await
        .unwrap();
    armed(&lab).await;
    assert_eq!(group(&lab).await["status"]["witness"]["term"], 2);

    change_request(&lab, json!({"spec": {"paused": true}})).await;
    let message = says(&lab, "WitnessArmed", "ActivityInProgress").await;
    assert!(message.contains("paused"), "{message}");
    pass(20).await;
    change_request(&lab, json!({"spec": {"paused": false}})).await;
    armed(&lab).await;

    let standby = node(&lab, "west").await;
    user(&lab).drain("west", &standby).await.unwrap();
    pass(20).await;
    says(&lab, "WitnessArmed", "ActivityInProgress").await;
    user(&lab).cordon("west", &standby, false).await.unwrap();
    armed(&lab).await;

    let value = format!("standby/{standby}");
    change_request(
        &lab,
        json!({"metadata": {"annotations": {REPLACE_NODE: value}}}),
    )
    .await;
    says(&lab, "WitnessArmed", "ActivityInProgress").await;
    armed(&lab).await;
    assert_ne!(node(&lab, "west").await, standby);

    assert_stays(&lab, &vms).await;
    assert_eq!(longest_pause(&lab, &vms[0], since), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_planned_failover_ends_the_term_and_the_next_protects_the_other_site() {
    let (lab, vms) = automatic().await;
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    let instances = lab.objects("west", "VirtualMachineInstance", "shop");
    let instance = instances.get("db01").await.unwrap();
    assert_eq!(
        instance["spec"]["domain"]["devices"]["disks"][0]["io"],
        "threads"
    );
    armed(&lab).await;

    lab.set_site("west", false).await.unwrap();
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
    assert!(writes(&lab, &vms[0]).await);
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn no_quorum_is_left_on_a_vm_that_no_longer_has_a_witness() {
    for how in ["setting", "member", "group"] {
        let (lab, vms) = automatic_group().await;
        match how {
            "setting" => change_group(&lab, json!({"witness": null})).await,
            "member" => {
                change_group(
                    &lab,
                    json!({"members": [{"protectionRequestRef": "web01"}]}),
                )
                .await
            }
            _ => {
                // No manager sees the deletion.
                cut(&lab, "--process tsr-manager").await;
                pass(30).await;
                let (groups, release) = (
                    user(&lab).hub("ProtectionGroup"),
                    json!({"metadata": {"finalizers": null}}),
                );
                groups.patch("shop", release).await.unwrap();
                groups.delete("shop").await.unwrap();
                heal(&lab).await;
            }
        }
        pass(90).await;
        if how == "setting" {
            let group = group(&lab).await;
            assert!(group["status"]["witness"].is_null(), "{group}");
            assert!(condition(&group, "WitnessArmed").is_null(), "{group}");
        }
        cut(&lab, "--on hub").await;
        lab.drbd.link(false);
        pass(30).await;
        assert!(writes(&lab, &vms[0]).await, "{how}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopped_group_does_not_fail_over() {
    let (lab, _) = automatic().await;
    change_group(&lab, json!({"desiredState": "stopped"})).await;
    says(&lab, "WitnessArmed", "WouldNotStart").await;
    lab.set_site("east", false).await.unwrap();
    pass(120).await;
    assert_eq!(failovers(&lab).await, [Value::Null; 0]);

    let short = json!({"spec": {"witness": {"holdDownSeconds": 24}}});
    let refused = user(&lab).hub("ProtectionGroup").patch("shop", short).await;
    let said = refusal(refused.map_err(Into::into));
    assert!(said.contains("spec.witness.holdDownSeconds"), "{said}");
}
