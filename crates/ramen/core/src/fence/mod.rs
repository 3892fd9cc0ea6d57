//! Fencing: a cluster's peer has csi-addons cut it off from the storage that they share.
//!
//! The cluster itself is never asked, since it is usually lost. Its annotation `fenced-from` names the peer before anything
//! is sent there, and stays until the last NetworkFence is gone. A NetworkFence is deleted only after its unfence, because
//! csi-addons has not always left the addresses blocked at a deletion, and today would leave them blocked for good.

mod plan;
mod request;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use farshore_common::object::{is_deleted, name};
use farshore_common::text::shell;
use farshore_common::{Cause, CauseKind, Problem, Seen, meta};
use farshore_ramen_api::cluster::Fence;
use farshore_ramen_api::meta::annotations::FENCED_FROM;
use farshore_ramen_api::{DRCluster, DRPolicy};
use plan::Plan;
pub use plan::peer;
use request::{Answer, Request, Want};
pub use request::{Sent, is_for, work_name};
use serde_json::Value;
pub use state::{State, Verdict, is_inactive, source_is_fenced, target_is_unfenced};

use crate::cidrs;
use crate::peer_classes::Classes;
use crate::policy::unreadable;

const FENCED: &str = "Cluster successfully fenced";
const MANUALLY_UNFENCED: &str = "Cluster Manually Unfenced and clean";

/// What the decision needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The DRCluster.
    pub cluster: DRCluster,
    /// The policies that name it.
    pub policies: Vec<DRPolicy>,
    /// Its [`peer`]; read if the fence [`needs_peer`].
    pub peer: Option<Peer>,
    /// Why the steps of this decision have just failed.
    pub failed: Option<Cause>,
}

/// The cluster that carries the fence.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its DRCluster.
    pub cluster: DRCluster,
    /// The NetworkFences that were sent to it for the fenced cluster, or why it cannot be asked.
    pub sent: Result<Vec<Sent>, Cause>,
    /// Its StorageClasses and NetworkFenceClasses; Absent until it has reported them.
    pub classes: Seen<Classes>,
    /// NetworkFences as it shows them, by name.
    pub shown: BTreeMap<String, Seen<Value>>,
}

/// A write to the peer.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Creates or changes this NetworkFence.
    Send(Value),
    /// Deletes it.
    Withdraw(Value),
}

/// What follows.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The status.
    pub verdict: Verdict,
    /// What to do, once the verdict's carrier is on record.
    pub steps: Vec<Step>,
    /// NetworkFences that [`Peer::shown`] lacks. Read them, and decide again.
    pub unread: Vec<String>,
}

/// Whether NetworkFences are asked for, or may exist.
pub fn needs_peer(cluster: &DRCluster) -> bool {
    let carried = state::carrier(cluster).is_some();
    match cluster.spec.cluster_fence {
        Some(Fence::Fenced) => !state::is_inactive(cluster),
        Some(Fence::Unfenced) => {
            carried || (state::shows_fence(cluster) && !cluster.spec.cidrs.is_empty())
        }
        Some(Fence::ManuallyFenced) => false,
        Some(Fence::ManuallyUnfenced) | None => carried,
    }
}

/// Decides about the fence of a cluster.
pub fn decide(o: &Observed) -> Decision {
    let mut pass = Pass {
        o,
        name: meta::name(&o.cluster.metadata),
        carrier: state::carrier(&o.cluster).map(Into::into),
        steps: Vec::new(),
        unread: Vec::new(),
    };
    let (state, message) = match (o.cluster.spec.cluster_fence, needs_peer(&o.cluster)) {
        // The user's word holds while both clusters are gone.
        (Some(Fence::ManuallyFenced), _) => (State::Fenced, "Cluster Manually fenced".into()),
        (Some(Fence::Fenced), false) => (State::Inactive, inactive(pass.name)),
        (Some(Fence::Fenced), true) => pass.fence(),
        (Some(Fence::Unfenced), true) => pass.unfence(),
        (Some(Fence::ManuallyUnfenced), true) => pass.remove_leftovers(),
        (Some(_), false) => (State::Unfenced, unfenced(&o.cluster)),
        (None, false) => (State::Available, "Cluster Clean".into()),
        (None, true) => pass.go_on(),
    };
    let clean = matches!(state, State::Available | State::Unfenced);
    Decision {
        verdict: Verdict {
            state,
            message,
            carrier: pass.carrier.filter(|_| !clean),
        },
        steps: pass.steps,
        unread: pass.unread,
    }
}

