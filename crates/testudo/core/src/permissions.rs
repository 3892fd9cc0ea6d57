//! Whether a cluster's credential has all that `charts/testudo-access.yaml` grants. The result is only reported.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use farshore_common::object::{items, text};
use farshore_common::permissions::lacking;
use farshore_common::{Problem, words};
use serde_json::Value;

use crate::velero_install::grant;

static ACCESS: LazyLock<Vec<Value>> = LazyLock::new(|| {
    serde_saphyr::from_multiple(include_str!("../charts/testudo-access.yaml")).unwrap_or_default()
});

/// The credential's `resourceRules`, from two SelfSubjectRulesReviews.
#[derive(Clone, Debug)]
pub struct Granted {
    /// Those that hold in all namespaces.
    pub everywhere: Value,
    /// Those that hold in Velero's.
    pub beside_velero: Value,
    /// Whether an authorizer other than RBAC may allow more than is listed.
    pub is_incomplete: bool,
}

impl Granted {
    /// The message about what it lacks, if it lacks anything.
    pub(crate) fn problem(&self, cluster: &str, velero_namespace: &str) -> Option<String> {
        let missing = Vec::from_iter(self.missing());
        if missing.is_empty() {
            return None;
        }
        let problem = Problem::new(
            format!("Testudo's role on cluster {cluster} is incomplete"),
            format!("its credential may not {}", words::list(&missing)),
        );
        let command = grant("testudo-access.yaml", cluster, velero_namespace);
        Some(problem.run(command).into())
    }

    /// Each as `verb resource.group`.
    fn missing(&self) -> BTreeSet<String> {
        let mut missing = BTreeSet::new();
        for role in ACCESS.iter() {
            let granted = match text(&role["kind"]) {
                "ClusterRole" => &self.everywhere,
                _ => &self.beside_velero,
            };
            for wanted in items(&role["rules"]) {
                missing.extend(lacking(wanted, granted));
            }
        }
        missing
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// What the access file grants, without the rules for which `lacks` is true.
    fn granted(lacks: impl Fn(&Value) -> bool) -> Granted {
        let rules = |kind: &str| {
            let role = ACCESS.iter().find(|it| it["kind"] == kind).unwrap();
            Value::from_iter(items(&role["rules"]).filter(|it| !lacks(it)).cloned())
        };
        Granted {
            everywhere: rules("ClusterRole"),
            beside_velero: rules("Role"),
            is_incomplete: false,
        }
    }

    #[test]
    fn what_a_role_lacks_is_named_with_the_command_that_grants_it() {
        assert_eq!(granted(|_| false).problem("east", "velero"), None);
        let outdated = granted(|rule| {
            rule["resources"] == json!(["virtualmachines"])
                || rule["resourceNames"] == json!(["velero-repo-credentials"])
        });
        assert_eq!(
            Vec::from_iter(outdated.missing()),
            ["get secrets", "list virtualmachines.kubevirt.io"]
        );
        let message = outdated.problem("east", "velero").unwrap();
        assert!(
            message.ends_with("Run: kubectl --context east apply -f charts/testudo-access.yaml"),
            "{message}"
        );
    }

    #[test]
    fn an_administrator_lacks_nothing() {
        let all = json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]);
        let admin = Granted {
            everywhere: all.clone(),
            beside_velero: all,
            is_incomplete: false,
        };
        assert!(admin.missing().is_empty());
    }
}
