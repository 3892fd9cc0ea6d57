//! What starts the workloads of a lost site, in order. [`remedy`](crate::remedy) chooses for one workload.

use std::collections::BTreeSet;

use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup, VmRef};

use crate::action::Action;
use crate::board::outages::{Outage, Recovery};
use crate::board::rows::{Engine, Subject};
use crate::board::{Board, Health, HubObjects};
use crate::remedy::{Remedy, cordoned_nodes, has_replica, interrupted_request, remedies};
use crate::response_types;

response_types! {
    /// What to do about a lost site.
    #[derive(Default)]
    #[schemars(rename = "LostSiteAdvice")]
    pub struct Advice {
        /// Uncordon these first. No request does, because only a node's owner knows why it is cordoned.
        pub cordoned_nodes: Vec<CordonedNode>,
        /// In order. Empty while all workloads are failing over.
        pub actions: Vec<Action>,
        /// Whether the failover of the whole site does just what `actions` do.
        pub is_whole_site: bool,
        pub blocked: Vec<Blocked>,
    }

    /// A cordoned node of the site that is left, on which a VM has to start.
    #[derive(Eq, PartialOrd, Ord)]
    pub struct CordonedNode {
        pub cluster: String,
        pub name: String,
    }

    /// A workload or plan that cannot fail over.
    #[schemars(rename = "BlockedWorkload")]
    pub struct Blocked {
        pub id: String,
        pub cause: String,
        /// What to do when the cause is fixed.
        pub then: Option<Action>,
    }
}

/// For the workloads whose ids are `selected`.
pub fn advise(
    objects: &HubObjects,
    board: &Board,
    outage: &Outage,
    selected: &dyn Fn(&str) -> bool,
) -> Advice {
    let mut adviser = Adviser {
        objects,
        board,
        outage,
        remedies: Vec::new(),
        plans: Vec::new(),
        plain: Vec::new(),
        reruns: Vec::new(),
        waiting: BTreeSet::new(),
        skips_plan: false,
        blocked: Vec::new(),
    };
    for recovery in &outage.recoveries {
        let own = recovery.workloads.iter().map(String::as_str);
        adviser.add(recovery, &Vec::from_iter(own.filter(|id| selected(id))));
    }
    let mut subjects = board.subjects();
    subjects.retain(|subject| selected(&subject.id));
    subjects.sort_by_key(|subject| &subject.id);
    for subject in &subjects {
        if subject.standby_cluster.as_ref() != Some(&outage.id) {
            continue;
        }
        match subject.engine {
            Engine::SiteRecovery => adviser.add_interrupted(&subject.id),
            Engine::Testudo => adviser.add_stopped(&subject.id),
            Engine::Ramen => adviser.add_stranded(subject),
            Engine::Plans => {}
        }
    }
    let is_whole_site = adviser.is_whole_site(&subjects);
    Advice {
        cordoned_nodes: cordons(objects, &subjects, &outage.id),
        // The remedies come first, because a plan needs the restores of its VMs.
        actions: [
            adviser.remedies,
            adviser.plans,
            adviser.plain,
            adviser.reruns,
        ]
        .concat(),
        is_whole_site,
        blocked: adviser.blocked,
    }
}

/// Whether this is the id of a request that has stopped VMs for a site that is now lost. By itself it rolls back only at its
/// deadline.
pub fn needs_abort(objects: &HubObjects, board: &Board, id: &str) -> bool {
    use FailoverState::{RemovingTaints, StoppingOnSource};
    let Some(FailoverRequest {
        spec,
        status: Some(status),
        ..
    }) = objects.by_id::<FailoverRequest>(id)
    else {
        return false;
    };
    // Without its source it would start nothing, and the target may return first.
    matches!(status.state, Some(StoppingOnSource | RemovingTaints))
        && !spec.abort
        && is_lost(board, &spec.target_cluster)
        && !(status.source_cluster.as_ref()).is_some_and(|source| is_lost(board, source))
}

