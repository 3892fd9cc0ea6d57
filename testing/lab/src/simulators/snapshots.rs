//! The snapshot controller and the driver's side of it: VolumeSnapshots of the class `lab-block`, made of a claim or
//! bound to a content that somebody made, and claims that begin as a snapshot.

use std::sync::Arc;
use std::time::Duration;

use farshore_common::quantity;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams, PostParams,
};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::placement::bound_volume;
use super::{CLASS, PROVISIONER};
use super::{MANAGER, Sim, SimError, absent_is_fine, drive_dynamic, present_is_fine};
use crate::storage::Volume;

const GROUP: &str = "snapshot.storage.k8s.io";
const RETRY: Duration = Duration::from_millis(500);
/// The snapshot controller's own finalizer: what is behind a snapshot goes before it.
const FINALIZER: &str = "snapshot.storage.kubernetes.io/volumesnapshot-bound-protection";

fn kind(kind: &str) -> ApiResource {
    let plural = match kind {
        "VolumeSnapshotClass" => "volumesnapshotclasses".to_owned(),
        kind => format!("{}s", kind.to_lowercase()),
    };
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(GROUP, "v1", kind), &plural)
}

fn contents(sim: &Sim) -> Api<DynamicObject> {
    Api::all_with(sim.client.clone(), &kind("VolumeSnapshotContent"))
}

fn snapshots(sim: &Sim, namespace: &str) -> Api<DynamicObject> {
    Api::namespaced_with(sim.client.clone(), namespace, &kind("VolumeSnapshot"))
}

async fn install(sim: &Sim) -> Result<(), SimError> {
    let crds: Api<CustomResourceDefinition> = Api::all(sim.client.clone());
    for (name, short, scope) in [
        ("VolumeSnapshot", "vs", "Namespaced"),
        ("VolumeSnapshotContent", "vsc", "Cluster"),
        ("VolumeSnapshotClass", "vsclass", "Cluster"),
    ] {
        let crd = super::peer_crd(crd(name, short, scope))?;
        present_is_fine(crds.create(&PostParams::default(), &crd).await)?;
    }
    let classes: Api<DynamicObject> =
        Api::all_with(sim.client.clone(), &kind("VolumeSnapshotClass"));
    let class = DynamicObject::new(CLASS, &kind("VolumeSnapshotClass"))
        .data(json!({ "driver": PROVISIONER, "deletionPolicy": "Delete" }));
    for _ in 0..50 {
        // A kind is served a moment after its definition was stored.
        match classes.create(&PostParams::default(), &class).await {
            Err(kube::Error::Api(status)) if status.code == 404 => {
                tokio::time::sleep(Duration::from_millis(100)).await
            }
            result => return present_is_fine(result),
        }
    }
    Err(SimError::Other("VolumeSnapshotClass is not served".into()))
}

fn crd(name: &str, short: &str, scope: &str) -> Value {
    let resource = kind(name);
    let open = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    let mut version = json!({
        "name": "v1", "served": true, "storage": true,
        "schema": { "openAPIV3Schema": { "type": "object", "properties": { "spec": open, "status": open } } },
    });
    if name == "VolumeSnapshotClass" {
        let text = json!({ "type": "string" });
        let of = json!({ "driver": text, "deletionPolicy": text, "parameters": open });
        version["schema"]["openAPIV3Schema"] = json!({ "type": "object", "properties": of });
    } else {
        version["subresources"] = json!({ "status": {} });
        version["additionalPrinterColumns"] =
            json!([{ "name": "ReadyToUse", "type": "boolean", "jsonPath": ".status.readyToUse" }]);
    }
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {
            "name": format!("{}.{GROUP}", resource.plural),
            "annotations": { "api-approved.kubernetes.io": "https://github.com/kubernetes-csi/external-snapshotter/pull/814" },
        },
        "spec": {
            "group": GROUP, "scope": scope, "versions": [version],
            "names": { "kind": name, "plural": resource.plural, "singular": name.to_lowercase(),
                "listKind": format!("{name}List"), "shortNames": [short] },
        },
    })
}

