//! A node that does not report any more, and the plan to replace one.

use farshore_common::Seen;
use farshore_common::storage::mark::Role;
use farshore_site_recovery_api::meta::annotations::{
    FORCE_PRIMARY, REPLACE_NODE, RESOLVE_SPLIT_BRAIN,
};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::{from_value, json};

use super::world::{EAST, WEST, World, claim, observed};
use crate::drbd::node_move::Stage;
use crate::placement::{HOSTNAME, Held, Node, OUT_OF_SERVICE, Topology};
use crate::protection::pair::health;
use crate::protection::{Site, Step, decide, replace_node};

fn settled() -> (World, String) {
    let mut world = World::new(observed());
    world.settle();
    let node = health::node(&world.seen.sides[WEST]).unwrap().to_owned();
    for side in world.seen.sides.values_mut() {
        let nodes = [health::node(side).unwrap(), "spare"].map(eligible).into();
        side.site = Seen::Present(Site {
            nodes,
            ..Site::default()
        });
        for name in replace_node::claims(side) {
            let found = Seen::Present(from_value(claim(&name, "Block")).unwrap());
            side.pvcs.entry(name).or_insert(found);
        }
    }
    (world, node)
}

fn eligible(name: &str) -> Node {
    let labels = json!({HOSTNAME: name, "kubevirt.io/schedulable": "true"});
    from_value(json!({"name": name, "labels": labels, "address": "192.0.2.9", "ready": true, "agent": true})).unwrap()
}

fn site<'a>(world: &'a mut World, cluster: &str) -> &'a mut Site {
    match &mut world.side(cluster).site {
        Seen::Present(site) => site,
        _ => panic!("no site"),
    }
}

/// The first stage of the move that begins now. None if the request is dropped.
fn begins(world: &World) -> Option<Stage> {
    let steps = decide(&world.seen, world.now).steps;
    let record = steps.iter().find_map(|step| match step {
        Step::PatchResource {
            cluster, desired, ..
        } => {
            let stored = &world.resource(cluster)?.spec.node_move;
            desired
                .spec
                .node_move
                .as_ref()
                .filter(|new| stored.as_ref() != Some(*new))
        }
        _ => None,
    });
    assert_eq!(
        steps.contains(&Step::Forget {
            annotation: REPLACE_NODE
        }),
        record.is_none(),
        "{steps:?}"
    );
    assert_eq!(
        replace_node::preview(&world.seen, world.now).is_ok(),
        record.is_some()
    );
    record.map(|record| record.stage)
}

fn replace(world: &mut World, node: &str) {
    let notes = world
        .seen
        .request
        .metadata
        .annotations
        .get_or_insert_default();
    notes.insert(REPLACE_NODE.into(), node.into());
}

fn abandons(world: &World) -> bool {
    decide(&world.seen, world.now)
        .steps
        .iter()
        .any(|s| matches!(s, Step::Abandon { .. }))
}

#[test]
fn a_lost_standby_is_told_with_the_way_to_replace_it_and_is_kept_until_somebody_says_so() {
    let (mut world, node) = settled();
    world.seen.sides.get_mut(WEST).unwrap().node_lost = Seen::Present(true);
    assert!(!abandons(&world));
    world.settle();
    let (status, reason, message) = world.says("NodeLost").unwrap();
    assert_eq!((status.as_str(), reason.as_str()), ("True", "NodeNotReady"));
    assert!(
        message.contains(&format!("{REPLACE_NODE}={node}")),
        "{message}"
    );
    assert_eq!(world.says("StandbyNodeLost").unwrap().0, "True");
    // A lost node may be reinstalled under its name, so no other is needed.
    site(&mut world, WEST).nodes.pop();
    replace(&mut world, &node);
    assert!(abandons(&world));
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    assert!(world.says("NodeLost").is_none());
    assert!(world.says("StandbyNodeLost").is_none());
}

