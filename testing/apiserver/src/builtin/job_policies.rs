//! When a Job is done, or has failed, before all of its pods are (pkg/apis/batch/validation).

use serde_json::{Value, json};

use super::go::{self, Field};
use super::{immutable_kinds, list, one_of, text};
use crate::field_error::{FieldError, FieldErrorKind};
use crate::meta;

type Errors = Vec<FieldError>;

const SUCCESS: [Field; 1] = [Field(
    "Rules",
    &[Field("SucceededIndexes", &[]), Field("SucceededCount", &[])],
)];

/// The rules of the policies of a Job, of which each pod has an index or not.
pub(super) fn validate(job: &Value, indexed: bool, errors: &mut Errors) {
    let given = |path: &str| meta::field(job, path).filter(|v| !v.is_null());
    if let Some(policy) = given("spec.successPolicy") {
        success(job, policy, indexed, errors);
    }
    if let Some(manager) = given("spec.managedBy").and_then(Value::as_str) {
        immutable_kinds::domain_path("spec.managedBy", manager, errors);
    }
    for (i, rule) in list(job, "spec.podFailurePolicy.rules").iter().enumerate() {
        let single = given("spec.backoffLimitPerIndex").is_some();
        let at = format!("spec.podFailurePolicy.rules[{i}]");
        failure(rule, single, &at, errors);
    }
    if given("spec.maxFailedIndexes").is_some() && given("spec.backoffLimitPerIndex").is_none() {
        let why = "when maxFailedIndexes is specified";
        errors.push(FieldError::required("spec.backoffLimitPerIndex", why));
    }
    if let Some(policy) = given("spec.podReplacementPolicy").and_then(Value::as_str) {
        let known = match given("spec.podFailurePolicy") {
            Some(_) => &["Failed"][..],
            None => &["Failed", "TerminatingOrFailed"],
        };
        one_of("spec.podReplacementPolicy", policy, known, errors);
    }
    const MOST: i64 = 100_000;
    let parallel = given("spec.parallelism").and_then(Value::as_i64);
    if let Some(parallel) = parallel.filter(|n| indexed && *n > MOST) {
        let why = format!("must be less than or equal to {MOST} when completion mode is Indexed");
        let path = "spec.parallelism";
        errors.push(FieldError::invalid(path, json!(parallel), why));
    }
}

fn success(job: &Value, policy: &Value, indexed: bool, errors: &mut Errors) {
    let path = "spec.successPolicy";
    if !indexed {
        let why = "requires indexed completion mode";
        errors.push(go::invalid(path, policy, &SUCCESS, why));
        return;
    }
    let rules = list(policy, "rules");
    if rules.is_empty() {
        let why = "at least one rules must be specified when the successPolicy is specified";
        errors.push(FieldError::required(format!("{path}.rules"), why));
    }
    let all = meta::field(job, "spec.completions").and_then(Value::as_i64);
    for (i, rule) in rules.iter().enumerate() {
        let at = format!("{path}.rules[{i}]");
        let count = rule.get("succeededCount").and_then(Value::as_i64);
        if count.is_none() && text(rule, "succeededIndexes").is_empty() {
            let why = "at least one of succeededCount or succeededIndexes must be specified";
            errors.push(FieldError::required(at, why));
        } else if let (Some(count), Some(all)) = (count, all)
            && count > all
        {
            let why = format!(
                "must be less than or equal to {all} (the number of specified completions)"
            );
            let at = format!("{at}.succeededCount");
            errors.push(FieldError::invalid(at, json!(count), why));
        }
    }
}

/// What is done about some failures; each index may have a limit of its own.
fn failure(rule: &Value, single: bool, at: &str, errors: &mut Errors) {
    let action = text(rule, "action");
    let at_action = format!("{at}.action");
    match action {
        "" => {
            let why = "valid values: [\"Count\" \"FailIndex\" \"FailJob\" \"Ignore\"]";
            errors.push(FieldError::required(at_action, why));
        }
        "FailIndex" if !single => {
            let why = "requires the backoffLimitPerIndex to be set";
            errors.push(FieldError::invalid(at_action, json!(action), why));
        }
        _ => {
            let known = ["Count", "FailIndex", "FailJob", "Ignore"];
            one_of(&at_action, action, &known, errors);
        }
    }
    let codes = rule.get("onExitCodes").filter(|c| c.is_object());
    let why = match (codes, !list(rule, "onPodConditions").is_empty()) {
        (Some(_), true) => "specifying both OnExitCodes and OnPodConditions is not supported",
        (None, false) => "specifying one of OnExitCodes and OnPodConditions is required",
        _ => "",
    };
    if !why.is_empty() {
        let kind = FieldErrorKind::Invalid;
        errors.push(FieldError::new(at, kind, None, why));
    }
    let Some(codes) = codes else { return };
    let at = format!("{at}.onExitCodes");
    let operator = text(codes, "operator");
    one_of(
        &format!("{at}.operator"),
        operator,
        &["In", "NotIn"],
        errors,
    );
    for (i, code) in list(codes, "values").iter().enumerate() {
        if *code == 0 && operator == "In" {
            let why = "must not be 0 for the In operator";
            errors.push(FieldError::invalid(
                format!("{at}.values[{i}]"),
                code.clone(),
                why,
            ));
        }
    }
}
