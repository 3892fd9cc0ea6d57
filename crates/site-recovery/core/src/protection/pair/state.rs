//! Persistent TPM and EFI state. KubeVirt finds its claim by a label, so that label is what protection swaps.

use farshore_common::conditions;
use farshore_site_recovery_api::conditions::resource as resource_condition;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::json;

use super::backing::{self, STATE_LABEL};
use crate::protection::context::RequestContext;
use crate::protection::manifest::volumes;
use crate::protection::{Side, Step};

/// The claim of the replicated state, if the VM has such state.
pub(crate) fn frontend(replicated: &[ProtectedVolume]) -> Option<String> {
    let state = replicated.iter().find(|v| volumes::is_state(v))?;
    Some(names::frontend_pvc(&state.pvc))
}

/// Whether the side's agent has copied the state, in the direction that this reason names.
pub(crate) fn is_copied(side: &Side, reason: &str) -> bool {
    let copied = conditions::get(side.conditions(), resource_condition::STATE_COPIED);
    copied.is_some_and(|c| c.status == "True" && c.reason == reason)
}

/// The steps that make KubeVirt use the replicated state on a side. None while its claim does not exist.
pub(crate) fn use_replicated(
    ctx: &RequestContext,
    cluster: &str,
    replicated: &[ProtectedVolume],
) -> Option<Vec<Step>> {
    let Some(frontend) = frontend(replicated) else {
        return Some(Vec::new());
    };
    let side = ctx.side(cluster);
    // One without an owner is not the agent's.
    side.claim(&frontend)?.metadata.owner_references.as_ref()?;
    let others = backing::state_claims(side, &ctx.vm.name).filter(|name| **name != frontend);
    Some(move_label(ctx, cluster, others, &frontend))
}

/// Whether the newest state is on the source's replicated volume, and in no claim that KubeVirt would use without it.
pub(crate) fn needs_export(ctx: &RequestContext, replicated: &[ProtectedVolume]) -> bool {
    frontend(replicated).is_some_and(|frontend| {
        backing::state_claims(ctx.s, &ctx.vm.name).all(|name| *name == frontend)
    })
}

/// The steps that make KubeVirt use the plain claim again.
pub(crate) fn use_plain(
    ctx: &RequestContext,
    cluster: &str,
    replicated: &[ProtectedVolume],
) -> Vec<Step> {
    let plain = [ctx.s, ctx.t].into_iter().find_map(Side::plain_state_claim);
    match (frontend(replicated), plain) {
        (Some(frontend), Some(plain)) => move_label(ctx, cluster, [&frontend], &plain),
        _ => Vec::new(),
    }
}

/// The new claim is labelled first: without any, KubeVirt would create an empty one.
fn move_label<'a>(
    ctx: &RequestContext,
    cluster: &str,
    from: impl IntoIterator<Item = &'a String>,
    to: &str,
) -> Vec<Step> {
    let step = |name: &str, value: Option<&str>| {
        let claim = ctx.side(cluster).claim(name)?;
        (backing::label(claim, STATE_LABEL) != value).then(|| Step::LabelPvc {
            cluster: cluster.into(),
            name: name.into(),
            labels: json!({STATE_LABEL: value}),
        })
    };
    let unlabelled = from.into_iter().filter_map(|name| step(name, None));
    step(to, Some(&ctx.vm.name))
        .into_iter()
        .chain(unlabelled)
        .collect()
}

/// The claim in which the running VM keeps its state, if that is not the replicated one.
pub(crate) fn unreplicated<'a>(
    ctx: &RequestContext<'a>,
    replicated: &[ProtectedVolume],
) -> Option<&'a str> {
    let used = volumes::state_claim_of(ctx.s.vmi.present()?)?;
    (frontend(replicated).as_deref() != Some(used)).then_some(used)
}
