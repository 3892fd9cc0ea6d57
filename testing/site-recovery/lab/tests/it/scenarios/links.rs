//! The replication link and the sites come and go.

use farshore_apiserver::LogEntry;
use farshore_lab::wait::eventually;
use farshore_site_recovery_api::meta::{managers, taints};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::replication_group_status::RpoStatus;
use farshore_site_recovery_api::{
    ProtectionRequest, ProtectionZone, RPOEvent, ReplicationGroupStatus, names,
};
use farshore_site_recovery_lab::user::has_condition;
use k8s_openapi::api::core::v1::Node;
use kube::api::{Api, ListParams, Patch, PatchParams};
use serde_json::json;

use super::{assert_no_data_loss, assert_rule, lab_with_group, lab_with_vm, pass, user};

#[tokio::test(start_paused = true)]
async fn rpo_rises_while_the_link_is_down_and_returns_to_zero() {
    // C16, C17
    let (lab, vms) = lab_with_group().await;
    let states: Api<ReplicationGroupStatus> = user(&lab).api();
    let name = names::replication_status("shop");
    let state = states.get(&name).await.unwrap();
    assert_eq!(
        (
            state.spec.polling_interval_seconds,
            state.spec.rpo_objective_seconds
        ),
        (15, 0)
    );

    lab.inject(&"link cut".parse().unwrap()).await.unwrap();
    let violated = eventually("replication violated", || async {
        let status = states.get(&name).await?.status.unwrap_or_default();
        Ok((status.rpo_status == Some(RpoStatus::Violated)).then_some(status))
    })
    .await
    .unwrap();
    pass(60).await;
    let later = states.get(&name).await.unwrap().status.unwrap();
    assert!(
        later.current_rpo_seconds > violated.current_rpo_seconds,
        "{later:?}"
    );
    assert!(later.out_of_sync_bytes > Some(0));
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let request = requests.get("db01").await.unwrap().status.unwrap();
    assert_eq!(request.phase, Some(ProtectionPhase::Degraded));
    assert!(has_condition(&request.conditions, "Connected", "False"));
    for vm in &vms {
        user(&lab).vm_runs("east", vm).await.unwrap();
    }

    lab.inject(&"link heal".parse().unwrap()).await.unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
    let status = states.get(&name).await.unwrap().status.unwrap();
    assert_eq!(
        (status.current_rpo_seconds, status.out_of_sync_bytes),
        (Some(0), Some(0))
    );

    let events: Api<RPOEvent> = user(&lab).api();
    let all = events.list(&ListParams::default()).await.unwrap().items;
    assert!(all.len() >= 2, "{all:?}");
    let edit = Patch::Merge(json!({ "spec": { "message": "nothing happened" } }));
    let edited = events
        .patch(
            all[0].metadata.name.as_deref().unwrap(),
            &PatchParams::default(),
            &edit,
        )
        .await;
    assert_rule(edited, "RPOEvent is immutable");
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_one_site_does_not_stop_the_other() {
    // C35: west is lost; the VMs on east go on, and east's own groups can still be stopped and started.
    let (lab, vms) = lab_with_vm(1).await;
    lab.set_site("west", false).await.unwrap();
    pass(120).await;
    for vm in &vms {
        user(&lab).vm_runs("east", vm).await.unwrap();
    }
    let groups = || async {
        let api: Api<farshore_site_recovery_api::ProtectionGroup> = user(&lab).api();
        api.get("shop").await
    };
    let patch = |state: &str| Patch::Merge(json!({ "spec": { "desiredState": state } }));
    let api: Api<farshore_site_recovery_api::ProtectionGroup> = user(&lab).api();
    for (wish, places) in [("stopped", vec![]), ("running", vec!["east".to_string()])] {
        api.patch("shop", &PatchParams::default(), &patch(wish))
            .await
            .unwrap();
        eventually(wish, || async {
            Ok(vms
                .iter()
                .all(|vm| lab.guests.places(&vm.key()) == places)
                .then_some(()))
        })
        .await
        .unwrap();
    }
    let status = groups().await.unwrap().status.unwrap();
    assert_eq!(status.active_cluster.as_deref(), Some("east"));
    lab.set_site("west", true).await.unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_settled_zone_sends_no_write_and_repeats_no_list_within_five_minutes() {
    let (lab, vms) = lab_with_group().await;
    // With that, all is said.
    let zones: Api<ProtectionZone> = Api::all(lab.cluster("hub").admin.clone());
    eventually("the VMs counted", || async {
        let all = zones.list(&Default::default()).await?;
        let mut status = all.items.into_iter().filter_map(|zone| zone.status);
        let counted = status.all(|s| s.protected_vms == i32::try_from(vms.len()).ok());
        Ok(counted.then_some(()))
    })
    .await
    .unwrap();
    pass(180).await;
    let marks = farshore_lab::bench::Marks::now(&lab);
    let servers = ["hub", "east", "west"].map(|cluster| &lab.cluster(cluster).server);
    let positions = servers.map(|server| server.mark());
    pass(590).await;
    assert_eq!(marks.writes(&lab), Default::default());
    for (server, position) in servers.into_iter().zip(positions) {
        let mut lists = server.requests_since(position);
        lists.retain(|r| {
            r.verb == "list"
                && r.user.starts_with("system:serviceaccount:")
                && !r.user.contains(":kube-system:")
        });
        let mut counts = std::collections::BTreeMap::new();
        for list in &lists {
            let key = (&list.user, &list.group, &list.resource, &list.namespace);
            *counts.entry(key).or_insert(0) += 1;
        }
        assert!(counts.values().all(|count| *count <= 2), "{counts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_returned_standby_site_catches_up_without_a_full_sync() {
    // C32: meanwhile its nodes take no new pods.
    let (lab, vms) = lab_with_vm(1).await;
    lab.set_site("west", false).await.unwrap();
    pass(60).await;
    let mark = lab.cluster("west").server.mark();
    lab.set_site("west", true).await.unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
    let nodes: Api<Node> = Api::all(lab.cluster("west").admin.clone());
    eventually("the startup taints gone", || async {
        let all = nodes.list(&Default::default()).await?.items;
        let taints = all.into_iter().filter_map(|n| n.spec?.taints).flatten();
        Ok((!taints.into_iter().any(|t| t.key == taints::NOT_READY)).then_some(()))
    })
    .await
    .unwrap();
    let by_agent = |e: &LogEntry| e.resource == "nodes" && e.manager == managers::NODE_AGENT;
    let set = lab.cluster("west").server.writes_since(mark);
    assert!(set.iter().any(by_agent), "no node was kept free");
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}