fn inactive(name: &str) -> String {
    let cause = "spec.clusterFence was set to Fenced at a time when that had no effect";
    Problem::new(format!("Cluster {name} is not fenced"), cause)
        .advise("Remove the field. Setting it again cuts the cluster off from the shared storage")
        .run(format!(
            r#"kubectl patch drcluster {} --type=merge -p '{{"spec":{{"clusterFence":null}}}}'"#,
            shell(name)
        ))
        .into()
}

/// The message of a cluster that has no fence to lift. That of a finished unfence stays.
fn unfenced(cluster: &DRCluster) -> String {
    let finished = state::current_message(cluster).filter(|_| state::phase(cluster) == "Unfenced");
    finished.unwrap_or(MANUALLY_UNFENCED).into()
}

type Outcome = (State, String);

struct Pass<'a> {
    o: &'a Observed,
    name: &'a str,
    carrier: Option<String>,
    steps: Vec<Step>,
    unread: Vec<String>,
}

impl<'a> Pass<'a> {
    /// The peer, and what was sent to it.
    fn peer(&self) -> Result<(&'a Peer, &'a [Sent]), Cause> {
        let Some(peer) = &self.o.peer else {
            return Err(Cause::from(match &self.carrier {
                Some(peer) => {
                    format!("DRCluster {peer} in the annotation {FENCED_FROM} does not exist")
                }
                None => "no DRPolicy pairs it with a cluster that shares its storage or its region"
                    .into(),
            }));
        };
        match &peer.sent {
            Ok(sent) => Ok((peer, sent)),
            Err(why) => {
                let peer = unreadable(meta::name(&peer.cluster.metadata), why);
                Err(Cause::new(why.kind, format!("its peer {peer}")))
            }
        }
    }

    /// What is needed; None until the peer has reported its classes.
    fn plan(&self, peer: &Peer) -> Result<Option<Plan>, Cause> {
        let o = self.o;
        match &peer.classes {
            Seen::Present(classes) => {
                plan::plan(&o.cluster, &peer.cluster, &o.policies, classes).map(Some)
            }
            Seen::Absent => Ok(None),
            Seen::Unknown(why) => Err(unreadable(meta::name(&peer.cluster.metadata), why).into()),
        }
    }

    fn carry(&mut self, peer: &Peer) {
        self.carrier.clone_from(&peer.cluster.metadata.name);
    }

    /// Asks about one NetworkFence, and sends what follows.
    fn ask(
        &mut self,
        peer: &Peer,
        fence: &Value,
        step: impl FnOnce(&Request) -> (Answer, Option<Value>),
    ) -> Answer {
        self.carry(peer);
        let shown = match peer.shown.get(name(fence)) {
            Some(shown) => shown,
            None if is_deleted(fence) => &Seen::Absent,
            None => {
                self.unread.push(name(fence).into());
                return Answer::Unknown("it has not been read".into());
            }
        };
        let (answer, send) = step(&Request {
            cluster: self.name,
            peer: meta::name(&peer.cluster.metadata),
            shown,
        });
        self.steps.extend(send.map(Step::Send));
        answer
    }

    fn fence(&mut self) -> Outcome {
        let (o, name) = (self.o, self.name);
        // A fence stands at the storage, also while it cannot be seen.
        let stands = state::is_fenced(&o.cluster);
        if let (true, Some(peer)) = (stands, &o.peer) {
            self.carry(peer);
        }
        let answers = self
            .send_fences()
            .unwrap_or_else(|why| vec![Answer::Failed(why)]);
        match worst(o, answers) {
            Answer::Done => (State::Fenced, FENCED.into()),
            Answer::Unknown(_) if stands => (State::Fenced, FENCED.into()),
            Answer::Unknown(why) if self.peer().is_err() => fence_error(o, why),
            Answer::Unknown(why) | Answer::Waiting(why) => (
                State::Fencing,
                Problem::new(format!("Fencing {name}"), why).into(),
            ),
            Answer::Failed(why) => fence_error(o, why),
        }
    }

