//! An application on one cluster: its workloads and pods, and how workloads are stopped and released.
//!
//! A kind with replicas is held at zero, where its HorizontalPodAutoscaler rests too. A CronJob or Job is suspended. A
//! DaemonSet asks for a label that no node has. A standby's skeleton arrives in the same state. What cannot be held is
//! named (`unheld`).

pub(crate) mod automation;
mod fields;
mod kind;
mod pod;
pub(crate) mod starts;
#[cfg(test)]
mod tests;
mod unheld;
mod workload;

use farshore_common::object::{
    self, Object, controller, has_finished, is_deleted, matches, namespace, path, uid,
};
use farshore_common::projection::{Claim, Pod};
use farshore_common::storage::mark::{self, Engine, Mark, Role};
use farshore_testudo_api::app_restore::Volume;
use farshore_testudo_api::snapshots::SNAPSHOT_OF;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::Value;

pub use automation::Automation;
pub use kind::{FurtherKinds, ListedKind, Unusable, WorkloadKind, is_derived, resource};
pub(crate) use pod::{EXCLUDED_VOLUMES, excludes, has_backup_hook, has_restore_hook, restore_hook};
pub use pod::{HookedPod, TrafficlessPod};
use pod::{claims, is_trafficless};
pub use unheld::{Restarter, UnheldPod};
pub use workload::{NO_NODE, Workload, has_ended, mounts, names_claim, replicas};

use crate::claim_marks::{self, ClaimPatch, FORMER_OWNER};
use crate::other_engines::protector;
use crate::volumes::claim_path;

/// Owner references can form a circle.
const MAX_OWNERS: usize = 8;

/// What one cluster has of an application. Pods are named `Pod <namespace>/<name>`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Application {
    /// Its workloads, without Jobs that have ended and ReplicaSets that have a controller.
    pub workloads: Vec<Workload>,
    /// Their pods that have not ended. One that is being deleted may still write.
    pub pods: Vec<String>,
    /// Those of them that no operator deletes any more, because it ignores their stopped owner.
    pub ignored_pods: Vec<TrafficlessPod>,
    /// Its pods that belong to none of the workloads: holding those does not stop them.
    pub unheld_pods: Vec<UnheldPod>,
    /// Those of them that can write to a PVC.
    pub unmanaged_pods: Vec<String>,
    /// The PVCs that these can write to, as `namespace/name`, each with its pod.
    pub unmanaged_writes: Vec<(String, String)>,
    /// Its PVCs to which a pod of another application can write, likewise. No failover stops such a pod.
    shared_writes: Vec<(String, String)>,
    /// What would start a held workload again.
    pub restarters: Vec<Restarter>,
    /// What is held with its workloads.
    pub automation: Vec<Automation>,
    /// Why it may have more of that.
    pub automation_unread: Option<farshore_common::Cause>,
    /// The pods of its workloads that have a restore hook. Those of Jobs do not count.
    pub hooked_pods: Vec<HookedPod>,
    /// Whether the credential may not list autoscalers.
    pub autoscalers_unread: bool,
    /// The kinds that cannot be held here.
    pub unusable: Vec<Unusable>,
    /// Objects of a listed kind that state no replicas, each with the JSON pointer at which it should.
    uncounted: Vec<(String, &'static str)>,
    /// Pods of a restore.
    pub trafficless_pods: Vec<TrafficlessPod>,
    /// The bound PVCs of its namespaces, as `PVC <namespace>/<name>`.
    pub claims: Vec<String>,
    /// Those that Testudo has marked.
    marked_claims: Vec<Claim>,
    /// Whether Testudo has marked any as a primary.
    has_primary_claim: bool,
    /// Whether any was the standby of an instance that was deleted.
    has_former_standby: bool,
    /// The PVCs that the pods of its workloads can write to, as `namespace/name`.
    managed_writes: Vec<String>,
}

