//! What the webhook of plans refuses, and whom it records.

use farshore_common::admission::Change;
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::run::User;
use farshore_plan_api::{ABORTED_BY, AUTHOR};
use farshore_plan_core::admission::{self, Admission};
use serde_json::{Value, json};

use crate::world::*;

fn admit(world: &World, change: &Change<RecoveryPlan>) -> Admission {
    let user = User {
        username: "ann".into(),
        ..User::default()
    };
    world.decide(|facts| admission::plan(change, &user, facts))
}

#[test]
fn a_wrong_plan_is_refused_with_its_field() {
    let steps = |steps: Value| json!({ "steps": steps });
    let one = |fields| steps(json!([step("a", &[], fields)]));
    let probe = |probe| one(json!({ "probe": with(json!({ "port": 1 }), probe) }));
    let cycle = [
        step("x", &["a"], approval()),
        step("a", &["b"], db()),
        step("b", &["c"], web()),
        step("c", &["a"], approval()),
    ];
    let many = (0..201).map(|n| step(&format!("s{n}"), &[], approval()));
    let mut told = String::new();
    for (spec, field) in [
        (steps(json!(cycle)), "spec.steps"),
        (steps(json!([step("a", &["a"], db())])), "spec.steps"),
        (
            steps(json!([step("a", &["z"], db())])),
            "spec.steps[0].dependsOn[0]",
        ),
        (
            steps(json!([step("a", &[], db()), step("a", &[], web())])),
            "spec.steps[1].name",
        ),
        (
            steps(json!([step("a", &[], db()), step("b", &[], db())])),
            "spec.steps",
        ),
        (steps(json!([step("A b", &[], db())])), "spec.steps[0].name"),
        (steps(json!([])), "spec.steps"),
        (steps(many.collect()), "spec.steps"),
        (one(json!({})), "spec.steps[0]"),
        (
            one(json!({ "protectionGroup": { "namespace": "n", "name": "../x" } })),
            "spec.steps[0].protectionGroup.name",
        ),
        (
            one(json!({ "job": { "template": {} } })),
            "spec.steps[0].job.template.spec.template.spec.containers",
        ),
        (probe(json!({})), "spec.steps[0].probe"),
        (
            probe(json!({ "host": "-e sh" })),
            "spec.steps[0].probe.host",
        ),
        (
            probe(json!({ "vm": "db" })),
            "spec.steps[0].probe.namespace",
        ),
        (
            probe(json!({ "host": "a", "http": { "path": "x" } })),
            "spec.steps[0].probe.http.path",
        ),
        (json!({ "test": { "schedule": "often" } }), "spec.test"),
        (
            json!({ "recovery": { "name": "east" } }),
            "spec.recovery.name",
        ),
        (
            json!({ "primary": { "kubeconfigSecretRef": null } }),
            "spec.primary.kubeconfigSecretRef",
        ),
    ] {
        let mut world = World::new([step("a", &[], site_job(json!({})))]);
        world.put("hub RecoveryPlan plans/shop", json!({ "spec": spec }));
        let refusal = admit(&world, &Change::Create { new: world.plan() }).unwrap_err();
        assert_eq!(refusal.field.as_deref(), Some(field), "{}", refusal.message);
        told += &format!("{}\n", refusal.message);
    }
    insta::assert_snapshot!(told);
}

#[test]
fn the_author_is_who_last_changed_the_spec_whatever_the_manifest_says() {
    let world = World::new([step("a", &[], approval())]);
    let by = |author: &str| {
        let mut plan = world.plan();
        plan.metadata.annotations = Some([(AUTHOR.into(), author.into())].into());
        plan
    };
    let mut edited = by("forged");
    edited.spec.steps[0].name = "b".into();
    let ann = r#"{"username":"ann"}"#;
    for (change, author) in [
        (Change::Create { new: by("forged") }, ann),
        (
            Change::Update {
                old: by("bob"),
                new: by("forged"),
            },
            "bob",
        ),
        (
            Change::Update {
                old: by("bob"),
                new: edited,
            },
            ann,
        ),
    ] {
        assert_eq!(admit(&world, &change).unwrap()[0]["value"][AUTHOR], author);
    }
}

#[test]
fn the_user_who_aborts_a_run_is_recorded_and_cannot_be_replaced() {
    let run = |abort: bool, by: &str| {
        let metadata = json!({ "annotations": { ABORTED_BY: by } });
        let spec = json!({ "planRef": { "name": "shop" }, "mode": "Planned", "abort": abort });
        serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap()
    };
    let user = User {
        username: "ann".into(),
        ..User::default()
    };
    for (was_aborted, recorded) in [(false, "ann"), (true, "earlier")] {
        let change = Change::Update {
            old: run(was_aborted, "earlier"),
            new: run(true, "forged"),
        };
        let patch = admission::run(&change, &user, "", &Default::default()).unwrap();
        assert_eq!(patch[0]["value"][ABORTED_BY], recorded);
    }
}
