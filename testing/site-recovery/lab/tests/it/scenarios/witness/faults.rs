//! What a witness does when links, sites, processes and the hub fail.

use farshore_lab::scenario::options;
use farshore_site_recovery_api::meta::annotations::ALLOW_SINGLE_SITE;
use farshore_site_recovery_api::names;

use super::super::lost_hub::{bring_back, rebuild_hub};
use super::super::{lab_from, lab_without_guards, port, request_says, with_vms, with_zone};
use super::*;

/// The promised time from a loss until a guest writes again, if its standby is lost.
const RELEASE: Duration = Duration::from_secs(10);

async fn allow_single_site(lab: &SiteRecoveryLab) {
    let allow = json!({"metadata": {"annotations": {ALLOW_SINGLE_SITE: "true"}}});
    let requests = user(lab).hub("ProtectionRequest");
    requests.patch("db01", allow).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn nothing_stops_while_the_sites_are_connected() {
    let (lab, vms) = automatic().await;
    let since = Instant::now();
    for routes in [
        "--on hub",
        "--on hub --to east",
        "--on hub --to west",
        "--to east",
        "--to west",
    ] {
        cut(&lab, routes).await;
        pass(70).await;
        assert_stays(&lab, &vms).await;
        if routes.ends_with("west") {
            says(&lab, "WitnessArmed", "ClusterUnreachable").await;
        }
        heal(&lab).await;
        pass(20).await;
        armed(&lab).await;
    }
    assert_eq!(longest_pause(&lab, &vms[0], since), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn east_continues_without_its_standby_and_is_armed_again_after_the_resync() {
    let (lab, vms) = automatic().await;
    let standby = node(&lab, "west").await;
    let minor = names::minor(port(&lab, "db01", 0).await.into());
    for fault in ["link", "isolation", "site", "node", "disk"] {
        for is_broken in [true, false] {
            let since = Instant::now();
            match fault {
                "link" => lab.drbd.link(!is_broken),
                "isolation" if is_broken => {
                    cut(&lab, "--on hub --to west").await;
                    lab.drbd.link(false);
                }
                "isolation" => heal(&lab).await,
                "site" => lab.set_site("west", !is_broken).await.unwrap(),
                "node" => lab.set_node("west", &standby, !is_broken).await.unwrap(),
                _ => lab.drbd.fail_disk("west", &standby, minor, is_broken),
            }
            if is_broken {
                pass(45).await;
                let state = group(&lab).await["status"]["witness"]["state"].take();
                assert_eq!(state, "Released", "{fault}");
            } else {
                armed(&lab).await;
                assert_no_data_loss(&lab, "west", &vms).await;
            }
            assert_stays(&lab, &vms).await;
            let pause = longest_pause(&lab, &vms[0], since);
            assert!(pause <= RELEASE, "{fault}: {pause:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn west_takes_over_after_a_power_cut_and_east_becomes_its_standby() {
    let (lab, vms) = automatic_group().await;
    lab.set_site("east", false).await.unwrap();
    assert_taken_over(&lab, &vms).await;

    lab.set_site("east", true).await.unwrap();
    armed(&lab).await;
    assert_no_data_loss(&lab, "east", &vms).await;
    let status = group(&lab).await["status"]["witness"].take();
    assert_eq!(
        (&status["term"], &status["activeCluster"]),
        (&json!(2), &json!("west"))
    );
    assert!(
        status["disarmedSeconds"].as_i64().unwrap() >= 30,
        "{status}"
    );
}

#[tokio::test(start_paused = true)]
async fn an_isolated_guest_is_paused_before_its_successor_starts_and_never_runs_again() {
    for routes in ["--on hub --to east", "--to east"] {
        let (lab, vms) = automatic().await;
        cut(&lab, routes).await;
        lab.drbd.link(false);
        pass(17).await;
        assert_eq!(lab.guests.places(&vms[0].key()), [""; 0]);
        assert_taken_over(&lab, &vms).await;

        heal(&lab).await;
        while condition(&group(&lab).await, "WitnessArmed")["status"] != "True" {
            assert_eq!(lab.guests.places(&vms[0].key()), ["west"]);
            pass(1).await;
        }
        assert_no_data_loss(&lab, "east", &vms).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_guest_resumes_after_an_isolation_that_is_shorter_than_the_hold_down() {
    let (lab, vms) = automatic().await;
    cut(&lab, "--on hub --to east").await;
    lab.drbd.link(false);
    pass(25).await;
    assert_eq!(lab.guests.places(&vms[0].key()), [""; 0]);
    heal(&lab).await;
    pass(60).await;
    assert_stays(&lab, &vms).await;
    armed(&lab).await;
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_guest_stays_paused_without_the_hub_and_the_link_until_one_returns() {
    let (lab, vms) = automatic().await;
    for link_returns in [true, false] {
        cut(&lab, "--on hub --to east").await;
        cut(&lab, "--on hub --to west").await;
        lab.drbd.link(false);
        pass(90).await;
        assert_eq!(lab.guests.places(&vms[0].key()), [""; 0]);
        match link_returns {
            true => lab.drbd.link(true),
            // West stays isolated.
            false => {
                lab.fault("wire heal").await.unwrap();
                cut(&lab, "--on hub --to west").await;
            }
        }
        pass(30).await;
        assert_stays(&lab, &vms).await;
        heal(&lab).await;
        pass(20).await;
        armed(&lab).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_hub_that_sees_only_east_leaves_the_release_to_a_user() {
    let (lab, vms) = automatic().await;
    cut(&lab, "--on hub").await;
    lab.set_site("west", false).await.unwrap();
    pass(60).await;
    lab.fault("wire heal").await.unwrap();
    let message = says(&lab, "WitnessArmed", "WritesSuspended").await;
    assert!(
        message.contains("annotate protectionrequest db01"),
        "{message}"
    );
    pass(60).await;
    assert_eq!(lab.guests.places(&vms[0].key()), [""; 0]);

    allow_single_site(&lab).await;
    pass(10).await;
    assert_stays(&lab, &vms).await;
    lab.set_site("west", true).await.unwrap();
    armed(&lab).await;
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_hub_that_sees_only_west_starts_no_failover() {
    let (lab, vms) = automatic().await;
    lab.set_site("east", false).await.unwrap();
    lab.fault("restart tsr-manager").await.unwrap();
    pass(120).await;
    assert_eq!(failovers(&lab).await, [Value::Null; 0]);
    says(&lab, "WitnessArmed", "ClusterUnreachable").await;

    let request = user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    assert_eq!(
        condition(&json!(request), "DataAtRisk")["status"],
        "Unknown"
    );
    assert!(writes(&lab, &vms[0]).await);
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_hub_that_is_rebuilt_without_east_keeps_the_witness_and_leaves_the_failover_to_a_user() {
    let (lab, vms) = with_witness(lab_without_guards().await, "Automatic").await;
    lab.set_site("east", false).await.unwrap();
    lab.fault("restart tsr-manager").await.unwrap();
    pass(30).await;
    rebuild_hub(&lab, "west", &vms).await;
    pass(60).await;
    assert_eq!(failovers(&lab).await, [Value::Null; 0]);
    assert_eq!(
        group(&lab).await["spec"]["witness"]["failover"],
        "Automatic"
    );

    let request = user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    assert_eq!(
        condition(&json!(request), "DataAtRisk")["status"],
        "Unknown"
    );
    bring_back(&lab, "east", &vms).await;
    armed(&lab).await;
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_user_releases_the_guests_on_a_hub_that_is_rebuilt_without_west() {
    let (lab, vms) = with_witness(lab_without_guards().await, "Automatic").await;
    cut(&lab, "--on hub").await;
    lab.set_site("west", false).await.unwrap();
    pass(60).await;
    lab.fault("wire heal").await.unwrap();
    pass(30).await;
    rebuild_hub(&lab, "east", &vms).await;
    says(&lab, "WitnessArmed", "WritesSuspended").await;
    assert_eq!(lab.guests.places(&vms[0].key()), [""; 0]);

    allow_single_site(&lab).await;
    pass(10).await;
    assert_stays(&lab, &vms).await;
    bring_back(&lab, "west", &vms).await;
    armed(&lab).await;
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_takes_over_from_a_site_that_has_written_alone() {
    let (lab, vms) = automatic().await;
    lab.drbd.link(false);
    pass(20).await;
    assert_stays(&lab, &vms).await;
    lab.set_site("east", false).await.unwrap();
    pass(120).await;
    assert_eq!(failovers(&lab).await, [Value::Null; 0]);
    says(&lab, "FailoverDue", "NotDue").await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_vm_is_taken_over_too() {
    let mut options = options();
    options.timings.guest_write = Duration::from_secs(3600);
    let lab = with_zone(lab_from(options).await).await;
    let (lab, vms) = with_vms(lab, vec![Vm::new("shop", "db01", 1, 32)]).await;
    let (lab, vms) = with_witness((lab, vms), "Automatic").await;
    cut(&lab, "--on hub --to east").await;
    lab.drbd.link(false);
    user(&lab).vm_runs("west", &vms[0]).await.unwrap();
    heal(&lab).await;
    armed(&lab).await;
    assert_eq!(lab.guests.places(&vms[0].key()), ["west"]);
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_manager_with_stale_caches_releases_nothing_after_a_takeover() {
    let (lab, vms) = automatic().await;
    cut(&lab, "--on hub --to east").await;
    lab.drbd.link(false);
    says(&lab, "FailoverDue", "Waiting").await;
    lab.fault("wire stale-watch --process tsr-manager --to hub --for 2m")
        .await
        .unwrap();
    user(&lab).vm_runs("west", &vms[0]).await.unwrap();
    lab.fault("wire heal").await.unwrap();
    pass(60).await;
    assert_eq!(lab.guests.places(&vms[0].key()), ["west"]);
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn disks_stay_suspended_beside_an_agent_that_cannot_report() {
    let (lab, vms) = automatic().await;
    cut(&lab, "--process drbd-node-agent --on east").await;
    lab.drbd.link(false);
    pass(120).await;
    assert!(!writes(&lab, &vms[0]).await);
    assert_eq!(failovers(&lab).await, [Value::Null; 0]);
    says(&lab, "FailoverDue", "Waiting").await;
    lab.fault("wire heal").await.unwrap();
    pass(30).await;
    assert_stays(&lab, &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_rejected_credential_is_no_lost_site() {
    let (lab, _) = automatic().await;
    user(&lab)
        .hub("Secret")
        .delete("east-kubeconfig")
        .await
        .unwrap();
    let message = says(&lab, "WitnessArmed", "ClusterUnreachable").await;
    assert!(message.contains("east-kubeconfig"), "{message}");
    assert_eq!(group(&lab).await["status"]["witness"]["state"], "Armed");
    lab.drbd.link(false);
    pass(120).await;
    assert_eq!(failovers(&lab).await, [Value::Null; 0]);
    says(&lab, "WitnessArmed", "WritesSuspended").await;
}

#[tokio::test(start_paused = true)]
async fn an_api_server_that_fails_at_random_is_no_lost_site() {
    let (lab, vms) = automatic().await;
    let errors = "wire server-error --on hub --to east --percent 100 --for 1h";
    lab.fault(errors).await.unwrap();
    lab.drbd.link(false);
    says(&lab, "FailoverDue", "Waiting").await;
    // The alert on paused guests needs this reason without a gap.
    for _ in 0..90 {
        pass(1).await;
        let group = group(&lab).await;
        let due = condition(&group, "FailoverDue");
        assert_eq!(due["reason"], "Waiting", "{due}");
    }
    assert!(group(&lab).await["status"]["witness"]["lastDueTime"].is_null());
    assert!(!writes(&lab, &vms[0]).await);
    assert_eq!(failovers(&lab).await, [Value::Null; 0]);

    lab.set_site("east", false).await.unwrap();
    lab.fault("wire heal").await.unwrap();
    assert_taken_over(&lab, &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_failover_that_is_due_and_cannot_begin_names_its_obstacle_and_begins_when_that_is_gone() {
    let (lab, vms) = automatic().await;
    let standby = node(&lab, "west").await;
    lab.set_site("east", false).await.unwrap();
    pass(20).await;
    user(&lab).cordon("west", &standby, true).await.unwrap();
    says(&lab, "FailoverDue", "SiteLost").await;
    // While its request waits, and after that has failed.
    for seconds in [20, 80] {
        pass(seconds).await;
        let message = says(&lab, "FailoverDue", "SiteLost").await;
        let command = format!("uncordon {standby}");
        assert!(message.ends_with(&command), "{message}");
    }
    let [first] = &failovers(&lab).await[..] else {
        panic!("{:?}", failovers(&lab).await);
    };
    assert_eq!(first["status"]["state"], "Failed");
    user(&lab).cordon("west", &standby, false).await.unwrap();
    says(&lab, "WitnessArmed", "TakenOver").await;
    let second = format!("{}-2", text(&first["metadata"]["name"]));
    assert_lossless(&lab, &second, &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_listed_name_without_a_request_ends_no_term_and_holds_no_takeover() {
    let (lab, vms) = automatic().await;
    let members = ["db01", "retired"].map(|name| json!({"protectionRequestRef": name}));
    change_group(&lab, json!({"members": members})).await;
    pass(20).await;
    armed(&lab).await;
    assert_eq!(group(&lab).await["status"]["witness"]["term"], 1);
    lab.set_site("east", false).await.unwrap();
    assert_taken_over(&lab, &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_manual_witness_records_what_is_due_and_its_failover_loses_nothing() {
    let (lab, vms) = with_witness(lab_with_vm(2).await, "Manual").await;
    lab.set_site("east", false).await.unwrap();
    let message = says(&lab, "FailoverDue", "SiteLost").await;
    assert!(message.contains("would fail over now"), "{message}");
    pass(60).await;
    assert_eq!(failovers(&lab).await, [Value::Null; 0]);
    let due = group(&lab).await;
    assert!(due["status"]["witness"]["lastDueTime"].is_string());
    assert_eq!(condition(&due, "WitnessArmed")["status"], "True", "{due}");

    user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    assert_taken_over(&lab, &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_users_failover_waits_for_the_hold_down_of_an_isolated_guest() {
    let (lab, vms) = with_witness(lab_with_vm(2).await, "Manual").await;
    cut(&lab, "--on hub --to east").await;
    lab.drbd.link(false);
    user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    assert_taken_over(&lab, &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_strict_guest_is_not_released_but_is_taken_over() {
    let (lab, vms) = automatic().await;
    let policies = user(&lab).hub("DRBDReplicationPolicy");
    policies
        .patch("metro-default", json!({"spec": {"strict": true}}))
        .await
        .unwrap();
    request_says(&lab, "db01", ("Strict", "True"), "No write").await;
    lab.drbd.link(false);
    let message = says(&lab, "WitnessArmed", "WritesSuspended").await;
    assert!(message.contains("strict"), "{message}");
    pass(60).await;
    assert!(!writes(&lab, &vms[0]).await);

    lab.set_site("east", false).await.unwrap();
    assert_taken_over(&lab, &vms).await;
}

#[tokio::test(start_paused = true)]
async fn no_failover_is_due_from_a_node_whose_agent_was_known_to_be_down() {
    let (lab, _) = automatic().await;
    cut(&lab, "--process drbd-node-agent --on east").await;
    says(&lab, "WitnessArmed", "AgentDown").await;
    cut(&lab, "--on hub --to east").await;
    lab.drbd.link(false);
    pass(120).await;
    assert_eq!(failovers(&lab).await, [Value::Null; 0]);
}

#[tokio::test(start_paused = true)]
async fn what_would_disarm_the_witness_ends_no_term_while_the_caches_still_show_a_lost_site() {
    for is_deletion in [false, true] {
        let (lab, vms) = with_witness(lab_without_guards().await, "Automatic").await;
        cut(&lab, "--on hub --to east").await;
        if is_deletion {
            let requests = user(&lab).hub("ProtectionRequest");
            requests.delete("db01").await.unwrap();
        } else {
            change_group(&lab, json!({"witness": {"holdDownSeconds": 40}})).await;
        }
        pass(2).await;
        lab.drbd.link(false);
        says(&lab, "WitnessArmed", "TakenOver").await;
        user(&lab).vm_runs("west", &vms[1]).await.unwrap();
        assert_no_data_loss(&lab, "west", &vms[1..]).await;
    }
}
