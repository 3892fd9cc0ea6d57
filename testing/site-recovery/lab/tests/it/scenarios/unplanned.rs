//! A site is lost with everything in it, and comes back.

use std::time::Duration;

use farshore_lab::objects::{condition, items};
use farshore_lab::wait::eventually;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_lab::user::has_condition;
use k8s_openapi::api::core::v1::Event;
use kube::api::{Api, ListParams, Patch, PatchParams};
use serde_json::{Value, json};

use super::protection::{protected_says, set_volumes};
use super::{
    assert_no_data_loss, lab_with_busy_group, lab_with_group, lab_with_vm, pass, plain, user,
};

#[tokio::test(start_paused = true)]
async fn a_group_outlives_its_site_and_the_site_returns_as_its_standby() {
    let (lab, vms) = lab_with_busy_group().await;
    pass(5).await;
    lab.set_site("east", false).await.unwrap();
    let moved = user(&lab)
        .fail_over_unplanned("east-is-lost", "shop", "west")
        .await
        .unwrap();
    for vm in &vms {
        user(&lab).vm_runs("west", vm).await.unwrap();
    }
    let conditions = moved.status.unwrap().conditions;
    assert!(has_condition(&conditions, "SourceStopped", "Unknown"));
    assert!(has_condition(&conditions, "DataAtRisk", "Unknown"));
    assert_no_data_loss(&lab, "west", &vms).await;
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let request = requests.get("db01").await.unwrap().status.unwrap();
    assert_eq!(request.phase, Some(ProtectionPhase::Degraded));

    pass(30).await;
    lab.set_site("east", true).await.unwrap();
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
    user(&lab).group_ready("shop").await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
    let events: Api<Event> = user(&lab).api();
    let twice = ListParams::default().fields("reason=RunsOnBothClusters");
    assert_eq!(
        events.list(&twice).await.unwrap().items,
        [],
        "nothing ran on east"
    );
    user(&lab).fail_over("home", "shop", "east").await.unwrap();
    assert_no_data_loss(&lab, "east", &vms).await;
}

/// The power comes back before the link and before the hub is heard: nothing on the old site knows that the
/// group has left.
#[tokio::test(start_paused = true)]
async fn a_site_that_returns_alone_starts_nothing_that_has_left_it() {
    let (lab, vms) = lab_with_vm(1).await;
    let partition = "wire partition --process tsr-manager --to east --for 1h";
    let nodes = ["east-1", "east-2"];
    lab.inject(&partition.parse().unwrap()).await.unwrap();
    lab.inject(&"link cut".parse().unwrap()).await.unwrap();
    for node in nodes {
        lab.set_node("east", node, false).await.unwrap();
    }
    user(&lab)
        .fail_over_unplanned("east-is-lost", "shop", "west")
        .await
        .unwrap();
    for node in nodes {
        lab.set_node("east", node, true).await.unwrap();
    }
    pass(120).await;
    assert_eq!(lab.guests.violations(), Vec::<String>::new());
    for fault in ["wire heal", "link heal"] {
        lab.inject(&fault.parse().unwrap()).await.unwrap();
        pass(60).await;
    }
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
    assert_no_data_loss(&lab, "west", &vms).await;
}

/// The API server answers, but nothing runs there any more: nobody is left who could confirm anything.
#[tokio::test(start_paused = true)]
async fn a_group_leaves_nodes_that_are_lost() {
    let (lab, vms) = lab_with_vm(1).await;
    for up in [false, true] {
        for node in ["east-1", "east-2"] {
            lab.set_node("east", node, up).await.unwrap();
        }
        if !up {
            user(&lab)
                .fail_over_unplanned("east-is-lost", "shop", "west")
                .await
                .unwrap();
            assert_no_data_loss(&lab, "west", &vms).await;
        }
    }
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
    assert_no_data_loss(&lab, "west", &vms).await;
}

