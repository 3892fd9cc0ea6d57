//! Whether a registered cluster and its Velero can take backups and restore them.

use farshore_common::conditions::CERTIFICATE_INVALID;
use farshore_common::meta;
use farshore_common::text::shell;
use farshore_common::{Cause, CauseKind, Note, Problem, words};
use farshore_testudo_api::cluster::{Cluster, ClusterPhase, ClusterStatus};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::readiness::{Fault, Report, deletion_blocked};
use super::{kinds, location};

/// The Velero releases whose behavior the operator is written for. Older ones pin restored PVCs to the source's nodes.
const KNOWN: std::ops::Range<[u32; 3]> = [1, 17, 0]..[1, 19, 0];
/// How long before a token expires that is said.
const EXPIRY_NOTICE: SignedDuration = SignedDuration::from_hours(7 * 24);
/// Reason while Velero has not said its version.
const VERSION_PENDING: &str = "VeleroStatusSyncPending";
const NOT_RUNNING: &str = "VeleroRuntimeNotReady";
const CLIENT_ERROR: &str = "ClientError";

/// What is known of a cluster.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The server in its kubeconfig.
    pub endpoint: Option<String>,
    /// When the token in its kubeconfig expires.
    pub token_expires: Option<Timestamp>,
    /// Its answers, or why there are none.
    pub probed: Result<Probe, Fault>,
}

/// The result of a probe.
#[derive(Clone, Debug, Default)]
pub struct Probe {
    /// Version of Kubernetes.
    pub version: Option<String>,
    /// UID of kube-system.
    pub uid: Option<String>,
    /// Number of nodes.
    pub nodes: i64,
    /// Number of namespaces.
    pub namespaces: i64,
    /// Discovery of `velero.io/v1`; null if it is not served.
    pub discovery: Value,
    /// Deployment `velero`, or null.
    pub server: Value,
    /// DaemonSet `node-agent`, or null.
    pub agents: Value,
    /// The version that Velero has just reported.
    pub velero_version: Option<String>,
}

fn count(workload: &Value, field: &str) -> i64 {
    workload["status"][field].as_i64().unwrap_or_default()
}

impl Probe {
    fn image(&self) -> Option<&str> {
        self.server["spec"]["template"]["spec"]["containers"][0]["image"].as_str()
    }

    /// Whether to ask Velero for its version. Asking is a write, so it is done once for each image, when that alone runs.
    pub fn version_wanted(&self, cluster: &Cluster) -> bool {
        let known = cluster
            .status
            .as_ref()
            .and_then(|s| s.velero_image.as_deref());
        let rolled_out = self.server["metadata"]["generation"]
            == self.server["status"]["observedGeneration"]
            && count(&self.server, "updatedReplicas") == count(&self.server, "replicas");
        self.missing_kinds().is_empty() && self.image() != known && (known.is_none() || rolled_out)
    }

    fn missing_kinds(&self) -> Vec<&'static str> {
        let served = || self.discovery["resources"].as_array().into_iter().flatten();
        let needed = [
            kinds::BACKUP,
            kinds::RESTORE,
            kinds::BACKUP_STORAGE_LOCATION,
            kinds::SERVER_STATUS_REQUEST,
            kinds::POD_VOLUME_BACKUP,
            kinds::POD_VOLUME_RESTORE,
            kinds::DELETE_BACKUP_REQUEST,
        ];
        let plurals = needed.into_iter().map(|kind| kind.plural);
        plurals
            .filter(|plural| !served().any(|r| r["name"] == *plural))
            .collect()
    }

    fn fault(&self, name: &str, version: Option<&str>) -> Option<Fault> {
        let unusable = |why: &str| Problem::new(format!("Velero is not usable on {name}"), why);
        let pods = format!("kubectl --context {} -n velero get pods", shell(name));
        let down = |why: &str| unusable(why).run(&pods).to_string();
        let install = "Install Velero 1.17 or 1.18 with its node agent (docs/install/testudo.md)";
        let install = |why: &str| unusable(why).advise(install).to_string();
        let missing = self.missing_kinds();
        let (reason, message) = if !missing.is_empty() {
            let why = format!("velero.io/v1 lacks {}", words::list(&missing));
            ("VeleroCRDVersionIncompatible", install(&why))
        } else if count(&self.server, "readyReplicas") == 0 {
            (
                NOT_RUNNING,
                down("Deployment velero/velero has no ready pod"),
            )
        } else if self.agents.is_null() {
            (
                NOT_RUNNING,
                install("DaemonSet velero/node-agent does not exist"),
            )
        } else if count(&self.agents, "numberReady") == 0 {
            (
                NOT_RUNNING,
                down("DaemonSet velero/node-agent has no ready pod"),
            )
        } else if let Some(version) = version {
            location::version(version).filter(|v| *v < KNOWN.start)?;
            let why = format!("version {version} is too old");
            ("VeleroVersionIncompatible", install(&why))
        } else {
            (VERSION_PENDING, down("it has not reported its version yet"))
        };
        Some(Fault::new(reason, message))
    }
}

/// The fault of a cluster whose probe failed.
pub fn probe_failed(name: &str, cause: Cause) -> Fault {
    let (reason, state, advice) = match cause.kind {
        CauseKind::InvalidCertificate => (
            CERTIFICATE_INVALID,
            "responds, but the TLS certificate check failed",
            "Store a kubeconfig with its current CA",
        ),
        CauseKind::Unauthorized => (
            CLIENT_ERROR,
            "rejects the credential",
            "Store a valid kubeconfig",
        ),
        CauseKind::Forbidden => (
            CLIENT_ERROR,
            "denies a request",
            "Apply charts/testudo-access.yaml on it",
        ),
        _ => (
            CLIENT_ERROR,
            "is unreachable",
            "Check that it is up, its kubeconfig is valid and charts/testudo-access.yaml is applied on it",
        ),
    };
    let problem = Problem::new(format!("Cluster {name} {state}"), cause);
    Fault::new(reason, problem.advise(advice).run("").to_string())
}

