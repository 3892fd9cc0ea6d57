//! Unprotecting: the VM goes back to its own disks, everything that protection made is removed.
//! Nothing is taken for gone on a cluster that does not answer: while a peer is unreachable the
//! deletion waits, since an orphaned standby could be started by hand. `lost_site` has the exception.
//!
//! Both sides are checked before the VM stops. The source alone then gets it running again, and the standby is removed last.
//! A VM that is retired takes the same steps, but stays stopped. It and its disks are its owner's to delete.

mod last_copy;
pub mod own_disks;
pub(super) mod source_first;
pub mod turn;

use farshore_common::conditions::{self, Truth};
use farshore_common::{Cause, Note, ObjectRef, Problem, Seen};
use farshore_site_recovery_api::conditions::{
    request as condition, resource as resource_condition,
};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::{
    ProtectedVolume, ProtectionPhase, ProtectionRequestStatus,
};
use jiff::SignedDuration;
use serde_json::Value;

use super::context::{RequestContext, Which};
use super::downtime::{self, AFTER_FAULT, Stage, TIMEOUT};
use super::manifest::{disks, volumes};
use super::pair::{backing, backup, disk_labels, health, marks, report, resource, state};
use super::protect::rollback;
use super::replace_node::{self, MOVING_NODE};
use super::standby::lost_site;
use super::{Basis, Decision, DryRun, MOVING, Observed, Step, roles, settled, standby};
use crate::activity::{Activity, Running, Standing};
use crate::drbd::node::was_up_to_date;
use crate::{refs, run_state, vm};
use last_copy::{is_split, not_current};
use own_disks::restore;
use source_first::needs_only_source;

const BLOCKED: &str = "The request cannot be deleted yet";
const FAILOVER_ACTIVE: &str = "FailoverActive";

pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    decision.requeue = Some(MOVING);
    let phase = decision.status.phase;
    let obstacle = if phase.is_some_and(has_not_begun) {
        cannot_begin(ctx)
    } else if [ctx.s, ctx.t]
        .iter()
        .any(|side| side.mirrored.present() == Some(&true))
    {
        // A failover that began in the same instant may still stop and start the VM.
        failover(ctx)
    } else {
        None
    };
    if let Some((reason, told)) = obstacle {
        if reason == condition::WAITING_FOR_TURN && ctx.seen.lock.is_absent() {
            decision.requeue = Some(ctx.seen.removals.pause());
        }
        let truth = (condition::UNPROTECTED, Truth::False, reason);
        return ctx.wait(decision, truth, told);
    }
    let begins = phase != Some(ProtectionPhase::Unprotecting);
    // Written first: groups let go of the VM when they see it.
    decision.status.phase = Some(ProtectionPhase::Unprotecting);
    if begins {
        // Its time becomes the beginning of the VM's turn.
        conditions::remove(&mut decision.status.conditions, condition::UNPROTECTED);
        conditions::remove(&mut decision.status.conditions, condition::ROLLED_BACK);
        conditions::remove(&mut decision.status.conditions, condition::STRICT);
        conditions::remove(&mut decision.status.conditions, condition::RESTART_REQUIRED);
        conditions::remove(&mut decision.status.conditions, MOVING_NODE);
    }
    keep_current(ctx, decision);
    let machine = ctx.s.vm.present().filter(|_| ctx.s.unknown().is_none());
    let to_restart = machine.filter(|_| !ctx.retires());
    let down =
        to_restart.and_then(|machine| downtime::track(ctx, decision, machine, Stage::Stopped));
    if ctx.retires() {
        keep_stopped(ctx, decision);
    }
    if !begins {
        // A VM that never left its own disks waits for nothing.
        let is_untouched = |vm| !disks::is_swapped_in_part(vm, &decision.status.volumes);
        if !has_replica(ctx) && machine.is_some_and(is_untouched) {
            rollback::give_back(ctx, decision);
        }
        keep_writable(ctx, decision);
    }
    let mut reason = "Unprotecting";
    let wait = if begins {
        let step = Problem::new("Unprotecting the VM", "it leaves its groups first");
        Wait::Step(step.advise(if ctx.retires() {
            "Then it is stopped, and gets its own disks back"
        } else {
            "Then it is restarted on its own disks"
        }))
    } else if !decision.steps.is_empty() {
        let cause = ctx.about_vm(ctx.source, "this has not finished");
        Wait::Step(Problem::new("Giving the VM back to its owner", cause))
    } else if let Some((cluster, why)) = lost_site::awaited(ctx)
        && !needs_only_source(&ctx.seen.request, ctx.s)
    {
        reason = condition::CLUSTER_UNREACHABLE;
        let problem = ctx.unreachable(BLOCKED, cluster, why);
        let problem = problem.advise("Both clusters must be cleaned up");
        Wait::Blocked(problem.advise(lost_site::advice(ctx, cluster)))
    } else {
        match next(ctx, decision) {
            Ok(()) => {
                let step = decision.steps.first().and_then(|step| doing(ctx, step));
                // With the last step the request itself goes.
                let Some(step) = step else { return };
                Wait::Step(step)
            }
            Err(wait) => *wait,
        }
    };
    if let Some(machine) = to_restart.filter(|_| !begins) {
        end_downtime(ctx, decision, machine, down, &wait);
    }
    for type_ in [condition::PROTECTED, condition::UNPROTECTED] {
        match &wait {
            Wait::Step(step) => ctx.progress(decision, (type_, Truth::False, reason), step.clone()),
            Wait::Blocked(problem) => {
                ctx.wait(decision, (type_, Truth::False, reason), problem.clone())
            }
        }
    }
}

