//! `kubectl dr check --link`, with the agents of a lab.

use std::time::Duration;

use farshore_cli::check::link::{Api, report};
use farshore_cli::exit::Exit;
use farshore_lab::objects::{Objects, text};
use farshore_lab::wait::eventually;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::meta::annotations::{LINK_TEST, LINK_TEST_RESULT};
use farshore_site_recovery_api::names::agent_lease;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::json;

use super::{ZONE, lab_with_group, lab_with_zone, pass, user};

fn api(lab: &SiteRecoveryLab, name: &str, cluster: &str) -> Api {
    Api::new(name, lab.cluster(cluster).admin.clone())
}

/// Asserts the exit code and these words, and returns the report.
async fn check(lab: &SiteRecoveryLab, only: &[&str], exit: Option<Exit>, words: &[&str]) -> String {
    let [hub, sites @ ..] = ["hub", "east", "west"].map(|name| api(lab, name, name));
    let only = Vec::from_iter(only.iter().map(ToString::to_string));
    let report = report(&hub, &sites, &only).await.unwrap();
    let text = report.text();
    assert_eq!(report.exit(), exit, "{text}");
    for words in words {
        assert!(text.contains(words), "{words:?} is missing in:\n{text}");
    }
    text
}

fn leases(lab: &SiteRecoveryLab, cluster: &str) -> Objects {
    lab.objects(cluster, "Lease", WORKLOAD_NAMESPACE)
}

/// Asks the agent of a node of west to listen.
async fn ask_to_listen(lab: &SiteRecoveryLab, n: usize, id: &str, port: u16) {
    let node = format!("west-{n}");
    let found = lab.objects("west", "Node", "").get(&node).await.unwrap();
    let local = &found["status"]["addresses"][0]["address"];
    let request = json!({"id": id, "local": local, "peer": "192.0.2.1", "task": {"receive": port}});
    let patch = json!({"metadata": {"annotations": {LINK_TEST: request.to_string()}}});
    let leases = leases(lab, "west");
    leases.patch(&agent_lease(&node), patch).await.unwrap();
}

async fn response(lab: &SiteRecoveryLab, n: usize) -> String {
    let name = agent_lease(&format!("west-{n}"));
    let lease = leases(lab, "west").get(&name).await.unwrap();
    text(&lease["metadata"]["annotations"][LINK_TEST_RESULT]).into()
}

async fn responds(lab: &SiteRecoveryLab, n: usize, words: &str) {
    let found = || async { Ok(response(lab, n).await.contains(words).then_some(())) };
    eventually(words, found).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_link_is_measured_beside_protected_vms_and_each_fault_is_named_in_virtual_time() {
    let (lab, _) = lab_with_group().await;
    let healthy = [
        "east-1 to west-1: all 998 free ports are reachable; not probed: 3 in use by disks",
        "west-2 to east-2: no loss in 998 handshakes",
        "east-1 to west-1: throughput 100 MiB/s",
        "west-1 to east-1: MTU 1500",
    ];
    check(&lab, &[], None, &healthy).await;
    let zone = user(&lab).hub("ProtectionZone").get(ZONE).await.unwrap();
    let stored = &zone["status"]["linkThroughput"];
    assert_eq!(stored["west"]["bytesPerSecond"], 100 << 20);
    pass(5).await;
    for lease in leases(&lab, "west").list("").await.unwrap() {
        assert!(!lease["metadata"].to_string().contains("/link-test"));
    }

    lab.drbd.block_ports(Some(7990..=7999));
    lab.drbd.set_latency(Duration::from_millis(40));
    let blocked = [
        "FAILED   east-2 to west-1: 10 ports blocked: 7990-7999",
        "Allow TCP 7990-7999 from",
        "WARNING  west-1 to east-2: round trip 80.0 ms",
        "no loss",
        "east-2 to west-1: throughput",
    ];
    let text = check(
        &lab,
        &["east-2", "west/west-1"],
        Some(Exit::Error),
        &blocked,
    )
    .await;
    assert!(!text.contains("east-1"), "{text}");

    lab.drbd.block_ports(None);
    lab.drbd.occupy_port("west", "west-1", 7999, true);
    let occupied = ["UNKNOWN  east-1 to west-1: not measured: cannot listen"];
    check(&lab, &[], Some(Exit::Error), &occupied).await;

    lab.drbd.link(false);
    let cut = ["no port is reachable (timed out)", "0 passed", "4 failed"];
    check(&lab, &[], Some(Exit::Error), &cut).await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_agent_is_unknown_and_ignores_the_request_when_it_returns_in_virtual_time() {
    let lab = lab_with_zone().await;
    pass(15).await;
    let hub = api(&lab, "hub", "hub");
    let swapped = [api(&lab, "east", "west"), api(&lab, "west", "east")];
    let refused = report(&hub, &swapped, &[]).await.err().unwrap();
    assert_eq!(Exit::of(&refused), Exit::Usage, "{refused}");

    lab.set_node("west", "west-1", false).await.unwrap();
    let words = [
        "UNKNOWN  node west-1 is not measured",
        "to west-2: throughput",
    ];
    let text = check(&lab, &[], Some(Exit::Error), &words).await;
    assert!(!text.contains("west-1 to"), "{text}");

    ask_to_listen(&lab, 1, "old", 7999).await;
    lab.set_node("west", "west-1", true).await.unwrap();
    for _ in 0..12 {
        pass(5).await;
        assert_eq!(response(&lab, 1).await, "");
    }
    ask_to_listen(&lab, 1, "new", 7999).await;
    responds(&lab, 1, "listening").await;
    responds(&lab, 1, "timed out").await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_takes_its_port_from_a_listener_and_never_the_reverse_in_virtual_time() {
    let lab = lab_with_zone().await;
    let (user, vm) = (user(&lab), Vm::new("shop", "db01", 1, 4));
    user.create_vm("east", &vm).await.unwrap();
    user.cordon("west", "west-2", true).await.unwrap();
    pass(15).await;
    ask_to_listen(&lab, 1, "before", 7000).await;
    responds(&lab, 1, "listening").await;
    super::request(&lab, &vm, "Online").await;
    responds(&lab, 1, "a disk needs the port").await;
    user.protected(&vm).await.unwrap();

    ask_to_listen(&lab, 1, "after", 7000).await;
    responds(
        &lab,
        1,
        r#""after","state":{"aborted":"a disk needs the port""#,
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_starts_after_the_request_was_written_measures_too_in_virtual_time() {
    let lab = lab_with_zone().await;
    pass(15).await;
    let restart = async {
        let (leases, name) = (leases(&lab, "west"), agent_lease("west-1"));
        while leases.get(&name).await.unwrap()["metadata"]["annotations"][LINK_TEST].is_null() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(
            !lab.processes
                .restart_on("farshore/drbd-node-agent", "west")
                .is_empty()
        );
    };
    let words = ["west-1 to east-1: throughput"];
    tokio::join!(check(&lab, &[], None, &words), restart);
}
