//! The phases Protected, Degraded and FailingOver: keeps the DRBD pair in line with its request, and the standby VM with
//! its source.

pub mod drain;
pub(super) mod lost_node;
mod monthly;
pub(super) mod strict;
pub(super) mod verify;

use farshore_common::conditions::{self, Truth};
use farshore_common::object::is_deleted;
use farshore_common::words::{self};
use farshore_common::{Note, Problem, Seen};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::{DiskState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::context::{RequestContext, Which};
use super::disk_edit::join;
use super::manifest::{disk_io, disks};
use super::pair::drbd_volumes;
use super::pair::health::{self, Health};
use super::pair::turn::Work;
use super::pair::{backing, backup, block_tracking, disk_labels, marks, resource, state, tls};
use super::pair::{report, shared_storage};
use super::protect::{interrupted, validate};
use super::standby::{dependencies, lost_site, namespace, recoverable};
use super::{
    Basis, Decision, MOVING, Observed, Step, WAITING, replace_node, roles, standby, two_instances,
};
use crate::activity::Activity;
use crate::drbd::restore::{Phase, Restore, STANDBY_PREDATES_RESTORE};
use crate::placement::BYPASS_CLEARED;
use crate::{binding, run_state};
use farshore_site_recovery_api::conditions::resource::BYPASSED;
use kube::ResourceExt;

/// The work that lacks only its turn, for which [`Observed::others_at_work`] must be read.
pub fn awaited_turn(seen: &Observed, now: jiff::Timestamp) -> Option<Work> {
    let ctx = RequestContext::new(seen, now).ok()?;
    if tls::awaits_turn(&ctx) {
        return Some(Work::TlsSwitch);
    }
    monthly::is_due(&ctx).then_some(Work::Verification)
}

pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    decision.requeue = Some(MOVING);
    if interrupted::end(ctx, decision) {
        return;
    }
    let old = decision.status.role_epoch.unwrap_or(roles::FIRST_EPOCH);
    let flips = decision.status.target_cluster.as_deref() == Some(ctx.source);
    let epoch = if flips { old + 1 } else { old };
    let (flips, epoch) = match later(ctx, epoch) {
        None => (flips, epoch),
        // What fits the request is taken over.
        Some((holder, later)) if holder == ctx.source => {
            decision.status.role_epoch = Some(later);
            (false, later)
        }
        Some(later) => return overtaken(ctx, decision, later, epoch),
    };
    decision.status.target_cluster = Some(ctx.target.into());
    validate::report_valid(ctx, decision);
    let mut health = health::of(ctx, &decision.status.volumes, epoch);
    let recorded = health::bypass(ctx.source, ctx.s).or_else(|| health::bypass(ctx.target, ctx.t));
    decision.status.bypassed |= recorded.is_some();
    let instance = ctx.s.vmi.present();
    let beside = instance.is_some_and(|i| disks::runs_beside(i, &decision.status.volumes));
    match ctx.s.vm.present() {
        Some(vm) if beside || !disks::is_swapped_in_part(vm, &decision.status.volumes) => {
            decision.status.bypassed |= ctx.s.vmi.present().is_some();
            health.bypassed(ctx.about_vm(
                ctx.source,
                format!(
                    "the VM on {} uses other disks than the replicated ones",
                    ctx.source
                ),
            ));
        }
        Some(vm) => {
            // One without our marks was made anew by hand: what it ran from until now, nobody knows.
            decision.status.bypassed |= disks::owner(vm).is_none();
            if decision.status.bypassed && !flips {
                resync_after_bypass(ctx, decision, &mut health, epoch);
            }
        }
        // Nothing is said of a VM that nobody sees: the copy may be all that is left.
        None => {}
    }
    let replicates_state = state::frontend(&decision.status.volumes).is_some();
    if let Some(claim) =
        state::unreplicated(ctx, &decision.status.volumes).filter(|_| replicates_state && !flips)
    {
        let cause = format!(
            "the VM keeps its TPM and EFI state in PersistentVolumeClaim {claim}, which is not the replicated one"
        );
        health.bypassed(ctx.about_vm(ctx.source, cause));
    }
    shared_storage::report(ctx, decision, &mut health);
    let mut joins = None;
    if flips {
        join::leave_behind(ctx, decision, &mut health);
        // A new epoch begins. It is written before any role is touched.
        decision.status.role_epoch = Some(epoch);
        decision.status.phase = Some(ProtectionPhase::FailingOver);
        standby::change_sides(ctx, decision);
        standby::hand_over(ctx, decision);
    } else {
        if ctx.t.secret.is_absent() || ctx.s.secret.is_absent() {
            // Deleted by hand: nobody notices until a node must configure DRBD anew, and then it is too late.
            decision.steps.push(Step::ShareSecret);
        }
        replace_target(ctx, decision, &mut health, epoch);
        let views = drbd_volumes::missing_views(ctx, &decision.status.volumes);
        decision.steps.extend(views);
        let grown = drbd_volumes::grown_views(ctx, &decision.status.volumes);
        decision.steps.extend(grown);
        resource::follow(ctx, decision, epoch, |which, live, options| {
            options.strict = strict::is_in_force(ctx, &health, epoch, which, live);
            drain::set_options(ctx, which, live, options);
            options.verify = verify::run(ctx, which);
            options.difference = verify::difference(ctx, which, live);
            options.shares_storage = shared_storage::is_found(ctx);
        });
        verify::report(ctx, decision);
        follow_restore(ctx, decision, &health);
        for cluster in [ctx.source, ctx.target] {
            let labels = state::use_replicated(ctx, cluster, &decision.status.volumes);
            decision.steps.extend(labels.into_iter().flatten());
        }
        decision.steps.extend(drbd_volumes::reports(ctx, &health));
        if ctx.keeps().is_some() && !health.split_brain && health.connected == Some(true) {
            let annotation = annotations::RESOLVE_SPLIT_BRAIN;
            decision.steps.push(Step::Forget { annotation });
        }
        if ctx.discards_replica() {
            // It is for one deletion that waits for it: one that is left over would cost a copy some day.
            let annotation = annotations::GIVE_UP_COPY;
            decision.steps.push(Step::Forget { annotation });
            let message = format!(
                "Removed the annotation {annotation}: it applies only while the deletion of this request waits for it."
            );
            decision
                .notes
                .push(Note::normal("GiveUpCopyForgotten", message));
        }
        lost_site::forget_unused(ctx, decision);
        interrupted::finish_standby(ctx, decision);
        standby::keep(ctx, decision, epoch);
        replace_node::decide(ctx, decision, &mut health, epoch);
        lost_node::report(ctx, decision);
        // A move that begins in this decision has no record yet.
        if !replace_node::begins(decision) {
            grow(ctx, decision, &mut health);
            joins = join::decide(ctx, decision, &mut health);
        }
        mark_again(ctx, decision);
        report::unreplicated_volumes(ctx, decision);
        two_instances::stop_stray(ctx, decision);
    }
    let before = conditions::get(&decision.status.conditions, condition::SPLIT_BRAIN).cloned();
    report::progress(ctx, decision, &health);
    report_choice(ctx, decision, before);
    report::created(ctx, decision);
    report::phase(ctx, decision, &health, epoch, joins.as_deref());
    if (decision.status.leaving.is_some() || ctx.has_waited.get()) && health.trouble.is_none() {
        decision.requeue = Some(MOVING);
    }
    report::skew(ctx, decision, flips);
    report_restore(ctx, decision, flips || health.in_sync);
    drain::report(ctx, decision);
    if !flips {
        super::pair::node_storage::report(ctx, decision);
        strict::report(ctx, decision, &health);
        strict::report_restart(ctx, decision);
        tls::report(ctx, decision);
        block_tracking::report(ctx, decision);
        if let Some(dependencies) = dependencies::decide(ctx, decision) {
            recoverable::report(ctx, decision, &dependencies);
        }
        if ctx.t.resource.present().is_some() {
            decision.steps.extend(namespace::follow(ctx));
            decision.steps.extend(namespace::annotate(ctx));
        }
        backup::follow(ctx, decision);
        disk_labels::follow(ctx, decision);
        // Last, because it conflicts with any other write to the standby, and must hold up no other step.
        decision.steps.extend(standby::cancel_start(ctx));
    }
}

