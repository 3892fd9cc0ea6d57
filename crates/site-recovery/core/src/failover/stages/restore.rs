//! What a restore adds to a failover: clones of the point at the end of `Validating`, and the undo point and the writing at
//! the beginning of `StartingOnTarget`. The reason of the condition `PointRestored` records how far it is.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Cause, Problem, Seen, meta, words};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::restore::{
    CLONED, CLONING, POINT_INCOMPLETE, POINT_NOT_FOUND, POINT_RESTORED, TAKING_UNDO_POINT,
    UNDO_POINT_FAILED, WRITING,
};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::{Next, Stage, set_desired_state, timed_out};
use crate::activity::{Activity, Lock};
use crate::drbd::restore::{Disk, Phase, Restore, Target, is_half_restored, mark};
use crate::failover::context::FailoverContext;
use crate::failover::evidence::{all_primary, group_reports, half_restored};
use crate::failover::journal::{Failure, Journal};
use crate::failover::observed::{Observed, Side};
use crate::failover::step::{Annotated, Step};
use crate::failover::unplanned;
use crate::points::contents::{Contents, Match, RESTORE_FROM};
use crate::points::record::{self, State};
use crate::zone::access;

/// How long clones outlast the request's deadline. It covers the difference between the clocks.
const MARGIN: SignedDuration = SignedDuration::from_mins(5);
/// How long the point is kept from expiring: the longest timeout. A clone that exists no longer needs it.
const PIN: SignedDuration = SignedDuration::from_hours(1);
const NO_ORDER: &str = "it has no clones of its present disks";

fn annotate(side: &Side, object: Annotated, patch: serde_json::Value) -> Step {
    let cluster = side.cluster.clone();
    Step::Annotate {
        cluster,
        object,
        patch,
    }
}

fn store(seen: &Observed, resource: &DRBDResource, restore: &Restore) -> Step {
    annotate(
        &seen.target,
        Annotated::resource(resource),
        restore.patch(resource),
    )
}

/// The members' resources on the target, each with its restore if that is this request's and still has its disks.
fn restores<'a>(seen: &'a FailoverContext) -> Vec<(&'a DRBDResource, Option<Restore>)> {
    let all = seen.vms.iter();
    let all = all.filter_map(|m| seen.target.resource(&m.vm).present().copied());
    all.map(|it| {
        (
            it,
            Restore::of(it).filter(|r| r.request == seen.uid() && !r.has_lost_a_disk(it)),
        )
    })
    .collect()
}

/// Why the first VM that has not reached a phase is behind.
fn behind(seen: &FailoverContext, phase: Phase) -> Option<Problem> {
    let mut all = restores(seen).into_iter();
    let (resource, restore) = all.find(|(_, it)| it.as_ref().is_none_or(|it| it.phase < phase))?;
    let vm = resource.vm();
    let fact = match phase {
        Phase::Written => format!("VM {vm} is not restored"),
        _ => format!("The point of VM {vm} is not attached"),
    };
    let Some(restore) = restore else {
        return Some(Problem::new(fact, NO_ORDER));
    };
    let describe = format!("describe pod {}", restore.pod(resource));
    let cause = restore.clone_error.or(restore.agent_error);
    let cause = cause.unwrap_or_else(|| "its node agent has not finished".into());
    Some(Problem::new(fact, cause).run(words::kubectl(
        &seen.target.cluster,
        &vm.namespace,
        &describe,
    )))
}

/// Records progress. The timeout runs from the last progress, because the time grows with the size of the disks.
fn advance(stage: &Stage, journal: &mut Journal, reason: &str, message: &str) {
    let before = conditions::get(&journal.status().conditions, POINT_RESTORED);
    if before.is_none_or(|it| it.message != message) {
        journal.restart_timeout(stage.seen, stage.now);
    }
    let truth = if reason == POINT_RESTORED {
        Truth::True
    } else {
        Truth::False
    };
    journal.fact(POINT_RESTORED, truth, reason, message);
}

