//! Whether a registered cluster and its Velero can take backups and restore them.

use farshore_common::conditions::{CERTIFICATE_INVALID, Truth};
use farshore_common::credential::{self, Credential};
use farshore_common::hub::{self, COPIED, NOT_COPIED};
use farshore_common::meta;
use farshore_common::text::shell;
use farshore_common::{Cause, CauseKind, Note, ObjectRef, Problem, Seen, words};
use farshore_testudo_api::cluster::{
    CLASSES_MISSING, Cluster, ClusterPhase, ClusterStatus, PERMISSIONS_COMPLETE, VELERO_MANAGED,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::permissions::Granted;
use super::readiness::{Fault, Report, deletion_blocked};
use super::velero_install::manifests::SERVER;
use super::velero_install::{self, Decision, State, grant};
use super::{kinds, location};

/// The Velero releases whose behavior the operator is written for.
const KNOWN: std::ops::Range<[u32; 3]> = [1, 14, 0]..[1, 19, 0];
/// What Velero lacks before a release, the worst first.
const LIMITS: [([u32; 3], &str); 5] = [
    (
        location::HOOKS_WAIT_SINCE,
        "Before 1.15.1, post hooks run before the volumes are copied, so hooks cannot make a backup consistent.",
    ),
    (
        [1, 16, 0],
        "Before 1.16, restored pods need the image velero/velero-restore-helper, the files of excluded PVCs are uploaded, and a restored PVC keeps the source's node if this cluster has one of that name.",
    ),
    (
        [1, 17, 0],
        "Before 1.17, a volume copy cannot be canceled and fails when its node agent restarts.",
    ),
    (
        [1, 18, 0],
        "Before 1.18, a repository whose name has more than 63 characters is not maintained.",
    ),
    (
        location::READ_ONLY_SINCE,
        "Before 1.18.1, the standby needs write access to the primary's backups.",
    ),
];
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
    /// How the last write of the hub's copy ended, on the site and in its buckets. None before the first.
    pub copied: Option<Result<(), Cause>>,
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
    /// Whether OADP's kinds are served.
    pub has_oadp: bool,
    /// Where the Cluster expects Velero.
    pub namespace: String,
    /// Why the credential may not read there.
    pub denied: Option<Cause>,
    /// The Deployments that run Velero, if the expected one was not found.
    pub others: Vec<ObjectRef>,
    /// Deployment `velero`, or null.
    pub server: Value,
    /// DaemonSet `node-agent`, or null.
    pub agents: Value,
    /// The version that Velero has just reported.
    pub velero_version: Option<String>,
    /// What the credential may do, if that was asked this time.
    pub granted: Option<Granted>,
    /// The classes of `spec.site` that do not exist, each as its kind and name.
    pub missing_classes: Vec<String>,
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
            && count(&self.server, "updatedReplicas") == count(&self.server, "replicas")
            && count(&self.server, "readyReplicas") > 0;
        let is_new = self.image().is_some_and(|image| Some(image) != known);
        self.missing_kinds().is_empty() && is_new && (known.is_none() || rolled_out)
    }

    /// What the probe shows of an installation.
    pub fn installation(&self) -> velero_install::Observed {
        velero_install::Observed {
            namespace: self.namespace.clone(),
            server: self.server.clone(),
            agents: self.agents.clone(),
            has_crds: self.missing_kinds().is_empty(),
            has_oadp: self.has_oadp,
            others: self.others.clone(),
            parts: self.denied.clone().map_or(Seen::Absent, Seen::Unknown),
        }
    }

    fn missing_classes(&self, name: &str) -> Option<String> {
        if self.missing_classes.is_empty() {
            return None;
        }
        Some(format!(
            "Cluster {name} has no {}. Create the class there, or correct spec.site.",
            words::list(&self.missing_classes)
        ))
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

    /// Why the server is not where the Cluster expects it, if that can be told.
    fn misplaced(&self, name: &str) -> Option<Fault> {
        let namespace = &self.namespace;
        let access = |namespace| grant("testudo-access.yaml", name, namespace);
        let named = self.others.iter().find(|other| other.name == SERVER);
        let (reason, problem) = match (named, &self.denied) {
            (Some(other), _) => {
                let there = &other.namespace;
                let why = format!("it runs in the namespace {there}, not in {namespace}");
                let advice = format!(
                    "Set spec.veleroNamespace of the Cluster to {there}, and create Testudo's Role there"
                );
                (
                    NOT_RUNNING,
                    unusable(name, why).advise(advice).run(access(there)),
                )
            }
            (None, Some(cause)) => {
                let advice = format!(
                    "Testudo needs its Role in the namespace {namespace}, which must exist. If Velero is in another, set spec.veleroNamespace"
                );
                let problem = Problem::new(format!("Cluster {name} denies a request"), cause);
                (CLIENT_ERROR, problem.advise(advice).run(access(namespace)))
            }
            (None, None) => {
                let why = format!("it runs as {}", self.others.first()?);
                let advice = format!(
                    "Name the Deployment {SERVER}, and set spec.veleroNamespace to its namespace"
                );
                (NOT_RUNNING, unusable(name, why).advise(advice))
            }
        };
        Some(Fault::new(reason, problem.to_string()))
    }

    fn fault(
        &self,
        name: &str,
        version: Option<&str>,
        install: Option<&Decision>,
    ) -> Option<Fault> {
        if let Some(fault) = self.misplaced(name) {
            return Some(fault);
        }
        let namespace = &self.namespace;
        let pods = format!("kubectl --context {} -n {namespace} get pods", shell(name));
        let down = |why: String| unusable(name, why).run(&pods).to_string();
        let lacks = |why: String| {
            let advice = match install {
                None if self.server.is_null() && !self.has_oadp => {
                    "Set spec.veleroInstall to have it installed, or spec.veleroNamespace if it is in another namespace (docs/install/testudo.md)"
                }
                Some(install) if install.state == State::NotEnabled && self.server.is_null() => {
                    "The condition VeleroManaged tells how to have it installed. If it is in another namespace, set spec.veleroNamespace"
                }
                _ if self.server.is_null() => {
                    "Install Velero, or set spec.veleroNamespace if it is in another namespace (docs/install/testudo.md)"
                }
                _ => "Install Velero 1.14 or later with its node agent (docs/install/testudo.md)",
            };
            unusable(name, why).advise(advice).to_string()
        };
        let absent = |what: String| (NOT_RUNNING, lacks(format!("{what} does not exist")));
        let missing = self.missing_kinds();
        let is_incomplete = !missing.is_empty() || self.server.is_null() || self.agents.is_null();
        let (reason, message) =
            if let Some(install) = install.filter(|i| is_incomplete && i.state.is_unsettled()) {
                (install.state.condition().1, install.message.clone())
            } else if !missing.is_empty() {
                let why = format!("velero.io/v1 lacks {}", words::list(&missing));
                ("VeleroCRDVersionIncompatible", lacks(why))
            } else if self.server.is_null() {
                absent(format!("Deployment {namespace}/velero"))
            } else if count(&self.server, "readyReplicas") == 0 {
                (
                    NOT_RUNNING,
                    down(format!("Deployment {namespace}/velero has no ready pod")),
                )
            } else if self.agents.is_null() {
                absent(format!("DaemonSet {namespace}/node-agent"))
            } else if count(&self.agents, "numberReady") == 0 {
                // Only its events show that Pod Security refuses its pods.
                let agents = ObjectRef::new("DaemonSet", namespace, "node-agent").on(name);
                let why = Cause::from(format!("DaemonSet {namespace}/node-agent has no ready pod"));
                (NOT_RUNNING, unusable(name, why.about(agents)).to_string())
            } else if let Some(version) = version {
                location::version(version).filter(|v| *v < KNOWN.start)?;
                (
                    "VeleroVersionIncompatible",
                    lacks(format!("version {version} is too old")),
                )
            } else {
                (
                    VERSION_PENDING,
                    down("it has not reported its version yet".into()),
                )
            };
        Some(Fault::new(reason, message))
    }
}

