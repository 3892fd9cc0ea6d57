//! The snapshot controller and the driver's side of it: VolumeSnapshots of the class `lab-block`, made of a claim or
//! bound to a content that somebody made, and claims that begin as a snapshot or as another claim.

use std::sync::Arc;
use std::time::Duration;

use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::crds::{definition, open, remove_status};
use super::placement::bound_volume;
use super::{PROVISIONER, Requeue, Sim, SimError, drive, present_is_fine};
use crate::objects::{
    annotation, is_deleting, items, name_of, namespace_of, or_null, text, uid_of,
};
use crate::storage::{BLOCK_BYTES, Volume};
use crate::topology::CLASS;
use crate::wait::eventually;

const SNAPSHOT: &str = "VolumeSnapshot";
const CONTENT: &str = "VolumeSnapshotContent";
const MODE_CHANGE: &str = "snapshot.storage.kubernetes.io/allow-volume-mode-change";
/// The controller sets it on the content of a deleted snapshot. The sidecar lets no bound content go without it.
const BEING_DELETED: &str = "snapshot.storage.kubernetes.io/volumesnapshot-being-deleted";
const RETRY: Duration = Duration::from_millis(500);
/// After the driver has refused a snapshot.
const BACKOFF: Duration = Duration::from_secs(30);
/// The controller's nine requests for a snapshot: before the cut, and until it is reported. Each batch queues behind those
/// of all other snapshots, so of many that are created together, even the first is ready late.
const REQUESTS_TO_CUT: u32 = 5;
const REQUESTS_TO_REPORT: u32 = 4;
const REQUESTS_TO_DELETE: u32 = 3;
/// The snapshot controller does not react to claims: it sees that one is gone only at its next resync.
const RESYNC: Duration = Duration::from_secs(900);
/// The snapshot controller's own finalizer: what is behind a snapshot goes before it.
const FINALIZER: &str = "snapshot.storage.kubernetes.io/volumesnapshot-bound-protection";

/// Installs the kinds and the class, and starts the controller.
pub async fn start(sim: &Arc<Sim>) -> Result<(), SimError> {
    let (fields, string) = (
        json!({ "spec": open(), "status": open() }),
        json!({ "type": "string" }),
    );
    let of_class = json!({ "driver": string, "deletionPolicy": string, "parameters": open() });
    let mut class = definition("VolumeSnapshotClass", "vsclass", &of_class, &[]);
    remove_status(&mut class);
    let with_status = |kind, short| {
        definition(
            kind,
            short,
            &fields,
            &[("ReadyToUse", ".status.readyToUse")],
        )
    };
    for mut crd in [
        with_status(SNAPSHOT, "vs"),
        with_status(CONTENT, "vsc"),
        class,
    ] {
        let approval = "https://github.com/kubernetes-csi/external-snapshotter/pull/814";
        crd["metadata"]["annotations"] = json!({ "api-approved.kubernetes.io": approval });
        sim.install_crd(crd).await?;
    }
    // A kind is served a moment after its definition was stored.
    eventually("the VolumeSnapshotClass", || async {
        let class = json!({ "metadata": { "name": CLASS }, "driver": PROVISIONER, "deletionPolicy": "Delete" });
        Ok(Some(present_is_fine(sim.objects("VolumeSnapshotClass", "").create(class).await)?))
    })
    .await?;
    drive(sim, sim.controller(SNAPSHOT), snapshot);
    drive(sim, sim.controller(CONTENT), content);
    Ok(())
}

fn finalizers(names: Value) -> Value {
    json!({ "metadata": { "finalizers": names } })
}

/// Waits until the controller's rate limit has let so many more requests pass.
pub(super) async fn throttle(sim: &Sim, requests: u32) {
    let each = sim.profile.figures().snapshot_time / (REQUESTS_TO_CUT + REQUESTS_TO_REPORT);
    if !each.is_zero() {
        let _turn = sim.snapshot_queue.lock().await;
        tokio::time::sleep(each * requests).await;
    }
}

