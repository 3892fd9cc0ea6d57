//! The hub's part in keeping the PVCs that have left an application. That the primary no longer reports a PVC proves nothing:
//! its namespace may have been deleted, with the VRG. So a replica goes only once the primary has released it, or by consent.

use farshore_common::last_copy::{Discard, may_discard};
use farshore_common::object::is_deleted;
use farshore_common::words::list_by;
use farshore_common::{Cause, Note, ObjectRef, Problem, Seen, conditions};
use farshore_ramen_api::conditions::REMOVED_PVCS_KEPT;
use farshore_ramen_api::meta::annotations::DISCARD_VOLUMES;
use farshore_ramen_api::volsync::{Endpoint, VolSyncPvc, VolSyncSpec};
use farshore_ramen_api::vrg::RemovedPvc;

use super::{Observed, Pass, Site, namespaces};

fn entry(pvc: &VolSyncPvc) -> RemovedPvc {
    RemovedPvc::new(&pvc.namespace, &pvc.name, &pvc.volume_name)
}

fn reported(home: &Site) -> &[RemovedPvc] {
    let status = home.view.present().and_then(|vrg| vrg.status.as_ref());
    status.map_or(&[], |it| &it.removed_pvcs)
}

fn may_discard_replica(o: &Observed, home: &Site, pvc: &VolSyncPvc) -> bool {
    let own = entry(pvc);
    let is_released = (reported(home).iter()).any(|it| it.released && it.volume == own.volume);
    let discard = Discard {
        other_cluster: &home.name,
        other: &Seen::Absent,
        has_point: false,
        has_consent: is_released || own.has_consent(&o.drpc.metadata),
    };
    may_discard(&discard).is_ok()
}

/// What the standby receives: the primary's PVCs, and those of its present list that must be kept. One of those also takes
/// the place of a recreated PVC, whose first sync would overwrite it.
pub(super) fn with_kept_replicas(
    o: &Observed,
    home: &Site,
    mut all: Vec<Endpoint>,
    present: &[Endpoint],
) -> Vec<Endpoint> {
    for old in present {
        let at = (all.iter()).position(|it| it.pvc.is(&old.pvc.namespace, &old.pvc.name));
        let is_continued = |new: &Endpoint| {
            // After a failover, the same data is in another PV.
            let has_moved = new.epoch != old.epoch && !old.pvc.removed;
            has_moved || ["", &new.pvc.volume_name].contains(&&*old.pvc.volume_name)
        };
        if at.is_some_and(|at| is_continued(&all[at])) || may_discard_replica(o, home, &old.pvc) {
            continue;
        }
        let mut kept = old.clone();
        kept.pvc.removed = true;
        match at {
            Some(at) => all[at] = kept,
            None => all.push(kept),
        }
    }
    all
}

fn kept_replicas(standby: &Site) -> Vec<VolSyncPvc> {
    let spec = VolSyncSpec::read(standby.vrg().and_then(|vrg| vrg.spec.vol_sync.as_ref()));
    let all = spec.unwrap_or_default().rd_spec.into_iter().flatten();
    all.map(|it| it.pvc).filter(|it| it.removed).collect()
}

/// Adds the names of the kept replicas from which a failover would restore a PVC.
pub(super) fn add_restorable(o: &Observed, standby: &Site, names: &mut Vec<String>) {
    for pvc in kept_replicas(standby) {
        let has_snapshot = (standby.shown().rd_info.iter())
            .any(|it| it.pvc.is(&pvc.namespace, &pvc.name) && it.last_snapshot_time.is_some());
        let is_inside = namespaces::of(&o.drpc).contains(&&*pvc.namespace);
        if has_snapshot && is_inside && !names.contains(&pvc.name) {
            names.push(pvc.name);
        }
    }
}

/// Names the PVCs whose data is kept, with the command that discards the first.
pub(super) fn notice(o: &Observed, home: &Site, standby: &Site) -> Option<Problem> {
    let held = reported(home).iter().filter(|it| !it.released).cloned();
    let mut all = Vec::from_iter(kept_replicas(standby).iter().map(entry).chain(held));
    all.sort_by(|a, b| (&a.pvc, &a.volume).cmp(&(&b.pvc, &b.volume)));
    all.dedup();
    let first = all.first()?;
    let fact = format!(
        "The data of PVC {} is kept",
        list_by(&all, |it| it.pvc.clone())
    );
    let consent = format!("--overwrite {DISCARD_VOLUMES}={}", first.volume);
    let problem = Problem::new(fact, "it was deleted, recreated or deselected")
        .advise("A failover restores it, if its namespace is protected")
        .advise(format!(
            "The following command discards the replica of PVC {}, and its volume if the PVC is being deleted",
            first.pvc
        ))
        .run(o.kubectl("annotate", &consent));
    Some(problem)
}

/// Sets RemovedPVCsKept.
pub(super) fn report(pass: &mut Pass, home: &Site, standby: &Site) {
    let Some(message) = notice(pass.o, home, standby).map(|it| it.to_string()) else {
        if home.view.unknown().is_none() && standby.view.unknown().is_none() {
            pass.report.remove(REMOVED_PVCS_KEPT);
        }
        return;
    };
    if !conditions::is_true(&pass.report.conditions, REMOVED_PVCS_KEPT) {
        pass.notes.push(Note::warning(REMOVED_PVCS_KEPT, &message));
    }
    pass.report.set(REMOVED_PVCS_KEPT, true, "Kept", message);
}

/// A protected namespace that is being deleted on the primary. Nothing in it can be replicated any more.
pub(super) fn deleted_namespace(home: &Site) -> Option<Problem> {
    let mut all = home.namespaces.iter();
    let (name, _) = all.find(|(_, it)| it.shown.present().is_some_and(is_deleted))?;
    let object = ObjectRef::new("Namespace", "", name).on(&home.name);
    let cause = Cause::of(object, "is being deleted");
    Some(Problem::new("The application is not replicated", cause))
}
