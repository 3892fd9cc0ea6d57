//! The preview and the request of an action that the board offers, for all engines and for plans.

use farshore_workloads::action::Action;
use farshore_workloads::propose::BlockerKind;
use farshore_workloads::propose::offered::{self, ActionOption, Chosen, Resolved};
use farshore_workloads::response_types;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use super::endpoints::Written;
use super::operate::{self, Known};
use super::plan::Plan;
use crate::error::{ApiError, Result};

/// A failover, failback, reprotection or other Testudo operation.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ChosenAction {
    action: Action,
    /// Fails the workload over by itself, even if a recovery plan covers it.
    #[serde(default)]
    ignore_plans: bool,
    /// If another group blocks this one, waits for it instead of ending as Blocked.
    #[serde(default)]
    queue: bool,
    /// Whether Testudo syncs once more after the source has stopped. It does unless the failover is unplanned.
    lossless: Option<bool>,
    /// The reason, recorded with runs and with the failovers of groups.
    reason: Option<String>,
    /// From the preview. The request is refused if the plan has changed since.
    plan_generation: Option<i64>,
    /// Requests it also if it is expected to fail, or if no preview is available. The operator still checks it.
    #[serde(default)]
    skip_preview: bool,
}

response_types! {
    /// What an action would do if it started now.
    pub struct ActionPlan {
        #[serde(flatten)]
        plan: Plan,
        /// What to request. It is the run of a recovery plan if one covers the workload.
        action: Action,
        /// The action that you have asked for, if a plan replaces it.
        replaces: Option<Action>,
        plan_generation: Option<i64>,
        options: Vec<ActionOption>,
        /// Such as `Fail back`.
        verb: String,
    }
}

async fn resolve(call: &Call, asked: ChosenAction) -> Result<Resolved> {
    let chosen = Chosen {
        action: asked.action,
        ignore_plans: asked.ignore_plans,
        queue: asked.queue,
        lossless: asked.lossless,
        reason: asked.reason,
        plan_generation: asked.plan_generation,
    };
    let known = Known::Board(call.snapshot().await?);
    let resolved = known
        .proposer(call)
        .decide(|cx| offered::resolve(cx, &chosen));
    Ok(resolved.await?)
}

pub async fn plan(call: Call, asked: ChosenAction) -> Result<ActionPlan> {
    let chosen = asked.action.clone();
    let resolved = resolve(&call, asked).await?;
    let is_replaced = matches!(&chosen, Action::Failover { id, .. } | Action::Failback { id } if *id != resolved.proposal.subject);
    Ok(ActionPlan {
        plan: resolved.proposal.into(),
        action: resolved.action,
        replaces: is_replaced.then_some(chosen),
        plan_generation: resolved.plan_generation,
        options: resolved.options,
        verb: resolved.verb.into(),
    })
}

pub async fn start(call: Call, asked: ChosenAction) -> Result<Written> {
    let skip_preview = asked.skip_preview;
    let Resolved {
        mut proposal,
        moves_more,
        ..
    } = resolve(&call, asked).await?;
    if moves_more {
        return Err(ApiError::conflict(
            "A recovery plan covers this workload and others. Request the action of the preview to run it, or set ignorePlans.",
        ));
    }
    if skip_preview && !proposal.writes.is_empty() {
        proposal.overrule_forecasts();
        proposal
            .blockers
            .retain(|blocker| blocker.kind != BlockerKind::Unavailable);
    }
    operate::send(&call, proposal).await
}
