//! What belongs to an application, where a drill may go, and the order in a group.

use farshore_common::meta::name;
use farshore_testudo_api::operation::{
    DisasterOperation, NetworkIsolation, OperationState, StepName,
};
use jiff::Timestamp;
use serde_json::{Value, from_value, json};

use super::env::{OperationEnv, object};
use crate::application::{Application, WorkloadKind};
use crate::operation::{Action, drill_steps, levels};
use crate::typed;

#[test]
fn an_application_is_what_the_selector_selects_and_what_that_makes() {
    let meta = |name: &str, app: &str| json!({"namespace": "n", "name": name, "uid": name, "labels": {"app": app}});
    let mut job = json!({"metadata": meta("report-1", "none"), "spec": {"selector": {"matchLabels": {"app": "run"}}}});
    job["metadata"]["ownerReferences"] = json!([{"uid": "report"}]);
    let done = json!({"conditions": [{"type": "Complete", "status": "True"}]});
    let workloads = [
        (
            WorkloadKind::Deployment,
            json!({"metadata": meta("blog", "blog")}),
        ),
        (
            WorkloadKind::CronJob,
            json!({"metadata": meta("report", "shop")}),
        ),
        (WorkloadKind::Job, job),
        (
            WorkloadKind::Job,
            json!({"metadata": meta("migrate", "shop"), "status": done}),
        ),
    ];
    let pod = |name, app, phase: &str| json!({"metadata": meta(name, app), "spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}, "status": {"phase": phase}});
    let pods = [
        pod("a", "run", "Pending"),
        pod("b", "run", "Failed"),
        pod("c", "shop", "Running"),
        pod("d", "blog", "Running"),
    ];
    let mut application = Application::default();
    let selector = from_value(
        json!({"matchExpressions": [{"key": "app", "operator": "In", "values": ["shop"]}]}),
    )
    .unwrap();
    application.add(Some(&selector), &workloads, &pods.map(typed));
    let names: Vec<_> = application.running().map(ToString::to_string).collect();
    assert_eq!(names, ["CronJob n/report", "Job n/report-1"]);
    assert_eq!(application.pods, ["Pod n/a"]);
    assert_eq!(application.unmanaged_pods, ["Pod n/c"]);
}

#[test]
fn a_drill_goes_only_into_namespaces_of_its_own() {
    let instance = OperationEnv::protected().instance;
    let namespaces: Vec<_> = from_value(json!([
        {"name": "blog"},
        {"name": "mine", "labels": drill_steps::labelled("me")},
        {"name": "theirs", "labels": drill_steps::labelled("other")},
    ]))
    .unwrap();
    for (cluster, to, expected) in [
        ("west", "new", "allowed"),
        ("west", "mine", "allowed"),
        ("north", "shop", "allowed"),
        ("east", "new", "allowed"),
        ("east", "shop", "holds the application"),
        ("west", "shop", "holds the standby"),
        ("west", "blog", "not created by this drill"),
        ("west", "theirs", "not created by this drill"),
        ("west", "", "not a valid name"),
    ] {
        let drill = from_value(json!({"namespaceMapping": {"shop": to}})).unwrap();
        let said = drill_steps::validation_error(&instance, &drill, "me", cluster, &namespaces)
            .unwrap_or("allowed".into());
        assert!(said.contains(expected), "{cluster} {to}: {said}");
    }
}

#[test]
fn a_drill_is_isolated_before_it_restores_unless_it_opts_out() {
    for (isolation, is_isolated) in [(None, true), (Some(NetworkIsolation::None), false)] {
        let mut env = OperationEnv::protected();
        let drill = env.begin("drill", &[]);
        let config = env.operations[drill].spec.drill_config.as_mut();
        config.unwrap().network_isolation = isolation;
        env.until(|env| !env.restores.is_empty());
        assert_eq!(env.isolated.contains("copy"), is_isolated);
        let labels = json!(env.namespaces["west"][0].labels);
        let level = &labels["pod-security.kubernetes.io/enforce"];
        assert_eq!(level == "baseline", is_isolated);
        let left_out = &env.restores[0].spec.template.excluded_resources;
        let lacks_policies = left_out.contains(&"networkpolicies.networking.k8s.io".into());
        assert_eq!(lacks_policies, is_isolated);

        env.until_step(drill, StepName::ScaleUp);
        env.isolated.clear();
        env.settle();
        assert_eq!(env.isolated.contains("copy"), is_isolated);
        let message = env.status(drill).message.unwrap();
        assert_eq!(message.contains("can reach production"), !is_isolated);
    }
}

#[test]
fn a_copy_that_was_restored_without_isolation_is_not_started_as_isolated() {
    let mut env = OperationEnv::protected();
    let drill = env.begin("drill", &[]);
    let choose = |env: &mut OperationEnv, isolation| {
        let config = env.operations[drill].spec.drill_config.as_mut();
        config.unwrap().network_isolation = isolation;
    };
    choose(&mut env, Some(NetworkIsolation::None));
    env.until_step(drill, StepName::RestoreData);
    choose(&mut env, None);
    env.settle();
    let message = env.status(drill).message.unwrap();
    assert!(message.contains("restored without isolation"), "{message}");
}

/// The members that were begun together, in order, and how the whole ended.
fn waves(policy: Value, failing: &str) -> String {
    let mut seen = levels::Observed {
        standbys: Vec::new(),
        operation: object(
            "op",
            json!({"operationType": "failover", "groupName": "all"}),
        ),
        group: Some(object(
            "all",
            json!({"levels": [["a", "b", "c"], [], ["d"]], "policy": policy}),
        )),
        instances: Vec::new(),
        operations: Vec::new(),
    };
    let mut waves = Vec::new();
    for _ in 0..20 {
        let mut wave = String::new();
        // Twice: members at work must hold the others back.
        for _ in 0..2 {
            let decision = levels::decide(&seen, Timestamp::UNIX_EPOCH);
            seen.operation.status = Some(decision.status);
            for action in decision.actions {
                let Action::CreateOperation(mut child) = action else {
                    panic!("{action:?}")
                };
                child.metadata.owner_references = from_value(json!([{"uid": "op"}])).unwrap();
                wave += child.spec.instance_name.as_ref().unwrap();
                seen.operations.push(*child);
            }
        }
        waves.extend((!wave.is_empty()).then_some(wave));
        for DisasterOperation {
            metadata, status, ..
        } in &mut seen.operations
        {
            let state = if name(metadata) == failing {
                OperationState::Failed
            } else {
                OperationState::Completed
            };
            status.get_or_insert_default().state = Some(state);
        }
    }
    format!("{} {}", waves.join(" "), seen.operation.state())
}

#[test]
fn a_group_goes_level_by_level_within_its_parallelism_and_fail_policy() {
    assert_eq!(waves(json!({}), ""), "abc d Completed");
    assert_eq!(waves(json!({"parallelism": 2}), ""), "ab c d Completed");
    assert_eq!(waves(json!({"parallelism": 2}), "op-a"), "ab Failed");
    assert_eq!(
        waves(json!({"failPolicy": "Continue"}), "op-a"),
        "abc d Failed"
    );
}

#[test]
fn a_group_neither_crosses_its_members_nor_undoes_those_that_never_moved() {
    for (kind, expected) in [
        ("failover", "db would end on cluster east and shop on west"),
        (
            "undo",
            "nothing had to be done: shop on cluster east, db on cluster west",
        ),
    ] {
        let mut paused = OperationEnv::protected();
        paused.run("pause", &[]);
        let mut moved = super::reversed().instance;
        moved.metadata.name = Some("db".into());
        let mut seen = levels::Observed {
            standbys: Vec::new(),
            operation: object("op", json!({"operationType": kind, "groupName": "all"})),
            group: Some(object("all", json!({"levels": [["shop", "db"]]}))),
            instances: vec![paused.instance, moved],
            operations: Vec::new(),
        };
        for _ in 0..3 {
            seen.operation.status = Some(levels::decide(&seen, paused.now).status);
        }
        let said = seen.operation.status.unwrap().message.unwrap();
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn a_stateful_set_keeps_its_pvcs_while_it_is_held() {
    let read = |set: Value| {
        let mut application = Application::default();
        application.add(None, &[(WorkloadKind::StatefulSet, set)], &[]);
        application.workloads.remove(0)
    };
    let policy = "persistentVolumeClaimRetentionPolicy";
    let held = read(json!({"spec": {policy: {"whenScaled": "Delete"}}})).hold();
    assert_eq!(held["spec"][policy]["whenScaled"], "Retain");
    assert_eq!(
        read(held).release(1)["spec"][policy]["whenScaled"],
        "Delete"
    );
}

#[test]
fn a_pod_that_writes_to_a_protected_pvc_counts_whatever_its_labels() {
    let pod = |read_only: bool| json!({"spec": {"volumes": [{"name": "db", "persistentVolumeClaim": {"claimName": "db", "readOnly": read_only}}]}});
    let mut reader = pod(false);
    let mut sharer = reader.clone();
    reader["spec"]["containers"] = json!([{"volumeMounts": [{"name": "db", "readOnly": true}]}]);
    sharer["metadata"]["annotations"] = json!({"backup.velero.io/backup-volumes-excludes": "db"});
    let web = json!({"metadata": {"labels": {"app": "shop"}}, "spec": {"template": pod(false)}});
    let selector = from_value(json!({"matchLabels": {"app": "shop"}})).unwrap();
    let mut application = Application::default();
    application.add(
        Some(&selector),
        &[(WorkloadKind::Deployment, web)],
        &[pod(false), pod(true), reader, sharer].map(typed),
    );
    assert_eq!(application.unmanaged_pods.len(), 1);
}

#[test]
fn a_drill_that_gives_way_stops_its_own_restore() {
    let restore = |name| {
        object(
            name,
            json!({"cluster": "west", "backupSource": "b", "template": {}}),
        )
    };
    let seen = drill_steps::Observed {
        restores: vec![restore("own"), restore("of-another-member")],
        ..Default::default()
    };
    let stopped = |state: &str| {
        drill_steps::abandoned(
            &seen,
            &from_value(json!({"state": state, "dataRestoreName": "own"})).unwrap(),
        )
    };
    assert_eq!(stopped("Running"), []);
    assert_eq!(stopped("Failed"), [Action::DeleteRestore("own".into())]);
}