async fn snapshot(sim: Arc<Sim>, snapshot: Arc<DynamicObject>) -> Requeue {
    let (namespace, name) = (
        snapshot.namespace().unwrap_or_default(),
        snapshot.name_any(),
    );
    let (snapshots, contents) = (sim.objects(SNAPSHOT, &namespace), sim.objects(CONTENT, ""));
    // The cache may lack the status just written, and a snapshot must not queue twice.
    let live = snapshots.get(&name).await?;
    let uid = snapshot.uid().unwrap_or_default();
    if uid_of(&live) != uid {
        return Ok(None);
    }
    let (spec, status) = (&live["spec"], &live["status"]);
    let class = text(&spec["volumeSnapshotClassName"]);
    if !["", CLASS].contains(&class) {
        // Ramen's array is another driver, with a controller of its own.
        let class = sim.objects("VolumeSnapshotClass", "").get(class).await?;
        if class.is_object() && class["driver"] != PROVISIONER {
            return Ok(None);
        }
    }
    if is_deleting(&live) {
        let claims = sim.objects("PersistentVolumeClaim", &namespace);
        let is_restoring = |claim: &Value| {
            let source = &claim["spec"]["dataSource"];
            source["kind"] == SNAPSHOT
                && source["name"] == name.as_str()
                && claim["status"]["phase"] == "Pending"
        };
        if claims.list("").await?.iter().any(is_restoring) {
            return Ok(Some(RESYNC));
        }
        throttle(&sim, REQUESTS_TO_DELETE).await;
        let own = format!("snapcontent-{uid}");
        let bound = status["boundVolumeSnapshotContentName"].as_str();
        let bound = bound
            .or(spec["source"]["volumeSnapshotContentName"].as_str())
            .unwrap_or(&own);
        let content = contents.get(bound).await?;
        if content["spec"]["volumeSnapshotRef"]["uid"] == uid {
            let mark = json!({ "metadata": { "annotations": { BEING_DELETED: "yes" } } });
            or_null(contents.patch(bound, mark).await)?;
            if content["spec"]["deletionPolicy"] == "Delete" {
                contents.delete(bound).await?;
            }
        }
        or_null(snapshots.patch(&name, finalizers(Value::Null)).await)?;
        return Ok(None);
    }
    let is_member =
        items(&live["metadata"]["ownerReferences"]).any(|it| it["kind"] == "VolumeGroupSnapshot");
    if status["readyToUse"] == true || is_member {
        return Ok(None);
    }
    if snapshot.finalizers().is_empty() {
        or_null(snapshots.patch(&name, finalizers(json!([FINALIZER]))).await)?;
    }
    let (content, size) = if let Some(claim) = spec["source"]["persistentVolumeClaimName"].as_str()
    {
        let Some(volume) = bound_volume(&sim, &namespace, claim).await? else {
            let error = json!({ "error": { "message": format!("claim {namespace}/{claim} is not bound") } });
            snapshots.merge_status(&name, error).await?;
            return Ok(Some(RETRY));
        };
        let (affinity, mode) = (
            &volume["spec"]["nodeAffinity"],
            &volume["spec"]["volumeMode"],
        );
        let volume = name_of(&volume);
        let bytes = sim.storage.volume(&sim.cluster, volume);
        let bytes = bytes
            .ok_or_else(|| SimError::Other(format!("PersistentVolume {volume} has no data")))?;
        // The bytes of a snapshot are kept beside the volumes, under its handle.
        let (handle, content, size) = (
            format!("snap-{uid}"),
            format!("snapcontent-{uid}"),
            size(&bytes),
        );
        if sim.storage.volume(&sim.cluster, &handle).is_none() {
            if let Err(why) = sim.pools.snapshot(volume, &handle) {
                let message = format!("failed to take snapshot of the volume {volume}: {why}");
                let status = json!({ "readyToUse": false, "error": { "message": message } });
                snapshots.merge_status(&name, status).await?;
                return Ok(Some(BACKOFF));
            }
            throttle(&sim, REQUESTS_TO_CUT).await;
            let copy = bytes.copy();
            copy.driver_state(|node: &mut Node| node.0 = affinity.clone());
            copy.place(&sim.storage, &sim.cluster, &handle);
            if let Some(apps) = &sim.apps {
                apps.copy(volume, &handle);
            }
        }
        let class = spec["volumeSnapshotClassName"].as_str().unwrap_or(CLASS);
        let class = sim.objects("VolumeSnapshotClass", "").get(class).await?;
        let policy = class["deletionPolicy"].as_str().unwrap_or("Delete");
        let manifest = json!({ "metadata": { "name": content }, "spec": {
            "deletionPolicy": policy, "driver": PROVISIONER, "source": { "volumeHandle": volume }, "sourceVolumeMode": mode,
            "volumeSnapshotClassName": spec["volumeSnapshotClassName"],
            "volumeSnapshotRef": { "namespace": namespace, "name": name, "uid": uid },
        } });
        present_is_fine(contents.create(manifest).await)?;
        let status = json!({ "snapshotHandle": handle, "readyToUse": true, "restoreSize": size });
        contents.merge_status(&content, status).await?;
        (content, size)
    } else {
        let bound = text(&spec["source"]["volumeSnapshotContentName"]);
        let content = contents.get(bound).await?;
        let handle = text(&content["spec"]["source"]["snapshotHandle"]);
        let Some(bytes) = sim.storage.volume(&sim.cluster, handle) else {
            return Ok(Some(RETRY));
        };
        let reserved = &content["spec"]["volumeSnapshotRef"];
        if reserved["namespace"] != namespace
            || reserved["name"] != name
            || reserved["uid"].as_str().is_some_and(|it| it != uid)
        {
            let error = json!({ "error": { "message": format!("VolumeSnapshotContent [{bound}] is bound to a different snapshot") } });
            snapshots.merge_status(&name, error).await?;
            return Ok(Some(BACKOFF));
        }
        contents
            .patch(
                bound,
                json!({ "spec": { "volumeSnapshotRef": { "uid": uid } } }),
            )
            .await?;
        let status =
            json!({ "snapshotHandle": handle, "readyToUse": true, "restoreSize": size(&bytes) });
        contents.merge_status(bound, status).await?;
        (bound.to_owned(), size(&bytes))
    };
    let now = sim.clock.time();
    throttle(&sim, REQUESTS_TO_REPORT).await;
    let status = json!({
        "boundVolumeSnapshotContentName": content, "creationTime": now, "readyToUse": true,
        "restoreSize": size.to_string(), "error": null,
    });
    snapshots.merge_status(&name, status).await?;
    Ok(None)
}

