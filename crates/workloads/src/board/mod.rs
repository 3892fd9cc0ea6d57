//! The board: the rows that the console and `kubectl dr` show, computed from the hub's objects without I/O.

pub mod credentials;
pub mod findings;
pub mod history;
pub mod kind;
mod left_out;
mod lineage;
pub mod objects;
pub mod operations;
mod outage_progress;
pub mod outages;
mod plan_tests;
pub mod plans;
mod processes;
pub mod ramen;
pub mod rows;
pub mod runs;
mod site_recovery;
pub mod split_brain;
mod superseded;
mod testudo;
mod unfinished;
mod verdict;
mod verification;
pub mod witness;
mod work;

use std::collections::{BTreeMap, BTreeSet};

use farshore_site_recovery_api::meta::CONTROLLER_LEASE;
use jiff::Timestamp;

use credentials::CredentialProblem;
pub use farshore_site_recovery_core::vm::is_replica;
use findings::Finding;
pub use left_out::is_left_out;
use lineage::Lineage;
pub use objects::HubObjects;
use operations::Operation;
use outages::Outage;
use plans::PlanRow;
use processes::writer;
pub use processes::{LEASES, components};
use rows::{
    Application, Component, Engine, Event, Exposure, Gap, GapCause, GlobalGroup, Group, Instance,
    Pair, Subject, Vm, Zone,
};
use runs::Run;
pub use site_recovery::{is_in, is_member, probe_of};
pub use verdict::{Health, Verdict, met, unmet};
pub use verification::tested_spec;
pub use work::Work;

use crate::response_types;

const SITE_UNREACHABLE: &str = "Site unreachable";
const STANDBY_UNREACHABLE: &str = "Standby unreachable";
const NOT_PROTECTED: &str = "Not protected";
/// How many of the newest Events are shown.
const EVENTS: usize = 300;

response_types! {
    /// Everything that one user can see. Each row has an `id`.
    #[derive(Default)]
    pub struct Board {
        pub pairs: Vec<Pair>,
        pub zones: Vec<Zone>,
        pub vms: Vec<Vm>,
        pub groups: Vec<Group>,
        pub instances: Vec<Instance>,
        pub applications: Vec<Application>,
        pub global_groups: Vec<GlobalGroup>,
        pub operations: Vec<Operation>,
        pub components: Vec<Component>,
        pub events: Vec<Event>,
        pub findings: Vec<Finding>,
        pub gaps: Vec<Gap>,
        pub plans: Vec<PlanRow>,
        pub runs: Vec<Run>,
        /// What is missing of `plans` and `runs`. It does not concern the other collections.
        pub plan_gaps: Vec<Gap>,
        pub outages: Vec<Outage>,
        #[serde(skip)]
        pub credentials: Vec<CredentialProblem>,
        /// The pairs that another hub manages, by their ids, with the verdict of their workloads.
        #[serde(skip)]
        superseded: BTreeMap<String, Verdict>,
    }
}

/// A cluster that an engine cannot use.
#[derive(Clone, Debug, PartialEq)]
pub struct Unusable {
    pub cluster: String,
    /// The message about the credential that it rejects. None if it is unreachable.
    pub rejection: Option<String>,
}

impl Board {
    /// `now` tells which Leases have run out.
    pub fn of(objects: &HubObjects, now: Timestamp) -> Self {
        let mut board = Self {
            operations: operations::all(objects),
            components: components(objects, now),
            gaps: objects.gaps.clone(),
            plans: objects
                .all()
                .map(|plan| plans::row(objects, plan))
                .collect(),
            runs: runs::all(objects),
            plan_gaps: objects.plan_gaps.clone(),
            ..Self::default()
        };
        site_recovery::show(objects, &mut board);
        testudo::show(objects, &mut board);
        ramen::show(objects, &mut board);
        let lineage = Lineage::new(objects, &board);
        board.events = events(objects, &lineage);
        findings::show(objects, &lineage, &mut board);
        credentials::show(objects, &mut board, now);
        board.mark_stale();
        superseded::show(objects, &mut board);
        board.outages = outages::all(objects, &board);
        board.mark_lost();
        verification::show(objects, &mut board);
        board.name_outages(objects);
        board.show_progress(objects);
        board
    }

