//! Whether a DRPolicy can be used, and its peer classes. What an unreachable cluster had stays as it was: a policy must not
//! change its nature in the disaster that it is there for.

use farshore_common::meta;
use farshore_common::{Problem, Seen, conditions, words};
use farshore_ramen_api::conditions::VALIDATED;
use farshore_ramen_api::policy::{DRPolicyStatus, DrType, PeerClass, PeerClasses};
use farshore_ramen_api::{DRCluster, DRPolicy};
use jiff::Timestamp;

use super::peer_classes::{self, Classes, Wanted};
use super::report::Report;

/// One cluster of the policy.
#[derive(Clone, Debug)]
pub struct Side {
    /// Its name.
    pub name: String,
    /// Its DRCluster.
    pub cluster: Option<DRCluster>,
    /// Its classes; Absent until it has named them.
    pub classes: Seen<Classes>,
}

/// What the decision needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The policy.
    pub policy: DRPolicy,
    /// Its clusters.
    pub sides: Vec<Side>,
    /// All policies.
    pub policies: Vec<DRPolicy>,
    /// The DRPCs that name it, as `namespace/name`; read while it is being deleted.
    pub users: Vec<String>,
}

/// The policy's status.
pub fn decide(o: &Observed, now: Timestamp) -> DRPolicyStatus {
    let mut status = o.policy.status.clone().unwrap_or_default();
    if let Some(found) = found(o) {
        let (shared, replicated): (Vec<_>, Vec<_>) = found
            .into_iter()
            .partition(|class| class.storage_id.len() == 1);
        status.dr_type = match (shared.is_empty(), replicated.is_empty()) {
            (false, true) => Some(DrType::Metro),
            (true, false) => Some(DrType::Regional),
            _ => None,
        };
        let some = |peer_classes: Vec<PeerClass>| {
            (!peer_classes.is_empty()).then_some(PeerClasses { peer_classes })
        };
        status.peer_classes.clone_from(&replicated);
        (status.sync, status.async_) = (some(shared), some(replicated));
    }
    let mut report = Report::new(&status.conditions, o.policy.metadata.generation, now);
    match fault(o, &status) {
        None => report.set(VALIDATED, true, "Succeeded", "drpolicy validated"),
        Some((reason, message)) => report.set(VALIDATED, false, reason, message),
    }
    DRPolicyStatus {
        conditions: report.conditions,
        ..status
    }
}

fn found(o: &Observed) -> Option<Vec<PeerClass>> {
    let [a, b] = &o.sides[..] else { return None };
    fn known(side: &Side) -> Option<(&str, &Classes)> {
        Some((
            &side.cluster.as_ref()?.status.as_ref()?.cluster_id,
            side.classes.present()?,
        ))
    }
    let spec = &o.policy.spec;
    let wanted = Wanted {
        interval: &spec.scheduling_interval,
        selector: &spec.replication_class_selector,
    };
    Some(peer_classes::find([known(a)?, known(b)?], wanted))
}

fn fault(o: &Observed, status: &DRPolicyStatus) -> Option<(&'static str, String)> {
    let spec = &o.policy.spec;
    if !o.users.is_empty() {
        let users = words::list(&o.users);
        return Some((
            "DeletionBlocked",
            format!(
                "this drpolicy is referenced in existing drpc resource name '{users}'. Delete them first."
            ),
        ));
    }
    if spec.dr_clusters.first() == spec.dr_clusters.last() {
        return Some((
            "ValidationFailed",
            "spec.drClusters lists one cluster twice. Recreate the policy.".into(),
        ));
    }
    if let Some(side) = o.sides.iter().find(|side| side.cluster.is_none()) {
        return Some((
            "DRClusterNotFound",
            format!(
                "DRCluster {} in spec.drClusters does not exist. Create it.",
                side.name
            ),
        ));
    }
    let mut statuses = o
        .sides
        .iter()
        .filter_map(|side| side.cluster.as_ref()?.status.as_ref());
    if !statuses.any(|status| conditions::is_true(&status.conditions, VALIDATED)) {
        return Some((
            "DRClustersUnavailable",
            "Neither DRCluster is Validated. Run: kubectl describe drcluster".into(),
        ));
    }
    if status.sync.is_some() && status.async_.is_some() {
        let message = "The clusters have both shared and replicated storage, and a policy can cover only one type. For shared storage, leave spec.schedulingInterval empty. For replicated storage, remove the label storageid from the shared classes.";
        return Some(("DRPolicyConflictFound", message.into()));
    }
    if status.dr_type.is_none() {
        let why = match o.sides.iter().find(|side| side.classes.present().is_none()) {
            Some(Side {
                name,
                classes: Seen::Unknown(why),
                ..
            }) => words::unavailable(name, why),
            Some(side) => format!("cluster {} has not reported its classes yet", side.name),
            None => format!(
                "no StorageClass has the label ramendr.openshift.io/storageid on both clusters together with replication classes for schedulingInterval {:?}",
                spec.scheduling_interval
            ),
        };
        return Some((
            "ValidationFailed",
            Problem::new("No peer class was found", why)
                .advise("Check the classes on each cluster")
                .run("kubectl get drclusterconfig -o yaml")
                .into(),
        ));
    }
    let age = |policy: &DRPolicy| {
        (
            policy.metadata.creation_timestamp.clone(),
            policy.metadata.name.clone(),
        )
    };
    let is_metro =
        |status: Option<&DRPolicyStatus>| status.is_some_and(|s| s.dr_type == Some(DrType::Metro));
    let older = o.policies.iter().find(|other| {
        let shared = other
            .spec
            .dr_clusters
            .iter()
            .any(|cluster| spec.dr_clusters.contains(cluster));
        is_metro(Some(status))
            && is_metro(other.status.as_ref())
            && shared
            && age(other) < age(&o.policy)
    })?;
    let older = meta::name(&older.metadata);
    Some((
        "DRPolicyConflictFound",
        format!(
            "Metro policy {older} already includes one of these clusters, and fencing would affect both policies. Use {older}."
        ),
    ))
}

/// An interval such as `5m`, in seconds.
pub fn interval_seconds(interval: &str) -> Option<i64> {
    let (number, unit) = interval.split_at_checked(interval.len().checked_sub(1)?)?;
    let (_, seconds) = [("m", 60), ("h", 3600), ("d", 86_400)]
        .into_iter()
        .find(|(name, _)| *name == unit)?;
    number.parse::<i64>().ok()?.checked_mul(seconds)
}
