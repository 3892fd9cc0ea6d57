//! Everything that is built and checked while the VM still runs on its own disks.
//!
//! The source's DRBDResource is created staged, and its agent measures the disks. Then the target's is created, staged
//! too. When both agents are prepared, the standby VM is created and DRBD comes up on the target. Only then may the VM stop.

use farshore_common::kubevirt::Vmi;
use farshore_common::{Cause, Problem, conditions, words};
use farshore_site_recovery_api::conditions::resource as resource_condition;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::Value;

use crate::protection::context::{RequestContext, Which};
use crate::protection::manifest::disks;
use crate::protection::pair::health::{self, Degradation};
use crate::protection::pair::{backing, drbd_volumes, marks, node_storage, resource, tls};
use crate::protection::standby::namespace;
use crate::protection::{Basis, Decision, Side, Step, standby};
use crate::{refs, vm};

/// Creates what is missing of the pair.
pub(crate) fn create(ctx: &RequestContext, decision: &mut Decision, epoch: i64) {
    decision.steps.extend(namespace::follow(ctx));
    if ctx.s.secret.is_absent() || ctx.t.secret.is_absent() {
        decision.steps.push(Step::ShareSecret);
    }
    let stored = decision.status.volumes.clone();
    let measured = measure(ctx, &stored);
    let final_sizes = measured.as_ref() == Some(&stored);
    if let Some(measured) = measured {
        decision.status.volumes = measured;
    }
    if final_sizes {
        decision
            .steps
            .extend(drbd_volumes::missing_views(ctx, &stored));
    }
    let reused = marks::reuse(ctx);
    let has_claims = reused.is_empty() && claim_conflict(ctx).is_none();
    decision.steps.extend(reused);
    for (which, cluster, due) in [
        (Which::Source, ctx.source, true),
        (Which::Target, ctx.target, final_sizes && has_claims),
    ] {
        // Once the source is past staging, there is nothing left to wait for.
        let staged = is_staged(ctx.s);
        if due
            && ctx.side(cluster).resource.is_absent()
            && let Some(new) = resource::new(ctx, &stored, which, epoch, staged)
        {
            let (cluster, resource) = (cluster.into(), Box::new(new));
            decision
                .steps
                .push(Step::CreateResource { cluster, resource });
        }
    }
}

/// Whether DRBD has attached nothing on this side yet.
pub(crate) fn is_staged(side: &Side) -> bool {
    side.resource.is_absent() || side.options().staged
}

/// The volumes with the sizes that the source's agent has measured: a device may be larger than its claim says, and an
/// image is smaller. None until it has.
fn measure(ctx: &RequestContext, volumes: &[ProtectedVolume]) -> Option<Vec<ProtectedVolume>> {
    let resource = ctx.s.resource.present()?;
    let options = ctx.s.options();
    if !options.staged {
        return Some(volumes.to_vec());
    }
    let reported = &resource.status.as_ref()?.volumes;
    let measured = volumes
        .iter()
        .zip(&resource.spec.volumes)
        .map(|(volume, spec)| {
            let found = reported.iter().find(|r| r.index == spec.index)?.size_bytes;
            Some(backing::with_size(ctx, volume, spec.volume_mode, found))
        });
    measured.collect()
}

/// Whether a side has passed its checks with its present spec.
pub(crate) fn is_prepared(cluster: &str, side: &Side) -> bool {
    let Some(resource) = side.resource.present() else {
        return false;
    };
    let prepared = conditions::get(side.conditions(), resource_condition::PREPARED);
    let current = resource.status.as_ref().and_then(|s| s.observed_generation)
        == resource.metadata.generation;
    let checked = !side.options().staged || current && prepared.is_some_and(|c| c.status == "True");
    checked
        && resource.metadata.deletion_timestamp.is_none()
        && health::fault(cluster, side).is_none()
}

pub(crate) fn has_standby(ctx: &RequestContext) -> bool {
    ctx.t
        .vm
        .present()
        .is_some_and(|vm| disks::owner(vm) == Some(&ctx.owner()))
}

