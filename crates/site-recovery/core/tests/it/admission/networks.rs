//! A policy's network mappings. The cases of invalid ones are beside their rule.

use farshore_common::Seen;
use farshore_site_recovery_api::DRBDReplicationPolicy;
use farshore_site_recovery_core::admission::{Reason, networks};
use serde_json::json;

use super::world::*;

fn mapped(second: &str) -> DRBDReplicationPolicy {
    parsed(
        json!({"metadata": {"name": "metro1-default"}, "spec": {"networkMappings": [
            {"networks": {"east": "a", "west": "x"}}, {"networks": {"east": "b", "west": second}},
        ]}}),
    )
}

#[test]
fn a_many_to_one_mapping_is_refused_with_its_field() {
    let zone = Seen::Present(zone());
    assert!(networks::judge(&mapped("y"), &zone).is_allowed());
    let refusal = networks::judge(&mapped("x"), &zone).refusal.unwrap();
    assert_eq!(
        (refusal.reason, refusal.field.as_deref()),
        (
            Reason::Invalid,
            Some("spec.networkMappings[1].networks.west")
        )
    );
    let unread = networks::judge(&mapped("y"), &Seen::Unknown("timed out".into()));
    assert_eq!(unread.refusal.unwrap().reason, Reason::Unavailable);
}

#[test]
fn stored_mappings_block_neither_another_edit_nor_their_removal() {
    let stored = mapped("x");
    assert!(networks::remaps(&create(&stored)).is_some());
    assert!(networks::remaps(&update(&stored, |it| it.spec.strict = true)).is_none());
    assert!(networks::remaps(&update(&stored, |it| it.spec.network_mappings.clear())).is_none());
}
