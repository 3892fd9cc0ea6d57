//! Reads what placement decides on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::Seen;
use farshore_common::kubevirt::Vmi;
use farshore_runtime::frame::{Evidence, Objects, lock};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::{components, labels};
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::drbd::node_move;
use farshore_site_recovery_core::drbd::options::Origin;
use farshore_site_recovery_core::group::local::Instance;
use farshore_site_recovery_core::kinds::{DRBD_RESOURCE, INSTANCE};
use farshore_site_recovery_core::placement::{
    Anchor, Binding, Claim, Node, Observed, Placed, Running, Topology, VolumeClaims, Warning,
    handover_pod, is_outgrown, is_stuck, origin_claim,
};
use k8s_openapi::api::core::v1::{
    self as core, Event, PersistentVolume, PersistentVolumeClaim, Pod,
};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::Value;

use super::{nodes, objects, users};
use crate::context::Context;

/// Where the VM runs, which decides its node for good.
pub const VM_NODE: Evidence = Evidence::numbered(0);
/// How long the storage classes serve the resources of a batch.
const CLASSES_VALID: Duration = Duration::from_secs(10);
const EVENTS_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads the world around a DRBDResource.
pub async fn observe(cx: &Context, resource: DRBDResource) -> Result<Observed, ReconcileError> {
    let namespace = resource.namespace().unwrap_or_default();
    let mut seen = Observed::new(resource, &cx.config.cluster);
    if seen.resource.spec.cluster != cx.config.cluster {
        return Ok(seen);
    }
    seen.metadata_min_bytes = cx.config.metadata_min_bytes;
    seen.anchor = anchor(
        cx,
        &namespace,
        &names::anchor_pod(&seen.resource.name_any()),
    )
    .await?;
    seen.handover = handover(cx, &namespace, &seen.resource).await?;
    let existing = claims(cx, &namespace, &mut seen).await?;
    bound_node(cx, &mut seen).await?;
    added_anchors(cx, &namespace, &mut seen).await?;
    if seen.resource.metadata.deletion_timestamp.is_some() {
        return Ok(seen);
    }
    let unbound = seen.resource.spec.node_name.is_none();
    if unbound || seen.anchor.is_none() || seen.is_staged_source() {
        seen.vm_node = vm_node(cx, &namespace, &seen.resource.spec.vm_ref.name).await?;
    }
    if let Some(node) = seen.nodes.first().filter(|node| node.cordoned) {
        let instances = cx
            .local::<Value>(INSTANCE, &namespace)
            .wake_on(&["/status/phase", "/status/nodeName"]);
        let instance = instances
            .get_if_served(&seen.resource.spec.vm_ref.name)
            .await?;
        seen.vm_runs = instance.is_some_and(|it| Instance::of(&it).is_on(&node.name));
    }
    seen.users = users::observe(cx, &seen).await?;
    let classes = classes(cx, &mut seen).await?;
    if !unbound {
        return Ok(seen);
    }
    // No pod uses claims that are still to be made, as those of a standby are.
    if seen.vm_node.is_none() && !existing.is_empty() {
        let anchor = names::anchor_pod(&seen.resource.name_any());
        let pods = cx.own::<Pod>(&namespace).unwatched().evidence(VM_NODE);
        seen.consumer_node = consumer_node(&pods, &seen.resource, &anchor).await?;
    }
    seen.placed = placed(cx).await?;
    if seen.vm_node.is_none() {
        let instances = cx.cached().local::<Running>(INSTANCE, "").unwatched();
        seen.running = instances.shared().list_if_served("").await?;
    }
    seen.nodes = all_nodes(cx, &seen.resource.spec.zone).await?;
    let mut bound = BTreeMap::<&str, usize>::new();
    for placed in &seen.placed {
        *bound.entry(&placed.node).or_default() += 1;
    }
    for node in &mut seen.nodes {
        node.bound = bound.get(&*node.name).copied().unwrap_or(0);
    }
    for claim in &existing {
        seen.topologies.extend(topology(cx, claim).await?);
    }
    seen.topologies
        .extend(classes.iter().filter_map(Topology::of_class));
    Ok(seen)
}

/// Reads the PVCs of each volume. Returns those that limit where the disks can be.
async fn claims(
    cx: &Context,
    namespace: &str,
    seen: &mut Observed,
) -> Result<Vec<PersistentVolumeClaim>, ReconcileError> {
    let (claims, options) = (
        cx.own::<PersistentVolumeClaim>(namespace),
        seen.resource.spec.options.clone(),
    );
    let (resource, staged_source) = (&seen.resource, seen.is_staged_source());
    let mut existing = Vec::new();
    for volume in resource.spec.all_volumes() {
        let backing = claims.get(&volume.pvc_name).await?;
        let metadata = claims
            .get(&names::metadata_pvc(&resource.name_any(), volume.index))
            .await?;
        let state = matches!(options.origin(&volume.pvc_name), Some(Origin::State { .. }));
        let matters = |name: &&str| {
            // A disk that was added later has its origin in an anchor pod of its own.
            let may_be_attached = |first: &Anchor| first.has(name) || !first.has(&volume.pvc_name);
            state || staged_source || seen.anchor.as_ref().is_some_and(may_be_attached)
        };
        let origin = match origin_claim(&options, volume).filter(matters) {
            Some(name) => claims.get(name).await?,
            None => None,
        };
        seen.volumes.push(VolumeClaims {
            backing: claim(cx, resource, backing.as_ref()).await,
            metadata: claim(cx, resource, metadata.as_ref()).await,
            origin: claim(cx, resource, origin.as_ref()).await,
        });
        existing.extend(backing.into_iter().chain(origin));
    }
    Ok(existing)
}

