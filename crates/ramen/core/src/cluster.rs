//! Validation of a DRCluster, and the DRClusterConfig that the hub and the cluster exchange.

use std::collections::BTreeSet;
use std::net::IpAddr;

use farshore_common::conditions::{self, CERTIFICATE_INVALID, Truth};
use farshore_common::meta::{self, annotation};
use farshore_common::text::shell;
use farshore_common::{Cause, CauseKind, Problem, Seen, object, words};
use farshore_ramen_api::cluster::{
    ClusterMaintenanceMode, DRClusterConfigSpec, DRClusterConfigStatus, DRClusterStatus, Fence,
};
use farshore_ramen_api::conditions::{CIDRS_VALIDATED, CLEAN, FENCED, PROCESSED, VALIDATED};
use farshore_ramen_api::drpc::{Phase, RequiredMode};
use farshore_ramen_api::meta::{annotations, labels};
use farshore_ramen_api::{
    DRCluster, DRClusterConfig, DRPlacementControl, DRPolicy, MaintenanceMode,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::kinds::{self, Kind};
use super::peer_classes::Classes;
use super::report::Report;

/// Reason of `Validated` while the name leads to another cluster than at first.
pub const ID_CHANGED: &str = "ClusterIDChanged";

/// The condition `Validated` of a cluster, while it reports a certificate error.
pub fn certificate_fault(cluster: &DRCluster) -> Option<&Condition> {
    conditions::get(&cluster.status.as_ref()?.conditions, VALIDATED)
        .filter(|validated| validated.reason == CERTIFICATE_INVALID)
}

/// What the decision needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The DRCluster.
    pub cluster: DRCluster,
    /// The ID that the cluster reports.
    pub identity: Result<String, Cause>,
    /// Whether its bucket can be listed; an error is a reason and a sentence.
    pub store: Result<(), (&'static str, String)>,
    /// Its DRClusterConfig.
    pub config: Seen<DRClusterConfig>,
    /// The policies that name it.
    pub policies: Vec<DRPolicy>,
    /// The VRGs that leave their global group.
    pub leaving: BTreeSet<String>,
    /// The maintenance modes that failovers to it need, and how far each is.
    pub modes: Vec<(RequiredMode, Seen<MaintenanceMode>)>,
}

/// What follows.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The status.
    pub status: DRClusterStatus,
    /// What the cluster is told; None while it is not known to be the right one.
    pub config: Option<DRClusterConfigSpec>,
}

/// What the DRPCs of these policies ask of a cluster: [`Observed::leaving`], and the modes of [`Observed::modes`].
pub fn asked(
    cluster: &str,
    policies: &[DRPolicy],
    drpcs: &[DRPlacementControl],
) -> (BTreeSet<String>, BTreeSet<RequiredMode>) {
    let here = || {
        drpcs.iter().filter(|drpc| {
            policies
                .iter()
                .any(|policy| policy.metadata.name == drpc.spec.dr_policy_ref.name)
        })
    };
    let vrg = |drpc: &DRPlacementControl| {
        format!(
            "{}/{}",
            annotation(&drpc.metadata, annotations::APP_NAMESPACE),
            meta::name(&drpc.metadata)
        )
    };
    let arriving = here()
        .filter(|drpc| drpc.spec.failover_cluster == cluster)
        .flat_map(|drpc| &drpc.status);
    let modes = arriving
        .filter(|status| status.phase == Some(Phase::FailingOver))
        .flat_map(|status| &status.required_maintenance_modes);
    (
        here().filter(|drpc| leaves_group(drpc)).map(vrg).collect(),
        modes.cloned().collect(),
    )
}

/// Whether a DRPC's VRGs are deleted without waiting for their global group.
fn leaves_group(drpc: &DRPlacementControl) -> bool {
    annotation(&drpc.metadata, annotations::LEAVE_GLOBAL_GROUP) == "true"
        || drpc
            .status
            .as_ref()
            .is_some_and(|status| !status.refused_by_group.is_empty())
}

