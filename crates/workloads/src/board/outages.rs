//! For each unreachable cluster, the requests that fail over everything that was active on it.

use std::collections::{BTreeMap, BTreeSet};

use farshore_plan_api::plan::{Mode, Step};
use farshore_plan_api::run::{Action, State};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_ramen_api::action::ended_protection;
use farshore_testudo_api::DisasterGroup;
use kube::ResourceExt;

use super::objects::id_of;
use super::outage_progress::{self, OutageFailover};
use super::rows::{Engine, Site, Subject};
use super::{Board, Health, HubObjects, Verdict, plans};
use crate::response_types;

response_types! {
    /// A cluster that the hub cannot reach.
    pub struct Outage {
        /// The cluster's name.
        pub id: String,
        /// Of the engine that noticed it first.
        pub verdict: Verdict,
        /// Recovery plans first. No workload is in two of them.
        pub recoveries: Vec<Recovery>,
        /// The failovers away from it since it was lost, with their results.
        pub failovers: Vec<OutageFailover>,
    }

    /// One request that fails workloads over: the run of a recovery plan, or the failover of a group, instance or application.
    pub struct Recovery {
        /// The id of the plan or workload; for a global group, `globalgroups/<name>`.
        pub id: String,
        pub engine: Engine,
        pub name: String,
        pub target_cluster: Option<String>,
        /// The ids of its workloads.
        pub workloads: Vec<String>,
        pub plan_generation: Option<i64>,
        /// The id of the run or operation that is already failing it over.
        pub running: Option<String>,
        /// Why it cannot be requested.
        pub blocker: Option<String>,
        /// Whether the engine of one of its workloads still reports the cluster as reachable.
        pub unconfirmed: bool,
    }
}

pub(super) fn all(objects: &HubObjects, board: &Board) -> Vec<Outage> {
    let sites = board.pairs.iter().flat_map(|pair| &pair.sites);
    let mut lost = Vec::from_iter(sites.filter(|site| site.verdict.health == Health::Critical));
    lost.sort_by_key(|site| {
        (
            &site.name,
            site.verdict.since.is_none(),
            &site.verdict.since,
        )
    });
    lost.dedup_by_key(|site| site.name.clone());
    let outage = |site: &Site| Outage {
        id: site.name.clone(),
        verdict: site.verdict.clone(),
        recoveries: Loss::of(board, &site.name).recoveries(objects),
        failovers: outage_progress::of(objects, board, site),
    };
    lost.into_iter().map(outage).collect()
}

/// The runs that take the workloads of recovery plans off a cluster, whether or not that is lost.
pub fn runs_from(
    objects: &HubObjects,
    board: &Board,
    cluster: &str,
    unplanned: bool,
) -> Vec<Recovery> {
    let mut there = board.subjects();
    there.retain(|subject| subject.active_cluster.as_deref() == Some(cluster));
    let left = there.into_iter().map(|it| (&*it.id, it)).collect();
    let mut loss = Loss {
        board,
        unplanned,
        cluster,
        left,
    };
    let mut runs = loss.of_plans(objects);
    // What only may be in a plan must not be left to it.
    for plan in objects.all::<RecoveryPlan>() {
        let known = plans::covered(objects, plan, loss.mode(plan));
        for run in runs.iter_mut().filter(|run| run.id == id_of(plan)) {
            run.workloads.retain(|id| known.contains(id));
        }
    }
    runs.retain(|run| !run.workloads.is_empty());
    runs
}

/// The recoveries of a plan's workloads, for a user who cannot run it.
pub fn without_plan(board: &Board, cluster: &str, run: &Recovery) -> Vec<Recovery> {
    let mut loss = Loss::of(board, cluster);
    loss.left
        .retain(|id, _| run.workloads.iter().any(|own| own == id));
    loss.of_workloads()
}

struct Loss<'a> {
    board: &'a Board,
    unplanned: bool,
    cluster: &'a str,
    /// What was active on the cluster, and is in no recovery yet.
    left: BTreeMap<&'a str, &'a Subject>,
}

