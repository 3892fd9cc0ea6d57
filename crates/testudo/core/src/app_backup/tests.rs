use super::*;
use crate::typed;

fn minute(n: i64) -> Timestamp {
    Timestamp::from_second(n * 60).unwrap()
}

fn asked() -> Observed {
    let app = json!({"metadata": {"name": "a", "uid": "u"}, "spec": {
        "cluster": "east", "timeout": "30m", "template": {"includedNamespaces": ["shop"]},
        "action": {"type": "Backup", "requestAt": "1970-01-01T00:00:00.5Z"},
    }});
    Observed {
        app: serde_json::from_value(app).unwrap(),
        backlog: None,
        policy: None,
        backups: Seen::Present(Vec::new()),
        schedule: Seen::Absent,
        obstacle: None,
        settings: Settings::default(),
        velero_namespace: "velero".into(),
        volumes: Vec::new(),
        uploads: Vec::new(),
        results: BTreeMap::new(),
        others_wait: false,
        pods: None,
    }
}

impl Observed {
    /// Decides, and keeps the status as an API server would.
    fn at(&mut self, n: i64) -> Vec<Step> {
        let decision = decide(self, minute(n));
        self.app.status = serde_json::from_value(json!(decision.status)).unwrap();
        decision.steps
    }

    fn velero_says(&mut self, status: Value) {
        let backup = json!({"metadata": {"name": "bak-a-0"}, "status": status});
        self.backups = Seen::Present(vec![serde_json::from_value(backup).unwrap()]);
    }

    fn phase(&self) -> &str {
        &self.app.record("bak-a-0").unwrap().phase
    }
}

#[test]
fn a_backup_is_created_until_it_is_seen_and_never_after() {
    let mut seen = asked();
    assert!(matches!(seen.at(0)[..], [Step::Create(_)]));
    assert!(matches!(seen.at(1)[..], [Step::Create(_)]));
    seen.velero_says(json!({"phase": "Completed"}));
    assert_eq!(seen.at(2), []);
    seen.backups = Seen::Present(Vec::new());
    assert_eq!((seen.at(3), seen.at(4)), (vec![], vec![]));
}

#[test]
fn the_queue_does_not_count_and_an_unknown_phase_runs_into_the_timeout() {
    let mut seen = asked();
    seen.at(0);
    seen.velero_says(json!({"phase": "Queued"}));
    assert_eq!(seen.at(50), []);
    seen.velero_says(json!({"phase": "Pondering", "startTimestamp": minute(50)}));
    assert_eq!(seen.at(79), []);
    assert_eq!(seen.at(80), [Step::CancelVolumes("bak-a-0".into())]);
    seen.velero_says(json!({"phase": "Completed"}));
    assert!(matches!(seen.at(81)[..], [Step::Delete(_)]));
    assert_eq!(seen.phase(), TIMED_OUT);
}

#[test]
fn a_silent_cluster_has_not_lost_the_backup_but_is_not_awaited_for_ever() {
    let mut seen = asked();
    seen.at(0);
    seen.velero_says(json!({"phase": "InProgress"}));
    seen.at(1);
    seen.backups = Seen::Unknown("no answer".into());
    assert_eq!((seen.at(15), seen.at(24)), (vec![], vec![]));
    assert_eq!(seen.phase(), "InProgress");
    seen.at(25);
    assert_eq!(seen.phase(), TIMED_OUT);
}

#[test]
fn a_request_for_one_cluster_is_not_carried_out_on_the_next() {
    let mut seen = asked();
    seen.at(0);
    seen.app.spec.cluster = "west".into();
    assert_eq!((seen.at(1), seen.phase()), (vec![], CANCELED));
}

#[test]
fn a_template_that_would_do_harm_does_not_reach_velero() {
    let (mut everything, mut months) = (asked(), asked());
    everything.app.spec.template.included_namespaces.clear();
    months.app.spec.template.ttl = Some("1mo".into());
    for mut seen in [everything, months] {
        assert_eq!((seen.at(0), seen.phase()), (vec![], "FailedValidation"));
    }
}

/// An AppBackup with the schedule `@every 1h` and this status.
fn hourly(status: Value) -> Observed {
    let mut seen = asked();
    (seen.app.spec.action, seen.app.spec.schedule) = (None, "@every 1h".into());
    seen.app.metadata.generation = Some(1);
    seen.app.status = serde_json::from_value(status).unwrap();
    seen
}

#[test]
fn days_reach_velero_as_hours_also_if_a_release_has_refused_them() {
    let message = r#""30d" in spec.template is not a duration"#;
    let refused = json!({"status": "Failed", "reason": "InvalidSpec", "message": message});
    for status in [Value::Null, refused] {
        let mut seen = hourly(status);
        seen.app.spec.schedule = "@every 1d".into();
        seen.app.spec.template.ttl = Some("30d".into());
        let steps = seen.at(0);
        let [Step::Schedule(sent)] = &steps[..] else {
            panic!("{steps:?}")
        };
        let spec = &json!(sent)["spec"];
        assert_eq!(spec["schedule"], "@every 24h");
        assert_eq!(spec["template"]["ttl"], "720h");
    }
}

