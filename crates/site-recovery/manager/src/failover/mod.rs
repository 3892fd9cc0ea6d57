//! The failover-controller: carries out FailoverRequests as `farshore_site_recovery_core::failover` decides.
//!
//! Every round reads the world afresh (no cache), decides, stores the status, tells the
//! transitions, and then runs the steps. What a round may do was known to the API server before it
//! began, so a process that dies anywhere is continued by the next.

mod act;
mod observe;
pub(crate) use observe::vm_of;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use farshore_runtime::controller::{self, During, ReconcileError, Reconciler, Requeue};
use farshore_runtime::events::Recorder;
use farshore_runtime::remote::Clusters;
use farshore_runtime::{Clock, Process, apply};
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::{FailoverRequest, ProtectionZone, VmRef};
use farshore_site_recovery_core::failover::plan::plan;
use farshore_site_recovery_core::failover::{LOOK_AGAIN, decide};
use kube::runtime::watcher;
use kube::{Api, Client, ResourceExt};

use crate::hub::Hub;

/// Pause after somebody else wrote first.
const AFTER_CONFLICT: Duration = Duration::from_millis(200);
/// How long the plan of an unplanned failover waits for a cluster: a site is probably lost, and a user is waiting.
const UNPLANNED_PATIENCE: Duration = Duration::from_secs(2);
/// Failovers carried out at the same time.
const CONCURRENCY: u16 = 8;

/// The failoverrequest reconciler of one zone.
pub struct FailoverController {
    hub: Client,
    namespace: String,
    zone: String,
    clusters: Clusters,
    recorder: Recorder,
    clock: Clock,
    active: Active,
    /// What stopped the last steps of a request, by its UID.
    trouble: Mutex<BTreeMap<String, String>>,
}

/// Requests that have not ended, with what they touch: whom a change elsewhere concerns.
#[derive(Clone, Default)]
struct Active(Arc<Mutex<BTreeMap<String, Touches>>>);

#[derive(Clone, Default)]
struct Touches {
    group: String,
    vms: BTreeSet<VmRef>,
}

/// What a request would do if it were made now, a sentence each.
pub(crate) async fn planned(
    hub: &Hub,
    request: FailoverRequest,
) -> Result<Vec<String>, ReconcileError> {
    let Some(zone) = hub.read_zone().await? else {
        return Ok(vec![]);
    };
    let controller = FailoverController::new(&hub.process, &zone, hub.clusters.clone());
    // A lost cluster fails its first read. A slow one must not be planned as lost: the caller's deadline ends the wait.
    let patience = match request.spec.failover_type {
        FailoverType::Unplanned => UNPLANNED_PATIENCE,
        FailoverType::Planned => Duration::MAX,
    };
    let seen = observe::look(&controller, request, None, patience).await?;
    Ok(plan(&seen, hub.process.clock.now()).lines(&seen))
}

impl FailoverController {
    /// The reconciler of the FailoverRequests in this zone's namespace.
    pub fn new(process: &Process, zone: &ProtectionZone, clusters: Clusters) -> Self {
        Self {
            hub: process.client.clone(),
            namespace: zone.namespace().unwrap_or_default(),
            zone: zone.name_any(),
            clusters,
            recorder: Recorder::new(
                process.client.clone(),
                managers::FAILOVER,
                &process.identity,
                process.clock.clone(),
            ),
            clock: process.clock.clone(),
            active: Active::default(),
            trouble: Mutex::default(),
        }
    }

    /// One round for the request of this name.
    pub async fn round(&self, name: &str) -> Result<Requeue, ReconcileError> {
        let api: Api<FailoverRequest> = Api::namespaced(self.hub.clone(), &self.namespace);
        let title = format!("FailoverRequest {}/{name}", self.namespace);
        let Some(request) = api.get_opt(name).await.during(format!("reading {title}"))? else {
            self.forget(name);
            return Ok(Requeue::Change);
        };
        let uid = request.uid().unwrap_or_default();
        let seen =
            observe::look(self, request.clone(), self.trouble_of(&uid), Duration::MAX).await?;
        self.remember(name, &seen);
        let decision = decide(&seen, self.clock.now());

        let before = request.status.clone().unwrap_or_default();
        let written = apply::status_guarded(
            &api,
            managers::FAILOVER,
            &request,
            &before,
            &decision.status,
        )
        .await;
        let request = match written {
            Ok(written) => written.unwrap_or(request),
            Err(error) if is_conflict(&error) => return Ok(Requeue::After(AFTER_CONFLICT)),
            Err(error) => {
                return Err(
                    ReconcileError::from(error).during(format!("writing the status of {title}"))
                );
            }
        };
        for note in &decision.notes {
            self.recorder.publish(&request, note).await;
        }
        match act::run(self, &seen, &request, &decision.steps).await {
            Ok(()) => {
                self.no_trouble(&uid);
                Ok(decision.requeue.into())
            }
            Err(act::Stopped::Changed) => Ok(Requeue::After(AFTER_CONFLICT)),
            Err(act::Stopped::Refused(sentence)) => {
                tracing::warn!(
                    request = name,
                    controller = managers::FAILOVER,
                    "{sentence}"
                );
                self.trouble
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .insert(uid, sentence);
                Ok(Requeue::After(LOOK_AGAIN))
            }
        }
    }