/// The status of a DRClusterConfig, on a cluster that has `count` of them.
pub fn offer(
    config: &DRClusterConfig,
    classes: &Classes,
    count: usize,
    now: Timestamp,
) -> DRClusterConfigStatus {
    let old = config
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.conditions);
    let mut report = Report::new(old, config.metadata.generation, now);
    match count {
        0 | 1 => report.set(PROCESSED, true, "Succeeded", "Configuration processed and validated"),
        _ => report.set(PROCESSED, false, "Failed", "multiple DRClusterConfigs found; delete those whose name matches no DRCluster on the hub"),
    }
    let with = |classes: &[serde_json::Value], key| {
        classes
            .iter()
            .filter(|class| !object::label(class, key).is_empty())
            .map(|class| object::name(class).to_owned())
            .collect()
    };
    DRClusterConfigStatus {
        conditions: report.conditions,
        storage_classes: with(&classes.storage, labels::STORAGE_ID),
        volume_snapshot_classes: with(&classes.snapshot, labels::STORAGE_ID),
        volume_group_snapshot_classes: with(&classes.group_snapshot, labels::STORAGE_ID),
        volume_replication_classes: with(&classes.replication, labels::REPLICATION_ID),
        volume_group_replication_classes: with(
            &classes.group_replication,
            labels::GROUP_REPLICATION_ID,
        ),
    }
}

/// The names in such a status, by kind.
pub fn offered(status: &DRClusterConfigStatus) -> [(Kind, &[String]); 5] {
    [
        (kinds::STORAGE_CLASS, &status.storage_classes),
        (kinds::VR_CLASS, &status.volume_replication_classes),
        (kinds::VGR_CLASS, &status.volume_group_replication_classes),
        (kinds::SNAPSHOT_CLASS, &status.volume_snapshot_classes),
        (
            kinds::GROUP_SNAPSHOT_CLASS,
            &status.volume_group_snapshot_classes,
        ),
    ]
}

/// Decides about a DRCluster.
pub fn decide(o: &Observed, now: Timestamp) -> Decision {
    let mut status = o.cluster.status.clone().unwrap_or_default();
    if let (Ok(id), true) = (&o.identity, status.cluster_id.is_empty()) {
        status.cluster_id.clone_from(id);
    }
    let mut report = Report::new(&status.conditions, o.cluster.metadata.generation, now);
    let (truth, reason, message) = validity(o, &status.cluster_id);
    report.set(VALIDATED, truth, reason, message);
    match malformed(o) {
        None => report.set(CIDRS_VALIDATED, true, "Succeeded", "spec.cidrs are valid"),
        Some(why) => report.set(CIDRS_VALIDATED, false, "InvalidCIDRsFormat", why),
    }
    // A fence is a person's word, and must be heard while the cluster and its store are gone.
    let unsupported = "Automatic fencing is not supported. Disconnect the cluster from the storage, then set spec.clusterFence to ManuallyFenced";
    let (reason, message, phase) = match o.cluster.spec.cluster_fence {
        Some(Fence::ManuallyFenced) => ("Fenced", "Cluster Manually fenced", "Fenced"),
        Some(Fence::Fenced) => ("FenceError", unsupported, "Available"),
        Some(Fence::ManuallyUnfenced | Fence::Unfenced) => (
            "Unfenced",
            "Cluster Manually Unfenced and clean",
            "Unfenced",
        ),
        None if truth == Truth::True || !["", "Starting"].contains(&&*status.phase) => {
            ("Unfenced", "Cluster Clean", "Available")
        }
        None => ("Unfenced", "Cluster Clean", "Starting"),
    };
    let fenced = reason == "Fenced";
    report.set(FENCED, fenced, reason, message);
    report.set(
        CLEAN,
        !fenced,
        if fenced { "Fenced" } else { "Clean" },
        message,
    );
    status.phase = phase.into();
    status.conditions = report.conditions;
    status.maintenance_modes = o
        .modes
        .iter()
        .map(|(required, seen)| {
            let answer = seen
                .present()
                .and_then(|mode| mode.status.clone())
                .unwrap_or_default();
            ClusterMaintenanceMode {
                storage_provisioner: required.storage_provisioner.clone(),
                target_id: required.target_id.clone(),
                state: answer.state,
                conditions: answer.conditions,
            }
        })
        .collect();
    let intervals: BTreeSet<String> = o
        .policies
        .iter()
        .map(|policy| policy.spec.scheduling_interval.clone())
        .collect();
    let config = (o.identity.as_ref() == Ok(&status.cluster_id)).then(|| DRClusterConfigSpec {
        replication_schedules: intervals
            .into_iter()
            .filter(|interval| !interval.is_empty())
            .collect(),
        cluster_id: status.cluster_id.clone(),
        leaving_vrgs: o.leaving.iter().cloned().collect(),
    });
    Decision { status, config }
}