/// The replica of a half-written disk is half restored too, until it is in sync with a complete one.
fn follow_restore(ctx: &RequestContext, decision: &mut Decision, health: &Health) {
    if let (Some(primary), Some(standby)) = (ctx.s.resource.present(), ctx.t.resource.present()) {
        decision.edit_resource(ctx, ctx.target, Basis::Everything, |desired| {
            crate::migrate::restore::follow_mark(
                primary,
                standby,
                health.in_sync,
                ctx.now,
                desired,
            );
        });
    }
}

/// Until its resync begins, the standby looks usable, with the data that a restore has replaced. The hub keeps that fact,
/// because it matters when the restored site is lost.
fn report_restore(ctx: &RequestContext, decision: &mut Decision, is_over: bool) {
    if is_over {
        return conditions::remove(&mut decision.status.conditions, STANDBY_PREDATES_RESTORE);
    }
    let restore = ctx.s.resource.present().and_then(Restore::of);
    if let Some(restore) =
        restore.filter(|it| matches!(it.phase(), Phase::Swapped | Phase::Resyncing))
    {
        let message = format!(
            "Point {} was restored on {}. The VM has one copy until {} is resynced.",
            restore.point, ctx.source, ctx.target
        );
        ctx.set(
            decision,
            STANDBY_PREDATES_RESTORE,
            Truth::True,
            condition::RESYNCING,
            message,
        );
    }
}

