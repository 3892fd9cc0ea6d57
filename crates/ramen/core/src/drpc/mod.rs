//! The DRPC: deployment, failover and relocation of one application.
//!
//! One record decides everything else: `status.primary`, the cluster that was promoted last and how far it is. `converge` makes
//! both VRGs and the placement follow it. `deploy`, `failover` and `relocate` only decide when it may change, the last two
//! after the `consensus` of a global group; `recover` finds it again after the loss of the hub, and `rollback`
//! turns back a relocation that is withdrawn or has failed.
//!
//! ```text
//!              ready: place it               relocate: stop it
//! Promoting ───────────────────► Placed ─────────────────────► Vacating
//!     ▲                            │ failover                     │ both clusters are secondary
//!     └────── the other cluster ◄──┴──────────────────────────────┘
//! ```
//!
//! The status is written before the steps, so whatever dies, the next decision goes on from the record.

mod both_sites;
mod checks;
mod consensus;
mod consent;
mod converge;
mod delete;
mod deploy;
mod desired_vrg;
pub mod downtime;
mod failover;
mod gaps;
mod ignored;
mod last_action;
mod left_out;
mod namespaces;
mod objects;
mod placement;
mod protected;
mod recover;
mod recoverable;
mod relocate;
mod removed;
mod rollback;
mod site;
mod syncing;
#[cfg(test)]
mod tests;
mod underway;
mod unplaceable;
mod unreplicated;
mod volsync;
mod vrg_namespace;

use std::sync::Arc;
use std::time::Duration;

pub use consensus::Peer;
use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::converge::Write;
use farshore_common::meta::{self, annotation};
use farshore_common::progress::Timeout;
use farshore_common::text::{is_name, shell};
use farshore_common::{Cause, CauseKind, Note, Problem, status_differs};
use farshore_ramen_api::conditions::{
    AVAILABLE, CONSENT_NEEDED, PEER_READY, PROTECTED, READY_TO_MOVE, ROLLED_BACK, STALLED, SYNCING,
};
use farshore_ramen_api::config::RamenConfig;
use farshore_ramen_api::drpc::{
    DRPlacementControlStatus, Phase, PreferredDecision, Primary, Progression, Stage,
};
use farshore_ramen_api::meta::{annotations, labels};
use farshore_ramen_api::{Action, DRPlacementControl, DRPolicy, VolumeReplicationGroup};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
pub use namespaces::lacks_permission_to_label;
pub use placement::Placement;
pub use relocate::{is_removed_by_user, removal_notice};
use serde_json::Value;
pub use site::{Delivery, Namespace, Site};
pub use underway::is_under_way as is_relocating;

use super::report::{Report, holds, with_last_error};
use super::stored::Stores;

/// After so long without a sync, an action is called stalled. It continues: half an action is worse than a slow one.
const DEADLINE: SignedDuration = SignedDuration::from_mins(10);
/// After this time, the message of a routine step adds its cause and a command.
const SLOW: Duration = Duration::from_secs(10);
/// Time between two looks while nothing is under way; watches tell of changes.
const IDLE_INTERVAL: Duration = Duration::from_mins(10);
/// The same during an action.
const POLL: Duration = Duration::from_secs(30);

/// What the decision needs. Its methods say which of its fields must be read.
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
    /// Argo CD's ApplicationSets, if [`Self::reads_application_sets`].
    pub application_sets: Vec<Value>,
    /// If [`Self::reads_neighbours`]: the DRPCs that could protect the same namespace, each with the clusters of its policy.
    pub neighbours: Vec<(DRPlacementControl, Vec<String>)>,
    /// The policy's clusters, once [`Self::namespace`] is known.
    pub sites: Vec<Site>,
    /// Its VRG in each store, if [`Self::reads_stores`].
    pub stores: Stores,
    /// The DRPCs of [`Self::asks_group`].
    pub peers: Arc<Vec<Peer>>,
    /// All DRPCs of the hub, if [`Self::reads_all`].
    pub all: Vec<Arc<DRPlacementControl>>,
    /// Why the steps of the last decision failed.
    pub last_error: Option<Cause>,
}

