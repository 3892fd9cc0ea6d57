//! FailoverRequests and TestFailovers.

use farshore_common::conditions;
use farshore_common::outcome::End;
use farshore_common::words::{list, moment};
use farshore_site_recovery_api::conditions::{failover, test};
use farshore_site_recovery_api::failover_request::{
    self, FailoverState, FailoverType, FailoverVmStatus, LeftVm, VmFailoverPhase,
};
use farshore_site_recovery_api::meta::annotations::FAILBACK;
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup, TestFailover};
use kube::ResourceExt;

use super::{
    Details, Operation, OperationRecord, Sort, Step, StepState, Workload, facts, seconds, untimed,
    verdict,
};
use crate::board::objects::{id, namespace_of};
use crate::board::rows::Engine;
use crate::board::{Health, met, unmet};

/// The state of a test VM without a sign of the guest.
const POWERED_ON: &str = "Powered on";

impl OperationRecord for FailoverRequest {
    fn details(&self) -> Option<Details> {
        let (spec, status) = (&self.spec, self.status.clone().unwrap_or_default());
        let state = status.state.unwrap_or(FailoverState::Pending);
        let (ended, planned) = (
            state.is_terminal(spec.queue),
            spec.failover_type == FailoverType::Planned,
        );
        let outcome = self.outcome();
        let is_down = outcome.end == Some(End::Failed)
            && state == FailoverState::Failed
            && status.rolled_back != Some(true);
        let mut verdict = verdict(outcome);
        if is_down {
            verdict.health = Health::Critical;
        } else if matches!(state, FailoverState::Blocked | FailoverState::RollingBack) {
            verdict.health = Health::Warning;
        }
        let title = match (planned, self.annotations().contains_key(FAILBACK)) {
            _ if self.point().is_some() => "Restore",
            (false, _) => "Unplanned failover",
            (true, false) => "Planned failover",
            (true, true) => "Failback",
        };
        let risk = conditions::get(&status.conditions, failover::DATA_AT_RISK);
        let restored_vms = restored_vms(self);
        let rpo = match risk {
            Some(risk) => (
                (risk.status == "False").then_some(0),
                Some(risk.message.clone()),
            ),
            // A planned failover flips no role before the VMs are seen stopped and their disks equal.
            None if planned => (Some(0), None),
            None => (None, None),
        };
        let workload = |vm: &FailoverVmStatus| {
            // The data has been lost or kept also if the guest never becomes Ready.
            if vm.end_time.is_none() && vm.phase != VmFailoverPhase::Running {
                return workload(vm);
            }
            let mut row = workload(vm);
            (row.rpo_seconds, row.rpo_note) = if restored_vms.contains(&row.name) {
                let note = "The writes after the recovery point were discarded.";
                (discarded_seconds(self), Some(note.into()))
            } else if self.point().is_some() {
                (planned.then_some(0), None)
            } else {
                rpo.clone()
            };
            row
        };
        let lock = status.lock.as_ref().map(|lock| {
            let held = conditions::is_true(&status.conditions, failover::LOCKED);
            let now = if held { "held" } else { "released" };
            format!(
                "Lease {}, acquired at {}, {now}",
                lock.lease_name,
                moment(lock.acquired_at.0)
            )
        });
        let safety = status.safety_check.as_ref().map(|check| {
            let outcome = match (check.conflicts.is_empty(), check.forced) {
                (true, _) => "No conflict".into(),
                (false, true) => {
                    format!("Forced despite a conflict with {}", list(&check.conflicts))
                }
                (false, false) => format!("Conflict with {}", list(&check.conflicts)),
            };
            let said = check.message.as_deref().unwrap_or_default();
            format!(
                "{outcome} at {} (scope {}). {said}",
                moment(check.performed_at.0),
                check.scope
            )
        });
        let group = id::<ProtectionGroup>(namespace_of(self), &spec.protection_group_ref.name);
        Some(Details {
            predicted_from: None,
            steps: (status.steps.iter().map(step))
                .chain(ahead(&status.steps).into_iter().filter(|_| !ended))
                .collect(),
            workloads: (status.left_vms.iter().map(left_behind))
                .chain(status.vm_statuses.iter().map(workload))
                .collect(),
            facts: facts([
                ("Recovery point", self.point().map(String::from)),
                (
                    "VMs",
                    (!restored_vms.is_empty()).then(|| list(&restored_vms)),
                ),
                ("Undo point", status.undo_point.clone()),
                ("Reason", spec.reason.clone()),
                ("Forced", spec.force.then(|| "Yes".into())),
                (
                    "Lock",
                    lock.or(
                        unmet(&status.conditions, &[failover::LOCKED]).map(|c| c.message.clone())
                    ),
                ),
                ("Safety check", safety),
                (
                    "Deadline",
                    status
                        .deadline
                        .filter(|_| !ended)
                        .map(|time| moment(time.0)),
                ),
            ]),
            operation: Operation {
                unplanned: !planned,
                point: self.point().map(String::from),
                undo_point: status.undo_point,
                restored_vms,
                source_cluster: status.source_cluster,
                target_cluster: Some(spec.target_cluster.clone()),
                verdict,
                ended,
                stoppable: !ended
                    && !spec.abort
                    && !state.is_past_flip()
                    && state != FailoverState::RollingBack,
                start_time: status.start_time,
                end_time: status.completion_time,
                ..Operation::of(self, Engine::SiteRecovery, Sort::Failover, title, group)
            },
            checks: status.conditions,
        })
    }
}

