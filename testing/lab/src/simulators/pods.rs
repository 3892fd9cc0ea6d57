//! The scheduler and the kubelets: pods find a node, their volumes are attached, their containers
//! run. A container whose image is one of ours is that process, run inside the lab.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use kube::runtime::Controller;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::apps::{containers, scheduler};
use super::placement::{Choice, Constraints, bound_volume, choose};
use super::workloads::{JOB_DURATION, JOB_EXIT_CODE, is_ready};
use super::{MANAGER, Sim, SimError, absent_is_fine, watch};

const RETRY: Duration = Duration::from_millis(500);

/// How long an application goes on after it was told to stop, if its grace period allows. It still writes then.
const SHUTDOWN_SECONDS: i64 = 2;

/// How long pods tolerate a node that does not report, unless they say otherwise (DefaultTolerationSeconds).
const DEFAULT_TOLERATION: Duration = Duration::from_secs(300);

/// How long a pod stays on a node that does not report.
fn toleration(pod: &Pod) -> Duration {
    let tolerations = pod.spec.iter().flat_map(|s| s.tolerations.iter().flatten());
    let silent = tolerations.filter(|t| t.key.as_deref() == Some("node.kubernetes.io/unreachable"));
    let seconds = silent.filter_map(|t| u64::try_from(t.toleration_seconds?).ok());
    seconds
        .min()
        .map_or(DEFAULT_TOLERATION, Duration::from_secs)
}

/// Whether a pod waits for its node for ever: those of DaemonSets do, and those that tolerate everything.
fn stays(pod: &Pod) -> bool {
    let tolerations = pod.spec.iter().flat_map(|s| s.tolerations.iter().flatten());
    let owners = pod.metadata.owner_references.iter().flatten();
    owners.into_iter().any(|o| o.kind == "DaemonSet")
        || tolerations
            .into_iter()
            .any(|t| t.key.is_none() && t.operator.as_deref() == Some("Exists"))
}

pub(super) fn start(sim: &Arc<Sim>) {
    let pods: Api<Pod> = Api::all(sim.client.clone());
    // Typed, unlike the others: it looks at every pod every few seconds.
    let kubelet = Box::new(|sim, pod| reconcile(sim, pod).boxed());
    super::run(sim, "kubelet", Controller::new(pods, watch()), kubelet);
    tokio::spawn(collect(sim.clone()));
}

async fn reconcile(sim: Arc<Sim>, pod: Arc<Pod>) -> Result<Option<Duration>, SimError> {
    let namespace = pod.namespace().unwrap_or_default();
    let pods: Api<Pod> = Api::namespaced(sim.client.clone(), &namespace);
    let spec = pod.spec.clone().unwrap_or_default();
    let phase = pod
        .status
        .as_ref()
        .and_then(|s| s.phase.clone())
        .unwrap_or_else(|| "Pending".into());
    if pod.metadata.deletion_timestamp.is_some() {
        let mut at_once = DeleteParams::default().grace_period(0);
        if sim.apps.is_some() {
            if spec.node_name.is_some_and(|node| !sim.is_up(&node)) {
                return Ok(Some(RETRY));
            }
            let grace = pod.metadata.deletion_grace_period_seconds.unwrap_or(0);
            tokio::time::sleep(Duration::from_secs(
                grace.min(SHUTDOWN_SECONDS).unsigned_abs(),
            ))
            .await;
            at_once = at_once.preconditions(Preconditions {
                uid: pod.uid(),
                resource_version: None,
            });
        }
        stop(&sim, &pod);
        absent_is_fine(pods.delete(&pod.name_any(), &at_once).await)?;
        return Ok(None);
    }
    let Some(node) = spec.node_name.clone() else {
        return schedule(&sim, &pod, &pods).await;
    };
    if let Some(down) = sim.down_for(&node) {
        if down >= toleration(&pod) && !stays(&pod) {
            absent_is_fine(pods.delete(&pod.name_any(), &DeleteParams::default()).await)?;
        } else if is_ready(&pod) {
            set_ready(&sim, &pod, &pods, false).await?;
        }
        return Ok(Some(RETRY));
    }
    match phase.as_str() {
        "Pending" => match &sim.apps {
            Some(apps) => {
                Box::pin(containers::advance(
                    &sim,
                    apps,
                    &json!(*pod),
                    &sim.addresses.of(&pod),
                ))
                .await
            }
            None => run(&sim, &pod, &pods, &node).await,
        },
        "Running" => continue_running(&sim, &pod, &pods, &node).await,
        _ => Ok(None),
    }
}

