//! The recovery points of a workload: their list, schedule and restore.

use farshore_client::{points, rest};
use farshore_common::points::Point;
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::restore_request::CopyTarget;
use farshore_workloads::assess::restore::assess;
use farshore_workloads::points::schedule::{Change, PointSchedule};
use farshore_workloads::points::{
    RecoveryPoints, Restore, Route, Selection, Way, Workload, parse_copy, parse_vm,
};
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

/// A restore with its names looked up.
struct Resolved {
    given: NewRestore,
    workload: Workload,
    point: Point,
    vms: Vec<VmRef>,
    copy: Option<CopyTarget>,
}

impl Resolved {
    async fn read(call: &Call, given: NewRestore) -> Result<Self> {
        let (workload, point) = find(call, &id(call), &given.point).await?;
        let invalid = |why| ApiError::invalid(format!("The name of a VM is invalid: {why}."));
        let vms = given
            .vms
            .iter()
            .map(|it| parse_vm(it).map_err(invalid))
            .collect::<Result<_>>()?;
        let copy = given
            .copy
            .as_deref()
            .map(parse_copy)
            .transpose()
            .map_err(invalid)?;
        Ok(Self {
            given,
            workload,
            point,
            vms,
            copy,
        })
    }

    fn asked(&self) -> Restore<'_> {
        Restore {
            point: &self.point,
            planned: !self.given.unplanned,
            force: self.given.force,
            skip_undo_point: self.given.skip_undo_point,
            stay: self.given.stay,
            reason: self.given.reason.as_deref(),
            vms: &self.vms,
            copy: self.copy.as_ref(),
        }
    }

    async fn request(&self, call: &Call) -> Result<(Route, Value)> {
        let route = points::route(&call.hub().client, &self.workload, self.asked()).await?;
        if self.given.create_only && route.way != Way::Create {
            return Err(ApiError::conflict(
                "This would now replace data. Review the new preview.",
            ));
        }
        let asked = Restore {
            vms: &route.vms,
            ..self.asked()
        };
        let metadata = call.metadata(&format!("{}-restore", call.name("name")));
        let request = self.workload.restore(asked, route.way, metadata);
        Ok((route, request.map_err(ApiError::invalid)?))
    }
}

fn id(call: &Call) -> String {
    ["kind", "namespace", "name"]
        .map(|key| call.name(key))
        .join("/")
}

async fn read(call: &Call, id: &str) -> Result<Workload> {
    let kinds = "The kind must be protectiongroups, disasterinstances or drplacementcontrols.";
    points::read(&call.hub().client, id)
        .await?
        .ok_or_else(|| ApiError::not_found(kinds))
}

/// A point of the workload with this id.
pub(super) async fn find(call: &Call, id: &str, name: &str) -> Result<(Workload, Point)> {
    let workload = read(call, id).await?;
    let point = workload
        .select(Selection::Named(name), &[])
        .map_err(ApiError::not_found)?;
    Ok((workload, point))
}

pub async fn list(call: Call) -> Result<RecoveryPoints> {
    Ok(read(&call, &id(&call)).await?.points())
}

pub async fn deleted_groups(call: Call) -> Result<Vec<String>> {
    Ok(points::deleted_groups(&call.hub().client, &call.namespace()).await?)
}

pub async fn plan(call: Call, given: NewRestore) -> Result<Plan> {
    let found = Resolved::read(&call, given).await?;
    let (route, new) = found.request(&call).await?;
    let lines = rest::warnings(&call.hub().client, &rest::collection_of(&new), &new).await?;
    let summary = BoardSummary::of(&call, &id(&call)).await;
    let mut plan = Plan::from(assess(
        &found.workload,
        found.asked(),
        route.way,
        &lines,
        &summary.unusable,
    ));
    plan.cautions.extend(route.warning);
    Ok(plan)
}

pub async fn restore(call: Call, given: NewRestore) -> Result<Written> {
    let (_, new) = Resolved::read(&call, given).await?.request(&call).await?;
    let path = format!("{}?fieldManager={NAME}", rest::collection_of(&new));
    let made = rest::create(&call.hub().client, &path, &new).await;
    Ok(vec![made.map_err(hub::may_have_arrived)?])
}

pub async fn take(call: Call, asked: NewPoint) -> Result<Written> {
    let workload = read(&call, &id(&call)).await?;
    if workload.is_turning_points_on() {
        return Err(ApiError::conflict(
            "The operator has not turned points on yet. Try again.",
        ));
    }
    let metadata = call.metadata(&format!("{}-point", call.name("name")));
    let change = workload.take_point(asked.keep.as_deref(), call.console.clock.now(), metadata);
    apply(&call, &change.map_err(ApiError::invalid)?).await
}

/// The writes for a schedule, if the hub would accept them all.
async fn checked(call: &Call, asked: &PointSchedule) -> Result<Change> {
    let (client, workload) = (&call.hub().client, read(call, &id(call)).await?);
    let around = points::surroundings(client, &workload).await?;
    let change = asked
        .change(&workload, &around)
        .map_err(ApiError::invalid)?;
    points::check(client, &change).await?;
    Ok(change)
}

async fn apply(call: &Call, change: &Change) -> Result<Written> {
    points::apply(&call.hub().client, change, NAME)
        .await
        .map_err(hub::may_have_arrived)
}

pub async fn plan_schedule(call: Call, asked: PointSchedule) -> Result<Plan> {
    let change = checked(&call, &asked).await?;
    Ok(Plan {
        cautions: change.warnings,
        destructive: change.loss.is_some(),
        data_at_risk: Vec::from_iter(change.loss),
        steps: change.steps,
        ..Plan::default()
    })
}

pub async fn set_schedule(call: Call, asked: PointSchedule) -> Result<Written> {
    apply(&call, &checked(&call, &asked).await?).await
}
