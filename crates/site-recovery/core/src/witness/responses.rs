//! One failed request does not show that a site is lost. An API server that fails at random would be lost in one round and
//! back in the next, so a site that has responded since its standby lost it must be unreachable for a whole hold-down.

use farshore_common::{CauseKind, Seen};
use jiff::{SignedDuration, Timestamp};

use super::observed::Observed;

/// When the primary's site was last not unreachable, while a standby had lost its peer. Only then is the site asked live.
#[derive(Clone, Debug, Default)]
pub(super) struct LastResponse(Option<Timestamp>);

impl LastResponse {
    /// Notes this round. If the site is unreachable and not yet known to be lost, returns what was read with another cause.
    pub fn doubt(&mut self, seen: &Observed, now: Timestamp) -> Option<Observed> {
        let primary = seen.primary_of_open_term()?;
        let mut standbys = seen.sites.iter().filter(|(name, _)| *name != primary);
        if !standbys.any(|(_, site)| site.has_disconnected()) {
            return None;
        }
        let cause = seen.sites.get(primary)?.resources.unknown();
        if cause.is_none_or(|cause| cause.kind != CauseKind::Unreachable) {
            self.0 = Some(now);
            return None;
        }
        let last = self.0?;
        let hold_down = SignedDuration::from_secs(seen.hold_down_seconds().into());
        if now < last || now >= last + hold_down {
            return None;
        }
        let mut doubted = seen.clone();
        if let Seen::Unknown(cause) = &mut doubted.sites.get_mut(primary)?.resources {
            cause.kind = CauseKind::Other;
        }
        Some(doubted)
    }
}
