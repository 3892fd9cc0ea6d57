//! A former primary may have writes that never reached the other cluster, and its resync overwrites them. So each volume
//! gets a snapshot first, or else waits for a consent that names its PVC. Such a snapshot is the only copy of those writes:
//! Ramen never deletes it, and the condition UnreplicatedDataSaved names it until the user does.

use std::collections::BTreeSet;

use farshore_common::converge::Write;
use farshore_common::last_copy::{Discard, OtherCopy, may_discard};
use farshore_common::names::cut;
use farshore_common::object::{annotation, find, is_deleted, label, name, namespace, path, uid};
use farshore_common::snapshot::{self, SNAPSHOT};
use farshore_common::storage::Snapshot;
use farshore_common::storage::mark::{self, Refusal};
use farshore_common::words::list_by;
use farshore_common::{Note, Problem, Seen, conditions, digest, meta};
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{CONSENT_NEEDED, UNREPLICATED_DATA_SAVED};
use farshore_ramen_api::meta::{annotations, labels};
use farshore_ramen_api::vrg::Role;
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::replication::{ReplicationRef, wants};
use super::{Observed, POLL, Pass, global, pvc, snapshot_source};
use crate::epoch;
use crate::kinds::VR;
use crate::peer_classes::same_storage;
use crate::stored::{Pv, Pvc};

/// After this time without a ready snapshot, the consent is offered as a way out.
const SNAPSHOT_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// What a replication waits for, as a clause.
pub(super) const WAITING: &str =
    "its unreplicated writes are not saved yet (see the condition UnreplicatedDataSaved)";

/// A PVC whose resync waits.
pub(super) struct Unsaved {
    pub claim: Pvc,
    /// False if `claim` only stands in for a PV of that name.
    pub has_pvc: bool,
    /// A clause that says why it has no snapshot.
    pub cause: String,
    /// Whether every healthy resync waits for this.
    pub is_passing: bool,
}

impl Observed {
    /// Whether a resync may be due, once the replications are read. The classes of snapshots must then be read too.
    pub fn may_resync(&self) -> bool {
        let has_volumes =
            self.mirrored().next().is_some() || ReplicationRef::owned(self).next().is_some();
        !self.is_primary()
            && !self.is_deleted()
            && self.vrg.spec.async_.is_some()
            && self.vrg.spec.action != Some(Action::Relocate)
            && (has_volumes || self.outsiders.is_some())
    }

    /// Whether its snapshots could let a resync begin. A cache of them is not enough then.
    pub fn resync_rests_on_snapshots(&self) -> bool {
        self.may_resync()
            && self.unreplicated.iter().any(Snapshot::is_ready)
            && !self.replications.iter().all(has_begun_resync)
    }

    /// The namespaces in which the snapshots of [`Self::unreplicated_selector`] must be read. An empty one is all.
    pub fn unreplicated_namespaces(&self) -> BTreeSet<String> {
        let is_due = self.may_resync()
            || self.vrg.condition(UNREPLICATED_DATA_SAVED).is_some()
            || self.snapshot_sources().next().is_some();
        if !is_due {
            return BTreeSet::new();
        }
        // A global group's other volumes may be anywhere.
        let has_outsiders = self.outsiders.as_ref().is_some_and(|all| !all.is_empty());
        let has_saved = self.vrg.condition(UNREPLICATED_DATA_SAVED).is_some();
        if self.global().is_some() && (has_outsiders || has_saved) {
            return BTreeSet::from([String::new()]);
        }
        let of_claims = self.claims.iter().map(namespace);
        (of_claims.chain(self.namespaces()).map(Into::into)).collect()
    }

    /// The label selector for its snapshots of unreplicated data.
    pub fn unreplicated_selector(&self) -> String {
        let name = meta::name(&self.vrg.metadata);
        format!("{}={name}", labels::UNREPLICATED_DATA)
    }
}

pub(super) fn has_begun_resync(replication: &Value) -> bool {
    wants(replication, Role::Secondary) && replication["spec"]["autoResync"] == true
}

/// Whether a volume that may have unreplicated writes can be overwritten.
pub(super) fn may_overwrite(o: &Observed, claim: &Pvc, snapshot: Option<&Snapshot>) -> bool {
    let discard = Discard {
        other_cluster: meta::annotation(&o.vrg.metadata, annotations::PRIMARY_CLUSTER),
        other: &Seen::Present(OtherCopy::LacksWrites),
        has_point: snapshot.is_some_and(Snapshot::is_ready),
        has_consent: mark::has_consent(claim),
    };
    may_discard(&discard).is_ok()
}

