//! Where an application runs, and how it gets to the other cluster.
//!
//! One record decides everything else: `status.primary`, the cluster that was promoted last and how far it is. `settle` makes
//! both VRGs and the placement follow it. `deploy`, `failover` and `relocate` only decide when it may change, the last two
//! behind the `gate` of a global group; `recover` finds it again after the loss of the hub.
//!
//! ```text
//!              ready: place it               relocate: stop it
//! Promoting ───────────────────► Placed ─────────────────────► Vacating
//!     ▲                            │ failover                     │ both clusters are secondary
//!     └────── the other cluster ◄──┴──────────────────────────────┘
//! ```
//!
//! The status is written before the steps, so whatever dies, the next decision goes on from the record.

mod checks;
mod delete;
mod deploy;
mod failover;
mod gate;
mod placement;
mod protected;
mod recover;
mod relocate;
mod settle;
mod site;
#[cfg(test)]
mod tests;
mod wish;

use std::sync::Arc;
use std::time::Duration;

use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::words::Wait;
use farshore_common::{Note, status_differs};
use farshore_ramen_api::conditions::{AVAILABLE, PEER_READY, PROTECTED, STALLED};
use farshore_ramen_api::config::RamenConfig;
use farshore_ramen_api::drpc::{DRPlacementControlStatus, Phase, Primary, Progression, Stage};
use farshore_ramen_api::meta::{annotations, labels};
use farshore_ramen_api::{Action, DRPlacementControl, DRPolicy, VolumeReplicationGroup};
pub use gate::Peer;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
pub use placement::Placement;
use serde_json::Value;
pub use site::Site;

use super::report::Report;
use super::stored::Stores;
use super::{Write, annotation, label, place};

/// After so long an action is called stalled. It is not given up: half a move is worse than a slow one.
const DEADLINE: SignedDuration = SignedDuration::from_mins(10);
/// Time between two looks while nothing is under way; watches tell of changes.
const AT_REST: Duration = Duration::from_mins(10);
/// The same during an action.
const POLL: Duration = Duration::from_secs(30);

/// What the decision needs. Its methods say which of the later fields must be read.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The DRPC.
    pub drpc: DRPlacementControl,
    /// The hub's settings.
    pub config: RamenConfig,
    /// Its DRPolicy.
    pub policy: Option<DRPolicy>,
    /// Its placement.
    pub placement: Placement,
    /// Argo CD's ApplicationSets, until [`Self::namespace`] is known.
    pub application_sets: Vec<Value>,
    /// Until it is deployed: the DRPCs that could protect the same namespace, each with the clusters of its policy.
    pub neighbours: Vec<(DRPlacementControl, Vec<String>)>,
    /// The policy's clusters, once [`Self::namespace`] is known.
    pub sites: Vec<Site>,
    /// Its VRG in each store, if [`Self::reads_stores`].
    pub stores: Stores,
    /// The DRPCs of [`Self::asks_group`].
    pub peers: Arc<Vec<Peer>>,
    /// Why the steps of the last decision failed.
    pub trouble: Option<String>,
}

/// One thing to do.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Adds the DRPC's finalizer.
    Hold,
    /// Removes it.
    LetGo,
    /// Merges this into the DRPC's metadata.
    Mark(Value),
    /// Deletes the DRPC.
    Delete,
    /// Writes the placement.
    Write(Write),
    /// Makes a namespace on a cluster. It is never deleted.
    Namespace {
        /// The cluster.
        cluster: String,
        /// The namespace.
        name: String,
    },
    /// Tells a cluster that its VRG shall be this.
    Send(String, Box<VolumeReplicationGroup>),
    /// Deletes a cluster's VRG.
    Withdraw(String),
    /// Removes what the hub kept for talking to a cluster about this application.
    Forget(String),
}

/// What follows.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The status, to be written first.
    pub status: DRPlacementControlStatus,
    /// What to do then, in order.
    pub steps: Vec<Step>,
    /// Events.
    pub notes: Vec<Note>,
    /// When to look again at the latest.
    pub again: Duration,
}

