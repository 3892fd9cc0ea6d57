//! What all kinds of steps share: their context, and the life of a request to an engine.

use farshore_common::hold::{HOLD_UNTIL, Hold};
use farshore_common::kind::Kind;
use farshore_common::problem::split_command;
use farshore_common::verdict::{VERDICT, Verdict};
use farshore_common::{Cause, Problem, Seen, conditions, words};
use farshore_plan_api::plan::{CheckResult, Mode, RecoveryPlanSpec, Site, Step};
use farshore_plan_api::run::{Action, DataLoss, State, StepPoint, Task};
use farshore_plan_api::{RUN, RecoveryRun};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::facts::{Command, Facts, Key, Settings, Workload};
use crate::graph;
use crate::points::Chosen;

/// A hold lasts this long and is renewed halfway. Without the operator, stopped workloads are back after that.
const HOLD: SignedDuration = SignedDuration::from_mins(10);

/// What checks and actions go by.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    /// Resolved.
    pub plan: &'a RecoveryPlanSpec,
    /// The plan's.
    pub namespace: &'a str,
    /// The plan's.
    pub name: &'a str,
    pub mode: Mode,
    pub target: &'a Site,
    pub facts: &'a Facts,
    pub settings: &'a Settings,
    pub now: Timestamp,
    /// Whether the first stop comes next.
    pub is_last_check: bool,
    /// Whether a user waits for it, and no run goes by it.
    pub is_preview: bool,
    /// Only a run for a time has them.
    pub points: Option<&'a Chosen>,
    /// The run's `spec.force`.
    pub force: bool,
}

/// The name, result and message of a check.
pub(crate) type Finding = (&'static str, CheckResult, String);

/// Why an action has not completed. Each has a message.
#[derive(Clone)]
pub(crate) enum Halt {
    Wait(String),
    Fail(String),
    Unchanged(String),
    NotTested(String),
    Skip(String),
    /// The engine goes on only with consent to this loss.
    Consent(String),
}

impl Halt {
    pub fn into_message(self) -> String {
        let (Self::Wait(message)
        | Self::Fail(message)
        | Self::Unchanged(message)
        | Self::NotTested(message)
        | Self::Skip(message)
        | Self::Consent(message)) = self;
        message
    }
}

/// An action that has completed says what it did.
pub(crate) type Outcome<T = String> = Result<T, Halt>;

/// Whether a workload on the target runs. One that its owner keeps off has the sentence that reports it.
pub(crate) type Running = Outcome<Option<String>>;

/// An action of a step at work.
pub(crate) struct Context<'a> {
    pub scope: Scope<'a>,
    pub run: &'a RecoveryRun,
    pub step: &'a Step,
    pub commands: &'a mut Vec<Command>,
    /// Why the last decision's commands failed.
    pub last_error: Option<&'a Cause>,
}

pub(crate) fn unreadable(key: &Key, cause: Cause) -> String {
    Problem::new(format!("Cannot read {}", key.object()), cause).into()
}

impl<'a> Scope<'a> {
    /// The recovery point that a step's workload starts from.
    pub fn point(&self, step: &Step) -> Option<&'a StepPoint> {
        self.points?.get(&step.name)
    }

    /// A step's workload, or the check that it fails.
    pub fn find<T: Workload>(&self, key: &Key) -> Result<T, Finding> {
        match self.facts.workload(key) {
            Seen::Present(object) => Ok(object),
            Seen::Unknown(cause) => Err(("Exists", CheckResult::Unknown, unreadable(key, cause))),
            Seen::Absent => {
                let others = self
                    .facts
                    .list::<serde_json::Value>(key.kind, &key.namespace);
                let others = others.present().into_iter().flatten();
                let hint = farshore_common::spelling::hint(
                    &key.name,
                    others.map(farshore_common::object::name),
                );
                let message = format!(
                    "{} does not exist{hint}. Create it, or remove it from the plan.",
                    key.object()
                );
                Err(("Exists", CheckResult::Failed, message))
            }
        }
    }

    /// A step's workload, for an action.
    pub fn workload<T: Workload>(&self, key: &Key) -> Outcome<T> {
        self.find(key).map_err(|(_, result, message)| match result {
            CheckResult::Unknown => Halt::Wait(message),
            _ => Halt::Fail(message),
        })
    }

    /// The objects of a kind in a namespace, or in all; or the message that they cannot be read.
    pub fn list<T: DeserializeOwned>(&self, kind: Kind, namespace: &str) -> Result<Vec<T>, String> {
        match self.facts.list(kind, namespace) {
            Seen::Present(all) => Ok(all),
            Seen::Absent => Ok(Vec::new()),
            Seen::Unknown(cause) => Err(unreadable(&Key::new(kind, namespace, "*"), cause)),
        }
    }

    /// The site that the workloads leave.
    pub fn source(&self) -> &str {
        &self.plan.pair(&self.target.name).1.name
    }

    pub fn already_there<T>(&self) -> Outcome<T> {
        Err(Halt::Unchanged(format!("Already on {}.", self.target.name)))
    }

    /// Whether a workload on these clusters can go to the target.
    pub fn sites(&self, key: &Key, clusters: &[&str]) -> Finding {
        let (site, result) = match (self.target.name.as_str(), self.source()) {
            _ if clusters.is_empty() => return passed("Sites"),
            (target, _) if !clusters.contains(&target) => (target, CheckResult::Failed),
            // This run would work, but not the one back.
            (_, source) if !clusters.contains(&source) => (source, CheckResult::Warning),
            _ => return passed("Sites"),
        };
        let message = format!(
            "{} is protected on {}, not on {site}. Correct the plan's sites.",
            key.object(),
            clusters.join(" and ")
        );
        ("Sites", result, message)
    }

    /// The only check of a workload that is on the target already.
    pub fn arrived(&self, key: &Key, running: Running) -> Finding {
        if self.mode != Mode::Test {
            return runs(running);
        }
        let message = format!(
            "{} runs on {}, where the test would. Bring all workloads of the plan to one site.",
            key.object(),
            self.target.name
        );
        ("Sites", CheckResult::Failed, message)
    }

    /// The end of a hold that begins now.
    pub fn hold_until(&self) -> String {
        words::moment(self.now + HOLD)
    }

    /// The loss of the writes after a recovery point, if the source ran until now.
    pub fn loss_since(&self, point: Option<Timestamp>) -> DataLoss {
        DataLoss {
            seconds: point.map(|point| self.now.duration_since(point).as_secs().max(0)),
            message: match point {
                Some(point) => format!("The writes after {}.", words::moment(point)),
                None => "Unknown: no sync time is reported.".into(),
            },
        }
    }
}

