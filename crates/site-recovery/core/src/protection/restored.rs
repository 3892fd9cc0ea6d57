//! A request whose VM is gone on both sites, and its new beginning when a RestoreRequest has annotated it.
//!
//! The request forgets its pair, and then protects the restored VM like any other. A site that was lost meanwhile may return
//! with the earlier VM. That is stopped, and its data is kept until the user discards it.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Problem, meta};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::protection_request::{ProtectionPhase, ProtectionRequestStatus};
use farshore_site_recovery_api::restore_request::RESTORED_BY;
use farshore_site_recovery_api::restore_request::reasons::VM_GONE;
use serde_json::json;

use super::context::{RequestContext, not_protected};
use super::manifest::{disks, volumes};
use super::pair::{backing, drbd_volumes, resource};
use super::{Decision, Side, Step, WAITING, downtime};

/// A condition that is present from the new beginning until the VM is protected.
const RESTORING: &str = "Restoring";

/// Whether a restore has asked the request to begin again, and the VM is not protected yet.
pub fn is_requested(request: &ProtectionRequest) -> bool {
    !meta::annotation(&request.metadata, RESTORED_BY).is_empty()
}

/// Whether the status describes the restored VM.
pub(crate) fn has_begun(request: &ProtectionRequest) -> bool {
    let status = request.status.as_ref();
    status.and_then(|it| it.restored_by.as_deref())
        == Some(meta::annotation(&request.metadata, RESTORED_BY))
}

/// Returns whether the request was decided here.
pub(super) fn decide(ctx: &RequestContext, decision: &mut Decision) -> bool {
    let request = &ctx.seen.request;
    if !is_requested(request) {
        conditions::remove(&mut decision.status.conditions, RESTORING);
        decision.status.restored_by = None;
        return false;
    }
    if !has_begun(request) && ctx.s.resource.is_absent() {
        begin(ctx, decision);
        return true;
    }
    if !has_begun(request) && ctx.s.resource.unknown().is_some() {
        // The new source cluster would be taken for a role change.
        return super::is_changing_roles(request);
    }
    if !has_begun(request) || crate::is_replicated(request) {
        // The replica of the state is deleted with the protection, like one that placement has created.
        decision
            .steps
            .extend(backing::restored_state(ctx).map(|name| Step::LabelPvc {
                cluster: ctx.source.into(),
                name,
                labels: json!({labels::PROTECTION_REQUEST_UID: request.metadata.uid}),
            }));
        if has_begun(request) && ctx.reuses_standby() {
            // It was meant for the earlier replica, and must not let a later one overwrite another's claim.
            let annotation = annotations::REUSE_STANDBY;
            decision.steps.push(Step::Forget { annotation });
        }
        decision.steps.push(Step::Forget {
            annotation: RESTORED_BY,
        });
        return false;
    }
    request.volumes().is_empty() && waits(ctx, decision)
}

fn begin(ctx: &RequestContext, decision: &mut Decision) {
    let request = &ctx.seen.request;
    // They would report the new disks as synced, and are found only through the old status.
    let views = Vec::from_iter(
        request
            .all_volumes()
            .chain(request.leaving())
            .filter_map(|it| drbd_volumes::delete(ctx, it)),
    );
    if !views.is_empty() {
        return decision.steps.extend(views);
    }
    let uid = meta::annotation(&request.metadata, RESTORED_BY);
    decision.status = ProtectionRequestStatus {
        restored_by: Some(uid.into()),
        phase: Some(ProtectionPhase::Validating),
        observed_generation: request.metadata.generation,
        // Another task writes these.
        primary_copies: std::mem::take(&mut decision.status.primary_copies),
        ..ProtectionRequestStatus::default()
    };
    ctx.set(
        decision,
        RESTORING,
        Truth::True,
        "FromRecoveryPoint",
        format!("Protecting the VM of the RestoreRequest with the UID {uid}."),
    );
    not_protected(decision, request.metadata.generation, ctx.now);
}