/// Drops the restart of a VM that we have stopped, so that no later step starts it. It still remembers its run strategy.
fn keep_stopped(ctx: &RequestContext, decision: &mut Decision) {
    conditions::remove(&mut decision.status.conditions, condition::VM_STOPPED);
    let why = ("keep it stopped", Basis::Everything);
    decision.edit_vm(ctx, ctx.source, why, |machine| {
        if vm::is_halted(machine) && downtime::awaits_restart(machine) {
            vm::annotate(machine, annotations::RESTART, None);
        }
    });
}

/// Lets the VM write while the removal waits: ends strict mode, and confirms the role of a node that has restarted.
fn keep_writable(ctx: &RequestContext, decision: &mut Decision) {
    resource::set_options(ctx, decision, ctx.source, |o| o.strict = false);
    if let Some(live) = ctx.s.resource.present()
        && let Some(asked) = live.status.as_ref().and_then(|s| s.role_asked_at.as_ref())
        && live.spec.role_confirmed_for.as_ref() != Some(asked)
        && let Some(epoch) = decision.status.role_epoch
    {
        resource::follow_side(ctx, decision, Which::Source, epoch, |_, _| {});
    }
}

/// Whether the VM still uses a replicated volume, be it only for its persistent state.
fn uses_drbd(ctx: &RequestContext, decision: &Decision, machine: &Value) -> bool {
    let volumes = &decision.status.volumes;
    let state = state::needs_export(ctx, volumes) && has_replica(ctx) && !ctx.discards_replica();
    state || disks::is_swapped_in_part(machine, volumes)
}

/// Whether the other side has ever held all of the VM's data. If not, deleting it loses nothing.
fn has_replica(ctx: &RequestContext) -> bool {
    let synced = ctx
        .seen
        .request
        .status
        .as_ref()
        .is_some_and(|s| s.last_in_sync_time.is_some());
    let first_source = ctx
        .s
        .resource
        .present()
        .is_none_or(|r| r.spec.initial_source);
    synced || !first_source || ctx.t.resource.present().is_some_and(was_up_to_date)
}

