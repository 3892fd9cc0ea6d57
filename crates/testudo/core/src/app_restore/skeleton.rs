//! Workloads on a standby: how each kind is kept stopped, and its replicas on the source.

use farshore_common::object::{is_owned_by, items, name, text, volumes_of};
use farshore_testudo_api::meta::annotations::ORIGINAL_REPLICAS;
use farshore_testudo_api::restore_policy::{FieldMatch, ResourceModifierRule};
use serde_json::Value;

use crate::kinds::{self, Kind};
use crate::modifiers::system::{patch, rule};

/// The kinds that start pods.
pub const WORKLOADS: [Kind; 5] = [
    kinds::DEPLOYMENT,
    kinds::STATEFUL_SET,
    kinds::DAEMON_SET,
    kinds::CRON_JOB,
    kinds::JOB,
];

/// A node selector that no node satisfies.
const NO_NODE: &str = "/spec/template/spec/nodeSelector/testudo.softcdata.com~1standby";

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

/// The rules under which these Services get new node ports. Even without `preserveNodePorts`, Velero keeps the ports that
/// the user chose, and in a drill the standby's Services already have them.
pub(super) fn without_node_ports(services: &[Value]) -> Vec<ResourceModifierRule> {
    let mut rules = Vec::new();
    for service in services {
        let ports = 0..items(&service["spec"]["ports"]).count();
        let paths = ports.map(|index| format!("/spec/ports/{index}/nodePort"));
        for path in paths.chain(["/spec/healthCheckNodePort".into()]) {
            if let Some(value) = service.pointer(&path).map(Value::to_string) {
                let mut rule = rule("services", vec![patch("remove", &path, "")]);
                // A node port is unique in its cluster, so it identifies the Service.
                rule.conditions.matches = vec![FieldMatch { path, value }];
                rules.push(rule);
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

/// Whether a Job has completed or failed.
pub fn has_ended(job: &Value) -> bool {
    items(&job["status"]["conditions"])
        .any(|c| matches!(text(&c["type"]), "Complete" | "Failed") && c["status"] == "True")
}

/// The replicas that a workload asks for; of a kind without any, 1 unless it is held still.
pub fn replicas(kind: Kind, workload: &Value) -> i32 {
    match kind.kind {
        "DaemonSet" => workload.pointer(NO_NODE).is_none().into(),
        "CronJob" | "Job" => (workload["spec"]["suspend"] != true && !has_ended(workload)).into(),
        _ => workload["spec"]["replicas"]
            .as_i64()
            .and_then(|n| n.try_into().ok())
            .unwrap_or(1),
    }
}

/// What a workload of a backup gets at a failover. None for a Job that must not run again.
pub(super) fn recorded(kind: Kind, workload: &Value) -> Option<i32> {
    if kind.kind == "Job" && (has_ended(workload) || is_owned_by(workload, "CronJob")) {
        return None;
    }
    Some(match replicas(kind, workload) {
        0 => text(&workload["metadata"]["annotations"][ORIGINAL_REPLICAS])
            .parse()
            .unwrap_or(0),
        replicas => replicas,
    })
}

/// Whether a workload's pod template names this PVC of its namespace.
pub fn names_claim(workload: &Value, claim: &str) -> bool {
    let spec = &workload["spec"];
    let templates = [&spec["template"], &spec["jobTemplate"]["spec"]["template"]];
    templates
        .iter()
        .any(|pod| volumes_of(pod, claim).next().is_some())
}

/// Whether the pods of a workload mount this PVC of its namespace.
pub fn mounts(workload: &Value, claim: &str) -> bool {
    names_claim(workload, claim)
        || items(&workload["spec"]["volumeClaimTemplates"]).any(|template| {
            let ordinal = claim.strip_prefix(&format!("{}-{}-", name(template), name(workload)));
            ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
        })
}

/// Whether this Velero Restore may have failed to update an object: that is only a warning to Velero.
pub fn may_be_outdated(restore: &Value) -> bool {
    let status = &restore["status"];
    restore["spec"]["existingResourcePolicy"] == "update"
        && status["phase"] == "Completed"
        && status["warnings"].as_i64() > Some(0)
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
