//! What an upgrade from an earlier release means for the objects that it has stored. The operators keep these rules
//! themselves, also under Helm. This only tells the user first.

use farshore_common::object::{self, items, label};
use farshore_ramen_core::fence;
use farshore_testudo_core::velero_install;
use serde_json::Value;

use crate::exit::Exit;
use crate::install::component::Component::{self, Ramen, SiteRecovery, Testudo};
use crate::install::release::Change;
use crate::install::site::Site;
use crate::rest;

const RELEASES: [&str; 3] = ["0.1.0", "0.2.0", "0.3.0"];

/// Something to say about the stored objects of a resource.
struct Rule {
    component: Component,
    resource: &'static str,
    applies: fn(&Value) -> bool,
    text: &'static str,
}

/// Fields that release 0.1.0 ignored, and that would disturb a running cluster.
const IGNORED: &[Rule] = &[
    Rule {
        component: SiteRecovery,
        resource: "protectionzones",
        applies: has_ignored_network,
        text: "replicationNetwork would move the replication link",
    },
    Rule {
        component: Testudo,
        resource: "clusters",
        applies: |it| {
            !it["spec"]["veleroInstall"].is_null()
                && rest::typed(it.clone()).is_ok_and(|it| !velero_install::is_enabled(&it))
        },
        text: "veleroInstall would install Velero",
    },
    Rule {
        component: Ramen,
        resource: "drclusters",
        applies: |it| {
            it["spec"]["clusterFence"] == "Fenced"
                && rest::typed(it.clone()).is_ok_and(|it| fence::is_inactive(&it))
        },
        text: "clusterFence would cut the cluster off from its storage",
    },
];

fn condition<'a>(object: &'a Value, type_: &str) -> Option<&'a Value> {
    items(&object["status"]["conditions"]).find(|it| it["type"] == type_)
}

/// Release 0.1.0 did not have the condition.
fn has_ignored_network(zone: &Value) -> bool {
    items(&zone["spec"]["clusters"]).any(|it| it["replicationNetwork"]["cidr"].is_string())
        && match condition(zone, "ReplicationNetworkReady") {
            Some(found) => found["reason"] == "NotActivated",
            None => object::true_condition(zone, "Ready").is_some(),
        }
}

/// Whether the change replaces the operator of an earlier release.
fn is_from_earlier(change: &Change) -> bool {
    change.details().any(|(_, it)| {
        let version = it
            .live
            .as_ref()
            .map(|live| label(live, "app.kubernetes.io/version"));
        it.manifest["kind"] == "Deployment" && version.is_some_and(|it| RELEASES.contains(&it))
    })
}

impl Rule {
    /// Its line, if it applies to one of the objects.
    fn line(&self, objects: &[Value]) -> Option<String> {
        const NAMED: usize = 5;
        let found = Vec::from_iter(objects.iter().filter(|it| (self.applies)(it)));
        let names = found.iter().take(NAMED).map(|it| object::path(*it));
        let mut names = Vec::from_iter(names).join(", ");
        if found.len() > NAMED {
            names = format!("{names} and {} more", found.len() - NAMED);
        }
        (!found.is_empty()).then(|| format!("\n  {} {names}: {}", self.resource, self.text))
    }
}

/// The lines of the rules that apply to these components' objects.
async fn lines(rules: &[Rule], components: &[Component], hub: &Site) -> kube::Result<String> {
    let (mut lines, mut listed, mut objects) = (String::new(), "", Vec::new());
    for rule in rules.iter().filter(|it| components.contains(&it.component)) {
        if listed != rule.resource {
            listed = rule.resource;
            let path = format!("/apis/{}/{listed}", rule.component.package().api);
            objects =
                rest::found(rest::list(&hub.cluster.client, &path).await)?.unwrap_or_default();
        }
        lines.extend(rule.line(&objects));
    }
    Ok(lines)
}

/// Refuses the upgrade while an ignored field is stored. Only reads.
pub(super) async fn review(changes: &[Change], hub: &Site) -> anyhow::Result<()> {
    let upgrades = changes.iter().filter(|it| is_from_earlier(it));
    let components = Vec::from_iter(upgrades.map(|it| it.target.component));
    let ignored = lines(IGNORED, &components, hub).await?;
    if !ignored.is_empty() {
        return Err(Exit::Refused.because(format!(
            "nothing was changed: these fields have had no effect since release 0.1.0:{ignored}\nRemove them, also in Git, and repeat this command. Then set those that you want again"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn said(rules: &[Rule], resource: &str, objects: &[Value]) -> String {
        let rules = rules.iter().filter(|it| it.resource == resource);
        String::from_iter(rules.filter_map(|it| it.line(objects)))
    }

    fn stored(spec: Value, conditions: &[(&str, &str)]) -> Value {
        let conditions = Value::from_iter(conditions.iter().map(|(type_, reason)| {
            json!({"type": type_, "status": "True", "reason": reason, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"})
        }));
        json!({"metadata": {"name": "east", "generation": 1}, "spec": spec, "status": {"conditions": conditions}})
    }

    #[test]
    fn only_a_field_that_was_ignored_stops_the_upgrade() {
        let asks = |resource, spec: &Value, conditions: &[(&str, &str)]| {
            said(IGNORED, resource, &[stored(spec.clone(), conditions)]).contains("east")
        };
        let zone = json!({"clusters": [{"replicationNetwork": {"cidr": "192.0.2.0/24"}}]});
        assert!(asks("protectionzones", &zone, &[("Ready", "Ready")]));
        assert!(asks(
            "protectionzones",
            &zone,
            &[("ReplicationNetworkReady", "NotActivated")]
        ));
        assert!(!asks(
            "protectionzones",
            &zone,
            &[("ReplicationNetworkReady", "InForce")]
        ));
        assert!(!asks("protectionzones", &json!({}), &[("Ready", "Ready")]));

        let cluster = json!({"veleroInstall": {}});
        assert!(asks("clusters", &cluster, &[]));
        assert!(asks(
            "clusters",
            &cluster,
            &[("VeleroManaged", "NotEnabled")]
        ));
        assert!(!asks(
            "clusters",
            &cluster,
            &[("VeleroManaged", "UpToDate")]
        ));
        assert!(!asks("clusters", &json!({}), &[]));

        let fenced = json!({"s3ProfileName": "east", "clusterFence": "Fenced"});
        assert!(asks(
            "drclusters",
            &fenced,
            &[("Fenced", "FenceError"), ("Clean", "Clean")]
        ));
        assert!(!asks(
            "drclusters",
            &fenced,
            &[("Fenced", "Fenced"), ("Clean", "Fenced")]
        ));
    }
}