/// Nobody can tell a site that was cut off from one that is lost. Both write, and a person chooses.
#[tokio::test(start_paused = true)]
async fn after_a_split_the_chosen_side_is_kept() {
    let (lab, vms) = lab_with_group().await;
    lab.inject(&"link cut".parse().unwrap()).await.unwrap();
    lab.cluster("east").server.set_down(true);
    pass(30).await;
    user(&lab)
        .fail_over_unplanned("east-is-lost", "shop", "west")
        .await
        .unwrap();
    pass(30).await;
    lab.cluster("east").server.set_down(false);
    // The side that the group has left stops as soon as it is heard.
    eventually("east stopped", || async {
        Ok(vms
            .iter()
            .all(|vm| lab.guests.places(&vm.key()) == ["west"])
            .then_some(()))
    })
    .await
    .unwrap();
    lab.inject(&"link heal".parse().unwrap()).await.unwrap();
    let requests: Api<ProtectionRequest> = user(&lab).api();
    for vm in &vms {
        eventually("split brain", || async {
            let status = requests.get(&vm.name).await?.status.unwrap_or_default();
            Ok(has_condition(&status.conditions, "SplitBrain", "True").then_some(()))
        })
        .await
        .unwrap();
        let keep = json!({"metadata": {"annotations": {annotations::RESOLVE_SPLIT_BRAIN: "west"}}});
        requests
            .patch(&vm.name, &PatchParams::default(), &Patch::Merge(keep))
            .await
            .unwrap();
    }
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
        // The choice was for this split alone.
        eventually("the choice forgotten", || async {
            let request = requests.get(&vm.name).await?;
            let left = request.metadata.annotations.unwrap_or_default();
            Ok((!left.contains_key(annotations::RESOLVE_SPLIT_BRAIN)).then_some(()))
        })
        .await
        .unwrap();
    }
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab).fail_over("home", "shop", "east").await.unwrap();
}

