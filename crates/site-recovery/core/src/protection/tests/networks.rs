//! Network mappings, through failover and failback.

use farshore_common::Seen;
use farshore_site_recovery_api::meta::annotations::{MAPPED_NETWORKS, SITE_VALUES};
use farshore_site_recovery_api::rule::LABEL;
use serde_json::{Value, json};

use super::world::{EAST, WEST, World, observed, stop_both};
use crate::networks::{self, Field};
use crate::protection::manifest::disks::OVERWRITTEN;
use crate::protection::{Step, decide};
use crate::vm;

const ANNOTATION: Field = Field::Annotation("k8s.v1.cni.cncf.io/networks");

fn machine<'a>(world: &'a mut World, cluster: &str) -> &'a mut Value {
    let Seen::Present(machine) = &mut world.side(cluster).vm else {
        panic!("no VM")
    };
    machine
}

/// Sets the mappings, each as its names on east and west.
fn map(world: &mut World, all: &[(&str, &str)]) {
    let mapping = |(east, west): &(&str, &str)| json!({"networks": {EAST: east, WEST: west}});
    let all = Value::from_iter(all.iter().map(mapping));
    world.seen.policies[0].spec.network_mappings = serde_json::from_value(all).unwrap();
}

/// A protected VM on east with these networks.
fn protected(names: &[&str], mappings: &[(&str, &str)]) -> World {
    let mut world = World::new(observed());
    let entry = |(at, name)| json!({"name": format!("net{at}"), "multus": {"networkName": name}});
    machine(&mut world, EAST)["spec"]["template"]["spec"]["networks"] =
        Value::from_iter(names.iter().enumerate().map(entry));
    map(&mut world, mappings);
    world.settle();
    world
}

fn fail_over(world: &mut World, target: &str) {
    stop_both(world);
    world.seen.request.spec.source_cluster = target.into();
    world.settle();
}

/// Settles, and compares the names of each side. No write of ours may count as a user's lost edit.
#[track_caller]
fn assert_names(world: &mut World, east: &[&str], west: &[&str]) {
    world.settle();
    for (cluster, expected) in [(EAST, east), (WEST, west)] {
        let machine = machine(world, cluster);
        let found = Vec::from_iter(networks::fields(machine).into_iter().map(|it| it.1));
        assert_eq!(found, expected, "{cluster}");
        assert_eq!(vm::annotation(machine, OVERWRITTEN), None, "{cluster}");
    }
    assert_eq!(world.says("StandbyInStep").unwrap().0, "True");
}

#[test]
fn a_failback_gives_the_names_as_the_owner_wrote_them() {
    // Two spellings of one network, a name on both clusters, and two unmapped ones, of which west's mapping has one.
    let east = [
        "a",
        "shop/a",
        "nets/b",
        "other",
        "nets/c",
        "shop/a@eth1, other",
    ];
    let west = [
        "nets/b",
        "nets/b",
        "nets/c",
        "other",
        "nets/c",
        "nets/b@eth1, other",
    ];
    let mut world = protected(&east[..5], &[("a", "nets/b"), ("nets/b", "nets/c")]);
    ANNOTATION.set(machine(&mut world, EAST), east[5]);
    assert_names(&mut world, &east, &west);
    for target in [WEST, EAST, WEST] {
        fail_over(&mut world, target);
        assert_names(&mut world, &east, &west);
        assert_eq!(
            vm::annotation(machine(&mut world, EAST), MAPPED_NETWORKS),
            None
        );
    }
}

#[test]
fn an_edit_on_either_side_follows() {
    let mut world = protected(&["a"], &[("a", "x"), ("b", "y"), ("c", "z")]);
    let field = Field::Entry("net0".into());
    field.set(machine(&mut world, EAST), "b");
    assert_names(&mut world, &["b"], &["y"]);
    fail_over(&mut world, WEST);
    field.set(machine(&mut world, WEST), "shop/z");
    assert_names(&mut world, &["c"], &["shop/z"]);
    fail_over(&mut world, EAST);
    assert_names(&mut world, &["c"], &["shop/z"]);
}

#[test]
fn a_last_edit_is_carried_over_with_mapped_networks() {
    let mut world = protected(&["a"], &[("a", "x")]);
    machine(&mut world, EAST)["spec"]["template"]["spec"]["hostname"] = json!("new");
    fail_over(&mut world, WEST);
    assert_names(&mut world, &["a"], &["x"]);
    let spec = &machine(&mut world, WEST)["spec"]["template"]["spec"];
    assert_eq!(spec["hostname"], "new");
}

