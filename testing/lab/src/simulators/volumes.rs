//! The volume provisioner and binder: classes `lab-block` and `lab-local`, plus claims that name a volume made by
//! hand.

use std::sync::Arc;
use std::time::Duration;

use farshore_common::quantity;
use kube::api::DynamicObject;
use kube::runtime::reflector::ObjectRef;
use serde_json::{Value, json};

use super::apps::claims::{self, Source};
use super::{
    CLASS, PROVISIONER, Requeue, SELECTED_NODE, Sim, SimError, drive, present_is_fine, snapshots,
    watch,
};
use crate::objects::{is_deleting, name_of, namespace_of, resource, text, uid_of};

const PV: &str = "PersistentVolume";
const PVC: &str = "PersistentVolumeClaim";
/// The class whose volumes belong to the node of their first consumer, as those of LVM or of local disks do.
const LOCAL_CLASS: &str = "lab-local";

pub(super) async fn install(sim: &Sim) -> Result<(), SimError> {
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
        "metadata": { "name": CLASS, "annotations": { "storageclass.kubernetes.io/is-default-class": "true" } },
        "provisioner": PROVISIONER, "reclaimPolicy": "Delete", "volumeBindingMode": "Immediate",
        "allowVolumeExpansion": true,
    });
    let local = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": LOCAL_CLASS },
        "provisioner": PROVISIONER, "reclaimPolicy": "Delete", "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": true,
    });
    for class in [class, local] {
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
    drive(sim, binder, bind);
    drive(sim, sim.controller(PV), reclaim);
}

async fn bind(sim: Arc<Sim>, claim: Arc<DynamicObject>) -> Requeue {
    let claim = &json!(*claim);
    if is_deleting(claim) {
        return match sim.apps {
            Some(_) => Box::pin(claims::release(&sim, claim)).await,
            None => Ok(None),
        };
    }
    if claim["status"]["phase"] == "Bound" {
        return grow(&sim, claim).await;
    }
    let (namespace, spec, volumes) = (namespace_of(claim), &claim["spec"], sim.objects(PV, ""));
    let class = spec["storageClassName"].as_str().unwrap_or(CLASS);
    let source = match (spec["volumeName"].as_str(), class) {
        _ if sim.apps.is_some() => Box::pin(claims::source(&sim, claim)).await?,
        (Some(name), _) => match volumes.get(name).await? {
            Value::Null => Source::None,
            _ => Source::Existing(name.into()),
        },
        (None, LOCAL_CLASS) if claim["metadata"]["annotations"][SELECTED_NODE].is_null() => {
            return Ok(None); // the scheduler's annotation triggers this again
        }
        (None, CLASS | LOCAL_CLASS) => Source::New("Delete".into()),
        (None, _) => {
            let is_for_it = |volume: &&Value| {
                let reserved = &volume["spec"]["claimRef"];
                reserved["name"] == name_of(claim) && reserved["namespace"] == namespace
            };
            match volumes.list("").await?.iter().find(is_for_it) {
                Some(volume) => Source::Existing(name_of(volume).into()),
                None => return Ok(None), // a volume that appears for it triggers this again
            }
        }
    };
    let name = match source {
        Source::Existing(name) => name,
        Source::New(policy) => match provision(&sim, claim, &policy).await? {
            Some(name) => name,
            None => return Ok(Some(Duration::from_millis(500))), // its snapshot is not ready
        },
        Source::None => return Ok(Some(Duration::from_secs(1))),
    };
    let mut patch = json!({ "metadata": { "annotations": { "pv.kubernetes.io/bind-completed": "yes" } }, "spec": { "volumeName": name } });
    if let Some(apps) = &sim.apps {
        apps.bind(namespace, name_of(claim), &name);
        patch["metadata"]["finalizers"] = claims::finalizers(claim, true);
    }
    if spec["storageClassName"].is_null() {
        patch["spec"]["storageClassName"] = json!(class);
    }
    volumes
        .patch(&name, json!({ "spec": { "claimRef": reference(claim) } }))
        .await?;
    volumes
        .merge_status(&name, json!({ "phase": "Bound" }))
        .await?;
    let claims = sim.objects(PVC, namespace);
    claims.patch(name_of(claim), patch).await?;
    let status = json!({ "phase": "Bound", "accessModes": spec["accessModes"], "capacity": spec["resources"]["requests"] });
    claims.merge_status(name_of(claim), status).await?;
    Ok(None)
}

