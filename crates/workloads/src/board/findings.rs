//! Every condition that is not healthy, of every engine.
//!
//! A condition counts unless the lists here show that it is healthy. So a new type is reported until it is listed, and is
//! never hidden because it was forgotten.

use std::collections::BTreeMap;

use farshore_common::meta::path;
use farshore_plan_api::RecoveryPlan;
use farshore_ramen_api::{DRCluster, DRPlacementControl, DRPolicy};
use farshore_site_recovery_api::{
    ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus,
};
use farshore_site_recovery_core::explain::symptom::Symptom;
use farshore_testudo_api::{Cluster, DisasterConfig, DisasterGroup, DisasterInstance};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::Resource;

use super::lineage::Lineage;
use super::objects::id_of;
use super::{Board, Health, HubObjects, Verdict};
use crate::response_types;

/// The types that are healthy while True.
const HEALTHY_IF_TRUE: &[&str] = &[
    "Adopted",
    "Automatic",
    "Available",
    "CIDRsValidated",
    "CRDCurrent",
    "CRDsApplied",
    "Clean",
    "ClusterReady",
    "ClustersValidated",
    "Connected",
    "Copied",
    "DRBDCreated",
    "DefaultPolicyReady",
    "Encrypted",
    "GlobalAction",
    "Healthy",
    "LeasesHeld",
    "LinkHealthy",
    "ManagerDeployed",
    "MembersProtected",
    "ModulesLoaded",
    "PeerReady",
    "PermissionsComplete",
    "Protected",
    "Reachable",
    "Ready",
    "ReadyToMove",
    "Recoverable",
    "RecoveryPointsCurrent",
    "ReplicasVerified",
    "ReplicationCertificatesReady",
    "ReplicationNetworkReady",
    "RunStateKept",
    "StandbyInStep",
    "Strict",
    "Synced",
    "UnreplicatedDataSaved",
    "Validated",
    "VeleroManaged",
    "Verified",
    "WebhookCertificatesReady",
    "WitnessArmed",
    "WorkloadsDeployed",
];

/// The types that stay, with the status False, while all is well. Most that report a problem are absent then.
const HEALTHY_IF_FALSE: &[&str] = &[
    "FailoverDue",
    "Fenced",
    "NodeAgentDegraded",
    "NodeLost",
    "PodsMayBeFrozen",
    "PolicyIgnored",
    "RoleDrift",
    "RolledBack",
    "SplitBrain",
    "Stale",
    "Stalled",
    "TokenExpiring",
    "VMStopped",
    "VeleroVersionUntested",
];

/// The types that report progress, an estimate or a user's choice, whatever their status.
const INFORMATIVE: &[&str] = &[
    "Cancelled",
    "DataLossAccepted",
    "ExpectedDowntime",
    "FailoverInProgress",
    "Syncing",
];

/// Types and reasons that are healthy although the status is not: a first result is due, or the feature is not used.
const HEALTHY_REASONS: &[(&str, &str)] = &[
    ("LinkHealthy", "Measuring"),
    ("RecoveryPointsCurrent", "NoPointYet"),
    ("RecoveryPointsCurrent", "PointPending"),
    ("ReplicasVerified", "NotScheduled"),
    ("ReplicasVerified", "Verifying"),
    ("RoleDrift", "NoWorkloadObserved"),
    ("VeleroManaged", "InstalledByOthers"),
    ("VeleroManaged", "NewerVersion"),
    ("VeleroManaged", "NotEnabled"),
];

/// Types and reasons that are a problem although the status is healthy.
const UNHEALTHY_REASONS: &[(&str, &str)] = &[
    ("Encrypted", "SwitchFailed"),
    ("Encrypted", "TLSNotReady"),
    ("Strict", "Suspended"),
];

response_types! {
    /// A condition that is not healthy.
    pub struct Finding {
        /// The id of its object, and its type.
        pub id: String,
        /// The id of its object, and those of the groups, plans and pairs of clusters that this is a part of.
        pub about: Vec<String>,
        /// The kind of its object.
        pub kind: String,
        /// Its object, as `namespace/name`, or as the name alone.
        pub name: String,
        /// Its type.
        pub condition: String,
        pub reason: String,
        /// The cause and the next step.
        pub message: String,
        pub since: Time,
    }
}

impl Finding {
    /// Whether it is of the object with this id, or of a part of that.
    pub fn concerns(&self, id: &str) -> bool {
        self.about.iter().any(|about| about == id)
    }
}

fn is_healthy(condition: &Condition) -> bool {
    // Some types end with the name of a cluster.
    let type_ = condition.type_.split('.').next().unwrap_or_default();
    let with_reason = (type_, condition.reason.as_str());
    if UNHEALTHY_REASONS.contains(&with_reason) {
        return false;
    }
    INFORMATIVE.contains(&type_)
        || HEALTHY_REASONS.contains(&with_reason)
        || (condition.status == "True" && HEALTHY_IF_TRUE.contains(&type_))
        || (condition.status == "False" && HEALTHY_IF_FALSE.contains(&type_))
}

/// Adds those of one object. Several conditions often repeat one message.
fn add<K: Resource<DynamicType = ()>>(
    all: &mut Vec<Finding>,
    object: &K,
    conditions: &[Condition],
    lineage: &Lineage,
) {
    let first = all.len();
    for condition in conditions.iter().filter(|condition| !is_healthy(condition)) {
        let message = Symptom::from(condition).what;
        if all[first..].iter().any(|known| known.message == message) {
            continue;
        }
        let id = id_of(object);
        all.push(Finding {
            id: format!("{id}/{}", condition.type_),
            about: lineage.with_wholes(&id),
            kind: K::kind(&()).into_owned(),
            name: path(object.meta()).trim_start_matches('/').to_owned(),
            condition: condition.type_.clone(),
            reason: condition.reason.clone(),
            message,
            since: condition.last_transition_time.clone(),
        });
    }
}

/// Lists them, clusters before workloads, and gives each verdict without a cause the first that concerns it.
pub(super) fn show(objects: &HubObjects, lineage: &Lineage, board: &mut Board) {
    let mut all = Vec::new();
    macro_rules! add_kinds {
        ($($kind:ty),+) => {$(
            for object in objects.all::<$kind>() {
                if let Some(status) = &object.status {
                    add(&mut all, object, &status.conditions, lineage);
                }
            }
        )+};
    }
    add_kinds!(ProtectionZone, Cluster, DisasterConfig, DRCluster, DRPolicy);
    add_kinds!(ProtectionRequest, ProtectionGroup, ReplicationGroupStatus);
    add_kinds!(
        DisasterInstance,
        DisasterGroup,
        DRPlacementControl,
        RecoveryPlan
    );

    let mut first = BTreeMap::new();
    for finding in &all {
        for id in &finding.about {
            first.entry(id.as_str()).or_insert(finding);
        }
    }
    let explain = |id: &str, verdict: &mut Verdict| {
        if verdict.message.is_none()
            && verdict.health != Health::Busy
            && let Some(finding) = first.get(id)
        {
            verdict.message = Some(finding.message.clone());
            verdict.since.get_or_insert_with(|| finding.since.clone());
        }
    };
    for subject in board.subjects_mut() {
        explain(&subject.id, &mut subject.verdict);
    }
    for zone in &mut board.zones {
        explain(&zone.id, &mut zone.verdict);
    }
    board.findings = all;
}
