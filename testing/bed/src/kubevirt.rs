//! Does on a site what virt-operator would: CRDs, configuration, webhook registrations, virt-api and virt-controller.

use std::fs;

use serde_json::{Value, json};

use crate::api::Api;
use crate::layout::{self, Cluster};
use crate::peers::Peers;
use crate::shell::{quote, until, user};
use crate::{crds, credentials, daemons, images};

/// The kinds that virt-controller and virt-handler watch, from 1.6 to 1.9.
const KINDS: [crds::Kinds; 10] = [
    (
        "kubevirt.io",
        "v1",
        "KubeVirt+ VirtualMachine+ VirtualMachineInstance VirtualMachineInstanceMigration VirtualMachineInstancePreset VirtualMachineInstanceReplicaSet",
    ),
    (
        "instancetype.kubevirt.io",
        "v1beta1",
        "VirtualMachineInstancetype VirtualMachinePreference *VirtualMachineClusterInstancetype *VirtualMachineClusterPreference",
    ),
    (
        "snapshot.kubevirt.io",
        "v1beta1",
        "VirtualMachineSnapshot VirtualMachineSnapshotContent VirtualMachineRestore",
    ),
    ("export.kubevirt.io", "v1 v1beta1", "VirtualMachineExport"),
    ("clone.kubevirt.io", "v1beta1", "VirtualMachineClone"),
    (
        "backup.kubevirt.io",
        "v1alpha1",
        "VirtualMachineBackup VirtualMachineBackupTracker",
    ),
    ("plugin.kubevirt.io", "v1alpha1", "*Plugin"),
    ("pool.kubevirt.io", "v1beta1 v1alpha1", "VirtualMachinePool"),
    ("migrations.kubevirt.io", "v1alpha1", "*MigrationPolicy"),
    (
        "cdi.kubevirt.io",
        "v1beta1",
        "DataVolume+ DataSource *CDI *CDIConfig *StorageProfile",
    ),
];

/// virt-api's paths, with the resource and the operations that each is called for.
const MUTATING: [(&str, &str, &[&str]); 2] = [
    (
        "virtualmachines-mutate",
        "virtualmachines",
        &["CREATE", "UPDATE"],
    ),
    (
        "virtualmachineinstances-mutate",
        "virtualmachineinstances",
        &["CREATE", "UPDATE"],
    ),
];
const VALIDATING: [(&str, &str, &[&str]); 4] = [
    (
        "virtualmachines-validate",
        "virtualmachines",
        &["CREATE", "UPDATE"],
    ),
    (
        "status-validate",
        "virtualmachines/status",
        &["CREATE", "UPDATE"],
    ),
    (
        "virtualmachineinstances-validate-create",
        "virtualmachineinstances",
        &["CREATE"],
    ),
    (
        "virtualmachineinstances-validate-update",
        "virtualmachineinstances",
        &["UPDATE"],
    ),
];

/// The label by which virt-controller finds the claim with a VM's TPM state. Its value is the VM's name.
pub const STATE_LABEL: &str = "persistent-state-for";

/// The claim of an entry in a VM's `volumes`, if it has one.
pub fn claim_name(volume: &Value) -> Option<&str> {
    let claim = volume["persistentVolumeClaim"]["claimName"].as_str();
    claim.or(volume["dataVolume"]["name"].as_str())
}

/// Whether this bed runs the real virt-api and virt-controller.
pub fn is_real() -> bool {
    layout::state().join("bin/virt-controller").exists()
}

pub async fn install(site: Cluster) -> anyhow::Result<()> {
    let api = Api::new(site, "admin").await?;
    let kubectl = format!("kubectl --context {}", site.name());
    let upstream = Peers::from_environment()?.crds;
    if let Some(folder) = &upstream {
        let folder = quote(folder);
        user(&format!(
            "{kubectl} create --validate=false -f {folder}/kubevirt -f {folder}/cdi"
        ))
        .await?;
    }
    crds::complete(&api, &KINDS).await?;
    user(&format!(
        "{kubectl} create --validate=false -f testing/bed/files/site.yaml"
    ))
    .await?;
    let deployed = json!({"status": {"phase": "Deployed", "defaultArchitecture": "amd64"}});
    let kubevirt = "/apis/kubevirt.io/v1/namespaces/kubevirt/kubevirts/kubevirt";
    api.patch(&format!("{kubevirt}/status"), deployed).await?;
    if !layout::LIBVIRT.is_set() {
        // Otherwise a launcher's pod would request the KVM device.
        let settings = json!({"developerConfiguration": {"useEmulation": true}});
        api.patch(kubevirt, json!({"spec": {"configuration": settings}}))
            .await?;
    }
    if is_real() {
        let path = "/apis/admissionregistration.k8s.io/v1";
        api.create(
            &format!("{path}/mutatingwebhookconfigurations"),
            webhooks(site, &MUTATING)?,
        )
        .await?;
        api.create(
            &format!("{path}/validatingwebhookconfigurations"),
            webhooks(site, &VALIDATING)?,
        )
        .await?;
        // virt-api ends if it starts before the API server has published this.
        let authentication =
            "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
        until("the API server's authentication settings", async || {
            api.get(authentication).await
        })
        .await?;
    }
    Ok(fs::create_dir_all(site.folder().join("tmp"))?)
}

pub fn start(site: Cluster) -> anyhow::Result<()> {
    if !is_real() {
        return Ok(());
    }
    let common = format!(
        "--kubeconfig virt-controller.kubeconfig --listen {}",
        site.loopback()
    );
    let api = format!(
        "TMPDIR=$PWD/tmp virt-api {common} --port 8443 --tls-cert-file tls/server.crt --tls-key-file tls/server.key
         --handler-cert-file tls/server.crt --handler-key-file tls/server.key"
    );
    daemons::start(site, "virt-api", &api)?;
    let controller = format!(
        "virt-controller {common} --port 8444 --prom-cert-file tls/server.crt --prom-key-file tls/server.key
         --launcher-qemu-timeout 1200 --launcher-image {} --leader-elect-lease-duration 45s --leader-elect-renew-deadline 40s --leader-elect-retry-period 10s",
        images::LAUNCHER
    );
    daemons::start(site, "virt-controller", &controller)
}

fn webhooks(site: Cluster, table: &[(&str, &str, &[&str])]) -> anyhow::Result<Value> {
    let ca = credentials::ca_bundle()?;
    let webhooks = table.iter().map(|(path, resource, operations)| {
        json!({
            "name": format!("{path}.kubevirt.io"),
            "admissionReviewVersions": ["v1"], "sideEffects": "NoneOnDryRun", "failurePolicy": "Fail",
            "clientConfig": {"url": format!("https://{}:8443/{path}", site.loopback()), "caBundle": ca},
            "rules": [{"apiGroups": ["kubevirt.io"], "apiVersions": ["*"], "resources": [resource], "operations": operations}],
        })
    });
    Ok(json!({"metadata": {"name": "virt-api"}, "webhooks": webhooks.collect::<Vec<_>>()}))
}
