//! The condition Syncing and `status.progress`: the copies that take time by the size of the data.
//!
//! csi-addons reports nothing about a sync before its end. So progress counts whole PVCs, and a sync is taken to advance
//! for as long as the storage reports no error and its size can explain its duration.

use std::collections::BTreeSet;

use farshore_common::progress::Progress;
use farshore_common::words::{bytes, list_by};
use farshore_common::{conditions, quantity};
use farshore_ramen_api::conditions::{DATA_PROTECTED, DATA_READY, FINAL_SYNC_RUNNING, SYNCING};
use farshore_ramen_api::drpc::Phase;
use farshore_ramen_api::meta::UNSCHEDULED;
use farshore_ramen_api::vrg::{ProtectedPvc, Role};
use jiff::{SignedDuration, Timestamp};

use super::{Pass, Site};
use crate::lateness;

const FIRST_SYNC: &str = "FirstSync";
const RESYNC: &str = "Resync";
const FINAL_SYNC: &str = "FinalSync";
/// A shorter sync shows the storage's latency, not its rate.
const MEASURABLE_SECONDS: i64 = 10;

fn pvcs(site: &Site) -> &[ProtectedPvc] {
    site.status().map_or(&[], |status| &status.protected_pvcs)
}

fn size(pvc: &ProtectedPvc) -> Option<i64> {
    quantity::bytes(pvc.resources.as_ref()?.0.get("requests")?["storage"].as_str()?)
}

fn total_size<'a>(all: impl IntoIterator<Item = &'a ProtectedPvc>) -> i64 {
    all.into_iter()
        .filter_map(size)
        .fold(0, i64::saturating_add)
}

pub(super) fn names(all: &[&ProtectedPvc]) -> String {
    list_by(all, |pvc| format!("{}/{}", pvc.namespace, pvc.name))
}

fn interval(site: &Site) -> Option<&str> {
    let spec = site.view.present()?.spec.async_.as_ref()?;
    Some(&spec.scheduling_interval)
}

/// A PVC's newest sync. On Ceph RBD that is later than its `lastSyncTime`.
fn newest_sync(home: &Site, pvc: &ProtectedPvc) -> Option<Timestamp> {
    let path = format!("{}/{}", pvc.namespace, pvc.name);
    match home.shown().rbd_syncs.iter().find(|it| it.pvc == path) {
        Some(syncs) => Some(syncs.last.0),
        None => Some(pvc.last_sync_time.as_ref()?.0),
    }
}

/// The newest sync of all PVCs, which shows whether replication keeps its schedule.
pub(super) fn newest_group_sync(home: &Site) -> Option<Timestamp> {
    if home.shown().rbd_syncs.is_empty() {
        return Some(home.status()?.last_group_sync_time.as_ref()?.0);
    }
    pvcs(home).iter().map(|pvc| newest_sync(home, pvc)).min()?
}

/// The PVCs on Ceph RBD whose only sync a failover could discard.
pub(super) fn synced_once(home: &Site) -> Vec<&ProtectedPvc> {
    let all = pvcs(home).iter();
    all.filter(|pvc| pvc.last_sync_time.is_none() && newest_sync(home, pvc).is_some())
        .collect()
}

/// The PVCs of a primary that wait for their first sync.
///
/// csi-addons shows a first sync only by the lack of a sync time, and storage without a schedule need not report one at
/// all. There the lack counts only if another PVC of the same class has a time.
pub(super) fn unsynced(home: &Site) -> Vec<&ProtectedPvc> {
    let role = home.view.present().and_then(|vrg| vrg.spec.role());
    let (Some(interval), Some(Role::Primary)) = (interval(home), role) else {
        return Vec::new();
    };
    let has_synced = |pvc: &ProtectedPvc| newest_sync(home, pvc).is_some();
    let synced = pvcs(home).iter().filter(|pvc| has_synced(pvc));
    let reporting = BTreeSet::from_iter(synced.map(|pvc| &pvc.storage_class_name));
    let expects_time =
        |pvc: &ProtectedPvc| interval != UNSCHEDULED || reporting.contains(&pvc.storage_class_name);
    // A PVC that is not ready has no sync time either, as while the rest of its global group is demoted.
    let is_ready = |pvc: &ProtectedPvc| conditions::is_true(&pvc.conditions, DATA_READY);
    let all = pvcs(home).iter();
    all.filter(|pvc| !has_synced(pvc) && is_ready(pvc) && expects_time(pvc))
        .collect()
}

/// Splits such PVCs into those that have never synced, and those that VolSync has sent. The standby has no ready snapshot of
/// the latter: it is being taken, has failed, or was deleted.
pub(super) fn split_unsynced<'a>(
    home: &Site,
    unsynced: &[&'a ProtectedPvc],
) -> (Vec<&'a ProtectedPvc>, Vec<&'a ProtectedPvc>) {
    unsynced.iter().copied().partition(|pvc| {
        let mut sources = home.shown().vol_sync.iter().flat_map(|it| &it.sources);
        !sources.any(|it| it.pvc.is(&pvc.namespace, &pvc.name) && !it.syncs.is_empty())
    })
}

/// What such PVCs wait for, as the object of a sentence.
pub(super) fn awaited(home: &Site, unsynced: &[&ProtectedPvc]) -> String {
    let (new, sent) = split_unsynced(home, unsynced);
    let mut all = Vec::new();
    if !new.is_empty() {
        all.push(format!("the first sync of PVC {}", names(&new)));
    }
    if !sent.is_empty() {
        let sent = names(&sent);
        all.push(format!("a ready snapshot of PVC {sent} on the standby"));
    }
    all.join(" and ")
}

