//! Reads the hub's objects for the copy that a site keeps.

use std::time::Duration;

use farshore_common::hub::Hub;
use farshore_ramen_api::config::HUB;
use farshore_ramen_api::hub_copy::epoch;
use farshore_ramen_api::{DRCluster, DRPlacementControl, DRPolicy};
use farshore_ramen_core::hub_copy::Objects;
use farshore_ramen_core::kinds::{self, Kind};
use farshore_runtime::frame::Frame;
use serde_json::{Value, json};

use super::Context;
use super::transport::Transport;
use crate::{Result, shared};

/// Shortest time between two copies of so many DRPCs, if that is longer than between two reconciles. Each copy has them
/// all, so at a fixed interval the work of failing them over would grow with the square of their number.
pub(super) fn interval(drpcs: usize) -> Option<Duration> {
    let interval = Duration::from_millis(100 * drpcs.min(300) as u64);
    (interval > super::CLUSTER_PACE.interval).then_some(interval)
}

/// The hub, and its objects for a cluster with these policies.
pub(super) async fn read(cx: &Context, policies: &[DRPolicy]) -> Result<(Hub, Objects)> {
    let (frame, process) = (&cx.frame, cx.frame.process());
    let mut values = process.image_values();
    values["transport"] = json!(match cx.state.transport {
        Transport::Ocm => "ocm",
        Transport::Direct => "direct",
    });
    let clusters = frame.own::<DRCluster>("");
    let drpcs = frame.own::<DRPlacementControl>("");
    let mut hub = Objects {
        namespace: process.namespace.clone(),
        values,
        config: shared::config(frame, HUB).await?,
        clusters: clusters.filter_map("", |it| Some(json!(it))).await?,
        policies: policies.iter().map(|policy| json!(policy)).collect(),
        drpcs: drpcs.filter_map("", |it| Some(json!(it))).await?,
        ..Objects::default()
    };
    if !hub.drpcs.is_empty() {
        hub.placements = list(frame, kinds::PLACEMENT).await?;
        hub.placements
            .extend(list(frame, kinds::PLACEMENT_RULE).await?);
        hub.decisions = list(frame, kinds::PLACEMENT_DECISION).await?;
    }
    let granted = hub.clusters.iter().map(epoch).max().unwrap_or(0);
    Ok((frame.hub_at_least(granted).await?, hub))
}

/// From the cache: what that lacks wakes the DRCluster when it arrives, and the next copy has it.
async fn list(frame: &Frame, kind: Kind) -> Result<Vec<Value>> {
    let typed = |mut object: Value| {
        object["apiVersion"] = json!(kind.api_version);
        object["kind"] = json!(kind.kind);
        Some(object)
    };
    let objects = frame.cached().local(kind, "");
    objects.filter_map_if_served("", typed).await
}
