//! KubeVirt: a VirtualMachine that should run gets a VirtualMachineInstance, which finds a node,
//! opens its disks and boots a guest. There are no launcher pods and no live migration.

use std::sync::Arc;
use std::time::Duration;

use farshore_lab::objects::{Objects, is_deleting, items, name_of, or_null, resource, text};
use farshore_lab::simulators::crds::{AGE, definition, open, remove_status};
use farshore_lab::simulators::placement::{Choice, Constraints, bound_volume, choose};
use farshore_lab::simulators::{Requeue, SCHEDULABLE, Sim, SimError, drive, present_is_fine};
use kube::api::{ApiResource, DynamicObject};
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use crate::drbd::Drbd;
use crate::guest::Disk;
use crate::guests::Guests;

const RETRY: Duration = Duration::from_millis(500);
/// KubeVirt's own finalizer on instances: its controller ends the guest before the object goes.
const FINALIZER: &str = "foregroundDeleteVirtualMachine";

const VM: &str = "VirtualMachine";
const VMI: &str = "VirtualMachineInstance";

/// The VirtualMachine kind.
pub fn vm_resource() -> ApiResource {
    resource(VM).0
}

/// The VirtualMachineInstance kind.
pub fn vmi_resource() -> ApiResource {
    resource(VMI).0
}

/// The simulators of one site, with the disks and the guests of its VMs.
struct Site {
    sim: Arc<Sim>,
    drbd: Drbd,
    guests: Guests,
}

impl std::ops::Deref for Site {
    type Target = Sim;

    fn deref(&self) -> &Sim {
        &self.sim
    }
}

/// Installs KubeVirt's kinds on a site, and starts its controllers.
pub(crate) async fn start(sim: &Arc<Sim>, drbd: &Drbd, guests: &Guests) -> Result<(), SimError> {
    let ready = ("Ready", ".status.conditions[?(@.type=='Ready')].status");
    let phase = ("Phase", ".status.phase");
    let kinds: [(_, _, &[_]); 3] = [
        (
            VM,
            "vm vms",
            &[AGE, ("Status", ".status.printableStatus"), ready],
        ),
        (
            VMI,
            "vmi vmis",
            &[AGE, phase, ("NodeName", ".status.nodeName"), ready],
        ),
        (
            "VirtualMachineInstanceMigration",
            "vmim vmims",
            &[phase, ("VMI", ".spec.vmiName")],
        ),
    ];
    for (kind, short, columns) in kinds {
        let mut crd = definition(
            kind,
            short,
            &json!({ "spec": open(), "status": open() }),
            columns,
        );
        crd["spec"]["names"]["categories"] = json!(["all"]);
        if kind == VMI {
            remove_status(&mut crd);
        }
        sim.install_crd(crd).await?;
    }
    drive(sim, sim.owner_controller(VM, VMI), machine);
    let (drbd, guests) = (drbd.clone(), guests.clone());
    drive(sim, sim.controller(VMI), move |sim, vmi| {
        let (drbd, guests) = (drbd.clone(), guests.clone());
        instance(Site { sim, drbd, guests }, vmi)
    });
    Ok(())
}

async fn machine(sim: Arc<Sim>, vm: Arc<DynamicObject>) -> Requeue {
    if vm.metadata.deletion_timestamp.is_some() {
        return Ok(None);
    }
    create_data_volumes(&sim, &vm).await?;
    let (name, spec) = (vm.name_any(), &vm.data["spec"]);
    let (machines, instances) = (sim.beside(&vm, VM), sim.beside(&vm, VMI));
    let wanted = spec["running"] == true
        || matches!(
            text(&spec["runStrategy"]),
            "Always" | "RerunOnFailure" | "Once"
        );
    let live = instances.get(&name).await?;
    let (exists, deleted, phase) = (
        !live.is_null(),
        is_deleting(&live),
        text(&live["status"]["phase"]),
    );
    let ended = matches!(phase, "Failed" | "Succeeded");
    // KubeVirt restarts a failed RerunOnFailure VM through a start request. Only a new instance removes that.
    let requested = vm.data["status"]["stateChangeRequests"][0]["action"] == "Start";
    let fails = phase == "Failed" && !deleted && spec["runStrategy"] == "RerunOnFailure";
    let started = exists && !ended && !deleted;
    if (fails && !requested) || (requested && started) {
        let requests = fails.then(|| json!([{ "action": "Start" }]));
        machines
            .merge_status(&name, json!({ "stateChangeRequests": requests }))
            .await?;
    }
    if !exists && requested && spec["runStrategy"] == "Halted" {
        // It also starts a VM that was halted meanwhile, by changing its run strategy.
        let patch = json!({ "metadata": { "resourceVersion": vm.resource_version() }, "spec": { "runStrategy": "Always" } });
        or_null(machines.patch(&name, patch).await)?;
    } else if !exists && wanted {
        let mut metadata = spec["template"]["metadata"].clone();
        metadata["name"] = json!(name);
        metadata["namespace"] = json!(vm.namespace());
        metadata["finalizers"] = json!([FINALIZER]);
        metadata["ownerReferences"] = json!([vm.controller_owner_ref(&vm_resource())]);
        let instance = json!({ "metadata": metadata, "spec": spec["template"]["spec"] });
        present_is_fine(instances.create(instance).await)?;
    } else if exists && !deleted && (!wanted || ended) {
        instances.delete(&name).await?;
    }
    let printable = match (exists, phase) {
        (false, _) if !wanted => "Stopped",
        (true, _) if deleted || !wanted => "Stopping",
        (true, "Running") => "Running",
        _ => "Starting",
    };
    let ready = printable == "Running";
    let status = json!({
        "created": exists, "ready": ready, "printableStatus": printable,
        "conditions": [{ "type": "Ready", "status": if ready { "True" } else { "False" } }],
    });
    if !reports(&vm.data["status"], &status) {
        machines.merge_status(&name, status).await?;
    }
    Ok(None)
}