/// Whether a first sync has lasted longer than its size explains. With a schedule, the VRG reports that as an error.
fn is_first_sync_overdue(home: &Site, now: Timestamp) -> bool {
    let pending = unsynced(home);
    let ready = pending
        .iter()
        .filter_map(|pvc| conditions::get(&pvc.conditions, DATA_READY));
    let began = ready.map(|it| it.last_transition_time.0).max();
    interval(home) == Some(UNSCHEDULED)
        && began
            .is_some_and(|at| now.duration_since(at) > lateness::longest_copy(total_size(pending)))
}

/// The PVCs whose replicas a former primary is resyncing.
fn resyncing<'a>(pass: &Pass, home: &'a Site, peer: &'a Site) -> Option<Vec<&'a ProtectedPvc>> {
    if peer.role() != Some(Role::Secondary)
        || !peer.reports(Role::Secondary)
        || peer.condition(DATA_PROTECTED)?.reason != "Replicating"
    {
        return None;
    }
    // A member without PVCs has been ready all along, and a former primary has never been protected.
    let changed = |type_| Some(peer.condition(type_)?.last_transition_time.0);
    let lasted = pass
        .report
        .now
        .duration_since(changed(DATA_READY).max(changed(DATA_PROTECTED))?);
    // A global group resyncs as a whole, and the sizes of its other members are not known here.
    if pass.o.group().is_some() {
        return (lasted <= lateness::LONGEST_COPY).then(|| pvcs(home).iter().collect());
    }
    if lasted > lateness::longest_copy(total_size(pvcs(peer))) {
        return None;
    }
    let all = pvcs(peer).iter();
    Some(
        all.filter(|pvc| !conditions::is_true(&pvc.conditions, DATA_PROTECTED))
            .collect(),
    )
}

/// A sync that is under way.
struct Running<'a> {
    reason: &'static str,
    home: &'a Site,
    pending: Vec<&'a ProtectedPvc>,
}

fn running<'a>(pass: &Pass<'a>, has_deadline: bool) -> Option<Running<'a>> {
    // A sync that takes seconds is not worth a status write.
    let is_brief = pass.is_recent() && !conditions::is_true(&pass.report.conditions, SYNCING);
    if is_brief || pass.status.phase == Some(Phase::Deleting) {
        return None;
    }
    let (home, peer) = pass.o.pair(&pass.status.primary.as_ref()?.cluster)?;
    // The primary reports an error until its peer has resynced.
    let (reason, pending) = if let Some(pending) = resyncing(pass, home, peer) {
        (RESYNC, pending)
    } else if home.failure().is_some() {
        return None;
    } else if has_deadline && home.is_true(FINAL_SYNC_RUNNING) {
        (FINAL_SYNC, pvcs(home).iter().collect())
    } else if is_first_sync_overdue(home, pass.report.now) {
        return None;
    } else {
        (FIRST_SYNC, unsynced(home))
    };
    (!pending.is_empty()).then_some(Running {
        reason,
        home,
        pending,
    })
}

/// Sets the condition and the progress.
pub(super) fn report(pass: &mut Pass) {
    let before = pass.status.progress.take();
    let Some(sync) = running(pass, pass.status.rollback_time.is_some()) else {
        // Its transition time is the action's last progress.
        if conditions::get(&pass.report.conditions, SYNCING).is_some() {
            pass.report
                .set(SYNCING, false, "Idle", "No sync is known to make progress.");
        }
        return;
    };
    let left = total_size(sync.pending.iter().copied());
    let (names, size) = (names(&sync.pending), bytes(left));
    let message = match sync.reason {
        FINAL_SYNC => format!("Sending the last writes of PVC {names}."),
        RESYNC => format!("Resyncing PVC {names} (up to {size})."),
        _ => format!(
            "Waiting for {} (up to {size}).",
            awaited(sync.home, &sync.pending)
        ),
    };
    let old = conditions::get(&pass.report.conditions, SYNCING);
    let continues = old.is_some_and(|it| it.reason == sync.reason);
    let began = match old {
        Some(old) if continues => old.last_transition_time.0,
        _ => pass.report.now,
    };
    pass.report.set(SYNCING, true, sync.reason, message);
    if !continues {
        pass.report.restart(SYNCING);
    }
    if sync.reason == FINAL_SYNC {
        return;
    }
    let total = total_size(pvcs(sync.home)).max(left);
    let progress = match before {
        Some(same) if continues && (same.bytes_done, same.bytes_total) == (total - left, total) => {
            same
        }
        _ => {
            let mut progress = Progress::observe(None, total - left, total, pass.report.now);
            progress.seconds_left = seconds_left(&sync, pass.report.now.duration_since(began));
            progress
        }
    };
    pass.status.progress = Some(progress);
}

/// Volumes are copied side by side, so the largest ends last. The rate is that of the longest sync that has ended.
fn seconds_left(sync: &Running, elapsed: SignedDuration) -> Option<i64> {
    let measured = pvcs(sync.home).iter().filter_map(|pvc| {
        let took = pvc.last_sync_duration.parse::<SignedDuration>().ok()?;
        Some((took.as_secs(), pvc.last_sync_bytes?))
    });
    let (seconds, sent) = measured.max()?;
    if seconds < MEASURABLE_SECONDS || sent < seconds {
        return None;
    }
    let largest = sync.pending.iter().copied().filter_map(size).max()?;
    let left = largest / (sent / seconds) - elapsed.as_secs();
    (left > 0).then_some(left)
}

/// When a sync was last taken to advance.
pub(super) fn last_progress(pass: &Pass) -> Option<Timestamp> {
    let syncing = conditions::get(&pass.report.conditions, SYNCING)?;
    Some(match &*syncing.status {
        "True" => pass.report.now,
        _ => syncing.last_transition_time.0,
    })
}
