//! Jobs: their defaults and labels, and what of them may not change (pkg/apis/batch).

use serde_json::{Map, Value, json};

use super::{compared, fallback, job_policies, job_status, not_negative, pod_rules, workload};
use crate::field_error::FieldError;
use crate::meta;

/// Labels that tie pods to their Job by its uid and by its name; the first of each is the newer.
const BY_UID: [&str; 2] = ["batch.kubernetes.io/controller-uid", "controller-uid"];
const BY_NAME: [&str; 2] = ["batch.kubernetes.io/job-name", "job-name"];

/// What a Job that is deleted without a word about its pods answers.
pub(crate) const ORPHANS: &str = "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress this warning";

pub(super) fn defaults(spec: &mut Map<String, Value>) {
    // Either of them alone says that the other is not wanted.
    let absent = |field: &str| spec.get(field).is_none_or(Value::is_null);
    if absent("parallelism") && absent("completions") {
        spec.insert("completions".into(), json!(1));
    }
    fallback(spec, "parallelism", || json!(1));
    // Failures that are counted for each index have no limit of their own together.
    let most = match spec
        .get("backoffLimitPerIndex")
        .is_some_and(|l| !l.is_null())
    {
        true => i32::MAX,
        false => 6,
    };
    fallback(spec, "backoffLimit", || json!(most));
    fallback(spec, "completionMode", || json!("NonIndexed"));
    fallback(spec, "suspend", || json!(false));
    let policy = match spec.get("podFailurePolicy").is_some_and(|p| !p.is_null()) {
        true => "Failed",
        false => "TerminatingOrFailed",
    };
    fallback(spec, "podReplacementPolicy", || json!(policy));
    fallback(spec, "manualSelector", || json!(false));
    let rules = spec
        .get_mut("podFailurePolicy")
        .and_then(|p| p.get_mut("rules"));
    for rule in rules.and_then(Value::as_array_mut).into_iter().flatten() {
        let conditions = rule
            .get_mut("onPodConditions")
            .and_then(Value::as_array_mut);
        for condition in conditions
            .into_iter()
            .flatten()
            .filter_map(Value::as_object_mut)
        {
            fallback(condition, "status", || json!("True"));
        }
    }
    workload::template(spec, "Never");
}

fn by_hand(job: &Value) -> bool {
    meta::field(job, "spec.manualSelector") == Some(&Value::Bool(true))
}

/// Ties the pods of a new Job to it, where nobody wants to do that by hand.
pub(super) fn at_creation(job: &mut Value, uid: &str) {
    if by_hand(job) {
        workload::labels_of_template(job);
        return;
    }
    // Labels that the Job took over from its template are those of both from then on.
    let of_template = |job: &Value| meta::field(job, "spec.template.metadata.labels").cloned();
    let shared = meta::get(job, "labels").is_some_and(|own| Some(own) == of_template(job).as_ref());
    let name = meta::name(job).to_owned();
    let labels = [(BY_NAME, name.as_str()), (BY_UID, uid)];
    let labels = labels.iter().flat_map(|(keys, v)| keys.map(|k| (k, *v)));
    for (key, value) in labels {
        add(job, "spec.template.metadata.labels", key, value);
    }
    add(job, "spec.selector.matchLabels", BY_UID[0], uid);
    if shared {
        let labels = of_template(job);
        meta::set(job, "labels", json!(labels));
    }
    workload::labels_of_template(job);
}

/// Adds to a map what it has not.
fn add(job: &mut Value, path: &str, key: &str, value: &str) {
    if !meta::field(job, path).is_some_and(Value::is_object) {
        meta::set_field(job, path, json!({}));
    }
    let map = job.pointer_mut(&format!("/{}", path.replace('.', "/")));
    if let Some(map) = map.and_then(Value::as_object_mut) {
        map.entry(key).or_insert_with(|| json!(value));
    }
}

/// The rules of a Job; `old` is what it replaces.
pub(super) fn validate(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    rules(new, errors);
    selector(new, old.is_some(), errors);
    if let Some(old) = old {
        update(new, old, errors);
        job_status::validate(new, old, errors);
    }
}

