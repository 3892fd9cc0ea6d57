//! Node agents without a module, and their Leases.

use farshore_lab::wait::eventually;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_core::drbd::node_report::NodeReport;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;

use super::{lab_with_vm, pass, user};

#[tokio::test(start_paused = true)]
async fn a_standby_without_its_module_is_reported_and_replicates_again_when_it_is_loaded() {
    let (lab, vms) = lab_with_vm(1).await;
    let leases: Api<Lease> = Api::namespaced(lab.cluster("west").admin.clone(), WORKLOAD_NAMESPACE);
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let nodes = ["west-1", "west-2"];
    for node in nodes {
        lab.drbd.set_module("west", node, false);
    }
    eventually("the request is degraded", || async {
        let status = requests.get("db01").await?.status.unwrap_or_default();
        Ok((status.phase == Some(ProtectionPhase::Degraded)).then_some(()))
    })
    .await
    .unwrap();
    pass(15).await;
    for node in nodes {
        let lease = leases.get(&names::agent_lease(node)).await.unwrap();
        let report = NodeReport::of(&lease).unwrap();
        assert!(
            report.module.is_none() && report.module_error.is_some(),
            "{report:?}"
        );
        assert!(!report.addresses.is_empty());
        lab.drbd.set_module("west", node, true);
    }
    for vm in &vms {
        user(&lab).vm_runs("east", vm).await.unwrap();
        user(&lab).protected(vm).await.unwrap();
    }
}
