//! Installs and upgrades Velero on a workload cluster.
//!
//! The order is: the account, then a Job that applies the CRDs, then the server and the node agent. Nothing here
//! uninstalls, and nothing is written to a cluster that has somebody else's Velero.

pub mod manifests;
#[cfg(test)]
mod tests;

use farshore_common::conditions::Truth;
use farshore_common::object::{self, items, text, true_condition};
use farshore_common::projection::Pod;
use farshore_common::text::shell;
use farshore_common::{Cause, CauseKind, ObjectRef, Problem, Seen, meta, words};
use farshore_testudo_api::cluster::Cluster;
use farshore_testudo_api::velero;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use self::manifests::{CRD_JOB, Manifests, PLUGIN_VERSION, PULL_SECRET, VERSION};
use self::manifests::{images, is_applied, is_job_of, is_ours};
use super::kinds::{self, Kind};
use super::location::version;

/// How long the Job may take, with the pulls of its images.
const JOB_TIMEOUT: SignedDuration = SignedDuration::from_mins(15);
/// How long a Job that has ended without the CRDs is kept before it is repeated.
const JOB_RETRY: SignedDuration = SignedDuration::from_mins(5);

/// What is known of a reachable cluster.
#[derive(Clone, Debug)]
pub struct Observed {
    /// Velero's namespace.
    pub namespace: String,
    /// Deployment `velero`, or null.
    pub server: Value,
    /// DaemonSet `node-agent`, or null.
    pub agents: Value,
    /// Whether Velero's kinds are served.
    pub has_crds: bool,
    /// Whether OADP's are. Its operator owns Velero's CRDs, even while it runs no server.
    pub has_oadp: bool,
    /// Other Deployments that run Velero. Read when there is no server, and for [`Self::changes_crds`].
    pub others: Vec<ObjectRef>,
    /// Read only if [`Self::is_foreign`] is not so, because that takes the installer's permissions.
    pub parts: Seen<Parts>,
}

/// The other objects of an installation, null where absent, and what it depends on.
#[derive(Clone, Default)]
pub struct Parts {
    /// Whether the namespace exists.
    pub has_namespace: bool,
    /// The ServiceAccount.
    pub account: Value,
    /// Its ClusterRoleBinding.
    pub binding: Value,
    /// The Job that applies the CRDs.
    pub job: Value,
    /// The pods of that Job, while it runs.
    pub job_pods: Vec<Pod>,
    /// The copy of the registry's credential.
    pub pull_secret: Value,
    /// That credential on the hub, in base64.
    pub credential: Option<String>,
    /// Another Cluster with `veleroInstall` that the installation follows.
    pub other_owner: Option<String>,
    /// What a restart of Velero would interrupt, as `Kind name`.
    pub running: Vec<String>,
}

/// Shows no credential.
impl std::fmt::Debug for Parts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Parts").finish_non_exhaustive()
    }
}

/// A write to the workload cluster.
#[derive(Clone, PartialEq)]
pub enum Step {
    /// Creates an object unless it exists.
    Create(Value),
    /// Applies a manifest.
    Apply(Value),
    /// Deletes an object of Velero's namespace.
    Delete(Kind, &'static str),
}

/// The state of an installation, which is the reason of the condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It is as the operator installs it.
    UpToDate,
    /// It is being changed.
    Installing,
    /// A change waits for Backups, Restores or operations.
    WaitingForIdle,
    /// The operator did not install it.
    InstalledByOthers,
    /// A change could be a downgrade.
    NewerVersion,
    /// The Cluster has `status.veleroInstallIgnored`.
    NotEnabled,
    /// The credential lacks the installer's permissions.
    PermissionDenied,
    /// A request or the Job failed.
    Failed,
    /// The cluster could not be read.
    ClusterUnavailable,
}

