//! What chooses objects by their labels (apimachinery/pkg/apis/meta/v1/validation).

use serde_json::{Value, json};

use super::{list, text};
use crate::field_error::FieldError;
use crate::names;

/// The rules of the selector at `path`.
pub(crate) fn label_selector(path: &str, selector: &Value, errors: &mut Vec<FieldError>) {
    let labels = selector.get("matchLabels");
    names::labels(labels, &format!("{path}.matchLabels"), errors);
    for (i, expression) in list(selector, "matchExpressions").iter().enumerate() {
        let at = format!("{path}.matchExpressions[{i}]");
        requirement(&at, expression, errors);
        let key = text(expression, "key");
        for why in names::qualified_problems(key) {
            errors.push(FieldError::invalid(format!("{at}.key"), json!(key), why));
        }
        for (n, value) in list(expression, "values").iter().enumerate() {
            let problem = names::label_value_problem(value.as_str().unwrap_or_default());
            let at = format!("{at}.values[{n}]");
            errors.extend(problem.map(|why| FieldError::invalid(at, value.clone(), why)));
        }
    }
}

/// Some operators need values, and others have none.
fn requirement(at: &str, expression: &Value, errors: &mut Vec<FieldError>) {
    let none = list(expression, "values").is_empty();
    let values = format!("{at}.values");
    match text(expression, "operator") {
        "In" | "NotIn" if none => {
            let why = "must be specified when `operator` is 'In' or 'NotIn'";
            errors.push(FieldError::required(values, why));
        }
        "Exists" | "DoesNotExist" if !none => {
            let why = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
            errors.push(FieldError::forbidden(values, why));
        }
        "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
        other => {
            let (at, why) = (format!("{at}.operator"), "not a valid selector operator");
            errors.push(FieldError::invalid(at, json!(other), why));
        }
    }
}