impl<'a> Loss<'a> {
    /// Testudo and Ramen can take minutes to notice, so another engine's report counts for their cluster of the same name.
    /// A zone notices within seconds, and its names are its own: two zones may each have a cluster `primary`.
    fn of(board: &'a Board, cluster: &'a str) -> Self {
        let is_affected = |subject: &&Subject| {
            subject.active_cluster.as_deref() == Some(cluster)
                && !board.superseded.contains_key(&subject.pair)
                && (subject.engine != Engine::SiteRecovery || is_lost(board, subject, cluster))
        };
        let affected = board.subjects().into_iter().filter(is_affected);
        Self {
            board,
            unplanned: true,
            cluster,
            left: affected.map(|subject| (&*subject.id, subject)).collect(),
        }
    }

    /// The mode of the plan's run away from the cluster.
    fn mode(&self, plan: &RecoveryPlan) -> Mode {
        let (_, target) = plan.spec.pair(self.cluster);
        plans::failover_mode(plan, &target.name, self.unplanned)
    }

    fn recoveries(mut self, objects: &HubObjects) -> Vec<Recovery> {
        let mut all = self.of_plans(objects);
        all.extend(self.of_workloads());
        all
    }

    fn of_workloads(mut self) -> Vec<Recovery> {
        let mut all = Vec::new();
        while let Some((_, subject)) = self.left.pop_first() {
            all.push(self.of_workload(subject));
        }
        all
    }

    /// The plan that covers the most comes first. Two runs must not move one workload.
    fn of_plans(&mut self, objects: &HubObjects) -> Vec<Recovery> {
        // No run would proceed, but the engines can still recover the site.
        if self.board.operator_down(Engine::Plans, "").is_some() {
            return Vec::new();
        }
        let mut found = Vec::new();
        for plan in objects.all::<RecoveryPlan>() {
            let sites = [&plan.spec.primary.name, &plan.spec.recovery.name];
            let covered = self.covered_by(objects, plan);
            if let Some(lost) = sites.iter().position(|name| *name == self.cluster) {
                found.push((plan, sites[1 - lost], covered));
            }
        }
        found.sort_by_key(|(plan, _, covered)| (std::cmp::Reverse(covered.len()), id_of(*plan)));
        let mut all = Vec::new();
        for (plan, target, covered) in found {
            let own = covered.iter().filter_map(|id| self.left.remove(id));
            let (own, id) = (Vec::from_iter(own), id_of(plan));
            if own.is_empty() {
                continue;
            }
            let mut runs = self.board.runs.iter();
            let run = runs.find(|run| {
                run.plan == id
                    && run.mode == Mode::Unplanned
                    && !run.ended
                    && run.target_cluster.as_ref().is_none_or(|it| it == target)
                    && !has_passed(objects, &run.id, &own)
            });
            let shares = (own.len() < covered.len()).then(|| {
                "It shares workloads with a larger plan. Run it when that one has ended.".to_owned()
            });
            let recovery = self.recovery(&own, Some(target));
            all.push(Recovery {
                engine: Engine::Plans,
                name: plan.name_any(),
                plan_generation: plan.metadata.generation,
                running: run.map(|run| run.id.clone()).or(recovery.running.clone()),
                blocker: recovery.blocker.clone().or(shares),
                id,
                ..recovery
            });
        }
        all
    }

