//! Condition types and reasons of a TestFailover.

/// As in a failover, with the same reasons.
pub const GUESTS_READY: &str = super::failover::GUESTS_READY;
pub const BOOTING: &str = super::failover::BOOTING;
pub const READY: &str = super::failover::READY;
pub const GUEST_NOT_READY: &str = super::failover::GUEST_NOT_READY;

/// Whether every guest has passed a readiness probe or connected its agent.
pub const GUESTS_SEEN: &str = "GuestsSeen";
/// Reason of `GuestsSeen=False`: the test VMs run, and a guest has given no such sign.
pub const POWERED_ON: &str = "PoweredOn";

/// True once every test VM was seen running and Ready.
pub const STARTED: &str = "Started";
/// True while the copies' network is shown to be cut off; False when it is not.
pub const ISOLATION_ENFORCED: &str = "IsolationEnforced";
/// How the Jobs in `hooks.verify` ended. Also False if the guests did not become Ready.
pub const VERIFIED: &str = "Verified";
/// True when the test did all that was asked and nothing of it is left.
pub const COMPLETE: &str = "Complete";
/// True when the test did not do what was asked.
pub const FAILED: &str = "Failed";

/// The nodes' network is not one that is known to enforce NetworkPolicies.
pub const CNI_NOT_SUPPORTED: &str = "CNINotSupported";
/// The network for tests of a mapping does not exist, or is a production network.
pub const TEST_NETWORK_INVALID: &str = "TestNetworkInvalid";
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
/// A VM is in strict mode, where holding its replication would freeze the guest.
pub const STRICT_MODE: &str = "StrictMode";
/// The test came back from a backup or from Git, and does not run again.
pub const RESTORED: &str = "Restored";
/// Whether the test VMs have their persistent TPM and EFI state; absent if no VM has any.
pub const STATE_RESTORED: &str = "StateRestored";
/// Reason of `StateRestored=False`.
pub const NEW_STATE: &str = "NewState";

/// The reasons of `Failed` that end a test without a finding about the group.
pub const INTERRUPTIONS: [&str; 2] = [FAILOVER_STARTED, RESTORED];
