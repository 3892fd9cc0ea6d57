//! The recovery points of a workload, and their restore.

use farshore_client::rest;
use farshore_common::points::Point;
use farshore_runtime::dry_run;
use farshore_workloads::assess::restore::assess;
use farshore_workloads::points::{RecoveryPoints, Restore, Selection, Workload, path};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use super::Call;
use super::endpoints::Written;
use super::plan::{BoardSummary, Plan};
use crate::error::{ApiError, Result};
use crate::{NAME, hub};

/// The restore of a recovery point.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewRestore {
    /// The point's name.
    point: String,
    /// Needs only the point's site.
    #[serde(default)]
    unplanned: bool,
    /// Overrides the safety check, and lets VMs, disks and PVCs that the point lacks keep their data.
    #[serde(default)]
    force: bool,
    /// Site Recovery: the reason, recorded for audits.
    reason: Option<String>,
}

impl NewRestore {
    fn of<'a>(&'a self, point: &'a Point) -> Restore<'a> {
        Restore {
            point,
            planned: !self.unplanned,
            force: self.force,
            skip_undo_point: false,
            reason: self.reason.as_deref(),
        }
    }
}

fn id(call: &Call) -> String {
    ["kind", "namespace", "name"]
        .map(|key| call.name(key))
        .join("/")
}

async fn read(call: &Call, id: &str) -> Result<Workload> {
    let kinds = "The kind must be protectiongroups, disasterinstances or drplacementcontrols.";
    let path = path(id).ok_or_else(|| ApiError::not_found(kinds))?;
    hub::parse(call.hub().read(&path).await?)
}

/// A point of the workload with this id. An earlier release lists none, and would ignore the one in a request.
pub(super) async fn find(call: &Call, id: &str, name: &str) -> Result<(Workload, Point)> {
    let workload = read(call, id).await?;
    let point = workload
        .select(Selection::Named(name))
        .map_err(ApiError::not_found)?;
    Ok((workload, point))
}

fn request(call: &Call, workload: &Workload, asked: Restore) -> Result<Value> {
    let metadata = call.metadata(&format!("{}-restore", call.name("name")));
    workload.restore(asked, metadata).map_err(ApiError::invalid)
}

pub async fn list(call: Call) -> Result<RecoveryPoints> {
    Ok(read(&call, &id(&call)).await?.points())
}

pub async fn plan(call: Call, asked: NewRestore) -> Result<Plan> {
    let (workload, point) = find(&call, &id(&call), &asked.point).await?;
    let new = request(&call, &workload, asked.of(&point))?;
    let lines = dry_run::warnings(&call.hub().client, &rest::collection_of(&new), &new).await?;
    let summary = BoardSummary::of(&call, &id(&call)).await;
    Ok(assess(&workload, asked.of(&point), &lines, &summary.unusable).into())
}

pub async fn restore(call: Call, asked: NewRestore) -> Result<Written> {
    let (workload, point) = find(&call, &id(&call), &asked.point).await?;
    let new = request(&call, &workload, asked.of(&point))?;
    let path = format!("{}?fieldManager={NAME}", rest::collection_of(&new));
    let made = rest::create(&call.hub().client, &path, &new).await;
    Ok(vec![made.map_err(hub::may_have_arrived)?])
}
