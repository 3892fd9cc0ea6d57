//! The controllers of Deployment, StatefulSet, DaemonSet and Job: they make pods and count them.

use std::sync::Arc;

use kube::api::DynamicObject;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use super::{Requeue, Sim, SimError, TEMPLATE_HASH, drive, hash_of, present_is_fine, watch};
use crate::objects::{self, is_deleting, items, name_of, resource, selects, text};

/// Annotation on a Job or its pod template: seconds that its pod runs.
pub const JOB_DURATION: &str = "lab.farshore.io/duration-seconds";
/// Annotation on a Job or its pod template: exit code of its pod.
pub const JOB_EXIT_CODE: &str = "lab.farshore.io/exit-code";

pub(super) fn start(sim: &Arc<Sim>) {
    let reconciler = |kind| move |sim, object| Workload { sim, kind, object }.reconcile();
    let mut kinds = vec!["Job"];
    if sim.apps.is_some() {
        tokio::spawn(super::apps::replicas::run(sim.clone()));
    } else {
        kinds.extend(["Deployment", "StatefulSet"]);
    }
    for kind in kinds {
        drive(sim, sim.owner_controller(kind, "Pod"), reconciler(kind));
    }
    let daemon_sets = sim.owner_controller("DaemonSet", "Pod");
    let store = daemon_sets.store();
    let every_set = move |_| {
        let all = store.state().into_iter();
        let mut refs =
            Vec::from_iter(all.map(|set| ObjectRef::from_obj_with(&*set, resource("DaemonSet").0)));
        refs.sort_by_key(|r| (r.namespace.clone(), r.name.clone()));
        refs
    };
    let daemon_sets =
        daemon_sets.watches_with(sim.all("Node"), resource("Node").0, watch(), every_set);
    drive(sim, daemon_sets, reconciler("DaemonSet"));
}

struct Workload {
    sim: Arc<Sim>,
    kind: &'static str,
    object: Arc<DynamicObject>,
}

/// How many pods there are.
#[derive(Default)]
struct Count {
    all: i64,
    updated: i64,
    ready: i64,
}

impl Workload {
    async fn reconcile(self) -> Requeue {
        let old = &self.object.data["status"];
        let ended = |end| objects::condition(&self.object.data, end)["status"] == "True";
        if self.object.metadata.deletion_timestamp.is_some() || ended("Complete") || ended("Failed")
        {
            return Ok(None);
        }
        let status = match self.kind {
            "Job" => self.job().await?,
            "DaemonSet" => self.daemon_set().await?,
            _ => self.replicas().await?,
        };
        let mut fields = status.as_object().into_iter().flatten();
        let same = fields.all(|(key, value)| match key.as_str() {
            "conditions" => without_times(&old[key]) == without_times(value),
            "completionTime" => !old[key].is_null(),
            _ => old[key] == *value || (old[key].is_null() && *value == 0),
        });
        if !same {
            let own = self.sim.beside(&self.object, self.kind);
            own.merge_status(&self.object.name_any(), status).await?;
        }
        Ok(None)
    }

    /// Reconciles a Deployment or a StatefulSet, and returns its status.
    async fn replicas(&self) -> Result<Value, SimError> {
        let spec = &self.object.data["spec"];
        let wanted = spec["replicas"].as_i64().unwrap_or(1);
        let slots = Vec::from_iter((0..wanted).map(|n| n.to_string()));
        let count = self.keep(&spec["template"], &slots).await?;
        let mut status = json!({
            "observedGeneration": self.object.metadata.generation, "replicas": count.all, "updatedReplicas": count.updated,
            "readyReplicas": count.ready, "availableReplicas": count.ready,
        });
        if self.kind == "StatefulSet" {
            status["currentReplicas"] = json!(count.updated);
            return Ok(status);
        }
        let available = match count.ready >= wanted {
            true => self.condition("Available", "True", "MinimumReplicasAvailable"),
            false => self.condition("Available", "False", "MinimumReplicasUnavailable"),
        };
        status["conditions"] = json!([
            available,
            self.condition("Progressing", "True", "NewReplicaSetAvailable")
        ]);
        status["unavailableReplicas"] = json!(wanted - count.ready);
        Ok(status)
    }

