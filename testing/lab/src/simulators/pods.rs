//! The scheduler and the kubelets: pods find a node, their volumes are attached, their containers
//! run. A container whose image is one of ours is that process, run inside the lab.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use kube::api::{DeleteParams, DynamicObject, Preconditions};
use kube::runtime::watcher::{Event, watcher};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::apps::{containers, scheduler};
use super::placement::{Choice, Constraints, bound_volume, choose};
use super::requests::{Consumer, pod_requests};
use super::workloads::{JOB_DURATION, JOB_EXIT_CODE};
use super::{Requeue, Sim, SimError, absent_is_fine, access_modes, drive, watch};
use crate::objects::{condition, items, name_of, resource, text};
use crate::topology::pulled;

type Pod = DynamicObject;

const RETRY: Duration = Duration::from_millis(500);
const PROBE_PERIOD: Duration = Duration::from_secs(5);

/// An init container's image with this in its name cannot be pulled.
const MISSING_IMAGE: &str = "missing";

/// How long an application goes on after it was told to stop, if its grace period allows. It still writes then.
const SHUTDOWN_SECONDS: i64 = 2;

/// How often the pod of a Job that runs looks whether it was deleted.
const JOB_POLL: Duration = Duration::from_secs(2);

/// How long pods tolerate a node that does not report, unless they say otherwise (DefaultTolerationSeconds).
const DEFAULT_TOLERATION: Duration = Duration::from_secs(300);

/// How long a pod stays on a node that does not report. Those of DaemonSets, and those that tolerate everything, stay.
fn toleration(pod: &Pod) -> Duration {
    let tolerations = items(&pod.data["spec"]["tolerations"]);
    let everything = |t: &Value| t["key"].is_null() && t["operator"] == "Exists";
    if is_owned_by(pod, "DaemonSet") || tolerations.clone().any(everything) {
        return Duration::MAX;
    }
    let unreachable = tolerations.filter(|t| t["key"] == "node.kubernetes.io/unreachable");
    let seconds = unreachable.filter_map(|t| t["tolerationSeconds"].as_u64());
    seconds
        .min()
        .map_or(DEFAULT_TOLERATION, Duration::from_secs)
}

pub(super) fn start(sim: &Arc<Sim>) {
    drive(sim, sim.controller("Pod"), reconcile);
    tokio::spawn(collect(sim.clone()));
}

async fn reconcile(sim: Arc<Sim>, pod: Arc<Pod>) -> Requeue {
    if pod.metadata.deletion_timestamp.is_some() {
        return terminate(&sim, &pod).await;
    }
    let Some(node) = node_of(&pod) else {
        return schedule(&sim, &pod).await;
    };
    if let Some(down) = sim.down_for(node) {
        if down >= toleration(&pod) {
            sim.beside(&pod, "Pod").delete(&pod.name_any()).await?;
        } else if is_ready(&pod) {
            set_ready(&sim, &pod, "False").await?;
        }
        return Ok(Some(RETRY));
    }
    match (
        pod.data["status"]["phase"].as_str().unwrap_or("Pending"),
        sim.apps_of_pod(&pod),
    ) {
        ("Pending", Some(apps)) => {
            let address = sim.addresses.of(&pod);
            Box::pin(containers::advance(&sim, apps, &json!(*pod), &address)).await
        }
        ("Pending", None) => run(&sim, &pod, node).await,
        ("Running", _) => continue_running(&sim, &pod, node).await,
        _ => Ok(None),
    }
}

