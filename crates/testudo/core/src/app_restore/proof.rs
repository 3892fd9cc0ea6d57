//! What shows that a PVC on the target is a restore's to overwrite, where its mark does not: it replicated before PVCs had
//! marks, an operation has made its cluster the standby, or no instance is involved. [`mark::may_write`] then judges it.
//!
//! An operation answers only for the PVCs that the syncs copy, and for those in its undo point. Any other PVC of a former
//! primary has the only copy of its data, and stays a primary.

use std::collections::BTreeSet;

use farshore_common::object::{creation_time, find, label, name, namespace, path, uid};
use farshore_common::points::PointReason;
use farshore_common::projection::Claim;
use farshore_common::storage::mark::{self, Engine, Mark, Owner, Role};
use farshore_testudo_api::app_restore::AppRestoreSpec;
use farshore_testudo_api::config::DisasterConfig;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::sync::{DataSync, Run};
use farshore_testudo_api::{names, velero};
use jiff::Timestamp;

use super::{Observed, Pass, Target, is_restored_by};
use crate::claim_marks;
use crate::kinds::PERSISTENT_VOLUME_CLAIM as CLAIM;
use crate::volumes::claim_path;

/// What the DataSync of a restore has recorded.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// The name of its instance.
    pub instance: String,
    /// Since when the restores of its backups have been its own, and not those of an earlier instance of that name.
    pub since: Option<Timestamp>,
    /// The PVCs that it has copied, by namespace and name, each with a time at which it existed on both clusters.
    pub copied: Vec<(String, String, Timestamp)>,
    /// Whether an operation has decided, since the last sync, that the target is overwritten.
    pub may_demote: bool,
    /// The PVCs, as `namespace/name`, that this decision is about: those that the syncs copy.
    pub synced: BTreeSet<String>,
    /// The PVCs in the undo point that was taken of the target since the last sync.
    pub saved: BTreeSet<String>,
    /// Whether a point is restored while a site is lost. That asks for the target's data to be replaced, and can save none.
    pub restores_in_outage: bool,
}

impl Record {
    /// The record for a restore on `cluster`.
    pub fn new(
        sync: &DataSync,
        instance: &DisasterInstance,
        config: Option<&DisasterConfig>,
        cluster: &str,
    ) -> Self {
        let status = sync.status.clone().unwrap_or_default();
        let last = status.last_success.as_ref();
        let replaced = config.and_then(|config| config.replaced(cluster));
        let mut copied = Vec::new();
        for volume in &status.volumes {
            let until = match (&volume.backup_time, last) {
                // Not the run's end: a PVC that replaces this one just after it could seem older, by another clock.
                (Some(at), Some(last)) if *at == last.backup_time => Some(&last.start_time),
                (Some(at), _) => Some(at),
                (None, _) if volume.state.is_carried() => {
                    status.torn_on(cluster).map(|run| &run.start_time)
                }
                (None, _) => None,
            };
            if let Some(until) = until
                && Some(until) > replaced
            {
                copied.push((volume.namespace.clone(), volume.pvc.clone(), until.0));
            }
        }
        let unlocked = (instance.status.as_ref()).and_then(|it| it.standby_unlock_time.as_ref());
        let is_handed_over = match last {
            // The sync of a reprotect begins in the second of the unlock.
            Some(last) => last.target_cluster != cluster || unlocked > Some(&last.start_time),
            // A recreated instance begins with the roles of its config, and a cancel alone does not confirm those.
            None => {
                unlocked.is_some() && config.is_some_and(|it| it.spec.target_cluster != cluster)
            }
        };
        let is_of_point = status.run.as_ref().is_some_and(Run::is_of_point);
        // A point may be older than the last sync.
        let synced = (status.volumes.iter())
            .filter(|it| it.state.is_carried() || (is_of_point && it.backup_time.is_some()));
        let synced_until = (last.map(|run| run.start_time.0)).or(creation_time(&sync.metadata));
        Self {
            instance: sync.spec.instance.clone(),
            // A rebuilt hub has recreated the DataSync after its last run.
            since: (creation_time(&sync.metadata).into_iter())
                .chain(last.map(|run| run.start_time.0))
                .min(),
            copied,
            may_demote: is_handed_over || is_of_point,
            synced: synced.map(claim_path).collect(),
            saved: saved_claims(instance, cluster, synced_until),
            restores_in_outage: is_of_point && config.is_some_and(|it| !it.is_ready()),
        }
    }

    /// Whether a sync has copied this very PVC, and not an earlier one of its name.
    pub(super) fn has_copied(&self, claim: &Claim) -> bool {
        self.copied.iter().any(|(within, named, until)| {
            within == namespace(claim)
                && named == name(claim)
                && creation_time(claim).is_some_and(|created| created <= *until)
        })
    }

