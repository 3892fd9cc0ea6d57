//! ProtectionGroups.

use farshore_runtime::frame::{Frame, Own};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_core::admission::protection_group::{Facts, judge};
use farshore_site_recovery_core::admission::{Asked, Change, Verdict, points, rule};
use kube::ResourceExt;

use super::{Look, unasked};

pub(super) async fn answer(look: &Look, asked: Asked<ProtectionGroup>) -> Verdict {
    if !look.ours.manager.has(&asked.by) {
        let of_order = rule::judge_order(&asked);
        if !of_order.is_allowed() {
            return of_order;
        }
    }
    let zone = match rule::changed(&asked) {
        Some(_) => look.zone().await,
        None => unasked(),
    };
    let requests = match rule::emptied(&asked) {
        Some(_) => cached(look).await,
        None => Vec::new(),
    };
    let of_rule = rule::judge(&asked, zone.present(), &requests);
    if !of_rule.is_allowed() {
        return of_rule;
    }
    let (groups, requests) =
        match points::changed(&asked).is_some() || points::witnessed(&asked).is_some() {
            true => futures::future::join(cached(look), cached(look)).await,
            false => (Vec::new(), Vec::new()),
        };
    let verdict = points::judge(&asked, &groups, &requests);
    if !verdict.is_allowed() {
        return verdict;
    }
    let mut rest = without_points(look, asked).await;
    rest.warnings.extend(verdict.warnings);
    rest.warnings.extend(of_rule.warnings);
    rest
}

/// For what a reconciler also reports or repairs. So what cannot be read is left out.
async fn cached<K: Own>(look: &Look) -> Vec<K> {
    let hub = look.hub.with(Frame::cached);
    hub.objects::<K>().list("").await.unwrap_or_default()
}

async fn without_points(look: &Look, asked: Asked<ProtectionGroup>) -> Verdict {
    let mut facts = Facts {
        zone: unasked(),
        requests: unasked(),
        groups: unasked(),
        failover: unasked(),
    };
    if asked.passes() {
        return judge(&asked, &facts);
    }
    match &asked.change {
        Change::Create { .. } => {
            (facts.zone, facts.requests, facts.groups) =
                futures::future::join3(look.zone(), look.all(), look.all()).await;
        }
        // The zone and the failover also for what is only warned about.
        Change::Update { old, new } => {
            let name = old.name_any();
            (facts.zone, facts.failover) =
                futures::future::join(look.zone(), look.failover(&name)).await;
            if old.spec.members != new.spec.members {
                (facts.requests, facts.groups) =
                    futures::future::join(look.all(), look.all()).await;
            }
        }
        Change::Delete { .. } => {}
    }
    judge(&asked, &facts)
}
