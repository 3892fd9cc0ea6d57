//! Uploads PVs, PVCs and the VRG to every S3 store, so that the other cluster can find the volumes.

use std::time::Duration;

use farshore_common::object::{name, namespace, path, text};
use farshore_common::words::list;
use farshore_common::{Problem, Seen, quantity};
use farshore_ramen_api::conditions::{CLUSTER_DATA_PROTECTED, NOT_REPLICATED};
use farshore_ramen_api::meta::annotations;
use farshore_ramen_api::vrg::VolumeReplicationGroupStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::replication::{ReplicationRef, has_left};
use super::{Observed, POLL, Pass, Reading, Step};
use crate::stored::{self, Pvc, Stored, portable};
use crate::{epoch, kinds};

/// The epoch of a store that a later primary has written. What this one has to say is then out of date, and would
/// overwrite or delete what a failover needs.
pub(super) fn superseded(o: &Observed) -> Option<i64> {
    stored::newest(&o.stores)
        .map(Stored::epoch)
        .filter(|stored| (1..*stored).contains(&epoch(&o.vrg.metadata)))
}

/// Returns whether it has set ClusterDataProtected; else an upload is under way, or the stores were not read.
/// `withheld` are the PVCs whose handle on the other cluster is unknown, with the causes.
pub(super) fn run(pass: &mut Pass, mut withheld: Vec<String>) -> bool {
    let o = pass.o;
    // Also while a relocation removes the application, when readiness is not asked for.
    withheld.extend(o.mirrored().filter_map(|claim| {
        let why = ReplicationRef::of_held(o, claim).lacks(o, claim)?;
        Some(format!("PVC {}: {why}", path(claim)))
    }));
    if !withheld.is_empty() {
        upload_the_rest(pass);
        let wait = Problem::new("Not all PVs and PVCs are uploaded", list(&withheld));
        pass.wait(CLUSTER_DATA_PROTECTED, "Uploading", wait);
        return true;
    }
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
        Seen::Present(stored) => is_outdated(stored, &wanted),
        Seen::Absent => true,
        Seen::Unknown(_) => false,
    });
    let outdated: Vec<&String> = behind.map(|(profile, _)| profile).collect();
    let uploads = outdated
        .iter()
        .map(|profile| Step::Store(profile.to_string(), Box::new(wanted.clone())));
    let unreplicated = Vec::from_iter(pass.status.protected_pvcs.iter().filter_map(|pvc| {
        let mut reasons = pvc.conditions.iter().map(|c| &c.reason);
        let path = format!("{}/{}", pvc.namespace, pvc.name);
        reasons
            .any(|reason| reason == NOT_REPLICATED)
            .then_some(path)
    }));
    let (uploading, unreadable) = (!outdated.is_empty(), stored::unreadable(&o.stores));
    pass.steps.extend(uploads);
    if !unreadable.is_empty() || (uploading && o.last_error.is_some()) {
        let by = if unreadable.is_empty() {
            format!("S3 profile {} is not up to date", list(&outdated))
        } else {
            format!("{} cannot be read", list(&unreadable))
        };
        let advice = "Retrying every 15 s; the other stores stay up to date";
        let mut problem = Problem::new(what, by).advise(advice);
        if !unreadable.is_empty() {
            problem = problem.advise(o.check_profiles());
        }
        pass.wait(CLUSTER_DATA_PROTECTED, "UploadError", problem);
        pass.requeue = POLL;
    } else if !uploading && !unreplicated.is_empty() {
        // This is what keeps a relocation from deleting the only copy.
        let by = format!("PVC {} is not replicated", list(&unreplicated));
        let problem = Problem::new(what, by).advise("See the condition DataProtected");
        pass.wait(CLUSTER_DATA_PROTECTED, "UploadError", problem);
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

fn is_outdated(stored: &Stored, wanted: &Stored) -> bool {
    let lacks = |object: &Value| !stored.objects.contains(object);
    stored.digest() != wanted.digest()
        || stored.status().unsynced_pvcs != wanted.status().unsynced_pvcs
        || (stored.whole && wanted.objects.iter().any(lacks))
}

/// Keeps the other PVCs up to date while some are withheld. Only a store that this primary has written is changed: a
/// restore reads every stored handle from the side of the VRG's writer.
fn upload_the_rest(pass: &mut Pass) {
    let o = pass.o;
    if o.awaits_application() || superseded(o).is_some() {
        return;
    }
    let wanted = contents(pass);
    let is_own = |copy: &Stored| o.has_written(copy) && copy.epoch() == epoch(&o.vrg.metadata);
    for (profile, seen) in &o.stores {
        if (seen.present()).is_some_and(|it| is_own(it) && is_outdated(it, &wanted)) {
            let upload = Step::Store(profile.clone(), Box::new(wanted.clone()));
            pass.steps.push(upload);
        }
    }
}

/// The replications with a PVC whose handle on the other cluster is unknown. A group is restored as a whole.
fn withheld_replications(o: &Observed) -> Vec<ReplicationRef> {
    let withheld = |claim: &Pvc| {
        let unit = ReplicationRef::of_held(o, claim);
        let is_unknown = o.selects(claim) && super::destination::handle(o, claim).is_err();
        (is_unknown || unit.lacks(o, claim).is_some()).then_some(unit)
    };
    o.mirrored().filter_map(withheld).collect()
}

/// The status without what only this cluster and the hub need.
fn stored_status(pass: &Pass) -> VolumeReplicationGroupStatus {
    let mut all = pass.status.clone();
    if let Some(captures) = &mut all.kube_object_protection {
        captures.progress = Default::default();
    }
    VolumeReplicationGroupStatus {
        state: all.state,
        protected_pvcs: all.protected_pvcs,
        pvcgroups: all.pvcgroups,
        conditions: all.conditions,
        observed_generation: all.observed_generation,
        observed_epoch: all.observed_epoch,
        last_update_time: Some(Time(pass.report.now)),
        prepare_for_final_sync_complete: all.prepare_for_final_sync_complete,
        final_sync_complete: all.final_sync_complete,
        last_group_sync_time: all.last_group_sync_time,
        last_group_sync_duration: all.last_group_sync_duration,
        last_group_sync_bytes: all.last_group_sync_bytes,
        removed_pvcs: all.removed_pvcs,
        kube_object_protection: all.kube_object_protection,
        unsynced_pvcs: all.unsynced_pvcs,
        left_out_pvcs: all.left_out_pvcs,
        ..Default::default()
    }
}

pub(super) fn contents(pass: &Pass) -> Stored {
    let o = pass.o;
    let (mut objects, mut withheld) = (Vec::new(), Vec::new());
    let incomplete = withheld_replications(o);
    let inside = |claim: &&Pvc| o.namespaces().contains(&namespace(claim));
    for claim in o.mirrored().filter(inside).filter(|it| !has_left(o, it)) {
        let Some(volume) = o.volume(claim) else {
            continue;
        };
        let unit = ReplicationRef::of_held(o, claim);
        let replication = unit.find(o);
        // An offloaded group is made anew on the other side.
        let group = replication
            .filter(|found| found["kind"] == kinds::VGR.kind && found["spec"]["external"] != true);
        let content = group.and_then(|vgr| super::destination::content_of(o, vgr));
        let mut pv = portable(kinds::PERSISTENT_VOLUME, &volume.json());
        pv["spec"]["claimRef"] = json!({"namespace": namespace(claim), "name": name(claim)});
        if let Ok(Some(there)) = super::destination::handle(o, claim) {
            pv["metadata"]["annotations"][annotations::DESTINATION_HANDLE] = json!(there);
        }
        let mut pvc = portable(kinds::PERSISTENT_VOLUME_CLAIM, &claim.json());
        let has = &pv["spec"]["capacity"]["storage"];
        // In the middle of a resize the PVC would not bind to its own volume.
        if quantity::bytes(claim.request()) > quantity::bytes(text(has)) {
            pvc["spec"]["resources"]["requests"]["storage"] = has.clone();
        }
        // The stores keep what they have of a withheld PVC, which may be its last good copy.
        let list = if incomplete.contains(&unit) {
            &mut withheld
        } else {
            &mut objects
        };
        list.extend([pv, pvc]);
        for object in content
            .map(portable_content)
            .into_iter()
            .chain(group.map(|vgr| portable(kinds::VGR, vgr)))
        {
            if !list.contains(&object) {
                list.push(object);
            }
        }
    }
    let mut vrg = stored::portable_vrg(&o.vrg);
    let digest = Sha256::digest(json!([objects, vrg.metadata, vrg.spec]).to_string());
    vrg.metadata
        .annotations
        .get_or_insert_default()
        .insert(annotations::DIGEST.into(), hex::encode(digest));
    vrg.status = Some(stored_status(pass));
    Stored {
        vrg: Some(vrg),
        objects,
        whole: true,
        withheld: withheld.iter().map(stored::key).collect(),
    }
}

fn portable_content(content: &Value) -> Value {
    let mut stored = stored::unbound(portable(kinds::VGR_CONTENT, content));
    stored::map_handles(content, &mut stored);
    let spec = &mut stored["spec"];
    if let there @ Value::String(_) = &content["status"]["destinationVolumeGroupID"] {
        let source = std::mem::replace(&mut spec["volumeGroupReplicationHandle"], there.clone());
        stored["metadata"]["annotations"][annotations::SOURCE_GROUP_HANDLE] = source;
    }
    stored
}
