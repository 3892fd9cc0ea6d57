//! `pgctl status`: groups, their VMs, and what is wrong with them.

use farshore_common::{conditions, lease, words};
use farshore_site_recovery_api::conditions::group::FAILOVER_IN_PROGRESS;
use farshore_site_recovery_api::conditions::replication::{REACHABLE, STALE};
use farshore_site_recovery_api::conditions::request::{CONNECTED, RECOVERABLE};
use farshore_site_recovery_api::conditions::zone::{
    HIGH_LATENCY, MODULE_MISSING, REQUESTS_MISSING,
};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState};
use farshore_site_recovery_api::meta::MANAGER_LEASE;
use farshore_site_recovery_api::protection_group::CurrentState;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::replication_group_status::{
    ReplicationGroupStatusStatus, RpoStatus,
};
use farshore_site_recovery_api::{
    ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus,
};
use farshore_site_recovery_core::explain::symptom::runs_on_both_clusters;
use farshore_workloads::board::Work;
use farshore_workloads::board::is_in;
use jiff::Timestamp;
use kube::ResourceExt;
use serde::Serialize;

use crate::cluster::host;
use crate::cluster::name;
use crate::commands::options::WaitOptions;
use crate::commands::session::{Hub, Session, met, unmet};
use crate::commands::{group, protect, zone};
use crate::output::{self, Format};
use crate::table::{cell, table};
use crate::time;
use crate::wait::{self, Line, Progress};

/// `-o wide` shows the problems beyond these.
const PROBLEMS_SHOWN: usize = 5;

#[derive(clap::Args)]
#[command(mut_arg("wait", |wait| wait.help("Wait until the groups are ready and their replicas are in sync")))]
pub struct Status {
    /// Show only this group, with each of its VMs
    #[arg(value_parser = name)]
    group: Option<String>,
    /// Keep refreshing until Ctrl-C
    #[arg(short, long, conflicts_with = "wait")]
    watch: bool,
    #[command(flatten)]
    pub(super) waiting: WaitOptions,
}

#[derive(Serialize)]
struct Report {
    zone: String,
    /// There are groups, all are healthy, and the manager that says so is alive.
    healthy: bool,
    groups: Vec<Group>,
    problems: Vec<String>,
    /// The progress of the groups' VMs.
    #[serde(skip)]
    work: Vec<Work>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Group {
    name: String,
    healthy: bool,
    active_cluster: Option<String>,
    current_state: Option<CurrentState>,
    replication: ReplicationGroupStatusStatus,
    /// Since when its values may be out of date.
    #[serde(skip_serializing_if = "Option::is_none")]
    stale_since: Option<Timestamp>,
    vms: Vec<Vm>,
}

#[derive(Serialize)]
struct Vm {
    namespace: String,
    name: String,
    state: Option<CurrentState>,
    node: Option<String>,
    protection: ProtectionPhase,
    /// The condition Recoverable, unless it is absent or Unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    recoverable: Option<bool>,
    #[serde(skip)]
    disks: Disks,
}

/// What a VM's request reports of its worst disk. It can be ahead of the monitor, or behind it.
struct Disks {
    disconnected: bool,
    link: Option<ConnectionState>,
    standby: Option<DiskState>,
}

impl Disks {
    fn of(request: &ProtectionRequest) -> Self {
        let all = request.status.as_ref().map_or(&[][..], |s| &s.conditions);
        let volumes = || request.all_volumes();
        Self {
            disconnected: unmet(all, CONNECTED).is_some(),
            link: volumes().filter_map(|v| v.connection_state).min(),
            standby: volumes()
                .filter_map(|v| v.disk_state.as_ref()?.target)
                .min(),
        }
    }
}

/// What the monitor says of a cluster that it cannot read. The figures of the other one may look well.
fn unreachable(replication: &ReplicationGroupStatusStatus) -> Option<String> {
    let reachable = conditions::get(&replication.conditions, REACHABLE)?;
    (reachable.status == "False").then(|| reachable.message.clone())
}

/// A line for each VM, given with the reason and message of its problem; if `brief`, a line for each reason.
fn vm_problems(mut vms: Vec<(String, &str, &str)>, brief: bool) -> Vec<String> {
    if brief {
        vms.sort_by_key(|(_, reason, _)| *reason);
    }
    let alike = vms.chunk_by(|one, next| brief && one.1 == next.1);
    let line = |alike: &[(String, &str, &str)]| {
        let (vm, reason, message) = &alike[0];
        let others = match &alike[1..] {
            [] => String::new(),
            others => format!(
                " ({reason} also affects {})",
                words::list_by(others, |other| other.0.clone())
            ),
        };
        format!("VM {vm}{others}: {message}")
    };
    alike.map(line).collect()
}

impl Group {
    fn of(
        group: &ProtectionGroup,
        requests: &[ProtectionRequest],
        replication: &[ReplicationGroupStatus],
        manager_down_since: Option<Timestamp>,
    ) -> Self {
        let (name, status) = (group.name_any(), group.status.clone().unwrap_or_default());
        let replication = replication
            .iter()
            .find(|r| r.spec.protection_group_ref.name == name);
        let replication = replication
            .and_then(|r| r.status.clone())
            .unwrap_or_default();
        let vms = requests.iter().filter(|r| is_in(group, r)).map(|request| {
            let vm = request.vm();
            let seen = status
                .vms
                .iter()
                .find(|seen| seen.name == vm.name && seen.namespace == vm.namespace);
            let recoverable = request.condition(RECOVERABLE);
            let recoverable = recoverable.filter(|c| c.status != "Unknown");
            Vm {
                recoverable: recoverable.map(|c| c.status == "True"),
                disks: Disks::of(request),
                namespace: vm.namespace,
                name: vm.name,
                state: seen.map(|seen| seen.state),
                node: request.status.as_ref().and_then(|s| s.source_node.clone()),
                protection: protect::phase(request),
            }
        });
        let vms: Vec<_> = vms.collect();
        let since = |type_, status| {
            let condition = conditions::get(&replication.conditions, type_);
            Some(
                condition
                    .filter(|c| c.status == status)?
                    .last_transition_time
                    .0,
            )
        };
        let stale = [
            manager_down_since,
            since(STALE, "True"),
            since(REACHABLE, "False"),
        ];
        let stale_since = stale.into_iter().flatten().min();
        let healthy = group::is_ready(group)
            && met(&status.conditions, FAILOVER_IN_PROGRESS).is_none()
            && replication.rpo_status == Some(RpoStatus::Compliant)
            && unreachable(&replication).is_none()
            && !requests
                .iter()
                .any(|it| runs_on_both_clusters(it).is_some() && is_in(group, it))
            && vms
                .iter()
                .all(|vm| vm.protection == ProtectionPhase::Protected);
        Self {
            name,
            healthy,
            active_cluster: status.active_cluster,
            current_state: status.current_state,
            replication,
            stale_since,
            vms,
        }
    }