impl Application {
    /// Adds what an instance's selector selects of one namespace.
    pub fn add(
        &mut self,
        selector: Option<&LabelSelector>,
        workloads: &[(WorkloadKind, Value)],
        pods: &[Pod],
    ) {
        let selects = |object: &dyn Object| {
            selector.is_none_or(|selector| matches(selector, object)) && protector(object).is_none()
        };
        // A CronJob's Jobs need not carry its labels, nor an operator's pods those of its resource.
        let belongs = |object: &dyn Object| {
            selects(object) || owners(workloads, object).into_iter().any(|it| selects(it))
        };
        let mut found = Vec::new();
        for (kind, object) in workloads.iter().filter(|(_, object)| belongs(object)) {
            if *kind == WorkloadKind::Job && has_ended(object) {
                continue;
            }
            if kind.holds(object) {
                let workload = Workload::read(*kind, object);
                if owners(workloads, object).is_empty() {
                    self.add_operator(object);
                }
                found.push(workload);
            } else if let WorkloadKind::Listed(_) = kind {
                let named = format!("{} {}", kind.api().kind, path(object));
                self.uncounted
                    .extend(kind.replicas_path().map(|at| (named, at)));
            }
        }
        let is_ours = |claim: &str| {
            workloads
                .iter()
                .any(|(_, w)| selects(w) && mounts(w, claim))
        };
        let is_backed_up = |name: &str| {
            let mut all = pods.iter().flat_map(claims);
            all.any(|claim| claim.name == name && !claim.is_excluded)
        };
        let mut ready = vec![0; found.len()];
        for pod in pods {
            if is_trafficless(pod) {
                self.trafficless_pods.push(TrafficlessPod::read(pod));
                continue;
            }
            if has_finished(pod) {
                continue;
            }
            let (owners, mut is_held) = (owners(workloads, pod), false);
            for (workload, ready) in found.iter().zip(&mut ready) {
                if stops(workload, pod, &owners) {
                    is_held = true;
                    // Labels alone are no ground for a deletion.
                    let is_owned = owners.iter().any(|it| uid(*it) == uid(&workload.object));
                    if is_owned && workload.is_ignored() == Some(true) && !is_deleted(pod) {
                        self.ignored_pods.push(TrafficlessPod::read(pod));
                    }
                    // An operator's Job, such as one that initializes a volume, is no replica.
                    let serves = !is_deleted(pod) && !object::is_owned_by(pod, "Job");
                    *ready += i64::from(serves && pod.is_ready());
                    let is_new = (self.hooked_pods.last()).is_none_or(|it| it.pod != *pod);
                    if serves && is_new && !restore_hook(pod, "command").is_empty() {
                        self.hooked_pods.push(HookedPod {
                            pod: pod.clone(),
                            workload: workload.to_string(),
                            replicas: workload.pod_count(),
                        });
                    }
                }
            }
            let name = format!("Pod {}", path(pod));
            if is_held {
                self.pods.push(name);
                let written = claims(pod).filter(|claim| claim.is_written);
                (self.managed_writes)
                    .extend(written.map(|claim| format!("{}/{}", namespace(pod), claim.name)));
                continue;
            }
            // A pod of another application shares a PVC by excluding it.
            let is_own = belongs(pod);
            for claim in claims(pod) {
                if !is_own && claim.is_written && claim.is_excluded && is_ours(claim.name) {
                    let claim = format!("{}/{}", namespace(pod), claim.name);
                    self.shared_writes.push((claim, name.clone()));
                }
            }
            let written: Vec<_> = claims(pod)
                .filter(|c| c.is_written && (!c.is_excluded || (is_own && is_backed_up(c.name))))
                .map(|claim| claim.name)
                .collect();
            if is_own || written.iter().any(|claim| is_ours(claim)) {
                for claim in &written {
                    let claim = format!("{}/{claim}", namespace(pod));
                    self.unmanaged_writes.push((claim, name.clone()));
                }
                self.unmanaged_pods.extend(written.first().map(|_| name));
                self.unheld_pods.push(UnheldPod::read(pod, &owners));
            }
        }
        for (workload, ready) in found.iter_mut().zip(ready) {
            if let WorkloadKind::Listed(_) = workload.kind {
                workload.ready = ready >= workload.wanted_pods();
            }
        }
        self.workloads.extend(found);
    }

    /// Adds the PVCs of one namespace.
    pub fn add_claims(&mut self, claims: &[Claim]) {
        let bound = claims
            .iter()
            .filter(|claim| object::label(claim, SNAPSHOT_OF).is_empty())
            .filter(|claim| claim.status.phase == "Bound" && !is_deleted(claim));
        self.claims
            .extend(bound.map(|claim| format!("PVC {}", path(claim))));
        let is_marked =
            |claim: &&Claim| Mark::read(claim).is_some_and(|it| it.owner.engine == Engine::Testudo);
        (self.marked_claims).extend(claims.iter().filter(is_marked).cloned());
        let mut marks = claims.iter().filter_map(|claim| Mark::read(claim));
        self.has_primary_claim |=
            marks.any(|mark| mark.owner.engine == Engine::Testudo && mark.role == Role::Primary);
        self.has_former_standby |= claims.iter().any(|claim| {
            Mark::read(claim).is_none() && !object::annotation(claim, FORMER_OWNER).is_empty()
        });
    }

    /// The patches that make an instance's PVCs here its primary.
    pub fn to_primary(&self, instance: &str) -> impl Iterator<Item = ClaimPatch> {
        (self.marked_claims.iter())
            .filter_map(move |claim| claim_marks::to_primary(claim, instance))
    }

    /// The same, only for the PVCs that its pods can write to, or may have written to unseen.
    pub fn written_to_primary(&self, instance: &str) -> impl Iterator<Item = ClaimPatch> {
        let started = Vec::from_iter(self.started_claims().map(path));
        self.to_primary(instance).filter(move |patch| {
            let claim = format!("{}/{}", patch.namespace, patch.name);
            self.managed_writes.contains(&claim)
                || started.contains(&claim)
                || (self.unmanaged_writes.iter()).any(|(written, _)| *written == claim)
        })
    }

