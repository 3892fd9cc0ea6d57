//! VolSync on a primary.

use farshore_common::Problem;
use farshore_common::converge::Write;
use farshore_common::object::{annotation, creation_time, is_deleted, name, phase, text};
use farshore_common::snapshot::SELECTED_NODE;
use farshore_common::words::list;
use farshore_ramen_api::conditions::{FINAL_SYNC_PREPARED, REMOVED_PVCS_KEPT};
use farshore_ramen_api::volsync::{CompletedSync, Source};
use jiff::SignedDuration;
use serde_json::json;

use super::movers::{self, STOP_SCHEDULE};
use super::parts::{self, Parts};
use super::replica;
use crate::kinds::{PERSISTENT_VOLUME_CLAIM, REPLICATION_SOURCE};
use crate::stored::Pvc;
use crate::vrg::summary::PvcState;
use crate::vrg::verdict::Verdict;
use crate::vrg::{POLL, Pass, left_out, pvc};

/// How long a restored PVC may wait for the application's first pod.
const FIRST_POD_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// Replicates these PVCs, and removes what no longer serves any. `hold` marks a PVC, or says why it is not ready.
pub(in crate::vrg) fn send(
    pass: &mut Pass,
    claims: &[&Pvc],
    hold: impl Fn(&mut Pass, &Pvc) -> Result<(), Verdict>,
) -> Vec<PvcState> {
    let o = pass.o;
    let (mut lines, mut sources) = (Vec::new(), Vec::new());
    for claim in claims {
        let parts = Parts::new(o, parts::describe(claim));
        let mut entry = Source::default();
        // While a pod still writes to it, it counts for the recovery point.
        if is_deleted(*claim) && !pvc::is_in_use(claim) && (!o.is_vacated() || parts.was_deleted())
        {
            movers::delete(pass, REPLICATION_SOURCE, parts.source);
            entry.pvc = parts.pvc;
            entry.pvc.removed = true;
            sources.push(entry);
            continue;
        }
        let verdict = replicate(pass, &parts, claim, &hold);
        (entry.pvc, entry.syncs) = (parts.pvc.clone(), syncs(&parts));
        let duration = parts.source.map_or("", |it| &it.status.last_sync_duration);
        let last = entry.syncs.last().map(|sync| (sync, duration));
        lines.push(PvcState::copied(pass, &parts.pvc, verdict, last));
        if parts.claim.is_some() {
            sources.push(entry);
        }
    }
    pass.status.rd_info.clear();
    for parts in o.volsync_pvcs() {
        let is_sent = sources.iter().any(|it| it.pvc.path() == parts.pvc.path());
        if !is_sent {
            movers::delete(pass, REPLICATION_SOURCE, parts.source);
        }
        // A failover restores no PVC of a namespace that was removed from the spec.
        let is_left_out = left_out::has_pvc(o, &parts.pvc.namespace, &parts.pvc.name)
            || !o.namespaces().contains(&&*parts.pvc.namespace);
        let is_spent = if is_left_out {
            o.is_home() && !replica::retain_left_out(pass, &parts)
        } else {
            // A clone can depend on its snapshot for a while, and until the first sync the other cluster has nothing newer.
            o.is_home() && (!is_sent || !syncs(&parts).is_empty())
        };
        let is_left = match is_spent {
            true => !replica::discard(pass, &parts),
            false => parts.replica.is_some() || !parts.snapshots.is_empty(),
        };
        pass.status
            .rd_info
            .extend(is_left.then(|| parts.endpoint()));
    }
    pass.status.vol_sync.get_or_insert_default().sources = sources;
    lines
}