    fn proof(&self, spec: &AppRestoreSpec, claim: &Claim, is_original: bool) -> Proof {
        let is_saved = self.saved.contains(&path(claim));
        let Some(mark) = Mark::read(claim) else {
            let was_standby = claim_marks::is_former_standby(claim, &self.instance);
            if self.has_copied(claim)
                || (was_standby && is_saved)
                || (is_original && self.restores_in_outage)
            {
                return Proof::ClaimAndVolume;
            }
            if (was_standby && self.restores_in_outage)
                || (is_restored_by(spec, claim) && creation_time(claim) >= self.since)
            {
                return Proof::Claim;
            }
            return Proof::None;
        };
        let is_own = mark.owner == claim_marks::owner(&self.instance);
        let has_no_data = claim.spec.volume_name.is_empty();
        let is_replaced = is_saved
            || (self.may_demote && (has_no_data || self.synced.contains(&path(claim))))
            || (is_original && self.restores_in_outage);
        match mark.role {
            Role::Primary if is_own && is_replaced => Proof::ClaimAndVolume,
            // Another instance has created it for a pod that excludes it, and has never written to it.
            Role::Standby if !is_own && is_of_testudo(&mark) && mark.volume.is_none() => {
                Proof::Claim
            }
            _ => Proof::None,
        }
    }
}

/// The PVCs in the newest undo point of a cluster, if that was taken after this time.
fn saved_claims(
    instance: &DisasterInstance,
    cluster: &str,
    after: Option<Timestamp>,
) -> BTreeSet<String> {
    let undo_point = instance.recovery_points().iter().rfind(|point| {
        let reason = &point.summary.reason;
        matches!(
            reason,
            PointReason::BeforeDiscard | PointReason::BeforeRestore
        ) && point.source_cluster == cluster
            && Some(point.summary.time.0) > after
    });
    let Some(point) = undo_point else {
        return BTreeSet::new();
    };
    instance
        .status
        .iter()
        .flat_map(|status| &status.recovery_point_claims)
        .filter(|claims| claims.points.contains(&point.summary.name))
        .flat_map(|claims| claims.copied.clone())
        .collect()
}

/// What is known of a PVC beyond its mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Proof {
    None,
    /// The PVC may be overwritten, if it has the right volume.
    Claim,
    /// The application or its standby has been on this PVC, and so on its volume.
    ClaimAndVolume,
}

fn is_of_testudo(mark: &Mark) -> bool {
    mark.owner.engine == Engine::Testudo
}

/// Whom a restore writes for. Only the restore of a DataSync leaves marks.
pub(super) fn owner(observed: &Observed) -> Owner<'_> {
    claim_marks::owner((observed.record.as_ref()).map_or("", |record| &record.instance))
}

/// What is known of a PVC on the target.
pub(super) fn proof(observed: &Observed, target: &Target, claim: &Claim) -> Proof {
    let restore = &observed.restore;
    let plan = observed.plan.iter().flatten();
    let mut saved = plan.flat_map(|plan| plan.contents.of(CLAIM));
    let is_original = !uid(claim).is_empty() && saved.any(|saved| uid(saved) == uid(claim));
    if let Some(record) = &observed.record {
        return record.proof(&restore.spec, claim, is_original);
    }
    // A drill restores only into namespaces that it has created.
    let drill = label(&restore.metadata, labels::DRILL);
    let home = find(&target.namespaces, "", namespace(claim));
    let is_of_drill = !drill.is_empty() && home.is_some_and(|it| label(it, labels::DRILL) == drill);
    let own = name(&restore.metadata);
    let is_created = [names::restore(own), names::binder(own)]
        .iter()
        .any(|own| label(claim, velero::RESTORE_NAME) == own);
    match Mark::read(claim) {
        _ if is_original => Proof::ClaimAndVolume,
        _ if is_of_drill || is_created => Proof::Claim,
        // You may restore an older backup to a standby by hand.
        Some(mark) if is_of_testudo(&mark) && mark.role == Role::Standby => Proof::Claim,
        _ => Proof::None,
    }
}

/// A PVC as it would be with the mark that this proof allows.
pub(super) fn marked(claim: &Claim, owner: Owner, proof: Proof) -> Claim {
    let mut marked = claim.clone();
    if proof != Proof::None {
        let mark = Mark {
            owner,
            role: Role::Standby,
            // The claim keeps its annotation for that.
            volume: None,
        };
        let annotations = marked.metadata.annotations.get_or_insert_default();
        annotations.extend(mark.annotations());
    }
    marked
}

impl Pass<'_> {
    /// Whether the restore may not change a PVC that has the name of one in its backup.
    pub(super) fn is_foreign(&self, claim: &Claim, target: &Target) -> bool {
        let owner = owner(self.observed);
        let marked = marked(claim, owner, proof(self.observed, target, claim));
        mark::may_use(owner, &marked).is_err()
    }
}
