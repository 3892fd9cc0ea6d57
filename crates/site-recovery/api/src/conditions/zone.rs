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

/// Whether every node agent has a DRBD module. Only a cluster without any makes the zone not Ready.
pub const MODULES_LOADED: &str = "ModulesLoaded";
pub const MODULE_MISSING: &str = "ModuleMissing";
/// Whether the clusters reach each other, with a round trip that suits synchronous replication.
pub const LINK_HEALTHY: &str = "LinkHealthy";
pub const LINK_UNREACHABLE: &str = "LinkUnreachable";
pub const HIGH_LATENCY: &str = "HighLatency";
/// The agents have not reported a measurement of their current target yet.
pub const MEASURING: &str = "Measuring";
/// A cluster is unreachable, or none of its agents reports.
pub const NO_AGENT_REPORTS: &str = "NoAgentReports";
/// Only with a `replicationNetwork`: whether it is in force, and every node is in it.
pub const REPLICATION_NETWORK_READY: &str = "ReplicationNetworkReady";
pub const NOT_ACTIVATED: &str = "NotActivated";
pub const INVALID_CIDR: &str = "InvalidCIDR";
pub const NODES_OUTSIDE_NETWORK: &str = "NodesOutsideNetwork";
/// Only while it is False: a site's credential lacks permissions of `charts/zone-access.yaml`.
pub const PERMISSIONS_COMPLETE: &str = "PermissionsComplete";
/// Only while it is False: the clusters have replicas of this zone without a ProtectionRequest.
pub const REPLICAS_ADOPTED: &str = "ReplicasAdopted";
pub const REQUESTS_MISSING: &str = "RequestsMissing";
/// Only while it is False: `spec.moduleLoader` names a cluster that is not in the zone.
pub const SETTINGS_VALID: &str = "SettingsValid";
pub const UNKNOWN_CLUSTER: &str = "UnknownCluster";
/// Reason of a zone that cannot be deleted, because its agents still serve replicas.
pub const REPLICAS_EXIST: &str = "ReplicasExist";
/// Only while it is False: one of the zone's clusters hosts the hub.
pub const HUB_INDEPENDENT: &str = "HubIndependent";
pub const HUB_ON_SITE: &str = "HubOnSite";
/// Only while it is False or Unknown: whether LVMS leaves new devices alone. New protections wait while it is False.
pub const DEVICE_DISCOVERY_SAFE: &str = "DeviceDiscoverySafe";
/// Also the reason of a ProtectionRequest that waits for this.
pub const LVMS_TAKES_DEVICES: &str = "LVMSTakesDevices";
pub const LVMS_UNREADABLE: &str = "LVMSUnreadable";
/// Only while the zone uses TLS for replication: whether both clusters have their certificate.
pub const REPLICATION_CERTIFICATES_READY: &str = "ReplicationCertificatesReady";
