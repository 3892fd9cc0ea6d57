//! A lost site, and the commands that start its workloads.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::text::{line, shell};
use farshore_site_recovery_api::VmRef;
use farshore_workloads::board::Health;
use farshore_workloads::board::outages::{Outage, Recovery};
use farshore_workloads::board::rows::Engine;
use farshore_workloads::remedy::{
    Remedy, cordoned_nodes, has_replica, interrupted_request, remedies,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Serialize;

use crate::dr::inventory::Inventory;
use crate::dr::object::{Kind, Object};

const UNPLANNED: &str = "--type unplanned --wait";
const FORCED: &str = "--type unplanned --force --wait";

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
        let mut advice = Advice {
            inventory,
            outage,
            command,
            plans: Vec::new(),
            names: Vec::new(),
            waiting: BTreeSet::new(),
            remedies: Vec::new(),
            blocked: Vec::new(),
            skips_plan: false,
            reruns: Vec::new(),
        };
        let mut workloads = Vec::new();
        for recovery in &outage.recoveries {
            let ids = recovery.workloads.iter().filter(|id| shown.contains(*id));
            let own = Vec::from_iter(ids.filter_map(|id| inventory.by_id(id)));
            workloads.extend(own.iter().map(|it| it.reference.clone()));
            advice.add(recovery, &own);
        }
        // An operation may have stopped these for the lost site.
        for instance in inventory.all().iter().filter(|it| {
            it.kind == Kind::DisasterInstance
                && it.standby_cluster.as_ref() == Some(&outage.id)
                && shown.contains(&it.id)
        }) {
            let found = remedies(&inventory.resources, outage, &instance.id);
            if matches!(found[..], [Remedy::Force { .. }]) {
                advice.add_remedies(instance, &found);
            }
        }
        advice.add_stranded(shown);
        for group in inventory.all().iter().filter(|it| {
            it.kind == Kind::ProtectionGroup
                && it.standby_cluster.as_ref() == Some(&outage.id)
                && shown.contains(&it.id)
        }) {
            advice.add_interrupted(group);
        }
        let mut commands = uncordons(inventory, &outage.id, shown);
        commands.extend(advice.commands(rest));
        let all = outage.recoveries.iter().flat_map(|it| &it.workloads);
        Self {
            cluster: outage.id.clone(),
            since: outage.verdict.since.clone(),
            others: all.filter(|id| !shown.contains(*id)).count(),
            workloads,
            commands,
            blocked: advice.blocked,
        }
    }
}

/// The commands for the cordoned nodes that keep VMs down on the site that is left.
fn uncordons(inventory: &Inventory, lost: &str, shown: &BTreeSet<String>) -> Vec<String> {
    let mut nodes = BTreeSet::new();
    for group in inventory.all() {
        if group.kind != Kind::ProtectionGroup || !shown.contains(&group.id) {
            continue;
        }
        let sites = (
            group.active_cluster.as_deref(),
            group.standby_cluster.as_deref(),
        );
        let left = match sites {
            (Some(one), Some(other)) if one == lost => other,
            (Some(one), Some(other)) if other == lost => one,
            _ => continue,
        };
        let found = cordoned_nodes(&inventory.resources, &group.id, left);
        nodes.extend(found.into_iter().map(|node| (left, node)));
    }
    let commands = nodes
        .into_iter()
        .map(|(cluster, node)| format!("kubectl --context {} uncordon {node}", shell(cluster)));
    commands.collect()
}

struct Advice<'a> {
    inventory: &'a Inventory,
    outage: &'a Outage,
    command: &'a dyn Fn(&str) -> String,
    /// The plans to run, each with its target.
    plans: Vec<String>,
    /// The workloads for a plain failover of their own.
    names: Vec<String>,
    /// The ids of what `plans` and `names` fail over.
    waiting: BTreeSet<String>,
    /// The words of the commands for the other workloads.
    remedies: Vec<String>,
    blocked: Vec<String>,
    /// Whether `names` has the workloads of a plan, which `--from` would run.
    skips_plan: bool,
    /// Those plans, to run again once their workloads have arrived. Their later steps, such as DNS, have not run.
    reruns: Vec<String>,
}

