//! A sync from snapshots. Before its backup, a run takes a VolumeSnapshot of each PVC, and mounts a clone in a source pod.
//!
//! The backup has the application's PVCs without their files, and the clones' files without their PVCs.
//! [`crate::app_restore::clones`] joins the two. Every name has the run's time: a deleted snapshot can stay for minutes.

pub mod clean_up;
mod objects;
mod selection;
#[cfg(test)]
mod tests;

use std::time::Duration;

use farshore_common::object::{Object, find, is_deleted, name, namespace, path, phase, uid};
use farshore_common::progress::{Progress, last_clone_progress};
use farshore_common::projection::{Claim, Pod};
use farshore_common::snapshot::SNAPSHOT;
use farshore_common::{Cause, CauseKind, ObjectRef, Problem, quantity, words};
use farshore_testudo_api::snapshots::{SNAPSHOT_FAILED, SNAPSHOTS_NOT_SUPPORTED};
use farshore_testudo_api::sync::Run;
use farshore_testudo_api::sync::reason::{BACKUP_FAILED, VOLUMES_NOT_BACKED_UP};
use jiff::Timestamp;
pub use selection::Source;

use self::objects::{Manifests, prefix};
use super::{Observed, Pass, last, source_pod};
use crate::app_restore::clones;
use crate::kinds::{PERSISTENT_VOLUME_CLAIM as CLAIM, POD};
use crate::readiness::Fault;
use crate::velero_install::grant;

/// The shortest and the longest time between looks at objects that are not watched.
const POLL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// After so many failed backups in a row, a run takes no snapshots unasked.
const FAILED_BACKUPS: usize = 3;

/// Adds the command that grants the permissions, if a request was forbidden.
pub fn with_permissions(cause: Cause, cluster: &str, velero_namespace: &str) -> Cause {
    if cause.kind != CauseKind::Forbidden {
        return cause;
    }
    let problem = Problem::new("the request was refused", cause)
        .advise("Check the namespace's quotas and admission policies, or update the credential's permissions")
        .run(grant("testudo-access.yaml", cluster, velero_namespace));
    Cause::new(CauseKind::Forbidden, problem)
}

impl Observed {
    /// Whether the run that is due takes snapshots unasked, if its [`Source::suits_snapshots`]. Where they fail, live files are
    /// better than no sync. One failed backup is no reason yet: a live copy would replace a consistent one.
    pub fn prefers_snapshots(&self) -> bool {
        let status = &self.sync.status;
        let failed_for = |run: &Run, reasons: [&str; 2]| {
            (run.reason.as_deref()).is_some_and(|it| reasons.contains(&it))
        };
        let have_failed = (status.history.iter())
            .any(|run| failed_for(run, [SNAPSHOT_FAILED, SNAPSHOTS_NOT_SUPPORTED]));
        let latest = status.history.iter().rev().take(FAILED_BACKUPS);
        let failed_backups =
            latest.filter(|run| failed_for(run, [BACKUP_FAILED, VOLUMES_NOT_BACKED_UP]));
        // A failover pauses the schedules before its final sync, which is no time to try what the last run did not use.
        let is_untried = self.sync.paused && status.volumes.iter().any(last::was_live);
        // Snapshots would copy the PVCs that no pod mounts.
        self.copies_unmounted
            && !self.is_last_sync(&self.sync.trigger.manual)
            && !have_failed
            && failed_backups.count() < FAILED_BACKUPS
            && !is_untried
    }
}

