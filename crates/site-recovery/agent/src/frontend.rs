//! The PVC and PV through which the VM uses a DRBD device.

use std::collections::BTreeMap;

use farshore_common::quantity;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::placement::{HOSTNAME, hostname, inherited_labels};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use crate::context::Agent;

/// Storage class of frontend volumes; a name that keeps provisioners away, no object.
const CLASS: &str = "site-recovery-drbd";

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

/// Whether the frontend of a volume is as it shall be.
pub(crate) async fn is_there(
    agent: &Agent,
    resource: &DRBDResource,
    volume: &DRBDVolumeSpec,
) -> Result<bool, ReconcileError> {
    let names = names_of(resource, &volume.pvc_name, volume.index);
    let claims = agent.own::<PersistentVolumeClaim>(&names.namespace);
    let volumes = agent.own::<PersistentVolume>("");
    let claim = claims.get(&names.claim).await?;
    let claim_fits = claim.is_some_and(|c| {
        c.metadata.deletion_timestamp.is_none()
            && owned(&c, resource)
            && c.spec.and_then(|s| s.volume_name).as_deref() == Some(names.volume.as_str())
    });
    if !claim_fits {
        return Ok(false);
    }
    let pv = volumes.get(&names.volume).await?;
    Ok(pv.is_some_and(|pv| {
        let path = pv
            .spec
            .as_ref()
            .and_then(|s| s.local.as_ref())
            .map(|l| l.path.as_str());
        pv.metadata.deletion_timestamp.is_none() && path == Some(device(volume).as_str())
    }))
}

fn owned(claim: &PersistentVolumeClaim, resource: &DRBDResource) -> bool {
    claim
        .metadata
        .owner_references
        .iter()
        .flatten()
        .any(|o| Some(&o.uid) == resource.metadata.uid.as_ref())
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
    let labels = inherited_labels(resource);
    let existing = claims.get(&names.claim).await?;
    if let Some(claim) = existing.as_ref().filter(|c| !owned(c, resource)) {
        let (name, resource) = (&names.claim, resource.name_any());
        let mut owners = claim.metadata.owner_references.iter().flatten();
        let earlier = owners.any(|o| o.name == resource);
        let what = if earlier || claim.metadata.deletion_timestamp.is_some() {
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
    volumes.ensure(&manifest).await?;
    claims
        .ensure(&claim(resource, volume, &names, &labels))
        .await
}

/// Whether a PV that no PVC uses can never be what is wanted: Kubernetes changes neither its device nor its node, and
/// binds it to no other PVC than the one that it had. It holds no data; a node that was lost could not take it away.
fn is_of_an_earlier_life(live: &PersistentVolume, wanted: &PersistentVolume) -> bool {
    let (Some(live), Some(wanted)) = (&live.spec, &wanted.spec) else {
        return false;
    };
    let was_bound = live.claim_ref.as_ref().is_some_and(|c| c.uid.is_some());
    was_bound || live.local != wanted.local || live.node_affinity != wanted.node_affinity
}

fn pv(
    resource: &DRBDResource,
    volume: &DRBDVolumeSpec,
    names: &Names,
    labels: &BTreeMap<String, String>,
) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": names.volume, "labels": labels},
        "spec": {
            "capacity": {"storage": quantity::text(volume.size_bytes)},
            "accessModes": ["ReadWriteOnce"],
            "volumeMode": "Block",
            // The data is on the backing volume; the device goes with the DRBDResource.
            "persistentVolumeReclaimPolicy": "Retain",
            "storageClassName": CLASS,
            "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": names.namespace, "name": names.claim},
            "local": {"path": device(volume)},
            // By label: the scheduler and the kubelet match a PV against a node's labels alone, never its name.
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                {"key": HOSTNAME, "operator": "In", "values": [hostname(resource)]},
            ]}]}},
        },
    })
}

fn claim(
    resource: &DRBDResource,
    volume: &DRBDVolumeSpec,
    names: &Names,
    labels: &BTreeMap<String, String>,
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
            "volumeMode": "Block",
            "storageClassName": CLASS,
            "volumeName": names.volume,
            "resources": {"requests": {"storage": quantity::text(volume.size_bytes)}},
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
