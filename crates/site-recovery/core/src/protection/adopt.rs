//! A request that comes back from a backup or from Git has a new UID and no status. It takes over the pair that its
//! predecessor left, from what the sites record. Neither the VM nor a role is touched.
//!
//! One site is enough if its replica is complete: the other may be lost, and the VM must be able to fail over.

use farshore_common::Note;
use farshore_common::conditions::{self, Truth};
use farshore_common::meta::entry;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::json;

use super::context::{RequestContext, not_protected};
use super::disk_edit::leave;
use super::manifest::{disks, volumes};
use super::pair::backing;
use super::{Decision, Side, Step, is_half_adopted};
use crate::drbd::node::was_up_to_date;
use farshore_common::Seen;

/// Choices that discard data or stop the VM. Each was made for a situation that the backup has outlived.
pub(crate) const ONE_TIME: [&str; 7] = [
    annotations::RETIRE,
    annotations::ABANDON_STANDBY,
    annotations::RESYNC_FROM,
    annotations::RESOLVE_SPLIT_BRAIN,
    annotations::REPLACE_NODE,
    annotations::GIVE_UP_COPY,
    annotations::ALLOW_SINGLE_SITE,
];

/// The DRBDResources that a request of this name has left.
fn left(ctx: &RequestContext) -> Vec<DRBDResource> {
    let found = [ctx.s, ctx.t].map(|side| side.resource.present());
    let found = found.into_iter().flatten();
    found
        .filter(|r| r.metadata.deletion_timestamp.is_none())
        .filter(|r| entry(&r.metadata.labels, labels::PROTECTION_REQUEST) == Some(ctx.request))
        .cloned()
        .collect()
}