/// Whether both sides have passed their checks.
pub(crate) fn are_prepared(ctx: &RequestContext) -> bool {
    // Once the source has its devices, waiting prevents nothing.
    if is_staged(ctx.s) && crate::zone::lvms::obstacle(ctx.zone).is_some() {
        return false;
    }
    // An agent that has not reported whether it can use TLS might connect in clear text.
    if is_staged(ctx.s) && tls::unready_nodes(ctx).is_some() {
        return false;
    }
    // A check of a port that was replaced since does not count.
    let assigned = ctx.seen.request.volumes();
    let mut checked = ctx.resources().flat_map(|r| &r.spec.volumes);
    let is_outdated = checked.any(|v| {
        assigned
            .iter()
            .any(|a| a.name == v.name && a.port != v.port)
    });
    if is_outdated && is_staged(ctx.s) && is_staged(ctx.t) {
        return false;
    }
    claim_conflict(ctx).is_none()
        && is_prepared(ctx.source, ctx.s)
        && is_prepared(ctx.target, ctx.t)
        && (!is_staged(ctx.s) || node_storage::faults(ctx, None).is_empty())
}

/// Whether nothing is left to do but what needs the VM's disks.
pub(crate) fn is_complete(ctx: &RequestContext) -> bool {
    let up = conditions::is_true(ctx.t.conditions(), resource_condition::UP);
    are_prepared(ctx) && !is_staged(ctx.t) && up && has_standby(ctx)
}

/// Creates the standby VM, or makes it of the old copy that the user has named.
pub(crate) fn make_standby(
    ctx: &RequestContext,
    decision: &mut Decision,
    volumes: &[ProtectedVolume],
) {
    if has_standby(ctx) {
        return;
    }
    let Some(model) = standby::model(ctx, volumes) else {
        return;
    };
    let Some(old) = ctx.t.vm.present() else {
        let (cluster, vm) = (ctx.target.into(), model.create());
        return decision.steps.push(Step::CreateVm { cluster, vm });
    };
    if ctx.reuses_standby() && vm::is_halted(old) && ctx.t.vmi.is_absent() {
        let why = ("make it the standby", Basis::Everything);
        decision.edit_vm(ctx, ctx.target, why, |new| *new = model.adopt(new));
    }
}

/// A VM that has the standby's name, and may not become the standby.
pub(crate) fn name_conflict(ctx: &RequestContext) -> Option<Problem> {
    let there = ctx.t.vm.present()?;
    if has_standby(ctx) || ctx.reuses_standby() && vm::is_halted(there) {
        return None;
    }
    let state = if vm::is_halted(there) {
        "exists"
    } else {
        "is running"
    };
    let cause = Cause::of(
        refs::vm(ctx.target, &ctx.vm),
        format!("{state} and was not created by this request"),
    );
    Some(
        Problem::new("Cannot create the standby", cause)
            .advise("Delete that VM if you do not need it. If it is an old standby of this VM, you can stop it and reuse it, which overwrites it")
            .run(ctx.annotate_command(annotations::REUSE_STANDBY, "true")),
    )
}

/// A claim that has taken the name of a replica since the validation.
fn claim_conflict(ctx: &RequestContext) -> Option<Problem> {
    if !is_staged(ctx.t) || !is_staged(ctx.s) || !marks::reuse(ctx).is_empty() {
        return None;
    }
    let mut all = ctx.seen.request.volumes().iter();
    let (refusal, claim) = all.find_map(|it| marks::refusal(ctx, &it.pvc))?;
    Some(refusal.problem("Cannot create the replica", ctx.target, &claim.metadata))
}

/// A check that has failed, and all that is wrong with the nodes' storage.
pub(crate) fn failed_check(ctx: &RequestContext) -> Option<Problem> {
    if let Some(problem) = crate::zone::lvms::obstacle(ctx.zone).or_else(|| claim_conflict(ctx)) {
        return Some(problem);
    }
    let failed = |(cluster, side): (&str, &Side)| {
        let prepared = conditions::get(side.conditions(), resource_condition::PREPARED);
        let failed = prepared
            .filter(|c| c.status == "False" && !resource_condition::is_waiting(&c.reason))
            .filter(|c| c.reason != resource_condition::DISK_HELD);
        failed.map(|c| Degradation::quoting("", cluster, side, &c.message).cause)
    };
    let mut storage = node_storage::faults(ctx, None).into_iter();
    let cause = [(ctx.source, ctx.s), (ctx.target, ctx.t)]
        .into_iter()
        .find_map(failed)
        .or_else(|| storage.next().map(Cause::from))?;
    let problem = storage.fold(
        Problem::new("Protection is waiting", cause),
        Problem::advise,
    );
    let problem = problem.advise("The VM is not stopped for it");
    let lacks_tls = [ctx.s, ctx.t].iter().any(|side| {
        conditions::get(side.conditions(), resource_condition::PREPARED)
            .is_some_and(|it| it.reason == resource_condition::TLS_NOT_READY)
    });
    if lacks_tls {
        return Some(tls::offer_clear_text(ctx, problem));
    }
    Some(problem)
}

