//! ResourceQuotas. A dry run shows whether one pod fits beside a restore's pods; a failover needs all replicas to fit
//! without those.

use std::collections::BTreeSet;

use farshore_common::object::{has_finished, label, name, namespace};
use farshore_common::projection::Pod;
use farshore_common::quantity;
use farshore_common::storage::Quota;
use farshore_common::{Cause, ObjectRef, Problem};
use farshore_testudo_api::meta::labels;

use super::nodes::{self, Bound, requested};
use super::{Admission, Observed, Report, Severity, Standby, is_restoring};

/// Returns the namespaces in which a quota's refusal of a dry run is reported here, or may be due to a restore.
pub(super) fn judge<'a>(
    seen: &Observed,
    standby: &'a Standby,
    report: &mut Report,
) -> BTreeSet<&'a str> {
    let mut explained = BTreeSet::new();
    for quota in &standby.quotas {
        let home = namespace(quota);
        let (trafficless, others): (Vec<_>, Vec<_>) = (standby.pods.iter())
            .filter(|pod| namespace(pod) == home)
            .partition(|pod| !label(pod, labels::TRAFFICLESS_RUN).is_empty());
        let to_start: Vec<_> = (standby.pods_to_start())
            .filter(|(launch, _)| launch.namespace() == home)
            .map(|(launch, pod)| (nodes::pod_count(standby, launch, &pod), pod))
            .collect();
        let mut in_flux = is_restoring(seen.data) || !trafficless.is_empty();
        let mut exceeded = Vec::new();
        for limit in quota.limits() {
            let resource = limit.resource;
            let of = |pod: &Pod| usage(quota, resource, pod);
            let needed = sum(to_start
                .iter()
                .map(|(count, pod)| of(pod).saturating_mul((*count).into())));
            let used = sum(others.iter().map(|pod| of(pod)));
            // The quota controller has yet to notice that pods are gone.
            in_flux |= needed > 0 && limit.used > used;
            let left = (limit.hard - used).max(0);
            if needed > left {
                exceeded.push(format!(
                    "{resource}={} of {}",
                    shown(resource, left),
                    shown(resource, needed)
                ));
            }
        }
        if !exceeded.is_empty() {
            let object = ObjectRef::new("ResourceQuota", home, name(quota)).on(seen.target);
            let cause = Cause::of(object, format_args!("leaves them {}", exceeded.join(", ")));
            let problem =
                Problem::new(format!("Not all pods of namespace {home} can start"), cause);
            report.add(Severity::Missing, problem.advise("Raise the quota"));
            explained.insert(home);
        } else if in_flux {
            let mut trials = standby.objects.launches.iter().zip(&standby.trials);
            report.unsettled |= trials.any(|(launch, trial)| {
                launch.namespace() == home && matches!(trial.pod, Admission::OverQuota(_))
            });
            explained.insert(home);
        }
    }
    explained
}

fn sum(numbers: impl Iterator<Item = i128>) -> i128 {
    numbers.fold(0, i128::saturating_add)
}

/// How much of one resource of a quota a pod uses, in thousandths.
fn usage(quota: &Quota, resource: &str, pod: &Pod) -> i128 {
    match resource.split_once('.') {
        _ if !in_scope(quota, pod) => 0,
        _ if resource == "count/pods" => 1000,
        _ if has_finished(pod) => 0,
        _ if resource == "pods" => 1000,
        Some(("limits", resource)) => requested(pod, Bound::Limit, resource),
        Some(("requests", resource)) => requested(pod, Bound::Request, resource),
        _ => requested(pod, Bound::Request, resource),
    }
}

fn in_scope(quota: &Quota, pod: &Pod) -> bool {
    let ends = pod.spec.active_deadline_seconds.is_some();
    let best_effort = ["cpu", "memory"]
        .iter()
        .all(|resource| requested(pod, Bound::Request, resource) == 0);
    let class = &pod.spec.priority_class_name;
    quota.scopes().all(|scope| {
        let listed = scope.values.iter().flatten().any(|value| value == class);
        match (&*scope.scope_name, &*scope.operator) {
            ("Terminating", _) => ends,
            ("NotTerminating", _) => !ends,
            ("BestEffort", _) => best_effort,
            ("NotBestEffort", _) => !best_effort,
            ("PriorityClass", "In") => listed,
            ("PriorityClass", "NotIn") => !listed,
            ("PriorityClass", operator) => class.is_empty() != (operator == "Exists"),
            _ => false,
        }
    })
}

/// Thousandths of a resource as a quantity.
fn shown(resource: &str, millis: i128) -> String {
    let is_bytes = ["memory", "storage", "hugepages-"]
        .iter()
        .any(|word| resource.contains(word));
    match i64::try_from(millis / 1000) {
        Ok(bytes) if is_bytes => quantity::text(bytes),
        Ok(units) if millis % 1000 == 0 => units.to_string(),
        _ => format!("{millis}m"),
    }
}
