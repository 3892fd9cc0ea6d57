use farshore_common::migrate::open_text;
use serde_json::{Value, json};

use super::STEPS;

/// The status after the steps, if they change it. They must then leave it alone.
fn opened(kind: &str, status: Value) -> Option<Value> {
    let mut opened = open_text(STEPS, kind, &json!({ "status": status }).to_string())?;
    assert_eq!(open_text(STEPS, kind, &opened.to_string()), None);
    Some(opened["status"].take())
}

fn run(step: Value, task: Value) -> Value {
    let plan = json!({ "primary": { "name": "a" }, "recovery": { "name": "b" }, "steps": [step] });
    json!({ "plan": plan, "steps": [task] })
}

#[test]
fn a_new_object_is_left_alone() {
    for step in STEPS {
        let mut object = json!({ "metadata": {}, "spec": {} });
        (step.apply)(&mut object);
        assert_eq!(object, json!({ "metadata": {}, "spec": {} }));
    }
}

#[test]
fn a_test_keeps_its_rto_only_if_it_has_seen_its_guests() {
    let group = json!({ "name": "db", "protectionGroup": { "namespace": "dr", "name": "db" } });
    let task = json!({ "name": "test/db", "step": "db", "action": "Test", "stage": "Recover", "state": "Completed" });
    let without_rto = run(group, task);
    let mut status = without_rto.clone();
    status["rtoSeconds"] = 9.into();
    assert_eq!(opened("RecoveryRun", status.clone()), Some(without_rto));
    status["steps"][0]["guestsSeen"] = true.into();
    assert_eq!(opened("RecoveryRun", status), None);
}

#[test]
fn a_dns_step_gets_its_field_and_its_action_and_a_job_named_dns_does_not() {
    let task = json!({ "name": "dns/www", "action": "Job" });
    let mut status = run(json!({ "name": "www" }), task);
    status["dns"] = json!({ "www": { "name": "www.example.com" } });
    let found = opened("RecoveryRun", status).unwrap();
    assert_eq!(found["plan"]["steps"][0]["dns"]["name"], "www.example.com");
    assert_eq!(found["steps"][0]["action"], "Dns");

    let task = json!({ "name": "job/dns", "action": "Job" });
    let status = run(json!({ "name": "dns", "job": {} }), task);
    assert_eq!(opened("RecoveryRun", status), None);
}

#[test]
fn the_automatic_run_is_taken_from_the_message() {
    let message = "A failover of step db is due. Run: pgctl -n plans run status shop-auto-1";
    let started = json!({ "type": "Automatic", "reason": "RunStarted", "message": message });
    let found = opened("RecoveryPlan", json!({ "conditions": [started] }));
    assert_eq!(found.unwrap()["automaticRun"], "shop-auto-1");
    let current = json!({ "conditions": [started], "automaticRun": "other" });
    assert_eq!(opened("RecoveryPlan", current), None);
}
