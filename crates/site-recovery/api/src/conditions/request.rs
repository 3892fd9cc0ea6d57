//! Condition types and reasons of a ProtectionRequest.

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
/// There while a restored request has seen the replica of one cluster only: Unknown, `ClusterUnreachable`.
pub const ADOPTED: &str = "Adopted";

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

/// Whether a failover now would bring up the same machine with all that it needs. False names what would be missing.
pub const RECOVERABLE: &str = "Recoverable";
/// Reasons of `Recoverable=False`, beside `DependenciesMissing`, `NoEligibleNode` and `DependenciesDiffer`.
pub const NOT_PROTECTED: &str = "NotProtected";
pub const STANDBY_DIFFERS: &str = "StandbyDiffers";
pub const NAMESPACE_DIFFERS: &str = "NamespaceDiffers";
pub const VOLUMES_LEFT_BEHIND: &str = "VolumesLeftBehind";
pub const SERVICE_MISSING: &str = "ServiceMissing";
/// A reason of `Recoverable=False` that blocks nothing, and a condition that is there while it applies: the standby
/// site differs in objects around the VM. That condition is Unknown until the sites were compared once.
pub const OBJECTS_NOT_CARRIED: &str = farshore_common::inventory::OBJECTS_NOT_CARRIED;
/// Reason of `Recoverable=False` and `ObjectsNotCarried=True`: the standby site lacks a policy that restricts the VM. It
/// blocks a planned failover.
pub const POLICIES_MISSING: &str = "PoliciesMissing";
/// Reason of `Recoverable=Unknown` and `ObjectsNotCarried=Unknown`.
pub const NOT_COMPARED: &str = "NotCompared";
/// A reason of `Recoverable=False`, and a condition that is there while it applies: the standby's node or quota is too
/// small for all VMs that would run there.
pub const INSUFFICIENT_CAPACITY: &str = "InsufficientCapacity";
/// There while something else controls, deploys or scales the VM.
pub const MANAGED_ELSEWHERE: &str = "ManagedElsewhere";
/// There while a backup that selects the VM by one of its labels would lack a disk.
pub const BACKUP_LABELS_MISSING: &str = "BackupLabelsMissing";
/// There while an object that the VM refers to has other content on the standby side.
pub const DEPENDENCIES_DIFFER: &str = "DependenciesDiffer";
/// There while protection or unprotection keeps the VM down, with one of the next five reasons.
pub const VM_STOPPED: &str = "VMStopped";
pub const STOPPING: &str = "Stopping";
pub const STOPPED: &str = "Stopped";
pub const FAULTY: &str = "Faulty";
pub const SWITCHING: &str = "Switching";
pub const STARTING: &str = "Starting";
/// Type and reason: a step failed after the VM was stopped, and the VM was started again as it was.
pub const ROLLED_BACK: &str = "RolledBack";
/// There while the replicas of a VM's disks may be from different moments, so that an unplanned failover needs `force`.
pub const DISKS_SKEWED: &str = "DisksSkewed";
/// Reasons of `DisksSkewed`.
pub const REPLICATED_SEPARATELY: &str = "ReplicatedSeparately";
pub const DISCONNECTING: &str = "Disconnecting";
pub const PROTOCOL_A: &str = "ProtocolA";
pub const STOP_UNCONFIRMED: &str = "StopUnconfirmed";
/// There while the policy asks for strict mode: whether it is in force.
pub const STRICT: &str = "Strict";
/// Reason of `Strict=False`: the annotation `allow-single-site` is set, and was not needed yet.
pub const SINGLE_SITE_ALLOWED: &str = "SingleSiteAllowed";
/// Reason of `Strict=False`: under that annotation, the VM has written without its peer.
pub const SINGLE_SITE: &str = "SingleSite";
/// Type and reason, there while the VM has strict mode or a witness and runs without the I/O mode that those need.
pub const RESTART_REQUIRED: &str = "RestartRequired";
/// A node agent has stopped reporting.
pub const AGENT_NOT_READY: &str = "AgentNotReady";
/// A claim, or the anchor that attaches it, is not as it must be.
pub const VOLUME_NOT_READY: &str = "VolumeNotReady";
/// The standby cluster would refuse the VM's pod, or its namespace is being deleted.
pub const TARGET_REFUSES: &str = "TargetRefuses";
/// Reason of `Unprotected=False`: the cluster would refuse the VM with its own disks.
pub const RESTORE_REFUSED: &str = "RestoreRefused";
/// There while the VM has persistent TPM or EFI state that is not replicated.
pub const UNREPLICATED_STATE: &str = "UnreplicatedState";
/// Only while it is True: a node holds or could take a disk of a protected VM, or the sector sizes differ.
pub const NODE_STORAGE_RISK: &str = "NodeStorageRisk";
/// There while a replica is on the primary's own storage. Also a reason of `Protected=False`.
pub const SHARED_STORAGE: &str = "SharedStorage";
/// There while the VM's state may outgrow its replicated volume.
pub const STATE_TOO_SMALL: &str = "StateTooSmall";
/// Reason of `StateTooSmall` and of `Validated=False`: KubeVirt tracks more blocks than that volume has room for.
pub const CHANGED_BLOCK_TRACKING: &str = "ChangedBlockTracking";

/// Whether the kernels connect only with TLS. Absent once a pair has followed `spec.tls: false`.
pub const ENCRYPTED: &str = "Encrypted";
/// Reason of `Encrypted=True`: nothing is left to do.
pub const TLS: &str = "TLS";
/// Reason of `Encrypted`: the switch to or from TLS begins when the witness is disarmed.
pub const WAITING_FOR_WITNESS: &str = "WaitingForWitness";
/// Reason of `Encrypted`: other VMs of the zone are switching.
pub const WAITING_FOR_TURN: &str = "WaitingForTurn";
/// Reason of `Encrypted`: a pair that ran in clear text has yet to connect with TLS.
pub const TURNING_ON: &str = "TurningOn";
/// Reason of `Encrypted`: it has not connected, and returns to clear text.
pub const SWITCH_FAILED: &str = "SwitchFailed";

/// The result of online verification.
pub const REPLICAS_VERIFIED: &str = "ReplicasVerified";
/// Reason of `ReplicasVerified=True`.
pub const REPLICAS_EQUAL: &str = "ReplicasEqual";
/// Reason of `ReplicasVerified=False`, `Synced=False` and `Protected=False`.
pub const REPLICAS_DIFFER: &str = "ReplicasDiffer";
/// Reasons of `ReplicasVerified=Unknown`.
pub const VERIFYING: &str = "Verifying";
pub const NOT_SCHEDULED: &str = "NotScheduled";
pub const SCHEDULE_INVALID: &str = "ScheduleInvalid";
/// Reason of the event about an annotation `resync-from` that does not apply.
pub const RESYNC_REFUSED: &str = "ResyncRefused";