impl Pass<'_> {
    /// Whether a run needs clones, and has not requested its backup yet.
    pub(super) fn awaits_clones(&self, run: &Run) -> bool {
        let action = (self.observed.backup.as_ref()).and_then(|it| it.spec.action.as_ref());
        self.observed.takes_snapshots(run)
            && action.is_none_or(|it| it.request_at < run.backup_time)
    }

    /// The stored progress of a run's clones, until its backup has begun.
    pub(super) fn clone_progress(&self, run: &Run) -> Option<&Progress> {
        let observed = self.observed;
        let name = run.backup_name.as_deref()?;
        let has_begun = run.restore_name.is_some()
            || observed
                .backup
                .as_ref()
                .is_some_and(|it| it.record(name).is_some());
        if has_begun || !observed.takes_snapshots(run) {
            return None;
        }
        observed
            .sync
            .status
            .progress
            .as_ref()
            .filter(|it| it.last_progress() > run.start_time.0)
    }

    /// When a run times out unless its backup has begun.
    pub(super) fn preparation_deadline(&self, run: &Run) -> Timestamp {
        let last = self.clone_progress(run).map(Progress::last_progress);
        let since = match self.observed.sync.status.backup_retries {
            Some(_) => run.backup_time.0,
            None => run.start_time.0,
        };
        self.observed
            .settings
            .preparation_timeout()
            .deadline(since, last)
    }

    /// Records that the storage may still be copying these PVCs, to their snapshots or from there to their clones.
    fn note_cloning<'a>(&mut self, run: &Run, claims: impl Iterator<Item = &'a Claim>) {
        let bytes = claims
            .filter_map(|it| quantity::bytes(it.capacity()))
            .fold(0, i64::saturating_add);
        let at = last_clone_progress(run.start_time.0, bytes, self.now);
        if at > run.start_time.0 {
            self.out.status.progress = Some(Progress::observe(None, 0, bytes, at));
        }
    }

    /// Returns whether the pods of all clones run.
    pub(super) fn mount_clones(&mut self, run: &Run) -> Result<bool, Fault> {
        let (observed, cluster) = (self.observed, &run.source_cluster);
        self.parents()?;
        let fact = format!("Cannot sync from snapshots on cluster {cluster}");
        let awaited = match &observed.source {
            None => {
                self.out.asks_for_source = true;
                return Ok(false);
            }
            Some(Err(why)) if why.kind == CauseKind::Forbidden || why.is_invalid => {
                return Err(Fault::new(SNAPSHOT_FAILED, format!("{fact}: {why}")));
            }
            Some(Err(why)) => Some(why.clone()),
            Some(Ok(source)) => self.create_missing(run, source)?,
        };
        let Some(awaited) = awaited else {
            return Ok(true);
        };
        let age = self.now.duration_since(run.start_time.0).unsigned_abs();
        if self.now < self.preparation_deadline(run) {
            self.out.requeue = Some((age / 10).clamp(POLL.0, POLL.1));
            return Ok(false);
        }
        self.out.create.clear();
        self.out.status.progress = None;
        // The object is about to be deleted. Its events stay.
        let events = (awaited.object.as_ref())
            .map(|it| words::kubectl(cluster, &it.namespace, "get events"));
        let problem = Problem::new(fact, awaited)
            .advise("The timeout is backup.unknownMaxWait of the OperatorRuntimeConfig")
            .run(events.unwrap_or_default());
        Err(Fault::new(SNAPSHOT_FAILED, problem.to_string()))
    }

    /// Returns what the backup still waits for.
    fn create_missing(&mut self, run: &Run, source: &Source) -> Result<Option<Cause>, Fault> {
        let (instance, _) = self.parents()?;
        // Also those of earlier runs: such a clone stays, and each retry would add one.
        let own = prefix(&self.observed.sync.instance);
        for clone in source.claims.iter().filter(|it| name(it).starts_with(&own)) {
            check_binding(clone)?;
        }
        let selection = source.select(
            instance,
            &run.source_cluster,
            &self.out.status.claims_left_behind,
        )?;
        let manifests = Manifests {
            sync: &self.observed.sync,
            run,
            trafficless: self.observed.source_pods(run),
        };
        let cause = |kind: &str, it: &dyn Object, state: &str| {
            let object = ObjectRef::new(kind, namespace(it), name(it));
            Cause::of(object.on(&run.source_cluster), state)
        };
        let (mut awaited, mut missing) = (None, Vec::new());
        let mut pods = source
            .pods
            .iter()
            .filter(|pod| clones::is_pod_of(pod, manifests.backup()));
        let mut may_be_copying = !pods.any(|pod| is_stuck(pod, &source.claims));
        for &(claim, class) in &selection.copied {
            let wanted = manifests.snapshot(claim, class);
            let state = match find(&source.snapshots, namespace(claim), name(&wanted)) {
                None => {
                    may_be_copying = false;
                    self.out.create.push((SNAPSHOT, wanted.clone()));
                    Some("does not exist".to_owned())
                }
                Some(snapshot) => {
                    if find(&source.claims, namespace(claim), name(&wanted)).is_none() {
                        missing.push((CLAIM, manifests.claim(claim, snapshot)));
                    }
                    may_be_copying &= !snapshot.is_failing();
                    snapshot.obstacle()
                }
            };
            awaited = awaited.or(state.map(|state| cause(SNAPSHOT.kind, &wanted, &state)));
        }
        if may_be_copying {
            self.note_cloning(run, selection.copied.iter().map(|it| it.0));
        }
        // A provisioner backs off from a clone whose snapshot is not ready.
        if awaited.is_some() {
            return Ok(awaited);
        }
        // Their originals may have been replaced since.
        let mut mounted = Vec::new();
        for pod in (source.pods.iter()).filter(|pod| clones::is_pod_of(pod, manifests.backup())) {
            mounted.push(clones::as_original(&pod.json()));
            if phase(pod) != "Running" || is_deleted(pod) {
                let state = format!("cannot start: {}", source_pod::obstacle(pod));
                awaited = Some(cause(POD.kind, pod, &state));
            }
        }
        for (original, taken) in selection.assign(&mounted) {
            missing.push((
                POD,
                manifests.pod(
                    original,
                    &taken,
                    &source.affinities(original, &taken),
                    &source.user_ranges,
                ),
            ));
        }
        let first = missing
            .first()
            .map(|(kind, it)| cause(kind.kind, it, "does not exist"));
        self.out.create = missing;
        Ok(awaited.or(first))
    }
}

/// Whether a pod waits for something else than the copying of its clones. An unbound clone also keeps it unscheduled.
fn is_stuck(pod: &Pod, claims: &[Claim]) -> bool {
    let mut own = claims
        .iter()
        .filter(|it| namespace(it) == namespace(pod) && pod.uses(name(it)));
    pod.container_statuses().any(|it| it.obstacle().is_some())
        || (pod.unscheduled().is_some() && own.all(|it| phase(it) == "Bound"))
}

/// A PV can become available between the selection and the binding.
fn check_binding(clone: &Claim) -> Result<(), Fault> {
    let volume = &clone.spec.volume_name;
    if volume.is_empty() || farshore_common::snapshot::is_named_after(volume, uid(clone)) {
        return Ok(());
    }
    let why = format!(
        "PVC {} may not hold its snapshot: its PV {volume} is not named after its UID, as a new PV would be. To keep that PV, set its reclaim policy to Retain. Then delete the PVC.",
        path(clone)
    );
    Err(Fault::new(SNAPSHOT_FAILED, why))
}
