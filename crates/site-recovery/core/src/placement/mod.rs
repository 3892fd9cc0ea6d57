//! Placement of a DRBDResource on one workload cluster: bind a node once, provide the volumes that
//! DRBD needs there, keep them attached to the node with an anchor pod.

mod anchor;
mod anti_affinity;
mod claims;
mod constraints;
mod fit;
mod node;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anchor::{added, anchored, replace_if_useless};
pub use anti_affinity::Placed;
pub(crate) use anti_affinity::{conflict, covers, repels};
pub use claims::metadata_bytes;
pub use constraints::{Constraints, HOSTNAME, SELECTED_NODE, Topology, hostname};
use farshore_common::conditions::{self, Truth};
use farshore_common::{Cause, Note, ObjectRef, Problem, meta};
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::meta::{finalizers, labels};
use farshore_site_recovery_api::{DRBDResource, names};
pub use fit::{Misfit, Node, explain};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde::{Deserialize, Serialize};

/// How long until an unfinished placement is looked at again; most changes trigger it before.
const WAITING: Duration = Duration::from_secs(10);
/// How long until a finished placement is looked at again.
const SETTLED: Duration = Duration::from_secs(300);

/// Reasons of the three conditions.
pub mod reasons {
    /// A node is bound.
    pub const BOUND: &str = "Bound";
    /// No node can be bound now.
    pub const NODE_NOT_READY: &str = "NodeNotReady";
    /// The resource is of another cluster.
    pub const UNKNOWN_CLUSTER: &str = "UnknownCluster";
    /// The volumes are attached to the node.
    pub const ATTACHED: &str = "Attached";
    /// All is there.
    pub const READY: &str = "Ready";
    /// It is being made.
    pub const PROVISIONING: &str = "Provisioning";
    /// No node yet, so nothing to make.
    pub const NODE_NOT_BOUND: &str = "NodeNotBound";
    /// The PVC of the VM's disk does not exist.
    pub const PVC_NOT_FOUND: &str = "PVCNotFound";
    pub use crate::drbd::VOLUME_LOST;
    /// A PVC is smaller than what it shall hold.
    pub const VOLUME_TOO_SMALL: &str = "VolumeTooSmall";
    /// A PVC is being enlarged to what it shall hold.
    pub const VOLUME_GROWING: &str = "VolumeGrowing";
    /// A PVC is not a block device.
    pub const UNSUPPORTED_VOLUME_TYPE: &str = "UnsupportedVolumeType";
    /// A PVC is being deleted.
    pub const VOLUME_TERMINATING: &str = "VolumeTerminating";
    /// A PVC of the wanted name belongs to somebody else.
    pub const VOLUME_NOT_OURS: &str = "VolumeNotOurs";
    /// The VM uses its disks on another node.
    pub const IN_USE_ELSEWHERE: &str = "InUseElsewhere";
    /// The anchor pod does not run.
    pub const ANCHOR_NOT_RUNNING: &str = "AnchorNotRunning";
}

/// What placement looks at.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Observed {
    /// The resource, as it is now.
    pub resource: DRBDResource,
    /// Name of this cluster in its zone.
    pub cluster: String,
    /// All nodes while none is bound; else the bound one, if it exists.
    #[serde(default)]
    pub nodes: Vec<Node>,
    /// The VMs of the other resources that are bound; read while any node may be chosen.
    #[serde(default)]
    pub placed: Vec<Placed>,
    /// Where the PVCs and their classes allow the disks to be; read while no node is bound.
    #[serde(default)]
    pub topologies: Vec<Topology>,
    /// The classes that provision a volume without waiting for a pod; read while a PVC is missing.
    #[serde(default)]
    pub immediate_classes: BTreeSet<String>,
    /// Node where the VM runs.
    #[serde(default)]
    pub vm_node: Option<String>,
    /// Node of a pod other than the anchor that uses one of the PVCs.
    #[serde(default)]
    pub consumer_node: Option<String>,
    /// The PVCs of each volume, in the order of `spec.volumes` and `spec.joining`.
    #[serde(default)]
    pub volumes: Vec<VolumeClaims>,
    /// The anchor pod.
    #[serde(default)]
    pub anchor: Option<Anchor>,
    /// The anchor pods of single volumes that were added later, by index.
    #[serde(default)]
    pub added: BTreeMap<i32, Anchor>,
    /// The one of a disk that was taken out again before it had joined the others.
    #[serde(default)]
    pub left: Option<Anchor>,
}