/// The disks of a VM that the point restores, or why it cannot.
fn disks(
    point: &Contents,
    point_name: &str,
    resource: &DRBDResource,
    force: bool,
) -> Result<Vec<Disk>, String> {
    let (vm, mut all) = (resource.vm(), Vec::new());
    if !force && let Some(removed) = point.removed(resource).first() {
        return Err(format!(
            "VM {vm} no longer has the disk {removed}. Add a disk of that name. With force: true, the other disks are restored"
        ));
    }
    if point.vms.contains_key(&vm) {
        point
            .restorable(&vm, resource.spec.node_name.as_deref())
            .map_err(|it| it.to_string())?;
    }
    let may_keep_data = force && !is_half_restored(resource);
    for volume in resource.spec.all_volumes() {
        let (name, claim) = (&volume.name, &volume.pvc_name);
        let consent = format!(
            "To overwrite it, annotate that PVC on {} with {RESTORE_FROM}={point_name}",
            resource.spec.cluster
        );
        match point.find(point_name, &vm, volume) {
            Match::Added | Match::Replaced if may_keep_data => {}
            Match::Replaced => {
                return Err(format!(
                    "the disk {name} of VM {vm} is now on PVC {claim}, which is not the claim that it had then. {consent}. With force: true, it keeps its present data, unless that is half restored"
                ));
            }
            Match::Unknown => {
                return Err(format!(
                    "PVC {claim} of VM {vm} is newer than the point, and {} cannot confirm that it holds the same disk. {consent}",
                    resource.spec.peer_cluster
                ));
            }
            Match::Added => {
                return Err(format!(
                    "it lacks the disk {name} of VM {vm}. With force: true, what it lacks keeps its present data, unless that is half restored"
                ));
            }
            Match::Same(disk) if disk.volume.size_bytes > volume.size_bytes => {
                return Err(format!(
                    "the disk {name} of VM {vm} is now smaller. Enlarge it to {}",
                    words::bytes(disk.volume.size_bytes)
                ));
            }
            Match::Same(disk) => all.push(Disk {
                index: volume.index,
                target: Some(Target::behind(resource, volume)),
                volume: disk.volume.clone(),
                snapshot: disk.snapshot.clone(),
                claim_bytes: disk.data.as_ref().map_or(0, |it| it.bytes),
                offset: 0,
            }),
        }
    }
    Ok(all)
}

/// Stays, with production running, until the agents can read the point.
pub(super) fn clone_point(stage: &Stage, journal: &mut Journal) -> Option<Next> {
    let seen = stage.seen;
    let (name, target) = (seen.request.point()?, &seen.target.cluster);
    let fact = format!("Cannot restore point {name}");
    let fail =
        |reason, cause: String| Some(stage.fail_or_roll_back(reason, Problem::new(&fact, cause)));
    if let Some((reason, cause)) = interruption(seen) {
        return fail(reason, cause);
    }
    if let Some(why) = seen.point.unknown().or(seen.undo_point.unknown()) {
        let problem = access::unreadable(&seen.zone, target, why).problem(fact.as_str());
        return Some(stage.wait(reason::CLUSTER_UNREACHABLE, problem, vec![]));
    }
    if let Seen::Present(State::Failed(failure)) = &seen.undo_point
        && half_restored(seen).is_empty()
    {
        let cause = format!("{target} cannot take an undo point: {}", failure.message);
        return fail(UNDO_POINT_FAILED, cause);
    }
    let Some(problem) = behind(seen, Phase::Cloned) else {
        let message = format!("Point {name} is attached on {target}.");
        advance(stage, journal, CLONED, &message);
        return None;
    };
    let Some(point) = seen.point.present() else {
        return fail(POINT_NOT_FOUND, format!("{target} no longer has it"));
    };
    if !seen.vms.iter().any(|m| point.vms.contains_key(&m.vm)) {
        return fail(POINT_INCOMPLETE, "it has no VM of the group".into());
    }
    let mut steps = Vec::new();
    let mut has_disks = false;
    for (resource, stored) in restores(seen) {
        if let Some(stored) = stored {
            has_disks |= !stored.disks.is_empty();
            continue;
        }
        let disks = match disks(point, name, resource, seen.request.spec.force) {
            Ok(disks) => disks,
            Err(cause) => return fail(POINT_INCOMPLETE, cause),
        };
        has_disks |= !disks.is_empty();
        let restore = Restore {
            request: seen.uid().into(),
            point: name.into(),
            phase: if disks.is_empty() {
                Phase::Written
            } else {
                Phase::Cloning
            },
            until: stage.deadline + MARGIN,
            disks,
            clone_error: None,
            agent_error: None,
        };
        steps.push(store(seen, resource, &restore));
    }
    if !has_disks {
        let cause = format!(
            "it has none of the group's present disks. To overwrite a disk that was replaced, annotate its PVC on {target} with {RESTORE_FROM}={name}"
        );
        return fail(POINT_INCOMPLETE, cause);
    }
    if !steps.is_empty() {
        let pin = record::pin(&point.config_map, seen.uid(), Some(stage.now + PIN));
        let object = Annotated::Point(record::id(seen.group_name(), name));
        steps.insert(0, annotate(&seen.target, object, pin));
    }
    Some(stage.progress(format!("Cloning point {name} on {target}"), problem, steps))
}