    fn send_fences(&mut self) -> Result<Vec<Answer>, Cause> {
        let o = self.o;
        let both = o
            .peer
            .as_ref()
            .and_then(|peer| cuts_off_both(&o.cluster, &peer.cluster));
        let (peer, sent) = match self.peer() {
            Ok(found) => found,
            Err(why) => {
                let why = both.filter(|_| self.carrier.is_none()).unwrap_or(why);
                return Ok(vec![Answer::Unknown(why)]);
            }
        };
        if !sent.is_empty() {
            self.carry(peer);
        }
        let mut plan = match (self.plan(peer), &both) {
            (Ok(Some(plan)), _) => plan,
            (_, Some(why)) if sent.is_empty() => return Err(why.clone()),
            (Ok(None), _) => return Ok(vec![unreported(peer)]),
            (Err(why), _) => return Err(why),
        };
        plan.inherits = state::is_fenced(&o.cluster)
            && sent
                .iter()
                .all(|sent| request::is_inherited(&sent.manifest));
        let missing = plan.missing(&o.cluster, sent, Want::Fenced);
        let turns = sent
            .iter()
            .any(|sent| Want::of(&sent.manifest) != Want::Fenced);
        // The fence that came first stays.
        if let Some(why) = both.filter(|_| turns || !missing.is_empty()) {
            return Err(why);
        }
        let mut answers = Vec::new();
        for sent in sent {
            let answer = self.ask(peer, &sent.manifest, |it| it.follow(sent, Want::Fenced));
            let lifts = Want::of(&sent.manifest) == Want::Unfenced;
            answers.extend((lifts || plan.needs(&sent.manifest)).then_some(answer));
        }
        for new in &missing {
            answers.push(self.ask(peer, new, |it| it.begin(new)));
        }
        let unconfigured = cidrs::unconfigured(&o.cluster).map(Cause::from);
        answers.extend(plan.gap.or(unconfigured).map(Answer::Failed));
        Ok(answers)
    }

    fn unfence(&mut self) -> Outcome {
        let (o, name) = (self.o, self.name);
        let phase = state::phase(&o.cluster);
        let lifted = phase == "Unfenced";
        // What the user has fenced by hand, and no NetworkFence can lift, the user has lifted by hand.
        let by_hand = |why: Cause| {
            let fact = "No NetworkFence was sent, and the cluster counts as manually unfenced";
            (State::Unfenced, Problem::new(fact, why).into())
        };
        let (peer, sent) = match self.peer() {
            Ok(found) => found,
            Err(why) if lifted => return cleaning(why),
            Err(why)
                if self.carrier.is_none()
                    && phase == "Fenced"
                    && why.kind != CauseKind::Unreachable =>
            {
                return by_hand(why);
            }
            Err(why) => return unfence_error(name, why),
        };
        let mut answers = Vec::new();
        match self.plan(peer) {
            _ if lifted => {}
            Ok(Some(plan)) => {
                for new in &plan.missing(&o.cluster, sent, Want::Unfenced) {
                    answers.push(self.ask(peer, new, |it| it.begin(new)));
                }
            }
            Ok(None) => answers.push(unreported(peer)),
            Err(_) if !sent.is_empty() => {}
            Err(why) if self.carrier.is_none() => return by_hand(why),
            Err(why) => return unfence_error(name, why),
        }
        let standing = || {
            sent.iter()
                .filter(|sent| !(lifted && is_deleted(&sent.manifest)))
        };
        for sent in standing() {
            answers.push(self.ask(peer, &sent.manifest, |it| it.follow(sent, Want::Unfenced)));
        }
        // The phase is on record first: without it, a missing NetworkFence would be sent again.
        if lifted && answers.iter().all(|answer| *answer == Answer::Done) {
            let withdraw = |sent: &Sent| Step::Withdraw(sent.manifest.clone());
            self.steps.extend(standing().map(withdraw));
        }
        match worst(o, answers) {
            Answer::Done if sent.is_empty() => {
                (State::Unfenced, "Cluster successfully unfenced".into())
            }
            Answer::Done => deleting(peer),
            Answer::Failed(why) if lifted && o.failed.is_some() => cleaning(why),
            Answer::Failed(why) => unfence_error(name, why),
            Answer::Unknown(why) | Answer::Waiting(why) => (
                State::Unfencing,
                Problem::new(format!("Unfencing {name}"), why).into(),
            ),
        }
    }

