//! The status of a DisasterPolicy. The syncs and Velero keep the schedule themselves.

use farshore_testudo_api::policy::{
    DisasterPolicy, DisasterPolicyStatus, PolicyPhase, PolicyState, PolicyType,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::readiness::deletion_blocked;
use super::schedule::{Schedule, warning};

const INVALID_SCHEDULE: &str = "InvalidSchedule";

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
            let ttl = match spec.type_ {
                PolicyType::AutoBackup => spec.ttl.as_deref(),
                _ => None,
            };
            (status.reason, status.message) = warning(&spec.schedule, ttl).unzip();
            next = schedule
                .next(start.unwrap_or(now))
                .filter(|_| spec.state == PolicyState::Enabled);
        }
        Err(why) => (status.reason, status.message) = (Some(INVALID_SCHEDULE.into()), Some(why)),
    }
    if let Some(why) = deletion_blocked(users) {
        status.phase = Some(PolicyPhase::Deleting);
        (status.reason, status.message) = (Some("DeletionBlocked".into()), Some(why));
    }
    status.next_execution_time = next.map(Time);
    (status, start.or(next))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_schedule_that_was_invalid_before_the_upgrade_starts() {
        let policy: DisasterPolicy = serde_json::from_value(json!({
            "metadata": {"name": "p", "generation": 1},
            "spec": {"type": "DataSync", "state": "Enabled", "schedule": "@every 15m"},
            "status": {"reason": "InvalidSchedule", "observedGeneration": 1},
        }))
        .unwrap();
        let (status, next) = decide(&policy, &[], Timestamp::UNIX_EPOCH);
        assert_eq!(
            (status.reason, next),
            (None, Timestamp::from_second(900).ok())
        );
    }

    #[test]
    fn an_oversized_step_is_reported_and_keeps_running() {
        let spec = json!({"type": "DataSync", "state": "Enabled", "schedule": "*/90 * * * *"});
        let policy = DisasterPolicy::new("p", serde_json::from_value(spec).unwrap());
        let (status, next) = decide(&policy, &[], Timestamp::UNIX_EPOCH);
        assert_eq!(status.phase, Some(PolicyPhase::Active));
        assert_eq!(status.reason.as_deref(), Some("StepOutOfRange"));
        assert_eq!(next, Timestamp::from_second(3600).ok());
    }

    #[test]
    fn a_ttl_below_the_interval_of_backups_is_reported() {
        for (type_, ttl, reason) in [
            ("AutoBackup", "1d", Some("RetentionTooShort")),
            ("AutoBackup", "1w", None),
            ("AutoBackup", "0s", None),
            ("DataSync", "1d", None),
        ] {
            let spec =
                json!({"type": type_, "state": "Enabled", "schedule": "@weekly", "ttl": ttl});
            let policy = DisasterPolicy::new("p", serde_json::from_value(spec).unwrap());
            let (status, _) = decide(&policy, &[], Timestamp::UNIX_EPOCH);
            assert_eq!(status.reason.as_deref(), reason, "{type_} {ttl}");
        }
    }
}
