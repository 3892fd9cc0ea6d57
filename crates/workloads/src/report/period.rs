//! Computes the report of a period from the records.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{conditions, object};
use farshore_plan_api::RecoveryPlan;
use farshore_site_recovery_api::ProtectionGroup;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::measured::{self, History};
use super::model::{
    PeriodReport, ReportOperation, ReportPlan, ReportSummary, ReportTest,
    ReportUnprotectedNamespace, ReportUnprotectedVm, ReportVm, ReportWorkload,
};
use super::records::Records;
use super::{coverage, operations};
use crate::board::objects::{id, id_of};
use crate::board::operations::Sort;
use crate::board::plans::{self, PlanRow};
use crate::board::rows::{Category, Subject, Vm};
use crate::board::{Board, Health, HubObjects};
use crate::points::{RecoveryPoints, Workload};
use crate::unprotected::Protected;

impl PeriodReport {
    /// The period ends `now`.
    pub fn of(records: Records, since: Timestamp, now: Timestamp) -> Self {
        let board = Board::of(&records.objects, now);
        let points = points(&records.objects, &board);
        let on_record = operations::all(&records.objects);
        let in_period = on_record.iter().filter(|it| is_in_period(it, since));
        let operations = Vec::from_iter(in_period.cloned());
        let parts = Parts {
            records: &records,
            history: History::of(&records, since, now),
            points: &points,
            on_record: &on_record,
            in_period: &operations,
            now,
        };
        let plans = Vec::from_iter(board.plans.iter().map(|it| parts.plan(it)));
        let subjects = board.subjects().into_iter();
        let workloads = Vec::from_iter(subjects.map(|it| parts.workload(it, &plans)));
        let mut vms = Vec::from_iter(board.vms.iter().map(|it| vm(it, now)));
        vms.sort_by(|a, b| (&a.group, &a.vm).cmp(&(&b.group, &b.vm)));
        let (unprotected_vms, unprotected_namespaces) = unprotected(&records);
        let sites = board.pairs.iter().flat_map(|it| &it.sites);
        let clusters = BTreeSet::from_iter(sites.map(|it| it.name.clone()));
        Self {
            since: Time(since),
            generated_at: Time(conditions::whole_second(now)),
            generated_for: records.user.clone(),
            summary: ReportSummary {
                vms: vms.len(),
                unprotected_vms: unprotected_vms.len(),
                unprotected_namespaces: unprotected_namespaces.len(),
                plans: plans.len(),
                ..summary(&workloads, &operations, since)
            },
            unknown: unknown(&records, &clusters),
            unread_clusters: clusters
                .iter()
                .filter(|cluster| !matches!(records.sites.get(*cluster), Some(Ok(_))))
                .cloned()
                .collect(),
            clusters: clusters.into_iter().collect(),
            coverage: coverage::all(&records, &workloads, &on_record),
            workloads,
            vms,
            unprotected_vms,
            unprotected_namespaces,
            plans,
            operations,
        }
    }
}

/// By the workloads' ids.
fn points(objects: &HubObjects, board: &Board) -> BTreeMap<String, RecoveryPoints> {
    let listed = |subject: &Subject| {
        let workload = Workload::find(objects, &subject.id)?;
        Some((subject.id.clone(), workload.points_on(board, &subject.id)))
    };
    board.subjects().into_iter().filter_map(listed).collect()
}

/// One without any time is kept, because it may be in the period.
fn is_in_period(operation: &ReportOperation, since: Timestamp) -> bool {
    let times = [
        &operation.end_time,
        &operation.start_time,
        &operation.creation_time,
    ];
    let last = times.into_iter().flatten().max();
    !operation.ended || last.is_none_or(|it| it.0 >= since)
}

/// What the entries of workloads and plans are made from.
struct Parts<'a> {
    records: &'a Records,
    history: History<'a>,
    points: &'a BTreeMap<String, RecoveryPoints>,
    on_record: &'a [ReportOperation],
    in_period: &'a [ReportOperation],
    now: Timestamp,
}

