//! What a restore adds to a failover: clones of the point at the end of `Validating`, and the replacement of the disks at the
//! beginning of `StartingOnTarget`. The reason of the condition `PointRestored` records how far it is.

pub(in crate::failover) mod keep_stopped;

use farshore_common::conditions::{self, Truth};
use farshore_common::{Problem, progress, words};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::restore::{
    CLONED, CLONING, POINT_INCOMPLETE, POINT_NOT_FOUND, POINT_RESTORED, WRITING,
};
use jiff::{SignedDuration, Timestamp};

use super::{Next, Stage, set_desired_state, timed_out};
use crate::activity::{Activity, Lock};
use crate::drbd::restore::{
    Delay, Order, Phase, Restore, awaits_resync, is_half_restored, undo_point,
};
use crate::failover::context::FailoverContext;
use crate::failover::evidence::{all_primary, group_reports, is_in_sync};
use crate::failover::journal::{Failure, Journal, VMS_LEFT_OUT};
use crate::failover::observed::Observed;
use crate::failover::restore_scope::Scope;
use crate::failover::step::{Annotated, Step};
use crate::failover::unplanned;
use crate::points::contents::{Contents, RESTORE_FROM};
use crate::points::record;
use crate::zone::access;

/// How long clones outlast the request's deadline. It covers the difference between the clocks.
const MARGIN: SignedDuration = SignedDuration::from_mins(5);
/// How long the point is kept from expiring. That is renewed until the clones exist.
const PIN: SignedDuration = SignedDuration::from_hours(1);
const NO_ORDER: &str = "it has no clones of its present disks";

fn annotate(seen: &Observed, object: Annotated, patch: serde_json::Value) -> Step {
    let cluster = seen.target.cluster.clone();
    Step::Annotate {
        cluster,
        object,
        patch,
    }
}

fn store(seen: &Observed, resource: &DRBDResource, restore: &Restore) -> Step {
    annotate(seen, Annotated::resource(resource), restore.patch(resource))
}

/// The members' resources on the target, each with its restore if that is this request's and still has its disks.
fn restores<'a>(seen: &'a FailoverContext) -> Vec<(&'a DRBDResource, Option<Restore>)> {
    let all = seen.vms.iter();
    let all = all.filter_map(|m| seen.target.resource(&m.vm).present().copied());
    all.map(|it| {
        (
            it,
            Restore::of(it)
                .filter(|r| r.request == seen.uid() && !r.has_lost_a_disk(it) && !r.is_withdrawn()),
        )
    })
    .collect()
}

/// Why the first VM that has not reached a phase is behind.
fn behind(seen: &FailoverContext, phase: Phase) -> Option<Problem> {
    let mut all = restores(seen).into_iter();
    let (resource, restore) =
        all.find(|(_, it)| it.as_ref().is_none_or(|it| it.phase() < phase))?;
    let vm = resource.vm();
    let fact = match phase {
        Phase::Swapped => format!("VM {vm} is not restored"),
        _ => format!("The point of VM {vm} is not cloned"),
    };
    let Some(restore) = restore else {
        return Some(Problem::new(fact, NO_ORDER));
    };
    let is_attaching = restore.phase() == Phase::Cloning && restore.has_clones();
    let reached = restore.phase();
    let cause = match (restore.placement.delay, restore.agent.error) {
        (_, Some(cause))
        | (Some(Delay::Waiting(cause) | Delay::Error(cause) | Delay::Failed(cause)), None) => cause,
        (None, None) if is_attaching => "its node has not attached and read the clones".into(),
        (None, None) => "its node agent or its workload manager has not finished".into(),
    };
    let namespace = match reached {
        Phase::Cloning => record::NAMESPACE,
        _ => &vm.namespace,
    };
    let command = words::kubectl(&seen.target.cluster, namespace, "get events");
    Some(Problem::new(fact, cause).run(command))
}

/// Until when a site keeps the clones of a request with this deadline. A hold can put that at the end of time.
fn kept_until(deadline: Timestamp) -> Timestamp {
    deadline.checked_add(MARGIN).unwrap_or(deadline)
}

/// Lets a default timeout run from the last moment at which the storage may have been copying a clone.
fn allow_for_clones(stage: &Stage, journal: &mut Journal) {
    let all = restores(stage.seen).into_iter().filter_map(|(_, it)| it);
    let all = Vec::from_iter(all);
    let is_copying = |it: &Restore| {
        it.phase() == Phase::Cloning
            && it.agent.error.is_none()
            && matches!(it.placement.delay, None | Some(Delay::Waiting(_)))
    };
    if all.iter().any(is_copying) {
        let sizes = all.iter().flat_map(Restore::clones).map(|(_, it)| it.bytes);
        let bytes = sizes.fold(0, i64::saturating_add);
        let at = progress::last_clone_progress(stage.since, bytes, stage.now);
        journal.progressed(stage.seen, at);
    }
}

