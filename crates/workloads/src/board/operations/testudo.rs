//! DisasterOperations and DisasterDrills.

use farshore_common::conditions;
use farshore_common::words::{list, moment};
use farshore_testudo_api::drill::DrillState;
use farshore_testudo_api::meta::annotations::RESTART_TIMESTAMP;
use farshore_testudo_api::operation::{self, OperationState, OperationType, StepName, StepStatus};
use farshore_testudo_api::{DisasterDrill, DisasterGroup, DisasterInstance, DisasterOperation};
use kube::ResourceExt;

use super::{
    Details, Operation, OperationRecord, Sort, Step, StepState, Workload, facts, seconds, verdict,
};
use crate::board::Health;
use crate::board::objects::{id, namespace_of};
use crate::board::rows::Engine;

impl OperationRecord for DisasterOperation {
    fn details(&self) -> Option<Details> {
        use OperationType::*;
        let (spec, status) = (&self.spec, self.status.clone().unwrap_or_default());
        let lossless = conditions::get(&status.conditions, operation::condition::LOSSLESS)
            .is_some_and(|result| result.status != "False");
        let (sort, title) = match spec.operation_type {
            // A drill tells of these itself.
            Drill | DrillCleanup if self.metadata.owner_references.is_some() => return None,
            Drill => (Sort::Test, "Drill"),
            DrillCleanup => (Sort::Other, "Drill cleanup"),
            Restore => (Sort::Failover, "Restore"),
            Failover if spec.force => (Sort::Failover, "Forced failover"),
            Failover if self.is_failback() => (Sort::Failover, "Failback"),
            Failover if lossless => (Sort::Failover, "Lossless failover"),
            Failover => (Sort::Failover, "Failover"),
            Undo => (Sort::Other, "Undo"),
            Reprotect => (Sort::Other, "Reprotect"),
            Cancel => (Sort::Other, "Cancel"),
            Reset => (Sort::Other, "Reset"),
            Pause => (Sort::Other, "Pause"),
            Resume => (Sort::Other, "Resume"),
            SyncOnce | SyncData | SyncResource => (Sort::Other, "Sync"),
        };
        let mut verdict = verdict(self.outcome());
        if self.state() == OperationState::Failed && status.manual_intervention_required {
            verdict.health = Health::Critical;
        }
        let of_step = |name| status.steps.iter().find(|step| step.name == name);
        let stopped = of_step(StepName::ScaleDownSource).and_then(|step| step.start_time.as_ref());
        let running = of_step(StepName::CheckReplicas)
            .filter(|step| step.state == operation::StepState::Completed);
        let point = status.recovery_point.as_ref();
        let moved = spec
            .instance_name
            .iter()
            .filter(|_| sort == Sort::Failover)
            .map(|name| Workload {
                name: name.clone(),
                verdict: verdict.clone().because(None),
                rto_seconds: seconds(
                    stopped,
                    running.and_then(|step| step.completion_time.as_ref()),
                ),
                rpo_seconds: seconds(point, stopped),
                rpo_note: point.map(|time| {
                    if spec.point.is_some() {
                        return "The writes after the recovery point were discarded.".into();
                    }
                    format!(
                        "The application started with the data written before {}.",
                        moment(time.0)
                    )
                }),
            });
        let rollback = status.auto_cancel_steps.iter().map(|undone| Step {
            name: format!("Rollback: {}", undone.name),
            title: format!("Rollback: {}", undone.name.title()),
            ..step(undone)
        });
        let levels = status
            .group_status
            .iter()
            .flat_map(|group| &group.level_statuses)
            .map(level);
        Some(Details {
            predicted_from: None,
            steps: status
                .steps
                .iter()
                .map(step)
                .chain(levels)
                .chain(rollback)
                .collect(),
            workloads: moved.collect(),
            facts: facts([
                (
                    "Recovery point",
                    spec.point.clone().or(point.map(|time| moment(time.0))),
                ),
                ("Undo point", status.undo_point_name.clone()),
                ("Rollback reason", status.auto_cancel_reason),
            ]),
            operation: Operation {
                point: spec.point.clone(),
                undo_point: status.undo_point_name,
                unplanned: sort == Sort::Failover && spec.force,
                source_cluster: status.source_cluster,
                target_cluster: status.target_cluster,
                verdict,
                ended: self.has_ended(),
                start_time: status.start_time,
                end_time: status.completion_time,
                ..Operation::of(
                    self,
                    Engine::Testudo,
                    sort,
                    title,
                    subject(namespace_of(self), &spec.instance_name, &spec.group_name),
                )
            },
            checks: status.conditions,
        })
    }
}

