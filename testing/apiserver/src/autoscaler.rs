//! HorizontalPodAutoscalers of `autoscaling/v1`: another face of those of `autoscaling/v2`, which are stored.
//!
//! The first version knows one metric, the use of CPU. All else stands in annotations, with the names that fields had
//! then (`pkg/apis/autoscaling/v1/conversion.go`).

use serde_json::{Map, Value, json};

use crate::meta;

const FIRST: &str = "autoscaling/v1";
const METRICS: &str = "autoscaling.alpha.kubernetes.io/metrics";
const CURRENT: &str = "autoscaling.alpha.kubernetes.io/current-metrics";
const CONDITIONS: &str = "autoscaling.alpha.kubernetes.io/conditions";
const BEHAVIOR: &str = "autoscaling.alpha.kubernetes.io/behavior";
const UTILIZATION: &str = "averageUtilization";

/// What describes a metric: its source, the field in the first version, and that in the second.
const NAMES: [(&str, &str, &str); 10] = [
    ("resource", "name", "name"),
    ("containerResource", "name", "name"),
    ("containerResource", "container", "container"),
    ("pods", "metricName", "metric.name"),
    ("pods", "selector", "metric.selector"),
    ("object", "metricName", "metric.name"),
    ("object", "selector", "metric.selector"),
    ("object", "target", "describedObject"),
    ("external", "metricName", "metric.name"),
    ("external", "metricSelector", "metric.selector"),
];
/// Its values: in the first version `target…` or `current…`, in the second inside of `target` or `current`.
const VALUES: [&str; 3] = ["averageUtilization", "averageValue", "value"];

/// What is measured where nobody says it.
pub(crate) fn default_metrics() -> Value {
    json!([cpu("target", &json!(80))])
}

/// Completes how an autoscaler behaves, where anything is said about that.
pub(crate) fn behave(behavior: &mut Map<String, Value>) {
    let double = json!({"type": "Percent", "value": 100, "periodSeconds": 15});
    let four = json!({"type": "Pods", "value": 4, "periodSeconds": 15});
    let up =
        json!({"stabilizationWindowSeconds": 0, "selectPolicy": "Max", "policies": [four, double]});
    let down = json!({"selectPolicy": "Max", "policies": [double]});
    for (way, usual) in [("scaleUp", up), ("scaleDown", down)] {
        let rules = behavior.entry(way).or_insert(Value::Null);
        if rules.is_null() {
            *rules = json!({});
        }
        for (rule, value) in usual.as_object().into_iter().flatten() {
            if rules.get(rule).is_none_or(Value::is_null) {
                rules[rule] = value.clone();
            }
        }
    }
}

/// The use of CPU, in percent of what pods ask for.
fn cpu(part: &str, percent: &Value) -> Value {
    let mut value = json!({UTILIZATION: percent});
    if part == "target" {
        value["type"] = json!("Utilization");
    }
    json!({"type": "Resource", "resource": {"name": "cpu", part: value}})
}

/// The use of CPU that a metric wants or tells.
fn percent<'v>(metric: &'v Value, part: &str) -> Option<&'v Value> {
    let resource = metric.get("resource").filter(|r| r["name"] == "cpu")?;
    let percent = resource.get(part)?.get(UTILIZATION)?;
    (!percent.is_null()).then_some(percent)
}

/// The field of a value in the first version.
fn first_name(source: &str, part: &str, value: &str) -> String {
    let (head, tail) = value.split_at(1);
    match (source, value) {
        ("object", "averageValue") => value.into(),
        _ => format!("{part}{}{tail}", head.to_uppercase()),
    }
}

/// A metric as the first version has it in annotations, or the other way round.
fn metric(metric: &Value, part: &str, first: bool) -> Value {
    let mut out = json!({"type": metric["type"]});
    for (source, from) in metric.as_object().into_iter().flatten() {
        if !from.is_object() {
            continue;
        }
        let mut to = json!({});
        let mut carry = |old: &str, new: &str| {
            let (read, write) = if first { (new, old) } else { (old, new) };
            if let Some(value) = meta::field(from, read).filter(|v| !v.is_null()) {
                meta::set_field(&mut to, write, value.clone());
            }
        };
        for (_, old, new) in NAMES.iter().filter(|(of, ..)| of == source) {
            carry(old, new);
        }
        for value in VALUES {
            carry(&first_name(source, part, value), &format!("{part}.{value}"));
        }
        if part == "target" && !first {
            let has = |value: &str| to["target"].get(value).is_some();
            let kind = match () {
                () if has(UTILIZATION) => "Utilization",
                () if has("value") && !(source == "object" && has("averageValue")) => "Value",
                () => "AverageValue",
            };
            meta::set_field(&mut to, "target.type", json!(kind));
        }
        if first && part == "current" && source.ends_with("esource") {
            // This one is always written.
            let map = to.as_object_mut().expect("made an object above");
            map.entry("currentAverageValue").or_insert(json!("0"));
        }
        out[source] = to;
    }
    out
}

