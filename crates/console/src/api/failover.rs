//! Failovers of Site Recovery.

use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::meta::annotations::FAILBACK;
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup, names};
use farshore_site_recovery_core::failover::plan::for_display;
use farshore_workloads::assess::Severity;
use farshore_workloads::assess::site_recovery::assess;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Call;
use super::endpoints::Written;
use super::plan::{Plan, Planned, snapshot_if_ready};
use crate::error::Result;
use farshore_workloads::board::Board;
use farshore_workloads::board::rows::{Group, Member};

/// A failover of a ProtectionGroup.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Failover {
    target_cluster: String,
    failover_type: FailoverType,
    /// Overrides the safety check. If unplanned, also accepts outdated or inconsistent disks.
    #[serde(default)]
    force: bool,
    /// If another group blocks this one, waits for it instead of ending as Blocked.
    #[serde(default)]
    queue: bool,
    /// Records the failover as a failback.
    #[serde(default)]
    failback: bool,
    /// The reason, recorded for audits.
    reason: Option<String>,
}

impl Failover {
    /// It queues, because the groups of a lost site are requested together and may block each other.
    pub(super) fn unplanned(target_cluster: String, reason: Option<String>) -> Self {
        Self {
            target_cluster,
            failover_type: FailoverType::Unplanned,
            force: false,
            queue: true,
            failback: false,
            reason,
        }
    }

    /// The name contains the time, so a double click creates one request.
    fn metadata(&self, call: &Call) -> Value {
        let group = call.name("group");
        let ending = format!(
            "-{}-{}",
            self.failover_type,
            call.console.clock.now().strftime("%Y%m%d-%H%M%S")
        );
        let mut metadata = call.metadata(group);
        if names::fits_label(&format!("{group}{ending}")) {
            metadata["name"] = json!(format!("{group}{ending}"));
            metadata["generateName"].take();
        }
        if self.failback {
            metadata["annotations"][FAILBACK] = json!("true");
        }
        metadata
    }

    fn spec(&self, call: &Call) -> Value {
        json!({
            "protectionGroupRef": {"name": call.name("group")}, "targetCluster": self.target_cluster, "failoverType": self.failover_type,
            "force": self.force, "queue": self.queue, "reason": self.reason,
        })
    }
}

/// The zone's manager answers a dry run with its plan.
pub async fn plan(call: Call, asked: Failover) -> Result<Plan> {
    let mut found = assess(&call.dry_run::<FailoverRequest>(asked.spec(&call)).await?);
    for finding in found
        .findings
        .iter_mut()
        .filter(|it| it.severity <= Severity::Stalls)
    {
        // A failover that waits holds the group's lock, so the dialog does not offer it.
        (finding.severity, finding.message) = (Severity::Refused, for_display(&finding.message));
    }
    let mut plan = Plan::from(found);
    let is_unplanned = asked.failover_type == FailoverType::Unplanned;
    plan.destructive |= asked.force || is_unplanned;
    if let Some(downtime) = plan.downtime.as_mut().filter(|_| is_unplanned) {
        *downtime += " An unreachable source can add a few seconds.";
    }
    let is_it = |group: &&Group| {
        group.zone == call.name("zone") && group.subject.name == call.name("group")
    };
    if let Some(snapshot) = snapshot_if_ready(&call).await
        && let Some(group) = snapshot.board.groups.iter().find(is_it)
    {
        plan.workloads = each_vm(&snapshot.board, group, &asked);
    }
    Ok(plan)
}

/// In the order in which they are started.
fn each_vm(board: &Board, group: &Group, asked: &Failover) -> Vec<Planned> {
    let target = &asked.target_cluster;
    let mut members: Vec<&Member> = group.members.iter().collect();
    members.sort_by_key(|member| member.start_order);
    let vms = board.vms.iter().filter(|vm| vm.zone == group.zone);
    let vms: std::collections::BTreeMap<&String, _> = vms.map(|vm| (&vm.vm, vm)).collect();
    let planned = |member: &Member| {
        let Some(vm) = vms.get(&member.vm) else {
            return vec!["Not protected.".into()];
        };
        if vm.subject.active_cluster.as_ref() == Some(target) {
            return vec![format!("Its disks are already Primary on {target}.")];
        }
        let (from, to) = (
            vm.node.as_deref().unwrap_or("its node"),
            vm.standby_node.as_deref().unwrap_or(target),
        );
        let stop = match asked.failover_type {
            FailoverType::Planned => format!("Stop it on {from}."),
            FailoverType::Unplanned => format!("Stop it on {from}, if reachable."),
        };
        let delay = Some(member.start_delay_seconds)
            .filter(|seconds| *seconds > 0)
            .map(|seconds| format!(", {seconds} s after the previous wave"));
        let start = match group.stays_stopped {
            true => "Leave it stopped, because the group is stopped.".into(),
            false => format!(
                "Start it in wave {}{}.",
                member.start_order,
                delay.unwrap_or_default()
            ),
        };
        vec![
            stop,
            format!("Promote its {} on {to}.", vm.subject.contents),
            start,
        ]
    };
    members
        .into_iter()
        .map(|member| Planned {
            name: member.vm.clone(),
            steps: planned(member),
        })
        .collect()
}

pub async fn start(call: Call, asked: Failover) -> Result<Written> {
    // Without webhooks, the hub would take a request for a group that does not exist.
    call.get::<ProtectionGroup>().await?;
    let (metadata, spec) = (asked.metadata(&call), asked.spec(&call));
    call.create::<FailoverRequest>(metadata, spec).await
}

pub async fn abort(call: Call) -> Result<Written> {
    let patch = json!({"spec": {"abort": true}});
    call.patch::<FailoverRequest>(patch).await
}
