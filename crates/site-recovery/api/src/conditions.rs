//! Condition types and reasons, which are part of the API.

/// ProtectionZone.
pub mod zone {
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
}

/// ProtectionRequest.
pub mod request {
    pub const VALIDATED: &str = "Validated";
    pub const DRBD_CREATED: &str = "DRBDCreated";
    pub const SYNCED: &str = "Synced";
    pub const PROTECTED: &str = "Protected";
    pub const CONNECTED: &str = "Connected";
    pub const SPLIT_BRAIN: &str = "SplitBrain";
    pub const POLICY_IGNORED: &str = "PolicyIgnored";
    pub const NODE_LOST: &str = "NodeLost";
    /// The standby VM no longer matches its source, or could not be written.
    pub const STANDBY_IN_STEP: &str = "StandbyInStep";
    /// Reason of `StandbyInStep`: the VM runs there or still stops, as after an outage.
    pub const STANDBY_NOT_HALTED: &str = "StandbyNotHalted";
    /// There while the VM runs on the cluster that its role has left, beside the one that has it.
    pub const RUNS_ON_BOTH_CLUSTERS: &str = "RunsOnBothClusters";
    /// There while a disk that was grown has its old size on the replicated device.
    pub const RESIZE_PENDING: &str = "ResizePending";
    /// There while the standby side lacks what the VM refers to beside its disks.
    pub const DEPENDENCIES_MISSING: &str = "DependenciesMissing";
    /// There while the request is being deleted: False, with what its removal waits for.
    pub const UNPROTECTED: &str = "Unprotected";

    pub const VM_NOT_FOUND: &str = "VMNotFound";
    pub const VM_ALREADY_PROTECTED: &str = "VMAlreadyProtected";
    pub const TOO_MANY_DISKS: &str = "TooManyDisks";
    pub const NO_REPLICATED_DISKS: &str = "NoReplicatedDisks";
    /// Also a condition of its own, there while it is so: a disk that was added after protection began, or took the place
    /// of a replicated one. Nothing copies it.
    pub const UNREPLICATED_VOLUME: &str = "UnreplicatedVolume";
    /// A name is put where it does not fit: into a label, or into a longer name.
    pub const NAME_TOO_LONG: &str = "NameTooLong";
    pub const UNSUPPORTED_VOLUME_TYPE: &str = "UnsupportedVolumeType";
    pub const STORAGE_CLASS_NOT_MAPPED: &str = "StorageClassNotMapped";
    pub const PORTS_EXHAUSTED: &str = "PortsExhausted";
    pub const NODE_NOT_READY: &str = "NodeNotReady";
    /// No node of a cluster satisfies the constraints of the VM and its volumes.
    pub const NO_ELIGIBLE_NODE: &str = "NoEligibleNode";
    pub const PEER_DISCONNECTED: &str = "PeerDisconnected";
    /// Replication stands still for a moment, so that a test gets snapshots that fit together.
    pub const HELD_FOR_SNAPSHOTS: &str = "HeldForSnapshots";
    /// The DRBDResource of a cluster is gone although it should be there.
    pub const RESOURCE_MISSING: &str = "ResourceMissing";
    pub const INITIAL_SYNC: &str = "InitialSync";
    pub const RESYNCING: &str = "Resyncing";
    pub const SPLIT_BRAIN_DETECTED: &str = "SplitBrainDetected";
    pub const UNKNOWN_CLUSTER: &str = "UnknownCluster";
    pub const ZONE_NOT_VALIDATED: &str = "ZoneNotValidated";
    pub const CLUSTER_UNREACHABLE: &str = "ClusterUnreachable";
    pub const PROTOCOL_NOT_SUPPORTED: &str = "ReplicationProtocolNotSupported";
    /// The namespace has no policy for a request that names none.
    pub const NO_DEFAULT_POLICY: &str = "NoDefaultPolicy";
    /// The side that shall run the VM is not Primary.
    pub const NOT_PRIMARY: &str = "NotPrimary";
    /// The side that shall give way is not seen Secondary, for longer than that takes.
    pub const NOT_SECONDARY: &str = "NotSecondary";
    /// The clusters have later roles than this hub knows of.
    pub const HUB_BEHIND: &str = "HubBehind";
}