    fn show_progress(&mut self, objects: &HubObjects) {
        let show = |id: &str, verdict: &mut Verdict| {
            if verdict.health == Health::Busy
                && let Some(work) = objects.work(id)
            {
                work.add_to(&mut verdict.message);
            }
        };
        for subject in self.subjects_mut() {
            show(&subject.id, &mut subject.verdict);
        }
        for operation in &mut self.operations {
            show(&operation.id, &mut operation.verdict);
        }
        for run in &mut self.runs {
            show(&run.id, &mut run.verdict);
        }
    }

    /// Everything that is protected, the worst first. A VM stands for itself only outside of a group.
    pub fn subjects(&self) -> Vec<&Subject> {
        let alone = self.vms.iter().filter(|vm| vm.group.is_none());
        let mut all: Vec<&Subject> = (self.groups.iter().map(|row| &row.subject))
            .chain(alone.map(|row| &row.subject))
            .chain(self.instances.iter().map(|row| &row.subject))
            .chain(self.applications.iter().map(|row| &row.subject))
            .collect();
        all.sort_by_key(|subject| (subject.verdict.health, &subject.name));
        all
    }

    /// The report that the operator of an engine's objects in a namespace is down, if it is.
    pub fn operator_down(&self, engine: Engine, namespace: &str) -> Option<&String> {
        processes::down(&self.components, writer(engine, namespace))
    }

    /// The operators that write the statuses of an engine in a namespace.
    pub fn operators(&self, engine: Engine, namespace: &str) -> impl Iterator<Item = &Component> {
        processes::find(&self.components, writer(engine, namespace))
    }

    /// Why nothing on this hub updates a workload's status, or acts on a request.
    pub fn stale(&self, subject: &Subject) -> Option<&str> {
        let down = self.operator_down(subject.engine, &subject.namespace);
        let superseded = self.superseded.get(&subject.pair);
        let why = superseded.and_then(|it| it.message.as_ref());
        why.or(down).map(String::as_str)
    }

    /// The clusters of a pair that its own engine cannot reach.
    pub fn unreachable(&self, pair: &str) -> Vec<&str> {
        let sites = self
            .pairs
            .iter()
            .filter(|it| it.id == pair)
            .flat_map(|it| &it.sites);
        let lost = sites.filter(|site| site.verdict.health == Health::Critical);
        lost.map(|site| site.name.as_str()).collect()
    }

    /// Those, and the clusters that reject its engine's credential.
    pub fn unusable(&self, pair: &str) -> Vec<Unusable> {
        let lost = self.unreachable(pair).into_iter().map(|name| Unusable {
            cluster: name.into(),
            rejection: None,
        });
        let rejected = self
            .credentials
            .iter()
            .filter(|it| it.is_rejected && it.owner == pair);
        let rejected = rejected.map(|it| Unusable {
            cluster: it.site.clone(),
            rejection: it.verdict.message.clone(),
        });
        lost.chain(rejected).collect()
    }

    /// The cluster to which a failover is taking the workload with this id, or `Some(None)` if its operator has not said yet.
    pub fn failover_target(&self, id: &str) -> Option<Option<&str>> {
        if let Some(row) = self.applications.iter().find(|row| row.subject.id == id) {
            let is_away = row.subject.active_cluster.as_ref() != Some(&row.target);
            return (row.action.is_some() && is_away).then_some(Some(row.target.as_str()));
        }
        let mut unfinished = self.operations.iter().filter(|row| !row.ended);
        let found =
            unfinished.find(|row| row.sort == operations::Sort::Failover && row.subject == id);
        found.map(|row| row.target_cluster.as_deref())
    }

    /// The global group of the application with this id.
    pub fn global_group_of(&self, id: &str) -> Option<&String> {
        let own = self.applications.iter().find(|row| row.subject.id == id);
        own?.group.as_ref()
    }

    fn subjects_mut(&mut self) -> impl Iterator<Item = &mut Subject> {
        (self.groups.iter_mut().map(|row| &mut row.subject))
            .chain(self.vms.iter_mut().map(|row| &mut row.subject))
            .chain(self.instances.iter_mut().map(|row| &mut row.subject))
            .chain(self.applications.iter_mut().map(|row| &mut row.subject))
    }