    /// A cell, with its age if it may be out of date.
    fn aged(&self, value: Option<impl ToString>) -> String {
        match (value, self.stale_since) {
            (Some(value), Some(since)) => format!(
                "{} ({} ago)",
                value.to_string(),
                time::short(time::since(since))
            ),
            (value, _) => cell(value),
        }
    }

    fn row(&self) -> Vec<String> {
        let protected = self
            .vms
            .iter()
            .filter(|vm| vm.protection == ProtectionPhase::Protected);
        let recoverable = self.vms.iter().filter(|vm| vm.recoverable == Some(true));
        let figures = &self.replication;
        // The monitor has not seen yet what a request reports.
        let behind = figures.rpo_status == Some(RpoStatus::Compliant)
            && figures.current_rpo_seconds.unwrap_or(0) == 0
            && self
                .vms
                .iter()
                .any(|vm| vm.disks.disconnected || vm.protection == ProtectionPhase::Degraded);
        let figures = (!behind).then_some(figures);
        vec![
            self.name.clone(),
            cell(self.active_cluster.as_ref()),
            cell(self.current_state),
            format!("{}/{}", protected.count(), self.vms.len()),
            figures.map_or(RpoStatus::Unknown.to_string(), |f| self.aged(f.rpo_status)),
            cell(
                figures
                    .and_then(|f| f.current_rpo_seconds)
                    .map(|s| format!("{s}s")),
            ),
            self.aged(figures.and_then(|f| f.out_of_sync_bytes).map(words::bytes)),
            format!("{}/{}", recoverable.count(), self.vms.len()),
        ]
    }

