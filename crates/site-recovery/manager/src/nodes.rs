//! Whether nodes of the workload clusters still report.

use farshore_common::Seen;
use farshore_runtime::remote::{LOOK_LIMIT, look};
use k8s_openapi::api::core::v1::{Node, NodeCondition};
use kube::{Api, Client};

/// Whether a node reports: it is there, and its cluster says that it is Ready. None if the cluster did not answer.
pub async fn reports(client: &Client, name: &str) -> Option<bool> {
    let nodes: Api<Node> = Api::all(client.clone());
    match look(nodes.get_opt(name), LOOK_LIMIT).await {
        Seen::Unknown(_) => None,
        Seen::Absent => Some(false),
        Seen::Present(node) => {
            let conditions = node.status.and_then(|s| s.conditions).unwrap_or_default();
            let ready = |c: &NodeCondition| c.type_ == "Ready" && c.status == "True";
            Some(conditions.iter().any(ready))
        }
    }
}
