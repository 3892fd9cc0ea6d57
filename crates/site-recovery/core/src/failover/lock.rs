//! The lock of a group: a Lease in the zone namespace, held by the UID of one FailoverRequest.
//!
//! The Lease outlives its holder: released, it has no `holderIdentity`; expired, `renewTime` plus
//! `leaseDurationSeconds` is past, and another request may take it with a write that names the
//! resourceVersion it read. It belongs to the group and is collected with it; until then it keeps the
//! record of who held it. All times are the manager's.

use farshore_site_recovery_api::failover_request::LockStatus;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, OwnerReference};

use super::observed::Observed;
use super::step::{LockPurpose, Step};
use crate::refs;

/// Seconds between renewals while a failover is active.
pub const RENEW_SECONDS: i64 = 60;

/// How the lock stands towards one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockState {
    /// Nobody holds it.
    Free,
    /// Another request holds it until then, or longer if it renews.
    Held { holder: String, until: Timestamp },
    /// Another request held it and let it expire.
    Expired { holder: String },
    /// This request holds it.
    Ours {
        acquired: Timestamp,
        renewed: Timestamp,
        expired: bool,
    },
}

/// How the lock stands towards the request with this UID.
pub fn lock_state(lease: Option<&Lease>, uid: &str, now: Timestamp) -> LockState {
    let Some((lease, spec)) = lease.and_then(|l| Some((l, l.spec.as_ref()?))) else {
        return LockState::Free;
    };
    let holder = match spec.holder_identity.as_deref() {
        None | Some("") => return LockState::Free,
        Some(holder) => holder,
    };
    let created = lease.metadata.creation_timestamp.as_ref().map(|t| t.0);
    let acquired = spec.acquire_time.as_ref().map(|t| t.0);
    let renewed = spec.renew_time.as_ref().map(|t| t.0);
    let renewed = renewed.or(acquired).or(created).unwrap_or(now);
    let seconds = spec.lease_duration_seconds.unwrap_or(300);
    // Anyone who may write the Lease chooses these values.
    let until = renewed
        .saturating_add(SignedDuration::from_secs(i64::from(seconds)))
        .unwrap_or(renewed);
    let expired = until <= now;
    if holder == uid {
        return LockState::Ours {
            acquired: acquired.unwrap_or(renewed),
            renewed,
            expired,
        };
    }
    let holder = holder.to_string();
    if expired {
        LockState::Expired { holder }
    } else {
        LockState::Held { holder, until }
    }
}

/// How the lock stands towards the observed request. The lock of a holder that no longer exists counts as expired: nothing
/// would renew or release it. The requests are listed after the Lease is read, so a holder that exists is among them.
pub fn observed_state(seen: &Observed, now: Timestamp) -> LockState {
    match lock_state(seen.lease.as_ref(), seen.uid(), now) {
        LockState::Held { holder, .. } if !seen.others.contains_key(&holder) => {
            LockState::Expired { holder }
        }
        state => state,
    }
}

/// Whether any request holds this lock now. While it does, nobody else writes the `desiredState`
/// of the group's mirrors.
pub fn is_held(lease: Option<&Lease>, now: Timestamp) -> bool {
    matches!(lock_state(lease, "", now), LockState::Held { .. })
}

/// Takes a lock that is free or expired.
pub fn take(seen: &Observed, now: Timestamp) -> Step {
    let before = seen.lease.as_ref().and_then(|l| l.spec.as_ref());
    let transitions = before.map(|s| s.lease_transitions.unwrap_or(0) + 1);
    write(
        seen,
        LockPurpose::Take,
        LeaseSpec {
            holder_identity: Some(seen.uid().into()),
            lease_duration_seconds: Some(seen.zone.spec.failover.lock_lease_seconds),
            acquire_time: Some(MicroTime(now)),
            renew_time: Some(MicroTime(now)),
            lease_transitions: Some(transitions.unwrap_or(0)),
            ..LeaseSpec::default()
        },
    )
}