impl Observed {
    /// The index that the next disk gets.
    pub fn next_index(&self) -> i32 {
        i32::try_from(self.resource.spec.volumes.len()).unwrap_or(i32::MAX)
    }
}

/// The PVCs of one volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeClaims {
    /// The PVC with the data.
    pub backing: Option<Claim>,
    /// The PVC with DRBD's metadata.
    pub metadata: Option<Claim>,
}

/// A PVC.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Claim {
    /// UID.
    pub uid: String,
    /// Capacity in bytes once bound, the request before.
    pub bytes: i64,
    /// What was asked for, in bytes.
    #[serde(default)]
    pub asked: i64,
    /// Whether its volumeMode is Block.
    pub block: bool,
    /// Whether it is bound to a volume.
    pub bound: bool,
    /// Whether it is being deleted.
    #[serde(default)]
    pub deleting: bool,
    /// UID of the DRBDResource that owns it.
    #[serde(default)]
    pub owner: Option<String>,
}

/// The anchor pod.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Anchor {
    /// UID.
    pub uid: String,
    /// UID of the DRBDResource that owns it.
    #[serde(default)]
    pub owner: Option<String>,
    /// Node that it was scheduled to.
    #[serde(default)]
    pub node: Option<String>,
    /// The label `kubernetes.io/hostname` in its `nodeSelector`, as earlier releases wrote it.
    #[serde(default)]
    pub selects: Option<String>,
    /// `status.phase`.
    pub phase: String,
    /// The PVCs that it attaches; none where that was not looked at.
    #[serde(default)]
    pub claims: Option<Vec<String>>,
    /// Whether it is being deleted.
    #[serde(default)]
    pub deleting: bool,
    /// Why it is not scheduled or does not run, in the cluster's words.
    #[serde(default)]
    pub message: Option<String>,
}

/// What placement does. Executed in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Adds placement's finalizer.
    AddFinalizer,
    /// Writes `spec.nodeName` (once for life), `spec.local` and, if there is one, the annotation `node-hostname`.
    Bind {
        node: String,
        address: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        hostname: Option<String>,
    },
    /// Creates a PVC.
    CreateClaim(NewClaim),
    /// Asks for more bytes of a PVC.
    GrowClaim { name: String, bytes: i64 },
    /// Creates the anchor pod.
    CreateAnchor(NewAnchor),
    /// Deletes the anchor pod.
    DeleteAnchor { name: String, uid: String },
    /// Removes placement's finalizer.
    RemoveFinalizer,
}

/// A PVC to create: Block, ReadWriteOnce.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NewClaim {
    /// Name.
    pub name: String,
    /// Storage class.
    pub storage_class: String,
    /// Size in bytes.
    pub bytes: i64,
    /// Whether the DRBDResource owns it, so that it goes with it.
    pub owned: bool,
    /// The node to provision it for, where its class does not wait for the scheduler to name one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selected_node: Option<String>,
}

/// The anchor pod to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NewAnchor {
    /// Name.
    pub name: String,
    /// Node that it is pinned to.
    pub node: String,
    /// PVCs that it attaches.
    pub claims: Vec<String>,
}

/// Placement's part of the status.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlacementStatus {
    /// Name of the anchor pod, while there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anchor_pod: Option<String>,
    /// UIDs of the PVCs that hold the data.
    #[serde(
        default,
        rename = "backingUIDs",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub backing_uids: BTreeMap<String, String>,
    /// NodeBound, BackingReady, MetadataReady.
    pub conditions: Vec<Condition>,
}

/// What to do now.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    /// Steps, in order.
    pub steps: Vec<Step>,
    /// Placement's part of the status; none while the resource is being deleted.
    pub status: Option<PlacementStatus>,
    /// Events about the resource.
    pub notes: Vec<Note>,
    /// When to look again.
    pub requeue: Option<Duration>,
}

/// Whether and why something holds: a condition in the making.
struct NewCondition {
    truth: Truth,
    reason: &'static str,
    message: String,
}

impl NewCondition {
    fn new(truth: Truth, reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            truth,
            reason,
            message: message.into(),
        }
    }
}