impl OperationRecord for DisasterDrill {
    fn details(&self) -> Option<Details> {
        let (spec, status) = (&self.spec, self.status.clone().unwrap_or_default());
        let verdict = verdict(self.outcome());
        let passed = status.completion_time.is_some() && status.reason.is_none();
        let checked = status.validation_results.as_ref();
        let point = spec.point.as_ref();
        let synced = checked.and_then(|checked| checked.last_data_sync_time.as_ref());
        let copy = spec.instance_name.iter().map(|name| Workload {
            name: name.clone(),
            verdict: verdict.clone().because(None),
            rto_seconds: seconds(
                status.execution_time.as_ref(),
                status.completion_time.as_ref(),
            )
            .filter(|_| passed),
            rpo_seconds: None,
            rpo_note: synced.filter(|_| point.is_none()).map(|time| {
                format!(
                    "The drill starts from the backup of the sync that ended at {}.",
                    moment(time.0)
                )
            }),
        });
        let mapping: Vec<String> = spec
            .namespace_mapping
            .iter()
            .map(|(from, to)| format!("{from} as {to}"))
            .collect();
        let yes = |holds: bool| if holds { "Yes" } else { "No" }.to_owned();
        let levels = status
            .group_progress
            .iter()
            .flat_map(|group| &group.level_statuses)
            .map(level);
        let mut operation = Operation::of(
            self,
            Engine::Testudo,
            Sort::Test,
            "Drill",
            subject(namespace_of(self), &spec.instance_name, &spec.group_name),
        );
        // Another user may have run it again.
        if self.annotations().contains_key(RESTART_TIMESTAMP) {
            operation.requested_by = None;
        }
        Some(Details {
            predicted_from: None,
            steps: status.steps.iter().map(step).chain(levels).collect(),
            workloads: copy.collect(),
            facts: facts([
                ("Recovery point", point.cloned()),
                ("Namespaces", (!mapping.is_empty()).then(|| list(&mapping))),
                (
                    "Target cluster reachable",
                    checked.map(|checked| yes(checked.cluster_reachable)),
                ),
                (
                    "Instance ready for a drill",
                    checked.map(|checked| yes(checked.instance_valid)),
                ),
                (
                    "Backups available",
                    checked.map(|checked| yes(checked.backup_available)),
                ),
            ]),
            operation: Operation {
                target_cluster: status.target_cluster,
                verdict,
                ended: matches!(self.state(), DrillState::CleanedUp | DrillState::Failed),
                stoppable: !spec.cleanup,
                point: point.cloned(),
                start_time: status.start_time,
                end_time: status.completion_time,
                ..operation
            },
            checks: Vec::new(),
        })
    }
}

fn subject(namespace: &str, instance: &Option<String>, group: &Option<String>) -> String {
    match instance {
        Some(name) => id::<DisasterInstance>(namespace, name),
        None => id::<DisasterGroup>(namespace, group.as_deref().unwrap_or_default()),
    }
}

fn step(step: &StepStatus) -> Step {
    Step {
        name: step.name.to_string(),
        title: step.name.title().into(),
        state: match step.state {
            operation::StepState::Pending => StepState::Pending,
            operation::StepState::Running => StepState::Running,
            operation::StepState::Completed => StepState::Done,
            operation::StepState::Failed => StepState::Failed,
            operation::StepState::Skipped => StepState::Skipped,
        },
        start_time: step.start_time.clone(),
        end_time: step.completion_time.clone(),
        predicted_seconds: None,
        message: step.message.clone(),
    }
}

fn level(level: &operation::LevelStatus) -> Step {
    Step {
        name: format!("Level {}", level.index),
        title: format!("Level {}", level.index),
        state: match level.state {
            OperationState::Pending => StepState::Pending,
            OperationState::Running => StepState::Running,
            OperationState::Completed => StepState::Done,
            OperationState::Failed => StepState::Failed,
        },
        start_time: level.start_time.clone(),
        end_time: level.completion_time.clone(),
        predicted_seconds: None,
        message: Some(list(&level.instances)),
    }
}