impl Parts<'_> {
    fn workload(&self, subject: &Subject, plans: &[ReportPlan]) -> ReportWorkload {
        let targets = measured::targets(&self.records.objects, subject, self.now);
        let mut measured = self.history.measurements(subject, &targets);
        measured.rto_seconds = self.rto_of_last_failover(&subject.id);
        let plans = plans.iter().filter(|it| it.workloads.contains(&subject.id));
        let points = self.points.get(&subject.id).cloned();
        ReportWorkload {
            id: subject.id.clone(),
            engine: subject.engine,
            contents: subject.contents.clone(),
            category: subject.category,
            verdict: subject.verdict.clone(),
            active_cluster: subject.active_cluster.clone(),
            standby_cluster: subject.standby_cluster.clone(),
            plans: plans.map(|it| it.id.clone()).collect(),
            targets,
            measured,
            points: points.unwrap_or_else(|| RecoveryPoints {
                message: Some("A VM has points only in a group.".into()),
                ..RecoveryPoints::default()
            }),
            last_test: subject.last_test.as_ref().map(|it| ReportTest {
                id: it.id.clone(),
                time: it.time.clone(),
                passed: it.passed,
                changes: it.changes.clone(),
                volumes_only: it.volumes_only,
                powered_on: it.powered_on,
                point_only: it.point_only,
                rto_seconds: self.rto_of(&it.id),
            }),
        }
    }

    fn plan(&self, row: &PlanRow) -> ReportPlan {
        let objects = &self.records.objects;
        let own = objects
            .all::<RecoveryPlan>()
            .filter(|it| id_of(*it) == row.id);
        let steps = own.flat_map(|it| &it.spec.steps);
        let changes = row.changes.iter();
        let changes = changes.map(|it| format!("Step {}: {}", it.step, it.message));
        ReportPlan {
            id: row.id.clone(),
            primary_cluster: row.primary_cluster.clone(),
            recovery_cluster: row.recovery_cluster.clone(),
            verdict: row.verdict.clone(),
            verification: row.verification.clone(),
            workloads: steps.flat_map(|it| plans::workloads(objects, it)).collect(),
            predicted_rto_seconds: row.prediction.as_ref().and_then(|it| it.rto_seconds),
            rto_seconds: self.rto_of_last_failover(&row.id),
            last_passed_test: row.last_verified.as_ref().map(|it| ReportTest {
                id: it.run.clone(),
                time: it.time.clone(),
                passed: true,
                changes: changes.collect(),
                volumes_only: false,
                powered_on: false,
                point_only: false,
                rto_seconds: self.rto_of(&it.run),
            }),
        }
    }

    fn rto_of(&self, operation: &str) -> Option<i64> {
        self.on_record
            .iter()
            .find(|it| it.id == operation)?
            .rto_seconds
    }

    fn rto_of_last_failover(&self, subject: &str) -> Option<i64> {
        let mut own = self.in_period.iter().filter(|it| it.subject == subject);
        let is_completed = |it: &&ReportOperation| {
            it.sort == Sort::Failover && !it.from_point && it.verdict.health == Health::Ok
        };
        own.find(is_completed)?.rto_seconds
    }
}

fn vm(row: &Vm, now: Timestamp) -> ReportVm {
    let (subject, group) = (&row.subject, row.group.as_ref());
    ReportVm {
        vm: row.vm.clone(),
        zone: row.zone.clone(),
        group: group.map(|name| id::<ProtectionGroup>(&subject.namespace, name)),
        category: subject.category,
        verdict: subject.verdict.clone(),
        active_cluster: subject.active_cluster.clone(),
        exposure: subject.exposure.clone(),
        rpo_seconds: measured::rpo_seconds(&subject.exposure, now),
    }
}

fn unprotected(records: &Records) -> (Vec<ReportUnprotectedVm>, Vec<ReportUnprotectedNamespace>) {
    let protected = Protected::of(&records.objects);
    let (mut vms, mut namespaces) = (Vec::new(), Vec::new());
    for (cluster, contents) in &records.sites {
        let Ok(contents) = contents else { continue };
        for vm in protected.lacking_vms(cluster, &contents.vms) {
            vms.push(ReportUnprotectedVm {
                vm: object::path(vm),
                cluster: cluster.clone(),
                state: object::text(&vm["status"]["printableStatus"]).into(),
            });
        }
        for namespace in protected.lacking_namespaces(contents) {
            namespaces.push(ReportUnprotectedNamespace {
                namespace,
                cluster: cluster.clone(),
            });
        }
    }
    (vms, namespaces)
}

fn unknown(records: &Records, clusters: &BTreeSet<String>) -> Vec<String> {
    let mut all = Vec::new();
    for (cause, kinds) in &records.unread {
        let kinds = Vec::from_iter(kinds.iter().map(String::as_str)).join(", ");
        all.push(format!("Some or all {kinds} are unknown: {cause}."));
    }
    for cluster in clusters {
        let cause = match records.sites.get(cluster) {
            Some(Ok(_)) => continue,
            Some(Err(cause)) => cause.trim_end_matches('.'),
            None => "it was not read",
        };
        all.push(format!(
            "The unprotected VMs and namespaces of cluster {cluster} are unknown: {cause}."
        ));
    }
    let protecting = [
        "protectionrequests",
        "disasterinstances",
        "drplacementcontrols",
    ];
    if !protecting.iter().all(|it| records.is_complete(it)) {
        all.push("What is listed as unprotected may be protected by an unknown object.".into());
    }
    all
}

/// The totals of the workloads and the operations.
fn summary(
    workloads: &[ReportWorkload],
    operations: &[ReportOperation],
    since: Timestamp,
) -> ReportSummary {
    let count = |is: &dyn Fn(&ReportWorkload) -> bool| workloads.iter().filter(|it| is(it)).count();
    let of = |category| count(&|it| it.category == category);
    let is_recent = |test: &ReportTest| {
        let is_partial = test.volumes_only || test.powered_on || test.point_only;
        test.passed && !is_partial && test.time.0 >= since
    };
    ReportSummary {
        workloads: workloads.len(),
        verified: of(Category::Verified),
        not_verified: of(Category::NotVerified),
        at_risk: of(Category::AtRisk),
        not_protected: of(Category::NotProtected),
        in_operation: of(Category::InOperation),
        tested: count(&|it| it.last_test.as_ref().is_some_and(is_recent)),
        over_rpo_target: count(&|it| it.measured.violations > Some(0)),
        without_points: count(&|it| it.points.points.is_empty()),
        vms: 0,
        unprotected_vms: 0,
        unprotected_namespaces: 0,
        plans: 0,
        operations: operations.len(),
        unsuccessful_operations: operations.iter().filter(|it| it.is_unsuccessful()).count(),
    }
}