/// Starts a VM that was stopped for a removal which does not go on, on whichever disks it has now.
fn end_downtime(
    ctx: &RequestContext,
    decision: &mut Decision,
    machine: &Value,
    down: Option<(Stage, SignedDuration)>,
    wait: &Wait,
) {
    let swapped = uses_drbd(ctx, decision, machine);
    let stalls = swapped && matches!(wait, Wait::Step(_));
    let due = match down {
        Some((Stage::Stopped, lasted)) => lasted >= if stalls { TIMEOUT } else { AFTER_FAULT },
        // The second write of a start.
        _ => !vm::is_halted(machine) && downtime::awaits_restart(machine),
    };
    // A VM that gets its own disks back in this pass must not start with that write: DRBD still has them.
    if !due || decision.writes_vm(ctx.source) && !stalls {
        return;
    }
    if let (true, true, Wait::Step(step)) = (stalls, vm::is_halted(machine), wait) {
        // Or the VM would be stopped again at once.
        ctx.wait(
            decision,
            (condition::ROLLED_BACK, Truth::True, condition::ROLLED_BACK),
            step.clone(),
        );
    } else if stalls {
        return;
    }
    // The start takes the place of a step that stalls, and comes before all others.
    if stalls {
        decision.steps.clear();
    }
    let others = decision.steps.len();
    if swapped {
        resource::set_options(ctx, decision, ctx.source, |o| o.export_state = false);
        let labels = state::use_replicated(ctx, ctx.source, &decision.status.volumes);
        decision.steps.extend(labels.into_iter().flatten());
    }
    let why = ("start it again", Basis::Everything);
    decision.edit_vm(ctx, ctx.source, why, |new| {
        downtime::release(new, ctx.guest())
    });
    decision.steps.rotate_left(others);
}

/// What would keep the VM from running on its own disks, and can be known before it is stopped.
fn obstacle(ctx: &RequestContext) -> Option<(&'static str, Problem)> {
    if let Some(DryRun::Refused(cause)) = ctx.s.restore.present() {
        let cause = format!(
            "cluster {} would refuse the VM with its own disks: {cause}",
            ctx.source
        );
        let problem = Problem::new(BLOCKED, ctx.about_vm(ctx.source, cause))
            .advise("The VM is not stopped for it");
        return Some((condition::RESTORE_REFUSED, problem));
    }
    if let Some(held) = ctx.s.resource.present().and_then(crate::drbd::device_held) {
        let cause = health::Degradation::quoting("", ctx.source, ctx.s, &held.message).cause;
        let problem = Problem::new(BLOCKED, cause).advise("The VM is not stopped for it");
        return Some((condition::VOLUME_NOT_READY, problem));
    }
    let fault = health::fault(ctx.source, ctx.s).filter(|_| health::is_agent_down(ctx.s))?;
    let problem = Problem::new(BLOCKED, fault.cause)
        .advise("The VM is not stopped until its node agent is back");
    Some((condition::AGENT_NOT_READY, problem))
}

/// Whether a request can go without its pair being touched: the VM runs from its replicated disks, or may.
pub(crate) fn can_be_left(seen: &Observed, status: &ProtectionRequestStatus) -> bool {
    let side = seen.sides.get(&seen.request.spec.source_cluster);
    let moved =
        |vm: &Value| disks::is_swapped(vm, &status.volumes) && !downtime::awaits_restart(vm);
    let syncing = matches!(
        status.phase,
        Some(ProtectionPhase::Syncing | ProtectionPhase::CreatingDRBD)
    );
    status.phase.is_some_and(has_not_begun)
        || syncing && side.and_then(|s| s.vm.present()).is_none_or(moved)
}

/// Whether the VM still runs from its replicated disks, in its group.
pub(crate) fn has_not_begun(phase: ProtectionPhase) -> bool {
    use ProtectionPhase::{Degraded, FailingOver, Protected};
    matches!(phase, Protected | Degraded | FailingOver)
}

/// The failover or restore that holds the lock of the VM's group.
fn failover(ctx: &RequestContext) -> Option<(&'static str, Problem)> {
    let holder = ctx.blocker(Activity::Unprotect)?.holder?;
    let cause = Cause::from(format!(
        "ProtectionRequest {} is part of active FailoverRequest {holder}",
        ctx.request
    ))
    .about(ObjectRef::new("FailoverRequest", ctx.namespace(), &holder));
    Some((
        FAILOVER_ACTIVE,
        Problem::new(BLOCKED, cause).advise("The VM stays protected until that failover ends"),
    ))
}

