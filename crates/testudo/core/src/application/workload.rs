//! One workload: what it asks for, and the patches that stop and release it.

use farshore_common::object::{annotation, controller, items, name, text, volumes_of};
pub use farshore_common::once::has_ended;
use farshore_testudo_api::meta::annotations::{
    LAST_SCHEDULE_TIME, ORIGINAL_FIELDS, ORIGINAL_REPLICAS, ORIGINAL_WHEN_SCALED,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::{Value, json};

use super::kind::{WorkloadKind, resource};
use crate::kinds::Kind;

/// The node label that a held DaemonSet asks for.
const STANDBY: &str = "testudo.softcdata.com/standby";
/// The JSON pointer to that selector, which no node satisfies.
pub const NO_NODE: &str = "/spec/template/spec/nodeSelector/testudo.softcdata.com~1standby";

const CLAIM_RETENTION: &str = "persistentVolumeClaimRetentionPolicy";

/// Something that makes pods.
#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    pub kind: WorkloadKind,
    pub namespace: String,
    pub name: String,
    /// What its spec asks for. A kind without replicas has 1, or 0 while it is held.
    pub replicas: i64,
    /// What it had when an operation stopped it.
    pub original_replicas: Option<i64>,
    /// Whether all the pods that it asks for are ready.
    pub ready: bool,
    /// As it was listed.
    pub object: Value,
    pub(super) selector: Option<LabelSelector>,
    /// Whether its pods have PVCs, or may have.
    pub(super) has_claims: bool,
    /// Whether it is a StatefulSet that, unless held, deletes the PVCs of pods that are scaled away.
    deletes_claims: bool,
}

impl Workload {
    /// A listed kind has no standard status: it is ready when [`super::Application`] has counted its pods.
    pub(crate) fn read(kind: WorkloadKind, object: &Value) -> Self {
        let (metadata, spec, status) = (&object["metadata"], &object["spec"], &object["status"]);
        // A Rollout has its observedGeneration as text.
        let count = |field: &str| {
            let number = status[field].as_i64();
            number.or(text(&status[field]).parse().ok()).unwrap_or(0)
        };
        let observed = count("observedGeneration") >= metadata["generation"].as_i64().unwrap_or(0);
        let replicas = kind
            .stated_replicas(object)
            .unwrap_or_else(|| replicas(kind.api(), object).into());
        let ready = match kind {
            WorkloadKind::DaemonSet => {
                observed && count("numberReady") >= count("desiredNumberScheduled")
            }
            WorkloadKind::CronJob | WorkloadKind::Job => true,
            WorkloadKind::Listed(_) => false,
            _ => observed && count("readyReplicas") >= replicas,
        };
        let mut volumes = templates(object).flat_map(|pod| items(&pod["spec"]["volumes"]));
        Self {
            kind,
            namespace: text(&metadata["namespace"]).into(),
            name: text(&metadata["name"]).into(),
            replicas,
            original_replicas: annotation(object, ORIGINAL_REPLICAS).parse().ok(),
            ready,
            object: object.clone(),
            selector: selector(kind, object),
            has_claims: matches!(kind, WorkloadKind::Listed(_))
                || items(&spec["volumeClaimTemplates"]).next().is_some()
                || volumes.any(|volume| volume["persistentVolumeClaim"].is_object()),
            deletes_claims: spec[CLAIM_RETENTION]["whenScaled"] == "Delete"
                || metadata["annotations"][ORIGINAL_WHEN_SCALED] == "Delete",
        }
    }

    /// Its key in a record of replicas, where its namespace is called `namespace`.
    pub fn key(&self, namespace: &str) -> String {
        format!("{namespace}/{}/{}", resource(self.kind.api()), self.name)
    }

    /// Whether it was held before, or has a controller, which may also have dropped the note of that.
    pub fn may_be_restarted(&self) -> bool {
        self.original_replicas.is_some()
            || (!self.kind.is_batch() && controller(&self.object).is_some())
    }

    /// How many pods of a listed kind must be ready.
    pub(super) fn wanted_pods(&self) -> i64 {
        self.kind.size(&self.object).unwrap_or(self.replicas)
    }

    /// How many pods it has when it has started.
    pub(crate) fn pod_count(&self) -> i64 {
        let on_nodes = self.object["status"]["desiredNumberScheduled"].as_i64();
        on_nodes.unwrap_or_else(|| self.wanted_pods())
    }

    /// Whether the template of its pods has a restore hook. A batch workload's does not count.
    pub fn has_restore_hook(&self) -> bool {
        let template = &self.object["spec"]["template"];
        !self.kind.is_batch() && !super::pod::restore_hook(template, "command").is_empty()
    }

