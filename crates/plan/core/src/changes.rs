//! What has changed since a test: a fingerprint of each field then, compared with now.

use std::collections::{BTreeMap, BTreeSet};

use farshore_plan_api::plan::{Change, Fingerprint, RecoveryPlanSpec, Step};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::facts::Facts;
use crate::validate::workloads;

/// The fields of a workload's spec that a failover, a start or a stop changes.
const OPERATED: [&str; 4] = [
    "desiredState",
    "action",
    "preferredCluster",
    "failoverCluster",
];
/// Begins a value that is a hash. No JSON text begins with it.
const HASHED: char = '#';
/// Bytes of the longest value that is kept as it is.
const LONGEST: usize = 80;

/// The fields of an object, two levels deep, such as `sla.rpoTargetSeconds`.
fn fields(object: &Value) -> Vec<(String, &Value)> {
    let mut all = Vec::new();
    for (name, value) in object.as_object().into_iter().flatten() {
        match value.as_object() {
            Some(inner) if !inner.is_empty() => {
                all.extend(inner.iter().map(|(own, it)| (format!("{name}.{own}"), it)));
            }
            _ => all.push((name.clone(), value)),
        }
    }
    all
}

fn hash(value: &Value) -> String {
    format!(
        "{HASHED}{:.12}",
        hex::encode(Sha256::digest(value.to_string()))
    )
}

/// Of the specs of one or more workloads. Only numbers and switches stay readable: hooks may hold credentials, and a
/// fingerprint may have readers that the workload has not.
pub fn of_specs(specs: &[Value]) -> Fingerprint {
    let mut values = BTreeMap::<String, Vec<&Value>>::new();
    let all = specs.iter().flat_map(fields);
    for (field, value) in all.filter(|(field, _)| !OPERATED.contains(&&**field)) {
        let own = values.entry(format!("spec.{field}")).or_default();
        own.push(value);
    }
    let kept = |(field, values): (String, Vec<&Value>)| match values[..] {
        [one @ (Value::Number(_) | Value::Bool(_))] => (field, one.to_string()),
        _ => (field, hash(&json!(values))),
    };
    values.into_iter().map(kept).collect()
}

fn of_step(step: &Step, facts: &Facts) -> Fingerprint {
    let spec = |(_, key)| Some(facts.get_shared::<Value>(&key).present()?["spec"].clone());
    let mut all = of_specs(&Vec::from_iter(
        workloads(step).into_iter().filter_map(spec),
    ));
    for (field, value) in fields(&json!(step)) {
        let text = value.to_string();
        let is_readable = text.len() <= LONGEST && field != "job.template";
        all.insert(field, if is_readable { text } else { hash(value) });
    }
    // A test never changes DNS, so it has shown nothing about that field.
    all.retain(|field, _| field != "name" && !field.starts_with("dns."));
    all
}

/// For each step, of it and of its workloads' specs.
pub(crate) fn of_plan(plan: &RecoveryPlanSpec, facts: &Facts) -> BTreeMap<String, Fingerprint> {
    let steps = plan.steps.iter();
    steps
        .map(|step| (step.name.clone(), of_step(step, facts)))
        .collect()
}

/// A phrase for each field that differs.
pub fn between(then: &Fingerprint, now: &Fingerprint) -> Vec<String> {
    let is_readable = |value: &String| !value.starts_with(HASHED);
    let phrase = |field: &String| {
        let what = match (then.get(field), now.get(field)) {
            (old, new) if old == new => return None,
            (_, None) => "was removed".into(),
            (None, Some(new)) if is_readable(new) => format!("was set to {new}"),
            (None, _) => "was set".into(),
            (Some(old), Some(new)) if is_readable(old) && is_readable(new) => {
                format!("changed from {old} to {new}")
            }
            _ => "changed".into(),
        };
        Some(format!("{field} {what}"))
    };
    let all = BTreeSet::from_iter(then.keys().chain(now.keys()));
    all.into_iter().filter_map(phrase).collect()
}

/// The steps that differ.
pub(crate) fn of_steps(
    then: &BTreeMap<String, Fingerprint>,
    now: &BTreeMap<String, Fingerprint>,
) -> Vec<Change> {
    let change = |step: &String| {
        let message = match (then.get(step), now.get(step)) {
            (Some(old), Some(new)) if old == new => return None,
            (Some(old), Some(new)) => between(old, new).join("; ") + ".",
            (None, _) => "The step was added.".into(),
            (_, None) => "The step was removed.".into(),
        };
        let step = step.clone();
        Some(Change { step, message })
    };
    let all = BTreeSet::from_iter(then.keys().chain(now.keys()));
    all.into_iter().filter_map(change).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(steps: Value) -> BTreeMap<String, Fingerprint> {
        let spec = json!({"primary": {"name": "a"}, "recovery": {"name": "b"}, "steps": steps});
        of_plan(&serde_json::from_value(spec).unwrap(), &Facts::default())
    }

    #[test]
    fn a_change_names_its_step_and_field_and_no_job_template_is_kept() {
        let job = |key: &str| json!({"name": "dns", "job": {"template": {"key": key}}});
        let probe = |port: u16| json!({"name": "web", "probe": {"host": "web", "port": port}});
        let ask = |name: &str| json!({"name": name, "approval": {}});
        let then = plan(json!([job("hunter2"), probe(80), ask("old"), ask("same")]));
        let now = plan(json!([job("hunter3"), probe(443), ask("new"), ask("same")]));
        let changes = of_steps(&then, &now).into_iter();
        assert_eq!(
            Vec::from_iter(changes.map(|c| format!("{}: {}", c.step, c.message))),
            [
                "dns: job.template changed.",
                "new: The step was added.",
                "old: The step was removed.",
                "web: probe.port changed from 80 to 443."
            ]
        );
        assert!(!json!(then).to_string().contains("hunter"));
    }

    #[test]
    fn a_failover_changes_no_fingerprint_and_a_workloads_text_is_not_kept() {
        let then = of_specs(&[json!({"action": "Failover", "config": "hunter2"})]);
        let moved = of_specs(&[json!({"action": "Relocate", "config": "hunter2"})]);
        assert_eq!(then, moved);
        assert!(!json!(then).to_string().contains("hunter"));
        assert_eq!(
            between(&then, &of_specs(&[json!({"sla": {"seconds": 9}})])),
            ["spec.config was removed", "spec.sla.seconds was set to 9"]
        );
    }
}
