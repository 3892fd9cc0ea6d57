//! The permissions that the cluster operator's chart leaves out, and that an administrator grants for one namespace.

use std::collections::BTreeSet;

use farshore_common::inventory::{Id, Resource};
use farshore_common::text::shell;
use serde_json::{Value, json};

use crate::kinds::{ROLE, ROLE_BINDING, SELF_ACCESS_REVIEW};

/// The cluster operator's ServiceAccount. The names of the Roles that messages propose begin with it.
const ACCOUNT: &str = "ramen-dr-cluster";

/// One verb on the objects of one kind in one namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission {
    namespace: String,
    resource: Resource,
    verb: &'static str,
}

impl Permission {
    /// `verb` is one of Kubernetes' RBAC.
    pub fn new(verb: &'static str, resource: &Resource, namespace: &str) -> Self {
        Self {
            namespace: namespace.into(),
            resource: resource.clone(),
            verb,
        }
    }

    /// Asks whether the operator has it. Asking first keeps refusals out of the audit log.
    pub fn review(&self) -> Value {
        let asked = json!({
            "namespace": self.namespace, "group": self.resource.group(), "resource": self.resource.plural, "verb": self.verb,
        });
        SELF_ACCESS_REVIEW.manifest(json!({"spec": {"resourceAttributes": asked}}))
    }
}

/// The command that grants these to the operator in `operator_namespace`. `kubectl` is the program with its context.
pub fn grant_command(
    kubectl: &str,
    operator_namespace: &str,
    all: &BTreeSet<Permission>,
) -> String {
    let account = format!("{operator_namespace}:{ACCOUNT}");
    let commands = all.iter().map(|it| {
        let (verb, resource) = (it.verb, it.resource.name());
        let role = format!("{ACCOUNT}-{verb}-{resource}");
        let [namespace, role, resource, account] =
            [&it.namespace, &role, &resource, &account].map(|word| shell(word));
        let create = format!("{kubectl} -n {namespace} create");
        format!(
            "{create} role {role} --verb={verb} --resource={resource} && {create} rolebinding {role} --role={role} --serviceaccount={account}"
        )
    });
    Vec::from_iter(commands).join(" && ")
}

/// Whether [`grant_command`] has created an object. It is no part of the application in whose namespace it is.
pub(crate) fn is_grant(object: &Id) -> bool {
    [ROLE.kind, ROLE_BINDING.kind].contains(&object.kind.as_str())
        && (object.name.strip_prefix(ACCOUNT)).is_some_and(|rest| rest.starts_with('-'))
}