/// Whether a replication's volumes have no writes that a resync would still overwrite.
pub(super) fn has_nothing_to_save(o: &Observed, unit: &ReplicationRef, found: &Value) -> bool {
    has_begun_resync(found) || unit.verdict(o, found, Role::Secondary).is_protected()
}

/// Saves the volumes of a replication that is about to be resynced. Returns whether it may be.
pub(super) fn save(pass: &mut Pass, unit: &ReplicationRef, found: &Value, claims: &[&Pvc]) -> bool {
    let o = pass.o;
    if has_nothing_to_save(o, unit, found) {
        return true;
    }
    let mut claims = claims.to_vec();
    if claims.is_empty() && unit.kind == VR {
        // The storage overwrites whichever PVC has that name now.
        claims.extend(find(&o.claims, &unit.namespace, &unit.name));
    }
    let mut is_saved = true;
    for claim in claims {
        is_saved &= pvc::volume_name(claim).is_empty() || save_claim(pass, found, claim);
    }
    is_saved
}

pub(super) fn save_claim(pass: &mut Pass, replication: &Value, claim: &Pvc) -> bool {
    let o = pass.o;
    let prefix = name_prefix(o, replication, claim);
    let is_of_claim =
        |it: &&Snapshot| namespace(*it) == namespace(claim) && name(*it).starts_with(&prefix);
    let all = Vec::from_iter(o.unreplicated.iter().filter(is_of_claim));
    let is_current = |it: &&Snapshot| annotation(*it, annotations::OUTDATED).is_empty();
    let current = all.iter().copied().find(is_current);
    if global::user(claim, &o.pods, &o.attachments).is_some() {
        // A pod has come back, and writes what the snapshot lacks.
        let patch = json!({"metadata": {"annotations": {annotations::OUTDATED: "true"}}});
        pass.write(current.map(|it| Write::patch(SNAPSHOT, it, patch)));
        return false;
    }
    if may_overwrite(o, claim, current) {
        return true;
    }
    let mut number = 1;
    let own = loop {
        let own = format!("{prefix}{number}");
        if !all.iter().any(|it| name(*it) == own && !is_current(it)) {
            break current.map_or(own, |it| name(it).to_owned());
        }
        number += 1;
    };
    let (cause, is_passing) = match take_snapshot(pass, claim, &own, current) {
        Ok(progress) => (progress, true),
        Err(obstacle) => (obstacle, false),
    };
    pass.unsaved.push(Unsaved {
        claim: claim.clone(),
        has_pvc: true,
        cause,
        is_passing,
    });
    false
}

/// Differs for each time that a volume is demoted, so that no earlier snapshot is taken for the present one.
fn name_prefix(o: &Observed, replication: &Value, claim: &Pvc) -> String {
    let generation = &replication["metadata"]["generation"];
    let demotion = json!([uid(claim), epoch(&o.vrg.metadata), generation]);
    let start = cut(name(claim), 200);
    format!("{start}-unreplicated-{:.12}-", digest::of(&demotion))
}

/// Returns a clause that says how far the snapshot is. An error says why there can be none.
fn take_snapshot(
    pass: &mut Pass,
    claim: &Pvc,
    own: &str,
    found: Option<&Snapshot>,
) -> Result<String, String> {
    let o = pass.o;
    let volume = o.volume(claim);
    let volume = volume.ok_or_else(|| format!("PV {} does not exist", pvc::volume_name(claim)))?;
    let driver = &volume.spec.csi.driver;
    let class = snapshot_class(o, claim, volume)
        .ok_or_else(|| format!("the driver {driver} has no VolumeSnapshotClass"))?;
    let within = namespace(claim);
    if !snapshot_source::ensure(pass, claim, volume, own) {
        return Ok(format!("PVC {within}/{own} is not bound"));
    }
    if found.is_none() {
        let mut metadata = json!({"namespace": within, "name": own});
        metadata["labels"][labels::CREATED_BY_RAMEN] = json!("true");
        metadata["labels"][labels::UNREPLICATED_DATA] = json!(meta::name(&o.vrg.metadata));
        let source = json!({"persistentVolumeClaimName": own});
        let spec = json!({"volumeSnapshotClassName": class, "source": source});
        let manifest = json!({"metadata": metadata, "spec": spec});
        pass.write([Write::create(SNAPSHOT, manifest)]);
    }
    Ok(progress(within, own, found))
}

