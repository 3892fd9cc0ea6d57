//! Standbys that are not as they should be, and what an operation says of them.

use farshore_testudo_api::meta::labels;
use serde_json::{from_value, json};

use super::env::{OperationEnv, object, source_fenced};
use crate::operation::{expiry, levels};
use crate::settings::Settings;
use crate::typed;

#[test]
fn a_failover_removes_its_own_trafficless_pods_and_passes_those_of_others() {
    for (restore, stuck, switches, summary, left) in [
        ("foreign", false, &[][..], "Active west 0:3", 1),
        ("foreign", true, &["force"], "Active west 0:3", 1),
        ("own", false, &[], "Active west 0:3", 0),
        ("own", true, &[], "Protected east 3:0", 1),
        ("own", true, &["force"], "Active west 0:3", 0),
    ] {
        let mut env = OperationEnv::protected();
        env.syncs.data.status.history[0].restore_name = Some("own".into());
        let labels = json!({labels::TRAFFICLESS: "true", labels::TRAFFICLESS_RUN: restore});
        let pod =
            json!({"metadata": {"labels": labels, "deletionTimestamp": stuck.then_some(env.now)}});
        env.on("west").add(None, &[], &[typed(pod)]);
        env.run("failover", switches);
        assert_eq!(env.summary(), summary, "{restore} {stuck} {switches:?}");
        assert_eq!(env.on("west").trafficless_pods.len(), left);
    }
}

#[test]
fn volumes_of_different_backups_are_not_given_one_date() {
    let mut env = OperationEnv::protected();
    let newer =
        json!([{"namespace": "shop", "pvc": "db", "state": "Verified", "backupTime": env.now}]);
    env.syncs.data.status.volumes = from_value(newer).unwrap();
    env.on("west").claims.push("PVC shop/db".into());
    let said = env.run("failover", &["skipFinalSync"]).message.unwrap();
    assert!(
        said.contains("a later one replaced PVC shop/db") && !said.contains("Recovery point:"),
        "{said}"
    );
}

#[test]
fn a_group_says_which_member_may_still_run_on_the_source() {
    let mut env = OperationEnv::protected();
    env.down.insert("east");
    env.run("failover", &["force"]);
    let member = &mut env.operations[0].metadata;
    member.name = Some("op-shop".into());
    member.owner_references = from_value(json!([{"uid": "op"}])).unwrap();
    let mut seen = levels::Observed {
        standbys: Vec::new(),
        operation: object(
            "op",
            json!({"operationType": "failover", "groupName": "all"}),
        ),
        group: Some(object("all", json!({"levels": [["shop"]]}))),
        instances: Vec::new(),
        operations: env.operations,
    };
    for _ in 0..3 {
        seen.operation.status = Some(levels::decide(&seen, env.now).status);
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
    let mut env = OperationEnv::protected();
    env.run("synconce", &[]);
    env.run("failover", &[]);
    env.begin("synconce", &[]);
    let expire = |env: &OperationEnv| {
        [0, 1, 2].map(|n| expiry(&env.operations[n], &Settings::default()) > Some(env.now))
    };
    assert_eq!(expire(&env), [true, false, false]);
    env.operations[0].metadata.owner_references = from_value(json!([{"uid": "op"}])).unwrap();
    env.operations[1].metadata.generate_name = Some("failover-".into());
    assert_eq!(expire(&env), [false, true, false]);
}

#[test]
fn force_does_not_take_a_rebuilt_cluster_for_the_standby() {
    let mut env = OperationEnv::protected();
    env.down.insert("east");
    let later = env.now + jiff::SignedDuration::from_secs(1);
    env.config.status.get_or_insert_default().replaced_clusters =
        from_value(json!({"west": later})).unwrap();
    let said = env.run("failover", &["force"]).message.unwrap();
    assert!(
        said.contains("has not synced the complete application"),
        "{said}"
    );
}