/// Marks a VM that has lost our marks, or was made anew by hand: by them everybody knows that it is protected, and which
/// disks are its own. Its disks also follow strict mode here.
fn mark_again(ctx: &RequestContext, decision: &mut Decision) {
    let Some(machine) = ctx.s.vm.present() else {
        return;
    };
    let owner = ctx.owner();
    let others = disks::owner(machine).is_some_and(|o| *o != owner);
    if others || !disks::is_swapped(machine, &decision.status.volumes) {
        return;
    }
    // A change of the run state in this decision must reach KubeVirt before it is taken further.
    let is_stored = !decision.writes_vm(ctx.source);
    let volumes = decision.status.volumes.clone();
    let why = ("mark it as protected again", Basis::Everything);
    decision.edit_vm(ctx, ctx.source, why, |new| {
        disks::complete_originals(new, &volumes);
        disks::mark(new, &owner, &ctx.labels());
        if is_stored && ctx.s.vmi.present().is_some() {
            run_state::finish_start(new, ctx.guest());
        }
        if is_stored && ctx.s.vmi.unknown().is_none() {
            run_state::restart_after_eviction(new, ctx.guest(), ctx.now);
        }
    });
    let why = ("set the I/O mode of its disks", Basis::Everything);
    decision.edit_vm(ctx, ctx.source, why, |new| disk_io::follow(ctx, new));
}

/// The VM is on its replicated disks again, and DRBD does not know what was written beside it. The copy is made anew with
/// every block when a person has chosen the data of the source, as after a split brain: until then it is the last state that
/// is known to be whole, and after an unplanned failover it may be the one that was written to.
fn resync_after_bypass(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &mut Health,
    epoch: i64,
) {
    let (source, cluster) = (ctx.source, ctx.target);
    let own = ctx.s.status();
    let is_whole = own.is_some_and(|s| s.disk_state == Some(DiskState::UpToDate))
        && roles::seen(&ctx.s.resource, Role::Primary, epoch)
        && !health.split_brain
        && !shared_storage::is_found(ctx);
    let is_chosen = ctx.keeps().as_deref() == Some(source);
    match &ctx.t.resource {
        Seen::Absent => match conditions::get(ctx.s.conditions(), BYPASSED) {
            // The next replica gets every block, so the site may forget.
            Some(record) => {
                let cleared = record.last_transition_time.0.to_string();
                decision.edit_resource(ctx, source, Basis::Everything, |desired| {
                    desired
                        .annotations_mut()
                        .insert(BYPASS_CLEARED.into(), cleared);
                });
            }
            None => decision.status.bypassed = false,
        },
        Seen::Present(copy)
            if is_whole && is_chosen && copy.metadata.deletion_timestamp.is_none() =>
        {
            decision.steps.push(Step::DeleteResource {
                cluster: cluster.into(),
            });
            let message = format!(
                "VM {} bypassed DRBD. Its replica on {cluster} is being recreated with a full resync.",
                ctx.vm
            );
            decision.notes.push(Note::warning("CopiedAnew", message));
        }
        _ => {}
    }
    if health.trouble.is_some() {
        health.in_sync = false;
        return;
    }
    health.bypassed(ctx.about_vm(source, "the VM bypassed DRBD or was recreated"));
    health.needs_resync = true;
}

