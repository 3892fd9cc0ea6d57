//! A change that has not been made: what it does, what it risks, and its writes.

use serde::Serialize;
use serde_json::Value;

use crate::action::{Action, Next};
use crate::assess::Assessment;
use crate::response_types;

/// What an intent would do if it started now. The operator checks everything again when it starts.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Proposal {
    /// The id of what it changes. That is a plan's if the plan replaces the workload that was asked for.
    pub subject: String,
    /// Such as `Fail over di/shop from east to west`.
    pub title: String,
    pub steps: Vec<String>,
    /// What happens to each VM, namespace or application.
    pub workloads: Vec<WorkloadSteps>,
    pub downtime: Option<String>,
    pub data_at_risk: Vec<String>,
    /// Whether it can lose data.
    pub destructive: bool,
    pub warnings: Vec<String>,
    /// Whether it would wait, until the cause in one of its warnings is fixed.
    pub stalls: bool,
    /// Why it is not sent.
    pub blockers: Vec<Blocker>,
    /// What else depends on the subject and is affected, each as a sentence.
    pub dependents: Vec<String>,
    pub writes: Vec<Write>,
    /// What the user has to do afterwards.
    pub next: Option<Next>,
}

response_types! {
    /// The steps of a preview for one VM or application.
    #[schemars(rename = "Planned")]
    pub struct WorkloadSteps {
        /// `namespace/name`.
        pub name: String,
        pub steps: Vec<String>,
    }

    /// Why a request is not sent.
    pub struct Blocker {
        pub kind: BlockerKind,
        pub message: String,
        /// The input that is wrong, by its name in the request, such as `targetCluster`.
        pub field: Option<String>,
        /// What removes it, or works instead.
        pub action: Option<Box<Action>>,
    }

    /// What is in the way of a request.
    #[derive(Copy, Eq)]
    pub enum BlockerKind {
        /// The input is wrong.
        Invalid,
        /// What it names does not exist.
        NotFound,
        /// The request does not apply to the workload as it is now.
        Conflict,
        /// The hub would accept it, but it would not complete.
        WouldFail,
        /// The hub rejects the user's credential.
        Unauthorized,
        /// The user lacks a permission.
        Forbidden,
        /// The hub or one of its webhooks refuses it.
        Denied,
        /// The hub or an operator could not be asked.
        Unavailable,
    }
}

/// One request to the hub. Each has the kind and metadata of its object.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Write {
    /// It succeeds too if an equal object exists.
    Create(Value),
    /// A merge patch.
    Patch(Value),
    Delete(Value),
}

impl Write {
    pub fn object(&self) -> &Value {
        match self {
            Self::Create(object) | Self::Patch(object) | Self::Delete(object) => object,
        }
    }
}

impl Blocker {
    pub fn new(kind: BlockerKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            field: None,
            action: None,
        }
    }

    /// Wrong input.
    pub fn invalid(field: &str, message: impl Into<String>) -> Self {
        Self::new(BlockerKind::Invalid, message).at(field)
    }

    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(BlockerKind::Conflict, message)
    }

    pub fn would_fail(message: impl Into<String>) -> Self {
        Self::new(BlockerKind::WouldFail, message)
    }

    /// With the input that it is about.
    pub fn at(mut self, field: &str) -> Self {
        self.field = Some(field.into());
        self
    }

    /// With the action that helps.
    pub fn then(mut self, action: Action) -> Self {
        self.action = Some(Box::new(action));
        self
    }
}

impl Proposal {
    pub fn new(subject: &str, title: impl Into<String>) -> Self {
        Self {
            subject: subject.into(),
            title: title.into(),
            ..Self::default()
        }
    }

    pub fn blocked(mut self, blocker: Blocker) -> Self {
        self.blockers.push(blocker);
        self
    }

    /// For a request that is equal to the one of this name, which is running.
    pub fn joining(mut self, name: &str) -> Self {
        self.warnings.push(format!(
            "{name} asks for the same and has not ended, so no second request is made."
        ));
        self
    }

    /// Adds what was found for a workload, without its steps. `member` names it if the subject has several.
    pub fn add(&mut self, member: Option<&str>, found: &Assessment) {
        let named = |line: String| match member {
            Some(name) => format!("{name}: {line}"),
            None => line,
        };
        if let Some(own) = found.downtime.clone().map(named) {
            let all = Vec::from_iter(self.downtime.take().into_iter().chain([own]));
            self.downtime = Some(all.join(" "));
        }
        self.data_at_risk
            .extend(found.data_at_risk.iter().cloned().map(named));
        self.destructive |= found.destructive;
        let blockers = found.blockers().into_iter().map(named);
        self.blockers.extend(blockers.map(Blocker::would_fail));
        self.warnings
            .extend(found.warnings().into_iter().map(named));
    }

    /// Turns the forecasts that it would fail into warnings, so that it can be sent all the same.
    pub fn overrule_forecasts(&mut self) {
        let is_forecast = |blocker: &mut Blocker| blocker.kind == BlockerKind::WouldFail;
        let forecasts = self.blockers.extract_if(.., is_forecast);
        self.warnings
            .extend(forecasts.map(|blocker| blocker.message));
    }
}
