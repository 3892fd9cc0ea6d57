//! The controller and the node handler of VirtualMachineInstances.

use std::sync::Arc;
use std::time::Duration;

use farshore_lab::objects::{condition, is_deleting, items, name_of, or_null, text, uid_of};
use farshore_lab::profile::Profile;
use farshore_lab::simulators::placement::{Choice, Constraints, bound_volume, choose};
use farshore_lab::simulators::requests::{Consumer, Requests, millis, stated_requests};
use farshore_lab::simulators::{Requeue, SCHEDULABLE, Sim, SimError, access_modes};
use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::disks::{self, Use};
use super::launcher::launcher;
use super::status::{FINALIZER, VMI, is_final, mac, reports, unmet};
use crate::drbd::Drbd;
use crate::guest::Disk;
use crate::guests::Guests;

const RETRY: Duration = Duration::from_millis(500);
/// How soon a guest that has crashed is noticed.
const RECHECK: Duration = Duration::from_secs(5);
/// The part of a boot until the instance is Running. A quick guest needs no more.
const POWER_ON: Duration = Profile::Quick.figures().vm_boot;
/// The last part of a shutdown, which nothing cuts short.
const POWER_OFF: Duration = Profile::Quick.figures().vm_stop;
const AGENT_CONNECTED: &str = "AgentConnected";
const PROBE_FAILS: &str = "ContainersNotReady";
const DEFAULT_GRACE_SECONDS: u64 = 30;

/// The simulators of one site, with the disks and the guests of its VMs.
pub(super) struct Site {
    pub sim: Arc<Sim>,
    pub drbd: Drbd,
    pub guests: Guests,
}

struct Instance<'a> {
    sim: &'a Sim,
    site: &'a Site,
    vmi: &'a DynamicObject,
    spec: &'a Value,
    namespace: String,
    /// `namespace/name`: the guest, and the consumer of its volumes.
    vm: String,
    uid: String,
}

pub(super) async fn reconcile(site: Site, vmi: Arc<DynamicObject>) -> Requeue {
    let namespace = vmi.namespace().unwrap_or_default();
    let instance = Instance {
        sim: &site.sim,
        site: &site,
        vmi: &vmi,
        spec: &vmi.data["spec"],
        vm: format!("{namespace}/{}", vmi.name_any()),
        namespace,
        uid: vmi.uid().unwrap_or_default(),
    };
    if vmi.metadata.deletion_timestamp.is_some() {
        return instance.terminate().await;
    }
    let status = &vmi.data["status"];
    if let Some(node) = status["nodeName"].as_str() {
        site.sim
            .reservations
            .record(&instance.consumer(), node, requests(instance.spec));
    }
    match (text(&status["phase"]), status["nodeName"].as_str()) {
        ("Failed" | "Succeeded", _) => {
            instance.power_off().await;
            Ok(None)
        }
        (_, Some(node)) if !site.sim.is_up(node) => Ok(Some(RETRY)),
        ("Running", Some(_)) if instance.runs() => instance.finish_boot().await,
        // It crashed, or its node was without power in between.
        ("Running", Some(_)) => instance.report(ended("Failed")).await.map(|()| None),
        (_, Some(node)) => instance.boot(node).await,
        (_, None) => instance.schedule().await,
    }
}