/// ProtectionGroup.
pub mod group {
    pub const SYNCED: &str = "Synced";
    pub const MEMBERS_PROTECTED: &str = "MembersProtected";
    pub const READY: &str = "Ready";
    /// Also the reason of `Ready=False` meanwhile.
    pub const FAILOVER_IN_PROGRESS: &str = "FailoverInProgress";

    /// A cluster has no mirror of the group, or an old one.
    pub const MIRRORS_NOT_IN_STEP: &str = "MirrorsNotInStep";
    /// The group's name does not fit into a label.
    pub const NAME_TOO_LONG: &str = "NameTooLong";
    /// The clusters have later roles than this hub knows of.
    pub const HUB_BEHIND: &str = "HubBehind";
}

/// FailoverRequest.
pub mod failover {
    pub const LOCKED: &str = "Locked";
    pub const SAFETY_CHECK_PASSED: &str = "SafetyCheckPassed";
    pub const SOURCE_STOPPED: &str = "SourceStopped";
    pub const ROLES_FLIPPED: &str = "RolesFlipped";
    pub const TARGET_RUNNING: &str = "TargetRunning";
    pub const HOOKS_SUCCEEDED: &str = "HooksSucceeded";
    pub const COMPLETE: &str = "Complete";
    /// True when the request ended in `Failed`; absent otherwise.
    pub const FAILED: &str = "Failed";
    /// True while, or since, another group is in the way; False when one that queued goes on.
    pub const BLOCKED: &str = "Blocked";

    /// Reason while another request holds the lock.
    pub const LOCK_HELD: &str = "LockHeld";
    /// The request waited for its turn for as long as it may.
    pub const PENDING_TOO_LONG: &str = "PendingTooLong";
    pub const GROUP_NOT_FOUND: &str = "GroupNotFound";
    pub const UNKNOWN_CLUSTER: &str = "UnknownCluster";
    pub const ALREADY_ACTIVE: &str = "AlreadyActive";
    /// Reason of `TargetRunning=False` when the group was moved and shall be stopped.
    pub const GROUP_STOPPED: &str = "GroupStopped";
    pub const NOT_IN_SYNC: &str = "NotInSync";
    /// An unplanned failover: the disks on the target do not hold a whole state of the VM.
    pub const TARGET_INCONSISTENT: &str = "TargetInconsistent";
    /// Set by an unplanned failover: False when the target held everything that the VMs had written, True
    /// when it did not, Unknown when nobody can say.
    pub const DATA_AT_RISK: &str = "DataAtRisk";
    /// Reason of `DataAtRisk=Unknown`: the source answers, and has not counted what its peer misses.
    pub const NOT_COUNTED: &str = "NotCounted";
    pub const CLUSTER_UNREACHABLE: &str = "ClusterUnreachable";
    pub const CONFLICTING_GROUPS: &str = "ConflictingGroups";
    pub const BUDGET_EXCEEDED: &str = "BudgetExceeded";
    pub const HOOK_FAILED: &str = "HookFailed";
    /// Type and reason: True when `spec.abort` was followed, False when it came too late; absent
    /// without it.
    pub const ABORTED: &str = "Aborted";
    /// Reason of `Aborted=False`: the roles had begun to change.
    pub const ABORT_IGNORED: &str = "AbortIgnored";
    /// True when spec was changed after the request was first seen; absent when it never was.
    pub const SPEC_CHANGED: &str = "SpecChanged";
    /// Reason of `SpecChanged=True`: the failover holds to what it was asked first.
    pub const CHANGE_IGNORED: &str = "ChangeIgnored";
    /// The source did not report its VMs stopped in time.
    pub const VM_STOP_TIMEOUT: &str = "VMStopTimeout";
    /// A member has no ProtectionRequest that is Protected.
    pub const MEMBERS_NOT_PROTECTED: &str = "MembersNotProtected";
    /// A workload cluster has no mirror of the group, or an old one.
    pub const MIRROR_NOT_READY: &str = "MirrorNotReady";
    /// A member has no VirtualMachine, or no bound DRBDResource, on the target.
    pub const STANDBY_NOT_READY: &str = "StandbyNotReady";
    /// A member's DRBDResource on the target is gone after the roles changed: it cannot start there.
    pub const RESOURCE_MISSING: &str = "ResourceMissing";
    /// Another request took the lock after it had expired.
    pub const LOCK_LOST: &str = "LockLost";
    /// The request was deleted while it ran.
    pub const DELETED: &str = "Deleted";
    /// It goes on.
    pub const IN_PROGRESS: &str = "InProgress";
}

