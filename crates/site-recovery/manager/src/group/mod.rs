//! The pg-sync-controller: keeps the hub's ProtectionGroups and their mirrors in step.

mod act;
mod observe;

use std::time::Duration;

use farshore_common::conditions::is_true;
use farshore_runtime::frame::{Controller, Pace};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::conditions::group::FAILOVER_IN_PROGRESS;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_core::group::hub::decide;
use farshore_site_recovery_core::group::is_mirror;

use crate::hub::Hub;
use crate::reads;

/// A failover stops and starts groups by itself, and does not wait for this.
const PACE: Duration = Duration::from_millis(200);

pub fn controller(hub: &Hub) -> Controller {
    let pace = |group: &ProtectionGroup| {
        let (members, status) = (group.spec.members.len(), group.status.as_ref());
        let interval = match status.is_some_and(|s| is_true(&s.conditions, FAILOVER_IN_PROGRESS)) {
            true => PACE.max(reads::report_interval(members)),
            false => PACE,
        };
        Pace { interval, members }
    };
    Controller::with_pace(hub, pace, |hub, group| Box::pin(reconcile(hub, group)))
        .named(managers::PG_SYNC)
        .concurrency(4)
}

async fn reconcile(hub: &Hub, group: ProtectionGroup) -> Result<Requeue, ReconcileError> {
    // A site that has just become the hub has its mirrors here, until they are moved.
    if is_mirror(&group) {
        return Ok(Requeue::Change);
    }
    let (seen, clusters) = observe::observe(hub, group).await?;
    let decision = decide(&seen, hub.now());
    // During a failover the status follows every VM, and only informs.
    if decision.steps.is_empty() && is_true(&decision.status.conditions, FAILOVER_IN_PROGRESS) {
        hub.trust_cache();
    }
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
