//! Near which nodes and pods a pod wants to be (pkg/apis/core/validation).

use serde_json::{Value, json};

use super::{list, one_of, selectors, text};
use crate::field_error::FieldError;
use crate::names::{self, NameRule};

type Errors = Vec<FieldError>;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// The rules of the affinity of pods with this spec, and of how they are spread.
pub(super) fn validate(spec: &Value, path: &str, errors: &mut Errors) {
    let nothing = Value::Null;
    let affinity = spec.get("affinity").unwrap_or(&nothing);
    let path_of = |kind: &str| format!("{path}.affinity.{kind}");
    if let Some(nodes) = affinity.get("nodeAffinity") {
        self::nodes(nodes, &path_of("nodeAffinity"), errors);
    }
    for kind in ["podAffinity", "podAntiAffinity"] {
        if let Some(pods) = affinity.get(kind) {
            self::pods(pods, &path_of(kind), errors);
        }
    }
    let constraints = list(spec, "topologySpreadConstraints");
    for (i, constraint) in constraints.iter().enumerate() {
        let at = format!("{path}.topologySpreadConstraints[{i}]");
        spread(constraint, &constraints[i + 1..], &at, errors);
    }
}

fn nodes(affinity: &Value, at: &str, errors: &mut Errors) {
    if let Some(required) = affinity.get(REQUIRED).filter(|r| r.is_object()) {
        let at = format!("{at}.{REQUIRED}.nodeSelectorTerms");
        let terms = list(required, "nodeSelectorTerms");
        if terms.is_empty() {
            let why = "must have at least one node selector term";
            errors.push(FieldError::required(at.clone(), why));
        }
        for (i, term) in terms.iter().enumerate() {
            node_term(term, &format!("{at}[{i}]"), errors);
        }
    }
    for (i, preferred) in list(affinity, PREFERRED).iter().enumerate() {
        let at = format!("{at}.{PREFERRED}[{i}]");
        weight(preferred, &at, errors);
        if let Some(term) = preferred.get("preference") {
            node_term(term, &format!("{at}.preference"), errors);
        }
    }
}

fn weight(preferred: &Value, at: &str, errors: &mut Errors) {
    let weight = preferred.get("weight").and_then(Value::as_i64);
    let weight = weight.unwrap_or(0);
    if !(1..=100).contains(&weight) {
        let why = "must be in the range 1-100";
        errors.push(FieldError::invalid(
            format!("{at}.weight"),
            json!(weight),
            why,
        ));
    }
}

fn node_term(term: &Value, at: &str, errors: &mut Errors) {
    for (n, requirement) in list(term, "matchExpressions").iter().enumerate() {
        let at = format!("{at}.matchExpressions[{n}]");
        let values = list(requirement, "values").len();
        let at_values = format!("{at}.values");
        match text(requirement, "operator") {
            "In" | "NotIn" if values == 0 => {
                let why = "must be specified when `operator` is 'In' or 'NotIn'";
                errors.push(FieldError::required(at_values, why));
            }
            "Exists" | "DoesNotExist" if values > 0 => {
                let why = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
                errors.push(FieldError::forbidden(at_values, why));
            }
            "Gt" | "Lt" if values != 1 => {
                let why = "must be specified single value when `operator` is 'Lt' or 'Gt'";
                errors.push(FieldError::required(at_values, why));
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" | "Gt" | "Lt" => {}
            other => errors.push(FieldError::invalid(
                format!("{at}.operator"),
                json!(other),
                "not a valid selector operator",
            )),
        }
        qualified(text(requirement, "key"), &format!("{at}.key"), errors);
    }
}

fn qualified(name: &str, at: &str, errors: &mut Errors) {
    for why in names::qualified_problems(name) {
        errors.push(FieldError::invalid(at, json!(name), why));
    }
}

fn pods(affinity: &Value, at: &str, errors: &mut Errors) {
    for (i, term) in list(affinity, REQUIRED).iter().enumerate() {
        pod_term(term, &format!("{at}.{REQUIRED}[{i}]"), errors);
    }
    for (i, preferred) in list(affinity, PREFERRED).iter().enumerate() {
        let at = format!("{at}.{PREFERRED}[{i}]");
        weight(preferred, &at, errors);
        let nothing = Value::Null;
        let term = preferred.get("podAffinityTerm").unwrap_or(&nothing);
        pod_term(term, &format!("{at}.podAffinityTerm"), errors);
    }
}

fn pod_term(term: &Value, at: &str, errors: &mut Errors) {
    for field in ["labelSelector", "namespaceSelector"] {
        if let Some(selector) = term.get(field) {
            selectors::label_selector(&format!("{at}.{field}"), selector, errors);
        }
    }
    for namespace in list(term, "namespaces") {
        let name = namespace.as_str().unwrap_or_default();
        if let Some(why) = names::name_problem(NameRule::Label, name) {
            let at = format!("{at}.namespace");
            errors.push(FieldError::invalid(at, json!(name), why));
        }
    }
    let at = format!("{at}.topologyKey");
    let key = text(term, "topologyKey");
    if key.is_empty() {
        errors.push(FieldError::required(at.clone(), "can not be empty"));
    }
    qualified(key, &at, errors);
}

/// How evenly pods are spread; `others` come after this one.
fn spread(constraint: &Value, others: &[Value], at: &str, errors: &mut Errors) {
    let number = |field: &str| constraint.get(field).and_then(Value::as_i64);
    let when = text(constraint, "whenUnsatisfiable");
    let mut wrong = |field: &str, number: i64, why: &str| {
        let at = format!("{at}.{field}");
        errors.push(FieldError::invalid(at, json!(number), why));
    };
    let skew = number("maxSkew").unwrap_or(0);
    if skew <= 0 {
        wrong("maxSkew", skew, "must be greater than zero");
    }
    match number("minDomains") {
        Some(least) if least <= 0 => wrong("minDomains", least, "must be greater than zero"),
        Some(least) if when != "DoNotSchedule" => {
            let why =
                format!("can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {when}");
            wrong("minDomains", least, &why);
        }
        _ => {}
    }
    let key = text(constraint, "topologyKey");
    if key.is_empty() {
        let at = format!("{at}.topologyKey");
        errors.push(FieldError::required(at, "can not be empty"));
    }
    let known = ["DoNotSchedule", "ScheduleAnyway"];
    let at_when = format!("{at}.whenUnsatisfiable");
    if when.is_empty() {
        let known = known.map(str::to_owned);
        errors.push(FieldError::not_supported(at_when, json!(when), &known));
    } else {
        one_of(&at_when, when, &known, errors);
    }
    let pair = |c: &Value| {
        format!(
            "{{{}, {}}}",
            text(c, "topologyKey"),
            text(c, "whenUnsatisfiable")
        )
    };
    if others.iter().any(|other| pair(other) == pair(constraint)) {
        let at = format!("{at}.{{topologyKey, whenUnsatisfiable}}");
        errors.push(FieldError::duplicate(at, json!(pair(constraint))));
    }
    if let Some(selector) = constraint.get("labelSelector") {
        selectors::label_selector(&format!("{at}.labelSelector"), selector, errors);
    }
}