#[test]
fn a_changed_mapping_changes_the_standby_and_never_the_primary() {
    let mut world = protected(&["a"], &[]);
    assert_eq!(
        vm::annotation(machine(&mut world, WEST), MAPPED_NETWORKS),
        None
    );
    for (mappings, west) in [(&[("a", "x")][..], "x"), (&[], "a"), (&[("a", "y")], "y")] {
        map(&mut world, mappings);
        let writes_primary =
            |step: &Step| matches!(step, Step::PatchVm { cluster, .. } if cluster == EAST);
        assert!(
            !decide(&world.seen, world.now)
                .steps
                .iter()
                .any(writes_primary)
        );
        assert_names(&mut world, &["a"], &[west]);
    }
    fail_over(&mut world, WEST);
    for (mappings, east) in [(&[][..], "a"), (&[("b", "y")], "b"), (&[("a", "z")], "a")] {
        map(&mut world, mappings);
        assert_names(&mut world, &[east], &["y"]);
    }
    fail_over(&mut world, EAST);
    assert_names(&mut world, &["a"], &["z"]);
}

#[test]
fn a_mapping_that_is_added_after_a_failover_applies_after_the_failback() {
    let mut world = protected(&["a"], &[]);
    fail_over(&mut world, WEST);
    map(&mut world, &[("a", "x")]);
    assert_names(&mut world, &["a"], &["a"]);
    fail_over(&mut world, EAST);
    assert_names(&mut world, &["a"], &["x"]);
}

#[test]
fn the_vms_own_site_values_come_first() {
    let mut world = protected(&["a", "a"], &[("a", "x")]);
    let values = json!({"/spec/template/spec/networks/net0/multus": {EAST: {"networkName": "a"}, WEST: {"networkName": "own"}}});
    vm::annotate(
        machine(&mut world, EAST),
        SITE_VALUES,
        Some(&values.to_string()),
    );
    assert_names(&mut world, &["a", "a"], &["own", "x"]);
    fail_over(&mut world, WEST);
    assert_names(&mut world, &["a", "a"], &["own", "x"]);
}

#[test]
fn a_mapped_network_that_the_standby_lacks_is_named() {
    let mut world = protected(&["a"], &[("a", "x"), ("b", "nets/y")]);
    ANNOTATION.set(machine(&mut world, EAST), "b,unmapped");
    let titles = ["shop/x", "nets/y"].map(|it| format!("NetworkAttachmentDefinition {it}"));
    for title in &titles {
        world.side(WEST).needs.insert(title.clone(), Seen::Absent);
    }
    world.settle();
    let (status, reason, message) = world.says("Recoverable").unwrap();
    assert_eq!([status, reason], ["False", "DependenciesMissing"]);
    assert!(
        message.ends_with(&format!("west has no {}.", titles.join(", "))),
        "{message}"
    );
}

#[test]
fn invalid_mappings_that_admission_missed_leave_the_standby_as_it_is() {
    let mut world = protected(&["a"], &[("a", "x")]);
    map(&mut world, &[("a", "y"), ("b", "y")]);
    world.settle();
    let (status, _, message) = world.says("StandbyInStep").unwrap();
    assert_eq!(status, "False");
    assert!(
        message.contains("metro1-default: spec.networkMappings[1].networks.west"),
        "{message}"
    );
    assert_eq!(networks::of(machine(&mut world, WEST))[0].name, "x");
}

#[test]
fn a_vm_is_not_restarted_for_a_standby_that_is_known_to_be_useless() {
    let title = "NetworkAttachmentDefinition shop/lan";
    let mut world = World::new(observed());
    machine(&mut world, EAST)["spec"]["template"]["spec"]["networks"] =
        json!([{"name": "lan", "multus": {"networkName": "lan"}}]);
    world.side(WEST).needs.insert(title.into(), Seen::Absent);
    world.seen.request.metadata.labels = Some([(LABEL.into(), "shop".into())].into());
    for (site_values, expected) in [("{", "SiteValuesInvalid"), ("{}", "DependenciesMissing")] {
        vm::annotate(machine(&mut world, EAST), SITE_VALUES, Some(site_values));
        world.settle();
        let (status, reason, _) = world.says("Validated").unwrap();
        assert_eq!([&*status, &*reason], ["False", expected]);
        assert!(world.runs(EAST) && world.resource(EAST).is_none());
    }
}
