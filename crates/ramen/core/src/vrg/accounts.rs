//! Velero only adds to a ServiceAccount that exists, whatever its Restore's policy. So the operator updates a leftover itself.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::inventory::Rules;
use farshore_common::object::{items, resource_version, text};
use serde_json::{Value, json};

use crate::kinds::SECRET;

/// OpenShift annotates each ServiceAccount with a pull secret of its own cluster.
const OF_CLUSTER: &str = "openshift.io/";
/// It repeats the other fields, including the labels.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
const MOUNTS: &str = "automountServiceAccountToken";

/// A captured ServiceAccount.
#[derive(Clone, Debug, PartialEq)]
pub struct Account {
    /// The whole object.
    pub captured: Value,
    /// Whether a leftover also gets its settings, and not only its labels. Each site may have its own cloud role and registry.
    pub overwrites: bool,
}

impl Account {
    /// The merge patch that updates a leftover, if that differs. The leftover keeps its UID, and so its tokens.
    pub fn patch(&self, leftover: &Value) -> Option<Value> {
        let (captured, mut patch) = (&self.captured, Value::Null);
        for map in std::iter::once("labels").chain(self.overwrites.then_some("annotations")) {
            let (old, new) = (&leftover["metadata"][map], &captured["metadata"][map]);
            let both = [old, new].into_iter().filter_map(Value::as_object);
            for key in both.flat_map(|it| it.keys()) {
                if old[key] != new[key] && !key.starts_with(OF_CLUSTER) {
                    patch["metadata"][map][key] = new[key].clone();
                }
            }
        }
        let ((generated, old), (_, new)) = (pull_secrets(leftover), pull_secrets(captured));
        if self.overwrites && old != new {
            patch["imagePullSecrets"] = json!([new, generated].concat());
        }
        if self.overwrites && leftover[MOUNTS] != captured[MOUNTS] {
            patch[MOUNTS] = captured[MOUNTS].clone();
        }
        if patch.is_null() {
            return None;
        }
        patch["metadata"]["resourceVersion"] = json!(resource_version(leftover));
        Some(patch)
    }
}

/// What is compared of a ServiceAccount that is not overwritten.
pub(super) fn settings(account: &Value) -> Value {
    let all = account["metadata"]["annotations"]
        .as_object()
        .into_iter()
        .flatten();
    let own = all.filter(|(key, _)| !key.starts_with(OF_CLUSTER) && key.as_str() != LAST_APPLIED);
    let annotations: BTreeMap<&String, &Value> = own.collect();
    let (_, pulls) = pull_secrets(account);
    let pulls: BTreeSet<&str> = pulls.into_iter().map(|it| text(&it["name"])).collect();
    json!([annotations, pulls, account[MOUNTS]])
}

/// Those that its cluster has generated, and the others.
fn pull_secrets(account: &Value) -> (Vec<&Value>, Vec<&Value>) {
    let rules = Rules::built_in();
    let is_generated = |it: &&Value| rules.get(SECRET.plural).is_generated(text(&it["name"]));
    items(&account["imagePullSecrets"]).partition(is_generated)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(role: &str, pulls: [&str; 2]) -> Value {
        let annotations =
            json!({"role": role, "openshift.io/internal-registry-pull-secret-ref": pulls[1]});
        json!({
            "metadata": {"resourceVersion": "7", "labels": {role: "yes"}, "annotations": annotations},
            "imagePullSecrets": pulls.map(|name| json!({"name": name})),
        })
    }

    #[test]
    fn a_leftover_loses_what_the_capture_lacks_and_keeps_what_its_cluster_generated() {
        let leftover = account("old", ["quay", "web-dockercfg-east"]);
        let captured = Account {
            captured: account("new", ["ghcr", "web-dockercfg-west"]),
            overwrites: true,
        };
        let patch = json!({
            "metadata": {"resourceVersion": "7", "labels": {"old": null, "new": "yes"}, "annotations": {"role": "new"}},
            "imagePullSecrets": [{"name": "ghcr"}, {"name": "web-dockercfg-east"}],
        });
        assert_eq!(captured.patch(&leftover), Some(patch));
        let equal = account("new", ["ghcr", "web-dockercfg-east"]);
        assert_eq!(captured.patch(&equal), None);
        assert_eq!(settings(&equal), settings(&captured.captured));
    }

    #[test]
    fn without_overwriting_a_leftover_gets_only_the_labels() {
        let leftover = account("old", ["quay", "web-dockercfg-east"]);
        let captured = Account {
            captured: account("new", ["ghcr", "web-dockercfg-west"]),
            overwrites: false,
        };
        let patch =
            json!({"metadata": {"resourceVersion": "7", "labels": {"old": null, "new": "yes"}}});
        assert_eq!(captured.patch(&leftover), Some(patch));
    }
}