/// Empty unless it is a restore.
fn restored_vms(request: &FailoverRequest) -> Vec<String> {
    if request.point().is_none() {
        return Vec::new();
    }
    let selected = request.restored_vms().unwrap_or_default();
    if !selected.is_empty() {
        return selected.iter().map(ToString::to_string).collect();
    }
    let all = request.status.iter().flat_map(|status| &status.vm_statuses);
    all.map(|vm| format!("{}/{}", vm.vm_namespace, vm.vm_name))
        .collect()
}

/// A restore discards the writes from its point until the VMs were stopped.
fn discarded_seconds(request: &FailoverRequest) -> Option<i64> {
    let status = request.status.as_ref()?;
    let mut steps = status.steps.iter();
    let stop = steps.find(|step| step.name == FailoverState::StoppingOnSource)?;
    seconds(status.point_time.as_ref(), stop.end_time.as_ref())
}

/// The steps that every failover has, and this one has not reached. The status lists only those that have begun.
fn ahead(passed: &[failover_request::FailoverStep]) -> Vec<Step> {
    use FailoverState::{Blocked, PromotingTarget, StartingOnTarget, StoppingOnSource, Validating};
    let reached = passed.iter().map(|step| step.name);
    let reached = reached.filter(|state| *state != Blocked).max();
    let all = [
        Validating,
        StoppingOnSource,
        PromotingTarget,
        StartingOnTarget,
    ];
    let states = Vec::from_iter(all.into_iter().filter(|state| Some(*state) > reached));
    let names = Vec::from_iter(states.iter().map(|state| state.as_str()));
    let mut steps = untimed(&names, 0, StepState::Pending);
    for (step, state) in steps.iter_mut().zip(states) {
        step.title = state.title().into();
    }
    steps
}

fn step(step: &failover_request::FailoverStep) -> Step {
    Step {
        name: step.name.to_string(),
        title: step.name.title().into(),
        state: match step.state {
            failover_request::StepState::Running => StepState::Running,
            failover_request::StepState::Done => StepState::Done,
            failover_request::StepState::Failed => StepState::Failed,
        },
        start_time: Some(step.start_time.clone()),
        end_time: step.end_time.clone(),
        predicted_seconds: None,
        message: step.message.clone(),
    }
}

fn workload(vm: &FailoverVmStatus) -> Workload {
    let health = match vm.phase {
        VmFailoverPhase::Failed => Health::Critical,
        VmFailoverPhase::Running => Health::Ok,
        _ if vm.end_time.is_some() => Health::Ok,
        _ => Health::Busy,
    };
    Workload {
        name: format!("{}/{}", vm.vm_namespace, vm.vm_name),
        verdict: health.is(vm.phase).because(vm.message.clone()),
        rto_seconds: seconds(vm.start_time.as_ref(), vm.end_time.as_ref()),
        rpo_seconds: None,
        rpo_note: None,
    }
}

