//! GitOps, values for each site, and copies of a protected VM.

use std::time::Duration;

use farshore_lab::lab::documents;
use farshore_lab::objects::{items, text};
use farshore_lab::wait::TIMEOUT;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{
    assert_no_data_loss, dependencies, instance_uid, lab_with_vm, pass, refusal, request,
    request_says, user,
};

const MANUAL: &str = concat!(
    include_str!("../../../../../../docs/site-recovery/edit.md"),
    include_str!("../../../../../../docs/site-recovery/gitops.md"),
);
const ADDRESS: &str = "/spec/template/metadata/annotations/ovn.kubernetes.io~1ip_address";

/// The manual's example of this kind.
fn example(kind: &str) -> Value {
    let blocks = MANUAL
        .split("```")
        .filter_map(|block| block.strip_prefix("yaml"));
    let mut all = blocks.flat_map(|yaml| documents(yaml).unwrap());
    all.find(|example| example["kind"] == kind).unwrap()
}

async fn stored(
    lab: &SiteRecoveryLab,
    cluster: &str,
    wanted: impl Fn(&Value) -> bool + Sync,
) -> Value {
    let machines = lab.objects(cluster, "VirtualMachine", "shop");
    let poll = (Duration::from_millis(200), TIMEOUT);
    machines.until("db01", poll, &wanted).await.unwrap()
}

/// Applies a manifest to both sites: on the server as Argo CD and Flux do, and as the merge patch of a client-side apply.
pub(super) async fn assert_in_sync(lab: &SiteRecoveryLab, vm: &Vm, git: &Value) {
    for site in ["east", "west"] {
        let machines = lab.objects(site, "VirtualMachine", "shop");
        let before = machines.get("db01").await.unwrap();
        let instance = instance_uid(lab, site, vm).await;
        for _ in 0..2 {
            user(lab).apply(site, git).await.unwrap();
            machines.patch("db01", git.clone()).await.unwrap();
        }
        pass(5).await;
        let after = machines.get("db01").await.unwrap();
        for part in ["/spec", "/metadata/generation", "/metadata/labels"] {
            assert_eq!(after.pointer(part), before.pointer(part), "{site}");
        }
        assert_eq!(instance_uid(lab, site, vm).await, instance, "{site}");
    }
}

pub(super) async fn fail_over(lab: &SiteRecoveryLab, target: &str) {
    user(lab).group_ready("shop").await.unwrap();
    user(lab).fail_over(target, "shop", target).await.unwrap();
    pass(10).await;
}

