//! What stops a VM, changes a role or starts a VM is first read live, in the order that makes it safe.

use std::sync::{Arc, Mutex};

use farshore_lab::faults::short;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::json;

use super::{instance_uid, lab_with_group, lab_with_zone, pass, user};

/// The requests about single objects from now on, as `process cluster METHOD resource[/status]`.
fn record(lab: &SiteRecoveryLab) -> Arc<Mutex<Vec<String>>> {
    let all = Arc::new(Mutex::new(Vec::new()));
    let heard = all.clone();
    lab.faults().listen(move |traffic| {
        let path = traffic.target.split('?').next().unwrap();
        // Neither is a step: the leader's Lease, and a check.
        if path.ends_with("/leases/tsr-manager") || traffic.target.contains("dryRun") {
            return;
        }
        let (path, status) = match path.strip_suffix("/status") {
            Some(path) => (path, "/status"),
            None => (path, ""),
        };
        let resource = path.rsplit('/').nth(1).unwrap_or_default();
        let (process, to) = (short(&traffic.route.process), &traffic.route.to);
        let line = format!("{process} {to} {} {resource}{status}", traffic.method);
        heard.lock().unwrap().push(line);
    });
    all
}

/// Each step is the next write of its kind, after the reads that must come between it and the step before.
fn assert_steps(requests: &Mutex<Vec<String>>, steps: &[(&[&str], &str)]) {
    let requests = requests.lock().unwrap();
    let mut rest = &requests[..];
    for (reads, write) in steps {
        let at = rest.iter().position(|request| request == write);
        let (before, after) = rest.split_at(at.unwrap_or_else(|| panic!("no {write}")));
        let mut made = before.iter();
        for read in *reads {
            assert!(
                made.any(|request| request == read),
                "{write} lacks {read} in {before:#?}"
            );
        }
        rest = &after[1..];
    }
}

async fn with_one_vm() -> (SiteRecoveryLab, [Vm; 1]) {
    let (lab, vms) = (lab_with_zone().await, [Vm::new("shop", "db01", 1, 32)]);
    user(&lab).create_vm("east", &vms[0]).await.unwrap();
    (lab, vms)
}

#[tokio::test(start_paused = true)]
async fn a_failover_confirms_its_evidence_in_virtual_time() {
    let (lab, vms) = with_one_vm().await;
    user(&lab).protect("east", &vms, "Online").await.unwrap();
    user(&lab).create_group("shop", &vms).await.unwrap();
    pass(20).await;
    let requests = record(&lab);
    user(&lab).fail_over("go", "shop", "west").await.unwrap();
    let (lock, own) = (
        "tsr-manager hub GET leases",
        "tsr-manager hub GET failoverrequests",
    );
    let [mirror, disks] = [
        "tsr-manager east GET protectiongroups",
        "tsr-manager east GET drbdresources",
    ];
    let status = "tsr-manager hub PATCH failoverrequests/status";
    let stop = "workload-manager east GET protectiongroups";
    let stopped = [
        "workload-manager east GET virtualmachines",
        "workload-manager east GET virtualmachineinstances",
        "workload-manager east PATCH protectiongroups/status",
    ];
    let may_start = [
        "workload-manager west GET drbdresources",
        "workload-manager west GET protectiongroups",
    ];
    let runs = [
        "workload-manager west GET virtualmachineinstances",
        "workload-manager west PATCH protectiongroups/status",
        "tsr-manager west GET protectiongroups",
        status,
    ];
    assert_steps(
        &requests,
        &[
            (
                &[lock, mirror, disks, status, own, lock, stop],
                "workload-manager east PATCH virtualmachines",
            ),
            (
                &[&stopped[..], &[mirror, disks, status, own, lock, mirror]].concat(),
                "tsr-manager hub PATCH protectionrequests",
            ),
            (&may_start, "workload-manager west PATCH virtualmachines"),
            (&runs, "tsr-manager hub PUT leases"),
        ],
    );
}

