//! What a restore policy changes in the spec of a Velero Restore.

use farshore_testudo_api::restore_policy::RestorePolicy;
use serde_json::{Value, json};

use super::{Refusal, reject};

pub(super) fn check(policy: &RestorePolicy, protected: &[String]) -> Result<(), Refusal> {
    let Some(selection) = &policy.resource_selection else {
        return Ok(());
    };
    let field = "restorePolicy.resourceSelection";
    if !selection.included_cluster_scoped_resources.is_empty() {
        return reject(format!(
            "{field}.includedClusterScopedResources is not supported; create those objects on both clusters and remove the field"
        ));
    }
    if selected(policy, protected).is_empty() {
        return reject(format!(
            "{field} selects none of the protected namespaces; change includedNamespaces or excludedNamespaces"
        ));
    }
    Ok(())
}

fn selected<'a>(policy: &RestorePolicy, protected: &'a [String]) -> Vec<&'a String> {
    let names = |list: &[String], namespace: &str| list.iter().any(|n| n == namespace || n == "*");
    let wanted = |namespace: &&String| {
        policy.resource_selection.as_ref().is_none_or(|s| {
            (s.included_namespaces.is_empty() || names(&s.included_namespaces, namespace))
                && !names(&s.excluded_namespaces, namespace)
        })
    };
    protected.iter().filter(wanted).collect()
}

/// Applies `execution` to the spec of any Restore.
pub fn apply_execution(policy: &RestorePolicy, spec: &mut Value) {
    let Some(execution) = &policy.execution else {
        return;
    };
    if let Some(existing) = &execution.existing_resource_policy {
        // Velero takes lower case only.
        spec["existingResourcePolicy"] = existing.to_lowercase().into();
    }
    if let Some(restore) = execution.restore_pvs {
        spec["restorePVs"] = restore.into();
    }
    if let Some(timeout) = &execution.item_operation_timeout {
        spec["itemOperationTimeout"] = timeout.as_str().into();
    }
}

/// Applies `resourceSelection` of a policy that [`super::compile`] has accepted to the spec of a Restore of resources.
/// It only narrows: what the spec excludes stays excluded.
pub fn apply_selection(policy: &RestorePolicy, spec: &mut Value) {
    let Some(selection) = &policy.resource_selection else {
        return;
    };
    let list = |key: &str| -> Vec<String> {
        serde_json::from_value(spec[key].clone()).unwrap_or_default()
    };
    let (protected, mut excluded) = (list("includedNamespaces"), list("excludedResources"));
    spec["includedNamespaces"] = json!(selected(policy, &protected));
    let cluster_scoped = &selection.excluded_cluster_scoped_resources;
    excluded.extend_from_slice(&selection.excluded_resources);
    excluded.extend_from_slice(&selection.excluded_namespace_scoped_resources);
    excluded.extend(cluster_scoped.iter().filter(|r| *r != "*").cloned());
    let mut included = [
        &selection.included_resources[..],
        &selection.included_namespace_scoped_resources,
    ]
    .concat();
    // Velero refuses a resource in both lists. That is right if none would be left: an empty list means everything.
    if included.iter().any(|r| !excluded.contains(r)) {
        included.retain(|r| !excluded.contains(r));
    }
    if !included.is_empty() {
        spec["includedResources"] = json!(included);
    }
    spec["excludedResources"] = json!(excluded);
    if let Some(selector) = &selection.label_selector {
        spec["labelSelector"] = json!(selector);
    }
    let none = cluster_scoped.iter().any(|r| r == "*");
    if let Some(include) = none
        .then_some(false)
        .or(selection.include_cluster_resources)
    {
        spec["includeClusterResources"] = include.into();
    }
}
