//! Validation of a DRCluster, and what the hub sends to its cluster.

use std::collections::BTreeSet;

use farshore_common::conditions::{self, CERTIFICATE_INVALID, Truth};
use farshore_common::credential::{self, Credential};
use farshore_common::hub::COPIED;
use farshore_common::meta::{self, annotation};
use farshore_common::text::shell;
use farshore_common::{Cause, CauseKind, Problem, Seen, words};
use farshore_ramen_api::cluster::{ClusterMaintenanceMode, DRClusterConfigSpec, DRClusterStatus};
use farshore_ramen_api::conditions::{
    CIDRS_VALIDATED, FAILOVER_ACTIVATED, PERMISSIONS_COMPLETE, PROCESSED, VALIDATED,
};
use farshore_ramen_api::drpc::{Phase, RequiredMode};
use farshore_ramen_api::meta::annotations;
use farshore_ramen_api::{
    Action, DRCluster, DRClusterConfig, DRPlacementControl, DRPolicy, MaintenanceMode,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::cidrs;
use super::fence::{State, Verdict};
use super::policy::{policy_of, unreadable};
use super::report::Report;

/// Reason of `Validated` while the name leads to another cluster than at first.
pub const ID_CHANGED: &str = "ClusterIDChanged";

const IN_PROGRESS: &str = "DRClusterConfigInProgress";

/// The condition of a cluster that responds, but rejects the hub's credential or fails the certificate check.
pub fn rejection(cluster: &DRCluster) -> Option<&Condition> {
    let problem = cluster.condition(credential::CONDITION);
    problem.filter(|it| it.reason != credential::EXPIRING)
}

/// The hub's kubeconfig for a cluster, with the transport `direct`.
#[derive(Clone, Debug)]
pub struct Access {
    /// The namespace of its Secret.
    pub namespace: String,
    /// When its credential expires.
    pub expires: Option<Timestamp>,
}

fn grant_command(site: &str) -> String {
    format!("kubectl dr install ramen --site {site}")
}

fn credential_problem(o: &Observed, now: Timestamp) -> Option<(&'static str, String)> {
    let (name, access) = (meta::name(&o.cluster.metadata), o.access.as_ref()?);
    let credential = Credential {
        site: name.into(),
        stored_in: format!("Secret {}/{name}", access.namespace),
        renew: format!("kubectl dr renew ramen --site {name}"),
        grant: grant_command(name),
    };
    let failure = o.identity.as_ref().err().or(o.config.unknown());
    if let Some(why) = failure
        && let Some(reason) = credential::rejection(why)
    {
        return Some((reason, credential.rejected(reason, why.to_string())));
    }
    credential.problem(None, access.expires, now)
}

/// What the decision needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The DRCluster.
    pub cluster: DRCluster,
    /// None with Open Cluster Management, whose agents hold the credentials.
    pub access: Option<Access>,
    /// The ID that the cluster reports.
    pub identity: Result<String, Cause>,
    /// Whether its bucket can be listed; an error is a reason and a sentence.
    pub store: Result<(), (&'static str, String)>,
    /// Its DRClusterConfig.
    pub config: Seen<DRClusterConfig>,
    /// Why the cluster does not accept that.
    pub refusal: Option<Cause>,
    /// The reason and the message of the condition Copied, unless that stays as it is.
    pub copied: Option<(&'static str, String)>,
    /// The permissions that the hub's credential lacks, if they have just been checked.
    pub missing_permissions: Option<Vec<String>>,
    /// Its fence.
    pub fence: Verdict,
    /// The policies that name it.
    pub policies: Vec<DRPolicy>,
    /// The VRGs that leave their global group.
    pub leaving: BTreeSet<String>,
    /// The maintenance modes that failovers to it need, and how far each is.
    pub modes: Vec<ObservedMode>,
}

/// A MaintenanceMode that a failover needs.
#[derive(Clone, Debug)]
pub struct ObservedMode {
    /// What is needed.
    pub required: RequiredMode,
    /// What the cluster shows.
    pub seen: Seen<MaintenanceMode>,
    /// Why it does not accept it.
    pub refusal: Option<Cause>,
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
    let here = || drpcs.iter().filter(|it| policy_of(it, policies).is_some());
    let vrg = |drpc: &DRPlacementControl| {
        // The annotation may have been edited since.
        let asked = annotation(&drpc.metadata, annotations::APP_NAMESPACE);
        let namespace = drpc.vrg_meta().map_or(asked, |vrg| &vrg.namespace);
        format!("{namespace}/{}", meta::name(&drpc.metadata))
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

/// Whether a failover to this cluster that RamenDR began has yet to be taken over. Until then, the maintenance modes that it
/// needs are not known.
pub fn awaits_takeover(cluster: &str, drpcs: &[DRPlacementControl]) -> bool {
    drpcs.iter().any(|drpc| {
        (drpc.spec.action, drpc.spec.failover_cluster.as_str()) == (Some(Action::Failover), cluster)
            && drpc.status.as_ref().is_some_and(|status| {
                status.phase == Some(Phase::FailingOver) && status.primary.is_none()
            })
    })
}

/// [`Observed::store`] as the status has it.
pub fn last_store(cluster: &DRCluster) -> Result<(), (&'static str, String)> {
    let reasons = [
        "s3ConnectionFailed",
        "s3BucketNotFound",
        "s3ListFailed",
        "ConfigMapGetFailed",
    ];
    let fault = cluster.condition(VALIDATED).and_then(|validated| {
        let reason = reasons.into_iter().find(|it| *it == validated.reason)?;
        Some((reason, validated.message.clone()))
    });
    fault.map_or(Ok(()), Err)
}

/// Fails if the cluster with this ID is another than the DRCluster has known.
pub fn is_same(cluster: &DRCluster, id: &str) -> Result<(), Cause> {
    match cluster
        .status
        .as_ref()
        .map_or("", |status| &status.cluster_id)
    {
        known if known.is_empty() || known == id => Ok(()),
        known => Err(format!("it now has ID {id} instead of {known}").into()),
    }
}

/// Whether a DRPC's VRGs are deleted without waiting for their global group.
fn leaves_group(drpc: &DRPlacementControl) -> bool {
    annotation(&drpc.metadata, annotations::LEAVE_GLOBAL_GROUP) == "true"
        || drpc
            .status
            .as_ref()
            .is_some_and(|status| !status.refused_by_group.is_empty())
}

/// Decides about a DRCluster.
pub fn decide(o: &Observed, now: Timestamp) -> Decision {
    let mut status = o.fence.status(&o.cluster, now);
    if let (Ok(id), true) = (&o.identity, status.cluster_id.is_empty()) {
        status.cluster_id.clone_from(id);
    }
    let mut report = Report::new(&status.conditions, o.cluster.metadata.generation, now);
    let (truth, reason, message) = validity(o, &status.cluster_id);
    report.set(VALIDATED, truth, reason, message);
    let (valid, reason, message) = cidrs::validate(&o.cluster);
    report.set(CIDRS_VALIDATED, valid, reason, message);
    if let Some((reason, message)) = &o.copied {
        report.set(COPIED, *reason == COPIED, reason, message);
    }
    match o.missing_permissions.as_deref() {
        None => {}
        Some([]) => report.remove(PERMISSIONS_COMPLETE),
        Some(missing) => {
            let name = meta::name(&o.cluster.metadata);
            let fact = format!("The hub's role on cluster {name} is outdated");
            let problem = Problem::new(fact, format!("it may not {}", words::list(missing)));
            let problem = problem.run(grant_command(name));
            report.set(PERMISSIONS_COMPLETE, false, "PermissionsMissing", problem);
        }
    }
    let before = o.cluster.status.clone().unwrap_or_default();
    if o.fence.state == State::Available
        && truth != Truth::True
        && ["", "Starting"].contains(&&*before.phase)
    {
        status.phase = "Starting".into();
    }
    status.conditions = report.conditions;
    let (problem, generation) = (credential_problem(o, now), o.cluster.metadata.generation);
    credential::report(
        &mut status.conditions,
        credential::CONDITION,
        problem,
        generation,
        now,
    );
    let mode = |mode| maintenance(mode, &before.maintenance_modes, now);
    status.maintenance_modes = o.modes.iter().map(mode).collect();
    let intervals: BTreeSet<String> = o
        .policies
        .iter()
        .map(|policy| policy.spec.interval())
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

fn maintenance(
    mode: &ObservedMode,
    before: &[ClusterMaintenanceMode],
    now: Timestamp,
) -> ClusterMaintenanceMode {
    let RequiredMode {
        storage_provisioner,
        target_id,
    } = mode.required.clone();
    let answer = mode.seen.present().and_then(|mode| mode.status.clone());
    let mut answer = answer.unwrap_or_default();
    if let Some(why) = &mode.refusal
        && !conditions::is_true(&answer.conditions, FAILOVER_ACTIVATED)
    {
        let old = before.iter().find(|old| old.target_id == target_id);
        let mut report = Report::new(old.map_or(&[], |old| &old.conditions), None, now);
        report.set(FAILOVER_ACTIVATED, false, "NotApplied", why.to_string());
        (answer.state, answer.conditions) = ("Error".into(), report.conditions);
    }
    ClusterMaintenanceMode {
        storage_provisioner,
        target_id,
        state: answer.state,
        conditions: answer.conditions,
    }
}

fn validity(o: &Observed, known: &str) -> (Truth, &'static str, String) {
    let name = meta::name(&o.cluster.metadata);
    if o.cluster.metadata.deletion_timestamp.is_some() && o.policies.is_empty() {
        let message = "The deletion waits for the unfence; see the condition Fenced.";
        return (Truth::False, "Deleting", message.into());
    }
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
        (Ok(_), ..) if o.refusal.is_some() => {
            let fact = format!("Cluster {name} does not accept its DRClusterConfig");
            let problem = Problem::new(fact, o.refusal.clone().unwrap_or_default());
            (Truth::False, IN_PROGRESS, problem.into())
        }
        (Err(why), ..) | (_, _, Seen::Unknown(why)) => (
            Truth::Unknown,
            "DrClustersDeployStatusCheckFailed",
            unreadable(name, why),
        ),
        (_, Err((reason, why)), _) => (Truth::False, reason, why.clone()),
        _ => match (cidrs::malformed(&o.cluster), unprocessed(name, &o.config)) {
            (Some(why), _) => (Truth::False, "ValidationFailed", why),
            (_, Some(message)) => (Truth::False, IN_PROGRESS, message),
            _ => (Truth::True, "Succeeded", "Validated the cluster".into()),
        },
    }
}

fn unprocessed(name: &str, config: &Seen<DRClusterConfig>) -> Option<String> {
    let status = config.present().and_then(|config| config.status.as_ref());
    let (cause, command) =
        match status.and_then(|status| conditions::get(&status.conditions, PROCESSED)) {
            Some(processed) if processed.status == "True" => return None,
            Some(processed) if processed.status == "False" => {
                let message = words::in_context(&processed.message, name);
                return Some(format!(
                    "DRClusterConfig {name} on cluster {name} reports: {message}"
                ));
            }
            _ if config.is_absent() => (
                "its DRClusterConfig has not been created there",
                "get drclusterconfig",
            ),
            _ => (
                "its operator has not processed the DRClusterConfig",
                "-n ramen-system get pods",
            ),
        };
    let problem = Problem::new(format!("Cluster {name} is not validated yet"), cause);
    Some(
        problem
            .run(format!("kubectl --context {} {command}", shell(name)))
            .into(),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_a_cluster_refuses_or_reports_is_quoted_and_the_message_stands_still() {
        let processed = json!({"type": PROCESSED, "status": "False", "reason": "Failed", "message": "there are two", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let config = json!({"metadata": {}, "spec": {"clusterID": "id"}, "status": {"conditions": [processed]}});
        let cluster = json!({"metadata": {"name": "west"}, "spec": {"s3ProfileName": "s3"}});
        let required = RequiredMode {
            storage_provisioner: "csi".into(),
            target_id: "r".into(),
        };
        let mut o = Observed {
            access: None,
            copied: None,
            missing_permissions: None,
            cluster: serde_json::from_value(cluster).unwrap(),
            identity: Ok("id".into()),
            store: Ok(()),
            config: Seen::Present(serde_json::from_value(config).unwrap()),
            refusal: None,
            fence: Verdict {
                state: State::Available,
                message: String::new(),
                carrier: None,
            },
            policies: Vec::new(),
            leaving: BTreeSet::new(),
            modes: vec![ObservedMode {
                required,
                seen: Seen::Absent,
                refusal: Some("no quota".into()),
            }],
        };
        let validated = |o: &Observed| validity(o, "id").2;
        assert_eq!(
            validated(&o),
            "DRClusterConfig west on cluster west reports: there are two"
        );
        o.refusal = Some("ClusterID is immutable".into());
        assert!(validated(&o).ends_with("DRClusterConfig: ClusterID is immutable."));
        o.identity = Err("it has no claim".into());
        assert_eq!(
            validated(&o),
            "cluster west cannot be read (it has no claim)"
        );

        let status = decide(&o, Timestamp::UNIX_EPOCH).status;
        assert_eq!(status.phase, "Starting");
        assert_eq!(
            status.maintenance_modes[0].conditions[0].message,
            "no quota"
        );
        o.cluster.status = Some(status.clone());
        assert_eq!(
            decide(&o, Timestamp::from_second(60).unwrap()).status,
            status
        );

        o.access = Some(Access {
            namespace: "ramen".into(),
            expires: Some(Timestamp::UNIX_EPOCH),
        });
        for (kind, is_rejected) in [
            (CauseKind::Unauthorized, true),
            (CauseKind::Unreachable, false),
        ] {
            o.identity = Err(Cause::new(kind, "why"));
            o.cluster.status = Some(decide(&o, Timestamp::UNIX_EPOCH).status);
            assert_eq!(rejection(&o.cluster).is_some(), is_rejected);
            let problem = o.cluster.condition(credential::CONDITION).unwrap();
            assert!(problem.message.ends_with("renew ramen --site west"));
        }
    }
}
