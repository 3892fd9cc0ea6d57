//! Finds the recovery points whose backups have left the bucket.
//!
//! Such a point is set aside and not forgotten: its files may return from a versioned bucket, and its other backup may
//! still be of use.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{Note, words};
use farshore_testudo_api::instance::DisasterInstanceStatus;
use farshore_testudo_api::points::KeptPoint;
use farshore_velero::stored::{BACKUP_OBJECT, backup_file};

/// The keys of one sync's backups from one cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The StorageRepository.
    pub repository: String,
    /// What the keys begin with.
    pub prefix: String,
}

/// The keys in each place. One that could not be read is left out.
pub type Listing = BTreeMap<Place, BTreeSet<String>>;

fn backups(point: &KeptPoint) -> impl Iterator<Item = &String> {
    point.data_backup.iter().chain([&point.resource_backup])
}

fn place(point: &KeptPoint, backup: &str) -> Place {
    // The names of a sync's backups differ only in the time at their end.
    let stem = backup.trim_end_matches(|c: char| c.is_ascii_hexdigit());
    Place {
        repository: point.storage_repository.clone(),
        prefix: format!("{}/backups/{stem}", point.source_cluster),
    }
}

/// The listed and the lost points together, oldest first.
pub(super) fn all_points(status: &DisasterInstanceStatus) -> Vec<KeptPoint> {
    let mut all = [
        &status.recovery_points[..],
        &status.lost_recovery_points[..],
    ]
    .concat();
    all.sort_by_key(|point| point.summary.time.0);
    all
}

/// What must be listed to check an instance's points.
pub fn places(status: &DisasterInstanceStatus) -> BTreeSet<Place> {
    let all = status
        .recovery_points
        .iter()
        .chain(&status.lost_recovery_points);
    all.flat_map(|point| backups(point).map(move |backup| place(point, backup)))
        .collect()
}

/// Whether the bucket has the files that a restore reads first. None if that is unknown.
fn is_stored(point: &KeptPoint, listing: &Listing) -> Option<bool> {
    for backup in backups(point) {
        let keys = listing.get(&place(point, backup))?;
        let files = [
            BACKUP_OBJECT.into(),
            format!("{backup}.tar.gz"),
            format!("{backup}-podvolumebackups.json.gz"),
        ];
        if !files
            .iter()
            .all(|file| keys.contains(&backup_file(&point.source_cluster, backup, file)))
        {
            return Some(false);
        }
    }
    Some(true)
}

/// Moves each point to the list that it belongs in, and returns the event for those that are newly lost.
pub fn sort_out(status: &mut DisasterInstanceStatus, listing: &Listing) -> Option<Note> {
    let was_listed = |point: &KeptPoint| !status.lost_recovery_points.contains(point);
    let (listed, lost): (Vec<_>, Vec<_>) = all_points(status)
        .into_iter()
        .partition(|point| is_stored(point, listing).unwrap_or_else(|| was_listed(point)));
    let new = Vec::from_iter(lost.iter().filter(|point| was_listed(point)));
    let note = new.first().map(|first| {
        let message = format!(
            "Recovery point {} cannot be restored: files of its backups are missing from StorageRepository {}. Check the bucket's lifecycle rules, and who has deleted Velero's backups.",
            words::list_by(&new, |point| point.summary.name.clone()),
            first.storage_repository
        );
        Note::warning("PointsLost", message)
    });
    (status.recovery_points, status.lost_recovery_points) = (listed, lost);
    note
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_point_is_listed_only_while_its_files_are_not_known_to_be_missing() {
        let time = "2026-01-01T00:00:00Z";
        let point = json!({
            "name": "p", "time": time, "reason": "Scheduled", "site": "west",
            "sourceCluster": "east", "storageRepository": "s", "resourceBackup": "bak-1f", "resourceTime": time,
        });
        let mut status: DisasterInstanceStatus =
            serde_json::from_value(json!({ "recoveryPoints": [point] })).unwrap();
        let place = places(&status).pop_first().unwrap();
        assert_eq!(place.prefix, "east/backups/bak-");
        let files = [
            "velero-backup.json",
            "bak-1f-podvolumebackups.json.gz",
            "bak-1f.tar.gz",
        ];
        let keys = files.map(|file| format!("east/backups/bak-1f/{file}"));
        // How many of the files are found, how many points are then listed, and whether there is an event.
        for (found, listed, warns) in [
            (None, 1, false),
            (Some(2), 0, true),
            (Some(0), 0, false),
            (None, 0, false),
            (Some(3), 1, false),
        ] {
            let listing = Listing::from_iter(
                found.map(|n| (place.clone(), keys.iter().take(n).cloned().collect())),
            );
            assert_eq!(sort_out(&mut status, &listing).is_some(), warns);
            assert_eq!(status.recovery_points.len(), listed);
            assert_eq!(status.lost_recovery_points.len(), 1 - listed);
        }
    }
}
