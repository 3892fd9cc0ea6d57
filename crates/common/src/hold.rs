//! Holds a planned failover of any engine between the stop of the source and the start of the target.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::{Problem, meta, time};

/// On a FailoverRequest, DisasterOperation or DRPlacementControl: a time in RFC 3339. Removing it lets the target start.
/// When the time passes, the failover rolls back, so a holder that dies leaves no workload stopped.
pub const HOLD_UNTIL: &str = "farshore.io/hold-until";
/// On the request of a restore: `true` if a failure must not restart the source. A plan sets it once it restores another
/// workload, which the damaged data would reach.
pub const NO_ROLLBACK: &str = "farshore.io/no-rollback";
/// The reason or type of the condition by which an engine reports that it waits for the release.
pub const HELD: &str = "Held";
/// The reason of the rollback.
pub const HOLD_EXPIRED: &str = "HoldExpired";

/// What the annotation asks for now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// There is no hold.
    Released,
    /// The target must not start before the release, which is due by this time.
    Until(Timestamp),
    /// The time has passed, or is no time.
    Expired,
}

impl Hold {
    /// The hold on an object.
    pub fn of(object: &ObjectMeta, now: Timestamp) -> Self {
        match meta::annotation(object, HOLD_UNTIL) {
            "" => Self::Released,
            text => match time::timestamp(text) {
                Some(until) if now < until => Self::Until(until),
                _ => Self::Expired,
            },
        }
    }
}

/// Whether a request has [`NO_ROLLBACK`].
pub fn forbids_rollback(request: &ObjectMeta) -> bool {
    meta::annotation(request, NO_ROLLBACK) == "true"
}

/// What a held failover waits for.
pub fn waiting() -> Problem {
    Problem::new(
        "The source has stopped, and the start is held",
        format!("the annotation {HOLD_UNTIL} is set"),
    )
    .advise("Remove it to continue; at its time the failover rolls back")
}

/// Why it rolls back.
pub fn expired() -> Problem {
    Problem::new(
        "The hold was not released",
        format!("the annotation {HOLD_UNTIL} has no time in the future"),
    )
}