impl Advice<'_> {
    fn add(&mut self, recovery: &Recovery, own: &[&Object]) {
        let (inventory, outage) = (self.inventory, self.outage);
        let Some(&first) = own.first() else { return };
        // A global group goes by any of its members.
        let name = &inventory.by_id(&recovery.id).unwrap_or(first).reference;
        let is_plan = recovery.engine == Engine::Plans;
        let found = own
            .iter()
            .map(|it| remedies(&inventory.resources, outage, &it.id));
        let found = Vec::from_iter(own.iter().copied().zip(found));
        if recovery.running.is_some() {
            for (object, mut all) in found {
                // A run asks for a consent by itself. Ramen's own failover only waits for it.
                let is_idle = inventory.failover_target(object).is_none();
                all.retain(|remedy| match remedy {
                    Remedy::Force { .. } => !is_plan && object.kind == Kind::Drpc,
                    Remedy::Restore { .. } => is_idle,
                    Remedy::Fix(_) | Remedy::Wait => false,
                });
                self.add_remedies(object, &all);
            }
        } else if let Some(why) = &recovery.blocker {
            self.blocked.push(format!("{name}: {why}"));
            // A VM is a recovery of its own only outside of a group.
            if let Some((namespace, vm)) = &first.vm
                && has_replica(&inventory.resources, &first.id)
            {
                let zone = &first.namespace;
                self.remedies
                    .push(format!("group create {vm} --vm {namespace}/{vm} -n {zone}"));
            }
        } else if is_plan {
            self.add_plan(name, recovery, &found);
        } else if found.iter().all(|(_, all)| all.is_empty()) {
            self.names.push(name.clone());
            self.waiting.extend(own.iter().map(|it| it.id.clone()));
        } else {
            for (object, all) in &found {
                self.add_remedies(object, all);
            }
        }
    }

    /// Ramen's applications that were on their way to the lost site. A failover returns them to where they last ran.
    fn add_stranded(&mut self, shown: &BTreeSet<String>) {
        let (inventory, lost) = (self.inventory, self.outage.id.as_str());
        let unreachable = inventory.lost_sites();
        let mut names = BTreeMap::<(&str, &str), Vec<&str>>::new();
        for object in inventory.all() {
            let is_meant = object.kind == Kind::Drpc
                && object.standby_cluster.as_deref() == Some(lost)
                && shown.contains(&object.id);
            let home = object.active_cluster.as_deref();
            let Some(home) = home.filter(|it| is_meant && !unreachable.contains_key(it)) else {
                continue;
            };
            let flags = if inventory.failover_target(object) == Some(Some(lost)) {
                UNPLANNED
            } else if !remedies(&inventory.resources, self.outage, &object.id).is_empty() {
                FORCED
            } else {
                continue;
            };
            names
                .entry((home, flags))
                .or_default()
                .push(&object.reference);
        }
        for ((home, flags), names) in names {
            let names = names.join(" ");
            self.remedies
                .push(format!("failover {names} --to {home} {flags}"));
        }
    }

    /// Repeats a group's interrupted request as an unplanned one, with its other options.
    fn add_interrupted(&mut self, group: &Object) {
        let resources = &self.inventory.resources;
        let Some(request) = interrupted_request(resources, self.outage, &group.id) else {
            return;
        };
        let name = &group.reference;
        let mut words = match request.point() {
            Some(point) => format!("restore {name} --point {}", shell(point)),
            None => format!("failover {name} --to {}", request.spec.target_cluster),
        };
        for vm in request.restored_vms().unwrap_or_default() {
            words += &format!(" --vm {vm}");
        }
        if request.point().is_some() && request.skips_undo_point() {
            words += " --skip-undo-point";
        }
        // In a planned failover, force has accepted no loss.
        let is_forced = request.spec.force && request.point().is_some();
        let flags = if is_forced { FORCED } else { UNPLANNED };
        self.remedies.push(format!("{words} {flags}"));
    }

    fn add_plan(&mut self, name: &str, plan: &Recovery, found: &[(&Object, Vec<Remedy>)]) {
        // The last run has left these behind. But a request that has completed since may have fixed the cause.
        let tried = &self.outage.failovers;
        let run = tried.iter().find(|it| it.id == plan.id);
        let has_failed = run.is_some_and(|run| {
            matches!(run.verdict.health, Health::Critical | Health::Ok)
                && tried
                    .iter()
                    .all(|it| it.verdict.health != Health::Ok || !run.workloads.contains(&it.id))
        });
        let target = plan.target_cluster.as_deref().unwrap_or_default();
        let words = format!("{name} --to {target}");
        if has_failed {
            self.skips_plan = true;
            let mut all = found.iter().flat_map(|(_, all)| all);
            if !all.any(|it| matches!(it, Remedy::Fix(_) | Remedy::Wait)) {
                self.reruns.push(words);
            }
            for (object, all) in found {
                if all.is_empty() {
                    self.names.push(object.reference.clone());
                }
                self.add_remedies(object, all);
            }
            return;
        }
        // A run asks for a consent by itself, but it restores no point of a VM.
        for (object, all) in found {
            let restore = all.iter().find(|it| matches!(it, Remedy::Restore { .. }));
            self.add_remedies(object, restore.cloned().as_slice());
            self.waiting.insert(object.id.clone());
        }
        self.plans.push(words);
    }

    fn add_remedies(&mut self, object: &Object, all: &[Remedy]) {
        let name = &object.reference;
        let flags = |vms: &[VmRef]| String::from_iter(vms.iter().map(|vm| format!(" --vm {vm}")));
        for remedy in all {
            match remedy {
                Remedy::Restore { point, vms } => {
                    let (point, vms) = (shell(point), flags(vms));
                    self.remedies
                        .push(format!("restore {name} --point {point}{vms} {FORCED}"));
                }
                Remedy::Force { vms } => {
                    self.remedies
                        .push(format!("failover {name}{} {FORCED}", flags(vms)));
                }
                Remedy::Fix(cause) => {
                    let again = (self.command)(&format!("failover {name} {UNPLANNED}"));
                    let cause = line(&cause.replace('\n', " "));
                    self.blocked
                        .push(format!("{name}: {cause}\nWhen that is fixed, run: {again}"));
                }
                Remedy::Wait => {}
            }
        }
    }

    /// The remedies come first, because a plan needs the restores of its VMs.
    fn commands(&self, rest: Option<&str>) -> Vec<String> {
        let cluster = &self.outage.id;
        // `--from` would also take what is under way, and another zone's cluster of the same name.
        let mut there = (self.inventory.workloads())
            .filter(|it| it.vm.is_none() && it.active_cluster.as_ref() == Some(cluster));
        let takes_all = !self.waiting.is_empty()
            && !self.skips_plan
            && self.remedies.is_empty()
            && there.all(|object| self.waiting.contains(&object.id));
        let failover = |what: &String| format!("failover {what} {UNPLANNED}");
        let mut all = Vec::new();
        match rest {
            // With flags it may select only a part of a plan, which it then does not run.
            Some(flags) if takes_all && (flags.is_empty() || self.plans.is_empty()) => {
                all.push(failover(&format!("--from {cluster}{flags}")));
            }
            _ => {
                all.extend(self.remedies.iter().cloned());
                all.extend(self.plans.iter().map(failover));
                all.extend((!self.names.is_empty()).then(|| failover(&self.names.join(" "))));
                all.extend(self.reruns.iter().map(failover));
            }
        }
        Vec::from_iter(all.iter().map(|words| (self.command)(words)))
    }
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
