//! Failovers, tests and drills of all engines in one shape, with their steps.

mod prediction;
mod ramen;
mod ramen_test;
mod restore_request;
mod site_recovery;
mod testudo;

use std::collections::BTreeMap;

use farshore_common::outcome::{End, Outcome};
use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::{FailoverRequest, RestoreRequest, TestFailover};
use farshore_testudo_api::{DisasterDrill, DisasterOperation};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Resource, ResourceExt};
use serde_json::Value;

use super::objects::{id_of, namespace_of};
use super::rows::Engine;
use super::{Health, HubObjects, Verdict};
pub use crate::migrate::REQUESTER_CHECKED;
use crate::migrate::has_checked_requester;
use crate::response_types;

/// Annotation: the user who asked for an operation. Admission refuses any name but the caller's.
pub const REQUESTED_BY: &str = "farshore/requested-by";
/// Annotation of a DRPC: the generation that [`REQUESTED_BY`] and [`RECOVERY_POINT`] speak of. Its spec is written again and again.
pub const REQUESTED_GENERATION: &str = "farshore/requested-generation";
/// Annotation of a DRPC: its `lastGroupSyncTime` when a failover was asked for. The new primary overwrites that.
pub const RECOVERY_POINT: &str = "farshore/recovery-point";
/// Annotation of a test that the console has started: the fingerprint of its workload's spec, as JSON.
pub const TESTED_SPEC: &str = "farshore/tested-spec";
/// Annotation of a RestoreRequest: the reason that its user gave.
pub const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";

response_types! {
    /// What an operation is for.
    #[derive(Copy)]
    pub enum Sort {
        /// A failover, failback, relocation or restore.
        Failover,
        /// A test failover or a drill.
        Test,
        /// A sync, pause, reprotect or similar operation.
        Other,
    }

    /// A failover, test or other one-time operation.
    pub struct Operation {
        /// `<plural>/<namespace>/<name>`.
        pub id: String,
        /// Changes whenever its details do.
        pub version: String,
        pub engine: Engine,
        pub sort: Sort,
        pub namespace: String,
        pub name: String,
        /// `Planned failover`, `Drill`.
        pub title: String,
        /// The id of the workload that it acts on.
        pub subject: String,
        pub source_cluster: Option<String>,
        pub target_cluster: Option<String>,
        pub verdict: Verdict,
        /// Whether it is a failover that does not wait for its source.
        pub unplanned: bool,
        /// Whether it has ended.
        pub ended: bool,
        /// Whether it can be aborted, or cleaned up if it is a test.
        pub stoppable: bool,
        pub requested_by: Option<String>,
        pub creation_time: Option<Time>,
        pub start_time: Option<Time>,
        pub end_time: Option<Time>,
        /// The recovery point that it tests or restores. It then shows neither whether a failover would work, nor how long it takes.
        pub point: Option<String>,
        /// The recovery point that holds the state from before a restore. It may have expired, or had nothing to keep.
        pub undo_point: Option<String>,
        /// The VMs that it restores or copies, as `namespace/name`.
        #[serde(skip)]
        pub restored_vms: Vec<String>,
        /// Whether it found the workload on its target already, and so shows nothing either.
        #[serde(skip)]
        pub is_noop: bool,
        /// The time of each step that is done, by its name.
        #[serde(skip)]
        pub step_seconds: BTreeMap<String, i64>,
    }

    /// An operation with its steps and results.
    pub struct Details {
        #[serde(flatten)]
        pub operation: Operation,
        pub steps: Vec<Step>,
        /// What the steps' predicted times rest on; null if they have none, as in a report.
        pub predicted_from: Option<String>,
        /// The VMs; for the other engines, the application.
        pub workloads: Vec<Workload>,
        /// Further details, such as the lock, the safety check and the reason.
        pub facts: Vec<Fact>,
        /// Its conditions.
        pub checks: Vec<Condition>,
    }

    /// One step of an operation.
    pub struct Step {
        /// As the engine names it.
        pub name: String,
        /// For display. Its wording may change.
        pub title: String,
        pub state: StepState,
        pub start_time: Option<Time>,
        pub end_time: Option<Time>,
        /// The median of the workload's last three operations of this type.
        pub predicted_seconds: Option<i64>,
        pub message: Option<String>,
    }

    /// The state of a step.
    #[derive(Copy)]
    pub enum StepState { Pending, Running, Done, Skipped, Failed }

    /// The result of an operation for one VM or application.
    pub struct Workload {
        pub name: String,
        pub verdict: Verdict,
        /// Seconds from the stop request (for a test: from its start) until the workload ran on the target.
        pub rto_seconds: Option<i64>,
        /// Seconds of lost writes; null if not measured.
        pub rpo_seconds: Option<i64>,
        /// A description of the data loss.
        pub rpo_note: Option<String>,
    }

    /// A named value.
    pub struct Fact {
        pub name: String,
        pub value: String,
    }
}

/// A kind whose objects record an operation.
pub trait OperationRecord: Resource<DynamicType = ()> + Sized + 'static {
    /// None if this object records none.
    fn details(&self) -> Option<Details>;
}