fn unusable(name: &str, why: impl Into<Cause>) -> Problem {
    Problem::new(format!("Velero is not usable on {name}"), why)
}

/// What a supported Velero lacks.
fn limits(reported: &str) -> Option<String> {
    let version = location::version(reported).filter(|version| KNOWN.contains(version))?;
    let lacking = LIMITS.iter().filter(|(since, _)| version < *since);
    let lacking: Vec<_> = lacking.map(|(_, limit)| *limit).collect();
    (!lacking.is_empty()).then(|| format!("Velero is {reported}. {}", lacking.join(" ")))
}

/// Sets the condition VeleroManaged, with an event for a new reason.
fn report_installation(report: &mut Report, install: Option<&Decision>) {
    let Some(Decision { state, message, .. }) = install else {
        return report.warn(VELERO_MANAGED, None);
    };
    let (truth, reason) = state.condition();
    // Ready may have had the same reason.
    report.notes.retain(|note| note.reason != reason);
    if report.set(VELERO_MANAGED, truth, reason, message) {
        report.notes.extend(match state {
            State::Installing => Some(Note::normal(reason, message)),
            State::PermissionDenied | State::Failed => Some(Note::warning(reason, message)),
            _ => None,
        });
    }
}

/// Sets or removes the condition PermissionsComplete.
fn report_permissions(report: &mut Report, name: &str, probed: &Probe) {
    let Some(granted) = &probed.granted else {
        return;
    };
    let Some(message) = granted.problem(name, &probed.namespace) else {
        return report.warn(PERMISSIONS_COMPLETE, None);
    };
    let reason = credential::INSUFFICIENT_PERMISSIONS;
    if granted.is_incomplete {
        report.set(PERMISSIONS_COMPLETE, Truth::Unknown, reason, &message);
    } else if report.set(PERMISSIONS_COMPLETE, false, reason, &message) {
        report.notes.push(Note::warning(reason, message));
    }
}