/// The order in which Go writes the fields of metrics and conditions.
const ORDER: [&str; 25] = [
    "type",
    "status",
    "lastTransitionTime",
    "reason",
    "message",
    "target",
    "kind",
    "metricName",
    "metricSelector",
    "name",
    "apiVersion",
    "targetAverageUtilization",
    "currentAverageUtilization",
    "targetValue",
    "currentValue",
    "targetAverageValue",
    "currentAverageValue",
    "selector",
    "averageValue",
    "container",
    "object",
    "pods",
    "resource",
    "containerResource",
    "external",
];

/// A value as Go writes it into an annotation.
fn written(value: &Value) -> String {
    match value {
        Value::Object(map) => {
            let place = |name: &str| ORDER.iter().position(|f| *f == name).unwrap_or(ORDER.len());
            let mut fields: Vec<_> = map.iter().collect();
            fields.sort_by_key(|(name, _)| place(name));
            let fields = fields.iter().map(|(name, value)| match name.as_str() {
                // A map with keys of its own.
                "matchLabels" => format!("{}:{value}", json!(name)),
                _ => format!("{}:{}", json!(name), written(value)),
            });
            format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(written).collect();
            format!("[{}]", items.join(","))
        }
        other => other.to_string(),
    }
}

/// Behaviour is written down with the names that its fields have in Go.
fn cased(value: &Value, upper: bool) -> Value {
    let name = |name: &String| {
        let (head, tail) = name.split_at(name.len().min(1));
        match upper {
            true => head.to_uppercase() + tail,
            false => head.to_lowercase() + tail,
        }
    };
    match value {
        Value::Object(map) => map
            .iter()
            .filter(|(_, v)| !v.is_null())
            .map(|(k, v)| (name(k), cased(v, upper)))
            .collect::<Map<String, Value>>()
            .into(),
        Value::Array(items) => items.iter().map(|v| cased(v, upper)).collect(),
        other => other.clone(),
    }
}

/// Takes the annotations of this conversion out, and returns them.
fn take_annotations(object: &mut Value) -> [Option<Value>; 4] {
    let annotations = object.pointer_mut("/metadata/annotations");
    let mut annotations = annotations.and_then(Value::as_object_mut);
    let taken = [METRICS, CURRENT, CONDITIONS, BEHAVIOR].map(|key| {
        let text = annotations.as_mut()?.remove(key)?;
        serde_json::from_str(text.as_str()?).ok()
    });
    if annotations.is_some_and(|a| a.is_empty()) {
        meta::unset(object, "annotations");
    }
    taken
}

fn take(object: &mut Value, part: &str, field: &str) -> Option<Value> {
    let part = object.get_mut(part)?.as_object_mut()?;
    part.remove(field).filter(|v| !v.is_null())
}

fn items(list: Option<Value>) -> Vec<Value> {
    match list {
        Some(Value::Array(items)) => items,
        _ => Vec::new(),
    }
}

/// Shows a stored autoscaler in the first version.
pub(crate) fn to_first(object: &mut Value) {
    object["apiVersion"] = json!(FIRST);
    take_annotations(object);
    let metrics = items(take(object, "spec", "metrics"));
    if let Some(wanted) = metrics.iter().find_map(|m| percent(m, "target")) {
        object["spec"]["targetCPUUtilizationPercentage"] = wanted.clone();
    }
    let others = metrics.iter().filter(|m| percent(m, "target").is_none());
    let others: Vec<Value> = others.map(|m| metric(m, "target", true)).collect();
    let current = items(take(object, "status", "currentMetrics"));
    if let Some(is) = current.iter().rev().find_map(|m| percent(m, "current")) {
        object["status"]["currentCPUUtilizationPercentage"] = is.clone();
    }
    let current: Vec<Value> = current.iter().map(|m| metric(m, "current", true)).collect();
    if let Some(status) = object.get_mut("status").and_then(Value::as_object_mut) {
        status.entry("currentReplicas").or_insert(json!(0));
    }
    let conditions = items(take(object, "status", "conditions"));
    let behavior = take(object, "spec", "behavior").map(|b| cased(&b, true));
    for (key, value) in [
        (METRICS, Some(json!(others))),
        (CURRENT, Some(json!(current))),
        (CONDITIONS, Some(json!(conditions))),
        (BEHAVIOR, behavior),
    ] {
        if let Some(value) = value.filter(|v| *v != json!([])) {
            let annotations = meta::metadata_mut(object).entry("annotations");
            annotations.or_insert_with(|| json!({}))[key] = json!(written(&value));
        }
    }
}

