//! When each workload was last tested, whether that test still applies, and so where the overview counts it.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{doubt, meta, words};
use farshore_plan_api::plan::Fingerprint;
use farshore_plan_core::changes;
use farshore_ramen_api::conditions::PEER_READY;
use farshore_ramen_api::test::{TestPhase, TestStatus, reason};
use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::conditions::test::{FAILED, INTERRUPTIONS};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, TestFailover};
use farshore_testudo_api::drill::reason::VALIDATION_FAILED;
use farshore_testudo_api::{DisasterDrill, DisasterInstance};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use serde::Serialize;
use serde_json::json;

use super::objects::{id_of, namespace_of};
use super::operations::{Operation, Sort, TESTED_SPEC};
use super::plan_tests::{self, POINT_ONLY, POWERED_ON, PlanTest, VOLUMES_ONLY};
use super::rows::{Category, Engine, Exposure, LastTest, Subject};
use super::{Board, Health, HubObjects, unmet};

/// The newest finished test of each workload, by the workload's id.
struct Tests {
    own: BTreeMap<String, Operation>,
    of_plans: BTreeMap<String, PlanTest>,
    /// The same for tests of recovery points, which count only for a workload that has no other.
    of_points: BTreeMap<String, LastTest>,
    /// The VMs or namespaces that each test started, by the test's id.
    covered: BTreeMap<String, Vec<String>>,
    /// How the workload differs from the one that each test saw, by the test's id.
    edits: BTreeMap<String, Vec<String>>,
    /// The ids of the tests that passed without starting a workload.
    volumes_only: BTreeSet<String>,
    /// The ids of the TestFailovers that have no sign of some guest.
    without_guests: BTreeSet<String>,
}

/// The value of [`TESTED_SPEC`] for a workload's spec.
pub fn tested_spec(spec: &impl Serialize) -> String {
    json!(changes::of_specs(&[json!(spec)])).to_string()
}

pub(super) fn show(objects: &HubObjects, board: &mut Board) {
    let (of_points, own): (Vec<_>, Vec<_>) = own_tests(objects, &board.operations)
        .into_iter()
        .partition(|test| test.point.is_some());
    let own = own.into_iter();
    let tests = Tests {
        own: own
            .map(|test| (test.subject.clone(), test.clone()))
            .collect(),
        of_plans: plan_tests::newest(objects),
        of_points: tests_of_points(objects, &of_points),
        covered: covered(objects),
        edits: edits(objects),
        volumes_only: dr_tests(objects, |it| {
            it.phase == Some(TestPhase::Succeeded) && it.volumes_only
        }),
        without_guests: (objects.all::<TestFailover>())
            .filter(|test| !test.status.as_ref().is_some_and(|it| it.has_seen_guests()))
            .map(id_of)
            .collect(),
    };
    let operations = board.operations.iter();
    let failovers = operations.filter(|one| one.sort == Sort::Failover && !one.ended);
    let failing_over = BTreeSet::from_iter(failovers.map(|one| &one.subject));
    let count = |subject: &mut Subject, has_standby: bool, conditions: &[Condition]| {
        subject.category = category(subject, has_standby, failing_over.contains(&subject.id));
        count_doubt(subject, conditions);
    };
    for group in &mut board.groups {
        let vms = Vec::from_iter(group.members.iter().map(|member| member.vm.clone()));
        tests.judge(&mut group.subject, &vms);
        count(&mut group.subject, true, &group.conditions);
    }
    for instance in &mut board.instances {
        tests.judge(&mut instance.subject, &instance.namespaces);
        count(&mut instance.subject, true, &instance.conditions);
    }
    for application in &mut board.applications {
        tests.judge(&mut application.subject, &[]);
        // Its last sync time outlasts a failover, although the former primary is no replica until it is demoted.
        let has_standby = unmet(&application.conditions, &[PEER_READY]).is_none();
        count(
            &mut application.subject,
            has_standby,
            &application.conditions,
        );
    }
    let groups = board.groups.iter().map(|group| &group.subject);
    let of_groups: BTreeMap<_, _> = groups
        .map(|group| ((&group.namespace, &group.name), group))
        .collect();
    for vm in &mut board.vms {
        let name = vm.group.as_ref();
        let group = name.and_then(|name| of_groups.get(&(&vm.subject.namespace, name)).copied());
        vm.subject.last_test = group.and_then(|group| group.last_test.clone());
        vm.subject.category = match group {
            Some(group) => category(&vm.subject, true, failing_over.contains(&group.id)),
            None => Category::NotProtected,
        };
        let request = objects.find::<ProtectionRequest>(&vm.subject.namespace, &vm.subject.name);
        if let Some(status) = request.and_then(|it| it.status.as_ref()) {
            count_doubt(&mut vm.subject, &status.conditions);
        }
    }
}

