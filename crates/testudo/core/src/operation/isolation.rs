//! The isolation of a drill. Its copy has production's Secrets, and a recovery point may hold an attacker's workloads.

use std::collections::BTreeMap;

use farshore_common::isolation::{NAME, POLICY, policy};
use serde_json::json;

use super::step::{Outcome, Step, wait};
use crate::velero_install::grant;

impl Step<'_> {
    /// Ends when the namespace is closed to all but those with these labels.
    pub(super) fn isolate(
        &mut self,
        namespace: &str,
        labels: &BTreeMap<String, String>,
    ) -> Outcome<()> {
        let (seen, cluster) = (self.seen, self.target.cluster);
        if seen.drill.isolated.contains(namespace) {
            return Ok(());
        }
        let peers = json!({"namespaceSelector": {"matchLabels": labels}});
        self.create(cluster, POLICY, policy(namespace, &json!(labels), &peers));
        wait(
            format!("creating NetworkPolicy {namespace}/{NAME} on {cluster}"),
            grant("testudo-access.yaml", cluster, &seen.drill.velero_namespace),
        )
    }
}
