//! Placement of a DRBDResource on one workload cluster: bind a node, provide the volumes that
//! DRBD needs there, keep them attached to the node with an anchor pod.

mod anchor;
mod anti_affinity;
mod bypassed;
mod capabilities;
mod claims;
pub mod constraints;
mod fit;
mod handover;
mod liveness;
mod load;
mod marks;
mod node;
mod observed;
pub mod reasons;
pub mod restore;
pub mod retirement;
pub mod selinux;
mod sizing;
mod step;
mod users;

use std::collections::BTreeMap;
use std::time::Duration;

pub use anti_affinity::{Binding, Held, Placed};
pub(crate) use anti_affinity::{conflicts, covers, repels};
pub use constraints::{Constraints, HOSTNAME, SELECTED_NODE, Topology, hostname};
use farshore_common::conditions::{self, Truth};
use farshore_common::{Cause, Note, ObjectRef, Problem, meta};
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::meta::{finalizers, labels};
use farshore_site_recovery_api::{DRBDResource, names};
pub(crate) use fit::OUT_OF_SERVICE;
pub use fit::{Misfit, Node, explain};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
pub use liveness::Liveness;
pub(crate) use load::Load;
pub use load::Running;
pub(crate) use marks::has_refused;
pub use observed::{
    AgentState, Anchor, Claim, Observed, User, UserKind, VolumeClaims, Warning, handover_pod,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::drbd::restore::{Phase, RESTORING, Restore, is_detached};
use crate::migrate::resource::Record;
use crate::new_condition::NewCondition;

pub use sizing::{
    FALLBACKS, METADATA_MIN_BYTES, REQUESTED_BYTES, frontend_requests, is_outgrown, is_stuck,
    origin_claim, sizes_to_try,
};
pub(crate) use sizing::{FRONTEND_BYTES, least_metadata_claim};
pub use step::{Fallback, Mount, NewAnchor, NewClaim, Step};
pub use users::vm_of_launcher;

pub use crate::drbd::model::metadata_bytes;

/// Storage class of frontend volumes; a name that keeps provisioners away, no object.
pub const FRONTEND_CLASS: &str = "site-recovery-drbd";

/// Condition of a DRBDResource, only while it is False: its node would not be chosen now. The binding stays.
pub const NODE_ELIGIBLE: &str = "NodeEligible";

/// Annotation of a DRBDResource: a new value says that a full resync has made the replicas equal, and ends `Bypassed`.
pub const BYPASS_CLEARED: &str = "siterecovery.trilio.io/bypass-cleared";

/// Annotation of a DRBDResource: the value of [`BYPASS_CLEARED`] that placement has acted on.
pub const BYPASS_ACKNOWLEDGED: &str = "siterecovery.trilio.io/bypass-acknowledged";

/// How long until an unfinished placement is looked at again; most changes trigger it before.
const WAITING: Duration = Duration::from_secs(10);
/// How long until a finished placement is looked at again.
const SETTLED: Duration = Duration::from_secs(300);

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
    /// NodeBound, BackingReady, MetadataReady; while they are False, AgentReady and NodeEligible; while it is True, Bypassed.
    pub conditions: Vec<Condition>,
}

/// What to do now.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    /// Steps, in order.
    pub steps: Vec<Step>,
    /// Placement's part of the status; none once the agent has let go of a resource that is being deleted or moved.
    pub status: Option<PlacementStatus>,
    /// Merge patches that give PVCs their marks, by name. Nothing waits for them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub marks: BTreeMap<String, Value>,
    /// Events about the resource.
    pub notes: Vec<Note>,
    /// When to look again.
    pub requeue: Option<Duration>,
}

impl Decision {
    /// Reports that the API server refused one of the steps, in the conditions that wait for it. Returns whether any does.
    pub fn refused(&mut self, seen: &Observed, step: &Step, cause: &Cause, now: Timestamp) -> bool {
        const WAITS: &[&str] = &[reasons::PROVISIONING, reasons::ANCHOR_NOT_RUNNING];
        let limits = kubectl(seen, "describe resourcequota,limitrange");
        let (waiting, reason, fact) = match step {
            Step::CreateClaim(_) => (WAITS, reasons::CREATION_REFUSED, "Cannot create a volume"),
            Step::CreateAnchor(_) => (WAITS, reasons::CREATION_REFUSED, "Cannot attach the disks"),
            Step::GrowClaim { .. } => (
                &[reasons::VOLUME_GROWING][..],
                reasons::VOLUME_GROWING,
                "Cannot expand a volume",
            ),
            _ => return false,
        };
        let fact = format!("{fact} of VM {} on {}", vm(seen), seen.cluster);
        let message = Problem::new(fact, cause.clone()).run(limits).to_string();
        let Some(status) = &mut self.status else {
            return false;
        };
        let waits = |c: &&Condition| waiting.contains(&c.reason.as_str());
        let waits = status.conditions.iter().filter(waits);
        let types: Vec<String> = waits.map(|c| c.type_.clone()).collect();
        for type_ in &types {
            let all = &mut status.conditions;
            conditions::set(all, type_, Truth::False, reason, &message, None, now);
        }
        let before = own_conditions(&seen.resource);
        if !types.is_empty() && before.iter().all(|c| c.message != message) {
            self.notes.push(Note::warning(reason, message));
        }
        !types.is_empty()
    }
}

