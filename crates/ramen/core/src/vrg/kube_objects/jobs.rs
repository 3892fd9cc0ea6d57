//! Keeps the Jobs that must not run a second time out of a capture, with their pods. Velero itself skips only those that have
//! succeeded, and selects only by labels.

use farshore_common::converge::Write;
use farshore_common::object::{items, label, name, namespace, uid};
use farshore_common::once::must_not_repeat;
use serde_json::{Value, json};

use crate::kinds::JOB;

/// Kubernetes puts this on the pods of a Job, and on a Job that has no labels of its own.
const CONTROLLER_UID: &str = "batch.kubernetes.io/controller-uid";

/// Narrows the selectors of Backups. Returns the writes that must precede them.
pub fn exclude_jobs(backups: &mut [Value], jobs: &[Value]) -> Vec<Write> {
    let repeats = |job: &&Value| must_not_repeat(job) && job["status"]["completionTime"].is_null();
    let mut jobs = Vec::from_iter(jobs.iter().filter(repeats));
    if jobs.is_empty() {
        return Vec::new();
    }
    let uids = Vec::from_iter(jobs.iter().map(|job| uid(*job)));
    let others = json!({"key": CONTROLLER_UID, "operator": "NotIn", "values": uids});
    for backup in backups {
        let all = &mut backup["spec"]["labelSelector"]["matchExpressions"];
        *all = items(all).chain([&others]).cloned().collect();
    }
    jobs.retain(|job| label(*job, CONTROLLER_UID) != uid(*job));
    // Without a resourceVersion: the status of a running Job changes at any time.
    let labelled = |job: &Value| {
        let metadata = json!({"namespace": namespace(job), "name": name(job), "labels": {CONTROLLER_UID: uid(job)}});
        Write::Patch(JOB, json!({"metadata": metadata}))
    };
    jobs.into_iter().map(labelled).collect()
}
