//! A VM on a healthy site does not wait for its standby.

use farshore_common::{Seen, conditions};
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::SyncMode;
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::world::{EAST, WEST, World, observed};
use crate::protection::{Step, decide, needs_only_source};

#[test]
fn only_an_offline_sync_needs_the_standby_while_the_vm_is_down() {
    for mode in [SyncMode::Online, SyncMode::Offline] {
        let waits_for_sync = mode == SyncMode::Offline;
        let mut world = World::new(observed());
        world.seen.request.spec.sync_mode = mode;
        let mut waited = false;
        for _ in 0..30 {
            let alone = needs_only_source(&world.seen.request, &world.seen.sides[EAST]);
            waited |= !alone && !world.runs(EAST);
            let skipped: &[&str] = if alone { &[WEST] } else { &[] };
            let decision = decide(&world.look(skipped), world.now);
            world.act(&decision, usize::MAX);
            for cluster in [EAST, WEST] {
                world.agent(cluster);
                world.kubevirt(cluster);
            }
        }
        assert_eq!(waited, waits_for_sync);
        assert_eq!(world.says("Protected").unwrap().0, "True");
    }
}

#[test]
fn a_restarted_node_gets_its_role_confirmed_before_any_write_to_the_standby() {
    let mut world = World::new(observed());
    world.settle();
    let now = Time(world.now);
    let Seen::Present(resource) = &mut world.side(EAST).resource else {
        panic!("no DRBDResource")
    };
    resource.status.as_mut().unwrap().role_asked_at = Some(now);
    world.side(WEST).secret = Seen::Absent;
    let steps = decide(&world.seen, world.now).steps;
    assert!(
        matches!(&steps[..], [Step::PatchResource { cluster, .. }, Step::ShareSecret, ..] if cluster == EAST),
        "{steps:?}"
    );
}

#[test]
fn a_vm_whose_copied_disk_gets_no_first_connection_is_rolled_back() {
    let mut world = World::new(observed());
    while world.role(EAST) != Some(Role::Primary) {
        world.reconcile();
        for cluster in [EAST, WEST] {
            world.agent(cluster);
            world.kubevirt(cluster);
        }
    }
    let copy = r#"{"volumes": {"db01-root": {"origin": {"readOnly": {"claim": "iso"}}}}}"#;
    for (options, seconds, expected) in [(copy, 29, false), (copy, 30, true), ("{}", 30, false)] {
        let Seen::Present(resource) = &mut world.side(EAST).resource else {
            panic!("no DRBDResource")
        };
        resource.spec.options = serde_json::from_str(options).unwrap();
        let status = resource.status.as_mut().unwrap();
        status.role = Some(Role::Secondary);
        status.connection_state = Some(ConnectionState::Connecting);
        let decision = decide(&world.seen, world.now + SignedDuration::from_secs(seconds));
        let rolled_back = conditions::is_true(&decision.status.conditions, "RolledBack");
        assert_eq!(rolled_back, expected, "{options} after {seconds} s");
    }
}

#[test]
fn a_vm_that_has_left_an_unreachable_site_has_not_lost_its_node() {
    let mut world = World::new(observed());
    world.settle();
    world.side(EAST).node_lost = Seen::Present(true);
    world.reconcile();
    for (source, is_lost) in [(EAST, true), (WEST, false)] {
        world.seen.request.spec.source_cluster = source.into();
        for _ in 0..2 {
            let decision = decide(&world.look(&[EAST]), world.now);
            world.act(&decision, usize::MAX);
        }
        assert_eq!(world.says("NodeLost").is_some(), is_lost, "{source}");
    }
}

#[test]
fn the_role_change_needs_no_write_to_the_old_primary_but_its_demotion() {
    type Damage = fn(&mut crate::protection::Side);
    let damages: [(&str, Damage); 3] = [
        ("only the Secret is gone", |_| {}),
        ("the namespace is gone", |side| {
            (side.namespace, side.resource, side.vm) = (Seen::Absent, Seen::Absent, Seen::Absent);
        }),
        ("the namespace terminates on a lost node", |side| {
            side.node_lost = Seen::Present(true);
            if let Seen::Present(resource) = &mut side.resource {
                resource.metadata.deletion_timestamp = Some(Time(jiff::Timestamp::UNIX_EPOCH));
            }
        }),
    ];
    for (case, damage) in damages {
        let mut world = World::new(observed());
        world.settle();
        super::world::stop_both(&mut world);
        world.side(EAST).secret = Seen::Absent;
        damage(world.side(EAST));
        world.seen.request.spec.source_cluster = WEST.into();
        let notes = world
            .seen
            .request
            .metadata
            .annotations
            .get_or_insert_default();
        notes.insert(annotations::FORCE_PRIMARY.into(), "2".into());
        for _ in 0..5 {
            let mut decision = decide(&world.seen, world.now);
            let refused = decision
                .steps
                .iter()
                .position(|step| *step == Step::ShareSecret);
            decision.steps.truncate(refused.unwrap_or(usize::MAX));
            world.act(&decision, usize::MAX);
            if !world.side(EAST).is_node_lost() {
                world.agent(EAST);
            }
        }
        assert_eq!(
            world.resource(WEST).unwrap().spec.role,
            Role::Primary,
            "{case}"
        );
    }
}