/// Holds the validation back until the VM exists, and nothing is left of the earlier pair.
fn waits(ctx: &RequestContext, decision: &mut Decision) -> bool {
    const FACT: &str = "Protection is waiting";
    set_gone(
        ctx,
        decision,
        ctx.unknown().is_none() && ctx.s.vm.is_absent(),
    );
    let target = ctx.target;
    let has_old_vm = ctx
        .t
        .vm
        .present()
        .is_some_and(|it| disks::owner(it) == Some(&ctx.owner()));
    let mut claims = ctx.t.pvcs.values().filter_map(|it| it.present());
    let has_old_data = has_old_vm
        || !ctx.t.resource.is_absent()
        || claims.any(|it| backing::made(ctx, it) && it.metadata.deletion_timestamp.is_none());
    if has_old_vm && !ctx.s.vm.is_absent() {
        downtime::halt_standby(ctx, decision);
    }
    let (reason, problem) = if let Some((cluster, why)) = ctx.unknown() {
        (
            condition::CLUSTER_UNREACHABLE,
            ctx.unreachable(FACT, cluster, why),
        )
    } else if ctx.s.vm.is_absent() {
        (
            VM_GONE,
            way_back(ctx, Problem::new(FACT, "the VM has not been restored yet")),
        )
    } else if has_old_data && !ctx.reuses_standby() {
        let problem = Problem::new(FACT, format!("cluster {target} still has the VM's data from before the restore"))
            .advise("That VM is kept stopped. Its data may be newer than the recovery point. Making it the standby overwrites it");
        (
            "StandbyNameTaken",
            problem.run(ctx.annotate_command(annotations::REUSE_STANDBY, "true")),
        )
    } else if !ctx.t.resource.is_absent() {
        if ctx.t.vmi.is_absent() {
            decision.steps.extend(resource::remove(ctx, target));
        }
        (
            "Validating",
            Problem::new(
                FACT,
                ctx.about_resource(target, "the earlier replica is being removed"),
            ),
        )
    } else if [ctx.s, ctx.t]
        .iter()
        .any(|it| it.mirrored.present() == Some(&true))
    {
        // Such a mirror also has the role epoch of the earlier pair, and its group would take the hub for outdated.
        (
            "Validating",
            Problem::new(FACT, "a mirror of its group still lists the earlier VM"),
        )
    } else {
        return false;
    };
    decision.status.phase = Some(ProtectionPhase::Validating);
    ctx.wait(
        decision,
        (condition::VALIDATED, Truth::Unknown, reason),
        problem.clone(),
    );
    ctx.report_problem(decision, reason, problem);
    true
}

fn way_back(ctx: &RequestContext, problem: Problem) -> Problem {
    let group = ctx.seen.group.present().map_or("<group>", String::as_str);
    problem
        .advise("If its group has a recovery point, restore that. If you do not need the VM, delete this request")
        .run(format!("kubectl dr restore pg/{group} --before 0s --dry-run -n {}", ctx.namespace()))
}

fn set_gone(ctx: &RequestContext, decision: &mut Decision, is_gone: bool) {
    if is_gone {
        let message = format!("VM {} was deleted. See the condition Protected.", ctx.vm);
        ctx.set(decision, VM_GONE, Truth::True, VM_GONE, message);
    } else {
        conditions::remove(&mut decision.status.conditions, VM_GONE);
    }
}

/// Reports that neither site has the VM. If no replica or disk is left either, only a restore helps, and the message leads there.
pub(super) fn report_gone(ctx: &RequestContext, decision: &mut Decision) {
    let has_nothing = |side: &Side| {
        let mut disks = ctx
            .seen
            .request
            .volumes()
            .iter()
            .filter(|it| !volumes::is_state(it));
        side.vm.is_absent()
            && side.resource.is_absent()
            && disks.all(|it| side.pvcs.get(&it.pvc).is_none_or(|it| it.is_absent()))
    };
    set_gone(ctx, decision, ctx.s.vm.is_absent() && ctx.t.vm.is_absent());
    if has_nothing(ctx.s) && has_nothing(ctx.t) {
        let problem = way_back(
            ctx,
            Problem::new(
                format!("VM {} is gone", ctx.vm),
                "neither cluster has it or its disks",
            ),
        );
        ctx.not_protected(decision, condition::RESOURCE_MISSING, problem.clone());
        ctx.set(
            decision,
            condition::STANDBY_IN_STEP,
            Truth::False,
            condition::VM_NOT_FOUND,
            problem,
        );
        // There is no pair to share a Secret for, and perhaps no namespace.
        decision.steps.retain(|it| *it != Step::ShareSecret);
        decision.requeue = Some(WAITING);
    }
}
