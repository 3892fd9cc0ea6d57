//! Who has run what: the operations of all engines and the runs of plans, in one shape.

use farshore_common::meta;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::{ABORTED_BY, RUN, RecoveryRun};
use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::{FailoverRequest, RestoreRequest, TestFailover};
use farshore_testudo_api::{DisasterDrill, DisasterOperation};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};

use super::model::{ReportApproval, ReportOperation};
use crate::board::HubObjects;
use crate::board::objects::id_of;
use crate::board::operations::{Details, OperationRecord, Sort};
use crate::board::rows::Engine;
use crate::board::runs::RunDetails;

/// The name of one of an operation's facts.
pub(super) const REASON: &str = "Reason";

/// All that the hub has, newest first.
pub(super) fn all(objects: &HubObjects) -> Vec<ReportOperation> {
    fn of<K: OperationRecord>(
        objects: &HubObjects,
    ) -> impl Iterator<Item = (Details, &ObjectMeta)> {
        let all = objects.all::<K>();
        all.filter_map(|it| Some((it.details()?, it.meta())))
    }
    let of_engines = of::<FailoverRequest>(objects)
        .chain(of::<TestFailover>(objects))
        .chain(of::<RestoreRequest>(objects))
        .chain(of::<DisasterOperation>(objects))
        .chain(of::<DisasterDrill>(objects))
        .chain(of::<DRPlacementControl>(objects))
        .chain(of::<DRTest>(objects));
    let of_engines = of_engines.map(|(details, own)| of_engine(&details, own, objects.all()));
    let mut all = Vec::from_iter(of_engines.chain(objects.all().map(of_run)));
    all.sort_by(|a, b| (&b.creation_time, &a.id).cmp(&(&a.creation_time, &b.id)));
    all
}

/// `runs` may have the one that requested it.
pub(super) fn of_engine<'a>(
    details: &Details,
    own: &ObjectMeta,
    runs: impl IntoIterator<Item = &'a RecoveryRun>,
) -> ReportOperation {
    let operation = &details.operation;
    let start = operation.start_time.as_ref();
    let run = runs.into_iter().find(|run| has_requested(run, own, start));
    let of_run = run.and_then(|run| Some(run.spec.requested_by.as_ref()?.username.clone()));
    let workloads = details.workloads.iter();
    ReportOperation {
        id: operation.id.clone(),
        engine: operation.engine,
        sort: operation.sort,
        title: operation.title.clone(),
        subject: operation.subject.clone(),
        source_cluster: operation.source_cluster.clone(),
        target_cluster: operation.target_cluster.clone(),
        requested_by: of_run.or_else(|| operation.requested_by.clone()),
        run: run.map(id_of),
        approvals: Vec::new(),
        aborted_by: None,
        reason: fact(details, REASON).map(String::from),
        verdict: operation.verdict.clone(),
        ended: operation.ended,
        from_point: operation.point.is_some(),
        points: Vec::from_iter(operation.point.clone()),
        vms: operation.restored_vms.clone(),
        creation_time: operation.creation_time.clone(),
        start_time: operation.start_time.clone(),
        end_time: operation.end_time.clone(),
        rto_seconds: highest(workloads.clone().map(|it| it.rto_seconds)),
        rpo_seconds: highest(workloads.map(|it| it.rpo_seconds)),
    }
}

pub(super) fn of_run(object: &RecoveryRun) -> ReportOperation {
    let RunDetails {
        run,
        reason,
        points,
        ..
    } = RunDetails::of(object);
    let approvals = object.spec.approvals.iter().map(|it| ReportApproval {
        step: it.step.clone(),
        by: it.by.clone(),
    });
    ReportOperation {
        id: run.id,
        engine: Engine::Plans,
        sort: match run.mode {
            Mode::Test => Sort::Test,
            _ => Sort::Failover,
        },
        title: run.title,
        subject: run.plan,
        source_cluster: None,
        target_cluster: run.target_cluster,
        requested_by: run.requested_by,
        run: None,
        approvals: approvals.collect(),
        aborted_by: meta::entry(&object.metadata.annotations, ABORTED_BY).map(String::from),
        reason,
        verdict: run.verdict,
        ended: run.ended,
        from_point: object.spec.before.is_some(),
        points: points.into_values().map(|point| point.name).collect(),
        vms: Vec::new(),
        creation_time: run.creation_time,
        start_time: run.start_time,
        end_time: run.end_time,
        rto_seconds: run.rto_seconds,
        rpo_seconds: run.rpo_seconds,
    }
}

/// A DRPC keeps the annotation of a run through later actions, so its action must also have begun before the run's end.
fn has_requested(run: &RecoveryRun, own: &ObjectMeta, start: Option<&Time>) -> bool {
    let Some(uid) = run.metadata.uid.as_deref() else {
        return false;
    };
    // An administrator's copy of a run's request has the label too, but is created after the run.
    let start = if meta::label(own, RUN) == uid {
        own.creation_timestamp.as_ref()
    } else if meta::annotation(own, RUN) == uid {
        start
    } else {
        None
    };
    let Some(start) = start else { return false };
    let end = run
        .status
        .as_ref()
        .and_then(|it| it.completion_time.as_ref());
    run.metadata.creation_timestamp.as_ref() <= Some(start)
        && end.is_none_or(|end| start.0 <= end.0)
}

fn fact<'a>(details: &'a Details, name: &str) -> Option<&'a str> {
    let found = details.facts.iter().find(|it| it.name == name);
    found.map(|it| it.value.as_str())
}

/// None if there is no value, or one is missing.
fn highest(all: impl Iterator<Item = Option<i64>>) -> Option<i64> {
    all.collect::<Option<Vec<_>>>()?.into_iter().max()
}