/// Decides the placement of one DRBDResource.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let mut decision = place(seen, now);
    let handover = handover_pod(&resource_name(seen));
    // Storage may refuse to grow, a quota may refuse one more pod, and what follows a refused step is not done.
    decision.steps.sort_by_key(|step| match step {
        Step::GrowClaim { .. } => 1,
        Step::CreateAnchor(new) if new.name == handover => 2,
        _ => 0,
    });

    decision
}

fn place(seen: &Observed, now: Timestamp) -> Decision {
    if seen.resource.metadata.deletion_timestamp.is_some() {
        return clean_up(seen, now);
    }
    let mut decision = Decision::default();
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
        let ignored = Some(NewCondition::unmet(reasons::UNKNOWN_CLUSTER, message));
        return conclude(decision, status, [(condition::NODE_BOUND, ignored)], now);
    }
    if !crate::has_finalizer(&seen.resource.metadata, finalizers::PLACEMENT) {
        decision.steps.push(Step::AddFinalizer);
    }
    // Without its options, a disk that the VM still uses would count as a replica.
    if let Some(damage) = Record::Options.damage(&seen.resource) {
        let message = format!("Nothing is placed, because the {damage}.");
        decision
            .notes
            .push(Note::warning("PlacementFailed", message));
        return decision;
    }
    if let Some(to) = crate::drbd::node_move::released_for(&seen.resource) {
        // No volume is attached to two nodes, even if its access mode allows that.
        anchor::delete_all(seen, &mut decision);
        if anchor::all(seen).next().is_none() {
            decision.steps.push(Step::Bind {
                node: to.node,
                address: to.address,
                hostname: Some(to.hostname),
            });
        }
        decision.requeue = Some(WAITING);
        return decision;
    }
    bypassed::record(seen, &mut status, &mut decision, now);
    let (node, bound) = node::bind(seen, &mut decision);

    let (backing, metadata) = match &node {
        Some(node) => volumes(seen, node, &mut status, &mut decision, now),
        None => {
            let wait = || NewCondition::unmet(reasons::NODE_NOT_BOUND, "Waiting for a node.");
            (wait(), wait())
        }
    };
    let is_settled =
        backing.truth == Truth::True && metadata.truth == Truth::True && decision.steps.is_empty();
    // A handover is due, or under way.
    let is_settled = is_settled && !anchor::all(seen).any(|(_, pod)| seen.has_removed_disk(pod));
    decision.requeue = Some(if is_settled { SETTLED } else { WAITING });
    let mut verdicts = vec![
        (condition::NODE_BOUND, Some(bound)),
        (condition::BACKING_READY, Some(backing)),
        (condition::METADATA_READY, Some(metadata)),
        (condition::FRONTEND_IN_USE, users::frontend_in_use(seen)),
    ];
    if let Some(node) = &seen.resource.spec.node_name {
        verdicts.push((condition::AGENT_READY, liveness::verdict(seen, node)));
        verdicts.push((condition::RELEASED, anchor::released(seen, node)));
        verdicts.push((crate::drbd::REATTACHED, anchor::reattached(seen, node)));
        verdicts.push((NODE_ELIGIBLE, node::ineligible(seen, node)));
    }
    conclude(decision, status, verdicts, now)
}

/// Provides PVCs and the anchor pod on the bound node; the verdicts on backing and metadata.
fn volumes(
    seen: &Observed,
    node: &str,
    status: &mut PlacementStatus,
    decision: &mut Decision,
    now: Timestamp,
) -> (NewCondition, NewCondition) {
    if is_detached(&seen.resource) {
        // A claim cannot be recreated while a pod has it, and a missing one must not get an empty volume.
        anchor::delete_all(seen, decision);
        let restoring = || NewCondition::unmet(RESTORING, "A restore is replacing the disks.");
        return (restoring(), restoring());
    }
    decision.marks = marks::due(seen, &status.backing_uids);
    let (mut backing, metadata, complete) = claims::provide(seen, decision, now);
    // The scheduler names no node for the PVC of a pod that it has already placed.
    let scheduled = |claim: &str| anchor::all(seen).any(|(_, a)| a.node.is_some() && a.has(claim));
    for step in &mut decision.steps {
        if let Step::CreateClaim(new) = step
            && (seen.immediate_classes.contains(&new.storage_class) || scheduled(&new.name))
        {
            // Zonal storage would otherwise put the volume where the node cannot reach it.
            new.selected_node = Some(node.into());
        }
    }
    let withheld = anchor::provide(seen, node, complete, decision);
    decision.steps.extend(handover::next(seen, node, complete));
    if seen.anchor.is_some() || (complete && withheld.is_none()) {
        status.anchor_pod = Some(names::anchor_pod(&resource_name(seen)));
    }
    if backing.truth == Truth::True || backing.reason == reasons::PROVISIONING {
        // No anchor runs without its metadata PVCs: name the cause, not the effect.
        let pending = (metadata.reason == reasons::CLAIM_PENDING).then(|| metadata.clone());
        let cause = users::bypass(seen).or(withheld).or(pending);
        backing = match cause {
            Some(cause) => cause,
            None if backing.truth == Truth::True => anchor::verdict(seen, node),
            None => backing,
        };
    }
    (backing, metadata)
}