async fn terminate(sim: &Sim, pod: &Pod) -> Requeue {
    let mut at_once = DeleteParams::default().grace_period(0);
    if sim.apps_of_pod(pod).is_some() {
        if node_of(pod).is_some_and(|node| !sim.is_up(node)) {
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
    } else if pod.labels().contains_key("kubevirt.io/created-by")
        && crate::objects::condition(&pod.data, "DisruptionTarget")["status"] == "True"
    {
        // An evicted launcher stays while its guest shuts down.
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    stop(sim, pod);
    let namespace = pod.namespace().unwrap_or_default();
    let pods: Api<Pod> = Api::namespaced_with(sim.client.clone(), &namespace, &resource("Pod").0);
    absent_is_fine(pods.delete(&pod.name_any(), &at_once).await)?;
    Ok(None)
}

async fn schedule(sim: &Sim, pod: &Pod) -> Requeue {
    let (name, namespace) = (pod.name_any(), pod.namespace().unwrap_or_default());
    let constraints = Constraints {
        namespace: &namespace,
        spec: &pod.data["spec"],
        claims: &claims(pod),
        consumer: consumer(pod),
        requests: pod_requests(&pod.data["spec"]),
    };
    let (_turn, choice) = match sim.apps_of_pod(pod) {
        Some(apps) => (
            Some(apps.scheduling.lock().await),
            Box::pin(scheduler::choose(sim, &json!(pod), constraints)).await?,
        ),
        None => (None, choose(sim, &constraints).await?),
    };
    match choice {
        Choice::Node(node) => {
            let binding = json!({
                "apiVersion": "v1", "kind": "Binding", "metadata": { "name": name, "namespace": namespace },
                "target": { "apiVersion": "v1", "kind": "Node", "name": node },
            });
            let bound = sim.beside(pod, "Pod").post(&name, "binding", binding).await;
            absent_is_fine(bound.inspect_err(|_| sim.reservations.release(&consumer(pod))))?;
            Ok(None)
        }
        Choice::Wait(why) => {
            if !items(&pod.data["status"]["conditions"]).any(|c| c["message"] == why) {
                let status = json!({ "phase": "Pending", "conditions": [{
                    "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": why,
                    "lastTransitionTime": sim.clock.now(),
                }] });
                set_status(sim, pod, status).await?;
            }
            Ok(Some(RETRY))
        }
    }
}

async fn set_status(sim: &Sim, pod: &Pod, status: Value) -> Result<(), SimError> {
    sim.beside(pod, "Pod")
        .merge_status(&pod.name_any(), status)
        .await?;
    Ok(())
}

/// Sets the condition `Ready` of a running pod. The node controller sets it to False while the node does not report.
async fn set_ready(sim: &Sim, pod: &Pod, ready: &str) -> Result<(), SimError> {
    let mut conditions = Vec::from_iter(items(&pod.data["status"]["conditions"]).cloned());
    for condition in conditions.iter_mut().filter(|c| c["type"] == "Ready") {
        condition["status"] = json!(ready);
        condition["lastTransitionTime"] = json!(sim.clock.time());
    }
    set_status(sim, pod, json!({ "conditions": conditions })).await
}

/// Attaches the volumes and starts the containers.
async fn run(sim: &Sim, pod: &Pod, node: &str) -> Requeue {
    if !attach(sim, pod, node).await? {
        return Ok(Some(RETRY));
    }
    tokio::time::sleep(sim.timings.pod_start).await;
    if !sim.is_up(node) {
        return Ok(Some(RETRY));
    }
    if !initialize(sim, pod, node).await? || !pull(sim, pod).await? {
        return Ok(Some(PROBE_PERIOD));
    }
    let number = node.rsplit('-').next().and_then(|n| n.parse().ok());
    let host = crate::topology::node_address(sim.index, number.unwrap_or(1));
    let address = match pod.data["spec"]["hostNetwork"] == true {
        true => host.clone(),
        false => sim.addresses.of(pod),
    };
    sim.processes.start(sim.host(node), pod, &address).await?;
    let (now, ready) = (sim.clock.now(), passes_probe(sim, pod, node));
    let condition =
        |(kind, holds)| json!({ "type": kind, "status": truth(holds), "lastTransitionTime": now });
    let conditions = [
        ("PodScheduled", true),
        ("Initialized", true),
        ("ContainersReady", ready),
        ("Ready", ready),
    ];
    let mut status = json!({
        "phase": "Running", "startTime": now, "hostIP": host, "podIP": address, "podIPs": [{ "ip": address }],
        "conditions": conditions.map(condition),
        "containerStatuses": container_statuses(pod, json!({ "running": { "startedAt": now } }), ready, 0),
    });
    if pod.data["spec"]["initContainers"].is_array() {
        let done =
            json!({ "terminated": { "exitCode": 0, "reason": "Completed", "finishedAt": now } });
        status["initContainerStatuses"] =
            statuses(&pod.data["spec"]["initContainers"], done, true, 0);
    }
    set_status(sim, pod, status).await?;
    Ok(None)
}

/// Runs the init containers; false while the image of one cannot be pulled.
async fn initialize(sim: &Sim, pod: &Pod, node: &str) -> Result<bool, SimError> {
    let all = &pod.data["spec"]["initContainers"];
    let mut images = items(all).map(|container| text(&container["image"]));
    let is_missing =
        |image: &&str| image.contains(MISSING_IMAGE) || pulled(&sim.cluster, image).is_none();
    let Some(image) = images.find(is_missing) else {
        if let Some(init) = sim
            .processes
            .program_of(pod)
            .and_then(|p| p.init)
            .filter(|_| items(all).len() > 0)
        {
            init(&sim.cluster, node);
        }
        return Ok(true);
    };
    if pod.data["status"]["initContainerStatuses"].is_null() {
        let later = json!({ "waiting": { "reason": "PodInitializing" } });
        let status = json!({
            "initContainerStatuses": statuses(all, back_off(image), false, 0),
            "containerStatuses": container_statuses(pod, later, false, 0),
        });
        set_status(sim, pod, status).await?;
    }
    Ok(false)
}

/// Pulls the containers' images; false if one is in another site's registry.
async fn pull(sim: &Sim, pod: &Pod) -> Result<bool, SimError> {
    let mut images = items(&pod.data["spec"]["containers"]).map(|it| text(&it["image"]));
    let Some(image) = images.find(|image| pulled(&sim.cluster, image).is_none()) else {
        return Ok(true);
    };
    let waiting = container_statuses(pod, back_off(image), false, 0);
    set_status(sim, pod, json!({ "containerStatuses": waiting })).await?;
    Ok(false)
}

fn back_off(image: &str) -> Value {
    let message = format!("Back-off pulling image {image:?}");
    json!({ "waiting": { "reason": "ImagePullBackOff", "message": message } })
}

/// Whether the readiness probes of a pod succeed. Only that of a program of ours can fail.
fn passes_probe(sim: &Sim, pod: &Pod, node: &str) -> bool {
    let probed = items(&pod.data["spec"]["containers"]).any(|c| c["readinessProbe"].is_object());
    let probe = sim.processes.program_of(pod).and_then(|p| p.readiness);
    !probed || probe.is_none_or(|probe| probe(&sim.cluster, node))
}

fn truth(holds: bool) -> &'static str {
    if holds { "True" } else { "False" }
}

/// Attaches a pod's volumes to its node; false while one is not bound, or is held elsewhere.
async fn attach(sim: &Sim, pod: &Pod, node: &str) -> Result<bool, SimError> {
    let (uid, namespace) = (
        pod.uid().unwrap_or_default(),
        pod.namespace().unwrap_or_default(),
    );
    for claim in claims(pod) {
        let Some(volume) = bound_volume(sim, &namespace, &claim).await? else {
            return Ok(false);
        };
        if sim.apps_of_pod(pod).is_none()
            && access_modes::conflict(sim, &volume, node, &uid).is_some()
        {
            return Ok(false);
        }
        sim.storage
            .attach(&sim.cluster, node, &uid, name_of(&volume));
    }
    Ok(true)
}

/// Ends a Job's pod when its time is over; starts a process again after its node was away.
async fn continue_running(sim: &Sim, pod: &Pod, node: &str) -> Requeue {
    let (uid, status) = (pod.uid().unwrap_or_default(), &pod.data["status"]);
    let (restarts, containers) = (sim.processes.restarts(&uid), &status["containerStatuses"]);
    if i64::from(restarts) > containers[0]["restartCount"].as_i64().unwrap_or(0) {
        let started = json!({ "running": { "startedAt": sim.clock.now() } });
        let status =
            json!({ "containerStatuses": container_statuses(pod, started, true, restarts) });
        set_status(sim, pod, status).await?;
    }
    if !is_owned_by(pod, "Job") {
        if sim.storage.attachments(&sim.cluster, node, &uid) < claims(pod).len() {
            attach(sim, pod, node).await?;
        }
        sim.processes
            .start(sim.host(node), pod, text(&status["podIP"]))
            .await?;
        let (was, is) = (
            items(containers).all(|c| c["ready"] == true),
            passes_probe(sim, pod, node),
        );
        if sim.apps_of_pod(pod).is_none() && was != is {
            let probed = container_statuses(pod, containers[0]["state"].clone(), is, restarts);
            set_status(sim, pod, json!({ "containerStatuses": probed })).await?;
        } else if is_ready(pod) != was && (was || sim.apps_of_pod(pod).is_none()) {
            set_ready(sim, pod, truth(was)).await?;
        }
        return Ok(Some(PROBE_PERIOD));
    }
    if Box::pin(super::probes::is_unanswered(sim, pod)).await? {
        return Ok(Some(PROBE_PERIOD));
    }
    let annotation = |key| pod.annotations().get(key).map_or("", String::as_str);
    let seconds: f64 = annotation(JOB_DURATION).parse().unwrap_or(0.2);
    let code: i32 = annotation(JOB_EXIT_CODE).parse().unwrap_or(0);
    // A pod has one reconcile at a time, so this one must notice its deletion.
    let mut left = Duration::from_secs_f64(seconds.max(0.0));
    while left > JOB_POLL {
        tokio::time::sleep(JOB_POLL).await;
        left -= JOB_POLL;
        let live = sim.beside(pod, "Pod").get(&pod.name_any()).await;
        if live.is_ok_and(|live| live.is_null() || crate::objects::is_deleting(&live)) {
            return Ok(None);
        }
    }
    tokio::time::sleep(left).await;
    if let Some(apps) = &sim.apps {
        apps.stop(&uid);
    }
    let (phase, reason) = match code {
        0 => ("Succeeded", "Completed"),
        _ => ("Failed", "Error"),
    };
    let now = sim.clock.now();
    let ended = json!({ "terminated": { "exitCode": code, "reason": reason, "finishedAt": now } });
    let status = json!({
        "phase": phase, "containerStatuses": container_statuses(pod, ended, false, 0),
        "conditions": [{ "type": "Ready", "status": "False", "reason": "PodCompleted", "lastTransitionTime": now }],
    });
    set_status(sim, pod, status).await?;
    Ok(None)
}

/// Counts the requests of pods, and stops what runs for those that no longer exist.
async fn collect(sim: Arc<Sim>) {
    let mut events = std::pin::pin!(watcher(sim.all("Pod"), watch()));
    loop {
        let event = tokio::select! {
            biased;
            () = sim.shutdown.cancelled() => return,
            event = events.next() => event,
        };
        match event {
            Some(Ok(Event::Delete(pod))) => stop(&sim, &pod),
            Some(Ok(Event::Apply(pod) | Event::InitApply(pod))) => count_requests(&sim, &pod),
            Some(Ok(Event::Init)) => sim.reservations.release_pods(),
            Some(Ok(Event::InitDone)) => {}
            Some(Err(_)) => tokio::time::sleep(RETRY).await,
            None => return,
        }
    }
}

fn consumer(pod: &Pod) -> Consumer {
    Consumer::Pod(pod.uid().unwrap_or_default())
}

fn count_requests(sim: &Sim, pod: &Pod) {
    let has_ended = matches!(text(&pod.data["status"]["phase"]), "Succeeded" | "Failed");
    // The instance of a launcher is counted already.
    if has_ended || pod.labels().contains_key("kubevirt.io/created-by") {
        sim.reservations.release(&consumer(pod));
    } else if let Some(node) = node_of(pod) {
        sim.reservations
            .record(&consumer(pod), node, pod_requests(&pod.data["spec"]));
    }
}

fn stop(sim: &Sim, pod: &Pod) {
    sim.reservations.release(&consumer(pod));
    let uid = pod.uid().unwrap_or_default();
    sim.addresses.forget(&uid);
    sim.processes.stop(&uid);
    if let Some(apps) = &sim.apps {
        apps.stop(&uid);
    }
    if let Some(node) = node_of(pod) {
        sim.storage.detach(&sim.cluster, node, &uid);
    }
}

fn node_of(pod: &Pod) -> Option<&str> {
    pod.data["spec"]["nodeName"].as_str()
}

fn is_ready(pod: &Pod) -> bool {
    condition(&pod.data, "Ready")["status"] == "True"
}

fn is_owned_by(pod: &Pod, kind: &str) -> bool {
    pod.owner_references().iter().any(|o| o.kind == kind)
}

/// Names of the claims that a pod uses.
fn claims(pod: &Pod) -> Vec<String> {
    let claim = |volume: &Value| {
        Some(
            volume["persistentVolumeClaim"]["claimName"]
                .as_str()?
                .into(),
        )
    };
    Vec::from_iter(items(&pod.data["spec"]["volumes"]).filter_map(claim))
}

fn container_statuses(pod: &Pod, state: Value, ready: bool, restarts: i32) -> Value {
    statuses(&pod.data["spec"]["containers"], state, ready, restarts)
}

fn statuses(containers: &Value, state: Value, ready: bool, restarts: i32) -> Value {
    Value::from_iter(items(containers).map(|c| {
        json!({
            "name": c["name"], "image": c["image"], "imageID": "", "ready": ready, "started": ready,
            "restartCount": restarts, "state": state,
        })
    }))
}