pub(crate) fn no_loss() -> DataLoss {
    DataLoss {
        seconds: Some(0),
        message: "None.".into(),
    }
}

pub(crate) fn passed(name: &'static str) -> Finding {
    (name, CheckResult::Passed, String::new())
}

/// Whether a workload would run on the target, as a check.
pub(crate) fn runs(running: Running) -> Finding {
    match running {
        Ok(off) => ("Running", CheckResult::Passed, off.unwrap_or_default()),
        Err(halt) => ("Running", CheckResult::Failed, halt.into_message()),
    }
}

/// An engine's condition as a check, with this result unless it is True.
pub(crate) fn condition(
    key: &Key,
    all: &[Condition],
    name: &'static str,
    otherwise: CheckResult,
) -> Finding {
    let found = conditions::get(all, name);
    let result = match found.map(|found| found.status.as_str()) {
        Some("True") => return passed(name),
        Some("False") => otherwise,
        _ => otherwise.max(CheckResult::Unknown),
    };
    let cause = found.map_or("", |found| found.message.as_str());
    let message = format!("{} is not {name}. {cause}", key.object());
    (name, result, with_command(key, &message))
}

/// A message that ends with a command.
pub(crate) fn with_command(key: &Key, message: &str) -> String {
    // The engines' messages are passed on whole, and most have a better one.
    match split_command(message).1.is_some() {
        true => message.into(),
        false => format!(
            "{} Run: {}",
            message.trim_end(),
            key.object().describe_command()
        ),
    }
}

/// A sentence with these names, unless there are none.
pub(crate) fn listed(label: &str, names: &[impl AsRef<str>]) -> Option<String> {
    (!names.is_empty()).then(|| format!("{label}: {}.", words::list(names)))
}

/// What a request reports, with its name.
pub(crate) fn quote(key: &Key, message: Option<&str>) -> String {
    let message = message.unwrap_or("Waiting for its operator.");
    format!("{}: {message}", key.object())
}

/// Whether this is the start of a workload that its stop found on the target. It requests nothing.
pub(crate) fn was_on_target(tasks: &[Task], start: &Task) -> bool {
    let stop = graph::name(Action::Stop, &start.step);
    start.action == Action::Start
        && tasks
            .iter()
            .any(|t| t.name == stop && t.state == State::Unchanged)
}

