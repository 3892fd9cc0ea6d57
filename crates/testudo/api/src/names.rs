//! Names of what the operator creates: pure functions of their owners' names. What Velero or the operator puts into a
//! label has at most 63 characters.

use jiff::Timestamp;
use md5::{Digest as _, Md5};

/// Secret in Velero's namespace with one key for each StorageRepository.
pub const CREDENTIALS_SECRET: &str = "disaster-s3-credentials";
/// ConfigMap in Velero's namespace with the volume policy. All instances share it.
pub const VOLUME_POLICY: &str = "testudo-volume-policy";
/// The one OperatorRuntimeConfig.
pub const RUNTIME_CONFIG: &str = "default";

fn hex6(digest: &[u8]) -> String {
    digest.iter().take(3).map(|b| format!("{b:02x}")).collect()
}

fn md5(text: &str) -> String {
    hex6(&Md5::digest(text))
}

/// The first characters of a name, to be followed by a hyphen, which may not follow a dot.
fn head(name: &str, length: usize) -> String {
    let head: String = name.chars().take(length).collect();
    head.trim_end_matches('.').into()
}

/// A name as the value of a label, shortened as Velero does it.
pub fn label(name: &str) -> String {
    farshore_velero::label_value(name)
}

/// DataSync of an instance.
pub fn data_sync(instance: &str) -> String {
    label(&format!("dr-ds-{instance}"))
}

/// ResourceSync of an instance.
pub fn resource_sync(instance: &str) -> String {
    label(&format!("dr-rs-{instance}"))
}

/// AppBackup of a DataSync.
pub fn data_backup(data_sync: &str) -> String {
    label(&format!("ds-{data_sync}"))
}

/// AppBackup of a ResourceSync.
pub fn resource_backup(resource_sync: &str) -> String {
    label(&format!("rs-{resource_sync}"))
}

/// A name of at most `limit` characters: itself, or its beginning and its hash.
fn shortened(name: &str, limit: usize) -> String {
    if name.len() <= limit {
        return name.into();
    }
    format!("{}-{}", head(name, limit - 7), md5(name))
}

/// Velero Backup that answers the request of this second.
pub fn backup(app_backup: &str, request_at: Timestamp) -> String {
    format!(
        "bak-{}-{:x}",
        shortened(app_backup, 40),
        request_at.as_second()
    )
}

/// Velero Schedule of an AppBackup. Its Backups have 15 characters more.
pub fn schedule(app_backup: &str) -> String {
    format!("app-schedule-{}", shortened(app_backup, 35))
}

/// AppRestore of a DataSync for this Velero Backup. Syncs whose names begin alike have only 24 bits to tell their
/// restores apart: whoever finds one must check that it is of the backup meant.
pub fn data_restore(data_sync: &str, backup: &str) -> String {
    format!("rec-ds-{}-{}", head(data_sync, 20), md5(backup))
}

/// AppRestore of a ResourceSync for this Velero Backup.
pub fn resource_restore(resource_sync: &str, backup: &str) -> String {
    format!("rec-rs-{}-{}", head(resource_sync, 20), md5(backup))
}

/// AppRestore of the resources in a drill's operation.
pub fn drill_resource_restore(operation: &str) -> String {
    format!("drr-{}-{}", head(operation, 10), md5(operation))
}

/// AppRestore of the data in a drill's operation.
pub fn drill_data_restore(operation: &str) -> String {
    format!("ddr-{}-{}", head(operation, 10), md5(operation))
}

/// Velero Restore of an AppRestore.
pub fn restore(app_restore: &str) -> String {
    label(&format!("res-{app_restore}"))
}

/// Velero Restore that creates and binds an AppRestore's PVCs, and its ConfigMap of modifiers.
pub fn binder(app_restore: &str) -> String {
    label(&format!("bind-{app_restore}"))
}

/// ConfigMap with the resource modifiers of an AppRestore.
pub fn modifiers(app_restore: &str, uid: &str) -> String {
    label(&format!("am-{app_restore}-{}", head(uid, 8)))
}

/// BackupStorageLocation of the backups taken of `source_cluster`, on whichever cluster.
pub fn location(repository: &str, source_cluster: &str) -> String {
    label(&format!("{repository}-{source_cluster}"))
}

/// ConfigMap in which a ResourceSync records the replicas of the source.
pub fn replica_record(resource_sync: &str) -> String {
    label(&format!("replicas-{resource_sync}"))
}

/// ConfigMap with the recovery points of a deleted instance.
pub fn orphaned_points(instance: &str) -> String {
    label(&format!("points-{instance}"))
}

/// AppBackup of one sync's part of an undo point. `attempt` sets it apart from those of other operations and retries.
pub fn undo_backup(sync: &str, attempt: &str) -> String {
    label(&format!("undo-{sync}-{}", md5(attempt)))
}

/// DisasterOperation that runs a drill.
pub fn drill_operation(drill: &str, at: Timestamp) -> String {
    label(&format!("drill-{drill}-{}", at.as_second()))
}

/// DisasterOperation that cleans up after a drill.
pub fn drill_cleanup(drill: &str, at: Timestamp) -> String {
    label(&format!("drill-cln-{drill}-{}", at.as_second()))
}

/// DisasterOperation of one member in the operation of a group.
pub fn child_operation(operation: &str, instance: &str) -> String {
    label(&format!("{operation}-{instance}"))
}

/// BackupRestoreStatistics that go with an AppBackup: `ds-<DataSync>-stats`.
pub fn statistics(app_backup: &str) -> String {
    label(&format!("{app_backup}-stats"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chain(instance: &str) -> [String; 6] {
        let sync = data_sync(instance);
        let app_backup = data_backup(&sync);
        let backup = backup(&app_backup, Timestamp::from_second(0x68a1_b2c3).unwrap());
        let app_restore = data_restore(&sync, &backup);
        let (restore, statistics) = (restore(&app_restore), statistics(&app_backup));
        [sync, app_backup, backup, app_restore, restore, statistics]
    }

    #[test]
    fn a_short_name_stands_whole_in_all_that_is_made_for_it() {
        assert_eq!(
            chain("orders").join(" "),
            "dr-ds-orders ds-dr-ds-orders bak-ds-dr-ds-orders-68a1b2c3 rec-ds-dr-ds-orders-a78838 res-rec-ds-dr-ds-orders-a78838 ds-dr-ds-orders-stats"
        );
    }

    #[test]
    fn names_of_70_characters_give_valid_label_values_that_differ() {
        for dot in 1..68 {
            let stem = format!("{}.{}", "a".repeat(dot), "b".repeat(68 - dot));
            let (one, other) = (chain(&format!("{stem}1")), chain(&format!("{stem}2")));
            for (one, other) in one.iter().zip(&other) {
                assert_ne!(one, other);
                assert!(one.len() <= 63 && !one.contains(".-"), "{one}");
            }
        }
    }
}
