//! Workloads on a standby: how each kind is kept stopped, and its replicas on the source.

use farshore_common::object::{annotation, items, name, namespace, text};
use farshore_common::once::must_not_repeat;
use farshore_testudo_api::meta::annotations::{ORIGINAL_REPLICAS, ORIGINAL_WHEN_SCALED};
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use serde_json::Value;

use crate::application::{NO_NODE, resource};
pub use crate::application::{has_ended, mounts, names_claim, replicas};
use crate::kinds::{self, Kind};
use crate::modifiers::system::{annotate, patch, rule, rule_if};

/// The basic kinds that start pods.
pub const WORKLOADS: [Kind; 5] = [
    kinds::DEPLOYMENT,
    kinds::STATEFUL_SET,
    kinds::DAEMON_SET,
    kinds::CRON_JOB,
    kinds::JOB,
];

/// Whether a key of a record of replicas is of one of these kinds.
pub fn is_basic(key: &str) -> bool {
    let resource = key.split('/').nth(1);
    WORKLOADS.iter().any(|kind| Some(kind.plural) == resource)
}

/// The rules under which no workload starts a pod. A HorizontalPodAutoscaler leaves a workload at zero alone.
pub fn rules() -> Vec<ResourceModifierRule> {
    [
        ("deployments.apps", "/spec/replicas", "0"),
        ("statefulsets.apps", "/spec/replicas", "0"),
        ("daemonsets.apps", NO_NODE, "true"),
        ("cronjobs.batch", "/spec/suspend", "true"),
        ("jobs.batch", "/spec/suspend", "true"),
    ]
    .map(|(resource, path, value)| rule(resource, vec![patch("add", path, value)]))
    .into()
}

/// The rule under which these StatefulSets keep their PVCs at zero replicas. A failover gives `Delete` back.
pub(super) fn retain_claims(sets: &[Value]) -> Option<ResourceModifierRule> {
    const WHEN_SCALED: &str = "/spec/persistentVolumeClaimRetentionPolicy/whenScaled";
    sets.iter()
        .find(|set| set.pointer(WHEN_SCALED).is_some_and(|it| it == "Delete"))?;
    let retain = patch("add", WHEN_SCALED, "Retain");
    let mut rule = rule_if("statefulsets.apps", "Delete", retain);
    rule.patches.push(annotate(ORIGINAL_WHEN_SCALED, "Delete"));
    Some(rule)
}

/// The rules under which these Services get new node ports. Even without `preserveNodePorts`, Velero keeps the ports that
/// the user chose, and in a drill the standby's Services already have them.
pub(super) fn without_node_ports(services: &[Value]) -> Vec<ResourceModifierRule> {
    let mut rules = Vec::new();
    for service in services {
        let ports = 0..items(&service["spec"]["ports"]).count();
        let paths = ports.map(|index| format!("/spec/ports/{index}/nodePort"));
        for path in paths.chain(["/spec/healthCheckNodePort".into()]) {
            if let Some(value) = service.pointer(&path).map(Value::to_string) {
                // A node port is unique in its cluster, so it identifies the Service.
                rules.push(rule_if("services", &value, patch("remove", &path, "")));
            }
        }
    }
    rules
}

/// Repeats the storage class mappings among `rules` for the claim templates of these StatefulSets, from which further
/// replicas get their PVCs.
pub(super) fn with_mapped_classes(
    sets: &[Value],
    rules: &[ResourceModifierRule],
) -> Vec<ResourceModifierRule> {
    const CLASS: &str = "/spec/storageClassName";
    let most = sets
        .iter()
        .map(|set| items(&set["spec"]["volumeClaimTemplates"]).count())
        .max();
    let mut all = Vec::new();
    for mapping in rules
        .iter()
        .filter(|rule| rule.conditions.group_resource == "persistentvolumeclaims")
    {
        if let ([from], [to]) = (&mapping.conditions.matches[..], &mapping.patches[..])
            && from.path == CLASS
            && to.path == CLASS
        {
            all.extend((0..most.unwrap_or(0)).map(|index| {
                let mut rule = mapping.clone();
                rule.conditions.group_resource = "statefulsets.apps".into();
                rule.patches[0].path = format!("/spec/volumeClaimTemplates/{index}{CLASS}");
                rule.conditions.matches[0].path = rule.patches[0].path.clone();
                rule
            }));
        }
    }
    all
}

/// A workload's key in the record, and the replicas that a failover gives it. None for a Job that must not run again.
pub(crate) fn recorded(kind: Kind, workload: &Value) -> Option<(String, i32)> {
    if kind.kind == "Job" && must_not_repeat(workload) {
        return None;
    }
    let count = match replicas(kind, workload) {
        0 => annotation(workload, ORIGINAL_REPLICAS).parse().unwrap_or(0),
        replicas => replicas,
    };
    let key = [namespace(workload), &resource(kind), name(workload)].join("/");
    Some((key, count))
}

/// The objects in Velero's resource list that were not updated, and decide what the application runs. No Job can be.
pub(super) fn outdated(results: &Value) -> Vec<String> {
    let kinds = WORKLOADS
        .into_iter()
        .filter(|kind| *kind != kinds::JOB)
        .chain([kinds::CONFIG_MAP, kinds::SECRET]);
    kinds
        .flat_map(|kind| {
            items(&results[format!("{}/{}", kind.api_version, kind.kind)]).filter_map(
                move |entry| {
                    Some(format!(
                        "{} {}",
                        kind.kind,
                        text(entry).strip_suffix("(failed)")?
                    ))
                },
            )
        })
        .collect()
}
