//! Networks that the zone maps between the sites, and networks for tests.

use farshore_lab::lab::documents;
use farshore_lab::objects::{condition, items, text};
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::edits::{assert_in_sync, fail_over};
use super::test_failover::{in_phase, manifest};
use super::{assert_no_data_loss, dependencies, lab_with_vm, refusal, request_says, user};

const MANUAL: &str = include_str!("../../../../../../docs/site-recovery/networks.md");

/// The manual's patch of the policy.
fn example() -> Value {
    let mut blocks = MANUAL.split("```").filter_map(|it| it.strip_prefix("yaml"));
    documents(blocks.next().unwrap()).unwrap().remove(0)
}

async fn patch_policy(lab: &SiteRecoveryLab, patch: Value) -> anyhow::Result<()> {
    let policies = user(lab).hub("DRBDReplicationPolicy");
    policies.patch("metro-default", patch).await?;
    Ok(())
}

/// A lab with the manual's mapping, and the manifest of its VM, which is on these networks.
async fn mapped_lab(networks: Value) -> (SiteRecoveryLab, Vec<Vm>, Value) {
    let (lab, vms) = lab_with_vm(1).await;
    dependencies::install_kinds(&lab).await;
    let mut git = vms[0].manifests().pop().unwrap();
    git["spec"]["template"]["spec"]["networks"] = networks;
    user(&lab).apply("east", &git).await.unwrap();
    request_says(&lab, "db01", ("Recoverable", "False"), "shop/vlan10").await;
    patch_policy(&lab, example()).await.unwrap();
    request_says(&lab, "db01", ("Recoverable", "False"), "nets/vlan20").await;
    (lab, vms, git)
}

async fn create_network(lab: &SiteRecoveryLab, cluster: &str, namespace: &str, name: &str) {
    let home = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
    let network = json!({
        "apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
        "metadata": {"name": name, "namespace": namespace}, "spec": {},
    });
    for object in [home, network] {
        user(lab).apply(cluster, &object).await.unwrap();
    }
}

async fn networks(lab: &SiteRecoveryLab, cluster: &str, namespace: &str) -> Vec<String> {
    let machines = lab.objects(cluster, "VirtualMachine", namespace);
    let machine = machines.get("db01").await.unwrap();
    let all = items(&machine["spec"]["template"]["spec"]["networks"]);
    all.map(|it| text(&it["multus"]["networkName"]).into())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_mapped_network_survives_failover_failback_and_gitops() {
    let lan = json!([{"name": "lan", "multus": {"networkName": "shop/vlan10"}}]);
    let (lab, vms, git) = mapped_lab(lan).await;
    create_network(&lab, "east", "shop", "vlan10").await;
    create_network(&lab, "west", "nets", "vlan20").await;
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;
    for target in ["west", "east"] {
        fail_over(&lab, target).await;
        assert_in_sync(&lab, &vms[0], &git).await;
        assert_eq!(networks(&lab, "east", "shop").await, ["shop/vlan10"]);
        assert_eq!(networks(&lab, "west", "shop").await, ["nets/vlan20"]);
        request_says(&lab, "db01", ("Recoverable", "True"), "").await;
    }
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_test_vm_gets_the_test_network_and_never_one_of_production() {
    let (lab, ..) = mapped_lab(json!([
        {"name": "lan", "multus": {"networkName": "vlan10"}},
        {"name": "backup", "multus": {"networkName": "nets/unmapped"}},
    ]))
    .await;
    let testing_on = |network: &str| {
        let mut patch = example();
        patch["spec"]["networkMappings"][0]["testNetworks"]["west"] = json!(network);
        patch_policy(&lab, patch)
    };
    let said = refusal(testing_on("nets/vlan20").await);
    assert!(
        said.contains("spec.networkMappings[0].testNetworks.west"),
        "{said}"
    );

    for (name, network, cause) in [
        ("used", "nets/unmapped", "which VM shop/db01 on west uses"),
        ("missing", "nets/test", "has no NetworkAttachmentDefinition"),
    ] {
        testing_on(network).await.unwrap();
        user(&lab)
            .apply("hub", &manifest(name, json!({})))
            .await
            .unwrap();
        in_phase(&lab, name, TestPhase::Failed).await;
        let test = user(&lab).hub("TestFailover").get(name).await.unwrap();
        let said = text(&condition(&test, "Failed")["message"]).to_owned();
        assert!(said.contains(cause), "{said}");
    }

    create_network(&lab, "west", "nets", "test").await;
    user(&lab)
        .apply("hub", &manifest("good", json!({})))
        .await
        .unwrap();
    let status = in_phase(&lab, "good", TestPhase::Running).await;
    let namespace = status.test_namespace.unwrap();
    assert_eq!(networks(&lab, "west", &namespace).await, ["nets/test"]);
}
