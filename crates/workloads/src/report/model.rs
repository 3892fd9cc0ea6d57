//! The report of a period, as it is sent in JSON. The page and the CSV file are made from this alone.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::board::operations::Sort;
use crate::board::rows::{Category, Engine, Exposure};
use crate::board::{Health, Verdict};
use crate::points::RecoveryPoints;
use crate::response_types;

response_types! {
    /// Every workload as it is now, and what was done in a period.
    pub struct PeriodReport {
        /// The start of the period.
        pub since: Time,
        /// Its end.
        pub generated_at: Time,
        /// The user whose permissions it was read with; null if the hub does not report that.
        pub generated_for: Option<String>,
        /// The workload clusters.
        pub clusters: Vec<String>,
        pub summary: ReportSummary,
        /// What could not be read, so that the lists and numbers may be incomplete. Empty if everything was read.
        pub unknown: Vec<String>,
        /// The clusters whose unprotected VMs and namespaces are unknown, and so not counted.
        pub unread_clusters: Vec<String>,
        /// The groups of VMs, the VMs in no group, the instances and the applications, worst first.
        pub workloads: Vec<ReportWorkload>,
        /// The VMs of Site Recovery.
        pub vms: Vec<ReportVm>,
        pub unprotected_vms: Vec<ReportUnprotectedVm>,
        pub unprotected_namespaces: Vec<ReportUnprotectedNamespace>,
        pub plans: Vec<ReportPlan>,
        /// The operations and runs that have not ended, or have ended in the period, newest first.
        pub operations: Vec<ReportOperation>,
        /// How far back the records reach.
        pub coverage: Vec<ReportCoverage>,
    }

    /// The totals of a report. They count only what could be read.
    pub struct ReportSummary {
        /// The sum of the next five, which are the overview's categories.
        pub workloads: usize,
        pub verified: usize,
        pub not_verified: usize,
        pub at_risk: usize,
        pub not_protected: usize,
        pub in_operation: usize,
        /// The workloads whose last test is in the period, and has passed.
        pub tested: usize,
        /// The workloads that have violated their RPO target in the period.
        pub over_rpo_target: usize,
        /// The workloads that have no recovery point.
        pub without_points: usize,
        pub vms: usize,
        pub unprotected_vms: usize,
        pub unprotected_namespaces: usize,
        pub plans: usize,
        pub operations: usize,
        /// The operations that have failed, or were aborted or rolled back.
        pub unsuccessful_operations: usize,
    }

    /// A workload with its targets and results.
    pub struct ReportWorkload {
        /// `<plural>/<namespace>/<name>`.
        pub id: String,
        pub engine: Engine,
        /// What it contains, such as `2 VMs`.
        pub contents: String,
        pub category: Category,
        pub verdict: Verdict,
        pub active_cluster: Option<String>,
        pub standby_cluster: Option<String>,
        /// The ids of the plans that have it.
        pub plans: Vec<String>,
        pub targets: ReportTargets,
        pub measured: ReportMeasurements,
        pub points: RecoveryPoints,
        /// It may be older than the period.
        pub last_test: Option<ReportTest>,
    }

    /// What is configured for a workload. No engine has a field for an RTO target.
    #[derive(Default)]
    pub struct ReportTargets {
        /// Only a group of VMs has one.
        pub rpo_seconds: Option<i64>,
        /// How often Testudo or Ramen copies the data; null if no schedule is known.
        pub sync_schedule: Option<String>,
    }

    /// What was measured of a workload. Null means that it was not measured.
    pub struct ReportMeasurements {
        /// What would be lost now.
        pub exposure: Exposure,
        /// The same in seconds.
        pub rpo_seconds: Option<i64>,
        /// From when the history of its RPO covers the period.
        pub history_since: Option<Time>,
        /// An upper bound of the RPO since then, where it was known.
        pub worst_rpo_seconds: Option<i64>,
        /// For how long since then the RPO was not known.
        pub unknown_rpo_seconds: Option<i64>,
        /// How often since then that bound was above the RPO target of its time, or a VM had no replica.
        pub violations: Option<usize>,
        /// For how long in total.
        pub violation_seconds: Option<i64>,
        /// The longest of them. One of a few seconds raises no alert.
        pub longest_violation_seconds: Option<i64>,
        /// The other RPO targets that it had in the period, as far as they were recorded.
        pub earlier_rpo_target_seconds: Vec<i64>,
        /// The RTO of its last completed failover in the period.
        pub rto_seconds: Option<i64>,
    }

    /// The last test of a workload or plan. For Ramen, a completed failover or relocation counts too.
    pub struct ReportTest {
        /// The id of its operation or run, which may have been deleted since.
        pub id: String,
        pub time: Time,
        pub passed: bool,
        /// Why it no longer applies; empty if it does.
        pub changes: Vec<String>,
        /// Whether it restored the volumes and started no workload. That verifies nothing, so `changes` is not empty.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub volumes_only: bool,
        /// Whether it powered VMs on and saw no sign of some guest. That verifies nothing, so `changes` is not empty.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub powered_on: bool,
        /// Whether only a recovery point was ever tested. That verifies nothing, so `changes` is not empty.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub point_only: bool,
        /// Seconds until everything in that test was running.
        pub rto_seconds: Option<i64>,
    }

    /// A VM of Site Recovery. Its group has its targets, points and last test.
    pub struct ReportVm {
        /// `namespace/name` on the workload clusters.
        pub vm: String,
        pub zone: String,
        /// The id of its group.
        pub group: Option<String>,
        pub category: Category,
        pub verdict: Verdict,
        pub active_cluster: Option<String>,
        /// What would be lost now.
        pub exposure: Exposure,
        /// The same in seconds.
        pub rpo_seconds: Option<i64>,
    }

    /// A VM that no engine protects.
    pub struct ReportUnprotectedVm {
        /// `namespace/name`.
        pub vm: String,
        pub cluster: String,
        /// KubeVirt's printable status.
        pub state: String,
    }

    /// A namespace with PVCs that belong to no VM, and that no engine protects.
    pub struct ReportUnprotectedNamespace {
        pub namespace: String,
        pub cluster: String,
    }

    /// A recovery plan in a report.
    pub struct ReportPlan {
        /// `recoveryplans/<namespace>/<name>`.
        pub id: String,
        pub primary_cluster: String,
        pub recovery_cluster: String,
        /// Its readiness.
        pub verdict: Verdict,
        /// The result of its last test, and whether that still applies.
        pub verification: Verdict,
        /// The ids of its workloads.
        pub workloads: Vec<String>,
        /// For an unplanned run.
        pub predicted_rto_seconds: Option<i64>,
        /// Of its last completed failover in the period.
        pub rto_seconds: Option<i64>,
        /// Its last test that passed.
        pub last_passed_test: Option<ReportTest>,
    }

    /// An operation or a run: who has asked for what, and with which result.
    pub struct ReportOperation {
        /// `<plural>/<namespace>/<name>`.
        pub id: String,
        pub engine: Engine,
        pub sort: Sort,
        /// `Planned failover`, `Drill`.
        pub title: String,
        /// The id of its workload or plan, which may have been deleted since.
        pub subject: String,
        pub source_cluster: Option<String>,
        pub target_cluster: Option<String>,
        /// Null if it was not recorded. Only a run's is authenticated; the others come from an annotation or a label.
        pub requested_by: Option<String>,
        /// The id of the run that it is a step of.
        pub run: Option<String>,
        pub approvals: Vec<ReportApproval>,
        pub aborted_by: Option<String>,
        pub reason: Option<String>,
        pub verdict: Verdict,
        pub ended: bool,
        /// Whether it tests or restores a recovery point.
        pub from_point: bool,
        /// The name of that point; for a run, those of its steps.
        pub points: Vec<String>,
        /// The VMs that it has restored or copied, as `namespace/name`.
        pub vms: Vec<String>,
        pub creation_time: Option<Time>,
        pub start_time: Option<Time>,
        pub end_time: Option<Time>,
        /// Of the slowest workload; null unless it was measured for all.
        pub rto_seconds: Option<i64>,
        /// Seconds of lost or discarded writes, of the workload that lost the most; null unless it was measured for all.
        pub rpo_seconds: Option<i64>,
    }

    /// An approval that was given in a run.
    pub struct ReportApproval {
        pub step: String,
        /// The user, as the hub has authenticated it.
        pub by: Option<String>,
    }

    /// How far back one kind of record reaches.
    pub struct ReportCoverage {
        /// Such as `Runs of plans`.
        pub records: String,
        /// The oldest that was found, also before the period.
        pub oldest: Option<Time>,
        /// What limits them.
        pub limit: String,
    }
}

impl ReportOperation {
    /// Whether it has failed, or was aborted or rolled back. A test that has failed counts before its cleanup.
    pub fn is_unsuccessful(&self) -> bool {
        let is_test = self.sort == Sort::Test && self.engine != Engine::Plans;
        (self.ended || is_test) && self.verdict.health < Health::Busy
    }
}