/// The status of a cluster. `users` keep it from being deleted.
pub fn decide(
    cluster: &Cluster,
    seen: &Observed,
    users: &[String],
    now: Timestamp,
) -> (ClusterStatus, Vec<Note>) {
    let name = meta::name(&cluster.metadata);
    let before = cluster.status.clone().unwrap_or_default();
    let mut status = before.clone();
    let mut report = Report::new(&mut status.conditions, &cluster.metadata, now);
    let expiry = |at| {
        format!(
            "The token of cluster {name} is valid until {}. Store a kubeconfig with a new token.",
            words::moment(at)
        )
    };
    let fault = match (&seen.probed, seen.token_expires) {
        (Err(_), Some(at)) if at <= now => Some(Fault::new("TokenExpired", expiry(at))),
        (Err(fault), _) => Some(fault.clone()),
        (Ok(probed), _) => {
            if before.cluster_uid.is_some() && before.cluster_uid != probed.uid {
                let message = "The kubeconfig now points to a different cluster. It has no standby until each instance has synced again.";
                report.notes.push(Note::warning("ClusterReplaced", message));
                status.replaced_time = Some(meta::time(now));
            }
            status.cluster_uid = probed.uid.clone();
            status.k8s_version = probed.version.clone();
            status.node_count = Some(probed.nodes);
            status.namespace_count = Some(probed.namespaces);
            if probed.velero_version.is_some() {
                status.velero_version = probed.velero_version.clone();
                status.velero_image = probed.image().map(Into::into);
            }
            // One node that is away must not stop the protection of what runs on the others.
            let [ready, all] =
                ["numberReady", "desiredNumberScheduled"].map(|field| count(&probed.agents, field));
            let degraded = format!(
                "{ready} of {all} node agents are ready. Volumes on the other nodes cannot be backed up or restored."
            );
            report.warn(
                "NodeAgentDegraded",
                (1..all).contains(&ready).then_some(degraded),
            );
            probed.fault(name, status.velero_version.as_deref())
        }
    };
    let phase = match &fault {
        None => ClusterPhase::Ready,
        Some(fault) if fault.reason == VERSION_PENDING => ClusterPhase::Pending,
        Some(_) => ClusterPhase::NotReady,
    };
    report.ready(
        fault.as_ref(),
        "The cluster is reachable and Velero is running.",
    );
    let untested = status
        .velero_version
        .as_ref()
        .filter(|v| location::version(v).is_none_or(|v| v >= KNOWN.end));
    report.warn(
        "VeleroVersionUntested",
        untested.map(|v| {
            format!(
                "Velero {v} is untested (1.17 and 1.18 are). Run a drill before you rely on it."
            )
        }),
    );
    report.warn(
        "TokenExpiring",
        seen.token_expires
            .filter(|at| at.duration_since(now) < EXPIRY_NOTICE)
            .map(expiry),
    );
    report.warn("DeletionBlocked", deletion_blocked(users));
    let mut notes = report.notes;
    notes.retain(|note| note.reason != VERSION_PENDING);

    status.status = Some(phase);
    status.endpoint = seen.endpoint.clone().or(status.endpoint);
    status.token_expiration = seen.token_expires.map(Time);
    status.ready_timestamp = fault
        .is_none()
        .then(|| before.ready_timestamp.clone().unwrap_or(Time(now)));
    (status.reason, status.message) = fault.map(|f| (f.reason.into(), f.cause.into())).unzip();
    status.observed_generation = cluster.metadata.generation;
    if status != before {
        status.last_check_time = Some(Time(now));
    }
    (status, notes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status_with(change: impl FnOnce(&mut Probe)) -> ClusterStatus {
        let served: Vec<_> = Probe::default()
            .missing_kinds()
            .iter()
            .map(|name| json!({"name": name}))
            .collect();
        let mut probed = Probe {
            discovery: json!({"resources": served}),
            server: json!({"status": {"readyReplicas": 1}}),
            agents: json!({"status": {"numberReady": 3, "desiredNumberScheduled": 3}}),
            velero_version: Some("v1.17.0".into()),
            ..Probe::default()
        };
        change(&mut probed);
        let seen = Observed {
            endpoint: None,
            token_expires: None,
            probed: Ok(probed),
        };
        decide(
            &Cluster::new("east", Default::default()),
            &seen,
            &[],
            Timestamp::UNIX_EPOCH,
        )
        .0
    }

    #[test]
    fn what_velero_lacks_is_named() {
        assert_eq!(status_with(|_| {}).reason, None);
        let reason = |change: fn(&mut Probe)| status_with(change).reason.unwrap();
        assert_eq!(
            reason(|a| a.discovery = Value::Null),
            "VeleroCRDVersionIncompatible"
        );
        assert_eq!(reason(|a| a.agents = Value::Null), "VeleroRuntimeNotReady");
        assert_eq!(
            reason(|a| a.velero_version = Some("v1.16.2".into())),
            "VeleroVersionIncompatible"
        );
    }

    #[test]
    fn a_newer_velero_and_a_lost_node_are_warnings() {
        let status = status_with(|a| {
            a.velero_version = Some("v1.19.0".into());
            a.agents["status"]["numberReady"] = json!(2);
        });
        let holding = status.conditions.iter().filter(|c| c.status == "True");
        assert_eq!(
            holding.map(|c| &c.type_).collect::<Vec<_>>(),
            ["NodeAgentDegraded", "Ready", "VeleroVersionUntested"]
        );
    }
}
