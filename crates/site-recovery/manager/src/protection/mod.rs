//! The protection-controller: carries out ProtectionRequests.

mod act;
mod claim_index;
mod claims;
mod dry_runs;
mod observe;
mod references;
mod site;

use std::sync::Arc;
use std::time::Duration;

use farshore_common::conditions;
use farshore_runtime::frame::{Controller, Frame, Pace};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::VALIDATED;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::protection_request::{ProtectionPhase, ProtectionRequestStatus};
use farshore_site_recovery_core::protection::{self, Observed, Step, roles};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::Value;

use crate::hub::Hub;
use claim_index::ClaimIndex;

/// Shortest time between two reconciles of a request, unless its roles change. A VM that stops or starts changes some
/// twenty times within seconds, and nothing waits for the request's status meanwhile.
const PACE: Duration = Duration::from_millis(500);

#[derive(Clone)]
struct Protection {
    hub: Hub,
    /// Held from the read of the ports that others have until one's own are written: no two requests get the same.
    ports: Arc<tokio::sync::Mutex<()>>,
    claims: ClaimIndex,
}

impl AsMut<Frame> for Protection {
    fn as_mut(&mut self) -> &mut Frame {
        self.hub.as_mut()
    }
}

pub fn controller(hub: &Hub) -> Controller {
    let context = Protection {
        hub: hub.clone(),
        ports: Arc::default(),
        claims: ClaimIndex::default(),
    };
    let pace = |request: &ProtectionRequest| Pace {
        interval: if protection::is_moving(request) {
            Duration::ZERO
        } else {
            PACE
        },
        members: 0,
    };
    Controller::with_pace(&context, pace, |cx, request| {
        Box::pin(reconcile(cx, request))
    })
    .named(managers::PROTECTION)
    .concurrency(16)
}

async fn reconcile(cx: &Protection, request: ProtectionRequest) -> Result<Requeue, ReconcileError> {
    let epoch = roles::epoch_with(&request, &request.spec.source_cluster);
    let hub = &match protection::is_moving(&request) && roles::declared(&request, epoch) {
        true => cx
            .hub
            .with(|frame| frame.needing_only(&request.spec.source_cluster)),
        false => cx.hub.clone(),
    };
    let (mut seen, clusters) = observe::observe(hub, &cx.claims, request).await?;
    let mut decision = protection::decide(&seen, hub.now());
    let is_new = |port| !seen.request.all_volumes().any(|v| v.port == port);
    let mut ports = None;
    if decision
        .status
        .volumes
        .iter()
        .chain(&decision.status.joining)
        .any(|v| is_new(v.port))
    {
        hub.confirm().await;
        ports = Some(cx.ports.lock().await);
        (seen.others, seen.taken_ports, seen.starting) =
            observe::others(hub, &seen.request).await?;
        decision = protection::decide(&seen, hub.now());
    } else if may_be_stale(&seen, &decision.status, &decision.steps) {
        hub.trust_cache();
    }
    let mut metadata = seen.request.metadata.clone();
    hub.beside(&seen.request)
        .patch_status(&mut metadata, &seen.request.status, &decision.status)
        .await?;
    drop(ports);
    hub.publish(&seen.request, &decision.notes).await;
    let acted = act::act(hub, &clusters, &seen, metadata, &decision.steps).await;
    hub.record_steps(&acted);
    acted.map(|()| decision.requeue.into())
}

/// The condition `Validated` that a request would get. Nothing is written.
pub(crate) async fn precheck(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Option<Condition>, ReconcileError> {
    let mut request = request.clone();
    request.status.get_or_insert_default().phase = Some(ProtectionPhase::Validating);
    let (seen, _) = Box::pin(observe::observe(hub, &ClaimIndex::default(), request)).await?;
    let status = protection::decide(&seen, hub.now()).status;
    Ok(conditions::get(&status.conditions, VALIDATED).cloned())
}

/// Whether stale reads can only have delayed this decision. That holds for a report on an established pair, and for a
/// role change that is not forced: its evidence, the old side's role, carries the epoch that it answers, and its
/// writes carry the resourceVersion. Everything that creates, deletes, stops, starts or resyncs is confirmed live.
fn may_be_stale(seen: &Observed, status: &ProtectionRequestStatus, steps: &[Step]) -> bool {
    use ProtectionPhase::{Degraded, FailingOver, Protected};
    let request = &seen.request;
    let established =
        |s: &ProtectionRequestStatus| matches!(s.phase, Some(Protected | Degraded | FailingOver));
    let same_disks = |old: &ProtectionRequestStatus| {
        (old.bypassed, &old.joining) == (status.bypassed, &status.joining)
    };
    let only = |part: &Value, fields: &[&str]| {
        part.as_object()
            .is_some_and(|part| part.keys().all(|key| fields.contains(&key.as_str())))
    };
    let forced = roles::declared(
        request,
        roles::epoch_with(request, &request.spec.source_cluster),
    );
    request.metadata.deletion_timestamp.is_none()
        && request
            .status
            .as_ref()
            .is_some_and(|old| established(old) && established(status) && same_disks(old))
        && seen.sides.values().all(|side| !side.resource.is_absent())
        && steps.iter().all(|step| match step {
            Step::ReportDrbdVolume { .. } => true,
            Step::PatchResource { patch, .. } => {
                !forced
                    && only(&patch["spec"], &["role", "roleEpoch"])
                    && only(&patch["metadata"], &["resourceVersion"])
            }
            // The former primary becomes the standby. It is halted, and stays so.
            Step::PatchVm { cluster, patch, .. } => {
                protection::is_moving(request)
                    && *cluster != request.spec.source_cluster
                    && ["running", "runStrategy"]
                        .iter()
                        .all(|f| patch["spec"].get(f).is_none())
            }
            _ => false,
        })
}