fn replicate(
    pass: &mut Pass,
    parts: &Parts,
    claim: &Pvc,
    hold: impl Fn(&mut Pass, &Pvc) -> Result<(), Verdict>,
) -> Verdict {
    let o = pass.o;
    if parts.claim.is_some() && pvc::volume_name(claim).is_empty() {
        return restoring(pass, parts, claim);
    }
    if let Some(why) = wrong_volume(parts, claim) {
        return Verdict::Failed(why);
    }
    let (class, schedule) = match (parts.snapshot_class(), movers::schedule(o)) {
        (Ok(class), Ok(schedule)) => (class, schedule),
        (Err(why), _) | (_, Err(why)) => {
            // No watch reports that VolSync was installed.
            pass.requeue = pass.requeue.min(POLL);
            return match parts.claim {
                Some(_) => Verdict::Degraded(why),
                None => Verdict::Unreplicated(why),
            };
        }
    };
    if let Err(verdict) = hold(pass, claim) {
        return verdict;
    }
    let received = parts.peer().map_or("", |it| &it.pvc.volume_name);
    if !["", pvc::volume_name(claim)].contains(&received) {
        movers::delete(pass, REPLICATION_SOURCE, parts.source);
        return Verdict::Degraded(format!(
            "PVC {} was recreated, and a sync would overwrite the replica of its earlier PV {received} (see the DRPC's condition {REMOVED_PVCS_KEPT})",
            parts.pvc.path()
        ));
    }
    if parts.source.is_some() && !is_sending_claim(parts) {
        // It has served a relocation that was cancelled.
        movers::delete(pass, REPLICATION_SOURCE, parts.source);
        return Verdict::Replicating;
    }
    let trigger = match o.is_vacated() {
        true => json!({"manual": STOP_SCHEDULE, "schedule": null}),
        false => json!({"manual": null, "schedule": schedule}),
    };
    movers::ensure_source(pass, parts, class, &parts.pvc.name, &trigger);
    match parts.source.and_then(|it| it.failure()) {
        Some(why) => Verdict::Degraded(format!(
            "ReplicationSource {} reports \"{why}\"",
            parts.pvc.path()
        )),
        None => Verdict::Replicating,
    }
}

/// Kubernetes prefers an available PV to a clone. To send its data would overwrite the application's on the other cluster.
fn wrong_volume(parts: &Parts, claim: &Pvc) -> Option<String> {
    if parts.snapshots.is_empty() {
        return None;
    }
    let source = claim.json()["spec"]["dataSource"]["name"].take();
    let snapshot = parts.snapshots.iter().find(|it| source == name(**it))?;
    let volume = parts.o.volume(claim)?;
    (!volume.is_provisioned_for(claim)).then(|| {
        format!(
            "it is bound to PV {}, which was not provisioned from VolumeSnapshot {} and lacks its data",
            name(volume),
            name(*snapshot)
        )
    })
}

/// The state of a PVC that was created from a snapshot, and has no volume yet.
fn restoring(pass: &mut Pass, parts: &Parts, claim: &Pvc) -> Verdict {
    let mode = (parts.storage_class()).map_or("", |it| text(&it["volumeBindingMode"]));
    if mode != "WaitForFirstConsumer" || phase(claim) == "Lost" {
        return Verdict::Waiting("its volume is being created from a snapshot".into());
    }
    // The application must be placed first.
    if !(pass.o.is_home() && pass.has_lasted(creation_time(claim), FIRST_POD_TIMEOUT)) {
        return Verdict::Replicating;
    }
    // No pod may ever come, as after a StatefulSet was scaled down, and only a bound PVC can be sent.
    let node = parts.replica.map_or("", |it| annotation(it, SELECTED_NODE));
    if !node.is_empty() && annotation(claim, SELECTED_NODE).is_empty() {
        let patch = json!({"metadata": {"annotations": {SELECTED_NODE: node}}});
        pass.write([Write::patch(PERSISTENT_VOLUME_CLAIM, claim, patch)]);
    }
    Verdict::Degraded(format!(
        "PVC {} is not bound yet; if this lasts, mount it in a pod",
        parts.pvc.path()
    ))
}

fn is_sending_claim(parts: &Parts) -> bool {
    (parts.source).is_some_and(|it| !is_deleted(it) && it.spec["sourcePVC"] == parts.pvc.name)
}

/// The last two syncs of the source.
fn syncs(parts: &Parts) -> Vec<CompletedSync> {
    let source = parts.source.filter(|_| is_sending_claim(parts));
    let Some(last) = source.and_then(|it| it.last_sync()) else {
        return Vec::new();
    };
    let mut known = parts.sent().into_iter().flat_map(|it| &it.syncs);
    let earlier = known.rfind(|it| it.end_time < last.end_time).cloned();
    earlier.into_iter().chain([last]).collect()
}

/// Whether a relocation may stop the application. VolSync credits a trigger to a sync that is already running, and that
/// would lack the last writes. So each source must be idle first.
pub(in crate::vrg) fn is_prepared(pass: &mut Pass) -> bool {
    let o = pass.o;
    if !o.is_vacated() {
        return true;
    }
    let is_busy = |parts: &Parts| {
        parts.claim.is_some_and(|it| !o.is_outside(it)) && !movers::is_stopped(parts)
    };
    let busy = o.volsync_pvcs().into_iter().filter(is_busy);
    let busy = Vec::from_iter(busy.map(|it| it.pvc.path()));
    if !busy.is_empty() {
        let fact = "Sending the changes so far, while the application runs";
        let cause = format!("VolSync has not finished with PVC {}", list(&busy));
        let problem = Problem::new(fact, cause);
        pass.wait(FINAL_SYNC_PREPARED, "Progressing", problem);
    }
    busy.is_empty()
}
