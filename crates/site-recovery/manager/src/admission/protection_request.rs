//! ProtectionRequests.

use std::time::Duration;

use farshore_runtime::webhook::DEADLINE;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::zone_settings::annotations::VALIDATE;
use farshore_site_recovery_core::admission::protection_request::{Facts, judge};
use farshore_site_recovery_core::admission::{Asked, Change, Reason, Refusal, Verdict};
use farshore_site_recovery_core::protection::protect::dry_run::unchecked;
use farshore_site_recovery_core::protection::replace_node::requested;
use kube::ResourceExt;
use tokio::time::{Instant, timeout_at};

use super::{Look, unasked};
use crate::protection::{precheck, preview_move};

/// A dry run that asks for it is also validated, as the reconciler would. One that sets `replace-node` gets its plan.
pub(super) async fn answer(look: &Look, asked: Asked<ProtectionRequest>) -> Verdict {
    let deadline = Instant::now() + DEADLINE - Duration::from_secs(1);
    let (facts, refusal) = futures::join!(facts(look, &asked), super::strict::pause(look, &asked));
    let mut verdict = refusal.unwrap_or_else(|| judge(&asked, &facts));
    if let Change::Update { new, .. } = &asked.change
        && asked.dry_run
        && asked.passes()
        && requested(new).is_some()
        && let Ok(plan) = timeout_at(deadline, preview_move(&look.hub, new)).await
    {
        match plan {
            Ok(plan) => verdict.warnings.extend(plan),
            Err(message) => {
                verdict.refusal = Some(Refusal {
                    reason: Reason::Forbidden,
                    message,
                    field: None,
                })
            }
        }
    }
    if let Change::Create { new } = &asked.change
        && asked.dry_run
        && verdict.is_allowed()
        && new.annotations().contains_key(VALIDATE)
    {
        match timeout_at(deadline, precheck(&look.hub, new)).await {
            Ok(Ok(Ok(warnings))) => verdict.warnings.extend(warnings),
            Ok(Ok(Err(message))) => {
                verdict.refusal = Some(Refusal {
                    reason: Reason::Forbidden,
                    message,
                    field: None,
                });
            }
            Ok(Err(why)) => verdict.warnings.push(unchecked(&why.to_string())),
            Err(_) => verdict.warnings.push(unchecked(
                "the API servers are too slow for the webhook's timeout",
            )),
        }
    }
    verdict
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
            let rivals = look.requests_for(&vm);
            let here = futures::future::join(look.all(), rivals);
            ((facts.zone, facts.vm), (facts.policies, facts.requests)) =
                futures::future::join(there, here).await;
        }
        Change::Update { old, new } if old.spec.source_cluster != new.spec.source_cluster => {
            if look.ours.manager.has(&asked.by) {
                // A failover's own write stands or falls with its lock alone.
                facts.failover = super::moving::failover_of(look, old).await;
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
            (facts.zone, facts.groups) = futures::future::join(look.zone(), look.all()).await;
            facts.failover = look.failover_of(old, &facts.groups).await;
        }
    }
    facts
}
