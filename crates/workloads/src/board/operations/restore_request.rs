//! RestoreRequests, which recreate deleted VMs or create a copy.

use farshore_common::words;
use farshore_site_recovery_api::restore_request::RestorePhase::{
    self, Cloning, Completed, Failed, Pending, Restoring, Starting,
};
use farshore_site_recovery_api::{ProtectionGroup, RestoreRequest};
use farshore_site_recovery_core::drbd::restore::undo_point;
use kube::ResourceExt;

use super::{
    CHANGE_CAUSE, Details, Operation, OperationRecord, Sort, StepState, Workload, facts, seconds,
    untimed, verdict,
};
use crate::board::objects::{id, namespace_of};
use crate::board::rows::Engine;

const STEPS: [RestorePhase; 3] = [Cloning, Restoring, Starting];

impl OperationRecord for RestoreRequest {
    fn details(&self) -> Option<Details> {
        let (spec, status) = (&self.spec, self.status.clone().unwrap_or_default());
        let (phase, names) = (
            status.phase.unwrap_or(Pending),
            STEPS.map(RestorePhase::as_str),
        );
        let steps = match (phase, STEPS.iter().position(|it| *it == phase)) {
            (Completed, _) => untimed(&names, names.len(), StepState::Done),
            // The step that failed is not recorded.
            (Failed, _) => Vec::new(),
            (_, Some(at)) => untimed(&names, at, StepState::Running),
            (_, None) => untimed(&names, 0, StepState::Pending),
        };
        let title = if spec.copy.is_some() {
            "Copy"
        } else {
            "Restore"
        };
        let group = id::<ProtectionGroup>(namespace_of(self), &spec.protection_group_ref.name);
        let vms = Vec::from_iter(status.vms.iter().map(|restored| restored.vm.to_string()));
        let (verdict, has_completed) = (verdict(self.outcome()), phase == Completed);
        let (start, end) = (status.start_time.as_ref(), status.completion_time.as_ref());
        let is_copy = spec.copy.is_some();
        let note = "The writes from the recovery point until the VM was deleted are lost. That time is not recorded.";
        let workload = |name: &String| Workload {
            name: name.clone(),
            verdict: verdict.clone().because(None),
            rto_seconds: if has_completed {
                seconds(start, end)
            } else {
                None
            },
            rpo_seconds: None,
            rpo_note: (!is_copy).then(|| note.into()),
        };
        let may_undo = has_completed && !is_copy && !spec.skip_undo_point;
        Some(Details {
            predicted_from: None,
            steps,
            workloads: vms.iter().map(workload).collect(),
            facts: facts([
                ("Recovery point", Some(spec.point.clone())),
                ("VMs", (!vms.is_empty()).then(|| words::list(&vms))),
                ("Protected in group", status.group),
                ("Reason", self.annotations().get(CHANGE_CAUSE).cloned()),
                (
                    "Warnings",
                    (!status.warnings.is_empty()).then(|| status.warnings.join("\n")),
                ),
            ]),
            operation: Operation {
                point: Some(spec.point.clone()),
                undo_point: may_undo.then(|| undo_point(&self.uid().unwrap_or_default())),
                restored_vms: vms,
                target_cluster: Some(spec.target_cluster.clone()),
                verdict,
                ended: phase.has_ended(),
                start_time: status.start_time,
                end_time: status.completion_time,
                // It takes no lock and changes no roles, so it must not count as a running failover.
                ..Operation::of(self, Engine::SiteRecovery, Sort::Other, title, group)
            },
            checks: status.conditions,
        })
    }
}