/// Sets the condition Copied.
fn report_copy(
    report: &mut Report,
    name: &str,
    fault: Option<&Fault>,
    copied: Option<&Result<(), Cause>>,
) {
    match (fault, copied) {
        (Some(fault), _)
            if [hub::SUPERSEDED, hub::NOT_RECOVERED, hub::NEWER_FORMAT].contains(&fault.reason) =>
        {
            report.set(COPIED, false, fault.reason, &fault.cause.to_string());
        }
        (_, None) => {}
        (Some(_), _) => {
            let message = "The hub's copy is not updated while the cluster is not Ready.";
            report.set(COPIED, false, NOT_COPIED, message);
        }
        (None, Some(Ok(()))) => {
            report.set(
                COPIED,
                true,
                COPIED,
                "The site and its buckets have the hub's copy.",
            );
        }
        (None, Some(Err(why))) => {
            let problem = Problem::new(
                format!("The hub's copy for cluster {name} is not written"),
                why,
            );
            let message = problem
                .advise("If the hub is lost, it may be rebuilt from an outdated copy, or from none")
                .to_string();
            if report.set(COPIED, false, NOT_COPIED, &message) {
                report.notes.push(Note::warning(NOT_COPIED, message));
            }
        }
    }
}

/// The fault of a cluster that this hub must leave alone.
pub fn refused(name: &str, refusal: hub::Refusal) -> Fault {
    Fault::new(refusal.reason(), refusal.problem(name).to_string())
}

fn credential_of(cluster: &Cluster) -> Credential {
    let name = meta::name(&cluster.metadata);
    Credential {
        site: name.into(),
        stored_in: match &cluster.spec.kube_config_secret_ref {
            Some(secret) => format!("Testudo's Secret {}", secret.name),
            None => format!("the spec of Testudo's Cluster {name}"),
        },
        renew: format!("kubectl dr renew testudo --site {name}"),
        grant: format!("kubectl --context {name} apply -f charts/testudo-access.yaml"),
    }
}

