//! An application on one cluster: its workloads and pods, and how workloads are stopped and released.
//!
//! A Deployment or StatefulSet is held at zero replicas, where its HorizontalPodAutoscaler rests too. A CronJob or Job is
//! suspended. A DaemonSet asks for a label that no node has. A standby's skeleton arrives in the same state.

use farshore_common::object::{has_finished, is_deleted, items, matches, path, text};
use farshore_testudo_api::meta::annotations::{ORIGINAL_REPLICAS, ORIGINAL_WHEN_SCALED};
use farshore_testudo_api::meta::labels;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::{Value, json};

use super::app_restore::skeleton;
use super::kinds::{self, Kind};

/// The node label that a held DaemonSet asks for.
const STANDBY: &str = "testudo.softcdata.com/standby";

const CLAIM_RETENTION: &str = "persistentVolumeClaimRetentionPolicy";

/// The kinds that are stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkloadKind {
    Deployment,
    StatefulSet,
    DaemonSet,
    CronJob,
    Job,
}

impl WorkloadKind {
    /// All of them.
    pub const ALL: [Self; 5] = [
        Self::Deployment,
        Self::StatefulSet,
        Self::DaemonSet,
        Self::CronJob,
        Self::Job,
    ];
    /// Those with replicas.
    pub const SCALED: [Self; 2] = [Self::Deployment, Self::StatefulSet];

    /// Whether it runs tasks that end.
    pub fn is_batch(self) -> bool {
        matches!(self, Self::CronJob | Self::Job)
    }

    /// Where the API has it.
    pub fn api(self) -> Kind {
        match self {
            Self::Deployment => kinds::DEPLOYMENT,
            Self::StatefulSet => kinds::STATEFUL_SET,
            Self::DaemonSet => kinds::DAEMON_SET,
            Self::CronJob => kinds::CRON_JOB,
            Self::Job => kinds::JOB,
        }
    }
}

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
    selector: Option<LabelSelector>,
    /// Whether it is a StatefulSet that, unless held, deletes the PVCs of pods that are scaled away.
    deletes_claims: bool,
}

impl Workload {
    fn read(kind: WorkloadKind, object: &Value) -> Self {
        let (metadata, spec, status) = (&object["metadata"], &object["spec"], &object["status"]);
        let count = |field: &str| status[field].as_i64().unwrap_or(0);
        let observed = count("observedGeneration") >= metadata["generation"].as_i64().unwrap_or(0);
        let replicas = skeleton::replicas(kind.api(), object).into();
        let ready = match kind {
            WorkloadKind::Deployment | WorkloadKind::StatefulSet => {
                observed && count("readyReplicas") >= replicas
            }
            WorkloadKind::DaemonSet => {
                observed && count("numberReady") >= count("desiredNumberScheduled")
            }
            WorkloadKind::CronJob | WorkloadKind::Job => true,
        };
        Self {
            kind,
            namespace: text(&metadata["namespace"]).into(),
            name: text(&metadata["name"]).into(),
            replicas,
            original_replicas: text(&metadata["annotations"][ORIGINAL_REPLICAS])
                .parse()
                .ok(),
            ready,
            deletes_claims: spec[CLAIM_RETENTION]["whenScaled"] == "Delete"
                || metadata["annotations"][ORIGINAL_WHEN_SCALED] == "Delete",
            selector: serde_json::from_value(spec["selector"].clone()).ok(),
        }
    }

    /// Its key in a record of replicas, where its namespace is called `namespace`.
    pub fn key(&self, namespace: &str) -> String {
        format!("{namespace}/{}/{}", self.kind.api().plural, self.name)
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
        let spec = match self.kind {
            WorkloadKind::Deployment | WorkloadKind::StatefulSet => json!({"replicas": replicas}),
            WorkloadKind::DaemonSet => {
                json!({"template": {"spec": {"nodeSelector": {STANDBY: held.then_some("true")}}}})
            }
            WorkloadKind::CronJob | WorkloadKind::Job => json!({"suspend": held}),
        };
        let mut patch =
            json!({"metadata": {"annotations": {ORIGINAL_REPLICAS: original}}, "spec": spec});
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
        write!(f, "{:?} {}/{}", self.kind, self.namespace, self.name)
    }
}

/// A pod through which a restore writes.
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
}

impl TrafficlessPod {
    fn read(pod: &Value) -> Self {
        let metadata = &pod["metadata"];
        Self {
            namespace: text(&metadata["namespace"]).into(),
            name: text(&metadata["name"]).into(),
            uid: text(&metadata["uid"]).into(),
            restore: text(&metadata["labels"][labels::TRAFFICLESS_RUN]).into(),
            claims: items(&pod["spec"]["volumes"])
                .filter_map(|v| Some(v["persistentVolumeClaim"]["claimName"].as_str()?.into()))
                .collect(),
            deletion_time: text(&metadata["deletionTimestamp"]).parse().ok(),
        }
    }
}

