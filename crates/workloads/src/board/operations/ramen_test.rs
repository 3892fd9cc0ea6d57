//! DRTests.

use farshore_common::words::{list, moment};
use farshore_ramen_api::test::TestPhase;
use farshore_ramen_api::{DRPlacementControl, DRTest};

use super::{
    Details, Operation, OperationRecord, Sort, StepState, Workload, facts, seconds, untimed,
    verdict,
};
use crate::board::objects::{id, namespace_of};
use crate::board::rows::Engine;

const STEPS: [&str; 2] = ["Clone the volumes", "Start the copy"];

impl OperationRecord for DRTest {
    fn details(&self) -> Option<Details> {
        let (spec, status) = (&self.spec, self.status.clone().unwrap_or_default());
        let given = |text: String| (!text.is_empty()).then_some(text);
        let phase = status.phase.unwrap_or(TestPhase::Pending);
        let names = if status.volumes_only {
            &STEPS[..1]
        } else {
            &STEPS[..]
        };
        let at = usize::from(status.volumes_ready_time.is_some()).min(names.len() - 1);
        let steps = match phase {
            TestPhase::Succeeded => untimed(names, names.len(), StepState::Done),
            TestPhase::Failed => untimed(names, at, StepState::Failed),
            TestPhase::Running => untimed(names, at, StepState::Running),
            TestPhase::Pending => untimed(names, 0, StepState::Pending),
        };
        let verdict = verdict(self.outcome());
        let has_started = phase == TestPhase::Succeeded && !status.volumes_only;
        let took = seconds(status.start_time.as_ref(), status.completion_time.as_ref());
        let workload = Workload {
            name: format!("{}/{}", namespace_of(self), spec.drpc_name),
            verdict: verdict.clone().because(None),
            rto_seconds: if has_started { took } else { None },
            rpo_seconds: None,
            rpo_note: (status.last_group_sync_time.as_ref())
                .map(|time| format!("The copy has every write before {}.", moment(time.0))),
        };
        let mapping = status.namespaces.iter();
        let mapping = Vec::from_iter(mapping.map(|(from, to)| format!("{from} as {to}")));
        let is_removed = status.cleanup_time.is_some();
        let subject = id::<DRPlacementControl>(namespace_of(self), &spec.drpc_name);
        Some(Details {
            predicted_from: None,
            steps,
            workloads: vec![workload],
            facts: facts([
                ("Cause of the failure", given(status.reason)),
                ("Namespaces", (!mapping.is_empty()).then(|| list(&mapping))),
                (
                    "Network isolation",
                    Some(spec.network_isolation.to_string()),
                ),
                (
                    "Differences from a failover",
                    given(status.differences.join(" ")),
                ),
                ("Expires", status.expiry_time.map(|time| moment(time.0))),
                ("Cleanup", given(status.cleanup_message)),
            ]),
            operation: Operation {
                target_cluster: given(status.cluster),
                verdict,
                ended: is_removed || phase == TestPhase::Failed,
                stoppable: !spec.cleanup && !is_removed,
                start_time: status.start_time,
                end_time: status.completion_time,
                ..Operation::of(self, Engine::Ramen, Sort::Test, "Test failover", subject)
            },
            checks: Vec::new(),
        })
    }
}
