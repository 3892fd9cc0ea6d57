//! Condition types and reasons of a DRBDResource.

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

/// While the resource is staged: whether everything that can be checked and built without the VM's disks is ready (agent).
pub const PREPARED: &str = "Prepared";
/// Only while it is False: the node's agent has stopped renewing its Lease, so the rest of the status may be stale (placement).
pub const AGENT_READY: &str = "AgentReady";
/// With a volume of persistent state: True once it was copied in the direction that the reason names (agent).
pub const STATE_COPIED: &str = "StateCopied";
/// Reason of `StateCopied`: the replicated file system exists.
pub const IMPORTED: &str = "Imported";
/// Reason of `StateCopied`: the plain claim has the files of the replicated file system.
pub const EXPORTED: &str = "Exported";
/// Reason of `BackingReady=False`: all is attached but for ReadWriteOncePod claims that the VM still holds.
pub const EXCLUSIVE_CLAIM_IN_USE: &str = "ExclusiveClaimInUse";
/// Reason of `BackingReady=False`: the node is cordoned and the anchor was evicted.
pub const NODE_DRAINED: &str = "NodeDrained";
/// Only while it is True: the primary's VM is off and its disks leave the node, so the agent takes DRBD down (placement).
pub const RELEASED: &str = "Released";

/// On the initial source of a copy of a read-only claim: whether the copy is complete (agent).
pub const ORIGIN_COPIED: &str = "OriginCopied";
/// Only while it is so: the devices are in use, but no anchor pod keeps their volumes attached (agent).
pub const ANCHOR_LOST: &str = "AnchorLost";
/// On the standby of a VM with several disks, while they are not all in sync: whether they show one moment (agent).
pub const DISKS_ALIGNED: &str = "DisksAligned";
/// The same on the primary, about the disks of its peer (agent).
pub const PEER_DISKS_ALIGNED: &str = "PeerDisksAligned";
/// Only while strict mode is asked for: whether DRBD enforces it (agent).
pub const STRICT_MODE: &str = "StrictMode";
/// Reason of `StrictMode=True`: a write would not reach two UpToDate disks, so the guest's I/O waits.
pub const SUSPENDED: &str = "Suspended";
/// Reason of the agent's conditions: no DRBD module is loaded, or it cannot be used.
pub const KERNEL_UNREADABLE: &str = "KernelUnreadable";
/// Reason of `Up=False`: the resource is staged.
pub const STAGED: &str = "Staged";
/// Reason of `Up=False`: DRBD is down because the anchor pod was deleted.
pub const ANCHOR_GONE: &str = "AnchorGone";
/// Reason of `FrontendReady=False`: the VM's PVC or its PV is gone or being deleted.
pub const FRONTEND_MISSING: &str = "FrontendMissing";
/// Reason of `FrontendReady=False`: the VM's PVC does not lead to the DRBD device.
pub const FRONTEND_REPLACED: &str = "FrontendReplaced";
/// Reason of `Up=False`: DRBD uses an image file that was deleted or replaced, and its data goes with the device.
pub const DISK_IMAGE_LOST: &str = "DiskImageLost";
/// Only while it is True: something could write to a backing claim below DRBD since the last full resync (placement).
pub const BYPASSED: &str = "Bypassed";
/// Only while it is True: the node has stacked a device of its own on a disk (agent). Also a reason of `Prepared=False`.
pub const DISK_HELD: &str = "DiskHeld";
/// Reason of `DiskHeld`: a backing or metadata volume is held, so DRBD cannot attach it.
pub const BACKING_HELD: &str = "BackingHeld";
/// Reason of `DiskHeld`, and of a failover that waits for it: a DRBD device is held, so it cannot be demoted.
pub const DEVICE_HELD: &str = "DeviceHeld";
/// Only while it is True: a pod or another VM uses the PVC of a DRBD device (placement). Its reason is `DeviceHeld`.
pub const FRONTEND_IN_USE: &str = "FrontendInUse";

/// True while the agent keeps the disks disconnected for a recovery point. Its reason is that of the point.
pub const POINT_DUE: &str = "PointDue";

/// True while the primary compares a disk in a long verification. Its message has the bytes done and the time left.
pub const VERIFYING: &str = "Verifying";

/// Only while TLS is asked for: whether the node can use it (agent).
pub const TLS_READY: &str = "TLSReady";
/// Reason of `TLSReady=False` and of `Prepared=False`.
pub const TLS_NOT_READY: &str = "TLSNotReady";
/// Only while TLS is ordered or in use: whether the kernel connects with it (agent).
pub const ENCRYPTED: &str = "Encrypted";

// Reasons of `Prepared=False`.
pub const MODULE_MISSING: &str = "ModuleMissing";
pub const PORT_TAKEN: &str = "PortTaken";
pub const MINOR_TAKEN: &str = "MinorTaken";
pub const ADDRESS_MISSING: &str = "AddressMissing";
pub const DISK_IMAGE_MISSING: &str = "DiskImageMissing";
pub const VOLUME_UNSUPPORTED: &str = "VolumeUnsupported";
pub const NO_ROOM: &str = "NoRoom";
pub const PEER_UNREACHABLE: &str = "PeerUnreachable";
pub const DEVICE_UNREADABLE: &str = "DeviceUnreadable";
pub const STEP_FAILED: &str = "StepFailed";
pub const WAITING: &str = "Waiting";
pub const AWAITING_PEER: &str = "AwaitingPeer";
pub const COPYING: &str = "Copying";

/// Whether a reason of `Prepared=False` is progress, and not a problem.
pub fn is_waiting(reason: &str) -> bool {
    [WAITING, AWAITING_PEER, COPYING].contains(&reason)
}