/// The PVCs that a pod can write to, except those that it keeps out of backups.
fn written_claims(pod: &Value) -> impl Iterator<Item = &str> {
    let spec = &pod["spec"];
    let excluded =
        text(&pod["metadata"]["annotations"]["backup.velero.io/backup-volumes-excludes"]);
    items(&spec["volumes"]).filter_map(move |volume| {
        let claim = &volume["persistentVolumeClaim"];
        let containers = items(&spec["containers"]).chain(items(&spec["initContainers"]));
        let mounts: Vec<_> = containers
            .flat_map(|c| items(&c["volumeMounts"]))
            .filter(|m| m["name"] == volume["name"])
            .collect();
        let only_reads = claim["readOnly"] == true
            || (!mounts.is_empty() && mounts.iter().all(|m| m["readOnly"] == true));
        let is_excluded = excluded.split(',').any(|name| volume["name"] == name);
        claim["claimName"]
            .as_str()
            .filter(|_| !only_reads && !is_excluded)
    })
}

/// What one cluster has of an application. Pods are named `Pod <namespace>/<name>`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Application {
    /// Its workloads, without Jobs that have ended.
    pub workloads: Vec<Workload>,
    /// Their pods that have not ended. One that is being deleted may still write.
    pub pods: Vec<String>,
    /// Pods that mount a PVC and belong to none of the workloads: holding those does not stop them.
    pub unmanaged_pods: Vec<String>,
    /// The PVCs that these can write to, as `namespace/name`, each with its pod.
    pub unmanaged_writes: Vec<(String, String)>,
    /// Pods of a restore.
    pub trafficless_pods: Vec<TrafficlessPod>,
    /// The bound PVCs of its namespaces, as `PVC <namespace>/<name>`.
    pub claims: Vec<String>,
}

impl Application {
    /// Adds what an instance's selector selects of one namespace.
    pub fn add(
        &mut self,
        selector: Option<&LabelSelector>,
        workloads: &[(WorkloadKind, Value)],
        pods: &[Value],
    ) {
        let selects = |object: &Value| selector.is_none_or(|selector| matches(selector, object));
        // A CronJob's Jobs need not carry its labels.
        let of_selected_cron_job = |job: &Value| {
            items(&job["metadata"]["ownerReferences"]).any(|owner| {
                workloads
                    .iter()
                    .any(|(_, other)| other["metadata"]["uid"] == owner["uid"] && selects(other))
            })
        };
        let found: Vec<_> = workloads
            .iter()
            .filter(|(_, object)| selects(object) || of_selected_cron_job(object))
            .filter(|(kind, object)| *kind != WorkloadKind::Job || !skeleton::has_ended(object))
            .map(|(kind, object)| Workload::read(*kind, object))
            .collect();
        let is_ours = |claim: &str| {
            workloads
                .iter()
                .any(|(_, w)| selects(w) && skeleton::mounts(w, claim))
        };
        for pod in pods {
            let name = format!("Pod {}", path(pod));
            let mounts_claim =
                items(&pod["spec"]["volumes"]).any(|v| v["persistentVolumeClaim"].is_object());
            let own = &pod["metadata"]["labels"];
            if own[labels::TRAFFICLESS] == "true" && own[labels::TRAFFICLESS_RUN].is_string() {
                self.trafficless_pods.push(TrafficlessPod::read(pod));
            } else if has_finished(pod) {
                continue;
            } else if found
                .iter()
                .any(|w| w.selector.as_ref().is_some_and(|own| matches(own, pod)))
            {
                self.pods.push(name);
            } else if (mounts_claim && selects(pod)) || written_claims(pod).any(is_ours) {
                for claim in written_claims(pod) {
                    let claim = format!("{}/{claim}", text(&pod["metadata"]["namespace"]));
                    self.unmanaged_writes.push((claim, name.clone()));
                }
                self.unmanaged_pods.push(name);
            }
        }
        self.workloads.extend(found);
    }

    /// Adds the PVCs of one namespace.
    pub fn add_claims(&mut self, claims: &[Value]) {
        let bound = claims
            .iter()
            .filter(|claim| claim["status"]["phase"] == "Bound" && !is_deleted(claim));
        self.claims
            .extend(bound.map(|claim| format!("PVC {}", path(claim))));
    }

    /// The workloads that are not held.
    pub fn running(&self) -> impl Iterator<Item = &Workload> {
        self.workloads
            .iter()
            .filter(|workload| workload.replicas > 0)
    }

    /// Whether any workload is not held.
    pub fn runs(&self) -> bool {
        self.running().next().is_some()
    }
}