async fn claim(
    cx: &Context,
    resource: &DRBDResource,
    pvc: Option<&PersistentVolumeClaim>,
) -> Option<Claim> {
    let mut claim = objects::claim(pvc?, resource);
    if !claim.bound && is_stuck(claim.created_at, cx.now()) {
        claim.warning = warning(cx, &resource.namespace()?, &claim.uid).await;
    }
    Some(claim)
}

async fn anchor(
    cx: &Context,
    namespace: &str,
    name: &str,
) -> Result<Option<Anchor>, ReconcileError> {
    let Some(pod) = cx.own::<Pod>(namespace).get(name).await? else {
        return Ok(None);
    };
    let mut anchor = objects::anchor(&pod);
    let waits = !anchor.runs() && !anchor.deleting && anchor.node.is_some();
    // The kubelet reports a volume that it cannot attach or mount only in an event.
    if waits && is_stuck(pod.creation_timestamp().map(|at| at.0), cx.now()) {
        let warning = warning(cx, namespace, &anchor.uid).await;
        anchor.message = warning.map(|w| w.message).or(anchor.message);
    }
    Ok(Some(anchor))
}

/// This pod is rare, and only this process creates it, so its absence is not worth a request.
async fn handover(
    cx: &Context,
    namespace: &str,
    resource: &DRBDResource,
) -> Result<Option<Anchor>, ReconcileError> {
    let name = handover_pod(&resource.name_any());
    let pods = cx.cached().own::<Pod>(namespace);
    if resource.spec.options.staged || pods.get(&name).await?.is_none() {
        return Ok(None);
    }
    Box::pin(anchor(cx, namespace, &name)).await
}

/// The latest event that explains why an object waits. Nothing depends on there being one, so an error counts as none.
async fn warning(cx: &Context, namespace: &str, uid: &str) -> Option<Warning> {
    let events: Api<Event> = Api::namespaced(cx.process().client.clone(), namespace);
    let of_object = ListParams::default().fields(&format!("involvedObject.uid={uid}"));
    let events = tokio::time::timeout(EVENTS_TIMEOUT, events.list(&of_object))
        .await
        .ok()?
        .ok()?;
    let is_warning = |event: &Event| event.type_.as_deref() == Some("Warning");
    // A provisioner that does not run causes no warning.
    let explains = |event: &Event| {
        is_warning(event) || event.reason.as_deref() == Some("ExternalProvisioning")
    };
    let at = |event: &Event| {
        event
            .last_timestamp
            .as_ref()
            .map(|t| t.0)
            .or(event.event_time.as_ref().map(|t| t.0))
    };
    let latest = events
        .into_iter()
        .filter(explains)
        .max_by_key(|event| (is_warning(event), at(event)))?;
    Some(Warning {
        reason: latest.reason?,
        message: latest.message?,
    })
}

/// Reads the anchor pods of the volumes that the first one lacks, or may have to leave out; at the end, all.
async fn added_anchors(
    cx: &Context,
    namespace: &str,
    seen: &mut Observed,
) -> Result<(), ReconcileError> {
    let (name, options) = (seen.resource.name_any(), seen.resource.spec.options.clone());
    let all_leave = node_move::destination(&seen.resource).is_some()
        || seen.resource.metadata.deletion_timestamp.is_some()
        || seen.is_out_of_service();
    for (volume, claims) in seen.resource.spec.all_volumes().zip(&seen.volumes) {
        let expected = match (&seen.anchor, options.origin(&volume.pvc_name)) {
            (None, _) => claims.iter().any(Claim::is_exclusive),
            (Some(first), Some(Origin::State { claim, .. })) if !first.has(claim) => true,
            (Some(first), _) => !first.has(&volume.pvc_name) || seen.has_removed_disk(first),
        };
        if expected || all_leave {
            let own = anchor(cx, namespace, &names::added_anchor_pod(&name, volume.index)).await?;
            seen.added.extend(own.map(|own| (volume.index, own)));
        }
    }
    Ok(())
}

