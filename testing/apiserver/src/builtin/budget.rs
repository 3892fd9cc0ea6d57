//! PodDisruptionBudgets (pkg/apis/policy/validation).

use serde_json::Value;

use super::go::{self, Field};
use super::{int_or_percent, one_of, selectors};
use crate::field_error::FieldError;
use crate::meta;

const SHAPE: [Field; 4] = [
    Field("MinAvailable", &[]),
    Field("Selector", &[]),
    Field("MaxUnavailable", &[]),
    Field("UnhealthyPodEvictionPolicy", &[]),
];

pub(super) fn validate(new: &Value, errors: &mut Vec<FieldError>) {
    let spec = meta::field(new, "spec").cloned().unwrap_or_default();
    let given = |field: &str| spec.get(field).is_some_and(|v| !v.is_null());
    if given("minAvailable") && given("maxUnavailable") {
        let why = "minAvailable and maxUnavailable cannot be both set";
        errors.push(go::invalid("spec", &spec, &SHAPE, why));
    }
    for field in ["minAvailable", "maxUnavailable"] {
        int_or_percent::validate(new, &format!("spec.{field}"), false, errors);
    }
    if let Some(selector) = spec.get("selector") {
        selectors::label_selector("spec.selector", selector, errors);
    }
    if given("unhealthyPodEvictionPolicy") {
        let path = "spec.unhealthyPodEvictionPolicy";
        let policies = ["AlwaysAllow", "IfHealthyBudget"];
        one_of(path, &meta::field_text(new, path), &policies, errors);
    }
}
