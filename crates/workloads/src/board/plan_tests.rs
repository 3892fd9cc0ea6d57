//! What the tests of plans have shown about each workload. A plan deletes the TestFailovers, drills and DRTests of its tests,
//! so only its own status and its runs record them.

use std::collections::BTreeMap;

use farshore_common::meta;
use farshore_plan_api::plan::{Mode, Step};
use farshore_plan_api::run::{Action, Phase, State};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_plan_core::changes;
use farshore_ramen_api::DRPlacementControl;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_testudo_api::DisasterInstance;
use kube::Resource;
use serde::Serialize;
use serde_json::{Value, json};

use super::objects::{id, id_of, namespace_of};
use super::rows::LastTest;
use super::{HubObjects, plans};

pub(super) const VOLUMES_ONLY: &str =
    "The test restored the volumes only, and started no workload.";
pub(super) const POWERED_ON: &str =
    "The test powered the VMs on, and has no record of a readiness probe or guest agent for each.";
pub(super) const POINT_ONLY: &str =
    "Only a point was tested. That does not show whether a failover would work.";

pub(super) struct PlanTest {
    pub test: LastTest,
    /// The site that it ran on, unless its plan has compared that with its present target.
    pub unchecked_site: Option<String>,
}

/// By the workloads' ids. A run still counts when its plan was deleted, or no longer has the workload.
pub(super) fn newest(objects: &HubObjects) -> BTreeMap<String, PlanTest> {
    let mut all = BTreeMap::<String, PlanTest>::new();
    let mut verified = Vec::from_iter(objects.all().flat_map(|plan| passed_in(objects, plan)));
    verified.sort_by_key(|(_, test)| test.time.0);
    for (workload, test) in verified {
        let unchecked_site = None;
        all.insert(
            workload,
            PlanTest {
                test,
                unchecked_site,
            },
        );
    }
    let mut runs = Vec::from_iter(
        objects
            .all::<RecoveryRun>()
            .filter(|run| run.verifies_plan()),
    );
    runs.sort_by_key(|run| {
        run.status
            .as_ref()?
            .completion_time
            .as_ref()
            .map(|end| end.0)
    });
    for run in runs.into_iter().rev() {
        let Some(result) = result(run) else { continue };
        for step in tried(run) {
            for workload in plans::workloads(objects, step) {
                // A plan knows more about its last test than that run does, so it wins a tie.
                let is_newer = |known: &PlanTest| known.test.time >= result.time;
                if !all.get(&workload).is_some_and(is_newer) {
                    let test = of_run(objects, run, step, &workload, result.clone());
                    all.insert(workload, test);
                }
            }
        }
    }
    all
}

/// The tests of plans for a time, with the id of each workload that had a point.
pub(super) fn of_points(objects: &HubObjects) -> Vec<(String, LastTest)> {
    let mut all = Vec::new();
    for run in objects
        .all::<RecoveryRun>()
        .filter(|run| !run.verifies_plan())
    {
        let Some(result) = result(run) else { continue };
        let test = LastTest {
            changes: vec![POINT_ONLY.into()],
            point_only: true,
            ..result
        };
        let workloads = tried(run).flat_map(|step| plans::workloads(objects, step));
        all.extend(workloads.map(|workload| (workload, test.clone())));
    }
    all
}

/// None unless it has passed or failed. One that failed, by a probe too, counts against each workload that it has tried to start.
fn result(run: &RecoveryRun) -> Option<LastTest> {
    let passed = match run.phase()? {
        Phase::Completed => true,
        Phase::Failed => false,
        _ => return None,
    };
    Some(LastTest {
        id: id_of(run),
        time: meta::time(run.status.as_ref()?.completion_time.as_ref()?.0),
        passed,
        changes: Vec::new(),
        volumes_only: false,
        powered_on: false,
        point_only: false,
    })
}

/// The steps whose workloads a run has tried to start in a test.
fn tried(run: &RecoveryRun) -> impl Iterator<Item = &Step> {
    let plan = run.status.iter().flat_map(|status| &status.plan);
    plan.flat_map(|plan| &plan.steps).filter(|step| {
        run.tasks().iter().any(|task| {
            (&task.step, task.action) == (&step.name, Action::Test)
                && matches!(task.state, State::Completed | State::Failed)
        })
    })
}

