//! The volume provisioner and binder: the classes of the lab's provisioner, plus claims that name a volume made by hand.
//!
//! The parameters of a class are quantities: it provisions nothing below `minimumSize`, rounds sizes up to a multiple of
//! `roundUpTo`, and makes each device larger than its capacity by `hiddenExtra`. A class that waits for the first consumer is
//! node-local. With `clones: copy`, a claim from a snapshot is bound only when its bytes are copied. `pools` has the limits.

use std::sync::Arc;
use std::time::Duration;

use farshore_common::quantity;
use kube::api::DynamicObject;
use kube::runtime::reflector::{ObjectRef, Store};
use serde_json::{Value, json};

use super::apps::claims::{self, Source};
use super::pools::Pool;
use super::{
    PROVISIONER, Requeue, SELECTED_NODE, Sim, SimError, access_modes, drive, hash_of,
    present_is_fine, snapshots, watch,
};
use crate::bandwidth::Channel;
use crate::objects::{is_deleting, name_of, namespace_of, or_null, resource, text, uid_of};
use crate::storage::BLOCK_BYTES;
use crate::topology::{CLASS, class_of};

const PV: &str = "PersistentVolume";
const PVC: &str = "PersistentVolumeClaim";
/// The class whose volumes belong to the node of their first consumer, as those of LVM or of local disks do.
const LOCAL_CLASS: &str = "lab-local";
/// The class whose clones are full copies, as those of Longhorn and CephFS are.
const COPY_CLASS: &str = "lab-copy";
/// How often a copy looks whether its claim still exists, and an expansion whether its pool has room.
const RECHECK: Duration = Duration::from_secs(10);

pub(super) async fn install(sim: &Sim) -> Result<(), SimError> {
    // A recording may be of a release whose sites had the same default class.
    let recorded = sim.objects("StorageClass", "").get(CLASS).await?;
    let name = if recorded.is_null() {
        class_of(&sim.cluster)
    } else {
        CLASS
    };
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
        "metadata": { "name": name, "annotations": { "storageclass.kubernetes.io/is-default-class": "true" } },
        "provisioner": PROVISIONER, "reclaimPolicy": "Delete", "volumeBindingMode": "Immediate",
        "allowVolumeExpansion": true,
    });
    let local = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": LOCAL_CLASS },
        "provisioner": PROVISIONER, "reclaimPolicy": "Delete", "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": true,
    });
    let mut classes = vec![class, local];
    if !sim.profile.is_quick() {
        classes.push(json!({
            "metadata": { "name": COPY_CLASS }, "provisioner": PROVISIONER, "parameters": { "clones": "copy" },
            "reclaimPolicy": "Delete", "volumeBindingMode": "Immediate", "allowVolumeExpansion": true,
        }));
    }
    for class in classes {
        present_is_fine(sim.objects("StorageClass", "").create(class).await)?;
    }
    Ok(())
}

pub(super) fn start(sim: &Arc<Sim>) {
    let its_claim = |volume: DynamicObject| {
        let claim = &volume.data["spec"]["claimRef"];
        Some(
            ObjectRef::new_with(claim["name"].as_str()?, resource(PVC).0)
                .within(claim["namespace"].as_str()?),
        )
    };
    let binder = sim
        .controller(PVC)
        .watches_with(sim.all(PV), resource(PV).0, watch(), its_claim);
    let mut reclaimer = sim.controller(PV);
    let volumes = reclaimer.store();
    drive(sim, binder, move |sim, claim| {
        bind(sim, claim, volumes.clone())
    });
    // A restore of a VM deletes claims whose volumes must stay. A delay would hide a wrong order of its writes.
    if sim.runs_vms() {
        let its_volume = |claim: DynamicObject| {
            claim.metadata.deletion_timestamp.as_ref()?;
            Some(ObjectRef::new_with(
                claim.data["spec"]["volumeName"].as_str()?,
                resource(PV).0,
            ))
        };
        reclaimer = reclaimer.watches_with(sim.all(PVC), resource(PVC).0, watch(), its_volume);
    }
    drive(sim, reclaimer, reclaim);
}

/// The volume that is reserved for a claim's name. Kubernetes binds it whatever the class, and without a consumer.
fn reserved_for(claim: &Value, volumes: &Store<DynamicObject>) -> Option<String> {
    let fits = |volume: &Arc<DynamicObject>| {
        let (has, asked) = (&volume.data["spec"], &claim["spec"]);
        has["claimRef"]["name"] == name_of(claim)
            && claims::is_free_for(&volume.data, claim)
            && has["volumeMode"] == asked["volumeMode"]
            && bytes(&has["capacity"]["storage"])
                >= bytes(&asked["resources"]["requests"]["storage"])
    };
    volumes
        .state()
        .into_iter()
        .filter(fits)
        .filter_map(|it| it.metadata.name.clone())
        .min()
}