    fn trouble_of(&self, uid: &str) -> Option<String> {
        let trouble = self.trouble.lock().unwrap_or_else(PoisonError::into_inner);
        trouble.get(uid).cloned()
    }

    fn no_trouble(&self, uid: &str) {
        let mut trouble = self.trouble.lock().unwrap_or_else(PoisonError::into_inner);
        trouble.remove(uid);
    }

    fn remember(&self, name: &str, seen: &farshore_site_recovery_core::failover::Observed) {
        let state = seen.request.status.as_ref().and_then(|s| s.state);
        if state.is_some_and(|s| s.is_terminal(seen.request.spec.queue)) {
            return self.forget(name);
        }
        let touches = Touches {
            group: seen.group_name().into(),
            vms: seen.members.iter().map(|m| m.vm()).collect(),
        };
        let mut active = self.active.0.lock().unwrap_or_else(PoisonError::into_inner);
        active.insert(name.into(), touches);
    }

    fn forget(&self, name: &str) {
        let mut active = self.active.0.lock().unwrap_or_else(PoisonError::into_inner);
        active.remove(name);
    }
}

impl Reconciler<FailoverRequest> for FailoverController {
    fn name(&self) -> &'static str {
        managers::FAILOVER
    }

    fn vms(&self, request: &FailoverRequest) -> usize {
        vms(request)
    }

    async fn reconcile(&self, request: Arc<FailoverRequest>) -> Result<Requeue, ReconcileError> {
        let running = request
            .status
            .as_ref()
            .is_some_and(|s| s.start_time.is_some() && s.completion_time.is_none());
        match self.round(&request.name_any()).await {
            // A failover that runs has a budget: it does not wait longer and longer.
            Err(error) if running => {
                tracing::warn!(request = request.name_any(), controller = managers::FAILOVER, %error, "round failed");
                Ok(Requeue::After(LOOK_AGAIN))
            }
            result => result,
        }
    }
}

/// The size of its group, but none for a request that has ended: it lets go of its lock at once, others wait for that.
fn vms(request: &FailoverRequest) -> usize {
    let status = request.status.as_ref();
    let running = status.filter(|s| s.completion_time.is_none());
    running.map_or(0, |s| s.vm_statuses.len())
}

/// Runs the failover-controller of a zone until the process shuts down.
pub async fn run(process: &Process, zone: &ProtectionZone, clusters: &Clusters) {
    let namespace = zone.namespace().unwrap_or_default();
    let controller = FailoverController::new(process, zone, clusters.clone());
    let triggers = watch::triggers(process, zone, clusters, controller.active.clone());
    let api: Api<FailoverRequest> = Api::namespaced(process.client.clone(), &namespace);
    controller::run(
        process,
        api,
        watcher::Config::default(),
        controller,
        triggers,
        CONCURRENCY,
    )
    .await;
}

/// Somebody else wrote first.
fn is_conflict(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 409)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_failover_that_has_ended_is_looked_at_without_a_pause() {
        let vm = serde_json::json!({"vmName": "db01", "vmNamespace": "shop", "phase": "Pending"});
        let mut request: FailoverRequest = serde_json::from_value(serde_json::json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "FailoverRequest", "metadata": {"name": "move"},
            "spec": {"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"},
            "status": {"vmStatuses": vec![vm; 1000]},
        }))
        .unwrap();
        assert_eq!(vms(&request), 1000);
        let ended = serde_json::from_value(serde_json::json!("2026-01-01T00:00:00Z")).unwrap();
        request.status.as_mut().unwrap().completion_time = Some(ended);
        assert_eq!(vms(&request), 0);
    }
}