/// Installs the kinds and the class, and starts the controller.
pub async fn start(sim: &Arc<Sim>) -> Result<(), SimError> {
    install(sim).await?;
    let controller = |name| sim.controller(kind(name));
    drive_dynamic(
        sim,
        "snapshot-controller",
        controller("VolumeSnapshot"),
        snapshot,
    );
    drive_dynamic(
        sim,
        "snapshot-reclaimer",
        controller("VolumeSnapshotContent"),
        content,
    );
    Ok(())
}

/// The bytes of a snapshot are kept beside the volumes, under its handle.
fn handle(snapshot: &DynamicObject) -> String {
    format!("snap-{}", snapshot.uid().unwrap_or_default())
}

async fn snapshot(
    sim: Arc<Sim>,
    snapshot: Arc<DynamicObject>,
) -> Result<Option<Duration>, SimError> {
    let (namespace, name) = (
        snapshot.namespace().unwrap_or_default(),
        snapshot.name_any(),
    );
    let api = snapshots(&sim, &namespace);
    let source = &snapshot.data["spec"]["source"];
    let params = PatchParams::apply(MANAGER);
    if snapshot.metadata.deletion_timestamp.is_some() {
        let bound = snapshot.data["status"]["boundVolumeSnapshotContentName"]
            .as_str()
            .unwrap_or_default();
        if let Some(content) = absent_is_fine(contents(&sim).get(bound).await)?
            && content.data["spec"]["deletionPolicy"] == "Delete"
        {
            absent_is_fine(contents(&sim).delete(bound, &DeleteParams::default()).await)?;
        }
        let gone = Patch::Merge(json!({ "metadata": { "finalizers": null } }));
        absent_is_fine(api.patch(&name, &params, &gone).await)?;
        return Ok(None);
    }
    if snapshot.data["status"]["readyToUse"] == true {
        return Ok(None);
    }
    if snapshot.finalizers().is_empty() {
        let kept = Patch::Merge(json!({ "metadata": { "finalizers": [FINALIZER] } }));
        absent_is_fine(api.patch(&name, &params, &kept).await)?;
    }
    let now = farshore_common::words::moment(sim.clock.now());
    let (content, size) = if let Some(claim) = source["persistentVolumeClaimName"].as_str() {
        let Some(volume) = bound_volume(&sim, &namespace, claim).await? else {
            let waits = json!({ "status": { "error": { "message": format!("claim {namespace}/{claim} is not bound") } } });
            absent_is_fine(api.patch_status(&name, &params, &Patch::Merge(waits)).await)?;
            return Ok(Some(RETRY));
        };
        let bytes = sim.storage.volume(&sim.cluster, &volume.name_any());
        let bytes = bytes.ok_or_else(|| {
            SimError::Other(format!(
                "PersistentVolume {} has no data",
                volume.name_any()
            ))
        })?;
        let (handle, size) = (handle(&snapshot), size(&bytes));
        if sim.storage.volume(&sim.cluster, &handle).is_none() {
            bytes.copy().place(&sim.storage, &sim.cluster, &handle);
        }
        let name = format!("snapcontent-{}", snapshot.uid().unwrap_or_default());
        let content = DynamicObject::new(&name, &kind("VolumeSnapshotContent")).data(json!({ "spec": {
            "deletionPolicy": "Delete", "driver": PROVISIONER, "source": { "volumeHandle": volume.name_any() },
            "volumeSnapshotClassName": snapshot.data["spec"]["volumeSnapshotClassName"],
            "volumeSnapshotRef": { "namespace": namespace, "name": snapshot.name_any(), "uid": snapshot.uid() },
        } }));
        present_is_fine(
            contents(&sim)
                .create(&PostParams::default(), &content)
                .await,
        )?;
        let status = json!({ "status": { "snapshotHandle": handle, "readyToUse": true, "restoreSize": size } });
        contents(&sim)
            .patch_status(&name, &params, &Patch::Merge(status))
            .await?;
        (name, size)
    } else {
        let bound = source["volumeSnapshotContentName"]
            .as_str()
            .unwrap_or_default();
        let Some(content) = absent_is_fine(contents(&sim).get(bound).await)? else {
            return Ok(Some(RETRY));
        };
        let handle = content.data["spec"]["source"]["snapshotHandle"]
            .as_str()
            .unwrap_or_default();
        let Some(bytes) = sim.storage.volume(&sim.cluster, handle) else {
            return Ok(Some(RETRY));
        };
        (bound.to_owned(), size(&bytes))
    };
    let status = json!({ "status": {
        "boundVolumeSnapshotContentName": content, "creationTime": now, "readyToUse": true,
        "restoreSize": size.to_string(), "error": null,
    } });
    absent_is_fine(
        api.patch_status(&name, &params, &Patch::Merge(status))
            .await,
    )?;
    Ok(None)
}

