//! The isolation of a drill of a point, which may hold an attacker's workloads.

use std::collections::BTreeMap;

use farshore_common::isolation::{NAME, POLICY, policy};
use serde_json::json;

use super::step::{Outcome, Step, wait};
use crate::velero_install::grant;

/// Resources that are not restored. Policies add up, so the application's own would open the namespace again. Further
/// networks know no policies.
pub(super) const LEFT_OUT: [&str; 7] = [
    "networkpolicies.networking.k8s.io",
    "ciliumnetworkpolicies.cilium.io",
    "networkpolicies.crd.projectcalico.org",
    "networkpolicies.projectcalico.org",
    "networkpolicies.crd.antrea.io",
    "network-attachment-definitions.k8s.cni.cncf.io",
    "userdefinednetworks.k8s.ovn.org",
];

/// Makes a namespace with these labels refuse pods that are privileged or on the host's network: no policy holds those.
pub(super) fn confine(labels: &mut BTreeMap<String, String>) {
    let level = labels
        .entry("pod-security.kubernetes.io/enforce".into())
        .or_default();
    if *level != "restricted" {
        *level = "baseline".into();
    }
}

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