impl Context<'_> {
    pub fn run_uid(&self) -> &str {
        self.run.metadata.uid.as_deref().unwrap_or_default()
    }

    /// A name that no other run or action has, short enough for the names that the engines derive from it.
    pub fn unique(&self, readable: &str, action: Action) -> String {
        let hash = Sha256::digest(format!(
            "{} {} {action} {readable}",
            self.run_uid(),
            self.step.name
        ));
        let readable: String = readable.replace('.', "-").chars().take(20).collect();
        let action = action.as_str().to_lowercase();
        format!(
            "{}-{action}-{:.8}",
            readable.trim_end_matches('-'),
            hex::encode(hash)
        )
    }

    /// The request of an action. The stop, start and rollback of a planned failover share one, and so do a test, its verdict and its cleanup.
    pub fn key(&self, kind: Kind, namespace: &str, action: Action) -> Key {
        let action = match action {
            Action::Stop | Action::Start | Action::Rollback => Action::Failover,
            Action::Verify | Action::Cleanup => Action::Test,
            other => other,
        };
        let step = &self.step.name;
        let mut tasks = self.run.tasks().iter();
        // A request is immutable, so consent takes a second one.
        let readable = match tasks.any(|task| task.step == *step && task.forced) {
            true => format!("force.{step}"),
            false => step.clone(),
        };
        Key::new(kind, namespace, &self.unique(&readable, action))
    }

    /// The manifest of a request. One that stops a workload is held, and a test of a point awaits the probes.
    pub fn manifest(&self, key: &Key, task: &Task, spec: Value) -> Value {
        let mut metadata = json!({ "name": key.name, "namespace": key.namespace, "labels": { RUN: self.run_uid() } });
        if task.action == Action::Stop {
            metadata["annotations"] = json!({ HOLD_UNTIL: self.scope.hold_until() });
        } else if task.action == Action::Test && self.scope.points.is_some() {
            metadata["annotations"] = json!({ VERDICT: Verdict::Pending });
        }
        json!({ "apiVersion": key.kind.api_version, "kind": key.kind.kind, "metadata": metadata, "spec": spec })
    }

    /// The action's request. If there never was one, it is created from `manifest`.
    pub fn request<T: DeserializeOwned>(
        &mut self,
        task: &mut Task,
        key: &Key,
        manifest: impl FnOnce(&Self, &Task) -> Outcome<Value>,
    ) -> Outcome<T> {
        if let Some(request) = self.earlier(key)? {
            task.requested = true;
            return Ok(request);
        }
        if task.requested || task.action == Action::Start {
            return Err(Halt::Fail(format!("{} was deleted.", key.object())));
        }
        self.accepted(key)?;
        let manifest = manifest(self, task)?;
        self.commands.push(Command::Create(key.clone(), manifest));
        Err(Halt::Wait(format!("Creating {}.", key.object())))
    }

    /// Fails if the API server has refused the last write of this object as invalid.
    pub fn accepted(&self, key: &Key) -> Outcome<()> {
        let is_about_it = |cause: &&Cause| cause.object.as_deref() == Some(&key.object());
        match self
            .last_error
            .filter(|cause| cause.is_invalid)
            .filter(is_about_it)
        {
            Some(cause) => Err(Halt::Fail(format!("Refused: {cause}."))),
            None => Ok(()),
        }
    }

    /// Stops, starts or fails over a workload by `request`. A start has not completed until `running` agrees, which is told
    /// whether this run has moved the workload.
    pub fn recover(
        &mut self,
        task: &mut Task,
        request: impl FnOnce(&mut Self, &mut Task) -> Outcome,
        running: impl FnOnce(&Scope, bool) -> Running,
    ) -> Outcome {
        let outcome = match was_on_target(self.run.tasks(), task) {
            true => self.scope.already_there(),
            false => request(self, task),
        };
        let (message, has_moved) = match outcome {
            Ok(message) if task.action != Action::Stop => (message, true),
            Err(Halt::Unchanged(message)) if task.action != Action::Stop => (message, false),
            other => return other,
        };
        let off = running(&self.scope, has_moved)?;
        task.kept_off = off.is_some();
        let message = off.unwrap_or(message);
        if has_moved {
            Ok(message)
        } else {
            Err(Halt::Unchanged(message))
        }
    }

    /// A request that an earlier round may have created.
    pub fn earlier<T: DeserializeOwned>(&self, key: &Key) -> Outcome<Option<T>> {
        let found = self.scope.facts.get(key).known();
        found.map_err(|cause| Halt::Wait(unreadable(key, cause)))
    }

    /// Renews, releases or ends the hold on a request, as the action needs. One that has expired is never renewed or released.
    pub fn steer_hold(&mut self, key: &Key, request: &ObjectMeta, action: Action) {
        let now = self.scope.now;
        let Hold::Until(until) = Hold::of(request, now) else {
            return;
        };
        let value = match action {
            Action::Start => Value::Null,
            Action::Rollback => words::moment(Timestamp::UNIX_EPOCH).into(),
            _ if until < now + HOLD / 2 => self.scope.hold_until().into(),
            _ => return,
        };
        self.annotate(key, request, HOLD_UNTIL, value);
    }

    fn annotate(&mut self, key: &Key, request: &ObjectMeta, name: &str, value: Value) {
        let patch = json!({ "metadata": { "uid": request.uid, "annotations": { name: value } } });
        self.commands.push(Command::Patch(key.clone(), patch));
    }

    /// Deletes a test, and waits until the engine has removed what that created.
    pub fn clean_up(&mut self, key: &Key) -> Outcome {
        let Some(test) = self.earlier::<Value>(key)? else {
            return Ok("The test copy is removed.".into());
        };
        if !farshore_common::object::is_deleted(&test) {
            self.commands.push(Command::Delete(key.clone()));
        }
        Err(Halt::Wait(format!("Deleting {}.", key.object())))
    }
}
