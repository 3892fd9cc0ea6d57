//! The columns of what runs: pods, and the kinds that make them.

use serde_json::Value;

use super::Column;
use super::age::{human_duration, read, since};
use super::column::{flag, named, number, template, text, wide};
use super::fields::{
    count, field, job_status, join, labels, list, or_none, readiness_gates, ready_of, selector,
    size,
};
use super::pod::summary;

pub(super) fn pods() -> Vec<Column> {
    let mut columns = named([
        text("Ready", "Containers that are ready.", |o, now| {
            summary(o, now).ready.into()
        }),
        text("Status", "State of the pod in a word.", |o, now| {
            summary(o, now).status.into()
        }),
        text("Restarts", "Restarts of its containers.", |o, now| {
            summary(o, now).restarts.into()
        }),
    ]);
    columns.extend(wide([
        text("IP", "Address of the pod.", |o, _| {
            or_none(o, "/status/podIP")
        }),
        text("Node", "Node that it runs on.", |o, _| {
            or_none(o, "/spec/nodeName")
        }),
        text("Nominated Node", "Node that it preempts on.", |o, _| {
            or_none(o, "/status/nominatedNodeName")
        }),
        text("Readiness Gates", "Gates that are passed.", |o, _| {
            readiness_gates(o).into()
        }),
    ]));
    columns
}

pub(super) fn deployments() -> Vec<Column> {
    let mut columns = named([
        text("Ready", "Ready of wanted pods.", |o, _| {
            ready_of(o, "/status/readyReplicas").into()
        }),
        text("Up-to-date", "Pods of the newest template.", |o, _| {
            count(o, "/status/updatedReplicas").into()
        }),
        text("Available", "Pods that serve.", |o, _| {
            count(o, "/status/availableReplicas").into()
        }),
    ]);
    columns.extend(template());
    columns
}

pub(super) fn replica_sets() -> Vec<Column> {
    let mut columns = named([
        number("Desired", "Wanted pods.", |o, _| {
            count(o, "/spec/replicas").into()
        }),
        number("Current", "Existing pods.", |o, _| {
            count(o, "/status/replicas").into()
        }),
        number("Ready", "Ready pods.", |o, _| {
            count(o, "/status/readyReplicas").into()
        }),
    ]);
    columns.extend(template());
    columns
}

pub(super) fn daemon_sets() -> Vec<Column> {
    let mut columns = named([
        number("Desired", "Nodes that should run it.", |o, _| {
            count(o, "/status/desiredNumberScheduled").into()
        }),
        number("Current", "Nodes that run it.", |o, _| {
            count(o, "/status/currentNumberScheduled").into()
        }),
        number("Ready", "Nodes where it is ready.", |o, _| {
            count(o, "/status/numberReady").into()
        }),
        number("Up-to-date", "Nodes with the newest template.", |o, _| {
            count(o, "/status/updatedNumberScheduled").into()
        }),
        number("Available", "Nodes where it serves.", |o, _| {
            count(o, "/status/numberAvailable").into()
        }),
        text("Node Selector", "Nodes that it is meant for.", |o, _| {
            labels(o, "/spec/template/spec/nodeSelector").into()
        }),
    ]);
    columns.extend(template());
    columns
}

pub(super) fn stateful_sets() -> Vec<Column> {
    let mut columns = named([text("Ready", "Ready of wanted pods.", |o, _| {
        ready_of(o, "/status/readyReplicas").into()
    })]);
    columns.extend(template().into_iter().take(2));
    columns
}

pub(super) fn jobs() -> Vec<Column> {
    let mut columns = named([
        text("Status", "State of the job.", |o, _| job_status(o).into()),
        text("Completions", "Finished of wanted pods.", |o, _| {
            let done = count(o, "/status/succeeded");
            match o.pointer("/spec/completions").and_then(Value::as_i64) {
                Some(wanted) => format!("{done}/{wanted}").into(),
                None => match count(o, "/spec/parallelism") {
                    0 | 1 => format!("{done}/1").into(),
                    many => format!("{done}/1 of {many}").into(),
                },
            }
        }),
        text("Duration", "Time that it took so far.", |o, now| {
            let Some(start) = read(&o["status"]["startTime"]) else {
                return "".into();
            };
            let end = read(&o["status"]["completionTime"]).unwrap_or(now);
            human_duration(end.as_second() - start.as_second()).into()
        }),
    ]);
    columns.extend(template());
    columns
}

pub(super) fn cron_jobs() -> Vec<Column> {
    let mut columns = named([
        text("Schedule", "When it runs.", |o, _| {
            field(o, "/spec/schedule")
        }),
        text("Timezone", "Time zone of the schedule.", |o, _| {
            or_none(o, "/spec/timeZone")
        }),
        flag("Suspend", "Whether it is suspended.", |o, _| {
            match o["spec"]["suspend"] == true {
                true => "True".into(),
                false => "False".into(),
            }
        }),
        number("Active", "Running jobs.", |o, _| {
            size(o, "/status/active").into()
        }),
        text("Last Schedule", "Age of the last run.", |o, now| {
            match &o["status"]["lastScheduleTime"] {
                Value::Null => "<none>".into(),
                last => since(last, now).into(),
            }
        }),
    ]);
    const CONTAINERS: &str = "/spec/jobTemplate/spec/template/spec/containers";
    columns.extend(wide([
        text("Containers", "Containers of its jobs.", |o, _| {
            join(list(o, CONTAINERS), "/name").into()
        }),
        text("Images", "Images of its jobs.", |o, _| {
            join(list(o, CONTAINERS), "/image").into()
        }),
        text("Selector", "Pods that its jobs govern.", |o, _| {
            selector(o, "/spec/jobTemplate/spec/selector").into()
        }),
    ]));
    columns
}