/// Takes everything back once the agent has let go. Metadata PVCs go with their owner. PVCs with
/// data stay: whether a standby's copy is kept is said on the hub, so the hub deletes it.
fn clean_up(seen: &Observed, now: Timestamp) -> Decision {
    let mut decision = Decision::default();
    let resource = &seen.resource;
    if crate::has_finalizer(&resource.metadata, finalizers::DRBD_TEARDOWN) {
        // The deletion waits for the agent, so whether that is down still matters.
        let node = resource.spec.node_name.as_ref();
        if let Some((node, before)) = node
            .zip(resource.status.as_ref())
            .filter(|_| resource.spec.cluster == seen.cluster)
        {
            let status = PlacementStatus {
                anchor_pod: before.anchor_pod.clone(),
                backing_uids: before.backing_uids.clone(),
                conditions: own_conditions(resource),
            };
            // The agent returns only after the repair of its node.
            anchor::vacate(seen, &mut decision);
            let verdict = liveness::verdict(seen, node);
            return conclude(decision, status, [(condition::AGENT_READY, verdict)], now);
        }
        return decision;
    }
    if !crate::has_finalizer(&resource.metadata, finalizers::PLACEMENT) {
        return decision;
    }
    // Not left to the garbage collector: a VM may be waiting for a ReadWriteOncePod claim.
    anchor::delete_all(seen, &mut decision);
    // The clones of a restore are in another namespace, so they do not go with an owner.
    let has_clones = Restore::of(resource).is_some_and(|it| it.phase() < Phase::Resyncing);
    if !has_clones || resource.spec.cluster != seen.cluster {
        decision.steps.push(Step::RemoveFinalizer);
    }
    decision
}

/// Gives the decision its status, and notes when something became wrong. A condition without a verdict is removed.
fn conclude(
    mut decision: Decision,
    mut status: PlacementStatus,
    verdicts: impl IntoIterator<Item = (&'static str, Option<NewCondition>)>,
    now: Timestamp,
) -> Decision {
    const ORDINARY: [&str; 8] = [
        RESTORING,
        reasons::EXCLUSIVE_CLAIM_IN_USE,
        reasons::NODE_DRAINED,
        reasons::NODE_CORDONED,
        reasons::VOLUME_GROWING,
        reasons::PROVISIONING,
        reasons::NODE_NOT_BOUND,
        reasons::ANCHOR_NOT_RUNNING,
    ];
    for (type_, verdict) in verdicts {
        let Some(verdict) = verdict else {
            conditions::remove(&mut status.conditions, type_);
            continue;
        };
        let reason = verdict.reason.as_str();
        let wrong = verdict.truth != Truth::True && !ORDINARY.contains(&reason);
        if wrong && conditions::get(&status.conditions, type_).is_none_or(|c| c.reason != reason) {
            decision.notes.push(Note::warning(reason, &verdict.message));
        }
        // No observedGeneration: placement looks at nothing that a flip of the role changes, and would
        // otherwise write its status again with every flip.
        verdict.set(&mut status.conditions, type_, None, now);
    }
    decision.status = Some(status);
    decision
}

fn own_conditions(resource: &DRBDResource) -> Vec<Condition> {
    const OWN: &[&str] = &[
        NODE_ELIGIBLE,
        condition::BYPASSED,
        condition::FRONTEND_IN_USE,
        condition::AGENT_READY,
        condition::NODE_BOUND,
        condition::BACKING_READY,
        condition::METADATA_READY,
        condition::RELEASED,
        crate::drbd::REATTACHED,
    ];
    let all = resource.status.iter().flat_map(|s| &s.conditions);
    all.filter(|c| OWN.contains(&c.type_.as_str()))
        .cloned()
        .collect()
}

/// What a condition was before this decision.
fn previous<'a>(seen: &'a Observed, type_: &str) -> Option<&'a Condition> {
    conditions::get(&seen.resource.status.as_ref()?.conditions, type_)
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

/// On what is created for a DRBDResource: its node, so that an agent can watch the PVCs of its own.
pub const NODE_LABEL: &str = "siterecovery.trilio.io/node";

/// The value of [`NODE_LABEL`]. A node's name may be longer than a label.
pub fn node_label(node: &str) -> String {
    match node.len() {
        ..=63 => node.into(),
        _ => farshore_common::digest::of(&node.into()),
    }
}

/// Labels of what is created for a resource: whose it is, and its node.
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
    let node = resource.spec.node_name.as_deref();
    all.extend(node.map(|node| (NODE_LABEL.into(), node_label(node))));
    all
}

#[cfg(test)]
mod tests;