/// One thing to do.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Adds the DRPC's finalizer.
    AddFinalizer,
    /// Removes it.
    RemoveFinalizer,
    /// Merges this into the DRPC's metadata.
    PatchMetadata(Value),
    /// Deletes the DRPC.
    Delete,
    /// Writes the placement.
    Write(Write),
    /// Makes a namespace on a cluster, or adds to its labels and annotations. It is never deleted.
    Namespace {
        /// The cluster.
        cluster: String,
        /// The namespace.
        name: String,
        /// Its labels and annotations.
        manifest: Value,
    },
    /// Creates this namespace on a cluster, with Ramen's label. One that exists stays as it is.
    CreateNamespace(String, String),
    /// Removes what the hub kept for talking to a cluster about a namespace.
    ForgetNamespace(String, String),
    /// Tells a cluster that its VRG shall be this.
    Send(String, Box<VolumeReplicationGroup>),
    /// Puts the hub's key for VolSync into this namespace of a cluster.
    SendKey {
        /// The cluster.
        cluster: String,
        /// The namespace of its operator.
        namespace: String,
    },
    /// Deletes a cluster's VRG.
    Withdraw(String),
    /// Removes what the hub kept for talking to a cluster about this application.
    CleanUp(String),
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
    pub requeue: Duration,
}

impl Decision {
    /// Whether it labels the DRPC as a member of a global group.
    pub fn joins_group(&self) -> bool {
        self.steps.iter().any(|step| {
            matches!(step, Step::PatchMetadata(marks) if marks["labels"][labels::GLOBAL_VGR].is_string())
        })
    }
}

impl Observed {
    fn status(&self) -> Option<&DRPlacementControlStatus> {
        self.drpc.status.as_ref()
    }

    /// Whether the status names a capture of the application's resources.
    fn has_capture(&self) -> bool {
        (self.status()).is_some_and(|status| status.last_kube_object_protection_time.is_some())
    }

    fn primary(&self) -> Option<&Primary> {
        self.drpc.primary()
    }

    /// The namespace of its VRGs, once that is settled.
    pub fn namespace(&self) -> Option<&str> {
        namespace_of(&self.drpc)
    }

    /// The error of the last steps, unless a site's view reports it or it concerns an optional feature.
    fn failure(&self) -> Option<&Cause> {
        self.last_error.as_ref().filter(|error| {
            error.kind != CauseKind::Unreachable && !lacks_permission_to_label(error)
        })
    }

    /// Whether its action is too young for the cause of a wait to be of interest.
    pub fn is_recent(&self, now: Timestamp) -> bool {
        self.status().is_some_and(|status| is_recent(status, now))
    }

    /// Whether it is being deleted, and has no failover to carry out first. The sites must be read.
    pub fn is_being_unprotected(&self) -> bool {
        self.drpc.metadata.deletion_timestamp.is_some() && !delete::fails_over_first(self)
    }

    /// The global group that it is a member of.
    pub fn group(&self) -> Option<&str> {
        self.drpc.global_group()
    }

    /// The global group whose members the decision needs, once the sites are read.
    pub fn asks_group(&self) -> Option<String> {
        match self.group() {
            None => deploy::expected_group(self),
            Some(group) => (recover::is_needed(self)
                || self.drpc.metadata.deletion_timestamp.is_some()
                || underway::is_under_way(&self.drpc)
                || self
                    .primary()
                    .is_some_and(|primary| self.moves_from(primary)))
            .then(|| group.into()),
        }
    }

    /// Whether a relocation has yet to fix its deadline, which allows for the syncs of other applications.
    pub fn reads_all(&self) -> bool {
        underway::is_under_way(&self.drpc)
            && self
                .status()
                .is_none_or(|status| status.rollback_time.is_none())
    }

    /// Whether the stores must be read, once the sites are.
    pub fn reads_stores(&self) -> bool {
        recover::is_needed(self) && self.sites.iter().any(Site::is_unreadable)
    }

    /// Whether the spec asks for something else than what the record leads to.
    fn moves_from(&self, primary: &Primary) -> bool {
        let spec = &self.drpc.spec;
        // The storage may need its maintenance mode to promote without the source.
        let forces = spec.action == Some(Action::Failover)
            && underway::is_relocating_to(&self.drpc, primary)
            && !desired_vrg::is_metro(self);
        primary.stage == Stage::Vacating
            || forces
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
        let (namespace, name) = meta::namespace_and_name(&self.drpc.metadata);
        format!("kubectl -n {namespace} {verb} drpc {name} {rest}")
            .trim_end()
            .into()
    }

