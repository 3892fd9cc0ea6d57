//! The last action of a DRPlacementControl: it keeps no record of earlier ones.

use farshore_common::conditions;
use farshore_common::meta::{annotation, path};
use farshore_common::outcome::End;
use farshore_common::words::moment;
use farshore_ramen_api::conditions::{
    AVAILABLE, CANCELLED, DATA_LOSS_ACCEPTED, PEER_READY, PVCS_LEFT_OUT,
};
use farshore_ramen_api::drpc::{Progression, Stage};
use farshore_ramen_api::{Action, DRPlacementControl};
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{
    Details, Operation, OperationRecord, RECOVERY_POINT, REQUESTED_GENERATION, Sort, StepState,
    Workload, facts, seconds, untimed, verdict,
};
use crate::board::objects::id_of;
use crate::board::rows::Engine;
use crate::board::{Health, met, unmet};

const FAILOVER: [&str; 3] = [
    "Wait for the group and run checks",
    "Promote and start on the target",
    "Clean up the source",
];
const RELOCATE: [&str; 4] = [
    "Wait for the group and run checks",
    "Stop and send the last writes",
    "Promote and start on the target",
    "Wait for the source to become the standby",
];

impl OperationRecord for DRPlacementControl {
    fn details(&self) -> Option<Details> {
        let (action, target) = (
            self.spec
                .action
                .filter(|_| self.metadata.deletion_timestamp.is_none())?,
            self.spec.target(),
        );
        // An older status tells of the action before.
        let status = self
            .status
            .clone()
            .filter(|status| status.observed_generation == self.metadata.generation)
            .unwrap_or_default();
        let (all, outcome) = (&status.conditions, self.outcome());
        let (ended, has_failed) = (outcome.end.is_some(), outcome.end == Some(End::Failed));
        // The old site's cleanup continues after the action has succeeded.
        let is_cleaned_up =
            outcome.has_succeeded() && status.progression == Some(Progression::Completed);
        let (title, names) = match action {
            Action::Failover => ("Failover", &FAILOVER[..]),
            Action::Relocate => ("Relocation", &RELOCATE[..]),
        };
        let at = match &status.primary {
            _ if is_cleaned_up => names.len(),
            _ if has_failed => 1,
            Some(primary) if primary.stage == Stage::Vacating => 1,
            Some(primary) if primary.cluster == target && primary.stage == Stage::Placed => {
                names.len() - 1
            }
            Some(primary) if primary.cluster == target => names.len() - 2,
            _ => 0,
        };
        let cancelled = met(all, &[CANCELLED]);
        let lossy = met(all, &[PVCS_LEFT_OUT]).or(met(all, &[DATA_LOSS_ACCEPTED]));
        // An action that names the cluster of the first deployment has that deployment's times.
        let placements = status.failovers.unwrap_or(0) + status.relocations.unwrap_or(0);
        let is_noop = cancelled.is_some() || (is_cleaned_up && placements == 0);
        let mut verdict = verdict(outcome);
        if verdict.health == Health::Ok
            && let Some(flaw) = cancelled.or(lossy)
        {
            verdict = Health::Warning.is(verdict.state).by(flaw);
        }
        let start = status.action_start_time.as_ref();
        let took = status.action_duration.parse::<SignedDuration>().ok();
        let end = start
            .zip(took)
            .and_then(|(start, took)| start.0.checked_add(took).ok())
            .map(Time);
        // Available also changes when a site is lost later.
        let placed = conditions::get(all, AVAILABLE)
            .filter(|c| c.status == "True")
            .map(|c| &c.last_transition_time);
        let placed = placed.filter(|placed| {
            Some(*placed) >= start && end.as_ref().is_none_or(|end| *placed <= end)
        });
        let ours = annotation(&self.metadata, REQUESTED_GENERATION)
            .parse()
            .ok()
            == self.metadata.generation;
        let point = annotation(&self.metadata, RECOVERY_POINT)
            .parse()
            .ok()
            .filter(|_| ours)
            .map(Time);
        let (rpo_seconds, rpo_note) = match (action, &point) {
            _ if is_noop || at + 1 < names.len() => (None, None),
            _ if lossy.is_some() => (None, lossy.map(|said| said.message.clone())),
            (Action::Relocate, _) if ours || status.failovers.unwrap_or(0) == 0 => (Some(0), None),
            (Action::Relocate, _) => (None, Some("A relocation loses no data. If an earlier failover had already placed the application there, the times shown are that failover's.".into())),
            (Action::Failover, Some(time)) => (
                seconds(Some(time), start),
                Some(format!(
                    "The last sync reported to the hub was at {}.",
                    moment(time.0)
                )),
            ),
            (Action::Failover, None) => (
                None,
                Some("The time of the last sync was not recorded.".into()),
            ),
        };
        let operation = Operation::of(self, Engine::Ramen, Sort::Failover, title, id_of(self));
        let state = if has_failed {
            StepState::Failed
        } else {
            StepState::Running
        };
        let mut steps = untimed(names, at, state);
        if ended
            && !has_failed
            && let Some(cleanup) = steps.get_mut(at)
        {
            cleanup.message = unmet(all, &[PEER_READY]).map(|waits| waits.message.clone());
        }
        let end = end.or(if ended { placed.cloned() } else { None });
        Some(Details {
            predicted_from: None,
            steps,
            workloads: vec![Workload {
                name: path(&self.metadata),
                verdict: verdict.clone(),
                rto_seconds: if is_noop {
                    None
                } else {
                    seconds(start, placed)
                },
                rpo_seconds,
                rpo_note,
            }],
            facts: facts([("Global group", self.global_group().map(Into::into))]),
            operation: Operation {
                unplanned: action == Action::Failover,
                target_cluster: Some(target.into()),
                verdict,
                ended,
                is_noop,
                requested_by: operation.requested_by.clone().filter(|_| ours),
                creation_time: start.cloned(),
                start_time: start.cloned(),
                end_time: end,
                ..operation
            },
            checks: status.conditions,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_relocation_that_was_rolled_back_has_ended_with_a_warning() {
        let back = json!({"type": "RolledBack", "status": "True", "reason": "RelocationFailed", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let drpc: DRPlacementControl = serde_json::from_value(json!({
            "metadata": {"name": "app", "namespace": "ns", "generation": 2},
            "spec": {"placementRef": {}, "drPolicyRef": {}, "pvcSelector": {}, "action": "Relocate", "preferredCluster": "west"},
            "status": {"observedGeneration": 2, "phase": "Initiating", "conditions": [back]},
        }))
        .unwrap();
        let operation = drpc.details().unwrap().operation;
        assert!(operation.ended && operation.verdict.health == Health::Warning);
    }

    #[test]
    fn a_failover_has_ended_when_the_application_is_placed_and_before_the_old_site_is_cleaned_up() {
        let available = json!({"type": AVAILABLE, "status": "True", "reason": "FailedOver", "message": "", "lastTransitionTime": "2026-01-01T00:00:09Z"});
        let drpc: DRPlacementControl = serde_json::from_value(json!({
            "metadata": {"name": "app", "namespace": "ns", "generation": 2},
            "spec": {"placementRef": {}, "drPolicyRef": {}, "pvcSelector": {}, "action": "Failover", "failoverCluster": "west"},
            "status": {
                "observedGeneration": 2, "phase": "FailedOver", "progression": "Cleaning Up", "conditions": [available],
                "actionStartTime": "2026-01-01T00:00:00Z", "primary": {"cluster": "west", "epoch": 2, "stage": "Placed"},
            },
        }))
        .unwrap();
        let Details {
            operation, steps, ..
        } = drpc.details().unwrap();
        let verdict = &operation.verdict;
        assert_eq!(
            (verdict.health, &*verdict.state),
            (Health::Ok, "Failed over")
        );
        assert_eq!((operation.ended, operation.seconds()), (true, Some(9)));
        assert_eq!(steps[2].state, StepState::Running);
    }
}
