//! The PVC and PV through which the VM uses a DRBD device.

use std::collections::BTreeMap;

use farshore_common::{CauseKind, quantity};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::drbd_resource::{DRBDVolumeSpec, VolumeMode};
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::drbd::options::Origin;
use farshore_site_recovery_core::placement::{
    FRONTEND_CLASS, HOSTNAME, frontend_requests, hostname, inherited_labels,
};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use crate::claims::{self, owned};
use crate::context::Agent;

struct Names {
    namespace: String,
    claim: String,
    volume: String,
}

fn names_of(resource: &DRBDResource, pvc: &str, index: i32) -> Names {
    Names {
        namespace: resource.namespace().unwrap_or_default(),
        claim: names::frontend_pvc(pvc),
        volume: names::frontend_pv(&resource.name_any(), index),
    }
}

/// What is under the name of a volume's frontend.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Frontend {
    /// The PVC and PV, as they shall be.
    Ready,
    /// It works, but its PV lacks the label that keeps it out of backups.
    Unlabelled,
    /// One of them is missing, being deleted, or has lost the label of its zone.
    Incomplete,
    /// A PVC that does not lead to the DRBD device.
    Replaced,
}

pub(crate) async fn look(
    agent: &Agent,
    resource: &DRBDResource,
    volume: &DRBDVolumeSpec,
) -> Result<Frontend, ReconcileError> {
    let names = names_of(resource, &volume.pvc_name, volume.index);
    let Some(claim) = claims::get(agent, resource, &names.claim).await? else {
        return Ok(Frontend::Incomplete);
    };
    let bound = claim.spec.as_ref().and_then(|s| s.volume_name.as_ref());
    if bound != Some(&names.volume) {
        return Ok(Frontend::Replaced);
    }
    let volumes = agent.own::<PersistentVolume>("");
    let Some(pv) = agent.recent.of(volumes).get(&names.volume).await? else {
        return Ok(Frontend::Incomplete);
    };
    let local = pv.spec.as_ref().and_then(|s| s.local.as_ref());
    let is_complete = owned(&claim, resource)
        && claim.labels().contains_key(labels::ZONE)
        && claim.metadata.deletion_timestamp.is_none()
        && pv.metadata.deletion_timestamp.is_none();
    Ok(match local.is_some_and(|l| l.path == device(volume)) {
        false => Frontend::Replaced,
        true if is_complete && pv.labels().contains_key(labels::NO_BACKUP) => Frontend::Ready,
        true if is_complete => Frontend::Unlabelled,
        true => Frontend::Incomplete,
    })
}

fn device(volume: &DRBDVolumeSpec) -> String {
    format!("/dev/drbd{}", names::minor(volume.port))
}