    /// The command that changes its spec.
    fn set_action(&self, action: Action, cluster: &str) -> String {
        let patch = serde_json::json!({ "spec": action.spec(cluster) });
        self.kubectl("patch", &format!("--type=merge -p '{patch}'"))
    }

    /// The command by which the user accepts this cluster's replica as it is.
    fn accept_loss_on(&self, cluster: &str) -> String {
        let consent = format!("{}={}", annotations::ACCEPT_DATA_LOSS, shell(cluster));
        self.kubectl("annotate", &consent)
    }

    /// A problem with the DRPC's own spec.
    fn invalid(&self, fact: &str, cause: impl Into<Cause>) -> Problem {
        Problem::new(fact, cause).run(self.kubectl("get", "-o yaml"))
    }
}

fn is_recent(status: &DRPlacementControlStatus, now: Timestamp) -> bool {
    (status.action_start_time.as_ref()).is_some_and(|start| now < start.0 + SLOW)
}

/// Whether a DRPC has carried out its spec and is protected, so that nobody waits for news of its VRGs.
pub fn is_at_rest(drpc: &DRPlacementControl) -> bool {
    let holds = |type_| holds(drpc.conditions(), type_, drpc.metadata.generation);
    drpc.metadata.deletion_timestamp.is_none()
        && drpc.status.as_ref().and_then(|it| it.progression) == Some(Progression::Completed)
        && [AVAILABLE, PEER_READY, PROTECTED].into_iter().all(holds)
        && !recoverable::is_checking(drpc)
}

/// Whether a namespace can have this name.
pub fn is_namespace(name: &str) -> bool {
    is_name(name) && name.len() <= 63 && !name.contains('.')
}

/// Where a DRPC's VRGs are, or are about to be.
fn namespace_of(drpc: &DRPlacementControl) -> Option<&str> {
    let used = drpc.vrg_meta().map(|vrg| vrg.namespace.as_str());
    used.filter(|name| !name.is_empty())
        .or(Some(annotation(&drpc.metadata, annotations::APP_NAMESPACE)))
        .filter(|name| is_namespace(name))
}

/// `Failover to west`, or `no action`.
pub fn describe_action(action: Option<Action>, target: &str) -> String {
    action.map_or("no action".into(), |action| format!("{action} to {target}"))
}

/// Why the application is not available where the spec wants it.
struct Blocked {
    phase: Phase,
    progression: Option<Progression>,
    /// Reason of the condition Available.
    reason: &'static str,
    problem: Problem,
    /// Whether every healthy action waits here. The message is then only the fact, until the action is slow.
    routine: bool,
}

type Outcome<T = ()> = Result<T, Box<Blocked>>;

fn blocked<T>(
    phase: Phase,
    progression: Option<Progression>,
    reason: &'static str,
    problem: Problem,
) -> Outcome<T> {
    Err(Box::new(Blocked {
        phase,
        progression,
        reason,
        problem,
        routine: false,
    }))
}

/// The action waits at this step.
fn at<T>(phase: Phase, progression: Progression, problem: Problem) -> Outcome<T> {
    blocked(phase, Some(progression), phase.as_str(), problem)
}

/// The action has not started, for this reason.
fn refused<T>(reason: &'static str, problem: Problem) -> Outcome<T> {
    blocked(Phase::Initiating, None, reason, problem)
}

/// Marks a wait as normal progress, if `healthy`.
fn routine(healthy: bool, mut wait: Outcome) -> Outcome {
    if let Err(blocked) = &mut wait {
        blocked.routine = healthy;
    }
    wait
}

/// One reconcile of a DRPC.
struct Pass<'a> {
    o: &'a Observed,
    status: DRPlacementControlStatus,
    report: Report,
    steps: Vec<Step>,
    notes: Vec<Note>,
}

