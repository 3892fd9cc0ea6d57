//! The recovery points of a workload: their list, schedule and restore.

use farshore_client::points;
use farshore_ramen_api::DRPlacementControl;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_testudo_api::DisasterInstance;
use farshore_workloads::points::{RecoveryPoints, Selection};
use farshore_workloads::propose::schedule::{self, PointSchedule, PresentSchedule, SetSchedule};
use farshore_workloads::propose::take_point::TakePoint;
use farshore_workloads::propose::{BlockerKind, Intent, Proposal, restore};
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use super::endpoints::Written;
use super::operate::{self, Known};
use super::plan::{Plan, snapshot_if_ready};
use crate::error::{ApiError, Result};

const KINDS: &str = "The kind must be protectiongroups, disasterinstances or drplacementcontrols.";

/// The restore of a recovery point.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewRestore {
    /// The point's name.
    point: String,
    /// Needs only the point's site.
    #[serde(default)]
    unplanned: bool,
    /// Overrides the safety check, and lets what the point lacks keep its data. A deleted VM may get a new TPM.
    #[serde(default)]
    force: bool,
    /// Site Recovery: the reason, recorded for audits.
    reason: Option<String>,
    /// Keeps no point that undoes the restore.
    #[serde(default)]
    skip_undo_point: bool,
    /// Leaves the workload on the point's site. Otherwise a planned restore fails it back once the other site is synced.
    #[serde(default)]
    stay: bool,
    /// Site Recovery: only these VMs, as `namespace/name`. They may have been deleted.
    #[serde(default)]
    vms: Vec<String>,
    /// Site Recovery: creates a copy of one VM, as `name` or `namespace/name`.
    copy: Option<String>,
    /// Refuses to replace data. Set it after a preview that was not destructive, in case the VMs have returned since.
    #[serde(default)]
    create_only: bool,
}

/// A recovery point on demand.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewPoint {
    /// Site Recovery: how long it stays, such as `3d`.
    keep: Option<String>,
}

fn id(call: &Call) -> String {
    ["kind", "namespace", "name"]
        .map(|key| call.name(key))
        .join("/")
}

/// The board, with the workload that the path names as it is now.
async fn known(call: &Call) -> Result<Known> {
    let found = match call.name("kind") {
        "protectiongroups" => match Known::about::<ProtectionGroup>(call).await {
            // The zone has the points of a deleted group.
            Err(error) if error.is(StatusCode::NOT_FOUND) => {
                return Ok(Known::Board(call.snapshot().await?));
            }
            found => found,
        },
        "disasterinstances" => Known::about::<DisasterInstance>(call).await,
        "drplacementcontrols" => Known::about::<DRPlacementControl>(call).await,
        _ => Err(ApiError::not_found(KINDS)),
    };
    Ok(found?.0)
}

async fn propose(call: &Call, intent: Intent) -> Result<Proposal> {
    Ok(known(call).await?.proposer(call).propose(&intent).await)
}

/// A preview fails as its request would for wrong input, or for a missing permission.
fn preview(proposal: Proposal) -> Result<Plan> {
    let mut blockers = proposal.blockers.iter();
    match blockers.find(|one| !matches!(one.kind, BlockerKind::WouldFail | BlockerKind::Conflict)) {
        Some(blocker) => Err(blocker.clone().into()),
        None => Ok(proposal.into()),
    }
}

pub async fn list(call: Call) -> Result<RecoveryPoints> {
    let id = id(&call);
    let workload = points::read(&call.hub().client, &id).await?;
    let workload = workload.ok_or_else(|| ApiError::not_found(KINDS))?;
    Ok(match snapshot_if_ready(&call).await {
        Some(snapshot) => workload.points_on(&snapshot.board, &id),
        None => workload.points(),
    })
}

pub async fn deleted_groups(call: Call) -> Result<Vec<String>> {
    Ok(points::deleted_groups(&call.hub().client, &call.namespace()).await?)
}

fn restore_intent(call: &Call, given: NewRestore) -> Intent {
    Intent::Restore(restore::NewRestore {
        id: id(call),
        point: Selection::Named(given.point),
        unplanned: given.unplanned,
        force: given.force,
        skip_undo_point: given.skip_undo_point,
        stay: given.stay,
        reason: given.reason,
        vms: given.vms,
        copy: given.copy,
        create_only: given.create_only,
    })
}

pub async fn plan(call: Call, given: NewRestore) -> Result<Plan> {
    preview(propose(&call, restore_intent(&call, given)).await?)
}

/// The preview has the forecasts, and its reader decides.
pub async fn restore(call: Call, given: NewRestore) -> Result<Written> {
    let mut proposal = propose(&call, restore_intent(&call, given)).await?;
    proposal.overrule_forecasts();
    operate::send(&call, proposal).await
}

pub async fn take(call: Call, NewPoint { keep }: NewPoint) -> Result<Written> {
    let intent = Intent::TakePoint(TakePoint {
        id: id(&call),
        keep,
    });
    operate::send(&call, propose(&call, intent).await?).await
}

pub async fn present_schedule(call: Call) -> Result<PresentSchedule> {
    let (known, id) = (known(&call).await?, id(&call));
    let present = known
        .proposer(&call)
        .decide(|cx| schedule::present(cx, &id));
    Ok(present.await?)
}

fn schedule_intent(call: &Call, settings: PointSchedule) -> Intent {
    let id = id(call);
    Intent::SetSchedule(SetSchedule { id, settings })
}

pub async fn plan_schedule(call: Call, settings: PointSchedule) -> Result<Plan> {
    preview(propose(&call, schedule_intent(&call, settings)).await?)
}

pub async fn set_schedule(call: Call, settings: PointSchedule) -> Result<Written> {
    let proposal = propose(&call, schedule_intent(&call, settings)).await?;
    let mut written = operate::send(&call, proposal).await?;
    // The response names the first object, and a new DisasterPolicy is written before its instance.
    written.reverse();
    Ok(written)
}
