//! The start of a pod on its node: volumes, then init containers one by one, then containers.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use serde_json::{Value, json};

use super::{Apps, Contents, Mount, Sandbox, Start, State, last_write, programs};
use crate::objects::{Objects, items, name_of, namespace_of, text};
use crate::simulators::{Sim, SimError, present_is_fine};
use crate::topology::pulled;

/// Between two looks at a pod that has not started.
const RETRY: Duration = Duration::from_millis(500);

/// Takes a Pending pod as far as it can go now, and says when to try again.
pub(in crate::simulators) async fn advance(
    sim: &Sim,
    apps: &Apps,
    pod: &Value,
    address: &str,
) -> Result<Option<Duration>, SimError> {
    let start = Starting {
        sim,
        apps,
        pod,
        uid: text(&pod["metadata"]["uid"]),
    };
    let pods = start.objects("Pod");
    let mut mounted = apps.state().pods.contains_key(start.uid);
    if !mounted {
        tokio::time::sleep(sim.timings.pod_start).await;
        match start.mount().await? {
            None => mounted = true,
            Some(why) => start.failed_mount(&why).await?,
        }
    }
    let mut status = start.containers(mounted).await?;
    let has_started = status["phase"] != "Pending";
    if status["phase"] == "Succeeded" {
        apps.stop(start.uid);
    }
    let states = |status: &Value| -> Vec<Value> {
        let all =
            items(&status["initContainerStatuses"]).chain(items(&status["containerStatuses"]));
        all.map(|container| container["state"].clone()).collect()
    };
    if states(&status) != states(&pod["status"]) {
        if mounted {
            status["podIP"] = json!(address);
            status["podIPs"] = json!([{ "ip": address }]);
        }
        if pods.patch_status(pod, status).await?.is_null() {
            apps.stop(start.uid);
        }
    }
    Ok((!has_started).then_some(RETRY))
}

struct Starting<'a> {
    sim: &'a Sim,
    apps: &'a Apps,
    pod: &'a Value,
    uid: &'a str,
}