    fn listed(&self) -> Vec<starts::Listed<'_>> {
        Vec::from_iter(self.workloads.iter().map(|it| (it.kind.api(), &it.object)))
    }

    fn started_claims(&self) -> impl Iterator<Item = &Claim> {
        let workloads = self.listed();
        (self.marked_claims.iter()).filter(move |claim| starts::was_started(claim, &workloads))
    }

    /// Whether a workload with a PVC may have run since it was last noted as stopped.
    pub fn was_started(&self) -> bool {
        self.started_claims().next().is_some()
    }

    /// The patches that note its stopped workloads in an instance's PVCs.
    pub fn note_stopped(&self, instance: &str) -> Vec<ClaimPatch> {
        let workloads = self.listed();
        let own =
            (self.marked_claims.iter()).filter(|it| claim_marks::own_mark(*it, instance).is_some());
        own.filter_map(|claim| starts::note(claim, &workloads))
            .collect()
    }

    /// An instance's PVCs on which the application may have run, and that have no consent to be overwritten.
    pub fn written_claims(&self, instance: &str) -> Vec<&Claim> {
        let workloads = self.listed();
        let is_written = |claim: &&Claim| {
            let own = claim_marks::own_mark(*claim, instance);
            !mark::has_consent(*claim)
                && own.is_some_and(|it| {
                    it.role == Role::Primary || starts::was_started(claim, &workloads)
                })
        };
        self.marked_claims.iter().filter(is_written).collect()
    }

    /// A pod of another application that can write to one of these PVCs, if the syncs copy that.
    pub fn other_writer(&self, synced: &[Volume]) -> Option<&str> {
        let is_copied = |claim: &str| {
            (synced.iter()).any(|it| it.state.is_carried() && claim_path(it) == claim)
        };
        let found = self.shared_writes.iter().find(|it| is_copied(&it.0));
        found.map(|it| it.1.as_str())
    }

    /// Whether a PVC may hold writes that no sync has brought.
    pub fn may_have_own_writes(&self) -> bool {
        self.has_primary_claim || self.has_former_standby
    }

    /// The workloads that are not held.
    pub fn running(&self) -> impl Iterator<Item = &Workload> {
        self.workloads
            .iter()
            .filter(|workload| workload.replicas > 0)
    }

    /// The workloads to hold now. Listed kinds go first: their operators would restore the replicas of what they own, and
    /// may refuse zero.
    pub fn next_to_stop(&self) -> Vec<&Workload> {
        let (listed, others): (Vec<_>, Vec<_>) = self
            .running()
            .partition(|workload| matches!(workload.kind, WorkloadKind::Listed(_)));
        if listed.is_empty() { others } else { listed }
    }

    /// Whether any workload is not held.
    pub fn runs(&self) -> bool {
        self.running().next().is_some()
    }

    /// Whether it runs, or was started since a sync last wrote to its PVCs.
    pub fn has_run(&self) -> bool {
        self.runs() || !self.pods.is_empty() || self.has_primary_claim
    }
}

/// An object's owner among the workloads, that one's owner, and so on.
fn owners<'w>(workloads: &'w [(WorkloadKind, Value)], object: &dyn Object) -> Vec<&'w Value> {
    let owner_of = |object: &dyn Object| {
        object::owners(object).into_iter().find_map(|owner| {
            let mut all = workloads.iter().map(|(_, workload)| workload);
            all.find(|workload| uid(workload) == owner.uid)
        })
    };
    std::iter::successors(owner_of(object), |owner| owner_of(owner))
        .take(MAX_OWNERS)
        .collect()
}

/// Whether holding the workload ends this pod, whose known owners are given. Labels alone do not tell: a debug copy has
/// those of a Deployment's pods.
fn stops(workload: &Workload, pod: &Pod, owners: &[&Value]) -> bool {
    let owns = |owner: &&Value| owner["metadata"]["uid"] == workload.object["metadata"]["uid"];
    if owners.iter().any(owns) {
        return true;
    }
    let made_by = controller(pod).map(|owner| owner.kind);
    let may_be_its = match workload.kind {
        // Its operator may have kinds of its own in between.
        WorkloadKind::Listed(_) => made_by.is_some(),
        // The ReplicaSet is being deleted, or may not be read.
        WorkloadKind::Deployment | WorkloadKind::Rollout => {
            made_by == Some("ReplicaSet") && owners.is_empty()
        }
        WorkloadKind::DeploymentConfig => {
            made_by == Some("ReplicationController") && owners.is_empty()
        }
        WorkloadKind::StatefulSet | WorkloadKind::CronJob => false,
        // These adopt whatever they select.
        WorkloadKind::DaemonSet
        | WorkloadKind::Job
        | WorkloadKind::ReplicaSet
        | WorkloadKind::ReplicationController => made_by.is_none(),
    };
    may_be_its && (workload.selector.as_ref()).is_some_and(|selector| matches(selector, pod))
}
