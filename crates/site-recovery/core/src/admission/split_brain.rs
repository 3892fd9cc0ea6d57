//! The annotation `resolve-split-brain` of a ProtectionRequest. It discards data, and the webhook for updates lets a change
//! through while it is down, so the CLIs and the console call [`refusal`] too.

use farshore_common::{conditions, meta};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::{CONNECTED, SPLIT_BRAIN};
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::meta::annotations::RESOLVE_SPLIT_BRAIN;

use super::Denial;
use crate::protection::roles;

/// The clusters whose data can be kept in a split brain.
pub fn choices(request: &ProtectionRequest) -> Vec<String> {
    let Some(status) = &request.status else {
        return Vec::new();
    };
    let source = &request.spec.source_cluster;
    // Each disk replicates by itself. Once one has reconnected, only the side that it resynced from is consistent.
    let mut states = status.volumes.iter().map(|volume| volume.connection_state);
    if !states.any(|state| state == Some(ConnectionState::Connected)) {
        return Vec::from_iter([source].into_iter().chain(&status.target_cluster).cloned());
    }
    let kept = meta::annotation(&request.metadata, RESOLVE_SPLIT_BRAIN);
    if status.target_cluster.as_deref() == Some(kept) {
        return Vec::new();
    }
    vec![source.clone()]
}

/// Why the data of this cluster cannot be chosen now. A choice that is left on a healthy VM could decide a later split brain.
pub fn refusal(request: &ProtectionRequest, keep: &str) -> Option<String> {
    let vm = request.vm();
    if let Some(split) = request
        .condition(SPLIT_BRAIN)
        .filter(|it| it.status == "True")
    {
        if choices(request).iter().any(|it| it == keep) {
            return None;
        }
        return Some(format!(
            "VM {vm} cannot keep its data on {keep}. {}",
            split.message
        ));
    }
    // The same choice discards a replica after a bypass of DRBD, and a former primary that has not reconnected.
    let source = request.spec.source_cluster.as_str();
    let is_due = request.status.as_ref().is_some_and(|status| {
        let has_former_primary = roles::is_forced(request, roles::epoch_with(request, source))
            && !conditions::is_true(&status.conditions, CONNECTED);
        status.bypassed || (has_former_primary && keep == source)
    });
    (!is_due).then(|| format!("VM {vm} is not in split brain."))
}

/// PR-11.
pub(super) fn check(old: &ProtectionRequest, new: &ProtectionRequest) -> Result<(), Denial> {
    let keep = meta::annotation(&new.metadata, RESOLVE_SPLIT_BRAIN);
    if keep.is_empty() || keep == meta::annotation(&old.metadata, RESOLVE_SPLIT_BRAIN) {
        return Ok(());
    }
    let field = format!("metadata.annotations[{RESOLVE_SPLIT_BRAIN}]");
    refusal(old, keep).map_or(Ok(()), |why| Err(Denial::forbidden(&field, why)))
}
