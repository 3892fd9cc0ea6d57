//! What would keep a relocation waiting after it has stopped the application. The source settles both before that.
//!
//! - The PVCs of a StatefulSet outlive it. They are marked while it exists, and deleted when it is gone.
//! - The storage of a global group is demoted as a whole, also under pods that no VRG protects.

use std::collections::BTreeSet;

use farshore_common::converge::Write;
use farshore_common::object::{annotation, is_deleted, label, name, namespace, path};
use farshore_common::projection::{Claim, Pod};
use farshore_common::words::list;
use farshore_common::{Note, Problem, meta};
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{FINAL_SYNC_PREPARED, FINAL_SYNC_RUNNING};
use farshore_ramen_api::meta::{annotations, global_vgr, labels};
use farshore_ramen_api::vrg::Role;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::{Value, json};

use super::replication::{ReplicationRef, wants};
use super::{Observed, POLL, Pass, global, pvc};
use crate::kinds::PERSISTENT_VOLUME_CLAIM;
use crate::stored::Pvc;

/// Of a StatefulSet, what names its PVCs.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct StatefulSet {
    metadata: ObjectMeta,
    spec: StatefulSetSpec,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StatefulSetSpec {
    volume_claim_templates: Vec<Claim>,
}

/// A StatefulSet names its PVCs `<template>-<set>-<ordinal>`.
fn without_ordinal(claim: &Pvc) -> Option<&str> {
    let (rest, ordinal) = name(claim).rsplit_once('-')?;
    (rest.contains('-') && ordinal.parse::<u32>().is_ok()).then_some(rest)
}

/// The name of the StatefulSet that creates this PVC. Any ordinal counts, because scaling down leaves PVCs behind.
fn creator<'a>(sets: &'a [StatefulSet], claim: &Pvc) -> Option<&'a str> {
    let prefix = without_ordinal(claim)?;
    sets.iter().find_map(|set| {
        let (within, own) = meta::namespace_and_name(&set.metadata);
        let mut templates = set.spec.volume_claim_templates.iter();
        let creates = within == namespace(claim)
            && set.metadata.deletion_timestamp.is_none()
            && templates.any(|template| prefix == format!("{}-{own}", name(template)));
        creates.then_some(own)
    })
}

fn is_marked(claim: &Pvc) -> bool {
    !annotation(claim, annotations::STATEFUL_SET).is_empty()
}

impl Observed {
    /// Whether the hub waits for this VRG before it stops the application.
    pub fn is_preparing(&self) -> bool {
        let mut status = self.vrg.status.iter();
        self.is_primary()
            && self.is_vacated()
            && !status.any(|status| status.prepare_for_final_sync_complete)
    }

    /// Whether this is the first look at a relocation that needs a last capture. A PVC that is deleted by now does not go with
    /// the application: GitOps has not been told yet, and a user is asked to remove it only later.
    pub(super) fn begins_last_capture(&self) -> bool {
        let (spec, mut status) = (&self.vrg.spec, self.vrg.status.iter());
        self.is_preparing()
            && self.is_captured()
            && (!spec.run_final_sync || !spec.protected_namespaces.is_empty())
            && status.any(|it| it.observed_generation != self.vrg.metadata.generation)
    }

    /// Whether the shared VGR is still to be demoted for a relocation. After a failover only members are waited for, because
    /// the group has no replica until then.
    pub fn demotes_group_for_relocation(&self) -> bool {
        let shared = ReplicationRef::shared(self).and_then(|unit| unit.find(self));
        !global::resyncs(self) && shared.is_some_and(|found| wants(found, Role::Primary))
    }

    /// The namespaces whose StatefulSets must be read, once the pods are.
    pub fn stateful_set_namespaces(&self) -> BTreeSet<String> {
        let claims = self.claims_to_mark().chain(self.claims_to_delete());
        claims.map(|claim| namespace(claim).to_owned()).collect()
    }

