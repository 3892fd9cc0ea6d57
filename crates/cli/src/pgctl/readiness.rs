//! `pgctl readiness`: the checks of all plans and workloads, as one list.

use farshore_common::{conditions, meta, spelling, words};
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Check, CheckResult, condition, reason};
use farshore_plan_core::checks;
use serde::Serialize;

use super::plans;
use super::session::Hub;
use crate::cluster::host;
use crate::exit::Exit;
use crate::output::Format;
use crate::table::table;

#[derive(clap::Args)]
pub struct Readiness {
    /// Only the plans, groups and applications of this name
    name: Option<String>,
}

#[derive(Serialize)]
pub struct Entry {
    pub kind: &'static str,
    pub namespace: String,
    pub name: String,
    pub checks: Vec<Check>,
}

fn of_plan(plan: RecoveryPlan) -> Entry {
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let status = plan.status.clone().unwrap_or_default();
    let own = |name: &str, result, message: &str| Check::new("", name, result, message.into());
    let verified = match conditions::get(&status.conditions, condition::VERIFIED) {
        Some(found) if status.observed_generation == plan.metadata.generation => {
            match &*found.reason {
                reason::PASSED => own(condition::VERIFIED, CheckResult::Passed, &found.message),
                reason::INVALID_SPEC => own("Spec", CheckResult::Failed, &found.message),
                _ => own(condition::VERIFIED, CheckResult::Warning, &found.message),
            }
        }
        _ => own(
            "Status",
            CheckResult::Unknown,
            "The plan operator has not checked this spec.",
        ),
    };
    let copied = conditions::get(&status.conditions, condition::COPIED).map(|found| {
        let result = match &*found.status {
            "True" => CheckResult::Passed,
            _ => CheckResult::Warning,
        };
        own(condition::COPIED, result, &found.message)
    });
    let credentials = status
        .conditions
        .iter()
        .filter(|it| it.type_.starts_with(farshore_common::credential::CONDITION));
    let credentials = credentials.map(|it| own("Credential", CheckResult::Warning, &it.message));
    let checks = status.checks.into_iter().chain([verified]).chain(copied);
    Entry {
        kind: "RecoveryPlan",
        namespace: namespace.into(),
        name: name.into(),
        checks: checks.chain(credentials).collect(),
    }
}

/// The checks of all plans and workloads in the namespace of `-n`, or in all.
pub async fn entries(hub: &Hub) -> anyhow::Result<Vec<Entry>> {
    let plans = plans::list_if_served(hub).await?.unwrap_or_default();
    let (namespace, now) = (hub.namespace().unwrap_or_default(), host::clock().now());
    let workloads = plans::decide(hub, |facts| checks::of_workloads(namespace, facts, now)).await;
    let workloads = workloads.into_iter().map(|(key, checks)| Entry {
        kind: key.kind.kind,
        namespace: key.namespace,
        name: key.name,
        checks,
    });
    Ok(plans.into_iter().map(of_plan).chain(workloads).collect())
}

impl Readiness {
    pub async fn run(self, hub: &Hub) -> anyhow::Result<()> {
        let mut entries = entries(hub).await?;
        let typed = self.name.as_deref().unwrap_or_default();
        let hint = spelling::hint(typed, entries.iter().map(|entry| &entry.name));
        if let Some(name) = &self.name {
            // An entry without a name is a kind that cannot be listed.
            entries.retain(|entry| entry.name == *name || entry.name.is_empty());
        }
        if entries.is_empty() {
            anyhow::bail!("found no such plan, group or application{hint}");
        }
        let worst = |entry: &Entry| entry.checks.iter().map(|check| check.result).min();
        entries.sort_by_key(|entry| worst(entry).unwrap_or(CheckResult::Passed));
        hub.print(&entries, &text(&entries, hub.format == Format::Wide))?;
        match entries
            .iter()
            .flat_map(|e| &e.checks)
            .filter(|c| checks::blocks(c))
            .count()
        {
            0 => Ok(()),
            n => Err(Exit::Error.because(format!(
                "{} would block a planned failover",
                words::count(n, "check")
            ))),
        }
    }
}

fn text(entries: &[Entry], all: bool) -> String {
    let title = |entry: &Entry| format!("{}/{}", entry.namespace, entry.name);
    let rows = entries.iter().map(|entry| {
        let results = || entry.checks.iter().map(|check| check.result);
        let passed = results()
            .filter(|result| *result == CheckResult::Passed)
            .count();
        let worst = results().min().unwrap_or(CheckResult::Passed);
        vec![
            entry.kind.into(),
            title(entry),
            worst.to_string(),
            format!("{passed}/{}", entry.checks.len()),
        ]
    });
    let mut text = table("KIND NAME RESULT PASSED", rows);
    let mut told = Vec::new();
    for entry in entries {
        // A plan repeats the checks of its workloads.
        let is_new = |check: &&Check| {
            all || (check.result != CheckResult::Passed && !told.contains(&&check.message))
        };
        let mut shown = Vec::from_iter(entry.checks.iter().filter(is_new));
        shown.sort_by_key(|check| check.result);
        if !shown.is_empty() {
            text += &format!("\n\n{} {}", entry.kind, title(entry));
        }
        for check in shown {
            text += &format!("\n  {}", line(check));
            told.push(&check.message);
        }
    }
    text
}

/// A check as one line.
pub fn line(check: &Check) -> String {
    let step = if check.step.is_empty() {
        String::new()
    } else {
        format!("{}: ", check.step)
    };
    let message = farshore_common::text::line(&check.message);
    format!("{:7}  {step}{}. {message}", check.result, check.name)
        .trim_end()
        .into()
}