async fn bind(sim: Arc<Sim>, claim: Arc<DynamicObject>, known: Store<DynamicObject>) -> Requeue {
    let claim = &json!(*claim);
    if is_left_to_driver(&sim, claim).await? {
        return Ok(None);
    }
    if is_deleting(claim) {
        return Box::pin(claims::release(&sim, claim)).await;
    }
    if claim["status"]["phase"] == "Bound" {
        return grow(&sim, claim).await;
    }
    let (namespace, spec, volumes) = (namespace_of(claim), &claim["spec"], sim.objects(PV, ""));
    let class = class_name(&sim, claim);
    let named = spec["volumeName"].as_str().map(String::from);
    let named = named.or_else(|| reserved_for(claim, &known));
    let source = match named.as_deref() {
        _ if sim.apps_of_claim(claim).is_some() => Box::pin(claims::source(&sim, claim)).await?,
        Some(name) => match volumes.get(name).await? {
            volume if volume.is_object() && claims::is_free_for(&volume, claim) => {
                Source::Existing(name.into())
            }
            _ => Source::None,
        },
        None => match own_class(&sim, claim).await? {
            Some(class)
                if waits_for_consumer(&class)
                    && claim["metadata"]["annotations"][SELECTED_NODE].is_null() =>
            {
                return Ok(None); // the scheduler's annotation triggers this again
            }
            Some(class) => Source::New(text(&class["reclaimPolicy"]).into()),
            None => Source::None,
        },
    };
    let name = match source {
        Source::Existing(name) => name,
        Source::New(policy) => match provision(&sim, claim, &policy).await? {
            Some(name) => name,
            None => return Ok(Some(Duration::from_millis(500))), // its class or its snapshot does not allow it now
        },
        Source::None => return Ok(Some(Duration::from_secs(1))),
    };
    // The cached claim may be one that has given its volume away since.
    let volume = volumes.get(&name).await?;
    if !claims::is_free_for(&volume, claim) {
        return Ok(Some(Duration::from_secs(1)));
    }
    let version = &volume["metadata"]["resourceVersion"];
    let mut patch = json!({ "metadata": { "uid": uid_of(claim), "annotations": { "pv.kubernetes.io/bind-completed": "yes" } }, "spec": { "volumeName": name } });
    if let Some(apps) = sim.apps_of_claim(claim) {
        apps.bind(namespace, name_of(claim), &name);
        if !sim.profile.is_quick() {
            apps.fill_at_first_write(&name, bytes(&spec["resources"]["requests"]["storage"]));
        }
    }
    patch["metadata"]["finalizers"] = claims::finalizers(claim, true);
    if spec["storageClassName"].is_null() {
        patch["spec"]["storageClassName"] = json!(class);
    }
    let volume = volumes
        .patch(&name, json!({ "metadata": { "resourceVersion": version }, "spec": { "claimRef": reference(claim) } }))
        .await?;
    volumes
        .merge_status(&name, json!({ "phase": "Bound" }))
        .await?;
    let claims = sim.objects(PVC, namespace);
    claims.patch(name_of(claim), patch).await?;
    let capacity = match sim.apps_of_claim(claim) {
        Some(_) => &spec["resources"]["requests"],
        None => &volume["spec"]["capacity"],
    };
    let status =
        json!({ "phase": "Bound", "accessModes": spec["accessModes"], "capacity": capacity });
    claims.merge_status(name_of(claim), status).await?;
    Ok(None)
}

/// Whether the class of a claim is one of the cluster's CSI driver, which has a binder of its own.
async fn is_left_to_driver(sim: &Sim, claim: &Value) -> Result<bool, SimError> {
    let driver = sim.apps.as_ref().and_then(|apps| apps.driver.as_ref());
    let class = text(&claim["spec"]["storageClassName"]);
    let Some(driver) = driver.filter(|_| !class.is_empty()) else {
        return Ok(false);
    };
    Ok(sim.objects("StorageClass", "").get(class).await?["provisioner"] == driver.name())
}

fn reference(claim: &Value) -> Value {
    json!({ "apiVersion": "v1", "kind": PVC, "namespace": namespace_of(claim), "name": name_of(claim), "uid": uid_of(claim) })
}

