//! The events of a DRBDResource.

use farshore_common::Note;
use farshore_site_recovery_api::drbd::{ReplicationState, Role};
use farshore_site_recovery_api::drbd_resource::DRBDResourceStatus;

use super::{Observed, node};

/// Transitions that a person should hear of.
pub(super) fn notes(
    seen: &Observed,
    before: &DRBDResourceStatus,
    status: &DRBDResourceStatus,
) -> Vec<Note> {
    let mut notes = Vec::new();
    let known = |role: Option<Role>| role.filter(|r| *r != Role::Unknown);
    // The FailoverRequest reports the role changes of all its VMs at once.
    let spec = &seen.resource.spec;
    let as_asked = known(before.role).is_some()
        && status.role == Some(spec.role)
        && spec.role_epoch > before.role_epoch.unwrap_or(spec.role_epoch);
    if let (old, Some(new)) = (before.role, status.role)
        && old != Some(new)
        && !as_asked
        && (new == Role::Primary || known(old).is_some())
    {
        let epoch = status.role_epoch.unwrap_or_default();
        notes.push(match new {
            Role::Unknown => Note::warning(
                "RoleUnknown",
                format!(
                    "The role on node {} is unknown or differs between volumes.",
                    node(seen)
                ),
            ),
            _ => Note::normal(
                "RoleChanged",
                format!("{new} on node {} (role epoch {epoch}).", node(seen)),
            ),
        });
    }
    for volume in &status.volumes {
        let old = before
            .volumes
            .iter()
            .find(|v| v.index == volume.index)
            .map(|v| v.replication_state);
        let sync = |r: ReplicationState| {
            matches!(
                r,
                ReplicationState::SyncSource | ReplicationState::SyncTarget
            )
        };
        let (was, is) = (old.is_some_and(sync), sync(volume.replication_state));
        if is && !was {
            let bytes = farshore_common::words::bytes(volume.out_of_sync_bytes);
            notes.push(Note::normal(
                "SyncStarted",
                format!(
                    "Volume {} is {}: {bytes} left to sync.",
                    volume.index, volume.replication_state
                ),
            ));
        } else if was && volume.replication_state == ReplicationState::Established {
            notes.push(Note::normal(
                "SyncFinished",
                format!("Volume {} is in sync.", volume.index),
            ));
        }
    }
    if status.split_brain == Some(true) && before.split_brain != Some(true) {
        notes.push(Note::warning(
            "SplitBrain",
            status.message.clone().unwrap_or_default(),
        ));
    }
    notes
}
