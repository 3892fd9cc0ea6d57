//! Runs the steps of a failover, in order. A step whose object has changed since it was read ends the round.

use farshore_common::kind::{JOB, NODE, POD};
use farshore_common::object;
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::{annotations, finalizers, labels};
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup, ProtectionRequest, witness};
use farshore_site_recovery_core::failover::step::Annotated;
use farshore_site_recovery_core::failover::{Observed, Step};
use farshore_site_recovery_core::kinds::INSTANCE;
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::ObjectMeta;
use serde_json::json;

use crate::hub::Hub;
use crate::point_reads;

/// Members that are written at the same time.
const AT_ONCE: usize = 16;

/// `request` is the request's metadata as last written.
pub(super) async fn act(
    hub: &Hub,
    seen: &Observed,
    request: &ObjectMeta,
    steps: &[Step],
) -> Result<(), ReconcileError> {
    let independent =
        |step: &Step| matches!(step, Step::SetSourceCluster { .. } | Step::PowerOff { .. });
    let mut outcome = Ok(());
    for chunk in steps.chunk_by(|a, b| independent(a) && independent(b)) {
        // By index: a closure over references would keep the future from being Send.
        let done = stream::iter(0..chunk.len())
            .map(|at| run(hub, seen, request.clone(), &chunk[at]))
            .buffered(AT_ONCE)
            .try_collect::<()>()
            .await;
        match done {
            Err(error) if !error.is_conflict() && !chunk[0].blocks_later_steps(&seen.request) => {
                outcome = outcome.and(Err(error));
            }
            done => done?,
        }
    }
    outcome
}

async fn run(
    hub: &Hub,
    seen: &Observed,
    mut request: ObjectMeta,
    step: &Step,
) -> Result<(), ReconcileError> {
    match step {
        Step::AddFinalizer | Step::RemoveFinalizer => {
            let (requests, wanted) = (
                hub.objects::<FailoverRequest>(),
                matches!(step, Step::AddFinalizer),
            );
            requests
                .set_finalizer(&mut request, finalizers::FAILOVER_LOCK, wanted)
                .await
        }
        Step::WriteLock {
            resource_version,
            owners,
            spec,
            ..
        } => {
            let lease = json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
                "metadata": {
                    "name": seen.lease_name(), "namespace": hub.namespace, "resourceVersion": resource_version,
                    "labels": {labels::ZONE: hub.zone, labels::PROTECTION_GROUP: seen.group_name()},
                    "ownerReferences": Some(owners).filter(|owners| !owners.is_empty()),
                },
                "spec": spec,
            });
            match resource_version {
                None => hub.objects::<Lease>().create_new(&lease).await.map(drop),
                Some(_) => hub.objects::<Lease>().replace(&lease, None).await.map(drop),
            }
        }
        // It may exist from before this process was restarted.
        Step::CreateHookJob {
            cluster,
            namespace,
            job,
            ..
        } => {
            let jobs = workload(hub, seen, cluster).await?.json(JOB, namespace);
            jobs.create(job).await.map(drop)
        }
        Step::SetDesiredState {
            cluster,
            desired,
            in_part,
            resource_version,
        } => {
            let mirrors = hub.mirrors(&workload(hub, seen, cluster).await?);
            let spec = match in_part {
                Some(states) => json!(states),
                None => json!({"desiredState": desired}),
            };
            let patch = json!({"metadata": {"resourceVersion": resource_version}, "spec": spec});
            mirrors.merge(seen.group_name(), &patch).await
        }
        Step::Annotate {
            cluster,
            object,
            patch,
        } => {
            let cluster = workload(hub, seen, cluster).await?;
            match object {
                Annotated::Resource(vm, name) => {
                    crate::migrate::resources::merge(&cluster, &vm.namespace, name, patch).await
                }
                Annotated::Point(name) => point_reads::records(&cluster).merge(name, patch).await,
            }
        }
        Step::AbortFailback { name } => {
            let patch = json!({"spec": {"abort": true}});
            hub.objects::<FailoverRequest>().merge(name, &patch).await
        }
        Step::CreateFailback { request } => {
            let requests = hub.objects::<FailoverRequest>();
            requests.create(request).await.map(drop)
        }
        Step::InterruptGroup { stopped } => interrupt(hub, seen.group_name(), *stopped).await,
        Step::PowerOff { cluster, vm } => {
            let cluster = workload(hub, seen, cluster).await?;
            let instance = cluster.json(INSTANCE, &vm.namespace).get(&vm.name).await?;
            let Some(instance) = instance.filter(object::is_deleted) else {
                return Ok(());
            };
            let pods = cluster.json(POD, &vm.namespace);
            let selector = format!("kubevirt.io/created-by={}", object::uid(&instance));
            for pod in pods.list(&selector).await? {
                // With 0 the pod would vanish before its processes have ended.
                let uid = object::uid(&pod);
                pods.delete_within(object::name(&pod), uid, Some(1)).await?;
            }
            Ok(())
        }
        Step::SetTaints {
            cluster,
            node,
            taints,
            resource_version,
            ..
        } => {
            let nodes = workload(hub, seen, cluster).await?.json(NODE, "");
            let patch = json!({"metadata": {"resourceVersion": resource_version}, "spec": {"taints": taints}});
            nodes.merge(node, &patch).await
        }
        Step::SetSourceCluster {
            protection_request,
            to,
            answers_for,
            consistent_only,
            takeover,
        } => {
            let patch = json!({
                "metadata": {"annotations": {
                    annotations::FORCE_PRIMARY: answers_for.map(|e| e.to_string()),
                    annotations::CONSISTENT_ONLY: consistent_only.then_some("true"),
                    witness::TERM: takeover.map(|term| term.to_string()),
                }},
                "spec": {"sourceCluster": to},
            });
            hub.objects::<ProtectionRequest>()
                .merge(protection_request, &patch)
                .await
        }
    }
}

async fn interrupt(hub: &Hub, group: &str, stopped: bool) -> Result<(), ReconcileError> {
    let (desired, mark) = match stopped {
        true => (DesiredState::Stopped, Some("restore")),
        false => (DesiredState::Running, None),
    };
    let patch = json!({"metadata": {"annotations": {annotations::INTERRUPTED: mark}}, "spec": {"desiredState": desired}});
    hub.objects::<ProtectionGroup>().merge(group, &patch).await
}

/// Has the mirrors remember the request's name. A failure must not hold up a failover.
pub(super) async fn remember(hub: &Hub, seen: &Observed) {
    for side in [&seen.source, &seen.target] {
        let mirror = side.mirror.present();
        let Some(patch) = mirror.and_then(|m| seen.origin().reminder(m, hub.now())) else {
            continue;
        };
        let written = async {
            let cluster = workload(hub, seen, &side.cluster).await?;
            let mirrors = hub.mirrors(&cluster);
            mirrors.merge(seen.group_name(), &patch).await
        };
        if let Err(error) = written.await {
            tracing::warn!(request = seen.name(), %error, "cannot record the request on a mirror");
        }
    }
}

async fn workload(hub: &Hub, seen: &Observed, name: &str) -> Result<ClusterClient, ReconcileError> {
    let cluster = seen.zone.cluster(name);
    let cluster =
        cluster.ok_or_else(|| ReconcileError::new(format!("cluster {name} is not in the zone")))?;
    Ok(hub.cluster(&seen.zone, cluster).await)
}
