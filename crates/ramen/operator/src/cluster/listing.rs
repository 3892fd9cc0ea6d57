//! The reconciler of ProtectedVolumeReplicationGroupLists: reads a store, once.

use std::time::Duration;

use farshore_ramen_api::ProtectedVolumeReplicationGroupList;
use farshore_ramen_api::vrg::ProtectedVolumeReplicationGroupListStatus as Status;
use farshore_runtime::reconcile::Requeue;

use super::Context;
use crate::Result;

/// Pause after a store could not be read.
const RETRY: Duration = Duration::from_secs(15);

pub(super) async fn reconcile(
    cx: &Context,
    mut list: ProtectedVolumeReplicationGroupList,
) -> Result<Requeue> {
    if list
        .status
        .as_ref()
        .is_some_and(|status| status.sample_time.is_some())
    {
        return Ok(Requeue::Change);
    }
    let profile = &list.spec.s3_profile_name;
    let status = match cx.store(&cx.config().await?).vrgs(profile).await {
        Ok(items) => Status {
            sample_time: Some(cx.frame.process().clock.time()),
            items,
            ..Status::default()
        },
        Err(why) => Status {
            message: format!(
                "S3 profile {profile} cannot be read: {why}. Retrying every {} s.",
                RETRY.as_secs()
            ),
            ..Status::default()
        },
    };
    cx.frame.write_status(&mut list, &status).await?;
    Ok(Requeue::After(RETRY))
}
