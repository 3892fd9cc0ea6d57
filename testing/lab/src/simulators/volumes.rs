//! The volume provisioner and binder: classes `lab-block` and `lab-local`, plus claims that name a volume made by
//! hand.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::quantity;
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::api::{ApiResource, DeleteParams, Patch, PatchParams, PostParams};
use kube::runtime::reflector::ObjectRef;
use kube::{Api, ResourceExt};
use serde_json::json;

use super::apps::claims::{self, Source};
use super::{
    CLASS, MANAGER, PROVISIONER, SELECTED_NODE, Sim, SimError, absent_is_fine, drive,
    present_is_fine, snapshots, watch,
};

/// The class whose volumes belong to the node of their first consumer, as those of LVM or of local disks do.
const LOCAL_CLASS: &str = "lab-local";

pub(super) async fn install(sim: &Sim) -> Result<(), SimError> {
    let classes: Api<StorageClass> = Api::all(sim.client.clone());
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
        let class = serde_json::from_value(class).map_err(|e| SimError::Other(e.to_string()))?;
        present_is_fine(classes.create(&PostParams::default(), &class).await)?;
    }
    Ok(())
}

pub(super) fn start(sim: &Arc<Sim>) {
    let (claims, volumes) = (
        ApiResource::erase::<PersistentVolumeClaim>(&()),
        ApiResource::erase::<PersistentVolume>(&()),
    );
    let binder = sim.controller(claims.clone()).watches_with(
        sim.all(&volumes),
        volumes.clone(),
        watch(),
        move |volume| {
            let claim = &volume.data["spec"]["claimRef"];
            Some(
                ObjectRef::new_with(claim["name"].as_str()?, claims.clone())
                    .within(claim["namespace"].as_str()?),
            )
        },
    );
    drive(sim, "pvc-binder", binder, bind);
    drive(sim, "pv-reclaimer", sim.controller(volumes), reclaim);
}

async fn bind(
    sim: Arc<Sim>,
    claim: Arc<PersistentVolumeClaim>,
) -> Result<Option<Duration>, SimError> {
    if claim.metadata.deletion_timestamp.is_some() {
        return match sim.apps {
            Some(_) => Box::pin(claims::release(&sim, &json!(*claim))).await,
            None => Ok(None),
        };
    }
    if claim.status.as_ref().and_then(|s| s.phase.as_deref()) == Some("Bound") {
        return grow(&sim, &claim).await;
    }
    let namespace = claim.namespace().unwrap_or_default();
    let spec = claim.spec.clone().unwrap_or_default();
    let volumes: Api<PersistentVolume> = Api::all(sim.client.clone());
    let class = spec
        .storage_class_name
        .clone()
        .unwrap_or_else(|| CLASS.into());
    let source = match (&spec.volume_name, class.as_str()) {
        _ if sim.apps.is_some() => Box::pin(claims::source(&sim, &json!(*claim))).await?,
        (Some(name), _) => match absent_is_fine(volumes.get(name).await)? {
            Some(_) => Source::Existing(name.clone()),
            None => Source::None,
        },
        (None, CLASS) => Source::New("Delete".into()),
        (None, LOCAL_CLASS) => match claim.annotations().contains_key(SELECTED_NODE) {
            true => Source::New("Delete".into()),
            false => return Ok(None), // the scheduler's annotation triggers this again
        },
        (None, _) => match volume_for(&sim, &namespace, &claim.name_any()).await? {
            Some(name) => Source::Existing(name),
            None => return Ok(None), // a volume that appears for it triggers this again
        },
    };
    let name = match source {
        Source::Existing(name) => name,
        Source::New(policy) => match provision(&sim, &claim, &namespace, &policy).await? {
            Some(name) => name,
            None => return Ok(Some(Duration::from_millis(500))), // its snapshot is not ready
        },
        Source::None => return Ok(Some(Duration::from_secs(1))),
    };
    if let Some(apps) = &sim.apps {
        apps.bind(&namespace, &claim.name_any(), &name);
    }
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(sim.client.clone(), &namespace);
    let params = PatchParams::apply(MANAGER);
    let claim_ref = json!({ "spec": { "claimRef": {
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": namespace,
        "name": claim.name_any(), "uid": claim.uid(),
    } } });
    volumes
        .patch(&name, &params, &Patch::Merge(claim_ref))
        .await?;
    volumes
        .patch_status(
            &name,
            &params,
            &Patch::Merge(json!({ "status": { "phase": "Bound" } })),
        )
        .await?;
    let mut patch = json!({ "metadata": { "annotations": { "pv.kubernetes.io/bind-completed": "yes" } }, "spec": { "volumeName": name } });
    if sim.apps.is_some() {
        patch["metadata"]["finalizers"] = claims::finalizers(&json!(*claim), true);
    }
    if spec.storage_class_name.is_none() {
        patch["spec"]["storageClassName"] = json!(class);
    }
    claims
        .patch(&claim.name_any(), &params, &Patch::Merge(patch))
        .await?;
    let status = json!({ "status": {
        "phase": "Bound", "accessModes": spec.access_modes,
        "capacity": spec.resources.and_then(|r| r.requests),
    } });
    claims
        .patch_status(&claim.name_any(), &params, &Patch::Merge(status))
        .await?;
    Ok(None)
}

