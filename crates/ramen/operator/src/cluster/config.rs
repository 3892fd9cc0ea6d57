//! The reconciler of the DRClusterConfig: names the classes that are labelled for disaster recovery.

use farshore_ramen_api::DRClusterConfig;
use farshore_ramen_core::peer_classes::Classes;
use farshore_ramen_core::{cluster, kinds};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::Requeue;

use super::Context;
use crate::Result;

pub(super) async fn reconcile(cx: &Context, mut config: DRClusterConfig) -> Result<Requeue> {
    let frame = &cx.frame;
    let classes = Classes {
        snapshot: frame
            .local(kinds::SNAPSHOT_CLASS, "")
            .list_if_served("")
            .await?,
        group_snapshot: frame
            .local(kinds::GROUP_SNAPSHOT_CLASS, "")
            .list_if_served("")
            .await?,
        ..replication_classes(frame).await?
    };
    let count = frame.own::<DRClusterConfig>("").list("").await?.len();
    let status = cluster::offer(&config, &classes, count, frame.now());
    frame.write_status(&mut config, &status).await?;
    Ok(Requeue::Change)
}

/// The cluster's classes, without those for snapshots.
pub(super) async fn replication_classes(frame: &Frame) -> Result<Classes> {
    Ok(Classes {
        storage: frame.local(kinds::STORAGE_CLASS, "").list("").await?,
        replication: frame.local(kinds::VR_CLASS, "").list_if_served("").await?,
        group_replication: frame.local(kinds::VGR_CLASS, "").list_if_served("").await?,
        ..Classes::default()
    })
}