#[test]
fn a_schedule_starts_once_another_invalid_field_is_corrected() {
    let mut seen = hourly(Value::Null);
    seen.app.spec.template.ttl = Some("1mo".into());
    assert_eq!(seen.at(0), []);
    seen.app.spec.template.ttl = None;
    assert!(matches!(seen.at(1)[..], [Step::Schedule(_)]));
}

/// A backup that Velero has begun, of a pod with hooks in the spec, one with hooks in its annotations, and one without any.
fn with_hooks() -> Observed {
    let mut seen = asked();
    let exec = |flag| json!([{"exec": {"command": ["fsfreeze", flag, "/my data"]}}]);
    seen.app.spec.template.hooks = Some(json!({"resources": [
        {"labelSelector": {"matchLabels": {"app": "db"}}, "pre": exec("-f"), "post": exec("-u")},
    ]}));
    let pod = |name: &str, annotations: Value| {
        json!({
            "metadata": {"namespace": "shop", "name": name, "labels": {"app": name}, "annotations": annotations},
            "spec": {"containers": [{"name": "main"}]}, "status": {"phase": "Running"},
        })
    };
    let annotated = json!({
        "hook.backup.velero.io/command": "lock",
        "post.hook.backup.velero.io/command": r#"["unlock", "-a"]"#,
        "post.hook.backup.velero.io/container": "side",
    });
    seen.pods = Some(typed([
        pod("db", json!({})),
        pod("kv", annotated),
        pod("web", json!({})),
    ]));
    seen.at(0);
    seen.begun(json!({"phase": "InProgress"}));
    seen
}

impl Observed {
    fn begun(&mut self, mut status: Value) {
        status["startTimestamp"] = json!(minute(0));
        status["progress"] = json!({"totalItems": 3});
        let backup = json!({"metadata": {"name": "bak-a-0"}, "spec": self.app.spec.template, "status": status});
        self.backups = Seen::Present(vec![serde_json::from_value(backup).unwrap()]);
    }

    fn frozen(&self, n: i64) -> Option<String> {
        decide(self, minute(n)).status.frozen_pods
    }

    fn message(&self) -> &str {
        self.app
            .record("bak-a-0")
            .unwrap()
            .message
            .as_ref()
            .unwrap()
    }
}

#[test]
fn pods_may_be_frozen_unless_velero_has_run_all_hooks() {
    let ran = |attempted, failed| json!({"hooksAttempted": attempted, "hooksFailed": failed});
    for (phase, hooks, frozen) in [
        ("InProgress", Value::Null, false),
        ("Completed", ran(4, 0), false),
        ("PartiallyFailed", ran(4, 0), false),
        ("PartiallyFailed", ran(4, 1), true),
        ("PartiallyFailed", ran(3, 0), true),
        ("Failed", Value::Null, true),
    ] {
        let mut seen = with_hooks();
        seen.begun(json!({"phase": phase, "hookStatus": hooks}));
        assert_eq!(seen.frozen(1).is_some(), frozen, "{phase} {hooks}");
    }
    let mut seen = with_hooks();
    seen.velero_says(json!({"phase": "Failed", "startTimestamp": minute(0)}));
    assert_eq!(seen.frozen(1), None, "it failed before its first object");
}

#[test]
fn each_frozen_pod_is_named_without_its_post_hook_until_it_is_replaced() {
    let mut seen = with_hooks();
    seen.begun(json!({"phase": "Failed"}));
    seen.app.spec.template.hooks = None;
    seen.at(1);
    let frozen = seen.frozen(2).unwrap();
    assert!(frozen.starts_with("Pod shop/db, shop/kv on cluster east may still be frozen"));
    assert!(frozen.ends_with(
        "Run: kubectl --context east -n shop get pod kv -o 'jsonpath={.metadata.annotations.post\\.hook\\.backup\\.velero\\.io/command}'; \
         kubectl --context east -n velero get backups.velero.io bak-a-0 -o 'jsonpath={.spec.hooks}'"
    ));
    assert!(!frozen.contains("fsfreeze") && !frozen.contains("unlock"));
    assert!(seen.message().ends_with(&frozen));
    for pod in seen.pods.iter_mut().flatten() {
        pod.metadata.creation_timestamp = typed(minute(2));
    }
    assert_eq!(seen.frozen(3), None);
}

