//! PreCheck: what can be known before anything is changed. The standby is checked again just before the source stops.

use farshore_common::inventory::OBJECTS_NOT_CARRIED;
use farshore_common::{Note, ObjectRef, conditions};
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::annotations::ORIGINAL_REPLICAS;
use farshore_testudo_api::operation::condition::SOURCE_FENCED;
use farshore_testudo_api::operation::{
    DisasterOperation, OperationState, OperationType, StepName, reason,
};

use super::step::{Halt, Outcome, Step, UNREACHABLE_AFTER, fail, refuse, wait, wait_on};
use super::{Observed, step_at_work};
use crate::fence::skips_scale_down;
use crate::modifiers::{Direction, Refusal, check_policy};
use crate::readiness::cluster_ref;
use crate::recoverable::{Report, STANDBY_INCOMPLETE, Severity};

const OVERRIDE: &str = "To fail over regardless, set spec.allowIncompleteStandby: true.";

/// Whether the step at work goes by [`Observed::standby`].
pub fn needs_standby(seen: &Observed) -> bool {
    let Some(status) = &seen.operation.status else {
        return false;
    };
    let is_before_stop = match step_at_work(status).map(|step| step.name) {
        Some(StepName::PreCheck) => seen.operation.spec.point.is_none(),
        Some(StepName::ScaleDownSource) => {
            seen.instance
                .as_ref()
                .is_some_and(DisasterInstance::standby_locked)
                && conditions::get(&status.conditions, SOURCE_FENCED).is_none()
        }
        _ => false,
    };
    is_before_stop
        && seen.operation.spec.operation_type.fails_over()
        && seen.target.present().is_some()
}

/// Whether a group's operation is a planned failover that is about to begin, and would stop this member.
pub fn needs_member(operation: &DisasterOperation, member: &DisasterInstance) -> bool {
    operation.state() == OperationState::Pending
        && is_planned(operation)
        && !member.standby_locked()
}

/// Whether it is a failover that must not go on with an incomplete standby. One that asks nothing of its source may
/// have lost that.
fn is_planned(operation: &DisasterOperation) -> bool {
    let spec = &operation.spec;
    let is_disaster = spec.force || (spec.skip_final_sync && skips_scale_down(operation));
    spec.operation_type.fails_over() && !is_disaster && !spec.allow_incomplete_standby
}

/// Why a group's failover does not begin: a reason and a message. Members that have moved are not moved back.
pub(super) fn refuse_group(
    operation: &DisasterOperation,
    is_lossless: bool,
    members: &[(String, Report)],
) -> Option<(&'static str, String)> {
    let of_members = |wanted: &dyn Fn(&Report, Severity) -> bool| {
        let lines = members.iter().filter_map(|(member, report)| {
            let own = is_lossless.then(|| report.without_hooks());
            let report = own.as_ref().unwrap_or(report);
            Some(format!(
                "\nMember {member}: {}",
                report.lines(|severity| wanted(report, severity))?
            ))
        });
        Some(String::from_iter(lines)).filter(|lines| !lines.is_empty())
    };
    let lacking = of_members(&|report, severity| {
        let will_sync = !operation.spec.skip_final_sync && !report.sync_fails;
        severity == Severity::Missing || (severity <= Severity::NotSynced && !will_sync)
    });
    if let Some(lines) = lacking {
        let message = format!(
            "Not every member would start on its standby, so none was stopped. {OVERRIDE}{lines}"
        );
        return Some((reason::STANDBY_INCOMPLETE, message));
    }
    let lines = of_members(&|_, severity| severity == Severity::Unreachable)?;
    let message =
        format!("Not every member's standby could be checked, so none was stopped.{lines}");
    Some((reason::CLUSTER_CONNECTION_FAILED, message))
}

