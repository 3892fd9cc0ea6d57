//! The metrics of failovers and drills that have ended.

use farshore_common::meta;
use farshore_runtime::metrics::{Figures, Labels, labels};
use farshore_testudo_api::operation::{OperationType, reason};
use farshore_testudo_api::{DisasterDrill, DisasterOperation};

pub(crate) fn export_metrics(
    operations: &[DisasterOperation],
    drills: &[DisasterDrill],
    figures: &mut Figures,
) {
    figures.gauge(
        "testudo_failover_end_timestamp_seconds",
        "When a failover, cancel or undo ended, with its result",
        operations.iter().filter_map(failover_end),
    );
    figures.gauge(
        "testudo_drill_end_timestamp_seconds",
        "When a drill completed or failed",
        drills.iter().filter_map(drill_end),
    );
}

fn subject(instance: Option<&str>, group: Option<&str>) -> Option<Labels> {
    let (kind, name) = match instance {
        Some(name) => ("DisasterInstance", name),
        None => ("DisasterGroup", group?),
    };
    Some(labels([("kind", kind), ("name", name)]))
}

fn failover_end(operation: &DisasterOperation) -> Option<(Labels, i64)> {
    let (spec, status) = (&operation.spec, operation.status.as_ref()?);
    // A cancel or an undo also settles a failed failover, by returning to the source.
    let chooses_a_cluster = matches!(
        spec.operation_type,
        OperationType::Failover
            | OperationType::Restore
            | OperationType::Cancel
            | OperationType::Undo
    );
    // A user has replaced it, so it has not failed by itself.
    let is_superseded = status.reason.as_deref() == Some(reason::SUPERSEDED_BY_NEW_OPERATION);
    if !chooses_a_cluster || is_superseded || !operation.has_ended() {
        return None;
    }
    // The alert on failed failovers covers restores too.
    let kind = match spec.operation_type {
        OperationType::Restore => OperationType::Failover,
        other => other,
    };
    let mut all = subject(spec.instance_name.as_deref(), spec.group_name.as_deref())?;
    all.extend(labels([
        ("operation", meta::name(&operation.metadata)),
        ("type", kind.as_str()),
        ("result", operation.state().as_str()),
    ]));
    Some((all, status.completion_time.as_ref()?.0.as_second()))
}

fn drill_end(drill: &DisasterDrill) -> Option<(Labels, i64)> {
    let (spec, status) = (&drill.spec, drill.status.as_ref()?);
    // The cleanup changes the state, but a drill that has failed keeps its reason.
    let result = if status.reason.is_some() {
        "Failed"
    } else {
        "Completed"
    };
    let mut all = subject(spec.instance_name.as_deref(), spec.group_name.as_deref())?;
    all.extend(labels([
        ("drill", meta::name(&drill.metadata)),
        ("result", result),
    ]));
    Some((all, status.completion_time.as_ref()?.0.as_second()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const TIME: &str = "1970-01-01T00:01:40Z";

    fn object<K: serde::de::DeserializeOwned>(kind: &str, spec: Value, status: Value) -> K {
        let object = json!({
            "apiVersion": "testudo.softcdata.com/v1", "kind": kind,
            "metadata": { "name": "one" }, "spec": spec, "status": status,
        });
        serde_json::from_value(object).unwrap()
    }

    fn samples(operations: &[DisasterOperation], drills: &[DisasterDrill]) -> Vec<String> {
        let mut figures = Figures::default();
        export_metrics(operations, drills, &mut figures);
        let text = figures.text();
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        lines.map(String::from).collect()
    }

    #[test]
    fn a_failover_reports_its_failure_unless_it_was_superseded() {
        let failed = |type_: &str, why: &str| -> DisasterOperation {
            let spec = json!({ "operationType": type_, "instanceName": "shop" });
            let status = json!({ "state": "Failed", "reason": why, "completionTime": TIME });
            object("DisasterOperation", spec, status)
        };
        let operations = [
            failed("failover", reason::STEP_FAILED),
            failed("failover", reason::SUPERSEDED_BY_NEW_OPERATION),
            failed("synconce", reason::SYNC_FAILED),
        ];
        assert_eq!(
            samples(&operations, &[]),
            [
                r#"testudo_failover_end_timestamp_seconds{kind="DisasterInstance",name="shop",operation="one",type="failover",result="Failed"} 100"#
            ]
        );
        let restore = failed("restore", reason::STEP_FAILED);
        assert_eq!(samples(&[restore], &[]), samples(&operations, &[]));
    }

    #[test]
    fn a_drill_keeps_its_result_after_its_cleanup() {
        let drill = |status: Value| -> DisasterDrill {
            object("DisasterDrill", json!({ "groupName": "all" }), status)
        };
        let drills = [
            drill(json!({ "state": "Executing" })),
            drill(json!({ "state": "CleanedUp", "completionTime": TIME })),
            drill(json!({ "state": "CleanedUp", "completionTime": TIME, "reason": "DrillFailed" })),
        ];
        assert_eq!(
            samples(&[], &drills),
            [
                r#"testudo_drill_end_timestamp_seconds{kind="DisasterGroup",name="all",drill="one",result="Completed"} 100"#,
                r#"testudo_drill_end_timestamp_seconds{kind="DisasterGroup",name="all",drill="one",result="Failed"} 100"#,
            ]
        );
    }
}
