//! The routes for the failover of a ProtectionGroup.

use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup};
use farshore_workloads::propose::{self, Blocker, BlockerKind, Intent, Proposal};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::Call;
use super::endpoints::Written;
use super::operate::{self, Known};
use super::plan::Plan;
use crate::error::Result;

/// A failover of a ProtectionGroup.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Failover {
    target_cluster: String,
    failover_type: FailoverType,
    /// Overrides the safety check. If unplanned, also accepts outdated or inconsistent disks.
    #[serde(default)]
    force: bool,
    /// If another group blocks this one, waits for it instead of ending as Blocked.
    #[serde(default)]
    queue: bool,
    /// Records the failover as a failback.
    #[serde(default)]
    failback: bool,
    /// The reason, recorded for audits.
    reason: Option<String>,
}

/// The path names one group, so a plan that covers it is only warned of.
async fn propose(call: &Call, asked: Failover, is_preview: bool) -> Result<Proposal> {
    let (known, id) = Known::about::<ProtectionGroup>(call).await?;
    let intent = Intent::Failover(propose::failover::Failover {
        id,
        to: Some(asked.target_cluster),
        unplanned: asked.failover_type == FailoverType::Unplanned,
        force: asked.force,
        queue: asked.queue,
        failback: asked.failback,
        reason: asked.reason,
        ignore_plans: true,
        skip_preview: !is_preview,
        detailed: is_preview,
        ..Default::default()
    });
    let mut proposal = known.proposer(call).propose(&intent).await;
    for blocker in &mut proposal.blockers {
        // The status that the zone's webhook has for a wrong target.
        if blocker.kind == BlockerKind::Invalid {
            blocker.kind = BlockerKind::Denied;
        }
    }
    Ok(proposal)
}

pub async fn plan(call: Call, asked: Failover) -> Result<Plan> {
    let mut proposal = propose(&call, asked, true).await?;
    // As for the CLI's dry run, a failover that would wait does not pass.
    if proposal.stalls {
        let why = "The failover would not complete now; see its cautions.";
        proposal.blockers.push(Blocker::would_fail(why));
    }
    let mut blockers = proposal.blockers.iter();
    match blockers.find(|blocker| {
        matches!(
            blocker.kind,
            BlockerKind::Unauthorized | BlockerKind::Forbidden | BlockerKind::Denied
        )
    }) {
        Some(refusal) => Err(refusal.clone().into()),
        None => Ok(proposal.into()),
    }
}

pub async fn start(call: Call, asked: Failover) -> Result<Written> {
    operate::send(&call, propose(&call, asked, false).await?).await
}

pub async fn abort(call: Call) -> Result<Written> {
    let patch = json!({"spec": {"abort": true}});
    call.patch::<FailoverRequest>(patch).await
}