/// A clause about a snapshot that is not ready.
pub(super) fn progress(namespace: &str, name: &str, found: Option<&Snapshot>) -> String {
    let state = found.and_then(Snapshot::obstacle);
    let state = state.unwrap_or_else(|| "is being created".into());
    format!("VolumeSnapshot {namespace}/{name} {state}")
}

/// The class with the label of the PVC's storage, or else one that has no such label.
fn snapshot_class<'a>(o: &'a Observed, claim: &Pvc, volume: &Pv) -> Option<&'a str> {
    let (all, driver) = (&o.classes.snapshot, &volume.spec.csi.driver);
    let storage = find(&o.classes.storage, "", claim.class());
    let is_labelled = |class: &&Value| storage.is_some_and(|it| same_storage(class, it));
    let is_general = |class: &&Value| label(*class, labels::STORAGE_ID).is_empty();
    snapshot::class(all.iter().filter(is_labelled), driver)
        .or_else(|| snapshot::class(all.iter().filter(is_general), driver))
}

/// Sets UnreplicatedDataSaved.
pub(super) fn report(pass: &mut Pass) {
    let o = pass.o;
    let unsaved = std::mem::take(&mut pass.unsaved);
    if let Some(first) = unsaved.iter().min_by_key(|it| it.is_passing) {
        return report_wait(pass, first);
    }
    let saved = Vec::from_iter(o.unreplicated.iter().filter(|it| !is_deleted(*it)));
    let Some(first) = saved.first() else {
        return pass.report.remove(UNREPLICATED_DATA_SAVED);
    };
    let fact = format!(
        "VolumeSnapshot {} has the data of a former primary",
        list_by(&saved, |it| path(*it))
    );
    let list = format!(
        "-n {} get volumesnapshot -l {}",
        namespace(*first),
        o.unreplicated_selector()
    );
    let message = Problem::new(fact, "a failover may have lost some of its writes")
        .advise("It is kept until you delete it")
        .run(o.kubectl(&list))
        .to_string();
    if !conditions::is_true(&pass.report.conditions, UNREPLICATED_DATA_SAVED) {
        let note = Note::normal(UNREPLICATED_DATA_SAVED, &message);
        pass.notes.push(note);
    }
    pass.report
        .set(UNREPLICATED_DATA_SAVED, true, "SnapshotTaken", message);
}

fn report_wait(pass: &mut Pass, unsaved: &Unsaved) {
    let o = pass.o;
    // No watch reports that snapshots were installed.
    pass.requeue = pass.requeue.min(POLL);
    let waiting = conditions::get(&pass.report.conditions, UNREPLICATED_DATA_SAVED);
    let waiting = waiting.filter(|it| it.status == "False");
    let since = waiting.map(|it| it.last_transition_time.0);
    if unsaved.is_passing && !pass.has_lasted(since, SNAPSHOT_TIMEOUT) {
        let fact = match unsaved.has_pvc {
            true => format!("Saving PVC {} before its resync", path(&unsaved.claim)),
            false => format!("Saving PV {} before its resync", name(&unsaved.claim)),
        };
        let message = Problem::new(fact, &*unsaved.cause);
        return (pass.report).set(UNREPLICATED_DATA_SAVED, false, "Progressing", message);
    }
    let fact = format!("The resync waits for a snapshot, because {}", unsaved.cause);
    let cluster = meta::annotation(&o.vrg.metadata, annotations::DESTINATION);
    let message = if unsaved.has_pvc {
        Refusal::WasPrimary.problem(fact, cluster, &unsaved.claim)
    } else {
        let (volume, id) = (name(&unsaved.claim), uid(&unsaved.claim));
        let consent = format!("annotate --overwrite pv {volume} {}={id}", mark::OVERWRITE);
        Problem::new(
            fact,
            format!("the retained PV {volume} is on the group's storage"),
        )
        .advise("The following command lets Farshore erase all data in that PV")
        .run(o.kubectl(&consent))
    };
    pass.report
        .set(UNREPLICATED_DATA_SAVED, false, CONSENT_NEEDED, message);
}
