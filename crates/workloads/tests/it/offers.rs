//! The buttons of the rows, from the loss of a site until all is home.

use farshore_plan_api::RecoveryPlan;
use farshore_ramen_api::DRPlacementControl;
use farshore_testudo_api::{DisasterConfig, DisasterInstance, DisasterOperation};
use farshore_workloads::action::Action;
use farshore_workloads::board::HubObjects;
use farshore_workloads::offers::{Offer, Offers};
use serde_json::{Value, json};

use crate::board::{add, board, condition, zone};
use crate::{healthy, points};

const GROUP: &str = "protectiongroups/dr-m/shop";
const METRO_GROUP: &str = "protectiongroups/dr-metro/shop";
const INSTANCE: &str = "disasterinstances/t/wiki";
const APPLICATION: &str = "drplacementcontrols/a/pay";
const PLAN: &str = "recoveryplans/p/night";

fn add_instance(objects: &mut HubObjects, status: Value) {
    let sites = json!({"sourceCluster": "east", "targetCluster": "west"});
    add::<DisasterConfig>(objects, "/c", sites, json!({"status": "Ready"}));
    let spec = json!({"config": "c", "namespaces": ["wiki"]});
    add::<DisasterInstance>(objects, "t/wiki", spec, status);
}

/// A workload of each engine on east. Only the zone has noticed that a cluster is lost.
fn engines(lost: Option<usize>) -> HubObjects {
    let mut objects = zone(|all| {
        all["failover"] = json!({"state": "Failed"});
        if let Some(index) = lost {
            all["zone"]["clusters"][index]["reachable"] = json!(false);
        }
    });
    let status = json!({"fsmState": "Protected", "primaryCluster": "east", "secondaryCluster": "west", "availableOperations": ["failover", "pause"]});
    add_instance(&mut objects, status);
    let spec = json!({"placementRef": {}, "drPolicyRef": {"name": "p"}, "pvcSelector": {}, "preferredCluster": "east", "failoverCluster": "west"});
    let status = json!({
        "phase": "Deployed", "preferredDecision": {"clusterName": "east"}, "primary": {"cluster": "east", "epoch": 1, "stage": "Placed"},
        "conditions": [condition("Available", "True"), condition("PeerReady", "True")],
    });
    add::<DRPlacementControl>(&mut objects, "a/pay", spec, status);
    objects
}

fn first_offer(objects: &HubObjects, id: &str) -> Offer {
    let mut rows = Offers::new(objects, &board(objects)).offers.into_iter();
    rows.find(|row| row.id == id).unwrap().offers.remove(0)
}

#[test]
fn every_engine_offers_an_unplanned_failover_as_soon_as_one_has_noticed_the_loss() {
    for (lost, is_unplanned, obstacle) in [
        (None, false, None),
        (Some(0), true, None),
        (Some(1), false, Some("Cluster west is unreachable.")),
    ] {
        let objects = engines(lost);
        for id in [GROUP, INSTANCE, APPLICATION] {
            let offer = first_offer(&objects, id);
            assert!(
                matches!(offer.action, Action::Failover { unplanned, force: false, .. } if unplanned == is_unplanned),
                "{lost:?}: {offer:?}"
            );
            assert_eq!(offer.unavailable.as_deref(), obstacle, "{id}");
        }
    }
}

fn offered(manifests: &[Value]) -> Offers {
    points::decide(manifests, |cx| Offers::new(cx.objects, cx.board))
}

fn first_of(offers: &Offers, id: &str) -> Offer {
    let row = offers.offers.iter().find(|row| row.id == id).unwrap();
    row.offers[0].clone()
}

#[test]
fn a_vm_fails_over_alone_unless_it_is_all_of_its_group() {
    for (members, label, alone) in [
        (1, "Fail over", vec![]),
        (2, "Fail over alone", vec!["shop/vm-0"]),
    ] {
        let offers = offered(&healthy::group("shop", members));
        let offer = first_of(&offers, "protectionrequests/dr-metro/vm-0");
        let Action::Failover { id, to, vms, .. } = offer.action else {
            panic!("{offer:?}");
        };
        assert_eq!((&*id, to.as_deref()), (METRO_GROUP, Some("west")));
        assert_eq!(offer.label, label);
        assert_eq!(vms, alone);
    }
}

/// A group of one VM after the loss of east, during a resync.
fn half_copied() -> Vec<Value> {
    let mut all = healthy::group("shop", 1);
    all[0]["status"]["clusters"][0]["reachable"] = json!(false);
    all[3]["status"]["volumes"][0]["diskState"]["target"] = json!("Inconsistent");
    all
}

#[test]
fn a_group_whose_replica_is_half_copied_is_restored_first() {
    let mut all = half_copied();
    let point =
        json!({"name": "before", "time": healthy::TIME, "reason": "BeforeResync", "site": "west"});
    all[1]["status"]["recoveryPoints"] = json!([point]);
    let offer = first_of(&offered(&all), METRO_GROUP);
    assert_eq!(offer.label, "Restore");
    assert!(
        matches!(&offer.action, Action::Restore { point, unplanned: true, vms, .. } if point == "before" && *vms == ["shop/vm-0"]),
        "{offer:?}"
    );
}

#[test]
fn what_no_request_fixes_is_named_for_its_lost_site() {
    let mut all = half_copied();
    let cordon = healthy::condition("StandbyNodeCordoned", "True", "Any", "");
    all[3]["status"]["conditions"] = json!([cordon]);
    all[3]["status"]["nodes"] = json!({"east": "e1", "west": "w1"});
    let site = offered(&all).obstacles.remove(0);
    assert_eq!((&*site.id, &*site.cordoned_nodes[0].name), ("east", "w1"));
    assert_eq!(site.blocked[0].id, METRO_GROUP);
    assert!(site.blocked[0].cause.contains("no recovery point has it"));
    assert!(offered(&healthy::group("shop", 1)).obstacles.is_empty());
}

#[test]
fn a_site_that_is_back_leads_to_the_failback_of_the_plan_or_else_to_the_reprotect() {
    let reprotect = Action::Reprotect {
        id: INSTANCE.into(),
    };
    let failback = Action::Failback { id: PLAN.into() };
    for (was_forced, has_plan, expected) in [
        (true, false, Some(reprotect)),
        (true, true, Some(failback)),
        (false, true, None),
    ] {
        let mut objects = HubObjects::default();
        let status = json!({
            "fsmState": "Active", "standbyLock": "FormerPrimary", "primaryCluster": "west", "secondaryCluster": "east",
            "availableOperations": ["reprotect", "undo"],
        });
        add_instance(&mut objects, status);
        let spec =
            json!({"instanceName": "wiki", "operationType": "failover", "force": was_forced});
        let status =
            json!({"state": "Completed", "sourceCluster": "east", "targetCluster": "west"});
        add::<DisasterOperation>(&mut objects, "t/one", spec, status);
        if has_plan {
            let web =
                json!({"name": "web", "disasterInstance": {"namespace": "t", "name": "wiki"}});
            let spec =
                json!({"primary": {"name": "east"}, "recovery": {"name": "west"}, "steps": [web]});
            add::<RecoveryPlan>(
                &mut objects,
                "p/night",
                spec,
                json!({"targetCluster": "east"}),
            );
        }
        let returns = Offers::new(&objects, &board(&objects)).returns;
        let steps = returns.into_iter().flat_map(|site| site.steps);
        let actions = Vec::from_iter(steps.map(|step| step.offer.unwrap().action));
        assert_eq!(actions, Vec::from_iter(expected));
    }
}
