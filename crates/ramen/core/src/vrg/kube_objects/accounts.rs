//! Velero only adds to a ServiceAccount that exists, whatever its Restore's policy. So the operator updates a leftover itself.

use farshore_common::inventory::Rules;
use farshore_common::object::{items, resource_version, text};
use serde_json::{Value, json};

use crate::kinds::SECRET;

/// OpenShift annotates each ServiceAccount with a pull secret of its own cluster.
const OF_CLUSTER: &str = "openshift.io/";

/// A captured ServiceAccount.
#[derive(Clone, Debug, PartialEq)]
pub struct Account(pub Value);

impl Account {
    /// The merge patch that makes a leftover equal to it, if that differs. The leftover keeps its UID, and so its tokens.
    pub fn patch(&self, leftover: &Value) -> Option<Value> {
        let (captured, mut patch) = (&self.0, Value::Null);
        for map in ["labels", "annotations"] {
            let (old, new) = (&leftover["metadata"][map], &captured["metadata"][map]);
            let both = [old, new].into_iter().filter_map(Value::as_object);
            for key in both.flat_map(|it| it.keys()) {
                if old[key] != new[key] && !key.starts_with(OF_CLUSTER) {
                    patch["metadata"][map][key] = new[key].clone();
                }
            }
        }
        let ((generated, old), (_, new)) = (pull_secrets(leftover), pull_secrets(captured));
        if old != new {
            patch["imagePullSecrets"] = json!([new, generated].concat());
        }
        let mounts = "automountServiceAccountToken";
        if leftover[mounts] != captured[mounts] {
            patch[mounts] = captured[mounts].clone();
        }
        if patch.is_null() {
            return None;
        }
        patch["metadata"]["resourceVersion"] = json!(resource_version(leftover));
        Some(patch)
    }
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
        let captured = Account(account("new", ["ghcr", "web-dockercfg-west"]));
        let patch = json!({
            "metadata": {"resourceVersion": "7", "labels": {"old": null, "new": "yes"}, "annotations": {"role": "new"}},
            "imagePullSecrets": [{"name": "ghcr"}, {"name": "web-dockercfg-east"}],
        });
        assert_eq!(captured.patch(&leftover), Some(patch));
        let equal = account("new", ["ghcr", "web-dockercfg-east"]);
        assert_eq!(captured.patch(&equal), None);
    }
}
