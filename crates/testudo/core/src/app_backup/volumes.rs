//! The PodVolumeBackups of a running Backup. Velero waits for each of them, and all other Backups wait for Velero.

use std::time::Duration;

use farshore_common::object::{label, phase, text};
use farshore_common::words;
use farshore_testudo_api::{names, velero};
use farshore_velero::errors::quote;
use jiff::Timestamp;
use serde_json::{Value, json};

/// How long no node agent may work for a Backup while other applications wait.
pub(super) const IDLE_LIMIT: Duration = Duration::from_mins(3);

/// Those of `all` that belong to a Backup.
pub(super) fn of<'a>(all: &'a [Value], backup: &str) -> Vec<&'a Value> {
    let backup = names::label(backup);
    all.iter()
        .filter(|copy| label(copy, velero::BACKUP_NAME) == backup)
        .collect()
}

fn has_not_begun(copy: &Value) -> bool {
    matches!(phase(copy), "" | "New" | "Accepted")
}

fn title(copy: &Value) -> String {
    let (spec, pod) = (&copy["spec"], &copy["spec"]["pod"]);
    format!(
        "volume {} of pod {}/{} on node {}",
        text(&spec["volume"]),
        text(&pod["namespace"]),
        text(&pod["name"]),
        text(&spec["node"])
    )
}

/// If copies are left and none has begun: since when, and which.
pub(super) fn idle(copies: &[&Value]) -> Option<(Timestamp, String)> {
    let mut left = copies.to_vec();
    left.retain(|copy| !velero::has_ended(phase(copy)));
    if left.is_empty() || !left.iter().all(|copy| has_not_begun(copy)) {
        return None;
    }
    let times = copies.iter().flat_map(|copy| {
        [
            &copy["metadata"]["creationTimestamp"],
            &copy["status"]["completionTimestamp"],
        ]
    });
    let since = times.filter_map(|at| text(at).parse().ok()).max()?;
    let why = format!(
        "no node agent began to copy {}, and other backups wait. Check the node and its node-agent pod",
        words::list_by(&left, |copy| title(copy))
    );
    Some((since, why))
}

/// The failed copies, then those of Velero's `errors` that do not repeat one of them. Velero's own do not name the volume.
pub(super) fn with_failures(copies: &[&Value], mut errors: Vec<String>) -> Vec<String> {
    let mut all = Vec::new();
    for copy in copies.iter().filter(|copy| phase(copy) == "Failed") {
        let message = text(&copy["status"]["message"]);
        errors.retain(|error| message.is_empty() || !error.ends_with(message));
        all.push(format!("{}: {}", title(copy), quote(message)));
    }
    all.extend(errors);
    all
}

/// The patch that ends a PodVolumeBackup of a Backup that is no longer wanted, if it needs one.
pub fn stop(copy: &Value) -> Option<Value> {
    if has_not_begun(copy) {
        // A cancellation needs the node agent, which may be the problem, and Velero 1.17.
        return Some(fail(copy, "Testudo stopped the backup"));
    }
    let cancels = !velero::has_ended(phase(copy)) && copy["spec"]["cancel"] != true;
    cancels
        .then(|| json!({"spec": {"cancel": true}}))
        .or_else(|| release(copy))
}

/// Velero 1.17 and 1.18 wait for a Canceled copy until their timeout, which is hours. This patch makes it a Failed one.
pub(super) fn release(copy: &Value) -> Option<Value> {
    let message = match text(&copy["status"]["message"]) {
        "" => "the copy was canceled",
        message => message,
    };
    (phase(copy) == "Canceled").then(|| fail(copy, message))
}

/// The patch that fails a PodVolumeBackup or PodVolumeRestore, unless a node agent has changed it meanwhile.
pub fn fail(copy: &Value, message: &str) -> Value {
    json!({
        "metadata": {"resourceVersion": copy["metadata"]["resourceVersion"]},
        "status": {"phase": "Failed", "message": message},
    })
}
