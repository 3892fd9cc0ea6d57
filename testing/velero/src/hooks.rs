//! Commands that run in a pod around its backup or after its restore.

use serde_json::{Value, json};

use crate::filter::hooks_for;
use crate::object::{Object, named};
use crate::process::Process;
use crate::results::Results;

/// The exec hooks of a pod. One in its annotations under `prefix` replaces those of the spec.
pub fn of(spec: &Value, pod: &Value, stage: &str, prefix: &str) -> Vec<Value> {
    let has = |prefix: &str| {
        !pod.annotation(&format!("{prefix}.velero.io/command"))
            .is_empty()
    };
    // The oldest form of a pre hook names no stage.
    let prefix = if has(prefix) {
        prefix
    } else {
        prefix.trim_start_matches("pre.")
    };
    let annotation = |key| pod.annotation(&format!("{prefix}.velero.io/{key}"));
    if annotation("command").is_empty() {
        return hooks_for(spec, pod, stage)
            .into_iter()
            .filter_map(|hook| hook.get("exec").cloned())
            .collect();
    }
    vec![
        json!({"command": command(annotation("command")), "container": annotation("container"), "onError": annotation("on-error"), "waitTimeout": annotation("wait-timeout")}),
    ]
}

/// The command in an annotation: a JSON array, or a single word.
pub fn command(text: &str) -> Value {
    text.parse()
        .ok()
        .filter(Value::is_array)
        .unwrap_or_else(|| json!([text]))
}

pub fn container<'a>(hook: &'a Value, pod: &'a Value) -> &'a str {
    match hook.text("container") {
        "" => pod["spec"]["containers"][0].text("name"),
        name => name,
    }
}

/// Runs a hook and counts it.
pub fn run(
    server: &Process,
    hook: &Value,
    pod: &Value,
    results: &mut Results,
) -> Result<(), String> {
    let container = container(hook, pod);
    let outcome = if named(pod.list("spec.containers"), container).is_null() {
        Err(format!("no such container: {container:?}"))
    } else {
        match pod.phase() {
            "Succeeded" | "Failed" => Ok(()),
            "Running" => server.nodes.exec(
                pod.namespace(),
                pod.name(),
                container,
                &hook.texts("command"),
            ),
            _ => Err(format!("container {container:?} is not running")),
        }
    };
    results.hooks_attempted += 1;
    results.hooks_failed += usize::from(outcome.is_err());
    outcome
}

/// Velero documents `Fail` as the default, but stops only if the hook says so.
pub fn is_fatal(hook: &Value) -> bool {
    hook["onError"] == "Fail"
}