/// The reason and the problem of a deletion that waits for an activity on the sites.
fn waits_for(ctx: &RequestContext, other: &Running) -> (&'static str, Problem) {
    if let Standing::Malformed { cluster, .. } = &other.standing {
        let problem = Problem::new(BLOCKED, ctx.about_resource(cluster, other.cause()));
        return (condition::VOLUME_NOT_READY, problem.advise(other.advice()));
    }
    let problem = Problem::new(BLOCKED, ctx.about_resource(ctx.source, other.cause()));
    match other.activity {
        Activity::HalfRestored => {
            let advice = format!(
                "Wait for the restore. To keep the disks as they are, remove the annotation {} from the DRBDResource",
                crate::drbd::restore::MARK
            );
            (
                farshore_site_recovery_api::restore::HALF_RESTORED,
                problem.advise(advice),
            )
        }
        Activity::MovePrimary => (MOVING_NODE, problem.advise(other.advice())),
        _ => (FAILOVER_ACTIVE, problem.advise(other.advice())),
    }
}

/// What keeps a removal from beginning: another activity, or a site of which nothing can be taken back. Until then the VM stays protected, so
/// that a request which was deleted by mistake does not cost the VM when its site is lost.
pub(crate) fn cannot_begin(ctx: &RequestContext) -> Option<(&'static str, Problem)> {
    if let Some((reason, problem)) = failover(ctx) {
        // The failover includes the VM for as long as it has this reason.
        if crate::waits_to_be_unprotected(&ctx.seen.request) {
            return Some((condition::WAITING_FOR_TURN, problem));
        }
        return Some((reason, problem));
    }
    let advice = |cluster: &str| match cluster == ctx.source {
        true => {
            "The VM stays protected until that site is back, and an unplanned failover still includes it"
        }
        false => "The VM stays protected, as far as possible, until that site is back",
    };
    if let Some((cluster, why)) = lost_site::awaited(ctx) {
        return Some((
            condition::CLUSTER_UNREACHABLE,
            ctx.unreachable(BLOCKED, cluster, why)
                .advise(advice(cluster))
                .advise(lost_site::advice(ctx, cluster)),
        ));
    }
    let (source, target) = (ctx.source, ctx.target);
    let epoch = roles::epoch_with(&ctx.seen.request, source);
    if settled::later(ctx, epoch).is_some_and(|(holder, _)| holder != source) {
        let cause = format!(
            "the hub has older data than its clusters, and would delete the disks on {target}, where the VM is assigned"
        );
        let advice = format!(
            "Create an unplanned failover of its group to {target}; that stops nothing there"
        );
        return Some((
            condition::HUB_BEHIND,
            Problem::new(BLOCKED, ctx.about_vm(target, cause)).advise(advice),
        ));
    }
    if is_split(ctx) && !ctx.discards_replica() && !lost_site::is_abandoned(ctx) {
        return Some((
            condition::SPLIT_BRAIN_DETECTED,
            ctx.choose_data(Problem::new(
                BLOCKED,
                "the VM is in split brain, and stays protected until its disks are in sync again",
            )),
        ));
    }
    if let Some(other) = ctx.blocker(Activity::Unprotect) {
        return Some(waits_for(ctx, &other));
    }
    let Some(node) = health::node(ctx.s).filter(|_| ctx.s.is_node_lost()) else {
        let refusal = lost_site::refusal(ctx, has_replica(ctx));
        return obstacle(ctx)
            .or(refusal.map(|why| (condition::CLUSTER_UNREACHABLE, why)))
            .or_else(|| Some((condition::WAITING_FOR_TURN, turn::awaited(ctx)?)));
    };
    let cause = Cause::of(refs::node(source, node), "is not reporting");
    Some((
        condition::NODE_LOST,
        Problem::new(BLOCKED, cause).advise(advice(source)),
    ))
}

