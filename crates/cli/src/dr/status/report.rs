//! What `status` reports, as data: lost sites first, then the workloads from worst to best, and each cause once.

mod lost_site;
mod next;

use std::collections::BTreeSet;

use farshore_common::words;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::Mode;
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_api::instance::FsmState;
use farshore_workloads::board::plans::{stalled, uncopied};
use farshore_workloads::board::runs::{failed_failback, waiting_steps};
use farshore_workloads::board::{Health, Verdict};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Serialize;

pub use self::lost_site::LostSite;
use super::detail::{Detail, Next};
use crate::commands::run;
use crate::dr::inventory::Inventory;
use crate::dr::object::{Kind, Object};
use crate::dr::sites::Unprotected;
use crate::resources::Unread;

/// Makes a command of ours out of its words.
pub type Command<'a> = &'a dyn Fn(&str) -> String;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// There are workloads, all are protected, and nothing else is wrong or unread.
    pub healthy: bool,
    pub lost_sites: Vec<LostSite>,
    pub workloads: Vec<Object>,
    /// Of the workloads that were named, and of those of a named plan or Testudo group.
    pub details: Vec<Detail>,
    pub plans: Vec<Object>,
    /// Those that have not ended.
    pub operations: Vec<Object>,
    pub problems: Vec<Problem>,
    pub not_protected: Vec<Unprotected>,
    pub unread: Vec<Unread>,
    /// The most useful command, apart from those of `lost_sites`.
    pub next: Option<Next>,
    /// Lines about the one plan that was named.
    #[serde(skip)]
    pub about_plan: Vec<String>,
}

#[derive(Serialize)]
pub struct Problem {
    pub health: Health,
    pub objects: Vec<String>,
    pub message: String,
    pub since: Option<Time>,
}

impl Report {
    /// About the `named` objects, or else about all that are selected. `flags` select the same for another command.
    pub fn of(
        inventory: &Inventory,
        named: &[&Object],
        not_protected: Vec<Unprotected>,
        flags: &str,
        command: Command,
    ) -> Self {
        let is_plan = |object: &&Object| object.kind == Kind::RecoveryPlan;
        let mut shown: Vec<&Object> = match named {
            [] => Vec::from_iter(
                inventory
                    .workloads()
                    .chain(inventory.selected().filter(is_plan)),
            ),
            _ => Vec::from_iter(named.iter().flat_map(|object| inventory.family(object))),
        };
        let mut ids = BTreeSet::new();
        shown.retain(|object| ids.insert(object.id.clone()));
        let is_named = |object: &Object| named.iter().any(|it| it.id == object.id);
        let has_details = |object: &&&Object| match object.vm {
            Some(_) => is_named(object),
            None => !named.is_empty() && object.is_workload(),
        };
        let details = shown.iter().filter(has_details);
        let details = Vec::from_iter(details.map(|it| Detail::of(inventory, it, command)));
        // A VM is recovered with its group.
        let vms = named.iter().filter(|object| object.vm.is_some());
        ids.extend(vms.filter_map(|vm| vm.parent.clone()));
        let (plans, workloads): (Vec<&Object>, Vec<&Object>) = shown.into_iter().partition(is_plan);

        let rest = named.is_empty().then_some(flags);
        let outages = inventory.board.outages.iter();
        let lost_sites = Vec::from_iter(
            outages.map(|outage| LostSite::of(inventory, outage, &ids, rest, command)),
        );
        let sorted = |objects: Vec<&Object>| {
            let mut all = Vec::from_iter(objects.into_iter().cloned());
            all.sort_by_key(|object| {
                (object.verdict.health, object.kind, object.reference.clone())
            });
            all
        };
        let (workloads, plans) = (sorted(workloads), sorted(plans));
        let operations = inventory.all().iter().filter(|object| {
            let is_shown = object.parent.as_ref().is_some_and(|id| ids.contains(id));
            object.kind.is_operation() && !object.ended && is_shown
        });
        let problems = problems(inventory, &workloads, &plans, named.is_empty());
        let mut unread = inventory.resources.unread.clone();
        unread.sort_by_key(|unread| unread.cause.clone());
        let mut report = Self {
            next: None,
            about_plan: about_plan(inventory, named).unwrap_or_default(),
            healthy: !workloads.is_empty()
                && workloads.iter().all(Object::is_healthy)
                && lost_sites.is_empty()
                && problems
                    .iter()
                    .all(|problem| problem.health > Health::Unknown)
                && unread.iter().all(|unread| unread.forbidden),
            lost_sites,
            workloads,
            details,
            plans,
            operations: operations.cloned().collect(),
            problems,
            not_protected,
            unread,
        };
        report.next =
            next::of(inventory, &report).map(|advice| Next::new(inventory, advice, command));
        report
    }
}