/// Records a step. Each has the whole timeout.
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

/// Stays, with production running, until the target has clones that can replace the disks.
pub(super) fn clone_point(stage: &Stage, journal: &mut Journal) -> Option<Next> {
    let seen = stage.seen;
    let (name, target) = (seen.request.point()?, &seen.target.cluster);
    let fact = format!("Cannot restore point {name}");
    let fail =
        |reason, cause: String| Some(stage.fail_or_roll_back(reason, Problem::new(&fact, cause)));
    if let Some((reason, cause)) = interruption(seen) {
        return fail(reason, cause);
    }
    if let Some(why) = seen.point.unknown() {
        let problem = access::unreadable(&seen.zone, target, why).problem(fact.as_str());
        return Some(stage.wait(reason::CLUSTER_UNREACHABLE, problem, vec![]));
    }
    let Some(problem) = behind(seen, Phase::Cloned) else {
        let message = format!("Point {name} is cloned on {target}.");
        advance(stage, journal, CLONED, &message);
        return None;
    };
    let Some(point) = seen.point.present() else {
        return fail(POINT_NOT_FOUND, format!("{target} no longer has it"));
    };
    let mut steps = match ask_for_clones(stage, journal, name, point) {
        Ok(steps) => steps,
        Err(cause) => return fail(POINT_INCOMPLETE, cause),
    };
    if record::pinned_by(&point.config_map, seen.uid()) < Some(stage.now + PIN / 2) {
        let pin = record::pin(&point.config_map, seen.uid(), Some(stage.now + PIN));
        let object = Annotated::Point(record::id(seen.group_name(), name));
        steps.insert(0, annotate(seen, object, pin));
    }
    allow_for_clones(stage, journal);
    Some(stage.progress(format!("Cloning point {name} on {target}"), problem, steps))
}

/// The steps that give each member its record, or why the point cannot be restored.
fn ask_for_clones(
    stage: &Stage,
    journal: &mut Journal,
    name: &str,
    point: &Contents,
) -> Result<Vec<Step>, String> {
    let seen = stage.seen;
    let scope = Scope::new(seen.whole, point)?;
    let left_out = scope.left_out();
    if !left_out.is_empty() {
        journal.fact(VMS_LEFT_OUT, Truth::True, "NotRestored", left_out.trim());
    }
    if !seen.vms.iter().any(|it| scope.restores(&it.vm)) {
        return Err("it has no VM of the group".into());
    }
    let (mut steps, mut has_disks) = (Vec::new(), false);
    for (resource, stored) in restores(seen) {
        if let Some(stored) = stored {
            if let Some(Delay::Failed(cause)) = stored.placement.delay {
                return Err(format!("for VM {}, {cause}", resource.vm()));
            }
            has_disks |= !stored.disks.is_empty();
            continue;
        }
        let disks = scope.disks(resource)?;
        has_disks |= !disks.is_empty();
        // Only its record leads to the clones of an earlier restore, so that ends first.
        if Restore::of(resource).is_some_and(|it| it.phase() < Phase::Resyncing) {
            steps.extend(withdraw_earlier(stage, resource));
            continue;
        }
        let until = kept_until(stage.deadline);
        let restore = Restore::new(seen.uid(), seen.group_name(), name, disks, until);
        steps.push(store(seen, resource, &restore));
    }
    if !has_disks {
        return Err(format!(
            "it has none of the group's present disks. To overwrite a disk that was replaced, annotate its PVC on {} with {RESTORE_FROM}={name}",
            seen.target.cluster
        ));
    }
    Ok(steps)
}

/// Ends the restore of an earlier request, unless the site is about to finish it.
fn withdraw_earlier(stage: &Stage, resource: &DRBDResource) -> Option<Step> {
    let earlier = Restore::active(resource, stage.now)?;
    if earlier.phase() == Phase::Detached
        || earlier.is_due(resource) && earlier.agent.error.is_none()
    {
        return None;
    }
    let object = Annotated::resource(resource);
    Some(annotate(stage.seen, object, earlier.withdrawal(resource)))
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
        Some(CLONING | CLONED | WRITING)
    )
}

/// Clones can take hours, so a restore releases the lock when asked, also after the role change.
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