#[tokio::test(start_paused = true)]
async fn gitops_with_the_manuals_settings_works_before_and_after_a_failover() {
    let (lab, vms) = lab_with_vm(1).await;
    let mut git = vms[0].manifests().pop().unwrap();
    assert_in_sync(&lab, &vms[0], &git).await;
    fail_over(&lab, "west").await;
    assert_in_sync(&lab, &vms[0], &git).await;

    git["spec"]["template"]["spec"]["hostname"] = json!("new");
    let said = refusal(user(&lab).apply("east", &git).await);
    assert!(said.contains("on cluster west"), "{said}");
    user(&lab).apply("west", &git).await.unwrap();
    stored(&lab, "east", |vm| {
        vm["spec"]["template"]["spec"]["hostname"] == "new"
    })
    .await;
    assert_in_sync(&lab, &vms[0], &git).await;

    // On the hub, Argo CD sends the live value of what it ignores, and Flux skips what it only creates.
    let (argo, flux) = (example("Application"), example("Kustomization"));
    for mut git in [
        user(&lab).protection_manifest(&vms[0], "east", "Online"),
        user(&lab).group_manifest("shop", &vms),
    ] {
        let kind = git["kind"].clone();
        let objects = user(&lab).hub(text(&kind));
        let live = objects.get(text(&git["metadata"]["name"])).await.unwrap();
        let is_skipped = items(&flux["spec"]["patches"]).any(|rule| {
            let patch = documents(text(&rule["patch"])).unwrap().remove(0);
            rule["target"]["kind"] == kind
                && patch["metadata"]["annotations"]["kustomize.toolkit.fluxcd.io/ssa"]
                    == "IfNotPresent"
        });
        assert_eq!(
            user(&lab).apply("hub", &git).await.is_err(),
            is_skipped,
            "{kind}"
        );
        let rules = items(&argo["spec"]["ignoreDifferences"]).filter(|rule| rule["kind"] == kind);
        for at in rules
            .flat_map(|rule| items(&rule["jsonPointers"]))
            .map(text)
        {
            *git.pointer_mut(at).unwrap() = live.pointer(at).unwrap().clone();
        }
        let applied = user(&lab).apply("hub", &git).await.unwrap();
        assert_eq!(applied.data["spec"], live["spec"]);
    }
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_manifest_does_not_start_the_standby_while_its_webhook_is_down() {
    let (lab, vms) = lab_with_vm(1).await;
    for node in lab.objects("west", "Node", "").list("").await.unwrap() {
        lab.set_node("west", text(&node["metadata"]["name"]), false)
            .await
            .unwrap();
    }
    let git = vms[0].manifests().pop().unwrap();
    let said = refusal(user(&lab).apply("west", &git).await);
    assert!(said.contains("volumes.virtualmachines"), "{said}");

    // The hub passes, also with a credential that the webhook's configuration does not name.
    let machines = lab.objects("west", "VirtualMachine", "shop");
    let machines = machines.managed_by(managers::PROTECTION);
    let volumes = json!({"spec": {"template": git["spec"]["template"]}});
    machines.patch("db01", volumes).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn each_site_keeps_its_address_and_network_through_failover_and_failback() {
    let (lab, vms) = lab_with_vm(1).await;
    dependencies::install_kinds(&lab).await;
    let mut git = vms[0].manifests().pop().unwrap();
    git["metadata"] = example("VirtualMachine")["metadata"].take();
    git["spec"]["template"]["spec"]["networks"] =
        json!([{"name": "lan", "multus": {"networkName": "vlan10"}}]);
    user(&lab).apply("east", &git).await.unwrap();
    request_says(&lab, "db01", ("DependenciesMissing", "True"), "vlan20").await;
    let sites = [
        ("west", "vlan20", "198.51.100.50"),
        ("east", "vlan10", "192.0.2.50"),
    ];
    for (site, network, _) in sites {
        let definition = json!({
            "apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
            "metadata": {"name": network, "namespace": "shop"}, "spec": {},
        });
        user(&lab).apply(site, &definition).await.unwrap();
    }
    dependencies::lacks(&lab, "db01", false).await;
    for target in ["west", "east"] {
        fail_over(&lab, target).await;
        assert_in_sync(&lab, &vms[0], &git).await;
        for (site, network, address) in sites {
            let vm = stored(&lab, site, Value::is_object).await;
            assert_eq!(vm.pointer(ADDRESS), Some(&json!(address)));
            assert_eq!(
                vm["spec"]["template"]["spec"]["networks"][0]["multus"]["networkName"],
                network
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_backup_of_a_protected_vm_is_an_ordinary_vm() {
    let (lab, vms) = lab_with_vm(1).await;
    let original = stored(&lab, "east", Value::is_object).await;
    let restore = |vm: &mut Value| {
        for map in ["labels", "annotations"] {
            vm["metadata"][map] = original["metadata"][map].clone();
        }
    };
    let copy = Vm::new("shop", "copy", 1, 32);
    user(&lab)
        .create_vm_with("east", &copy, |_| {}, restore)
        .await
        .unwrap();
    user(&lab).vm_runs("east", &copy).await.unwrap();
    request(&lab, &copy, "Online").await;
    user(&lab).protected(&copy).await.unwrap();

    // A copy from before this webhook existed has the marks, and can be deleted all the same.
    let webhooks = lab.objects("east", "MutatingWebhookConfiguration", "");
    webhooks.delete("site-recovery-workload").await.unwrap();
    let older = Vm::new("shop", "older", 1, 32);
    user(&lab)
        .create_vm_with("east", &older, |_| {}, restore)
        .await
        .unwrap();
    let machines = lab.objects("east", "VirtualMachine", "shop");
    machines.delete("older").await.unwrap();
    assert!(machines.delete("db01").await.is_err());
    assert_no_data_loss(&lab, "east", &vms).await;
}
