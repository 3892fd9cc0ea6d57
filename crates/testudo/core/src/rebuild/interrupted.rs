//! The restore that a lost hub has not confirmed. The sites are asked, because the copy is written seconds after the fact.

use farshore_common::hub::rebuild::Facts;
use farshore_common::object::{name, phase};
use farshore_common::{Cause, meta};
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::points::KeptPoint;
use farshore_testudo_api::sync::reason::RESTORE_INTERRUPTED;
use farshore_testudo_api::sync::{Run, RunResult, SyncState, SyncStatus};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::site::Found;
use crate::kinds;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Restore {
    spec: RestoreSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct RestoreSpec {
    backup_name: String,
}

/// The names of one site's backups.
pub(super) struct Backups<'a> {
    cluster: &'a str,
    /// Those that Velero has begun to restore there.
    restored: Vec<String>,
    completed: Vec<String>,
}

impl<'a> Backups<'a> {
    pub fn of(facts: &Facts, site: &'a Found) -> Result<Self, Cause> {
        let all = |kind| site.place.all(kind, &site.velero);
        let restores = facts.list::<Restore>(&all(kinds::RESTORE), "");
        let backups = facts.list::<Value>(&all(kinds::BACKUP), "")?.into_iter();
        let completed = backups.filter(|it| phase(it) == "Completed");
        Ok(Self {
            cluster: site.cluster(),
            restored: restores?
                .into_iter()
                .map(|it| it.spec.backup_name)
                .collect(),
            completed: completed.map(|it| name(&it).into()).collect(),
        })
    }
}

/// The run that may have left the standby's volumes partly written: it has a later backup than the last that the hub
/// confirmed. If the standby was not read, its Restores are unknown, so every completed backup counts.
pub(super) fn run(status: &SyncStatus, standby: &str, sites: &[Backups]) -> Option<Run> {
    let last = status.last_success.as_ref()?;
    let confirmed = last.backup_name.as_ref()?;
    let (stem, _) = confirmed.rsplit_once('-')?;
    let candidates = match sites.iter().find(|site| site.cluster == standby) {
        Some(site) => Vec::from_iter(&site.restored),
        None => Vec::from_iter(sites.iter().flat_map(|site| &site.completed)),
    };
    // The names end in the time of the request.
    let latest = (candidates.into_iter())
        .filter(|backup| backup.rsplit_once('-').is_some_and(|(own, _)| own == stem))
        .max()
        .filter(|latest| *latest > confirmed && last.target_cluster == standby)?;
    let second = i64::from_str_radix(latest.rsplit_once('-')?.1, 16).ok()?;
    // When the restore began or ended is unknown, so the backup's time is used for both.
    let time = meta::time(Timestamp::from_second(second).ok()?);
    Some(Run {
        start_time: time.clone(),
        backup_time: time.clone(),
        completion_time: Some(time),
        backup_name: Some(latest.clone()),
        status: Some(RunResult::Failed),
        reason: Some(RESTORE_INTERRUPTED.into()),
        manual: None,
        duration: None,
        restore_name: None,
        backup_resource_count: None,
        restore_resource_count: None,
        backup_hook_status: None,
        restore_hook_status: None,
        bytes: None,
        ..last.clone()
    })
}

/// The same during the restore of a point. The later backups hold the damage, so no repair may restore one of those.
pub(super) fn run_of_point(status: &SyncStatus, standby: &str, point: &KeptPoint) -> Option<Run> {
    let run = point.run(Part::Data, standby);
    let is_confirmed = status
        .last_success
        .as_ref()
        .is_some_and(|last| last.is_of_point() && last.backup_name == run.backup_name);
    if is_confirmed || run.backup_name.is_none() {
        return None;
    }
    Some(Run {
        completion_time: Some(run.start_time.clone()),
        status: Some(RunResult::Failed),
        reason: Some(RESTORE_INTERRUPTED.into()),
        ..run
    })
}

/// Records an interrupted run as failed and due for a retry, unless the old hub already has. Otherwise the instance would
/// report Protected on the strength of the previous run.
pub(super) fn record(status: &mut SyncStatus, run: Run) {
    if (status.torn.as_ref()).is_some_and(|torn| torn.backup_name == run.backup_name) {
        return;
    }
    status.state = Some(SyncState::Failed);
    status.reason = Some(RESTORE_INTERRUPTED.into());
    status.message = Some(format!(
        "The hub was lost before it confirmed a restore, so the volumes on cluster {} may be partly written. The sync will be retried unless paused.",
        run.target_cluster
    ));
    status.next_retry_time.clone_from(&run.completion_time);
    status.history = vec![run.clone()];
    status.torn = Some(run);
}
