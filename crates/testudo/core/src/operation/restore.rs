//! The restore of a recovery point: a failover whose standby goes back to the point before the source stops.
//!
//! The source's volumes are not touched until a reprotect. That follows by itself only if their last state is in a point.
//! The step `Sync` takes that point from the stopped source once the target runs, so it adds no downtime. No sync comes
//! before the restore: it would copy the damage to the standby.
//!
//! After a failover there is no standby. A forced restore then resumes that failover, with the primary as its target.
//! Nothing could roll that back, so the user stops the application.

use farshore_common::object::path;
use farshore_common::storage::mark::Refusal;
use farshore_common::{ObjectRef, conditions, meta, words};
use farshore_testudo_api::app_restore::VolumeState;
use farshore_testudo_api::instance::StandbyLock;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::names;
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationSpec, DisasterOperationStatus, OperationType, StepName,
    StepState, reason,
};
use farshore_testudo_api::points::{KeptPoint, Purpose};
use farshore_testudo_api::sync::condition::{LATER_OBJECTS, STALE_FILES};

use super::Action;
use super::step::{Halt, Outcome, Step, fail, refuse, skip, wait_on};
use crate::application::Application;
use crate::instance::SyncView;
use crate::volumes::{claim_name, claim_path, left_behind};
use crate::{fence, queue};

/// The resources go first: they decide where new PVCs bind.
pub(super) const STEPS: [StepName; 9] = [
    StepName::PreCheck,
    StepName::PauseSchedules,
    StepName::RestoreResource,
    StepName::RestoreData,
    StepName::ScaleDownSource,
    StepName::ScaleUpTarget,
    StepName::CheckReplicas,
    StepName::Sync,
    StepName::SwitchRoles,
];

/// Whether it is a restore that will back up its source, if it can stop that.
pub fn wants_undo_point(operation: &DisasterOperation) -> bool {
    let is_resumed = operation.status.as_ref().is_some_and(|it| it.resumed);
    operation.spec.operation_type == OperationType::Restore
        && !operation.spec.skip_final_sync
        && !is_resumed
}

/// Whether such a restore has stopped its source.
pub fn takes_undo_point(operation: &DisasterOperation) -> bool {
    wants_undo_point(operation)
        && operation
            .status
            .as_ref()
            .is_some_and(fence::source_was_stopped)
}

/// Whether it is a restore that has passed its checks, and may have changed the standby.
pub fn has_begun_to_restore(operation: &DisasterOperation) -> bool {
    let mut steps = operation.status.iter().flat_map(|status| &status.steps);
    operation.spec.operation_type == OperationType::Restore
        && steps.any(|step| step.name == StepName::RestoreResource && step.start_time.is_some())
}

/// The sentence that names a restore's undo point, if that has everything that the source holds.
pub(super) fn kept_undo_point(status: &DisasterOperationStatus) -> Option<String> {
    (status.steps.iter())
        .find(|step| step.name == StepName::Sync && step.state == StepState::Completed)
        .and_then(|step| step.message.clone())
}

/// The name of the operation that follows this one in this role.
pub(super) fn follower_name(operation: &DisasterOperation, role: &str) -> String {
    let own = &operation.metadata;
    names::child_operation(meta::name(own), &format!("{role}-{:.5}", meta::uid(own)))
}

/// That operation, with this one's instance and timeout.
pub(super) fn follower(
    operation: &DisasterOperation,
    role: &str,
    mut spec: DisasterOperationSpec,
) -> Box<DisasterOperation> {
    let instance = operation.spec.instance_name.as_deref().unwrap_or_default();
    spec.instance_name = Some(instance.into());
    spec.timeout_minutes = operation.spec.timeout_minutes;
    let mut next = Box::new(DisasterOperation::new(
        &follower_name(operation, role),
        spec,
    ));
    next.metadata.labels = Some([(labels::INSTANCE.into(), names::label(instance))].into());
    next
}

/// What an operation wants its point for.
pub(super) fn purpose(spec: &DisasterOperationSpec) -> Purpose {
    match spec.operation_type {
        OperationType::Restore => Purpose::Restore {
            force: spec.force,
            allow_incomplete: spec.allow_incomplete_standby,
        },
        _ => Purpose::Drill,
    }
}