/// A role epoch that the sites have and this hub does not know of, as after it was restored from an older backup, with the
/// cluster that runs the VM in it.
pub(crate) fn later<'a>(ctx: &RequestContext<'a>, epoch: i64) -> Option<(&'a str, i64)> {
    let sides = [ctx.s, ctx.t].into_iter();
    let all = sides.filter_map(|side| side.resource.present());
    let newest = &all.max_by_key(|r| r.spec.role_epoch)?.spec;
    (newest.role_epoch > epoch).then_some((newest.primary_cluster(), newest.role_epoch))
}

/// The VM runs where the request does not want it. Nothing is touched before a person has looked.
fn overtaken(
    ctx: &RequestContext,
    decision: &mut Decision,
    (holder, later): (&str, i64),
    epoch: i64,
) {
    decision.status.phase = Some(ProtectionPhase::Degraded);
    decision.requeue = Some(WAITING);
    let cause = format!(
        "the VM is assigned to {holder} at role epoch {later}, but the hub knows only epoch {epoch}"
    );
    let told = Problem::new(
        "The hub has older data than its clusters, as after a restore from backup",
        ctx.about_vm(holder, cause),
    )
    .advise(format!(
        "The VM is left untouched. Create an unplanned failover of its group to {holder}; that stops nothing there"
    ));
    ctx.report_problem(decision, condition::HUB_BEHIND, told);
}

/// Tells whose data is given up, once: nobody gets it back.
fn report_choice(ctx: &RequestContext, decision: &mut Decision, before: Option<Condition>) {
    let now = conditions::get(&decision.status.conditions, condition::SPLIT_BRAIN);
    let (Some(kept), Some(before), Some(now)) = (ctx.keeps(), before, now) else {
        return;
    };
    let given_up = match kept == ctx.source {
        true => ctx.target,
        false => ctx.source,
    };
    // The DRBDResources get the choice in the same decision.
    let is_told = before.message == now.message || ctx.choice_is_passed_on();
    let is_new = now.status == "True" && before.status == "True" && !is_told;
    if is_new && [ctx.source, ctx.target].contains(&kept.as_str()) {
        let message = format!(
            "Keeping the data of {kept} for VM {}. What {given_up} wrote since the split is discarded.",
            ctx.vm
        );
        decision
            .notes
            .push(Note::warning("SplitBrainDecided", message));
    }
}

/// A standby side whose DRBDResource is gone is made anew; the source's never is: its data would be
/// taken for new.
fn replace_target(ctx: &RequestContext, decision: &mut Decision, health: &mut Health, epoch: i64) {
    let recorded = health::bypass(ctx.source, ctx.s).is_some();
    // A deleted VM gets no new standby. That would recreate a namespace which is being deleted on both sites.
    let is_deleted = ctx.s.vm.is_absent()
        || matches!(&ctx.s.vm, Seen::Present(vm) if is_deleted(vm))
        || ctx.s.namespace.present().is_some_and(|it| it.terminating);
    if recorded
        || is_deleted
        || !ctx.t.resource.is_absent()
        || ctx.t.pvcs.values().any(|it| it.unknown().is_some())
        || !roles::seen(&ctx.s.resource, Role::Primary, epoch)
    {
        return;
    }
    if shared_storage::is_found(ctx) {
        health.trouble = Some(shared_storage::trouble(ctx));
        return;
    }
    decision.steps.extend(namespace::follow(ctx));
    let discarded = marks::discard(ctx);
    if !discarded.is_empty() && ctx.keeps().as_deref() == Some(ctx.source) {
        return decision.steps.extend(discarded);
    }
    let mut volumes = ctx.seen.request.volumes().iter();
    if let Some((refusal, claim)) = volumes.find_map(|it| marks::refusal(ctx, &it.pvc)) {
        let cause = format!(
            "a new replica would overwrite PersistentVolumeClaim {} on {}, which {refusal}",
            farshore_common::object::path(&claim.metadata),
            ctx.target
        );
        health.trouble = Some(health::Degradation {
            reason: condition::RESOURCE_MISSING,
            cause: ctx.about_resource(ctx.target, cause),
            advice: binding::advice(&refusal, &claim.metadata),
        });
        return;
    }
    if let Some(new) = resource::new(ctx, &decision.status.volumes, Which::Target, epoch, false)
        && let Some(new) = replace_node::direct_new_standby(ctx, new)
    {
        let resource = Box::new(new);
        decision.steps.push(Step::CreateResource {
            cluster: ctx.target.into(),
            resource,
        });
    }
}