/// Returns whether the request was decided here. If not, it is validated as a new one.
pub(super) fn decide(ctx: &RequestContext, decision: &mut Decision) -> bool {
    let Seen::Present(others) = &ctx.seen.others else {
        return false;
    };
    let mut rivals = others.rivals.iter();
    let held = rivals.any(|other| other.all_volumes().next().is_some());
    let is_lost = |side: &Side| side.resource.unknown().is_some();
    let (lost, read) = match (is_lost(ctx.s), is_lost(ctx.t)) {
        (true, false) => (Some(ctx.source), vec![ctx.t]),
        (false, true) => (Some(ctx.target), vec![ctx.s]),
        _ => (None, vec![ctx.s, ctx.t]),
    };
    let is_unknown = read.iter().any(|side| side.unknown().is_some());
    if is_unknown || held || !decision.status.volumes.is_empty() {
        return false;
    }
    let pair = left(ctx);
    if lost.is_some() && !pair.iter().all(was_up_to_date) {
        return false;
    }
    let Some(newest) = pair
        .iter()
        .max_by_key(|r| (r.spec.role_epoch, r.spec.role == Role::Primary))
    else {
        return false;
    };
    let spec = &newest.spec;
    let holder = spec.primary_cluster();
    let volume =
        |v: &DRBDVolumeSpec| volumes::protected(&v.name, &v.pvc_name, v.size_bytes, v.port);
    let mut staying = spec.volumes.clone();
    staying.retain(|v| !leave::has_begun(ctx, &volume(v)));
    let replicated: Vec<_> = staying.iter().map(volume).collect();
    // A standby that has been in sync shows as much: the first sync begins when the VM has left its own disks.
    let witness = match lost == Some(holder) {
        true => spec.cluster.as_str(),
        false => holder,
    };
    let machine = ctx.side(witness).vm.present();
    let in_use = machine.is_some_and(|vm| {
        disks::owner(vm) == Some(&ctx.owner()) && disks::is_swapped(vm, &replicated)
    });
    // A pair that the VM never came to use is set up again, and its standby's claims are overwritten.
    let unfinished = pair
        .iter()
        .all(|r| r.spec.initial_source == (r.spec.cluster == ctx.source));
    let resumed = unfinished && holder == ctx.source && lost.is_none();
    if !in_use && !resumed {
        return false;
    }

    decision.steps.extend(relabel(ctx, &pair));
    let notes = ctx.seen.request.metadata.annotations.as_ref();
    let stale = ONE_TIME
        .into_iter()
        .filter(|key| notes.is_some_and(|all| all.contains_key(*key)));
    decision
        .steps
        .extend(stale.map(|annotation| Step::Forget { annotation }));
    if decision
        .steps
        .iter()
        .any(|step| *step != Step::AddFinalizer)
    {
        let message = "Adopting the replicas of an earlier request of this name.";
        decision.status.phase = Some(ProtectionPhase::Validating);
        ctx.set(
            decision,
            condition::VALIDATED,
            Truth::Unknown,
            "Adopting",
            message,
        );
        not_protected(decision, ctx.seen.request.metadata.generation, ctx.now);
        return true;
    }
    if !in_use {
        return false;
    }
    let syncing = holder == ctx.source && !pair.iter().all(was_up_to_date);
    let status = &mut decision.status;
    status.phase = Some(if syncing {
        ProtectionPhase::Syncing
    } else {
        ProtectionPhase::Degraded
    });
    // A request that names the other cluster is behind, and is reported so instead of changing the roles.
    status.role_epoch = Some(spec.role_epoch - i64::from(holder != ctx.source));
    status.target_cluster = Some(ctx.target.into());
    status.drbd_resource_name = Some(ctx.resource.clone());
    status.volumes = replicated;
    let moved = (0..)
        .zip(staying.iter().chain(&spec.joining))
        .filter(|(at, v)| v.index != *at);
    status.volume_indexes = moved.map(|(_, v)| (v.pvc_name.clone(), v.index)).collect();
    status.joining = spec.joining.as_ref().map(volume);
    let message = format!(
        "Adopted the replicas of VM {}, which is assigned to {holder}.",
        ctx.vm
    );
    ctx.set(
        decision,
        condition::VALIDATED,
        Truth::True,
        "Valid",
        &message,
    );
    // Its group goes by this reason from the first moment, or it would stop the VM where it runs.
    let reason = if holder == ctx.source {
        "Adopting"
    } else {
        condition::HUB_BEHIND
    };
    ctx.not_protected(decision, reason, &message);
    if let Some(lost) = lost {
        let message = format!(
            "The replica on {lost} has not been seen. Until then, only an unplanned failover promotes a disk."
        );
        let reason = condition::CLUSTER_UNREACHABLE;
        ctx.set(
            decision,
            condition::ADOPTED,
            Truth::Unknown,
            reason,
            message,
        );
    }
    decision.notes.push(Note::normal("Adopted", message));
    true
}

/// Adopts what is on a cluster that was lost, when it returns. Its claims come first: the DRBDResource's label, which the
/// other steps replace, is what they are recognized by.
pub(super) fn complete(ctx: &RequestContext, decision: &mut Decision) {
    if !is_half_adopted(&ctx.seen.request) || ctx.unknown().is_some() {
        return;
    }
    let steps = relabel(ctx, &left(ctx));
    if steps.is_empty() {
        conditions::remove(&mut decision.status.conditions, condition::ADOPTED);
    }
    decision.steps.extend(steps);
}

/// Makes the claims that were created for the predecessor this request's. Those with an owner go with it anyway.
fn relabel(ctx: &RequestContext, pair: &[DRBDResource]) -> Vec<Step> {
    let key = labels::PROTECTION_REQUEST_UID;
    let own = ctx.seen.request.metadata.uid.as_deref();
    let earlier: Vec<&str> = pair
        .iter()
        .filter_map(|r| entry(&r.metadata.labels, key))
        .filter(|uid| Some(*uid) != own)
        .collect();
    let mut steps = Vec::new();
    for (cluster, side) in [(ctx.source, ctx.s), (ctx.target, ctx.t)] {
        for name in side.pvcs.keys() {
            let claim = side
                .claim(name)
                .filter(|c| c.metadata.owner_references.is_none());
            if claim
                .and_then(|c| backing::label(c, key))
                .is_some_and(|uid| earlier.contains(&uid))
            {
                steps.push(Step::LabelPvc {
                    cluster: cluster.into(),
                    name: name.clone(),
                    labels: json!({key: own}),
                });
            }
        }
    }
    steps
}
