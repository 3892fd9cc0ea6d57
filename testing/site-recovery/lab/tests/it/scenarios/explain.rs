//! What is broken is found from what suffers by it.

use farshore_cli::zone_state;
use farshore_lab::fence::Fence;
use farshore_lab::wait::eventually;
use farshore_runtime::dry_run;
use farshore_site_recovery_api::{FailoverRequest, ProtectionRequest};
use farshore_site_recovery_core::explain::{Explanation, ObjectKind, explain};
use farshore_site_recovery_lab::SiteRecoveryLab;
use kube::{Api, Resource};
use serde_json::{Value, json};

use super::{lab_with_group, pass, user};

/// The manager's answer to the dry run of a FailoverRequest.
async fn preview(lab: &SiteRecoveryLab, request: &Value) -> String {
    let hub = &lab.cluster("hub").admin;
    let path = FailoverRequest::url_path(&(), request["metadata"]["namespace"].as_str());
    let lines = dry_run::warnings(hub, &path, request).await;
    lines.map_or_else(|error| error.to_string(), |lines| lines.join("\n"))
}

/// What `pgctl explain` would say.
async fn told(lab: &SiteRecoveryLab, kind: ObjectKind, name: &str) -> anyhow::Result<Explanation> {
    let connector = lab.wire.connector(&Fence::default());
    let hub = &lab.cluster("hub").admin;
    let drbd = zone_state::read(hub, connector, &user(lab).namespace(), lab.clock.now()).await?;
    Ok(explain(&drbd, kind, name))
}

/// Waits until the group is explained by this one cause, and nothing else.
async fn blamed(lab: &SiteRecoveryLab, cause: &str) {
    eventually(cause, || async {
        let Explanation::Unhealthy(chains) = told(lab, ObjectKind::ProtectionGroup, "shop").await?
        else {
            return Ok(None);
        };
        let only = chains.iter().all(|chain| {
            let last = chain.last().map(|l| l.object.as_str());
            last.is_some_and(|object| object.starts_with(cause))
        });
        Ok(only.then_some(()))
    })
    .await
    .unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_cause_of_a_group_that_is_not_well_is_named() {
    let (lab, vms) = lab_with_group().await;
    user(&lab).group_ready("shop").await.unwrap();
    for (kind, name) in [
        (ObjectKind::ProtectionZone, "metro"),
        (ObjectKind::ProtectionGroup, "shop"),
        (ObjectKind::ProtectionRequest, "db01"),
        (ObjectKind::ProtectionRequest, "web01"),
    ] {
        // What a node says of itself may come a moment after all is ready.
        eventually(&format!("{name} is well"), || async {
            let well = told(&lab, kind, name).await? == Explanation::Healthy;
            Ok(well.then_some(()))
        })
        .await
        .unwrap();
    }
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let status = requests.get("db01").await.unwrap().status.unwrap();
    let node = status.source_node.unwrap();
    for (fault, cause, mend) in [
        ("link cut", "Connection between Node east-", "link heal"),
        ("west down", "Cluster west", "west up"),
        (
            &format!("node east/{node} down"),
            &format!("Node {node} (cluster east)"),
            &format!("node east/{node} up"),
        ),
    ] {
        lab.inject(&fault.parse().unwrap()).await.unwrap();
        blamed(&lab, cause).await;
        lab.inject(&mend.parse().unwrap()).await.unwrap();
        for vm in &vms {
            user(&lab).protected(vm).await.unwrap();
        }
        user(&lab).group_ready("shop").await.unwrap();
    }
}

/// A plan comes from the manager through a webhook that the hub does without when it is late, and a lost site is what
/// an unplanned failover is for.
#[tokio::test(start_paused = true)]
async fn the_way_out_of_a_lost_site_is_planned_in_time() {
    let (lab, _) = lab_with_group().await;
    user(&lab).group_ready("shop").await.unwrap();
    // As one that drops every packet: nobody says no.
    for fault in ["link cut", "slow east 60000"] {
        lab.inject(&fault.parse().unwrap()).await.unwrap();
    }
    pass(10).await;
    let mut manifest = user(&lab).failover_manifest("out", "shop", "west");
    manifest["spec"]["failoverType"] = json!("unplanned");
    let told = preview(&lab, &manifest).await;
    assert!(
        told.contains("Start VMs shop/db01, shop/web01 on west"),
        "{told}"
    );
    // Nobody plans for a namespace that is no zone's, and the hub says yes all the same.
    manifest["metadata"]["namespace"] = json!("default");
    assert_eq!(preview(&lab, &manifest).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_slow_site_is_not_planned_as_lost() {
    let (lab, _) = lab_with_group().await;
    user(&lab).group_ready("shop").await.unwrap();
    let manifest = user(&lab).failover_manifest("out", "shop", "west");
    for (fault, expected) in [
        ("slow east 3000", "Start VMs shop/db01, shop/web01"),
        ("slow east 60000", "failoverType unplanned"),
        ("slow west 4500", "too slow for a preview"),
    ] {
        lab.inject(&fault.parse().unwrap()).await.unwrap();
        let told = preview(&lab, &manifest).await;
        assert!(told.contains(expected), "{fault}: {told}");
        let lost = fault == "slow east 60000";
        assert_eq!(told.contains("cluster east is unreachable"), lost, "{told}");
    }
}
