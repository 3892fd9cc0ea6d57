//! A failover writes the request of each member, and a group is as large as its members are many: reading it for each
//! write would grow with their square. Members cannot change while a failover holds the lock, so they are remembered
//! for that holder. The lock is read each time.

use std::sync::{Mutex, PoisonError};

use farshore_common::Seen;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, names};
use farshore_site_recovery_core::failover::lock;
use farshore_site_recovery_core::group::hub::contains;
use k8s_openapi::api::coordination::v1::Lease;
use kube::ResourceExt;

use super::Look;

/// Groups as they were seen under a lock, each with its holder.
#[derive(Default)]
pub(super) struct Moving(Mutex<Vec<(ProtectionGroup, String)>>);

impl Moving {
    /// As [`Look::failover_of`], but the holder of a lock is told by its UID.
    pub async fn failover_of(&self, look: &Look, request: &ProtectionRequest) -> Seen<String> {
        let known = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = known()
            .iter()
            .find(|(group, _)| contains(group, request))
            .map(|(group, holder)| (group.name_any(), holder.clone()));
        if let Some((group, before)) = before
            && holder(look, &group).await.as_ref() == Some(&before)
        {
            return Seen::Present(before);
        }
        let groups = look.all::<ProtectionGroup>().await;
        let all = groups.present().map_or(&[][..], Vec::as_slice);
        let Some(group) = all.iter().find(|group| contains(group, request)) else {
            return look.failover_of(request, &groups).await;
        };
        let name = group.name_any();
        let Some(holder) = holder(look, &name).await else {
            return look.failover_of(request, &groups).await;
        };
        let exists =
            |old: &ProtectionGroup| all.iter().any(|g| g.metadata.name == old.metadata.name);
        let mut known = known();
        known.retain(|(old, _)| exists(old) && old.name_any() != name && !contains(old, request));
        known.push((
            ProtectionGroup::new(&name, group.spec.clone()),
            holder.clone(),
        ));
        Seen::Present(holder)
    }
}

/// Who is seen to hold the lock of a group.
async fn holder(look: &Look, group: &str) -> Option<String> {
    let lease = look.one::<Lease>(&names::failover_lock(group)).await;
    let held = lease
        .present()
        .filter(|lease| lock::is_held(Some(lease), look.hub.now()))?;
    held.spec.as_ref()?.holder_identity.clone()
}