impl Starting<'_> {
    fn objects(&self, kind: &str) -> Objects {
        Objects::new(&self.sim.client, kind, namespace_of(self.pod))
    }

    /// Mounts all volumes, or none and says why.
    async fn mount(&self) -> Result<Option<String>, SimError> {
        let node = text(&self.pod["spec"]["nodeName"]);
        let (mut mounts, mut exclusive) = (BTreeMap::new(), Vec::new());
        let mut driven = Vec::new();
        for volume in items(&self.pod["spec"]["volumes"]) {
            let name = text(&volume["name"]);
            // Nobody publishes kube-root-ca.crt on the lab's real API servers.
            let projected = items(&volume["projected"]["sources"])
                .filter(|_| !name.starts_with("kube-api-access-"));
            for source in projected.chain([volume]) {
                if let Some(why) = self
                    .missing(&source["configMap"], &source["secret"])
                    .await?
                {
                    return Ok(Some(format!(
                        "MountVolume.SetUp failed for volume {name:?} : {why}"
                    )));
                }
            }
            let mut mount = Mount::default();
            if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
                let live = self.objects("PersistentVolumeClaim").get(claim).await?;
                if live["status"]["phase"] != "Bound" {
                    return Ok(Some(format!("PersistentVolumeClaim {claim} is not bound")));
                }
                let pv = text(&live["spec"]["volumeName"]).to_owned();
                if let Some(driver) = &self.apps.driver {
                    let volume = self.objects("PersistentVolume").get(&pv).await?;
                    if !self.apps.is_shared() || volume["spec"]["csi"]["driver"] == driver.name() {
                        driven.push(volume);
                    }
                }
                if !items(&live["spec"]["accessModes"]).any(|mode| text(mode).ends_with("Many")) {
                    exclusive.push(pv.clone());
                }
                mount.volume = self
                    .apps
                    .state()
                    .disks
                    .entry(pv.clone())
                    .or_default()
                    .volume
                    .clone();
                mount.claim = Some((claim.into(), pv));
            }
            mounts.insert(name.to_owned(), mount);
        }
        let mut state = self.apps.state();
        for pv in exclusive {
            let holds = |other: &&Sandbox| {
                other.node != node && other.mounts.values().any(|m| m.is_of(&pv))
            };
            if let Some(other) = state.pods.values().find(holds) {
                return Ok(Some(format!(
                    "Multi-Attach error for volume {pv:?} Volume is already used by pod(s) {}",
                    other.name
                )));
            }
        }
        if let Some(driver) = &self.apps.driver
            && let Err(why) = driver.mount(self.pod, &driven)
        {
            return Ok(Some(why));
        }
        let sandbox = Sandbox {
            namespace: namespace_of(self.pod).into(),
            name: name_of(self.pod).into(),
            node: node.into(),
            started: self.sim.clock.now(),
            mounts,
            containers: BTreeMap::new(),
        };
        state.pods.insert(self.uid.into(), sandbox);
        Ok(None)
    }

    /// As in Kubernetes, only an event says why a volume is not mounted.
    async fn failed_mount(&self, why: &str) -> Result<(), SimError> {
        if !self.pod["status"]["containerStatuses"].is_null() {
            return Ok(());
        }
        let (name, namespace) = (name_of(self.pod), namespace_of(self.pod));
        let event = json!({
            "metadata": { "name": format!("{name}.{}", self.uid) },
            "involvedObject": { "apiVersion": "v1", "kind": "Pod", "namespace": namespace, "name": name, "uid": self.uid },
            "type": "Warning", "reason": "FailedMount", "message": why, "lastTimestamp": self.sim.clock.time(),
        });
        present_is_fine(self.objects("Event").create(event).await)
    }

    /// What is missing of a reference to a ConfigMap and one to a Secret; either may be `null`.
    async fn missing(
        &self,
        config_map: &Value,
        secret: &Value,
    ) -> Result<Option<String>, SimError> {
        for (kind, reference) in [("ConfigMap", config_map), ("Secret", secret)] {
            if let Some(name) = reference["name"]
                .as_str()
                .or(reference["secretName"].as_str())
                && reference["optional"] != true
                && self.objects(kind).get(name).await?.is_null()
            {
                return Ok(Some(format!("{} {name:?} not found", kind.to_lowercase())));
            }
        }
        Ok(None)
    }

    /// Starts the containers whose turn it is, and returns the pod's status.
    async fn containers(&self, mounted: bool) -> Result<Value, SimError> {
        let spec = &self.pod["spec"];
        let reason = if items(&spec["initContainers"]).len() == 0 {
            "ContainerCreating"
        } else {
            "PodInitializing"
        };
        let (mut initialized, mut started, mut ready) = (mounted, true, true);
        let (mut inits, mut mains) = (Vec::new(), Vec::new());
        let all = items(&spec["initContainers"])
            .map(|c| (c, true))
            .chain(items(&spec["containers"]).map(|c| (c, false)));
        for (container, init) in Vec::from_iter(all) {
            let ends = init && container["restartPolicy"] != "Always";
            let state = match initialized {
                true => self.container(container, ends).await?,
                false => json!({ "waiting": { "reason": reason } }),
            };
            let well = state[if ends { "terminated" } else { "running" }].is_object();
            initialized &= well || !init;
            started &= state["waiting"].is_null()
                || (!init && state["waiting"]["reason"] == "CrashLoopBackOff");
            ready &= well;
            let list = if init { &mut inits } else { &mut mains };
            list.push(json!({
                "name": container["name"], "image": container["image"], "imageID": "", "ready": well,
                "started": state["running"].is_object(), "restartCount": 0, "state": state,
            }));
        }
        let now = json!(self.sim.clock.time());
        let conditions = [
            ("PodScheduled", true),
            ("Initialized", initialized),
            ("ContainersReady", ready),
            ("Ready", ready),
        ];
        let conditions = conditions.map(|(kind, holds)| {
            json!({ "type": kind, "status": if holds { "True" } else { "False" }, "lastTransitionTime": now })
        });
        let has_ended = |container: &Value| container["state"]["terminated"].is_object();
        let phase = match started {
            false => "Pending",
            true if spec["restartPolicy"] == "Never" && mains.iter().all(has_ended) => "Succeeded",
            true => "Running",
        };
        Ok(json!({
            "phase": phase,
            "startTime": self.pod["status"].get("startTime").unwrap_or(&now),
            "conditions": conditions, "initContainerStatuses": inits, "containerStatuses": mains,
        }))
    }

    /// Starts a container or lets it go on, and returns its state.
    async fn container(&self, container: &Value, ends: bool) -> Result<Value, SimError> {
        let name = text(&container["name"]);
        let begun = self
            .apps
            .state()
            .pods
            .get(self.uid)
            .is_some_and(|pod| pod.containers.contains_key(name));
        if !begun && let Some((reason, message)) = self.obstacle(container).await? {
            return Ok(json!({ "waiting": { "reason": reason, "message": message } }));
        }
        let state = self
            .apps
            .state()
            .run(self.uid, container, ends, self.sim.clock.now());
        state.ok_or_else(|| SimError::Other(format!("pod {} was stopped", name_of(self.pod))))
    }

    /// Reason and message for which this one container cannot be created.
    async fn obstacle(
        &self,
        container: &Value,
    ) -> Result<Option<(&'static str, String)>, SimError> {
        const CONFIG: &str = "CreateContainerConfigError";
        let image = text(&container["image"]);
        if pulled(&self.sim.cluster, image)
            .is_none_or(|public| self.apps.state().refused_images.contains(public))
        {
            return Ok(Some((
                "ImagePullBackOff",
                format!("Back-off pulling image {image:?}"),
            )));
        }
        let names_a_user = is_writer(container)
            || self.sim.processes.has_program(image)
            || self.apps.state().unprivileged_images.contains(image);
        let security = |field| {
            container["securityContext"]
                .get(field)
                .unwrap_or(&self.pod["spec"]["securityContext"][field])
        };
        let user = security("runAsUser")
            .as_u64()
            .or(names_a_user.then_some(1000));
        if security("runAsNonRoot") == true && user.unwrap_or(0) == 0 {
            return Ok(Some((
                CONFIG,
                "container has runAsNonRoot and image will run as root".into(),
            )));
        }
        let keys = items(&container["env"]).map(|e| {
            (
                &e["valueFrom"]["configMapKeyRef"],
                &e["valueFrom"]["secretKeyRef"],
            )
        });
        let whole = items(&container["envFrom"]).map(|e| (&e["configMapRef"], &e["secretRef"]));
        for (config_map, secret) in Vec::from_iter(keys.chain(whole)) {
            if let Some(why) = self.missing(config_map, secret).await? {
                return Ok(Some((CONFIG, why)));
            }
        }
        Ok(crashes(container).then(|| {
            (
                "CrashLoopBackOff",
                "back-off restarting failed container".into(),
            )
        }))
    }
}

