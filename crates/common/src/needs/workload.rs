//! The pods and PVCs that a workload creates, and what they name.

use std::ops::Range;

use serde::Deserialize;
use serde_json::{Value, json};

use super::References;
use crate::ObjectRef;
use crate::kind::{PERSISTENT_VOLUME_CLAIM, POD, STORAGE_CLASS};
use crate::object::{find, items, name, namespace, phase, text};
use crate::pod::{self, Need, Reference};
use crate::projection::Claim;

/// Each pod of a StatefulSet is examined, and its replicas can be any number.
const MOST_PODS: i64 = 1000;

/// An object with a pod template, or a pod.
#[derive(Clone, Debug)]
pub struct Workload {
    api_version: String,
    kind: String,
    /// Its manifest. It stays JSON, because a dry run of its pod must have every field.
    pub object: Value,
}

impl Workload {
    /// None for an object without a pod template.
    pub fn new(api_version: &str, kind: &str, object: Value) -> Option<Self> {
        let workload = Self {
            api_version: api_version.into(),
            kind: kind.into(),
            object,
        };
        let has_pods = workload.template()["spec"]["containers"].is_array();
        has_pods.then_some(workload)
    }

    pub fn kind(&self) -> &str {
        &self.kind
    }

    pub fn namespace(&self) -> &str {
        namespace(&self.object)
    }

    pub fn is_batch(&self) -> bool {
        matches!(self.kind(), "Job" | "CronJob")
    }

    pub fn reference(&self) -> ObjectRef {
        ObjectRef::new(self.kind(), self.namespace(), name(&self.object))
    }

    fn template(&self) -> &Value {
        match self.kind() {
            "Pod" => &self.object,
            "CronJob" => &self.object["spec"]["jobTemplate"]["spec"]["template"],
            _ => &self.object["spec"]["template"],
        }
    }

    /// The pods that it creates at once. A CronJob waits for its time, and a DaemonSet has one for each node that fits.
    pub fn replicas(&self) -> i64 {
        let count = |field: &str| self.object["spec"][field].as_i64();
        match self.kind() {
            "CronJob" => 0,
            "Job" => {
                (count("parallelism").unwrap_or(1)).min(count("completions").unwrap_or(i64::MAX))
            }
            _ => count("replicas").unwrap_or(1),
        }
    }

    /// The ordinals of a StatefulSet's pods. The pods of any other kind are all alike, so one stands for them.
    pub fn ordinals(&self) -> Range<i64> {
        let start = self.object["spec"]["ordinals"]["start"]
            .as_i64()
            .unwrap_or(0);
        match self.kind() {
            "StatefulSet" => start..start.saturating_add(self.replicas().min(MOST_PODS)),
            _ => 0..1,
        }
    }

    /// The claim templates, each with the name of its PVC for one pod.
    pub fn claim_templates(&self, ordinal: i64) -> impl Iterator<Item = (&Value, String)> {
        items(&self.object["spec"]["volumeClaimTemplates"]).map(move |template| {
            let claim = format!("{}-{}-{ordinal}", name(template), name(&self.object));
            (template, claim)
        })
    }

    /// Its first pod, as its controller would submit it.
    pub fn pod(&self) -> Value {
        self.pod_at(self.ordinals().start)
    }

    pub fn pod_at(&self, ordinal: i64) -> Value {
        let (template, object) = (self.template(), &self.object);
        let mut spec = template["spec"].clone();
        for (claim_template, claim) in self.claim_templates(ordinal) {
            let volume = name(claim_template);
            let mut volumes: Vec<_> = items(&spec["volumes"]).cloned().collect();
            volumes.retain(|other| other["name"] != volume);
            volumes.push(json!({"name": volume, "persistentVolumeClaim": {"claimName": claim}}));
            spec["volumes"] = volumes.into();
        }
        // A trafficless pod may have the real name, and a generated one would change every message.
        let stem = crate::names::cut(name(object), 50);
        POD.manifest(json!({
            "metadata": {
                "name": format!("{stem}-dry-run"),
                "namespace": self.namespace(),
                "labels": template["metadata"]["labels"],
                "annotations": template["metadata"]["annotations"],
                // Some policies refuse a pod without a controller.
                "ownerReferences": [{
                    "apiVersion": self.api_version, "kind": self.kind, "name": name(object),
                    "uid": object["metadata"]["uid"], "controller": true,
                }],
            },
            "spec": spec,
        }))
    }

    /// The fact of a finding about it.
    pub fn cannot_start(&self, cluster: &str) -> String {
        format!("{} cannot start on {cluster}", self.reference())
    }

    /// Adds all that its pods name, and the classes of their PVCs.
    pub fn add_references(&self, existing: &[Claim], all: &mut References) {
        let is_idle = self.is_batch() || self.replicas() == 0;
        let most = if is_idle { Need::Work } else { Need::Start };
        let user = self.reference().to_string();
        // The StatefulSet creates these.
        let own = Vec::from_iter(self.claim_templates(self.ordinals().start).map(|it| it.1));
        for named in pod::dependencies(&self.pod()) {
            let reference = named.reference;
            if reference.kind != PERSISTENT_VOLUME_CLAIM || !own.contains(&reference.name) {
                all.add(reference, named.need.min(most), &user);
            }
        }
        for (claim, need) in self.claims(existing) {
            all.add(
                Reference::new(STORAGE_CLASS, "", claim.class()),
                need.min(most),
                &user,
            );
        }
    }

    /// Its PVCs, and the templates of those that do not exist, each with its need of a class.
    pub fn claims(&self, existing: &[Claim]) -> Vec<(Claim, Need)> {
        let mut all = Vec::new();
        for ordinal in self.ordinals() {
            for volume in items(&self.pod_at(ordinal)["spec"]["volumes"]) {
                let name = text(&volume["persistentVolumeClaim"]["claimName"]);
                let mut templates = self.claim_templates(ordinal);
                let template = templates
                    .find(|(_, claim)| claim == name)
                    .map(|(template, _)| template);
                match find(existing, self.namespace(), name) {
                    Some(claim) if phase(claim) == "Bound" => {
                        all.push((claim.clone(), Need::Later))
                    }
                    Some(claim) => all.push((claim.clone(), Need::Start)),
                    None => {
                        let template =
                            template.or(volume.pointer("/ephemeral/volumeClaimTemplate"));
                        let claim = template.and_then(|it| Claim::deserialize(it).ok());
                        all.extend(claim.map(|claim| (claim, Need::Start)));
                    }
                }
            }
        }
        all
    }
}
