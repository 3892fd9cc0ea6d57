//! The choices that a split brain leaves.

use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::SPLIT_BRAIN;
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::meta::annotations::RESOLVE_SPLIT_BRAIN;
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
    // Each disk replicates by itself. Once one has reconnected, only the side that it resynced from is consistent.
    let mut states = status.volumes.iter().map(|volume| volume.connection_state);
    let choices = match &kept {
        _ if !states.any(|state| state == Some(ConnectionState::Connected)) => both,
        Some(kept) if kept != source => Vec::new(),
        _ => vec![source.clone()],
    };
    Some(SplitBrain {
        choices,
        kept,
        message: found.message.clone(),
    })
}