/// What the other conditions say stays true while the pair is taken apart.
fn keep_current(ctx: &RequestContext, decision: &mut Decision) {
    let epoch = decision.status.role_epoch.unwrap_or(roles::FIRST_EPOCH);
    let health = health::of(ctx, &decision.status.volumes, epoch);
    report::progress(ctx, decision, &health);
    let text = "The standby is no longer updated: the request is being deleted.";
    let type_ = condition::STANDBY_IN_STEP;
    ctx.set(decision, type_, Truth::False, "Unprotecting", text);
    report::created(ctx, decision);
    let sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    let gone = sides.into_iter().find(|(_, s)| s.resource.is_absent());
    if let Some((cluster, _)) = gone {
        let text = format!(
            "DRBDResource {}/{} is gone from {cluster}: the request is being deleted.",
            ctx.vm.namespace, ctx.resource
        );
        let type_ = condition::DRBD_CREATED;
        ctx.set(decision, type_, Truth::False, "Unprotecting", text);
    }
}

/// The step that is being carried out; none for the last.
fn doing(ctx: &RequestContext, step: &Step) -> Option<Problem> {
    let vm = |line: String, cluster: &str| {
        Problem::new(line, ctx.about_vm(cluster, "this has not finished"))
    };
    Some(match step {
        Step::PatchVm {
            cluster, purpose, ..
        } => vm(
            format!("Updating the VM on {cluster} to {purpose}"),
            cluster,
        ),
        Step::CancelStart { cluster, .. } => vm(
            format!("Cancelling a pending start of the standby on {cluster}"),
            cluster,
        ),
        Step::DeleteVm { cluster } => vm(format!("Deleting the standby VM on {cluster}"), cluster),
        Step::DeleteResource { cluster } | Step::Release { cluster } => tearing_down(ctx, cluster),
        Step::PatchResource { cluster, .. }
        | Step::LabelPvc { cluster, .. }
        | Step::PatchClaimMetadata { cluster, .. } => vm(
            format!("Releasing the replicated disks on {cluster}"),
            cluster,
        ),
        Step::DeletePvc { cluster, .. } | Step::DeleteSecret { cluster } => Problem::new(
            format!("Deleting the PVCs and Secrets of this request on {cluster}"),
            "they still exist",
        )
        .run(format!(
            "kubectl --context {cluster} -n {} get pvc,secret",
            ctx.vm.namespace
        )),
        _ => return None,
    })
}

fn tearing_down(ctx: &RequestContext, cluster: &str) -> Problem {
    Problem::new(
        format!("Deleting the DRBDResource on {cluster}"),
        ctx.about_resource(cluster, "its node agent has not taken DRBD down"),
    )
}

/// Why the removal does not take its next step.
enum Wait {
    /// An earlier step is in progress.
    Step(Problem),
    /// Something needs the user.
    Blocked(Problem),
}

/// `Ok` when the next steps are in the decision, which had none before.
type Next = Result<(), Box<Wait>>;

fn in_progress<T>(step: Problem) -> Result<T, Box<Wait>> {
    Err(Box::new(Wait::Step(step)))
}

fn blocked<T>(cause: Cause, advice: String) -> Result<T, Box<Wait>> {
    Err(Box::new(Wait::Blocked(
        Problem::new(BLOCKED, cause).advise(advice),
    )))
}