/// Decides the placement of one DRBDResource.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let mut decision = place(seen, now);
    // Storage may refuse to grow, and what follows a refused step is not done.
    decision
        .steps
        .sort_by_key(|step| matches!(step, Step::GrowClaim { .. }));

    decision
}

fn place(seen: &Observed, now: Timestamp) -> Decision {
    if seen.resource.metadata.deletion_timestamp.is_some() {
        return clean_up(seen);
    }
    let mut decision = Decision {
        steps: Vec::new(),
        status: None,
        notes: Vec::new(),
        requeue: Some(WAITING),
    };
    let mut status = PlacementStatus {
        anchor_pod: None,
        backing_uids: claims::backing(seen),
        conditions: own_conditions(&seen.resource),
    };
    if seen.resource.spec.cluster != seen.cluster {
        let message = format!(
            "This DRBDResource is ignored: spec.cluster is \"{}\", but this cluster is \"{}\". Delete it if it was restored from a backup of the other cluster.",
            seen.resource.spec.cluster, seen.cluster
        );
        conclude(
            &mut status,
            &mut decision,
            condition::NODE_BOUND,
            NewCondition::new(Truth::False, reasons::UNKNOWN_CLUSTER, message),
            now,
        );
        decision.status = Some(status);
        decision.requeue = None;
        return decision;
    }
    if !crate::has_finalizer(&seen.resource.metadata, finalizers::PLACEMENT) {
        decision.steps.push(Step::AddFinalizer);
    }
    let (node, bound) = node::bind(seen, &mut decision);
    conclude(
        &mut status,
        &mut decision,
        condition::NODE_BOUND,
        bound,
        now,
    );

    let (backing, metadata) = match &node {
        Some(node) => volumes(seen, node, &mut status, &mut decision),
        None => {
            let wait =
                || NewCondition::new(Truth::False, reasons::NODE_NOT_BOUND, "Waiting for a node.");
            (wait(), wait())
        }
    };
    if backing.truth == Truth::True && metadata.truth == Truth::True && decision.steps.is_empty() {
        decision.requeue = Some(SETTLED);
    }
    conclude(
        &mut status,
        &mut decision,
        condition::BACKING_READY,
        backing,
        now,
    );
    conclude(
        &mut status,
        &mut decision,
        condition::METADATA_READY,
        metadata,
        now,
    );
    decision.status = Some(status);
    decision
}

/// Provides PVCs and the anchor pod on the bound node; the verdicts on backing and metadata.
fn volumes(
    seen: &Observed,
    node: &str,
    status: &mut PlacementStatus,
    decision: &mut Decision,
) -> (NewCondition, NewCondition) {
    let (mut backing, metadata, complete) = claims::provide(seen, decision);
    for step in &mut decision.steps {
        if let Step::CreateClaim(new) = step
            && seen.immediate_classes.contains(&new.storage_class)
        {
            // Zonal storage would otherwise put the volume where the node cannot reach it.
            new.selected_node = Some(node.into());
        }
    }
    let name = names::anchor_pod(&resource_name(seen));
    if let Some(anchor) = &seen.anchor {
        status.anchor_pod = Some(name.clone());
        replace_if_useless(seen, node, (&name, None), anchor, decision);
        added(seen, node, anchor, decision);
        if let Some(left) = seen.left.as_ref().filter(|a| !a.deleting) {
            let name = names::added_anchor_pod(&resource_name(seen), seen.next_index());
            let uid = left.uid.clone();
            decision.steps.push(Step::DeleteAnchor { name, uid });
        }
    } else if complete {
        if let Some(other) = seen.vm_node.as_deref().filter(|n| *n != node) {
            let cause = Cause::from(format!("VM {} uses its disks on node {other}", vm(seen)))
                .about(local(seen, "VMI", &seen.resource.spec.vm_ref.name));
            let wait = Problem::new(format!("Cannot attach the disks to node {node}"), cause)
                .advise("Stop the VM, or run it on that node");
            return (
                NewCondition::new(Truth::False, reasons::IN_USE_ELSEWHERE, wait.to_string()),
                metadata,
            );
        }
        status.anchor_pod = Some(name.clone());
        decision.steps.push(Step::CreateAnchor(NewAnchor {
            name: name.clone(),
            node: node.into(),
            claims: claims::names(seen),
        }));
    }
    if backing.truth == Truth::True {
        backing = anchored(seen, node, &name, seen.anchor.as_ref());
        let own = seen.resource.spec.volumes.iter();
        let own = own.filter_map(|v| Some((v.index, seen.added.get(&v.index)?)));
        for (index, anchor) in own {
            if backing.truth == Truth::True {
                let name = names::added_anchor_pod(&resource_name(seen), index);
                backing = anchored(seen, node, &name, Some(anchor));
            }
        }
    }
    (backing, metadata)
}

