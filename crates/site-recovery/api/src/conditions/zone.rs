//! Condition types and reasons of a ProtectionZone.

pub const CLUSTERS_VALIDATED: &str = "ClustersValidated";
pub const LEASES_HELD: &str = "LeasesHeld";
pub const CRDS_APPLIED: &str = "CRDsApplied";
pub const WEBHOOK_CERTIFICATES_READY: &str = "WebhookCertificatesReady";
pub const MANAGER_DEPLOYED: &str = "ManagerDeployed";
pub const WORKLOADS_DEPLOYED: &str = "WorkloadsDeployed";
pub const DEFAULT_POLICY_READY: &str = "DefaultPolicyReady";
pub const READY: &str = "Ready";

/// Reason of a validated zone.
pub const VALIDATED: &str = "Validated";
/// Another zone holds the cluster; never stolen.
pub const CLUSTER_ALREADY_CLAIMED: &str = "ClusterAlreadyClaimed";
pub const KUBECONFIG_SECRET_NOT_FOUND: &str = "KubeconfigSecretNotFound";
pub const KUBECONFIG_INVALID: &str = "KubeconfigInvalid";
pub const CLUSTER_UNREACHABLE: &str = "ClusterUnreachable";
pub const AUTHENTICATION_FAILED: &str = "AuthenticationFailed";
pub const INSUFFICIENT_PERMISSIONS: &str = "InsufficientPermissions";
pub const KUBEVIRT_NOT_INSTALLED: &str = "KubeVirtNotInstalled";
pub const SCC_PREREQUISITES_MISSING: &str = "SCCPrerequisitesMissing";
pub const SAME_CLUSTER: &str = "SameCluster";
pub const HELM_INSTALL_FAILED: &str = "HelmInstallFailed";
pub const ROLLOUT_PENDING: &str = "RolloutPending";
/// The next webhook certificate is there and not served yet.
pub const RENEWING: &str = "Renewing";
/// A webhook certificate could not be looked at or written.
pub const ISSUE_FAILED: &str = "IssueFailed";
/// The zone shares its namespace with another, or the namespace is not named `dr-<name>`.
pub const NAMESPACE_NOT_USABLE: &str = "NamespaceNotUsable";
pub const PAUSED: &str = "Paused";