fn validity(o: &Observed, known: &str) -> (Truth, &'static str, String) {
    let name = meta::name(&o.cluster.metadata);
    if o.cluster.metadata.deletion_timestamp.is_some() {
        let policies = words::list_by(&o.policies, |policy| meta::name(&policy.metadata).into());
        return (
            Truth::False,
            "Deleting",
            format!(
                "DRPCs no longer wait for this cluster. To finish the deletion, delete DRPolicy {policies}."
            ),
        );
    }
    match (&o.identity, &o.store, &o.config) {
        (Ok(id), ..) if id != known => (
            Truth::False,
            ID_CHANGED,
            format!(
                "Cluster {name} now has ID {id} instead of {known}, so the hub sends nothing to it. Correct its kubeconfig. If the cluster was rebuilt, clear the old ID. Run: kubectl patch drcluster {name} --subresource=status --type=merge -p '{{\"status\":{{\"clusterID\":null}}}}'"
            ),
        ),
        (Err(why), ..) if why.kind == CauseKind::InvalidCertificate => (
            Truth::Unknown,
            CERTIFICATE_INVALID,
            format!(
                "cluster {name} responds, but the TLS certificate check failed ({why}). Store a kubeconfig with its current CA in Secret {name}"
            ),
        ),
        (Err(why), ..) | (_, _, Seen::Unknown(why)) => (
            Truth::Unknown,
            "DrClustersDeployStatusCheckFailed",
            words::unavailable(name, why),
        ),
        (_, Err((reason, why)), _) => (Truth::False, reason, why.clone()),
        (_, _, config) => {
            let status = config.present().and_then(|config| config.status.as_ref());
            match malformed(o) {
                Some(why) => (Truth::False, "ValidationFailed", why),
                None if status
                    .is_some_and(|status| conditions::is_true(&status.conditions, PROCESSED)) =>
                {
                    (Truth::True, "Succeeded", "Validated the cluster".into())
                }
                None => (
                    Truth::False,
                    "DRClusterConfigInProgress",
                    Problem::new(
                        format!("Cluster {name} is not validated yet"),
                        "its operator has not processed the DRClusterConfig",
                    )
                    .run(format!(
                        "kubectl --context {} -n ramen-system get pods",
                        shell(name)
                    ))
                    .into(),
                ),
            }
        }
    }
}

fn malformed(o: &Observed) -> Option<String> {
    let is_cidr = |text: &str| {
        let (address, bits) = text.split_once('/')?;
        let most = if address.parse::<IpAddr>().ok()?.is_ipv4() {
            32
        } else {
            128
        };
        (bits.parse::<u8>().ok()? <= most).then_some(())
    };
    let (at, text) = o
        .cluster
        .spec
        .cidrs
        .iter()
        .enumerate()
        .find(|(_, text)| is_cidr(text).is_none())?;
    Some(format!(
        "spec.cidrs[{at}] is {text:?}; use a CIDR such as 10.0.0.0/24"
    ))
}
