//! `readiness`: the checks of all plans and workloads, as one list.

use farshore_common::{conditions, meta, spelling, words};
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{Check, CheckResult, condition, reason};
use farshore_plan_core::checks;
use farshore_workloads::board::Board;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::propose::run::check_line;
use jiff::Timestamp;
use serde::Serialize;

use super::plans;
use super::session::Hub;
use crate::cluster::host;
use crate::exit::Exit;
use crate::output::Format;
use crate::resources::Resources;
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
    let role = conditions::get(&status.conditions, condition::PERMISSIONS_COMPLETE)
        .filter(|it| it.status == "False")
        .map(|it| own("Role", CheckResult::Warning, &it.message));
    let checks = status.checks.into_iter().chain([verified]).chain(copied);
    Entry {
        kind: "RecoveryPlan",
        namespace: namespace.into(),
        name: name.into(),
        checks: checks.chain(credentials).chain(role).collect(),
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

/// The checks are made from statuses, which stay as they were when their operator stopped.
fn check_operators(entries: &mut [Entry], resources: &Resources, now: Timestamp) {
    let board = Board::of(resources, now);
    let unread = resources.unread.iter().find(|it| it.kind == "leases");
    for entry in entries {
        let engine = match entry.kind {
            "RecoveryPlan" => Engine::Plans,
            "ProtectionGroup" => Engine::SiteRecovery,
            "DRPlacementControl" => Engine::Ramen,
            _ => Engine::Testudo,
        };
        let is_seen = board.operators(engine, &entry.namespace).next().is_some();
        let (result, message) = match (board.operator_down(engine, &entry.namespace), unread) {
            (Some(why), _) => (CheckResult::Failed, why.clone()),
            (None, Some(leases)) if !is_seen => (
                CheckResult::Warning,
                format!("The status may be stale, because {}.", leases.error()),
            ),
            _ => continue,
        };
        let check = Check::new("", "Operator", result, message);
        entry.checks.push(check);
    }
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
        let resources = Resources::read(&hub.cluster, hub.namespace(), None).await?;
        check_operators(&mut entries, &resources, host::clock().now());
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
            text += &format!("\n  {}", check_line(check));
            told.push(&check.message);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::resources::Unread;

    #[test]
    fn nothing_passes_on_the_status_of_an_operator_that_is_down() {
        let lease = |name: &str, renewed: &str| {
            json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": { "name": name, "namespace": "system" },
                "spec": { "renewTime": format!("2030-01-01T00:{renewed}.000000Z"), "leaseDurationSeconds": 15 },
            })
        };
        let mut resources = Resources::of(&[
            lease(farshore_plan_api::OPERATOR, "00:00"),
            lease(farshore_testudo_api::meta::LEASE, "09:59"),
        ]);
        let results = |resources: &Resources| {
            let kinds = ["RecoveryPlan", "DisasterInstance", "DRPlacementControl"];
            let mut entries = kinds.map(|kind| Entry {
                kind,
                namespace: "dr".into(),
                name: "shop".into(),
                checks: Vec::new(),
            });
            let now = "2030-01-01T00:10:00Z".parse().unwrap();
            check_operators(&mut entries, resources, now);
            entries.map(|entry| entry.checks.first().map(|check| check.result))
        };
        let failed = Some(CheckResult::Failed);
        assert_eq!(results(&resources), [failed, None, None]);

        resources.unread.push(Unread {
            kind: "leases".into(),
            cause: "you lack the permission".into(),
            forbidden: true,
        });
        let warning = Some(CheckResult::Warning);
        assert_eq!(results(&resources), [failed, None, warning]);
    }
}
