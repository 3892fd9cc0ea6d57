//! The status of a DisasterPolicy. The syncs and Velero keep the schedule themselves.

use farshore_api::testudo::policy::{
    DisasterPolicy, DisasterPolicyStatus, PolicyPhase, PolicyState,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::readiness::deletion_blocked;
use super::schedule::Schedule;

/// The status, and when it changes next. `users` keep the policy from being deleted.
pub fn decide(
    policy: &DisasterPolicy,
    users: &[String],
    now: Timestamp,
) -> (DisasterPolicyStatus, Option<Timestamp>) {
    let (spec, before) = (&policy.spec, policy.status.clone().unwrap_or_default());
    let passed = before.next_execution_time.filter(|tick| tick.0 <= now);
    let start = spec
        .start_time
        .as_ref()
        .map(|start| start.0)
        .filter(|start| *start > now);
    let mut status = DisasterPolicyStatus {
        // Its change at startTime is what wakes those who follow the policy.
        last_state: Some(
            spec.schedule_at(now)
                .map_or(PolicyState::Disabled, |_| PolicyState::Enabled),
        ),
        last_execution_time: passed.or(before.last_execution_time),
        observed_generation: policy.metadata.generation,
        ..DisasterPolicyStatus::default()
    };
    let mut next = None;
    match Schedule::parse(&spec.schedule, spec.time_zone.as_deref()) {
        Ok(schedule) => {
            status.phase = Some(PolicyPhase::Active);
            next = schedule
                .next(start.unwrap_or(now))
                .filter(|_| spec.state == PolicyState::Enabled);
        }
        Err(why) => (status.reason, status.message) = (Some("InvalidSchedule".into()), Some(why)),
    }
    if let Some(why) = deletion_blocked(users) {
        status.phase = Some(PolicyPhase::Deleting);
        (status.reason, status.message) = (Some("DeletionBlocked".into()), Some(why));
    }
    status.next_execution_time = next.map(Time);
    (status, start.or(next))
}
