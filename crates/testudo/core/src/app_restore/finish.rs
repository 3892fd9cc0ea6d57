//! Cleanup before a restore ends. Whoever sees a restore ended may start the application: so by then Velero writes no more,
//! and no trafficless pod holds a volume or a StatefulSet's name.

use std::time::Duration;

use farshore_common::object::{is_deleted, label, name, path, phase, uid};
use farshore_common::projection::Pod;
use farshore_common::{Note, words};
use farshore_testudo_api::app_restore::{RestorePhase, reason};
use farshore_testudo_api::names;
use farshore_testudo_api::velero::{COMPLETED, RESTORE_NAME, has_ended};
use serde_json::Value;

use super::{Pass, Step, Target, import, is_active, is_queued, queue};
use crate::app_backup::volumes;

/// How long the clean-up may delay the end. It goes on afterwards.
const LIMIT: Duration = Duration::from_mins(10);
/// How long after that a node agent may still take to cancel a copy.
const CANCEL_LIMIT: Duration = Duration::from_mins(30);

impl Pass<'_> {
    pub(super) fn finish(&mut self) {
        let observed = self.observed;
        let left = match &observed.target {
            _ if observed.restore.phase() == RestorePhase::Pending => Vec::new(),
            Ok(target) => self.clean(target),
            Err(why) => vec![words::unavailable(self.cluster(), why)],
        };
        let outcome = self.out.status.outcome.unwrap_or(RestorePhase::Failed);
        if left.is_empty() {
            (self.out.status.outcome, self.out.requeue) = (None, None);
            if (observed.target.iter()).any(|target| target.binder.is_some()) {
                self.out.steps.push(Step::DeleteBinder);
            }
            let backup = observed.target.iter().find_map(|t| t.backup.as_ref());
            if backup.is_some_and(import::is_held) {
                self.out.steps.push(Step::ReleaseBackup);
            }
            if let Ok(target) = &observed.target {
                self.note_stopped(target);
            }
        }
        if observed.restore.phase().has_ended() {
            return;
        }
        if left.is_empty() {
            self.end(outcome);
        } else if self.now >= self.since() + LIMIT {
            self.assume_written();
            let status = &mut self.out.status;
            status.reason.get_or_insert(reason::CLEANUP_TIMEOUT.into());
            let before = status.message.take().unwrap_or_default();
            status.message = Some(format!(
                "Cleanup timed out and continues in the background: {}. {before}",
                words::list(&left)
            ));
            self.end(RestorePhase::Failed);
        }
    }

    fn end(&mut self, phase: RestorePhase) {
        self.enter(phase);
        let status = &mut self.out.status;
        status
            .last_action
            .clone_from(&self.observed.restore.spec.action);
        let message = status.message.clone().unwrap_or_default();
        self.out.notes.extend(
            status
                .reason
                .as_ref()
                .map(|reason| Note::warning(reason, message)),
        );
    }

    /// Returns what is not over yet.
    fn clean(&mut self, target: &Target) -> Vec<String> {
        self.note_writes(target);
        let mut left = Vec::new();
        if let Some(binder) = &target.binder
            && (is_queued(binder) || is_active(binder))
        {
            left.push(format!("Velero Restore {} is still running", name(binder)));
            if is_queued(binder) && !is_deleted(binder) {
                self.out.steps.push(Step::DeleteBinder);
            }
        }
        if let Some(restore) = target
            .restore
            .as_ref()
            .filter(|r| is_queued(r) || is_active(r))
        {
            left.push(format!("Velero Restore {} is still running", name(restore)));
            if is_queued(restore) && !is_deleted(restore) {
                // Without its modifiers Velero refuses it, should it get there first.
                self.out
                    .steps
                    .extend([Step::DeleteModifiers, Step::DeleteRestore]);
            }
        }
        for copy in target
            .volume_restores
            .iter()
            .filter(|copy| !has_ended(phase(copy)))
        {
            if is_active(copy) {
                left.push(format!(
                    "PodVolumeRestore {} is {}",
                    name(copy),
                    phase(copy)
                ));
            }
            if !target.lacks_cancel && copy["spec"]["cancel"] != true {
                self.out.steps.push(Step::CancelVolume(name(copy).into()));
            } else if self.is_abandoned(copy, target) {
                let patch = volumes::fail(copy, "Testudo stopped the restore");
                self.out
                    .steps
                    .push(Step::FailVolume(name(copy).into(), patch));
            }
        }
        for pod in &target.pods {
            if self.owns(pod) {
                left.push(format!("trafficless pod {} still exists", path(pod)));
                // Without the pod's mount, a copy that goes on would fill the node's own disk.
                let copies_on =
                    |copy: &Value| is_active(copy) && copy["spec"]["pod"]["uid"] == uid(pod);
                if !(target.lacks_cancel && target.volume_restores.iter().any(copies_on)) {
                    self.delete_pod(pod);
                }
            }
        }
        left
    }

    /// Whether no node agent will end a copy. Velero would wait for it until its own timeout, which can be days.
    fn is_abandoned(&self, copy: &Value, target: &Target) -> bool {
        let has_pod = queue::pod_of(copy, target).is_some();
        let is_overdue =
            self.observed.restore.phase().has_ended() && self.now >= self.since() + CANCEL_LIMIT;
        match has_pod {
            true => is_overdue && !target.lacks_cancel,
            false => is_overdue || is_queued(copy),
        }
    }

    /// Remembers any sign that a volume was written to. Without one, a failed restore has left the standby as it was.
    pub(super) fn note_writes(&mut self, target: &Target) {
        let began = |copy: &Value| {
            // Velero gives a start time also to a copy that is cancelled before any node has accepted it.
            let status = &copy["status"];
            matches!(phase(copy), "InProgress" | COMPLETED)
                || status["progress"]["bytesDone"]
                    .as_i64()
                    .is_some_and(|bytes| bytes > 0)
                || (status["startTimestamp"].is_string()
                    && (phase(copy) != "Canceled" || status["acceptedTimestamp"].is_string()))
        };
        // The pod alone empties a volume, unless it is the binder's.
        let binder = names::binder(self.name());
        let prunes = |pod: &Pod| self.owns(pod) && label(pod, RESTORE_NAME) != binder;
        let empties = self.carried().any(|v| v.bytes == 0) && target.pods.iter().any(prunes);
        if empties || target.volume_restores.iter().any(began) {
            self.assume_written();
        }
    }

    pub(super) fn assume_written(&mut self) {
        let any = self.carried().next().is_some();
        self.out.status.volumes_written = any;
    }
}