fn class_name<'a>(sim: &Sim, claim: &'a Value) -> &'a str {
    let named = claim["spec"]["storageClassName"].as_str();
    named.unwrap_or(class_of(&sim.cluster))
}

/// The class of a claim, if it is one of the lab's provisioner.
async fn own_class(sim: &Sim, claim: &Value) -> Result<Option<Value>, SimError> {
    let class = match class_name(sim, claim) {
        "" => return Ok(None),
        name => sim.objects("StorageClass", "").get(name).await?,
    };
    Ok(Some(class).filter(|class| class["provisioner"] == PROVISIONER))
}

fn waits_for_consumer(class: &Value) -> bool {
    class["volumeBindingMode"] == "WaitForFirstConsumer"
}

fn bytes(quantity: &Value) -> u64 {
    quantity::bytes(text(quantity)).map_or(0, i64::unsigned_abs)
}

/// The capacity that a class gives to a request, and the bytes of the device.
fn sizes(class: &Value, request: &Value) -> (Value, u64) {
    let parameter = |name: &str| bytes(&class["parameters"][name]);
    let rounded = bytes(request).next_multiple_of(parameter("roundUpTo").max(1));
    let capacity = match rounded == bytes(request) {
        true => request.clone(),
        false => json!(quantity::text(rounded as i64)),
    };
    (capacity, rounded + parameter("hiddenExtra"))
}

/// Gives a bound claim the capacity that it asks for since.
async fn grow(sim: &Sim, claim: &Value) -> Requeue {
    let (spec, asked) = (
        &claim["spec"],
        &claim["spec"]["resources"]["requests"]["storage"],
    );
    if bytes(asked) <= bytes(&claim["status"]["capacity"]["storage"]) {
        return Ok(None);
    }
    let Some(class) = own_class(sim, claim).await? else {
        return Ok(None);
    };
    let ((capacity, device), name) = (sizes(&class, asked), text(&spec["volumeName"]));
    if let Err(why) = sim.pools.grow(name, device) {
        warn(sim, claim, "VolumeResizeFailed", &why).await?;
        return Ok(Some(RECHECK));
    }
    if let Some(volume) = sim.storage.volume(&sim.cluster, name) {
        volume.grow(device);
    }
    let capacity = json!({ "capacity": { "storage": capacity } });
    or_null(
        sim.objects(PV, "")
            .patch(name, json!({ "spec": capacity }))
            .await,
    )?;
    let claims = sim.objects(PVC, namespace_of(claim));
    claims.merge_status(name_of(claim), capacity).await?;
    Ok(None)
}

/// Makes a volume for a claim, if its class takes the size and what it begins with is there.
async fn provision(
    sim: &Sim,
    claim: &Value,
    reclaim_policy: &str,
) -> Result<Option<String>, SimError> {
    let (spec, name) = (&claim["spec"], format!("pvc-{}", uid_of(claim)));
    let class = own_class(sim, claim).await?.unwrap_or_default();
    let request = &spec["resources"]["requests"]["storage"];
    let least = &class["parameters"]["minimumSize"];
    if bytes(request) < bytes(least) {
        return refuse(
            sim,
            claim,
            &format!("the size is below the minimum of {}", text(least)),
        )
        .await;
    }
    let (size, device) = sizes(&class, request);
    let node = claim["metadata"]["annotations"][SELECTED_NODE].as_str();
    let local = waits_for_consumer(&class)
        && (sim.apps_of_claim(claim).is_none() || name_of(&class) == LOCAL_CLASS);
    if local && sim.apps_of_claim(claim).is_none() && access_modes::has(claim, "ReadWriteMany") {
        return refuse(
            sim,
            claim,
            "unsupported access mode: MULTI_NODE_MULTI_WRITER",
        )
        .await;
    }
    let mut affinity = Value::Null;
    if let Some(node) = node.filter(|_| local) {
        let (node, key) = (
            sim.objects("Node", "").get(node).await?,
            "kubernetes.io/hostname",
        );
        let Some(host) = node["metadata"]["labels"][key].as_str() else {
            return Ok(None);
        };
        affinity = json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": [
            { "key": key, "operator": "In", "values": [host] },
        ] }] } });
    }
    let bytes = match snapshots::restored(sim, claim, bytes(request), &affinity).await? {
        Ok(bytes) => bytes,
        Err(why) => return refuse(sim, claim, &why).await,
    };
    if sim.storage.volume(&sim.cluster, &name).is_none() {
        let pool = Pool::new(sim.profile, &class, if local { node } else { None });
        if let Err(why) = sim.pools.allocate(pool, &name, device) {
            return refuse(sim, claim, &why).await;
        }
        let is_copy = class["parameters"]["clones"] == "copy" && spec["dataSource"].is_object();
        if is_copy && !copy(sim, claim, bytes.blocks() * BLOCK_BYTES as u64).await {
            sim.destroy(&name);
            return Ok(None);
        }
        bytes.grow(device);
        bytes.place(&sim.storage, &sim.cluster, &name);
    }
    let mut volume = json!({
        "metadata": { "name": name, "annotations": { "pv.kubernetes.io/provisioned-by": PROVISIONER } },
        "spec": {
            "capacity": { "storage": size }, "accessModes": spec["accessModes"],
            "volumeMode": spec["volumeMode"].as_str().unwrap_or("Filesystem"),
            "storageClassName": class_name(sim, claim),
            "persistentVolumeReclaimPolicy": reclaim_policy,
            "csi": { "driver": PROVISIONER, "volumeHandle": name }, "claimRef": reference(claim),
        },
    });
    if affinity.is_object() {
        volume["spec"]["nodeAffinity"] = affinity;
    }
    present_is_fine(sim.objects(PV, "").create(volume).await)?;
    Ok(Some(name))
}