impl Observed {
    fn status(&self) -> Option<&DRPlacementControlStatus> {
        self.drpc.status.as_ref()
    }

    fn primary(&self) -> Option<&Primary> {
        self.status()?.primary.as_ref()
    }

    /// The namespace of its VRGs, once that is settled.
    pub fn namespace(&self) -> Option<&str> {
        let used = self
            .status()
            .and_then(|status| status.resource_conditions.as_ref())
            .map(|vrg| vrg.resource_meta.namespace.as_str());
        used.or(Some(annotation(
            &self.drpc.metadata,
            annotations::APP_NAMESPACE,
        )))
        .filter(|name| !name.is_empty())
    }

    /// The namespaces of its PVCs and its VRGs.
    pub fn namespaces(&self) -> Vec<&str> {
        self.namespace()
            .into_iter()
            .chain(
                self.drpc
                    .spec
                    .protected_namespaces
                    .iter()
                    .map(String::as_str),
            )
            .collect()
    }

    /// The global group that it is a member of.
    pub fn group(&self) -> Option<&str> {
        Some(label(&self.drpc.metadata, labels::GLOBAL_VGR)).filter(|name| !name.is_empty())
    }

    /// The global group whose members the decision needs, once the sites are read.
    pub fn asks_group(&self) -> Option<String> {
        match self.group() {
            None => deploy::prospect(self),
            Some(group) => (recover::is_needed(self)
                || self
                    .primary()
                    .is_some_and(|primary| self.moves_from(primary)))
            .then(|| group.into()),
        }
    }

    /// Whether the stores must be read, once the sites are.
    pub fn reads_stores(&self) -> bool {
        recover::is_needed(self)
            && self
                .sites
                .iter()
                .any(|site| site.view.unknown().is_some() && !site.pending)
    }

    /// Whether the spec asks for something else than what the record leads to.
    fn moves_from(&self, primary: &Primary) -> bool {
        let spec = &self.drpc.spec;
        primary.stage == Stage::Vacating
            || (spec.action.is_some() && (spec.dry_run || spec.target() != primary.cluster))
    }

    fn site(&self, name: &str) -> Option<&Site> {
        self.sites.iter().find(|site| site.name == name)
    }

    /// The site of this name and the other.
    fn pair(&self, name: &str) -> Option<(&Site, &Site)> {
        self.site(name)
            .zip(self.sites.iter().find(|site| site.name != name))
    }

    /// A kubectl command about the DRPC.
    fn kubectl(&self, verb: &str, rest: &str) -> String {
        let (namespace, name) = place(&self.drpc.metadata);
        format!("kubectl -n {namespace} {verb} drpc {name} {rest}")
            .trim_end()
            .into()
    }

    /// The command that changes its spec.
    fn set_action(&self, action: Action, cluster: &str) -> String {
        let field = if action == Action::Failover {
            "failoverCluster"
        } else {
            "preferredCluster"
        };
        self.kubectl(
            "patch",
            &format!(
                r#"--type=merge -p '{{"spec":{{"action":"{action}","{field}":"{cluster}"}}}}'"#
            ),
        )
    }

    /// Whether a person takes this cluster's copy as it is.
    fn accepts_loss_on(&self, cluster: &str) -> bool {
        annotation(&self.drpc.metadata, annotations::ACCEPT_DATA_LOSS) == cluster
    }

    fn accept_loss_on(&self, cluster: &str) -> String {
        format!(
            "Take that copy as it is with: {}",
            self.kubectl(
                "annotate",
                &format!("{}={cluster}", annotations::ACCEPT_DATA_LOSS)
            )
        )
    }
}

