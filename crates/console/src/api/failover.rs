//! Failovers and test failovers of Site Recovery.

use farshore_api::failover_request::FailoverType;
use farshore_api::meta::annotations::FAILBACK;
use farshore_api::test_failover::NetworkIsolation;
use farshore_api::{FailoverRequest, ProtectionGroup, TestFailover, names};
use farshore_runtime::dry_run;
use farshore_site_recovery_core::failover::plan::{
    DOWNTIME, ENDS, NO_RISK, RISKS, UNDECIDED, WAITS, WHOLE,
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Call;
use super::endpoints::Written;
use super::plan::{Plan, Planned, glance};
use crate::board::Board;
use crate::board::rows::{Group, Member};
use crate::hub::{collection, typed};
use crate::problem::{Problem, Result};

/// A failover of a ProtectionGroup.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Failover {
    target_cluster: String,
    failover_type: FailoverType,
    /// Overrides the safety check; if unplanned, also takes disks that are out of date.
    #[serde(default)]
    force: bool,
    /// Waits instead of ending when another group blocks this one.
    #[serde(default)]
    queue: bool,
    /// Records that this is the way back.
    #[serde(default)]
    failback: bool,
    /// Why, for the audit trail.
    reason: Option<String>,
}

/// A test failover.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Test {
    /// Seconds until it is cleaned up by itself; an hour when absent.
    ttl_seconds: Option<i32>,
    /// `Isolated` when absent.
    network_isolation: Option<NetworkIsolation>,
}

impl Failover {
    /// Its name is that of the moment, so the same click twice makes one request.
    fn request(&self, call: &Call) -> Value {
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
        json!({"metadata": metadata, "spec": {
            "protectionGroupRef": {"name": group}, "targetCluster": self.target_cluster, "failoverType": self.failover_type,
            "force": self.force, "queue": self.queue, "reason": self.reason,
        }})
    }
}

/// The zone's manager answers a dry run with its plan.
pub async fn plan(call: Call, asked: Failover) -> Result<Plan> {
    let (path, mut request) = (
        collection::<FailoverRequest>(Some(&call.namespace()))?,
        asked.request(&call),
    );
    request["metadata"] = call.metadata(call.name("group"));
    let lines = dry_run::warnings(
        &call.hub().client,
        &path,
        &typed::<FailoverRequest>(request),
    )
    .await?;
    let mut plan = sorted(lines);
    plan.destructive |= asked.force || asked.failover_type == FailoverType::Unplanned;

    if let Some(downtime) = plan
        .downtime
        .as_mut()
        .filter(|_| asked.failover_type == FailoverType::Unplanned)
    {
        *downtime +=
            " A silent source is first given some seconds to answer, which may come on top.";
    }
    let is_it = |group: &&Group| {
        group.zone == call.name("zone") && group.subject.name == call.name("group")
    };
    if let Some(snapshot) = glance(&call).await
        && let Some(group) = snapshot.board.groups.iter().find(is_it)
    {
        plan.workloads = each_vm(&snapshot.board, group, &asked);
    }
    Ok(plan)
}

fn sorted(lines: Vec<String>) -> Plan {
    let mut plan = Plan::default();
    if !lines.iter().any(|line| line == WHOLE) {
        let lack = if lines.is_empty() {
            "There is no plan: the zone's manager is down, or its webhooks are off."
        } else {
            "This is not the whole plan."
        };
        plan.cautions.push(format!(
            "{lack} You can ask all the same; the manager checks everything when it begins."
        ));
    }
    for line in lines.into_iter().filter(|line| line != WHOLE) {
        let begins = |starts: &[&str]| starts.iter().any(|start| line.starts_with(start));
        plan.destructive |= begins(&RISKS);
        match line.strip_prefix(DOWNTIME) {
            Some(downtime) => plan.downtime = Some(downtime.into()),
            None if begins(&[ENDS, WAITS]) => plan.blockers.push(line),
            None if begins(&[UNDECIDED]) => plan.cautions.push(line),
            None if begins(&RISKS) || begins(&[NO_RISK]) => plan.data_at_risk.push(line),
            None => plan.steps.push(line),
        }
    }
    plan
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
            return vec!["It is not protected.".into()];
        };
        if vm.subject.active_cluster.as_ref() == Some(target) {
            return vec![format!("Its disks are Primary on {target} already.")];
        }
        let (from, to) = (
            vm.node.as_deref().unwrap_or("its node"),
            vm.standby_node.as_deref().unwrap_or(target),
        );
        let stop = match asked.failover_type {
            FailoverType::Planned => format!("Stop it on {from}."),
            FailoverType::Unplanned => format!("Stop it on {from}, if that answers."),
        };
        let delay = Some(member.start_delay_seconds)
            .filter(|seconds| *seconds > 0)
            .map(|seconds| format!(", {seconds} s after the wave before"));
        let start = match group.stays_stopped {
            true => "Leave it stopped, as the group says.".into(),
            false => format!(
                "Start it in wave {}{}.",
                member.start_order,
                delay.unwrap_or_default()
            ),
        };
        vec![
            stop,
            format!("Make its {} Primary on {to}.", vm.subject.contents),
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
    call.hub()
        .get::<ProtectionGroup>(&call.namespace(), call.name("group"))
        .await?;
    Ok(vec![
        call.hub()
            .create::<FailoverRequest>(&call.namespace(), asked.request(&call))
            .await?,
    ])
}

pub async fn abort(call: Call) -> Result<Written> {
    let patch = json!({"spec": {"abort": true}});
    Ok(vec![
        call.hub()
            .patch::<FailoverRequest>(&call.namespace(), call.name("name"), &patch)
            .await?,
    ])
}

pub async fn start_test(call: Call, asked: Test) -> Result<Written> {
    let group = call.name("group");
    call.hub()
        .get::<ProtectionGroup>(&call.namespace(), group)
        .await?;
    let spec = json!({"protectionGroupRef": {"name": group}, "ttlSeconds": asked.ttl_seconds, "networkIsolation": asked.network_isolation});
    let test = json!({"metadata": call.metadata(&format!("{group}-test")), "spec": spec});
    Ok(vec![
        call.hub()
            .create::<TestFailover>(&call.namespace(), test)
            .await?,
    ])
}

/// The object stays, for its report.
pub async fn end_test(call: Call) -> Result<Written> {
    let (namespace, name) = (call.namespace(), call.name("name"));
    let test: TestFailover = call.hub().get(&namespace, name).await?;
    if test.spec.protection_group_ref.name != call.name("group") {
        return Err(Problem::not_found(format!(
            "{name} is a test of the group {}.",
            test.spec.protection_group_ref.name
        )));
    }
    let patch = json!({"metadata": {"uid": test.metadata.uid}, "spec": {"cleanup": true}});
    Ok(vec![
        call.hub()
            .patch::<TestFailover>(&namespace, name, &patch)
            .await?,
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(lines: &[&str]) -> Plan {
        sorted(lines.iter().map(|line| (*line).into()).collect())
    }

    #[test]
    fn a_plan_that_is_missing_or_cut_says_so_and_blocks_nothing() {
        for plan in [of(&[]), of(&["Lock the group."])] {
            assert_eq!((plan.cautions.len(), plan.blockers.len()), (1, 0));
        }
        assert!(of(&["Lock the group.", WHOLE]).cautions.is_empty());
    }

    #[test]
    fn only_a_plan_that_tells_of_lost_data_is_destructive() {
        assert!(!of(&[NO_RISK, WHOLE]).destructive);
        assert!(RISKS.iter().all(|risk| of(&[risk, WHOLE]).destructive));
    }
}
