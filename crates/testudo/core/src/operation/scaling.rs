//! The steps that stop the application on one cluster and start it on the other.

use std::time::Duration;

use farshore_common::conditions::{self, Truth};
use farshore_common::text::shell;
use farshore_common::{Note, schedule, words};
use farshore_testudo_api::instance::StandbyLock;
use farshore_testudo_api::operation::{OperationType, reason};
use serde_json::{Value, json};

use super::step::{Halt, Outcome, Side, Step, fail, skip, wait};
use super::{Action, automation};
use crate::application::{Application, Workload};
use crate::fence::{UNHELD_PODS_RUNNING, skips_scale_down};

/// How long a forced operation waits for pods to end on a cluster that answers. Those on a dead node never do.
const FORCED_STOP: Duration = Duration::from_mins(2);

/// A workload that still has replicas after this time is being scaled up again.
const CONTESTED_AFTER: Duration = Duration::from_secs(30);

/// How long an operator may take to stop its pods on a cluster that becomes the standby.
const OPERATOR_STOP: Duration = Duration::from_secs(30);

impl Step<'_> {
    pub(super) fn leaves_source_running(&self) -> bool {
        skips_scale_down(&self.seen.operation)
    }

    pub(super) fn scale_down_source(&mut self) -> Outcome {
        // First: a standby that is of no use must cost no downtime.
        self.secure_standby()?;
        self.check_standby()?;
        if self.leaves_source_running() {
            return self.leave_unfenced(self.source, "skipScaleDownSource is set");
        }
        self.fence(self.source)
    }

    /// A workload that is not in the record was deleted at the source, and stays held.
    pub(super) fn scale_up_target(&mut self) -> Outcome {
        let Some(record) = &self.seen.record else {
            // Only allowIncompleteStandby gets here. A skeleton has no note of replicas: one of each beats none.
            return self.release(self.target, |w| {
                w.original_replicas.or((!w.kind.is_batch()).then_some(1))
            });
        };
        self.release(self.target, |workload| {
            record
                .get(&workload.key(&workload.namespace))
                .map(|n| (*n).into())
        })
    }

    /// A restore hook may be what makes its pod ready, so it does not wait for that.
    pub(super) fn check_started(&mut self) -> Outcome {
        if let Some(application) = self.target.seen.present() {
            self.mark_primary(self.target.cluster, application);
        }
        let hooks = self.run_restore_hooks()?;
        match self.check_replicas() {
            Ok(found) => Ok(found + &hooks),
            Err(Halt::Skip(why)) => skip(why + &hooks),
            waiting => waiting,
        }
    }

    pub(super) fn check_replicas(&self) -> Outcome {
        let own = self
            .spec
            .skip_pod_ready_check
            .or(self.spec.wait_until_ready.then_some(false));
        if own.or(self.instance()?.spec.skip_pod_ready_check) == Some(true) {
            return skip("skipPodReadyCheck is set.");
        }
        let cluster = self.target.cluster;
        let unready: Vec<_> = self
            .target
            .application()?
            .running()
            .filter(|workload| !workload.ready)
            .collect();
        match unready.first() {
            None => Ok(format!("All pods are ready on cluster {cluster}.")),
            Some(first) => wait(
                format!(
                    "pods of {} are not ready on {cluster}",
                    words::list_by(&unready, ToString::to_string)
                ),
                words::kubectl(cluster, &first.namespace, "get pods,pvc"),
            ),
        }
    }

    pub(super) fn scale_down_target(&mut self) -> Outcome {
        let untouched = if self.is_rollback() {
            !self.target_was_started()
        } else {
            self.is(OperationType::Cancel) && self.lock().is_none()
        };
        if untouched {
            return skip("Nothing was started on the target.");
        }
        if self.fencing_since(self.target).is_none() {
            self.check_source_has_application()?;
            if self.is(OperationType::Reprotect) {
                self.prepare_undo_point()?;
            }
            if self.is(OperationType::Cancel) && self.lock() == Some(StandbyLock::Failover) {
                let target = self.target.seen.present();
                self.out.status.target_was_running |= target.is_none_or(Application::has_run);
            }
        }
        if self.is(OperationType::Undo) {
            self.set_lock(Some(StandbyLock::Undo))?;
        }
        self.fence(self.target)
    }

    pub(super) fn scale_up_source(&mut self) -> Outcome {
        if self.lock().is_none()
            || (self.is_rollback() && self.fencing_since(self.source).is_none())
        {
            return skip("Nothing was stopped on the source.");
        }
        self.release(self.source, |workload| workload.original_replicas)
    }

    /// For how long this operation has been stopping a side; None if it has written nothing there.
    fn fencing_since(&self, side: Side) -> Option<Duration> {
        let since = conditions::get(&self.out.status.conditions, side.fenced)?
            .last_transition_time
            .0;
        Some(schedule::until(self.now, since))
    }

    /// Stops the application on a side and sees its pods gone; or, when forced, says that it could not.
    fn fence(&mut self, side: Side) -> Outcome {
        let stopped = self.stop(side);
        let tried = self.fencing_since(side).unwrap_or(self.age);
        match stopped {
            Err(Halt::Wait(cause, _) | Halt::Blocked(cause, _))
                if self.force_skips(side, tried, FORCED_STOP) =>
            {
                self.leave_unfenced(side, &cause.to_string())
            }
            outcome => outcome,
        }
    }

    fn stop(&mut self, side: Side) -> Outcome {
        let (application, cluster) = (side.application()?, side.cluster);
        let wait_for_unmanaged = || match application.unmanaged_pods.as_slice() {
            [] => Ok(()),
            pods => {
                let cause = format!(
                    "you must stop {} on {cluster}, which can write to a volume and has no workload to scale down",
                    words::list(pods)
                );
                Err(Halt::Blocked(cause.into(), side.show_pods()))
            }
        };
        if self.fencing_since(side).is_none() {
            if !self.spec.force {
                wait_for_unmanaged()?;
                self.check_stop()?;
                self.start_source_pods_early()?;
            }
            // In status before the first write, so that a rollback knows whether there is anything to start again.
            self.report(
                side.fenced,
                Truth::False,
                reason::STILL_RUNNING,
                &format!("Stopping the application on {cluster}."),
            );
            return wait(
                format!("stopping the application on {cluster}"),
                side.show_pods(),
            );
        }
        self.check_uncontested(side)?;
        self.stop_without_operator(side)?;
        let held = self.hold_automation(side, self.fencing_since(side).unwrap_or_default());
        let next = application.next_to_stop().into_iter();
        self.patch(side, next.map(|it| (it, it.hold())).collect(), "stopping")?;
        if !application.pods.is_empty() {
            return wait(
                format!(
                    "waiting for {} to terminate on {cluster}",
                    words::list(&application.pods)
                ),
                side.show_pods(),
            );
        }
        held?;
        wait_for_unmanaged()?;
        Ok(self.report_stopped(side, application))
    }

    /// CloudNativePG never hibernates a database that failed to start, and a rollback would wait for that with production
    /// down. So the target's operator is told to ignore the object, and then its pods are deleted.
    fn stop_without_operator(&mut self, side: Side) -> Outcome<()> {
        let application = side.application()?;
        if side.cluster != self.target.cluster
            || application.runs()
            || application.pods.is_empty()
            || self.fencing_since(side) < Some(OPERATOR_STOP)
        {
            return Ok(());
        }
        let patches = (application.workloads.iter()).filter_map(|w| Some((w, w.ignore()?)));
        self.patch(side, patches.collect(), "stopping")?;
        for pod in &application.ignored_pods {
            self.out.actions.push(Action::DeletePod {
                cluster: side.cluster.into(),
                pod: pod.clone(),
                force: false,
            });
        }
        Ok(())
    }

    /// Whether this is a failover that may give up. The way back must not keep production down.
    fn is_planned_stop(&self) -> bool {
        self.spec.operation_type.fails_over()
            && !(self.is_rollback() || self.spec.force || self.leaves_source_running())
    }

    /// Whether the source's workloads would stay stopped, and could be started on the target.
    pub(super) fn check_stop(&self) -> Outcome<()> {
        if !self.is_planned_stop() {
            return Ok(());
        }
        let (source, target) = (self.source.application()?, self.target.application()?);
        let stranded = source
            .running()
            .find_map(|w| Some((w, target.cannot_hold(w.kind, self.target.cluster)?)));
        if let Some((workload, why)) = stranded
            && !self.spec.allow_incomplete_standby
        {
            let message = format!("{workload} would be stopped and not started. {why}");
            return fail(reason::STANDBY_INCOMPLETE, message);
        }
        // CloudNativePG, for one, hibernates only a healthy database. The other workloads would be down meanwhile.
        let is_unready = |w: &&Workload| w.kind.fields().is_some() && !w.ready;
        if let Some(workload) = source.running().find(is_unready) {
            let cause = format!(
                "the pods of {workload} are not ready on {}, so its operator may refuse to stop them",
                self.source.cluster
            );
            return Err(Halt::Blocked(cause.into(), self.source.show_pods()));
        }
        let Some((autoscaler, workload)) = source.restarted_writer() else {
            return Ok(());
        };
        let cluster = self.source.cluster;
        let cause = format!(
            "you must pause or delete {autoscaler} on {cluster}, which would start {workload} again on its volumes"
        );
        let command = format!("kubectl --context {} get hpa -A", shell(cluster));
        Err(Halt::Blocked(cause.into(), command))
    }

    /// To go on against an operator or a GitOps controller would kill production's pods until the timeout.
    fn check_uncontested(&self, side: Side) -> Outcome<()> {
        if !self.is_planned_stop() || self.fencing_since(side) < Some(CONTESTED_AFTER) {
            return Ok(());
        }
        let (application, cluster) = (side.application()?, side.cluster);
        let Some(workload) = application.running().find(|w| w.may_be_restarted()) else {
            return Ok(());
        };
        let mut sentences = vec![format!(
            "{workload} does not stay stopped on cluster {cluster}. Suspend whatever scales it up, then fail over again."
        )];
        sentences.extend(application.restarts(cluster));
        fail(reason::STEP_FAILED, sentences.join(" "))
    }

    /// Every workload has stopped. Other pods that cannot write to a PVC do not hold up the operation.
    fn report_stopped(&mut self, side: Side, application: &Application) -> String {
        let (cluster, left) = (side.cluster, application.left_running());
        let mut sentences = vec![match &left {
            None => format!("The application has stopped on {cluster}."),
            Some(left) => format!(
                "The workloads have stopped on cluster {cluster}, but not {left}, which no operation stops or starts. Stop each yourself."
            ),
        }];
        sentences.extend(application.restarts(cluster));
        sentences.extend(application.unusable_kinds(cluster));
        let active = automation::not_held(application, cluster);
        sentences.extend(active.clone());
        let message = sentences.join(" ");
        match left {
            None => self.report(side.fenced, Truth::True, reason::STOPPED, &message),
            Some(_) => self.report(side.fenced, Truth::False, UNHELD_PODS_RUNNING, &message),
        }
        if left.is_some() || active.is_some() || !application.restarters.is_empty() {
            self.out.notes.push(Note::warning("NotFenced", &message));
        }
        message
    }

    fn leave_unfenced(&mut self, side: Side, why: &str) -> Outcome {
        let (truth, reason) = match side.seen.present() {
            None => (Truth::Unknown, reason::CLUSTER_CONNECTION_FAILED),
            Some(seen)
                if seen.runs() || !seen.pods.is_empty() || !seen.unmanaged_pods.is_empty() =>
            {
                (Truth::False, reason::STILL_RUNNING)
            }
            Some(seen) if !seen.unheld_pods.is_empty() => {
                return skip(self.report_stopped(side, seen));
            }
            Some(_) => {
                let message = format!("The application does not run on cluster {}.", side.cluster);
                self.report(side.fenced, Truth::True, reason::STOPPED, &message);
                return skip(message);
            }
        };
        let message = format!(
            "The application may still run on cluster {}: {why}. Keep clients away from it.",
            side.cluster
        );
        self.report(side.fenced, truth, reason, &message);
        self.out.notes.push(Note::warning("NotFenced", &message));
        skip(message)
    }

    /// Gives each held workload the replicas that `wanted` names. One that runs already keeps what it has.
    pub(super) fn release(
        &mut self,
        side: Side,
        wanted: impl Fn(&Workload) -> Option<i64>,
    ) -> Outcome {
        let application = side.application()?;
        self.mark_primary(side.cluster, application);
        let is_standby = side.cluster == self.target.cluster;
        // A lossless failover has its recovery point after the source's CronJobs were suspended.
        let point = self.out.status.recovery_point.as_ref().map(|at| at.0);
        let run_until = point.filter(|_| !self.seen.lossless.wanted);
        let patches = application.workloads.iter().filter_map(|workload| {
            let replicas = if workload.replicas > 0 {
                workload.replicas
            } else {
                wanted(workload).unwrap_or(0)
            };
            let starts = replicas != workload.replicas;
            let mut patch = workload.release(replicas);
            if starts
                && is_standby
                && let Some(at) = workload.last_schedule(run_until)
            {
                patch["status"] = json!({"lastScheduleTime": at.to_string()});
            }
            // An object that its owner keeps stopped is returned to its operator too.
            let is_held = workload.has_held_fields() && wanted(workload).is_some();
            // A note of replicas that was left behind would start the workload at some later undo.
            (starts || is_held || workload.original_replicas.is_some()).then_some((workload, patch))
        });
        let started = self.patch(side, patches.collect(), "starting");
        // A drill's automation stays held: it would act on what production shares with it.
        if self.is(OperationType::Drill) {
            started?;
        } else {
            let released = self.release_automation(side);
            started.and(released)?;
            self.give_up_fields(application, side.cluster);
        }
        let all = words::count(application.workloads.len(), "workload");
        Ok(format!(
            "Started {} of {all} on cluster {}.",
            application.running().count(),
            side.cluster
        ))
    }

    /// The application writes to these PVCs from now on. Nothing waits for the marks: the instance adds those that fail.
    pub(super) fn mark_primary(&mut self, cluster: &str, application: &Application) {
        let instance = self.spec.instance_name.as_deref().unwrap_or_default();
        let claims = Vec::from_iter(application.to_primary(instance));
        if !claims.is_empty() {
            self.out
                .actions
                .push(Action::MarkClaims(cluster.into(), claims));
        }
    }

    /// A reprotect takes no undo point of a source that is saved, so it must be able to tell that this has not run since.
    pub(super) fn note_source_stopped(&mut self) {
        let instance = self.spec.instance_name.as_deref().unwrap_or_default();
        let source = self.source.seen.present();
        let notes = source
            .map(|it| it.note_stopped(instance))
            .unwrap_or_default();
        if !notes.is_empty() {
            let cluster = self.source.cluster.into();
            self.out.actions.push(Action::MarkClaims(cluster, notes));
        }
    }

    /// Sends the patches and waits, if there are any.
    fn patch(&mut self, side: Side, patches: Vec<(&Workload, Value)>, doing: &str) -> Outcome<()> {
        if patches.is_empty() {
            return Ok(());
        }
        let names = words::list_by(&patches, |(workload, _)| workload.to_string());
        for (workload, patch) in patches {
            self.out.actions.push(Action::PatchWorkload {
                cluster: side.cluster.into(),
                workload: workload.clone(),
                patch,
            });
        }
        wait(
            format!("{doing} {names} on {}", side.cluster),
            side.show_pods(),
        )
    }
}
