//! RestoreRequests, which recreate deleted VMs or create a copy.

use farshore_common::words;
use farshore_site_recovery_api::restore_request::RestorePhase::{
    self, Cloning, Completed, Failed, Pending, Restoring, Starting,
};
use farshore_site_recovery_api::{ProtectionGroup, RestoreRequest};
use kube::ResourceExt;

use super::{
    CHANGE_CAUSE, Details, Operation, OperationRecord, Sort, StepState, facts, untimed, verdict,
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
        Some(Details {
            predicted_from: None,
            steps,
            workloads: Vec::new(),
            facts: facts([
                ("Recovery point", Some(spec.point.clone())),
                (
                    "VMs",
                    (!status.vms.is_empty())
                        .then(|| words::list_by(&status.vms, |it| it.vm.to_string())),
                ),
                ("Protected in group", status.group),
                ("Reason", self.annotations().get(CHANGE_CAUSE).cloned()),
                (
                    "Warnings",
                    (!status.warnings.is_empty()).then(|| status.warnings.join("\n")),
                ),
            ]),
            operation: Operation {
                from_point: true,
                target_cluster: Some(spec.target_cluster.clone()),
                verdict: verdict(self.outcome()),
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
