//! What asks a container how it is, and what is done as it starts and stops (pkg/apis/core/validation).

use serde_json::{Value, json};

use super::{container, list, one_of, text};
use crate::field_error::FieldError;

type Errors = Vec<FieldError>;

const PROBES: [&str; 3] = ["livenessProbe", "readinessProbe", "startupProbe"];

/// The rules of the probes and the lifecycle of a container of pods that have this long to stop.
pub(super) fn validate(container: &Value, at: &str, grace: i64, errors: &mut Errors) {
    for kind in PROBES {
        if let Some(probe) = container.get(kind).filter(|p| p.is_object()) {
            self::probe(probe, kind, &format!("{at}.{kind}"), errors);
        }
    }
    for when in ["postStart", "preStop"] {
        let handler = container.get("lifecycle").and_then(|l| l.get(when));
        let Some(handler) = handler.filter(|h| h.is_object()) else {
            continue;
        };
        let at = format!("{at}.lifecycle.{when}");
        let kinds = ["exec", "httpGet", "tcpSocket", "sleep"];
        self::handler(handler, &kinds, &at, errors);
        let seconds = handler.pointer("/sleep/seconds").and_then(Value::as_i64);
        if let Some(seconds) = seconds.filter(|s| !(0..=grace).contains(s)) {
            let why = format!(
                "must be non-negative and less than terminationGracePeriodSeconds ({grace})"
            );
            let at = format!("{at}.sleep");
            errors.push(FieldError::invalid(at, json!(seconds), why));
        }
    }
}

/// A container that ends before others start is not asked how it is.
pub(super) fn none(container: &Value, at: &str, errors: &mut Errors) {
    for field in PROBES.iter().chain(&["lifecycle"]) {
        if container.get(field).is_some_and(Value::is_object) {
            let why = "may not be set for init containers without restartPolicy=Always";
            errors.push(FieldError::forbidden(format!("{at}.{field}"), why));
        }
    }
}

/// What is done: one thing.
fn handler(handler: &Value, kinds: &[&str], at: &str, errors: &mut Errors) {
    let given = |kind: &&&str| handler.get(**kind).is_some_and(|v| !v.is_null());
    let mut given = kinds.iter().filter(given).copied();
    let Some(first) = given.next() else {
        errors.push(FieldError::required(at, "must specify a handler type"));
        return;
    };
    for more in given {
        let why = "may not specify more than 1 handler type";
        errors.push(FieldError::forbidden(format!("{at}.{more}"), why));
    }
    let (handler, at) = (&handler[first], format!("{at}.{first}"));
    if first == "exec" && list(handler, "command").is_empty() {
        errors.push(FieldError::required(format!("{at}.command"), ""));
    }
    if matches!(first, "httpGet" | "tcpSocket" | "grpc") {
        container::port(handler.get("port"), &format!("{at}.port"), errors);
    }
    if first == "httpGet" {
        let schemes = ["HTTP", "HTTPS"];
        let scheme = text(handler, "scheme");
        one_of(&format!("{at}.scheme"), scheme, &schemes, errors);
        for header in list(handler, "httpHeaders") {
            let name = text(header, "name");
            let fits = |b: u8| b.is_ascii_alphanumeric() || b == b'-';
            if name.is_empty() || !name.bytes().all(fits) {
                let why = "a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name', regex used for validation is '[-A-Za-z0-9]+')";
                let at = format!("{at}.httpHeaders");
                errors.push(FieldError::invalid(at, json!(name), why));
            }
        }
    }
}

fn probe(probe: &Value, kind: &str, at: &str, errors: &mut Errors) {
    let kinds = ["exec", "httpGet", "tcpSocket", "grpc"];
    handler(probe, &kinds, at, errors);
    let number = |field: &str| probe.get(field).and_then(Value::as_i64);
    let mut wrong = |field: &str, number: i64, why: &str| {
        let at = format!("{at}.{field}");
        errors.push(FieldError::invalid(at, json!(number), why));
    };
    for field in [
        "initialDelaySeconds",
        "timeoutSeconds",
        "periodSeconds",
        "successThreshold",
        "failureThreshold",
    ] {
        if let Some(number) = number(field).filter(|n| *n < 0) {
            wrong(field, number, "must be greater than or equal to 0");
        }
    }
    let field = "terminationGracePeriodSeconds";
    match number(field) {
        Some(grace) if kind == "readinessProbe" => {
            wrong(field, grace, "must not be set for readinessProbes");
        }
        Some(grace) if grace <= 0 => wrong(field, grace, "must be greater than 0"),
        _ => {}
    }
    let successes = number("successThreshold").filter(|n| *n != 1);
    if let Some(successes) = successes.filter(|_| kind != "readinessProbe") {
        wrong("successThreshold", successes, "must be 1");
    }
}
