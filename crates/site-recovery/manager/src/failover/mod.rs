//! The failover-controller: carries out FailoverRequests as `farshore_site_recovery_core::failover` decides.
//!
//! Every round decides, stores the status, publishes the transitions, and then runs the steps. What a round may do
//! is stored before it begins, so a process that dies anywhere is continued by the next. A round that only reports
//! progress, or starts the VMs on the target, may rest on the caches. Every other round that writes has read live, in the
//! order that `observe` gives.

mod act;
mod observe;
mod survey;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::{conditions, status_differs};
use farshore_runtime::frame::{Controller, Frame, Pace, lock};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::conditions::failover::ROLES_FLIPPED;
use farshore_site_recovery_api::failover_request::FailoverState::{
    PromotingTarget, StartingOnTarget, StoppingOnSource,
};
use farshore_site_recovery_api::failover_request::{FailoverRequestStatus, FailoverType};
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_core::failover::plan::plan;
use farshore_site_recovery_core::failover::{Decision, LOOK_AGAIN, Step, decide, needs};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use survey::Survey;
use tokio::time::{Instant, timeout};

use crate::hub::Hub;

/// Pause after another writer was first.
const AFTER_CONFLICT: Duration = Duration::from_millis(200);
/// How long the plan of an unplanned failover waits for a cluster: a site is probably lost, and a user is waiting.
const UNPLANNED_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a plan waits for instances and dry runs. It is still of use without them.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct Failovers {
    hub: Hub,
    /// By name, with the request's UID.
    surveys: Arc<Mutex<BTreeMap<String, (String, Survey)>>>,
}

impl AsMut<Frame> for Failovers {
    fn as_mut(&mut self) -> &mut Frame {
        self.hub.as_mut()
    }
}

/// The controller of FailoverRequests.
pub fn controller(hub: &Hub) -> Controller {
    let context = Failovers {
        hub: hub.clone(),
        surveys: Arc::default(),
    };
    let surveys = context.surveys.clone();
    Controller::with_pace(&context, pace, |context, request| {
        Box::pin(reconcile(context, request))
    })
    .named(managers::FAILOVER)
    .concurrency(8)
    .on_gone(move |_, name| {
        lock(&surveys).remove(&name);
        Box::pin(async {})
    })
}

/// A request that has ended releases its lock at once: others wait for that.
fn pace(request: &FailoverRequest) -> Pace {
    let running = request
        .status
        .as_ref()
        .filter(|s| s.completion_time.is_none());
    Pace {
        members: running.map_or(0, |s| s.vm_statuses.len()),
        ..Pace::default()
    }
}

/// What a request would do if it were made now, a sentence each.
pub(crate) async fn planned(
    hub: &Hub,
    request: FailoverRequest,
) -> Result<Vec<String>, ReconcileError> {
    // A lost cluster fails its first read. A slow one must not be planned as lost: the caller's deadline ends the wait.
    let limit = match request.spec.failover_type {
        FailoverType::Unplanned => UNPLANNED_TIMEOUT,
        FailoverType::Planned => Duration::MAX,
    };
    let mut seen = observe::observe(hub, request, limit).await?;
    let mut survey = Survey::default();
    let surveyed = timeout(
        SURVEY_TIMEOUT,
        observe::add_guests(hub, &mut seen, &mut survey),
    )
    .await;
    if surveyed.is_err() {
        tracing::warn!(
            request = seen.name(),
            "planning without dry runs: they timed out"
        );
    }
    Ok(plan(&seen, hub.now()).lines(&seen))
}

async fn reconcile(
    context: &Failovers,
    request: FailoverRequest,
) -> Result<Requeue, ReconcileError> {
    let hub = &context.hub;
    let status = request.status.as_ref();
    let running = status.is_some_and(|s| s.start_time.is_some() && s.completion_time.is_none());
    let name = request.name_any();
    // VMs may be down, and must not wait until a watch that hangs is noticed.
    let informed = lock(&context.surveys)
        .get(&name)
        .and_then(|(_, s)| s.informed);
    if running && informed.is_none_or(|at| at.elapsed() >= LOOK_AGAIN) {
        hub.confirm().await;
    }
    match round(context, request).await {
        Err(error) if error.is_conflict() => Ok(Requeue::After(AFTER_CONFLICT)),
        // A failover has a timeout, so its pauses must not grow.
        Err(error) if running => {
            tracing::warn!(request = name, %error, "failover round failed");
            Ok(Requeue::After(LOOK_AGAIN))
        }
        result => result,
    }
}

