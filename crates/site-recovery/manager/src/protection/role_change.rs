//! Runs the short path of a role change, which reads the two DRBDResources and nothing else of the VM.

use std::sync::Arc;

use farshore_common::{Seen, meta};
use farshore_runtime::frame::{Evidence, Index};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::protection_request::{ProtectionPhase, ProtectionRequestStatus};
use farshore_site_recovery_api::{ProtectionRequest, names};
use farshore_site_recovery_core::kinds::DRBD_RESOURCE;
use farshore_site_recovery_core::protection::pair::role_change::{Next, RoleChange};
use farshore_site_recovery_core::protection::{Decision, Side, Step};

use super::evidence::RESOURCES;
use crate::hub::{Hub, named};
use crate::resources::Listed;

/// What the change waits for. The orders in the spec are this reconciler's own.
const ANSWERS: &[&str] = &[
    "/status",
    "/metadata/annotations",
    "/metadata/deletionTimestamp",
];

/// None if the request needs a whole reconcile.
pub async fn run(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Option<Requeue>, ReconcileError> {
    let in_large_group = hub.is_starting_with_many(meta::name(&request.metadata));
    let change = RoleChange::of(request, in_large_group, hub.now());
    let change = change.filter(|_| hub.failed_steps().is_none());
    let Some(change) = change else {
        return Ok(None);
    };
    let clusters = hub.clusters(hub.read_zone().await?.as_ref()).await;
    let name = names::drbd_resource(hub.namespace_uid().await?, &request.vm());
    let on = |cluster: &str| {
        let all =
            named(&clusters, cluster)?.view::<Listed>(DRBD_RESOURCE, &request.spec.vm_namespace);
        Ok::<_, ReconcileError>(all.evidence(RESOURCES).wake_on(ANSWERS))
    };
    // A cluster that does not answer would be waited for twice. Its return wakes the request.
    let is_cached = |cluster| on(cluster).is_ok_and(|all| all.by(Index::NAME, [&name]).is_cached());
    if !is_cached(change.source) || is_cached(change.target) == change.is_forced {
        return Ok(None);
    }
    let source = side(on(change.source)?.look(&name).await);
    let target = match change.is_forced {
        true => Side::unread(),
        false => side(on(change.target)?.look(&name).await),
    };
    match change.next(&source, &target) {
        None => return Ok(None),
        Some(Next::Wait) => {}
        Some(Next::Patch(cluster, patch)) => {
            // The old side's role carries the epoch that it answers, and the patch carries the resourceVersion.
            hub.rests_on(Evidence::NONE).await;
            let patched = on(cluster)?.merge(&name, &patch).await;
            hub.record_steps(&patched);
            patched?;
        }
    }
    Ok(Some(Requeue::After(change.grace)))
}

/// Whether a decision in a large group gives an order, and its status would only describe the role change anew.
pub fn holds_report(hub: &Hub, request: &ProtectionRequest, decision: &Decision) -> bool {
    let gives_order = |step: &Step| matches!(step, Step::PatchResource { .. });
    let informs = |step: &Step| matches!(step, Step::ReportDrbdVolume { .. });
    let (Some(old), new) = (&request.status, &decision.status) else {
        return false;
    };
    let rest = |status: &ProtectionRequestStatus| ProtectionRequestStatus {
        conditions: Vec::new(),
        ..status.clone()
    };
    old.phase == Some(ProtectionPhase::FailingOver)
        && hub.is_starting_with_many(meta::name(&request.metadata))
        && hub.failed_steps().is_none()
        && decision.notes.is_empty()
        && decision.steps.iter().any(gives_order)
        && decision
            .steps
            .iter()
            .all(|it| gives_order(it) || informs(it))
        && rest(old) == rest(new)
}

fn side(resource: Seen<Listed>) -> Side {
    Side {
        resource: resource.map_into(|it| Arc::unwrap_or_clone(it.resource)),
        ..Side::unread()
    }
}