fn left_behind(left: &LeftVm) -> Workload {
    Workload {
        name: left.vm.to_string(),
        verdict: Health::Critical
            .is("Left behind")
            .because(left.message.clone()),
        rto_seconds: None,
        rpo_seconds: None,
        rpo_note: None,
    }
}

impl OperationRecord for TestFailover {
    fn details(&self) -> Option<Details> {
        use TestPhase::{CleaningUp, Provisioning, Running, Snapshotting, Starting, Verifying};
        let status = self.status.clone().unwrap_or_default();
        let (all, phase, started) = (&status.conditions, self.phase(), self.has_started());
        let ended = self.cleanup_outcome().end.is_some();
        let signs = conditions::get(all, test::GUESTS_SEEN);
        let mut verdict = verdict(self.outcome());
        verdict.since = self.fault().map(|fault| fault.last_transition_time.clone());
        // A test that starts nothing verifies nothing.
        if verdict.health == Health::Ok && !started {
            verdict.health = Health::Warning;
        }
        let order = [
            Snapshotting,
            Provisioning,
            Starting,
            Verifying,
            Running,
            CleaningUp,
        ];
        let verifies = self
            .spec
            .hooks
            .as_ref()
            .is_some_and(|hooks| !hooks.verify.is_empty());
        let order = order
            .into_iter()
            .filter(|step| *step != Verifying || verifies);
        let order = Vec::from_iter(order);
        let names = Vec::from_iter(order.iter().map(|step| step.as_str()));
        let mut steps = match order.iter().position(|step| *step == phase) {
            Some(at) if phase != CleaningUp || verdict.health == Health::Busy && started => {
                untimed(&names, at, StepState::Running)
            }
            None if verdict.health == Health::Ok => untimed(&names, names.len(), StepState::Done),
            // Where it broke off is not recorded.
            _ => Vec::new(),
        };
        for (step, phase) in steps.iter_mut().zip(order) {
            step.title = phase.title().into();
        }
        let copy = |vm: &FailoverVmStatus| {
            let mut copy = workload(vm);
            copy.rpo_note =
                Some("Each test VM starts from a snapshot of the standby's disks.".into());
            // Without that condition, `endTime` is when the VM was powered on.
            if signs.is_none() || vm.end_time.is_none() {
                copy.rto_seconds = None;
                if vm.phase == VmFailoverPhase::Running {
                    copy.verdict.state = POWERED_ON.into();
                }
            }
            copy
        };
        let group = id::<ProtectionGroup>(namespace_of(self), &self.spec.protection_group_ref.name);
        Some(Details {
            predicted_from: None,
            steps,
            workloads: status.vm_statuses.iter().map(copy).collect(),
            facts: facts([
                ("Recovery point", self.point().map(String::from)),
                ("Test namespace", status.test_namespace),
                (
                    "Network isolation",
                    status.isolation.map(|word| word.to_string()),
                ),
                (
                    "Automatic cleanup",
                    status
                        .expiry_time
                        .filter(|_| !ended)
                        .map(|time| moment(time.0)),
                ),
                (
                    "Not yet removed",
                    (!status.leftovers.is_empty()).then(|| list(&status.leftovers)),
                ),
            ]),
            operation: Operation {
                point: self.point().map(String::from),
                target_cluster: status.target_cluster,
                verdict,
                ended,
                stoppable: !ended && !self.spec.cleanup,
                start_time: status.start_time,
                end_time: met(all, &[test::COMPLETE, test::FAILED])
                    .map(|c| c.last_transition_time.clone()),
                ..Operation::of(
                    self,
                    Engine::SiteRecovery,
                    Sort::Test,
                    "Test failover",
                    group,
                )
            },
            checks: status.conditions,
        })
    }
}
