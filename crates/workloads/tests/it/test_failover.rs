//! What a test or a drill writes, what refuses it, and its cleanup.

use farshore_common::kind::NAMESPACE;
use farshore_workloads::action::Action;
use farshore_workloads::propose::clean_up::CleanUp;
use farshore_workloads::propose::test::Test;
use farshore_workloads::propose::{Intent, Proposal};
use farshore_workloads::site_lists::Listing;
use serde_json::{Value, from_value, json};

use crate::points::{id, manifest, proposed, written, wrong_field};

const INSTANCE: &str = "DisasterInstance";

fn instance(name: &str, state: &str) -> Value {
    let version = env!("CARGO_PKG_VERSION");
    let status = json!({"fsmState": state, "primaryCluster": "east", "secondaryCluster": "west", "operatorVersion": version});
    let mut instance = manifest(INSTANCE, status);
    (instance["metadata"]["name"], instance["spec"]["namespaces"]) = (json!(name), json!([name]));
    instance
}

fn drilled(others: &[Value], mapping: Value) -> Proposal {
    let asked = Test {
        id: id(INSTANCE),
        namespace_mapping: from_value(mapping).unwrap(),
        ..Test::default()
    };
    let all = [others, &[instance("shop", "Protected")]].concat();
    proposed(&all, &Intent::Test(asked))
}

#[test]
fn a_drill_that_the_operator_would_fail_is_refused_at_its_namespace() {
    let others = [instance("wiki", "Protected")];
    for wrong in ["Bad Name", "", "shop", "wiki", "kube-system", "velero"] {
        let proposal = drilled(&others, json!({"shop": wrong}));
        assert_eq!(
            wrong_field(&proposal),
            Some("namespaceMapping.shop"),
            "{wrong}"
        );
    }
    let foreign = drilled(&others, json!({"shopp": "copy"}));
    assert_eq!(wrong_field(&foreign), Some("namespaceMapping"));
    let spec = &written(&drilled(&others, json!({})))["spec"];
    assert_eq!(spec["namespaceMapping"], json!({"shop": "shop-drill"}));

    let asked = Intent::Test(Test {
        id: id(INSTANCE),
        ..Test::default()
    });
    let paused = proposed(&[instance("shop", "Paused")], &asked);
    assert!(paused.blockers[0].message.contains("is paused"));
}

#[test]
fn a_drill_into_an_unrelated_namespace_of_the_standby_is_refused() {
    for (existing, field) in [("shop-drill", Some("namespaceMapping.shop")), ("hr", None)] {
        let mut asked = Test {
            id: id(INSTANCE),
            ..Test::default()
        };
        let namespaces = vec![json!({"metadata": {"name": existing}})];
        let listing = Listing::all("west", NAMESPACE);
        asked.sites.add(listing, Ok(namespaces));
        let proposal = proposed(&[instance("shop", "Protected")], &Intent::Test(asked));
        let first = proposal.blockers.first();
        let found = first.and_then(|blocker| blocker.field.as_deref());
        assert_eq!(found, field, "{existing}");
    }
}

#[test]
fn a_second_test_joins_one_that_runs_and_never_one_that_has_its_result() {
    let mut first = written(&drilled(&[], json!({})));
    first["status"] = json!({"state": "Executing", "clusters": ["west"]});
    let second = written(&drilled(&[first.clone()], json!({})));
    assert_eq!(second["metadata"]["name"], first["metadata"]["name"]);

    for state in ["Completed", "Failed"] {
        first["status"] =
            json!({"state": state, "clusters": ["west"], "completionTime": "2026-01-01T00:00:00Z"});
        let refused = drilled(&[first.clone()], json!({}));
        let action = refused.blockers[0].action.as_deref();
        assert!(
            matches!(action, Some(Action::CleanUp { .. })),
            "{refused:?}"
        );
    }

    first["status"] = json!({"state": "CleanedUp"});
    first["metadata"]["uid"] = json!("first");
    let next = written(&drilled(&[first.clone()], json!({})));
    assert_ne!(next["metadata"]["name"], first["metadata"]["name"]);
}

#[test]
fn an_option_that_an_engine_lacks_is_refused_and_not_ignored() {
    let refused = |kind: &str, test: Test| {
        let asked = Intent::Test(Test {
            id: id(kind),
            ..test
        });
        let proposal = proposed(&[manifest(kind, json!({}))], &asked);
        wrong_field(&proposal).unwrap().to_owned()
    };
    let lasting = |seconds| Test {
        ttl_seconds: Some(seconds),
        ..Test::default()
    };
    assert_eq!(refused(INSTANCE, lasting(3600)), "ttlSeconds");
    assert_eq!(refused("ProtectionGroup", lasting(-5)), "ttlSeconds");
    let selecting = Test {
        vms: vec!["db".into()],
        ..Test::default()
    };
    assert_eq!(refused(INSTANCE, selecting), "vms");
}

#[test]
fn a_cleanup_takes_the_drills_that_have_left_something() {
    let drill = |name: &str, status: Value| {
        let spec = json!({"instanceName": "shop"});
        json!({"kind": "DisasterDrill", "metadata": {"namespace": "n", "name": name}, "spec": spec, "status": status})
    };
    let all = [
        drill("gone", json!({"state": "CleanedUp"})),
        drill("refused", json!({"state": "Failed"})),
        drill("failed", json!({"state": "Failed", "clusters": ["west"]})),
    ];
    let asked = Intent::CleanUp(CleanUp { id: id(INSTANCE) });
    let patch = written(&proposed(&all, &asked));
    assert_eq!(patch["metadata"]["name"], "failed");
    assert_eq!(patch["spec"], json!({"cleanup": true}));
    assert!(proposed(&all[..2], &asked).writes.is_empty());
}
