//! The label selectors of Velero's Backups and Restores.

use farshore_common::object::{Object, matches};
use farshore_testudo_api::velero::RestoreSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};

/// Whether `labelSelector` and `orLabelSelectors` select an object. Without either, Velero takes all.
pub(crate) fn select(one: &Option<LabelSelector>, any: &[LabelSelector], it: &dyn Object) -> bool {
    (one.is_none() && any.is_empty()) || one.iter().chain(any).any(|s| matches(s, it))
}

/// Adds a requirement to a selector.
pub(crate) fn require(selector: &mut LabelSelector, key: &str, operator: &str, values: &[&str]) {
    let all = selector.match_expressions.get_or_insert_default();
    all.push(LabelSelectorRequirement {
        key: key.into(),
        operator: operator.into(),
        values: (!values.is_empty()).then(|| values.iter().map(|&it| it.into()).collect()),
    });
}

/// Adds a requirement for all objects of a Restore.
pub(crate) fn require_in_restore(
    restore: &mut RestoreSpec,
    key: &str,
    operator: &str,
    values: &[&str],
) {
    // Velero takes one selector or a list of them, never both.
    if restore.or_label_selectors.is_empty() {
        restore.label_selector.get_or_insert_default();
    }
    let selectors = restore.label_selector.iter_mut();
    for selector in selectors.chain(&mut restore.or_label_selectors) {
        require(selector, key, operator, values);
    }
}