/// Renews our lock.
pub fn renew(seen: &Observed, now: Timestamp) -> Step {
    let before = seen.lease.as_ref().and_then(|l| l.spec.clone());
    write(
        seen,
        LockPurpose::Renew,
        LeaseSpec {
            renew_time: Some(MicroTime(now)),
            ..before.unwrap_or_default()
        },
    )
}

/// How often our lock is renewed: at least three times before it would expire.
pub fn renew_every(seen: &Observed) -> SignedDuration {
    let lease = i64::from(seen.zone.spec.failover.lock_lease_seconds);
    SignedDuration::from_secs(RENEW_SECONDS.min(lease / 3))
}

/// Renews our lock if its last renewal is long enough ago.
pub fn renew_if_due(seen: &Observed, lock_state: &LockState, now: Timestamp) -> Option<Step> {
    match lock_state {
        LockState::Ours { renewed, .. } if *renewed + renew_every(seen) <= now => {
            Some(renew(seen, now))
        }
        _ => None,
    }
}

/// Lets go of our lock. The Lease stays, so that its transitions go on counting.
pub fn release(seen: &Observed, now: Timestamp) -> Option<Step> {
    let before = seen.lease.as_ref()?.spec.clone()?;
    Some(write(
        seen,
        LockPurpose::Release,
        LeaseSpec {
            holder_identity: None,
            renew_time: Some(MicroTime(now)),
            ..before
        },
    ))
}

fn write(seen: &Observed, purpose: LockPurpose, spec: LeaseSpec) -> Step {
    Step::WriteLock {
        purpose,
        resource_version: seen
            .lease
            .as_ref()
            .and_then(|l| l.metadata.resource_version.clone()),
        owners: owners(seen),
        spec: Box::new(spec),
    }
}

/// The group that the Lease goes with. After the end the group is not looked at, and the owner stays.
fn owners(seen: &Observed) -> Vec<OwnerReference> {
    let before = || seen.lease.as_ref()?.metadata.owner_references.clone();
    match seen.group.as_ref().filter(|g| g.metadata.uid.is_some()) {
        Some(group) => vec![refs::owner("ProtectionGroup", &group.metadata)],
        None => before().unwrap_or_default(),
    }
}

/// The audit of the lock for the request's status.
pub fn audit(seen: &Observed, acquired: Timestamp) -> LockStatus {
    let spec = seen.lease.as_ref().and_then(|l| l.spec.as_ref());
    LockStatus {
        lease_name: seen.lease_name(),
        holder: seen.uid().into(),
        acquired_at: MicroTime(acquired),
        lease_duration_seconds: spec
            .and_then(|s| s.lease_duration_seconds)
            .unwrap_or(seen.zone.spec.failover.lock_lease_seconds),
    }
}

/// Which request has its turn before this one.
pub fn waits_for(seen: &Observed, lock_state: &LockState) -> String {
    let held = match lock_state {
        LockState::Held { holder, .. } => Some(format!(
            "{} holds the lock, Lease {}",
            seen.holder_name(holder),
            seen.lease_name()
        )),
        LockState::Free | LockState::Expired { .. } | LockState::Ours { .. } => None,
    };
    let ahead = seen.ahead.iter().map(|name| {
        format!(
            "FailoverRequest {}/{name} was created earlier",
            seen.namespace()
        )
    });
    held.into_iter()
        .chain(ahead)
        .collect::<Vec<_>>()
        .join(", and ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_lease_that_ends_after_the_last_timestamp_is_held() {
        let spec = json!({"holderIdentity": "me", "renewTime": "9999-01-01T00:00:00.000000Z", "leaseDurationSeconds": i32::MAX});
        let lease = serde_json::from_value(json!({"spec": spec})).unwrap();
        let lock_state = lock_state(Some(&lease), "me", Timestamp::UNIX_EPOCH);
        assert!(
            matches!(lock_state, LockState::Ours { expired: false, .. }),
            "{lock_state:?}"
        );
    }
}
