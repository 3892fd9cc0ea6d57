//! Strict mode, and a policy's network mappings and verification schedule.

use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionRequest};
use farshore_site_recovery_core::admission::policy::schedule_warning;
use farshore_site_recovery_core::admission::{Asked, Verdict, networks, strict};
use futures::future::join;

use super::Look;

async fn facts(look: &Look) -> strict::Facts {
    let (zone, policies) = join(look.zone(), look.all()).await;
    strict::Facts { zone, policies }
}

pub(super) async fn policy(look: &Look, asked: Asked<DRBDReplicationPolicy>) -> Verdict {
    let mut verdict = Verdict::default();
    if let Some(policy) = strict::tightens(&asked) {
        let paused = look.some(|request: &ProtectionRequest| request.spec.paused);
        let (facts, paused) = join(facts(look), paused).await;
        verdict = strict::tighten(policy, &facts, &paused);
    }
    if let Some(policy) = networks::remaps(&asked) {
        let of_networks = networks::judge(policy, &look.zone().await);
        verdict.refusal = verdict.refusal.or(of_networks.refusal);
        verdict.warnings.extend(of_networks.warnings);
    }
    verdict.warnings.extend(schedule_warning(&asked));
    verdict
}

/// The refusal, if this change pauses a request under a strict policy.
pub(super) async fn pause(look: &Look, asked: &Asked<ProtectionRequest>) -> Option<Verdict> {
    let request = strict::pauses(asked)?;
    Some(strict::pause(request, &facts(look).await)).filter(|verdict| !verdict.is_allowed())
}
