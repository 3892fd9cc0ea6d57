//! VMs that refer to more than their disks.

use farshore_lab::wait::eventually;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::DEPENDENCIES_MISSING;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::has_condition;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::{Api, Patch, PatchParams};
use serde_json::{Value, json};

use super::{assert_no_data_loss, lab_with_vm, user};

/// Definitions of the instance types of KubeVirt and of Multus' networks, on both workload clusters.
pub async fn install_kinds(lab: &SiteRecoveryLab) {
    let open = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    for (group, version, scope, kind, plural) in [
        (
            "instancetype.kubevirt.io",
            "v1beta1",
            "Namespaced",
            "VirtualMachineInstancetype",
            "virtualmachineinstancetypes",
        ),
        (
            "instancetype.kubevirt.io",
            "v1beta1",
            "Namespaced",
            "VirtualMachinePreference",
            "virtualmachinepreferences",
        ),
        (
            "instancetype.kubevirt.io",
            "v1beta1",
            "Cluster",
            "VirtualMachineClusterInstancetype",
            "virtualmachineclusterinstancetypes",
        ),
        (
            "instancetype.kubevirt.io",
            "v1beta1",
            "Cluster",
            "VirtualMachineClusterPreference",
            "virtualmachineclusterpreferences",
        ),
        (
            "k8s.cni.cncf.io",
            "v1",
            "Namespaced",
            "NetworkAttachmentDefinition",
            "network-attachment-definitions",
        ),
    ] {
        let crd = json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": { "name": format!("{plural}.{group}") },
            "spec": {
                "group": group, "scope": scope, "names": { "kind": kind, "plural": plural },
                "versions": [{ "name": version, "served": true, "storage": true, "schema": {
                    "openAPIV3Schema": { "type": "object", "properties": { "spec": open } } } }],
            },
        });
        for cluster in ["east", "west"] {
            user(lab).apply(cluster, &crd).await.unwrap();
        }
    }
}

/// Has a VM refer to more: a merge patch of its spec, and volumes beside those that it has.
pub async fn refer(lab: &SiteRecoveryLab, vm: &str, spec: Value, volumes: &[Value]) {
    let machines = user(lab).machines("east", "shop");
    let machine = machines.get(vm).await.unwrap();
    let mut all = machine.data["spec"]["template"]["spec"]["volumes"]
        .as_array()
        .unwrap()
        .clone();
    all.extend(volumes.iter().cloned());
    for spec in [json!({ "template": { "spec": { "volumes": all } } }), spec] {
        let patch = Patch::Merge(json!({ "spec": spec }));
        machines
            .patch(vm, &PatchParams::default(), &patch)
            .await
            .unwrap();
    }
}

/// Sets whether the request copies what its VM refers to.
pub async fn set_copying(lab: &SiteRecoveryLab, request: &str, copies: bool) {
    let requests: Api<ProtectionRequest> = user(lab).api();
    let patch = Patch::Merge(json!({ "spec": { "copyDependencies": copies } }));
    requests
        .patch(request, &PatchParams::default(), &patch)
        .await
        .unwrap();
}

/// Waits until the standby of a VM lacks something, or does not.
pub async fn lacks(lab: &SiteRecoveryLab, request: &str, something: bool) {
    let requests: Api<ProtectionRequest> = user(lab).api();
    eventually("what the standby lacks", || async {
        let status = requests.get(request).await?.status.unwrap_or_default();
        let lacks = has_condition(&status.conditions, DEPENDENCIES_MISSING, "True");
        Ok((lacks == something).then_some(()))
    })
    .await
    .unwrap();
}

/// A kind that the standby does not serve is missing there, and hides nothing else that is.
#[tokio::test(start_paused = true)]
async fn a_kind_that_nobody_serves_is_missed_with_the_others() {
    let (lab, _) = lab_with_vm(1).await;
    set_copying(&lab, "db01", false).await;
    let keys = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "keys", "namespace": "shop" } });
    user(&lab).apply("east", &keys).await.unwrap();
    let network = json!({ "template": { "spec": { "networks": [{ "name": "vlan7", "multus": { "networkName": "vlan7" } }] } } });
    let volume = json!({ "name": "keys", "secret": { "secretName": "keys" } });
    refer(&lab, "db01", network, &[volume]).await;
    let requests: Api<ProtectionRequest> = user(&lab).api();
    eventually("both being missed", || async {
        let status = requests.get("db01").await?.status.unwrap_or_default();
        let mut told = status.conditions.iter();
        let told = told.find(|c| c.type_ == DEPENDENCIES_MISSING);
        let all = |text: &str| ["keys", "vlan7"].iter().all(|name| text.contains(name));
        Ok(told.filter(|c| all(&c.message)).map(drop))
    })
    .await
    .unwrap();
}

#[tokio::test(start_paused = true)]
async fn what_a_vm_refers_to_is_missed_before_the_failover_and_copied_when_asked() {
    let (lab, vms) = lab_with_vm(1).await;
    set_copying(&lab, "db01", false).await;
    let keys = |text: &str| json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "keys", "namespace": "shop" }, "stringData": { "key": text } });
    let conf = |text: &str| json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "conf", "namespace": "shop" }, "data": { "site": text } });
    user(&lab).apply("east", &keys("old")).await.unwrap();
    user(&lab).apply("east", &conf("east")).await.unwrap();
    // Each site has its own of these.
    user(&lab).apply("west", &conf("west")).await.unwrap();
    let volumes = [
        json!({ "name": "keys", "secret": { "secretName": "keys" } }),
        json!({ "name": "conf", "configMap": { "name": "conf" } }),
    ];
    refer(&lab, "db01", json!({}), &volumes).await;
    lacks(&lab, "db01", true).await;

    let refused = user(&lab).fail_over("too-early", "shop", "west").await;
    let why = refused.unwrap_err().to_string();
    assert!(
        why.contains("VM shop/db01 cannot start on west: objects that it refers to"),
        "{why}"
    );
    assert_eq!(lab.guests.places("shop/db01"), ["east"]);

    set_copying(&lab, "db01", true).await;
    lacks(&lab, "db01", false).await;
    user(&lab).apply("east", &keys("new")).await.unwrap();
    let west = lab.cluster("west").admin.clone();
    let secrets: Api<Secret> = Api::namespaced(west.clone(), "shop");
    eventually("the new key on the standby side", || async {
        let data = secrets.get("keys").await?.data.unwrap_or_default();
        Ok((data["key"].0 == b"new").then_some(()))
    })
    .await
    .unwrap();
    let configs: Api<ConfigMap> = Api::namespaced(west, "shop");
    let own = configs.get("conf").await.unwrap().data.unwrap();
    assert_eq!(own["site"], "west", "what somebody else made is theirs");

    user(&lab).group_ready("shop").await.unwrap();
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}