async fn schedule(sim: &Sim, pod: &Pod, pods: &Api<Pod>) -> Result<Option<Duration>, SimError> {
    let spec = pod.spec.clone().unwrap_or_default();
    let namespace = pod.namespace().unwrap_or_default();
    let constraints = Constraints {
        namespace: &namespace,
        selector: spec
            .node_selector
            .clone()
            .unwrap_or_default()
            .into_iter()
            .collect(),
        affinity: json!(spec.affinity),
        tolerations: spec.tolerations.as_deref().unwrap_or_default(),
        claims: &claims(pod),
    };
    let (_turn, choice) = match &sim.apps {
        Some(apps) => (
            Some(apps.scheduling.lock().await),
            Box::pin(scheduler::choose(sim, &json!(pod), constraints)).await?,
        ),
        None => (None, choose(sim, &constraints).await?),
    };
    match choice {
        Choice::Node(node) => {
            let binding = json!({
                "apiVersion": "v1", "kind": "Binding", "metadata": { "name": pod.name_any(), "namespace": namespace },
                "target": { "apiVersion": "v1", "kind": "Node", "name": node },
            });
            absent_is_fine(
                pods.create_subresource::<_, Value>(
                    "binding",
                    &pod.name_any(),
                    &PostParams::default(),
                    &binding,
                )
                .await,
            )?;
            Ok(None)
        }
        Choice::Wait(why) => {
            let told = pod
                .status
                .as_ref()
                .and_then(|s| s.conditions.as_ref())
                .is_some_and(|c| c.iter().any(|c| c.message.as_deref() == Some(&why)));
            if !told {
                let status = json!({ "status": { "phase": "Pending", "conditions": [{
                    "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": why,
                    "lastTransitionTime": sim.clock.now().to_string(),
                }] } });
                pods.patch_status(
                    &pod.name_any(),
                    &PatchParams::apply(MANAGER),
                    &Patch::Merge(status),
                )
                .await?;
            }
            Ok(Some(RETRY))
        }
    }
}

/// Says whether a pod that runs is ready. One whose node does not report is not, as the node controller says.
async fn set_ready(sim: &Sim, pod: &Pod, pods: &Api<Pod>, ready: bool) -> Result<(), SimError> {
    let mut conditions = pod
        .status
        .as_ref()
        .and_then(|s| s.conditions.clone())
        .unwrap_or_default();
    for condition in conditions.iter_mut().filter(|c| c.type_ == "Ready") {
        condition.status = if ready { "True" } else { "False" }.into();
        condition.last_transition_time = Some(sim.clock.time());
    }
    let status = json!({ "status": { "conditions": conditions } });
    let name = pod.name_any();
    let patch = Patch::Merge(status);
    absent_is_fine(
        pods.patch_status(&name, &PatchParams::apply(MANAGER), &patch)
            .await,
    )?;
    Ok(())
}

/// Attaches the volumes and starts the containers.
async fn run(
    sim: &Arc<Sim>,
    pod: &Pod,
    pods: &Api<Pod>,
    node: &str,
) -> Result<Option<Duration>, SimError> {
    if !attach(sim, pod, node).await? {
        return Ok(Some(RETRY));
    }
    tokio::time::sleep(sim.timings.pod_start).await;
    if !sim.is_up(node) {
        return Ok(Some(RETRY));
    }
    let address = match pod.spec.as_ref().and_then(|s| s.host_network) {
        Some(true) => node_address(sim, node),
        _ => sim.addresses.of(pod),
    };
    sim.processes.start(sim.host(node), pod, &address).await?;
    let now = sim.clock.now().to_string();
    let status = json!({ "status": {
        "phase": "Running", "startTime": now, "hostIP": node_address(sim, node), "podIP": address,
        "podIPs": [{ "ip": address }],
        "conditions": (["PodScheduled", "Initialized", "ContainersReady", "Ready"].map(|kind| json!({
            "type": kind, "status": "True", "lastTransitionTime": now,
        }))),
        "containerStatuses": container_statuses(pod, json!({ "running": { "startedAt": now } }), true, 0),
    } });
    absent_is_fine(
        pods.patch_status(
            &pod.name_any(),
            &PatchParams::apply(MANAGER),
            &Patch::Merge(status),
        )
        .await,
    )?;
    Ok(None)
}

/// Attaches a pod's volumes to its node; false while one is not bound.
async fn attach(sim: &Sim, pod: &Pod, node: &str) -> Result<bool, SimError> {
    let uid = pod.uid().unwrap_or_default();
    for claim in claims(pod) {
        let Some(volume) = bound_volume(sim, &pod.namespace().unwrap_or_default(), &claim).await?
        else {
            return Ok(false);
        };
        sim.storage
            .attach(&sim.cluster, node, &uid, &volume.name_any());
    }
    Ok(true)
}

