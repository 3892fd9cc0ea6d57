//! Follows a running Velero Restore to its outcome.

use farshore_common::object::{creation_time, find, label, name, phase};
use farshore_common::progress::Progress;
use farshore_common::{Seen, words};
use farshore_testudo_api::app_restore::{
    FILES_IGNORED, RESTORE_WARNINGS, RestorePhase, Volume, VolumeState, reason,
};
use farshore_testudo_api::velero;
use farshore_velero::errors;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Deserialize;
use serde_json::Value;

use super::{Pass, Target, is_overdue, is_queued, prune, skeleton, verify};
use crate::copies::{self, Work};
use crate::readiness::Fault;
use crate::volumes::{claim_name, failure};

impl Pass<'_> {
    pub(super) fn monitor(&mut self) {
        let observed = self.observed;
        let max_wait = observed.settings.volume_restore_max_wait;
        let target = match &observed.target {
            Ok(target) => target,
            Err(why) => return self.wait(self.unreachable(why), self.last_progress(), max_wait),
        };
        let Some(restore) = &target.restore else {
            // What it wrote can no longer be told.
            self.assume_written();
            return self.fail(Fault::new(
                reason::RESTORE_FAILED,
                "the Velero Restore was deleted",
            ));
        };
        self.enter(RestorePhase::Restoring);
        let overdue = is_overdue(&self.out.status, &observed.settings, self.now);
        // Velero cannot finalize without the object store, and a failover does not wait for that.
        let over = velero::has_ended(phase(restore))
            || (phase(restore).starts_with("Finalizing") && self.is_withdrawn())
            || self.finalizes_too_long(target);
        let velero = velero::Status::deserialize(&restore["status"]).unwrap_or_default();
        let copied = self.bytes_done();
        self.record(&velero, target, over);
        self.record_progress(restore, target, copied);

        if let Some(fault) = observed
            .restore
            .spec
            .standby
            .and_then(|_| self.in_use(target))
            .or_else(|| self.terminating(target))
            .or_else(|| self.replaced(restore, target))
        {
            return self.fail(fault);
        }
        if velero.phase().starts_with("Failed") {
            let why: Vec<&String> = velero
                .failure_reason
                .iter()
                .chain(&velero.validation_errors)
                .collect();
            let why = format!(
                "Velero Restore {} is {} ({})",
                name(restore),
                velero.phase(),
                errors::quote_all(&why)
            );
            return self.fail(Fault::new(reason::RESTORE_FAILED, why));
        }
        if over && self.volumes(VolumeState::Pending).is_empty() {
            if self.restores_again(target) {
                return;
            }
            return match &target.results {
                Some(Seen::Unknown(why)) if !self.is_withdrawn() => self.wait(
                    Fault::new(reason::STORAGE_UNAVAILABLE, why.clone()),
                    self.last_progress(),
                    max_wait,
                ),
                _ => self.summarize(&velero, target),
            };
        }
        if let Some(fault) = self.holds_the_queue(target).filter(|_| !over) {
            return self.fail(fault);
        }
        let fault = self.awaited(restore, target);
        if !is_queued(restore)
            && let Some(how) = self.timed_out()
        {
            return self.fail(Fault::new(
                reason::TIMEOUT_EXCEEDED,
                fault.cause.during(how),
            ));
        }
        let queues = is_queued(restore) || fault.reason == reason::POD_VOLUME_RESTORE_STALLED;
        let prunes = target
            .pods
            .iter()
            .any(|pod| self.owns(pod) && prune::state(pod).is_some_and(|it| it.running.is_some()));
        if overdue && (prunes || (queues && target.busy)) {
            self.out.status.last_progress_time = Some(Time(self.now));
        }
        if over {
            self.poll_pods();
        }
        self.wait(fault, self.last_progress(), max_wait);
    }

    /// A Restore can wait long in Velero's queue, and would write to whichever PVC has the name by then.
    fn replaced(&self, restore: &Value, target: &Target) -> Option<Fault> {
        let requested = creation_time(restore)?;
        self.carried().find_map(|volume| {
            let claim = find(&target.claims, &volume.namespace, &volume.pvc)?;
            let is_replaced = self.is_data()
                && creation_time(claim) > Some(requested)
                && label(claim, velero::RESTORE_NAME) != name(restore);
            let why = format!("{} was recreated during the restore", claim_name(volume));
            is_replaced.then(|| Fault::new(reason::TARGET_IN_USE, why))
        })
    }

    fn bytes_done(&self) -> i64 {
        self.carried().map(|volume| volume.bytes_done).sum()
    }

    /// `copied` is what the volumes had at the last observation.
    fn record_progress(&mut self, restore: &Value, target: &Target, copied: i64) {
        let (downloaded, to_download) = copies::sum(&target.downloads);
        let mut all = target.volume_restores.iter().chain(&target.downloads);
        let work = Work {
            since: self.since(),
            done: self.bytes_done().saturating_add(downloaded),
            total: self.total_bytes().saturating_add(to_download),
            is_queued: is_queued(restore) || all.any(copies::waits_for_agent),
            backlog: target.backlog,
        };
        let out = &mut self.out.status;
        let before = out.progress.clone();
        self.out.asks_for_backlog = work.record(&mut out.progress, &mut out.bytes_ahead, self.now);
        let has_advanced = match (&before, &self.out.status.progress) {
            (Some(old), Some(new)) if !old.is_complete() => new.bytes_done > old.bytes_done,
            // Short work has no record.
            _ => self.bytes_done() > copied,
        };
        if has_advanced {
            self.out.status.last_progress_time = Some(Time(self.now));
        }
    }

    /// The clause for a restore whose deadline has passed.
    fn timed_out(&self) -> Option<String> {
        let (timeout, progress) = (self.timeout(), self.out.status.progress.as_ref());
        if self.now < timeout.deadline(self.since(), progress.map(Progress::last_progress)) {
            return None;
        }
        let fact = format!("timed out after {} s", timeout.limit().as_secs());
        if timeout.is_chosen() {
            return Some(fact);
        }
        Some(format!("{fact} without progress"))
    }

    fn record(&mut self, velero: &velero::Status, target: &Target, over: bool) {
        let mut volumes = self.out.status.volumes.clone();
        for volume in volumes
            .iter_mut()
            .filter(|v| v.state == VolumeState::Pending)
        {
            self.update_volume(volume, target, over);
        }
        let status = &mut self.out.status;
        let before = status
            .restore_status
            .replace(velero.clone())
            .unwrap_or_default();
        let mut pairs = status.volumes.iter().zip(&volumes);
        if before != *velero || pairs.any(|(old, new)| old.state != new.state) {
            status.last_progress_time = Some(Time(self.now));
        }
        // The time in Velero's queue does not count.
        if before.start_timestamp != velero.start_timestamp {
            status.since = Some(Time(self.now));
        }
        status.volumes = volumes;
        self.note_writes(target);
    }

    fn volumes(&self, state: VolumeState) -> Vec<&Volume> {
        self.out
            .status
            .volumes
            .iter()
            .filter(|v| v.state == state)
            .collect()
    }

    fn awaited(&self, restore: &Value, target: &Target) -> Fault {
        let pending = self.volumes(VolumeState::Pending);
        if is_queued(restore) {
            let why = format!(
                "Velero Restore {} is queued (Velero runs one at a time)",
                name(restore)
            );
            return Fault::new(reason::TIMEOUT_EXCEEDED, why);
        }
        if pending.is_empty() {
            return Fault::new(
                reason::TIMEOUT_EXCEEDED,
                format!("Velero Restore {} is {}", name(restore), phase(restore)),
            );
        }
        pending
            .iter()
            .find_map(|volume| verify::obstacle(volume, target, self.cluster()))
            .unwrap_or_else(|| {
                let say = |v: &&Volume| {
                    format!(
                        "{} has {} of {}",
                        claim_name(v),
                        words::bytes(v.bytes_done),
                        words::bytes(v.bytes)
                    )
                };
                Fault::new(
                    reason::POD_VOLUME_RESTORE_STALLED,
                    words::list_by(&pending, say),
                )
            })
    }

    /// Reports Velero's warnings about the application, or their number if they could not be read.
    fn note_warnings(&mut self, velero: &velero::Status, warnings: Option<Vec<String>>) {
        let said = match warnings {
            Some(all) if all.is_empty() => return,
            Some(all) => format!(": {}", errors::quote_all(&all)),
            None => format!(" (Velero warnings: {})", velero.warnings.unwrap_or(0)),
        };
        let message = format!(
            "Objects on cluster {} may be outdated{said}. Run: {}",
            self.cluster(),
            self.command(reason::RESTORE_FAILED)
        );
        let differences = &mut self.out.status.differences;
        differences.insert(RESTORE_WARNINGS.into(), message);
    }

    fn summarize(&mut self, velero: &velero::Status, target: &Target) {
        let (failed, verified) = (
            self.volumes(VolumeState::Failed),
            self.volumes(VolumeState::Verified),
        );
        let workloads = &self.out.status.replicas;
        let missing: Vec<&String> = workloads
            .keys()
            .filter(|key| self.workload(target, key).is_none())
            .collect();
        let results = target.results.as_ref().and_then(Seen::present);
        let outdated = results.map(skeleton::outdated).unwrap_or_default();
        let errors = velero.errors.unwrap_or(0);
        let messages = target.messages.as_ref();
        let stored = messages.and_then(Seen::present);
        let namespaces = &self.out.status.target_namespaces;
        let warnings = stored.map(|all| errors::warnings(all, namespaces));
        let mut fault = if !failed.is_empty() {
            let say = |v: &&Volume| failure(v);
            Fault::new(
                reason::POD_VOLUME_RESTORE_FAILED,
                words::list_by(&failed, say),
            )
        } else if errors > 0 || velero.phase().ends_with("PartiallyFailed") {
            Fault::new(
                reason::RESTORE_PARTIALLY_FAILED,
                format!(
                    "the Velero Restore is {} (errors: {errors})",
                    velero.phase()
                ),
            )
        } else if !missing.is_empty() {
            Fault::new(
                reason::SKELETON_INCOMPLETE,
                format!("the cluster lacks {}", words::list(&missing)),
            )
        } else if !outdated.is_empty() {
            let why = format!(
                "the update of {} was rejected. Fix the cause, or delete the object on the standby",
                words::list(&outdated)
            );
            Fault::new(reason::SKELETON_INCOMPLETE, why)
        } else {
            let shown = match workloads.len() {
                0 => format!(
                    "{} with {} verified",
                    words::count(verified.len(), "volume"),
                    words::bytes(verified.iter().map(|v| v.bytes).sum())
                ),
                n => format!("{} on standby", words::count(n, "workload")),
            };
            let message = format!(
                "Restored backup {} on {}: {shown}.",
                self.observed.restore.spec.backup_source,
                self.cluster()
            );
            if let Some(ignored) = verify::ignored_files(&verified, target) {
                self.out
                    .status
                    .differences
                    .entry(FILES_IGNORED.into())
                    .or_insert(ignored);
            }
            if messages.is_some() {
                self.note_warnings(velero, warnings);
            }
            return self.conclude(RestorePhase::Succeeded, None, message);
        };
        let own_words = match errors {
            0 => warnings,
            _ => stored.map(errors::of),
        };
        if let Some(all) = own_words.filter(|all| !all.is_empty()) {
            fault.cause = format!(
                "{}. Velero reports: {}",
                fault.cause,
                errors::quote_all(&all)
            )
            .into();
        } else if let Some(why) = messages.and_then(Seen::unknown) {
            fault.cause = format!("{}. Velero's errors cannot be read ({why})", fault.cause).into();
        }
        let partly = failed.is_empty() || !verified.is_empty();
        self.fail(fault);
        if partly {
            self.out.status.outcome = Some(RestorePhase::PartiallyFailed);
        }
    }
}
