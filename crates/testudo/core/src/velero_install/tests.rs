use farshore_common::LocalRef;
use farshore_testudo_api::cluster::{ClusterSpec, VeleroInstall};
use serde_json::json;

use super::*;

const NOW: Timestamp = Timestamp::constant(3600, 0);

fn cluster() -> Cluster {
    let spec = ClusterSpec {
        velero_install: Some(VeleroInstall::default()),
        ..ClusterSpec::default()
    };
    let mut cluster = Cluster::new("east", spec);
    cluster.metadata.generation = Some(2);
    cluster
}

fn install(cluster: &mut Cluster) -> &mut VeleroInstall {
    cluster.spec.velero_install.get_or_insert_default()
}

fn job_status(how: &str, at: Timestamp) -> Value {
    json!({"conditions": [{"type": how, "status": "True", "reason": "Why", "lastTransitionTime": at}]})
}

/// A running installation of this Cluster, after a change.
fn installed(cluster: &Cluster, change: impl FnOnce(&mut Observed, &mut Parts)) -> Observed {
    let wanted = Manifests {
        cluster: "east",
        namespace: "velero",
        spec: cluster.spec.velero_install.as_ref().unwrap(),
    };
    let mut parts = Parts {
        has_namespace: true,
        account: wanted.account(),
        binding: wanted.binding(),
        job: wanted.crd_job(),
        ..Parts::default()
    };
    parts.job["status"] = job_status("Complete", Timestamp::UNIX_EPOCH);
    let mut seen = Observed {
        namespace: "velero".into(),
        server: wanted.server(),
        agents: wanted.node_agent(),
        has_crds: true,
        has_oadp: false,
        others: Vec::new(),
        parts: Seen::Absent,
    };
    seen.server["status"] = json!({"readyReplicas": 1});
    change(&mut seen, &mut parts);
    seen.parts = Seen::Present(parts);
    seen
}

/// The state, and the steps as `verb Kind`.
fn outcome(cluster: &Cluster, seen: &Observed) -> (State, String) {
    let decision = decide(cluster, Some(seen), None, NOW).unwrap();
    let steps = decision.steps.iter().map(|step| match step {
        Step::Create(manifest) => format!("create {}", text(&manifest["kind"])),
        Step::Apply(manifest) => format!("apply {}", text(&manifest["kind"])),
        Step::Delete(kind, _) => format!("delete {}", kind.kind),
    });
    (decision.state, steps.collect::<Vec<_>>().join(", "))
}

#[track_caller]
fn expect(change: impl FnOnce(&mut Observed, &mut Parts), state: State, steps: &str) {
    let seen = installed(&cluster(), change);
    assert_eq!(outcome(&cluster(), &seen), (state, steps.into()));
}

fn container(workload: &mut Value) -> &mut Value {
    &mut workload["spec"]["template"]["spec"]["containers"][0]
}

#[test]
fn the_crds_come_before_the_workloads() {
    let bare = |seen: &mut Observed| (seen.server, seen.agents) = (Value::Null, Value::Null);
    expect(
        |seen, parts| {
            bare(seen);
            *parts = Parts::default();
        },
        State::Installing,
        "create Namespace, apply ServiceAccount, apply ClusterRoleBinding, create Job",
    );
    expect(
        |seen, parts| {
            bare(seen);
            parts.job["status"] = Value::Null;
        },
        State::Installing,
        "",
    );
    expect(
        |seen, _| bare(seen),
        State::Installing,
        "apply Deployment, apply DaemonSet",
    );
    expect(|_, _| {}, State::UpToDate, "");
}

#[test]
fn what_the_user_added_stays_and_what_was_changed_is_reverted() {
    let limits = json!({"limits": {"memory": "1Gi"}});
    expect(
        |seen, _| container(&mut seen.server)["resources"] = limits,
        State::UpToDate,
        "",
    );
    expect(
        |seen, _| container(&mut seen.agents)["args"] = json!(["x"]),
        State::Installing,
        "apply DaemonSet",
    );
    expect(
        |seen, _| seen.has_crds = false,
        State::Installing,
        "delete Job",
    );
}

#[test]
fn nothing_is_restarted_while_something_runs() {
    let busy = |change: fn(&mut Observed, &mut Parts), state, steps| {
        let change = |seen: &mut Observed, parts: &mut Parts| {
            parts.running = vec!["Backup b".into()];
            change(seen, parts);
        };
        expect(change, state, steps);
    };
    const OLD: &str = "velero/velero:v1.17.2";
    busy(
        |_, parts| parts.job["metadata"]["annotations"] = Value::Null,
        State::WaitingForIdle,
        "",
    );
    busy(
        |seen, _| container(&mut seen.server)["image"] = json!(OLD),
        State::WaitingForIdle,
        "",
    );
    busy(
        |seen, _| seen.agents = Value::Null,
        State::Installing,
        "apply DaemonSet",
    );
    busy(
        |seen, _| seen.server = Value::Null,
        State::Installing,
        "apply Deployment",
    );
    for (phase, runs) in [
        ("", true),
        ("Queued", true),
        ("Finalizing", true),
        ("Failed", false),
        ("Deleting", false),
    ] {
        assert_eq!(
            is_running(&json!({"status": {"phase": phase}})),
            runs,
            "{phase}"
        );
    }
}

