//! One failed request does not show that a site is lost. An API server that fails at random would be lost in one round and
//! back in the next, so a site that has responded since its standby lost it must be unreachable for a whole hold-down.

use std::borrow::Cow;

use farshore_common::{CauseKind, Seen};
use jiff::{SignedDuration, Timestamp};

use super::observed::Observed;

/// When the primary's site was last not unreachable, while a standby had lost its peer. Only then is the site asked live.
#[derive(Clone, Debug, Default)]
pub(super) struct LastResponse(Option<Timestamp>);

impl LastResponse {
    /// Notes this round. Returns what was read, with a site that is not yet known to be lost as unknown for another cause.
    pub fn look<'a>(&mut self, seen: &'a Observed, now: Timestamp) -> Cow<'a, Observed> {
        let Some(primary) = seen.primary_of_open_term() else {
            return Cow::Borrowed(seen);
        };
        let mut standbys = seen.sites.iter().filter(|(name, _)| *name != primary);
        if !standbys.any(|(_, site)| site.has_disconnected()) {
            return Cow::Borrowed(seen);
        }
        let site = seen.sites.get(primary);
        let cause = site.and_then(|site| site.resources.unknown());
        if cause.is_none_or(|cause| cause.kind != CauseKind::Unreachable) {
            self.0 = Some(now);
            return Cow::Borrowed(seen);
        }
        let hold_down = SignedDuration::from_secs(seen.hold_down_seconds().into());
        let is_recent = |last: Timestamp| (last..last + hold_down).contains(&now);
        if !self.0.is_some_and(is_recent) {
            return Cow::Borrowed(seen);
        }
        let mut seen = seen.clone();
        if let Some(site) = seen.sites.get_mut(primary)
            && let Seen::Unknown(cause) = &mut site.resources
        {
            cause.kind = CauseKind::Other;
        }
        Cow::Owned(seen)
    }
}