    fn claims_to_mark(&self) -> impl Iterator<Item = &Pvc> {
        let due = self.is_preparing();
        self.held()
            .filter(move |claim| due && !is_marked(claim) && without_ordinal(claim).is_some())
    }

    fn claims_to_delete(&self) -> impl Iterator<Item = &Pvc> {
        // Without a store, a cancelled relocation could not restore a deleted PVC.
        let due = !self.is_primary()
            && self.vrg.spec.action == Some(Action::Relocate)
            && !self.store_profiles().is_empty();
        self.held().filter(move |claim| {
            due && is_marked(claim)
                && !is_deleted(claim)
                && global::user(claim, &self.pods, &[]).is_none()
                && self.volume(claim).is_some_and(|pv| !pvc::is_reclaimed(pv))
        })
    }
}

/// Whether a PVC has a volume on the storage of a global group.
pub fn is_on_storage_of(group: &str, classes: &[Value], claim: &Pvc) -> bool {
    let class = classes.iter().find(|class| name(class) == claim.class());
    !pvc::volume_name(claim).is_empty()
        && class.is_some_and(|it| global_vgr(label(it, labels::GROUP_REPLICATION_ID)) == group)
}

/// Whether a VRG of a global group protects a PVC.
pub fn is_member_of(group: &str, claim: &Pvc) -> bool {
    label(claim, labels::VGR_OWNER) == group
}

/// A clause for each pod that uses one of the PVCs on a group's storage, and does not stop with a member.
pub fn bystanders(group: &str, claims: &[Pvc], pods: &[Pod]) -> Vec<String> {
    let clause = |pod: &Pod| {
        let is_used = |claim: &&Pvc| namespace(claim) == namespace(pod) && pod.uses(name(claim));
        let used = Vec::from_iter(claims.iter().filter(is_used));
        let first = name(used.first()?);
        (!used.iter().any(|claim| is_member_of(group, claim)))
            .then(|| format!("pod {} uses the unprotected PVC {first}", path(pod)))
    };
    pods.iter().filter_map(clause).collect()
}

/// Sets FinalSyncPrepared on a primary, and returns whether its application may be stopped.
pub(super) fn prepare(pass: &mut Pass) -> bool {
    let o = pass.o;
    pass.report.remove(FINAL_SYNC_RUNNING);
    if !o.bystanders.is_empty() {
        let problem = Problem::new(
            "The group's storage would turn read-only under other pods",
            list(&o.bystanders),
        )
        .advise("Remove the pods, migrate their PVCs to another storage class, or cancel the relocation and protect them");
        pass.wait(FINAL_SYNC_PREPARED, "Error", problem);
        pass.requeue = pass.requeue.min(POLL);
        return false;
    }
    pass.report.remove(FINAL_SYNC_PREPARED);
    let marks = Vec::from_iter(o.claims_to_mark().filter_map(|claim| {
        let set = creator(o.stateful_sets.as_deref()?, claim)?;
        let patch = json!({"metadata": {"annotations": {annotations::STATEFUL_SET: set}}});
        Some(Write::patch(PERSISTENT_VOLUME_CLAIM, claim, patch))
    }));
    let prepared = marks.is_empty();
    pass.write(marks);
    prepared
}

/// Does on a secondary what GitOps does for other PVCs. The finalizer keeps each, with its volume, until the target has its data.
pub(super) fn delete_stateful_set_claims(pass: &mut Pass) {
    let o = pass.o;
    for claim in o.claims_to_delete() {
        // A StatefulSet that exists would recreate the PVC, with an empty volume.
        if (o.stateful_sets.as_deref()).is_none_or(|sets| creator(sets, claim).is_some()) {
            pass.requeue = pass.requeue.min(POLL);
            continue;
        }
        let message = format!(
            "Deleting PVC {}, because the relocation has removed its StatefulSet.",
            path(claim)
        );
        pass.notes.push(Note::normal("DeletingPVC", message));
        pass.write([Write::delete(PERSISTENT_VOLUME_CLAIM, claim)]);
    }
}