/// Makes an autoscaler of the first version one of the second.
pub(crate) fn from_first(object: &mut Value) {
    let [others, current, conditions, behavior] = take_annotations(object);
    let mut metrics: Vec<Value> = items(others)
        .iter()
        .map(|m| metric(m, "target", false))
        .collect();
    if let Some(wanted) = take(object, "spec", "targetCPUUtilizationPercentage") {
        metrics.push(cpu("target", &wanted));
    }
    object["spec"]["metrics"] = match metrics.is_empty() {
        true => default_metrics(),
        false => json!(metrics),
    };
    if let Some(behavior) = behavior {
        object["spec"]["behavior"] = cased(&behavior, false);
    }
    let cpu =
        take(object, "status", "currentCPUUtilizationPercentage").map(|is| cpu("current", &is));
    let current: Vec<Value> = items(current)
        .iter()
        .map(|m| metric(m, "current", false))
        .collect();
    // The annotation tells more than the field.
    let current = if current.is_empty() {
        cpu.into_iter().collect()
    } else {
        current
    };
    for (field, list) in [
        ("currentMetrics", current),
        ("conditions", items(conditions)),
    ] {
        if !list.is_empty() {
            object["status"][field] = json!(list);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_version_tells_all_that_the_second_holds() {
        let target = |kind: &str, field: &str, value: Value| json!({"type": kind, field: value});
        let named = json!({"name": "hits", "selector": {"matchLabels": {"a": "b"}}});
        let about = json!({"kind": "Service", "name": "s", "apiVersion": "v1"});
        let stored = json!({
            "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "a", "annotations": {"own": "x"}},
            "spec": {
                "maxReplicas": 3, "minReplicas": 1,
                "behavior": {"scaleDown": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 60}]}},
                "metrics": [
                    {"type": "Resource", "resource": {"name": "memory", "target": target("AverageValue", "averageValue", json!("1Gi"))}},
                    {"type": "Pods", "pods": {"metric": named, "target": target("AverageValue", "averageValue", json!("5"))}},
                    {"type": "Object", "object": {"metric": named, "describedObject": about, "target": target("Value", "value", json!("7"))}},
                    {"type": "External", "external": {"metric": named, "target": target("Value", "value", json!("9"))}},
                    {"type": "ContainerResource", "containerResource": {"name": "cpu", "container": "c", "target": target("Utilization", "averageUtilization", json!(40))}},
                    cpu("target", &json!(50)),
                ],
            },
            "status": {
                "currentReplicas": 2,
                "conditions": [{"type": "AbleToScale", "status": "True"}],
                "currentMetrics": [{"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 30, "averageValue": "3m"}}}],
            },
        });
        let mut shown = stored.clone();
        to_first(&mut shown);
        assert_eq!(shown["spec"]["targetCPUUtilizationPercentage"], 50);
        assert_eq!(shown["status"]["currentCPUUtilizationPercentage"], 30);
        assert_eq!(shown["spec"].get("metrics"), None);
        let annotations = &shown["metadata"]["annotations"];
        let others: Value = serde_json::from_str(annotations[METRICS].as_str().unwrap()).unwrap();
        assert_eq!(
            others[0]["resource"],
            json!({"name": "memory", "targetAverageValue": "1Gi"})
        );
        assert_eq!(others[2]["object"]["target"], about);
        let behavior = annotations[BEHAVIOR].as_str().unwrap();
        assert!(
            behavior.contains(r#""ScaleDown":{"Policies""#),
            "{behavior}"
        );
        from_first(&mut shown);
        shown["apiVersion"] = stored["apiVersion"].clone();
        assert_eq!(shown, stored);
    }
}
