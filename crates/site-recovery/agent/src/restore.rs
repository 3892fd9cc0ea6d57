//! Writes a recovery point through the DRBD devices, a part in each reconcile.

use std::time::Duration;

use farshore_common::meta;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::drbd::node::Observed;
use farshore_site_recovery_core::drbd::restore::{Phase, Restore};

use crate::context::Agent;
use crate::disks;
use crate::kernel::KernelError;

const WAITING: Duration = Duration::from_secs(2);
/// Enough of a clone to show that it can be read.
const HEAD_BYTES: usize = 4096;

/// Advances a resource's restore, if it has one, and returns when to go on.
///
/// It follows the status: `Written` then comes after a report of any connection that the last writes have missed.
pub(crate) async fn advance(
    agent: &Agent,
    seen: &Observed,
) -> Result<Option<Duration>, ReconcileError> {
    let active = Restore::active(&seen.resource, agent.now());
    let Some(stored) = active.filter(|it| it.phase != Phase::Cloned) else {
        return Ok(None);
    };
    if unchanged(agent, seen, &stored).await?.is_none() {
        return Ok(Some(WAITING));
    }
    let mut next = stored.clone();
    let error = work(agent, seen, &mut next).await.err();
    next.agent_error = error.map(|error| error.to_string());
    if next != stored
        && let Some(live) = unchanged(agent, seen, &stored).await?
    {
        let (name, patch) = (meta::name(&live.metadata), next.patch(&live));
        agent.beside(&live).merge(name, &patch).await?;
        return Ok(Some(Duration::from_millis(10)));
    }
    Ok(Some(WAITING))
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
    Ok(live.filter(|it| Restore::active(it, agent.now()).as_ref() == Some(restore)))
}

async fn work(agent: &Agent, seen: &Observed, restore: &mut Restore) -> Result<(), ReconcileError> {
    let (resource, phase) = (&seen.resource, restore.phase);
    let failed = |error: KernelError| ReconcileError::new(error.to_string());
    for (at, disk) in restore.disks.clone().into_iter().enumerate() {
        let name = names::kernel_resource(meta::name(&resource.metadata), disk.index);
        let Some(device) = seen.kernel.get(&name) else {
            return Err(ReconcileError::new(format!(
                "DRBD resource {name} is not up"
            )));
        };
        if phase == Phase::Writing {
            if device.role != Role::Primary || device.open || device.size_bytes == 0 {
                return Err(ReconcileError::new(format!(
                    "DRBD resource {name} is in use, or is not Primary"
                )));
            }
            if disk.offset >= device.size_bytes {
                continue;
            }
        }
        let (pod, claim) = (restore.pod(resource), restore.claim(resource, &disk));
        let Some(clone) = disks::clone_in_pod(agent, resource, &name, &pod, &claim).await? else {
            return Err(ReconcileError::new(format!("PVC {claim} is not attached")));
        };
        if clone.bytes.is_none_or(|bytes| bytes == 0) {
            return Err(ReconcileError::new(format!("PVC {claim} holds no disk")));
        }
        if phase == Phase::Writing {
            let part = agent
                .kernel
                .restore(&clone, device.minor, disk.offset..device.size_bytes);
            restore.disks[at].offset = part.await.map_err(failed)?;
            return Ok(());
        }
        agent
            .kernel
            .head(&clone, HEAD_BYTES)
            .await
            .map_err(failed)?;
    }
    restore.phase = match phase {
        Phase::Writing => Phase::Written,
        _ => Phase::Cloned,
    };
    Ok(())
}
