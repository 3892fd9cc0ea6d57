//! The pods that a failover would create, and what admission says about them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use farshore_common::kind::Kind;
use farshore_common::object::{items, name, namespace};
use farshore_common::pod::{self, Dependency};
use farshore_common::projection::Pod;
use farshore_common::text::shell;
use farshore_common::{Cause, ObjectRef, Problem};
use farshore_velero::errors::quote;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Observed, Report, Severity, Standby};
use crate::application::{Application, Workload, WorkloadKind};
use crate::kinds;

/// A workload as it would run.
#[derive(Clone, Debug)]
pub struct Launch {
    pub api: Kind,
    /// The workload, once `release` is applied.
    pub object: Value,
    /// The merge patch that starts it.
    pub release: Value,
}

/// What admission did with a dry run.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Admission {
    /// The pod as it would be stored: with defaults, limits and sidecars.
    Admitted(Value),
    /// A ResourceQuota has no room for it now.
    OverQuota(Cause),
    Refused(Cause),
    /// The credential may not try.
    #[default]
    Untried,
}

/// The dry runs of one launch.
#[derive(Clone, Debug, Default)]
pub struct Trial {
    pub pod: Admission,
    /// Why the patch that starts the workload was refused.
    pub release: Option<Cause>,
}

impl Launch {
    /// What a failover starts. Without a record it starts one replica of each workload that is no batch.
    pub fn all(standby: &Application, record: Option<&BTreeMap<String, i32>>) -> Vec<Self> {
        let held = standby.workloads.iter().filter(|w| w.replicas == 0);
        let launch = |workload: &Workload| {
            let replicas = match record {
                Some(record) => (*record.get(&workload.key(&workload.namespace))?).into(),
                None => i64::from(!workload.kind.is_batch()),
            };
            Self::of(workload, replicas)
        };
        held.filter_map(launch).collect()
    }

    /// What runs on the source.
    pub fn running(source: &Application) -> Vec<Self> {
        let running = source.running();
        running.filter_map(|w| Self::of(w, w.replicas)).collect()
    }

    /// None for a workload without a pod template, such as an operator's resource.
    fn of(workload: &Workload, replicas: i64) -> Option<Self> {
        let (mut object, release) = (workload.object.clone(), workload.release(replicas));
        json_patch::merge(&mut object, &release);
        let launch = Self {
            api: workload.kind.api(),
            object,
            release,
        };
        // A listed kind's operator may complete a template in any way.
        let is_literal = !matches!(workload.kind, WorkloadKind::Listed(_))
            && launch.template()["spec"]["containers"].is_array();
        (replicas > 0 && is_literal).then_some(launch)
    }

    pub(super) fn kind(&self) -> &str {
        self.api.kind
    }

    pub fn namespace(&self) -> &str {
        namespace(&self.object)
    }

    pub(super) fn is_batch(&self) -> bool {
        matches!(self.kind(), "Job" | "CronJob")
    }

    pub(super) fn reference(&self) -> ObjectRef {
        ObjectRef::new(self.kind(), self.namespace(), name(&self.object))
    }

    fn template(&self) -> &Value {
        match self.kind() {
            "CronJob" => &self.object["spec"]["jobTemplate"]["spec"]["template"],
            _ => &self.object["spec"]["template"],
        }
    }

    /// The pods that it creates at once. A CronJob waits for its time, and a DaemonSet has one for each node that fits.
    pub(super) fn replicas(&self) -> i64 {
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
    pub(super) fn ordinals(&self) -> Range<i64> {
        let start = self.object["spec"]["ordinals"]["start"]
            .as_i64()
            .unwrap_or(0);
        match self.kind() {
            "StatefulSet" => start..start + self.replicas(),
            _ => 0..1,
        }
    }

    /// The claim templates, each with the name of its PVC for one pod.
    pub(super) fn claim_templates(&self, ordinal: i64) -> impl Iterator<Item = (&Value, String)> {
        items(&self.object["spec"]["volumeClaimTemplates"]).map(move |template| {
            let claim = format!("{}-{}-{ordinal}", name(template), name(&self.object));
            (template, claim)
        })
    }

    /// Its first pod, as its controller would submit it.
    pub fn pod(&self) -> Value {
        self.pod_at(self.ordinals().start)
    }

    pub(super) fn pod_at(&self, ordinal: i64) -> Value {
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
        let stem: String = name(object).chars().take(50).collect();
        kinds::POD.manifest(json!({
            "metadata": {
                "name": format!("{}-dry-run", stem.trim_end_matches(['.', '-'])),
                "namespace": self.namespace(),
                "labels": template["metadata"]["labels"],
                "annotations": template["metadata"]["annotations"],
                // Some policies refuse a pod without a controller.
                "ownerReferences": [{
                    "apiVersion": self.api.api_version, "kind": self.api.kind, "name": name(object),
                    "uid": object["metadata"]["uid"], "controller": true,
                }],
            },
            "spec": spec,
        }))
    }

    /// The fact of a finding about it.
    pub(super) fn cannot_start(&self, cluster: &str) -> String {
        format!("{} cannot start on {cluster}", self.reference())
    }
}

impl Standby {
    /// Each launch with its pod: as admitted, or else as submitted. A template that is no pod fails its dry run instead.
    pub(super) fn pods_to_start(&self) -> impl Iterator<Item = (&Launch, Pod)> {
        let launches = self.objects.launches.iter().zip(&self.trials);
        launches.filter_map(|(launch, trial)| {
            let pod = match &trial.pod {
                Admission::Admitted(pod) => Pod::deserialize(pod),
                _ => Pod::deserialize(&launch.pod()),
            };
            Some((launch, pod.ok()?))
        })
    }
}

/// `explained` are the namespaces in which a quota's refusal says nothing new.
pub(super) fn judge(
    seen: &Observed,
    standby: &Standby,
    explained: &BTreeSet<&str>,
    report: &mut Report,
) {
    for (launch, trial) in standby.objects.launches.iter().zip(&standby.trials) {
        // Admission refuses a pod for these too, and they are reported by name.
        let lacks =
            pod::dependencies(&launch.pod())
                .iter()
                .any(|Dependency { reference, .. }| {
                    [
                        kinds::PRIORITY_CLASS,
                        kinds::RUNTIME_CLASS,
                        kinds::SERVICE_ACCOUNT,
                    ]
                    .contains(&reference.kind)
                        && standby.absent.contains(reference)
                });
        let of_pod = match &trial.pod {
            Admission::OverQuota(_) if explained.contains(launch.namespace()) => None,
            Admission::OverQuota(why) | Admission::Refused(why) if !lacks => Some(why),
            _ => None,
        };
        for (what, why) in [("its pod", of_pod), ("starting it", trial.release.as_ref())] {
            let Some(why) = why else { continue };
            let why = quote(&why.to_string());
            let cause = format!("a dry run of {what} is refused ({why})");
            let problem = Problem::new(launch.cannot_start(seen.target), cause)
                .advise("Fix what refuses it there, or change the workload and sync")
                .run(seen.on_standby(format_args!(
                    "describe namespace {}",
                    shell(launch.namespace())
                )));
            report.add(Severity::Missing, problem);
        }
    }
}
