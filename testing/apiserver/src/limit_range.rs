//! What the LimitRanges of a namespace give to pods, and ask of pods and claims.

use serde_json::{Value, json};

use crate::error::{ApiError, ApiResult};
use crate::meta;
use crate::quantity;
use crate::quota::{amount, containers, elements, entries, pod_total};
use crate::registry::ResourceInfo;
use crate::state::Server;

const ANNOTATION: &str = "kubernetes.io/limit-ranger";

impl Server {
    /// The items of all LimitRanges in an object's namespace.
    fn limits(&self, object: &Value) -> Vec<Value> {
        let ranges = self
            .store
            .list("limitranges", Some(meta::namespace(object)));
        let ranges = ranges.objects.iter();
        ranges
            .flat_map(|range| elements(&range.value["spec"]["limits"]).cloned())
            .collect()
    }

    /// Gives the containers of a new pod the requests and limits that they leave out.
    pub(crate) fn default_resources(&self, pod: &mut Value) {
        let mut limits = self.limits(pod);
        limits.retain(|item| item["type"] == "Container");
        let mut notes = Vec::new();
        for (list, title) in [
            ("containers", "container"),
            ("initContainers", "init container"),
        ] {
            let all = pod.pointer_mut(&format!("/spec/{list}"));
            let all = all.and_then(Value::as_array_mut).into_iter().flatten();
            for container in all.filter(|container| container.is_object()) {
                for (source, word) in [("defaultRequest", "request"), ("default", "limit")] {
                    let (field, mut given) = (format!("{word}s"), Vec::new());
                    for (name, value) in limits.iter().flat_map(|item| entries(&item[source])) {
                        if container["resources"][&field][name].is_null() {
                            container["resources"][&field][name] = value.clone();
                            given.push(name.as_str());
                        }
                    }
                    if !given.is_empty() {
                        let name = meta::field_text(container, "name");
                        notes.push(format!("{} {word} for {title} {name}", given.join(", ")));
                    }
                }
            }
        }
        if !notes.is_empty() {
            let note = format!("LimitRanger plugin set: {}", notes.join("; "));
            pod["metadata"]["annotations"][ANNOTATION] = json!(note);
        }
    }

    /// Refuses a pod or a claim that is outside the limits.
    pub(crate) fn within_limits(&self, resource: &ResourceInfo, new: &Value) -> ApiResult<()> {
        let mut problems = Vec::new();
        for item in self.limits(new) {
            let kind = meta::field_text(&item, "type");
            let subjects = match (resource.table.as_str(), kind.as_str()) {
                ("pods", "Container") => containers(new).map(|c| c["resources"].clone()).collect(),
                ("pods", "Pod") => vec![json!({
                    "requests": totals(new, &item, "requests"), "limits": totals(new, &item, "limits"),
                })],
                // A claim is judged by its request alone.
                ("persistentvolumeclaims", "PersistentVolumeClaim") => {
                    vec![json!({ "requests": new["spec"]["resources"]["requests"] })]
                }
                _ => Vec::new(),
            };
            for subject in &subjects {
                problems.extend(outside(&item, &kind, subject));
            }
        }
        let why = match &problems[..] {
            [] => return Ok(()),
            [one] => one.clone(),
            several => format!("[{}]", several.join(", ")),
        };
        Err(ApiError::forbidden(resource, meta::name(new), &why))
    }
}

/// A pod's requests or limits of the resources that an item names.
fn totals(pod: &Value, item: &Value, field: &str) -> Value {
    let names = ["min", "max", "maxLimitRequestRatio"].map(|bound| entries(&item[bound]));
    let total = |(name, _): (&String, _)| {
        let total = pod_total(pod, field, name)?;
        Some((name.clone(), quantity::text(total, name != "cpu")))
    };
    names.into_iter().flatten().filter_map(total).collect()
}

/// How requests and limits break one item.
fn outside(item: &Value, kind: &str, resources: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    let upper = if kind == "PersistentVolumeClaim" {
        "request"
    } else {
        "limit"
    };
    for (bound, title, required) in [("min", "minimum", "request"), ("max", "maximum", upper)] {
        for (name, allowed) in entries(&item[bound]) {
            let rule = format!("{title} {name} usage per {kind} is {}", shown(allowed));
            let stated = |word: &str| &resources[format!("{word}s")][name];
            let beyond = |word: &&str| match (amount(stated(word)), amount(allowed)) {
                (Some(own), Some(allowed)) if bound == "min" => own < allowed,
                (Some(own), Some(allowed)) => own > allowed,
                _ => false,
            };
            if stated(required).is_null() {
                problems.push(format!("{rule}.  No {required} is specified"));
            } else if let Some(word) = [required, "request", "limit"].into_iter().find(beyond) {
                problems.push(format!("{rule}, but {word} is {}", shown(stated(word))));
            }
        }
    }
    for (name, allowed) in entries(&item["maxLimitRequestRatio"]) {
        let rule = format!(
            "{name} max limit to request ratio per {kind} is {}",
            shown(allowed)
        );
        let stated = |field: &str| amount(&resources[field][name]).filter(|own| *own > 0);
        let problem = match (stated("requests"), stated("limits")) {
            (None, _) => "no request is specified or request is 0".into(),
            (_, None) => "no limit is specified or limit is 0".into(),
            (Some(request), Some(limit)) => {
                let ratio = limit as f64 / request as f64;
                if ratio <= amount(allowed).unwrap_or(0) as f64 / 1e9 {
                    continue;
                }
                format!("provided ratio is {ratio:.6}")
            }
        };
        problems.push(format!("{rule}, but {problem}"));
    }
    problems
}

fn shown(quantity: &Value) -> &str {
    quantity.as_str().unwrap_or_default()
}
