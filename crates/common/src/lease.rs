//! Whether the holder of a Lease is alive.

use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;

/// When a Lease was renewed last, if its time is over since.
pub fn expired(lease: &Lease, now: Timestamp) -> Option<Timestamp> {
    let spec = lease.spec.as_ref()?;
    let renewed = spec.renew_time.as_ref()?.0;
    let seconds = spec.lease_duration_seconds.unwrap_or_default();
    (now.duration_since(renewed).as_secs() > seconds.into()).then_some(renewed)
}
