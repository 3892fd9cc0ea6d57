//! The DRBDVolumes of a request: the hub's view of each replicated disk.

use super::health::{self, Health};
use crate::new_condition::NewCondition;
use crate::protection::Step;
use crate::protection::context::RequestContext;
use crate::refs;
use farshore_site_recovery_api::drbd_volume::{DRBDVolumePhase, DRBDVolumeSpec as VolumeView};
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use farshore_site_recovery_api::{DRBDVolume, LocalRef, names};

/// Creates the DRBDVolumes that are not there. One that is deleted by hand is made again as long as
/// its request is to stay.
pub(crate) fn missing_views(ctx: &RequestContext, volumes: &[ProtectedVolume]) -> Vec<Step> {
    if ctx.seen.request.metadata.deletion_timestamp.is_some() {
        return Vec::new();
    }
    let missing = volumes.iter().filter(|volume| live(ctx, volume).is_none());
    let views = missing.map(|volume| Box::new(drbd_volume(ctx, volume)));
    Vec::from_iter(views.map(|volume| Step::CreateDrbdVolume { volume }))
}

/// The DRBDVolumes whose disk was grown since.
pub(crate) fn grown_views(ctx: &RequestContext, volumes: &[ProtectedVolume]) -> Vec<Step> {
    let mut steps = Vec::new();
    for volume in volumes {
        if live(ctx, volume).is_some_and(|v| v.spec.size_bytes < volume.size_bytes) {
            steps.push(Step::GrowDrbdVolume {
                name: name_of(ctx, volume),
                size_bytes: volume.size_bytes,
            });
        }
    }
    steps
}

/// The DRBDVolume of a volume, owned by the request.
fn drbd_volume(ctx: &RequestContext, volume: &ProtectedVolume) -> DRBDVolume {
    let index = ctx.seen.request.index_of(volume);
    let name = names::drbd_volume(&ctx.resource, index);
    let mut view = DRBDVolume::new(
        &name,
        VolumeView {
            drbd_resource_ref: LocalRef {
                name: ctx.resource.clone(),
            },
            volume_index: index,
            pvc_name: volume.pvc.clone(),
            namespace: ctx.vm.namespace.clone(),
            size_bytes: volume.size_bytes,
        },
    );
    view.metadata
        .namespace
        .clone_from(&ctx.seen.request.metadata.namespace);
    view.metadata.labels = Some(ctx.labels());
    view.metadata.owner_references = Some(vec![refs::controller(
        "ProtectionRequest",
        &ctx.seen.request.metadata,
    )]);
    view
}

/// The reports of the DRBDVolumes that have something new to say. `Synced` is said for the first
/// time only when both sides were seen in sync with nothing left to copy. One that was made again
/// knows from its request whether that time has been.
pub(crate) fn reports(ctx: &RequestContext, health: &Health) -> Vec<Step> {
    let mut steps = Vec::new();
    let settled = crate::is_replicated(&ctx.seen.request);
    for volume in &health.volumes {
        let name = name_of(ctx, volume);
        let Some(live) = live(ctx, volume) else {
            continue;
        };
        let old = live.status.clone().unwrap_or_default();
        let mut new = old.clone();
        let was_synced = settled
            || old.phase == Some(DRBDVolumePhase::Synced)
            || old.phase == Some(DRBDVolumePhase::Degraded);
        let in_sync = volume.sync_percent == Some(100);
        let up = volume.connection_state.is_some();
        new.phase = Some(match (in_sync, was_synced, up, ctx.s.resource.present()) {
            (true, ..) => DRBDVolumePhase::Synced,
            (_, true, ..) => DRBDVolumePhase::Degraded,
            (_, _, true, _) => DRBDVolumePhase::Syncing,
            (_, _, _, Some(_)) => DRBDVolumePhase::Provisioning,
            _ => DRBDVolumePhase::Pending,
        });
        new.sync_percent = volume.sync_percent;
        new.connection_state = volume.connection_state;
        if health::frontend_ready(ctx.s) {
            new.frontend_pvc = Some(names::frontend_pvc(&volume.pvc));
        }
        let synced = if in_sync {
            NewCondition::met("FullSync", "The volume is in sync.")
        } else if was_synced {
            NewCondition::unmet("Resyncing", "The volume is out of sync.")
        } else {
            NewCondition::unmet("InitialSync", "The initial sync is in progress.")
        };
        let generation = live.metadata.generation;
        synced.set(&mut new.conditions, "Synced", generation, ctx.now);
        if farshore_common::status_differs(&old, &new) {
            steps.push(Step::ReportDrbdVolume { name, status: new });
        }
    }
    steps
}

/// Whether every volume's DRBDVolume has reported its full sync: the gate of the swap.
pub(crate) fn all_reported(ctx: &RequestContext, volumes: &[ProtectedVolume]) -> bool {
    let phase = |volume: &ProtectedVolume| live(ctx, volume)?.status.as_ref()?.phase;
    !volumes.is_empty()
        && volumes
            .iter()
            .all(|v| phase(v) == Some(DRBDVolumePhase::Synced))
}

/// The step that deletes the DRBDVolume of a removed disk.
pub(crate) fn delete(ctx: &RequestContext, volume: &ProtectedVolume) -> Option<Step> {
    let name = live(ctx, volume)?.metadata.name.clone()?;
    Some(Step::DeleteDrbdVolume { name })
}

fn name_of(ctx: &RequestContext, volume: &ProtectedVolume) -> String {
    names::drbd_volume(&ctx.resource, ctx.seen.request.index_of(volume))
}

/// The DRBDVolume of a volume, if it exists.
fn live<'a>(ctx: &RequestContext<'a>, volume: &ProtectedVolume) -> Option<&'a DRBDVolume> {
    let (name, mut all) = (name_of(ctx, volume), ctx.seen.drbd_volumes.iter());
    all.find(|v| v.metadata.name.as_ref() == Some(&name))
}