#[tokio::test(start_paused = true)]
async fn a_forced_promotion_confirms_its_evidence_in_virtual_time() {
    let (lab, vms) = with_one_vm().await;
    user(&lab).protect("east", &vms, "Online").await.unwrap();
    user(&lab).create_group("shop", &vms).await.unwrap();
    pass(20).await;
    let requests = record(&lab);
    let mut failover = user(&lab).failover_manifest("go", "shop", "west");
    failover["spec"]["failoverType"] = "unplanned".into();
    user(&lab).apply("hub", &failover).await.unwrap();
    user(&lab).failover_ended("go").await.unwrap();
    let old_side = [
        "tsr-manager hub GET protectionrequests",
        "tsr-manager east GET virtualmachineinstances",
        "tsr-manager east GET drbdresources",
        "tsr-manager east GET nodes",
    ];
    assert_steps(
        &requests,
        &[
            (&[], "tsr-manager east PATCH drbdresources"),
            (&old_side, "tsr-manager west PATCH drbdresources"),
        ],
    );
}

#[tokio::test(start_paused = true)]
async fn a_protection_confirms_its_evidence_in_virtual_time() {
    let (lab, first) = with_one_vm().await;
    // A zone's first protection starts the caches, and reads live until they are filled.
    user(&lab).protect("east", &first, "Online").await.unwrap();
    let vms = [Vm::new("shop", "web01", 1, 32)];
    user(&lab).create_vm("east", &vms[0]).await.unwrap();
    pass(20).await;
    let requests = record(&lab);
    user(&lab).protect("east", &vms, "Online").await.unwrap();
    let (vm, disks) = (
        "tsr-manager east PATCH virtualmachines",
        "tsr-manager east PATCH drbdresources",
    );
    let source = [
        "tsr-manager east GET virtualmachines",
        "tsr-manager east GET virtualmachineinstances",
        "tsr-manager east GET drbdresources",
    ];
    let (mark, stop, attach, swap) = (
        (&source[2..], vm),
        (&source[..], vm),
        (&source[..], disks),
        (&source[..], vm),
    );
    assert_steps(&requests, &[mark, stop, attach, swap]);
}

#[tokio::test(start_paused = true)]
async fn no_vm_is_stopped_for_a_target_that_only_a_cache_has_ready_in_virtual_time() {
    let (lab, vms) = lab_with_group().await;
    pass(20).await;
    let before = instance_uid(&lab, "east", &vms[0]).await;
    for cluster in ["east", "west"] {
        let stale = format!("wire stale-watch --process tsr-manager --to {cluster} --for 5m");
        lab.fault(&stale).await.unwrap();
    }
    for node in ["west-1", "west-2"] {
        user(&lab).cordon("west", node, true).await.unwrap();
    }
    let failover = user(&lab).failover_manifest("go", "shop", "west");
    user(&lab).apply("hub", &failover).await.unwrap();
    let ended = user(&lab).failover_ended("go").await.unwrap();
    assert_eq!(ended.status.unwrap().rolled_back, None);
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, before);
}

#[tokio::test(start_paused = true)]
async fn a_start_and_a_rollback_ask_nothing_of_the_standby_in_virtual_time() {
    for rolls_back in [false, true] {
        let (lab, vms) = lab_with_group().await;
        let (kind, spec) = if rolls_back {
            let mut held = user(&lab).failover_manifest("shop", "shop", "west");
            held["metadata"]["annotations"]["farshore.io/hold-until"] =
                json!("2999-01-01T00:00:00Z");
            user(&lab).apply("hub", &held).await.unwrap();
            ("FailoverRequest", json!({"abort": true}))
        } else {
            let stop = json!({"spec": {"desiredState": "stopped"}});
            user(&lab)
                .hub("ProtectionGroup")
                .patch("shop", stop)
                .await
                .unwrap();
            ("ProtectionGroup", json!({"desiredState": "running"}))
        };
        pass(43).await;
        assert!(lab.guests.places(&vms[0].key()).is_empty());
        let requests = record(&lab);
        user(&lab)
            .hub(kind)
            .patch("shop", json!({"spec": spec}))
            .await
            .unwrap();
        user(&lab).vm_runs("east", &vms[0]).await.unwrap();
        let all = requests.lock().unwrap().clone();
        let start = all
            .iter()
            .position(|it| it == "tsr-manager east PATCH protectiongroups");
        for request in &all[..start.unwrap()] {
            let is_of_group =
                request.ends_with("protectiongroups") || request.ends_with("drbdresources");
            assert!(
                !(is_of_group && request.starts_with("tsr-manager west")),
                "{kind}: {all:#?}"
            );
        }
    }
}
