//! A lost site, and the commands that start its workloads.

use std::collections::BTreeSet;

use farshore_common::text::{line, shell};
use farshore_workloads::action::Action;
use farshore_workloads::board::outages::Outage;
use farshore_workloads::lost_site::{Advice, Blocked, advise};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Serialize;

use crate::commands::spelling::words;
use crate::dr::inventory::Inventory;
use crate::dr::object::Kind;

#[derive(Serialize)]
pub struct LostSite {
    pub cluster: String,
    pub since: Option<Time>,
    /// The workloads that are active there.
    pub workloads: Vec<String>,
    /// How many more are, which were not asked for.
    pub others: usize,
    /// What cannot fail over, and why.
    pub blocked: Vec<String>,
    /// What recovers the others, in order. Empty while all are failing over.
    pub commands: Vec<String>,
}

impl LostSite {
    /// Only for the workloads that are `shown`. With `rest`, `--from` and those flags may stand for their names.
    pub(super) fn of(
        inventory: &Inventory,
        outage: &Outage,
        shown: &BTreeSet<String>,
        rest: Option<&str>,
        command: &dyn Fn(&str) -> String,
    ) -> Self {
        let is_shown = |id: &str| shown.contains(id);
        let advice = advise(&inventory.resources, &inventory.board, outage, &is_shown);
        let uncordons = advice.cordoned_nodes.iter().map(|node| {
            format!(
                "kubectl --context {} uncordon {}",
                shell(&node.cluster),
                node.name
            )
        });
        let ours = spell(inventory, &advice, &outage.id, rest);
        let blocked = |blocked: &Blocked| {
            let cause = line(&blocked.cause.replace('\n', " "));
            let then = blocked.then.as_ref().map(|action| {
                let again = command(&words(action, &|id| inventory.reference(id)));
                format!("\nWhen that is fixed, run: {again}")
            });
            format!(
                "{}: {cause}{}",
                inventory.reference(&blocked.id),
                then.unwrap_or_default()
            )
        };
        let all = outage
            .recoveries
            .iter()
            .flat_map(|recovery| &recovery.workloads);
        let (own, others): (Vec<&String>, Vec<&String>) = all.partition(|id| is_shown(id));
        Self {
            cluster: outage.id.clone(),
            since: outage.verdict.since.clone(),
            workloads: own.iter().map(|id| inventory.reference(id)).collect(),
            others: others.len(),
            blocked: advice.blocked.iter().map(blocked).collect(),
            commands: uncordons
                .chain(ours.iter().map(|words| command(words)))
                .collect(),
        }
    }
}

fn is_plan(id: &str) -> bool {
    matches!(Kind::split_id(id), Some((Kind::RecoveryPlan, ..)))
}

/// The workload and target of a failover that can share its command with others.
fn plain_failover(action: &Action) -> Option<(&str, Option<&str>)> {
    match action {
        Action::Failover {
            id,
            to,
            force: false,
            vms,
            ..
        } if vms.is_empty() && !is_plan(id) => Some((id.as_str(), to.as_deref())),
        _ => None,
    }
}

