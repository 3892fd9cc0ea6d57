//! Failovers, tests and drills of all engines in one shape, with their steps.

mod ramen;
mod site_recovery;
mod testudo;

use farshore_api::ramen::DRPlacementControl;
use farshore_api::testudo::{DisasterDrill, DisasterOperation};
use farshore_api::{FailoverRequest, TestFailover};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Resource, ResourceExt};

use super::rows::{Engine, sent};
use super::world::{id_of, namespace_of};
use super::{Health, Verdict, World};

/// Annotation: the user who asked for an operation through the console. Whoever may write the object can write it too.
pub const REQUESTED_BY: &str = "farshore/requested-by";
/// Annotation of a DRPC: the generation that [`REQUESTED_BY`] and [`RECOVERY_POINT`] speak of. Its spec is written again and again.
pub const REQUESTED_GENERATION: &str = "farshore/requested-generation";
/// Annotation of a DRPC: its `lastGroupSyncTime` when a failover was asked for. The new primary overwrites that.
pub const RECOVERY_POINT: &str = "farshore/recovery-point";

sent! {
    /// What an operation is for.
    #[derive(Copy)]
    pub enum Sort {
        /// It moves something to the other site.
        Failover,
        /// A test failover or a drill.
        Test,
        /// A sync, a pause, a reprotect and the like.
        Other,
    }

    /// Something that was asked for once, and has a beginning and an end.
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
        /// The id of what it is done to.
        pub subject: String,
        pub source_cluster: Option<String>,
        pub target_cluster: Option<String>,
        pub verdict: Verdict,
        /// Whether nothing more will happen.
        pub ended: bool,
        /// Whether it can be aborted, or cleaned up if it is a test.
        pub stoppable: bool,
        pub requested_by: Option<String>,
        pub creation_time: Option<Time>,
        pub start_time: Option<Time>,
        pub end_time: Option<Time>,
    }

    /// An operation with all that it has recorded.
    pub struct Details {
        #[serde(flatten)]
        pub operation: Operation,
        pub steps: Vec<Step>,
        /// The VMs; for the other engines, the application.
        pub workloads: Vec<Workload>,
        /// Lock, safety check, reason and the like.
        pub facts: Vec<Fact>,
        /// Its conditions.
        pub checks: Vec<Condition>,
    }

    /// One step of an operation.
    pub struct Step {
        pub name: String,
        pub state: StepState,
        pub start_time: Option<Time>,
        pub end_time: Option<Time>,
        pub message: Option<String>,
    }

    /// How far a step is.
    #[derive(Copy)]
    pub enum StepState { Pending, Running, Done, Skipped, Failed }

    /// What an operation does to one VM or application.
    pub struct Workload {
        pub name: String,
        pub verdict: Verdict,
        /// Seconds from the order to stop it, or for a test to start its copy, until it was seen running on the target.
        pub rto_seconds: Option<i64>,
        /// Seconds of writes that it started without; absent where nobody measured that.
        pub rpo_seconds: Option<i64>,
        /// What is known of lost data, in words.
        pub rpo_note: Option<String>,
    }

    /// A named value.
    pub struct Fact {
        pub name: String,
        pub value: String,
    }
}

/// A kind whose objects record an operation.
pub(crate) trait Recorded: Resource<DynamicType = ()> + Sized + 'static {
    /// None if this object records none.
    fn details(&self) -> Option<Details>;
}

/// All operations, the newest first.
pub(super) fn all(world: &World) -> Vec<Operation> {
    fn of<K: Recorded>(world: &World) -> impl Iterator<Item = Operation> {
        world
            .all::<K>()
            .filter_map(|object| Some(object.details()?.operation))
    }
    let mut all: Vec<Operation> = of::<FailoverRequest>(world)
        .chain(of::<TestFailover>(world))
        .chain(of::<DisasterOperation>(world))
        .chain(of::<DisasterDrill>(world))
        .chain(of::<DRPlacementControl>(world))
        .collect();
    all.sort_by(|one, other| other.creation_time.cmp(&one.creation_time));
    all
}

/// The newest operation of a sort on a subject that went well.
pub(crate) fn last_good<'a>(
    all: &'a [Operation],
    subject: &str,
    sort: Sort,
) -> Option<&'a Operation> {
    all.iter()
        .find(|o| o.sort == sort && o.subject == subject && o.verdict.health == Health::Ok)
}

impl Operation {
    /// One that has not begun.
    fn of<K: Recorded>(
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
            ended: false,
            stoppable: false,
            requested_by: object.annotations().get(REQUESTED_BY).cloned(),
            creation_time: object.creation_timestamp(),
            start_time: None,
            end_time: None,
        }
    }

    /// Seconds from its start to its end.
    pub fn seconds(&self) -> Option<i64> {
        seconds(self.start_time.as_ref(), self.end_time.as_ref())
    }
}

pub(crate) fn seconds(from: Option<&Time>, to: Option<&Time>) -> Option<i64> {
    Some((to?.0.as_second() - from?.0.as_second()).max(0))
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
        state: match n.cmp(&at) {
            std::cmp::Ordering::Less => StepState::Done,
            std::cmp::Ordering::Equal => state,
            std::cmp::Ordering::Greater => StepState::Pending,
        },
        start_time: None,
        end_time: None,
        message: None,
    };
    names.iter().enumerate().map(step).collect()
}