impl State {
    /// The status and the reason of the condition.
    pub fn condition(self) -> (Truth, &'static str) {
        match self {
            Self::UpToDate => (Truth::True, "UpToDate"),
            Self::Installing => (Truth::True, "Installing"),
            Self::WaitingForIdle => (Truth::True, "WaitingForIdle"),
            Self::InstalledByOthers => (Truth::False, "InstalledByOthers"),
            Self::NewerVersion => (Truth::False, "NewerVersion"),
            Self::NotEnabled => (Truth::False, "NotEnabled"),
            Self::PermissionDenied => (Truth::False, "PermissionDenied"),
            Self::Failed => (Truth::False, "InstallVeleroFailed"),
            Self::ClusterUnavailable => (Truth::Unknown, "ClusterUnavailable"),
        }
    }

    /// Whether the operator is at work on it, or tries to be.
    pub fn is_unsettled(self) -> bool {
        matches!(
            self,
            Self::Installing | Self::WaitingForIdle | Self::PermissionDenied | Self::Failed
        )
    }
}

/// What to report and to write.
#[derive(Clone)]
pub struct Decision {
    /// The state.
    pub state: State,
    /// The message of the condition.
    pub message: String,
    /// The writes, in order.
    pub steps: Vec<Step>,
}

impl Decision {
    fn with(mut self, steps: impl IntoIterator<Item = Step>) -> Self {
        self.steps.extend(steps);
        self
    }
}

fn report(state: State, message: impl Into<String>) -> Decision {
    Decision {
        state,
        message: message.into(),
        steps: Vec::new(),
    }
}

/// Whether a Cluster asks for an installation.
pub fn is_enabled(cluster: &Cluster) -> bool {
    let is_ignored = cluster
        .status
        .as_ref()
        .is_some_and(|it| it.velero_install_ignored);
    cluster.spec.velero_install.is_some() && !is_ignored
}

/// Whether a Deployment runs a Velero server, under whatever name.
pub fn runs_velero(deployment: &Value) -> bool {
    let mut containers = items(&deployment["spec"]["template"]["spec"]["containers"]);
    object::name(deployment) == manifests::SERVER
        || containers.any(|c| c["command"][0] == "/velero" && c["args"][0] == "server")
}

/// Whether a restart of Velero would interrupt a Backup or Restore.
pub fn is_running(backup_or_restore: &Value) -> bool {
    let phase = object::phase(backup_or_restore);
    !velero::has_ended(phase) && phase != "Deleting"
}

impl Observed {
    /// What shows that Velero is somebody else's.
    fn foreign(&self) -> Option<String> {
        let mut workloads = [&self.server, &self.agents].into_iter();
        if let Some(found) = workloads.find(|w| !w.is_null() && !is_ours(w)) {
            let (kind, path) = (text(&found["kind"]), object::path(found));
            return Some(format!("Testudo did not install {kind} {path}"));
        }
        let other = self.others.first().map(|o| format!("{o} runs Velero"));
        other.or_else(|| self.has_oadp.then(|| "OADP is installed".into()))
    }

    /// Whether the cluster has a Velero that the operator did not install.
    pub fn is_foreign(&self) -> bool {
        self.foreign().is_some()
    }

    /// Whether the CRDs are about to be applied, which would concern every Velero of the cluster.
    pub fn changes_crds(&self, cluster: &Cluster) -> bool {
        let parts = self.parts.present().zip(self.manifests(cluster));
        parts.is_some_and(|(parts, wanted)| {
            !self.has_crds
                || !is_job_of(&parts.job, &wanted.crd_job())
                || true_condition(&parts.job, "Complete").is_none()
        })
    }

    fn manifests<'a>(&'a self, cluster: &'a Cluster) -> Option<Manifests<'a>> {
        Some(Manifests {
            cluster: meta::name(&cluster.metadata),
            namespace: &self.namespace,
            spec: cluster.spec.velero_install.as_ref()?,
        })
    }

    /// An image that must not be replaced, because it is newer than the operator's or may be.
    fn newer_image<'a>(&'a self, cluster: &Cluster, job: &'a Value) -> Option<&'a str> {
        let version_of = |image: &str| {
            let tagged = image.split('@').next()?.rsplit_once(':');
            tagged.and_then(|(_, tag)| version(tag)).or_else(|| {
                let status = cluster.status.as_ref()?;
                let reported = status.velero_version.as_deref()?;
                version(reported).filter(|_| status.velero_image.as_deref() == Some(image))
            })
        };
        let mut all = [&self.server, &self.agents, job]
            .into_iter()
            .flat_map(images);
        let newer =
            all.find(|(image, ours)| version_of(image).is_none_or(|v| Some(v) > version(ours)));
        newer.map(|(image, _)| image)
    }
}