impl<'a> Step<'a> {
    /// The outcome of a step that a restore does in its own way.
    pub(super) fn run_for_restore(&mut self, step: StepName) -> Option<Outcome> {
        if !self.is(OperationType::Restore) {
            return None;
        }
        let (seen, name) = (self.seen, self.spec.point.as_ref()?);
        Some(match step {
            StepName::PreCheck => self.check_restore(name),
            StepName::RestoreResource => self.go_back(name, &seen.syncs.resources),
            StepName::RestoreData => self.go_back(name, &seen.syncs.data),
            StepName::ScaleDownSource => self
                .record_source_pods()
                .and_then(|()| self.scale_down_source()),
            StepName::Sync => self.keep_last_writes(),
            StepName::SwitchRoles => self.switch_and_reprotect(),
            _ => return None,
        })
    }

    fn point(&self, name: &str) -> Outcome<&'a KeptPoint> {
        self.instance()?
            .usable(name, purpose(self.spec))
            .or_else(|why| fail(why.reason, why.message))
    }

    /// Whether the standby would start is checked when it holds the point: now it has the damage.
    fn check_restore(&self, name: &str) -> Outcome {
        let target = self.target.cluster;
        let standby = self.reach(self.target, "The point cannot be restored there.")?;
        if let Some(workload) = standby.running().next() {
            return refuse(format!(
                "{workload} runs on cluster {target}, whose volumes the restore overwrites. Save what you need, stop the application there, then restore again."
            ));
        }
        self.check_standby_writes(standby)?;
        if !self.spec.force {
            self.reach(
                self.source,
                "If the cluster is lost, restore with spec.force: true.",
            )?;
        }
        self.check_restore_policy()?;
        self.check_stop()?;
        Ok(format!("Ready to restore point {name} on {target}."))
    }

    /// The undo point saves only the source. A standby that was started by hand has writes that no point has.
    fn check_standby_writes(&self, standby: &Application) -> Outcome<()> {
        let (target, data) = (self.target.cluster, &self.seen.syncs.data.status);
        let last = data.last_success.as_ref();
        if self.lock().is_some() || last.is_none_or(|run| run.target_cluster != target) {
            return Ok(());
        }
        let mut written = standby.written_claims(meta::name(&self.instance()?.metadata));
        written.retain(|claim| {
            (data.volumes.iter())
                .any(|it| it.backup_time.is_some() && claim_path(it) == path(*claim))
        });
        if written.is_empty() {
            return Ok(());
        }
        let consents =
            (written.iter()).filter_map(|it| Refusal::WasPrimary.problem("", target, *it).command);
        refuse(format!(
            "The application may have run on cluster {target}, and no point has what it wrote to PVC {}. To save that first, create a reprotect operation. The following command lets the restore erase it instead. Run: {}",
            words::list(&Vec::from_iter(written.iter().map(|it| path(*it)))),
            Vec::from_iter(consents).join(" && ")
        ))
    }

    /// The point that the instance makes of this step's runs.
    fn new_point(&self) -> Outcome<&'a KeptPoint> {
        let (seen, trigger) = (self.seen, self.trigger());
        let run = seen.syncs.resources.status.answer_to(&trigger);
        let backup = run.and_then(|run| run.backup_name.as_ref());
        let mut points = self.instance()?.recovery_points().iter();
        if let Some(point) = points.find(|it| Some(&it.resource_backup) == backup) {
            return Ok(point);
        }
        let instance = meta::name(&self.instance()?.metadata);
        let instance = ObjectRef::new("DisasterInstance", self.namespace(), instance);
        wait_on(instance, "is keeping the backups as a point")
    }

    /// Never fails: the target serves clients by now, and without a reprotect the source keeps its data.
    fn keep_last_writes(&mut self) -> Outcome {
        let why = match self.undo_point() {
            Err(Halt::Skip(why) | Halt::Fail(_, why)) => why,
            Err(Halt::Wait(cause, _) | Halt::Blocked(cause, _))
                if self.age >= self.timeout
                    || self.force_skips(self.source, self.age, self.timeout) =>
            {
                format!("Timed out: {cause}.")
            }
            outcome => return outcome,
        };
        self.out.actions.clear();
        skip(format!("No point can fully undo the restore. {why}"))
    }

    fn undo_point(&mut self) -> Outcome {
        if self.spec.skip_final_sync {
            return skip("spec.skipFinalSync is set.");
        }
        if !takes_undo_point(&self.seen.operation) {
            return skip(
                "The source was not stopped, or an earlier operation had locked the standby.",
            );
        }
        // The field can be removed during the restore. No new point would then ever be listed.
        if self.instance()?.spec.recovery_points.is_none() {
            return skip("The instance has no spec.recoveryPoints.");
        }
        self.await_last_runs()?;
        let kept = self.new_point()?;
        let point = &kept.summary.name;
        self.out.status.undo_point_name = Some(point.clone());
        let lacking = self.unmounted_claims()?;
        if !lacking.is_empty() {
            let claims = words::list(&lacking);
            return skip(format!("Point {point} may lack PVC {claims}."));
        }
        let volumes = &self.seen.syncs.data.status.undo_volumes;
        if kept.data_backup.is_some() && volumes.is_empty() {
            return skip(format!("Cannot tell which PVCs point {point} has."));
        }
        let mut skipped = left_behind(volumes);
        skipped.retain(|volume| volume.state != VolumeState::NotMounted);
        if !skipped.is_empty() {
            let claims = words::list_by(&skipped, |volume| claim_name(volume));
            return skip(format!("Point {point} lacks {claims}."));
        }
        let findings = self.scan_findings()?;
        if !findings.is_empty() {
            return skip(format!(
                "Point {point} may lack files, because the search for CACHEDIR.TAG and .kopiaignore found one or was incomplete: {}.",
                words::list(&findings)
            ));
        }
        Ok(format!("The state before the restore is point {point}."))
    }

    /// The sync reads from this operation what to restore, for as long as the step runs.
    fn go_back(&mut self, name: &str, sync: &SyncView) -> Outcome {
        self.point(name)?;
        let (source, target) = (self.source.cluster, self.target.cluster);
        self.set_roles(source, target, Some(StandbyLock::Failover))?;
        let trigger = queue::point_trigger(&self.seen.operation, sync.part).unwrap_or_default();
        match sync.status.answer_to(&trigger) {
            None => return self.wait_for(sync, &format!("is restoring point {name}")),
            Some(run) if !run.succeeded() => {
                let why = sync.status.message.as_deref().unwrap_or_default();
                return fail(
                    reason::SYNC_FAILED,
                    format!("{sync} did not restore point {name}. {why}"),
                );
            }
            Some(_) => {}
        }
        let mut leftovers = [LATER_OBJECTS, STALE_FILES].into_iter();
        if let Some(left) = leftovers.find_map(|it| conditions::get(&sync.status.conditions, it))
            && !(self.spec.force || self.spec.allow_incomplete_standby)
        {
            let message = format!(
                "The standby has more than the point. To restore regardless, set spec.allowIncompleteStandby: true. {}",
                left.message
            );
            return fail(reason::STANDBY_INCOMPLETE, message);
        }
        Ok(format!("{sync} restored point {name} on {target}."))
    }

    fn switch_and_reprotect(&mut self) -> Outcome {
        let switched = self.switch_roles()?;
        let Some(kept) = kept_undo_point(&self.out.status) else {
            return Ok(format!(
                "{switched} It has no standby: cluster {} may have data that is in no point. To save and overwrite that, create a reprotect operation. To return to it, create an undo operation.",
                self.source.cluster
            ));
        };
        let name = self.create_reprotect()?;
        Ok(format!(
            "{switched} {kept} DisasterOperation {name} protects the application again."
        ))
    }

    /// Queues a reprotect behind this operation, and returns its name.
    pub(super) fn create_reprotect(&mut self) -> Outcome {
        let name = follower_name(&self.seen.operation, "reprotect");
        if meta::named(&self.seen.operations, &name).is_some() {
            return Ok(name);
        }
        let spec = DisasterOperationSpec::of(OperationType::Reprotect);
        let operation = follower(&self.seen.operation, "reprotect", spec);
        self.out.actions.push(Action::CreateOperation(operation));
        wait_on(
            ObjectRef::new("DisasterOperation", self.namespace(), &name),
            "is being created",
        )
    }
}
