//! The states of sites, links and operators.

use std::sync::Arc;

use farshore_ramen_api::DRCluster;
use farshore_testudo_api::DisasterConfig;
use farshore_workloads::board::{Health, HubObjects};
use k8s_openapi::api::coordination::v1::Lease;
use serde_json::{Value, json};

use super::{add, application, board, condition, degraded, zone};

#[test]
fn a_lease_that_another_installation_left_behind_casts_no_doubt() {
    let mut objects = HubObjects::default();
    application(
        &mut objects,
        "a/wiki",
        Value::Null,
        json!({"phase": "Deployed"}),
    );
    for (path, minute, health) in [
        ("old/ramen-hub", "00:00", Health::Unknown),
        ("new/ramen-hub", "09:58", Health::Ok),
    ] {
        add::<Lease>(
            &mut objects,
            path,
            json!({"renewTime": format!("2026-01-01T00:{minute}.000000Z"), "leaseDurationSeconds": 15}),
            Value::Null,
        );
        assert_eq!(
            board(&objects).applications[0].subject.verdict.health,
            health
        );
    }
}

#[test]
fn a_kubeconfig_that_does_not_work_is_no_lost_site() {
    for (reason, reachable, east) in [
        ("CertificateInvalid", true, Health::Warning),
        ("AuthenticationFailed", true, Health::Warning),
        // The monitor reports no rejection, so the site was lost after this probe.
        ("InsufficientPermissions", true, Health::Critical),
        ("KubeconfigInvalid", false, Health::Warning),
        ("ClusterUnreachable", false, Health::Critical),
    ] {
        let board = board(&zone(|of| {
            let ready = &mut of["zone"]["conditions"][0];
            (ready["status"], ready["reason"]) = (json!("False"), json!(reason));
            let mut usable = ready.clone();
            usable["type"] = json!("ClusterUsable.east");
            of["zone"]["conditions"]
                .as_array_mut()
                .unwrap()
                .push(usable);
            let probe = &mut of["zone"]["clusters"][0];
            (probe["reachable"], probe["message"]) = (json!(reachable), json!("why"));
            let unread = ["Reachable", "Reachable.east"].map(|type_| condition(type_, "False"));
            of["monitor"]["conditions"] = json!(unread);
        }));
        let sites = &board.pairs[0].sites;
        assert_eq!(
            [sites[0].verdict.health, sites[1].verdict.health],
            [east, Health::Ok],
            "{reason}"
        );
        let group = board.groups[0].subject.verdict.health;
        assert_eq!(
            group == Health::Critical,
            east == Health::Critical,
            "{reason}"
        );
    }
}

#[test]
fn a_certificate_error_of_a_drcluster_is_no_lost_site() {
    for (reason, health) in [
        ("CertificateInvalid", Health::Warning),
        ("DrClustersDeployStatusCheckFailed", Health::Critical),
    ] {
        let (mut objects, mut validated) =
            (HubObjects::default(), condition("Validated", "Unknown"));
        validated["reason"] = json!(reason);
        let mut conditions = vec![validated];
        if reason == "CertificateInvalid" {
            conditions.push(condition("CredentialProblem", "True"));
            conditions[1]["reason"] = json!(reason);
        }
        add::<DRCluster>(
            &mut objects,
            "/east",
            json!({"s3ProfileName": "s"}),
            json!({"conditions": conditions}),
        );
        let status = json!({
            "phase": "Deployed", "conditions": [condition("Available", "Unknown")],
            "preferredDecision": {"clusterName": "east"},
        });
        application(&mut objects, "a/wiki", Value::Null, status);
        assert_eq!(
            board(&objects).applications[0].subject.verdict.health,
            health,
            "{reason}"
        );
    }
}