/// Creates what is missing of a volume's frontend.
///
/// # Errors
/// Also when a PVC of its name belongs to somebody else, and while a PV of an earlier life is not gone yet.
pub(crate) async fn ensure(
    agent: &Agent,
    resource: &DRBDResource,
    volume: &DRBDVolumeSpec,
) -> Result<(), ReconcileError> {
    let names = names_of(resource, &volume.pvc_name, volume.index);
    let claims = agent.own::<PersistentVolumeClaim>(&names.namespace);
    let volumes = agent.own::<PersistentVolume>("");
    // Only the label: the spec of a PV in use cannot change.
    if look(agent, resource, volume).await? == Frontend::Unlabelled {
        let patch = json!({"metadata": {"labels": {labels::NO_BACKUP: "true"}}});
        return volumes.merge(&names.volume, &patch).await;
    }
    let labels = inherited_labels(resource);
    let existing = claims.get(&names.claim).await?;
    if let Some(claim) = existing.as_ref().filter(|c| !owned(c, resource)) {
        let (name, resource) = (&names.claim, resource.name_any());
        let mut owners = claim.metadata.owner_references.iter().flatten();
        let earlier = owners.any(|o| o.name == resource);
        let is_restored = is_restored(claim);
        if is_restored && claim.metadata.deletion_timestamp.is_none() {
            claims.delete_exactly(name, claim.uid(), None).await?;
        }
        let what = if earlier || is_restored || claim.metadata.deletion_timestamp.is_some() {
            "belongs to an earlier DRBDResource and is recreated when nothing uses it. Run: kubectl describe pvc"
        } else {
            "has the name that the VM's DRBD disk needs, but belongs to something else. Delete or rename it. Run: kubectl describe pvc"
        };
        let namespace = &names.namespace;
        return Err(ReconcileError::new(format!(
            "PVC {namespace}/{name} {what} -n {namespace} {name}"
        )));
    }
    let manifest = pv(resource, volume, &names, &labels);
    let pv: PersistentVolume =
        serde_json::from_value(manifest.clone()).map_err(|e| ReconcileError::new(e.to_string()))?;
    let live = volumes.get(&names.volume).await?;
    let device = |pv: &PersistentVolume| pv.spec.as_ref().and_then(|s| s.local.clone());
    if existing.is_some() && live.as_ref().is_some_and(|l| device(l) != device(&pv)) {
        // Of another device: the VM would write to a disk that is not its own.
        claims.delete(&names.claim).await?;
        volumes.delete(&names.volume).await?;
        return Err(ReconcileError::new(format!(
            "PVC {}/{} belongs to another device and is recreated when nothing uses it. Run: kubectl describe pvc -n {0} {1}",
            names.namespace, names.claim
        )));
    }
    if let Some(claim) = &existing {
        let (namespace, name) = (&names.namespace, &names.claim);
        if claim.metadata.deletion_timestamp.is_some() {
            return Err(ReconcileError::new(format!(
                "PVC {namespace}/{name} is being deleted, and is recreated when nothing uses it. Run: kubectl describe pvc -n {namespace} {name}"
            )));
        }
        if live
            .as_ref()
            .is_some_and(|l| l.metadata.deletion_timestamp.is_some())
        {
            return Err(ReconcileError::new(format!(
                "PV {} is being deleted. Both are recreated when its PVC is gone too; the data stays. Stop the VM. Run: kubectl delete pvc -n {namespace} {name}",
                names.volume
            )));
        }
    }
    let is_new = existing.is_none() && live.is_none();
    if existing.is_none() && live.is_some_and(|live| is_of_an_earlier_life(&live, &pv)) {
        volumes.delete(&names.volume).await?;
        let left = volumes.get(&names.volume).await?;
        if left.is_some() {
            return Err(ReconcileError::new(format!(
                "PV {} belongs to another node or an earlier PVC. It is being deleted, and is recreated afterwards. Run: kubectl describe pv {}",
                names.volume, names.volume
            )));
        }
    }
    match is_new {
        true => volumes.apply(&manifest).await.map(drop)?,
        false => volumes.ensure(&manifest).await?,
    }
    let claim = |request: &str| claim(resource, volume, &names, &labels, request);
    // A request cannot shrink, so a claim keeps the one that it has.
    if let Some(request) = existing.as_ref().and_then(request_of) {
        return claims.ensure(&claim(request)).await;
    }
    let mut created = Ok(());
    for bytes in frontend_requests(volume.size_bytes) {
        created = claims.apply(&claim(&quantity::text(bytes))).await.map(drop);
        if !matches!(&created, Err(error) if error.0.kind == CauseKind::Forbidden) {
            break;
        }
    }
    created
}

fn request_of(claim: &PersistentVolumeClaim) -> Option<&str> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    Some(&requests.get("storage")?.0)
}

/// Whether it is what Velero has made of an earlier frontend. That holds no data.
fn is_restored(claim: &PersistentVolumeClaim) -> bool {
    let class = claim
        .spec
        .as_ref()
        .and_then(|s| s.storage_class_name.as_deref());
    class == Some(FRONTEND_CLASS)
        && claim.labels().contains_key(labels::RESTORED_BY_VELERO)
        && claim.owner_references().is_empty()
}

/// Whether a PV that no PVC uses can never be what is wanted: Kubernetes changes neither its device nor its node, and
/// binds it to no other PVC than the one that it had. It holds no data; a node that was lost could not take it away.
fn is_of_an_earlier_life(live: &PersistentVolume, wanted: &PersistentVolume) -> bool {
    let (Some(live), Some(wanted)) = (&live.spec, &wanted.spec) else {
        return false;
    };
    let was_bound = live.claim_ref.as_ref().is_some_and(|c| c.uid.is_some());
    was_bound
        || live.volume_mode != wanted.volume_mode
        || live.local != wanted.local
        || live.node_affinity != wanted.node_affinity
}

