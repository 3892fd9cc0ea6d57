//! The rows of recovery plans.

use farshore_common::conditions;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{
    Change, Check, CheckResult, Mode, ObjectRef, Prediction, RecoveryPlanStatus, Step, condition,
    reason,
};
use farshore_plan_core::checks::blocks;
use farshore_plan_core::graph::is_in;
use farshore_ramen_api::DRPlacementControl;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_testudo_api::{DisasterGroup, DisasterInstance};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Resource, ResourceExt};

use super::objects::{id, id_of, namespace_of};
use super::unfinished::{self, LOCATION};
use super::{Health, HubObjects, Verdict, unmet};
use crate::response_types;

const FAILED_OVER: &str = "Failed over";
pub(super) const UNFINISHED: &str = "Unfinished";
pub(super) const NOT_READY: &str = "Not ready";

response_types! {
    /// A recovery plan, and whether it would work now.
    #[schemars(rename = "RecoveryPlan")]
    pub struct PlanRow {
        /// `recoveryplans/<namespace>/<name>`.
        pub id: String,
        pub namespace: String,
        pub name: String,
        pub primary_cluster: String,
        pub recovery_cluster: String,
        /// The site that the checks are for.
        pub target_cluster: Option<String>,
        /// Its readiness.
        pub verdict: Verdict,
        /// The result of its last test, and whether that still applies.
        pub verification: Verdict,
        pub last_verified: Option<PassedTest>,
        /// The steps that were added, changed or removed since that test, or whose workload has changed.
        pub changes: Vec<Change>,
        pub next_test_time: Option<Time>,
        /// For an unplanned run.
        pub prediction: Option<Prediction>,
        pub steps: Vec<PlanStep>,
        /// The worst first.
        pub checks: Vec<Check>,
        /// The runs that make sense where the workloads are now. A dry run shows whether one can start.
        pub choices: Vec<RunChoice>,
    }

    /// The last test of a plan that passed.
    pub struct PassedTest {
        /// The id of its run, which may have been deleted since.
        pub run: String,
        pub time: Time,
    }

    /// A step of a recovery plan.
    pub struct PlanStep {
        pub name: String,
        pub depends_on: Vec<String>,
        /// What it is, such as `Protection group` or `TCP probe of db01:5432`.
        pub description: String,
        /// The ids of the workloads that it fails over.
        pub workloads: Vec<String>,
        /// The runs that have this step; empty for the default.
        pub modes: Vec<Mode>,
        /// Null unless it is an approval.
        pub approval: Option<ApprovalTerms>,
    }

    /// Who has to approve a step, and how soon.
    pub struct ApprovalTerms {
        /// Empty before a run if the step names none: the run's requester then owns it.
        pub owners: Vec<String>,
        pub timeout_seconds: i32,
        /// Set once it waits.
        pub deadline: Option<Time>,
    }

    /// A kind of run, and its target.
    pub struct RunChoice {
        pub mode: Mode,
        pub target_cluster: String,
        /// Whether the workloads are there already, so that it only runs the steps that are left.
        pub finishes: bool,
    }
}

pub(super) fn row(objects: &HubObjects, plan: &RecoveryPlan) -> PlanRow {
    let (namespace, status) = (namespace_of(plan), plan.status.clone().unwrap_or_default());
    let is_current = status.observed_generation == plan.metadata.generation;
    let verdict = |type_| {
        let Some(found) = conditions::get(&status.conditions, type_).filter(|_| is_current) else {
            let why = "The plan operator has not checked this spec yet.";
            return Health::Unknown.is("Not checked").because(why.to_owned());
        };
        of_reason(&found.reason).because(found.message.clone())
    };
    let unfinished = unfinished::find(objects, plan);
    let mut readiness = verdict(condition::READY);
    match &unfinished {
        Some(left) if readiness.health >= Health::Warning => {
            readiness = Health::Warning.is(UNFINISHED).because(left.message.clone());
        }
        // The checks are for the next run, and fail as long as the other site is lost.
        Some(left) if readiness.state == NOT_READY => {
            let mut lines = vec![left.message.clone()];
            lines.extend(readiness.message.take());
            lines.dedup();
            readiness = readiness.named(UNFINISHED).because(lines.join("\n"));
        }
        None if readiness.health == Health::Ok
            && status.target_cluster.as_ref() == Some(&plan.spec.primary.name) =>
        {
            readiness.state = FAILED_OVER.into();
        }
        _ => {}
    }
    let finishing = unfinished.map(|left| RunChoice {
        mode: left.mode,
        target_cluster: left.site.into(),
        finishes: true,
    });
    PlanRow {
        id: id_of(plan),
        namespace: namespace.into(),
        name: plan.name_any(),
        primary_cluster: plan.spec.primary.name.clone(),
        recovery_cluster: plan.spec.recovery.name.clone(),
        verdict: stalled(plan).unwrap_or(readiness),
        verification: verdict(condition::VERIFIED),
        steps: plan.spec.steps.iter().map(step).collect(),
        checks: checks(&status),
        choices: finishing
            .into_iter()
            .chain(choices(plan, &status))
            .collect(),
        last_verified: status.last_verified.map(|last| PassedTest {
            run: id::<farshore_plan_api::RecoveryRun>(namespace, &last.run),
            time: last.time,
        }),
        target_cluster: status.target_cluster,
        changes: status.changed_since_verified,
        next_test_time: status.next_schedule_time,
        prediction: status.prediction,
    }
}