    fn covered_by(&self, objects: &HubObjects, plan: &RecoveryPlan) -> BTreeSet<&'a str> {
        let mut covered = BTreeSet::new();
        for step in plans::steps_in(plan, self.mode(plan)) {
            let named = plans::workloads(objects, step);
            // Any instance of its namespace may be in a group that this user cannot read.
            let unread = (step.disaster_group.as_ref()).filter(|at| {
                objects
                    .find::<DisasterGroup>(&at.namespace, &at.name)
                    .is_none()
            });
            let is_covered = |subject: &&&Subject| {
                named.contains(&subject.id)
                    || subject.engine == Engine::Testudo
                        && unread.is_some_and(|at| at.namespace == subject.namespace)
            };
            let subjects = self.left.values().filter(is_covered);
            covered.extend(subjects.map(|subject| -> &'a str { &subject.id }));
        }
        covered
    }

    fn of_workload(&mut self, subject: &'a Subject) -> Recovery {
        let (board, target) = (self.board, subject.standby_cluster.as_ref());
        let mut rows = board.applications.iter();
        let own = rows.find(|row| row.subject.id == subject.id);
        if let Some(why) = own.and_then(|row| ended_protection(&row.conditions)) {
            return Recovery {
                running: None,
                blocker: Some(why.into()),
                ..self.recovery(&[subject], target)
            };
        }
        if let Some(group) = board.global_group_of(&subject.id) {
            let members = board.applications.iter().filter(|row| {
                row.group.as_ref() == Some(group) && ended_protection(&row.conditions).is_none()
            });
            let members = Vec::from_iter(members.map(|row| &row.subject));
            for member in &members {
                self.left.remove(&*member.id);
            }
            return Recovery {
                id: format!("globalgroups/{group}"),
                name: group.clone(),
                ..self.recovery(&members, target)
            };
        }
        let mut recovery = self.recovery(&[subject], target);
        if board.vms.iter().any(|vm| vm.subject.id == subject.id) {
            recovery.blocker = Some("The VM is in no group. Put it into one first.".into());
        }
        recovery
    }

    /// It is named after the first of its workloads, of which there is at least one.
    fn recovery(&self, workloads: &[&Subject], target: Option<&String>) -> Recovery {
        let failover = |subject: &&Subject| {
            self.board.operations.iter().find(|operation| {
                (operation.unplanned && !operation.ended && operation.subject == subject.id)
                    && operation.target_cluster.as_deref() != Some(self.cluster)
            })
        };
        let running: Option<Vec<_>> = workloads.iter().map(failover).collect();
        let is_down = |name: &str| workloads.iter().any(|one| is_lost(self.board, one, name));
        let rejection = |name: &str| {
            let mut all = workloads
                .iter()
                .flat_map(|one| self.board.unusable(&one.pair));
            all.find(|it| it.cluster == name)?.rejection
        };
        // A plan's run is of use as long as one of its engines works.
        let operator_down = |one: &&Subject| self.board.operator_down(one.engine, &one.namespace);
        let operators_down: Option<Vec<_>> = workloads.iter().map(operator_down).collect();
        Recovery {
            id: workloads[0].id.clone(),
            engine: workloads[0].engine,
            name: workloads[0].name.clone(),
            target_cluster: target.cloned(),
            workloads: workloads.iter().map(|one| one.id.clone()).collect(),
            plan_generation: None,
            running: running.map(|all| all[0].id.clone()),
            blocker: match target {
                None => Some("Its standby cluster is unknown.".into()),
                Some(name) if is_down(name) => Some(format!("Cluster {name} is unreachable too.")),
                Some(name) => operators_down
                    .map(|all| all[0].clone())
                    .or_else(|| rejection(name)),
            },
            unconfirmed: (workloads.iter()).any(|one| !is_lost(self.board, one, self.cluster)),
        }
    }
}

/// Whether a run has failed one of these workloads over already. That one has returned since, and needs another run.
fn has_passed(objects: &HubObjects, run: &str, workloads: &[&Subject]) -> bool {
    let Some(run) = objects.by_id::<RecoveryRun>(run) else {
        return false;
    };
    let is_done = |step: &&Step| {
        run.tasks().iter().any(|task| {
            task.action == Action::Failover
                && matches!(task.state, State::Completed | State::Unchanged)
                && task.step == step.name
        })
    };
    let stored = run.status.iter().flat_map(|status| &status.plan);
    let done = stored.flat_map(|plan| &plan.steps).filter(is_done);
    done.flat_map(plans::named)
        .any(|id| workloads.iter().any(|it| it.id == id))
}

/// Whether the workload's own engine reports the cluster as unreachable.
fn is_lost(board: &Board, subject: &Subject, cluster: &str) -> bool {
    board.unreachable(&subject.pair).contains(&cluster)
}
