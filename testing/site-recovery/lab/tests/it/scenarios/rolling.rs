//! Planned failovers of many groups roll, and a healthy one waits for nothing.

use std::time::Duration;

use farshore_lab::objects::{condition, items};
use farshore_lab::wait::TIMEOUT;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{ZONE, assert_no_data_loss, lab_with_zone, pass, user};

/// Groups of one VM each, with a namespace of its name, in a zone that fails over one VM at a time. All are asked at once.
async fn asked_at_once(names: &[&str]) -> (SiteRecoveryLab, Vec<Vm>) {
    let lab = lab_with_zone().await;
    let vms = Vec::from_iter(names.iter().map(|name| Vm::new(name, name, 1, 32)));
    let (user, limit) = (user(&lab), json!({"spec": {"maxFailingOverVMs": 1}}));
    user.hub("ProtectionZone").patch(ZONE, limit).await.unwrap();
    user.protect("east", &vms, "Online").await.unwrap();
    for group in vms.chunks(1) {
        user.create_group(&group[0].name, group).await.unwrap();
    }
    pass(20).await;
    for name in names {
        let failover = user.failover_manifest(name, name, "west");
        user.apply("hub", &failover).await.unwrap();
    }
    (lab, vms)
}

async fn waits_for_its_turn(lab: &SiteRecoveryLab, name: &str) {
    let waits = |request: &Value| condition(request, "WaitingForTurn")["status"] == "True";
    let (requests, poll) = (user(lab).hub("FailoverRequest"), Duration::from_millis(5));
    requests.until(name, (poll, TIMEOUT), &waits).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn each_group_is_stopped_as_soon_as_the_one_before_runs_in_virtual_time() {
    let (lab, vms) = asked_at_once(&["a", "b", "c"]).await;
    let (asked, mut down) = (tokio::time::Instant::now(), Vec::new());
    for vm in &vms {
        user(&lab).failover_ended(&vm.name).await.unwrap();
    }
    pass(5).await;
    assert_no_data_loss(&lab, "west", &vms).await;
    for vm in &vms {
        let gaps = lab.guests.ledger().gaps(&vm.key());
        let gap = gaps.last().unwrap();
        down.push((gap.from, gap.to));
    }
    // A gap runs from one write of the guest to the next, so it overlaps its neighbours a little.
    let slack = Duration::from_secs(1);
    let mut free = asked;
    for (from, to) in down {
        assert!(
            free <= from + slack && from <= free + slack,
            "{:?}",
            (from - asked, free - asked)
        );
        free = to;
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_waits_for_its_turn_frees_its_group_when_the_site_is_lost() {
    let (lab, vms) = asked_at_once(&["a", "b"]).await;
    waits_for_its_turn(&lab, "b").await;
    lab.set_site("east", false).await.unwrap();
    user(&lab)
        .fail_over_unplanned("lost", "b", "west")
        .await
        .unwrap();
    let given_up = user(&lab).hub("FailoverRequest").get("b").await.unwrap();
    assert_eq!(condition(&given_up, "Complete")["reason"], "Aborted");
    user(&lab).vm_runs("west", &vms[1]).await.unwrap();
    assert_no_data_loss(&lab, "west", &vms[1..]).await;
}

#[tokio::test(start_paused = true)]
async fn a_quota_that_appears_during_the_wait_is_found_before_the_stop_in_virtual_time() {
    let (lab, vms) = asked_at_once(&["a", "b"]).await;
    waits_for_its_turn(&lab, "b").await;
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "small", "namespace": "b"},
        "spec": {"hard": {"requests.cpu": "50m"}},
    });
    user(&lab).apply("west", &quota).await.unwrap();
    let refused = json!(user(&lab).failover_ended("b").await.unwrap());
    assert_eq!(condition(&refused, "Complete")["reason"], "StartRefused");
    let steps = &refused["status"]["steps"];
    assert!(!items(steps).any(|step| step["name"] == "StoppingOnSource"));
    assert_no_data_loss(&lab, "east", &vms[1..]).await;
}