#[test]
fn a_backup_that_timed_out_may_still_run_its_post_hooks() {
    let mut seen = with_hooks();
    seen.at(30);
    assert_eq!(seen.phase(), TIMED_OUT);
    assert!(seen.frozen(30).is_some());
    seen.begun(json!({"phase": "PartiallyFailed", "hookStatus": {"hooksAttempted": 4}}));
    assert_eq!(seen.frozen(31), None);
}

fn copy(phase: &str, message: &str) -> Value {
    json!({
        "metadata": {"name": "copy", "creationTimestamp": minute(0), "labels": {velero::BACKUP_NAME: "bak-a-0"}},
        "spec": {"node": "n1", "pod": {"namespace": "shop", "name": "db"}, "volume": "data"},
        "status": {"phase": phase, "message": message},
    })
}

#[test]
fn a_failed_backup_names_its_volumes_and_quotes_the_other_errors() {
    let mut seen = asked();
    seen.at(0);
    seen.velero_namespace = "openshift-adp".into();
    seen.begun(json!({"phase": "PartiallyFailed", "errors": 2}));
    seen.volumes = vec![copy("Failed", "disk error")];
    let errors = json!({"errors": {"velero": [" message: /pod volume backup failed: disk error", " message: /no list"]}});
    seen.results.insert("bak-a-0".into(), Seen::Present(errors));
    seen.at(1);
    assert_eq!(
        seen.message(),
        "Backup openshift-adp/bak-a-0 (cluster east) is PartiallyFailed: volume data of pod shop/db on node n1: disk error; \
         message: /no list. Run: velero --kubecontext east -n openshift-adp backup describe bak-a-0 --details"
    );
}

#[test]
fn a_backup_that_no_agent_works_for_makes_way_for_other_applications() {
    for (phase, others_wait, ends) in [
        ("", true, true),
        ("", false, false),
        ("InProgress", true, false),
    ] {
        let mut seen = asked();
        seen.at(0);
        seen.begun(json!({"phase": "InProgress"}));
        (seen.volumes, seen.others_wait) = (vec![copy(phase, "")], others_wait);
        assert_eq!(seen.at(2), []);
        assert_eq!(seen.at(3).len(), usize::from(ends));
        assert!(!ends || seen.message().contains("pod shop/db on node n1"));
    }
}

#[test]
fn nothing_is_left_in_a_state_that_blocks_velero() {
    let mut seen = asked();
    seen.at(0);
    seen.begun(json!({"phase": "InProgress"}));
    seen.volumes = vec![copy("Canceled", "expose error")];
    let failed = json!({"phase": "Failed", "message": "expose error"});
    assert!(matches!(&seen.at(1)[..], [Step::PatchVolume(_, patch)] if patch["status"] == failed));

    let stop = |phase| volumes::stop(&copy(phase, "")).unwrap_or_default();
    assert_eq!(stop("New")["status"]["phase"], "Failed");
    assert_eq!(stop("InProgress"), json!({"spec": {"cancel": true}}));
    assert_eq!(stop("Completed"), Value::Null);

    for (phase, deleted) in [("Queued", true), ("ReadyToStart", false)] {
        seen.velero_says(json!({"phase": phase}));
        let removal = seen.backup("bak-a-0").unwrap().removal();
        assert_eq!(matches!(removal, Step::Withdraw(..)), deleted);
    }
}

fn copied(done: i64) -> Value {
    let mut copy = copy("InProgress", "");
    copy["status"]["progress"] = json!({"bytesDone": done, "totalBytes": 1000});
    copy
}

#[test]
fn a_default_timeout_counts_from_the_last_progress_of_the_backup_or_of_its_queue() {
    for (timeout, phase, ends) in [
        (None, "InProgress", 420),
        (Some("120m"), "InProgress", 420),
        (Some("3h"), "InProgress", 180),
        (None, "Queued", 420),
        (None, "WaitingForPluginOperations", 420),
    ] {
        let mut seen = asked();
        seen.app.spec.timeout = timeout.map(Into::into);
        seen.at(0);
        seen.begun(json!({"phase": phase}));
        let ended = (10..600).step_by(10).find(|&n| {
            let copy = copied(n.min(300));
            seen.backlog.insert(Backlog::default()).count(&copy);
            if phase == "InProgress" {
                seen.volumes = vec![copy];
            } else if phase != "Queued" {
                seen.uploads = vec![copy];
            }
            seen.at(n);
            seen.phase() == TIMED_OUT
        });
        assert_eq!(ended, Some(ends), "{timeout:?} {phase}");
    }
}

#[test]
fn a_copy_that_its_agent_does_not_cancel_is_failed() {
    let mut seen = asked();
    seen.at(0);
    seen.begun(json!({"phase": "InProgress"}));
    seen.volumes = vec![copied(1)];
    assert!(matches!(seen.at(30)[..], [Step::CancelVolumes(_)]));
    assert!(matches!(seen.at(33)[..], [_, Step::PatchVolume(..)]));
}
