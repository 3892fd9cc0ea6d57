//! The zone's module loader, link and replication network.

use std::time::Duration;

use farshore_lab::wait::eventually;
use farshore_site_recovery_api::{DRBDResource, ProtectionZone};
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::{ZONE, assert_no_data_loss, lab, lab_with_zone, pass, user};

/// Waits until a condition of the zone has this reason, and returns its message.
pub async fn told(lab: &SiteRecoveryLab, type_: &str, reason: &str) -> String {
    let zones: Api<ProtectionZone> = user(lab).api();
    let find = || async {
        let all = zones.get(ZONE).await?.status.unwrap_or_default().conditions;
        let found = all.iter().find(|c| c.type_ == type_ && c.reason == reason);
        anyhow::ensure!(found.is_some(), "{all:#?}");
        Ok(found.map(|c| c.message.clone()))
    };
    eventually(&format!("{type_} with {reason}"), find)
        .await
        .unwrap()
}

async fn nodes(lab: &SiteRecoveryLab, cluster: &str) -> Vec<String> {
    let nodes: Api<Node> = Api::all(lab.cluster(cluster).admin.clone());
    let all = nodes.list(&Default::default()).await.unwrap();
    all.iter().map(ResourceExt::name_any).collect()
}

#[tokio::test(start_paused = true)]
async fn a_zone_without_a_module_is_installed_and_its_loader_is_turned_on_as_it_advises() {
    let lab = lab().await;
    for node in nodes(&lab, "west").await {
        lab.drbd.set_module("west", &node, false);
    }
    user(&lab).create_credentials().await.unwrap();
    user(&lab)
        .apply("hub", &user(&lab).zone_manifest())
        .await
        .unwrap();
    let advice = told(&lab, "Ready", "ModuleMissing").await;
    assert!(
        advice.contains("west-1, west-2") && !advice.contains("east"),
        "{advice}"
    );
    told(&lab, "ClustersValidated", "Validated").await;

    let patch: serde_json::Value =
        serde_json::from_str(advice.rsplit('\'').nth(1).unwrap()).unwrap();
    let zones: Api<ProtectionZone> = user(&lab).api();
    zones
        .patch(ZONE, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .unwrap();
    told(&lab, "ModulesLoaded", "Loaded").await;
    told(&lab, "Ready", "Ready").await;
    user(&lab)
        .protect("east", &[Vm::new("shop", "db01", 1, 32)], "Online")
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_module_holds_up_no_rollout_and_no_failover() {
    let (lab, vms) = (lab_with_zone().await, [Vm::new("shop", "db01", 1, 32)]);
    user(&lab).protect("east", &vms, "Online").await.unwrap();
    user(&lab).create_group("shop", &vms).await.unwrap();
    let resources: Api<DRBDResource> = Api::all(lab.cluster("west").admin.clone());
    let used = resources.list(&Default::default()).await.unwrap();
    let is_used = |node: &String| used.iter().any(|r| r.spec.node_name.as_ref() == Some(node));
    let spare = nodes(&lab, "west")
        .await
        .into_iter()
        .find(|node| !is_used(node))
        .unwrap();
    lab.drbd.set_module("west", &spare, false);
    assert!(
        told(&lab, "ModulesLoaded", "ModuleMissing")
            .await
            .contains(&spare)
    );
    pass(130).await;
    told(&lab, "Ready", "Ready").await;
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn the_link_is_measured_without_a_vm_and_a_steady_zone_is_not_written() {
    let lab = lab_with_zone().await;
    told(&lab, "LinkHealthy", "Reachable").await;
    pass(130).await;
    let zones: Api<ProtectionZone> = user(&lab).api();
    let before = zones.get(ZONE).await.unwrap().resource_version();
    pass(300).await;
    assert_eq!(zones.get(ZONE).await.unwrap().resource_version(), before);

    lab.drbd.set_latency(Duration::from_millis(40));
    let warning = told(&lab, "LinkHealthy", "HighLatency").await;
    assert!(warning.contains("above 50 ms"), "{warning}");
    lab.drbd.block_ports(Some(7000..=8000));
    let blocked = told(&lab, "LinkHealthy", "LinkUnreachable").await;
    assert!(
        blocked.contains(":8000 is unreachable from node east-1"),
        "{blocked}"
    );
    told(&lab, "Ready", "Ready").await;
}

#[tokio::test(start_paused = true)]
async fn a_new_zone_replicates_over_its_network_and_its_anchors_have_its_settings() {
    let lab = lab().await;
    let mut zone = user(&lab).zone_manifest();
    for (site, cluster) in ["east", "west"].into_iter().enumerate() {
        zone["spec"]["clusters"][site]["replicationNetwork"] =
            json!({"cidr": format!("172.20.{site}.0/24")});
        for (n, node) in (1..).zip(nodes(&lab, cluster).await) {
            lab.drbd
                .set_addresses(cluster, &node, vec![format!("172.20.{site}.{n}")]);
        }
    }
    zone["spec"]["anchor"] = json!({"resources": {"limits": {"memory": "48Mi"}}});
    user(&lab).create_credentials().await.unwrap();
    user(&lab).apply("hub", &zone).await.unwrap();
    told(&lab, "ReplicationNetworkReady", "InForce").await;
    told(&lab, "LinkHealthy", "Reachable").await;
    told(&lab, "Ready", "Ready").await;
    user(&lab)
        .protect("east", &[Vm::new("shop", "db01", 1, 32)], "Online")
        .await
        .unwrap();

    let west = lab.cluster("west").admin.clone();
    let resources = Api::<DRBDResource>::all(west.clone())
        .list(&Default::default())
        .await
        .unwrap();
    let peer = json!(resources.items[0].spec.peer).to_string();
    assert!(peer.contains("172.20.0."), "{peer}");
    let anchors = Api::<Pod>::namespaced(west, "shop")
        .list(&Default::default())
        .await
        .unwrap();
    let anchor = json!(anchors.items[0].spec);
    assert_eq!(anchor["priorityClassName"], "site-recovery-anchor");
    assert_eq!(
        anchor["containers"][0]["resources"]["limits"]["memory"],
        "48Mi"
    );
}