/// The report that a failover is due, and that no run will carry it out.
pub fn stalled(plan: &RecoveryPlan) -> Option<Verdict> {
    let automatic = unmet(&plan.status.as_ref()?.conditions, &[condition::AUTOMATIC])?;
    (automatic.reason == reason::FAILOVER_STALLED)
        .then(|| Health::Critical.is("Failover stalled").by(automatic))
}

/// The name for a plan whose checks fail as expected: during its run, and until the failback gives Testudo a standby again.
pub(super) fn expected_state(objects: &HubObjects, plan: &PlanRow) -> Option<&'static str> {
    let runs = objects.within::<farshore_plan_api::RecoveryRun>(&plan.namespace);
    let mut own = runs.filter(|run| run.spec.plan_ref.name == plan.name);
    if own.any(|run| run.spec.mode != Mode::Test && !run.has_ended()) {
        return Some("Running");
    }
    let alone = objects.all::<DisasterInstance>();
    let alone = Vec::from_iter(alone.filter(|it| it.lacks_standby()).map(id_of));
    let is_expected = |check: &Check| {
        let steps = plan.steps.iter().filter(|step| step.name == check.step);
        steps
            .flat_map(|it| &it.workloads)
            .any(|it| alone.contains(it))
    };
    let mut failed = plan.checks.iter().filter(|it| blocks(it));
    let has_failed_over = plan.target_cluster.as_ref() == Some(&plan.primary_cluster);
    (has_failed_over && failed.all(is_expected)).then_some(FAILED_OVER)
}

fn of_reason(given: &str) -> Verdict {
    match given {
        reason::CHECKS_PASSED => Health::Ok.is("Ready"),
        reason::WARNINGS => Health::Warning.is("Warnings"),
        reason::CHECKS_FAILED => Health::Critical.is(NOT_READY),
        reason::INVALID_SPEC => Health::Critical.is("Invalid"),
        reason::PASSED => Health::Ok.is("Verified"),
        reason::PARTLY_TESTED => Health::Warning.is("Partly tested"),
        reason::CHANGED => Health::Warning.is("Changed"),
        reason::NEVER_TESTED => Health::Warning.is("Never tested"),
        reason::TEST_FAILED => Health::Critical.is("Test failed"),
        other => Health::Unknown.is(other),
    }
}

/// Without its copies on the sites, a plan is lost with the hub. So that is in the list too.
fn checks(status: &RecoveryPlanStatus) -> Vec<Check> {
    let copied = unmet(&status.conditions, &[condition::COPIED])
        .map(|it| Check::new("", &it.type_, CheckResult::Warning, it.message.clone()));
    let mut all = Vec::from_iter(status.checks.iter().cloned().chain(copied));
    all.sort_by_key(|check| check.result);
    all
}

/// Why the plan may not survive the loss of the hub. None if both sites have a copy, or another hub has taken it over.
pub fn uncopied(plan: &RecoveryPlan) -> Option<String> {
    let status = plan.status.as_ref();
    match status.and_then(|it| conditions::get(&it.conditions, condition::COPIED)) {
        Some(copied) => (copied.reason == reason::NOT_COPIED).then(|| copied.message.clone()),
        None => Some("The plan operator has not reported whether the sites have a copy.".into()),
    }
}

