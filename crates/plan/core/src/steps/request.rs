//! What all kinds of steps share: their context, and the life of a request to an engine.

use farshore_common::hold::{HOLD_UNTIL, Hold};
use farshore_common::kind::Kind;
use farshore_common::{Cause, Problem, Seen, conditions, words};
use farshore_plan_api::plan::{CheckResult, Mode, RecoveryPlanSpec, Site, Step};
use farshore_plan_api::run::{Action, DataLoss, Task};
use farshore_plan_api::{RUN, RecoveryRun};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::facts::{Command, Facts, Key, Settings};

/// A hold lasts this long and is renewed halfway. Without the operator, stopped workloads are back after that.
const HOLD: SignedDuration = SignedDuration::from_mins(10);

/// What checks and actions go by.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    /// Resolved.
    pub plan: &'a RecoveryPlanSpec,
    /// The plan's.
    pub namespace: &'a str,
    pub mode: Mode,
    pub target: &'a Site,
    pub facts: &'a Facts,
    pub settings: &'a Settings,
    pub now: Timestamp,
    /// Whether the first stop comes next.
    pub is_last_check: bool,
}

/// The name, result and message of a check.
pub(crate) type Finding = (&'static str, CheckResult, String);

/// Why an action has not completed. Each has a message.
pub(crate) enum Halt {
    Wait(String),
    Fail(String),
    Unchanged(String),
    NotTested(String),
    Skip(String),
}

/// An action that has completed says what it did.
pub(crate) type Outcome<T = String> = Result<T, Halt>;

/// An action of a step at work.
pub(crate) struct Context<'a> {
    pub scope: Scope<'a>,
    pub run: &'a RecoveryRun,
    pub step: &'a Step,
    pub commands: &'a mut Vec<Command>,
}

pub(crate) fn unreadable(key: &Key, cause: Cause) -> String {
    Problem::new(format!("Cannot read {}", key.object()), cause).into()
}

impl Scope<'_> {
    /// A step's workload, or the check that it fails.
    pub fn find<T: DeserializeOwned>(&self, key: &Key) -> Result<T, Finding> {
        match self.facts.get(key) {
            Seen::Present(object) => Ok(object),
            Seen::Unknown(cause) => Err(("Exists", CheckResult::Unknown, unreadable(key, cause))),
            Seen::Absent => {
                let message = format!(
                    "{} does not exist. Create it, or remove it from the plan.",
                    key.object()
                );
                Err(("Exists", CheckResult::Failed, message))
            }
        }
    }

    /// A step's workload, for an action.
    pub fn workload<T: DeserializeOwned>(&self, key: &Key) -> Outcome<T> {
        self.find(key).map_err(|(_, result, message)| match result {
            CheckResult::Unknown => Halt::Wait(message),
            _ => Halt::Fail(message),
        })
    }

    /// The site that the workloads leave.
    pub fn source(&self) -> &str {
        match self.target.name == self.plan.primary.name {
            true => &self.plan.recovery.name,
            false => &self.plan.primary.name,
        }
    }

    pub fn already_there<T>(&self) -> Outcome<T> {
        Err(Halt::Unchanged(format!("Already on {}.", self.target.name)))
    }

    /// Whether a workload on these clusters can go to the target.
    pub fn sites(&self, key: &Key, clusters: &[&str]) -> Finding {
        let target = self.target.name.as_str();
        if clusters.is_empty() || clusters.contains(&target) {
            return passed("Sites");
        }
        let message = format!(
            "{} is protected on {}, not on {target}. Correct the plan's sites.",
            key.object(),
            clusters.join(" and ")
        );
        ("Sites", CheckResult::Failed, message)
    }

    /// The only check of a workload that is on the target already.
    pub fn arrived(&self, key: &Key) -> Finding {
        if self.mode != Mode::Test {
            return passed("Sites");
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
    match message.contains("Run: ") {
        true => message.into(),
        false => format!(
            "{} Run: {}",
            message.trim_end(),
            key.object().describe_command()
        ),
    }
}

/// What a request reports, with its name.
pub(crate) fn quote(key: &Key, message: Option<&str>) -> String {
    let message = message.unwrap_or("Waiting for its operator.");
    format!("{}: {message}", key.object())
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
        format!("{}-{action}-{hash:.8x}", readable.trim_end_matches('-'))
    }

    /// The request of an action. The stop, start and rollback of a planned failover share one, and so do a test and its cleanup.
    pub fn key(&self, kind: Kind, namespace: &str, action: Action) -> Key {
        let action = match action {
            Action::Stop | Action::Start | Action::Rollback => Action::Failover,
            Action::Cleanup => Action::Test,
            other => other,
        };
        Key::new(kind, namespace, &self.unique(&self.step.name, action))
    }

    /// The manifest of a request. One that stops a workload is held.
    pub fn manifest(&self, key: &Key, task: &Task, spec: Value) -> Value {
        let mut metadata = json!({ "name": key.name, "namespace": key.namespace, "labels": { RUN: self.run_uid() } });
        if task.action == Action::Stop {
            metadata["annotations"] = json!({ HOLD_UNTIL: self.scope.hold_until() });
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
        match self.scope.facts.get(key) {
            Seen::Present(request) => {
                task.requested = true;
                Ok(request)
            }
            Seen::Unknown(cause) => Err(Halt::Wait(unreadable(key, cause))),
            Seen::Absent if task.requested || task.action == Action::Start => {
                Err(Halt::Fail(format!("{} was deleted.", key.object())))
            }
            Seen::Absent => {
                let manifest = manifest(self, task)?;
                self.commands.push(Command::Create(key.clone(), manifest));
                Err(Halt::Wait(format!("Creating {}.", key.object())))
            }
        }
    }

    /// The request that a rollback or cleanup is about.
    pub fn earlier<T: DeserializeOwned>(&self, key: &Key) -> Outcome<Option<T>> {
        match self.scope.facts.get(key) {
            Seen::Present(request) => Ok(Some(request)),
            Seen::Absent => Ok(None),
            Seen::Unknown(cause) => Err(Halt::Wait(unreadable(key, cause))),
        }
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
        let patch =
            json!({ "metadata": { "uid": request.uid, "annotations": { HOLD_UNTIL: value } } });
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
