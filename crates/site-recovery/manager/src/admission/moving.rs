//! The check of a failover's own write of `sourceCluster`, of which it makes one for each member. Members cannot change while
//! a failover holds the lock, so the group comes from the cache. The lock is read each time.

use farshore_common::{Seen, meta};
use farshore_runtime::frame::Frame;
use farshore_site_recovery_api::{ProtectionRequest, names};
use farshore_site_recovery_core::failover::lock;
use k8s_openapi::api::coordination::v1::Lease;

use super::Look;
use crate::reads::groups_of;

/// As [`Look::failover_of`], but the holder of a lock is told by its UID.
pub(super) async fn failover_of(look: &Look, request: &ProtectionRequest) -> Seen<String> {
    let cached = look.hub.with(Frame::cached);
    for group in groups_of(&cached, request).await.unwrap_or_default() {
        if let Some(holder) = holder(look, meta::name(&group.metadata)).await {
            return Seen::Present(holder);
        }
    }
    look.failover_of(request, &look.all().await).await
}

/// Who is seen to hold the lock of a group.
async fn holder(look: &Look, group: &str) -> Option<String> {
    let lease = look.one::<Lease>(&names::failover_lock(group)).await;
    let held = lease
        .present()
        .filter(|lease| lock::is_held(Some(lease), look.hub.now()))?;
    held.spec.as_ref()?.holder_identity.clone()
}
