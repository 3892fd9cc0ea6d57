//! What a pod says of itself.

use k8s_openapi::api::core::v1::Pod;

/// Whether a pod is Ready: its node reports, and its containers run and answer.
pub fn is_ready(pod: &Pod) -> bool {
    let conditions = pod
        .status
        .iter()
        .flat_map(|s| s.conditions.iter().flatten());
    conditions
        .into_iter()
        .any(|c| c.type_ == "Ready" && c.status == "True")
}