/// Gives a bound claim the capacity that it asks for since.
async fn grow(sim: &Sim, claim: &PersistentVolumeClaim) -> Result<Option<Duration>, SimError> {
    let asked = claim
        .spec
        .as_ref()
        .and_then(|s| s.resources.as_ref()?.requests.as_ref());
    let has = claim.status.as_ref().and_then(|s| s.capacity.as_ref());
    let bytes = |all: Option<&BTreeMap<String, Quantity>>| quantity::bytes(&all?.get("storage")?.0);
    let ours = claim
        .spec
        .as_ref()
        .and_then(|s| s.storage_class_name.as_deref())
        .is_some_and(|class| [CLASS, LOCAL_CLASS].contains(&class));
    if !ours || bytes(asked) <= bytes(has) {
        return Ok(None);
    }
    let name = claim.spec.as_ref().and_then(|s| s.volume_name.as_deref());
    let volume = name.and_then(|pv| sim.storage.volume(&sim.cluster, pv));
    if let (Some(volume), Some(size)) = (volume, bytes(asked)) {
        volume.grow(size.unsigned_abs());
    }
    let namespace = claim.namespace().unwrap_or_default();
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(sim.client.clone(), &namespace);
    let status = Patch::Merge(json!({ "status": { "capacity": asked } }));
    let params = PatchParams::apply(MANAGER);
    absent_is_fine(
        claims
            .patch_status(&claim.name_any(), &params, &status)
            .await,
    )?;
    Ok(None)
}

/// Makes a volume for a claim, once what it begins with is there.
async fn provision(
    sim: &Sim,
    claim: &PersistentVolumeClaim,
    namespace: &str,
    reclaim_policy: &str,
) -> Result<Option<String>, SimError> {
    let Some(bytes) = snapshots::restored(sim, claim).await? else {
        return Ok(None);
    };
    let spec = claim.spec.clone().unwrap_or_default();
    let request = spec.resources.and_then(|r| r.requests).unwrap_or_default();
    let size = request.get("storage").map_or("1Gi", |q| q.0.as_str());
    let name = format!("pvc-{}", claim.uid().unwrap_or_default());
    if sim.storage.volume(&sim.cluster, &name).is_none() {
        bytes.place(&sim.storage, &sim.cluster, &name);
    }
    let mut volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": { "name": name, "annotations": { "pv.kubernetes.io/provisioned-by": PROVISIONER } },
        "spec": {
            "capacity": { "storage": size }, "accessModes": spec.access_modes,
            "volumeMode": spec.volume_mode.unwrap_or_else(|| "Filesystem".into()),
            "storageClassName": spec.storage_class_name.as_deref().unwrap_or(CLASS),
            "persistentVolumeReclaimPolicy": reclaim_policy,
            "csi": { "driver": PROVISIONER, "volumeHandle": name },
            "claimRef": { "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": namespace,
                "name": claim.name_any(), "uid": claim.uid() },
        },
    });
    if spec.storage_class_name.as_deref() == Some(LOCAL_CLASS)
        && let Some(node) = claim.annotations().get(SELECTED_NODE)
    {
        let node = Api::<Node>::all(sim.client.clone()).get(node).await?;
        let key = "kubernetes.io/hostname";
        volume["spec"]["nodeAffinity"] = json!({ "required": { "nodeSelectorTerms": [{ "matchExpressions": [
            { "key": key, "operator": "In", "values": [node.labels().get(key)] },
        ] }] } });
    }
    let volume = serde_json::from_value(volume).map_err(|e| SimError::Other(e.to_string()))?;
    let volumes: Api<PersistentVolume> = Api::all(sim.client.clone());
    present_is_fine(volumes.create(&PostParams::default(), &volume).await)?;
    Ok(Some(name))
}

/// A volume that somebody made for this claim.
async fn volume_for(sim: &Sim, namespace: &str, claim: &str) -> Result<Option<String>, SimError> {
    let volumes: Api<PersistentVolume> = Api::all(sim.client.clone());
    let all = volumes.list(&Default::default()).await?;
    Ok(all
        .items
        .into_iter()
        .find(|v| {
            v.spec
                .as_ref()
                .and_then(|s| s.claim_ref.as_ref())
                .is_some_and(|c| {
                    c.name.as_deref() == Some(claim) && c.namespace.as_deref() == Some(namespace)
                })
        })
        .map(|v| v.name_any()))
}

/// Deletes a volume of the lab's class, and its bytes, once its claim is gone.
async fn reclaim(
    sim: Arc<Sim>,
    volume: Arc<PersistentVolume>,
) -> Result<Option<Duration>, SimError> {
    let spec = volume.spec.clone().unwrap_or_default();
    let (Some(csi), Some(claim)) = (spec.csi, spec.claim_ref) else {
        return Ok(None);
    };
    let retained = spec.persistent_volume_reclaim_policy.as_deref() == Some("Retain");
    if csi.driver != PROVISIONER || retained || claim.uid.is_none() {
        return Ok(None);
    }
    let namespace = claim.namespace.unwrap_or_default();
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(sim.client.clone(), &namespace);
    let live = absent_is_fine(claims.get(&claim.name.unwrap_or_default()).await)?;
    if live.is_some_and(|live| live.uid() == claim.uid) {
        return Ok(Some(Duration::from_secs(30)));
    }
    let volumes: Api<PersistentVolume> = Api::all(sim.client.clone());
    absent_is_fine(
        volumes
            .delete(&volume.name_any(), &DeleteParams::default())
            .await,
    )?;
    sim.storage.remove(&sim.cluster, &volume.name_any());
    if let Some(apps) = &sim.apps {
        apps.destroy(&volume.name_any());
    }
    Ok(None)
}