    /// Whether a restore or an operation has set its `holdKinds[].fields`.
    pub fn has_held_fields(&self) -> bool {
        self.kind.fields().is_some() && !annotation(&self.object, ORIGINAL_FIELDS).is_empty()
    }

    /// Whether its `standbyOnly` fields keep its operator from deleting and creating pods. None without such fields.
    pub(super) fn is_ignored(&self) -> Option<bool> {
        self.kind.fields()?.is_ignored(&self.object)
    }

    /// The merge patch that sets those fields, if any is not set.
    pub fn ignore(&self) -> Option<Value> {
        let fields = self.kind.fields()?;
        (!self.is_ignored()?).then(|| fields.hold(&self.object, true))
    }

    /// The `status.lastScheduleTime` that a standby's CronJob needs before it resumes, if it lacks that. Kubernetes would
    /// take the source's last run for a missed one, and repeat it at once. The source is known to have `run_until` then.
    pub fn last_schedule(&self, run_until: Option<Timestamp>) -> Option<Timestamp> {
        let time = |stamp: &str| stamp.parse::<Timestamp>().ok();
        let own = time(text(&self.object["status"]["lastScheduleTime"]));
        let source = time(annotation(&self.object, LAST_SCHEDULE_TIME)).max(run_until);
        source.filter(|_| self.kind == WorkloadKind::CronJob && source > own)
    }

    /// The merge patch that stops it. What it had is noted in the same write, so that it cannot be lost.
    pub fn hold(&self) -> Value {
        self.patch(0, Some(self.replicas.to_string()))
    }

    /// The merge patch that lets it run.
    pub fn release(&self, replicas: i64) -> Value {
        self.patch(replicas, None)
    }

    fn patch(&self, replicas: i64, original: Option<String>) -> Value {
        let held = replicas == 0;
        let mut patch = match (self.kind.fields(), self.kind.replicas_path()) {
            (Some(fields), _) if original.is_some() => fields.hold(&self.object, false),
            (Some(fields), _) => fields.release(&self.object, !held),
            (None, Some(path)) => (path.rsplit('/').filter(|key| !key.is_empty()))
                .fold(json!(replicas), |inner, key| json!({key: inner})),
            (None, None) if self.kind.is_batch() => json!({"spec": {"suspend": held}}),
            (None, None) => {
                json!({"spec": {"template": {"spec": {"nodeSelector": {STANDBY: held.then_some("true")}}}}})
            }
        };
        patch["metadata"]["annotations"][ORIGINAL_REPLICAS] = json!(original);
        if self.deletes_claims {
            patch["spec"][CLAIM_RETENTION]["whenScaled"] =
                json!(if held { "Retain" } else { "Delete" });
            patch["metadata"]["annotations"][ORIGINAL_WHEN_SCALED] =
                json!(held.then_some("Delete"));
        }
        patch
    }
}

impl std::fmt::Display for Workload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = self.kind.api().kind;
        write!(f, "{kind} {}/{}", self.namespace, self.name)
    }
}

/// The selector of its pods, unless that would select all.
fn selector(kind: WorkloadKind, object: &Value) -> Option<LabelSelector> {
    let stated = &object["spec"]["selector"];
    let selector = match kind {
        WorkloadKind::ReplicationController | WorkloadKind::DeploymentConfig => {
            json!({"matchLabels": stated})
        }
        WorkloadKind::Listed(listed) => {
            let terms = text(object.pointer(listed.selector?)?).split(',');
            let labels = terms.map(|term| term.split_once('=').map(|(k, v)| (k.into(), json!(v))));
            json!({"matchLabels": labels.collect::<Option<serde_json::Map<_, _>>>()?})
        }
        _ => stated.clone(),
    };
    let selector: LabelSelector = serde_json::from_value(selector).ok()?;
    let labels = selector.match_labels.iter().flatten().count();
    (labels + selector.match_expressions.iter().flatten().count() > 0).then_some(selector)
}

fn templates(workload: &Value) -> impl Iterator<Item = &Value> {
    let spec = &workload["spec"];
    [&spec["template"], &spec["jobTemplate"]["spec"]["template"]].into_iter()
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

/// Whether a workload's pod template names this PVC of its namespace.
pub fn names_claim(workload: &Value, claim: &str) -> bool {
    templates(workload).any(|pod| volumes_of(pod, claim).next().is_some())
}

/// Whether the pods of a workload mount this PVC of its namespace.
pub fn mounts(workload: &Value, claim: &str) -> bool {
    names_claim(workload, claim)
        || items(&workload["spec"]["volumeClaimTemplates"]).any(|template| {
            let ordinal = claim.strip_prefix(&format!("{}-{}-", name(template), name(workload)));
            ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
        })
}
