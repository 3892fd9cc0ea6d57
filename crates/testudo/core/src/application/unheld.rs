//! What a failover cannot stop or keep stopped: pods without a held workload, autoscalers and operators.

use std::collections::BTreeSet;

use farshore_common::object::{controller, is_deleted, name, namespace, path};
use farshore_common::projection::Pod;
use farshore_common::words;
use serde_json::Value;

use super::Application;
use super::kind::WorkloadKind;
use crate::kinds::group_resource;

const REMEDY: &str = "Give a bare pod a workload; list an operator's kind in spec.holdKinds, with fields if it cannot scale to zero.";

/// A pod of the application that no held workload owns.
#[derive(Clone, Debug, PartialEq)]
pub struct UnheldPod {
    /// `Pod <namespace>/<name>`.
    pub name: String,
    /// The kind and `namespace/name` of its topmost known controller.
    controller: Option<(String, String)>,
    /// Whether it is being deleted.
    leaving: bool,
}

impl UnheldPod {
    pub(super) fn read(pod: &Pod, owners: &[&Value]) -> Self {
        let topmost = owners.iter().rev().find_map(|owner| controller(*owner));
        let controller = topmost.or_else(|| controller(pod)).map(|owner| {
            let path = format!("{}/{}", namespace(pod), owner.name);
            (owner.kind.into(), path)
        });
        Self {
            name: format!("Pod {}", path(pod)),
            controller,
            leaving: is_deleted(pod),
        }
    }

    /// What to stop to be rid of it.
    fn origin(&self) -> String {
        match &self.controller {
            Some((kind, path)) => format!("the pods of {kind} {path}"),
            None => self.name.clone(),
        }
    }
}

/// An object whose controller would start a held workload again.
#[derive(Clone, Debug, PartialEq)]
pub enum Restarter {
    /// An autoscaler that scales up from zero.
    Autoscaler {
        name: String,
        workload: String,
        /// Whether the workload has PVCs.
        writes: bool,
    },
    /// The custom resource that controls a workload. Its operator may be stopped, or leave the replicas alone.
    Operator(String),
}

impl Application {
    pub(super) fn add_operator(&mut self, object: &Value) {
        let operator = controller(object).map(|owner| {
            let (kind, name) = (owner.kind, owner.name);
            Restarter::Operator(format!("{kind} {}/{name}", namespace(object)))
        });
        let new = operator.filter(|new| !self.restarters.contains(new));
        self.restarters.extend(new);
    }

    /// Adds the HorizontalPodAutoscalers of one namespace, after its workloads and its automation. KEDA has one for each
    /// ScaledObject that is not paused.
    pub fn add_autoscalers(&mut self, autoscalers: &[Value]) {
        for autoscaler in autoscalers {
            let (spec, there) = (&autoscaler["spec"], namespace(autoscaler));
            let (kind, named) = match controller(autoscaler) {
                Some(owner) if owner.kind == "ScaledObject" => ("ScaledObject", owner.name),
                _ if spec["minReplicas"] == 0 => ("HorizontalPodAutoscaler", name(autoscaler)),
                _ => continue,
            };
            let named_in_full = format!("{kind} {there}/{named}");
            if (self.automation.iter()).any(|held| held.to_string() == named_in_full) {
                continue;
            }
            let target = &spec["scaleTargetRef"];
            let scaled = self.workloads.iter().find(|w| {
                w.namespace == there
                    && target["kind"] == w.kind.api().kind
                    && target["name"] == w.name
            });
            self.restarters
                .extend(scaled.map(|workload| Restarter::Autoscaler {
                    name: named_in_full,
                    workload: workload.to_string(),
                    writes: workload.has_claims,
                }));
        }
    }

    /// An autoscaler that would restart a workload with PVCs, and that workload.
    pub fn restarted_writer(&self) -> Option<(&str, &str)> {
        self.restarters.iter().find_map(|found| match found {
            Restarter::Autoscaler {
                name,
                workload,
                writes: true,
            } => Some((&**name, &**workload)),
            _ => None,
        })
    }

