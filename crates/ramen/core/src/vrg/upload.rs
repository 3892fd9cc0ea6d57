//! Uploads PVs, PVCs and the VRG to every S3 store, so that the other cluster can find the volumes.

use std::time::Duration;

use farshore_common::object::{find, items, text};
use farshore_common::words::list;
use farshore_common::{Problem, Seen, quantity};
use farshore_ramen_api::VolumeReplicationGroup;
use farshore_ramen_api::conditions::CLUSTER_DATA_PROTECTED;
use farshore_ramen_api::meta::annotations;
use farshore_ramen_api::vrg::VolumeReplicationGroupStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::replication::ReplicationRef;
use super::{Observed, POLL, Pass, Reading, Step};
use crate::stored::{self, Stored, portable};
use crate::{epoch, kinds};

/// The epoch of a store that a later primary has written. What this one has to say is then out of date, and would
/// overwrite or delete what a failover needs.
pub(super) fn superseded(o: &Observed) -> Option<i64> {
    stored::newest(&o.stores)
        .map(Stored::epoch)
        .filter(|stored| (1..*stored).contains(&epoch(&o.vrg.metadata)))
}

/// Returns whether it has set ClusterDataProtected; else an upload is under way, or the stores were not read.
pub(super) fn run(pass: &mut Pass) -> bool {
    let o = pass.o;
    if o.reads_stores() == Reading::Nothing || o.awaits_application() {
        return false;
    }
    let what = "Cluster data of one or more PVs are unprotected";
    if let Some(later) = superseded(o) {
        let by = format!(
            "the other cluster was promoted (epoch {later}) and has written to the S3 store"
        );
        let advice = "Uploads are stopped. The hub demotes this cluster when it can reach it. Check the DRPC on the hub";
        let problem = Problem::new(what, by).advise(advice);
        pass.wait(CLUSTER_DATA_PROTECTED, "UploadError", problem);
        return true;
    }
    let wanted = contents(pass);
    let behind = o.stores.iter().filter(|(_, seen)| match seen {
        Seen::Present(stored) => {
            stored.digest() != wanted.digest()
                || (stored.whole
                    && wanted
                        .objects
                        .iter()
                        .any(|object| !stored.objects.contains(object)))
        }
        Seen::Absent => true,
        Seen::Unknown(_) => false,
    });
    let uploads: Vec<Step> = behind
        .map(|(profile, _)| Step::Store(profile.clone(), Box::new(wanted.clone())))
        .collect();
    let (uploading, unreadable) = (!uploads.is_empty(), stored::unreadable(&o.stores));
    pass.steps.extend(uploads);
    if !unreadable.is_empty() || (uploading && o.last_error.is_some()) {
        let by = if unreadable.is_empty() {
            "an upload failed".into()
        } else {
            format!("{} cannot be read", list(&unreadable))
        };
        let advice = "Retrying every 15 s; the other stores stay up to date. Check the DRClusters on the hub";
        let problem = Problem::new(what, by).advise(advice);
        pass.wait(CLUSTER_DATA_PROTECTED, "UploadError", problem);
        pass.requeue = POLL;
    } else if !uploading {
        pass.report.set(
            CLUSTER_DATA_PROTECTED,
            true,
            "Uploaded",
            "Cluster data of all PVs are protected",
        );
    }
    if uploading {
        pass.requeue = Duration::ZERO;
    }
    !uploading || !unreadable.is_empty() || o.last_error.is_some()
}

fn contents(pass: &Pass) -> Stored {
    let o = pass.o;
    let mut objects = Vec::new();
    for claim in o.members().filter(|claim| o.holds(claim)) {
        let Some(volume) = o.volume(claim) else {
            continue;
        };
        let replication = ReplicationRef::of_held(o, claim).find(o);
        // An offloaded group is made anew on the other side.
        let group = replication
            .filter(|found| found["kind"] == kinds::VGR.kind && found["spec"]["external"] != true);
        let content = group.and_then(|vgr| {
            find(
                &o.contents,
                "",
                text(&vgr["spec"]["volumeGroupReplicationContentName"]),
            )
        });
        let mut pv = portable(kinds::PERSISTENT_VOLUME, volume);
        pv["spec"]["claimRef"] =
            json!({"namespace": claim["metadata"]["namespace"], "name": claim["metadata"]["name"]});
        let handle = &volume["spec"]["csi"]["volumeHandle"];
        let own = replication
            .filter(|found| found["kind"] == kinds::VR.kind)
            .map(|vr| &vr["status"]["destinationVolumeID"]);
        if let Some(there) = own
            .or_else(|| destination(content?, handle))
            .filter(|there| !text(there).is_empty())
        {
            pv["metadata"]["annotations"][annotations::DESTINATION_HANDLE] = there.clone();
        }
        let mut pvc = portable(kinds::PERSISTENT_VOLUME_CLAIM, claim);
        let (asked, has) = (
            &claim["spec"]["resources"]["requests"]["storage"],
            &volume["spec"]["capacity"]["storage"],
        );
        // In the middle of a resize the PVC would not bind to its own volume.
        if quantity::bytes(text(asked)) > quantity::bytes(text(has)) {
            pvc["spec"]["resources"]["requests"]["storage"] = has.clone();
        }
        objects.extend([pv, pvc]);
        for object in content
            .map(portable_content)
            .into_iter()
            .chain(group.map(|vgr| portable(kinds::VGR, vgr)))
        {
            if !objects.contains(&object) {
                objects.push(object);
            }
        }
    }
    let meta = &o.vrg.metadata;
    let mut metadata = ObjectMeta {
        name: meta.name.clone(),
        namespace: meta.namespace.clone(),
        labels: meta.labels.clone(),
        annotations: meta.annotations.clone(),
        ..ObjectMeta::default()
    };
    let digest = Sha256::digest(json!([objects, metadata, o.vrg.spec]).to_string());
    metadata
        .annotations
        .get_or_insert_default()
        .insert(annotations::DIGEST.into(), format!("{digest:x}"));
    let status = VolumeReplicationGroupStatus {
        last_update_time: Some(Time(pass.report.now)),
        ..pass.status.clone()
    };
    Stored {
        vrg: Some(VolumeReplicationGroup {
            metadata,
            spec: o.vrg.spec.clone(),
            status: Some(status),
        }),
        objects,
        whole: true,
    }
}

/// A volume's handle on the other cluster, where the storage gives it another.
fn destination<'a>(content: &'a Value, handle: &Value) -> Option<&'a Value> {
    let mapping = items(&content["status"]["persistentVolumeMappingList"])
        .find(|mapping| mapping["volumeHandle"] == *handle)?;
    Some(&mapping["destinationVolumeHandle"]).filter(|there| !text(there).is_empty())
}

fn portable_content(content: &Value) -> Value {
    let mut stored = stored::unbound(portable(kinds::VGR_CONTENT, content));
    let spec = &mut stored["spec"];
    if let Some(Value::Array(handles)) = spec.pointer_mut("/source/volumeHandles") {
        for handle in handles {
            *handle = destination(content, handle).unwrap_or(handle).clone();
        }
    }
    if let there @ Value::String(_) = &content["status"]["destinationVolumeGroupID"] {
        spec["volumeGroupReplicationHandle"] = there.clone();
    }
    stored
}
