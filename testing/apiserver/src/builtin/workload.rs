//! Deployments and their kin: pods by number, with a selector.

use serde_json::{Map, Value, json};

use super::go::{self, Field};
use super::{
    compared, fallback, immutable, int_or_percent, list, not_negative, one_of, pod, pod_rules,
    selectors, storage,
};
use crate::field_error::FieldError;
use crate::meta;
use crate::names::{self, NameRule};
use crate::registry::ResourceInfo;

/// How pods are replaced: bit by bit, with these numbers, unless something else is said.
pub(super) fn rolling(spec: &mut Map<String, Value>, field: &str, numbers: Value) {
    fallback(spec, field, || json!({}));
    let Some(strategy) = spec.get_mut(field).and_then(Value::as_object_mut) else {
        return;
    };
    if strategy.get("type").is_some_and(|t| t == "") {
        strategy.remove("type");
    }
    fallback(strategy, "type", || json!("RollingUpdate"));
    if strategy.get("type").is_none_or(|t| t != "RollingUpdate") {
        return;
    }
    fallback(strategy, "rollingUpdate", || json!({}));
    let rolling = strategy
        .get_mut("rollingUpdate")
        .and_then(Value::as_object_mut);
    if let (Some(rolling), Value::Object(numbers)) = (rolling, numbers) {
        for (name, number) in numbers {
            fallback(rolling, &name, || number);
        }
    }
}

/// A controller that does not say what it selects selects by the labels of its pods.
pub(super) fn selector_of_template(object: &mut Value) {
    let given = meta::field(object, "spec.selector").and_then(Value::as_object);
    let template = meta::field(object, "spec.template.metadata.labels").cloned();
    if given.is_none_or(Map::is_empty)
        && let Some(labels @ Value::Object(_)) = template
    {
        meta::set_field(object, "spec.selector", labels);
    }
}

/// What has no labels gets those of its pods.
pub(super) fn labels_of_template(object: &mut Value) {
    let given = meta::get(object, "labels").and_then(Value::as_object);
    let template = meta::field(object, "spec.template.metadata.labels").cloned();
    if given.is_none_or(Map::is_empty)
        && let Some(labels @ Value::Object(_)) = template
    {
        meta::metadata_mut(object).insert("labels".into(), labels);
    }
}

pub(super) fn template(workload: &mut Map<String, Value>, restart: &str) {
    let Some(template) = workload.get_mut("template").and_then(Value::as_object_mut) else {
        return;
    };
    super::drop_null_creation_time(template);
    if let Some(spec) = template.get_mut("spec").and_then(Value::as_object_mut) {
        if restart == "Always" {
            fallback(spec, "restartPolicy", || json!(restart));
        }
        pod::defaults(spec);
    }
}

const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";

/// A DaemonSet that does not count the changes of its template has had none.
pub(super) fn counted(daemon_set: &mut Value) {
    let annotations = meta::metadata_mut(daemon_set)
        .entry("annotations")
        .or_insert_with(|| json!({}));
    if let Some(annotations) = annotations.as_object_mut() {
        fallback(annotations, TEMPLATE_GENERATION, || json!("0"));
    }
}

/// The count of template changes that a DaemonSet carries as an annotation.
pub(crate) fn template_generation(
    resource: &ResourceInfo,
    object: &mut Value,
    old: Option<&Value>,
) {
    if resource.group != "apps" || resource.kind != "DaemonSet" {
        return;
    }
    let template = |o: &Value| meta::field(o, "spec.template").cloned();
    let count = match old {
        None => 1,
        Some(old) => {
            let before = meta::get(old, "annotations")
                .and_then(|a| a.get(TEMPLATE_GENERATION)?.as_str()?.parse::<i64>().ok())
                .unwrap_or(1);
            before + i64::from(template(old) != template(object))
        }
    };
    let annotations = meta::metadata_mut(object)
        .entry("annotations")
        .or_insert_with(|| json!({}));
    annotations[TEMPLATE_GENERATION] = json!(count.to_string());
}