/// A doubt leaves a workload healthy, so that nothing waits for it. But no test can settle it.
fn count_doubt(subject: &mut Subject, conditions: &[Condition]) {
    if doubt::is_doubted(conditions)
        && matches!(subject.category, Category::Verified | Category::NotVerified)
    {
        subject.category = Category::AtRisk;
    }
}

impl Tests {
    fn judge(&self, subject: &mut Subject, contents: &[String]) {
        let own = self.own.get(&subject.id).and_then(|test| {
            let volumes_only = self.volumes_only.contains(&test.id);
            let mut changes = Vec::from_iter(volumes_only.then(|| VOLUMES_ONLY.to_owned()));
            let passed = test.verdict.health == Health::Ok;
            let powered_on = passed && self.without_guests.contains(&test.id);
            changes.extend(powered_on.then(|| POWERED_ON.to_owned()));
            if let Some(covered) = self.covered.get(&test.id).filter(|all| !all.is_empty()) {
                let new = Vec::from_iter(contents.iter().filter(|one| !covered.contains(one)));
                changes.extend(
                    (!new.is_empty())
                        .then(|| format!("The test did not include {}.", words::list(&new))),
                );
            }
            changes.extend(self.edits.get(&test.id).into_iter().flatten().cloned());
            // The target of a failover that counts as a test is meant to be the primary.
            if test.sort == Sort::Test {
                let site = test.target_cluster.as_ref();
                changes.extend(site.and_then(|site| moved(subject, site)));
            }
            Some(LastTest {
                id: test.id.clone(),
                time: test.start_time.clone().or(test.creation_time.clone())?,
                passed,
                changes,
                volumes_only,
                powered_on,
                point_only: false,
            })
        });
        let of_plan = self.of_plans.get(&subject.id).map(|found| {
            let mut test = found.test.clone();
            let site = found.unchecked_site.as_ref();
            test.changes
                .extend(site.and_then(|site| moved(subject, site)));
            test
        });
        let newest = own
            .into_iter()
            .chain(of_plan)
            .max_by_key(|test| test.time.0);
        subject.last_test = newest.or_else(|| self.of_points.get(&subject.id).cloned());
    }
}

/// A test on the site that has since become the primary proves nothing about the standby.
fn moved(subject: &Subject, tested_on: &String) -> Option<String> {
    let is_primary = subject.active_cluster.as_ref() == Some(tested_on);
    is_primary.then(|| format!("It was tested on {tested_on}, which is now the primary."))
}

/// The lack of a replica outranks any health, so that the number never falls as things get worse. That includes a first
/// sync, which can be blocked for ever.
fn category(subject: &Subject, has_standby: bool, is_failing_over: bool) -> Category {
    let mut test = subject.last_test.iter();
    match subject.verdict.health {
        Health::Busy if is_failing_over => Category::InOperation,
        _ if !has_standby || subject.exposure == Exposure::Everything => Category::NotProtected,
        Health::Ok if test.any(|test| test.passed && test.changes.is_empty()) => Category::Verified,
        Health::Ok => Category::NotVerified,
        Health::Busy => Category::InOperation,
        Health::Warning | Health::Unknown | Health::Critical => Category::AtRisk,
    }
}

/// The ids of the DRTests with such a status.
fn dr_tests(objects: &HubObjects, is_meant: fn(&TestStatus) -> bool) -> BTreeSet<String> {
    let all = objects.all::<DRTest>();
    let meant = all.filter(|test| test.status.as_ref().is_some_and(is_meant));
    meant.map(id_of).collect()
}