#[test]
fn a_config_shows_its_clusters_to_a_user_who_may_not_read_them() {
    for (reason, health) in [
        ("ClientError", Health::Critical),
        ("CertificateInvalid", Health::Warning),
    ] {
        let (mut objects, mut east) = (
            HubObjects::default(),
            condition("ClusterReady.east", "False"),
        );
        east["reason"] = json!(reason);
        add::<DisasterConfig>(
            &mut objects,
            "/c",
            json!({"sourceCluster": "east", "targetCluster": "west"}),
            json!({"conditions": [east, condition("ClusterReady.west", "True")]}),
        );
        let sites = board(&objects).pairs.remove(0).sites;
        assert_eq!(
            [sites[0].verdict.health, sites[1].verdict.health],
            [health, Health::Ok]
        );
    }
}

#[test]
fn a_zone_is_taken_over_only_on_the_hub_that_has_lost_its_claims() {
    // East is claimed by another hub.
    for (phase, holds_west, reaches_west, state) in [
        ("Failed", false, true, "Awaiting hand-over"),
        ("Degraded", true, true, "Awaiting hand-over"),
        ("Degraded", false, true, "Taken over"),
        ("Degraded", true, false, "Taken over"),
    ] {
        let board = board(&zone(|of| {
            let zone = &mut of["zone"];
            zone["phase"] = json!(phase);
            zone["conditions"][0] = condition("Ready", "False");
            zone["conditions"][0]["reason"] = json!("ClusterAlreadyClaimed");
            zone["clusters"][0]["leaseHeld"] = json!(false);
            zone["clusters"][1]["leaseHeld"] = json!(holds_west);
            zone["clusters"][1]["reachable"] = json!(reaches_west);
        }));
        let verdict = &board.groups[0].subject.verdict;
        assert_eq!((verdict.health, &*verdict.state), (Health::Unknown, state));
    }
}

#[test]
fn a_site_that_a_zone_has_read_is_not_left_out_although_ramens_hub_was_rebuilt() {
    let metadata =
        json!({"name": "east", "annotations": {farshore_ramen_api::hub_copy::EPOCH: "2"}});
    let cluster = json!({"metadata": metadata, "spec": {"s3ProfileName": "s3"}});
    let cluster = Arc::new(serde_json::from_value::<DRCluster>(cluster).unwrap());
    for (mut objects, expected) in [(HubObjects::default(), true), (zone(|_| ()), false)] {
        objects.add(cluster.clone());
        assert_eq!(
            farshore_workloads::board::is_left_out(&objects, "east"),
            expected
        );
    }
}

#[test]
fn a_cut_link_has_the_zones_cause_also_for_ramen_and_a_held_disk_is_no_fault() {
    let links = |zone_reason: Option<&str>, vm_reason: &str| {
        let mut objects = zone(|of| {
            of["vm"] = degraded("Outdated");
            of["vm"]["volumes"][0]["connectionState"] = json!("Connecting");
            of["vm"]["conditions"][0]["reason"] = json!(vm_reason);
            if let Some(reason) = zone_reason {
                let mut link = condition("LinkHealthy", "False");
                link["reason"] = json!(reason);
                of["zone"]["conditions"] = json!([condition("Ready", "True"), link]);
            }
        });
        let valid = || json!({"conditions": [condition("Validated", "True")]});
        let spec = json!({"drClusters": ["east", "west"], "schedulingInterval": "5m"});
        add::<farshore_ramen_api::DRPolicy>(&mut objects, "/p", spec, valid());
        for name in ["/east", "/west"] {
            add::<DRCluster>(&mut objects, name, json!({"s3ProfileName": "s"}), valid());
        }
        let pairs = board(&objects).pairs.into_iter();
        Vec::from_iter(pairs.map(|pair| pair.link.message.unwrap_or(pair.link.state)))
    };
    assert_eq!(
        links(Some("LinkUnreachable"), "PeerDisconnected"),
        ["LinkHealthy is False."; 2]
    );
    assert_eq!(
        links(None, "PeerDisconnected"),
        ["Protected is False.", "Every 5m"]
    );
    assert_eq!(
        links(None, "HeldForSnapshots"),
        ["No fault reported", "Every 5m"]
    );
}
