//! Advances the record of a restore: provides the point's clones, and puts them in the place of the disks.

use std::sync::Arc;
use std::time::Duration;

use farshore_common::converge::Outcome;
use farshore_common::{CauseKind, Note, meta};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup};
use farshore_site_recovery_core::drbd::restore::{CLONE_FOR, Delay, Phase, Restore};
use farshore_site_recovery_core::migrate::resource::for_site;
use farshore_site_recovery_core::placement::restore::{Swap, needs_larger_clone};
use farshore_site_recovery_core::placement::{Observed, retirement};
use farshore_site_recovery_core::points::record::NAMESPACE;
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use super::{act, manifests, objects, restore_checks};
use crate::context::Context;
use crate::points::act::converge;

/// No event marks the expiry of a restore, or the progress of a clone.
const AGAIN: Duration = Duration::from_secs(2);
/// How often the checks are repeated until the order comes, which can take hours.
const RECHECK: Duration = Duration::from_secs(10);
/// After this time, a pod that is not waiting for its volumes is no sign that the storage is still copying.
const READER_LIMIT: Duration = Duration::from_secs(60);
/// How often a swap is continued while the VM is down.
const WHILE_DOWN: Duration = Duration::from_millis(500);

/// Does placement's part of a restore, if one is due. Returns when to look again, unless nothing is left to do.
pub(super) async fn follow(
    cx: &Context,
    seen: &Observed,
) -> Result<Option<Duration>, ReconcileError> {
    let is_open = |it: &Restore| it.phase() < Phase::Resyncing;
    if seen.resource.spec.cluster != seen.cluster
        || Restore::of(&seen.resource).filter(is_open).is_none()
    {
        return Ok(None);
    }
    let active = Restore::active(&seen.resource, cx.now());
    if active.is_some_and(|it| it.is_due(&seen.resource) && !needs_larger_clone(seen, &it)) {
        return Ok(Some(AGAIN));
    }
    // No resourceVersion ties the writes to claims and volumes to the record.
    let (resources, name) = (
        cx.live().beside(&seen.resource),
        meta::name(&seen.resource.metadata),
    );
    let Some(resource) = &resources.get(name).await? else {
        return Ok(None);
    };
    let Some(restore) = &Restore::of(resource).filter(is_open) else {
        return Ok(None);
    };
    let mirror = mirror(cx, resource).await?;
    let swap = Swap {
        resource,
        restore,
        seen,
        mirror: mirror.as_deref(),
        now: cx.now(),
    };
    let patch = match Box::pin(advance(cx, &swap)).await {
        Ok(None) => Some(restore.removal(resource)),
        Ok(Some(next)) => (next != *restore).then(|| next.patch(resource)),
        Err(delay) => Box::pin(delayed(cx, &swap, delay)).await?,
    };
    if let Some(patch) = patch {
        resources.merge(name, &for_site(resource, patch)).await?;
    }
    Ok(Some(match restore.phase() {
        Phase::Cloned => RECHECK,
        Phase::Detached => WHILE_DOWN,
        _ => AGAIN,
    }))
}

/// Takes the disks from the replica of a VM that is being recreated. Returns when to look again, unless that is done.
pub(super) async fn retire(
    cx: &Context,
    resource: &DRBDResource,
) -> Result<Option<Duration>, ReconcileError> {
    if !retirement::is_due(resource) {
        return Ok(None);
    }
    let (mirror, now) = (mirror(cx, resource).await?, cx.now());
    let sequence = |reads: &_| retirement::carry_out(reads, resource, mirror.as_deref(), now);
    match done(converge(cx, sequence).await) {
        Ok(()) => Ok(None),
        Err(Delay::Waiting(_)) => Ok(Some(AGAIN)),
        Err(Delay::Error(cause) | Delay::Failed(cause)) => {
            let message = format!("Cannot make way for the restored disks: {cause}.");
            cx.publish(resource, &[Note::warning("RetirementFailed", message)])
                .await;
            Err(ReconcileError::new(cause))
        }
    }
}

/// The patch that records a delay. A swap that cannot even begin is withdrawn, so that the VM can run again.
async fn delayed(
    cx: &Context,
    swap: &Swap<'_>,
    delay: Delay,
) -> Result<Option<Value>, ReconcileError> {
    let mut next = swap.restore.clone();
    match (next.phase(), &delay) {
        (Phase::Cloned, Delay::Waiting(_) | Delay::Failed(_)) => next.reach(Phase::Cloning),
        (Phase::Detached, Delay::Failed(cause))
            if next.order().is_some()
                && converge(cx, |reads| swap.has_replaced_nothing(reads)).await?
                    == Outcome::Done(true) =>
        {
            let message = format!("The disks were not replaced: {cause}.");
            cx.publish(swap.resource, &[Note::warning("RestoreWithdrawn", message)])
                .await;
            next.placement.withdrawn = true;
            return Ok(Some(next.patch(swap.resource)));
        }
        _ => {}
    }
    next.placement.delay = Some(delay);
    Ok((next != *swap.restore).then(|| next.patch(swap.resource)))
}