/// The words of as few commands as possible.
fn spell(inventory: &Inventory, advice: &Advice, cluster: &str, rest: Option<&str>) -> Vec<String> {
    let actions = &advice.actions;
    // With flags it may select only a part of a plan, which it then does not run.
    if let Some(flags) = rest
        && advice.is_whole_site
        && (flags.is_empty()
            || actions
                .iter()
                .all(|action| plain_failover(action).is_some()))
    {
        let cluster = cluster.to_owned();
        return vec![words(&Action::FailoverSite { cluster }, &str::to_owned) + flags];
    }
    let are_alike = |one: &Action, next: &Action| {
        let both = plain_failover(one).zip(plain_failover(next));
        both.is_some_and(|(one, next)| one.1 == next.1)
    };
    let spell_alike = |alike: &[Action]| {
        let others = alike[1..].iter().filter_map(plain_failover);
        let others =
            String::from_iter(others.map(|(id, _)| format!(" {}", inventory.reference(id))));
        words(&alike[0], &|id| inventory.reference(id) + &others)
    };
    actions.chunk_by(are_alike).map(spell_alike).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::report;
    use crate::dr::fixtures::*;

    const LATER: &str = "2026-01-01T00:05:00Z";

    /// Group shop with two VMs, after the loss of a cluster.
    fn without(cluster: usize) -> Vec<Value> {
        let mut all = group("shop", 2);
        all[0]["status"]["clusters"][cluster]["reachable"] = json!(false);
        all
    }

    fn fail_over_first_vm(all: &mut [Value]) {
        all[1]["status"]["awayVMs"] = json!([{ "namespace": "shop", "name": "vm-0" }]);
        all[3]["spec"]["sourceCluster"] = json!("west");
    }

    fn failed(all: &[Value], left: Value) -> Value {
        json!({
            "apiVersion": all[0]["apiVersion"], "kind": "FailoverRequest", "metadata": { "name": "one", "namespace": "dr-metro" },
            "spec": { "protectionGroupRef": { "name": "shop" }, "targetCluster": "west", "failoverType": "unplanned" },
            "status": { "state": "Failed", "message": "A hook failed.", "completionTime": LATER, "leftVMs": left },
        })
    }

    fn commands(all: &[Value]) -> Vec<String> {
        report(all).lost_sites.remove(0).commands
    }

    #[test]
    fn a_held_replica_needs_no_force_and_a_resync_gets_the_point_from_before() {
        let mut all = without(0);
        let point = |name: &str, reason: &str, time: &str| json!({ "name": name, "time": time, "reason": reason, "site": "west" });
        all[1]["status"]["recoveryPoints"] = json!([
            point("before", "BeforeResync", "2026-01-01T00:00:00Z"),
            point("discarded", "BeforeDiscard", LATER)
        ]);
        degrade(&mut all[3], 1);
        all[4]["status"]["volumes"][0]["diskState"]["target"] = json!("Inconsistent");
        assert_eq!(
            commands(&all),
            ["failover --from east --type unplanned --wait"]
        );

        fail_over_first_vm(&mut all);
        assert_eq!(
            commands(&all),
            ["restore pg/shop --point before --vm shop/vm-1 --type unplanned --force --wait"]
        );
        all[1]["status"]["recoveryPoints"] = json!([]);
        assert_eq!(commands(&all), [""; 0]);
    }

    #[test]
    fn the_command_that_has_just_failed_is_not_proposed_again() {
        let left = |needs_force: bool| json!([{ "vm": { "namespace": "shop", "name": "vm-1" }, "reason": "Any", "message": "No node.", "needsForce": needs_force }]);
        let forced = "failover pg/shop --type unplanned --force --wait";
        for (left, command, cause) in [
            (left(true), Some(forced), None),
            (left(false), None, Some("pg/shop: No node.")),
            (json!([]), None, Some("pg/shop: A hook failed.")),
        ] {
            let mut all = without(0);
            fail_over_first_vm(&mut all);
            all.push(failed(&all, left));
            let site = report(&all).lost_sites.remove(0);
            assert_eq!(site.commands, Vec::from_iter(command));
            assert_eq!(site.blocked.first().and_then(|it| it.lines().next()), cause);
        }
    }

    #[test]
    fn an_application_that_was_relocating_to_the_lost_site_returns() {
        let mut all = [config_without("west"), policy(), drpc("pay"), drpc("wiki")];
        all[2]["spec"]["action"] = json!("Relocate");
        all[2]["spec"]["preferredCluster"] = json!("west");
        assert_eq!(
            commands(&all),
            ["failover drpc/pay --to east --type unplanned --wait"]
        );
    }

    #[test]
    fn a_planned_failover_that_has_lost_its_source_after_the_role_change_is_finished() {
        let mut all = without(0);
        all[1]["status"]["activeCluster"] = json!("west");
        all[1]["status"]["currentState"] = json!("stopped");
        let mut request = failed(&all, json!([]));
        request["spec"]["failoverType"] = json!("planned");
        let again = "failover pg/shop --to west --type unplanned --wait";
        for (status, command) in [
            (json!({ "state": "PromotingTarget" }), Some(again)),
            (json!({ "state": "Failed", "resumable": true }), Some(again)),
            (json!({ "state": "Completed" }), None),
        ] {
            request["status"] = status;
            let all = [all.clone(), vec![request.clone()]].concat();
            assert_eq!(commands(&all), Vec::from_iter(command));
        }
    }

    #[test]
    fn a_vm_without_a_group_gets_one_first() {
        let mut all = without(0);
        all[1]["spec"]["members"] = json!([{ "protectionRequestRef": "vm-0" }]);
        let create = "group create vm-1 --vm shop/vm-1 -n dr-metro";
        assert_eq!(
            commands(&all),
            [create, "failover pg/shop --type unplanned --wait"]
        );

        // It starts without a disk that was being added, but not before its first sync has ended.
        let added = condition("UnreplicatedVolume", "True", "UnreplicatedVolume", "");
        all[4]["status"]["conditions"] = json!([added]);
        assert_eq!(commands(&all)[0], create);
        all[4]["status"]["phase"] = json!("Syncing");
        assert_eq!(
            commands(&all),
            ["failover --from east --type unplanned --wait"]
        );
    }

    #[test]
    fn a_cordoned_node_is_uncordoned_first_if_a_vm_has_to_start_on_it() {
        let cordon = |lost: usize, type_: &str, state: &str| {
            let mut all = without(lost);
            let status = &mut all[1]["status"];
            status["vms"] = json!([{ "namespace": "shop", "name": "vm-0", "state": state }]);
            status["failoverForecast"] = json!({ "targetCluster": "west", "outcome": "Blocked" });
            all[1]["spec"]["members"] = json!([{ "protectionRequestRef": "vm-0" }]);
            all.truncate(4);
            let status = &mut all[3]["status"];
            status["targetCluster"] = json!("west");
            status["nodes"] = json!({ "east": "e1", "west": "w1" });
            status["conditions"] = json!([condition(type_, "True", "Any", "")]);
            commands(&all)
        };
        for type_ in ["StandbyNodeCordoned", "StandbyNodeDrained"] {
            assert_eq!(
                cordon(0, type_, "running"),
                [
                    "kubectl --context west uncordon w1",
                    "failover --from east --type unplanned --wait"
                ]
            );
        }
        assert_eq!(cordon(1, "PrimaryNodeCordoned", "running"), [""; 0]);
        assert_eq!(
            cordon(1, "PrimaryNodeCordoned", "stopped"),
            ["kubectl --context east uncordon e1"]
        );
    }

    #[test]
    fn a_group_on_two_sites_is_joined_or_fails_over_from_whichever_is_lost() {
        let mut all = group("shop", 2);
        fail_over_first_vm(&mut all);
        let healthy = report(&all);
        let message = &healthy.problems[0].message;
        assert!(message.starts_with("VM shop/vm-0 is on west, and the rest on east."));
        assert_eq!(
            healthy.next.unwrap().command,
            "failover pg/shop --to east --wait"
        );

        for (cluster, name) in [(0, "east"), (1, "west")] {
            let mut all = without(cluster);
            fail_over_first_vm(&mut all);
            assert_eq!(
                commands(&all),
                [format!("failover --from {name} --type unplanned --wait")]
            );
        }
    }
}
