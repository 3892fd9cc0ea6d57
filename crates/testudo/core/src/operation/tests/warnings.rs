//! Standbys that are not as they should be, and what an operation says of them.

use farshore_testudo_api::meta::labels;
use serde_json::{from_value, json};

use super::world::{World, object, source_fenced};
use crate::operation::{expiry, levels};
use crate::settings::Settings;

#[test]
fn a_failover_removes_its_own_trafficless_pods_and_passes_those_of_others() {
    for (restore, stuck, switches, summary, left) in [
        ("foreign", false, &[][..], "Active west 0:3", 1),
        ("foreign", true, &["force"], "Active west 0:3", 1),
        ("own", false, &[], "Active west 0:3", 0),
        ("own", true, &[], "Protected east 3:0", 1),
        ("own", true, &["force"], "Active west 0:3", 0),
    ] {
        let mut world = World::protected();
        world.syncs.data.status.history[0].restore_name = Some("own".into());
        let labels = json!({labels::TRAFFICLESS: "true", labels::TRAFFICLESS_RUN: restore});
        let pod = json!({"metadata": {"labels": labels, "deletionTimestamp": stuck.then_some(world.now)}});
        world.on("west").add(None, &[], &[pod]);
        world.run("failover", switches);
        assert_eq!(world.summary(), summary, "{restore} {stuck} {switches:?}");
        assert_eq!(world.on("west").trafficless_pods.len(), left);
    }
}

#[test]
fn volumes_of_different_backups_are_not_given_one_date() {
    let mut world = World::protected();
    let newer =
        json!([{"namespace": "shop", "pvc": "db", "state": "Verified", "backupTime": world.now}]);
    world.syncs.data.status.volumes = from_value(newer).unwrap();
    world.on("west").claims.push("PVC shop/db".into());
    let said = world.run("failover", &["skipFinalSync"]).message.unwrap();
    assert!(
        said.contains("a later one replaced PVC shop/db") && !said.contains("The data is that of"),
        "{said}"
    );
}

#[test]
fn a_group_says_which_member_may_still_run_on_the_source() {
    let mut world = World::protected();
    world.down.insert("east");
    world.run("failover", &["force"]);
    let member = &mut world.operations[0].metadata;
    member.name = Some("op-shop".into());
    member.owner_references = from_value(json!([{"uid": "op"}])).unwrap();
    let mut seen = levels::Observed {
        operation: object(
            "op",
            json!({"operationType": "failover", "groupName": "all"}),
        ),
        group: Some(object("all", json!({"levels": [["shop"]]}))),
        instances: Vec::new(),
        operations: world.operations,
    };
    for _ in 0..3 {
        seen.operation.status = Some(levels::decide(&seen, world.now).status);
    }
    let status = seen.operation.status.unwrap();
    assert_eq!(source_fenced(&status), "Unknown");
    assert!(
        status
            .message
            .unwrap()
            .contains("all members. Member shop: The application may still run")
    );
}

#[test]
fn an_ended_operation_expires_unless_applying_it_again_would_do_harm() {
    let mut world = World::protected();
    world.run("synconce", &[]);
    world.run("failover", &[]);
    world.begin("synconce", &[]);
    let expire = |world: &World| {
        [0, 1, 2].map(|n| expiry(&world.operations[n], &Settings::default()) > Some(world.now))
    };
    assert_eq!(expire(&world), [true, false, false]);
    world.operations[0].metadata.owner_references = from_value(json!([{"uid": "op"}])).unwrap();
    world.operations[1].metadata.generate_name = Some("failover-".into());
    assert_eq!(expire(&world), [false, true, false]);
}

#[test]
fn force_does_not_take_a_rebuilt_cluster_for_the_standby() {
    let mut world = World::protected();
    world.down.insert("east");
    let later = world.now + jiff::SignedDuration::from_secs(1);
    world
        .config
        .status
        .get_or_insert_default()
        .replaced_clusters = from_value(json!({"west": later})).unwrap();
    let said = world.run("failover", &["force"]).message.unwrap();
    assert!(
        said.contains("has not copied the whole application"),
        "{said}"
    );
}