/// The rules that also hold for what a CronJob makes Jobs from.
pub(super) fn rules(new: &Value, errors: &mut Vec<FieldError>) {
    for field in [
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
        "backoffLimitPerIndex",
        "maxFailedIndexes",
    ] {
        not_negative(new, &format!("spec.{field}"), errors);
    }
    let given = |path: &str| meta::field(new, path).is_some_and(|v| !v.is_null());
    let indexed = match meta::field_text(new, "spec.completionMode").as_str() {
        "Indexed" => true,
        // Only a Job itself has the default.
        "NonIndexed" | "" => false,
        other => {
            let known = ["Indexed", "NonIndexed"].map(str::to_owned);
            let path = "spec.completionMode";
            errors.push(FieldError::not_supported(path, json!(other), &known));
            false
        }
    };
    if indexed && !given("spec.completions") {
        let why = "when completion mode is Indexed";
        errors.push(FieldError::required("spec.completions", why));
    }
    if !indexed && given("spec.backoffLimitPerIndex") {
        let why = "requires indexed completion mode";
        let limit = meta::field(new, "spec.backoffLimitPerIndex").cloned();
        let path = "spec.backoffLimitPerIndex";
        errors.push(FieldError::invalid(path, limit.unwrap_or_default(), why));
    }
    job_policies::validate(new, indexed, errors);
    let template = meta::field(new, "spec.template");
    pod_rules::template(template, "spec.template", errors);
    let policy = meta::field_text(new, "spec.template.spec.restartPolicy");
    let path = "spec.template.spec.restartPolicy";
    if !matches!(policy.as_str(), "Never" | "OnFailure") {
        let why = "valid values: \"OnFailure\", \"Never\"";
        errors.push(FieldError::required(path, why));
    } else if given("spec.podFailurePolicy") && policy != "Never" {
        let why = "only \"Never\" is supported when podFailurePolicy is specified";
        errors.push(FieldError::invalid(path, json!(policy), why));
    }
}

const UNSELECTED: &str = "`selector` does not match template `labels`";

/// The selector chooses the pods of this Job.
fn selector(new: &Value, updated: bool, errors: &mut Vec<FieldError>) {
    let labels = "spec.template.metadata.labels";
    let template = meta::field(new, labels);
    let Some(selector) = meta::field(new, "spec.selector").filter(|s| !s.is_null()) else {
        // It selects nothing, not even its own pods. An update is checked as a Job and as a change, and both say this.
        let all = template.cloned().unwrap_or_default();
        for _ in 0..1 + usize::from(updated) {
            errors.push(FieldError::required("spec.selector", ""));
            errors.push(FieldError::invalid(labels, all.clone(), UNSELECTED));
        }
        return;
    };
    if !by_hand(new) {
        let expected = [(BY_UID, meta::uid(new)), (BY_NAME, meta::name(new))];
        for (keys, value) in expected {
            for key in keys {
                let is = template.and_then(|t| t.get(key));
                let why = || format!("must be '{value}'");
                let path = || format!("{labels}[{key}]");
                if is.is_none() {
                    errors.push(FieldError::required(path(), why()));
                }
                if is.is_none_or(|is| is != value) {
                    let all = template.cloned().unwrap_or_default();
                    errors.push(FieldError::invalid(path(), all, why()));
                }
            }
        }
    }
    let Ok(chosen) = crate::selector::Labels::from_label_selector(selector) else {
        return;
    };
    let own = json!({
        BY_UID[0]: meta::uid(new), BY_UID[1]: meta::uid(new),
        BY_NAME[0]: meta::name(new), BY_NAME[1]: meta::name(new),
    });
    if !by_hand(new) && !chosen.matches(Some(&own)) {
        let why = "`selector` not auto-generated";
        errors.push(FieldError::invalid("spec.selector", selector.clone(), why));
    }
    if !chosen.matches(template) {
        let all = template.cloned().unwrap_or_default();
        errors.push(FieldError::invalid(labels, all, UNSELECTED));
    }
}

fn update(new: &Value, old: &Value, errors: &mut Vec<FieldError>) {
    let immutable = |path: &str, old: &Value| {
        let is = meta::field(new, path);
        let changed = compared(is) != compared(meta::field(old, path));
        let why = "field is immutable";
        changed.then(|| FieldError::invalid(path, is.cloned().unwrap_or_default(), why))
    };
    let (completions, parallelism) = ("spec.completions", "spec.parallelism");
    if meta::field_text(new, "spec.completionMode") == "Indexed" {
        let is = meta::field(new, completions).filter(|v| !v.is_null());
        let changed = is.filter(|is| meta::field(old, completions) != Some(is));
        if let Some(is) = changed.filter(|is| meta::field(new, parallelism) != Some(is)) {
            let why = format!("can only be modified in tandem with {parallelism}");
            errors.push(FieldError::invalid(completions, is.clone(), why));
        }
    } else {
        errors.extend(immutable(completions, old));
    }
    errors.extend(immutable("spec.selector", old));
    // Where the pods of a suspended Job go may be said until it starts for the first time.
    let mut then = old.clone();
    let suspended = meta::field(old, "spec.suspend") == Some(&Value::Bool(true));
    if suspended && meta::field(old, "status.startTime").is_none_or(Value::is_null) {
        for field in [
            "metadata.annotations",
            "metadata.labels",
            "spec.affinity.nodeAffinity",
            "spec.nodeSelector",
            "spec.tolerations",
            "spec.schedulingGates",
        ] {
            let path = format!("spec.template.{field}");
            let is = meta::field(new, &path).cloned().unwrap_or_default();
            meta::set_field(&mut then, &path, is);
        }
    }
    errors.extend(immutable("spec.template", &then));
    for field in [
        "completionMode",
        "podFailurePolicy",
        "backoffLimitPerIndex",
        "managedBy",
        "successPolicy",
    ] {
        errors.extend(immutable(&format!("spec.{field}"), old));
    }
}