fn about_plan(inventory: &Inventory, named: &[&Object]) -> Option<Vec<String>> {
    let [plan] = named else { return None };
    let row = inventory.board.plans.iter().find(|row| row.id == plan.id)?;
    let steps = Vec::from_iter(row.steps.iter().map(|step| &*step.name)).join(", ");
    let predicted = row.prediction.as_ref().and_then(|it| it.rto_seconds);
    let predicted = predicted.map_or("unknown".into(), |seconds| format!("{seconds} s"));
    let last = inventory.operations(plan).next();
    let last = last.map_or("none".into(), |run| {
        format!(
            "{} ({}, {})",
            run.reference, run.contents, run.verdict.state
        )
    });
    Some(vec![
        format!("Steps: {steps}."),
        format!("Predicted RTO of an unplanned run: {predicted}."),
        format!("Last run: {last}."),
    ])
}

/// A lost site is reported by itself, so what follows from it is left out here.
fn problems(
    inventory: &Inventory,
    workloads: &[Object],
    plans: &[Object],
    is_overview: bool,
) -> Vec<Problem> {
    let (board, lost) = (&inventory.board, inventory.lost_sites());
    let mut all = Vec::new();
    // Neither a lost site nor a run explains this, and it comes before every other problem.
    let is_shown = |vm: &&Object| {
        let mut shown = workloads.iter();
        shown.any(|it| it.id == vm.id || vm.parent.as_ref() == Some(&it.id))
    };
    let twice = board.vms.iter().filter(|vm| vm.runs_on_both_clusters);
    let twice = twice.filter_map(|vm| inventory.by_id(&vm.subject.id));
    for vm in twice.filter(is_shown) {
        add(&mut all, &vm.reference, &vm.verdict);
    }
    let down = Vec::from_iter(
        board
            .components
            .iter()
            .filter(|c| c.verdict.health < Health::Busy),
    );
    for operator in &down {
        add(&mut all, "", &operator.verdict);
    }
    let follows_from_down = |verdict: &Verdict| {
        let mut causes = down.iter().filter_map(|c| c.verdict.message.as_deref());
        causes.any(|cause| {
            verdict
                .message
                .as_ref()
                .is_some_and(|own| own.ends_with(cause))
        })
    };
    let is_cut_off = |object: &Object| {
        let mut sites = [&object.active_cluster, &object.standby_cluster]
            .into_iter()
            .flatten();
        sites.any(|site| lost.contains_key(site.as_str()))
    };
    // A run stops its workloads and leaves them without a standby for a while, and reports what goes wrong itself.
    let running = Vec::from_iter(
        plans
            .iter()
            .filter(|it| next::run_of(inventory, it).is_some()),
    );
    let moved = running.iter().flat_map(|plan| inventory.family(plan));
    let moved = BTreeSet::from_iter(moved.map(|it| &it.id));
    for object in workloads {
        if moved.contains(&object.id) && object.verdict.health >= Health::Warning {
            continue;
        }
        let is_stuck =
            object.verdict.health < Health::Busy && inventory.failover_target(object).is_some();
        if (is_stuck || !is_cut_off(object)) && !follows_from_down(&object.verdict) {
            let mut verdict = object.verdict.clone();
            // The operator's message offers an undo, which discards all writes since the failover.
            if verdict.health == Health::Warning
                && inventory
                    .resource(object)
                    .is_ok_and(|it: &DisasterInstance| it.state() == FsmState::Active)
            {
                verdict.message = Some("It has no standby since its failover.".into());
            }
            add(&mut all, &object.reference, &verdict);
        }
    }
    // A lost site hides what its witness has found, and the way out for paused guests.
    for object in workloads.iter().filter(|it| is_cut_off(it)) {
        let group = board.groups.iter().find(|it| it.subject.id == object.id);
        if let Some(witness) = group.and_then(|it| it.witness.as_ref())
            && witness.verdict.health == Health::Critical
        {
            add(&mut all, &object.reference, &witness.verdict);
        }
    }
    // These mostly repeat their workloads, and say something new only while those are well.
    if all.is_empty() && lost.is_empty() && running.is_empty() {
        for zone in board.zones.iter().filter(|_| is_overview) {
            add(&mut all, &format!("Zone {}", zone.name), &zone.verdict);
        }
        for pair in board.pairs.iter().filter(|_| is_overview) {
            // A link often has its zone's cause.
            let is_new = |why: &String| all.iter().all(|problem: &Problem| problem.message != *why);
            if pair.link.message.as_ref().is_some_and(is_new) {
                add(&mut all, &format!("Pair {}", pair.name), &pair.link);
            }
        }
        for plan in plans {
            add(&mut all, &plan.reference, &plan.verdict);
        }
    }
    for plan in plans {
        // A lost site does not explain why no run starts.
        if let Some(verdict) = inventory
            .resource::<RecoveryPlan>(plan)
            .ok()
            .and_then(stalled)
        {
            add(&mut all, &plan.reference, &verdict);
        }
        left_behind(&mut all, inventory, plan);
    }
    // Such as a missing schedule. Scripts that wait for it to be protected do not wait for that.
    for object in workloads
        .iter()
        .filter(|it| it.is_healthy() && it.verdict.message.is_some())
    {
        let warning = Verdict {
            health: Health::Warning,
            ..object.verdict.clone()
        };
        add(&mut all, &object.reference, &warning);
    }
    for credential in &board.credentials {
        let is_used = |it: &Object| it.pair == credential.owner || it.id == credential.owner;
        let is_shown = is_overview || workloads.iter().chain(plans).any(is_used);
        if is_shown && (credential.is_rejected || !lost.contains_key(&*credential.site)) {
            add(&mut all, "", &credential.verdict);
        }
    }
    for plan in plans {
        // A lost site, a bad credential and an operator that is down are reported by themselves.
        let is_explained = !lost.is_empty()
            || plan.verdict.health == Health::Unknown
            || board.credentials.iter().any(|it| it.owner == plan.id);
        let stored = inventory.resource::<RecoveryPlan>(plan).ok();
        if !is_explained && let Some(why) = stored.and_then(uncopied) {
            let warning = Health::Warning.is("Not copied").because(why);
            add(&mut all, &plan.reference, &warning);
        }
    }
    all.sort_by_key(|problem| problem.health);
    all
}

