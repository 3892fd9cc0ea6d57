//! The label selectors of Velero's Backups and Restores.

use farshore_common::object::{Object, matches};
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