    fn vm_rows(&self) -> impl Iterator<Item = Vec<String>> {
        self.vms.iter().map(|vm| {
            let copy = self
                .replication
                .vms
                .iter()
                .find(|c| c.vm_name == vm.name && c.vm_namespace == vm.namespace);
            let disks = &vm.disks;
            let seen = copy.and_then(|c| c.connection_state);
            let behind = disks.disconnected && seen == Some(ConnectionState::Connected);
            // The worse of the two reports. Without a connection, UpToDate describes the past.
            let link = seen.into_iter().chain(disks.link).min();
            let link =
                link.filter(|link| !disks.disconnected || *link != ConnectionState::Connected);
            let disk = copy
                .and_then(|c| c.disk_state)
                .into_iter()
                .chain(disks.standby)
                .min();
            let disk = disk.filter(|disk| !disks.disconnected || *disk != DiskState::UpToDate);
            let differing = copy.and_then(|c| c.out_of_sync_bytes).filter(|_| !behind);
            vec![
                format!("{}/{}", vm.namespace, vm.name),
                cell(vm.state),
                cell(vm.node.as_ref()),
                vm.protection.to_string(),
                self.aged(link),
                self.aged(disk),
                self.aged(differing.map(words::bytes)),
                cell(vm.recoverable.map(|yes| if yes { "Yes" } else { "No" })),
            ]
        })
    }
}

impl Status {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        if self.watch {
            let show = async || self.render(session, &self.read(session).await?);
            return wait::watch(&session.cluster, session.format, show).await;
        }
        let report = if self.waiting.wait {
            let poll = async || {
                let report = self.read(session).await?;
                let groups = report.groups.iter().map(|g| {
                    let (state, rpo) = (cell(g.current_state), cell(g.replication.rpo_status));
                    format!("{}  {state}  {rpo}", g.name)
                });
                let problems = report.problems.iter().map(|why| session.in_context(why));
                Ok(Progress {
                    lines: groups
                        .chain(problems)
                        .map(|text| Line::from(text).awaiting(report.work.clone()))
                        .collect(),
                    end: report.healthy.then_some(report),
                })
            };
            let limit = self.waiting.timeout;
            session.until(limit, "status --watch", poll).await?
        } else {
            self.read(session).await?
        };
        output::print(&self.render(session, &report)?)
    }

    async fn read(&self, session: &Session) -> anyhow::Result<Report> {
        let name = session.zone.name_any();
        let groups = async {
            match &self.group {
                Some(group) => Ok(vec![session.get(group).await?]),
                None => session.list::<ProtectionGroup>().await,
            }
        };
        let (zone, groups, requests, replication) = futures::try_join!(
            session.get::<ProtectionZone>(&name),
            groups,
            session.list::<ProtectionRequest>(),
            session.list()
        )?;
        let grouped = requests
            .iter()
            .filter(|it| groups.iter().any(|group| is_in(group, it)));
        let work = grouped.map(Work::of).collect();
        let mut problems = Vec::new();
        let silent = match session.get_opt(MANAGER_LEASE).await {
            Err(kube::Error::Api(status)) if status.code == 403 => {
                problems.push("This status may be stale: you lack the permission to read the zone manager's Lease.".into());
                None
            }
            lease => lease?.and_then(|lease| lease::expired(&lease, host::clock().now())),
        };
        problems.extend(silent.map(|since| {
            format!("The zone manager has been down since {}. Failover is unavailable and this status is stale. Run: kubectl -n {} get pods", words::moment(since), session.namespace)
        }));
        problems.extend(zone::trouble(&zone).map(|why| format!("Zone {name}: {why}")));
        if groups.is_empty() {
            problems.push(format!(
                "Zone {name} has no groups. Run: {}",
                session.command("group create NAME --vm VM")
            ));
        }
        for group in &groups {
            let moving = group
                .status
                .as_ref()
                .and_then(|s| met(&s.conditions, FAILOVER_IN_PROGRESS));
            problems.extend(
                moving
                    .or(group::trouble(group))
                    .map(|why| format!("Group {}: {why}", group.name_any())),
            );
        }
        let vms = requests.iter().filter_map(|request| {
            let grouped = groups.iter().any(|group| is_in(group, request));
            let (reason, message) = match protect::problem(request) {
                _ if !grouped && self.group.is_some() => return None,
                Some(condition) => (&*condition.reason, &*condition.message),
                None if grouped => return None,
                None => ("NoGroup", "not in a group, so it cannot fail over."),
            };
            Some((request.vm().to_string(), reason, message))
        });
        problems.extend(vm_problems(vms.collect(), session.format == Format::Table));
        let groups: Vec<_> = groups
            .iter()
            .map(|group| Group::of(group, &requests, &replication, silent))
            .collect();
        problems.extend(
            groups
                .iter()
                .find_map(|group| unreachable(&group.replication)),
        );
        let limits = zone.status.iter().flat_map(|status| &status.conditions);
        let limits = limits.filter(|c| {
            [MODULE_MISSING, HIGH_LATENCY, REQUESTS_MISSING].contains(&c.reason.as_str())
        });
        for limit in limits.map(|c| format!("Zone {name}: {}", c.message)) {
            if !problems.contains(&limit) {
                problems.push(limit);
            }
        }
        let healthy =
            silent.is_none() && !groups.is_empty() && groups.iter().all(|group| group.healthy);
        Ok(Report {
            zone: name,
            healthy,
            groups,
            problems,
            work,
        })
    }

