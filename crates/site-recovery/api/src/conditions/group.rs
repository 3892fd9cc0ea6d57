//! Condition types and reasons of a ProtectionGroup.

pub const SYNCED: &str = "Synced";
pub const MEMBERS_PROTECTED: &str = "MembersProtected";
pub const READY: &str = "Ready";
/// Whether a failover now would bring up every member with all that it needs.
pub const RECOVERABLE: &str = "Recoverable";
/// Whether every VM has the run strategy of its owner.
pub const RUN_STATE_KEPT: &str = "RunStateKept";
/// False while a recreated group leaves the mirrors of its predecessor as they are; absent otherwise.
pub const ADOPTED: &str = "Adopted";
/// Also the reason of `Ready=False` meanwhile.
pub const FAILOVER_IN_PROGRESS: &str = "FailoverInProgress";

/// A cluster has no mirror of the group, or an old one.
pub const MIRRORS_NOT_IN_STEP: &str = "MirrorsNotInStep";
/// The group's name does not fit into a label.
pub const NAME_TOO_LONG: &str = "NameTooLong";
/// The clusters have later roles than this hub knows of.
pub const HUB_BEHIND: &str = "HubBehind";
/// A powered-off VM is Halted, because setting its own run strategy would boot it.
pub const STRATEGY_WITHHELD: &str = "StrategyWithheld";
/// The spec of a recreated group would start or stop VMs.
pub const SPEC_DIFFERS: &str = "SpecDiffers";

/// Whether recovery points are taken on schedule. Only with `spec.recoveryPoints`.
pub const RECOVERY_POINTS_CURRENT: &str = "RecoveryPointsCurrent";
/// They are, without holding replication.
pub const ON_SCHEDULE: &str = "OnSchedule";
/// They are, and each briefly holds the replication of VMs with several disks.
pub const REPLICATION_HELD: &str = "ReplicationHeld";
/// The first point is being taken.
pub const POINT_PENDING: &str = "PointPending";
/// The last point was discarded, or lacks a VM.
pub const POINT_FAILED: &str = "PointFailed";
/// A point is overdue, and no site reports why.
pub const POINT_LATE: &str = "PointLate";
/// A VM's storage or replication mode allows no consistent snapshots.
pub const POINT_NOT_SUPPORTED: &str = "PointNotSupported";
/// The schedule or the retention cannot be parsed.
pub const POINT_SETTINGS_INVALID: &str = "PointSettingsInvalid";
/// A site's API server refuses a request, as it does without `charts/zone-points-access.yaml`.
pub const POINTS_NOT_PERMITTED: &str = "PointsNotPermitted";
/// A site is at its limit of points, and none of them may be displaced.
pub const TOO_MANY_POINTS: &str = "TooManyPoints";