/// Stays until the VMs have stopped on the target. They run there if the group is restored in place.
pub(super) fn stop_target(stage: &Stage) -> Option<Next> {
    let (seen, stopped) = (stage.seen, CurrentState::Stopped);
    seen.request.point().filter(|_| seen.any_flipped())?;
    let problem = group_reports(seen, &seen.target, DesiredState::Stopped, stopped).err()?;
    let steps = set_desired_state(&seen.target, DesiredState::Stopped);
    Some(stage.wait_for_vms(&seen.target, stopped, problem, steps))
}

/// Whether the request has a point that the disks do not hold yet.
pub(super) fn is_pending(journal: &Journal) -> bool {
    matches!(
        journal.reason_of(POINT_RESTORED),
        Some(CLONING | CLONED | TAKING_UNDO_POINT | WRITING)
    )
}

/// A restore can take hours, so it releases the lock when asked, also after the role change.
fn interruption(seen: &Observed) -> Option<(&'static str, String)> {
    if seen.request.metadata.deletion_timestamp.is_some() {
        return Some((reason::DELETED, "the FailoverRequest was deleted".into()));
    }
    if seen.request.spec.abort {
        return Some((reason::ABORTED, "spec.abort is set".into()));
    }
    let urgent = seen.urgent.as_ref()?;
    if !Lock::held_by(&seen.request).yields_to(Activity::UnplannedFailover) {
        return None;
    }
    Some((
        reason::ABORTED,
        format!("FailoverRequest {urgent} is unplanned, and goes first"),
    ))
}

/// Ends the request. Once the lock is released, the group starts each VM whose disks are not half restored.
fn end(stage: &Stage, journal: &Journal, reason: &'static str, problem: Problem) -> Next {
    let target = &stage.seen.target.cluster;
    let outcome = match journal.reason_of(POINT_RESTORED) {
        Some(WRITING) => format!(
            "Cluster {target} continues with the VMs that it has begun to restore, and starts none with half-restored disks. To repeat or undo the restore, create a new one"
        ),
        _ => format!("Nothing was restored. The group continues on {target} with its present data"),
    };
    Next::fail_in_place(Failure::new(reason, problem.advise(outcome)), Some(false))
}

/// Stays, with the disks promoted and the VMs off, until the disks hold the point.
pub(super) fn write_point(stage: &Stage, journal: &mut Journal) -> Option<Next> {
    let seen = stage.seen;
    let name = seen.request.point().filter(|_| is_pending(journal))?;
    let has_begun = journal.reason_of(POINT_RESTORED) == Some(WRITING);
    let ended = |journal: &Journal| {
        let (reason, cause) = interruption(seen)?;
        let problem = Problem::new("The restore was aborted", cause);
        Some(end(stage, journal, reason, problem))
    };
    if let Some(end) = ended(journal).filter(|_| !has_begun) {
        return Some(end);
    }
    let next = match all_primary(seen, &seen.target) {
        Err(problem) => Some(stage.wait(reason::IN_PROGRESS, problem, vec![])),
        Ok(()) if has_begun => stop_target(stage),
        Ok(()) => stop_target(stage).or_else(|| take_undo_point(stage, journal)),
    };
    let next = next.or_else(|| write(stage, journal, name))?;
    let Next::Wait(wait, mut steps) = next else {
        return Some(next);
    };
    if journal.deadline().is_none_or(|at| at <= stage.now) {
        let problem = timed_out(stage, wait.obstacle.problem);
        return Some(end(stage, journal, reason::BUDGET_EXCEEDED, problem));
    }
    // An abort must not leave some VMs with the order to write, and others without.
    if let Some(end) = ended(journal).filter(|_| steps.is_empty()) {
        return Some(end);
    }
    if has_begun
        && steps.is_empty()
        && let Some((resource, _)) = restores(seen).iter().find(|(_, it)| it.is_none())
    {
        let problem = Problem::new(format!("VM {} is not restored", resource.vm()), NO_ORDER);
        return Some(end(stage, journal, POINT_INCOMPLETE, problem));
    }
    // A lost source may return meanwhile.
    steps.extend(set_desired_state(&seen.source, DesiredState::Stopped));
    Some(Next::Wait(wait, steps))
}

