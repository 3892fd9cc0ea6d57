//! The failovers away from an unreachable cluster. They are read from the hub's own records, so every browser sees the
//! same, whoever requested them and with which tool.

use std::collections::{BTreeMap, BTreeSet};

use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::Task;
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_ramen_api::DRPlacementControl;
use farshore_site_recovery_api::FailoverRequest;
use farshore_testudo_api::DisasterOperation;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::objects::id_of;
use super::operations::{Operation, OperationRecord, Sort};
use super::rows::{Engine, Site, Subject};
use super::{Board, HubObjects, Verdict, plans};
use crate::response_types;

response_types! {
    /// The newest unplanned run of a recovery plan, or the newest unplanned failover of a workload outside of such a run.
    pub struct OutageFailover {
        /// The id of the plan or workload.
        pub id: String,
        /// The id of the run or operation.
        pub record: String,
        pub engine: Engine,
        pub name: String,
        pub target_cluster: Option<String>,
        /// The ids of its workloads.
        pub workloads: Vec<String>,
        pub verdict: Verdict,
        /// What it has lost, in sentences. Empty until an engine reports that.
        pub data_lost: Vec<String>,
    }
}

fn lost_in_run(objects: &HubObjects, id: &str) -> Vec<String> {
    let tasks = objects
        .by_id::<RecoveryRun>(id)
        .into_iter()
        .flat_map(RecoveryRun::tasks);
    let sentence = |task: &Task| {
        Some(format!(
            "{}: {}",
            task.step,
            task.data_loss.as_ref()?.message
        ))
    };
    tasks.filter_map(sentence).collect()
}

/// The VMs of a group share one report.
fn lost_in_operation(objects: &HubObjects, id: &str) -> Vec<String> {
    let details = (objects.by_id(id).and_then(FailoverRequest::details))
        .or_else(|| objects.by_id(id).and_then(DisasterOperation::details))
        .or_else(|| objects.by_id(id).and_then(DRPlacementControl::details));
    let workloads = details.into_iter().flat_map(|details| details.workloads);
    let sentences =
        workloads.filter_map(|workload| match (workload.rpo_seconds, workload.rpo_note) {
            (Some(0), _) => Some("No writes were lost.".to_owned()),
            (Some(seconds), note) => {
                let lost = format!(
                    "At most {seconds} s of writes were lost. {}",
                    note.unwrap_or_default()
                );
                Some(lost.trim_end().to_owned())
            }
            (None, note) => note,
        });
    BTreeSet::from_iter(sentences).into_iter().collect()
}

/// Those that had not ended when the site was lost.
pub(super) fn of(objects: &HubObjects, board: &Board, lost: &Site) -> Vec<OutageFailover> {
    let has_site = |subject: &&Subject| {
        let own = board.pairs.iter().filter(|pair| pair.id == subject.pair);
        own.flat_map(|pair| &pair.sites)
            .any(|site| site.name == lost.name)
    };
    let subjects = board.subjects().into_iter().filter(has_site);
    let subjects = BTreeMap::from_iter(subjects.map(|subject| (&subject.id, subject)));
    let leaves = |target: &Option<String>, end: &Option<Time>| {
        target.as_ref() != Some(&lost.name) && (end.is_none() || *end >= lost.verdict.since)
    };
    let mut newest = BTreeMap::<&String, &Operation>::new();
    for operation in board.operations.iter().filter(|o| o.sort == Sort::Failover) {
        newest.entry(&operation.subject).or_insert(operation);
    }
    let mut all = Vec::new();
    for plan in objects.all::<RecoveryPlan>() {
        let id = id_of(plan);
        let mut runs = board.runs.iter();
        let run = runs.find(|run| run.plan == id && run.mode == Mode::Unplanned);
        let workloads = plans::covered(objects, plan, Mode::Unplanned).into_iter();
        let workloads = Vec::from_iter(workloads.filter(|id| subjects.contains_key(id)));
        let Some(run) = run.filter(|run| leaves(&run.target_cluster, &run.end_time)) else {
            continue;
        };
        // Without the plan operator, the workloads of its unfinished run are failed over by themselves.
        let is_stalled = !run.ended && board.operator_down(Engine::Plans, "").is_some();
        if workloads.is_empty() || is_stalled {
            continue;
        }
        // What was requested after the run had ended is not a part of it.
        newest.retain(|subject, operation| {
            !workloads.contains(subject) || (run.ended && operation.creation_time > run.end_time)
        });
        all.push(OutageFailover {
            id,
            record: run.id.clone(),
            engine: Engine::Plans,
            name: plan.name_any(),
            target_cluster: run.target_cluster.clone(),
            workloads,
            verdict: run.verdict.clone(),
            data_lost: lost_in_run(objects, &run.id),
        });
    }
    let own = newest.into_values().filter_map(|operation| {
        let subject = subjects.get(&operation.subject)?;
        let counts = operation.unplanned && leaves(&operation.target_cluster, &operation.end_time);
        counts.then(|| OutageFailover {
            id: subject.id.clone(),
            record: operation.id.clone(),
            engine: subject.engine,
            name: subject.name.clone(),
            target_cluster: operation.target_cluster.clone(),
            workloads: vec![subject.id.clone()],
            verdict: operation.verdict.clone(),
            data_lost: lost_in_operation(objects, &operation.id),
        })
    });
    all.extend(own);
    all
}