fn size(volume: &Volume) -> u64 {
    volume.blocks() * crate::storage::BLOCK_BYTES as u64
}

/// The bytes of a snapshot go with its content, unless that retains them.
async fn content(sim: Arc<Sim>, content: Arc<DynamicObject>) -> Result<Option<Duration>, SimError> {
    let handle = content.data["status"]["snapshotHandle"]
        .as_str()
        .unwrap_or_default();
    let ours = content.data["spec"]["deletionPolicy"] == "Delete" && !handle.is_empty();
    if ours && content.finalizers().is_empty() && content.metadata.deletion_timestamp.is_none() {
        let kept =
            Patch::Merge(json!({ "metadata": { "finalizers": ["lab.farshore.io/snapshot"] } }));
        absent_is_fine(
            contents(&sim)
                .patch(&content.name_any(), &PatchParams::apply(MANAGER), &kept)
                .await,
        )?;
    }
    if content.metadata.deletion_timestamp.is_some() && !content.finalizers().is_empty() {
        sim.storage.remove(&sim.cluster, handle);
        let gone = Patch::Merge(json!({ "metadata": { "finalizers": null } }));
        absent_is_fine(
            contents(&sim)
                .patch(&content.name_any(), &PatchParams::apply(MANAGER), &gone)
                .await,
        )?;
    }
    Ok(None)
}

/// The bytes that a new volume of a claim begins with: those of the snapshot that it names; `None` while that is not
/// ready.
pub(super) async fn restored(
    sim: &Sim,
    claim: &PersistentVolumeClaim,
) -> Result<Option<Volume>, SimError> {
    let source = claim.spec.as_ref().and_then(|s| s.data_source.as_ref());
    let Some(source) = source.filter(|s| s.kind == "VolumeSnapshot") else {
        let size = claim
            .spec
            .as_ref()
            .and_then(|s| s.resources.as_ref()?.requests.as_ref()?.get("storage"));
        let size = size.map_or("1Gi", |q| q.0.as_str());
        let bytes = quantity::bytes(size).ok_or_else(|| {
            let claim = claim.name_any();
            SimError::Other(format!(
                "PersistentVolumeClaim {claim} asks for {size:?}: not a quantity"
            ))
        })?;
        return Ok(Some(Volume::new(bytes as u64)));
    };
    let namespace = claim.namespace().unwrap_or_default();
    let Some(snapshot) = absent_is_fine(snapshots(sim, &namespace).get(&source.name).await)? else {
        return Ok(None);
    };
    let content = snapshot.data["status"]["boundVolumeSnapshotContentName"]
        .as_str()
        .unwrap_or_default();
    let Some(content) = absent_is_fine(contents(sim).get(content).await)? else {
        return Ok(None);
    };
    let handles = [
        &content.data["status"]["snapshotHandle"],
        &content.data["spec"]["source"]["snapshotHandle"],
    ];
    let handle = handles
        .into_iter()
        .find_map(Value::as_str)
        .unwrap_or_default();
    Ok(sim
        .storage
        .volume(&sim.cluster, handle)
        .map(|bytes| bytes.copy()))
}
