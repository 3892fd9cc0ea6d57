//! A relocation that is withdrawn, or has failed, brings the application back. Both are decided as a relocation to the
//! cluster where it last ran, whatever the spec says.

use std::borrow::Cow;

use farshore_common::hold::{self, HOLD_UNTIL, Hold};
use farshore_common::meta::{self, path};
use farshore_common::object::is_deleted;
use farshore_common::progress::rounded;
use farshore_common::words::list;
use farshore_common::{Cause, Note, Problem, conditions};
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{AVAILABLE, FINAL_SYNC_RUNNING, PEER_READY, ROLLED_BACK};
use farshore_ramen_api::drpc::DRPlacementControlStatus;
use farshore_ramen_api::drpc::{Phase, Stage};
use farshore_ramen_api::meta::annotations::RELOCATION_TIMEOUT;
use farshore_ramen_api::vrg::Role;
use jiff::{SignedDuration, Timestamp};

use super::underway::{home, is_rolled_back, is_under_way};
use super::{Observed, Pass, Peer, Site, checks, converge, downtime, gaps, recover};
use crate::report::Report;

/// How long a relocation is under way before an error ends it. Most errors pass sooner.
const GRACE: SignedDuration = SignedDuration::from_mins(5);
/// How long a VRG's error must itself have lasted. csi-addons retries every 15 s, and Ceph's status is up to 30 s old.
const ERROR_GRACE: SignedDuration = SignedDuration::from_mins(1);

fn others(o: &Observed) -> impl Iterator<Item = &Peer> {
    let own = path(&o.drpc.metadata);
    (o.peers.iter()).filter(move |peer| o.group().is_some() && peer.path != own && !peer.deleted)
}

/// Sets the condition RolledBack, and returns what is observed with the action that is in effect.
pub(super) fn decide<'a>(
    o: &'a Observed,
    report: &mut Report,
    notes: &mut Vec<Note>,
) -> Cow<'a, Observed> {
    let (spec, deleted) = (&o.drpc.spec, o.drpc.metadata.deletion_timestamp.is_some());
    match conditions::get(&report.conditions, ROLLED_BACK).cloned() {
        Some(said) if is_rolled_back(&o.drpc) => {
            report.set(ROLLED_BACK, true, &said.reason, said.message)
        }
        _ => report.remove(ROLLED_BACK),
    }
    if let Some(home) = home(&o.drpc).filter(|home| returns_first(o, home)) {
        // Without the condition, it would report Relocated when it is back.
        if spec.target() != home {
            let message = "The relocation was rolled back because the DRPC is being deleted.";
            report.set(ROLLED_BACK, true, "Deleting", message);
        }
        let mut effective = relocating_to(o, home);
        effective.drpc.metadata.deletion_timestamp = None;
        return Cow::Owned(effective);
    }
    let Some(home) = home(&o.drpc).filter(|_| !deleted && !recover::is_needed(o)) else {
        return Cow::Borrowed(o);
    };
    // Once a member of the group runs on the target, the shared volumes stay there.
    let arrived = others(o)
        .filter(|peer| !peer.vacating && peer.placed == peer.primary)
        .find_map(|peer| peer.placed.as_deref().filter(|placed| *placed != home));
    let leaves = spec.action == Some(Action::Relocate) && spec.target() != home;
    let target = if spec.action.is_none() && is_under_way(&o.drpc) {
        arrived.unwrap_or(home)
    } else if !leaves || arrived.is_some() {
        report.remove(ROLLED_BACK);
        return Cow::Borrowed(o);
    } else if is_rolled_back(&o.drpc) {
        home
    } else if Hold::of(&o.drpc.metadata, report.now) == Hold::Expired {
        let advice =
            format!("To try again, remove {HOLD_UNTIL} and spec.action, and set the action again");
        let message = hold::expired().advise(advice).to_string();
        notes.push(Note::warning(ROLLED_BACK, &message));
        report.set(ROLLED_BACK, true, hold::HOLD_EXPIRED, message);
        home
    } else if let Some(cause) = reason_to_return(o, home, report) {
        let fact = format!("The relocation to {} was rolled back", spec.target());
        let message = Problem::new(fact, cause)
            .advise("To try again, fix the cause, remove spec.action, and set it again")
            .run("")
            .to_string();
        notes.push(Note::warning(ROLLED_BACK, &message));
        report.set(ROLLED_BACK, true, "RelocationFailed", message);
        home
    } else {
        return Cow::Borrowed(o);
    };
    Cow::Owned(relocating_to(o, target))
}

fn relocating_to(o: &Observed, target: &str) -> Observed {
    let mut effective = o.clone();
    let spec = &mut effective.drpc.spec;
    (spec.action, spec.dry_run) = (Some(Action::Relocate), false);
    spec.preferred_cluster = target.into();
    effective
}