/// Whether a site has failed to carry out the order, and no disk was changed. The request then withdraws it when it ends.
fn cannot_begin(seen: &FailoverContext) -> bool {
    let all = Vec::from_iter(restores(seen).into_iter().filter_map(|(_, it)| it));
    let ordered = || all.iter().filter_map(|it| Some((it, it.order()?)));
    ordered().all(|(it, order)| it.phase() < Phase::Detached && !order.was_half_restored)
        && ordered().any(|(it, _)| it.agent.error.is_some() || it.placement.delay.is_some())
}

/// Ends the request. Once the lock is released, the group starts each VM whose disks are not half restored.
fn end(stage: &Stage, journal: &Journal, reason: &'static str, problem: Problem) -> Next {
    let target = &stage.seen.target.cluster;
    let outcome = match journal.reason_of(POINT_RESTORED) {
        _ if stage.keeps_stopped(reason) => String::new(),
        Some(WRITING) if !cannot_begin(stage.seen) => format!(
            "Cluster {target} continues with the VMs that it has begun to restore, and starts none with half-restored disks. To repeat or undo the restore, create a new one"
        ),
        _ => format!(
            "Nothing was restored, and {} continues on {target} with its present data",
            stage.seen.subject()
        ),
    };
    Next::fail_in_place(Failure::new(reason, problem.advise(outcome)), Some(false))
}

/// Stays, with the disks promoted and the VMs off, until the VMs may start on the point.
pub(super) fn before_the_start(stage: &Stage, journal: &mut Journal) -> Option<Next> {
    let name = stage.seen.request.point()?;
    if is_pending(journal)
        && let Some(next) = replace_disks(stage, journal, name)
    {
        return Some(next);
    }
    keep_stopped::start_group(&Stage::new(stage.seen, journal, stage.now))
}

fn replace_disks(stage: &Stage, journal: &mut Journal, name: &str) -> Option<Next> {
    let seen = stage.seen;
    let has_begun = journal.reason_of(POINT_RESTORED) == Some(WRITING);
    let ended = |journal: &Journal| {
        if let Some((reason, cause)) = interruption(seen) {
            let problem = Problem::new("The restore was aborted", cause);
            return Some(end(stage, journal, reason, problem));
        }
        let (vm, cause) = restores(seen).into_iter().find_map(|(resource, it)| {
            match it.map(|it| (it.phase(), it.placement.delay)) {
                None => Some((resource.vm(), NO_ORDER.to_owned())),
                Some((phase, Some(Delay::Failed(cause)))) if phase < Phase::Detached => {
                    Some((resource.vm(), cause))
                }
                Some(_) => None,
            }
        })?;
        let problem = Problem::new(format!("VM {vm} is not restored"), cause);
        Some(end(stage, journal, POINT_INCOMPLETE, problem))
    };
    if !has_begun && let Some(end) = ended(journal) {
        return Some(end);
    }
    allow_for_clones(stage, journal);
    let next = wait_to_order(stage, has_begun).or_else(|| order(stage, journal, name))?;
    let Next::Wait(wait, mut steps) = next else {
        return Some(next);
    };
    if journal.deadline().is_none_or(|at| at <= stage.now) {
        let problem = timed_out(stage, wait.obstacle.problem);
        return Some(end(stage, journal, reason::BUDGET_EXCEEDED, problem));
    }
    // An abort must not leave some VMs with the order, and others without.
    if steps.is_empty()
        && let Some(end) = ended(journal)
    {
        return Some(end);
    }
    // A lost source may return meanwhile.
    steps.extend(set_desired_state(&seen.source, DesiredState::Stopped));
    Some(Next::Wait(wait, steps))
}

/// Stays until every VM can get the order. DRBD goes down with the order, so from then on its role is not waited for.
fn wait_to_order(stage: &Stage, has_begun: bool) -> Option<Next> {
    let seen = stage.seen;
    let is_read = restores(seen).len() == seen.vms.len();
    if !(has_begun && is_read) {
        let problem = all_primary(seen, &seen.target).err();
        if let Some(problem) = problem.or_else(|| behind(seen, Phase::Cloned)) {
            return Some(stage.wait(reason::IN_PROGRESS, problem, vec![]));
        }
    }
    if !has_begun && let Some(problem) = catching_up(seen) {
        return Some(stage.wait(reason::IN_PROGRESS, problem, vec![]));
    }
    stop_target(stage)
}

