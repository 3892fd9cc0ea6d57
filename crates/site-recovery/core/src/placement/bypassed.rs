//! The condition `Bypassed`. DRBD does not notice a write below it, so the replicas may differ long after the writer has gone.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Cause, Note, Problem};
use farshore_site_recovery_api::conditions::resource::BYPASSED;
use jiff::Timestamp;

use super::{
    BYPASS_ACKNOWLEDGED, BYPASS_CLEARED, Decision, Observed, PlacementStatus, Step, User, UserKind,
    local, marks, reasons, vm,
};

/// Sets the condition when a writer is seen, and removes it when the manager reports a full resync.
///
/// The report is acknowledged only after the condition is gone, so that a crash in between does not lose it.
pub(super) fn record(
    seen: &Observed,
    status: &mut PlacementStatus,
    decision: &mut Decision,
    now: Timestamp,
) {
    let annotations = seen.resource.metadata.annotations.as_ref();
    let [cleared, acknowledged] =
        [BYPASS_CLEARED, BYPASS_ACKNOWLEDGED].map(|key| annotations?.get(key));
    let resynced = cleared.filter(|_| cleared != acknowledged);
    let (writer, is_set) = (
        writer(seen),
        conditions::get(&status.conditions, BYPASSED).is_some(),
    );
    match resynced {
        Some(_) if is_set && writer.is_none() => {
            conditions::remove(&mut status.conditions, BYPASSED)
        }
        Some(value) => decision.steps.push(Step::AcknowledgeResync(value.clone())),
        None => {}
    }
    if let Some(user) = writer.filter(|_| !is_set) {
        let cause = Cause::of(
            local(seen, user.kind_name(), &user.name),
            format!("has used PVC {} directly, bypassing DRBD", user.claim),
        );
        let fact = format!("The replicas of VM {} may differ", vm(seen));
        let message = Problem::new(fact, cause).to_string();
        let (all, reason) = (&mut status.conditions, reasons::VOLUME_IN_USE);
        conditions::set(all, BYPASSED, Truth::True, reason, &message, None, now);
        decision.notes.push(Note::warning(BYPASSED, message));
    }
}

/// What can write below DRBD now. KubeVirt's pods count through their instance, which they outlive.
fn writer(seen: &Observed) -> Option<&User> {
    if seen.resource.spec.options.staged {
        return None;
    }
    let replicas = seen
        .covered()
        .filter(|(v, claims)| marks::refusal(seen, v, claims).is_none());
    let mut users = replicas.flat_map(|(v, _)| seen.users_of(&v.pvc_name));
    users
        .find(|u| u.writes && u.node.is_some() && !u.terminating && u.kind != UserKind::KubeVirtPod)
}