/// Whether a DRPC that is being deleted brings back the application that its relocation has stopped. A member of a global
/// group cannot return without the others.
fn returns_first(o: &Observed, home: &str) -> bool {
    let own = path(&o.drpc.metadata);
    // A target that was told to promote must be demoted first, which one that was given up never confirms.
    let promoted = o.primary().and_then(|primary| o.site(&primary.cluster));
    let is_stopped = o.primary().is_some_and(|primary| match primary.stage {
        Stage::Vacating => true,
        Stage::Promoting => primary.action == Some(Action::Relocate),
        Stage::Placed => false,
    });
    // The last of several members is alone too, but only after the group's VRGs were withdrawn.
    let is_only_member = o.peers.iter().all(|peer| peer.path == own)
        && o.status()
            .is_none_or(|status| status.phase != Some(Phase::Deleting));
    let can_return = |site: &Site| {
        (site.view.present()).is_some_and(|vrg| !is_deleted(&vrg.metadata)) && !site.is_retired()
    };
    o.drpc.metadata.deletion_timestamp.is_some()
        && is_stopped
        && (o.group().is_none() || is_only_member)
        && !promoted.is_some_and(Site::is_retired)
        && !recover::is_needed(o)
        && checks::fault(o).is_none()
        && !o
            .placement
            .object()
            .is_some_and(|(_, placement)| is_deleted(placement))
        && o.site(home).is_some_and(can_return)
}

fn reason_to_return(o: &Observed, home: &str, report: &Report) -> Option<Cause> {
    let primary = o.primary().filter(|_| is_under_way(&o.drpc))?;
    let stays = |peer: &&Peer| match peer.action {
        None => true,
        Some(action) => action == Action::Relocate && peer.target == home,
    };
    if let Some(peer) = others(o).find(stays) {
        return Some(format!("DRPC {} of its group stays on {home}", peer.path).into());
    }
    let began = conditions::get(&report.conditions, PEER_READY)?;
    let (source, target) = o.pair(home)?;
    // A target that was told to promote must be demoted first.
    let unreachable = source.view.unknown().is_some()
        || (primary.cluster == target.name && target.view.unknown().is_some());
    if unreachable {
        return None;
    }
    let status = o.status()?;
    if let Some((stopped, at)) = status.stop_time.as_ref().zip(deadline(o, status))
        && report.now >= at
    {
        let limit = rounded(at.duration_since(stopped.0).as_secs());
        let waits = if primary.cluster == home {
            source
        } else {
            target
        };
        return Some(format!("it timed out after {limit} of downtime (the annotation {RELOCATION_TIMEOUT} allows more), and {}", waits.unready()).into());
    }
    if report.now < began.last_transition_time.0 + GRACE {
        return None;
    }
    // You may be deleting the application at this moment, and would delete what has just been brought back.
    let is_being_removed =
        source.role() == Some(Role::Secondary) && source.failure().is_none() && !is_vacated(source);
    if converge::is_by_hand(o) && is_being_removed {
        return None;
    }
    let missing = converge::missing_pvcs(status, target);
    let lacks = (!missing.is_empty() && !o.drpc.accepts_loss_on(&target.name))
        .then(|| format!("PVC {} is in no S3 store", list(&missing)).into());
    let gap = gaps::first(o, source, target, report.now);
    let gap = gap.filter(|gap| !gap.passing && primary.cluster == home);
    let since = report.now - ERROR_GRACE;
    (target.failure_since(since))
        .or_else(|| source.failure_since(since))
        .or_else(|| o.failure().cloned())
        .or(lacks)
        .or(gap.map(|gap| gap.problem.cause))
}

/// Whether the application and its PVCs are gone from the source.
fn is_vacated(source: &Site) -> bool {
    source.reports(Role::Secondary) || source.is_true(FINAL_SYNC_RUNNING)
}

/// The default is fixed at the stop. A chosen timeout can still be changed.
fn deadline(o: &Observed, status: &DRPlacementControlStatus) -> Option<Timestamp> {
    let stopped = status.stop_time.as_ref()?.0;
    match &status.rollback_time {
        Some(fixed) if !has_chosen_timeout(o) => Some(fixed.0),
        _ => {
            let all = Vec::from_iter(o.all.iter().map(|it| &**it));
            stopped.checked_add(downtime::limit(&o.drpc, &all)).ok()
        }
    }
}

fn has_chosen_timeout(o: &Observed) -> bool {
    matches!(downtime::chosen_timeout(&o.drpc), Ok(Some(_)))
}

/// Records since when a relocation keeps the application stopped, and when it will roll back.
pub(super) fn set_deadline(pass: &mut Pass) {
    let (o, home) = (pass.o, pass.last_placed());
    let leaves = o.drpc.spec.action == Some(Action::Relocate)
        && o.drpc.spec.target() != home
        && is_under_way(&o.drpc);
    // A hold has a deadline of its own.
    let is_held = pass
        .report
        .current(AVAILABLE)
        .is_some_and(|it| it.reason == hold::HELD);
    if !leaves || is_held {
        (pass.status.stop_time, pass.status.rollback_time) = (None, None);
        return;
    }
    let is_stopped = match converge::is_by_hand(o) {
        true => o.site(home).is_some_and(is_vacated),
        false => o.placement.active().is_empty(),
    };
    if is_stopped && pass.status.stop_time.is_none() {
        pass.status.stop_time = Some(meta::time(pass.report.now));
    }
    let mut deadline = deadline(o, &pass.status);
    // The time that the last sync has not used is not the promotion's.
    if o.primary().is_some_and(|it| it.stage == Stage::Promoting) && !has_chosen_timeout(o) {
        let limit = downtime::lengthened_by_step(&o.drpc, downtime::DEFAULT_TIMEOUT);
        deadline = deadline.map(|at| at.min(pass.report.now + limit));
    }
    pass.status.rollback_time = deadline.map(meta::time);
}