fn is_lost(board: &Board, cluster: &str) -> bool {
    board.outages.iter().any(|outage| outage.id == cluster)
}

fn cordons(objects: &HubObjects, subjects: &[&Subject], lost: &str) -> Vec<CordonedNode> {
    let mut all = BTreeSet::new();
    for subject in subjects {
        let sites = (
            subject.active_cluster.as_deref(),
            subject.standby_cluster.as_deref(),
        );
        let left = match sites {
            (Some(one), Some(other)) if one == lost => other,
            (Some(one), Some(other)) if other == lost => one,
            _ => continue,
        };
        let nodes = cordoned_nodes(objects, &subject.id, left).into_iter();
        all.extend(nodes.map(|name| CordonedNode {
            cluster: left.into(),
            name: name.into(),
        }));
    }
    all.into_iter().collect()
}

fn unplanned(id: &str, to: Option<&str>, force: bool, vms: &[VmRef]) -> Action {
    Action::Failover {
        id: id.into(),
        to: to.map(Into::into),
        unplanned: true,
        force,
        vms: names(vms),
        failback: false,
        ignore_plans: false,
    }
}

fn names(vms: &[VmRef]) -> Vec<String> {
    vms.iter().map(ToString::to_string).collect()
}

struct Adviser<'a> {
    objects: &'a HubObjects,
    board: &'a Board,
    outage: &'a Outage,
    /// What replaces a plain failover.
    remedies: Vec<Action>,
    plans: Vec<Action>,
    /// The plain failovers of single workloads.
    plain: Vec<Action>,
    /// The plans to run again once their workloads have arrived. Their later steps, such as DNS, have not run.
    reruns: Vec<Action>,
    /// The ids of what `plans` and `plain` fail over.
    waiting: BTreeSet<&'a str>,
    /// Whether `plain` has the workloads of a plan, which the failover of the site would run.
    skips_plan: bool,
    blocked: Vec<Blocked>,
}

