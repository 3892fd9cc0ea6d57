//! The hub's part of the claims' marks. It passes a user's consent on to the very claims that it was given for, and removes
//! the marks of claims that are no longer protected. [Placement](crate::placement) sets all others.

use farshore_common::object::is_deleted;
use farshore_common::storage::mark::{self, Refusal, Role};
use farshore_site_recovery_api::meta::labels;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::{Value, json};

use super::backing;
use crate::binding;
use crate::protection::Step;
use crate::protection::context::RequestContext;

/// Why the standby site would not take its claim of this name as a new replica.
pub(crate) fn refusal<'a>(
    ctx: &RequestContext<'a>,
    name: &str,
) -> Option<(Refusal, &'a PersistentVolumeClaim)> {
    let claim = ctx.t.claim(name)?;
    match mark::may_use(binding::owner(&ctx.resource), &claim.metadata).err()? {
        Refusal::Deleted => None,
        // The request's UID on the claim shows as much as a mark.
        Refusal::Unmarked if backing::made(ctx, claim) => None,
        refusal => Some((refusal, claim)),
    }
}

/// Whether the VM has written to a claim, and DRBD has not shown since that the other site has those writes.
pub(crate) fn was_primary(ctx: &RequestContext, claim: &PersistentVolumeClaim) -> bool {
    binding::last_role(&ctx.resource, &claim.metadata) == Some(Role::Primary)
}

fn step(cluster: &str, name: &str, mut patch: Value) -> Step {
    Step::PatchClaimMetadata {
        cluster: cluster.into(),
        name: name.into(),
        metadata: patch["metadata"].take(),
    }
}

fn as_standby(ctx: &RequestContext, cluster: &str, name: &str) -> Option<Step> {
    let claim = &ctx.side(cluster).claim(name)?.metadata;
    let patch = binding::mark(&ctx.resource, Role::Standby).patch(claim)?;
    (!is_deleted(claim)).then(|| step(cluster, name, patch))
}

/// The steps that carry out `reuse-standby`. It covers the claims that exist before the standby does, and no later ones.
pub(crate) fn reuse(ctx: &RequestContext) -> Vec<Step> {
    let mut steps = Vec::new();
    if !ctx.reuses_standby() || !ctx.t.resource.is_absent() {
        return steps;
    }
    let source = ctx.s.options();
    for volume in ctx.seen.request.volumes() {
        if refusal(ctx, &volume.pvc).is_some_and(|(why, _)| why.takes_consent()) {
            steps.extend(as_standby(ctx, ctx.target, &volume.pvc));
        }
        // The source may have been a standby, and have kept the copies of that time.
        let is_old_copy = ctx
            .s
            .claim(&volume.pvc)
            .is_some_and(|it| !backing::made(ctx, it));
        if is_old_copy && source.staged && source.origin(&volume.pvc).is_some() {
            steps.extend(as_standby(ctx, ctx.source, &volume.pvc));
        }
    }
    steps
}

/// The steps that let a new replica overwrite the claims of a former primary, whose data a user has discarded.
pub(crate) fn discard(ctx: &RequestContext) -> Vec<Step> {
    let names = ctx.seen.request.all_volumes().map(|it| &it.pvc);
    let former = names.filter(|name| ctx.t.claim(name).is_some_and(|it| was_primary(ctx, it)));
    former
        .filter_map(|name| as_standby(ctx, ctx.target, name))
        .collect()
}

/// The step that gives a claim to its user for good. Other engines may protect it then, and this request never deletes it.
pub(crate) fn release(ctx: &RequestContext, cluster: &str, name: &str) -> Option<Step> {
    let claim = &ctx.side(cluster).claim(name)?.metadata;
    binding::last_role(&ctx.resource, claim)?;
    let mut patch = mark::removal(claim)?;
    patch["metadata"]["labels"] =
        json!({labels::PROTECTION_REQUEST: null, labels::PROTECTION_REQUEST_UID: null});
    (!is_deleted(claim)).then(|| step(cluster, name, patch))
}

/// The steps that [`release`] the claims which `deletions` leave.
pub(crate) fn release_all(ctx: &RequestContext, deletions: &[Step]) -> Vec<Step> {
    let mut steps = Vec::new();
    for cluster in [ctx.source, ctx.target] {
        for name in ctx.side(cluster).pvcs.keys() {
            if backing::delete(ctx, cluster, name).is_none_or(|it| !deletions.contains(&it)) {
                steps.extend(release(ctx, cluster, name));
            }
        }
    }
    steps
}
