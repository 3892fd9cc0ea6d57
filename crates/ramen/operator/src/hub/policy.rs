//! The reconciler of DRPolicies.

use farshore_common::Seen;
use farshore_common::meta::path;
use farshore_ramen_api::meta::finalizers;
use farshore_ramen_api::{DRCluster, DRPlacementControl, DRPolicy};
use farshore_ramen_core::kinds;
use farshore_ramen_core::policy::{Observed, Side, decide, needs_users};
use farshore_runtime::reconcile::Requeue;

use super::Context;
use crate::Result;

pub(super) async fn reconcile(cx: &Context, mut policy: DRPolicy) -> Result<Requeue> {
    let frame = &cx.frame;
    let mut users = Vec::new();
    if needs_users(&policy) {
        let drpcs = frame
            .own::<DRPlacementControl>("")
            .wake_on(&["/spec/drPolicyRef"]);
        let drpcs = drpcs.list("").await?;
        users.extend(
            drpcs
                .iter()
                .filter(|drpc| drpc.spec.dr_policy_ref.name == policy.metadata.name)
                .map(|drpc| path(&drpc.metadata)),
        );
        if users.is_empty() && policy.metadata.deletion_timestamp.is_some() {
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
                cx.to(name).classes(|kind| kind != kinds::FENCE_CLASS).await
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