/// Takes over the new size of disks that were grown on the source: the pair is asked for it once both sides are in sync,
/// and the replicated device has it as soon as the other side has room. Replication goes on meanwhile. If a claim
/// was not read, the condition stays as it is.
fn grow(ctx: &RequestContext, decision: &mut Decision, health: &mut Health) {
    let (mut waits, mut too_small) = (Vec::new(), None);
    let told = ctx.s.status();
    for volume in &mut health.volumes {
        if ctx.s.claim(&volume.pvc).is_none() {
            return;
        }
        let wanted = backing::expanded(ctx.s, volume).unwrap_or(volume.size_bytes);
        if wanted != volume.size_bytes
            && health.trouble.is_none()
            && ctx.blocker(Activity::ResizeDisk).is_none()
        {
            volume.size_bytes = wanted;
        }
        let entry = told.and_then(|s| {
            s.volumes
                .iter()
                .find(|v| v.index == ctx.seen.request.index_of(volume))
        });
        if let Some(has) = entry.and_then(|e| e.size_bytes).filter(|b| *b < wanted) {
            // The size was taken over, and a failover came before this side's claim had followed.
            if backing::lacks_room(ctx.s, volume) {
                too_small = Some(volume.pvc.clone());
                // The disk has never had that size, and a new standby would wait for it in vain.
                if has > 0
                    && health.trouble.is_none()
                    && ctx.blocker(Activity::ResizeDisk).is_none()
                    && backing::block_asks_for_more(ctx.t, &volume.pvc, has)
                {
                    volume.size_bytes = has;
                }
                continue;
            }
            waits.push(format!(
                "PersistentVolumeClaim {}/{} has {} on {}, its replicated disk {}",
                ctx.vm.namespace,
                volume.pvc,
                words::bytes(wanted),
                ctx.source,
                words::bytes(has)
            ));
        }
    }
    let type_ = condition::RESIZE_PENDING;
    if waits.is_empty() {
        return report_enlarged_standby(ctx, decision, health, too_small.as_deref());
    }
    let told = Problem::new(
        "A disk is being resized",
        ctx.about_resource(ctx.target, words::list(&waits)),
    )
    .advise(format!(
        "The PVC on {} is expanded first, without a resync. The VM sees the new size at its next start",
        ctx.target
    ));
    ctx.wait(decision, (type_, Truth::True, "Enlarging"), told);
}

/// A claim that was enlarged too shortly before a failover is now the standby's, which the disk does not follow.
/// `too_small` is a claim of the primary that keeps its disk below the size of the pair.
fn report_enlarged_standby(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &Health,
    too_small: Option<&str>,
) {
    let type_ = condition::RESIZE_PENDING;
    let larger = health.volumes.iter().find_map(|volume| {
        if too_small == Some(volume.pvc.as_str()) {
            let asked = backing::owners_request(ctx.t, &volume.pvc).unwrap_or(0);
            return Some((&volume.pvc, asked.max(volume.size_bytes)));
        }
        backing::expanded(ctx.t, volume)?;
        Some((&volume.pvc, backing::owners_request(ctx.t, &volume.pvc)?))
    });
    let Some((pvc, bytes)) = larger else {
        return conditions::remove(&mut decision.status.conditions, type_);
    };
    let message = format!(
        "PersistentVolumeClaim {}/{pvc} was enlarged only on {}, which is the standby. To enlarge the disk, raise its request on {} to {}.",
        ctx.vm.namespace,
        ctx.target,
        ctx.source,
        farshore_common::quantity::text(bytes)
    );
    ctx.set(decision, type_, Truth::True, "EnlargedOnStandby", message);
}