pub(super) fn size(volume: &Volume) -> u64 {
    volume.blocks() * BLOCK_BYTES as u64
}

/// The bytes of a snapshot go with its content, unless that retains them. Those of a group's member go with the group.
async fn content(sim: Arc<Sim>, content: Arc<DynamicObject>) -> Requeue {
    let handle = text(&content.data["status"]["snapshotHandle"]);
    let frees = content.data["spec"]["deletionPolicy"] == "Delete"
        && content.data["status"]["volumeGroupSnapshotHandle"].is_null();
    let names = match (
        content.metadata.deletion_timestamp.is_some(),
        content.finalizers(),
    ) {
        (false, []) if !handle.is_empty() => json!(["lab.farshore.io/snapshot"]),
        (true, [_, ..]) if content.annotations().contains_key(BEING_DELETED) => {
            if frees {
                sim.destroy(handle);
            }
            Value::Null
        }
        _ => return Ok(None),
    };
    or_null(
        sim.objects(CONTENT, "")
            .patch(&content.name_any(), finalizers(names))
            .await,
    )?;
    Ok(None)
}

/// The bytes that a new volume of a claim begins with: zeros, or those of the snapshot that it names; or why
/// that cannot be restored, with the size and the node affinity that the volume would have.
pub(super) async fn restored(
    sim: &Sim,
    claim: &Value,
    request: u64,
    affinity: &Value,
) -> Result<Result<Volume, String>, SimError> {
    let source = &claim["spec"]["dataSource"];
    if source["kind"] == "PersistentVolumeClaim" {
        return Box::pin(cloned(sim, claim, request, affinity)).await;
    }
    if source["kind"] != SNAPSHOT {
        return Ok(Ok(Volume::new(request)));
    }
    let snapshots = sim.objects(SNAPSHOT, namespace_of(claim));
    let snapshot = snapshots.get(text(&source["name"])).await?;
    let not_ready = || {
        Ok(Err(format!(
            "snapshot {} is not Ready",
            text(&source["name"])
        )))
    };
    let Some(content) = snapshot["status"]["boundVolumeSnapshotContentName"].as_str() else {
        return not_ready();
    };
    let content = sim.objects(CONTENT, "").get(content).await?;
    let handle = content["status"]["snapshotHandle"].as_str();
    let handle = handle.unwrap_or(text(&content["spec"]["source"]["snapshotHandle"]));
    let Some(bytes) = sim.storage.volume(&sim.cluster, handle) else {
        return not_ready();
    };
    let (mode, taken_as) = (
        &claim["spec"]["volumeMode"],
        &content["spec"]["sourceVolumeMode"],
    );
    let elsewhere = bytes.driver_state(|node: &mut Node| node.0.is_object() && node.0 != *affinity);
    Ok(
        if request.next_multiple_of(BLOCK_BYTES as u64) < size(&bytes) {
            Err(format!(
                "requested volume size {request} is less than the size {} for the source snapshot",
                size(&bytes)
            ))
        } else if taken_as.is_string()
            && taken_as != mode
            && annotation(&content, MODE_CHANGE) != "true"
        {
            Err(format!(
                "the claim changes the mode of the source volume, and its snapshot content lacks {MODE_CHANGE}"
            ))
        } else if elsewhere {
            Err("the source snapshot is on another node".into())
        } else {
            if let Some(apps) = sim.apps_of_claim(claim) {
                apps.copy(handle, &format!("pvc-{}", uid_of(claim)));
            }
            Ok(bytes.copy())
        },
    )
}

