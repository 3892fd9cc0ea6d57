//! The check of a restore's failback waits until the restored workloads have a standby again. They run meanwhile.

use farshore_common::progress::Progress;
use farshore_common::{meta, words};
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::{Mode, ObjectRef};
use farshore_plan_api::run::Task;
use farshore_testudo_api::DisasterInstance;
use jiff::SignedDuration;

use super::Round;
use super::end::REPORT_DELAY;
use crate::facts::{INSTANCE, Key, RUN};
use crate::graph::is_in;
use crate::steps::request::with_command;
use crate::steps::{Halt, Outcome, Scope, locations, work};

/// A check that has seen no progress for so long was not running: it would have timed out. The operator was down, or the
/// run was paused. It must not stop the workloads this late.
const TOO_LATE: SignedDuration = SignedDuration::from_mins(20);

impl Round<'_> {
    pub(super) fn wait_for_reprotection(&self, task: &Task) -> Outcome<()> {
        let Some(restore) = self.run.followed_restore() else {
            return Ok(());
        };
        let Scope {
            plan,
            mode,
            facts,
            now,
            ..
        } = self.scope;
        let created = meta::time_or(&self.run.metadata.creation_timestamp, now);
        let began = match &task.start_time {
            Some(start) if !task.depends_on.is_empty() => start.0,
            _ => created,
        };
        let stored = self.run.status.as_ref();
        let last = stored.and_then(|it| it.last_progress_times.get(&task.name));
        let since = last.map_or(began, |it| it.0);
        if now >= since + TOO_LATE {
            return Err(Halt::Fail(format!(
                "The failback has not advanced since {}, and does not continue this late.",
                words::moment(since)
            )));
        }
        for step in plan.steps.iter().filter(|step| is_in(step, mode)) {
            if let Some(at) = &step.disaster_instance {
                self.wait_for_standby(at, restore)?;
            }
            // It would count as returned.
            if now < created + REPORT_DELAY
                && locations(step, facts).contains(&self.scope.target.name)
            {
                let (name, site) = (&step.name, self.scope.source());
                return Err(Halt::Wait(format!(
                    "Step {name} is not yet reported on {site}."
                )));
            }
        }
        match Progress::sum(&work::of_reprotection(&self.scope).copies) {
            Some(progress) => Err(Halt::Wait(format!("Waiting for the resync: {progress}."))),
            None => Ok(()),
        }
    }

    /// Testudo's restore reprotects once the undo point has the old site's data. The run's own resync overwrites that data
    /// only if the user has waived the undo point.
    fn wait_for_standby(&self, at: &ObjectRef, restore: &str) -> Outcome<()> {
        let Scope {
            namespace,
            mode,
            facts,
            ..
        } = self.scope;
        if let Some(open) = work::open_operations(at, facts).first() {
            let name = meta::path(&open.metadata);
            return Err(Halt::Wait(format!("Waiting for DisasterOperation {name}.")));
        }
        let key = Key::of(INSTANCE, at);
        let instance: DisasterInstance = self.scope.workload(&key)?;
        let restore = facts.get::<RecoveryRun>(&Key::new(RUN, namespace, restore));
        let is_waived = restore.present().is_some_and(|it| it.spec.skip_undo_point);
        if !instance.lacks_standby() || (is_waived && mode == Mode::Failback) {
            return Ok(());
        }
        let message = format!("{} has no standby. Reprotect it.", key.object());
        Err(Halt::Wait(with_command(&key, &message)))
    }
}
