//! Whether a claim, and the volume that it is bound to, may become a replica. [`mod@mark`] decides; this adds what only Site
//! Recovery knows.
//!
//! Kubernetes prefers any available PersistentVolume that fits to provisioning one, even for a claim with a `dataSource`.
//! A `claimRef` proves nothing either: a replica's claim has the name of the primary's, so the manifest of the primary's own
//! volume reserves that storage on every cluster that it is applied to.

use farshore_common::object::{Object, annotation, name, uid};
use farshore_common::projection::Claim;
pub use farshore_common::snapshot::SELECTED_NODE;
pub(crate) use farshore_common::snapshot::{BOUND_BY_CONTROLLER, PROVISIONED_BY};
use farshore_common::storage::Volume;
use farshore_common::storage::mark::{self, Engine, Mark, Owner, Refusal, Role};
use farshore_site_recovery_api::GROUP;

/// The label by which local volumes and pinned VMs name their node.
pub const HOSTNAME: &str = "kubernetes.io/hostname";
/// Annotation of a static PersistentVolume: with `true`, it may become a replica or hold DRBD's metadata.
pub const OVERWRITE: &str = "siterecovery.trilio.io/overwrite";
/// Annotation of a PersistentVolume: the UID of the claim that a restore has given it to.
pub(crate) const REBOUND_FOR: &str = "siterecovery.trilio.io/rebound-for";
/// It offers the disks that were given to it, and wipes each after use. OpenShift's Local Storage Operator has this name too.
const LOCAL_PROVISIONER: &str = "local-volume-provisioner";

/// The owner of the claims of a DRBDResource. Its name is the same on both sites, and on a rebuilt hub.
pub fn owner(resource: &str) -> Owner<'_> {
    Owner {
        engine: Engine::SiteRecovery,
        identity: resource,
    }
}

/// The mark of a claim of this DRBDResource.
pub fn mark(resource: &str, role: Role) -> Mark<'_> {
    Mark {
        owner: owner(resource),
        role,
        volume: None,
    }
}

/// The last role of a claim, if it has the mark of this DRBDResource.
pub fn last_role(resource: &str, claim: &dyn Object) -> Option<Role> {
    let mark = Mark::read(claim)?;
    (mark.owner == owner(resource)).then_some(mark.role)
}

/// Whether a label or annotation of this key must not reach a copy of a claim, which would then count as a replica.
pub(crate) fn is_ours(key: &str) -> bool {
    key.split_once('/')
        .is_some_and(|(prefix, _)| prefix == GROUP)
        || mark::ANNOTATIONS.contains(&key)
}

/// Whether a claim that placement has created may get its first write. The hub compares it with the primary's storage.
///
/// # Errors
/// Why not.
pub fn may_write(resource: &str, claim: &Claim, volume: Option<&Volume>) -> Result<(), Refusal> {
    let is_prepared = |volume: &Volume| {
        annotation(volume, PROVISIONED_BY).starts_with(LOCAL_PROVISIONER)
            || annotation(volume, REBOUND_FOR) == uid(claim)
            || annotation(volume, OVERWRITE) == "true"
    };
    let write = mark::Write {
        owner: owner(resource),
        claim,
        volume,
        is_volume_intended: volume.is_some_and(is_prepared),
        production: &[],
        is_same_cluster: false,
    };
    mark::may_write(&write).map(drop)
}

/// The way out of a refusal, as sentences. It is no command, because the hub quotes a site's messages without theirs.
pub fn advice(refusal: &Refusal, claim: &dyn Object) -> String {
    match refusal {
        Refusal::UnprovenVolume(_) => format!(
            "If that holds no data and is not the primary's own storage, annotate it with {OVERWRITE}=true"
        ),
        _ if refusal.takes_consent() => format!(
            "Delete that PVC if you do not need it. To let Farshore erase all its data, annotate it with {}={}",
            mark::OVERWRITE,
            uid(claim)
        ),
        _ => String::new(),
    }
}

/// A refusal with its way out, as a clause.
pub fn describe(refusal: &Refusal, claim: &dyn Object) -> String {
    let text = format!("PVC {} {refusal}. {}", name(claim), advice(refusal, claim));
    text.trim_end_matches([' ', '.']).into()
}

/// Why a clone is not used, as a clause.
pub fn not_a_clone(claim: &str, volume: &str) -> String {
    format!(
        "PVC {claim} is bound to PersistentVolume {volume}, which was not provisioned from its snapshot. The cleanup gives that volume the reclaim policy Retain. Reserve the unused volumes of its StorageClass with a claimRef, and try again"
    )
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_volume_that_is_older_than_its_claim_is_overwritten_only_with_consent() {
        let at = |hour: u8| format!("2026-01-01T{hour}:00:00Z");
        let annotations = mark("db", Role::Standby).annotations();
        let metadata = json!({"name": "root", "uid": "c1", "creationTimestamp": at(12), "annotations": annotations});
        let claim =
            Claim::deserialize(json!({"metadata": metadata, "spec": {"volumeName": "lun"}}))
                .unwrap();
        for (hour, annotations, expected) in [
            (12, json!({PROVISIONED_BY: "csi"}), true),
            (11, json!({PROVISIONED_BY: "csi"}), false),
            (
                13,
                json!({PROVISIONED_BY: "csi", BOUND_BY_CONTROLLER: "yes"}),
                false,
            ),
            (13, json!({}), false),
            (11, json!({OVERWRITE: "true"}), true),
            (
                11,
                json!({PROVISIONED_BY: "local-volume-provisioner-n1"}),
                true,
            ),
        ] {
            let metadata =
                json!({"name": "lun", "creationTimestamp": at(hour), "annotations": annotations});
            let spec = json!({"claimRef": {"name": "root", "uid": "c1"}});
            let volume = Volume::deserialize(json!({"metadata": metadata, "spec": spec})).unwrap();
            let found = may_write("db", &claim, Some(&volume));
            assert_eq!(found.is_ok(), expected, "{hour} {annotations}");
            assert!(may_write("web", &claim, Some(&volume)).is_err());
        }
    }
}
