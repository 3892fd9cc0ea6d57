//! Commands that run in a pod around its backup or after its restore.

use serde_json::{Value, json};

use crate::filter::hooks_for;
use crate::object::{Object, named};
use crate::process::Process;
use crate::results::Results;

/// The exec hooks of a pod. One in its annotations under `prefix` replaces those of the spec.
pub fn of(spec: &Value, pod: &Value, stage: &str, prefix: &str) -> Vec<Value> {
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

/// Runs hooks in order. Returns false if one failed that may not.
pub fn run(server: &Process, hooks: &[Value], pod: &Value, results: &mut Results) -> bool {
    hooks.iter().all(|hook| {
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
        if let Err(error) = &outcome {
            results.hooks_failed += 1;
            results.error(
                pod.namespace(),
                format!("Error executing hook in pod {}: {error}", pod.name()),
            );
        }
        outcome.is_ok() || hook["onError"] == "Continue"
    })
}