/// The decision for a Cluster; None without `veleroInstall`. `seen` is None if the cluster is unavailable, and `failed` is
/// why the last steps failed.
pub fn decide(
    cluster: &Cluster,
    seen: Option<&Observed>,
    failed: Option<&Cause>,
    now: Timestamp,
) -> Option<Decision> {
    cluster.spec.velero_install.as_ref()?;
    let name = meta::name(&cluster.metadata);
    if !is_enabled(cluster) {
        let message = format!(
            r#"Velero is not installed or upgraded, because spec.veleroInstall may have been set when it had no effect. Remove the field. Setting it again installs Velero. Run: kubectl patch clusters.testudo.softcdata.com {} --type=merge -p '{{"spec":{{"veleroInstall":null}}}}'"#,
            shell(name)
        );
        return Some(report(State::NotEnabled, message));
    }
    let unavailable = || report(State::ClusterUnavailable, "The cluster could not be read.");
    let Some(seen) = seen else {
        return Some(unavailable());
    };
    let left_alone = |why: String| {
        let problem = Problem::new(format!("Velero on {name} is left as it is"), why);
        report(State::InstalledByOthers, problem)
    };
    if let Some(why) = seen.foreign() {
        return Some(left_alone(why));
    }
    let wanted = seen.manifests(cluster)?;
    let parts = match &seen.parts {
        Seen::Present(parts) => parts,
        Seen::Unknown(cause) => return Some(refused(&wanted, cause)),
        Seen::Absent => return Some(unavailable()),
    };
    if let Some(owner) = &parts.other_owner {
        return Some(left_alone(format!(
            "it follows the veleroInstall of Cluster {owner}"
        )));
    }
    if let Some(image) = seen.newer_image(cluster, &parts.job) {
        let message = format!(
            "Velero on {name} is left as it is: image {image} may be newer than Velero {VERSION} with the AWS plugin {PLUGIN_VERSION}. To return to those, delete the workload that has the image."
        );
        return Some(report(State::NewerVersion, message));
    }
    let mut decision = advance(&wanted, seen, parts, now);
    decision.steps.splice(0..0, prerequisites(&wanted, parts));
    if let Some(cause) = failed.filter(|_| !decision.steps.is_empty()) {
        decision = refused(&wanted, cause).with(decision.steps);
    }
    Some(decision)
}

fn cannot_install(wanted: &Manifests<'_>, cause: impl Into<Cause>) -> Problem {
    let fact = format!(
        "Velero cannot be installed or upgraded on {}",
        wanted.cluster
    );
    Problem::new(fact, cause)
}

fn refused(wanted: &Manifests<'_>, cause: &Cause) -> Decision {
    let problem = cannot_install(wanted, cause);
    if cause.kind != CauseKind::Forbidden {
        return report(State::Failed, problem);
    }
    let advice = format!(
        "Create the namespace {} if it is missing. The next command makes Testudo a cluster administrator",
        wanted.namespace
    );
    let command = grant(
        "testudo-velero-installer.yaml",
        wanted.cluster,
        wanted.namespace,
    );
    report(State::PermissionDenied, problem.advise(advice).run(command))
}

/// The command that applies a manifest of `charts/` for Velero in this namespace.
pub(crate) fn grant(file: &str, cluster: &str, namespace: &str) -> String {
    let apply = format!("kubectl --context {} apply -f", shell(cluster));
    match namespace {
        velero::NAMESPACE => format!("{apply} charts/{file}"),
        other => {
            format!("sed 's/namespace: velero$/namespace: {other}/' charts/{file} | {apply} -")
        }
    }
}