    fn render(&self, hub: &Hub, report: &Report) -> anyhow::Result<String> {
        let groups = &report.groups;
        let wide = hub.format == Format::Wide;
        let mut parts = Vec::new();
        if !groups.is_empty() {
            parts.push(table(
                "GROUP CLUSTER STATE PROTECTED RPO-STATUS RPO OUT-OF-SYNC RECOVERABLE",
                groups.iter().map(Group::row),
            ));
            if wide || self.group.is_some() {
                parts.push(table(
                    "VM STATE NODE PROTECTION LINK COPY OUT-OF-SYNC RECOVERABLE",
                    groups.iter().flat_map(Group::vm_rows),
                ));
            }
        }
        let shown = if wide { usize::MAX } else { PROBLEMS_SHOWN };
        parts.extend(
            report
                .problems
                .iter()
                .take(shown)
                .map(|why| farshore_common::text::line(why)),
        );
        if report.problems.len() > shown {
            parts.push(format!(
                "{} more; add -o wide to see all.",
                report.problems.len() - shown
            ));
        }
        if let Some(group) = groups.iter().find(|group| !group.healthy) {
            parts.push(format!(
                "To find the cause, run: {}",
                hub.command(&format!("explain pg/{}", group.name))
            ));
        }
        hub.format
            .render(report, &hub.in_context(&parts.join("\n\n")))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The rows of a group and of its VM, whose monitor reports that all is well.
    fn rows(request: &Value, monitor: &Value) -> (String, String) {
        fn object<K: serde::de::DeserializeOwned>(spec: &Value, status: &Value) -> K {
            serde_json::from_value(
                json!({"metadata": {"name": "db"}, "spec": spec, "status": status}),
            )
            .unwrap()
        }
        let vm = json!({"vmName": "db", "vmNamespace": "shop", "connectionState": "Connected", "diskState": "UpToDate", "outOfSyncBytes": 0});
        let figures = json!({"rpoStatus": "Compliant", "currentRPOSeconds": 0, "vms": [vm], "conditions": monitor});
        let group = Group::of(
            &object(
                &json!({"members": [{"protectionRequestRef": "db"}]}),
                &json!({}),
            ),
            &[object(
                &json!({"vmName": "db", "vmNamespace": "shop", "sourceCluster": "east"}),
                request,
            )],
            &[object(
                &json!({"protectionGroupRef": {"name": "db"}}),
                &figures,
            )],
            None,
        );
        (
            group.row().join(" "),
            group.vm_rows().flatten().collect::<Vec<_>>().join(" "),
        )
    }

    fn condition(type_: &str, status: &str) -> Value {
        json!([{"type": type_, "status": status, "reason": "R", "message": "", "lastTransitionTime": "2020-01-01T00:00:00Z"}])
    }

    #[test]
    fn no_row_is_healthy_beside_a_request_that_is_disconnected() {
        let request = json!({"phase": "Degraded", "conditions": condition(CONNECTED, "False")});
        let (group, vm) = rows(&request, &json!([]));
        assert_eq!(group, "db - - 0/1 Unknown - - 0/1");
        assert_eq!(vm, "shop/db - - Degraded - - - -");
    }

    #[test]
    fn a_row_shows_whether_the_vm_is_recoverable_and_the_age_of_stale_values() {
        let request =
            |status| json!({"phase": "Protected", "conditions": condition(RECOVERABLE, status)});
        let (group, vm) = rows(&request("False"), &json!([]));
        assert_eq!(group, "db - - 1/1 Compliant 0s - 0/1");
        assert!(
            vm.contains(" Connected UpToDate ") && vm.ends_with(" No"),
            "{vm}"
        );
        let (group, vm) = rows(&request("True"), &condition(STALE, "True"));
        assert!(
            group.contains("Compliant (") && group.ends_with("1/1"),
            "{group}"
        );
        assert!(
            vm.contains("d ago) UpToDate (") && vm.ends_with(" Yes"),
            "{vm}"
        );
    }

    #[test]
    fn the_table_reports_one_reason_once() {
        let vms = [("a", "Cut"), ("b", "Lost"), ("c", "Cut")]
            .map(|(vm, reason)| (vm.to_owned(), reason, "why"));
        assert_eq!(
            vm_problems(vms.to_vec(), true),
            ["VM a (Cut also affects c): why", "VM b: why"]
        );
        assert_eq!(vm_problems(vms.to_vec(), false).len(), 3);
    }
}
