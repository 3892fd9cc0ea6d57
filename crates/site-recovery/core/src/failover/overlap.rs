//! The members' other activities, as obstacles of a failover or a restore.

use farshore_common::{Cause, Problem, Seen};
use farshore_site_recovery_api::conditions::failover::MEMBERS_NOT_PROTECTED;
use farshore_site_recovery_api::conditions::request::UNREPLICATED_VOLUME;
use farshore_site_recovery_api::{ProtectionRequest, restore};
use jiff::Timestamp;

use super::observed::Observed;
use crate::activity::{Activities, Activity, Lock, Running, Verdict};
use crate::{message, refs};

/// What keeps a request from beginning.
pub struct Overlap {
    pub(super) reason: &'static str,
    pub(super) problem: Problem,
    /// Whether waiting would be in vain.
    pub(super) is_refused: bool,
}

/// The members that are busy with the same activity as the one that matters most.
pub(super) fn find(seen: &Observed, now: Timestamp) -> Option<Overlap> {
    let wanted = Lock::held_by(&seen.request).activity;
    let members = seen.members.iter();
    let busy = Vec::from_iter(members.filter_map(|it| Some((it, blocker(seen, it, wanted, now)?))));
    let is_refused = |it: &Running| it.verdict(wanted) == Verdict::Refuse;
    let (member, first) = busy
        .iter()
        .min_by_key(|(_, it)| (!is_refused(it), it.activity != Activity::HalfRestored))?;
    let alike = busy.iter().filter(|(_, it)| it.activity == first.activity);
    let cause = Cause::from(message::by_cause(
        alike.map(|(member, it)| (member.vm(), it.cause())),
    ))
    .about(refs::object("ProtectionRequest", &member.metadata));
    let problem = Problem::new(
        format!("Cannot fail over to {}", seen.target.cluster),
        cause,
    )
    .advise(first.advice());
    let (reason, problem) = if first.activity == Activity::HalfRestored {
        (
            restore::HALF_RESTORED,
            problem.advise("An unplanned failover with force: true starts only the other VMs"),
        )
    } else {
        (MEMBERS_NOT_PROTECTED, problem)
    };
    Some(Overlap {
        reason,
        problem,
        is_refused: is_refused(first),
    })
}

fn blocker(
    seen: &Observed,
    member: &ProtectionRequest,
    wanted: Activity,
    now: Timestamp,
) -> Option<Running> {
    use Activity::*;
    let (vm, is_unplanned, restores) = (
        member.vm(),
        wanted == UnplannedFailover,
        seen.request.point().is_some(),
    );
    // The last records of a lost source must not keep the VM there.
    let source = if is_unplanned {
        Seen::Absent
    } else {
        seen.source.resource(&vm)
    };
    // The lock is this request's. So is a restore's record, unless its request has ended: then only its mark counts.
    let mut all = Activities::on_hub(
        &Seen::Absent,
        member,
        seen.target.resource(&vm),
        source,
        now,
    );
    let has_clones = restores && all.begun(Restore).is_some();
    all.remove(Restore);
    if restores || is_unplanned && seen.request.spec.force {
        all.remove(HalfRestored);
    }
    if !seen.flipped(member) {
        // A disk that was added since waits for those clones, and the restore would wait for that disk.
        all.add_if(
            AddDisk,
            has_clones && member.condition(UNREPLICATED_VOLUME).is_some(),
        );
        return all.blocker(wanted);
    }
    // In place no role change ends a move, even if the restore is unplanned.
    if restores && let Some(running) = all.begun(MovePrimary) {
        return Some(running.clone());
    }
    // The role is on the target already, so the standby is not needed.
    for activity in [RoleChange, Pause, DrainStandby] {
        all.remove(activity);
    }
    if !restores {
        // It only continues a failover, whose VMs are down.
        for activity in [AddDisk, MoveStandby, MovePrimary] {
            all.remove(activity);
        }
    }
    all.blocker(wanted)
}