/// Adds the next steps, from what is left.
fn next(ctx: &RequestContext, decision: &mut Decision) -> Next {
    let (source, target) = (ctx.source, ctx.target);
    let keep_or_discard = format!(
        "Nothing is deleted. To keep the data on {target}, set spec.sourceCluster to {target}, then start the VM there. To discard it permanently, set the annotation {} to \"true\"",
        annotations::GIVE_UP_COPY
    );
    for (cluster, side) in [(ctx.source, ctx.s), (ctx.target, ctx.t)] {
        if side.mirrored.present() == Some(&true) {
            return in_progress(
                Problem::new(
                    "Removing the VM from its group",
                    format!("a ProtectionGroup on {cluster} still lists it"),
                )
                .run(format!(
                    "kubectl --context {cluster} -n dr-{} get protectiongroups",
                    ctx.zone_name
                )),
            );
        }
    }
    let down = (ctx.s.vm.present()).filter(|_| needs_only_source(&ctx.seen.request, ctx.s));
    if let Some(machine) = down.filter(|_| ctx.t.unknown().is_some()) {
        return restart(ctx, decision, machine);
    }
    if lost_site::is_abandoned(ctx) {
        return without_standby(ctx, decision);
    }
    // Nothing is given back or removed on either side while the VM runs on the side that is to lose
    // its data, or while the side that is to keep its data does not have the newest.
    if ctx.s.vmi.present().is_some()
        && ctx.t.vmi.present().is_some()
        && downtime::halt_standby(ctx, decision)
    {
        // It was left by an unplanned failover and lives on. Nobody else stops it any more.
        return Ok(());
    }
    if !ctx.t.vmi.is_absent() {
        return blocked(
            ctx.about_vm(target, format!("the VM is running on {target}")),
            format!(
                "Stop it there. To keep what it wrote, first set spec.sourceCluster to {target}"
            ),
        );
    }
    // With its own disks back, the standby would start beside the source.
    if let Some(step) = standby::cancel_start(ctx) {
        decision.steps.push(step);
        return Ok(());
    }
    // The last steps delete the source's spare copies, and the standby's may stay.
    let is_back = |vm: &Value| !disks::is_swapped_in_part(vm, &decision.status.volumes);
    let is_ending = ctx.s.resource.is_absent()
        && ctx.t.resource.is_absent()
        && ctx.s.vm.present().is_some_and(is_back);
    let needed = decision
        .status
        .volumes
        .iter()
        .filter(|volume| !(is_ending && is_spare(ctx, volume)));
    if has_replica(ctx)
        && let Some(gone) = last_copy::only_on_standby(ctx, needed)
    {
        return blocked(
            ctx.about_resource(
                target,
                format!("{gone} on {source}, so {target} has the last replica of its data"),
            ),
            keep_or_discard,
        );
    }
    if let Some(state) = not_current(ctx, decision).filter(|_| has_replica(ctx)) {
        let cause = format!(
            "the disks on {source} are {state}, so data that only {target} has would be lost"
        );
        return blocked(
            ctx.about_resource(source, cause),
            format!("The deletion continues when they are UpToDate. {keep_or_discard}"),
        );
    }
    if let Some(machine) = down {
        return restart(ctx, decision, machine);
    }
    if replace_node::release_volumes(ctx, decision) {
        return in_progress(Problem::new(
            "Deleting the PersistentVolumes of the standby's earlier node",
            "they are still retained",
        ));
    }
    if let Seen::Present(machine) = &ctx.s.vm {
        restore_source(ctx, decision, machine)?;
    }
    if decision.steps.is_empty() {
        release_standby_vm(ctx, decision)?;
    }
    if decision.steps.is_empty() {
        tear_down(ctx, decision)?;
    }
    Ok(())
}

/// The whole removal on the source alone. Nothing is seen of the standby, so no step goes there.
fn without_standby(ctx: &RequestContext, decision: &mut Decision) -> Next {
    if let Some(problem) = lost_site::refusal(ctx, has_replica(ctx)) {
        return Err(Box::new(Wait::Blocked(problem)));
    }
    if let Some(machine) = ctx.s.vm.present() {
        restore_source(ctx, decision, machine)?;
    }
    if decision.steps.is_empty() {
        tear_down(ctx, decision)?;
    }
    if decision.steps.contains(&Step::RemoveFinalizer) {
        decision.notes.push(lost_site::note(ctx));
    }
    Ok(())
}

/// Gets a VM that we have stopped running on its own disks. Nothing on the standby is touched or waited for.
fn restart(ctx: &RequestContext, decision: &mut Decision, machine: &Value) -> Next {
    restore_source(ctx, decision, machine)?;
    if decision.steps.is_empty() {
        decision.steps.extend(resource::remove(ctx, ctx.source));
        start(ctx, decision);
    }
    if decision.steps.is_empty() {
        return in_progress(tearing_down(ctx, ctx.source));
    }
    Ok(())
}

