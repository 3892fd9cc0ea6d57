//! VolumeGroupSnapshots, as the snapshot controller 8.6 and a driver that has them take them. Few drivers do, so a lab starts
//! this only on request, after [`super::snapshots`].
//!
//! Each member is a VolumeSnapshot with a generated name and no labels. Its owner is the group, and its source is its claim.
//! Only the group's content deletes the members' data.

use std::sync::Arc;
use std::time::Duration;

use kube::ResourceExt;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::crds::{definition, open, remove_status};
use super::placement::bound_volume;
use super::snapshots::{Node, size, throttle};
use super::{PROVISIONER, Requeue, Sim, SimError, drive, hash_of, present_is_fine};
use crate::objects::{is_deleting, items, name_of, namespace_of, or_null, selects, text, uid_of};
use crate::topology::CLASS;
use crate::wait::eventually;

const GROUP: &str = "VolumeGroupSnapshot";
const CONTENT: &str = "VolumeGroupSnapshotContent";
const GROUP_CLASS: &str = "VolumeGroupSnapshotClass";
const FINALIZER: &str = "groupsnapshot.storage.kubernetes.io/volumegroupsnapshot-bound-protection";
const CONTENT_FINALIZER: &str =
    "groupsnapshot.storage.kubernetes.io/volumegroupsnapshotcontent-bound-protection";
const BACKOFF: Duration = Duration::from_secs(30);
/// The controller's requests, estimated from its source.
const REQUESTS_TO_CUT: u32 = 4;
const REQUESTS_PER_MEMBER: u32 = 7;

/// Installs the kinds and the class, but no controller: a cluster whose feature gate is off.
pub async fn install(sim: &Arc<Sim>) -> Result<(), SimError> {
    let (fields, string) = (
        json!({ "spec": open(), "status": open() }),
        json!({ "type": "string" }),
    );
    let mut class = definition(
        GROUP_CLASS,
        "vgsclass",
        &json!({ "driver": string, "deletionPolicy": string }),
        &[],
    );
    remove_status(&mut class);
    for mut crd in [
        definition(GROUP, "vgs", &fields, &[]),
        definition(CONTENT, "vgsc", &fields, &[]),
        class,
    ] {
        crd["metadata"]["annotations"] =
            json!({ "api-approved.kubernetes.io": "unapproved, a stand-in" });
        present_is_fine(
            sim.objects("CustomResourceDefinition", "")
                .create(crd)
                .await,
        )?;
    }
    eventually("the VolumeGroupSnapshotClass", || async {
        let class = json!({ "metadata": { "name": CLASS }, "driver": PROVISIONER, "deletionPolicy": "Delete" });
        Ok(Some(present_is_fine(sim.objects(GROUP_CLASS, "").create(class).await)?))
    })
    .await?;
    Ok(())
}

/// Installs them, and starts the controller.
pub async fn start(sim: &Arc<Sim>) -> Result<(), SimError> {
    install(sim).await?;
    drive(sim, sim.controller(GROUP), group);
    drive(sim, sim.controller(CONTENT), content);
    Ok(())
}

async fn group(sim: Arc<Sim>, cached: Arc<DynamicObject>) -> Requeue {
    let (groups, contents) = (sim.beside(&cached, GROUP), sim.objects(CONTENT, ""));
    let group = groups.get(&cached.name_any()).await?;
    let (namespace, name, uid) = (namespace_of(&group), name_of(&group), uid_of(&group));
    let content = format!("groupsnapcontent-{uid}");
    if is_deleting(&group) {
        if contents.get(&content).await?["spec"]["deletionPolicy"] == "Delete" {
            contents.delete(&content).await?;
        }
        // The garbage collector deletes the members.
        or_null(
            groups
                .patch(name, json!({ "metadata": { "finalizers": null } }))
                .await,
        )?;
        return Ok(None);
    }
    if group.is_null() || group["status"]["readyToUse"] == true {
        return Ok(None);
    }
    groups
        .patch(name, json!({ "metadata": { "finalizers": [FINALIZER] } }))
        .await?;
    let mut volumes = Vec::new();
    for claim in sim
        .objects("PersistentVolumeClaim", namespace)
        .list("")
        .await?
    {
        if selects(
            &group["spec"]["source"]["selector"],
            &claim["metadata"]["labels"],
        ) {
            volumes.extend(bound_volume(&sim, namespace, name_of(&claim)).await?);
        }
    }
    throttle(&sim, REQUESTS_TO_CUT).await;
    let members = match cut(&sim, uid, &volumes) {
        Ok(members) => members,
        Err(message) => {
            for volume in &volumes {
                sim.destroy(&handle(uid, volume));
            }
            groups
                .merge_status(
                    name,
                    json!({ "readyToUse": false, "error": { "message": message } }),
                )
                .await?;
            return Ok(Some(BACKOFF));
        }
    };
    let now = json!(sim.clock.time());
    let manifest = json!({ "metadata": { "name": content, "finalizers": [CONTENT_FINALIZER] }, "spec": {
        "deletionPolicy": "Delete", "driver": PROVISIONER, "source": { "volumeHandles": Vec::from_iter(volumes.iter().map(name_of)) },
        "volumeGroupSnapshotRef": { "namespace": namespace, "name": name, "uid": uid },
    } });
    present_is_fine(contents.create(manifest).await)?;
    let status = json!({ "volumeGroupSnapshotHandle": uid, "readyToUse": true, "volumeSnapshotInfoList": members });
    contents.merge_status(&content, status).await?;
    for (volume, info) in volumes.iter().zip(&members) {
        throttle(&sim, REQUESTS_PER_MEMBER).await;
        add_member(&sim, &group, volume, info, &now).await?;
    }
    let status = json!({ "boundVolumeGroupSnapshotContentName": content, "creationTime": now, "readyToUse": true, "error": null });
    groups.merge_status(name, status).await?;
    Ok(None)
}

