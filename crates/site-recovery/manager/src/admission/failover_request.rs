//! FailoverRequests.

use std::time::Duration;

use farshore_common::Seen;
use farshore_runtime::reconcile::ReconcileError;
use farshore_runtime::webhook::DEADLINE;
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_core::admission::failover_request::{Facts, judge};
use farshore_site_recovery_core::admission::{Asked, Change, Reason, Verdict};
use tokio::time::{Instant, timeout_at};

use super::{Look, unasked};
use crate::failover::planned;

/// A request that comes in a disaster is not kept out because a fact could not be read: the reconciler
/// reads it again and refuses by itself what cannot be. Its webhook has failurePolicy Ignore for the same
/// reason.
///
/// A dry run is answered with what the failover would do.
pub(super) async fn answer(look: &Look, asked: Asked<FailoverRequest>) -> Verdict {
    let deadline = Instant::now() + DEADLINE - Duration::from_secs(1);
    let mut verdict = judge(&asked, &facts(look, &asked).await);
    if let Change::Create { new } = asked.change
        && asked.dry_run
        && verdict.refusal.is_none()
    {
        // A plan takes many reads. With slow API servers the verdict is returned without it.
        let lines = timeout_at(deadline, Box::pin(planned(&look.hub, new))).await;
        let lines = lines.unwrap_or_else(|_| {
            Err(ReconcileError::new(
                "the API servers are too slow for a preview within the webhook's timeout",
            ))
        });
        verdict.warnings.extend(
            lines.unwrap_or_else(|why| vec![format!("the failover cannot be planned now: {why}")]),
        );
    }
    match verdict.refusal {
        Some(refusal) if refusal.reason == Reason::Unavailable => Verdict {
            refusal: None,
            warnings: vec![format!("accepted unchecked: {}", refusal.message)],
        },
        refusal => Verdict {
            refusal,
            warnings: verdict.warnings,
        },
    }
}

async fn facts(look: &Look, asked: &Asked<FailoverRequest>) -> Facts {
    let mut facts = Facts {
        zone: unasked(),
        group: unasked(),
        requests: unasked(),
        failover: unasked(),
    };
    let Change::Create { new } = &asked.change else {
        return facts;
    };
    let group = &new.spec.protection_group_ref.name;
    (facts.zone, facts.group, facts.failover) =
        futures::future::join3(look.zone(), look.one(group), look.failover(group)).await;
    let on_target = |group: &farshore_site_recovery_api::ProtectionGroup| {
        let active = group.status.as_ref()?.active_cluster.as_ref()?;
        Some(*active == new.spec.target_cluster)
    };
    if let Seen::Present(group) = &facts.group
        && (on_target(group) == Some(true) || new.spec.vms.is_some())
    {
        facts.requests = look.all().await;
    }
    facts
}