fn choices(plan: &RecoveryPlan, status: &RecoveryPlanStatus) -> Vec<RunChoice> {
    use Mode::{Failback, Planned, Test, Unplanned};
    let (primary, recovery) = (&plan.spec.primary.name, &plan.spec.recovery.name);
    let ready = conditions::get(&status.conditions, condition::READY);
    let all = if ready.is_some_and(|ready| ready.reason == reason::INVALID_SPEC) {
        Vec::new()
    } else if status.target_cluster.as_ref() == Some(primary) {
        vec![(Failback, primary), (Unplanned, primary), (Test, primary)]
    } else if status.checks.iter().any(|check| check.name == LOCATION) {
        // Both sites run workloads, so neither is free for a test.
        vec![
            (Planned, recovery),
            (Unplanned, recovery),
            (Failback, primary),
            (Unplanned, primary),
        ]
    } else {
        vec![(Planned, recovery), (Unplanned, recovery), (Test, recovery)]
    };
    let choice = |(mode, target): (Mode, &String)| RunChoice {
        mode,
        target_cluster: target.clone(),
        finishes: false,
    };
    all.into_iter().map(choice).collect()
}

fn ids<'a, K: Resource<DynamicType = ()>>(
    all: impl IntoIterator<Item = &'a ObjectRef>,
) -> Vec<String> {
    let all = all.into_iter();
    all.map(|at| id::<K>(&at.namespace, &at.name)).collect()
}

/// The ids of the objects that a step names.
pub fn named(step: &Step) -> Vec<String> {
    let all = [
        ids::<ProtectionGroup>(&step.protection_group),
        ids::<DisasterInstance>(&step.disaster_instance),
        ids::<DisasterGroup>(&step.disaster_group),
        ids::<DRPlacementControl>(&step.dr_placement_controls),
    ];
    all.concat()
}

pub(super) fn steps_in(plan: &RecoveryPlan, mode: Mode) -> impl Iterator<Item = &Step> {
    plan.spec.steps.iter().filter(move |step| is_in(step, mode))
}

/// The mode of the run that fails a plan over to `target`, however the user has spelled that.
pub fn failover_mode(plan: &RecoveryPlan, target: &str, unplanned: bool) -> Mode {
    if unplanned {
        Mode::Unplanned
    } else {
        plan.spec.planned_mode(target)
    }
}

/// The ids of what a run of this mode fails over.
pub fn covered(objects: &HubObjects, plan: &RecoveryPlan, mode: Mode) -> Vec<String> {
    steps_in(plan, mode)
        .flat_map(|step| workloads(objects, step))
        .collect()
}

/// The ids of what a step fails over, with the members of its DisasterGroup if that can be read.
pub fn workloads(objects: &HubObjects, step: &Step) -> Vec<String> {
    let mut all = named(step);
    if let Some(at) = &step.disaster_group
        && let Some(group) = objects.find::<DisasterGroup>(&at.namespace, &at.name)
    {
        let members = group.spec.levels.iter().flatten();
        all.extend(members.map(|name| id::<DisasterInstance>(&at.namespace, name)));
    }
    all
}

/// A Job's template is left out: it may hold a credential.
pub fn step(step: &Step) -> PlanStep {
    let description = if let Some(probe) = &step.probe {
        let protocol = if probe.http.is_some() { "HTTP" } else { "TCP" };
        format!("{protocol} probe of {}", probe.address())
    } else if let Some(job) = &step.job {
        match &job.namespace {
            Some(namespace) => format!("Job on the target, in {namespace}"),
            None => "Job on the hub".into(),
        }
    } else if let Some(dns) = &step.dns {
        format!("DNS name {}", dns.name)
    } else if step.approval.is_some() {
        "Approval".into()
    } else if step.protection_group.is_some() {
        "Protection group".into()
    } else if step.disaster_instance.is_some() {
        "Testudo instance".into()
    } else if step.disaster_group.is_some() {
        "Testudo group".into()
    } else {
        "Ramen".into()
    };
    PlanStep {
        name: step.name.clone(),
        depends_on: step.depends_on.clone(),
        description,
        workloads: named(step),
        modes: step.modes.clone(),
        approval: step.approval.as_ref().map(|approval| ApprovalTerms {
            owners: approval.owners(),
            timeout_seconds: step.timeout_seconds,
            deadline: None,
        }),
    }
}