/// Ends a Job's pod when its time is over; starts a process again after its node was away.
async fn continue_running(
    sim: &Arc<Sim>,
    pod: &Pod,
    pods: &Api<Pod>,
    node: &str,
) -> Result<Option<Duration>, SimError> {
    let restarts = sim.processes.restarts(&pod.uid().unwrap_or_default());
    let told = pod
        .status
        .as_ref()
        .and_then(|s| s.container_statuses.as_ref())
        .and_then(|c| c.first())
        .map_or(0, |c| c.restart_count);
    if restarts > told {
        let started = json!({ "running": { "startedAt": sim.clock.now().to_string() } });
        let status = json!({ "status": { "containerStatuses": container_statuses(pod, started, true, restarts) } });
        absent_is_fine(
            pods.patch_status(
                &pod.name_any(),
                &PatchParams::apply(MANAGER),
                &Patch::Merge(status),
            )
            .await,
        )?;
    }
    let is_job = pod.owner_references().iter().any(|o| o.kind == "Job");
    if !is_job {
        let uid = pod.uid().unwrap_or_default();
        if sim.storage.attachments(&sim.cluster, node, &uid) < claims(pod).len() {
            attach(sim, pod, node).await?;
        }
        let address = pod.status.as_ref().and_then(|s| s.pod_ip.as_deref());
        let address = address.unwrap_or_default();
        sim.processes.start(sim.host(node), pod, address).await?;
        let containers = pod
            .status
            .as_ref()
            .and_then(|s| s.container_statuses.as_ref());
        if !is_ready(pod) && containers.is_none_or(|all| all.iter().all(|c| c.ready)) {
            set_ready(sim, pod, pods, true).await?;
        }
        return Ok(Some(Duration::from_secs(5)));
    }
    let seconds = pod
        .annotations()
        .get(JOB_DURATION)
        .and_then(|v| v.parse::<f64>().ok())
        .unwrap_or(0.2);
    let code = pod
        .annotations()
        .get(JOB_EXIT_CODE)
        .and_then(|v| v.parse::<i32>().ok())
        .unwrap_or(0);
    tokio::time::sleep(Duration::from_secs_f64(seconds.max(0.0))).await;
    if let Some(apps) = &sim.apps {
        apps.stop(&pod.uid().unwrap_or_default());
    }
    let now = sim.clock.now().to_string();
    let (phase, reason) = if code == 0 {
        ("Succeeded", "Completed")
    } else {
        ("Failed", "Error")
    };
    let ended = json!({ "terminated": { "exitCode": code, "reason": reason, "finishedAt": now } });
    let status = json!({ "status": { "phase": phase,
        "conditions": [{ "type": "Ready", "status": "False", "reason": "PodCompleted", "lastTransitionTime": now }],
        "containerStatuses": container_statuses(pod, ended, false, 0) } });
    absent_is_fine(
        pods.patch_status(
            &pod.name_any(),
            &PatchParams::apply(MANAGER),
            &Patch::Merge(status),
        )
        .await,
    )?;
    Ok(None)
}

/// Stops what runs for pods that no longer exist.
async fn collect(sim: Arc<Sim>) {
    use futures::StreamExt;
    use kube::runtime::watcher::{Event, watcher};
    let pods: Api<Pod> = Api::all(sim.client.clone());
    let mut events = std::pin::pin!(watcher(pods, watch()));
    loop {
        let event = tokio::select! {
            biased;
            () = sim.shutdown.cancelled() => return,
            event = events.next() => event,
        };
        match event {
            Some(Ok(Event::Delete(pod))) => stop(&sim, &pod),
            Some(Ok(_)) => {}
            Some(Err(_)) => tokio::time::sleep(RETRY).await,
            None => return,
        }
    }
}

fn stop(sim: &Sim, pod: &Pod) {
    let uid = pod.uid().unwrap_or_default();
    sim.addresses.forget(&uid);
    sim.processes.stop(&uid);
    if let Some(apps) = &sim.apps {
        apps.stop(&uid);
    }
    if let Some(node) = pod.spec.as_ref().and_then(|s| s.node_name.as_deref()) {
        sim.storage.detach(&sim.cluster, node, &uid);
    }
}

/// Names of the claims that a pod uses.
fn claims(pod: &Pod) -> Vec<String> {
    pod.spec
        .iter()
        .flat_map(|s| s.volumes.iter().flatten())
        .filter_map(|v| Some(v.persistent_volume_claim.as_ref()?.claim_name.clone()))
        .collect()
}

fn node_address(sim: &Sim, node: &str) -> String {
    let n = node
        .rsplit('-')
        .next()
        .and_then(|n| n.parse().ok())
        .unwrap_or(1);
    crate::topology::node_address(sim.index, n)
}

fn container_statuses(pod: &Pod, state: Value, ready: bool, restarts: i32) -> Value {
    pod.spec
        .iter()
        .flat_map(|s| &s.containers)
        .map(|c| {
            json!({
                "name": c.name, "image": c.image, "imageID": "", "ready": ready, "started": ready,
                "restartCount": restarts, "state": state,
            })
        })
        .collect()
}