/// The fault of a cluster whose probe failed.
pub fn probe_failed(cluster: &Cluster, cause: Cause) -> Fault {
    let (name, kind) = (meta::name(&cluster.metadata), cause.kind);
    let message = match credential::rejection(&cause) {
        Some(reason) => credential_of(cluster).rejected(reason, cause),
        None => Problem::new(format!("Cluster {name} is unreachable"), cause)
            .advise("Check that it is up, and the address in its kubeconfig")
            .run("")
            .into(),
    };
    let reason = match kind {
        CauseKind::InvalidCertificate => CERTIFICATE_INVALID,
        _ => CLIENT_ERROR,
    };
    Fault::new(reason, Cause::new(kind, message))
}

/// Ready has one reason for an unreachable cluster and for a rejected credential. This tells them apart.
fn report_credential(
    status: &mut ClusterStatus,
    cluster: &Cluster,
    seen: &Observed,
    now: Timestamp,
) {
    let rejection = match &seen.probed {
        Err(fault) if [CLIENT_ERROR, CERTIFICATE_INVALID].contains(&fault.reason) => {
            credential::rejection(&fault.cause)
        }
        // It has responded, and denied a request in Velero's namespace.
        Ok(_) if status.reason.as_deref() == Some(CLIENT_ERROR) => {
            Some(credential::INSUFFICIENT_PERMISSIONS)
        }
        _ => None,
    };
    let problem = rejection.zip(status.message.clone());
    let problem = problem.or_else(|| credential_of(cluster).problem(None, seen.token_expires, now));
    let (all, generation) = (&mut status.conditions, cluster.metadata.generation);
    credential::report(all, credential::CONDITION, problem, generation, now);
}

/// The status of a cluster. `users` keep it from being deleted.
pub fn decide(
    cluster: &Cluster,
    seen: &Observed,
    install: Option<&Decision>,
    users: &[String],
    now: Timestamp,
) -> (ClusterStatus, Vec<Note>) {
    let name = meta::name(&cluster.metadata);
    let before = cluster.status.clone().unwrap_or_default();
    let mut status = before.clone();
    let mut report = Report::new(&mut status.conditions, &cluster.metadata, now);
    let expiry = |at| credential_of(cluster).expiring(at, now).unwrap_or_default();
    let fault = match (&seen.probed, seen.token_expires) {
        // An expired token must not hide that the site is lost.
        (Err(fault), Some(at)) if at <= now && fault.cause.kind != CauseKind::Unreachable => {
            Some(Fault::new("TokenExpired", expiry(at)))
        }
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
            report_permissions(&mut report, name, probed);
            report.warn(CLASSES_MISSING, probed.missing_classes(name));
            probed.fault(name, status.velero_version.as_deref(), install)
        }
    };
    let phase = match &fault {
        None => ClusterPhase::Ready,
        Some(fault)
            if [VERSION_PENDING, State::Installing.condition().1].contains(&fault.reason) =>
        {
            ClusterPhase::Pending
        }
        Some(_) => ClusterPhase::NotReady,
    };
    report.ready(
        fault.as_ref(),
        "The cluster is reachable and Velero is running.",
    );
    report_copy(&mut report, name, fault.as_ref(), seen.copied.as_ref());
    let untested = status
        .velero_version
        .as_ref()
        .filter(|v| location::version(v).is_none_or(|v| v >= KNOWN.end));
    report.warn(
        "VeleroVersionUntested",
        untested.map(|v| {
            format!(
                "Velero {v} is untested (1.14 to 1.18 are supported). Run a drill before you rely on it."
            )
        }),
    );
    report.warn(
        "VeleroVersionLimited",
        status.velero_version.as_deref().and_then(limits),
    );
    report.warn(
        "TokenExpiring",
        seen.token_expires
            .filter(|at| at.duration_since(now) < EXPIRY_NOTICE)
            .map(expiry),
    );
    report.warn("DeletionBlocked", deletion_blocked(users));
    report.notes.retain(|note| note.reason != VERSION_PENDING);
    report_installation(&mut report, install);
    let notes = report.notes;

    status.status = Some(phase);
    status.velero_install_ignored &= cluster.spec.velero_install.is_some();
    status.endpoint = seen.endpoint.clone().or(status.endpoint);
    status.token_expiration = seen.token_expires.map(Time);
    status.ready_timestamp = fault
        .is_none()
        .then(|| before.ready_timestamp.clone().unwrap_or(Time(now)));
    (status.reason, status.message) = fault.map(|f| (f.reason.into(), f.cause.into())).unzip();
    report_credential(&mut status, cluster, seen, now);
    status.observed_generation = cluster.metadata.generation;
    if status != before {
        status.last_check_time = Some(Time(now));
    }
    (status, notes)
}

