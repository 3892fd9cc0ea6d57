//! A lock for the Roles of each site, which the VMs of a namespace share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use farshore_runtime::frame::{ClusterClient, lock};
use tokio::sync::OwnedMutexGuard;

#[derive(Default)]
pub(crate) struct SiteLocks(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>);

impl SiteLocks {
    pub(crate) async fn hold(&self, site: &ClusterClient) -> OwnedMutexGuard<()> {
        let own = lock(&self.0).entry(site.name.clone()).or_default().clone();
        own.lock_owned().await
    }
}