/// The rules of the pods that a workload makes.
pub(super) fn template_rules(kind: &str, new: &Value, errors: &mut Vec<FieldError>) {
    let path = "spec.template";
    let template = meta::field(new, path);
    let claims = list(new, "spec.volumeClaimTemplates");
    if claims.is_empty() {
        pod_rules::template(template, path, errors);
    } else {
        // Its pods have a volume for each claim, in place of their own of that name.
        let mut template = template.cloned().unwrap_or_default();
        let names: Vec<Value> = claims.iter().map(|c| json!(meta::name(c))).collect();
        let own = list(&template, "spec.volumes").iter();
        let own = own.filter(|v| !names.contains(&v["name"])).cloned();
        let volume = |name| json!({"name": name, "persistentVolumeClaim": {"claimName": name}});
        let volumes = names.iter().map(volume).chain(own).collect();
        meta::set_field(&mut template, "spec.volumes", volumes);
        pod_rules::template(Some(&template), path, errors);
    }
    let path = "spec.template.spec.activeDeadlineSeconds";
    if meta::field(new, path).is_some_and(|v| !v.is_null()) {
        // Those of a Deployment are made by a ReplicaSet.
        let kind = if kind == "Deployment" {
            "ReplicaSet"
        } else {
            kind
        };
        let why = format!("activeDeadlineSeconds in {kind} is not Supported");
        errors.push(FieldError::forbidden(path, why));
    }
}

/// The rules of what keeps pods by number: how many, how long, and that they always run.
pub(super) fn pods(kind: &str, new: &Value, errors: &mut Vec<FieldError>) {
    for field in ["replicas", "minReadySeconds", "revisionHistoryLimit"] {
        not_negative(new, &format!("spec.{field}"), errors);
    }
    let path = "spec.template.spec.restartPolicy";
    let policy = meta::field_text(new, path);
    if !policy.is_empty() {
        one_of(path, &policy, &["Always"], errors);
    }
    let selector = meta::field(new, "spec.selector").filter(|s| s.is_object());
    if selector.is_some_and(|s| compared(Some(s)).is_null()) {
        let kind = match kind {
            "ReplicaSet" => "deployment".into(),
            kind => kind.to_lowercase(),
        };
        let why = format!("empty selector is invalid for {kind}");
        errors.push(FieldError::invalid("spec.selector", json!({}), why));
    }
    match kind {
        "Deployment" => progress(new, errors),
        "StatefulSet" => {
            let path = "spec.podManagementPolicy";
            let policy = meta::field_text(new, path);
            if !matches!(policy.as_str(), "OrderedReady" | "Parallel") {
                let why = "must be 'OrderedReady' or 'Parallel'";
                errors.push(FieldError::invalid(path, json!(policy), why));
            }
            let path = "spec.updateStrategy";
            let strategy = meta::field_text(new, "spec.updateStrategy.type");
            if !matches!(strategy.as_str(), "OnDelete" | "RollingUpdate") {
                let whole = meta::field(new, path).cloned().unwrap_or_default();
                let why = "must be 'RollingUpdate' or 'OnDelete'";
                errors.push(FieldError::invalid(path, whole, why));
            }
            numbered(new, &strategy, errors);
        }
        "DaemonSet" => daemons(new, errors),
        _ => {}
    }
}