/// Reads the bound node. The cache does not serve once the anchor pod is going: a drain cordons the node only a moment
/// before it evicts that pod. [`nodes::follow`] wakes the resource.
async fn bound_node(cx: &Context, seen: &mut Observed) -> Result<(), ReconcileError> {
    let Some(name) = &seen.resource.spec.node_name else {
        return Ok(());
    };
    seen.agent = lock(&cx.findings)
        .agents
        .get(name)
        .copied()
        .unwrap_or_default();
    let is_quiet = seen
        .anchor
        .as_ref()
        .is_some_and(|a| a.runs() && !a.deleting);
    let is_new = seen.resource.spec.options.staged
        && !seen.anchor.as_ref().is_some_and(|anchor| anchor.deleting);
    let nodes = if is_quiet || is_new {
        cx.own::<core::Node>("")
    } else {
        cx.live().own("")
    };
    let node = nodes
        .unwatched()
        .shared()
        .get(name)
        .await?
        .as_deref()
        .map(Node::of);
    let Some(mut node) = node else {
        return Ok(());
    };
    if let Some(network) = &cx.config.network {
        let report = nodes::report(cx, name).await;
        if report.present().is_none() {
            // Only a report could show that the node has lost the address.
            let local = seen.resource.spec.local.as_ref();
            node.addresses.extend(local.map(|l| l.address.clone()));
        }
        node.inform(report.present(), Some(network));
    }
    seen.nodes.push(node);
    Ok(())
}

/// Reads the storage classes, while a PVC is missing, stays Pending or may have to be recreated. They are listed because
/// a zone's credential can grant that verb alone.
async fn classes(cx: &Context, seen: &mut Observed) -> Result<Vec<StorageClass>, ReconcileError> {
    let (spec, options) = (&seen.resource.spec, seen.resource.spec.options.clone());
    let mut wanted: Vec<&String> = spec.all_volumes().map(|v| &v.storage_class).collect();
    wanted.extend(&options.metadata_class);
    let mut needed = spec.node_name.is_none() || (seen.is_blank() && is_outgrown(seen));
    for (volume, claims) in spec.all_volumes().zip(&seen.volumes) {
        needed |= claims.backing.is_none() || claims.metadata.is_none();
        needed |= claims
            .iter()
            .any(|c| !c.bound && is_stuck(c.created_at, cx.now()));
        if let Some(Origin::State { storage_class, .. }) = options.origin(&volume.pvc_name) {
            wanted.push(storage_class);
            needed |= claims.origin.is_none();
        }
    }
    if !needed {
        return Ok(Vec::new());
    }
    let used = |class: StorageClass| wanted.contains(&&class.name_any()).then_some(class);
    let classes = cx
        .own("")
        .max_age(CLASSES_VALID)
        .filter_map("", used)
        .await?;
    for class in &classes {
        if class.volume_binding_mode.as_deref() != Some("WaitForFirstConsumer") {
            seen.immediate_classes.insert(class.name_any());
        }
        if class.allow_volume_expansion != Some(true) {
            seen.fixed_classes.insert(class.name_any());
        }
    }
    // Static volumes need no class object, so this explains only a PVC that has waited.
    if seen
        .volumes
        .iter()
        .flat_map(VolumeClaims::iter)
        .any(|c| !c.bound && is_stuck(c.created_at, cx.now()))
    {
        let missing = wanted
            .into_iter()
            .filter(|name| classes.iter().all(|c| c.name_any() != **name));
        seen.missing_classes = missing.cloned().collect();
    }
    Ok(classes)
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

/// Node where the VM runs, if it does. Without KubeVirt there is no such kind, and no VM.
async fn vm_node(
    cx: &Context,
    namespace: &str,
    vm: &str,
) -> Result<Option<String>, ReconcileError> {
    let instances = cx
        .local::<Value>(INSTANCE, namespace)
        .wake_on(&["/status/nodeName"])
        .evidence(VM_NODE);
    let instance = instances.get_if_served(vm).await?.unwrap_or_default();
    Ok(Vmi(&instance).node().map(Into::into))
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

async fn all_nodes(cx: &Context, zone: &str) -> Result<Vec<Node>, ReconcileError> {
    // The cache looks one label up. For a second one it would parse each pod again.
    let of_agents = format!("{}={}", labels::COMPONENT, components::DRBD_NODE_AGENT);
    let of_zone = |pod: Arc<Pod>| (pod.labels().get(labels::ZONE)? == zone).then_some(pod);
    let nodes = cx.own::<core::Node>("").unwatched().shared();
    let agents = cx.own::<Pod>("").unwatched().shared();
    let nodes = nodes.list("").await?;
    let mut all = Node::all(&nodes, &agents.filter_map(&of_agents, of_zone).await?);
    for node in &mut all {
        // The binding is permanent, so it is not made without knowing.
        match nodes::report(cx, &node.name).await {
            Seen::Unknown(cause) => return Err(cause.into()),
            report => node.inform(report.present(), cx.config.network.as_ref()),
        }
    }
    Ok(all)
}

/// The VMs of all DRBDResources that are bound. Only this process binds them, and its cache has its own writes.
async fn placed(cx: &Context) -> Result<Vec<Arc<Placed>>, ReconcileError> {
    let all = cx.cached().local(DRBD_RESOURCE, "").unwatched();
    all.shared()
        .filter_map("", |binding: Arc<Binding>| binding.placed.clone())
        .await
}