/// Its API server is gone, and its disks are connected: nobody may write beside VMs that run.
#[tokio::test(start_paused = true)]
async fn a_site_that_merely_cannot_be_asked_keeps_its_vms() {
    let (lab, vms) = lab_with_vm(1).await;
    lab.cluster("east").server.set_down(true);
    let mut manifest = user(&lab).failover_manifest("too-bold", "shop", "west");
    manifest["spec"]["failoverType"] = json!("unplanned");
    user(&lab).apply("hub", &manifest).await.unwrap();
    let ended = user(&lab).failover_ended("too-bold").await.unwrap();
    let status = ended.status.unwrap();
    let message = status.message.unwrap_or_default();
    assert_eq!(status.state, Some(FailoverState::Failed), "{message}");
    for words in [
        "DRBD on west is still connected to east",
        "Any VMs that run on east keep running",
    ] {
        assert!(message.contains(words), "{message}");
    }
    lab.cluster("east").server.set_down(false);
    pass(60).await;
    for vm in &vms {
        assert_eq!(lab.guests.places(&vm.key()), ["east"]);
        user(&lab).protected(vm).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn what_was_written_to_a_disk_without_a_copy_is_told_as_lost_with_its_site() {
    let (lab, _vms) = lab_with_vm(1).await;
    let machines = user(&lab).machines("east", "shop");
    let machine = plain(&machines.get("db01").await.unwrap());
    let mut volumes = machine["spec"]["template"]["spec"]["volumes"].clone();
    let more = json!({"name": "extra", "persistentVolumeClaim": {"claimName": "db01-extra"}});
    volumes.as_array_mut().unwrap().push(more);
    set_volumes(&lab, "db01", &volumes).await;
    protected_says(&lab, "db01", "UnreplicatedVolume").await;
    lab.set_site("east", false).await.unwrap();
    pass(60).await;
    let moved = user(&lab)
        .fail_over_unplanned("east-is-lost", "shop", "west")
        .await;
    let conditions = moved.unwrap().status.unwrap().conditions;
    let told = conditions.iter().find(|c| c.type_ == "DataAtRisk").unwrap();
    assert_eq!(
        (told.status.as_str(), told.reason.as_str()),
        ("True", "UnreplicatedVolume")
    );
    assert!(told.message.contains("db01-extra"), "{}", told.message);
}

/// Its removal waits for the site, which may never come back; the VM cannot wait for that.
#[tokio::test(start_paused = true)]
async fn a_vm_whose_request_was_deleted_by_mistake_still_leaves_its_lost_site() {
    for only_nodes in [false, true] {
        let (lab, vms) = lab_with_group().await;
        let power = async |up| match only_nodes {
            false => lab.set_site("east", up).await.unwrap(),
            true => {
                for node in ["east-1", "east-2"] {
                    lab.set_node("east", node, up).await.unwrap();
                }
            }
        };
        power(false).await;
        protected_says(
            &lab,
            "db01",
            if only_nodes {
                "PeerDisconnected"
            } else {
                "ClusterUnreachable"
            },
        )
        .await;
        let requests: Api<ProtectionRequest> = user(&lab).api();
        user(&lab).delete_request("db01").await.unwrap();
        pass(60).await;
        user(&lab)
            .fail_over_unplanned("east-is-lost", "shop", "west")
            .await
            .unwrap();
        assert_no_data_loss(&lab, "west", &vms).await;
        power(true).await;
        eventually("the request gone", || async {
            Ok(requests.get_opt("db01").await?.is_none().then_some(()))
        })
        .await
        .unwrap();
        user(&lab).vm_runs("west", &vms[0]).await.unwrap();
        assert_eq!(lab.guests.places(&vms[0].key()), ["west"]);
    }
}

#[tokio::test(start_paused = true)]
async fn known_data_loss_outlives_the_site_and_the_manager() {
    let (lab, _) = lab_with_vm(1).await;
    let monitors = user(&lab).hub("ReplicationGroupStatus");
    let poll = (Duration::from_millis(100), Duration::from_secs(60));
    let bytes = |monitor: &Value| monitor["status"]["outOfSyncBytes"].as_i64().unwrap_or(0);
    lab.inject(&"link cut".parse().unwrap()).await.unwrap();
    let counted = |monitor: &Value| bytes(monitor) > 0;
    let before = bytes(
        &monitors
            .until("shop-replication", poll, &counted)
            .await
            .unwrap(),
    );
    lab.set_site("east", false).await.unwrap();
    let pods = user(&lab).hub("Pod");
    for pod in pods.list("").await.unwrap() {
        pods.delete(farshore_lab::objects::name_of(&pod))
            .await
            .unwrap();
    }
    pass(90).await;
    let monitor = monitors.get("shop-replication").await.unwrap();
    assert!(bytes(&monitor) >= before, "{monitor:#}");
    assert_eq!(condition(&monitor, "Stale")["status"], "True");
    let request = user(&lab).fail_over_unplanned("go", "shop", "west").await;
    let request = json!(request.unwrap());
    let risk = condition(&request, "DataAtRisk");
    assert_eq!(risk["status"], "True", "{risk}");
    assert!(
        risk["message"].as_str().unwrap().contains("at least"),
        "{risk}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_replication_status_does_not_lag_behind_a_request() {
    let (lab, _) = lab_with_vm(1).await;
    for _ in 0..3 {
        lab.inject(&"link cut".parse().unwrap()).await.unwrap();
        protected_says(&lab, "db01", "PeerDisconnected").await;
        pass(2).await;
        let monitor = user(&lab)
            .hub("ReplicationGroupStatus")
            .get("shop-replication")
            .await
            .unwrap();
        let db01 = items(&monitor["status"]["vms"])
            .find(|vm| vm["vmName"] == "db01")
            .unwrap();
        assert_ne!(db01["connectionState"], "Connected", "{monitor:#}");
        lab.inject(&"link heal".parse().unwrap()).await.unwrap();
        user(&lab).group_ready("shop").await.unwrap();
        pass(4).await;
    }
}

/// No agent is left that could report the loss, and the standby's last report says that all is well.
#[tokio::test(start_paused = true)]
async fn an_unreachable_primary_and_a_dead_standby_show_no_rpo_of_zero() {
    let (lab, _) = lab_with_vm(1).await;
    lab.cluster("east").server.set_down(true);
    for node in ["west-1", "west-2"] {
        lab.set_node("west", node, false).await.unwrap();
    }
    pass(75).await;
    let monitor = user(&lab)
        .hub("ReplicationGroupStatus")
        .get("shop-replication")
        .await
        .unwrap();
    assert_eq!(monitor["status"]["rpoStatus"], "Violated", "{monitor:#}");
    assert!(monitor["status"]["currentRPOSeconds"].as_i64() > Some(0));
}