impl Step<'_> {
    pub(super) fn check_failover(&mut self) -> Outcome {
        let (source, target) = (self.source.cluster, self.target.cluster);
        let standby = self.reach(self.target, "The application cannot start there.")?;
        if self.spec.force {
            self.judge_standby(Severity::Missing)?;
            return Ok(format!("Cluster {target} is reachable."));
        }
        if !(self.spec.skip_final_sync && self.leaves_source_running()) {
            self.reach(self.source, "If the cluster is lost, fail over with spec.force: true. Writes since the last sync will be missing.")?;
        }
        if let Some(workload) = standby.running().next()
            && !self.out.status.resumed
        {
            return refuse(format!(
                "{workload} already runs on cluster {target}. Stop it there, or fail over with spec.force: true."
            ));
        }
        if !self.spec.skip_final_sync {
            if self.out.status.resumed {
                return refuse(format!(
                    "An earlier failover may have started the application on cluster {target}, so a final sync is not possible. Continue with spec.skipFinalSync: true, or cancel first."
                ));
            }
            self.check_restore_policy()?;
        }
        self.check_stop()?;
        // What a sync restores may still arrive with the final one.
        self.judge_standby(Severity::Missing)?;
        Ok(format!("Ready to fail over from {source} to {target}."))
    }

    /// Just before the source is stopped: the final sync may have brought new needs, and it took time.
    pub(super) fn check_standby(&mut self) -> Outcome<()> {
        self.judge_standby(Severity::Restorable)?;
        let is_unsettled = self
            .seen
            .standby
            .as_ref()
            .is_some_and(Report::is_inconclusive);
        if is_unsettled && self.may_refuse() && self.age < 3 * UNREACHABLE_AFTER {
            let cause = format!(
                "a quota on {} still counts the pods of a restore",
                self.target.cluster
            );
            return wait(cause, self.target.show_pods());
        }
        Ok(())
    }

    /// A refusal must not keep an application down that an earlier failover has stopped.
    fn may_refuse(&self) -> bool {
        let is_down = self.out.status.resumed
            && self
                .source
                .seen
                .present()
                .is_none_or(|source| !source.runs());
        is_planned(&self.seen.operation) && !is_down
    }

    /// Fails or warns for the findings that are at least this grave.
    fn judge_standby(&mut self, least: Severity) -> Outcome<()> {
        let (Some(report), target) = (&self.seen.standby, self.target.cluster) else {
            return Ok(());
        };
        let report = match self.seen.lossless.wanted && self.spec.point.is_none() {
            true => report.without_hooks(),
            false => report.clone(),
        };
        match report.lines(|severity| severity == Severity::NotCarried) {
            Some(lines) => self.warn(OBJECTS_NOT_CARRIED, OBJECTS_NOT_CARRIED, lines),
            None => conditions::remove(&mut self.out.status.conditions, OBJECTS_NOT_CARRIED),
        }
        let lacks = report.lines(|severity| severity <= least);
        let unreachable = report.lines(|severity| severity == Severity::Unreachable);
        if self.may_refuse() {
            return match (lacks, unreachable) {
                (Some(lacks), _) => fail(
                    reason::STANDBY_INCOMPLETE,
                    format!(
                        "The application would not start on cluster {target}. {OVERRIDE}\n{lacks}"
                    ),
                ),
                (None, Some(why)) if self.age >= 3 * UNREACHABLE_AFTER => {
                    fail(reason::CLUSTER_CONNECTION_FAILED, why)
                }
                (None, Some(_)) => Err(Halt::Blocked(
                    format!("the standby on {target} cannot be checked").into(),
                    cluster_ref(target).describe_command(),
                )),
                (None, None) => Ok(()),
            };
        }
        // There is no time to try again, so the instance's last check stands in.
        let known = self.instance()?.incomplete_standby();
        let known = known.filter(|_| unreachable.is_some());
        let all = &mut self.out.status.conditions;
        match lacks.or(known.map(|known| known.message.clone())) {
            Some(lacks) => {
                let message =
                    format!("The application may not start on cluster {target}.\n{lacks}");
                if conditions::get(all, STANDBY_INCOMPLETE)
                    .is_none_or(|told| told.message != message)
                {
                    self.out
                        .notes
                        .push(Note::warning(STANDBY_INCOMPLETE, &message));
                }
                self.warn(STANDBY_INCOMPLETE, STANDBY_INCOMPLETE, message);
            }
            None if unreachable.is_none() => conditions::remove(all, STANDBY_INCOMPLETE),
            None => {}
        }
        Ok(())
    }

    /// A reprotect overwrites the secondary, which must not be the only cluster where the application lives.
    pub(super) fn check_reprotect(&self) -> Outcome {
        let (source, target) = (self.source.cluster, self.target.cluster);
        let primary = self.reach(self.source, "Reprotect when the cluster is back.")?;
        let secondary = self.reach(self.target, "Reprotect when the cluster is back.")?;
        if secondary.runs() && !primary.runs() {
            return refuse(format!(
                "The application runs only on cluster {target}, and its data would be overwritten. Start it on {source}, or make {target} the primary with a reset operation."
            ));
        }
        self.check_restore_policy()?;
        // It lags behind a cluster that has just come back.
        if !self.config()?.is_ready() {
            let name = &self.instance()?.spec.config;
            return wait_on(ObjectRef::new("DisasterConfig", "", name), "is not Ready");
        }
        Ok(format!(
            "Cluster {target} can become the standby of {source}."
        ))
    }

    /// Before the target is stopped. A lost cluster may have come back empty, and a sync from it would spread that.
    pub(super) fn check_source_has_application(&self) -> Outcome<()> {
        let stays = "The application keeps running on the only cluster that has it.";
        let source = self.reach(self.source, stays)?;
        let Observed { record, config, .. } = self.seen;
        let data = &self.seen.syncs.data.status;
        let had_workloads = record.as_ref().is_some_and(|record| !record.is_empty());
        let had_volumes = data.volumes.iter().any(|v| v.state.is_carried());
        let empty = (source.workloads.is_empty() && had_workloads)
            || (source.claims.is_empty() && had_volumes);
        if empty && !self.is(OperationType::Reprotect) {
            return refuse(format!(
                "Cluster {} has no workloads or no volumes to return to. {stays} Reprotect first, then fail over.",
                self.source.cluster
            ));
        }
        let replaced = (config.as_ref()).and_then(|config| config.replaced(self.source.cluster));
        let synced = data.last_success.as_ref();
        if replaced > synced.map(|run| &run.start_time) && !self.is(OperationType::Reprotect) {
            return refuse(format!(
                "Cluster {} was replaced since the last sync. {stays} Reprotect first, then fail over.",
                self.source.cluster
            ));
        }
        // Whoever scaled it down by hand left no note of its replicas, and nothing would be started.
        let scaled = || {
            source
                .workloads
                .iter()
                .filter(|w| w.kind.replicas_path().is_some())
        };
        if self.is(OperationType::Undo)
            && scaled().all(|w| w.replicas == 0 && w.original_replicas.is_none())
            && let Some(workload) = scaled().next()
        {
            return refuse(format!(
                "{workload} was scaled down manually on cluster {}, so an undo would start nothing. Annotate each workload there with {ORIGINAL_REPLICAS}=<count>, then undo again.",
                self.source.cluster
            ));
        }
        Ok(())
    }

    pub(super) fn check_restore_policy(&self) -> Outcome<()> {
        let spec = &self.instance()?.spec;
        let config = &self.config()?.spec;
        let invalid = |refusal: Refusal| {
            let why = format!("The instance's restorePolicy is invalid. {refusal}");
            Halt::Fail(reason::STEP_FAILED, why)
        };
        let direction = Direction::in_config(config, self.source.cluster).map_err(invalid)?;
        let policy = spec.restore_policy.as_ref();
        check_policy(policy, direction, &spec.namespaces).map_err(invalid)
    }
}
