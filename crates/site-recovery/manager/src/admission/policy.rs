//! DRBDReplicationPolicies.

use farshore_site_recovery_api::DRBDReplicationPolicy;
use farshore_site_recovery_core::admission::policy::{Facts, judge};
use farshore_site_recovery_core::admission::{Asked, Change, Verdict};

use super::{Look, unasked};

pub(super) async fn answer(look: &Look, asked: Asked<DRBDReplicationPolicy>) -> Verdict {
    let mut facts = Facts {
        ours: look.ours.clone(),
        zone: unasked(),
        policies: unasked(),
    };
    if asked.passes() || look.ours.has(&asked.by) {
        return judge(&asked, &facts);
    }
    let (was, is) = match &asked.change {
        Change::Create { new } => (false, new.spec.is_default),
        Change::Update { old, new } => (old.spec.is_default, new.spec.is_default),
        // Any policy may be the zone's own.
        Change::Delete { .. } => (true, false),
    };
    if was != is {
        facts.zone = look.zone().await;
    }
    if is && !was {
        facts.policies = look.all().await;
    }
    judge(&asked, &facts)
}
