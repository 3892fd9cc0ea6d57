//! The rules for a VolumeGroupReplication that all VRGs of a group share: it is promoted when all want that, demoted
//! when moreover no PVC is in use, and deleted when all are being deleted.
//!
//! A VRG that is being deleted stays until the others are, so it has no vote: it would block their failover for ever.

use farshore_common::meta::{annotation, path};
use farshore_common::object::{self, name, namespace, text};
use farshore_common::projection::Pod;
use farshore_common::words::{list, list_by};
use farshore_ramen_api::conditions::{GLOBAL_SECONDARY, GLOBAL_STATE};
use farshore_ramen_api::meta::annotations::{ADMITTED_GROUP, PRIMARY_CLUSTER};
use farshore_ramen_api::vrg::Role;
use farshore_ramen_api::{Action, VolumeReplicationGroup};
use serde_json::Value;

use super::replication::ReplicationRef;
use super::{Observed, Pass, pvc};
use crate::stored::Pvc;

/// What one VRG of a group needs to know of another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sibling {
    /// `namespace/name`.
    pub path: String,
    /// The state that it wants.
    pub role: Option<Role>,
    /// Its action.
    pub action: Option<Action>,
    /// Whether it is being deleted.
    pub deleted: bool,
    /// Whether it has said, for its present spec, that its PVCs are not in use.
    pub unused: bool,
    /// Whether it is being deleted and has PVCs still.
    pub releasing: bool,
}

impl From<&VolumeReplicationGroup> for Sibling {
    fn from(vrg: &VolumeReplicationGroup) -> Self {
        let status = vrg.status.as_ref();
        let said = vrg.condition(GLOBAL_SECONDARY);
        let said = said.filter(|it| it.observed_generation == vrg.metadata.generation);
        let deleted = vrg.metadata.deletion_timestamp.is_some();
        Self {
            path: path(&vrg.metadata),
            role: vrg.spec.role(),
            action: vrg.spec.action,
            deleted,
            unused: said.is_some_and(|said| said.status == "True" && said.reason == "PVCsNotInUse"),
            releasing: deleted && status.is_some_and(|status| !status.protected_pvcs.is_empty()),
        }
    }
}

/// The other VRGs of the group.
pub(super) fn others(o: &Observed) -> impl Iterator<Item = &Sibling> {
    let own = path(&o.vrg.metadata);
    o.siblings.iter().filter(move |sibling| sibling.path != own)
}

/// Sets GlobalState. An error says who wants something else.
pub(super) fn agree(pass: &mut Pass, role: Role) -> Result<(), String> {
    let pending: Vec<&Sibling> = others(pass.o)
        .filter(|other| !other.deleted && other.role != Some(role))
        .collect();
    if pending.is_empty() {
        let message = format!("Consensus reached for state {role}");
        pass.report.consensus(GLOBAL_STATE, true, message);
        return Ok(());
    }
    let names = list_by(&pending, |other| other.path.clone());
    let message = format!("Waiting for VRGs to agree on state {role}, pending: {names}");
    pass.report.consensus(GLOBAL_STATE, false, message);
    let wish = |other: &&Sibling| {
        format!(
            "VRG {} wants {}",
            other.path,
            other.role.map_or("no valid state", Role::as_str)
        )
    };
    Err(format!(
        "the group does not agree on {role} ({})",
        list_by(&pending, wish)
    ))
}

/// Whether a primary may create the shared VGR. Only its hub can see that the other cluster is about to do the same. A
/// failover or relocation is of a group that exists.
pub(super) fn is_admitted(o: &Observed) -> Result<(), String> {
    let Some(unit) = ReplicationRef::shared(o).filter(|unit| unit.find(o).is_none()) else {
        return Ok(());
    };
    let has_hub = !annotation(&o.vrg.metadata, PRIMARY_CLUSTER).is_empty();
    if has_hub
        && o.vrg.spec.action.is_none()
        && annotation(&o.vrg.metadata, ADMITTED_GROUP) != unit.name
    {
        return Err(format!(
            "the hub has not admitted the application to group {} yet",
            unit.name
        ));
    }
    Ok(())
}

/// Whether the others let the VGR become secondary. An error says who does not.
pub(super) fn unused(o: &Observed) -> Result<(), String> {
    let busy: Vec<&str> = others(o)
        .filter(|other| !other.unused && (!other.deleted || other.releasing))
        .map(|other| &*other.path)
        .collect();
    if !busy.is_empty() {
        return Err(format!(
            "the PVCs of VRG {} in the same group are still in use, or not saved yet",
            list(&busy)
        ));
    }
    // A sibling's word is some moments old, and a pod may have come since.
    let users = Vec::from_iter(o.group_users.iter().chain(&o.bystanders));
    if !users.is_empty() {
        return Err(list(&users));
    }
    Ok(())
}

/// Whether the secondary gives up what it alone has written. One member that relocates is enough to keep it.
pub(super) fn resyncs(o: &Observed) -> bool {
    let actions = || {
        others(o)
            .filter(|other| !other.deleted)
            .map(|other| other.action)
            .chain([o.vrg.spec.action])
    };
    actions().any(|action| action == Some(Action::Failover))
        && actions().all(|action| action != Some(Action::Relocate))
}

/// What uses these PVCs, a clause for each PVC in use. A pod counts in any phase.
pub fn users(claims: &[Pvc], pods: &[Pod], attachments: &[Value]) -> Vec<String> {
    let user = |claim: &Pvc| {
        Some(format!(
            "PVC {}: {}",
            object::path(claim),
            user(claim, pods, attachments)?
        ))
    };
    claims.iter().filter_map(user).collect()
}

/// What uses a PVC.
pub(super) fn user(claim: &Pvc, pods: &[Pod], attachments: &[Value]) -> Option<String> {
    let mounts = |pod: &&Pod| namespace(pod) == namespace(claim) && pod.uses(name(claim));
    if let Some(pod) = pods.iter().find(mounts) {
        return Some(format!(
            "Secondary transition failed as PVC is potentially in use by a pod ({})",
            object::path(pod)
        ));
    }
    let attached = attachments
        .iter()
        .find(|one| one["spec"]["source"]["persistentVolumeName"] == pvc::volume_name(claim))?;
    Some(format!(
        "Secondary transition failed as PersistentVolume for PVC is still attached to node(s) ({})",
        text(&attached["spec"]["nodeName"])
    ))
}