/// Starts a VM that we have stopped, as soon as DRBD on its own side has released its disks.
fn start(ctx: &RequestContext, decision: &mut Decision) {
    if ctx.s.resource.is_absent() {
        let why = ("start it from its own disks", Basis::Everything);
        decision.edit_vm(ctx, ctx.source, why, |new| {
            downtime::release(new, ctx.guest())
        });
    }
}

/// Stops the VM, copies its persistent state back and gives it its own disks. No steps once it has them.
fn restore_source(ctx: &RequestContext, decision: &mut Decision, machine: &Value) -> Next {
    let (source, volumes) = (ctx.source, &decision.status.volumes.clone());
    if uses_drbd(ctx, decision, machine) {
        if let Some((_, problem)) = obstacle(ctx) {
            return Err(Box::new(Wait::Blocked(problem)));
        }
        let at_rest = run_state::is_at_rest(machine, ctx.guest());
        let exports = state::frontend(volumes).is_some() && !ctx.discards_replica();
        if exports && ctx.s.resource.is_absent() {
            return blocked(
                ctx.about_vm(source, format!("its TPM and EFI state cannot be copied back, because the DRBDResource on {source} is gone")),
                format!(
                    "To keep that state, set spec.sourceCluster to {}. To go on with the state from before the protection, set the annotation {} to \"true\"",
                    ctx.target,
                    annotations::GIVE_UP_COPY
                ),
            );
        }
        if resource::set_options(ctx, decision, source, |o| {
            o.export_state = exports && at_rest
        }) {
            return Ok(());
        }
        let failed = conditions::get(&decision.status.conditions, condition::ROLLED_BACK);
        if failed.is_some() && !at_rest && !ctx.discards_replica() {
            return blocked(
                ctx.about_resource(source, "the last attempt timed out, and the VM was started again (see the condition RolledBack)"),
                format!(
                    "Stop the VM to try again. To go on without its newest TPM and EFI state, set the annotation {} to \"true\"",
                    annotations::GIVE_UP_COPY
                ),
            );
        }
        if !at_rest {
            if downtime::stop_to_restore(ctx, decision) {
                return Ok(());
            }
            return in_progress(
                Problem::new(
                    format!("Stopping the VM on {source}"),
                    ctx.about_vm(source, "it is still running"),
                )
                .advise(if ctx.retires() {
                    "It stays stopped"
                } else {
                    "It is started again on its own disks"
                }),
            );
        }
        if exports && !state::is_copied(ctx.s, resource_condition::EXPORTED) {
            let cause = ctx.about_resource(source, "its node agent has not finished that");
            return in_progress(Problem::new(
                format!("Copying the TPM and EFI state back on {source}"),
                cause,
            ));
        }
        if let Some(DryRun::WithoutTemplates(cause)) = ctx.s.restore.present() {
            let message = format!(
                "The VM keeps its DataVolumes, but not their dataVolumeTemplates, which {source} refuses: {cause}"
            );
            decision
                .notes
                .push(Note::warning("TemplatesDropped", message));
        }
        if let Some(strategy) = run_state::withheld_strategy(machine) {
            let message = format!(
                "The VM is off and stays Halted, because its run strategy {strategy} would start it. Set that when you start the VM."
            );
            decision
                .notes
                .push(Note::warning("RunStrategyWithheld", message));
        }
    }
    decision
        .steps
        .extend(state::use_plain(ctx, source, volumes));
    restore(ctx, decision, source);
    Ok(())
}

/// Whether the source's claim of a volume is a copy, which the VM does not need once it is back on its own claims.
fn is_spare(ctx: &RequestContext, volume: &ProtectedVolume) -> bool {
    let is_copy = |machine: &Value| {
        let is_used = disks::uses(&disks::unprotected_volumes(machine), volume);
        // The original of a removed copy may have been on the destroyed site.
        let is_last =
            lost_site::is_abandoned(ctx) && backing::original(ctx, machine, volume).is_none();
        volumes::is_state(volume)
            || volumes::is_copy(&ctx.resource, &volume.pvc) && !is_used && !is_last
    };
    ctx.s.vm.present().is_some_and(is_copy)
}