/// Takes everything back once the agent has let go. Metadata PVCs go with their owner. PVCs with
/// data stay: whether a standby's copy is kept is said on the hub, so the hub deletes it.
fn clean_up(seen: &Observed) -> Decision {
    let mut decision = Decision {
        steps: Vec::new(),
        status: None,
        notes: Vec::new(),
        requeue: None,
    };
    let resource = &seen.resource;
    if crate::has_finalizer(&resource.metadata, finalizers::DRBD_TEARDOWN)
        || !crate::has_finalizer(&resource.metadata, finalizers::PLACEMENT)
    {
        return decision;
    }
    if let Some(anchor) = seen.anchor.as_ref().filter(|a| !a.deleting) {
        decision.steps.push(Step::DeleteAnchor {
            name: names::anchor_pod(&resource_name(seen)),
            uid: anchor.uid.clone(),
        });
    }
    decision.steps.push(Step::RemoveFinalizer);
    decision
}

/// Sets a condition and notes when something became wrong.
fn conclude(
    status: &mut PlacementStatus,
    decision: &mut Decision,
    type_: &str,
    verdict: NewCondition,
    now: Timestamp,
) {
    const ORDINARY: [&str; 4] = [
        reasons::VOLUME_GROWING,
        reasons::PROVISIONING,
        reasons::NODE_NOT_BOUND,
        reasons::ANCHOR_NOT_RUNNING,
    ];
    let before = conditions::get(&status.conditions, type_).map(|c| c.reason.clone());
    let wrong = verdict.truth != Truth::True && !ORDINARY.contains(&verdict.reason);
    if wrong && before.as_deref() != Some(verdict.reason) {
        decision
            .notes
            .push(Note::warning(verdict.reason, verdict.message.clone()));
    }
    // No observedGeneration: placement looks at nothing that a flip of the role changes, and would
    // otherwise write its status again with every flip.
    conditions::set(
        &mut status.conditions,
        type_,
        verdict.truth,
        verdict.reason,
        verdict.message,
        None,
        now,
    );
}

fn own_conditions(resource: &DRBDResource) -> Vec<Condition> {
    const OWN: [&str; 3] = [
        condition::NODE_BOUND,
        condition::BACKING_READY,
        condition::METADATA_READY,
    ];
    let all = resource.status.iter().flat_map(|s| &s.conditions);
    all.filter(|c| OWN.contains(&c.type_.as_str()))
        .cloned()
        .collect()
}

fn resource_name(seen: &Observed) -> String {
    seen.resource.metadata.name.clone().unwrap_or_default()
}

fn namespace(seen: &Observed) -> &str {
    meta::namespace(&seen.resource.metadata)
}

/// An object in the namespace of the resource. Messages are also read on the hub, so it names the cluster.
fn local(seen: &Observed, kind: &str, name: &str) -> ObjectRef {
    ObjectRef::new(kind, namespace(seen), name).on(&seen.cluster)
}

fn kubectl(seen: &Observed, arguments: &str) -> String {
    format!(
        "kubectl --context {} -n {} {arguments}",
        farshore_common::text::shell(&seen.cluster),
        namespace(seen)
    )
}

fn vm(seen: &Observed) -> String {
    format!("{}/{}", namespace(seen), seen.resource.spec.vm_ref.name)
}

/// Labels of what placement creates: those of the resource that say whose it is.
pub fn inherited_labels(resource: &DRBDResource) -> BTreeMap<String, String> {
    const INHERITED: [&str; 3] = [
        labels::ZONE,
        labels::PROTECTION_REQUEST,
        labels::PROTECTION_REQUEST_UID,
    ];
    let own = resource.metadata.labels.iter().flatten();
    let mut all: BTreeMap<String, String> = own
        .filter(|(k, _)| INHERITED.contains(&k.as_str()))
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect();
    all.insert(labels::ZONE.into(), resource.spec.zone.clone());
    all
}

#[cfg(test)]
mod tests;
