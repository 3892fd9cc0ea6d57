//! The reconciler of DRPolicies.

use farshore_common::Seen;
use farshore_common::meta::path;
use farshore_ramen_api::meta::finalizers;
use farshore_ramen_api::{DRCluster, DRClusterConfig, DRPlacementControl, DRPolicy};
use farshore_ramen_core::cluster;
use farshore_ramen_core::peer_classes::Classes;
use farshore_ramen_core::policy::{Observed, Side, decide};
use farshore_runtime::reconcile::Requeue;
use kube::ResourceExt;

use super::Context;
use super::transport::{RemoteObject, decoded};
use crate::Result;

pub(super) async fn reconcile(cx: &Context, mut policy: DRPolicy) -> Result<Requeue> {
    let frame = &cx.frame;
    let mut users = Vec::new();
    if policy.metadata.deletion_timestamp.is_some() {
        let drpcs = frame.own::<DRPlacementControl>("").list("").await?;
        users.extend(
            drpcs
                .iter()
                .filter(|drpc| drpc.spec.dr_policy_ref.name == policy.metadata.name)
                .map(|drpc| path(&drpc.metadata)),
        );
        if users.is_empty() {
            return frame
                .remove_finalizer(&mut policy, finalizers::POLICY)
                .await
                .map(|()| Requeue::Change);
        }
    }
    frame.add_finalizer(&mut policy, finalizers::POLICY).await?;
    super::cluster::keep_in_backup(frame, &mut policy).await?;
    let mut sides = Vec::new();
    for name in &policy.spec.dr_clusters {
        let cluster = frame.own::<DRCluster>("").get(name).await?;
        let classes = match &cluster {
            Some(cluster) if cluster.metadata.deletion_timestamp.is_none() => {
                classes(cx, &cluster.name_any()).await
            }
            _ => Seen::Unknown("its DRCluster is missing or being deleted".into()),
        };
        sides.push(Side {
            name: name.clone(),
            cluster,
            classes,
        });
    }
    let o = Observed {
        policies: frame.own("").list("").await?,
        policy: policy.clone(),
        sides,
        users,
    };
    frame
        .write_status(&mut policy, &decide(&o, frame.now()))
        .await?;
    Ok(Requeue::Change)
}

/// All classes that a cluster names, or none: with some of them a peer class could seem gone.
async fn classes(cx: &Context, name: &str) -> Seen<Classes> {
    let link = cx.to(name);
    let status = match decoded::<DRClusterConfig>(link.view(&RemoteObject::config(name)).await.seen)
    {
        Seen::Present(DRClusterConfig {
            status: Some(status),
            ..
        }) => status,
        Seen::Unknown(why) => return Seen::Unknown(why),
        _ => return Seen::Absent,
    };
    let (mut classes, mut unknown) = (Classes::default(), None);
    for (kind, names) in cluster::offered(&status) {
        for class in names {
            match link.view(&RemoteObject::class(kind, class)).await.seen {
                Seen::Present(class) => classes.add(kind, class),
                Seen::Absent => {}
                Seen::Unknown(why) => unknown = Some(why),
            }
        }
    }
    unknown.map_or(Seen::Present(classes), Seen::Unknown)
}
