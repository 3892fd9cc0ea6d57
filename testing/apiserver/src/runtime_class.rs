//! Runtime classes, and what a pod gets from its own (plugin/pkg/admission/runtimeclass).

use serde_json::{Value, json};

use crate::error::{ApiError, ApiResult};
use crate::field_error::FieldError;
use crate::meta;
use crate::names::{self, NameRule};
use crate::registry::ResourceInfo;
use crate::state::Server;
use crate::store::Key;

const TABLE: &str = "runtimeclasses.node.k8s.io";

/// The rules of a class; `old` is what it replaces.
pub(crate) fn validate(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    let handler = meta::field_text(new, "handler");
    if let Some(why) = names::name_problem(NameRule::Label, &handler) {
        errors.push(FieldError::invalid("handler", json!(handler), why));
    }
    if old.is_some_and(|old| meta::field_text(old, "handler") != handler) {
        let why = "field is immutable";
        errors.push(FieldError::invalid("handler", json!(handler), why));
    }
}

impl Server {
    /// Gives a new pod the overhead of its runtime and the nodes that have it.
    pub fn run_by_class(&self, resource: &ResourceInfo, pod: &mut Value) -> ApiResult<()> {
        let refuse =
            |pod: &Value, why: &str| Err(ApiError::forbidden(resource, meta::name(pod), why));
        let name = meta::field_text(pod, "spec.runtimeClassName");
        let class = self.store.get(TABLE, &Key::new("", &name));
        if class.is_none() && !name.is_empty() {
            let why = format!("pod rejected: RuntimeClass {name:?} not found");
            return refuse(pod, &why);
        }
        let of_class = |path: &str| {
            let class = class.as_ref().map(|c| &c.value);
            class.and_then(|c| meta::field(c, path)).cloned()
        };
        let asked = meta::field(pod, "spec.overhead").cloned();
        match (of_class("overhead.podFixed"), asked) {
            (Some(fixed), Some(asked)) if asked != fixed => {
                let why =
                    "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead";
                return refuse(pod, why);
            }
            (Some(fixed), _) => meta::set_field(pod, "spec.overhead", fixed),
            (None, Some(_)) => {
                let why = "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead";
                return refuse(pod, why);
            }
            (None, None) => {}
        }
        let wanted = of_class("scheduling.nodeSelector").unwrap_or_default();
        for (key, value) in wanted.as_object().into_iter().flatten() {
            let own = meta::field(pod, "spec.nodeSelector").and_then(|s| s.get(key));
            if let Some(own) = own.filter(|own| *own != value) {
                let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
                let why = format!(
                    "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {}; pod.spec.nodeSelector[{key}] = {}",
                    text(value),
                    text(own)
                );
                return refuse(pod, &why);
            }
            pod["spec"]["nodeSelector"][key] = value.clone();
        }
        let borne = of_class("scheduling.tolerations").unwrap_or_default();
        for toleration in borne.as_array().into_iter().flatten() {
            let slot = &mut pod["spec"]["tolerations"];
            match slot.as_array_mut() {
                Some(own) if own.contains(toleration) => {}
                Some(own) => own.push(toleration.clone()),
                None => *slot = json!([toleration]),
            }
        }
        Ok(())
    }
}
