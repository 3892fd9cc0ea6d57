//! The checks of all steps, as one list.

use farshore_common::{Cause, object, words};
use farshore_plan_api::plan::{Check, CheckResult, Mode, RecoveryPlanSpec, Site, Step};
use jiff::Timestamp;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::facts::{DRPC, Facts, GROUP, INSTANCE, Key, LEVELS, Settings};
use crate::graph::is_in;
use crate::sites;
use crate::steps::{self, Scope};

/// The checks of a resolved plan for a planned failover to its standby site, and that site. They need no dry run of a
/// failover, so they can be repeated often.
pub fn readiness<'a>(
    plan: &'a RecoveryPlanSpec,
    (namespace, name): (&'a str, &'a str),
    facts: &'a Facts,
    settings: &'a Settings,
    now: Timestamp,
) -> (&'a Site, Vec<Check>) {
    let target = standby(plan, facts);
    let scope = Scope {
        plan,
        namespace,
        name,
        mode: Mode::Planned,
        target,
        facts,
        settings,
        now,
        is_last_check: false,
        is_preview: false,
        points: None,
        force: false,
    };
    let mut checks = of_steps(&scope, |step| {
        is_in(step, Mode::Planned)
            || is_in(step, Mode::Unplanned)
            || (is_in(step, Mode::Failback) && *target == plan.primary)
    });
    steps::catch_up::excuse(&scope, &mut checks);
    checks.extend(sites::checks(plan, target, facts));
    for step in &plan.steps {
        if steps::locations(step, facts).contains(&target.name) {
            let message = format!(
                "It runs on {}, and other workloads of the plan do not. Run a failover or a failback of the plan.",
                target.name
            );
            let check = Check::new(&step.name, "Location", CheckResult::Warning, message);
            checks.push(check);
        }
    }
    (target, checks)
}

pub(crate) fn of_steps(scope: &Scope, include: impl Fn(&Step) -> bool) -> Vec<Check> {
    let steps = scope.plan.steps.iter().filter(|step| include(step));
    steps.flat_map(|step| steps::checks(scope, step)).collect()
}

/// The recovery site, unless all workloads are there.
pub(crate) fn standby<'a>(plan: &'a RecoveryPlanSpec, facts: &Facts) -> &'a Site {
    let sites = Vec::from_iter(plan.steps.iter().flat_map(|s| steps::locations(s, facts)));
    match !sites.is_empty() && sites.iter().all(|site| *site == plan.recovery.name) {
        true => &plan.primary,
        false => &plan.recovery,
    }
}

/// Whether it keeps a planned run or a test from starting.
pub fn blocks(check: &Check) -> bool {
    check.result <= CheckResult::Unknown
}

/// Whether the loss of the source explains why it does not pass.
pub fn needs_source(check: &Check) -> bool {
    let of_both = [
        "Ready",
        "Replication",
        "Protected",
        "Available",
        "PeerReady",
    ];
    of_both.contains(&check.name.as_str())
}

/// The worst check, and how many others do not pass. None if all do.
pub fn summary(checks: &[Check]) -> Option<String> {
    let open = Vec::from_iter(checks.iter().filter(|c| c.result != CheckResult::Passed));
    let worst = open.iter().min_by_key(|check| check.result)?;
    let count = match open.len() {
        1 => String::new(),
        n => format!("{} do not pass. ", words::count(n, "check")),
    };
    Some(format!("{count}{}", with_step(worst)))
}

/// What the checks that pass have to add, such as what they could not verify.
pub(crate) fn notes(checks: &[Check]) -> impl Iterator<Item = String> {
    let noted = |check: &&Check| check.result == CheckResult::Passed && !check.message.is_empty();
    checks.iter().filter(noted).map(with_step)
}

fn with_step(check: &Check) -> String {
    match check.step.as_str() {
        "" => check.message.clone(),
        step => format!("Step {step}: {}", check.message),
    }
}

/// The workloads that cannot be read now.
pub(crate) fn unreadable<'a>(
    plan: &'a RecoveryPlanSpec,
    facts: &'a Facts,
) -> impl Iterator<Item = (Key, Cause)> + 'a {
    let all = plan.steps.iter().flat_map(crate::validate::workloads);
    all.filter_map(|(_, key)| Some((key.clone(), facts.get::<IgnoredAny>(&key).known().err()?)))
}

/// The checks of each group and application in a namespace, or in all, whether or not it is in a plan. A kind that cannot be
/// listed is one entry without a name.
pub fn of_workloads(namespace: &str, facts: &Facts, now: Timestamp) -> Vec<(Key, Vec<Check>)> {
    let kinds = [
        (GROUP, "protectionGroup"),
        (LEVELS, "disasterGroup"),
        (INSTANCE, "disasterInstance"),
        (DRPC, "drPlacementControls"),
    ];
    let mut all = Vec::new();
    for (kind, field) in kinds {
        let listed = facts.list::<Value>(kind, namespace);
        if let Some(cause) = listed.unknown() {
            let message = format!("Cannot list {}: {cause}.", kind.plural);
            let check = Check::new("", "Exists", CheckResult::Unknown, message);
            all.push((Key::new(kind, namespace, ""), vec![check]));
        }
        // A site that hosts the hub has mirrors too. Only the hub's groups have clusters.
        let is_mirror = |o: &&Value| {
            kind == GROUP && o["status"].is_object() && o["status"]["clusters"].is_null()
        };
        for found in listed
            .present()
            .into_iter()
            .flatten()
            .filter(|o| !is_mirror(o))
        {
            let key = Key::new(kind, object::namespace(found), object::name(found));
            let at = json!({ "namespace": key.namespace, "name": key.name });
            let step = json!({ "name": "it", field: if kind == DRPC { json!([at]) } else { at } });
            all.push((key, of_one(step, facts, now)));
        }
    }
    all
}

/// By a plan of this step alone, whose sites are no cluster's names.
fn of_one(step: Value, facts: &Facts, now: Timestamp) -> Vec<Check> {
    let plan = json!({ "primary": { "name": "a.invalid" }, "recovery": { "name": "b.invalid" }, "steps": [step] });
    let plan = serde_json::from_value(plan).unwrap_or_default();
    let plan = crate::graph::resolve(&plan, facts).unwrap_or(plan);
    let mut checks = readiness(&plan, ("", ""), facts, &Settings::default(), now).1;
    checks.retain(|check| !["Sites", "GlobalGroup", "Pods"].contains(&check.name.as_str()));
    for check in &mut checks {
        check.step = check.step.strip_prefix("it.").unwrap_or_default().into();
    }
    checks
}