/// What no workload's row shows: a member that the hub lacks, and a run that has failed or waits for the user.
fn left_behind(all: &mut Vec<Problem>, inventory: &Inventory, plan: &Object) {
    let unread = &inventory.resources.unread;
    let is_missing = |id: &&String| {
        inventory.by_id(id).is_none() && !unread.iter().any(|it| id.starts_with(&it.kind))
    };
    let missing = Vec::from_iter(plan.members.iter().filter(is_missing));
    if !missing.is_empty() {
        let names = words::list_by(&missing, |id| inventory.reference(id));
        all.push(Problem {
            health: Health::Critical,
            objects: vec![plan.reference.clone()],
            message: format!("This hub does not have {names}, which may run nowhere."),
            since: None,
        });
    }
    let mut runs = inventory.board.runs.iter();
    let last = runs.find(|run| run.plan == plan.id && run.mode != Mode::Test);
    let standby = plan.standby_cluster.as_deref();
    if let Some(why) = last.and_then(|run| failed_failback(&inventory.resources, run, standby?)) {
        let warning = Health::Warning
            .is("Not failed back")
            .because(why.to_owned());
        add(all, &plan.reference, &warning);
    }
    if let Some(run) = last.filter(|run| {
        !run.ended
            || (run.verdict.health == Health::Critical && plan.verdict.health == Health::Critical)
    }) {
        let mut verdict = run.verdict.clone();
        if let Some((_, run)) = next::run_of(inventory, plan)
            && let [step] = waiting_steps(run)[..]
        {
            verdict.message = Some(run::question(run, step));
        }
        add(all, &inventory.reference(&run.id), &verdict);
    }
}

