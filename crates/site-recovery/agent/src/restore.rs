//! Advances the record of a restore: reads the clones, prepares DRBD's metadata for them, and notes the end of the resync.

use std::time::Duration;

use farshore_common::meta;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_core::drbd::node::Observed;
use farshore_site_recovery_core::drbd::node::restore::{clone_fault, is_resynced, to_invalidate};
use farshore_site_recovery_core::drbd::restore::{Phase, Restore};
use farshore_site_recovery_core::migrate::resource::for_site;
use jiff::Timestamp;

use crate::context::Agent;
use crate::disks;
use crate::kernel::KernelError;

const WAITING: Duration = Duration::from_secs(2);
/// Enough of a clone to show that it can be read.
const HEAD_BYTES: usize = 4096;

/// Does the agent's part of a restore, if one is due, and returns when to go on.
///
/// It follows the status. Whoever sees `Detached` therefore no longer sees the replaced disks reported as Primary or in sync.
pub(crate) async fn advance(
    agent: &Agent,
    seen: &Observed,
) -> Result<Option<Duration>, ReconcileError> {
    let Some(stored) = due(seen, &seen.resource, agent.now()) else {
        return Ok(None);
    };
    if unchanged(agent, seen, &stored).await?.is_none() {
        return Ok(Some(WAITING));
    }
    let mut next = stored.clone();
    let reached = match stored.phase() {
        Phase::Cloning => {
            // Only an order that comes later confirms the role to this process.
            next.agent.since = stored.order().is_none().then_some(seen.found.at);
            read_clones(agent, seen, &stored).await
        }
        Phase::Cloned => invalidate_peer(agent, seen, &stored).await,
        _ => Ok(Phase::Done),
    };
    match reached {
        Ok(Phase::Cloning) => next.agent.error = None,
        Ok(phase) => {
            next.reach(phase);
            next.agent.error = None;
        }
        Err(error) => next.agent.error = Some(error.to_string()),
    }
    if next != stored
        && let Some(live) = unchanged(agent, seen, &stored).await?
    {
        let (name, patch) = (
            meta::name(&live.metadata),
            for_site(&live, next.patch(&live)),
        );
        agent.beside(&live).merge(name, &patch).await?;
    }
    Ok(Some(WAITING))
}

/// The restore, if its next phase is the agent's.
fn due(seen: &Observed, resource: &DRBDResource, now: Timestamp) -> Option<Restore> {
    let Some(restore) = Restore::active(resource, now) else {
        return Restore::of(resource)
            .filter(|it| it.phase() == Phase::Resyncing && is_resynced(seen));
    };
    (restore.phase() == Phase::Cloning && restore.has_clones() || restore.is_due(resource))
        .then_some(restore)
}

/// The resource as it is now, if it still asks for this.
async fn unchanged(
    agent: &Agent,
    seen: &Observed,
    restore: &Restore,
) -> Result<Option<DRBDResource>, ReconcileError> {
    let name = meta::name(&seen.resource.metadata);
    let resources = agent.live().beside(&seen.resource);
    let live = resources.get(name).await?;
    Ok(live.filter(|it| due(seen, it, agent.now()).as_ref() == Some(restore)))
}

async fn read_clones(
    agent: &Agent,
    seen: &Observed,
    restore: &Restore,
) -> Result<Phase, ReconcileError> {
    let resource = &seen.resource;
    for (disk, cloned) in restore.clones() {
        let claim = restore.claim(resource, disk);
        let fault = |what: &str| ReconcileError::new(format!("PVC {claim} {what}"));
        let clone = disks::clone_in_pod(agent, resource, restore, disk, cloned).await?;
        let Some((clone, volume)) = clone.zip(disk.present(resource)) else {
            // Some storage attaches a clone only when it has copied all of it.
            return Ok(Phase::Cloning);
        };
        let holders = Vec::from_iter(clone.device.iter().flat_map(|it| agent.kernel.holders(it)));
        if let Some(what) = clone_fault(seen, volume, &clone, &holders) {
            return Err(fault(&what));
        }
        let head = agent.kernel.head(&clone, HEAD_BYTES).await;
        head.map_err(|error| fault(&format!("cannot be read: {error}")))?;
    }
    Ok(Phase::Readable)
}

async fn invalidate_peer(
    agent: &Agent,
    seen: &Observed,
    restore: &Restore,
) -> Result<Phase, ReconcileError> {
    let failed = |error: KernelError| ReconcileError::new(error.to_string());
    for config in to_invalidate(seen, restore).map_err(ReconcileError::new)? {
        agent
            .kernel
            .invalidate_peer(&config)
            .await
            .map_err(failed)?;
        // The kubelet cannot unmount a volume below a loop device.
        agent.kernel.down(&config.name).await.map_err(failed)?;
    }
    Ok(Phase::Detached)
}
