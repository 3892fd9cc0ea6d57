//! What placement needs to know of a PVC and of an anchor pod.

use std::collections::BTreeMap;

use farshore_common::quantity;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_core::placement::{Anchor, Claim, HOSTNAME, REQUESTED_BYTES};
use k8s_openapi::api::core::v1::{self as core, PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};

pub fn claim(pvc: &PersistentVolumeClaim, resource: &DRBDResource) -> Claim {
    let spec = pvc.spec.clone().unwrap_or_default();
    let status = pvc.status.clone().unwrap_or_default();
    let bound = status.phase.as_deref() == Some("Bound");
    let requested = spec.resources.and_then(|r| r.requests);
    let bytes = |size: &Option<BTreeMap<String, Quantity>>| {
        let storage = size.as_ref().and_then(|s| s.get("storage"));
        storage.and_then(|q| quantity::bytes(&q.0)).unwrap_or(0)
    };
    let asked = bytes(&requested);
    // What a bound PVC can hold is its capacity, whatever was asked for.
    let size = if bound {
        status.capacity.or(requested)
    } else {
        requested
    };
    let request = labels::PROTECTION_REQUEST_UID;
    Claim {
        unrecorded: !pvc.annotations().contains_key(REQUESTED_BYTES),
        uid: pvc.uid().unwrap_or_default(),
        version: pvc.resource_version(),
        created_at: pvc.creation_timestamp().map(|at| at.0),
        created: pvc.annotations().get(annotations::CREATED_FOR) == resource.metadata.name.as_ref()
            && pvc.labels().get(request) == resource.labels().get(request),
        class: spec.storage_class_name,
        access_modes: spec.access_modes.unwrap_or_default(),
        lost: status.phase.as_deref() == Some("Lost"),
        warning: None,
        bytes: bytes(&size),
        asked,
        block: spec.volume_mode.as_deref() == Some("Block"),
        bound,
        deleting: pvc.metadata.deletion_timestamp.is_some(),
        owner: owner(&pvc.metadata),
        metadata: ObjectMeta {
            uid: pvc.uid(),
            labels: pvc.metadata.labels.clone(),
            annotations: pvc.metadata.annotations.clone(),
            ..ObjectMeta::default()
        },
    }
}

/// UID of the DRBDResource that owns an object.
fn owner(metadata: &ObjectMeta) -> Option<String> {
    let kind = DRBDResource::kind(&());
    metadata
        .owner_references
        .iter()
        .flatten()
        .find(|o| o.kind == kind)
        .map(|o| o.uid.clone())
}

pub fn anchor(pod: &Pod) -> Anchor {
    let status = pod.status.clone().unwrap_or_default();
    let scheduled = status
        .conditions
        .iter()
        .flatten()
        .find(|c| c.type_ == "PodScheduled" && c.status == "False");
    let waiting = status
        .container_statuses
        .iter()
        .flatten()
        .find_map(|c| c.state.as_ref()?.waiting.clone());
    let mut states = status
        .container_statuses
        .iter()
        .flatten()
        .filter_map(|c| c.state.as_ref());
    let stalled = states.any(|state| state.waiting.is_some() || state.terminated.is_some());
    let message = scheduled
        .and_then(|c| c.message.clone())
        .or(waiting.and_then(|w| w.message.or(w.reason)))
        .or(status.message);
    Anchor {
        uid: pod.uid().unwrap_or_default(),
        owner: owner(&pod.metadata),
        node: pod
            .spec
            .as_ref()
            .and_then(|s| s.node_name.clone())
            .filter(|n| !n.is_empty()),
        selects: pod
            .spec
            .as_ref()
            .and_then(|s| s.node_selector.as_ref()?.get(HOSTNAME).cloned()),
        claims: pod.spec.as_ref().map(|s| {
            let volumes = s.volumes.iter().flatten();
            let claim =
                |v: &core::Volume| Some(v.persistent_volume_claim.as_ref()?.claim_name.clone());
            volumes.filter_map(claim).collect()
        }),
        phase: status.phase.unwrap_or_else(|| "Pending".into()),
        stalled,
        deleting: pod.metadata.deletion_timestamp.is_some(),
        message,
    }
}
