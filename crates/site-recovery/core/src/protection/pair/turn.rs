//! Work that Farshore begins by itself for every VM of a zone, and that only a few may do at a time.

use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::{
    ENCRYPTED, REPLICAS_VERIFIED, SWITCHING, TURNING_ON, VERIFYING, WAITING_FOR_WITNESS,
};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::protection::Observed;

/// The most VMs of a zone that do the same work at a time.
const AT_ONCE: usize = 4;

/// Each has its own turns, so that hours of verifications keep no VM in clear text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// The monthly verification, which reads both sites' disks.
    Verification,
    /// The switch to or from TLS, during which a VM has one copy.
    TlsSwitch,
}

impl Work {
    /// Whether a request counts towards [`Observed::others_at_work`]. Work that is stuck, or keeps being interrupted, loses
    /// its turn after a while, so that it does not hold up all others.
    pub fn is_done_by(self, request: &ProtectionRequest, now: Timestamp) -> bool {
        let reports = |type_, reasons: &[&str], longest| {
            request.condition(type_).is_some_and(|it| {
                reasons.contains(&it.reason.as_str())
                    && now.duration_since(it.last_transition_time.0) < longest
            })
        };
        match self {
            Self::Verification => {
                let phase = request.status.as_ref().and_then(|it| it.phase);
                phase == Some(ProtectionPhase::Protected)
                    && reports(
                        REPLICAS_VERIFIED,
                        &[VERIFYING],
                        SignedDuration::from_hours(24),
                    )
            }
            Self::TlsSwitch => reports(
                ENCRYPTED,
                &[WAITING_FOR_WITNESS, TURNING_ON, SWITCHING],
                SignedDuration::from_mins(10),
            ),
        }
    }

    /// Whether this VM may begin it.
    pub(crate) fn has_free_turn(self, seen: &Observed) -> bool {
        seen.others_at_work
            .present()
            .is_some_and(|&(work, others)| work == self && others < AT_ONCE)
    }
}
