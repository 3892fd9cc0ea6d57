//! Zones, and what they have installed on their sites.

use farshore_common::migrate::{Notice, Step};
use farshore_common::object::{items, true_condition};
use farshore_site_recovery_api::conditions::zone::{
    NOT_ACTIVATED, READY, REPLICATION_NETWORK_READY,
};
use farshore_site_recovery_api::zone::Throughput;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const THROUGHPUT: &str = "siterecovery.trilio.io/link-throughput";

/// Up to release 0.3.0, a zone kept `status.linkThroughput` as JSON in an annotation. A damaged one counts as not measured.
pub const LINK_THROUGHPUT: Step = Step {
    kind: "ProtectionZone",
    marks: &[THROUGHPUT],
    apply: |zone| {
        let annotations = zone.pointer_mut("/metadata/annotations");
        let Some(Value::String(text)) =
            annotations.and_then(|it| it.as_object_mut()?.remove(THROUGHPUT))
        else {
            return;
        };
        let measured: BTreeMap<String, Throughput> =
            serde_json::from_str(&text).unwrap_or_default();
        for (cluster, throughput) in measured {
            zone["status"]["linkThroughput"][cluster] = json!(throughput);
        }
    },
};

/// Release 0.1.0 stored `replicationNetwork` without effect, and did not have its condition.
pub const IGNORED_NETWORK: Notice = Notice {
    resource: "protectionzones",
    applies: |zone| {
        let mut conditions = items(&zone["status"]["conditions"]);
        items(&zone["spec"]["clusters"]).any(|it| it["replicationNetwork"]["cidr"].is_string())
            && match conditions.find(|it| it["type"] == REPLICATION_NETWORK_READY) {
                Some(found) => found["reason"] == NOT_ACTIVATED,
                None => true_condition(zone, READY).is_some(),
            }
    },
    text: "replicationNetwork has had no effect, and would move the replication link. Remove it, also in Git. You can set it again after the upgrade",
    blocks: true,
};

/// The `cidr` of a claimed cluster, if it must stay without effect. A claim without an epoch is of release 0.1.0, which ignored
/// the field. The claim then records that value, so that neither Git nor a rebuilt hub turns it on.
pub fn inactive_network(cidr: &str, claim_epoch: u32, recorded: Option<&str>) -> Option<String> {
    (claim_epoch == 0 || recorded == Some(cidr)).then(|| cidr.to_owned())
}

/// Whether this ClusterRole of the node agents is from release 0.3.0 or earlier, which had no Roles in the VMs' namespaces.
pub fn reads_every_secret(role: &Value) -> bool {
    let mut resources = items(&role["rules"]).flat_map(|rule| items(&rule["resources"]));
    resources.any(|it| it == "secrets")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_throughput_moves_into_the_status_unless_it_is_damaged() {
        let opened = |text: &str| {
            let mut zone = json!({"metadata": {"annotations": {THROUGHPUT: text}}});
            (LINK_THROUGHPUT.apply)(&mut zone);
            (LINK_THROUGHPUT.apply)(&mut zone);
            assert_eq!(zone["metadata"]["annotations"], json!({}));
            zone["status"].take()
        };
        let measured = json!({"east": {"bytesPerSecond": 5, "measuredAt": "2026-01-01T00:00:00Z"}});
        assert_eq!(
            opened(&measured.to_string()),
            json!({"linkThroughput": measured})
        );
        assert_eq!(opened("fast"), Value::Null);
    }

    #[test]
    fn only_a_network_that_was_ignored_stops_the_upgrade() {
        let blocks = |spec: &Value, type_: &str, reason: &str| {
            let conditions = [json!({"type": type_, "status": "True", "reason": reason})];
            (IGNORED_NETWORK.applies)(&json!({"spec": spec, "status": {"conditions": conditions}}))
        };
        let spec = json!({"clusters": [{"replicationNetwork": {"cidr": "192.0.2.0/24"}}]});
        assert!(blocks(&spec, READY, READY));
        assert!(blocks(&spec, REPLICATION_NETWORK_READY, NOT_ACTIVATED));
        assert!(!blocks(&spec, REPLICATION_NETWORK_READY, "InForce"));
        assert!(!blocks(&json!({}), READY, READY));
    }
}
