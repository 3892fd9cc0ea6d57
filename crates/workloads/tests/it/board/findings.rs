//! The conditions that become findings.

use farshore_testudo_api::DisasterInstance;
use farshore_workloads::board::{Health, HubObjects};
use serde_json::{Value, json};

use super::{add, application, board, condition, zone};

/// The object of each kind that has findings, with this condition, and the id of the row that must show it.
fn with_condition(condition: &Value) -> Vec<(HubObjects, &'static str)> {
    let status = || json!({"conditions": [condition]});
    let in_zone = |part: &str| zone(|of| of[part]["conditions"] = json!([condition]));
    let mut all = vec![
        (in_zone("zone"), "protectionzones/dr-m/m"),
        (in_zone("vm"), "protectiongroups/dr-m/shop"),
        (in_zone("group"), "protectiongroups/dr-m/shop"),
        (in_zone("monitor"), "protectiongroups/dr-m/shop"),
    ];
    let mut objects = HubObjects::default();
    application(&mut objects, "a/wiki", Value::Null, status());
    all.push((objects, "drplacementcontrols/a/wiki"));
    let mut objects = HubObjects::default();
    let spec = json!({"config": "c", "namespaces": ["shop"]});
    add::<DisasterInstance>(&mut objects, "a/shop", spec, status());
    all.push((objects, "disasterinstances/a/shop"));
    all
}

#[test]
fn every_type_of_condition_is_a_finding_in_every_engine_unless_it_is_known_to_be_healthy() {
    // The reference's words include the reasons, which stand for the types of a later release.
    let reference = include_str!("../../../../../docs/reference/conditions.md");
    let words = reference.split('`').skip(1).step_by(2);
    let is_name = |word: &&str| {
        word.starts_with(char::is_uppercase) && word.chars().all(char::is_alphanumeric)
    };
    let mut never_reported = Vec::new();
    for type_ in std::collections::BTreeSet::from_iter(words.filter(is_name)) {
        let unknown = condition(type_, "Unknown");
        let reported = Vec::from_iter(with_condition(&unknown).iter().map(|(objects, id)| {
            let mut findings = board(objects).findings.into_iter();
            findings.any(|found| found.concerns(id) && found.message == unknown["message"])
        }));
        assert!(reported.iter().all(|one| *one == reported[0]), "{type_}");
        if !reported[0] {
            never_reported.push(type_);
        }
    }
    let informative = [
        "Cancelled",
        "DataLossAccepted",
        "ExpectedDowntime",
        "FailoverInProgress",
        "Syncing",
    ];
    assert_eq!(never_reported, informative);
}

#[test]
fn a_healthy_verdict_has_the_cause_of_a_condition_that_is_not() {
    for (type_, status, is_finding) in [
        ("RecoveryPointsCurrent", "False", true),
        ("RecoveryPointsCurrent", "True", false),
        ("SplitBrain", "False", false),
        ("AddedLater", "True", true),
        ("AddedLater", "False", true),
    ] {
        let found = condition(type_, status);
        for part in ["vm", "group", "monitor"] {
            let objects = zone(|of| of[part]["conditions"] = json!([found]));
            let verdict = board(&objects).groups.remove(0).subject.verdict;
            assert_eq!(verdict.health, Health::Ok);
            assert_eq!(verdict.message.is_some(), is_finding, "{found} of {part}");
        }
    }
}