#[cfg(test)]
mod tests {
    use farshore_common::conditions;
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
            velero_version: Some("v1.18.1".into()),
            namespace: "velero".into(),
            ..Probe::default()
        };
        change(&mut probed);
        let seen = Observed {
            copied: None,
            endpoint: None,
            token_expires: None,
            probed: Ok(probed),
        };
        decide(
            &Cluster::new("east", Default::default()),
            &seen,
            None,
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
            reason(|a| a.velero_version = Some("v1.13.2".into())),
            "VeleroVersionIncompatible"
        );
    }

    #[test]
    fn an_older_velero_is_ready_and_its_limits_are_named() {
        let versions = [
            ("v1.14.1-OADP", 5),
            ("v1.15.0", 5),
            ("v1.15.1", 4),
            ("v1.16.2", 3),
            ("v1.17.0", 2),
            ("v1.18.0", 1),
            ("v1.18.1", 0),
        ];
        for (version, limits) in versions {
            let status = status_with(|a| a.velero_version = Some(version.into()));
            assert_eq!(status.reason, None, "{version}");
            let condition = conditions::get(&status.conditions, "VeleroVersionLimited");
            let named = condition.map_or(0, |c| c.message.matches("Before").count());
            assert_eq!(named, limits, "{version}");
        }
    }

    #[test]
    fn a_velero_that_is_not_found_names_the_field_for_its_namespace() {
        let changes: [fn(&mut Probe); 5] = [
            |_| {},
            |a| a.discovery = Value::Null,
            |a| a.denied = Some("forbidden".into()),
            |a| a.others = vec![ObjectRef::new("Deployment", "openshift-adp", "velero")],
            |a| a.others = vec![ObjectRef::new("Deployment", "backup", "my-velero")],
        ];
        for change in changes {
            let status = status_with(|a| {
                a.server = Value::Null;
                change(a);
            });
            let message = status.message.unwrap();
            assert!(message.contains("spec.veleroNamespace"), "{message}");
        }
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

    #[test]
    fn a_rejected_credential_is_told_from_a_lost_site_and_ready_keeps_its_reason() {
        let (cluster, now) = (
            Cluster::new("east", Default::default()),
            Timestamp::UNIX_EPOCH,
        );
        for (kind, token_expires, ready, problem) in [
            (CauseKind::Unreachable, None, CLIENT_ERROR, None),
            (
                CauseKind::Unreachable,
                Some(now),
                CLIENT_ERROR,
                Some("Expiring"),
            ),
            (
                CauseKind::Unauthorized,
                None,
                CLIENT_ERROR,
                Some("AuthenticationFailed"),
            ),
            (
                CauseKind::Unauthorized,
                Some(now),
                "TokenExpired",
                Some("AuthenticationFailed"),
            ),
            (
                CauseKind::Forbidden,
                None,
                CLIENT_ERROR,
                Some("InsufficientPermissions"),
            ),
        ] {
            let seen = Observed {
                copied: None,
                endpoint: None,
                token_expires,
                probed: Err(probe_failed(&cluster, Cause::new(kind, "why"))),
            };
            let (status, _) = decide(&cluster, &seen, None, &[], now);
            let found = conditions::get(&status.conditions, credential::CONDITION);
            assert_eq!(status.reason.as_deref(), Some(ready));
            assert_eq!(found.map(|it| &*it.reason), problem);
            assert!(found.is_none_or(|it| it.message.contains(" Run: kubectl ")));
        }
    }
}