impl Pass<'_> {
    /// Begins a new epoch. It is the time, so that it also exceeds those of a lost hub or an earlier DRPC.
    ///
    /// A rollback only takes the next number. A hub that is cut off rolls back unasked, and must not outrank the failover that
    /// its successor has made meanwhile.
    fn promote(&mut self, cluster: &str, action: Option<Action>) {
        let known = self
            .status
            .primary
            .as_ref()
            .map_or(0, |primary| primary.epoch)
            .max(recover::latest_epoch(self.o));
        let next = known.saturating_add(1);
        let rolls_back =
            known > 0 && action == Some(Action::Relocate) && cluster == self.last_placed();
        let epoch = match rolls_back {
            true => next,
            false => next.max(self.report.now.as_second()),
        };
        self.status.primary = Some(Primary {
            cluster: cluster.into(),
            epoch,
            action,
            stage: Stage::Promoting,
        });
        self.status.unaccepted_loss = None;
        self.reopen();
    }

    /// The record has changed, so an action that an older one took for complete is not.
    fn reopen(&mut self) {
        if !std::mem::take(&mut self.status.action_duration).is_empty() {
            self.status.action_start_time = Some(Time(whole_second(self.report.now)));
        }
    }

    /// Whether the action started less than [`SLOW`] ago.
    fn is_recent(&self) -> bool {
        is_recent(&self.status, self.report.now)
    }

    /// The message of a wait: one short line for routine progress, else the whole problem.
    fn message(&self, problem: Problem, routine: bool) -> String {
        match self.o.last_error.as_ref() {
            None if routine && self.is_recent() => format!("{}.", problem.fact),
            error => with_last_error(problem, error),
        }
    }

    /// Records that the application runs on this cluster.
    fn place_on(&mut self, cluster: &str) {
        self.status.preferred_decision = Some(PreferredDecision {
            cluster_name: cluster.into(),
            cluster_namespace: cluster.into(),
        });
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
    let old = o.drpc.status.clone().unwrap_or_default();
    let mut report = Report::new(&old.conditions, o.drpc.metadata.generation, now);
    let mut notes = Vec::new();
    let confirmed = volsync::with_confirmed_syncs(o);
    let effective = rollback::decide(&confirmed, &mut report, &mut notes);
    let o = &*effective;
    let mut pass = Pass {
        o,
        status: old.clone(),
        report,
        steps: Vec::new(),
        notes,
    };
    for type_ in [AVAILABLE, PEER_READY, PROTECTED] {
        pass.report.init(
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
    last_action::update(&mut pass);
    start_clock(&mut pass);
    consensus::forget_old(&mut pass);
    let outcome = if o.is_being_unprotected() {
        delete::run(&mut pass)
    } else {
        run(&mut pass)
    };
    consent::report(&mut pass, &outcome);
    if let Err(blocked) = outcome {
        (pass.status.phase, pass.status.progression) = (Some(blocked.phase), blocked.progression);
        let message = pass.message(blocked.problem, blocked.routine);
        pass.report.set(AVAILABLE, false, blocked.reason, message);
    }
    both_sites::report(&mut pass);
    protected::report(&mut pass);
    protected::repeat_captures_and_syncs(&mut pass);
    vrg_namespace::report(&mut pass);
    let ignores_app_namespace = vrg_namespace::is_ignored(&pass);
    ignored::report(&mut pass, ignores_app_namespace);
    rollback::set_deadline(&mut pass);
    syncing::report(&mut pass);
    let requeue = match watch_clock(&mut pass) {
        true => idle_interval(&pass),
        false if pass.is_recent() => SLOW,
        false => POLL,
    };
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
    // Most decisions change nothing, which shows without serializing both.
    if old != status && status_differs(&old, &status) {
        status.last_update_time = Some(Time(whole_second(now)));
    }
    Decision {
        status,
        steps,
        notes,
        requeue,
    }
}

/// The status of a DRPC for which nothing can be decided, because something on the hub cannot be read.
pub fn unobserved(
    drpc: &DRPlacementControl,
    error: &Cause,
    now: Timestamp,
) -> DRPlacementControlStatus {
    let mut status = drpc.status.clone().unwrap_or_default();
    let mut report = Report::new(&status.conditions, drpc.metadata.generation, now);
    let problem = Problem::new("The hub cannot act on this DRPC", error);
    let available = conditions::get(&status.conditions, AVAILABLE);
    // An application that runs as requested stays available, and a pause must outlast the error.
    let stays = holds(&status.conditions, AVAILABLE, drpc.metadata.generation)
        || available.is_some_and(|said| said.reason == "Paused");
    if !stays {
        report.set(AVAILABLE, false, "Error", problem.clone());
    }
    report.init(PEER_READY, Truth::False, "Initiating", "Initialization");
    report.set(PROTECTED, false, "Error", problem);
    report.remove(CONSENT_NEEDED);
    report.remove(READY_TO_MOVE);
    report.remove(SYNCING);
    status.conditions = report.conditions;
    status
}

/// Time until the next look at a DRPC without an action: some changes have no watch.
fn idle_interval(pass: &Pass) -> Duration {
    let (o, now) = (pass.o, pass.report.now);
    let start = pass.status.action_start_time.as_ref();
    let protected = conditions::get(&pass.report.conditions, PROTECTED);
    if protected.is_some_and(|said| said.reason == vrg_namespace::NO_PVCS)
        && start.is_some_and(|start| now < start.0 + DEADLINE)
    {
        return SLOW;
    }
    let home = o.site(pass.last_placed());
    // A first sync is reported only once it has lasted.
    if pass.is_recent() && home.is_some_and(|home| !syncing::unsynced(home).is_empty()) {
        return SLOW;
    }
    let late = home.and_then(gaps::late_from).filter(|from| *from > now);
    let late = late.map(|from| from.duration_since(now).unsigned_abs());
    let namespaces = (!o.drpc.spec.protected_namespaces.is_empty()).then_some(POLL);
    (late.into_iter().chain(namespaces)).fold(IDLE_INTERVAL, Duration::min)
}

fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    if let Err(invalid) = checks::run(pass) {
        if unplaceable::follows_group(o) {
            unplaceable::promote(pass)?;
        } else {
            // The other members of its group would stop their applications for it.
            pass.report.remove(READY_TO_MOVE);
        }
        return Err(invalid);
    }
    vrg_namespace::run(pass)?;
    recover::run(pass)?;
    deploy::join(pass)?;
    let moved = match (pass.status.primary.clone(), o.drpc.spec.action) {
        (None, _) => deploy::run(pass),
        (Some(primary), _) if !o.moves_from(&primary) => {
            consensus::arrived(pass);
            Ok(())
        }
        (Some(_), None) => relocate::withdrawn(),
        (Some(_), Some(Action::Failover)) => failover::run(pass),
        (Some(primary), Some(Action::Relocate)) => relocate::run(pass, &primary),
    };
    // While an action waits, the one before it is carried to its end, and the application stays protected where it is.
    let settled = converge::run(pass);
    volsync::send_key(pass);
    if (moved.as_ref()).is_err_and(|wait| wait.progression == Some(Progression::WaitOnGlobalAction))
    {
        converge::report_paused_group_failover(pass)?;
    }
    moved.and(settled)
}

fn start_clock(pass: &mut Pass) {
    let o = pass.o;
    let asked = match o.drpc.metadata.deletion_timestamp {
        Some(_) => "deletion".into(),
        None => describe_action(o.drpc.spec.action, o.drpc.spec.target()),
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
    let available = conditions::get(&pass.report.conditions, AVAILABLE);
    let completed = pass.status.progression == Some(Progression::Completed)
        || available.is_some_and(|said| said.reason == ROLLED_BACK);
    if completed && pass.status.action_duration.is_empty() {
        pass.status.action_duration = format!("{took:#}").replace(' ', "");
    }
    let has_ended = !pass.status.action_duration.is_empty();
    if has_ended && !conditions::is_true(&pass.report.conditions, SYNCING) {
        pass.report.remove(SYNCING);
    }
    let deadline = Timeout::new(None, DEADLINE).deadline(now - took, syncing::last_progress(pass));
    if has_ended || now < deadline {
        pass.report.remove(STALLED);
        return completed;
    }
    let message = format!(
        "The action has taken over {} minutes and continues. See the conditions Available and PeerReady.",
        DEADLINE.as_mins()
    );
    if !conditions::is_true(&pass.report.conditions, STALLED) {
        pass.notes.push(Note::warning("DeadlineExceeded", &message));
    }
    pass.report.set(STALLED, true, "DeadlineExceeded", message);
    false
}
