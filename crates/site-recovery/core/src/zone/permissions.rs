//! What the credential of a workload cluster must be allowed to do there.

use std::collections::BTreeSet;

use farshore_common::inventory::{Class, Rules};
use k8s_openapi::api::authorization::v1::ResourceRule;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The resources that a failover reads or writes.
const OF_FAILOVER: [&str; 10] = [
    "drbdresources",
    "jobs",
    "namespaces",
    "nodes",
    "persistentvolumeclaims",
    "pods",
    "protectiongroups",
    "secrets",
    "virtualmachineinstances",
    "virtualmachines",
];

/// The compared resources of which a zone also reads or writes single objects.
const USED_BY_NAME: [&str; 15] = [
    "clusterrolebindings",
    "clusterroles",
    "configmaps",
    "daemonsets",
    "deployments",
    "mutatingwebhookconfigurations",
    "network-attachment-definitions",
    "rolebindings",
    "roles",
    "serviceaccounts",
    "validatingwebhookconfigurations",
    "virtualmachineclusterinstancetypes",
    "virtualmachineclusterpreferences",
    "virtualmachineinstancetypes",
    "virtualmachinepreferences",
];

/// One verb on one resource, in all namespaces.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Permission {
    /// API group; empty for the core group.
    #[serde(default)]
    pub group: String,
    /// Plural resource.
    pub resource: String,
    /// Subresource, or empty.
    #[serde(default)]
    pub subresource: String,
    /// Verb.
    pub verb: String,
}

impl Permission {
    /// From a resource as roles name it: `drbdresources/status`.
    pub fn new(group: &str, resource: &str, verb: &str) -> Self {
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        Self {
            group: group.into(),
            resource: resource.into(),
            subresource: subresource.into(),
            verb: verb.into(),
        }
    }

    /// Whether a failover may need it. Any other that is missing is only reported, so that it holds up no failover.
    pub fn is_essential(&self) -> bool {
        OF_FAILOVER.contains(&self.resource.as_str())
            && self.subresource.is_empty()
            && self.verb != "watch"
    }

    /// Whether it only serves to compare or copy the objects around VMs. Nothing probes for it: a kind that may not be
    /// read changes no condition, and a copy that is refused is named.
    fn is_for_surroundings(&self) -> bool {
        match (&*self.resource, &*self.verb) {
            ("services" | "secrets" | "persistentvolumeclaims" | "virtualmachines" | "jobs", _) => {
                false
            }
            ("networkpolicies", verb) => !["list", "create"].contains(&verb),
            (resource, verb) if USED_BY_NAME.contains(&resource) => verb == "list",
            ("apiservices", _) => true,
            (resource, _) if resource.contains("admissionpolic") => true,
            (resource, _) => {
                let name = format!("{resource}.{}", self.group);
                let class = Rules::built_in().get(name.trim_end_matches('.')).class;
                class.is_compared() && class != Class::Unknown
            }
        }
    }

    /// Whether a rule allows this on every object.
    pub fn is_allowed_by(&self, rule: &ResourceRule) -> bool {
        let resource = match self.subresource.as_str() {
            "" => self.resource.clone(),
            sub => format!("{}/{sub}", self.resource),
        };
        let has = |list: &[String], wanted: &str| list.iter().any(|l| l == "*" || l == wanted);
        let of = |list: &'_ Option<Vec<String>>, wanted: &str| {
            list.as_deref().is_some_and(|l| has(l, wanted))
        };
        has(&rule.verbs, &self.verb)
            && of(&rule.api_groups, &self.group)
            && of(&rule.resources, &resource)
            && rule.resource_names.as_ref().is_none_or(Vec::is_empty)
    }
}

impl std::fmt::Display for Permission {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let group = if self.group.is_empty() {
            String::new()
        } else {
            format!(".{}", self.group)
        };
        let sub = if self.subresource.is_empty() {
            String::new()
        } else {
            format!("/{}", self.subresource)
        };
        write!(f, "{} {}{group}{sub}", self.verb, self.resource)
    }
}

/// What the roles among these manifests allow. Rules for objects of certain names are left out: they are no
/// permission on the resource. So is what only serves the surroundings of VMs.
pub fn of_roles(manifests: &[Value]) -> BTreeSet<Permission> {
    let texts = |rule: &Value, field: &str| -> Vec<String> {
        let all = rule[field].as_array().into_iter().flatten();
        all.filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let rules = manifests.iter().filter_map(|m| m["rules"].as_array());
    let mut allowed = BTreeSet::new();
    for rule in rules.flatten().filter(|r| r["resourceNames"].is_null()) {
        for group in texts(rule, "apiGroups") {
            for resource in texts(rule, "resources") {
                let verbs = texts(rule, "verbs");
                allowed.extend(
                    verbs
                        .iter()
                        .map(|verb| Permission::new(&group, &resource, verb)),
                );
            }
        }
    }
    allowed.retain(|it| !it.is_for_surroundings());
    allowed
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_permission_is_written_as_verb_and_resource() {
        let permission = Permission::new("siterecovery.trilio.io", "drbdresources/status", "patch");
        assert_eq!(
            permission.to_string(),
            "patch drbdresources.siterecovery.trilio.io/status"
        );
        assert_eq!(Permission::new("", "pods", "get").to_string(), "get pods");
    }

    #[test]
    fn a_rule_allows_what_it_names_unless_it_is_for_certain_objects() {
        let rule = |change: Value| -> ResourceRule {
            let mut rule =
                json!({"verbs": ["get"], "apiGroups": ["x"], "resources": ["ys/status"]});
            for (field, value) in change.as_object().unwrap() {
                rule[field] = value.clone();
            }
            serde_json::from_value(rule).unwrap()
        };
        let wanted = Permission::new("x", "ys/status", "get");
        for (change, allowed) in [
            (json!({}), true),
            (
                json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}),
                true,
            ),
            (json!({"resourceNames": []}), true),
            (json!({"resourceNames": ["z"]}), false),
            (json!({"resources": ["ys"]}), false),
            (json!({"apiGroups": [""]}), false),
            (json!({"verbs": ["list"]}), false),
        ] {
            assert_eq!(
                wanted.is_allowed_by(&rule(change.clone())),
                allowed,
                "{change}"
            );
        }
    }

    #[test]
    fn a_role_allows_each_verb_on_each_resource_but_not_what_is_for_certain_names() {
        let manifests = [
            json!({"kind": "ServiceAccount"}),
            json!({"kind": "ClusterRole", "rules": [
                {"apiGroups": [""], "resources": ["pods", "nodes"], "verbs": ["get", "list"]},
                {"apiGroups": ["x"], "resources": ["y"], "resourceNames": ["z"], "verbs": ["use"]},
            ]}),
        ];
        let allowed: Vec<String> = of_roles(&manifests)
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(
            allowed,
            ["get nodes", "list nodes", "get pods", "list pods"]
        );
    }
}