impl State {
    /// Runs the program of a container. One that the lab does not know idles, or succeeds at once if it `ends`.
    fn run(&mut self, uid: &str, container: &Value, ends: bool, now: Timestamp) -> Option<Value> {
        let name = text(&container["name"]);
        let pod = self.pods.get(uid)?;
        let before = pod.containers.get(name).cloned();
        let mut ended = json!({ "terminated": { "exitCode": 0, "reason": "Completed", "finishedAt": format!("{now:.0}") } });
        let running = json!({ "running": { "startedAt": format!("{now:.0}") } });
        let state = match (name, before) {
            ("restore-wait", None) => running,
            ("restore-wait", Some(state)) => {
                let mounts = items(&container["volumeMounts"])
                    .filter(|m| text(&m["mountPath"]).starts_with("/restores/"));
                let volumes =
                    mounts.filter_map(|m| Some(pod.mounts.get(text(&m["name"]))?.volume.clone()));
                let done = state["running"].is_object()
                    && programs::restore_wait(
                        &Vec::from_iter(volumes),
                        text(&container["args"][0]),
                    );
                if done { ended } else { state }
            }
            (_, Some(state)) => state,
            ("testudo-unlink", None) => {
                for mount in items(&container["volumeMounts"]) {
                    programs::unlink(&pod.mounts.get(text(&mount["name"]))?.volume);
                }
                ended
            }
            ("testudo-scan", None) => {
                let report: String = items(&container["volumeMounts"])
                    .map(|mount| text(&mount["name"]))
                    .filter_map(|it| programs::scan(it, &pod.mounts.get(it)?.volume))
                    .collect();
                if !report.is_empty() {
                    ended["terminated"]["message"] = json!(report);
                }
                ended
            }
            ("testudo-prune", None) => {
                if let Some(report) = self
                    .prune(uid, container)
                    .filter(|report| !report.is_empty())
                {
                    ended["terminated"]["message"] = json!(report);
                }
                ended
            }
            (_, None) => {
                let writable = items(&container["volumeMounts"]).filter(|m| m["readOnly"] != true);
                for mount in writable.filter(|_| is_writer(container)) {
                    self.start_writer(uid, text(&mount["name"]), ends, now);
                }
                if ends { ended } else { running }
            }
        };
        self.pods
            .get_mut(uid)?
            .containers
            .insert(name.into(), state.clone());
        Some(state)
    }

