//! What the operator tells Prometheus during the recorded life of an instance.

use std::collections::BTreeSet;

use farshore_lab::objects::{items, text};
use serde_json::Value;

use super::record::*;

fn gauge(chapter: Chapter, name: &str) -> Option<i64> {
    let series = format!("testudo_instance_{name}{{name=\"shop\"}} ");
    chapter
        .record()
        .metrics
        .lines()
        .find_map(|line| Some(line.strip_prefix(&series)?.parse().unwrap()))
}

fn second(time: &Value) -> i64 {
    text(time).parse::<jiff::Timestamp>().unwrap().as_second()
}

#[test]
fn the_rpo_is_the_age_of_the_last_backup_that_arrived_and_absent_without_a_standby() {
    for (chapter, last_success) in [
        (Idle, Initial),
        (Scheduled, Manual),
        (Policy, Policy),
        (NoStore, Reprotect),
    ] {
        let taken = second(&last_success.sync()["lastSuccess"]["backupTime"]);
        assert_eq!(
            gauge(chapter, "rpo_seconds"),
            Some(chapter.record().end.as_second() - taken),
            "{chapter:?}"
        );
    }
    assert_eq!(gauge(Failover, "rpo_seconds"), None);
}

#[test]
fn slower_runs_raise_the_worst_rpo_and_its_trend_in_status_and_metrics() {
    let runs = Vec::from_iter(items(&Policy.sync()["history"]));
    let worst = runs
        .windows(2)
        .map(|pair| second(&pair[1]["completionTime"]) - second(&pair[0]["backupTime"]))
        .max()
        .unwrap();
    let rpo = &Policy.left("hub", "DisasterInstance", "shop")["status"]["rpo"];
    assert!(
        rpo["worstSeconds"] == worst && rpo["trend"] == "Worsening",
        "{rpo}"
    );
    assert_eq!(gauge(Policy, "rpo_worst_seconds"), Some(worst));
    assert_eq!(
        [Manual, Policy, Reprotect].map(|chapter| gauge(chapter, "rpo_trend")),
        [None, Some(1), None]
    );
}

#[test]
fn an_instance_counts_as_unprotected_from_its_failover_to_its_reprotect() {
    assert_eq!(
        [Initial, Failover, Reprotect].map(|chapter| gauge(chapter, "protected")),
        [1, 0, 1].map(Some)
    );
    assert_eq!(gauge(Failover, "recoverable"), Some(0));
    let states = Failover
        .record()
        .metrics
        .lines()
        .filter(|line| line.starts_with("testudo_instance_state"));
    assert_eq!(
        Vec::from_iter(states),
        [r#"testudo_instance_state{name="shop",state="Active"} 1"#]
    );
}

#[test]
fn the_reference_names_the_metrics_that_an_instance_has() {
    let named = |text: &'static str| {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        BTreeSet::from_iter(words.filter(|word| word.starts_with("testudo_instance_")))
    };
    assert_eq!(
        named(&Policy.record().metrics),
        named(include_str!("../../../../../../docs/reference/metrics.md"))
    );
}
