//! What a user types on the hub, and what Testudo shows in return.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::application;
pub use crate::api::time;
use crate::api::{Api, holds, items, text};
use crate::layout::Cluster::{self, East, West};
pub use crate::shell::command;
use crate::shell::{self, progress, until};

pub const TESTUDO: &str = "/apis/testudo.softcdata.com/v1";
pub const VELERO: &str = "/apis/velero.io/v1/namespaces/velero";
pub const INSTANCE: &str = "disasterinstances/shop";
pub const SYNCS: [&str; 2] = ["datasyncs/dr-ds-shop", "resourcesyncs/dr-rs-shop"];

/// An object of the operator's namespace, as `<resource>/<name>`.
pub async fn object(name: &str) -> anyhow::Result<Value> {
    let hub = Api::new(East, "admin").await?;
    hub.get(&format!("{TESTUDO}/namespaces/disaster-system/{name}"))
        .await
}

/// When an operation, one of its steps or a sync's run began and ended.
pub fn period(status: &Value) -> anyhow::Result<Range<Timestamp>> {
    Ok(time(status, "/startTime")?..time(status, "/completionTime")?)
}

pub fn step(operation: &Value, name: &str) -> anyhow::Result<Range<Timestamp>> {
    let found = items(operation, "/status/steps")
        .iter()
        .find(|step| step["name"] == name);
    period(found.with_context(|| format!("the operation has no step {name}"))?)
}

/// Creates or changes the policies `data` and `resources`.
pub async fn apply_policies(schedule: &str) -> anyhow::Result<()> {
    for (name, type_) in [("data", "DataSync"), ("resources", "ResourceSync")] {
        let policy = json!({
            "apiVersion": "testudo.softcdata.com/v1", "kind": "DisasterPolicy",
            "metadata": {"name": name, "namespace": "disaster-system"},
            "spec": {"type": type_, "schedule": schedule, "state": "Enabled"},
        });
        command(&format!("kubectl apply -f - <<<'{policy}'")).await?;
    }
    Ok(())
}

pub async fn set_schedules(schedule: &str) -> anyhow::Result<()> {
    apply_policies(schedule).await?;
    let patch = json!({"spec": {"dataSyncPolicy": "data", "resourceSyncPolicy": "resources"}});
    let line = format!("kubectl -n disaster-system patch {INSTANCE} --type merge -p '{patch}'");
    command(&line).await.map(drop)
}

/// Creates an operation on the instance, and returns its name.
pub async fn create_operation(kind: &str) -> anyhow::Result<String> {
    create_with(kind, json!({})).await
}

async fn create_with(kind: &str, mut spec: Value) -> anyhow::Result<String> {
    progress(&format!("  $ operate {kind}"));
    (spec["instanceName"], spec["operationType"]) = ("shop".into(), kind.into());
    let operation = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "DisasterOperation",
        "metadata": {"generateName": format!("shop-{kind}-"), "namespace": "disaster-system"},
        "spec": spec,
    });
    shell::user(&format!(
        "kubectl create -o jsonpath={{.metadata.name}} -f - <<<'{operation}'"
    ))
    .await
}

pub async fn operate(kind: &str) -> anyhow::Result<Value> {
    operate_with(kind, json!({})).await
}

/// `spec` has further fields of the operation.
pub async fn operate_with(kind: &str, spec: Value) -> anyhow::Result<Value> {
    let name = create_with(kind, spec).await?;
    completed(&format!("disasteroperations/{name}")).await
}

pub async fn apply_operation(example: &str, name: &str) -> anyhow::Result<Value> {
    command(&format!("kubectl apply -f examples/testudo/{example}")).await?;
    completed(&format!("disasteroperations/{name}")).await
}

/// Follows an operation or a drill, step by step, and returns it when it has completed.
pub async fn completed(name: &str) -> anyhow::Result<Value> {
    let position = |object: &Value| {
        ["/status/state", "/status/currentStep"].map(|field| text(object, field).to_owned())
    };
    let mut last = position(&Value::Null);
    loop {
        let found = until(name, async || {
            let found = object(name).await?;
            ensure!(
                position(&found) != last,
                "{}",
                text(&found, "/status/message")
            );
            Ok(found)
        })
        .await?;
        last = position(&found);
        let ([state, step], message) = (&last, text(&found, "/status/message"));
        ensure!(state != "Failed", "{name} has failed: {message}");
        progress(&format!("    {state} {step}: {message}"));
        if state == "Completed" {
            return Ok(found);
        }
    }
}

/// Waits until the instance is protected and recoverable and no sync runs, and then checks that the standby is stopped.
pub async fn protected_on(primary: Cluster) -> anyhow::Result<()> {
    until("the instance to be protected", async || {
        if let Some(failure) = failed_run().await? {
            return Ok(Err(failure));
        }
        let instance = object(INSTANCE).await?;
        ensure!(
            holds(&instance, "Protected")
                && text(&instance, "/status/primaryCluster") == primary.name(),
            "{}",
            text(&instance, "/status/message")
        );
        let conditions = &instance["status"]["conditions"];
        ensure!(
            holds(&instance, "Recoverable"),
            "it is not Recoverable: {conditions}"
        );
        for name in SYNCS {
            let sync = object(name).await?;
            ensure!(
                sync["status"]["state"] == "Ready",
                "{name}: {}",
                text(&sync, "/status/message")
            );
        }
        Ok(Ok(()))
    })
    .await??;
    for name in SYNCS {
        let sync = object(name).await?;
        for condition in items(&sync, "/status/conditions") {
            let [kind, message] = ["/type", "/message"].map(|field| text(condition, field));
            progress(&format!("  {name} reports {kind}: {message}"));
        }
    }
    progress(&format!(
        "  ok  the instance is Protected and Recoverable, with {} as primary",
        primary.name()
    ));
    application::stopped(if primary == East { West } else { East }).await
}

/// Only the loss of west may fail a run. Otherwise a retry would hide a fault. Runs that ended before a `--from` do not count.
async fn failed_run() -> anyhow::Result<Option<anyhow::Error>> {
    let began = shell::now() - Duration::from_secs(shell::elapsed_seconds());
    for name in SYNCS {
        let sync = object(name).await?;
        for run in items(&sync, "/status/history") {
            let is_old = time(run, "/completionTime").is_ok_and(|end| end < began);
            if run["status"] == "Failed" && !is_old && !was_cut_off(run) {
                return Ok(Some(anyhow!("a run of {name} has failed: {run}")));
            }
        }
    }
    Ok(None)
}

fn was_cut_off(run: &Value) -> bool {
    run["sourceCluster"] == "west" && run["trigger"] == "Manual" && run["restoreName"].is_null()
}
