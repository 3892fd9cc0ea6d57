//! Keeps a protected VM's disks in its backups.
//!
//! A backup that selects a VM by a label takes the claims that the VM names, and those with that label. The VM names
//! frontends, which no CSI driver can snapshot. So its backing claims get its labels.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::conditions::{self, Truth};
use farshore_common::{meta, object};
use farshore_site_recovery_api::conditions::request::BACKUP_LABELS_MISSING;
use farshore_site_recovery_api::meta::annotations::{BACKUP_LABELS, SHARED_LABELS};
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::{Value, json};

use super::backing::{self, STATE_LABEL};
use crate::ownership;
use crate::protection::context::RequestContext;
use crate::protection::manifest::blueprint::OUR_PREFIX;
use crate::protection::manifest::volumes;
use crate::protection::{Decision, Observed, Step};

type Labels = BTreeMap<String, String>;

/// The labels by which its owner may select a VM.
fn labels_of(vm: &Value) -> Labels {
    let mut all = object::labels(vm).into_owned();
    all.retain(|key, _| {
        ![OUR_PREFIX, "velero.io/", STATE_LABEL]
            .iter()
            .any(|it| key.starts_with(it))
    });
    all
}

/// The labels of a claim without those that it got from its VM. One that its owner has changed since is theirs, and
/// so is one that the primary's claim has shared with it.
pub(super) fn own_labels(claim: &PersistentVolumeClaim) -> Labels {
    let recorded = Vec::from_iter(meta::annotation(&claim.metadata, BACKUP_LABELS).split(','));
    let shared = Vec::from_iter(meta::annotation(&claim.metadata, SHARED_LABELS).split(','));
    let mut all = claim.metadata.labels.clone().unwrap_or_default();
    all.retain(|key, value| {
        shared.contains(&&**key) || !recorded.contains(&&*format!("{key}={value}"))
    });
    all
}

/// Those of a VM's labels that a claim can get.
fn added(claim: &PersistentVolumeClaim, of_vm: &Labels) -> Labels {
    let (own, mut all) = (own_labels(claim), of_vm.clone());
    all.retain(|key, _| !own.contains_key(key) && !ownership::is_mark(key));
    all
}

/// The step that gives a claim these labels of its VM, and takes the others off.
fn step(ctx: &RequestContext, cluster: &str, name: &str, of_vm: &Labels) -> Option<Step> {
    let claim = ctx.side(cluster).claim(name);
    let claim = claim.filter(|it| it.metadata.deletion_timestamp.is_none())?;
    let (added, mut labels) = (added(claim, of_vm), own_labels(claim));
    let record =
        Vec::from_iter(added.iter().map(|(key, value)| format!("{key}={value}"))).join(",");
    labels.extend(added);
    let before = claim.metadata.labels.clone().unwrap_or_default();
    if labels == before && record == meta::annotation(&claim.metadata, BACKUP_LABELS) {
        return None;
    }
    let labels = farshore_common::merge_patch::difference(&json!(before), &json!(labels))
        .unwrap_or_else(|| json!({}));
    let record = (!record.is_empty()).then_some(record);
    let metadata = json!({"uid": claim.metadata.uid, "labels": labels, "annotations": {BACKUP_LABELS: record}});
    Some(Step::PatchClaimMetadata {
        cluster: cluster.into(),
        name: name.into(),
        metadata,
    })
}

pub(super) fn disks(replicated: &[ProtectedVolume]) -> impl Iterator<Item = &str> {
    let all = replicated.iter().filter(|it| !volumes::is_state(it));
    all.map(|it| &*it.pvc)
}

/// Labels the backing claims that were read, and names the labels that the primary's cannot get.
pub(crate) fn follow(ctx: &RequestContext, decision: &mut Decision) {
    let Some(of_vm) = ctx.s.vm.present().map(labels_of) else {
        return;
    };
    let replicated = &decision.status.volumes;
    for cluster in [ctx.source, ctx.target] {
        let steps = disks(replicated).filter_map(|name| step(ctx, cluster, name, &of_vm));
        decision.steps.extend(steps);
        let leaving = decision.status.leaving.as_ref();
        (decision.steps).extend(leaving.and_then(|it| step(ctx, cluster, &it.pvc, &Labels::new())));
    }
    match gap(ctx, replicated).map(|gap| format!("A {gap}.")) {
        Some(message) => ctx.set(
            decision,
            BACKUP_LABELS_MISSING,
            Truth::True,
            BACKUP_LABELS_MISSING,
            message,
        ),
        None if disks(replicated).all(|name| ctx.s.claim(name).is_some()) => {
            conditions::remove(&mut decision.status.conditions, BACKUP_LABELS_MISSING);
        }
        None => {}
    }
}

/// The steps that take the labels off the claims which `deletions` leave.
pub(crate) fn remove(ctx: &RequestContext, deletions: &[Step]) -> Vec<Step> {
    let mut steps = Vec::new();
    for cluster in [ctx.source, ctx.target] {
        for name in ctx.side(cluster).pvcs.keys() {
            if backing::delete(ctx, cluster, name).is_none_or(|it| !deletions.contains(&it)) {
                steps.extend(step(ctx, cluster, name, &Labels::new()));
            }
        }
    }
    steps
}

/// Which backups would lack a disk, as a sentence without its article.
fn gap(ctx: &RequestContext, replicated: &[ProtectedVolume]) -> Option<String> {
    let of_vm = labels_of(ctx.s.vm.present()?);
    let (mut labels, mut claims) = (BTreeSet::new(), BTreeSet::new());
    for (name, claim) in disks(replicated).filter_map(|name| Some((name, ctx.s.claim(name)?))) {
        let (own, added) = (own_labels(claim), added(claim, &of_vm));
        for (key, value) in &of_vm {
            if added.get(key).or(own.get(key)) != Some(value) {
                labels.insert(format!("{key}={value}"));
                claims.insert(name);
            }
        }
    }
    (!labels.is_empty()).then(|| {
        format!(
            "backup that selects the VM by {} lacks its disks, because PVC {} cannot get that label. Select by another label, or by namespace",
            Vec::from_iter(labels).join(" or "),
            Vec::from_iter(claims).join(", ")
        )
    })
}

/// The same as a warning, before a VM with these disks is protected.
pub fn warning(seen: &Observed, replicated: &[ProtectedVolume], now: Timestamp) -> Option<String> {
    let gap = gap(&RequestContext::new(seen, now).ok()?, replicated)?;
    Some(format!("a {gap}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_of_both_the_vm_and_the_primarys_claim_is_the_owners() {
        let claim = json!({"metadata": {
            "labels": {"team": "shop", "app": "db"},
            "annotations": {BACKUP_LABELS: "app=db,team=shop", SHARED_LABELS: "team"},
        }});
        let own = own_labels(&serde_json::from_value(claim).unwrap());
        assert_eq!(json!(own), json!({"team": "shop"}));
    }
}
