//! The choices that a split brain leaves.

use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::SPLIT_BRAIN;
use farshore_site_recovery_api::meta::annotations::RESOLVE_SPLIT_BRAIN;
use farshore_site_recovery_core::admission::split_brain::choices;
use kube::ResourceExt;

use super::met;
use super::rows::SplitBrain;

pub fn of(request: &ProtectionRequest) -> Option<SplitBrain> {
    let status = request.status.as_ref()?;
    let found = met(&status.conditions, &[SPLIT_BRAIN])?;
    let source = &request.spec.source_cluster;
    let both = Vec::from_iter([source].into_iter().chain(&status.target_cluster).cloned());
    let kept = request.annotations().get(RESOLVE_SPLIT_BRAIN);
    let kept = kept.filter(|kept| both.contains(kept)).cloned();
    Some(SplitBrain {
        choices: choices(request),
        kept,
        message: found.message.clone(),
    })
}
