//! The ProtectionZone that this manager serves. Its creation is asked of nobody here: there is no manager
//! before there is a zone.

use farshore_site_recovery_api::{ProtectionRequest, ProtectionZone};
use farshore_site_recovery_core::admission::zone::{Facts, judge};
use farshore_site_recovery_core::admission::{Asked, Change, Verdict};

use super::{Look, unasked};

pub(super) async fn answer(look: &Look, asked: Asked<ProtectionZone>) -> Verdict {
    judge(&asked, &facts(look, &asked).await)
}

async fn facts(look: &Look, asked: &Asked<ProtectionZone>) -> Facts {
    let mut facts = Facts {
        requests: unasked(),
    };
    if asked.passes() {
        return facts;
    }
    match &asked.change {
        Change::Create { .. } => {}
        Change::Update { old, new } => {
            let network = |z: &ProtectionZone| -> Vec<_> {
                let clusters = z.spec.clusters.iter();
                clusters.map(|c| c.replication_network.clone()).collect()
            };
            if network(old) != network(new) {
                facts.requests = look.all::<ProtectionRequest>().await.map(Vec::len);
            }
        }
        Change::Delete { .. } => {
            facts.requests = look.all::<ProtectionRequest>().await.map(Vec::len);
        }
    }
    facts
}