/// DRBD promotes a disk that is still receiving the source's last writes, as after a restart of its node. To replace it then
/// would leave an inconsistent undo point, and a split brain.
fn catching_up(seen: &FailoverContext) -> Option<Problem> {
    if unplanned::is(seen) {
        return None;
    }
    seen.vms.iter().find_map(|member| {
        let state = seen.target.status(&member.vm)?.disk_state?;
        (state != DiskState::UpToDate).then(|| {
            let fact = format!("The disks of VM {} are not in sync", member.vm);
            Problem::new(fact, format!("they are {state} on {}", seen.target.cluster))
        })
    })
}

/// Gives each VM the order, and stays until its disks are replaced.
fn order(stage: &Stage, journal: &mut Journal, name: &str) -> Option<Next> {
    let seen = stage.seen;
    let Some(problem) = behind(seen, Phase::Swapped) else {
        let message = format!("Point {name} is restored.");
        advance(stage, journal, POINT_RESTORED, &message);
        return None;
    };
    let undo = Some(undo_point(seen.uid()));
    // Also after a restore that has stopped half way. Its undo point lacks the disks that it did not reach, and what the
    // other VMs have written since.
    if journal.reason_of(POINT_RESTORED) != Some(WRITING) && !seen.request.skips_undo_point() {
        journal.status_mut().undo_point.clone_from(&undo);
    }
    let all = restores(seen).into_iter();
    let all = Vec::from_iter(all.filter_map(|(resource, it)| Some((resource, it?))));
    let all_disks = all.iter().map(|(_, it)| it.disks.len()).sum();
    // Only force admits disks that are inconsistent or from different moments.
    let is_partial = unplanned::is(seen) && seen.request.spec.force
        || seen.members.len() < seen.whole.members.len()
        || (all.iter()).any(|(of, it)| {
            let was_half_restored = match it.order() {
                Some(order) => order.was_half_restored,
                None => is_half_restored(of),
            };
            was_half_restored || it.disks.len() < of.spec.volumes.len()
        });
    let (mut steps, mut done) = (Vec::new(), 0);
    for (resource, mut restore) in all {
        if restore.phase() >= Phase::Swapped {
            done += restore.disks.len();
        } else if restore.order().is_none() {
            restore.order = Some(Order {
                epoch: resource.spec.role_epoch,
                keeps_disks: journal.status().undo_point == undo,
                all_disks,
                is_partial,
                was_half_restored: is_half_restored(resource),
            });
            steps.push(store(seen, resource, &restore));
        }
    }
    let (target, total) = (&seen.target.cluster, words::count(all_disks, "disk"));
    let line = format!("Restoring point {name} on {target} ({done} of {total})");
    advance(stage, journal, WRITING, &format!("{line}."));
    Some(stage.progress(line, problem, steps))
}

/// Stays while a member's status is from before the swap. Whoever waits for Protected next must wait for the resync.
pub(super) fn wait_for_reports(stage: &Stage) -> Option<Next> {
    let seen = stage.seen;
    if seen.request.point().is_none() || stage.now >= stage.deadline {
        return None;
    }
    let outdated = seen.vms.iter().find(|member| {
        let phase = member.request.and_then(|it| it.status.as_ref()?.phase);
        phase == Some(ProtectionPhase::Protected)
            && (seen.target.resource(&member.vm).present()).is_some_and(|it| awaits_resync(it))
            && !is_in_sync(seen, &member.vm)
    })?;
    let fact = format!("The resync of VM {} is not reported", outdated.vm);
    let problem = Problem::new(fact, "its ProtectionRequest is still Protected");
    Some(stage.progress("Beginning the resync".into(), problem, vec![]))
}

/// Keeps unused clones for as long as the request may run. When it ends they go at once, or else at their time.
pub(in crate::failover) fn upkeep(
    seen: &FailoverContext,
    journal: &Journal,
    now: Timestamp,
) -> Vec<Step> {
    if journal.reason_of(POINT_RESTORED).is_none() {
        return Vec::new();
    }
    let has_ended = journal.state().is_terminal(seen.request.spec.queue);
    if has_ended && cannot_begin(seen) {
        let withdraw = |(resource, restore): (&DRBDResource, Option<Restore>)| {
            Some(annotate(
                seen,
                Annotated::resource(resource),
                restore?.withdrawal(resource),
            ))
        };
        return restores(seen).into_iter().filter_map(withdraw).collect();
    }
    let (until, mut steps) = (kept_until(journal.deadline().unwrap_or(now)), Vec::new());
    for (resource, restore) in restores(seen) {
        if let Some(mut restore) =
            restore.filter(|it| it.order().is_none() && it.phase() <= Phase::Cloned)
            && (has_ended || restore.until < until - MARGIN / 2)
        {
            restore.until = if has_ended { now } else { until };
            steps.push(store(seen, resource, &restore));
        }
    }
    steps
}
