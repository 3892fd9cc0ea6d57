//! Whether an operation would work, and what it would lose. This only warns early: the operator checks everything again.

pub mod ramen;
pub mod restore;
pub mod site_recovery;
pub mod testudo;

use farshore_common::{conditions, words};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::board::Unusable;

/// Different messages that are shown; the others are counted.
const SHOWN: usize = 6;

/// What a finding means for the operation, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// It is not requested.
    Refused,
    /// It may be requested, but does not complete before the cause is fixed.
    Stalls,
    /// It would not bring all of the workload back.
    Incomplete,
    /// The hub's objects do not tell.
    Unknown,
    Warning,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub severity: Severity,
    /// Such as `drpc/billing/api`. Empty if it is about the operation as a whole.
    pub object: String,
    /// The engine's own condition, such as `Recoverable=False`, if the message is from one.
    pub condition: Option<String>,
    pub message: String,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Assessment {
    pub findings: Vec<Finding>,
    pub steps: Vec<String>,
    pub data_at_risk: Vec<String>,
    /// Whether it can lose data.
    pub destructive: bool,
    /// The engine's own estimate.
    pub downtime: Option<String>,
}

impl Finding {
    pub fn new(severity: Severity, object: &str, message: impl Into<String>) -> Self {
        Self {
            severity,
            object: object.into(),
            condition: None,
            message: message.into(),
        }
    }

    /// A condition of an object, also one that it does not have yet.
    pub fn quoting(severity: Severity, object: &str, all: &[Condition], type_: &str) -> Self {
        match conditions::get(all, type_) {
            Some(found) => Self {
                condition: Some(format!("{type_}={}", found.status)),
                ..Self::new(severity, object, &found.message)
            },
            None => Self::new(
                severity,
                object,
                format!("The condition {type_} is not reported yet."),
            ),
        }
    }
}

impl Assessment {
    fn add(&mut self, severity: Severity, message: impl Into<String>) {
        self.findings.push(Finding::new(severity, "", message));
    }

    /// `source` is the cluster that the workload leaves. Only an unplanned operation does without it.
    fn check_reachable(&mut self, unusable: &[Unusable], source: Option<&str>, planned: bool) {
        for Unusable { cluster, rejection } in unusable {
            let is_source = source == Some(cluster.as_str());
            if let Some(message) = rejection {
                let severity = if is_source && !planned {
                    Severity::Warning
                } else {
                    Severity::Refused
                };
                self.add(severity, message);
                continue;
            }
            let why = match is_source {
                true if !planned => continue,
                true => ". If it is lost, the operation must be unplanned (forced)",
                false => ", and this operation needs it",
            };
            self.add(
                Severity::Refused,
                format!("Cluster {cluster} is unreachable{why}."),
            );
        }
    }

    pub fn first(&self, severity: Severity) -> Option<&Finding> {
        self.findings.iter().find(|it| it.severity == severity)
    }

    /// Why it is not requested.
    pub fn blockers(&self) -> Vec<String> {
        self.lines(|severity| severity == Severity::Refused)
    }

    pub fn warnings(&self) -> Vec<String> {
        self.lines(|severity| severity != Severity::Refused)
    }

    /// Each message once, with the objects that share it.
    fn lines(&self, include: fn(Severity) -> bool) -> Vec<String> {
        let mut found = Vec::from_iter(self.findings.iter().filter(|it| include(it.severity)));
        found.sort_by_key(|it| (it.severity, !it.object.is_empty()));
        let mut shared = Vec::<(&str, Vec<&str>)>::new();
        for Finding {
            object, message, ..
        } in found
        {
            match shared.iter_mut().find(|(other, _)| other == message) {
                Some((_, objects)) => objects.push(object),
                None => shared.push((message, vec![object])),
            }
        }
        let mut lines = Vec::new();
        for (message, objects) in shared.iter().take(SHOWN) {
            lines.extend(message.lines().map(|line| match objects[0] {
                "" => line.into(),
                _ => format!("{}: {line}", words::list(objects)),
            }));
        }
        let more = shared.len().saturating_sub(SHOWN);
        lines.extend((more > 0).then(|| format!("And {more} more.")));
        lines
    }
}
