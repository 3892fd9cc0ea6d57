//! When each workload was last tested, whether that test still applies, and so where the overview counts it.

use std::collections::BTreeMap;

use farshore_api::TestFailover;
use farshore_api::testudo::DisasterDrill;
use farshore_common::words;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::{RecoveryPlan, RecoveryRun};

use super::objects::{id, id_of, namespace_of};
use super::operations::{Operation, Sort};
use super::rows::{Category, Engine, Exposure, LastTest, Subject};
use super::{Board, Health, HubObjects, plans};

/// The newest finished test of each workload, by the workload's id.
struct Tests {
    own: BTreeMap<String, Operation>,
    of_plans: BTreeMap<String, LastTest>,
    /// The VMs or namespaces that each test started, by the test's id.
    covered: BTreeMap<String, Vec<String>>,
}

pub(super) fn show(objects: &HubObjects, board: &mut Board) {
    let tests = Tests {
        own: own_tests(&board.operations),
        of_plans: tests_of_plans(objects),
        covered: covered(objects),
    };
    for group in &mut board.groups {
        let vms = Vec::from_iter(group.members.iter().map(|member| member.vm.clone()));
        tests.judge(&mut group.subject, &vms);
    }
    for instance in &mut board.instances {
        tests.judge(&mut instance.subject, &instance.namespaces);
    }
    for application in &mut board.applications {
        tests.judge(&mut application.subject, &[]);
    }
    let groups = board.groups.iter().map(|group| &group.subject);
    let of_groups: BTreeMap<_, _> = groups
        .map(|group| ((&group.namespace, &group.name), &group.last_test))
        .collect();
    for vm in &mut board.vms {
        let group = vm.group.as_ref();
        let test = group.and_then(|group| of_groups.get(&(&vm.subject.namespace, group)));
        vm.subject.last_test = test.and_then(|test| (*test).clone());
        vm.subject.category = match (group, category(&vm.subject)) {
            (None, found) if found != Category::InOperation => Category::NotProtected,
            (_, found) => found,
        };
    }
}

impl Tests {
    fn judge(&self, subject: &mut Subject, contents: &[String]) {
        let own = self.own.get(&subject.id).and_then(|test| {
            let mut changes = Vec::new();
            if let Some(covered) = self.covered.get(&test.id).filter(|all| !all.is_empty()) {
                let new = Vec::from_iter(contents.iter().filter(|one| !covered.contains(one)));
                changes.extend(
                    (!new.is_empty())
                        .then(|| format!("The test did not include {}.", words::list(&new))),
                );
            }
            let site = test.target_cluster.as_ref();
            changes.extend(site.and_then(|site| moved(subject, site)));
            Some(LastTest {
                id: test.id.clone(),
                time: test.start_time.clone().or(test.creation_time.clone())?,
                passed: test.verdict.health == Health::Ok,
                changes,
            })
        });
        let all = own
            .into_iter()
            .chain(self.of_plans.get(&subject.id).cloned());
        subject.last_test = all.max_by_key(|test| test.time.0);
        subject.category = category(subject);
    }
}

/// A test on the site that has since become the primary proves nothing about the standby.
fn moved(subject: &Subject, tested_on: &String) -> Option<String> {
    let is_primary = subject.active_cluster.as_ref() == Some(tested_on);
    (is_primary && subject.engine != Engine::Ramen)
        .then(|| format!("It was tested on {tested_on}, which is now the primary."))
}

fn category(subject: &Subject) -> Category {
    let mut test = subject.last_test.iter();
    match subject.verdict.health {
        Health::Ok if test.any(|test| test.passed && test.changes.is_empty()) => Category::Verified,
        Health::Ok => Category::NotVerified,
        Health::Busy => Category::InOperation,
        Health::Warning if subject.exposure == Exposure::Everything => Category::NotProtected,
        Health::Warning | Health::Unknown | Health::Critical => Category::AtRisk,
    }
}

/// Ramen has no test failover, so its last completed failover or relocation counts as one.
fn own_tests(newest_first: &[Operation]) -> BTreeMap<String, Operation> {
    let counts = |operation: &&Operation| match operation.engine {
        Engine::Ramen => operation.verdict.health == Health::Ok,
        _ => operation.sort == Sort::Test && operation.verdict.health != Health::Busy,
    };
    let oldest_first = newest_first.iter().rev().filter(counts);
    oldest_first
        .map(|operation| (operation.subject.clone(), operation.clone()))
        .collect()
}

fn covered(objects: &HubObjects) -> BTreeMap<String, Vec<String>> {
    let of_vms = objects.all::<TestFailover>().map(|test| {
        let vms = test.status.iter().flat_map(|status| &status.vm_statuses);
        let vms = vms.map(|vm| format!("{}/{}", vm.vm_namespace, vm.vm_name));
        (id_of(test), vms.collect())
    });
    let of_namespaces = objects.all::<DisasterDrill>().map(|drill| {
        let namespaces = drill.spec.namespace_mapping.keys().cloned();
        (id_of(drill), namespaces.collect())
    });
    of_vms.chain(of_namespaces).collect()
}

/// A plan deletes the TestFailovers and drills of its tests, so only its own status records them.
fn tests_of_plans(objects: &HubObjects) -> BTreeMap<String, LastTest> {
    let mut all = Vec::new();
    for plan in objects.all::<RecoveryPlan>() {
        let Some(status) = &plan.status else { continue };
        let Some(last) = &status.last_verified else {
            continue;
        };
        let is_moved = status.target_cluster.as_ref() != Some(&last.target_cluster);
        let tested = plan.spec.steps.iter().filter(|step| {
            (step.modes.is_empty() || step.modes.contains(&Mode::Test))
                && last.fingerprints.contains_key(&step.name)
                && !last.not_tested.contains(&step.name)
        });
        for step in tested {
            let changes = [
                (status.changed_since_verified.contains(&step.name))
                    .then(|| format!("Step {} or its workload has changed.", step.name)),
                is_moved.then(|| {
                    let site = &last.target_cluster;
                    format!("It was tested on {site}, which is no longer the plan's target.")
                }),
            ];
            let test = LastTest {
                id: id::<RecoveryRun>(namespace_of(plan), &last.run),
                time: last.time.clone(),
                passed: true,
                changes: changes.into_iter().flatten().collect(),
            };
            let workloads = plans::workloads(objects, step).into_iter();
            all.extend(workloads.map(|workload| (workload, test.clone())));
        }
    }
    all.sort_by_key(|(_, test)| test.time.0);
    all.into_iter().collect()
}
