//! Retention: which backups and AppRestores of a sync are deleted.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{name, phase};
use farshore_testudo_api::app_restore::AppRestore;
use farshore_testudo_api::velero::{COMPLETED, has_ended};
use serde_json::Value;

use super::AnySync;
use super::points::Points;

const DEFAULT_KEEP: usize = 7;

/// What is no longer kept.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Surplus<'a> {
    /// Names of AppRestores.
    pub restores: Vec<&'a str>,
    /// Velero Backups: cluster and name.
    pub backups: Vec<(&'a str, &'a str)>,
}

/// What goes of the sync's `restores` and of its `backups`, each with its cluster. `others` are the AppRestores of drills
/// and users: a backup stays while one of them reads it.
pub fn surplus<'a>(
    sync: &AnySync,
    points: &Points,
    restores: &'a [AppRestore],
    backups: &'a [(String, Value)],
    others: &[AppRestore],
) -> Surplus<'a> {
    let keep = sync
        .keep_backups
        .and_then(|n| n.try_into().ok())
        // The instance lists a point a little after its runs have ended.
        .filter(|n: &usize| !points.are_kept || *n > DEFAULT_KEEP)
        .unwrap_or(DEFAULT_KEEP);
    let restored = restores
        .iter()
        .map(|restore| restore.spec.backup_source.as_str());
    // The names end in the time of the request.
    let by_age: BTreeSet<&str> = backups
        .iter()
        .map(|(_, backup)| name(backup))
        .chain(restored)
        .collect();
    let needed = [
        &sync.status.last_success,
        &sync.status.torn,
        &sync.status.run,
    ];
    let read = restores
        .iter()
        .chain(others)
        .filter(|restore| !restore.phase().has_ended());
    let kept: BTreeSet<&str> = (by_age.into_iter().rev().take(keep))
        .chain(
            needed
                .into_iter()
                .filter_map(|run| run.as_ref()?.backup_name.as_deref()),
        )
        .chain(read.map(|restore| restore.spec.backup_source.as_str()))
        .collect();
    let mut older = hourly(backups);
    older.extend(points.backups.iter().map(String::as_str));
    Surplus {
        restores: (restores.iter())
            .filter(|restore| {
                !kept.contains(&*restore.spec.backup_source)
                    && restore.metadata.deletion_timestamp.is_none()
            })
            .filter_map(|restore| restore.metadata.name.as_deref())
            .collect(),
        backups: (backups.iter())
            .filter(|(_, backup)| !kept.contains(name(backup)) && has_ended(phase(backup)))
            .filter(|(_, backup)| !older.contains(&name(backup)))
            .map(|(cluster, backup)| (cluster.as_str(), name(backup)))
            .collect(),
    }
}

/// The first completed backup of each hour, in the day before the newest. A sync copies a wipe like any other change, and at
/// one run a minute the latest runs would all hold it before anybody woke up.
fn hourly(backups: &[(String, Value)]) -> Vec<&str> {
    let completed: BTreeSet<&str> = backups
        .iter()
        .filter(|(_, b)| phase(b) == COMPLETED)
        .map(|(_, b)| name(b))
        .collect();
    let hour = |name: &str| Some(i64::from_str_radix(name.rsplit('-').next()?, 16).ok()? / 3600);
    let first: BTreeMap<i64, &str> = completed
        .into_iter()
        .rev()
        .filter_map(|name| Some((hour(name)?, name)))
        .collect();
    let newest = first.keys().next_back().copied().unwrap_or(0);
    first.range(newest - 23..).map(|(_, name)| *name).collect()
}
