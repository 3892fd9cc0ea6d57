use super::*;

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
        policy: None,
        backups: Seen::Present(Vec::new()),
        schedule: Seen::Absent,
        obstacle: None,
        settings: Settings::default(),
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
    let (mut everything, mut days) = (asked(), asked());
    everything.app.spec.template.included_namespaces.clear();
    days.app.spec.template.ttl = Some("30d".into());
    for mut seen in [everything, days] {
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

fn assert_off(seen: &mut Observed, edit: &str) {
    assert_eq!((seen.at(0), seen.at(1)), (vec![], vec![]));
    let status = seen.app.status.clone().unwrap();
    assert_eq!(status.reason.as_deref(), Some("InvalidSpec"));
    assert!(status.message.unwrap().contains(edit));
}

#[test]
fn a_schedule_that_was_invalid_before_the_upgrade_stays_off_until_an_edit() {
    let message = r#"schedule "@every 1h" is no five-field cron expression (Invalid pattern); write it like "*/15 * * * *""#;
    let mut seen = hourly(json!({"status": "Failed", "reason": "InvalidSpec", "message": message}));
    assert_off(&mut seen, "spec of AppBackup a");
    seen.app.metadata.generation = Some(2);
    assert!(matches!(seen.at(2)[..], [Step::Schedule(_)]));
}

#[test]
fn the_schedule_of_a_policy_stays_off_until_the_policy_is_edited() {
    let mut seen = hourly(Value::Null);
    seen.app.spec.disaster_policy = Some("p".into());
    seen.policy = serde_json::from_value(json!({
        "metadata": {"name": "p", "generation": 1},
        "spec": {"type": "AutoBackup", "state": "Enabled", "schedule": "@midnight"},
        "status": {"reason": "InvalidSchedule", "observedGeneration": 1},
    }))
    .unwrap();
    assert_off(&mut seen, "spec of DisasterPolicy p");
    seen.policy.as_mut().unwrap().metadata.generation = Some(2);
    assert!(matches!(seen.at(2)[..], [Step::Schedule(_)]));
}

#[test]
fn a_schedule_starts_once_another_invalid_field_is_corrected() {
    let mut seen = hourly(Value::Null);
    seen.app.spec.template.ttl = Some("30d".into());
    assert_eq!(seen.at(0), []);
    seen.app.spec.template.ttl = None;
    assert!(matches!(seen.at(1)[..], [Step::Schedule(_)]));
}
