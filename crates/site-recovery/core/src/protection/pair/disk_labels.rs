//! Gives the standby's backing claims the labels that the owner has put on the primary's.
//!
//! Both claims record the keys. So a label that is removed after a failover also leaves the original, and one that only the
//! standby's claim ever had stays.

use std::collections::BTreeMap;

use farshore_common::meta;
use farshore_site_recovery_api::meta::annotations::SHARED_LABELS;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::json;

use super::{backing, backup};
use crate::ownership;
use crate::protection::context::RequestContext;
use crate::protection::copies_all;
use crate::protection::{Decision, Observed, Step};

/// Whether the standby's claims must be read: the primary's have labels to share, or had some.
pub fn is_due(seen: &Observed) -> bool {
    let primary = seen.sides.get(&seen.request.spec.source_cluster);
    let mut claims = (seen.request.all_volumes()).filter_map(|it| primary?.claim(&it.pvc));
    copies_all(&seen.request)
        && claims.any(|it| {
            !shared(it).is_empty() || !meta::annotation(&it.metadata, SHARED_LABELS).is_empty()
        })
}

fn shared(claim: &PersistentVolumeClaim) -> BTreeMap<String, String> {
    let mut all = backup::own_labels(claim);
    all.retain(|key, _| ownership::is_portable(key));
    all
}

pub(crate) fn follow(ctx: &RequestContext, decision: &mut Decision) {
    if !copies_all(&ctx.seen.request) {
        return;
    }
    for name in backup::disks(&decision.status.volumes) {
        let (Some(primary), Some(_)) = (ctx.s.claim(name), ctx.t.claim(name)) else {
            continue;
        };
        let shared = shared(primary);
        let steps = [ctx.target, ctx.source].map(|cluster| step(ctx, cluster, name, &shared));
        decision.steps.extend(steps.into_iter().flatten());
    }
}

fn step(
    ctx: &RequestContext,
    cluster: &str,
    name: &str,
    shared: &BTreeMap<String, String>,
) -> Option<Step> {
    let claim = ctx.side(cluster).claim(name)?;
    let recorded = meta::annotation(&claim.metadata, SHARED_LABELS);
    let record = Vec::from_iter(shared.keys().map(String::as_str)).join(",");
    let mut labels = BTreeMap::new();
    if cluster == ctx.target {
        let gone = recorded
            .split_terminator(',')
            .filter(|key| !shared.contains_key(*key));
        labels.extend(gone.map(|key| (key, None)));
        let own = claim.metadata.labels.as_ref();
        let new = shared
            .iter()
            .filter(|(key, value)| own.and_then(|it| it.get(*key)) != Some(*value));
        labels.extend(new.map(|(key, value)| (key.as_str(), Some(value))));
    }
    if claim.metadata.deletion_timestamp.is_some() || (labels.is_empty() && record == recorded) {
        return None;
    }
    let record = (!record.is_empty()).then_some(record);
    Some(Step::PatchClaimMetadata {
        cluster: cluster.into(),
        name: name.into(),
        metadata: json!({"uid": claim.metadata.uid, "labels": labels, "annotations": {SHARED_LABELS: record}}),
    })
}

/// The steps that take the record off the claims which `deletions` leave. The labels are the owner's, and stay.
pub(crate) fn forget(ctx: &RequestContext, deletions: &[Step]) -> Vec<Step> {
    let mut steps = Vec::new();
    for cluster in [ctx.source, ctx.target] {
        let side = ctx.side(cluster);
        for (name, claim) in side
            .pvcs
            .keys()
            .filter_map(|name| Some((name, side.claim(name)?)))
        {
            let stays =
                backing::delete(ctx, cluster, name).is_none_or(|it| !deletions.contains(&it));
            if stays && !meta::annotation(&claim.metadata, SHARED_LABELS).is_empty() {
                steps.push(Step::PatchClaimMetadata {
                    cluster: cluster.into(),
                    name: name.clone(),
                    metadata: json!({"uid": claim.metadata.uid, "annotations": {SHARED_LABELS: null}}),
                });
            }
        }
    }
    steps
}