/// The pods of a StatefulSet have numbers, and claims of their own.
fn numbered(new: &Value, strategy: &str, errors: &mut Vec<FieldError>) {
    const SHAPE: [Field; 2] = [Field("Partition", &[]), Field("MaxUnavailable", &[])];
    let name = meta::name(new);
    if name.contains('.') {
        // It becomes that of hosts.
        let why = "must not contain dots";
        errors.push(FieldError::invalid("metadata.name", json!(name), why));
    }
    let path = "spec.serviceName";
    let service = meta::field_text(new, path);
    let problem = names::name_problem(NameRule::Label, &service);
    if let Some(why) = problem.filter(|_| !service.is_empty()) {
        errors.push(FieldError::invalid(path, json!(service), why));
    }
    not_negative(new, "spec.ordinals.start", errors);
    let path = "spec.updateStrategy.rollingUpdate";
    not_negative(new, &format!("{path}.partition"), errors);
    if let Some(rolling) = meta::field(new, path).filter(|r| r.is_object())
        && strategy == "OnDelete"
    {
        let why = "only allowed for updateStrategy 'RollingUpdate'";
        errors.push(go::invalid(path, rolling, &SHAPE, why));
    }
    for when in ["whenDeleted", "whenScaled"] {
        let path = format!("spec.persistentVolumeClaimRetentionPolicy.{when}");
        let policy = meta::field_text(new, &path);
        one_of(&path, &policy, &["Retain", "Delete"], errors);
    }
    for (i, claim) in list(new, "spec.volumeClaimTemplates").iter().enumerate() {
        let path = format!("spec.volumeClaimTemplates[{i}]");
        storage::claim_template(claim, &path, errors);
    }
}

fn progress(new: &Value, errors: &mut Vec<FieldError>) {
    let path = "spec.progressDeadlineSeconds";
    not_negative(new, path, errors);
    let number = |path: &str| meta::field(new, path).and_then(Value::as_i64);
    let ready = number("spec.minReadySeconds").unwrap_or(0);
    if let Some(deadline) = number(path).filter(|deadline| *deadline <= ready) {
        let why = "must be greater than minReadySeconds";
        errors.push(FieldError::invalid(path, json!(deadline), why));
    }
    let path = "spec.strategy";
    let kinds = ["Recreate", "RollingUpdate"];
    if !kinds.contains(&meta::field_text(new, "spec.strategy.type").as_str()) {
        let whole = meta::field(new, path).cloned().unwrap_or_default();
        let kinds = kinds.map(str::to_owned);
        errors.push(FieldError::not_supported(path, whole, &kinds));
    }
}

fn daemons(new: &Value, errors: &mut Vec<FieldError>) {
    let path = "spec.updateStrategy";
    match meta::field_text(new, "spec.updateStrategy.type").as_str() {
        "OnDelete" => {}
        "RollingUpdate" => {
            let path = format!("{path}.rollingUpdate");
            for field in ["maxUnavailable", "maxSurge"] {
                int_or_percent::validate(new, &format!("{path}.{field}"), false, errors);
            }
            let none =
                |field: &str| int_or_percent::is_zero(meta::field(new, &format!("{path}.{field}")));
            match (none("maxUnavailable"), none("maxSurge")) {
                (true, true) => {
                    let why = "cannot be 0 when maxSurge is 0";
                    let path = format!("{path}.maxUnavailable");
                    errors.push(FieldError::required(path, why));
                }
                (false, false) => {
                    let path = format!("{path}.maxSurge");
                    let surge = meta::field(new, &path).cloned().unwrap_or_default();
                    let why = "may not be set when maxUnavailable is non-zero";
                    errors.push(FieldError::invalid(path, surge, why));
                }
                _ => {}
            }
        }
        _ => {
            let whole = meta::field(new, path).cloned().unwrap_or_default();
            let kinds = ["RollingUpdate", "OnDelete"].map(str::to_owned);
            errors.push(FieldError::not_supported(path, whole, &kinds));
        }
    }
}

/// A controller selects the pods that it makes.
pub(super) fn controller(new: &Value, errors: &mut Vec<FieldError>) {
    for field in ["replicas", "minReadySeconds"] {
        not_negative(new, &format!("spec.{field}"), errors);
    }
    let selector = meta::field(new, "spec.selector").and_then(Value::as_object);
    if selector.is_none_or(Map::is_empty) {
        errors.push(FieldError::required("spec.selector", ""));
    }
    let path = "spec.template.metadata.labels";
    let labels = meta::field(new, path);
    let chosen = |(key, value): (&String, &Value)| labels.and_then(|l| l.get(key)) == Some(value);
    if !selector.into_iter().flatten().all(chosen) {
        let why = "`selector` does not match template `labels`";
        let labels = labels.cloned().unwrap_or_default();
        errors.push(FieldError::invalid(path, labels, why));
    }
}