    async fn daemon_set(&self) -> Result<Value, SimError> {
        let template = &self.object.data["spec"]["template"];
        let selector = json!({ "matchLabels": template["spec"]["nodeSelector"] });
        let mut nodes = self.sim.objects("Node", "").list("").await?;
        nodes.retain(|node| selects(&selector, &node["metadata"]["labels"]));
        let slots = Vec::from_iter(nodes.iter().map(|node| name_of(node).to_owned()));
        let (count, wanted) = (self.keep(template, &slots).await?, slots.len() as i64);
        Ok(json!({
            "observedGeneration": self.object.metadata.generation, "desiredNumberScheduled": wanted,
            "currentNumberScheduled": count.all, "numberMisscheduled": 0, "numberReady": count.ready,
            "numberAvailable": count.ready, "numberUnavailable": wanted - count.ready, "updatedNumberScheduled": count.updated,
        }))
    }

    async fn job(&self) -> Result<Value, SimError> {
        let (job, now) = (&self.object, json!(self.sim.clock.now()));
        let mut template = job.data["spec"]["template"].clone();
        if job.data["spec"]["suspend"] == true {
            self.keep(&template, &[]).await?;
            return Ok(json!({ "active": 0, "ready": 0 }));
        }
        for key in [JOB_DURATION, JOB_EXIT_CODE] {
            if let Some(value) = job.annotations().get(key) {
                template["metadata"]["annotations"][key] = json!(value);
            }
        }
        template["metadata"]["labels"]["batch.kubernetes.io/job-name"] = json!(job.name_any());
        self.keep(&template, &["0".into()]).await?;
        let start = job.data["status"].get("startTime").unwrap_or(&now);
        let ended =
            |kinds: [&str; 2], reason| kinds.map(|kind| self.condition(kind, "True", reason));
        Ok(
            match self
                .pods()
                .await?
                .first()
                .map_or("", |pod| text(&pod["status"]["phase"]))
            {
                "Succeeded" => json!({
                    "startTime": start, "completionTime": now, "active": 0, "ready": 0, "succeeded": 1,
                    "conditions": ended(["SuccessCriteriaMet", "Complete"], "CompletionsReached"),
                }),
                "Failed" => json!({
                    "startTime": start, "active": 0, "ready": 0, "failed": 1,
                    "conditions": ended(["FailureTarget", "Failed"], "BackoffLimitExceeded"),
                }),
                phase => {
                    json!({ "startTime": start, "active": 1, "ready": i32::from(phase == "Running") })
                }
            },
        )
    }

    /// Keeps one pod of the template in each slot, which for a DaemonSet is a node. A pod of an older template is replaced.
    async fn keep(&self, template: &Value, slots: &[String]) -> Result<Count, SimError> {
        let (hash, pods) = (hash_of(template), self.sim.beside(&self.object, "Pod"));
        let name = |slot| format!("{}-{hash}-{slot}", self.object.name_any());
        let (existing, mut count) = (self.pods().await?, Count::default());
        for pod in &existing {
            count.all += 1;
            if slots.iter().any(|slot| name(slot) == name_of(pod)) {
                count.updated += 1;
                count.ready += i64::from(objects::condition(pod, "Ready")["status"] == "True");
            } else if !is_deleting(pod) {
                pods.delete(name_of(pod)).await?;
            }
        }
        for slot in slots {
            if existing.iter().any(|pod| name_of(pod) == name(slot)) {
                continue;
            }
            let mut pod = template.clone();
            pod["metadata"]["name"] = json!(name(slot));
            pod["metadata"]["ownerReferences"] =
                json!([self.object.controller_owner_ref(&resource(self.kind).0)]);
            // Kubernetes' controllers set it, and a foreground deletion waits only for such pods.
            pod["metadata"]["ownerReferences"][0]["blockOwnerDeletion"] = true.into();
            pod["metadata"]["labels"][TEMPLATE_HASH] = json!(hash);
            if self.kind == "DaemonSet" {
                pod["spec"]["nodeName"] = json!(slot);
            }
            let namespace = self.object.namespace().unwrap_or_default();
            present_is_fine(self.sim.create_pod(&namespace, pod).await)?;
        }
        Ok(count)
    }

    async fn pods(&self) -> Result<Vec<Value>, SimError> {
        let (mut pods, uid) = (
            self.sim.beside(&self.object, "Pod").list("").await?,
            json!(self.object.uid()),
        );
        pods.retain(|pod| {
            items(&pod["metadata"]["ownerReferences"]).any(|owner| owner["uid"] == uid)
        });
        Ok(pods)
    }

    fn condition(&self, kind: &str, status: &str, reason: &str) -> Value {
        let now = self.sim.clock.now();
        json!({
            "type": kind, "status": status, "reason": reason, "message": "",
            "lastTransitionTime": now, "lastUpdateTime": now, "lastProbeTime": now,
        })
    }
}

fn without_times(conditions: &Value) -> Vec<[&Value; 3]> {
    Vec::from_iter(items(conditions).map(|c| [&c["type"], &c["status"], &c["reason"]]))
}