fn reference(claim: &Value) -> Value {
    json!({ "apiVersion": "v1", "kind": PVC, "namespace": namespace_of(claim), "name": name_of(claim), "uid": uid_of(claim) })
}

/// Gives a bound claim the capacity that it asks for since.
async fn grow(sim: &Sim, claim: &Value) -> Requeue {
    let (spec, asked) = (&claim["spec"], &claim["spec"]["resources"]["requests"]);
    let bytes = |resources: &Value| quantity::bytes(resources["storage"].as_str()?);
    let ours = [CLASS, LOCAL_CLASS].contains(&text(&spec["storageClassName"]));
    if !ours || bytes(asked) <= bytes(&claim["status"]["capacity"]) {
        return Ok(None);
    }
    let volume = sim.storage.volume(&sim.cluster, text(&spec["volumeName"]));
    if let (Some(volume), Some(size)) = (volume, bytes(asked)) {
        volume.grow(size.unsigned_abs());
    }
    let claims = sim.objects(PVC, namespace_of(claim));
    claims
        .merge_status(name_of(claim), json!({ "capacity": asked }))
        .await?;
    Ok(None)
}

/// Makes a volume for a claim, once what it begins with is there.
async fn provision(
    sim: &Sim,
    claim: &Value,
    reclaim_policy: &str,
) -> Result<Option<String>, SimError> {
    let (spec, name) = (&claim["spec"], format!("pvc-{}", uid_of(claim)));
    let size = spec["resources"]["requests"]["storage"]
        .as_str()
        .unwrap_or("1Gi");
    let Some(bytes) = snapshots::restored(sim, claim, size).await? else {
        return Ok(None);
    };
    if sim.storage.volume(&sim.cluster, &name).is_none() {
        bytes.place(&sim.storage, &sim.cluster, &name);
    }
    let mut volume = json!({
        "metadata": { "name": name, "annotations": { "pv.kubernetes.io/provisioned-by": PROVISIONER } },
        "spec": {
            "capacity": { "storage": size }, "accessModes": spec["accessModes"],
            "volumeMode": spec["volumeMode"].as_str().unwrap_or("Filesystem"),
            "storageClassName": spec["storageClassName"].as_str().unwrap_or(CLASS),
            "persistentVolumeReclaimPolicy": reclaim_policy,
            "csi": { "driver": PROVISIONER, "volumeHandle": name }, "claimRef": reference(claim),
        },
    });
    if spec["storageClassName"] == LOCAL_CLASS
        && let Some(node) = claim["metadata"]["annotations"][SELECTED_NODE].as_str()
    {
        let (node, key) = (
            sim.objects("Node", "").get(node).await?,
            "kubernetes.io/hostname",
        );
        let Some(host) = node["metadata"]["labels"][key].as_str() else {
            return Ok(None);
        };
        volume["spec"]["nodeAffinity"] = json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": [
            { "key": key, "operator": "In", "values": [host] },
        ] }] } });
    }
    present_is_fine(sim.objects(PV, "").create(volume).await)?;
    Ok(Some(name))
}

/// Deletes a volume of the lab's class, and its bytes, once its claim is gone.
async fn reclaim(sim: Arc<Sim>, volume: Arc<DynamicObject>) -> Requeue {
    let (name, spec) = (
        volume.metadata.name.as_deref().unwrap_or_default(),
        &volume.data["spec"],
    );
    let (claim, retained) = (
        &spec["claimRef"],
        spec["persistentVolumeReclaimPolicy"] == "Retain",
    );
    if spec["csi"]["driver"] != PROVISIONER || retained || claim["uid"].is_null() {
        return Ok(None);
    }
    let claims = sim.objects(PVC, text(&claim["namespace"]));
    if claims.get(text(&claim["name"])).await?["metadata"]["uid"] == claim["uid"] {
        return Ok(Some(Duration::from_secs(30)));
    }
    sim.objects(PV, "").delete(name).await?;
    sim.storage.remove(&sim.cluster, name);
    if let Some(apps) = &sim.apps {
        apps.destroy(name);
    }
    Ok(None)
}