/// Plays the importer: a data volume template becomes a claim.
async fn create_data_volumes(sim: &Sim, vm: &DynamicObject) -> Result<(), SimError> {
    for template in items(&vm.data["spec"]["dataVolumeTemplates"]) {
        let (name, claims) = (name_of(template), sim.beside(vm, "PersistentVolumeClaim"));
        if name.is_empty() || !claims.get(name).await?.is_null() {
            continue;
        }
        let spec = &template["spec"];
        let mut spec = spec.get("storage").unwrap_or(&spec["pvc"]).clone();
        if spec["accessModes"].is_null() {
            spec["accessModes"] = json!(["ReadWriteOnce"]);
        }
        if spec["volumeMode"].is_null() {
            spec["volumeMode"] = json!("Block");
        }
        present_is_fine(
            claims
                .create(json!({ "metadata": { "name": name }, "spec": spec }))
                .await,
        )?;
    }
    Ok(())
}

async fn instance(sim: Site, vmi: Arc<DynamicObject>) -> Requeue {
    let (namespace, name) = (vmi.namespace().unwrap_or_default(), vmi.name_any());
    let (vm, uid) = (format!("{namespace}/{name}"), vmi.uid().unwrap_or_default());
    let (instances, status) = (sim.objects(VMI, &namespace), &vmi.data["status"]);
    if vmi.metadata.deletion_timestamp.is_some() {
        if sim.guests.runs(&sim.cluster, &vm, &uid) {
            tokio::time::sleep(sim.timings.vm_stop).await;
            sim.guests.stop(&sim.cluster, &vm).await;
        }
        let patch = json!({ "metadata": { "finalizers": null } });
        or_null(instances.patch(&name, patch).await)?;
        return Ok(None);
    }
    let (status, again) = match (text(&status["phase"]), status["nodeName"].as_str()) {
        ("Failed" | "Succeeded", _) => return Ok(None),
        (_, Some(node)) if !sim.is_up(node) => return Ok(Some(RETRY)),
        ("Running", Some(_)) if sim.guests.runs(&sim.cluster, &vm, &uid) => {
            return Ok(Some(Duration::from_secs(5)));
        }
        // The node was without power in between: this guest is gone for good.
        ("Running", Some(_)) => (json!({ "phase": "Failed", "reason": "NodeLost" }), None),
        (_, Some(node)) => return boot(&sim, &vmi, &instances, &vm, node).await,
        (_, None) => {
            let mut spec = vmi.data["spec"].clone();
            spec["nodeSelector"][SCHEDULABLE] = json!("true");
            let claims = &Vec::from_iter(disks(&spec).map(|(_, claim)| claim));
            let (namespace, spec) = (&namespace, &spec);
            match choose(
                &sim,
                &Constraints {
                    namespace,
                    spec,
                    claims,
                },
            )
            .await?
            {
                Choice::Node(node) => (json!({ "phase": "Scheduled", "nodeName": node }), None),
                Choice::Wait(why) => (waiting("Scheduling", &why), Some(RETRY)),
            }
        }
    };
    set_status(&instances, &vmi, status).await?;
    Ok(again)
}

