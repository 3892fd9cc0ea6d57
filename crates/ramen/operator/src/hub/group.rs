//! Keeps a DRGlobalGroup for each global group.

use std::sync::Arc;

use farshore_common::meta;
use farshore_ramen_api::global_group::DRGlobalGroupSpec;
use farshore_ramen_api::{DRGlobalGroup, DRPlacementControl};
use farshore_ramen_core::group;
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::Requeue;

use super::Context;
use crate::Result;

/// The last member may have gone while this process was away.
pub(super) async fn reconcile(cx: &Context, group: DRGlobalGroup) -> Result<Requeue> {
    cx.state.peers.follow(meta::name(&group.metadata));
    Ok(Requeue::Change)
}

pub(super) async fn show(
    frame: &Frame,
    name: &str,
    drpcs: &[Arc<DRPlacementControl>],
) -> Result<()> {
    let groups = frame.cached().own::<DRGlobalGroup>("");
    let mut shown = match (groups.get(name).await?, drpcs.is_empty()) {
        (None, true) => return Ok(()),
        (Some(_), true) => return groups.delete(name).await,
        (Some(shown), false) => shown,
        (None, false) => {
            groups
                .create(&DRGlobalGroup::new(name, DRGlobalGroupSpec {}))
                .await?;
            groups.require(name).await?
        }
    };
    let drpcs = Vec::from_iter(drpcs.iter().map(|drpc| (**drpc).clone()));
    frame.write_status(&mut shown, &group::view(&drpcs)).await
}