impl Instance<'_> {
    fn runs(&self) -> bool {
        self.site
            .guests
            .runs(&self.sim.cluster, &self.vm, &self.uid)
    }

    fn consumer(&self) -> Consumer {
        Consumer::Instance(self.vm.clone())
    }

    async fn power_off(&self) {
        if self.runs() {
            self.site.guests.stop(&self.sim.cluster, &self.vm).await;
        }
        self.sim
            .storage
            .detach_everywhere(&self.sim.cluster, &self.vm);
        self.sim.reservations.release(&self.consumer());
    }

    /// Asks the guest to shut down, kills it at the end of its grace period, and lets the object go.
    async fn terminate(&self) -> Requeue {
        if self.runs() {
            let grace = grace_period(self.spec);
            let (guests, usual) = (&self.site.guests, self.sim.timings.vm_stop);
            let needed = guests.shutdown_time(&self.vm).unwrap_or(usual).min(grace);
            let left = needed.saturating_sub(guests.ask_to_shut_down(&self.sim.cluster, &self.vm));
            if left <= POWER_OFF {
                tokio::time::sleep(left).await;
            } else if !self.launcher_was_deleted().await? {
                let poll = if usual > POWER_OFF { RECHECK } else { RETRY };
                return Ok(Some(poll.min(left - POWER_OFF)));
            }
        }
        self.power_off().await;
        let others = Vec::from_iter(self.vmi.finalizers().iter().filter(|own| *own != FINALIZER));
        if !others.is_empty() && !is_final(&self.vmi.data) {
            return self.report(ended("Succeeded")).await.map(|()| None);
        }
        if others.len() < self.vmi.finalizers().len() {
            let patch = json!({ "metadata": { "uid": self.uid, "finalizers": others } });
            or_null(
                self.sim
                    .beside(self.vmi, VMI)
                    .patch(&self.vmi.name_any(), patch)
                    .await,
            )?;
        }
        Ok(None)
    }

    /// Gives a guest that is slow to shut down its launcher pod. Deleting that kills the guest.
    async fn launcher_was_deleted(&self) -> Result<bool, SimError> {
        let (pods, pod) = (self.sim.beside(self.vmi, "Pod"), launcher(&json!(self.vmi)));
        let live = pods.get(name_of(&pod)).await?;
        if self.vmi.data["status"]["activePods"].is_object() {
            return Ok(live.is_null() || is_deleting(&live));
        }
        // A namespace that refuses the pod leaves the guest its time.
        let live = match live {
            Value::Null => pods.create(pod).await.unwrap_or_default(),
            live => live,
        };
        if live.is_object() {
            self.report(json!({ "activePods": { uid_of(&live): live["spec"]["nodeName"] } }))
                .await?;
        }
        Ok(false)
    }

    /// The claims of the instance, or the refusal to create that of its state.
    async fn claims(&self) -> Result<Result<Vec<Use>, String>, SimError> {
        match disks::state(self.sim, self.vmi).await {
            Ok(state) => Ok(Ok(disks::named(self.spec)
                .into_iter()
                .chain(state)
                .collect())),
            Err(SimError::Api(kube::Error::Api(refusal))) if refusal.code == 403 => {
                Ok(Err(refusal.message))
            }
            Err(error) => Err(error),
        }
    }

    async fn schedule(&self) -> Requeue {
        self.power_off().await;
        let mut claims = match self.claims().await? {
            Ok(claims) => claims,
            Err(why) => {
                return self
                    .wait(without_pod("FailedBackendStorageCreate", &why))
                    .await;
            }
        };
        claims.retain(|using| !using.hotpluggable);
        let claims = &Vec::from_iter(claims.into_iter().map(|using| using.claim));
        if self.vmi.data["status"]["phase"] != "Scheduling"
            && let Some(status) = self.launcher_problem(claims).await?
        {
            return self.wait(status).await;
        }
        let mut spec = self.spec.clone();
        spec["nodeSelector"][SCHEDULABLE] = json!("true");
        if let Some(label) = self.machine_label().await? {
            spec["nodeSelector"][label] = json!("true");
        }
        let constraints = Constraints {
            namespace: &self.namespace,
            spec: &spec,
            claims,
            consumer: self.consumer(),
            requests: requests(&spec),
        };
        match choose(self.sim, &constraints).await? {
            Choice::Node(node) => {
                let status = json!({ "phase": "Scheduled", "nodeName": node, "conditions": [not_running()] });
                self.report(status).await.map(|()| None)
            }
            Choice::Wait(why) => {
                let conditions = [not_running(), unmet("PodScheduled", "Unschedulable", &why)];
                self.wait(json!({ "phase": "Scheduling", "conditions": conditions }))
                    .await
            }
        }
    }

    /// The node label for the instance's machine type. The lab's nodes run every type until a test labels one of them.
    async fn machine_label(&self) -> Result<Option<String>, SimError> {
        const FAMILY: &str = "machine-type.node.kubevirt.io/";
        let Some(machine) = self.spec["domain"]["machine"]["type"].as_str() else {
            return Ok(None);
        };
        let nodes = self.sim.objects("Node", "").list("").await?;
        let labels = nodes
            .iter()
            .filter_map(|node| node["metadata"]["labels"].as_object());
        let is_labelled = labels.flatten().any(|(key, _)| key.starts_with(FAMILY));
        Ok(is_labelled.then(|| format!("{FAMILY}{machine}")))
    }

    /// The status of an instance whose launcher pod could not be created. The lab only asks, by a dry run.
    async fn launcher_problem(&self, claims: &[String]) -> Result<Option<Value>, SimError> {
        for claim in claims {
            if self
                .sim
                .beside(self.vmi, "PersistentVolumeClaim")
                .get(claim)
                .await?
                .is_null()
            {
                let why = format!("failed to render launch manifest: didn't find PVC {claim}");
                return Ok(Some(without_pod("FailedPvcNotFound", &why)));
            }
        }
        let mut pod = launcher(&json!(self.vmi));
        let volume = |(n, claim)| json!({"name": format!("disk-{n}"), "persistentVolumeClaim": {"claimName": claim}});
        pod["spec"]["volumes"] = claims.iter().enumerate().map(volume).collect();
        match self.sim.beside(self.vmi, "Pod").create_dry_run(pod).await {
            Err(kube::Error::Api(refusal)) if matches!(refusal.code, 400 | 403) => {
                let why = format!("failed to create virtual machine pod: {}", refusal.message);
                Ok(Some(without_pod("FailedCreate", &why)))
            }
            other => farshore_lab::simulators::present_is_fine(other).map(|()| None),
        }
    }

    /// Opens the disks and powers the guest on.
    async fn boot(&self, node: &str) -> Requeue {
        let (sim, guests) = (self.sim, &self.site.guests);
        let claims = self.claims().await?.map_err(SimError::Other)?;
        // If it runs already, the watch is late, or the status could not be written.
        if !self.runs() {
            let disks = match self.open(&claims, node).await? {
                Ok(disks) => disks,
                Err(why) => {
                    let conditions = [
                        not_running(),
                        unmet(
                            "Synchronized",
                            "Synchronizing with the Domain failed.",
                            &why,
                        ),
                    ];
                    return self.wait(json!({ "conditions": conditions })).await;
                }
            };
            tokio::time::sleep(POWER_ON).await;
            let live = sim.beside(self.vmi, VMI).get(&self.vmi.name_any()).await?;
            if is_deleting(&live) || live["metadata"]["uid"] != self.uid || !sim.is_up(node) {
                self.power_off().await;
                return Ok(live.is_object().then_some(RETRY));
            }
            guests.start(
                &sim.cluster,
                node,
                &self.vm,
                &self.uid,
                disks,
                sim.timings.guest_write,
            );
        }
        let ready = if sim.timings.vm_boot > POWER_ON && self.spec["readinessProbe"].is_object() {
            unmet(
                "Ready",
                PROBE_FAILS,
                "containers with unready status: [compute]",
            )
        } else {
            self.met("Ready")
        };
        let mut conditions = vec![ready];
        if sim.timings.vm_boot <= POWER_ON {
            conditions.push(self.met(AGENT_CONNECTED));
        }
        let running = json!({
            "phase": "Running", "nodeName": node, "interfaces": self.interfaces(),
            "volumeStatus": Vec::from_iter(claims.iter().map(volume_status)),
            "conditions": conditions,
        });
        self.report(running).await.map(|()| None)
    }

    /// When a slow guest has booted, its agent connects and its readiness probe passes.
    async fn finish_boot(&self) -> Requeue {
        let boot = self.sim.timings.vm_boot.saturating_sub(POWER_ON);
        if boot.is_zero() || condition(&self.vmi.data, AGENT_CONNECTED).is_object() {
            return Ok(Some(RECHECK));
        }
        let uptime = self.site.guests.uptime(&self.sim.cluster, &self.vm);
        let left = boot.saturating_sub(uptime.unwrap_or_default());
        if !left.is_zero() {
            return Ok(Some(left.min(RECHECK)));
        }
        let mut conditions = Vec::from_iter(items(&self.vmi.data["status"]["conditions"]).cloned());
        for probed in conditions.iter_mut().filter(|c| c["reason"] == PROBE_FAILS) {
            *probed = self.met("Ready");
        }
        conditions.push(self.met(AGENT_CONNECTED));
        self.wait(json!({ "conditions": conditions })).await
    }

    fn met(&self, kind: &str) -> Value {
        json!({ "type": kind, "status": "True", "lastTransitionTime": self.sim.clock.now() })
    }

    /// Attaches and opens the claims, or returns why the guest cannot start now.
    async fn open(
        &self,
        claims: &[Use],
        node: &str,
    ) -> Result<Result<Vec<(String, Disk)>, String>, SimError> {
        let (sim, mut opened) = (self.sim, Vec::new());
        if let Some(why) = self.unmountable().await? {
            return Ok(Err(why));
        }
        for using in claims {
            let volume = match bound_volume(sim, &self.namespace, &using.claim).await? {
                Some(volume) => volume,
                None if using.hotpluggable => continue,
                None => {
                    return Ok(Err(format!(
                        "PersistentVolumeClaim {}/{} is not bound",
                        self.namespace, using.claim
                    )));
                }
            };
            if let Some(why) = access_modes::conflict(sim, &volume, node, &self.vm) {
                return Ok(Err(why));
            }
            sim.storage
                .attach(&sim.cluster, node, &self.vm, name_of(&volume));
            match disks::open(sim, &self.site.drbd, using, &volume, &self.vm, node) {
                Ok(disk) => opened.push((using.disk.clone(), disk)),
                Err(why) => return Ok(Err(why)),
            }
        }
        Ok(Ok(opened))
    }

    /// What the launcher's pod cannot mount, in the kubelet's words.
    async fn unmountable(&self) -> Result<Option<String>, SimError> {
        for volume in items(&self.spec["volumes"]) {
            let optional =
                volume["secret"]["optional"] == true || volume["configMap"]["optional"] == true;
            for (kind, path) in [
                ("Secret", "/secret/secretName"),
                ("Secret", "/cloudInitNoCloud/secretRef/name"),
                ("Secret", "/cloudInitConfigDrive/secretRef/name"),
                ("Secret", "/sysprep/secret/name"),
                ("ConfigMap", "/configMap/name"),
                ("ConfigMap", "/sysprep/configMap/name"),
            ] {
                if let Some(name) = volume
                    .pointer(path)
                    .and_then(Value::as_str)
                    .filter(|_| !optional)
                    && self.sim.beside(self.vmi, kind).get(name).await?.is_null()
                {
                    let (volume, kind) = (&volume["name"], kind.to_lowercase());
                    return Ok(Some(format!(
                        "MountVolume.SetUp failed for volume {volume} : {kind} {name:?} not found"
                    )));
                }
            }
        }
        Ok(None)
    }

    /// An interface without an address in the spec gets a new one at each start.
    fn interfaces(&self) -> Vec<Value> {
        let (devices, default) = (
            &self.spec["domain"]["devices"],
            json!([{ "name": "default" }]),
        );
        let automatic =
            devices["interfaces"].is_null() && devices["autoattachPodInterface"] != false;
        let reported = |interface: &Value| {
            let new = mac(&format!("{} {}", self.uid, interface["name"]));
            let octets = new
                .split(':')
                .skip(3)
                .map(|hex| u8::from_str_radix(hex, 16).unwrap_or(0));
            let address = octets.fold("10".to_owned(), |address, octet| {
                format!("{address}.{octet}")
            });
            json!({
                "name": interface["name"], "mac": interface["macAddress"].as_str().unwrap_or(&new), "ipAddress": address,
                "infoSource": "domain",
            })
        };
        items(if automatic {
            &default
        } else {
            &devices["interfaces"]
        })
        .map(reported)
        .collect()
    }

    async fn wait(&self, status: Value) -> Requeue {
        self.report(status).await.map(|()| Some(RETRY))
    }

    async fn report(&self, status: Value) -> Result<(), SimError> {
        if reports(&self.vmi.data["status"], &status) {
            return Ok(());
        }
        let (name, instances) = (self.vmi.name_any(), self.sim.beside(self.vmi, VMI));
        let mut patch = json!({ "metadata": { "uid": self.uid }, "status": status });
        if status["phase"] == "Failed" {
            // A guest that shut itself down has been reported by now.
            patch["metadata"]["resourceVersion"] = json!(self.vmi.resource_version());
        }
        let patched = or_null(instances.patch(&name, patch).await)?;
        // KubeVirt's CRD has no status subresource; the one in the recordings of release 0.1.0 has.
        if patched.is_object() && !reports(&patched["status"], &status) {
            instances.merge_status(&name, status).await?;
        }
        Ok(())
    }
}

