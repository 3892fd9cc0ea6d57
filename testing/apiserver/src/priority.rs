//! Priorities: the classes, and what a pod gets from its own (plugin/pkg/admission/priority).

use std::sync::Arc;

use serde_json::{Value, json};

use crate::error::{ApiError, ApiResult};
use crate::field_error::FieldError;
use crate::meta;
use crate::registry::ResourceInfo;
use crate::state::Server;
use crate::store::{Key, Stored};

/// Where the classes are stored.
pub(crate) const TABLE: &str = "priorityclasses.scheduling.k8s.io";
/// Names of the classes that every cluster has begin so, and no others.
const SYSTEM: &str = "system-";
/// The greatest value of a class that is not the system's.
const MOST: i64 = 1_000_000_000;
/// What a pod without a class does to others.
const PREEMPTS: &str = "PreemptLowerPriority";

/// The classes that every cluster has: name, value, and what they are for.
const CLASSES: [(&str, i64, &str); 2] = [
    (
        "system-node-critical",
        2_000_001_000,
        "Used for system critical pods that must not be moved from their current node.",
    ),
    (
        "system-cluster-critical",
        2_000_000_000,
        "Used for system critical pods that must run in the cluster, but can be moved to another node if necessary.",
    ),
];

/// They as objects.
pub(crate) fn default_objects() -> Vec<Value> {
    let object = |(name, value, description): (&str, i64, &str)| {
        json!({
            "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass",
            "metadata": {"name": name}, "value": value, "description": description,
        })
    };
    CLASSES.map(object).into()
}

/// Fills in what a class leaves out.
pub(crate) fn defaults(class: &mut Value) {
    if class.get("preemptionPolicy").is_none_or(Value::is_null) {
        class["preemptionPolicy"] = json!(PREEMPTS);
    }
}

/// The rules of a class; `old` is what it replaces.
pub(crate) fn validate(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    let name = meta::name(new);
    let value = value(new);
    if name.starts_with(SYSTEM) {
        let known = CLASSES.iter().find(|(known, ..)| *known == name);
        let problem = match known {
            None => format!("{name} is not a known system priority class"),
            Some((_, wanted, _)) if value != *wanted => {
                format!("value of {name} PriorityClass must be {wanted}")
            }
            Some(_) if is_default(new) => {
                format!("globalDefault of {name} PriorityClass must be false")
            }
            Some(_) => String::new(),
        };
        if !problem.is_empty() {
            let why = format!(
                "priority class names with '{SYSTEM}' prefix are reserved for system use only. error: {problem}"
            );
            errors.push(FieldError::forbidden("metadata.name", why));
        }
    } else if value > MOST {
        let why = format!("maximum allowed value of a user defined priority is {MOST}");
        errors.push(FieldError::forbidden("value", why));
    }
    let policy = |class: &Value| class.get("preemptionPolicy").cloned().unwrap_or_default();
    match policy(new).as_str().unwrap_or_default() {
        "" => errors.push(FieldError::required("preemptionPolicy", "")),
        "Never" | PREEMPTS => {}
        other => errors.push(FieldError::not_supported(
            "preemptionPolicy",
            json!(other),
            &[PREEMPTS, "Never"].map(str::to_owned),
        )),
    }
    if let Some(old) = old {
        if value != self::value(old) {
            let why = "may not be changed in an update.";
            errors.push(FieldError::forbidden("value", why));
        }
        if policy(new) != policy(old) {
            let why = "field is immutable";
            errors.push(FieldError::invalid("preemptionPolicy", policy(new), why));
        }
    }
}

fn value(class: &Value) -> i64 {
    class.get("value").and_then(Value::as_i64).unwrap_or(0)
}

fn is_default(class: &Value) -> bool {
    class.get("globalDefault") == Some(&Value::Bool(true))
}

impl Server {
    /// The class of pods that name none: of several the one of the least value.
    fn default_class(&self) -> Option<Arc<Stored>> {
        let classes = self.store.list(TABLE, None).objects.into_iter();
        let defaults = classes.filter(|c| is_default(&c.value));
        defaults.min_by_key(|c| value(&c.value))
    }

    /// There is one default class at most.
    pub fn one_default_class(&self, resource: &ResourceInfo, class: &Value) -> ApiResult<()> {
        let other = self.default_class().filter(|_| is_default(class));
        let other = other.filter(|o| meta::name(&o.value) != meta::name(class));
        let Some(other) = other else {
            return Ok(());
        };
        let why = format!(
            "PriorityClass {} is already marked as default. Only one default can exist",
            meta::name(&other.value)
        );
        Err(ApiError::forbidden(resource, meta::name(class), &why))
    }

    /// Gives a new pod the priority of its class.
    pub fn prioritise(&self, resource: &ResourceInfo, pod: &mut Value) -> ApiResult<()> {
        let named = meta::field_text(pod, "spec.priorityClassName");
        let class = match named.as_str() {
            "" => self.default_class(),
            name => self.store.get(TABLE, &Key::new("", name)),
        };
        let refused = |why: String| Err(ApiError::forbidden(resource, meta::name(pod), &why));
        let nothing = json!({"preemptionPolicy": PREEMPTS});
        let class = match &class {
            Some(class) => &class.value,
            None if named.is_empty() => &nothing,
            None => return refused(format!("no PriorityClass with name {named} was found")),
        };
        let priority = value(class);
        let asked = meta::field(pod, "spec.priority").and_then(Value::as_i64);
        if let Some(asked) = asked.filter(|asked| *asked != priority) {
            return refused(format!(
                "the integer value of priority ({asked}) must not be provided in pod spec; priority admission controller computed {priority} from the given PriorityClass name"
            ));
        }
        let policy = class["preemptionPolicy"]
            .as_str()
            .unwrap_or(PREEMPTS)
            .to_owned();
        let asked = meta::field_text(pod, "spec.preemptionPolicy");
        if !asked.is_empty() && asked != policy {
            return refused(format!(
                "the string value of PreemptionPolicy ({asked}) must not be provided in pod spec; priority admission controller computed {policy} from the given PriorityClass name"
            ));
        }
        let name = meta::name(class).to_owned();
        if !name.is_empty() {
            meta::set_field(pod, "spec.priorityClassName", json!(name));
        }
        meta::set_field(pod, "spec.priority", json!(priority));
        meta::set_field(pod, "spec.preemptionPolicy", json!(policy));
        Ok(())
    }
}
