//! The shared table of kinds, and what Testudo's credential may do with them on one cluster.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use farshore_common::external_dns;
use farshore_common::inventory::{Discovery, HeldField, Resource, Rules};
use farshore_common::isolation::publishes_host;
use farshore_common::object::text;
use farshore_common::text::shell;
use serde_json::Value;

/// The value of [`external_dns::CONTROLLER`] on a standby.
const UNPUBLISHED: &str = "testudo-standby";

/// The table of kinds. Its default is the built-in one: an empty one would hold nothing and leave nothing out.
#[derive(Clone, Debug)]
pub struct Table(pub Arc<Rules>);

impl Default for Table {
    fn default() -> Self {
        Self(Rules::built_in())
    }
}

impl Deref for Table {
    type Target = Rules;

    fn deref(&self) -> &Rules {
        &self.0
    }
}

impl Table {
    /// Whether a standby holds any objects of a resource.
    pub fn holds(&self, resource: &str) -> bool {
        let rule = self.get(resource);
        !rule.hold.is_empty()
            || resource == external_dns::DNS_ENDPOINTS
            || external_dns::is_source(resource, rule.class)
    }

    /// The fields that keep an object from acting on a standby, and from attracting clients to it.
    pub fn held_fields(&self, resource: &str, object: &Value) -> Vec<HeldField> {
        let rule = self.get(resource);
        let mut fields = rule.hold.clone();
        if external_dns::is_source(resource, rule.class)
            && external_dns::may_hold(object, UNPUBLISHED)
            && !(resource == "services" && is_internal(object))
        {
            let key = external_dns::CONTROLLER.replace('/', "~1");
            fields.push(HeldField {
                path: format!("/metadata/annotations/{key}"),
                value: UNPUBLISHED.into(),
            });
        }
        if resource == external_dns::DNS_ENDPOINTS && fields.is_empty() {
            fields.push(HeldField {
                path: "/spec/endpoints".into(),
                value: "[]".into(),
            });
        }
        fields
    }
}

/// Whether a Service has neither an outside address nor a host name. Most are so, and a failover need not patch them.
fn is_internal(service: &Value) -> bool {
    let annotations = service["metadata"]["annotations"].as_object();
    let mut keys = annotations.into_iter().flat_map(|all| all.keys());
    matches!(text(&service["spec"]["type"]), "" | "ClusterIP")
        && !keys.any(|key| publishes_host(key))
}

/// The kinds of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Served {
    pub discovery: Discovery,
    /// The kinds that [`Table::holds`] and that the credential may list and patch.
    pub holdable: Vec<Resource>,
    /// The other kinds that it holds, as `plural.group`.
    pub unholdable: BTreeSet<String>,
}

impl Served {
    /// The kind that an owner reference names, if the credential may list it.
    pub fn readable(&self, api_version: &str, kind: &str) -> Option<&Resource> {
        let group = api_version.split_once('/').unwrap_or_default().0;
        (self.discovery.readable.iter()).find(|it| it.group() == group && it.kind == kind)
    }
}

/// The command that grants these verbs on a resource in all namespaces.
pub(crate) fn grant_resource(cluster: &str, role: &str, verbs: &str, resource: &str) -> String {
    let kubectl = format!("kubectl --context {}", shell(cluster));
    format!(
        "{kubectl} create clusterrole {role} --verb={verbs} --resource={resource} && {kubectl} create clusterrolebinding {role} --clusterrole={role} --serviceaccount=testudo-access:testudo"
    )
}