    /// A NetworkFence that stayed would fence again when csi-addons restarts. Each gets one attempt to unfence.
    fn remove_leftovers(&mut self) -> Outcome {
        let (peer, sent) = match self.peer() {
            Ok((peer, sent)) if !sent.is_empty() => (peer, sent),
            Err(why) if self.o.peer.is_some() => return cleaning(why),
            _ => return (State::Unfenced, MANUALLY_UNFENCED.into()),
        };
        for sent in sent.iter().filter(|sent| !is_deleted(&sent.manifest)) {
            let (fence, mut failed) = (&sent.manifest, false);
            let answer = self.ask(peer, fence, |it| {
                let shown = it
                    .current(fence)
                    .filter(|_| Want::of(fence) == Want::Unfenced);
                failed = shown.is_some_and(|shown| shown["status"]["result"] == "Failed");
                it.follow(sent, Want::Unfenced)
            });
            if failed || matches!(answer, Answer::Done | Answer::Failed(_)) {
                self.steps.push(Step::Withdraw(fence.clone()));
            }
        }
        self.o
            .failed
            .clone()
            .map_or_else(|| deleting(peer), cleaning)
    }

    /// Removing the field changes nothing at the storage, so the last request holds.
    fn go_on(&mut self) -> Outcome {
        if self.peer().is_ok_and(|(_, sent)| sent.is_empty()) {
            return (State::Available, "Cluster Clean".into());
        }
        if state::phase(&self.o.cluster).starts_with("Unfenc") {
            return self.unfence();
        }
        match self.fence() {
            (State::Fenced, _) => {
                let fact = format!("Cluster {} is still fenced", self.name);
                let problem = Problem::new(fact, "removing spec.clusterFence does not unfence it")
                    .run(state::set_command(self.name, Fence::Unfenced));
                (State::Fenced, problem.into())
            }
            other => other,
        }
    }
}

/// The answer that the user must hear first.
fn worst(o: &Observed, answers: Vec<Answer>) -> Answer {
    let failed = o.failed.clone().map(Answer::Failed);
    let worst = failed
        .into_iter()
        .chain(answers)
        .min_by_key(|answer| match answer {
            Answer::Failed(_) => 0,
            Answer::Waiting(_) => 1,
            Answer::Unknown(_) => 2,
            Answer::Done => 3,
        });
    worst.unwrap_or(Answer::Done)
}

/// Why this fence would leave no cluster with access to the storage.
fn cuts_off_both(cluster: &DRCluster, peer: &DRCluster) -> Option<Cause> {
    let other = meta::name(&peer.metadata);
    if state::may_be_fenced(peer) {
        return Some(
            format!(
                "its peer {other} is fenced or asked to be, and one cluster must keep the storage; unfence one of them"
            )
            .into(),
        );
    }
    let theirs = [peer.spec.cidrs.clone(), cidrs::detected(peer)].concat();
    let mut own = cluster.spec.cidrs.iter().enumerate();
    let (at, cidr) = own.find(|(_, cidr)| cidrs::overlaps(cidr, &theirs))?;
    Some(
        format!("spec.cidrs[{at}] is {cidr}, which would cut off its peer {other} too; narrow it")
            .into(),
    )
}

fn unreported(peer: &Peer) -> Answer {
    let peer = meta::name(&peer.cluster.metadata);
    Answer::Unknown(format!("its peer {peer} has not reported its classes yet").into())
}

fn fence_error(o: &Observed, why: Cause) -> Outcome {
    let name = meta::name(&o.cluster.metadata);
    let mut problem = Problem::new(format!("Cluster {name} cannot be fenced"), why);
    // A fence by hand would cut off the last cluster just the same.
    if !o
        .peer
        .iter()
        .any(|peer| state::may_be_fenced(&peer.cluster))
    {
        problem = problem.advise(
            "If you cannot fix that, disconnect it at the storage and set spec.clusterFence to ManuallyFenced",
        );
    }
    (State::FenceError, problem.into())
}

fn unfence_error(name: &str, why: Cause) -> Outcome {
    let problem = Problem::new(format!("Cluster {name} cannot be unfenced"), why).advise(
        "If you cannot fix that, reconnect it at the storage and set spec.clusterFence to ManuallyUnfenced",
    );
    (State::UnfenceError, problem.into())
}

fn deleting(peer: &Peer) -> Outcome {
    let peer = meta::name(&peer.cluster.metadata);
    (
        State::Cleaning,
        format!("Cluster unfenced. Deleting its NetworkFences on {peer}."),
    )
}

fn cleaning(why: Cause) -> Outcome {
    let fact = "The cluster is unfenced, but its NetworkFences are not deleted";
    (State::Cleaning, Problem::new(fact, why).into())
}
