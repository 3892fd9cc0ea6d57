//! What shows that a PVC on the target is a restore's to overwrite, where its mark does not: it replicated before PVCs had
//! marks, an operation has made its cluster the standby, or no instance is involved. [`mark::may_write`] then judges it.

use farshore_common::object::{creation_time, find, label, name, namespace, uid};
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
            Some(last) => last.target_cluster != cluster || unlocked >= Some(&last.start_time),
            // A recreated instance begins with the roles of its config, and a cancel alone does not confirm those.
            None => {
                unlocked.is_some() && config.is_some_and(|it| it.spec.target_cluster != cluster)
            }
        };
        Self {
            instance: sync.spec.instance.clone(),
            // A rebuilt hub has recreated the DataSync after its last run.
            since: (creation_time(&sync.metadata).into_iter())
                .chain(last.map(|run| run.start_time.0))
                .min(),
            copied,
            may_demote: is_handed_over || status.run.as_ref().is_some_and(Run::is_of_point),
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
        let Some(mark) = Mark::read(claim) else {
            if self.has_copied(claim) || (is_original && self.may_demote) {
                return Proof::ClaimAndVolume;
            }
            if claim_marks::is_former_standby(claim, &self.instance)
                || (is_restored_by(spec, claim) && creation_time(claim) >= self.since)
            {
                return Proof::Claim;
            }
            return Proof::None;
        };
        let is_own = mark.owner == claim_marks::owner(&self.instance);
        match mark.role {
            Role::Primary if is_own && self.may_demote => Proof::ClaimAndVolume,
            // Another instance has created it for a pod that excludes it, and has never written to it.
            Role::Standby if !is_own && is_of_testudo(&mark) && mark.volume.is_none() => {
                Proof::Claim
            }
            _ => Proof::None,
        }
    }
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
