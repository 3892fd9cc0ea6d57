//! Condition types and reasons of a FailoverRequest.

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
/// An unplanned failover has started the members that can start. `status.leftVMs` names the others.
pub const VMS_LEFT: &str = "VMsLeft";
/// Type and reason: True while a request with `force` would start members that this unplanned one cannot; absent otherwise.
pub const NEEDS_FORCE: &str = "NeedsForce";
/// `spec.vms` names a VM that is no member of the group.
pub const VM_NOT_IN_GROUP: &str = "VMNotInGroup";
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
/// A node agent or a workload manager that the failover needs shows no sign of life.
pub const COMPONENT_DOWN: &str = "ComponentDown";
/// The target would refuse a VM's pod: a quota, an admission rule, or a namespace that is being deleted.
pub const START_REFUSED: &str = "StartRefused";
/// The request came back from a backup or from Git, and does not run again.
pub const RESTORED: &str = "Restored";
/// True when the guests' grace periods are longer than the failover waits for them; absent otherwise.
pub const GRACE_PERIOD_TOO_LONG: &str = "GracePeriodTooLong";
/// Reason of `GracePeriodTooLong`: a slow guest makes the failover roll back.
pub const MAY_TIME_OUT: &str = "MayTimeOut";
/// Reason of `GracePeriodTooLong`: a slow guest is powered off.
pub const MAY_POWER_OFF: &str = "MayPowerOff";
/// Prefix of the type `Hook.pre-0`: the last known state of that hook's Job, which outlives the Job.
pub const HOOK: &str = "Hook";
/// True while a planned failover has passed its checks and waits until other failovers of the zone leave room for its VMs.
/// It is also the reason of `Complete` meanwhile.
pub const WAITING_FOR_TURN: &str = "WaitingForTurn";
/// Reason of `WaitingForTurn`.
pub const ZONE_BUSY: &str = "ZoneBusy";
/// Present once a running guest was seen not to be Ready: Unknown while it is waited for, then the result.
pub const GUESTS_READY: &str = "GuestsReady";
/// Reasons of `GuestsReady`: Unknown, True and False.
pub const BOOTING: &str = "Booting";
pub const READY: &str = "Ready";
pub const GUEST_NOT_READY: &str = "GuestNotReady";

/// An automatic failover has ended before it stopped anything, because the witness has released the source.
pub const WITNESS_RELEASED: &str = "WitnessReleased";
