//! Reads the hub's objects for the copy that a site keeps.

use farshore_ramen_api::added::{DrpcAdded, With};
use farshore_ramen_api::config::HUB;
use farshore_ramen_api::hub_copy::HubCopy;
use farshore_ramen_api::{DRCluster, DRPlacementControl, DRPolicy};
use farshore_ramen_core::hub_copy::{Hub, for_site};
use farshore_ramen_core::kinds::{self, Kind};
use farshore_runtime::frame::Frame;
use serde_json::{Value, json};

use super::Context;
use super::transport::Transport;
use crate::{Result, shared};

/// The copy for a cluster with these policies. None while the hub is being rebuilt.
pub(super) async fn read(
    cx: &Context,
    cluster: &str,
    policies: &[DRPolicy],
) -> Result<Option<HubCopy>> {
    let (frame, process) = (&cx.frame, cx.frame.process());
    let image = [("registry", "IMAGE_REGISTRY"), ("tag", "IMAGE_TAG")].into_iter();
    let image = image.filter_map(|(key, set)| Some((key, process.env.get(set)?.clone())));
    let transport = match cx.transport {
        Transport::Ocm => "ocm",
        Transport::Direct => "direct",
    };
    let clusters = frame.own::<DRCluster>("");
    let drpcs = frame.own::<With<DRPlacementControl, DrpcAdded>>("");
    let mut hub = Hub {
        namespace: process.namespace.clone(),
        values: json!({"image": Value::from_iter(image), "transport": transport}),
        config: shared::config(frame, HUB).await?,
        clusters: clusters.filter_map("", |it| Some(json!(it))).await?,
        policies: policies.iter().map(|policy| json!(policy)).collect(),
        drpcs: drpcs.filter_map("", |it| Some(json!(it))).await?,
        ..Hub::default()
    };
    if !hub.drpcs.is_empty() {
        hub.placements = list(frame, kinds::PLACEMENT).await?;
        hub.placements
            .extend(list(frame, kinds::PLACEMENT_RULE).await?);
        hub.decisions = list(frame, kinds::PLACEMENT_DECISION).await?;
    }
    Ok(for_site(&hub, cluster))
}

async fn list(frame: &Frame, kind: Kind) -> Result<Vec<Value>> {
    let typed = |mut object: Value| {
        object["apiVersion"] = json!(kind.api_version);
        object["kind"] = json!(kind.kind);
        Some(object)
    };
    frame.local(kind, "").filter_map_if_served("", typed).await
}