fn handle(uid: &str, volume: &Value) -> String {
    format!("snap-{uid}-{}", hash_of(&volume["metadata"]["name"]))
}

/// Copies all volumes at one moment, and returns the content's `volumeSnapshotInfoList`.
fn cut(sim: &Sim, uid: &str, volumes: &[Value]) -> Result<Vec<Value>, String> {
    if volumes.is_empty() {
        return Err("the label selector matches no PVC".into());
    }
    let mut members = Vec::new();
    for volume in volumes {
        let (name, handle) = (name_of(volume), handle(uid, volume));
        let bytes = sim
            .storage
            .volume(&sim.cluster, name)
            .ok_or("a volume has no data")?;
        if sim.storage.volume(&sim.cluster, &handle).is_none() {
            sim.pools.snapshot(name, &handle)?;
            let copy = bytes.copy();
            copy.driver_state(|node: &mut Node| node.0 = volume["spec"]["nodeAffinity"].clone());
            copy.place(&sim.storage, &sim.cluster, &handle);
        }
        members.push(
            json!({ "volumeHandle": name, "snapshotHandle": handle, "restoreSize": size(&bytes) }),
        );
    }
    Ok(members)
}

async fn add_member(
    sim: &Sim,
    group: &Value,
    volume: &Value,
    info: &Value,
    cut_at: &Value,
) -> Result<(), SimError> {
    let (namespace, uid, handle) = (
        namespace_of(group),
        uid_of(group),
        text(&info["snapshotHandle"]),
    );
    let [name, content] =
        ["snapshot", "snapcontent"].map(|prefix| handle.replacen("snap", prefix, 1));
    let (snapshots, contents) = (
        sim.objects("VolumeSnapshot", namespace),
        sim.objects("VolumeSnapshotContent", ""),
    );
    let manifest = json!({
        "metadata": {
            "name": name, "finalizers": ["snapshot.storage.kubernetes.io/volumesnapshot-in-group-protection"],
            "ownerReferences": [{ "apiVersion": group["apiVersion"], "kind": GROUP, "name": name_of(group), "uid": uid }],
        },
        "spec": { "source": { "persistentVolumeClaimName": volume["spec"]["claimRef"]["name"] } },
    });
    present_is_fine(snapshots.create(manifest).await)?;
    let snapshot = snapshots.get(&name).await?;
    let manifest = json!({ "metadata": { "name": content }, "spec": {
        "deletionPolicy": "Delete", "driver": PROVISIONER, "source": { "volumeHandle": info["volumeHandle"] },
        "sourceVolumeMode": volume["spec"]["volumeMode"],
        "volumeSnapshotRef": { "namespace": namespace, "name": name, "uid": uid_of(&snapshot) },
    } });
    present_is_fine(contents.create(manifest).await)?;
    let status = json!({ "snapshotHandle": handle, "volumeGroupSnapshotHandle": uid, "readyToUse": true, "restoreSize": info["restoreSize"] });
    contents.merge_status(&content, status).await?;
    let status = json!({
        "boundVolumeSnapshotContentName": content, "volumeGroupSnapshotName": name_of(group), "creationTime": cut_at,
        "readyToUse": true, "restoreSize": info["restoreSize"].to_string(),
    });
    snapshots.merge_status(&name, status).await?;
    Ok(())
}

async fn content(sim: Arc<Sim>, content: Arc<DynamicObject>) -> Requeue {
    if content.metadata.deletion_timestamp.is_none() {
        return Ok(None);
    }
    if content.data["spec"]["deletionPolicy"] == "Delete" {
        for member in items(&content.data["status"]["volumeSnapshotInfoList"]) {
            sim.destroy(text(&member["snapshotHandle"]));
        }
    }
    let contents = sim.objects(CONTENT, "");
    or_null(
        contents
            .patch(
                &content.name_any(),
                json!({ "metadata": { "finalizers": null } }),
            )
            .await,
    )?;
    Ok(None)
}