async fn round(context: &Failovers, request: FailoverRequest) -> Result<Requeue, ReconcileError> {
    let hub = &match request.spec.failover_type {
        FailoverType::Unplanned => context
            .hub
            .with(|frame| frame.needing_only(&request.spec.target_cluster)),
        FailoverType::Planned => context.hub.clone(),
    };
    let (mut metadata, before) = (
        request.metadata.clone(),
        request.status.clone().unwrap_or_default(),
    );
    let needs = needs(before.state, request.spec.queue);
    let mut seen = observe::observe(hub, request, Duration::MAX).await?;
    let (name, uid) = (seen.name().to_owned(), seen.uid().to_owned());
    let kept = lock(&context.surveys)
        .remove(&name)
        .filter(|(of, _)| *of == uid);
    if needs.clusters {
        let mut survey = kept.map(|(_, survey)| survey).unwrap_or_default();
        observe::add_guests(hub, &mut seen, &mut survey).await;
        observe::add_liveness(hub, &mut seen, &mut survey).await;
        lock(&context.surveys).insert(name.clone(), (uid, survey));
    }
    let decision = decide(&seen, hub.now());
    if let Some(StoppingOnSource | PromotingTarget | StartingOnTarget) = decision.status.state {
        hub.note_failover(seen.members.iter().map(ResourceExt::name_any));
    }
    if is_routine(&before, &decision) && seen.origin().mark().is_none() {
        hub.trust_cache();
    }
    let is_informed = !hub.has_used_cache() || status_differs(&before, &decision.status);
    if let Some((_, survey)) = lock(&context.surveys)
        .get_mut(&name)
        .filter(|_| is_informed)
    {
        // A round that is sure to write would only be repeated on live reads.
        let stops_or_flips = before.state != decision.status.state
            && matches!(
                decision.status.state,
                Some(StoppingOnSource | PromotingTarget)
            );
        survey.informed = (!stops_or_flips).then(Instant::now);
    }
    let requests = hub.objects::<FailoverRequest>();
    requests
        .patch_status(&mut metadata, &before, &decision.status)
        .await?;
    hub.publish(&seen.request, &decision.notes).await;
    // After the status, which records that a request was restored: these writes remove the evidence.
    // The mirrors come first: a refusal asks the user to delete the request, and then the patch fails.
    if needs.begins {
        act::remember(hub, &seen).await;
    }
    if let Some(patch) = seen.origin().mark() {
        requests.patch(&mut metadata, patch).await?;
    }
    let acted = act::act(hub, &seen, &metadata, &decision.steps).await;
    hub.record_steps(&acted);
    match acted {
        Ok(()) => Ok(decision.requeue.into()),
        Err(error) if error.is_conflict() => Err(error),
        Err(error) => {
            tracing::warn!(request = seen.name(), %error, "failover step failed");
            Ok(Requeue::After(LOOK_AGAIN))
        }
    }
}

/// Whether stale reads can only have delayed this decision: it reports progress, or goes on after the role change. There
/// its evidence carries the epoch or generation that it answers, and the site checks the disks before it starts a VM.
fn is_routine(before: &FailoverRequestStatus, decision: &Decision) -> bool {
    let same_facts = || {
        let fact = |c: &Condition| (c.type_.clone(), c.status.clone(), c.reason.clone());
        let after = decision.status.conditions.iter().map(fact);
        before.conditions.iter().map(fact).eq(after)
    };
    let starts = |step: &Step| {
        matches!(
            step,
            Step::SetDesiredState {
                desired: DesiredState::Running,
                ..
            }
        )
    };
    match (before.state, decision.status.state) {
        (Some(StoppingOnSource), Some(StoppingOnSource)) => {
            decision.steps.is_empty() && same_facts()
        }
        (Some(PromotingTarget), Some(PromotingTarget | StartingOnTarget))
        | (Some(StartingOnTarget), Some(StartingOnTarget)) => {
            // Until then it decides whether the source is out of the way, and what data is at risk.
            conditions::is_true(&decision.status.conditions, ROLES_FLIPPED)
                && decision.steps.iter().all(starts)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_failover_that_has_ended_is_reconciled_without_a_pause() {
        let vm = serde_json::json!({"vmName": "db01", "vmNamespace": "shop", "phase": "Pending"});
        let mut request: FailoverRequest = serde_json::from_value(serde_json::json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "FailoverRequest", "metadata": {"name": "move"},
            "spec": {"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"},
            "status": {"vmStatuses": vec![vm; 1000]},
        }))
        .unwrap();
        assert_eq!(pace(&request).members, 1000);
        let ended = serde_json::from_value(serde_json::json!("2026-01-01T00:00:00Z")).unwrap();
        request.status.as_mut().unwrap().completion_time = Some(ended);
        assert_eq!(pace(&request).members, 0);
    }
}
