//! The pg-sync-controller: keeps the hub's ProtectionGroups and their mirrors in step.

mod act;
mod observe;

use std::ops::BitOr;
use std::time::Duration;

use farshore_common::conditions::is_true;
use farshore_runtime::frame::{Controller, Evidence, Pace};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::conditions::group::FAILOVER_IN_PROGRESS;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::{ProtectionGroup, names};
use farshore_site_recovery_core::failover::lock::is_held;
use farshore_site_recovery_core::group::hub::{Step, decide, start};
use farshore_site_recovery_core::group::is_mirror;
use k8s_openapi::api::coordination::v1::Lease;
use kube::ResourceExt;

use crate::hub::Hub;

/// A failover stops and starts groups by itself, and does not wait for these.
const PACE: Pace = Pace::bursts(5, Duration::from_millis(500));
const DURING_FAILOVER: Pace = Pace::every(Duration::from_secs(5));

pub fn controller(hub: &Hub) -> Controller {
    let own = hub.clone();
    let pace = move |group: &ProtectionGroup| {
        let status = group.status.as_ref();
        let moves = status.is_some_and(|s| is_true(&s.conditions, FAILOVER_IN_PROGRESS));
        let lock = names::failover_lock(&group.name_any());
        let lock = own.last_known::<Lease>(&own.namespace, &lock);
        // The end of a failover shows at once.
        match moves && is_held(lock.as_deref(), own.now()) {
            true => DURING_FAILOVER,
            false => PACE,
        }
    };
    Controller::new(hub, |hub, group| Box::pin(reconcile(hub, group)))
        .paced_by(pace)
        .named(managers::PG_SYNC)
        .concurrency(4)
}

async fn reconcile(hub: &Hub, group: ProtectionGroup) -> Result<Requeue, ReconcileError> {
    // A site that has just become the hub has its mirrors here, until they are moved.
    if is_mirror(&group) {
        return Ok(Requeue::Change);
    }
    let hub = &match start::due_on(&group) {
        Some(active) => hub.with(|frame| frame.needing_only(active)),
        None => hub.clone(),
    };
    let (seen, clusters) = observe::observe(hub, group).await?;
    let mut decision = decide(&seen, hub.now());
    start::defer_others(&seen, &mut decision.steps);
    // The status only informs. A mirror's patch carries its resourceVersion, and one of its spec must not undo what a
    // failover has told it.
    let of_step = |step: &Step| match step {
        Step::PatchMirror { patch, .. } if patch.get("spec").is_none() => Evidence::NONE,
        Step::PatchMirror { cluster, .. } => {
            Evidence::OWN | observe::mirror_on(&clusters, cluster) | observe::LOCK
        }
        _ => Evidence::ALL,
    };
    let steps = decision.steps.iter().map(of_step);
    hub.rests_on(steps.fold(Evidence::NONE, BitOr::bitor)).await;
    let mut metadata = seen.group.metadata.clone();
    hub.beside(&seen.group)
        .patch_status(&mut metadata, &seen.group.status, &decision.status)
        .await?;
    hub.publish(&seen.group, &decision.notes).await;
    // One cluster that does not take its step does not keep the other from taking its own.
    let mut acted = Ok(());
    for step in &decision.steps {
        acted = acted.and(act::run(hub, &clusters, &seen, &mut metadata, step).await);
    }
    hub.record_steps(&acted);
    acted.map(|()| decision.requeue.into())
}
