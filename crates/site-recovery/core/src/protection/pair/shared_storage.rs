//! Replicas that are on the primary's own storage, so that the VM has one copy.
//!
//! A new disk is refused before it is attached. A pair that replicates already stays connected, because one address can mean
//! different storage on each site, and only the user knows. But it does not count as protected, and gets no full resync.

use farshore_common::conditions::{self, Truth};
use farshore_common::storage::address::{self, SEPARATE_STORAGE};
use farshore_common::storage::mark::Refusal;
use farshore_common::{Problem, object, words};
use farshore_site_recovery_api::conditions::request::SHARED_STORAGE;

use super::health::{Degradation, Health};
use crate::points::reclaim;
use crate::protection::context::RequestContext;
use crate::protection::{Decision, Step};

const CAUSE: &str = "its replica is on the primary's own storage";

/// The name of a PersistentVolume of the other cluster that a write to this claim can change.
fn peer_volume<'a>(ctx: &RequestContext<'a>, cluster: &str, pvc: &str) -> Option<&'a str> {
    let own = ctx.side(cluster).volumes.get(pvc)?;
    let peer = if cluster == ctx.source { ctx.t } else { ctx.s };
    let mut all = peer.volumes.values();
    let found = all.find(|it| address::overlaps(it, own, false))?;
    Some(object::name(found))
}

/// What is wrong with the standby's claim of this name, as a clause.
pub(crate) fn fault(ctx: &RequestContext, pvc: &str) -> Option<String> {
    let used = peer_volume(ctx, ctx.target, pvc)?;
    Some(format!(
        "PVC {}/{pvc} on {} {}",
        ctx.vm.namespace,
        ctx.target,
        Refusal::SharesStorage(used.into())
    ))
}

fn faults(ctx: &RequestContext) -> Vec<String> {
    let disks = ctx.seen.request.volumes().iter();
    disks.filter_map(|it| fault(ctx, &it.pvc)).collect()
}

/// Whether a replicated disk has one copy. The last finding holds while a volume cannot be read.
pub(crate) fn is_found(ctx: &RequestContext) -> bool {
    let is_compared = ctx.s.has_all_volumes && ctx.t.has_all_volumes;
    !faults(ctx).is_empty() || !is_compared && ctx.seen.request.condition(SHARED_STORAGE).is_some()
}

/// The trouble of such a pair.
pub(crate) fn trouble(ctx: &RequestContext) -> Degradation {
    Degradation {
        reason: SHARED_STORAGE,
        cause: ctx.about_resource(ctx.target, CAUSE),
        advice: format!("See the condition {SHARED_STORAGE}"),
    }
}

/// Keeps the condition `SharedStorage`, and the VM from counting as protected.
pub(crate) fn report(ctx: &RequestContext, decision: &mut Decision, health: &mut Health) {
    if !is_found(ctx) {
        return conditions::remove(&mut decision.status.conditions, SHARED_STORAGE);
    }
    health.trouble.get_or_insert_with(|| trouble(ctx));
    let found = faults(ctx);
    if found.is_empty() {
        return;
    }
    let problem = Problem::new("The VM has only one copy", words::list(&found))
        .advise(format!(
            "Unprotect it, give {} storage of its own, and protect it again",
            ctx.target
        ))
        .advise(format!(
            "If that address means different storage on each site, annotate either PV with {SEPARATE_STORAGE}=true"
        ));
    ctx.set(
        decision,
        SHARED_STORAGE,
        Truth::True,
        SHARED_STORAGE,
        problem,
    );
}

/// The step without which the deletion of this claim would delete the other site's data.
pub(crate) fn retain(ctx: &RequestContext, cluster: &str, pvc: &str) -> Option<Step> {
    peer_volume(ctx, cluster, pvc)?;
    let volume = ctx.side(cluster).volumes.get(pvc)?;
    // A point retains a volume only until that point is deleted.
    (reclaim::policy_of(volume) != "Retain").then(|| Step::SetReclaimPolicy {
        cluster: cluster.into(),
        volume: object::name(volume).into(),
        policy: "Retain",
    })
}