#[test]
fn a_node_that_reports_and_one_that_is_not_the_standbys_are_not_given_up() {
    let (mut world, node) = settled();
    replace(&mut world, &node);
    assert!(!abandons(&world), "it reports");
    assert_eq!(begins(&world), None);
    site(&mut world, WEST).nodes[0].cordoned = true;
    assert_eq!(begins(&world), Some(Stage::Stopping));
    world.seen.sides.get_mut(WEST).unwrap().node_lost = Seen::Present(true);
    replace(&mut world, "another");
    let steps = decide(&world.seen, world.now).steps;
    assert!(
        !abandons(&world)
            && steps.contains(&Step::Forget {
                annotation: REPLACE_NODE
            }),
        "{steps:?}"
    );
}

#[test]
fn the_source_is_never_given_up() {
    let (mut world, _) = settled();
    let source = health::node(&world.seen.sides[EAST]).unwrap().to_owned();
    world.seen.sides.get_mut(EAST).unwrap().node_lost = Seen::Present(true);
    replace(&mut world, &source);
    assert!(!abandons(&world));
    assert_eq!(begins(&world), None);
    world.settle();
    assert!(world.says("NodeLost").unwrap().2.contains("unplanned"));
    assert!(world.says("StandbyNodeLost").is_none());
}

#[test]
fn a_copy_that_was_written_alone_is_not_given_up_with_its_node() {
    for lost in [false, true] {
        let (mut world, node) = settled();
        world.seen.sides.get_mut(WEST).unwrap().node_lost = Seen::Present(lost);
        let Seen::Present(resource) = &mut world.side(WEST).resource else {
            panic!("no DRBDResource")
        };
        resource.status.as_mut().unwrap().split_brain = Some(true);
        replace(&mut world, &node);
        assert!(!abandons(&world));
        let told = decide(&world.seen, world.now).notes;
        assert!(told.iter().any(|n| n.message.contains("Choose which data")));
    }
}

#[test]
fn a_standby_stays_without_another_node_and_in_strict_mode() {
    let (mut world, node) = settled();
    replace(&mut world, &format!("standby/{node}"));
    site(&mut world, WEST).nodes[1].cordoned = true;
    assert_eq!(begins(&world), None);
    site(&mut world, WEST).nodes[1].cordoned = false;
    world.seen.policies[0].spec.strict = true;
    assert_eq!(begins(&world), None);
}

#[test]
fn a_replica_does_not_move_to_a_node_on_which_a_pod_has_its_port() {
    let (mut world, node) = settled();
    replace(&mut world, &format!("standby/{node}"));
    let held = Held {
        by: "shop/proxy".into(),
        node: Some("spare".into()),
        port: world.seen.request.volumes()[0].port,
    };
    world.side(WEST).ports = Seen::Present(vec![held.into()]);
    assert_eq!(begins(&world), None);
}

#[test]
fn a_disconnected_standby_leaves_a_node_that_reports_only_if_its_role_is_named() {
    let (mut world, node) = settled();
    world.link = false;
    world.settle();
    replace(&mut world, &format!("standby/{node}"));
    assert_eq!(begins(&world), Some(Stage::Stopping));
    replace(&mut world, &node);
    world.settle();
    assert_eq!(world.says("MovingNode").unwrap().1, "Waiting");
    world.link = true;
    world.settle();
    assert_eq!(replace_node::requested(&world.seen.request), None);
    assert_eq!(world.says("MovingNode"), None);
}