impl<'a> Adviser<'a> {
    fn add(&mut self, recovery: &Recovery, own: &[&'a str]) {
        let Some(&first) = own.first() else { return };
        let is_plan = recovery.engine == Engine::Plans;
        // A global group goes by any of its members.
        let id = if is_plan { recovery.id.as_str() } else { first };
        let found = own
            .iter()
            .map(|id| (*id, remedies(self.objects, self.outage, id)));
        let found = Vec::from_iter(found);
        if recovery.running.is_some() {
            for (id, mut all) in found {
                // A run asks for a consent by itself. Ramen's own failover only waits for it.
                let is_idle = self.board.failover_target(id).is_none();
                all.retain(|remedy| match remedy {
                    Remedy::Force { .. } => recovery.engine == Engine::Ramen,
                    Remedy::Restore { .. } => is_idle,
                    Remedy::Fix(_) | Remedy::Wait => false,
                });
                self.add_remedies(id, &all);
            }
        } else if let Some(cause) = &recovery.blocker {
            self.blocked.push(Blocked {
                id: id.into(),
                cause: cause.clone(),
                then: None,
            });
            // A VM is a recovery of its own only outside of a group.
            if let Some(row) = self.board.vms.iter().find(|row| row.subject.id == first)
                && has_replica(self.objects, first)
            {
                self.remedies.push(Action::CreateGroup {
                    namespace: row.subject.namespace.clone(),
                    vm: row.vm.clone(),
                });
            }
        } else if is_plan {
            self.add_plan(recovery, &found);
        } else if found.iter().all(|(_, all)| all.is_empty()) {
            self.plain.push(unplanned(id, None, false, &[]));
            self.waiting.extend(own.iter().copied());
        } else {
            for (id, all) in &found {
                self.add_remedies(id, all);
            }
        }
    }

    /// An instance that an operation has stopped for the lost site.
    fn add_stopped(&mut self, id: &str) {
        let found = remedies(self.objects, self.outage, id);
        if matches!(found[..], [Remedy::Force { .. }]) {
            self.add_remedies(id, &found);
        }
    }

    /// An application that was on its way to the lost site. A failover returns it to where it last ran.
    fn add_stranded(&mut self, application: &Subject) {
        let (id, home) = (&application.id, application.active_cluster.as_deref());
        if home.is_none_or(|home| is_lost(self.board, home)) {
            return;
        }
        if self.board.failover_target(id) == Some(Some(self.outage.id.as_str())) {
            self.remedies.push(unplanned(id, home, false, &[]));
        } else if !remedies(self.objects, self.outage, id).is_empty() {
            self.remedies.push(unplanned(id, home, true, &[]));
        }
    }

    /// Repeats a group's interrupted request as an unplanned one, with its other options.
    fn add_interrupted(&mut self, id: &str) {
        let Some(request) = interrupted_request(self.objects, self.outage, id) else {
            return;
        };
        let vms = request.restored_vms().unwrap_or_default();
        self.remedies.push(match request.point() {
            Some(point) => Action::Restore {
                id: id.into(),
                point: point.into(),
                unplanned: true,
                force: request.spec.force,
                skip_undo_point: request.skips_undo_point(),
                vms: names(&vms),
            },
            // In a planned failover, force has accepted no loss.
            None => unplanned(id, Some(&request.spec.target_cluster), false, &vms),
        });
    }

    fn add_plan(&mut self, plan: &Recovery, found: &[(&'a str, Vec<Remedy>)]) {
        // The last run has left these behind. But a request that has completed since may have fixed the cause.
        let tried = &self.outage.failovers;
        let run = tried.iter().find(|run| run.id == plan.id);
        let has_failed = run.is_some_and(|run| {
            matches!(run.verdict.health, Health::Critical | Health::Ok)
                && tried.iter().all(|other| {
                    other.verdict.health != Health::Ok || !run.workloads.contains(&other.id)
                })
        });
        let action = unplanned(&plan.id, plan.target_cluster.as_deref(), false, &[]);
        if has_failed {
            self.skips_plan = true;
            let mut all = found.iter().flat_map(|(_, all)| all);
            if !all.any(|remedy| matches!(remedy, Remedy::Fix(_) | Remedy::Wait)) {
                self.reruns.push(action);
            }
            for (id, all) in found {
                if all.is_empty() {
                    self.plain.push(unplanned(id, None, false, &[]));
                }
                self.add_remedies(id, all);
            }
            return;
        }
        // A run asks for a consent by itself, but it restores no point of a VM.
        for (id, all) in found {
            let restore = all
                .iter()
                .find(|remedy| matches!(remedy, Remedy::Restore { .. }));
            self.add_remedies(id, restore.cloned().as_slice());
            self.waiting.insert(*id);
        }
        self.plans.push(action);
    }

    fn add_remedies(&mut self, id: &str, all: &[Remedy]) {
        for remedy in all {
            match remedy {
                Remedy::Restore { point, vms } => self.remedies.push(Action::Restore {
                    id: id.into(),
                    point: point.clone(),
                    unplanned: true,
                    force: true,
                    skip_undo_point: false,
                    vms: names(vms),
                }),
                Remedy::Force { vms } => self.remedies.push(unplanned(id, None, true, vms)),
                Remedy::Fix(cause) => self.blocked.push(Blocked {
                    id: id.into(),
                    cause: cause.clone(),
                    then: Some(unplanned(id, None, false, &[])),
                }),
                Remedy::Wait => {}
            }
        }
    }

    /// The site's failover would also take what is under way, and another zone's cluster of the same name.
    fn is_whole_site(&self, subjects: &[&Subject]) -> bool {
        let fails_over = |subject: &&&Subject| {
            subject.active_cluster.as_ref() == Some(&self.outage.id)
                && (subject.engine != Engine::SiteRecovery
                    || self.objects.by_id::<ProtectionGroup>(&subject.id).is_some())
        };
        let mut there = subjects.iter().filter(fails_over);
        !self.waiting.is_empty()
            && !self.skips_plan
            && self.remedies.is_empty()
            && there.all(|subject| self.waiting.contains(subject.id.as_str()))
    }
}