/// Asks the target for the undo point, or withdraws that.
fn ask_for_undo_point(seen: &Observed, wanted: bool) -> Option<Step> {
    let (mirror, name) = (seen.target.mirror.present()?, seen.undo_point_name());
    let is_asked = meta::annotation(&mirror.metadata, record::TAKE) == name;
    let patch = json!({"metadata": {"annotations": {record::TAKE: wanted.then_some(name)}}});
    (is_asked != wanted).then(|| annotate(&seen.target, Annotated::Mirror, patch))
}

fn take_undo_point(stage: &Stage, journal: &mut Journal) -> Option<Next> {
    let seen = stage.seen;
    if let Some(problem) = behind(seen, Phase::Cloned) {
        return Some(end(stage, journal, POINT_INCOMPLETE, problem));
    }
    // There is no state to keep. The restore that left them so has its own undo point.
    if !half_restored(seen).is_empty() {
        return None;
    }
    let (name, fact) = (seen.undo_point_name(), "The present state is not kept");
    let cause = match &seen.undo_point {
        Seen::Present(State::Ready) => {
            journal.status_mut().undo_point = Some(name);
            return None;
        }
        Seen::Present(State::Failed(failure)) => {
            let cause = crate::message::without_command(&failure.message);
            let problem = Problem::new(fact, cause.trim_end_matches('.'));
            return Some(end(stage, journal, UNDO_POINT_FAILED, problem));
        }
        Seen::Unknown(why) => why.clone(),
        _ => {
            Cause::from("its snapshots are not ready").about(seen.mirror_ref(&seen.target.cluster))
        }
    };
    let line = format!("Keeping the present state as point {name}");
    advance(stage, journal, TAKING_UNDO_POINT, &format!("{line}."));
    let steps = Vec::from_iter(ask_for_undo_point(seen, true));
    Some(stage.progress(line, Problem::new(fact, cause), steps))
}

fn write(stage: &Stage, journal: &mut Journal, name: &str) -> Option<Next> {
    let seen = stage.seen;
    let Some(problem) = behind(seen, Phase::Written) else {
        let message = format!("Point {name} is restored.");
        advance(stage, journal, POINT_RESTORED, &message);
        return None;
    };
    let (mut marks, mut orders, mut done, mut total) = (Vec::new(), Vec::new(), 0_i64, 0_i64);
    for (resource, restore) in restores(seen) {
        let Some(mut restore) = restore else { continue };
        for disk in &restore.disks {
            done = done.saturating_add(disk.offset);
            total = total.saturating_add(disk.volume.size_bytes.max(disk.offset));
        }
        if restore.phase != Phase::Cloned {
            continue;
        }
        match seen.source.resource(&resource.vm()) {
            Seen::Present(peer) if !is_half_restored(peer) => {
                let object = Annotated::resource(peer);
                marks.push(annotate(&seen.source, object, mark(peer, Some(name))));
            }
            Seen::Unknown(why) if !unplanned::is(seen) => {
                let fault = access::unreadable(&seen.zone, &seen.source.cluster, &why);
                let problem = fault.problem("Cannot prepare the standby for the restore");
                return Some(stage.wait(reason::CLUSTER_UNREACHABLE, problem, vec![]));
            }
            _ => {}
        }
        restore.phase = Phase::Writing;
        orders.push(store(seen, resource, &restore));
    }
    let (target, done, total) = (&seen.target.cluster, done >> 20, total >> 20);
    let line = format!("Restoring point {name} on {target} ({done} of {total} MiB)");
    advance(stage, journal, WRITING, &format!("{line}."));
    // The writes reach the standby too, so it is marked first.
    marks.extend(orders);
    Some(stage.progress(line, problem, marks))
}

/// Keeps unused clones for as long as the request may run. When it ends they go at once, or else at their time.
pub(in crate::failover) fn upkeep(
    seen: &FailoverContext,
    journal: &Journal,
    now: Timestamp,
) -> Vec<Step> {
    let Some(reason) = journal.reason_of(POINT_RESTORED) else {
        return Vec::new();
    };
    let has_ended = journal.state().is_terminal(seen.request.spec.queue);
    let (deadline, mut steps) = (journal.deadline().unwrap_or(now), Vec::new());
    if has_ended || reason != TAKING_UNDO_POINT {
        steps.extend(ask_for_undo_point(seen, false));
    }
    for (resource, restore) in restores(seen) {
        if let Some(mut restore) = restore.filter(|it| it.phase < Phase::Writing)
            && (has_ended || restore.until < deadline + MARGIN / 2)
        {
            restore.until = if has_ended { now } else { deadline + MARGIN };
            steps.push(store(seen, resource, &restore));
        }
    }
    steps
}
