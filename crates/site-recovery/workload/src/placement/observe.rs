//! Reads what placement decides on.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::quantity;
use farshore_runtime::frame::Objects;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::meta::{components, labels};
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::kinds::INSTANCE;
use farshore_site_recovery_core::placement::{
    Anchor, Claim, HOSTNAME, Node, Observed, Placed, Topology, VolumeClaims,
};
use k8s_openapi::api::core::v1::{self as core, PersistentVolume, PersistentVolumeClaim, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{Resource, ResourceExt};
use serde_json::Value;

use crate::context::Context;

/// Reads the world around a DRBDResource.
pub async fn observe(cx: &Context, resource: DRBDResource) -> Result<Observed, ReconcileError> {
    let (namespace, name) = (
        resource.namespace().unwrap_or_default(),
        resource.name_any(),
    );
    let mut seen = Observed {
        resource,
        cluster: cx.config.cluster.clone(),
        nodes: Vec::new(),
        placed: Vec::new(),
        topologies: Vec::new(),
        immediate_classes: BTreeSet::new(),
        vm_node: None,
        consumer_node: None,
        volumes: Vec::new(),
        anchor: None,
        added: BTreeMap::new(),
        left: None,
    };
    if seen.resource.spec.cluster != cx.config.cluster {
        return Ok(seen);
    }
    let spec = &seen.resource.spec;
    let claims = cx.own::<PersistentVolumeClaim>(&namespace);
    let mut existing = Vec::new();
    for volume in spec.all_volumes() {
        let backing = claims.get(&volume.pvc_name).await?;
        let metadata = claims
            .get(&names::metadata_pvc(&name, volume.index))
            .await?;
        seen.volumes.push(VolumeClaims {
            backing: backing.as_ref().map(claim),
            metadata: metadata.as_ref().map(claim),
        });
        existing.extend(backing);
    }
    let pods = cx.own::<Pod>(&namespace);
    let anchor_name = names::anchor_pod(&name);
    seen.anchor = pods.get(&anchor_name).await?.map(|p| anchor(&p));
    let first = seen.anchor.as_ref().and_then(|a| a.claims.clone());
    let later = |v: &&DRBDVolumeSpec| first.as_ref().is_some_and(|c| !c.contains(&v.pvc_name));
    for volume in spec.all_volumes().filter(later) {
        let own = names::added_anchor_pod(&name, volume.index);
        let pod = pods.get(&own).await?;
        seen.added.extend(pod.map(|p| (volume.index, anchor(&p))));
    }
    let told = seen.resource.status.as_ref();
    if first.is_some() && spec.joining.is_none() && told.is_some_and(|s| s.joining.is_none()) {
        let last = names::added_anchor_pod(&name, seen.next_index());
        let pod = pods.get(&last).await?;
        seen.left = pod.map(|p| anchor(&p));
    }
    if seen.resource.metadata.deletion_timestamp.is_some() {
        return Ok(seen);
    }
    if spec.node_name.is_none() || seen.anchor.is_none() {
        seen.vm_node = vm_node(cx, &namespace, &spec.vm_ref.name).await?;
    }
    let incomplete = |v: &VolumeClaims| v.backing.is_none() || v.metadata.is_none();
    let mut classes = Vec::new();
    if spec.node_name.is_none() || seen.volumes.iter().any(incomplete) {
        classes = classes_of(cx, &seen.resource).await?;
    }
    let waits = |c: &StorageClass| c.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer");
    let immediate = classes.iter().filter(|c| !waits(c));
    seen.immediate_classes = immediate.map(ResourceExt::name_any).collect();
    match &spec.node_name {
        Some(bound) => {
            let node = cx.own::<core::Node>("").get(bound).await?;
            seen.nodes.extend(node.as_ref().map(Node::of));
        }
        None => {
            // No pod uses claims that are still to be made, as those of a standby are.
            if seen.vm_node.is_none() && seen.volumes.iter().any(|v| v.backing.is_some()) {
                seen.consumer_node =
                    consumer_node(&pods.unwatched(), &seen.resource, &anchor_name).await?;
            }
            if seen.vm_node.is_none() && seen.consumer_node.is_none() {
                seen.placed = placed(cx).await?;
            }
            seen.nodes = nodes(cx, &spec.zone).await?;
            for node in &mut seen.nodes {
                node.bound = seen.placed.iter().filter(|p| p.node == node.name).count();
            }
            for claim in &existing {
                seen.topologies.extend(topology(cx, claim).await?);
            }
            let allowed = classes.iter().filter_map(Topology::of_class);
            seen.topologies.extend(allowed);
        }
    }
    Ok(seen)
}

fn claim(pvc: &PersistentVolumeClaim) -> Claim {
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
    Claim {
        uid: pvc.uid().unwrap_or_default(),
        bytes: bytes(&size),
        asked,
        block: spec.volume_mode.as_deref() == Some("Block"),
        bound,
        deleting: pvc.metadata.deletion_timestamp.is_some(),
        owner: owner(&pvc.metadata),
    }
}

/// The nodes from which a claim can be used, if not all.
async fn topology(
    cx: &Context,
    claim: &PersistentVolumeClaim,
) -> Result<Option<Topology>, ReconcileError> {
    let name = claim.spec.as_ref().and_then(|s| s.volume_name.as_deref());
    let volume = match name.filter(|name| !name.is_empty()) {
        Some(name) => cx.own::<PersistentVolume>("").get(name).await?,
        None => None,
    };
    Ok(Topology::of_claim(claim, volume.as_ref()))
}

/// The classes of a resource's volumes. They are listed because a zone's credential can grant that verb alone.
async fn classes_of(
    cx: &Context,
    resource: &DRBDResource,
) -> Result<Vec<StorageClass>, ReconcileError> {
    let used = |class: StorageClass| {
        let mut volumes = resource.spec.all_volumes();
        let is_used = volumes.any(|v| v.storage_class == class.name_any());
        is_used.then_some(class)
    };
    cx.own("").filter_map("", used).await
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

fn anchor(pod: &Pod) -> Anchor {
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
        deleting: pod.metadata.deletion_timestamp.is_some(),
        message,
    }
}

/// Node where the VM runs, if it does. Without KubeVirt there is no such kind, and no VM.
async fn vm_node(
    cx: &Context,
    namespace: &str,
    vm: &str,
) -> Result<Option<String>, ReconcileError> {
    let instances = cx
        .local::<Value>(INSTANCE, namespace)
        .wake_on(&["/status/nodeName"]);
    let instance = instances.get_if_served(vm).await?.unwrap_or_default();
    Ok(instance["status"]["nodeName"]
        .as_str()
        .filter(|n| !n.is_empty())
        .map(Into::into))
}

/// Node of a pod that uses one of the VM's PVCs.
async fn consumer_node(
    pods: &Objects<Pod>,
    resource: &DRBDResource,
    anchor: &str,
) -> Result<Option<String>, ReconcileError> {
    let uses = |pod: &Pod| {
        let volumes = pod.spec.iter().flat_map(|s| s.volumes.iter().flatten());
        let mut claims =
            volumes.filter_map(|v| Some(v.persistent_volume_claim.as_ref()?.claim_name.as_str()));
        claims.any(|c| resource.spec.all_volumes().any(|v| v.pvc_name == c))
    };
    let lives = |pod: &Pod| {
        let phase = pod
            .status
            .as_ref()
            .and_then(|s| s.phase.as_deref())
            .unwrap_or_default();
        pod.name_any() != anchor && !["Succeeded", "Failed"].contains(&phase)
    };
    let node = |pod: Pod| Some(pod).filter(lives).filter(uses)?.spec?.node_name;
    let nodes = pods.filter_map("", node).await?;
    Ok(nodes.into_iter().find(|n| !n.is_empty()))
}

async fn nodes(cx: &Context, zone: &str) -> Result<Vec<Node>, ReconcileError> {
    let of_agents = format!(
        "{}={},{}={zone}",
        labels::COMPONENT,
        components::DRBD_NODE_AGENT,
        labels::ZONE
    );
    Ok(Node::all(
        &cx.own("").list("").await?,
        &cx.own("").unwatched().list(&of_agents).await?,
    ))
}

/// The VMs of all DRBDResources that are bound.
async fn placed(cx: &Context) -> Result<Vec<Placed>, ReconcileError> {
    let bound = |resource: DRBDResource| Placed::of(&resource);
    cx.own("").unwatched().filter_map("", bound).await
}