#[test]
fn nothing_is_downgraded() {
    for image in [
        "r:5000/velero:v1.18.2",
        "velero:v2.0.0@sha256:1",
        "r:5000/velero",
        "velero:latest",
    ] {
        expect(
            |seen, _| container(&mut seen.server)["image"] = json!(image),
            State::NewerVersion,
            "",
        );
        // The CRDs are newer, although the server is gone.
        let only_the_job = |seen: &mut Observed, parts: &mut Parts| {
            seen.server = Value::Null;
            container(&mut parts.job)["image"] = json!(image);
        };
        expect(only_the_job, State::NewerVersion, "");
    }
    let plugin = "/spec/template/spec/initContainers/0/image";
    expect(
        |seen, _| *seen.server.pointer_mut(plugin).unwrap() = json!("aws:v1.14.0"),
        State::NewerVersion,
        "",
    );

    let mut cluster = cluster();
    let seen = installed(&cluster, |seen, _| {
        container(&mut seen.server)["image"] = json!("velero:x")
    });
    let status = cluster.status.get_or_insert_default();
    status.observed_generation = Some(1);
    (status.velero_image, status.velero_version) =
        (Some("velero:x".into()), Some("v1.17.0".into()));
    assert_eq!(outcome(&cluster, &seen).1, "apply Deployment");
}

#[test]
fn the_velero_of_others_is_left_alone() {
    let changes: [fn(&mut Observed, &mut Parts); 5] = [
        |seen, _| seen.server["metadata"]["labels"] = json!({}),
        |seen, _| (seen.server, seen.agents["metadata"]["labels"]) = (Value::Null, json!({})),
        |seen, _| seen.others = vec![ObjectRef::new("Deployment", "backup", "velero")],
        |seen, _| seen.has_oadp = true,
        |_, parts| parts.other_owner = Some("twin".into()),
    ];
    for change in changes {
        let with_work_to_do = |seen: &mut Observed, parts: &mut Parts| {
            *parts = Parts::default();
            change(seen, parts);
        };
        expect(with_work_to_do, State::InstalledByOthers, "");
    }
    let mut renamed = installed(&cluster(), |_, _| {}).server;
    renamed["metadata"]["name"] = json!("backup-velero");
    assert!(runs_velero(&renamed) && !runs_velero(&json!({"metadata": {"name": "web"}})));
}

#[test]
fn a_field_that_is_ignored_installs_nothing() {
    let mut cluster = cluster();
    assert!(is_enabled(&cluster));
    cluster
        .status
        .get_or_insert_default()
        .velero_install_ignored = true;
    let decision = decide(&cluster, None, None, NOW).unwrap();
    assert_eq!(decision.state, State::NotEnabled);
}

#[test]
fn a_failed_job_is_kept_for_a_while_and_repeated() {
    expect(
        |_, parts| parts.job["status"] = job_status("Failed", NOW),
        State::Failed,
        "",
    );
    expect(
        |_, parts| parts.job["status"] = job_status("Failed", NOW - JOB_RETRY),
        State::Failed,
        "delete Job",
    );
}

#[test]
fn every_pod_uses_the_registry_and_its_credential() {
    let mut private = cluster();
    install(&mut private).image_registry = Some(" mirror.example/dr/ ".into());
    install(&mut private).registry_credential_secret_ref = Some(LocalRef {
        name: "pull".into(),
    });
    let seen = installed(&private, |_, parts| {
        parts.pull_secret = parts.account.clone()
    });
    for workload in [
        &seen.server,
        &seen.agents,
        &seen.parts.present().unwrap().job,
    ] {
        let pull_secrets = &workload["spec"]["template"]["spec"]["imagePullSecrets"];
        assert_eq!(*pull_secrets, json!([{"name": PULL_SECRET}]));
    }
    assert_eq!(
        images(&seen.server)
            .map(|(image, _)| image)
            .collect::<Vec<_>>(),
        [
            "mirror.example/dr/velero:v1.18.1",
            "mirror.example/dr/velero-plugin-for-aws:v1.13.2"
        ]
    );
    install(&mut private).registry_credential_secret_ref = None;
    assert_eq!(outcome(&private, &seen).1, "delete Secret, delete Job");
}

#[test]
fn a_job_that_admission_has_rewritten_is_not_repeated() {
    expect(
        |_, parts| container(&mut parts.job)["imagePullPolicy"] = json!("Never"),
        State::UpToDate,
        "",
    );
}
