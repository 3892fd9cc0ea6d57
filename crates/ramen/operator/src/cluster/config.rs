//! The reconciler of the DRClusterConfig: names the classes that are labelled for disaster recovery.

use std::time::Duration;

use farshore_ramen_api::DRClusterConfig;
use farshore_ramen_api::meta::finalizers;
use farshore_ramen_core::cluster_config::{Observed, decide};
use farshore_ramen_core::kinds;
use farshore_ramen_core::peer_classes::Classes;
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::Requeue;
use kube::ResourceExt;
use serde_json::Value;

use super::{Context, hub_copy};
use crate::Result;

/// No watch reports that a store is back.
const RETRY: Duration = Duration::from_secs(60);

pub(super) async fn reconcile(cx: &Context, mut config: DRClusterConfig) -> Result<Requeue> {
    let frame = &cx.frame;
    if config.metadata.deletion_timestamp.is_some() {
        let removed = frame
            .remove_finalizer(&mut config, finalizers::CLUSTER_CONFIG)
            .await;
        return removed.map(|()| Requeue::Change);
    }
    let (fence, nodes) = fencing(frame).await?;
    let classes = Classes {
        fence,
        snapshot: classes_of(frame, kinds::SNAPSHOT_CLASS).await?,
        group_snapshot: classes_of(frame, kinds::GROUP_SNAPSHOT_CLASS).await?,
        ..replication_classes(frame).await?
    };
    let all = frame.own::<DRClusterConfig>("").list("").await?;
    let o = Observed {
        config: config.clone(),
        names: all.iter().map(ResourceExt::name_any).collect(),
        classes,
        nodes,
    };
    let status = decide(&o, frame.now());
    frame.write_status(&mut config, &status).await?;
    Ok(match Box::pin(hub_copy::upload(cx, &config)).await? {
        true => Requeue::Change,
        false => Requeue::After(RETRY),
    })
}

/// The NetworkFenceClasses, and the CSIAddonsNodes that report their clients.
async fn fencing(frame: &Frame) -> Result<(Vec<Value>, Vec<Value>)> {
    let classes = classes_of(frame, kinds::FENCE_CLASS).await?;
    if classes.is_empty() {
        return Ok((classes, Vec::new()));
    }
    let nodes = frame
        .local(kinds::CSI_ADDONS_NODE, "")
        .wake_on(&["/status/networkFenceClientStatus"]);
    Ok((classes, nodes.list_if_served("").await?))
}

/// The cluster's classes, without those for snapshots.
pub(super) async fn replication_classes(frame: &Frame) -> Result<Classes> {
    Ok(Classes {
        storage: frame.local(kinds::STORAGE_CLASS, "").list("").await?,
        replication: classes_of(frame, kinds::VR_CLASS).await?,
        group_replication: classes_of(frame, kinds::VGR_CLASS).await?,
        ..Classes::default()
    })
}

/// The classes of a kind whose CRD is optional.
pub(super) async fn classes_of(frame: &Frame, kind: kinds::Kind) -> Result<Vec<Value>> {
    frame.local(kind, "").list_if_served("").await
}
