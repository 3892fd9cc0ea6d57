//! Which VMs of a namespace name which claims. Requests that are validated together share one list of the VMs.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::{Cause, Seen, object};
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::protection::volumes::{self, Fate, Planned};
use farshore_site_recovery_core::protection::{ClaimUser, Observed, Side};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::hub::Hub;

/// How long a list is used. A VM that is newer is noticed on its site, when it opens the claim.
const VALID: SignedDuration = SignedDuration::from_secs(2);

/// By cluster and namespace, with the time of the list.
type Lists = BTreeMap<(String, String), (Timestamp, Arc<Vec<ClaimUser>>)>;

#[derive(Clone, Default)]
pub struct ClaimIndex(Arc<Mutex<Lists>>);

impl ClaimIndex {
    /// Adds to the source's side the other VMs that name a claim of the request's.
    pub async fn add_users(&self, hub: &Hub, source: &ClusterClient, seen: &mut Observed) {
        let vm = seen.request.vm();
        let Some(side) = seen.sides.get_mut(&source.name) else {
            return;
        };
        match self.users(hub, source, &vm.namespace).await {
            Ok(all) => {
                let others = all
                    .iter()
                    .filter(|u| u.vm != vm.name && side.pvcs.contains_key(&u.claim));
                side.claim_users = others.cloned().collect();
            }
            Err(cause) => *side = Side::unreachable(cause),
        }
    }

    async fn users(
        &self,
        hub: &Hub,
        cluster: &ClusterClient,
        namespace: &str,
    ) -> Result<Arc<Vec<ClaimUser>>, Cause> {
        let key = (cluster.name.clone(), namespace.to_owned());
        let mut lists = self.0.lock().await;
        lists.retain(|_, (at, _)| hub.now().duration_since(*at).abs() < VALID);
        if let Some((_, users)) = lists.get(&key) {
            return Ok(users.clone());
        }
        let of_vm = |vm: Value| {
            let user = |planned: Planned| {
                Some(ClaimUser {
                    claim: planned.claim?,
                    vm: object::name(&vm).into(),
                    writes: planned.fate != Fate::Copied,
                })
            };
            Some(Vec::from_iter(
                volumes::plan(&vm).into_iter().filter_map(user),
            ))
        };
        let users = match cluster
            .unwatched()
            .live()
            .json(VM, namespace)
            .look_some("", of_vm)
            .await
        {
            Seen::Present(all) => Arc::new(all.concat()),
            Seen::Absent => Arc::default(),
            Seen::Unknown(cause) => return Err(cause),
        };
        lists.insert(key, (hub.now(), users.clone()));
        Ok(users)
    }
}