    /// All that a failover from this cluster would not stop, start or keep stopped: sentences, each with its remedy.
    pub fn unheld(&self, cluster: &str) -> Vec<String> {
        let staying = self.unheld_pods.iter().filter(|pod| !pod.leaving);
        let (writers, others): (Vec<_>, Vec<_>) =
            staying.partition(|pod| self.unmanaged_pods.contains(&pod.name));
        let mut all = Vec::new();
        all.extend(origins(writers).map(|pods| format!(
            "A failover neither stops nor starts {pods} on cluster {cluster}, which can write to a PVC. A planned failover waits for you to stop each. {REMEDY}"
        )));
        all.extend(origins(others).map(|pods| {
            format!("A failover neither stops nor starts {pods} on cluster {cluster}. {REMEDY}")
        }));
        all.extend(self.restarts(cluster));
        all.extend(self.uncounted.iter().map(|(object, at)| {
            let path = at.replace('/', ".");
            format!("{object} on cluster {cluster} is not held: it has no number at {path}. Set that field, or correct replicasPath in spec.holdKinds.")
        }));
        all.extend(self.unusable_kinds(cluster));
        all
    }

    /// The objects that control pods or workloads and are not held, such as `Postgres shop/ledger`.
    pub fn unheld_owners(&self) -> Vec<String> {
        let staying = self.unheld_pods.iter().filter(|pod| !pod.leaving);
        let of_pods = (staying.filter_map(|pod| pod.controller.as_ref()))
            .map(|(kind, path)| format!("{kind} {path}"));
        let of_workloads = self.restarters.iter().filter_map(|found| match found {
            Restarter::Operator(name) => Some(name.clone()),
            Restarter::Autoscaler { .. } => None,
        });
        Vec::from_iter(BTreeSet::from_iter(of_pods.chain(of_workloads)))
    }

    /// What runs although every workload is held.
    pub fn left_running(&self) -> Option<String> {
        origins(&self.unheld_pods)
    }

    /// The autoscalers and operators that may start a held workload again, as sentences.
    pub fn restarts(&self, cluster: &str) -> Vec<String> {
        let (mut autoscalers, mut operators) = (Vec::new(), Vec::new());
        for restarter in &self.restarters {
            match restarter {
                Restarter::Autoscaler { name, workload, .. } => {
                    autoscalers.push(format!("{name} ({workload})"));
                }
                Restarter::Operator(name) => operators.push(name.clone()),
            }
        }
        let groups = [
            (autoscalers, "", "Pause or delete each"),
            (
                operators,
                "the operator of ",
                "Stop the operator, or list the kind in spec.holdKinds",
            ),
        ];
        let found = groups.into_iter().filter(|(names, ..)| !names.is_empty());
        found
            .map(|(names, of, remedy)| {
                let names = words::list(&names);
                format!("On cluster {cluster}, {of}{names} can start a stopped workload again. {remedy}.")
            })
            .collect()
    }

    /// Why this kind cannot be held here, if it cannot.
    pub fn cannot_hold(&self, kind: WorkloadKind, cluster: &str) -> Option<String> {
        let resource = group_resource(kind.api());
        let unusable = self.unusable.iter().find(|it| it.resource() == resource)?;
        Some(unusable.on(cluster))
    }

    /// The kinds that cannot be held, as sentences.
    pub fn unusable_kinds(&self, cluster: &str) -> Vec<String> {
        Vec::from_iter(self.unusable.iter().map(|unusable| unusable.on(cluster)))
    }
}

fn origins<'p>(pods: impl IntoIterator<Item = &'p UnheldPod>) -> Option<String> {
    let mut origins: Vec<_> = pods.into_iter().map(UnheldPod::origin).collect();
    origins.sort();
    origins.dedup();
    (!origins.is_empty()).then(|| words::list(&origins))
}
