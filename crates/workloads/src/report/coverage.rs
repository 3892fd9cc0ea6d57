//! How far back the records reach. Farshore has no database, so a report knows only what the hub still has.

use farshore_common::words;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionZone, RPOEvent};
use farshore_site_recovery_core::replication::KEPT;
use farshore_testudo_api::DataSync;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::labels::reference;
use super::model::{ReportCoverage, ReportOperation, ReportWorkload};
use super::records::Records;
use crate::board::objects::namespace_of;
use crate::board::rows::Engine;

fn entry(records: &str, oldest: Option<&Time>, limit: impl Into<String>) -> ReportCoverage {
    ReportCoverage {
        records: records.into(),
        oldest: oldest.cloned(),
        limit: limit.into(),
    }
}

/// `operations` are all that the hub has, also from before the period.
pub(super) fn all(
    records: &Records,
    workloads: &[ReportWorkload],
    operations: &[ReportOperation],
) -> Vec<ReportCoverage> {
    let engines = records.objects.engines.iter();
    let mut all = Vec::from_iter(engines.flat_map(|it| of_engine(*it, records, operations)));
    let points = workloads.iter().flat_map(|it| &it.points.points);
    all.push(entry(
        "Recovery points",
        points.map(|it| Time(it.end())).min().as_ref(),
        "Only those that exist now are listed. An expired point leaves no record.",
    ));
    all.extend(points_of_deleted_groups(records));
    all.push(entry(
        "Workloads, plans and VMs",
        None,
        "They are listed as they are now, with today's targets. One that was deleted appears only in its remaining operations. A namespace is listed as unprotected if it has a PVC that is no VM's disk, unless it is the platform's or Farshore's own. The VMs in kube-* and openshift-*, or in a namespace that Ramen protects on any cluster, are not listed.",
    ));
    all.push(entry(
        "All records",
        None,
        "A record that was deleted leaves no trace, and a rebuilt hub lacks those of the lost one. Edits of workloads and plans are only in the hub's audit log.",
    ));
    all
}

fn of_engine(
    engine: Engine,
    records: &Records,
    operations: &[ReportOperation],
) -> Vec<ReportCoverage> {
    let own = operations.iter().filter(|it| it.engine == engine);
    let oldest = own.filter_map(|it| it.creation_time.as_ref()).min();
    let events = records.objects.all::<RPOEvent>();
    let syncs = records.objects.all::<DataSync>().flat_map(|it| &it.status);
    let syncs = syncs.flat_map(|it| &it.history);
    match engine {
        Engine::SiteRecovery => vec![
            entry(
                "Operations of Site Recovery",
                oldest,
                "They are kept until you delete them or their zone. A plan deletes its own test failovers, so only its run records them.",
            ),
            entry(
                "RPO history of Site Recovery",
                events.map(|it| &it.spec.timestamp).min(),
                format!(
                    "The newest {KEPT} changes of each group are kept. Each workload shows where its history begins."
                ),
            ),
        ],
        Engine::Testudo => vec![
            entry(
                "Operations of Testudo",
                oldest,
                "Syncs, and the operations from kubectl dr and the console, are deleted 30 days after their end, unless operation.retentionDays is changed. A plan deletes its own drills.",
            ),
            entry(
                "RPO history of Testudo",
                syncs.map(|it| &it.start_time).min(),
                "The newest 20 syncs of each instance are kept, unless historyRetention is changed.",
            ),
        ],
        Engine::Ramen => vec![entry(
            "Operations of Ramen",
            oldest,
            "Only the last failover or relocation of each application is kept. Tests are kept until you delete them, and are listed only if you may list DRTests. A plan deletes its own. There is no RPO history.",
        )],
        Engine::Plans => vec![entry(
            "Runs of plans",
            oldest,
            "They are kept until you delete them. Of a plan's scheduled tests, only the newest 10 are kept, and they are deleted with the plan.",
        )],
    }
}

fn points_of_deleted_groups(records: &Records) -> Vec<ReportCoverage> {
    let mut all = Vec::new();
    for zone in records.objects.all::<ProtectionZone>() {
        let namespace = namespace_of(zone);
        if !records.has_all("protectiongroups", namespace) {
            continue;
        }
        for of_group in zone.status.iter().flat_map(|it| &it.orphaned_points) {
            let id = format!("protectiongroups/{namespace}/{}", of_group.group);
            let group = records
                .objects
                .find::<ProtectionGroup>(namespace, &of_group.group);
            if group.is_none() {
                let count = words::count(of_group.points.len(), "point");
                all.push(entry(
                    &format!("Recovery points of {}", reference(&id)),
                    of_group
                        .points
                        .iter()
                        .map(|it| Time(it.end()))
                        .min()
                        .as_ref(),
                    format!(
                        "The group was deleted. Cluster {} still has {count}.",
                        of_group.site
                    ),
                ));
            }
        }
    }
    all
}
