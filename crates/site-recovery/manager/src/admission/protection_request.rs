//! ProtectionRequests.

use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_core::admission::protection_request::{Facts, judge};
use farshore_site_recovery_core::admission::{Asked, Change, Verdict};

use super::{Look, unasked};

pub(super) async fn answer(look: &Look, asked: Asked<ProtectionRequest>) -> Verdict {
    judge(&asked, &facts(look, &asked).await)
}

async fn facts(look: &Look, asked: &Asked<ProtectionRequest>) -> Facts {
    let mut facts = Facts {
        ours: look.ours.clone(),
        zone: unasked(),
        policies: unasked(),
        requests: unasked(),
        groups: unasked(),
        failover: unasked(),
        vm: unasked(),
    };
    if asked.passes() {
        return facts;
    }
    match &asked.change {
        Change::Create { new } => {
            let there = async {
                let zone = look.zone().await;
                let vm = look.vm(&zone, &new.spec.source_cluster, &new.vm()).await;
                (zone, vm)
            };
            let vm = new.vm();
            let rivals = look.some(|other: &ProtectionRequest| other.vm() == vm);
            let here = futures::future::join(look.all(), rivals);
            ((facts.zone, facts.vm), (facts.policies, facts.requests)) =
                futures::future::join(there, here).await;
        }
        Change::Update { old, new } if old.spec.source_cluster != new.spec.source_cluster => {
            if look.ours.manager.has(&asked.by) {
                // A failover's own write stands or falls with its lock alone.
                facts.failover = look.moving.failover_of(look, old).await;
            } else {
                facts.groups = look.all().await;
                (facts.failover, facts.zone, facts.requests) = futures::future::join3(
                    look.failover_of(old, &facts.groups),
                    look.zone(),
                    look.all(),
                )
                .await;
            }
        }
        Change::Update { .. } => {}
        Change::Delete { old } => {
            facts.groups = look.all().await;
            facts.failover = look.failover_of(old, &facts.groups).await;
        }
    }
    facts
}
