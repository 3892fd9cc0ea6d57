//! A node that does not report any more.

use farshore_common::Seen;
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::protection_request::ProtectionPhase;

use super::world::{EAST, WEST, World, observed};
use crate::protection::{Step, decide, health};

fn settled() -> (World, String) {
    let mut world = World::new(observed());
    world.settle();
    let node = health::node(&world.seen.sides[WEST]).unwrap().to_owned();
    (world, node)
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
    world.seen.sides.get_mut(WEST).unwrap().node_lost = true;
    assert!(!abandons(&world));
    world.settle();
    let (status, reason, message) = world.says("NodeLost").unwrap();
    assert_eq!((status.as_str(), reason.as_str()), ("True", "NodeNotReady"));
    assert!(
        message.contains(&format!("{REPLACE_NODE}={node}")),
        "{message}"
    );
    assert_eq!(world.says("StandbyNodeLost").unwrap().0, "True");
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
    let steps = decide(&world.seen, world.now).steps;
    assert!(
        steps.contains(&Step::Forget {
            annotation: REPLACE_NODE
        }),
        "a choice is for the loss that it was made in: {steps:?}"
    );
    world.seen.sides.get_mut(WEST).unwrap().node_lost = true;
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
    world.seen.sides.get_mut(EAST).unwrap().node_lost = true;
    replace(&mut world, &source);
    assert!(!abandons(&world));
    let notes = decide(&world.seen, world.now).notes;
    assert!(
        notes
            .iter()
            .any(|n| n.message.contains("fail over its group first")),
        "{notes:?}"
    );
    world.settle();
    assert!(world.says("NodeLost").unwrap().2.contains("unplanned"));
    assert!(world.says("StandbyNodeLost").is_none());
}

#[test]
fn a_copy_that_was_written_alone_is_not_given_up_with_its_node() {
    for lost in [false, true] {
        let (mut world, node) = settled();
        world.seen.sides.get_mut(WEST).unwrap().node_lost = lost;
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
