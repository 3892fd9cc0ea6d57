//! ResourceQuotas, for pods and claims.
//!
//! As on a real server, a quota holds once a controller has written its `status.hard`. Usage is counted from the store.

use serde_json::{Map, Value, json};

use crate::error::{ApiError, ApiResult};
use crate::meta;
use crate::quantity;
use crate::registry::ResourceInfo;
use crate::state::Server;

const ONE: i128 = 1_000_000_000;
const PODS: &str = "pods";
const CLAIMS: &str = "persistentvolumeclaims";

impl Server {
    /// Refuses a pod or a claim that exceeds a quota, or that does not state what a quota counts.
    pub(crate) fn within_quotas(
        &self,
        resource: &ResourceInfo,
        new: &Value,
        old: Option<&Value>,
    ) -> ApiResult<()> {
        let (table, namespace) = (resource.table.as_str(), Some(meta::namespace(new)));
        for quota in &self.store.list("resourcequotas", namespace).objects {
            let (quota, stored) = (&quota.value, self.store.list(table, namespace).objects);
            let title = meta::name(quota);
            let refused = |why: String| Err(ApiError::forbidden(resource, meta::name(new), &why));
            let hard = || entries(&quota["status"]["hard"]);
            if table == PODS && in_scope(quota, table, new) {
                let missing = Vec::from_iter(hard().filter_map(|(name, _)| unstated(new, name)));
                if !missing.is_empty() {
                    return refused(format!(
                        "failed quota: {title}: must specify {}",
                        missing.join("; ")
                    ));
                }
            }
            let mut exceeded: [Vec<String>; 3] = Default::default();
            for (name, limit) in hard() {
                let of = |object: &Value| usage(quota, name, table, object);
                let requested = of(new) - old.map_or(0, of);
                let used = sum(stored.iter().map(|object| of(&object.value)));
                let most = amount(limit).unwrap_or(0);
                if requested > 0 && used.saturating_add(requested) > most {
                    for (list, number) in exceeded.iter_mut().zip([requested, used, most]) {
                        list.push(format!("{name}={}", shown(number, name)));
                    }
                }
            }
            let [requested, used, limited] = exceeded.map(|list| list.join(","));
            if !requested.is_empty() {
                return refused(format!(
                    "exceeded quota: {title}, requested: {requested}, used: {used}, limited: {limited}"
                ));
            }
        }
        Ok(())
    }
}

/// The status that the quota controller gives a ResourceQuota, from the pods and claims of its namespace.
pub fn quota_status(quota: &Value, pods: &[Value], claims: &[Value]) -> Value {
    let used = |(name, _): (&String, _)| {
        let of_pods = pods.iter().map(|pod| usage(quota, name, PODS, pod));
        let of_claims = claims.iter().map(|claim| usage(quota, name, CLAIMS, claim));
        (
            name.clone(),
            json!(shown(sum(of_pods.chain(of_claims)), name)),
        )
    };
    let hard = &quota["spec"]["hard"];
    json!({ "hard": hard, "used": Map::from_iter(entries(hard).map(used)) })
}

fn shown(number: i128, name: &str) -> String {
    let is_bytes = ["memory", "storage"].iter().any(|end| name.ends_with(end));
    quantity::text(number, is_bytes || name.contains("hugepages-"))
}

/// How much of one resource of a quota an object uses.
fn usage(quota: &Value, name: &str, table: &str, object: &Value) -> i128 {
    if !in_scope(quota, table, object) {
        return 0;
    }
    if name.strip_prefix("count/") == Some(table) {
        return ONE;
    }
    if table == CLAIMS {
        let class = meta::field_text(object, "spec.storageClassName");
        let of_class = name.strip_prefix(&format!("{class}.storageclass.storage.k8s.io/"));
        return match of_class.unwrap_or(name) {
            CLAIMS => ONE,
            "requests.storage" => {
                amount(&object["spec"]["resources"]["requests"]["storage"]).unwrap_or(0)
            }
            _ => 0,
        };
    }
    match (meta::field_text(object, "status.phase").as_str(), name) {
        ("Succeeded" | "Failed", _) => 0,
        (_, PODS) => ONE,
        _ => {
            let (field, resource) = split(name);
            pod_total(object, field, resource).unwrap_or(0)
        }
    }
}

/// `limits.cpu` is the limits of `cpu`; `cpu` alone is its requests.
fn split(name: &str) -> (&str, &str) {
    match name.split_once('.') {
        Some((field @ ("requests" | "limits"), resource)) => (field, resource),
        _ => ("requests", name),
    }
}

/// The containers that do not state the processor or memory that a quota counts.
fn unstated(pod: &Value, name: &str) -> Option<String> {
    let (field, resource) = split(name);
    let silent = containers(pod).filter(|c| c["resources"][field][resource].is_null());
    let mut silent = Vec::from_iter(silent.map(|c| meta::field_text(c, "name")));
    silent.sort();
    let required = matches!(resource, "cpu" | "memory") && !silent.is_empty();
    required.then(|| format!("{name} for: {}", silent.join(",")))
}

fn in_scope(quota: &Value, table: &str, object: &Value) -> bool {
    let spec = &quota["spec"];
    let plain =
        elements(&spec["scopes"]).map(|name| json!({ "scopeName": name, "operator": "Exists" }));
    let mut scopes = plain.chain(elements(&spec["scopeSelector"]["matchExpressions"]).cloned());
    scopes.all(|scope| {
        let ends = !object["spec"]["activeDeadlineSeconds"].is_null();
        let best_effort = object["status"]["qosClass"] == "BestEffort";
        let class = &object["spec"]["priorityClassName"];
        let listed = elements(&scope["values"]).any(|value| value == class);
        let operator = scope["operator"].as_str().unwrap_or_default();
        table == PODS
            && match (scope["scopeName"].as_str().unwrap_or_default(), operator) {
                ("Terminating", _) => ends,
                ("NotTerminating", _) => !ends,
                ("BestEffort", _) => best_effort,
                ("NotBestEffort", _) => !best_effort,
                ("PriorityClass", "In") => listed,
                ("PriorityClass", "NotIn") => !listed,
                ("PriorityClass", _) => class.is_null() != (operator == "Exists"),
                _ => false,
            }
    })
}

/// A pod's request or limit: that of its containers together, or of its largest init container. None if none states one.
pub(crate) fn pod_total(pod: &Value, field: &str, resource: &str) -> Option<i128> {
    let stated = |list: &str| {
        let all = elements(&pod["spec"][list]);
        Vec::from_iter(all.filter_map(|c| amount(&c["resources"][field][resource])))
    };
    let together = stated("containers")
        .into_iter()
        .reduce(i128::saturating_add);
    together.max(stated("initContainers").into_iter().max())
}

fn sum(numbers: impl Iterator<Item = i128>) -> i128 {
    numbers.fold(0, i128::saturating_add)
}

pub(crate) fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    elements(&pod["spec"]["containers"]).chain(elements(&pod["spec"]["initContainers"]))
}

pub(crate) fn amount(value: &Value) -> Option<i128> {
    value.as_str().and_then(quantity::nanos)
}

pub(crate) fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(crate) fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}
