//! The offers of each engine's workloads.

use std::collections::{BTreeMap, BTreeSet};

use farshore_ramen_api as ramen;
use farshore_testudo_api::DisasterConfig;
use farshore_testudo_api::operation::OperationType;

use super::Offer;
use crate::action::Action;
use crate::board::kind::Kind;
use crate::board::objects::path_in;
use crate::board::operations::{Operation, Sort};
use crate::board::rows::{Application, Engine, GlobalGroup, Group, Instance, Subject, Vm};
use crate::board::{Board, HubObjects};

/// Testudo's other operations, with their labels.
const OPERATIONS: [(OperationType, &str); 6] = [
    (OperationType::Undo, "Undo the failover"),
    (OperationType::Cancel, "Cancel the failover"),
    (OperationType::Reset, "Reset"),
    (OperationType::Pause, "Pause"),
    (OperationType::Resume, "Resume"),
    (OperationType::SyncOnce, "Sync now"),
];

/// By the ids of their rows.
pub(super) fn offers(objects: &HubObjects, board: &Board) -> BTreeMap<String, Vec<Offer>> {
    let open = board
        .operations
        .iter()
        .filter(|operation| operation.sort == Sort::Failover && !operation.ended);
    let split = board.vms.iter().filter(|vm| vm.split_brain.is_some());
    let state = State {
        objects,
        board,
        failovers: open
            .rev()
            .map(|operation| (operation.subject.as_str(), operation))
            .collect(),
        split_groups: split.filter_map(group_id).collect(),
        groups: board
            .groups
            .iter()
            .map(|group| (group.subject.id.as_str(), group))
            .collect(),
    };
    let groups = board
        .groups
        .iter()
        .map(|row| (row.subject.id.clone(), state.group(row)));
    let vms = board
        .vms
        .iter()
        .map(|row| (row.subject.id.clone(), state.vm(row)));
    let instances = board
        .instances
        .iter()
        .map(|row| (row.subject.id.clone(), state.instance(row)));
    let applications = board
        .applications
        .iter()
        .map(|row| (row.subject.id.clone(), state.application(row)));
    let global_groups = board
        .global_groups
        .iter()
        .map(|row| (format!("globalgroups/{}", row.id), state.global_group(row)));
    let all = groups
        .chain(vms)
        .chain(instances)
        .chain(applications)
        .chain(global_groups);
    all.map(|(id, offers)| (id, offers.unwrap_or_default()))
        .collect()
}

fn group_id(vm: &Vm) -> Option<String> {
    Some(Kind::ProtectionGroup.id(&vm.subject.namespace, vm.group.as_ref()?))
}

struct State<'a> {
    objects: &'a HubObjects,
    board: &'a Board,
    /// The newest failover that has not ended, by the id of its workload.
    failovers: BTreeMap<&'a str, &'a Operation>,
    split_groups: BTreeSet<String>,
    groups: BTreeMap<&'a str, &'a Group>,
}

/// Whether a workload's cluster is unreachable. Testudo and Ramen can take minutes to notice, so any engine's report counts
/// for them. A zone notices within seconds, and its names are its own.
pub(super) fn is_lost(board: &Board, subject: &Subject, cluster: &str) -> bool {
    board.outages.iter().any(|outage| outage.id == cluster)
        && (subject.engine != Engine::SiteRecovery
            || board.unreachable(&subject.pair).contains(&cluster))
}

/// The active and the standby cluster.
fn clusters(subject: &Subject) -> Option<(&str, &str)> {
    Some((
        subject.active_cluster.as_deref()?,
        subject.standby_cluster.as_deref()?,
    ))
}

