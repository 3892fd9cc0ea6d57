//! Deletion of a zone: removes what it installed, in reverse order.

use std::time::Duration;

use farshore_common::words::{self};
use farshore_common::{Note, meta};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone as types;
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::zone::{ProtectionZoneStatus, ZonePhase};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Claim, Fault, Site};

/// How often what a removal waits for is looked at.
const LOOK: Duration = Duration::from_secs(10);

/// A cluster that the zone may have touched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cluster {
    /// Name in the zone.
    pub name: String,
    /// Whose the claim on it is, or why that cannot be told.
    pub claim: Result<Claim, Fault>,
    /// The zone's DRBDResources there.
    pub replicas: usize,
}

/// All that the decision needs.
#[derive(Clone, Debug)]
pub struct DeletedZone {
    /// The zone. It or its namespace is being deleted.
    pub zone: ProtectionZone,
    /// ProtectionRequests of its namespace.
    pub requests: usize,
    /// Whether the namespace is being deleted too: its manager and kubeconfigs go first then.
    pub namespace_goes: bool,
    /// Objects of the namespace that the manager must finish first, by plural kind, with how many.
    pub unfinished: Vec<(String, usize)>,
    /// Clusters that the zone may have touched: those whose UID its status knows.
    pub clusters: Vec<Cluster>,
}

/// A step of a removal, in order; each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Step {
    /// Remove the stack of a site, as far as it is this zone's.
    Uninstall(Site),
    /// Remove our claim on a cluster.
    Release(String),
    /// Remove the manager's finalizers from the objects of the namespace.
    ReleaseObjects,
    /// Let the zone go.
    DropFinalizer,
}

/// What is to be done, or what is waited for.
#[derive(Clone, Debug, PartialEq)]
pub struct Removal {
    /// Steps, in order.
    pub steps: Vec<Step>,
    /// Status while it waits.
    pub status: ProtectionZoneStatus,
    /// What a person should hear.
    pub notes: Vec<Note>,
    /// When to look again.
    pub again: Option<Duration>,
}

/// Decides the next part of a removal. It waits while VMs are protected, and for clusters that do
/// not answer: their claim would stay behind unnoticed.
pub fn remove(leaving: &DeletedZone, now: Timestamp) -> Removal {
    let zone = meta::name(&leaving.zone.metadata);
    let namespace = meta::namespace(&leaving.zone.metadata);
    let old = leaving.zone.status.clone().unwrap_or_default();
    let requests = words::count(leaving.requests, "ProtectionRequest");
    if leaving.namespace_goes {
        return with_namespace(leaving, old);
    }
    let keep = format!(
        "Remove the finalizer {} from the ProtectionZone and create it again",
        finalizers::ZONE_CLEANUP
    );
    let blocked = if leaving.requests > 0 {
        Some(Fault::new(
            "ProtectionRequestsExist",
            format!("zone {zone} still has {requests}; unprotect them first"),
            format!("kubectl -n {namespace} get protectionrequests"),
        ))
    } else if let Some(cluster) = leaving.clusters.iter().find(|c| c.replicas > 0) {
        let cause = format!(
            "cluster {} still has {} of this zone, and VMs may depend on the node agents",
            cluster.name,
            words::count(cluster.replicas, "DRBDResource")
        );
        let command = format!("kubectl --context {} get drbdresources -A", cluster.name);
        Some(Fault::new(types::REPLICAS_EXIST, cause, command).advise(format!(
            "{keep}. Then create their ProtectionRequests again, which you can delete to unprotect them"
        )))
    } else if let Some((plural, n)) = leaving.unfinished.first() {
        Some(Fault::new(
            "ObjectsExist",
            format!("zone {zone} still has {n} unfinished {plural}; delete them first"),
            format!("kubectl -n {namespace} get {plural}"),
        ))
    } else {
        let fault = leaving.clusters.iter().find_map(|c| c.claim.clone().err());
        fault.map(|fault| {
            let advice = format!(
                "Its control plane and claim would be left behind. If the cluster is permanently lost, remove the finalizer {} from the ProtectionZone. {}",
                finalizers::ZONE_CLEANUP,
                fault.advice
            );
            fault.advise(advice.trim_end())
        })
    };
    let mut status = deleting(leaving, old);
    let Some(fault) = blocked else {
        return Removal {
            steps: steps(leaving),
            status,
            notes: Vec::new(),
            again: None,
        };
    };
    let problem = fault.problem("The zone cannot be deleted yet");
    let notes = super::not_ready(&mut status, Note::warning(fault.reason, problem), now);
    Removal {
        steps: Vec::new(),
        status,
        notes,
        again: Some(LOOK),
    }
}

/// The manager and the kubeconfigs go with the namespace, so nothing can be unprotected. Unless the clusters are known to
/// have no replica, they keep everything, also the claim: a zone in a new namespace can take it over.
fn with_namespace(leaving: &DeletedZone, old: ProtectionZoneStatus) -> Removal {
    let objects = leaving.requests > 0 || !leaving.unfinished.is_empty();
    let empty = |c: &Cluster| c.claim.is_ok() && c.replicas == 0;
    let steps = if objects {
        // The webhooks first: without their manager, they would refuse every change.
        vec![Step::Uninstall(Site::Hub), Step::ReleaseObjects]
    } else if leaving.clusters.iter().all(empty) {
        steps(leaving)
    } else {
        vec![Step::Uninstall(Site::Hub), Step::DropFinalizer]
    };
    Removal {
        steps,
        status: deleting(leaving, old),
        notes: Vec::new(),
        again: objects.then_some(LOOK),
    }
}

fn steps(leaving: &DeletedZone) -> Vec<Step> {
    // A claim of somebody else means that what runs there is theirs.
    let ours = |claim: &Claim| matches!(claim, Claim::Held | Claim::Free | Claim::Terminating);
    let mut steps: Vec<Step> = leaving
        .clusters
        .iter()
        .filter(|c| c.claim.as_ref().is_ok_and(ours))
        .map(|c| Step::Uninstall(Site::Cluster(c.name.clone())))
        .collect();
    steps.push(Step::Uninstall(Site::Hub));
    steps.extend(
        leaving
            .clusters
            .iter()
            .filter(|c| c.claim == Ok(Claim::Held))
            .map(|c| Step::Release(c.name.clone())),
    );
    steps.push(Step::DropFinalizer);
    steps
}

fn deleting(leaving: &DeletedZone, old: ProtectionZoneStatus) -> ProtectionZoneStatus {
    ProtectionZoneStatus {
        phase: Some(ZonePhase::Deleting),
        observed_generation: leaving.zone.metadata.generation,
        ..old
    }
}
