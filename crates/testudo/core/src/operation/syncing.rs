//! The steps that pause, trigger and resume the syncs.

use std::time::Duration;

use farshore_common::{Note, Problem, conditions};
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::instance::StandbyLock;
use farshore_testudo_api::operation::{OperationType, condition, reason};
use serde_json::{Value, json};

use super::Action;
use super::step::{Halt, Outcome, Step, fail, skip, wait_on};
use crate::instance::SyncView;
use crate::queue;

/// How long a forced failover waits for the final sync from a source that answers.
pub(super) const FORCED_SYNC: Duration = Duration::from_mins(5);

impl Step<'_> {
    pub(super) fn trigger(&self) -> String {
        queue::trigger(&self.seen.operation).unwrap_or_default()
    }

    pub(super) fn wait_for<T>(&self, sync: &SyncView, clause: &str) -> Outcome<T> {
        let object = sync.object(self.namespace());
        let Some(obstacle) = &sync.status.obstacle else {
            return wait_on(object, clause);
        };
        let cause = format!("{sync} cannot restore: {obstacle}");
        Err(Halt::Blocked(cause.into(), object.describe_command()))
    }

    pub(super) fn set_trigger(&mut self, sync: &SyncView, trigger: Value) {
        let spec = json!({"trigger": trigger});
        self.out.actions.push(Action::PatchSync(sync.part, spec));
    }

    fn set_syncs(&mut self, paused: bool, manual: Option<String>) -> Outcome<()> {
        let mut outcome = Ok(());
        for sync in self.seen.syncs.both().filter(|sync| sync.exists) {
            let spec = match &manual {
                Some(_) if sync.trigger.manual != manual => {
                    json!({"paused": paused, "trigger": {"manual": manual}})
                }
                _ if sync.paused != paused => json!({"paused": paused}),
                _ => continue,
            };
            self.out.actions.push(Action::PatchSync(sync.part, spec));
            outcome = self.wait_for(sync, "is being updated");
        }
        outcome
    }

    pub(super) fn pause_schedules(&mut self) -> Outcome {
        self.set_syncs(true, None)?;
        Ok("The schedules are paused.".into())
    }

    /// A cancel or a rollback has stopped a target that may have served clients. Only a reprotect overwrites that, because it
    /// first saves what they wrote.
    fn keep_target(&mut self) -> Outcome {
        self.set_lock(Some(StandbyLock::FormerPrimary))?;
        let status = &self.out.status;
        let stays_paused = self.is_rollback() && status.schedules_were_paused;
        let target = self.target.cluster;
        if stays_paused || !conditions::is_true(&status.conditions, condition::TARGET_FENCED) {
            return skip(format!(
                "Cluster {target} keeps what was written there. To save and overwrite that, create a reprotect operation."
            ));
        }
        let name = self.create_reprotect()?;
        skip(format!(
            "DisasterOperation {name} saves what was written on cluster {target}, and protects the application again."
        ))
    }

    pub(super) fn resume_schedules(&mut self) -> Outcome {
        let is_cancel = self.is(OperationType::Cancel);
        if self.target_was_started() || (is_cancel && self.out.status.target_was_running) {
            return self.keep_target();
        }
        let failed_over = matches!(
            self.lock(),
            Some(StandbyLock::FormerPrimary | StandbyLock::Undo)
        );
        if failed_over && !self.is(OperationType::Reprotect) {
            self.set_lock(Some(StandbyLock::FormerPrimary))?;
            return skip("The secondary cluster keeps its data until a reprotect.");
        }
        self.set_lock(None)?;
        // A standby that is not known to be good is synced now, not at the next tick.
        let instance = self.instance()?.status.clone().unwrap_or_default();
        let in_doubt = |sync: &SyncView| {
            sync.current_success(&instance).is_none() || sync.current_failure(&instance).is_some()
        };
        let paused = self.is_rollback() && self.out.status.schedules_were_paused;
        let sync_now = if self.is(OperationType::Reprotect) {
            !self.spec.skip_final_sync
        } else {
            !paused && self.seen.syncs.both().any(in_doubt)
        };
        self.set_syncs(paused, sync_now.then(|| self.trigger()))?;
        if paused {
            return skip("The schedules stay paused.");
        }
        Ok(format!(
            "Syncs run from cluster {} to {}.",
            self.source.cluster, self.target.cluster
        ))
    }

    pub(super) fn final_sync(&mut self) -> Outcome {
        if self.spec.skip_final_sync {
            return skip("spec.skipFinalSync is set.");
        }
        if self.out.status.resumed {
            return skip("An earlier failover has locked the standby.");
        }
        if !(self.spec.force && self.spec.operation_type.fails_over()) {
            return self.sync();
        }
        let why = match self.source.application().and_then(|_| self.sync()) {
            Err(Halt::Fail(_, why)) => why,
            Err(Halt::Wait(cause, _) | Halt::Blocked(cause, _))
                if self.force_skips(self.source, self.age, FORCED_SYNC) =>
            {
                format!("{cause}.")
            }
            outcome => return outcome,
        };
        let message = format!("The forced failover continues without a final sync: {why}");
        self.out.actions.clear();
        self.out
            .notes
            .push(Note::warning("FinalSyncSkipped", &message));
        skip(message)
    }

    /// Has the syncs run once, from a backup that is requested from now on.
    pub(super) fn sync(&mut self) -> Outcome {
        self.sync_except(match self.spec.operation_type {
            OperationType::SyncData => Some(Part::Resources),
            OperationType::SyncResource => Some(Part::Data),
            _ => None,
        })
    }

    pub(super) fn sync_except(&mut self, left_out: Option<Part>) -> Outcome {
        let trigger = self.trigger();
        let mut outcome = Ok(format!(
            "Synced from {} to {}.",
            self.source.cluster, self.target.cluster
        ));
        for sync in self
            .seen
            .syncs
            .both()
            .filter(|sync| Some(sync.part) != left_out)
        {
            match sync.status.answer_to(&trigger) {
                Some(run) if run.succeeded() => {}
                Some(run) => {
                    let why = run.reason.as_deref().unwrap_or_default();
                    let problem = Problem::new(format!("{sync} failed"), why);
                    // The sync keeps the details only until its next run.
                    let is_latest =
                        sync.status.run.is_none() && sync.status.history.last() == Some(run);
                    let message = match sync.status.message.as_ref().filter(|_| is_latest) {
                        Some(details) => format!("{problem} {details}"),
                        None => problem
                            .run(sync.object(self.namespace()).describe_command())
                            .into(),
                    };
                    return fail(reason::SYNC_FAILED, message);
                }
                None => {
                    if sync.trigger.manual.as_ref() != Some(&trigger) {
                        self.set_trigger(sync, json!({"manual": trigger}));
                    }
                    outcome = self.wait_for(sync, "is running");
                }
            }
        }
        outcome
    }
}
