//! What the application can start from while its standby does not hold the last sync. The instance's status and the refusal
//! of a failover both offer this.

use farshore_common::words;
use farshore_testudo_api::config::DisasterConfig;
use farshore_testudo_api::instance::{DisasterInstance, OlderCopy, StandbyLock};
use farshore_testudo_api::points::KeptPoint;
use farshore_testudo_api::sync::{Cause, Run};
use jiff::Timestamp;

use super::syncs::{SyncView, Syncs};

/// None if a forced failover would start or repair the standby, and if nothing consistent is known.
pub(crate) fn find(
    instance: &DisasterInstance,
    syncs: &Syncs,
    config: Option<&DisasterConfig>,
) -> Option<OlderCopy> {
    let (primary, standby) = instance.roles()?;
    let lock = instance.standby_lock();
    if matches!(lock, Some(StandbyLock::FormerPrimary | StandbyLock::Undo)) {
        return None;
    }
    let is_restoring = |sync: &SyncView| sync.status.run.as_ref().is_some_and(Run::is_of_point);
    if syncs.both().any(is_restoring)
        || syncs.holds_point_on(standby)
        || has_failed_repair(&syncs.data, standby)
    {
        return from_point(instance, syncs, standby);
    }
    let replaced = config.and_then(|config| config.replaced(standby));
    is_former_primary(syncs, (primary, standby), replaced.map(|at| at.0)).then(|| OlderCopy {
        point: None,
        loss: format!(
            "The first sync to cluster {standby} has not completed since the application last ran there. All writes on {primary} since then can be missing."
        ),
    })
}

fn has_failed_repair(data: &SyncView, standby: &str) -> bool {
    data.status.torn_on(standby).is_some_and(|torn| {
        data.status.history.iter().any(|run| {
            run.trigger == Cause::Repair && !run.succeeded() && run.start_time >= torn.start_time
        })
    })
}

/// The point of an unfinished restore comes first: the later ones may hold the damage that the user was getting behind.
fn from_point(instance: &DisasterInstance, syncs: &Syncs, standby: &str) -> Option<OlderCopy> {
    let restoring = instance.status.as_ref()?.restoring_point.as_ref();
    let restoring = restoring.and_then(|name| instance.testable(name).ok());
    let copy = |point: &KeptPoint, is_there: bool| OlderCopy {
        point: (!is_there).then(|| point.summary.name.clone()),
        loss: format!(
            "The application can start on cluster {standby} from recovery point {}. All writes after {} are then missing.",
            point.summary.name,
            words::moment(point.summary.time.0)
        ),
    };
    if let Some(point) = restoring.filter(|point| has_arrived(syncs, point, standby)) {
        return Some(copy(point, true));
    }
    let torn = syncs.data.status.torn_on(standby);
    let newest_first = instance.recovery_points().iter().rev().filter(|point| {
        point.summary.shows_production()
            && torn.is_none_or(|run| run.is_of_point() || run.backup_name != point.data_backup)
    });
    let mut all = restoring.into_iter().chain(newest_first);
    let point = all.find(|point| instance.restorable(&point.summary.name, true).is_ok())?;
    Some(copy(point, false))
}

/// The application may already run on such a standby, and a second restore would refuse that.
fn has_arrived(syncs: &Syncs, point: &KeptPoint, standby: &str) -> bool {
    syncs.both().all(|sync| {
        let (status, wanted) = (&sync.status, point.run(sync.part, standby));
        let is_wanted =
            |run: &Run| run.target_cluster == standby && run.backup_name == wanted.backup_name;
        status.last_success.as_ref().is_some_and(is_wanted)
            && !status.run.as_ref().is_some_and(Run::is_of_point)
            && !sync.is_torn_on(standby)
    })
}

/// Whether a reprotect has unlocked the standby, and a sync has yet to replace what the application left there.
fn is_former_primary(
    syncs: &Syncs,
    (primary, standby): (&str, &str),
    replaced: Option<Timestamp>,
) -> bool {
    let is_from_before =
        |run: &Run| run.target_cluster == primary && replaced < Some(run.start_time.0);
    // A failover waits for a restore that has begun, and that brings newer data.
    let is_written = |sync: &SyncView| {
        let run = sync.status.run.as_ref();
        sync.is_torn_on(standby) || run.is_some_and(|run| run.restore_name.is_some())
    };
    let mut last = syncs
        .both()
        .filter_map(|it| it.status.last_success.as_ref());
    last.any(is_from_before) && !syncs.both().any(is_written)
}