/// Adds a bad verdict, or its object to a problem that has the same message.
fn add(all: &mut Vec<Problem>, object: &str, verdict: &Verdict) {
    if verdict.health > Health::Warning {
        return;
    }
    let message = verdict.message.as_ref().unwrap_or(&verdict.state);
    let objects = (!object.is_empty()).then(|| object.to_owned());
    match all.iter_mut().find(|problem| problem.message == *message) {
        Some(same) if same.objects.iter().any(|it| it == object) => {}
        Some(same) => same.objects.extend(objects),
        None => all.push(Problem {
            health: verdict.health,
            objects: objects.into_iter().collect(),
            message: message.clone(),
            since: verdict.since.clone(),
        }),
    }
}

#[cfg(test)]
pub mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::dr::fixtures::*;

    pub fn report(manifests: &[Value]) -> Report {
        Report::of(&inventory(manifests), &[], Vec::new(), "", &|words| {
            words.into()
        })
    }

    pub fn failing(name: &str, message: &str) -> Value {
        let mut instance = instance(name);
        instance["status"]["fsmState"] = json!("Failed");
        instance["status"]["message"] = json!(message);
        instance
    }

    #[test]
    fn the_worst_comes_first_and_a_shared_cause_once() {
        let (b, c) = (
            failing("b", "The store is full."),
            failing("c", "The store is full."),
        );
        let report = report(&[config(), instance("a"), b, c]);
        let order = Vec::from_iter(report.workloads.iter().map(|w| &*w.reference));
        assert_eq!(order, ["di/b", "di/c", "di/a"]);
        assert_eq!(report.problems.len(), 1);
        assert_eq!(report.problems[0].objects, ["di/b", "di/c"]);
        assert!(!report.healthy);
    }

    #[test]
    fn a_site_that_one_engine_has_lost_is_lost_for_all() {
        let report = report(&[
            config_without("east"),
            instance("shop"),
            policy(),
            drpc("pay"),
        ]);
        let site = &report.lost_sites[0];
        assert_eq!(site.workloads, ["di/shop", "drpc/pay"]);
        assert_eq!(
            site.commands,
            ["failover --from east --type unplanned --wait"]
        );
        assert_eq!(report.workloads[1].verdict.state, "Site unreachable");
        assert!(report.problems.is_empty());
    }

    #[test]
    fn a_vm_that_runs_on_both_clusters_is_the_first_problem_also_while_a_site_is_lost() {
        let mut all = group("shop", 2);
        all[4]["status"]["phase"] = json!("Failed");
        all[4]["status"]["conditions"] =
            json!([condition("RunsOnBothClusters", "True", "Any", "Twice.")]);
        for is_reachable in [true, false] {
            all[0]["status"]["clusters"][1]["reachable"] = json!(is_reachable);
            let report = report(&all);
            let first = &report.problems[0];
            assert_eq!(
                (first.health, &*first.message),
                (Health::Critical, "Twice.")
            );
            assert_eq!(first.objects[0], "vm/shop/vm-1");
        }
    }

    #[test]
    fn a_group_that_an_interrupted_restore_keeps_stopped_is_not_healthy() {
        let mut all = group("shop", 1);
        all[1]["spec"]["desiredState"] = json!("stopped");
        all[1]["status"]["currentState"] = json!("stopped");
        assert!(report(&all).healthy);
        all[1]["metadata"]["annotations"] =
            json!({ "siterecovery.trilio.io/interrupted": "restore" });
        let report = report(&all);
        assert_eq!(report.workloads[0].verdict.state, "Stopped");
        assert!(report.problems[0].message.contains("restore them again"));
    }

    #[test]
    fn one_command_runs_the_plan_and_fails_over_the_rest() {
        let all = [
            config_without("east"),
            instance("shop"),
            instance("wiki"),
            plan("site", "shop"),
        ];
        assert_eq!(
            report(&all).lost_sites[0].commands,
            ["failover --from east --type unplanned --wait"]
        );
    }

    #[test]
    fn a_member_that_the_hub_lacks_is_named_also_while_a_site_is_lost() {
        let report = report(&[config_without("east"), plan("site", "shop")]);
        assert!(report.problems[0].message.contains("have di/shop,"));
    }

    #[test]
    fn a_plan_that_would_be_lost_with_the_hub_is_named_with_a_warning() {
        for (status, reason, named) in [("False", "NotCopied", 1), ("True", "Copied", 0)] {
            let mut plan = plan("site", "shop");
            plan["status"]["conditions"] = json!([
                condition("Ready", "True", "ChecksPassed", ""),
                condition("Copied", status, reason, "No copy on west.")
            ]);
            let report = report(&[config(), instance("shop"), plan]);
            assert!(report.healthy);
            assert_eq!(report.problems.len(), named);
            for problem in &report.problems {
                assert_eq!(problem.objects, ["plan/site"]);
                assert_eq!(problem.message, "No copy on west.");
            }
        }
    }

    #[test]
    fn a_hub_that_was_taken_over_reports_that_once_and_no_lost_site() {
        let (mut all, mut config) = (group("db", 1), config_without("east"));
        all[0]["status"]["conditions"] =
            json!([condition("Ready", "False", "ClusterAlreadyClaimed", "")]);
        all[0]["status"]["clusters"][0]["reachable"] = json!(false);
        config["status"]["conditions"][1] =
            condition("ClusterReady.west", "False", "HubSuperseded", "");
        all.extend([config, instance("shop")]);
        let report = report(&all);
        assert!(report.lost_sites.is_empty() && !report.healthy);
        let objects = Vec::from_iter(report.problems.iter().map(|it| it.objects.clone()));
        assert_eq!(objects, [["pg/db", "di/shop"]]);
    }

    #[test]
    fn no_failover_is_offered_for_a_lost_standby_or_a_second_time() {
        let standby = report(&[config_without("west"), instance("shop")]);
        assert!(standby.lost_sites[0].commands.is_empty() && !standby.healthy);

        let mut asked = drpc("pay");
        asked["metadata"]["generation"] = json!(2);
        asked["spec"]["action"] = json!("Failover");
        asked["spec"]["failoverCluster"] = json!("west");
        let under_way = report(&[config_without("east"), policy(), asked]);
        assert_eq!(under_way.lost_sites[0].workloads, ["drpc/pay"]);
        assert!(under_way.lost_sites[0].commands.is_empty());
    }

    /// A workload of each engine, and a plan, whose credentials for east have this problem.
    fn with_credential(reason: &str) -> [Vec<Value>; 4] {
        let problem = |type_| condition(type_, "True", reason, "Renew the credential.");
        let own = problem("CredentialProblem.east");
        let (mut zone, mut testudo, mut valid) = (group("db", 1), config(), "True");
        testudo["status"]["conditions"] = json!([]);
        zone[0]["status"]["credentials"] =
            json!([{ "cluster": "east", "notAfter": "2026-01-20T00:00:00Z" }]);
        if reason != "Expiring" {
            // The zone has not noticed yet.
            zone[2]["status"]["conditions"] = json!([
                condition("Reachable.east", "False", "ClusterUnreachable", ""),
                own
            ]);
            (testudo, valid) = (config_without("east"), "Unknown");
        }
        testudo["status"]["conditions"]
            .as_array_mut()
            .unwrap()
            .push(own.clone());
        let east = json!({
            "apiVersion": policy()["apiVersion"], "kind": "DRCluster", "metadata": { "name": "east" }, "spec": { "s3ProfileName": "s" },
            "status": { "conditions": [condition("Validated", valid, "Any", ""), problem("CredentialProblem")] },
        });
        let mut plan = plan("site", "shop");
        plan["status"]["conditions"] = json!([own, condition("Ready", "True", "ChecksPassed", "")]);
        [
            zone,
            vec![testudo, instance("shop")],
            vec![policy(), east, drpc("pay")],
            vec![config(), instance("shop"), plan],
        ]
    }

    #[test]
    fn a_rejected_or_expiring_credential_is_named_once_and_is_no_lost_site() {
        for reason in [
            "AuthenticationFailed",
            "InsufficientPermissions",
            "Expiring",
        ] {
            for all in with_credential(reason) {
                let report = report(&all);
                let messages = Vec::from_iter(report.problems.iter().map(|it| &it.message));
                assert!(report.lost_sites.is_empty(), "{reason}");
                assert!(
                    matches!(messages[..], [one] if one.contains("credential")),
                    "{messages:?}"
                );
                // The engines can fail over without a plan's credential.
                assert_eq!(
                    report.healthy,
                    reason == "Expiring" || !report.plans.is_empty()
                );
            }
        }
    }
}
