//! The way back to a site after a disaster. It is read from the hub's records, so it ends by itself when all is home.

use std::collections::BTreeMap;

use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::Mode;
use farshore_ramen_api::DRPlacementControl;

use super::Offer;
use super::plans::open_run;
use super::workloads::{is_lost, source_cluster};
use crate::action::Action;
use crate::board::operations::Sort;
use crate::board::plans::{PlanRow, covered};
use crate::board::rows::{Category, Engine, Subject};
use crate::board::{Board, Health, HubObjects, Verdict};
use crate::response_types;

response_types! {
    /// A cluster that is reachable again, and what an unplanned failover has taken off it.
    pub struct Return {
        /// The cluster's name.
        pub id: String,
        pub steps: Vec<ReturnStep>,
    }

    /// The next step of a plan or a workload.
    pub struct ReturnStep {
        /// Of the plan or workload.
        pub id: String,
        pub name: String,
        pub verdict: Verdict,
        /// Null while it has to wait.
        pub offer: Option<Offer>,
    }
}

/// A workload whose last failover was unplanned.
struct Displaced<'a> {
    subject: &'a Subject,
    /// The cluster that it has left.
    cluster: &'a str,
    offer: &'a Offer,
}

impl Displaced<'_> {
    fn lacks_standby(&self) -> bool {
        matches!(self.offer.action, Action::Reprotect { .. })
    }

    fn is_split(&self) -> bool {
        matches!(self.offer.action, Action::Resolve { .. })
    }

    /// A plan's failback reprotects too. But what runs on both sites cannot wait for that.
    fn needs_repair_first(&self) -> bool {
        self.is_split() || (self.lacks_standby() && self.subject.verdict.health == Health::Critical)
    }

    /// Whether it resyncs or fails over.
    fn has_to_wait(&self) -> bool {
        matches!(
            self.subject.category,
            Category::NotProtected | Category::InOperation
        ) && !self.lacks_standby()
            && !self.is_split()
    }
}

pub(super) fn all(
    objects: &HubObjects,
    board: &Board,
    offers: &BTreeMap<String, Vec<Offer>>,
) -> Vec<Return> {
    let mut left = displaced(board, offers);
    let mut steps = BTreeMap::<&str, Vec<ReturnStep>>::new();
    // Without their operator no run would proceed, but the engines can still fail back.
    if board.operator_down(Engine::Plans, "").is_none() {
        for plan in &board.plans {
            let found = objects.by_id::<RecoveryPlan>(&plan.id);
            let ids = found
                .map(|found| covered(objects, found, Mode::Failback))
                .unwrap_or_default();
            let is_own = |id: &&str, one: &mut Displaced| {
                one.cluster == plan.primary_cluster && ids.iter().any(|own| own == id)
            };
            let own = Vec::from_iter(left.extract_if(.., is_own).map(|(_, one)| one));
            if !own.is_empty() {
                let all = steps.entry(&plan.primary_cluster).or_default();
                all.extend(
                    own.iter()
                        .filter(|one| one.needs_repair_first())
                        .map(workload_step),
                );
                all.push(plan_step(board, plan, &own));
            }
        }
    }
    for one in left.values() {
        if one.lacks_standby() || one.is_split() || is_away(objects, board, one) {
            steps
                .entry(one.cluster)
                .or_default()
                .push(workload_step(one));
        }
    }
    let all = steps.into_iter();
    all.map(|(cluster, steps)| Return {
        id: cluster.into(),
        steps,
    })
    .collect()
}

/// Those whose two clusters are reachable, by their ids.
fn displaced<'a>(
    board: &'a Board,
    offers: &'a BTreeMap<String, Vec<Offer>>,
) -> BTreeMap<&'a str, Displaced<'a>> {
    // The operations are sorted with the newest first.
    let mut is_unplanned = BTreeMap::new();
    for operation in &board.operations {
        if operation.sort == Sort::Failover && operation.ended && !operation.is_noop {
            let arrival = (
                operation.subject.as_str(),
                operation.target_cluster.as_deref(),
            );
            is_unplanned.entry(arrival).or_insert(operation.unplanned);
        }
    }
    let displaced = |subject: &'a Subject| {
        let (active, cluster) = (
            subject.active_cluster.as_deref()?,
            subject.standby_cluster.as_deref()?,
        );
        let offer = offers.get(&subject.id)?.first()?;
        let counts = is_unplanned.get(&(subject.id.as_str(), Some(active))) == Some(&true)
            && !is_lost(board, subject, cluster)
            && !is_lost(board, subject, active);
        counts.then_some((
            subject.id.as_str(),
            Displaced {
                subject,
                cluster,
                offer,
            },
        ))
    };
    board.subjects().into_iter().filter_map(displaced).collect()
}

/// A disaster on the recovery site brings a workload home.
fn is_away(objects: &HubObjects, board: &Board, one: &Displaced) -> bool {
    let id = &one.subject.id;
    match one.subject.engine {
        Engine::Testudo => {
            source_cluster(objects, one.subject).is_none_or(|home| home == one.cluster)
        }
        Engine::Ramen => (objects.by_id::<DRPlacementControl>(id))
            .is_some_and(|drpc| drpc.spec.preferred_cluster == one.cluster),
        Engine::SiteRecovery | Engine::Plans => {
            (board.groups.iter()).any(|group| group.subject.id == *id && group.can_fail_back)
        }
    }
}

fn ready() -> Verdict {
    let advice = "A failback stops the workloads, so choose its time.";
    Health::Ok
        .is("Ready to fail back")
        .because(advice.to_owned())
}

fn workload_step(one: &Displaced) -> ReturnStep {
    let subject = one.subject;
    let is_ready = subject.verdict.health == Health::Ok && !one.has_to_wait();
    ReturnStep {
        id: subject.id.clone(),
        name: subject.name.clone(),
        verdict: if is_ready {
            ready()
        } else {
            subject.verdict.clone()
        },
        offer: (!one.has_to_wait()).then(|| one.offer.clone()),
    }
}

fn plan_step(board: &Board, plan: &PlanRow, own: &[Displaced]) -> ReturnStep {
    let awaited = own
        .iter()
        .find(|one| one.needs_repair_first() || one.has_to_wait());
    let (verdict, offer) = if let Some(run) = open_run(board, plan) {
        (run.verdict.clone(), None)
    } else if let Some(Displaced { subject, .. }) = awaited {
        let waiting = Health::Busy.is(format!("Waiting for {}", subject.name));
        (waiting.because(subject.verdict.message.clone()), None)
    } else {
        (ready(), Some(Offer::fail_back(&plan.id)))
    };
    ReturnStep {
        id: plan.id.clone(),
        name: plan.name.clone(),
        verdict,
        offer,
    }
}
