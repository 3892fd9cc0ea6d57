//! Protecting many VMs. Each is restarted once, so only a few are begun at a time. Their syncs then overlap.

use farshore_api::ProtectionRequest;
use farshore_api::conditions::request::VM_STOPPED;
use farshore_api::protection_request::ProtectionPhase;

/// The most VMs that are down together.
pub const AT_A_TIME: usize = 4;

/// How far the first protection of a VM has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// The VM is about to be stopped, or does not run again yet.
    Restarting,
    Syncing,
    Failed,
    /// It has ended. The VM may have become degraded since.
    Protected,
}

impl Stage {
    pub fn of(request: &ProtectionRequest) -> Self {
        use ProtectionPhase::{CreatingDRBD, Failed, Pending, Syncing, Validating};
        let stopped = request.condition(VM_STOPPED);
        if stopped.is_some_and(|it| it.status == "True") {
            return Self::Restarting;
        }
        // DRBD connects only when it has the disks, and so only after the VM was stopped.
        match request.status.as_ref().and_then(|it| it.phase) {
            None | Some(Pending | Validating | CreatingDRBD) => Self::Restarting,
            Some(Syncing) => Self::Syncing,
            Some(Failed) => Self::Failed,
            Some(_) => Self::Protected,
        }
    }
}

/// How many more VMs may be begun beside these. None if no more should be: a cause that has failed several VMs, perhaps after
/// their stop, would fail the others too.
pub fn free_slots(begun: &[Stage]) -> Option<usize> {
    let count = |stage: Stage| begun.iter().filter(|it| **it == stage).count();
    if count(Stage::Failed) >= AT_A_TIME {
        return None;
    }
    Some(AT_A_TIME.saturating_sub(count(Stage::Restarting)))
}

/// The seconds until all are protected, from those of each restart and of all syncs together.
pub fn seconds(restarts: &[i64], sync: i64) -> i64 {
    let longest = restarts.iter().copied().max().unwrap_or(0);
    let in_turns = restarts.iter().sum::<i64>() / AT_A_TIME as i64;
    in_turns.max(longest.saturating_add(sync))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_vm_holds_its_slot_until_it_runs_again() {
        let stopped = json!([{ "type": "VMStopped", "status": "True", "reason": "Starting", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z" }]);
        for (status, stage) in [
            (json!({}), Stage::Restarting),
            (json!({ "phase": "CreatingDRBD" }), Stage::Restarting),
            (
                json!({ "phase": "Syncing", "conditions": stopped }),
                Stage::Restarting,
            ),
            (json!({ "phase": "Syncing" }), Stage::Syncing),
            (json!({ "phase": "Failed" }), Stage::Failed),
            (json!({ "phase": "Degraded" }), Stage::Protected),
        ] {
            let spec = json!({ "vmName": "db", "vmNamespace": "shop", "sourceCluster": "east" });
            let request = json!({ "metadata": {}, "spec": spec, "status": status });
            let request: ProtectionRequest = serde_json::from_value(request).unwrap();
            assert_eq!(Stage::of(&request), stage, "{status}");
        }
    }

    #[test]
    fn only_restarts_take_slots_and_several_failures_end_it() {
        let mixed = [Stage::Restarting, Stage::Syncing, Stage::Failed];
        assert_eq!(free_slots(&mixed), Some(AT_A_TIME - 1));
        assert_eq!(free_slots(&[Stage::Restarting; AT_A_TIME + 1]), Some(0));
        assert_eq!(free_slots(&[Stage::Failed; AT_A_TIME]), None);
    }

    #[test]
    fn the_slower_of_the_restarts_and_the_link_decides_the_time() {
        assert_eq!(seconds(&[60; 200], 10), 3000);
        assert_eq!(seconds(&[60; 200], 9000), 9060);
    }
}