#[test]
fn a_move_is_cancelled_while_its_old_node_can_take_the_replica_or_is_redirected() {
    let place = |node: &str| json!({"node": node, "hostname": node, "address": "192.0.2.9"});
    for (holder, stage, from, value, next) in [
        (
            WEST,
            "Reattaching",
            "spare",
            "Cancel",
            Some(Stage::Stopping),
        ),
        (WEST, "Reattaching", "gone", "Cancel", None),
        (
            WEST,
            "Reattaching",
            "gone",
            "standby/west-1",
            Some(Stage::Stopping),
        ),
        (
            EAST,
            "Discarding",
            "spare",
            "Cancel",
            Some(Stage::Resyncing),
        ),
        (EAST, "Resyncing", "spare", "Cancel", None),
    ] {
        let (mut world, node) = settled();
        world.link = false;
        world.settle();
        let record = json!({"cluster": WEST, "from": place(from), "to": place(&node), "stage": stage, "since": world.now});
        let Seen::Present(resource) = &mut world.side(holder).resource else {
            panic!("no DRBDResource")
        };
        resource.spec.node_move = from_value(record).unwrap();
        replace(&mut world, value);
        assert_eq!(begins(&world), next, "{stage} {from} {value}");
    }
}

#[test]
fn a_request_from_before_the_end_of_the_first_sync_is_dropped() {
    let (mut world, node) = settled();
    world.seen.request.status.as_mut().unwrap().phase = Some(ProtectionPhase::Syncing);
    replace(&mut world, &node);
    world.reconcile();
    assert_eq!(replace_node::requested(&world.seen.request), None);
}

#[test]
fn two_edits_of_a_vm_are_one_write() {
    let (mut world, _) = settled();
    replace(&mut world, "primary/east-1");
    world.reconcile();
    let Seen::Present(machine) = &mut world.side(EAST).vm else {
        panic!("no VM")
    };
    let zone = farshore_site_recovery_api::meta::labels::ZONE;
    crate::vm::label(machine, zone, None);
    world.reconcile();
    let machine = world.seen.sides[EAST].vm.present().unwrap();
    assert!(crate::vm::is_halted(machine));
    assert_eq!(machine["metadata"]["labels"][zone], "metro1");
}

#[test]
fn a_move_does_not_begin_in_the_write_that_begins_a_verification() {
    let (mut world, _) = settled();
    replace(&mut world, "primary/east-1");
    let notes = world
        .seen
        .request
        .metadata
        .annotations
        .get_or_insert_default();
    notes.insert(
        farshore_site_recovery_api::meta::annotations::VERIFY.into(),
        "true".into(),
    );
    world.reconcile();
    let spec = &world.resource(EAST).unwrap().spec;
    assert!(
        spec.options.verify.is_some() != spec.node_move.is_some(),
        "{spec:?}"
    );
}

#[test]
fn unprotecting_waits_for_the_move_of_a_primary_but_not_for_ever() {
    let (mut world, _) = settled();
    replace(&mut world, "primary/east-1");
    world.reconcile();
    world.delete();
    world.reconcile();
    assert_eq!(world.says("Unprotected").unwrap().1, "MovingNode");
    world.now += jiff::SignedDuration::from_hours(1);
    world.reconcile();
    assert_eq!(world.phase(), Some(ProtectionPhase::Unprotecting));
}

#[test]
fn unprotecting_releases_the_volumes_that_a_move_has_retained() {
    let (mut world, _) = settled();
    let place = json!({"node": "west-1", "hostname": "west-1", "address": "192.0.2.9"});
    let record = json!({"cluster": WEST, "from": place, "to": place, "stage": "Resyncing", "since": world.now, "retained": ["old"]});
    let Seen::Present(resource) = &mut world.side(EAST).resource else {
        panic!("no DRBDResource")
    };
    resource.spec.node_move = from_value(record).unwrap();
    world.delete();
    world.reconcile();
    let release = Step::SetReclaimPolicy {
        cluster: WEST.into(),
        volume: "old".into(),
        policy: "Delete",
    };
    assert!(decide(&world.seen, world.now).steps.contains(&release));
    world.settle();
    assert!(world.gone);
}