/// Whether a DRPC's VRGs, when deleted, go without waiting for their global group.
pub fn leaves_group(drpc: &DRPlacementControl) -> bool {
    annotation(&drpc.metadata, annotations::LEAVE_GLOBAL_GROUP) == "true"
        || drpc
            .status
            .as_ref()
            .is_some_and(|status| !status.refused_by_group.is_empty())
}

/// `Failover to west`, or `no action`.
pub fn wish_in_words(action: Option<Action>, target: &str) -> String {
    action.map_or("no action".into(), |action| format!("{action} to {target}"))
}

/// Why the application is not available where the spec wants it.
struct Blocked {
    phase: Phase,
    progression: Option<Progression>,
    /// Reason of the condition Available.
    reason: &'static str,
    wait: Wait<'static>,
}

type Outcome<T = ()> = Result<T, Box<Blocked>>;

/// A wait that has lasted as long as the action.
fn wait(
    what: impl Into<String>,
    by: impl Into<String>,
    next: &'static str,
    command: impl Into<String>,
) -> Wait<'static> {
    Wait {
        what: what.into(),
        by: by.into(),
        since: None,
        next,
        command: command.into(),
    }
}

/// The action is at this step, and goes on by itself.
fn at<T>(phase: Phase, progression: Progression, wait: Wait<'static>) -> Outcome<T> {
    Err(Box::new(Blocked {
        phase,
        progression: Some(progression),
        reason: phase.as_str(),
        wait,
    }))
}

/// The action has not begun, for this reason.
fn refused<T>(reason: &'static str, wait: Wait<'static>) -> Outcome<T> {
    Err(Box::new(Blocked {
        phase: Phase::Initiating,
        progression: None,
        reason,
        wait,
    }))
}

/// A decision in the making.
struct Pass<'a> {
    o: &'a Observed,
    status: DRPlacementControlStatus,
    report: Report,
    steps: Vec<Step>,
    notes: Vec<Note>,
}

impl Pass<'_> {
    /// Begins a new epoch. It is the time, so that it also exceeds those of a lost hub or an earlier DRPC.
    fn promote(&mut self, cluster: &str, action: Option<Action>) {
        let known = self
            .status
            .primary
            .as_ref()
            .map_or(0, |primary| primary.epoch)
            .max(recover::latest_epoch(self.o));
        let epoch = known.saturating_add(1).max(self.report.now.as_second());
        self.status.primary = Some(Primary {
            cluster: cluster.into(),
            epoch,
            action,
            stage: Stage::Promoting,
        });
        self.reopen();
    }

    /// The record has changed, so an action that an older one took for complete is not.
    fn reopen(&mut self) {
        if !std::mem::take(&mut self.status.action_duration).is_empty() {
            self.status.action_start_time = Some(Time(whole_second(self.report.now)));
        }
    }

    /// The cluster that has the application's newest data.
    fn last_placed(&self) -> &str {
        self.status
            .preferred_decision
            .as_ref()
            .map_or("", |decision| &decision.cluster_name)
    }
}

