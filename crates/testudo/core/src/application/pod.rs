//! What matters about a single pod.

use farshore_common::object::{
    Object, annotation, deletion_time, has_finished, items, label, matches, name, namespace, uid,
};
use farshore_common::projection::Pod;
use farshore_testudo_api::meta::labels;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde::Deserialize;
use serde_json::Value;

use crate::volumes::scan_report;

/// A pod that Testudo may delete: usually one through which a restore writes.
#[derive(Clone, Debug, PartialEq)]
pub struct TrafficlessPod {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// Its AppRestore, as a label value.
    pub restore: String,
    /// The PVCs that it mounts.
    pub claims: Vec<String>,
    /// When its grace period ends, if it was deleted.
    pub deletion_time: Option<Timestamp>,
    /// Whether it mounts all of its PVCs read-only.
    pub only_reads: bool,
    /// Whether it has succeeded or failed.
    pub has_finished: bool,
    /// What its search for files that Kopia skips has found, once that has ended.
    pub scan_report: Option<String>,
}

impl TrafficlessPod {
    pub(crate) fn read(pod: &Pod) -> Self {
        Self {
            namespace: namespace(pod).into(),
            name: name(pod).into(),
            uid: uid(pod).into(),
            restore: label(pod, labels::TRAFFICLESS_RUN).into(),
            claims: pod.claims().map(|(_, it)| it.claim_name.clone()).collect(),
            deletion_time: deletion_time(pod),
            only_reads: pod.claims().all(|(_, it)| it.read_only == Some(true)),
            has_finished: has_finished(pod),
            scan_report: scan_report(pod).map(Into::into),
        }
    }
}

/// A pod with a restore hook.
#[derive(Clone, Debug, PartialEq)]
pub struct HookedPod {
    pub pod: Pod,
    /// Such as `Deployment shop/web`.
    pub workload: String,
    /// How many pods that has.
    pub replicas: i64,
}

/// One of the annotations of a pod's restore hook, such as `command`.
pub(crate) fn restore_hook<'a>(pod: &'a dyn Object, key: &str) -> &'a str {
    annotation(pod, &format!("post.hook.restore.velero.io/{key}"))
}

/// Whether a backup with these hooks runs one in a pod before it copies that. `home` is its namespace on the source.
pub(crate) fn has_backup_hook(pod: &dyn Object, home: &str, hooks: &Value) -> bool {
    let own = [
        "pre.hook.backup.velero.io/command",
        "hook.backup.velero.io/command",
    ];
    own.iter().any(|key| !annotation(pod, key).is_empty()) || is_hooked(pod, home, hooks, "pre")
}

/// Whether a pod has a restore hook, in its annotations or among these.
pub(crate) fn has_restore_hook(pod: &dyn Object, hooks: &Value) -> bool {
    !restore_hook(pod, "command").is_empty()
        || !annotation(pod, "init.hook.restore.velero.io/container-image").is_empty()
        || is_hooked(pod, namespace(pod), hooks, "postHooks")
}

/// Whether an entry of Velero's `spec.hooks` selects a pod, and has a hook in its field `list`.
fn is_hooked(pod: &dyn Object, home: &str, hooks: &Value, list: &str) -> bool {
    let has = |names: &Value, name: &str| items(names).any(|it| it == name || it == "*");
    items(&hooks["resources"]).any(|hook| {
        let selector = Option::<LabelSelector>::deserialize(&hook["labelSelector"]);
        let included = &hook["includedNamespaces"];
        items(&hook[list]).next().is_some()
            && (items(included).next().is_none() || has(included, home))
            && !has(&hook["excludedNamespaces"], home)
            && selector.is_ok_and(|it| it.is_none_or(|it| matches(&it, pod)))
    })
}

/// A PVC as one pod has it.
pub(super) struct Claim<'p> {
    pub name: &'p str,
    pub is_written: bool,
    /// Whether the pod keeps it out of backups. Another pod may not.
    pub is_excluded: bool,
}

pub(super) fn claims(pod: &Pod) -> impl Iterator<Item = Claim<'_>> {
    pod.claims().map(|(volume, claim)| {
        let mounts = pod.spec.all_containers().flat_map(|c| &c.volume_mounts);
        let mounts = Vec::from_iter(mounts.filter(|m| m.name == volume));
        let only_reads = claim.read_only == Some(true)
            || (!mounts.is_empty() && mounts.iter().all(|m| m.read_only));
        Claim {
            name: &claim.claim_name,
            is_written: !only_reads,
            is_excluded: excludes(pod, volume),
        }
    })
}

/// Annotation of a pod: the volumes that Velero shall not copy.
pub(crate) const EXCLUDED_VOLUMES: &str = "backup.velero.io/backup-volumes-excludes";

/// Whether a pod keeps a volume out of backups. Velero trims no spaces, so with `a, b` it still copies `b`.
pub(crate) fn excludes(pod: &dyn Object, volume: &str) -> bool {
    (annotation(pod, EXCLUDED_VOLUMES).split(',')).any(|listed| listed == volume)
}

pub(super) fn is_trafficless(pod: &Pod) -> bool {
    label(pod, labels::TRAFFICLESS) == "true" && !label(pod, labels::TRAFFICLESS_RUN).is_empty()
}