fn pv(
    resource: &DRBDResource,
    volume: &DRBDVolumeSpec,
    names: &Names,
    labels: &BTreeMap<String, String>,
) -> Value {
    let mut pv = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": names.volume, "labels": labels},
        "spec": {
            "capacity": {"storage": quantity::text(volume.size_bytes)},
            "accessModes": ["ReadWriteOnce"],
            "volumeMode": mode(resource, volume),
            // The data is on the backing volume; the device goes with the DRBDResource.
            "persistentVolumeReclaimPolicy": "Retain",
            "storageClassName": FRONTEND_CLASS,
            "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": names.namespace, "name": names.claim},
            "local": {"path": device(volume)},
            // By label: the scheduler and the kubelet match a PV against a node's labels alone, never its name.
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                {"key": HOSTNAME, "operator": "In", "values": [hostname(resource)]},
            ]}]}},
        },
    });
    // Restored, it would lead to whichever disk has its device number then. The claim must stay in backups: KubeVirt's
    // plugin refuses a VM that names an excluded one.
    pv["metadata"]["labels"][labels::NO_BACKUP] = json!("true");
    if mode(resource, volume) == VolumeMode::Filesystem {
        // The kubelet formats a device that it cannot open, such as a Secondary, and succeeds if that is promoted meanwhile.
        // There is no mkfs.auto.
        pv["spec"]["local"]["fsType"] = json!("auto");
        // Whether or not swtpm and QEMU flush, what they have written is on both sites.
        pv["spec"]["mountOptions"] = json!(["sync", "dirsync"]);
    }
    pv
}

/// A disk is a block device, whatever backs it. Persistent state is a file system.
fn mode(resource: &DRBDResource, volume: &DRBDVolumeSpec) -> VolumeMode {
    match resource.spec.options.origin(&volume.pvc_name) {
        Some(Origin::State { .. }) => VolumeMode::Filesystem,
        _ => VolumeMode::Block,
    }
}

fn claim(
    resource: &DRBDResource,
    volume: &DRBDVolumeSpec,
    names: &Names,
    labels: &BTreeMap<String, String>,
    request: &str,
) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": names.claim,
            "namespace": names.namespace,
            "labels": labels,
            "ownerReferences": [{
                "apiVersion": DRBDResource::api_version(&()), "kind": DRBDResource::kind(&()),
                "name": resource.name_any(), "uid": resource.uid(), "controller": true,
            }],
        },
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "volumeMode": mode(resource, volume),
            "storageClassName": FRONTEND_CLASS,
            "volumeName": names.volume,
            "resources": {"requests": {"storage": request}},
        },
    })
}

/// Whether the PV of a disk that has left the resource is being deleted; none when it is gone.
pub(crate) async fn is_going(
    agent: &Agent,
    resource: &DRBDResource,
    index: i32,
) -> Result<Option<bool>, ReconcileError> {
    let volumes = agent.own::<PersistentVolume>("");
    let name = names::frontend_pv(&resource.name_any(), index);
    let found = volumes.get(&name).await?;
    Ok(found.map(|pv| pv.metadata.deletion_timestamp.is_some()))
}

/// Deletes a volume's frontend, if it is this resource's. Of a disk that has left the resource, the PV knows the claim.
pub(crate) async fn delete(
    agent: &Agent,
    resource: &DRBDResource,
    index: i32,
    pvc: Option<&str>,
) -> Result<(), ReconcileError> {
    let mut names = names_of(resource, pvc.unwrap_or_default(), index);
    let claims = agent.own::<PersistentVolumeClaim>(&names.namespace);
    let volumes = agent.own::<PersistentVolume>("");
    if pvc.is_none() {
        let left = volumes.get(&names.volume).await?;
        let Some(claim) = left.and_then(|pv| pv.spec?.claim_ref?.name) else {
            return Ok(());
        };
        names.claim = claim;
    }
    let claim = claims.get(&names.claim).await?;
    if claim.is_some_and(|c| owned(&c, resource) && c.metadata.deletion_timestamp.is_none()) {
        claims.delete(&names.claim).await?;
    }
    if volumes
        .get(&names.volume)
        .await?
        .is_some_and(|v| v.metadata.deletion_timestamp.is_none())
    {
        volumes.delete(&names.volume).await?;
    }
    Ok(())
}