#[test]
fn a_primary_leaves_a_failed_node_only_if_that_is_off_and_its_volumes_can_follow() {
    let (mut world, _) = settled();
    let node = site(&mut world, EAST).nodes[0].name.clone();
    replace(&mut world, &format!("primary/{node}"));
    assert_eq!(begins(&world), Some(Stage::Stopping));
    site(&mut world, EAST).nodes[0].ready = false;
    assert_eq!(begins(&world), None);
    let taint = from_value(json!({"key": OUT_OF_SERVICE, "effect": "NoExecute"})).unwrap();
    site(&mut world, EAST).nodes[0].taints.push(taint);
    assert_eq!(begins(&world), Some(Stage::Stopping));

    let metadata = replace_node::claims(world.side(EAST)).pop().unwrap();
    let here = json!({"key": HOSTNAME, "operator": "In", "values": [node]});
    let local: Topology =
        from_value(json!({"of": "PVC", "terms": [{"matchExpressions": [here]}]})).unwrap();
    site(&mut world, EAST).claims.insert(metadata, local);
    assert_eq!(begins(&world), None);
}

#[test]
fn a_vm_leaves_a_node_that_is_out_of_service_unasked_if_another_can_take_it() {
    let (mut world, _) = settled();
    let dead = &mut site(&mut world, EAST).nodes[0];
    let taint = from_value(json!({"key": OUT_OF_SERVICE, "effect": "NoExecute"})).unwrap();
    dead.ready = false;
    dead.taints.push(taint);
    let value = format!("primary/{}", dead.name);
    let step = Step::RequestMove { value };
    let leaves = |world: &World| decide(&world.seen, world.now).steps.contains(&step);
    assert!(!leaves(&world), "its group has turned that off");
    world.side(EAST).may_leave_node = Seen::Present(true);
    assert!(leaves(&world));
    site(&mut world, EAST).nodes.truncate(1);
    assert!(!leaves(&world));
}

#[test]
fn a_replica_that_may_have_writes_of_its_own_is_replaced_only_when_they_are_discarded() {
    use farshore_site_recovery_api::drbd::Role::{Primary, Secondary};
    // Its mark, the role that it has last reported, a bypass, and whether it may have such writes. It has reported none.
    for (mark, reported, is_bypassed, is_in_doubt) in [
        (Role::Primary, Secondary, false, true),
        (Role::Standby, Primary, false, true),
        (Role::Standby, Secondary, true, true),
        (Role::Standby, Secondary, false, false),
    ] {
        let (mut world, node) = settled();
        world.seen.request.status.as_mut().unwrap().bypassed = is_bypassed;
        let west = world.side(WEST);
        west.node_lost = Seen::Present(true);
        let (Seen::Present(resource), Some(Seen::Present(claim))) =
            (&mut west.resource, west.pvcs.get_mut("db01-root"))
        else {
            panic!("no replica");
        };
        let status = resource.status.as_mut().unwrap();
        (status.role, status.out_of_sync_bytes) = (Some(reported), Some(0));
        let name = resource.metadata.name.as_deref().unwrap();
        claim.metadata.annotations = Some(crate::binding::mark(name, mark).annotations());
        replace(&mut world, &node);
        let notes = world.seen.request.metadata.annotations.as_mut().unwrap();
        notes.insert(FORCE_PRIMARY.into(), "1".into());
        let refusal = replace_node::preview(&world.seen, world.now).err();
        let asks = refusal.is_some_and(|why| why.contains("resolve-split-brain=east"));
        assert_eq!((asks, abandons(&world)), (is_in_doubt, !is_in_doubt));

        let notes = world.seen.request.metadata.annotations.as_mut().unwrap();
        notes.insert(RESOLVE_SPLIT_BRAIN.into(), EAST.into());
        let lines = replace_node::preview(&world.seen, world.now).unwrap();
        let is_named = lines.concat().contains("are lost");
        assert_eq!(is_named, is_in_doubt && !is_bypassed, "{lines:?}");
    }
}

#[test]
fn a_standby_on_the_primarys_storage_is_not_discarded_with_its_node() {
    let (mut world, node) = settled();
    super::shared_storage::share(&mut world);
    world.side(WEST).node_lost = Seen::Present(true);
    replace(&mut world, &node);
    assert!(!abandons(&world));
    assert_eq!(begins(&world), None);
}