/// Opens the disks and powers the guest on.
async fn boot(
    sim: &Site,
    vmi: &DynamicObject,
    instances: &Objects,
    vm: &str,
    node: &str,
) -> Requeue {
    let uid = vmi.uid().unwrap_or_default();
    // If it runs already, the watch is late, or the status could not be written.
    if !sim.guests.runs(&sim.cluster, vm, &uid) {
        let disks = match open_disks(sim, vmi, vm, node).await? {
            Ok(disks) => disks,
            Err(why) => {
                set_status(instances, vmi, waiting("Scheduled", &why)).await?;
                return Ok(Some(RETRY));
            }
        };
        tokio::time::sleep(sim.timings.vm_boot).await;
        let live = instances.get(&vmi.name_any()).await?;
        if is_deleting(&live) || live["metadata"]["uid"] != uid || !sim.is_up(node) {
            return Ok(live.is_object().then_some(RETRY));
        }
        let every = sim.timings.guest_write;
        sim.guests.start(&sim.cluster, node, vm, &uid, disks, every);
    }
    let ready = json!({ "phase": "Running", "nodeName": node, "conditions": [
        { "type": "Ready", "status": "True", "lastTransitionTime": sim.clock.now() },
    ] });
    set_status(instances, vmi, ready).await?;
    Ok(None)
}

/// What the launcher's pod cannot mount, in the kubelet's words.
async fn missing(sim: &Sim, vmi: &DynamicObject) -> Result<Option<String>, SimError> {
    for volume in items(&vmi.data["spec"]["volumes"]) {
        let (secret, config) = (&volume["secret"], &volume["configMap"]);
        for (kind, source, name) in [
            ("Secret", secret, &secret["secretName"]),
            (
                "Secret",
                secret,
                &volume["cloudInitNoCloud"]["secretRef"]["name"],
            ),
            ("ConfigMap", config, &config["name"]),
        ] {
            if let Some(name) = name.as_str().filter(|_| source["optional"] != true)
                && sim.beside(vmi, kind).get(name).await?.is_null()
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

/// Opens the devices behind the claims of an instance, or returns why it cannot start now.
async fn open_disks(
    sim: &Site,
    vmi: &DynamicObject,
    vm: &str,
    node: &str,
) -> Result<Result<Vec<(String, Disk)>, String>, SimError> {
    if let Some(why) = missing(sim, vmi).await? {
        return Ok(Err(why));
    }
    let (namespace, mut opened) = (vmi.namespace().unwrap_or_default(), Vec::new());
    for (disk, claim) in disks(&vmi.data["spec"]) {
        let volume = bound_volume(sim, &namespace, &claim).await?;
        let volume =
            volume.ok_or_else(|| format!("PersistentVolumeClaim {namespace}/{claim} is not bound"));
        match volume.and_then(|volume| open_disk(sim, &volume, vm, node)) {
            Ok(device) => opened.push((disk, device)),
            Err(why) => return Ok(Err(why)),
        }
    }
    Ok(Ok(opened))
}

fn open_disk(sim: &Site, volume: &Value, vm: &str, node: &str) -> Result<Disk, String> {
    let name = name_of(volume);
    let Some(path) = volume["spec"]["local"]["path"].as_str() else {
        let bytes = sim.storage.volume(&sim.cluster, name).map(Disk::Direct);
        return bytes.ok_or_else(|| format!("PersistentVolume {name} has no data"));
    };
    let minor = path.strip_prefix("/dev/drbd").and_then(|n| n.parse().ok());
    let minor = minor
        .ok_or_else(|| format!("PersistentVolume {name} names {path}, which is no DRBD device"))?;
    let device = sim
        .drbd
        .open(&sim.cluster, node, minor, &format!("qemu of {vm}"));
    device.map(Disk::Replicated).map_err(|e| e.to_string())
}

/// Disk name and claim of each volume that is a claim or a data volume.
fn disks(spec: &Value) -> impl Iterator<Item = (String, String)> + '_ {
    items(&spec["volumes"]).filter_map(|volume| {
        let claim = volume["persistentVolumeClaim"]["claimName"]
            .as_str()
            .or(volume["dataVolume"]["name"].as_str())?;
        Some((volume["name"].as_str()?.to_string(), claim.to_string()))
    })
}

fn waiting(phase: &str, why: &str) -> Value {
    json!({ "phase": phase, "conditions": [{ "type": "Ready", "status": "False", "reason": "GuestNotRunning", "message": why }] })
}

async fn set_status(
    instances: &Objects,
    vmi: &DynamicObject,
    status: Value,
) -> Result<(), SimError> {
    if reports(&vmi.data["status"], &status) {
        return Ok(());
    }
    let name = vmi.name_any();
    let patched = or_null(instances.patch(&name, json!({ "status": status })).await)?;
    // KubeVirt's CRD has no status subresource; the one in the recordings of release 0.1.0 has.
    if patched.is_object() && !reports(&patched["status"], &status) {
        instances.merge_status(&name, status).await?;
    }
    Ok(())
}

/// Whether a status already reports what a new one would, times aside.
fn reports(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => new.iter().all(|(key, value)| {
            key == "lastTransitionTime" || old.get(key).is_some_and(|o| reports(o, value))
        }),
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(o, n)| reports(o, n))
        }
        _ => old == new,
    }
}