    /// Good news is out of date if another engine has already lost the workload's cluster.
    fn mark_lost(&mut self) {
        let mut lost = BTreeMap::new();
        for outage in &self.outages {
            let workloads = outage.recoveries.iter().flat_map(|it| &it.workloads);
            lost.extend(
                workloads.map(|id| (id.clone(), (outage.id.clone(), outage.verdict.clone()))),
            );
        }
        for failover in self
            .operations
            .iter()
            .filter(|it| it.sort == operations::Sort::Failover && !it.ended)
        {
            lost.remove(&failover.subject);
        }
        for subject in self.subjects_mut() {
            if let Some((cluster, verdict)) = lost.remove(&subject.id)
                && subject.active_cluster == Some(cluster)
                && subject.verdict.health > Health::Critical
            {
                subject.verdict = verdict.named(SITE_UNREACHABLE);
            }
        }
    }

    /// The engines and the plans each have their own word for what a lost site does to them.
    fn name_outages(&mut self, objects: &HubObjects) {
        let pairs = self.pairs.iter().flat_map(|pair| {
            self.unreachable(&pair.id)
                .into_iter()
                .map(|site| (pair.id.clone(), site.to_owned()))
        });
        let lost = BTreeSet::from_iter(pairs);
        for subject in self
            .subjects_mut()
            .filter(|it| it.verdict.state == NOT_PROTECTED)
        {
            let standby = subject.standby_cluster.clone().unwrap_or_default();
            if lost.contains(&(subject.pair.clone(), standby)) {
                subject.verdict.state = STANDBY_UNREACHABLE.into();
            }
        }
        for plan in &mut self.plans {
            let is_not_ready = plan.verdict.state == plans::NOT_READY;
            if !is_not_ready && plan.verdict.state != plans::UNFINISHED {
                continue;
            }
            if is_not_ready && let Some(state) = plans::expected_state(objects, plan) {
                plan.verdict.state = state.into();
            }
            for outage in &self.outages {
                if outage.recoveries.iter().any(|it| it.id == plan.id) {
                    plan.verdict.state = SITE_UNREACHABLE.into();
                } else if is_not_ready && plan.target_cluster.as_ref() == Some(&outage.id) {
                    plan.verdict.state = STANDBY_UNREACHABLE.into();
                }
            }
        }
    }

    /// Replaces good news by Unknown where it is stale: its operator is down, or the hub is unreachable.
    fn mark_stale(&mut self) {
        let hub = self
            .gaps
            .iter()
            .find(|gap| gap.cause == GapCause::Unreachable);
        let (hub, components) = (hub.map(|gap| gap.message.clone()), &self.components.clone());
        let mark_stale = |verdict: &mut Verdict, process: (&str, Option<&str>)| {
            let why = processes::down(components, process);
            let Some(why) = hub.as_ref().or(why) else {
                return false;
            };
            if verdict.health > Health::Unknown {
                let message = format!("Last known state: {}. {why}", verdict.state);
                *verdict = Health::Unknown.is("Unknown").because(message);
            }
            true
        };
        for subject in self.subjects_mut() {
            let old = mark_stale(
                &mut subject.verdict,
                writer(subject.engine, &subject.namespace),
            );
            if old && matches!(subject.exposure, Exposure::Nothing | Exposure::Moments) {
                subject.exposure = Exposure::Unknown;
            }
        }
        for pair in &mut self.pairs {
            let namespace = pair.id.split('/').nth(1).unwrap_or_default();
            let sites = pair.sites.iter_mut().map(|site| &mut site.verdict);
            for verdict in sites.chain([&mut pair.link]) {
                mark_stale(verdict, writer(pair.engine, namespace));
            }
        }
        for zone in &mut self.zones {
            mark_stale(&mut zone.verdict, (CONTROLLER_LEASE, None));
        }
        for group in &mut self.global_groups {
            mark_stale(&mut group.verdict, writer(Engine::Ramen, ""));
        }
        let plans = self.plans.iter_mut();
        let running = self.runs.iter_mut().filter(|run| !run.ended);
        let verdicts = plans.flat_map(|plan| [&mut plan.verdict, &mut plan.verification]);
        for verdict in verdicts.chain(running.map(|run| &mut run.verdict)) {
            mark_stale(verdict, writer(Engine::Plans, ""));
        }
    }
}

fn events(objects: &HubObjects, lineage: &Lineage) -> Vec<Event> {
    let mut all: Vec<&Event> = objects.all().collect();
    all.sort_by_key(|event| std::cmp::Reverse(&event.time));
    let with_wholes = |event: &Event| Event {
        about: (event.about.iter())
            .flat_map(|id| lineage.with_wholes(id))
            .collect(),
        ..event.clone()
    };
    all.into_iter().take(EVENTS).map(with_wholes).collect()
}