/// The step of staging that is in progress.
pub(crate) fn progress(ctx: &RequestContext) -> Problem {
    let unprepared = |cluster: &str| {
        let side = ctx.side(cluster);
        let prepared = conditions::get(side.conditions(), resource_condition::PREPARED);
        let cause = match (health::fault(cluster, side), prepared) {
            (Some(fault), _) => fault.cause,
            _ if side.resource.is_absent() => {
                ctx.about_vm(ctx.source, "the DRBDResource does not exist yet")
            }
            (None, Some(c)) => Degradation::quoting("", cluster, side, &c.message).cause,
            (None, None) => ctx.about_resource(cluster, "its node agent has not reported"),
        };
        Problem::new(format!("Preparing the disks on {cluster}"), cause)
            .advise("The VM is not stopped meanwhile")
    };
    let source_first = ctx.t.resource.is_absent() || health::fault(ctx.source, ctx.s).is_some();
    if source_first {
        unprepared(ctx.source)
    } else if !is_prepared(ctx.target, ctx.t) {
        unprepared(ctx.target)
    } else if !is_prepared(ctx.source, ctx.s) {
        unprepared(ctx.source)
    } else if !has_standby(ctx) {
        Problem::new(
            format!("Creating the standby VM on {}", ctx.target),
            ctx.about_vm(ctx.source, "it does not exist yet"),
        )
    } else {
        Problem::new(
            format!("Starting DRBD on {}", ctx.target),
            ctx.about_resource(ctx.target, "it is not up"),
        )
    }
}

/// What the VM is in the middle of. It is not touched meanwhile.
pub(crate) fn busy(ctx: &RequestContext, vm: &Value) -> Option<Cause> {
    let busy = |cause: String| Some(ctx.about_vm(ctx.source, cause));
    let vmi = ctx.s.vmi.present();
    if vmi.is_some_and(|vmi| Vmi(vmi).is_paused()) {
        return busy(format!("the VM is paused on cluster {}", ctx.source));
    }
    let migrating = vmi
        .and_then(|vmi| vmi.pointer("/status/migrationState"))
        .is_some_and(|m| {
            m.get("endTimestamp").is_none_or(Value::is_null)
                && m["completed"] != true
                && m["failed"] != true
        });
    // Only validation reads them. Afterwards the instance shows a migration that has begun.
    let migrations = ctx.s.migrations.present().map_or(&[][..], Vec::as_slice);
    if migrating || !migrations.is_empty() {
        return busy(format!(
            "the VM is migrating on cluster {} ({})",
            ctx.source,
            words::list(migrations)
        ));
    }
    for (field, what) in [
        ("snapshotInProgress", "a snapshot"),
        ("restoreInProgress", "a restore"),
    ] {
        let name = vm["status"][field].as_str();
        if let Some(name) = name.filter(|n| !n.is_empty()) {
            return busy(format!("{what} of the VM is in progress ({name})"));
        }
    }
    None
}

/// What keeps the VM from being stopped now, although both sides may be ready.
pub(crate) fn obstacle(ctx: &RequestContext, machine: &Value) -> Option<Problem> {
    let refused = ctx.s.swap_refusal.present().map(|cause| {
        let cause = format!(
            "cluster {} would refuse the VM with its replicated disks: {cause}",
            ctx.source
        );
        ctx.about_vm(ctx.source, cause)
    });
    let cause = refused
        .or_else(|| busy(ctx, machine))
        .filter(|_| !crate::protection::downtime::awaits_restart(machine))?;
    Some(Problem::new("Protection is waiting", cause).advise("The VM is not stopped for it"))
}