    fn prune(&mut self, uid: &str, container: &Value) -> Option<String> {
        let pod = self.pods.get(uid)?;
        let volumes = items(&container["env"]).find(|e| e["name"] == "TESTUDO_VOLUMES")?;
        let mut report = String::new();
        for entry in text(&volumes["value"]).split_whitespace() {
            let (name, bytes) = entry.split_once('=')?;
            let mounted = items(&container["volumeMounts"])
                .find(|m| m["mountPath"] == format!("/volumes/{name}"))?;
            let mount = pod.mounts.get(text(&mounted["name"]))?;
            report += &programs::prune(name, &mount.volume, bytes.parse().ok()?, pod.started);
            // The backup of an empty volume is restored by this alone.
            if let ("0", Some((_, pv))) = (bytes, &mount.claim) {
                self.disks.get_mut(pv)?.restored = None;
            }
        }
        Some(report)
    }

    fn start_writer(&mut self, uid: &str, volume: &str, ends: bool, now: Timestamp) -> Option<()> {
        let pod = self.pods.get_mut(uid)?;
        let mount = pod.mounts.get_mut(volume)?;
        if let Some((claim, pv)) = &mount.claim
            && let Some(restored) = self.disks.get_mut(pv)?.restored.take()
        {
            self.starts.push(Start {
                namespace: pod.namespace.clone(),
                claim: claim.clone(),
                restored,
                found: Contents::of(&mount.volume.tree()),
                last_write: last_write(&mount.volume),
            });
        }
        if let Some((_, pv)) = &mount.claim
            && let Some(capacity) = self.to_fill.remove(pv)
        {
            programs::fill(&mount.volume, pv, capacity, now);
        }
        mount.written |= !ends;
        if !self.resting {
            programs::write(&mount.volume, &pod.name, now);
        }
        Some(())
    }
}

/// `sleep` in place of an application neither understands its arguments nor answers its probes.
fn crashes(container: &Value) -> bool {
    container["command"][0] == "sleep"
        && (items(&container["args"]).any(|arg| text(arg).starts_with('-'))
            || container["livenessProbe"].is_object()
            || container["startupProbe"].is_object())
}

fn is_writer(container: &Value) -> bool {
    text(&container["image"]).contains("lab-writer")
}