/// Decides.
pub fn decide(o: &Observed, now: Timestamp) -> Decision {
    let (spec, old) = (&o.drpc.spec, o.drpc.status.clone().unwrap_or_default());
    let report = Report::new(&old.conditions, o.drpc.metadata.generation, now);
    let mut pass = Pass {
        o,
        status: old.clone(),
        report,
        steps: Vec::new(),
        notes: Vec::new(),
    };
    for type_ in [AVAILABLE, PEER_READY, PROTECTED] {
        pass.report.begin(
            type_,
            Truth::False,
            if type_ == PROTECTED {
                "Unknown"
            } else {
                "Initiating"
            },
            "Initialization",
        );
    }
    pass.report.unsupported(&[
        (
            "spec.kubeObjectProtection",
            spec.kube_object_protection.is_some(),
        ),
        ("spec.volSyncSpec", spec.vol_sync_spec.is_some()),
        (
            "spec.retainNamespaceSCCAcrossPeers",
            spec.retain_namespace_scc_across_peers,
        ),
    ]);
    start_clock(&mut pass);
    gate::forget_old(&mut pass);
    let outcome = if o.drpc.metadata.deletion_timestamp.is_some() {
        delete::run(&mut pass)
    } else {
        run(&mut pass)
    };
    if let Err(blocked) = outcome {
        // What goes wrong after an action has nothing to do with its start.
        let since = pass
            .status
            .action_start_time
            .as_ref()
            .map(|at| at.0)
            .filter(|_| pass.status.action_duration.is_empty());
        (pass.status.phase, pass.status.progression) = (Some(blocked.phase), blocked.progression);
        pass.report.wait(
            AVAILABLE,
            false,
            blocked.reason,
            Wait {
                since,
                ..blocked.wait
            },
            o.trouble.as_deref(),
        );
    }
    protected::tell(&mut pass);
    let completed = watch_clock(&mut pass);
    let Pass {
        mut status,
        report,
        steps,
        mut notes,
        ..
    } = pass;
    status.conditions = report.conditions;
    status.observed_generation = o.drpc.metadata.generation;
    if let (Some(phase), Some(available)) = (
        status.phase.filter(|_| status.phase != old.phase),
        conditions::get(&status.conditions, AVAILABLE),
    ) {
        notes.push(Note {
            warning: phase == Phase::WaitForUser,
            reason: format!("DRPC{phase}"),
            message: available.message.clone(),
        });
    }
    if status_differs(&old, &status) {
        status.last_update_time = Some(Time(whole_second(now)));
    }
    Decision {
        status,
        steps,
        notes,
        again: if completed { AT_REST } else { POLL },
    }
}

fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    checks::run(pass)?;
    recover::run(pass)?;
    deploy::join(pass)?;
    let moved = match (pass.status.primary.clone(), o.drpc.spec.action) {
        (None, _) => deploy::run(pass),
        (Some(primary), _) if !o.moves_from(&primary) => {
            gate::arrived(pass);
            Ok(())
        }
        (Some(primary), None) => relocate::interrupted(pass, &primary),
        (Some(_), Some(Action::Failover)) => failover::run(pass),
        (Some(primary), Some(Action::Relocate)) => relocate::run(pass, &primary),
    };
    // While an action waits, the one before it is carried to its end, and the application stays protected where it is.
    let settled = settle::run(pass);
    moved.and(settled)
}

fn start_clock(pass: &mut Pass) {
    let o = pass.o;
    let asked = match o.drpc.metadata.deletion_timestamp {
        Some(_) => "deletion".into(),
        None => wish_in_words(o.drpc.spec.action, o.drpc.spec.target()),
    };
    let idle = asked != "deletion" && o.primary().is_some_and(|primary| !o.moves_from(primary));
    if asked != pass.status.observed_action && !idle {
        pass.status.action_start_time = Some(Time(whole_second(pass.report.now)));
        pass.status.action_duration.clear();
    }
    pass.status.observed_action = asked;
}

/// Returns whether the action is complete.
fn watch_clock(pass: &mut Pass) -> bool {
    let now = whole_second(pass.report.now);
    let took = pass
        .status
        .action_start_time
        .as_ref()
        .map_or(SignedDuration::ZERO, |start| now.duration_since(start.0));
    let completed = pass.status.progression == Some(Progression::Completed);
    if completed && pass.status.action_duration.is_empty() {
        pass.status.action_duration = format!("{took:#}").replace(' ', "");
    }
    if !pass.status.action_duration.is_empty() || took < DEADLINE {
        pass.report.drop(STALLED);
        return completed;
    }
    let message = format!(
        "Not completed within {} minutes. It goes on; Available and PeerReady say what it waits for",
        DEADLINE.as_mins()
    );
    if !conditions::is_true(&pass.report.conditions, STALLED) {
        pass.notes.push(Note::warning("DeadlineExceeded", &message));
    }
    pass.report.say(STALLED, true, "DeadlineExceeded", message);
    false
}
