//! Testudo's histories: a person syncs, moves and drills an application while things break.

pub mod checker;
pub mod draw;
pub mod moments;
pub mod schedule;
pub mod world;

/// The protected namespace, and its instance.
const SHOP: &str = "shop";
/// The namespace of drills.
const COPY: &str = "copy";
/// The instance's syncs, by kind and name.
const SYNCS: [(&str, &str); 2] = [("DataSync", "dr-ds-shop"), ("ResourceSync", "dr-rs-shop")];
/// What a run of a DataSync goes through, as states at which a fault can strike.
const SYNC_STATES: [&str; 9] = [
    "Backup InProgress",
    "PodVolumeBackup InProgress",
    "Backup Finalizing",
    "AppRestore Pending",
    "AppRestore Initiating",
    "Restore InProgress",
    "PodVolumeRestore InProgress",
    "Restore Finalizing",
    "Restore Completed",
];