/// Each method returns None for a row that has no clusters yet.
impl State<'_> {
    fn unreachable(&self, subject: &Subject, needed: &[&str]) -> Option<String> {
        let lost = needed
            .iter()
            .find(|cluster| is_lost(self.board, subject, cluster))?;
        Some(format!("Cluster {lost} is unreachable."))
    }

    /// Only an unplanned failover replaces a planned one, and only the loss of the source calls for that.
    fn failing_over(&self, id: &str, is_source_lost: bool) -> Option<String> {
        let running = self.failovers.get(id)?;
        (running.unplanned || !is_source_lost)
            .then(|| format!("{} {} has not ended.", running.title, running.name))
    }

    fn resolve(&self, subject: &Subject, (active, standby): (&str, &str)) -> Offer {
        let action = Action::Resolve {
            id: subject.id.clone(),
        };
        Offer::new("Resolve", &subject.id, action)
            .unless(self.unreachable(subject, &[active, standby]))
    }

    fn group(&self, group: &Group) -> Option<Vec<Offer>> {
        let (subject, id) = (&group.subject, &group.subject.id);
        let (active, standby) = clusters(subject)?;
        let is_source_lost = is_lost(self.board, subject, active);
        let offer = if is_source_lost {
            Offer::fail_over("Fail over", id, Some(standby), true)
        } else if self.split_groups.contains(id) {
            return Some(vec![self.resolve(subject, (active, standby))]);
        } else if let Some(both) = &group.two_sites {
            Offer::fail_over(
                &format!("Join on {}", both.main_cluster),
                id,
                Some(both.main_cluster.as_str()),
                false,
            )
        } else if group.can_fail_back {
            Offer::fail_back(id)
        } else {
            Offer::fail_over("Fail over", id, Some(standby), false)
        };
        let offer = offer.unless(self.unreachable(subject, &[standby]));
        Some(vec![offer.unless(self.failing_over(id, is_source_lost))])
    }

    fn vm(&self, vm: &Vm) -> Option<Vec<Offer>> {
        let subject = &vm.subject;
        let (active, standby) = clusters(subject)?;
        if vm.split_brain.is_some() {
            return Some(vec![self.resolve(subject, (active, standby))]);
        }
        let Some(id) = group_id(vm) else {
            let action = Action::CreateGroup {
                namespace: subject.namespace.clone(),
                vm: vm.vm.clone(),
            };
            return Some(vec![Offer::new("Create a group", &subject.id, action)]);
        };
        let is_only_member = self.groups.get(id.as_str())?.members.len() == 1;
        let is_source_lost = is_lost(self.board, subject, active);
        let action = Action::Failover {
            id: id.clone(),
            to: Some(standby.into()),
            unplanned: is_source_lost,
            force: false,
            vms: Vec::from_iter((!is_only_member).then(|| vm.vm.clone())),
            failback: false,
            ignore_plans: false,
        };
        let label = if is_only_member {
            "Fail over"
        } else {
            "Fail over alone"
        };
        let offer = Offer::new(label, &id, action).unless(self.unreachable(subject, &[standby]));
        Some(vec![offer.unless(self.failing_over(&id, is_source_lost))])
    }

    fn instance(&self, instance: &Instance) -> Option<Vec<Offer>> {
        use OperationType::{Cancel, Failover, Reprotect, Resume, SyncOnce, Undo};
        let (subject, id) = (&instance.subject, &instance.subject.id);
        let (active, standby) = clusters(subject)?;
        let is_source_lost = is_lost(self.board, subject, active);
        let has = |operation| instance.operations.contains(&operation);
        let mut all = Vec::new();
        if has(Reprotect) && !has(Failover) {
            // From a lost site it would destroy the last copy.
            if !is_source_lost {
                let reprotect = Offer::new("Reprotect", id, Action::Reprotect { id: id.clone() });
                all.push(reprotect.unless(self.unreachable(subject, &[standby])));
            }
        } else {
            let mut offer = Offer::fail_over("Fail over", id, Some(standby), is_source_lost);
            if !is_source_lost && source_cluster(self.objects, subject) == Some(standby) {
                offer = Offer::fail_back(id);
            }
            // The operator lists no failover while the instance is paused or replaces another, but accepts it.
            if !has(Failover) && !has(Resume) && !is_source_lost {
                offer.unavailable = Some(format!(
                    "This is not possible in the state {}.",
                    subject.verdict.state
                ));
            }
            let offer = offer.unless(self.unreachable(subject, &[standby]));
            all.push(offer.unless(self.failing_over(id, is_source_lost)));
        }
        for (operation, label) in OPERATIONS
            .into_iter()
            .filter(|(operation, _)| has(*operation))
        {
            let (needed, force) = match operation {
                Undo => (vec![standby], is_source_lost),
                Cancel => (vec![active], is_lost(self.board, subject, standby)),
                SyncOnce => (vec![active, standby], false),
                _ => (Vec::new(), false),
            };
            let action = Action::Operate {
                id: id.clone(),
                operation,
                force,
            };
            all.push(Offer::new(label, id, action).unless(self.unreachable(subject, &needed)));
        }
        Some(all)
    }

    /// An action of Ramen that waits can be replaced by another, so only its target matters.
    fn application(&self, application: &Application) -> Option<Vec<Offer>> {
        let subject = &application.subject;
        let (active, standby) = clusters(subject)?;
        let is_source_lost = is_lost(self.board, subject, active);
        let label = if is_source_lost {
            "Fail over"
        } else {
            "Relocate"
        };
        let offer = Offer::fail_over(label, &subject.id, Some(standby), is_source_lost);
        Some(vec![offer.unless(self.unreachable(subject, &[standby]))])
    }

    /// For each request that waits for other members, the same request of all.
    fn global_group(&self, group: &GlobalGroup) -> Option<Vec<Offer>> {
        let mut all = Vec::new();
        for camp in group.camps.iter().filter(|camp| camp.waiting) {
            let name = camp.members.first()?;
            let first = (self.board.applications.iter())
                .find(|row| path_in(&row.subject.id) == name.as_str())?;
            if group.camps.iter().any(|other| other.wish != camp.wish) {
                let label = format!("Request {} for all", camp.wish);
                let unplanned = first.action == Some(ramen::Action::Failover);
                let offer = Offer::fail_over(
                    &label,
                    &first.subject.id,
                    Some(first.target.as_str()),
                    unplanned,
                );
                all.push(offer.unless(self.unreachable(&first.subject, &[first.target.as_str()])));
            }
        }
        Some(all)
    }
}

/// The cluster that an instance began on. None if its config cannot be read.
pub(super) fn source_cluster<'a>(objects: &'a HubObjects, instance: &Subject) -> Option<&'a str> {
    let name = instance.pair.rsplit('/').next()?;
    let config = objects.find::<DisasterConfig>("", name)?;
    Some(&config.spec.source_cluster)
}