/// How a Deployment replaces its pods.
pub(super) fn strategy(object: &Value, errors: &mut Vec<FieldError>) {
    let path = "spec.strategy.rollingUpdate";
    let Some(rolling) = meta::field(object, path).filter(|r| !r.is_null()) else {
        return;
    };
    if meta::field_text(object, "spec.strategy.type") == "Recreate" {
        let why = "may not be specified when strategy `type` is 'Recreate'";
        errors.push(FieldError::forbidden(path, why));
        return;
    }
    // More may be made for a while than there will be.
    for (field, beyond) in [("maxUnavailable", false), ("maxSurge", true)] {
        int_or_percent::validate(object, &format!("{path}.{field}"), beyond, errors);
    }
    if ["maxUnavailable", "maxSurge"]
        .iter()
        .all(|f| int_or_percent::is_zero(rolling.get(*f)))
    {
        let none = rolling.get("maxUnavailable").cloned().unwrap_or_default();
        let why = "may not be 0 when `maxSurge` is 0";
        errors.push(FieldError::invalid(
            format!("{path}.maxUnavailable"),
            none,
            why,
        ));
    }
}

/// Of a StatefulSet's spec little may change.
pub(super) fn stateful_set(new: &Value, old: &Value, errors: &mut Vec<FieldError>) {
    const MAY_CHANGE: [&str; 7] = [
        "replicas",
        "ordinals",
        "template",
        "updateStrategy",
        "revisionHistoryLimit",
        "persistentVolumeClaimRetentionPolicy",
        "minReadySeconds",
    ];
    let fixed = |object: &Value| {
        let mut spec = object.get("spec").cloned().unwrap_or_default();
        if let Some(map) = spec.as_object_mut() {
            map.retain(|field, value| !MAY_CHANGE.contains(&field.as_str()) && !value.is_null());
        }
        spec
    };
    if compared(Some(&fixed(new))) != compared(Some(&fixed(old))) {
        let why = "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', 'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are forbidden";
        errors.push(FieldError::forbidden("spec", why));
    }
}

pub(super) fn selector(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    let Some(selector) = meta::field(new, "spec.selector").filter(|s| !s.is_null()) else {
        if new["kind"] != "DaemonSet" {
            errors.push(FieldError::required("spec.selector", ""));
        }
        if old.is_some_and(|old| meta::field(old, "spec.selector").is_some()) {
            let why = "field is immutable";
            errors.push(FieldError::invalid("spec.selector", Value::Null, why));
        }
        // It selects nothing, not even its own pods.
        errors.push(FieldError::invalid(
            "spec.template.metadata.labels",
            meta::field(new, "spec.template.metadata.labels")
                .cloned()
                .unwrap_or_default(),
            "`selector` does not match template `labels`",
        ));
        return;
    };
    match crate::selector::Labels::from_label_selector(selector) {
        Ok(labels) => {
            let template = meta::field(new, "spec.template.metadata.labels");
            if !labels.matches(template) {
                let detail = "`selector` does not match template `labels`";
                errors.push(FieldError::invalid(
                    "spec.template.metadata.labels",
                    template.cloned().unwrap_or_default(),
                    detail,
                ));
            }
        }
        Err(_) => {
            let path = "spec.selector";
            selectors::label_selector(path, selector, errors);
            let why = "invalid label selector";
            errors.push(FieldError::invalid(path, selector.clone(), why));
        }
    }
    if let Some(old) = old
        && compared(meta::field(old, "spec.selector")) != compared(Some(selector))
    {
        errors.push(immutable("spec.selector", Some(selector)));
    }
}