/// What an instance's launcher would request, without KubeVirt's overhead. What the instance does not state is free.
fn requests(spec: &Value) -> Requests {
    let (domain, cpu) = (&spec["domain"], &spec["domain"]["cpu"]);
    let mut requests = stated_requests(&domain["resources"]);
    let memory = requests
        .remove("memory")
        .unwrap_or_else(|| millis(&domain["memory"]["guest"]));
    let pages = domain["memory"]["hugepages"]["pageSize"].as_str();
    requests.insert(
        pages.map_or("memory".into(), |size| format!("hugepages-{size}")),
        memory,
    );
    if cpu.is_object() {
        let count = |field: &str| i128::from(cpu[field].as_u64().unwrap_or(1));
        // By default, KubeVirt puts ten virtual processors on a real one.
        let each = if cpu["dedicatedCpuPlacement"] == true {
            1000
        } else {
            100
        };
        requests
            .entry("cpu".into())
            .or_insert(count("sockets") * count("cores") * count("threads") * each);
    }
    for device in items(&domain["devices"]["gpus"]).chain(items(&domain["devices"]["hostDevices"]))
    {
        if let Some(name) = device["deviceName"].as_str() {
            *requests.entry(name.into()).or_default() += 1000;
        }
    }
    requests
}

/// How long the guest of an instance with this spec may take to shut down.
pub(crate) fn grace_period(spec: &Value) -> Duration {
    let seconds = spec["terminationGracePeriodSeconds"].as_u64();
    Duration::from_secs(seconds.unwrap_or(DEFAULT_GRACE_SECONDS))
}

fn volume_status(using: &Use) -> Value {
    let is_state = using.disk == crate::persistent_state::DISK;
    let name = if is_state { &using.claim } else { &using.disk };
    let mut status = json!({ "name": name, "target": "", "persistentVolumeClaimInfo": { "claimName": using.claim } });
    if using.hotpluggable {
        status["phase"] = json!("Ready");
        status["hotplugVolume"] = json!({ "attachPodName": format!("hp-volume-{name}") });
    }
    status
}

fn not_running() -> Value {
    unmet(
        "Ready",
        "GuestNotRunning",
        "Guest VM is not reported as running",
    )
}

fn without_pod(reason: &str, why: &str) -> Value {
    json!({ "phase": "Pending", "conditions": [
        unmet("Ready", "PodNotExists", "virt-launcher pod has not yet been scheduled"), unmet("Synchronized", reason, why),
    ] })
}

/// The status of an instance that has ended in this phase.
pub(crate) fn ended(phase: &str) -> Value {
    json!({ "phase": phase, "conditions": [unmet("Ready", "PodTerminating", "virt-launcher pod is terminating")] })
}