fn of_run(
    objects: &HubObjects,
    run: &RecoveryRun,
    step: &Step,
    workload: &str,
    mut test: LastTest,
) -> PlanTest {
    let mut unchecked_site = None;
    if test.passed {
        let mut own = run.tasks().iter().filter(|task| task.step == step.name);
        test.powered_on = step.protection_group.is_some() && !own.any(|task| task.guests_seen);
        test.volumes_only = captures_nothing(objects, workload);
        test.changes
            .extend(test.volumes_only.then(|| VOLUMES_ONLY.into()));
        test.changes
            .extend(test.powered_on.then(|| POWERED_ON.into()));
        test.changes.extend(edits(objects, run, step));
        unchecked_site = (run.status.as_ref()).and_then(|status| status.target_cluster.clone());
    }
    PlanTest {
        test,
        unchecked_site,
    }
}

/// How the workloads of a step differ from those that a run has tested.
fn edits(objects: &HubObjects, run: &RecoveryRun, step: &Step) -> Vec<String> {
    /// Whether it is younger than the run, and its spec.
    fn read<K: Resource<DynamicType = ()> + Serialize + 'static>(
        objects: &HubObjects,
        run: &RecoveryRun,
        id: &str,
    ) -> Option<(bool, Value)> {
        let workload = objects.by_id::<K>(id)?;
        let is_new = workload.meta().creation_timestamp > run.metadata.creation_timestamp;
        Some((is_new, json!(workload)["spec"].take()))
    }
    let mut specs = Vec::new();
    for id in plans::workloads(objects, step) {
        let found = read::<ProtectionGroup>(objects, run, &id)
            .or_else(|| read::<DisasterInstance>(objects, run, &id))
            .or_else(|| read::<DRPlacementControl>(objects, run, &id));
        match found {
            Some((true, _)) => return vec!["It was recreated.".into()],
            found => specs.extend(found.map(|(_, spec)| spec)),
        }
    }
    let recorded = run
        .status
        .as_ref()
        .and_then(|status| status.fingerprints.as_ref());
    let Some(mut then) = recorded.and_then(|all| all.get(&step.name)).cloned() else {
        return Vec::new();
    };
    // The other fields are the step's own.
    then.retain(|field, _| field.starts_with("spec."));
    let phrases = changes::between(&then, &changes::of_specs(&specs));
    phrases.into_iter().map(|phrase| phrase + ".").collect()
}

fn passed_in(objects: &HubObjects, plan: &RecoveryPlan) -> Vec<(String, LastTest)> {
    let status = plan.status.as_ref();
    let Some((status, last)) = status.and_then(|s| Some((s, s.last_verified.as_ref()?))) else {
        return Vec::new();
    };
    let site = &last.target_cluster;
    let moved = (status.target_cluster.as_ref() != Some(site))
        .then(|| format!("It was tested on {site}, which is no longer the plan's target."));
    let mut all = Vec::new();
    for step in plans::steps_in(plan, Mode::Test) {
        for workload in plans::workloads(objects, step) {
            // Each member of a DisasterGroup is a step of the run.
            let name = match (&step.disaster_group, workload.rsplit_once('/')) {
                (Some(_), Some((_, member))) => format!("{}.{member}", step.name),
                _ => step.name.clone(),
            };
            if !last.fingerprints.contains_key(&name) || last.not_tested.contains(&name) {
                continue;
            }
            let changed = status.changed_since_verified.iter();
            let changed = changed.filter(|change| change.step == name);
            let changed = changed.map(|change| format!("Step {name}: {}", change.message));
            let volumes_only = captures_nothing(objects, &workload);
            let limit = volumes_only.then(|| VOLUMES_ONLY.to_owned());
            let powered_on = last.is_only_powered_on(step);
            let test = LastTest {
                id: id::<RecoveryRun>(namespace_of(plan), &last.run),
                time: last.time.clone(),
                passed: true,
                changes: limit
                    .into_iter()
                    .chain(powered_on.then(|| POWERED_ON.to_owned()))
                    .chain(changed)
                    .chain(moved.clone())
                    .collect(),
                volumes_only,
                powered_on,
                point_only: false,
            };
            all.push((workload, test));
        }
    }
    all
}

/// Whether a workload is a DRPC whose tests have no objects to start. A plan's status does not record that.
fn captures_nothing(objects: &HubObjects, workload: &str) -> bool {
    let drpc = objects.by_id::<DRPlacementControl>(workload);
    drpc.is_some_and(|drpc| drpc.spec.kube_object_protection.is_none())
}
