//! The failover-controller: carries out FailoverRequests as `farshore_site_recovery_core::failover` decides.
//!
//! Every round decides, stores the status, publishes the transitions, and then runs the steps. What a round may do
//! is stored before it begins, so a process that dies anywhere is continued by the next. Every round that writes has
//! read live, in the order that `observe` gives.

mod act;
mod observe;
mod survey;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_runtime::frame::{Controller, Frame, Pace, lock};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_core::failover::plan::plan;
use farshore_site_recovery_core::failover::{LOOK_AGAIN, decide, needs};
use kube::ResourceExt;
use survey::Survey;
use tokio::time::timeout;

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
    // VMs may be down, and must not wait until a watch that hangs is noticed.
    if running && hub.is_due(LOOK_AGAIN) {
        hub.confirm().await;
    }
    let name = request.name_any();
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
    let hub = &context.hub;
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
        lock(&context.surveys).insert(name, (uid, survey));
    }
    let decision = decide(&seen, hub.now());
    let requests = hub.objects::<FailoverRequest>();
    requests
        .patch_status(&mut metadata, &before, &decision.status)
        .await?;
    hub.publish(&seen.request, &decision.notes).await;
    // After the status, which records that a request was restored: these writes remove the evidence.
    if let Some(patch) = seen.origin().mark() {
        requests.patch(&mut metadata, patch).await?;
    }
    if needs.begins {
        act::remember(hub, &seen).await;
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
