//! What makes a real control plane OpenShift's: its API server, its policy controller and its default
//! SecurityContextConstraints. No package has them, so they are peers.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use farshore_common::users::UID_RANGE;
use kube::Client;
use kube::api::{ApiResource, GroupVersionKind};
use serde_json::{Value, json};

use crate::manifests::{apply, documents};
use crate::objects::{Objects, annotation};

const PEERS: &str = "FARSHORE_PEERS";
/// The program that gives namespaces their ranges.
pub const POLICY_CONTROLLER: &str = "cluster-policy-controller";
/// It keeps its lease there.
pub const POLICY_NAMESPACE: &str = "openshift-kube-controller-manager";

const DEFAULT_CONFIG: &str = "assets/controllers/kube-apiserver/defaultconfig.yaml";
/// Files and folders of manifests. Discovery lacks `security.openshift.io` without the APIService.
const FOUNDATION: [&str; 7] = [
    "assets/crd/0000_03_config-operator_01_securitycontextconstraints.crd.yaml",
    "assets/crd/0000_03_config-operator_02_rangeallocations.crd.yaml",
    "assets/crd/route.crd.yaml",
    "assets/core/securityv1-local-apiservice.yaml",
    "assets/core/namespace-openshift-infra.yaml",
    "assets/controllers/kube-controller-manager/namespace-openshift-kube-controller-manager.yaml",
    "assets/controllers/cluster-policy-controller",
];
const CONSTRAINTS: &str = "assets/controllers/openshift-default-scc-manager";
/// Admission plugins that need APIs of OpenShift's other servers and operators.
const WITHOUT_ADMISSION: [&str; 4] = [
    "authorization.openshift.io/RestrictSubjectBindings",
    "autoscaling.openshift.io/ManagementCPUsOverride",
    "image.openshift.io/ImagePolicy",
    "quota.openshift.io/ClusterResourceQuota",
];

/// The peers' folder `openshift`, complete.
pub struct OpenShift(PathBuf);

impl OpenShift {
    /// Looks where FARSHORE_PEERS points to.
    pub fn find() -> Result<Self> {
        Self::among(std::env::var_os(PEERS).map(PathBuf::from))
    }

    fn among(peers: Option<PathBuf>) -> Result<Self> {
        const HINT: &str = "See docs/development/testing.md#openshifts-control-plane";
        let peers = peers.filter(|it| !it.as_os_str().is_empty());
        let peers = peers.with_context(|| {
            format!("--platform openshift with --engine kube needs {PEERS}, a folder with OpenShift's control plane. {HINT}")
        })?;
        // The children run in folders of their own.
        let folder = std::path::absolute(peers.join("openshift"))?;
        let needed = ["kube-apiserver", POLICY_CONTROLLER, "assets"];
        let missing = Vec::from_iter(needed.into_iter().filter(|it| !folder.join(it).exists()));
        ensure!(
            missing.is_empty(),
            "{} lacks {}. {HINT}",
            folder.display(),
            missing.join(", ")
        );
        Ok(Self(folder))
    }

    /// The path of one of its programs.
    pub fn program(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// The file of `--openshift-config`. Its fields replace the flags of the same meaning, also with their defaults.
    pub fn server_config(&self, port: u16, services: &str, account_key: &str) -> Result<Value> {
        let defaults = read(&self.0.join(DEFAULT_CONFIG))?.pop();
        let mut defaults = defaults.with_context(|| format!("{DEFAULT_CONFIG} is empty"))?;
        let mut admission = defaults["admission"].take();
        // OpenShift only warns of what Pod Security would refuse. The assets are MicroShift's, which enforces it.
        admission["pluginConfig"]["PodSecurity"]["configuration"]["defaults"]["enforce"] =
            json!("privileged");
        Ok(json!({
            "apiVersion": "kubecontrolplane.config.openshift.io/v1", "kind": "KubeAPIServerConfig",
            "admission": admission,
            "apiServerArguments": {
                "authorization-mode": defaults["apiServerArguments"]["authorization-mode"],
                "disable-admission-plugins": WITHOUT_ADMISSION,
            },
            "servicesSubnet": services,
            "serviceAccountPublicKeyFiles": [account_key],
            "servingInfo": { "bindAddress": format!("127.0.0.1:{port}") },
        }))
    }

    /// Applies the CRDs, and what the policy controller needs.
    pub async fn apply_foundation(&self, client: &Client) -> Result<()> {
        for path in FOUNDATION {
            self.apply_all(client, path).await?;
        }
        Ok(())
    }

    /// Applies the default SecurityContextConstraints and their roles. Their CRD must be served.
    pub async fn apply_constraints(&self, client: &Client) -> Result<()> {
        self.apply_all(client, CONSTRAINTS).await
    }

    async fn apply_all(&self, client: &Client, path: &str) -> Result<()> {
        let path = self.0.join(path);
        let files = match std::fs::read_dir(&path) {
            Ok(entries) => Vec::from_iter(entries.flatten().map(|entry| entry.path())),
            Err(_) => vec![path],
        };
        for file in files {
            for manifest in read(&file)? {
                apply(client, &manifest).await?;
            }
        }
        Ok(())
    }
}

fn read(file: &Path) -> Result<Vec<Value>> {
    let context = || format!("reading {}", file.display());
    documents(&std::fs::read_to_string(file).with_context(context)?).with_context(context)
}

/// The file of the policy controller's `--config`.
pub fn policy_config() -> Value {
    json!({
        "apiVersion": "openshiftcontrolplane.config.openshift.io/v1", "kind": "OpenShiftControllerManagerConfig",
        "controllers": ["openshift.io/namespace-security-allocation", "openshift.io/podsecurity-admission-label-syncer"],
        "featureGates": ["OpenShiftPodSecurityAdmission=false"],
    })
}

/// Whether the kinds of the foundation can be applied.
pub async fn serves_constraints(client: &Client) -> bool {
    let kind = GroupVersionKind::gvk("security.openshift.io", "v1", "SecurityContextConstraints");
    kube::discovery::pinned_kind(client, &kind).await.is_ok()
}

/// Whether the policy controller has rebuilt its record of ranges, which it does before it gives one out.
pub async fn allocates(client: &Client) -> bool {
    let namespace = Objects::new(client, "Namespace", "").get("default").await;
    namespace.is_ok_and(|it| !annotation(&it, UID_RANGE).is_empty())
}

/// Marks the ranges before `first` as used, as deleted namespaces would have left them.
pub async fn allocate_from(client: &Client, first: u64) -> Result<()> {
    let kind = GroupVersionKind::gvk("security.internal.openshift.io", "v1", "RangeAllocation");
    let bitmap = ((1u128 << first) - 1).to_be_bytes();
    let records = Objects::of(client, ApiResource::from_gvk(&kind), "");
    let patch = json!({ "data": BASE64_STANDARD.encode(bitmap) });
    records.patch("scc-uid", patch).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_peers_are_named() {
        let error = |peers| OpenShift::among(peers).err().unwrap().to_string();
        assert!(error(None).contains(PEERS));
        let place = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(place.path().join("openshift/assets")).unwrap();
        let partial = error(Some(place.path().into()));
        assert!(
            partial.contains("openshift lacks kube-apiserver, cluster-policy-controller."),
            "{partial}"
        );
    }
}