/// TestFailover.
pub mod test {
    /// True once every copy was seen to run.
    pub const STARTED: &str = "Started";
    /// True while the copies' network is shown to be cut off; False when it is not.
    pub const ISOLATION_ENFORCED: &str = "IsolationEnforced";
    /// How the Jobs in `hooks.verify` ended.
    pub const VERIFIED: &str = "Verified";
    /// True when the test did all that was asked and nothing of it is left.
    pub const COMPLETE: &str = "Complete";
    /// True when the test did not do what was asked.
    pub const FAILED: &str = "Failed";

    /// The nodes' network is not one that is known to enforce NetworkPolicies.
    pub const CNI_NOT_SUPPORTED: &str = "CNINotSupported";
    /// Isolation was not asked for.
    pub const NOT_ASKED: &str = "NotAsked";
    pub const GROUP_NOT_FOUND: &str = "GroupNotFound";
    pub const UNKNOWN_CLUSTER: &str = "UnknownCluster";
    pub const ALREADY_ACTIVE: &str = "AlreadyActive";
    /// `spec.vmNames` names a VM that the group does not have.
    pub const VM_NOT_FOUND: &str = "VMNotFound";
    /// No VolumeSnapshotClass is there for the driver of a disk.
    pub const SNAPSHOTS_NOT_SUPPORTED: &str = "SnapshotsNotSupported";
    /// The snapshots were not made in time.
    pub const SNAPSHOT_TIMEOUT: &str = "SnapshotTimeout";
    /// A failover of the group began: the test gives way.
    pub const FAILOVER_STARTED: &str = "FailoverStarted";
    /// It was ended before every copy had run.
    pub const ENDED_EARLY: &str = "EndedEarly";
    pub const HOOK_FAILED: &str = "HookFailed";
    /// It goes on.
    pub const IN_PROGRESS: &str = "InProgress";
    pub const CLUSTER_UNREACHABLE: &str = "ClusterUnreachable";
}

/// DRBDResource.
pub mod resource {
    pub const NODE_BOUND: &str = "NodeBound";
    pub const BACKING_READY: &str = "BackingReady";
    pub const METADATA_READY: &str = "MetadataReady";
    pub const CONFIG_WRITTEN: &str = "ConfigWritten";
    pub const UP: &str = "Up";
    pub const CONNECTED: &str = "Connected";
    pub const UP_TO_DATE: &str = "UpToDate";
    pub const FRONTEND_READY: &str = "FrontendReady";
    /// Only while it is so: a DRBD command did not end within its deadline.
    pub const COMMAND_TIMED_OUT: &str = "CommandTimedOut";
    /// Only while it is so: the node runs DRBD 8.4.
    pub const LEGACY_MODULE: &str = "LegacyModule";

    /// The devices are up, and nobody has asked for them to be apart.
    pub const PEER_NOT_CONNECTED: &str = "PeerNotConnected";
}

/// ReplicationGroupStatus.
pub mod replication {
    pub const REACHABLE: &str = "Reachable";
    pub const HEALTHY: &str = "Healthy";

    /// No member has come under replication yet, so there is nothing to judge.
    pub const NO_PROTECTED_MEMBERS: &str = "NoProtectedMembers";
}

/// DRBDReplicationPolicy.
pub mod policy {
    pub const ACCEPTED: &str = "Accepted";
}