/// Returns the next record, which is none if the restore was abandoned.
async fn advance(cx: &Context, swap: &Swap<'_>) -> Result<Option<Restore>, Delay> {
    let phase = swap.restore.phase();
    if Restore::active(swap.resource, swap.now).is_none() {
        if let Some(withdrawn) = swap.restore.without_clones() {
            return Ok(Some(withdrawn));
        }
        done(converge(cx, |reads| swap.clean_up(reads)).await)?;
        return Ok((phase == Phase::Swapped).then(|| swap.in_phase(Phase::Resyncing)));
    }
    Ok(Some(match phase {
        Phase::Detached => done(converge(cx, |reads| swap.exchange(reads)).await)?,
        Phase::Readable => {
            let claims = done(converge(cx, |reads| swap.prepare(reads)).await)?;
            match restore_checks::refusal(cx, swap, &claims)
                .await
                .map_err(delay)?
            {
                Some(cause) => return Err(Delay::Failed(cause)),
                None => swap.in_phase(Phase::Cloned),
            }
        }
        Phase::Cloned if !needs_larger_clone(swap.seen, swap.restore) => {
            done(converge(cx, |reads| swap.prepare(reads)).await)?;
            match restore_checks::other_user(cx, swap).await.map_err(delay)? {
                Some(cause) => return Err(Delay::Failed(cause)),
                None => swap.in_phase(phase),
            }
        }
        _ => {
            let next = done(converge(cx, |reads| swap.clone_disks(reads)).await)?;
            if next.has_clones() {
                provide_reader(cx, swap).await.map_err(delay)?;
            }
            next
        }
    }))
}

fn done<T>(outcome: Result<Outcome<T>, ReconcileError>) -> Result<T, Delay> {
    match outcome.map_err(delay)? {
        Outcome::Done(result) => Ok(result),
        Outcome::Waiting(cause) => Err(Delay::Waiting(cause)),
        Outcome::Failed(cause) => Err(Delay::Failed(cause)),
    }
}

fn delay(ReconcileError(cause): ReconcileError) -> Delay {
    Delay::Error(match cause.kind {
        CauseKind::Forbidden => {
            format!("{cause}. If a permission is missing, apply charts/zone-points-access.yaml")
        }
        _ => cause.to_string(),
    })
}

async fn mirror(
    cx: &Context,
    resource: &DRBDResource,
) -> Result<Option<Arc<ProtectionGroup>>, ReconcileError> {
    let vm = Some(resource.vm());
    let has_vm = |it: Arc<ProtectionGroup>| {
        (it.spec.members.iter().any(|member| member.vm_ref == vm)).then_some(it)
    };
    let mirrors = cx.cached().own::<ProtectionGroup>("").unwatched().shared();
    Ok(mirrors.filter_map("", has_vm).await?.pop())
}

async fn provide_reader(cx: &Context, swap: &Swap<'_>) -> Result<(), ReconcileError> {
    let (pods, new) = (cx.own::<Pod>(NAMESPACE), swap.reader());
    match pods.get(&new.name).await? {
        Some(pod) => {
            let (found, created) = (objects::anchor(&pod), pod.metadata.creation_timestamp);
            if found.has_ended() {
                return pods.delete_uid(&new.name, &found.uid).await;
            }
            let state = match found.message.as_deref() {
                _ if created.is_none_or(|at| swap.now < at.0 + READER_LIMIT) => return Ok(()),
                _ if found.runs() => {
                    "is running, but the node agent has not read its clones".into()
                }
                None | Some("ContainerCreating") => return Ok(()),
                Some(why) => format!("is not running ({why})"),
            };
            Err(ReconcileError::new(format!(
                "Pod {NAMESPACE}/{} {state}",
                new.name
            )))
        }
        None => {
            let mut variants = manifests::anchors(swap.resource, &new, &cx.config);
            for variant in &mut variants {
                let metadata = &mut variant.object["metadata"];
                // The garbage collector takes an owner in another namespace for a deleted one.
                metadata["ownerReferences"] = json!([]);
                metadata["labels"][CLONE_FOR] = json!(swap.resource.metadata.uid);
            }
            act::create(cx, swap.resource, &pods, variants).await
        }
    }
}
