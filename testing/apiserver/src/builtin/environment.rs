//! What containers are told in their environment (pkg/apis/core/validation).

use serde_json::{Value, json};

use super::{config, list, text};
use crate::field_error::FieldError;
use crate::names::{self, NameRule};

type Errors = Vec<FieldError>;

/// The fields of a pod that one of its containers can be told, beside single labels and annotations.
const FIELDS: [&str; 9] = [
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];

/// Those that have a name, but are not told.
const UNTOLD: [&str; 5] = [
    "metadata.annotations",
    "metadata.labels",
    "spec.restartPolicy",
    "spec.schedulerName",
    "status.phase",
];

const AMOUNTS: [&str; 6] = [
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];

const MANY: &str = "may not have more than one field specified at a time";

pub(super) fn validate(container: &Value, at: &str, errors: &mut Errors) {
    for (n, variable) in list(container, "env").iter().enumerate() {
        let at = format!("{at}.env[{n}]");
        let name = text(variable, "name");
        if name.is_empty() {
            errors.push(FieldError::required(format!("{at}.name"), ""));
        }
        printable(name, &format!("{at}.name"), errors);
        if let Some(from) = variable.get("valueFrom").filter(|f| f.is_object()) {
            value_from(variable, from, &format!("{at}.valueFrom"), errors);
        }
    }
    for (n, from) in list(container, "envFrom").iter().enumerate() {
        all_from(from, &format!("{at}.envFrom"), n, errors);
    }
}

fn printable(name: &str, at: &str, errors: &mut Errors) {
    if !name.bytes().all(|b| matches!(b, b' '..=b'~') && b != b'=') {
        let why = "a valid environment variable name must consist only of printable ASCII characters other than '='";
        errors.push(FieldError::invalid(at, json!(name), why));
    }
}

/// All entries of a map.
fn all_from(from: &Value, at: &str, n: usize, errors: &mut Errors) {
    let here = format!("{at}[{n}]");
    printable(text(from, "prefix"), &format!("{here}.prefix"), errors);
    let sources = ["configMapRef", "secretRef"];
    let given = sources
        .iter()
        .filter(|source| from.get(**source).is_some_and(Value::is_object));
    let why = match given.clone().count() {
        0 => "must specify one of: `configMapRef` or `secretRef`",
        1 => "",
        _ => MANY,
    };
    if !why.is_empty() {
        errors.push(FieldError::invalid(at, json!(""), why));
    }
    for source in given {
        let name = text(&from[source], "name");
        let at = format!("{here}.{source}.name");
        if name.is_empty() {
            errors.push(FieldError::required(at, ""));
        } else if let Some(why) = names::name_problem(NameRule::Subdomain, name) {
            errors.push(FieldError::invalid(at, json!(name), why));
        }
    }
}

fn value_from(variable: &Value, from: &Value, at: &str, errors: &mut Errors) {
    let sources = from.as_object().into_iter().flatten();
    let why = match sources.filter(|(_, v)| !v.is_null()).count() {
        0 => {
            "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or `secretKeyRef`"
        }
        1 if text(variable, "value").is_empty() => "",
        1 => "may not be specified when `value` is not empty",
        _ => MANY,
    };
    if !why.is_empty() {
        errors.push(FieldError::invalid(at, json!(""), why));
    }
    let given = |source: &str| from.get(source).filter(|s| s.is_object());
    if let Some(field) = given("fieldRef") {
        self::field(field, &format!("{at}.fieldRef"), &FIELDS, errors);
    }
    if let Some(amount) = given("resourceFieldRef") {
        self::amount(amount, &format!("{at}.resourceFieldRef"), errors);
    }
    for source in ["configMapKeyRef", "secretKeyRef"] {
        let Some(entry) = given(source) else { continue };
        let (name, key) = (text(entry, "name"), text(entry, "key"));
        if let Some(why) = names::name_problem(NameRule::Subdomain, name) {
            let at = format!("{at}.{source}.name");
            errors.push(FieldError::invalid(at, json!(name), why));
        }
        let at = format!("{at}.{source}.key");
        if key.is_empty() {
            errors.push(FieldError::required(at, ""));
            continue;
        }
        for why in config::key_problems(key) {
            errors.push(FieldError::invalid(at.clone(), json!(key), why));
        }
    }
}

/// A field of the pod itself, one of those `told` or one entry of its labels or annotations.
pub(super) fn field(from: &Value, at: &str, told: &[&str], errors: &mut Errors) {
    let field = text(from, "fieldPath");
    let path = format!("{at}.fieldPath");
    let unknown = || {
        let why = format!("error converting fieldPath: field label not supported: {field}");
        FieldError::invalid(path.clone(), json!(field), why)
    };
    match field.split_once("['") {
        _ if field.is_empty() => errors.push(FieldError::required(path, "")),
        Some(("metadata.labels" | "metadata.annotations", key)) => {
            let key = key.trim_end_matches("']");
            for why in names::qualified_problems(key) {
                errors.push(FieldError::invalid(at, json!(key), why));
            }
        }
        Some(_) => errors.push(unknown()),
        None if told.contains(&field) => {}
        None if FIELDS.contains(&field) || UNTOLD.contains(&field) => {
            let told: Vec<String> = told.iter().map(|f| (*f).to_owned()).collect();
            errors.push(FieldError::not_supported(path, json!(field), &told));
        }
        None => errors.push(unknown()),
    }
}

/// What a container asks for or is limited to.
pub(super) fn amount(from: &Value, at: &str, errors: &mut Errors) {
    let resource = text(from, "resource");
    if resource.is_empty() {
        errors.push(FieldError::required(format!("{at}.resource"), ""));
        return;
    }
    if !AMOUNTS.contains(&resource) && !resource.contains(".hugepages-") {
        let known = AMOUNTS.map(str::to_owned);
        let at = format!("{at}.resource");
        errors.push(FieldError::not_supported(at, json!(resource), &known));
        return;
    }
    let (units, kind): (&[&str], _) = match resource.ends_with(".cpu") {
        true => (&["1m", "1"], "cpu"),
        false => (
            &[
                "1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei",
            ],
            resource.split_once('.').map_or(resource, |(_, kind)| kind),
        ),
    };
    let divisor = text(from, "divisor");
    if !matches!(divisor, "" | "0") && !units.contains(&divisor) {
        let separator = if kind == "cpu" { " and " } else { ", " };
        let units = units.join(separator);
        let why = format!("only divisor's values {units} are supported with the {kind} resource");
        errors.push(FieldError::invalid(
            format!("{at}.divisor"),
            json!(resource),
            why,
        ));
    }
}
