//! A node dies and does not come back.

use farshore_lab::wait::eventually;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use farshore_site_recovery_lab::user::has_condition;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;

use super::{assert_no_data_loss, engine, lab_with_group, pass, user};

#[tokio::test(start_paused = true)]
async fn a_standby_whose_node_is_lost_is_made_anew_on_another_while_production_runs() {
    let (lab, vms) = lab_with_group().await;
    let requests: Api<ProtectionRequest> = user(&lab).api();
    // Without the node of the workload control plane nothing goes on until Kubernetes moves that, after five minutes: only
    // virtual time waits for that.
    let pods: Api<Pod> = Api::namespaced(lab.cluster("west").admin.clone(), WORKLOAD_NAMESPACE);
    let all = pods.list(&Default::default()).await.unwrap();
    let plane = all
        .iter()
        .find(|p| p.name_any().starts_with("workload-control-plane"));
    let plane = plane.and_then(|p| p.spec.as_ref()?.node_name.clone());
    let mut standbys = Vec::new();
    for vm in &vms {
        let status = requests.get(&vm.name).await.unwrap().status.unwrap();
        standbys.push((vm.name.clone(), status.target_node.unwrap()));
    }
    let chosen = standbys
        .iter()
        .find(|(_, node)| engine().is_virtual() == (Some(node) == plane.as_ref()));
    let (name, node) = chosen.unwrap().clone();
    lab.set_node("west", &node, false).await.unwrap();
    eventually("NodeLost", || async {
        let status = requests.get(&name).await?.status.unwrap_or_default();
        Ok(has_condition(&status.conditions, "NodeLost", "True").then_some(()))
    })
    .await
    .unwrap();
    pass(60).await;
    // Nobody but a person knows that it will not come back: until then nothing is given up.
    let resources: Api<DRBDResource> = Api::namespaced(lab.cluster("west").admin.clone(), "shop");
    let of = |all: Vec<DRBDResource>| all.into_iter().find(|r| r.spec.vm_ref.name == name);
    let before = of(resources.list(&Default::default()).await.unwrap().items).unwrap();
    assert_eq!(before.spec.node_name.as_ref(), Some(&node));

    let gone =
        Patch::Merge(json!({ "metadata": { "annotations": { annotations::REPLACE_NODE: node } } }));
    for vm in &vms {
        requests
            .patch(&vm.name, &PatchParams::default(), &gone)
            .await
            .unwrap();
    }
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
        let status = requests.get(&vm.name).await.unwrap();
        assert_ne!(status.status.unwrap().target_node.as_ref(), Some(&node));
        eventually("the choice forgotten", || async {
            let left = requests
                .get(&vm.name)
                .await?
                .metadata
                .annotations
                .unwrap_or_default();
            Ok((!left.contains_key(annotations::REPLACE_NODE)).then_some(()))
        })
        .await
        .unwrap();
        assert_eq!(lab.guests.places(&vm.key()), ["east"]);
    }
    user(&lab).group_ready("shop").await.unwrap();
    // The old node comes back after all, and has no part in it.
    lab.set_node("west", &node, true).await.unwrap();
    pass(60).await;
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}
