//! Amounts of what nodes have: their names, and how much containers ask for and are limited to.

use serde_json::{Value, json};

use crate::field_error::FieldError;
use crate::names;
use crate::quantity;

type Errors = Vec<FieldError>;

const WHOLE: i128 = 1_000_000_000;

/// What is counted in namespaces, and therefore only whole.
pub(super) const COUNTED: [&str; 9] = [
    "pods",
    "resourcequotas",
    "services",
    "replicationcontrollers",
    "secrets",
    "configmaps",
    "persistentvolumeclaims",
    "services.nodeports",
    "services.loadbalancers",
];

/// What containers have of a node.
const OF_CONTAINERS: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];

pub(super) fn is_huge_page(name: &str) -> bool {
    name.starts_with("hugepages-")
}

/// What Kubernetes itself knows.
fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

/// Whether more of it can be promised than there is.
fn is_shared(name: &str) -> bool {
    is_native(name) && !is_huge_page(name)
}

fn is_whole(name: &str) -> bool {
    COUNTED.contains(&name) || (!is_native(name) && !name.starts_with("requests."))
}

/// The rules of the name of a resource that `path` ends with.
pub(super) fn name(name: &str, path: &str, errors: &mut Errors) {
    let problems = names::qualified_problems(name);
    let plain = name
        .strip_prefix("requests.")
        .or(name.strip_prefix("limits."));
    let known = COUNTED.contains(&name)
        || OF_CONTAINERS.contains(&plain.unwrap_or(name))
        || matches!(name, "storage" | "requests.storage")
        || is_huge_page(name);
    if problems.is_empty() && !name.contains('/') && !known {
        let why = "must be a standard resource type or fully qualified";
        errors.push(FieldError::invalid(path, json!(name), why));
    }
    for why in problems {
        errors.push(FieldError::invalid(path, json!(name), why));
    }
}

/// The same for what containers use.
pub(super) fn name_in_container(name: &str, path: &str, errors: &mut Errors) {
    self::name(name, path, errors);
    if !name.contains('/') && !OF_CONTAINERS.contains(&name) && !is_huge_page(name) {
        let why = "must be a standard resource for containers";
        errors.push(FieldError::invalid(path, json!(name), why));
    }
}

fn count(amount: &Value) -> Option<i128> {
    amount.as_str().and_then(quantity::nanos)
}

/// The rules of an amount of the resource `name`.
pub(super) fn amount(name: &str, amount: &Value, path: &str, errors: &mut Errors) {
    let Some(count) = count(amount) else { return };
    let mut wrong = |why: &str| errors.push(FieldError::invalid(path, amount.clone(), why));
    if count < 0 {
        wrong("must be greater than or equal to 0");
    }
    if is_whole(name) && count % WHOLE != 0 {
        wrong("must be an integer");
    }
    let page = name.strip_prefix("hugepages-").and_then(quantity::nanos);
    if page.is_some_and(|page| page > 0 && count % page != 0) {
        let shown = amount.as_str().unwrap_or_default();
        wrong(&format!(
            "{shown} is not positive integer multiple of {name}"
        ));
    }
}

/// What a container asks for and is limited to.
pub(super) fn validate(container: &Value, at: &str, errors: &mut Errors) {
    let amounts = |field: &str| {
        let amounts = container.get("resources").and_then(|r| r.get(field));
        amounts.and_then(Value::as_object).into_iter().flatten()
    };
    for field in ["limits", "requests"] {
        for (name, amount) in amounts(field) {
            let path = format!("{at}.{field}[{name}]");
            name_in_container(name, &path, errors);
            self::amount(name, amount, &path, errors);
        }
    }
    for (name, asked) in amounts("requests") {
        let Some((_, limit)) = amounts("limits").find(|(n, _)| *n == name) else {
            if !is_shared(name) {
                let why = "Limit must be set for non overcommitable resources";
                errors.push(FieldError::required(format!("{at}.limits"), why));
            }
            continue;
        };
        let how = match (count(asked), count(limit)) {
            (asked, limit) if asked != limit && !is_shared(name) => "equal to",
            (asked, limit) if asked > limit => "less than or equal to",
            _ => continue,
        };
        let limit = limit.as_str().unwrap_or_default();
        let why = format!("must be {how} {name} limit of {limit}");
        let path = format!("{at}.requests");
        errors.push(FieldError::invalid(path, asked.clone(), why));
    }
    let mut all = amounts("limits").chain(amounts("requests"));
    let basic = |name: &str| matches!(name, "cpu" | "memory");
    if all.clone().any(|(name, _)| is_huge_page(name)) && !all.any(|(name, _)| basic(name)) {
        errors.push(FieldError::forbidden(at, "HugePages require cpu or memory"));
    }
}
