//! The ProtectionZone that this manager serves. Its creation is asked of nobody here: there is no manager
//! before there is a zone.

use farshore_site_recovery_api::{ProtectionRequest, ProtectionZone};
use farshore_site_recovery_core::admission::zone::{Facts, judge};
use farshore_site_recovery_core::admission::{Asked, Change, Verdict};

use super::{Look, unasked};

pub(super) async fn answer(look: &Look, asked: Asked<ProtectionZone>) -> Verdict {
    let networks = |z: &ProtectionZone| -> Vec<_> {
        let clusters = z.spec.clusters.iter();
        clusters.map(|c| c.replication_network.clone()).collect()
    };
    let matters = match &asked.change {
        Change::Create { .. } => false,
        Change::Update { old, new } => networks(old) != networks(new),
        Change::Delete { .. } => true,
    };
    let requests = match matters && !asked.passes() {
        true => look.all::<ProtectionRequest>().await.map(Vec::len),
        false => unasked(),
    };
    judge(&asked, &Facts { requests })
}
