//! The kinds that a cluster serves, and which of them a credential may list.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::Rules;
use crate::kind::SECRET;
use crate::object::{items, text};

/// A kind in its cluster's preferred version.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    pub api_version: String,
    pub kind: String,
    pub plural: String,
    pub is_namespaced: bool,
}

impl Resource {
    /// Empty for the core group.
    pub fn group(&self) -> &str {
        self.api_version.split_once('/').unwrap_or_default().0
    }

    /// As kubectl names it: `services`, `ingresses.networking.k8s.io`.
    pub fn name(&self) -> String {
        match self.group() {
            "" => self.plural.clone(),
            group => format!("{}.{group}", self.plural),
        }
    }

    /// Of these only the metadata is read, and no role is proposed for them.
    pub fn is_secret(&self) -> bool {
        self.api_version == SECRET.api_version && self.plural == SECRET.plural
    }
}

/// The kinds of a cluster that are compared.
#[derive(Clone, Debug, Default)]
pub struct Discovery {
    /// Those that the credential may list in all namespaces.
    pub readable: Vec<Resource>,
    /// The others. Nothing is known of their objects.
    pub unread: Vec<Resource>,
    /// The groups whose server did not report its kinds.
    pub stale_groups: BTreeSet<String>,
}

impl Discovery {
    /// The header `Accept` for the paths `/api` and `/apis`, with which each lists all its kinds.
    pub const ACCEPT: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

    /// The review that lists a credential's permissions. Asking first keeps refusals out of the audit log.
    pub fn review() -> Value {
        json!({
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SelfSubjectRulesReview",
            // No chart of ours binds a role there, so the answer holds for the whole cluster.
            "spec": {"namespace": "kube-node-lease"},
        })
    }

    /// Reads the responses to `/api`, `/apis` and [`Self::review`].
    pub fn new(rules: &Rules, documents: &[Value], review: &Value) -> Self {
        let mut all = Self::default();
        for group in documents.iter().flat_map(|it| items(&it["items"])) {
            let name = text(&group["metadata"]["name"]);
            if items(&group["versions"]).any(|version| version["freshness"] == "Stale") {
                all.stale_groups.insert(name.into());
                continue;
            }
            for resource in resources(name, group) {
                if !rules.get(&resource.name()).class.is_compared() {
                    continue;
                }
                if may_list(review, &resource) {
                    all.readable.push(resource);
                } else {
                    all.unread.push(resource);
                }
            }
        }
        all
    }

    /// Whether the cluster may have objects of a kind that were not read.
    pub fn is_unread(&self, group: &str, plural: &str) -> bool {
        let is_it = |it: &Resource| it.group() == group && it.plural == plural;
        self.stale_groups.contains(group) || self.unread.iter().any(is_it)
    }
}

/// The kinds of a group that can be listed and created. Discovery has the preferred version first.
fn resources(name: &str, group: &Value) -> Vec<Resource> {
    let mut all: Vec<Resource> = Vec::new();
    for version in items(&group["versions"]) {
        for resource in items(&version["resources"]) {
            let plural = text(&resource["resource"]);
            let has = |verb: &str| items(&resource["verbs"]).any(|it| it == verb);
            if has("list") && has("create") && all.iter().all(|it| it.plural != plural) {
                let api_version = format!("{name}/{}", text(&version["version"]));
                all.push(Resource {
                    api_version: api_version.trim_start_matches('/').into(),
                    kind: text(&resource["responseKind"]["kind"]).into(),
                    plural: plural.into(),
                    is_namespaced: resource["scope"] == "Namespaced",
                });
            }
        }
    }
    all
}

fn may_list(review: &Value, resource: &Resource) -> bool {
    let rules = &review["status"]["resourceRules"];
    crate::permissions::allows(rules, resource.group(), &resource.plural, "list")
}