/// The writes that interrupt nothing.
fn prerequisites(wanted: &Manifests<'_>, parts: &Parts) -> Vec<Step> {
    let mut steps =
        Vec::from_iter((!parts.has_namespace).then(|| Step::Create(wanted.namespace())));
    let mut objects = vec![
        (&parts.account, wanted.account()),
        (&parts.binding, wanted.binding()),
    ];
    match &parts.credential {
        Some(credential) => objects.push((&parts.pull_secret, wanted.pull_secret(credential))),
        None if is_ours(&parts.pull_secret) => steps.push(Step::Delete(kinds::SECRET, PULL_SECRET)),
        None => {}
    }
    objects.retain(|(live, manifest)| !is_applied(live, manifest));
    steps.extend(
        objects
            .into_iter()
            .map(|(_, manifest)| Step::Apply(manifest)),
    );
    steps
}

/// The CRDs, and then the workloads.
fn advance(wanted: &Manifests<'_>, seen: &Observed, parts: &Parts, now: Timestamp) -> Decision {
    // Without a server nothing runs, whatever the phases are, and nothing would ever end.
    let is_up = seen.server["status"]["readyReplicas"].as_i64() > Some(0);
    let is_busy = is_up && !parts.running.is_empty();
    let waiting = || {
        let running = words::list(&parts.running);
        report(
            State::WaitingForIdle,
            format!("A change of Velero waits for {running}."),
        )
    };
    if let Some(decision) = apply_crds(wanted, seen, parts, now) {
        return if is_busy && !decision.steps.is_empty() {
            waiting()
        } else {
            decision
        };
    }
    let mut workloads = vec![
        (&seen.server, wanted.server()),
        (&seen.agents, wanted.node_agent()),
    ];
    workloads.retain(|(live, manifest)| !is_applied(live, manifest));
    if workloads.is_empty() {
        let message =
            format!("Testudo has installed Velero {VERSION} with the AWS plugin {PLUGIN_VERSION}.");
        return report(State::UpToDate, message);
    }
    // A missing node agent is created at once: the running Backup may be waiting for it.
    workloads.retain(|(live, _)| !is_busy || live.is_null());
    if workloads.is_empty() {
        return waiting();
    }
    let steps = workloads.into_iter().map(|(_, m)| Step::Apply(m));
    report(State::Installing, format!("Starting Velero {VERSION}.")).with(steps)
}

/// None when the CRDs are those of the wanted image.
fn apply_crds(
    wanted: &Manifests<'_>,
    seen: &Observed,
    parts: &Parts,
    now: Timestamp,
) -> Option<Decision> {
    let job = ObjectRef::new("Job", wanted.namespace, CRD_JOB).on(wanted.cluster);
    let progress = format!("Applying the CRDs of Velero {VERSION}, with {job}.");
    let applying = |step: Option<Step>| report(State::Installing, &progress).with(step);
    let delete = Step::Delete(kinds::JOB, CRD_JOB);
    let mut manifest = wanted.crd_job();
    if parts.job.is_null() {
        manifest["spec"]["activeDeadlineSeconds"] = JOB_TIMEOUT.as_secs().into();
        return Some(applying(Some(Step::Create(manifest))));
    }
    if !is_job_of(&parts.job, &manifest) {
        return Some(applying(Some(delete)));
    }
    let retry = |condition: &Value| {
        let at = text(&condition["lastTransitionTime"]).parse::<Timestamp>();
        at.map_or(true, |at| now.duration_since(at) >= JOB_RETRY)
            .then(|| delete.clone())
    };
    if let Some(complete) = true_condition(&parts.job, "Complete") {
        return (!seen.has_crds).then(|| applying(retry(complete)));
    }
    if let Some(failure) = true_condition(&parts.job, "Failed") {
        let cause = Cause::of(job, format!("failed ({})", text(&failure["reason"])));
        let problem = cannot_install(wanted, cause).advise("It is repeated after five minutes");
        return Some(report(State::Failed, problem).with(retry(failure)));
    }
    let Some(image) = parts.job_pods.iter().find_map(Pod::unpulled_image) else {
        return Some(applying(None));
    };
    let cause = Cause::of(job, format!("cannot pull the image {image}"));
    let advice = "Check imageRegistry and registryCredentialSecretRef in spec.veleroInstall";
    Some(report(
        State::Failed,
        cannot_install(wanted, cause).advise(advice),
    ))
}