/// Takes the time of a full copy on the disks of a claim's node, or else the first. False if the claim was deleted meanwhile.
async fn copy(sim: &Sim, claim: &Value, bytes: u64) -> bool {
    let first = format!("{}-1", sim.cluster);
    let node = claim["metadata"]["annotations"][SELECTED_NODE]
        .as_str()
        .unwrap_or(&first);
    let transfer = sim.bandwidth.start(&[Channel::disks(node)], bytes, None);
    while !transfer.finished_within(RECHECK).await {
        transfer.set_paused(!sim.is_up(node));
        let live = sim
            .objects(PVC, namespace_of(claim))
            .get(name_of(claim))
            .await;
        if sim.shutdown.is_cancelled()
            || live.is_ok_and(|live| uid_of(&live) != uid_of(claim) || is_deleting(&live))
        {
            return false;
        }
    }
    true
}

/// Leaves a claim without a volume, and says why in an event.
async fn refuse(sim: &Sim, claim: &Value, why: &str) -> Result<Option<String>, SimError> {
    let class = &claim["spec"]["storageClassName"];
    let message = format!("failed to provision volume with StorageClass {class}: {why}");
    warn(sim, claim, "ProvisioningFailed", &message).await?;
    Ok(None)
}

async fn warn(sim: &Sim, claim: &Value, reason: &str, message: &str) -> Result<(), SimError> {
    let name = format!(
        "{}.{}",
        name_of(claim),
        hash_of(&json!([uid_of(claim), message]))
    );
    let events = sim.objects("Event", namespace_of(claim));
    if events.get(&name).await?.is_null() {
        let event = json!({
            "metadata": { "name": name }, "involvedObject": reference(claim), "type": "Warning", "reason": reason,
            "message": message, "lastTimestamp": sim.clock.time(),
        });
        present_is_fine(events.create(event).await)?;
    }
    Ok(())
}

/// Deletes a volume of the lab's class, and its bytes, once its claim is gone. One that is retained becomes Released.
async fn reclaim(sim: Arc<Sim>, volume: Arc<DynamicObject>) -> Requeue {
    let (name, spec) = (
        volume.metadata.name.as_deref().unwrap_or_default(),
        &volume.data["spec"],
    );
    let (claim, retained) = (
        &spec["claimRef"],
        spec["persistentVolumeReclaimPolicy"] == "Retain",
    );
    if spec["csi"]["driver"] != PROVISIONER || claim["uid"].is_null() {
        return Ok(None);
    }
    let claims = sim.objects(PVC, text(&claim["namespace"]));
    if claims.get(text(&claim["name"])).await?["metadata"]["uid"] == claim["uid"] {
        return Ok((!retained).then_some(Duration::from_secs(30)));
    }
    // The cache may lack a new policy or a new claim, whose event follows.
    let volumes = sim.objects(PV, "");
    let live = volumes.get(name).await?;
    if live["spec"] != *spec {
        return Ok(None);
    }
    if !retained {
        volumes.delete(name).await?;
        sim.destroy(name);
    } else if live["status"]["phase"] != "Released" {
        volumes
            .patch_status(&live, json!({ "phase": "Released" }))
            .await?;
    }
    Ok(None)
}
