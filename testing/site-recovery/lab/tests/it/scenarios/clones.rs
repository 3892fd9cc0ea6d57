//! The writes of KubeVirt's clone and snapshot controllers, through the chart's webhooks and permissions.

use farshore_site_recovery_lab::SiteRecoveryLab;
use kube::Api;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use super::{lab_with_vm, pass, plain};

async fn create(api: &Api<DynamicObject>, object: Value) -> Value {
    let object = serde_json::from_value(object).unwrap();
    plain(&api.create(&PostParams::default(), &object).await.unwrap())
}

async fn serve(lab: &SiteRecoveryLab, group: &str, kind: &str) -> Api<DynamicObject> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1beta1", kind));
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{}.{group}", resource.plural)},
        "spec": {
            "group": group, "scope": "Namespaced",
            "names": {"kind": kind, "plural": resource.plural, "singular": kind.to_lowercase(), "listKind": format!("{kind}List")},
            "versions": [{"name": "v1beta1", "served": true, "storage": true, "schema": schema, "subresources": {"status": {}}}],
        },
    });
    let client = lab.cluster("east").admin.clone();
    let crds = GroupVersionKind::gvk("apiextensions.k8s.io", "v1", "CustomResourceDefinition");
    create(
        &Api::all_with(client.clone(), &ApiResource::from_gvk(&crds)),
        crd,
    )
    .await;
    pass(2).await;
    Api::namespaced_with(client, "shop", &resource)
}

#[tokio::test(start_paused = true)]
async fn a_pending_clone_gets_a_snapshot_of_the_backing_claims() {
    let (lab, _) = lab_with_vm(2).await;
    let clones = serve(&lab, "clone.kubevirt.io", "VirtualMachineClone").await;
    let snapshots = serve(&lab, "snapshot.kubevirt.io", "VirtualMachineSnapshot").await;
    let contents = serve(
        &lab,
        "snapshot.kubevirt.io",
        "VirtualMachineSnapshotContent",
    )
    .await;
    let spec =
        json!({"source": {"apiGroup": "kubevirt.io", "kind": "VirtualMachine", "name": "db01"}});
    let clone = json!({"apiVersion": "clone.kubevirt.io/v1beta1", "kind": "VirtualMachineClone", "metadata": {"name": "copy"}, "spec": spec});
    create(&clones, clone).await;
    let pending = Patch::Merge(
        json!({"status": {"conditions": [{"type": "Progressing", "status": "False", "reason": "Pending"}]}}),
    );
    let clone = plain(
        &clones
            .patch_status("copy", &PatchParams::default(), &pending)
            .await
            .unwrap(),
    );
    let name = clone["status"]["snapshotName"].as_str().unwrap();
    let snapshot = plain(&snapshots.get(name).await.unwrap());
    assert_eq!(snapshot["spec"], spec);
    assert_eq!(snapshot["metadata"]["ownerReferences"][0]["name"], "copy");

    let machine = lab
        .objects("east", "VirtualMachine", "shop")
        .get("db01")
        .await
        .unwrap();
    let content = json!({
        "apiVersion": "snapshot.kubevirt.io/v1beta1", "kind": "VirtualMachineSnapshotContent",
        "metadata": {"name": "content"}, "spec": {"source": {"virtualMachine": machine}},
    });
    let content = create(&contents, content).await;
    let claim = &content["spec"]["volumeBackups"][0]["persistentVolumeClaim"];
    assert_eq!(claim["metadata"]["name"], "db01-0");
}