/// Whether a manifest or a patch begins an operation, and so should name its user in [`REQUESTED_BY`].
pub fn takes_requester(request: &Value) -> bool {
    let metadata = &request["metadata"];
    match request["kind"].as_str().unwrap_or_default() {
        "DRPlacementControl" => metadata["annotations"][REQUESTED_GENERATION].is_string(),
        // A patch names its object by the UID. Whoever aborts or cleans up is not the requester.
        "FailoverRequest" | "TestFailover" | "RestoreRequest" | "DisasterOperation"
        | "DisasterDrill" | "DRTest" => metadata["uid"].is_null(),
        _ => false,
    }
}

/// The same request, with its user if it takes one. Without a name it goes ahead: a failover must not depend on that.
pub fn with_requester(request: &Value, user: Option<&str>) -> Value {
    let mut request = request.clone();
    if let Some(user) = user
        && takes_requester(&request)
    {
        request["metadata"]["annotations"][REQUESTED_BY] = user.into();
        if request["kind"] != "DRPlacementControl" {
            request["metadata"]["annotations"][REQUESTER_CHECKED] = "true".into();
        }
    }
    request
}

/// The user that admission has checked.
fn requester<K: OperationRecord>(object: &K) -> Option<String> {
    if !has_checked_requester(object) {
        return None;
    }
    object.annotations().get(REQUESTED_BY).cloned()
}

/// All operations, the newest first.
pub(super) fn all(objects: &HubObjects) -> Vec<Operation> {
    fn of<K: OperationRecord>(objects: &HubObjects) -> impl Iterator<Item = Operation> {
        objects
            .all::<K>()
            .filter_map(|object| Some(object.details()?.into_row()))
    }
    let mut all: Vec<Operation> = of::<FailoverRequest>(objects)
        .chain(of::<TestFailover>(objects))
        .chain(of::<RestoreRequest>(objects))
        .chain(of::<DisasterOperation>(objects))
        .chain(of::<DisasterDrill>(objects))
        .chain(of::<DRPlacementControl>(objects))
        .chain(of::<DRTest>(objects))
        .collect();
    all.sort_by(|one, other| other.creation_time.cmp(&one.creation_time));
    all
}

/// The newest operation of a sort on a subject that went well.
pub fn last_good<'a>(all: &'a [Operation], subject: &str, sort: Sort) -> Option<&'a Operation> {
    all.iter()
        .filter(|o| o.point.is_none() && !o.is_noop)
        .find(|o| o.sort == sort && o.subject == subject && o.verdict.health == Health::Ok)
}

impl Operation {
    /// One that has not begun.
    fn of<K: OperationRecord>(
        object: &K,
        engine: Engine,
        sort: Sort,
        title: impl Into<String>,
        subject: String,
    ) -> Self {
        Self {
            id: id_of(object),
            version: object.resource_version().unwrap_or_default(),
            engine,
            sort,
            namespace: namespace_of(object).into(),
            name: object.name_any(),
            title: title.into(),
            subject,
            source_cluster: None,
            target_cluster: None,
            verdict: Health::Busy.is("Pending"),
            unplanned: false,
            ended: false,
            stoppable: false,
            requested_by: requester(object),
            creation_time: object.creation_timestamp(),
            start_time: None,
            end_time: None,
            point: None,
            undo_point: None,
            restored_vms: Vec::new(),
            is_noop: false,
            step_seconds: BTreeMap::new(),
        }
    }

    /// Seconds from its start to its end.
    pub fn seconds(&self) -> Option<i64> {
        seconds(self.start_time.as_ref(), self.end_time.as_ref())
    }
}

pub fn seconds(from: Option<&Time>, to: Option<&Time>) -> Option<i64> {
    Some((to?.0.as_second() - from?.0.as_second()).max(0))
}

/// An operation that runs is Busy, and one that has not succeeded is a Warning.
pub(super) fn verdict(outcome: Outcome) -> Verdict {
    let health = match outcome.end {
        None => Health::Busy,
        Some(End::Succeeded) => Health::Ok,
        Some(End::Blocked | End::Aborted | End::Failed) => Health::Warning,
    };
    health.is(outcome.state).because(outcome.message)
}

/// Those that have a value.
fn facts<const N: usize>(all: [(&str, Option<String>); N]) -> Vec<Fact> {
    let fact = |(name, value): (&str, Option<String>)| {
        Some(Fact {
            name: name.into(),
            value: value?,
        })
    };
    all.into_iter().filter_map(fact).collect()
}

/// Steps of which only the order is recorded: those before `at` are done, and `at` is in this state.
fn untimed(names: &[&str], at: usize, state: StepState) -> Vec<Step> {
    let step = |(n, name): (usize, &&str)| Step {
        name: (*name).into(),
        title: (*name).into(),
        state: match n.cmp(&at) {
            std::cmp::Ordering::Less => StepState::Done,
            std::cmp::Ordering::Equal => state,
            std::cmp::Ordering::Greater => StepState::Pending,
        },
        start_time: None,
        end_time: None,
        predicted_seconds: None,
        message: None,
    };
    names.iter().enumerate().map(step).collect()
}