/// Deletes the standby VM if the product made it; else gives it back its own disks.
fn release_standby_vm(ctx: &RequestContext, decision: &mut Decision) -> Next {
    let Seen::Present(standby) = &ctx.t.vm else {
        return Ok(());
    };
    let ours = disks::creator(standby) == Some(&ctx.owner());
    if ours && !ctx.keeps_standby() {
        if !vm::is_halted(standby) {
            return blocked(
                ctx.about_vm(
                    ctx.target,
                    format!("the standby VM on {} is not halted", ctx.target),
                ),
                "Stop it".into(),
            );
        }
        if !farshore_common::object::is_deleted(standby) {
            decision.steps.push(Step::DeleteVm {
                cluster: ctx.target.into(),
            });
            return Ok(());
        }
        return in_progress(Problem::new(
            format!("Deleting the standby VM on {}", ctx.target),
            ctx.about_vm(ctx.target, "it still exists"),
        ));
    }
    if disks::owner(standby) == Some(&ctx.owner()) {
        let labels = state::use_plain(ctx, ctx.target, ctx.seen.request.volumes());
        decision.steps.extend(labels);
        restore(ctx, decision, ctx.target);
    }
    Ok(())
}

/// Removes the pair, then what stood behind it, then starts the VM and lets the request go.
fn tear_down(ctx: &RequestContext, decision: &mut Decision) -> Next {
    let mut left = Vec::new();
    // The target's first: `not_current` goes by that.
    for (cluster, side) in [(ctx.target, ctx.t), (ctx.source, ctx.s)] {
        decision.steps.extend(resource::remove(ctx, cluster));
        left.extend(side.resource.present().map(|_| cluster));
    }
    start(ctx, decision);
    if !decision.steps.is_empty() {
        return Ok(());
    }
    if let Some(cluster) = left.first() {
        return in_progress(tearing_down(ctx, cluster));
    }
    if ctx.s.vm.present().is_some_and(downtime::awaits_restart) {
        let cause = ctx.about_vm(
            ctx.source,
            "it gets its run strategy back when its instance exists",
        );
        return in_progress(Problem::new(
            format!("Starting the VM on {}", ctx.source),
            cause,
        ));
    }
    let mut steps = Vec::new();
    for volume in (ctx.seen.request.all_volumes()).chain(ctx.seen.request.leaving()) {
        if is_spare(ctx, volume) {
            steps.extend(backing::delete(ctx, ctx.source, &volume.pvc));
        }
    }
    if !ctx.keeps_standby() {
        for name in ctx.t.pvcs.keys() {
            if let Some(note) = last_copy::kept(ctx, name) {
                decision.notes.push(note);
                continue;
            }
            // The owner's VM on this side has a use for its copy of a claim that is gone.
            let named = ctx.t.vm.present().is_some_and(|vm| {
                volumes::plan(vm)
                    .iter()
                    .any(|p| p.claim.as_ref() == Some(name) && p.fate == volumes::Fate::Copied)
            });
            steps.extend(backing::delete(ctx, ctx.target, name).filter(|_| !named));
        }
    }
    steps.extend(disk_labels::forget(ctx, &steps));
    steps.extend(backup::remove(ctx, &steps));
    steps.extend(marks::release_all(ctx, &steps));
    for (cluster, side) in [(ctx.source, ctx.s), (ctx.target, ctx.t)] {
        if side.secret.present().is_some() {
            steps.push(Step::DeleteSecret {
                cluster: cluster.into(),
            });
        }
    }
    if steps.is_empty() && ctx.seen.is_listed_by_rule {
        let step = Problem::new(
            "Removing the VM from its group",
            "spec.members still lists it",
        );
        return in_progress(step.run(format!(
            "kubectl -n {} get protectiongroups",
            ctx.namespace()
        )));
    }
    if steps.is_empty() && turn::awaits_guest(ctx) {
        let cause = ctx.about_vm(ctx.source, "the next VM is restarted when it is ready");
        return in_progress(Problem::new(
            format!("Starting the VM on {}", ctx.source),
            cause,
        ));
    }
    if steps.is_empty() {
        steps.push(Step::RemoveFinalizer);
    }
    decision.steps.extend(steps);
    Ok(())
}
