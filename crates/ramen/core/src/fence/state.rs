//! A fence as the DRCluster's status shows it.

use farshore_common::conditions::Truth;
use farshore_common::text::shell;
use farshore_common::{Problem, meta};
use farshore_ramen_api::DRCluster;
use farshore_ramen_api::cluster::{DRClusterStatus, Fence};
use farshore_ramen_api::conditions::{CLEAN, FENCED};
use farshore_ramen_api::meta::annotations::FENCED_FROM;
use jiff::Timestamp;

use crate::report::{Report, current};

/// How far a fence is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// None is asked for.
    Available,
    /// It was asked for when that had no effect, and still has none.
    Inactive,
    /// It is under way.
    Fencing,
    /// It was refused, or has failed.
    FenceError,
    /// The cluster is cut off.
    Fenced,
    /// It is being lifted.
    Unfencing,
    /// Lifting it has failed.
    UnfenceError,
    /// It is lifted, and its NetworkFences are being deleted.
    Cleaning,
    /// Nothing of it is left.
    Unfenced,
}

/// What the status says about the fence.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// Its state.
    pub state: State,
    /// The message of `Fenced` and `Clean`.
    pub message: String,
    /// The cluster that has its NetworkFences, or is about to.
    pub carrier: Option<String>,
}

impl Verdict {
    /// The cluster's status, with the phase and the conditions of the fence.
    pub fn status(&self, cluster: &DRCluster, now: Timestamp) -> DRClusterStatus {
        let begun = self.carrier.is_some();
        let (phase, fenced, reason) = match self.state {
            State::Available => ("Available", Truth::False, "Unfenced"),
            State::Fencing => ("Fencing", Truth::False, "Fencing"),
            State::FenceError if begun => ("Fencing", Truth::False, "FenceError"),
            State::FenceError | State::Inactive => ("Available", Truth::False, "FenceError"),
            State::Fenced => ("Fenced", Truth::True, "Fenced"),
            State::Unfencing => ("Unfencing", Truth::Unknown, "Unfencing"),
            State::UnfenceError => ("Unfencing", Truth::Unknown, "UnfenceError"),
            State::Cleaning => ("Unfenced", Truth::False, "Cleaning"),
            State::Unfenced => ("Unfenced", Truth::False, "Unfenced"),
        };
        let mut status = cluster.status.clone().unwrap_or_default();
        let mut report = Report::new(&status.conditions, cluster.metadata.generation, now);
        report.set(FENCED, fenced, reason, &self.message);
        let (clean, reason) = match self.state {
            State::Available | State::Inactive | State::Unfenced => (true, "Clean"),
            _ => (!begun && fenced == Truth::False, reason),
        };
        report.set(CLEAN, clean, reason, &self.message);
        (status.phase, status.conditions) = (phase.into(), report.conditions);
        status.fence_ignored = self.state == State::Inactive;
        status
    }
}

pub(super) fn phase(cluster: &DRCluster) -> &str {
    cluster.status.as_ref().map_or("", |status| &status.phase)
}

pub(super) fn reason<'a>(cluster: &'a DRCluster, type_: &str) -> &'a str {
    cluster.condition(type_).map_or("", |it| &it.reason)
}

pub(super) fn carrier(cluster: &DRCluster) -> Option<&str> {
    Some(meta::annotation(&cluster.metadata, FENCED_FROM)).filter(|name| !name.is_empty())
}

/// Whether `Fenced` is without effect. To carry it out would cut off a cluster that has been in use ever since it was set.
pub fn is_inactive(cluster: &DRCluster) -> bool {
    (cluster.status.as_ref()).is_some_and(|status| status.fence_ignored)
}

/// Whether its status shows a fence that has not been lifted and removed. RamenDR's has the same reasons.
pub(super) fn shows_fence(cluster: &DRCluster) -> bool {
    matches!(
        reason(cluster, CLEAN),
        "Fencing" | "Fenced" | "Unfencing" | "UnfenceError" | "Cleaning"
    )
}

/// Whether it is known to be cut off. RamenDR leaves `Fenced` True while it unfences, with another reason.
pub(super) fn is_fenced(cluster: &DRCluster) -> bool {
    let status = cluster.status.as_ref();
    status
        .and_then(|status| current(&status.conditions, FENCED, cluster.metadata.generation))
        .is_some_and(|fenced| fenced.status == "True" && fenced.reason == "Fenced")
}

/// Whether it is cut off, in part or in full, or may be at any moment.
pub(super) fn may_be_fenced(cluster: &DRCluster) -> bool {
    match cluster.spec.cluster_fence {
        Some(Fence::Fenced) => !is_inactive(cluster),
        Some(Fence::ManuallyFenced) => true,
        Some(Fence::ManuallyUnfenced) => false,
        None | Some(Fence::Unfenced) => {
            phase(cluster) != "Unfenced" && (carrier(cluster).is_some() || shows_fence(cluster))
        }
    }
}

pub(super) fn set_command(cluster: &str, fence: Fence) -> String {
    format!(
        r#"kubectl patch drcluster {} --type=merge -p '{{"spec":{{"clusterFence":"{}"}}}}'"#,
        shell(cluster),
        fence.as_str()
    )
}

/// The message of `Fenced`, if it is about the present spec.
pub(super) fn current_message(cluster: &DRCluster) -> Option<&str> {
    let conditions = &cluster.status.as_ref()?.conditions;
    Some(&current(conditions, FENCED, cluster.metadata.generation)?.message)
}

/// Quotes the condition `Fenced`, whose message may end with its own command.
fn quoting(problem: Problem, cluster: &DRCluster) -> Problem {
    let advice = current_message(cluster).map(Into::into);
    Problem { advice, ..problem }
}

/// Shared storage may be used on the target only when the source is cut off from it.
pub fn source_is_fenced(name: &str, source: Option<&DRCluster>) -> Result<(), Box<Problem>> {
    let by = format!("current home cluster {name} is not fenced");
    let problem = Problem::new("Cannot promote the target", by);
    Err(Box::new(match source {
        Some(source) if is_fenced(source) => return Ok(()),
        Some(source) if source.spec.cluster_fence == Some(Fence::Fenced) => {
            quoting(problem, source)
        }
        _ => problem
            .advise(format!(
                "Fence it. If the storage has no NetworkFence, first disconnect {name} from it and set ManuallyFenced instead"
            ))
            .run(set_command(name, Fence::Fenced)),
    }))
}

/// An application cannot start on a cluster that is cut off from its storage. `fact` is what is refused.
pub fn target_is_unfenced(fact: &str, target: Option<&DRCluster>) -> Result<(), Box<Problem>> {
    let Some(target) = target.filter(|target| may_be_fenced(target)) else {
        return Ok(());
    };
    let name = meta::name(&target.metadata);
    let problem = Problem::new(fact, format!("cluster {name} is fenced"));
    Err(Box::new(match target.spec.cluster_fence {
        Some(Fence::Unfenced) => quoting(problem, target),
        Some(Fence::ManuallyFenced) => problem
            .advise("First reconnect it to the storage, then mark it as unfenced")
            .run(set_command(name, Fence::ManuallyUnfenced)),
        _ => problem
            .advise(
                "First make sure that nothing on it still writes to the volumes, then unfence it",
            )
            .run(set_command(name, Fence::Unfenced)),
    }))
}