/// The same for a claim whose `dataSource` is another claim.
async fn cloned(
    sim: &Sim,
    claim: &Value,
    request: u64,
    affinity: &Value,
) -> Result<Result<Volume, String>, SimError> {
    let source = text(&claim["spec"]["dataSource"]["name"]);
    let volume = bound_volume(sim, namespace_of(claim), source)
        .await?
        .unwrap_or_default();
    let Some(bytes) = sim.storage.volume(&sim.cluster, name_of(&volume)) else {
        return Ok(Err(format!("the source PVC {source} is not bound")));
    };
    let spec = &volume["spec"];
    let capacity = farshore_common::quantity::bytes(text(&spec["capacity"]["storage"]));
    Ok(if request < capacity.map_or(0, i64::unsigned_abs) {
        Err("the claim is smaller than its source PVC".into())
    } else if spec["volumeMode"] != claim["spec"]["volumeMode"] {
        Err("the claim and its source PVC have different volume modes".into())
    } else if spec["nodeAffinity"].is_object() && spec["nodeAffinity"] != *affinity {
        Err("the source volume is on another node".into())
    } else {
        if let Some(apps) = sim.apps_of_claim(claim) {
            apps.copy(name_of(&volume), &format!("pvc-{}", uid_of(claim)));
        }
        Ok(bytes.copy())
    })
}

/// The node affinity of a snapshot's bytes: that of its volume.
#[derive(Default)]
pub(super) struct Node(pub(super) Value);
