//! FailoverRequests and TestFailovers.

use farshore_common::conditions;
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
};
use crate::board::objects::{id, namespace_of};
use crate::board::rows::Engine;
use crate::board::{Health, met, unmet};

/// The state of a test, and of its VM, without a sign of the guest.
const POWERED_ON: &str = "Powered on";

impl OperationRecord for FailoverRequest {
    fn details(&self) -> Option<Details> {
        let (spec, status) = (&self.spec, self.status.clone().unwrap_or_default());
        let state = status.state.unwrap_or(FailoverState::Pending);
        let (ended, planned) = (
            state.is_terminal(spec.queue),
            spec.failover_type == FailoverType::Planned,
        );
        // The API records an abort that worked as Failed.
        let aborted = state == FailoverState::Failed
            && status.rolled_back != Some(false)
            && conditions::is_true(&status.conditions, failover::ABORTED);
        let shown = if aborted {
            failover::ABORTED
        } else {
            state.as_str()
        };
        let health = match state {
            _ if aborted || self.has_missed_failback() => Health::Warning,
            FailoverState::Completed => Health::Ok,
            FailoverState::Failed if status.rolled_back != Some(true) => Health::Critical,
            FailoverState::Failed | FailoverState::Blocked | FailoverState::RollingBack => {
                Health::Warning
            }
            _ => Health::Busy,
        };
        let title = match (planned, self.annotations().contains_key(FAILBACK)) {
            _ if self.point().is_some() => "Restore",
            (false, _) => "Unplanned failover",
            (true, false) => "Planned failover",
            (true, true) => "Failback",
        };
        let risk = conditions::get(&status.conditions, failover::DATA_AT_RISK);
        let rpo = match risk {
            _ if self.point().is_some() => (
                None,
                Some("The writes after the recovery point were discarded.".to_owned()),
            ),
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
            Workload {
                rpo_seconds: rpo.0,
                rpo_note: rpo.1.clone(),
                ..workload(vm)
            }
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
                from_point: self.point().is_some(),
                source_cluster: status.source_cluster,
                target_cluster: Some(spec.target_cluster.clone()),
                verdict: health.is(shown).because(status.message),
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
    let names = all.into_iter().filter(|state| Some(*state) > reached);
    let names = Vec::from_iter(names.map(FailoverState::as_str));
    untimed(&names, 0, StepState::Pending)
}

fn step(step: &failover_request::FailoverStep) -> Step {
    Step {
        name: step.name.to_string(),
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
        use TestPhase::{
            CleaningUp, Completed, Failed, Pending, Provisioning, Running, Snapshotting, Starting,
            Verifying,
        };
        let status = self.status.clone().unwrap_or_default();
        let (all, phase) = (&status.conditions, status.phase.unwrap_or(Pending));
        let ended = matches!(phase, Completed | Failed);
        let unverified = conditions::get(all, test::VERIFIED).filter(|c| c.status == "False");
        let signs = conditions::get(all, test::GUESTS_SEEN);
        let started = signs.is_some_and(|it| it.reason == test::POWERED_ON)
            || !status.vm_statuses.is_empty()
                && status.vm_statuses.iter().all(|vm| vm.end_time.is_some());
        let verdict = match (met(all, &[test::FAILED]).or(unverified), phase) {
            (Some(fault), _) => Health::Warning.is(Failed).by(fault),
            (None, Running | Completed) if status.has_seen_guests() => Health::Ok.is(phase),
            (None, Running | Completed) if started => match signs {
                Some(signs) => Health::Ok.is(POWERED_ON).by(signs),
                None => Health::Ok
                    .is(POWERED_ON)
                    .because("The test has not recorded whether the guests booted.".to_owned()),
            },
            (None, Running | Completed | Failed) => Health::Warning
                .is(phase)
                .because("Some test VMs were not confirmed running.".to_owned()),
            (None, _) => Health::Busy
                .is(phase)
                .because(unmet(all, &[test::STARTED, test::COMPLETE]).map(|c| c.message.clone())),
        };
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
        let order: Vec<&str> = order
            .into_iter()
            .filter(|step| *step != Verifying || verifies)
            .map(TestPhase::as_str)
            .collect();
        let steps = match order.iter().position(|step| *step == phase.as_str()) {
            Some(at) if phase != CleaningUp || verdict.health == Health::Busy && started => {
                untimed(&order, at, StepState::Running)
            }
            None if verdict.health == Health::Ok => untimed(&order, order.len(), StepState::Done),
            // Where it broke off is not recorded.
            _ => Vec::new(),
        };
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
                from_point: self.point().is_some(),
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