/// A test that was refused or ended early shows nothing about the application.
fn is_conclusive(status: &TestStatus) -> bool {
    let undecided = [reason::REFUSED, reason::CANCELLED, reason::INTERRUPTED];
    status.has_result() && !undecided.contains(&status.reason.as_str())
}

/// Ramen cannot test what the storage mirrors, so its last failover or relocation counts too, if that has recovered the
/// application on the other cluster with all of its PVCs. The oldest comes first.
fn own_tests<'a>(objects: &HubObjects, newest_first: &'a [Operation]) -> Vec<&'a Operation> {
    let conclusive = dr_tests(objects, is_conclusive);
    let is_interrupted = |test: &&TestFailover| {
        let mut all = test.status.iter().flat_map(|it| &it.conditions);
        all.any(|it| it.type_ == FAILED && INTERRUPTIONS.contains(&it.reason.as_str()))
    };
    let interrupted = objects.all::<TestFailover>().filter(is_interrupted);
    let was_refused = |drill: &&DisasterDrill| {
        let mut status = drill.status.iter();
        status.any(|status| status.reason.as_deref() == Some(VALIDATION_FAILED))
    };
    let refused = objects.all::<DisasterDrill>().filter(was_refused);
    let inconclusive = BTreeSet::from_iter(interrupted.map(id_of).chain(refused.map(id_of)));
    let counts = |operation: &&Operation| match operation.engine {
        Engine::Ramen if operation.sort == Sort::Test => conclusive.contains(&operation.id),
        Engine::Ramen => operation.verdict.health == Health::Ok && !operation.is_noop,
        _ if inconclusive.contains(&operation.id) => false,
        _ => operation.sort == Sort::Test && operation.verdict.health != Health::Busy,
    };
    newest_first.iter().rev().filter(counts).collect()
}

fn tests_of_points(objects: &HubObjects, own: &[&Operation]) -> BTreeMap<String, LastTest> {
    let own = own.iter().filter_map(|test| {
        let last = LastTest {
            id: test.id.clone(),
            time: test.start_time.clone().or(test.creation_time.clone())?,
            passed: test.verdict.health == Health::Ok,
            changes: vec![POINT_ONLY.into()],
            volumes_only: false,
            powered_on: false,
            point_only: true,
        };
        Some((test.subject.clone(), last))
    });
    let mut all = Vec::from_iter(own.chain(plan_tests::of_points(objects)));
    all.sort_by_key(|(_, test)| test.time.0);
    all.into_iter().collect()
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

fn edits(objects: &HubObjects) -> BTreeMap<String, Vec<String>> {
    let of_groups = objects.all::<TestFailover>().filter_map(|test| {
        let name = &test.spec.protection_group_ref.name;
        let group = objects.find::<ProtectionGroup>(namespace_of(test), name)?;
        let edits = edited(&test.metadata, &group.metadata, &group.spec);
        Some((id_of(test), edits))
    });
    let of_instances = objects.all::<DisasterDrill>().filter_map(|drill| {
        let name = drill.spec.instance_name.as_ref()?;
        let instance = objects.find::<DisasterInstance>(namespace_of(drill), name)?;
        let edits = edited(&drill.metadata, &instance.metadata, &instance.spec);
        Some((id_of(drill), edits))
    });
    let of_applications = objects.all::<DRTest>().filter_map(|test| {
        let drpc = objects.find::<DRPlacementControl>(namespace_of(test), &test.spec.drpc_name)?;
        let edits = edited(&test.metadata, &drpc.metadata, &drpc.spec);
        Some((id_of(test), edits))
    });
    of_groups
        .chain(of_instances)
        .chain(of_applications)
        .collect()
}

fn edited(test: &ObjectMeta, workload: &ObjectMeta, spec: &impl Serialize) -> Vec<String> {
    if workload.creation_timestamp > test.creation_timestamp {
        return vec!["It was recreated.".into()];
    }
    let Ok(then) = serde_json::from_str::<Fingerprint>(meta::annotation(test, TESTED_SPEC)) else {
        return Vec::new();
    };
    let phrases = changes::between(&then, &changes::of_specs(&[json!(spec)]));
    phrases.into_iter().map(|phrase| phrase + ".").collect()
}
