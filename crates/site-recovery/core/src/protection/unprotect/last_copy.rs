//! Unprotecting deletes the standby's replicas. This finds out whether the source has all that they hold.

use farshore_common::last_copy::{self, Discard, OtherCopy};
use farshore_common::{Note, Seen, conditions};
use farshore_site_recovery_api::conditions::resource as resource_condition;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::protection_request::ProtectedVolume;

use crate::protection::context::RequestContext;
use crate::protection::manifest::disks;
use crate::protection::pair::marks;
use crate::protection::{Decision, Side, roles};

fn may_discard(ctx: &RequestContext, source: &Seen<OtherCopy>, has_consent: bool) -> bool {
    let discard = Discard {
        other_cluster: ctx.source,
        other: source,
        // No point is known to have the newest writes.
        has_point: false,
        has_consent,
    };
    last_copy::may_discard(&discard).is_ok()
}

/// Which of these disks is left only on the standby, unless the user has discarded that replica.
pub(super) fn only_on_standby<'a>(
    ctx: &RequestContext,
    volumes: impl IntoIterator<Item = &'a ProtectedVolume>,
) -> Option<String> {
    let gone = lost(volumes, ctx.s, ctx.t)?;
    (!may_discard(ctx, &Seen::Absent, ctx.discards_replica())).then_some(gone)
}

/// The Event for a claim of the standby that stays, because an unplanned failover has left it and the sites have not
/// connected since. Only then could DRBD have found a split brain.
pub(super) fn kept(ctx: &RequestContext, name: &str) -> Option<Note> {
    let is_forced = ctx.is_forced(roles::epoch_with(&ctx.seen.request, ctx.source));
    let source = if is_forced && marks::was_primary(ctx, ctx.t.claim(name)?) {
        OtherCopy::LacksWrites
    } else {
        OtherCopy::Complete
    };
    let has_consent = ctx.discards_replica() || ctx.keeps().as_deref() == Some(ctx.source);
    if may_discard(ctx, &Seen::Present(source), has_consent) {
        return None;
    }
    let message = format!(
        "PVC {}/{name} stays on {}: it may hold writes that never reached {}. Delete it if you do not need them.",
        ctx.vm.namespace, ctx.target, ctx.source
    );
    Some(Note::warning("LastCopyKept", message))
}

pub(super) fn is_split(ctx: &RequestContext) -> bool {
    ctx.s.is_split() || ctx.t.is_split()
}

/// Which disk this side has lost, or is about to, while the other still has its copy.
fn lost<'a>(
    volumes: impl IntoIterator<Item = &'a ProtectedVolume>,
    side: &Side,
    other: &Side,
) -> Option<String> {
    let status = side.status();
    let up = conditions::get(side.conditions(), resource_condition::UP);
    if up.is_some_and(|c| c.reason == resource_condition::DISK_IMAGE_LOST) {
        return Some("a disk.img is gone".into());
    }
    volumes.into_iter().find_map(|volume| {
        let name = &volume.pvc;
        let copy = other.pvcs.get(name)?.present()?;
        if copy.metadata.deletion_timestamp.is_some() {
            return None;
        }
        let held = status.and_then(|s| s.backing_uids.get(name));
        let how = match side.pvcs.get(name)? {
            Seen::Absent => "gone",
            Seen::Present(own) if own.metadata.deletion_timestamp.is_some() => "being deleted",
            Seen::Present(own) if held.is_some() && own.metadata.uid.as_ref() != held => {
                "not the one that held the data"
            }
            Seen::Present(_) | Seen::Unknown(_) => return None,
        };
        Some(format!("PersistentVolumeClaim {name} is {how}"))
    })
}

/// What the source's disks are when they do not hold the newest data, or may not, while the other side has a copy. A
/// DRBDResource that is gone says nothing of the volumes behind it.
pub(super) fn not_current(ctx: &RequestContext, decision: &Decision) -> Option<String> {
    let other = ctx.t.resource.present();
    let stays = other.filter(|r| r.metadata.deletion_timestamp.is_none());
    // A drained primary reports Secondary.
    let written_there = stays.is_some_and(|r| {
        r.status.as_ref().and_then(|s| s.role) == Some(Role::Primary)
            || crate::drbd::released(r).is_some()
    });
    let cut_off = || {
        let told = format!("disconnected from {}, which is Primary", ctx.target);
        written_there.then_some(told)
    };
    // With no copy on the other side, or none that anybody wants, this is the newest that there is.
    let alone = ctx.discards_replica() || lost(&decision.status.volumes, ctx.t, ctx.s).is_some();
    if is_split(ctx) && !alone {
        return Some("in split brain".into());
    }
    // `restart` removes the source's first, and only a primary with the newest data. A dead standby may still report Primary.
    let is_removed = ctx.s.resource.present().is_none_or(|r| {
        let state = r.status.as_ref().and_then(|s| s.disk_state);
        r.metadata.deletion_timestamp.is_some()
            && r.spec.role == Role::Primary
            && state.is_none_or(|state| state >= DiskState::Consistent)
    });
    if is_removed
        && ctx.s.vm.present().is_some_and(disks::is_restored)
        && stays.is_some_and(|r| r.spec.role == Role::Secondary)
    {
        return None;
    }
    let Some(own) = ctx.s.resource.present() else {
        return cut_off().filter(|_| !alone);
    };
    let status = own.status.as_ref()?;
    let Some(state) = status.disk_state else {
        // DRBD is down, as on a drained node. Only the roles show which side has written last.
        let is_newest = crate::drbd::is_promoted(own)
            && stays.is_none_or(|r| r.spec.role_epoch <= own.spec.role_epoch);
        return cut_off().filter(|_| !alone && !is_newest);
    };
    // Otherwise the target's goes first: without it, this was found right before.
    let decided = own.metadata.deletion_timestamp.is_some() && stays.is_none();
    if (alone || decided) && state >= DiskState::Outdated {
        return None;
    }
    if state < DiskState::Consistent {
        return Some(state.to_string());
    }
    // A Primary serves its VM from wherever the newest data is.
    if status.role == Some(Role::Primary) {
        return None;
    }
    if state != DiskState::UpToDate {
        return Some(state.to_string());
    }
    cut_off().filter(|_| status.connection_state != Some(ConnectionState::Connected))
}
