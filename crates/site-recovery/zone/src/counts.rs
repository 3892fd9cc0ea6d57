//! Keeps the counts in each zone's status current. They change with every request, and are not worth the checks of a cycle.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::{conditions, meta};
use farshore_runtime::frame::Frame;
use farshore_site_recovery_api::conditions::zone::REPLICAS_ADOPTED;
use farshore_site_recovery_api::{ProtectionRequest, ProtectionZone};
use farshore_site_recovery_core::zone::protected_vms;
use kube::ResourceExt;
use tokio::time::{sleep, timeout};

use crate::Result;
use crate::context::Zones;
use crate::cycles::Cycles;

/// Shortest and longest time between two counts.
const REST: Duration = Duration::from_secs(2);
const LONGEST_REST: Duration = Duration::from_secs(60);

/// The requests of a zone.
pub struct Requests(pub Vec<Arc<ProtectionRequest>>);

impl Requests {
    /// Their CRD may have been deleted; a cycle puts it back.
    pub async fn read(frame: &Frame, namespace: &str) -> Result<Self> {
        let all = frame.cached().own::<ProtectionRequest>(namespace).shared();
        let all = all.wake_on(&["/status/phase", "/status/volumes"]);
        all.list_if_served("").await.map(Self)
    }

    pub fn protected(&self) -> usize {
        protected_vms(self.0.iter().map(|request| &**request))
    }

    pub fn ports(&self) -> usize {
        let statuses = self.0.iter().flat_map(|request| &request.status);
        let volumes = statuses.flat_map(|status| &status.volumes);
        BTreeSet::from_iter(volumes.map(|volume| volume.port)).len()
    }
}

/// Never ends.
pub async fn follow(zones: &Zones) {
    loop {
        let (frame, changed) = zones.following("counts");
        match update(&frame, &zones.state.cycles).await {
            Ok(true) => drop(timeout(LONGEST_REST, changed).await),
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(%error, "cannot update the counts of the zones");
                let _ = timeout(LONGEST_REST, changed).await;
            }
        }
        sleep(REST).await;
    }
}

/// Returns whether all counts are current.
async fn update(frame: &Frame, cycles: &Cycles) -> Result<bool> {
    let mut is_current = true;
    for mut zone in frame.cached().own::<ProtectionZone>("").list("").await? {
        let is_counted = !zone.spec.paused && zone.metadata.deletion_timestamp.is_none();
        let old = zone.status.take().filter(|s| s.protected_vms.is_some());
        let Some(old) = old.filter(|_| is_counted) else {
            continue;
        };
        let namespace = zone.namespace().unwrap_or_default();
        let (requests, mut new) = (Requests::read(frame, &namespace).await?, old.clone());
        [new.protected_vms, new.ports_in_use] =
            [requests.protected(), requests.ports()].map(|count| i32::try_from(count).ok());
        if new == old {
            continue;
        }
        if cycles.runs(&namespace) {
            is_current = false;
        } else if conditions::get(&old.conditions, REPLICAS_ADOPTED).is_some() {
            // Its warning is about requests.
            frame.wake("ProtectionZone", &namespace, meta::name(&zone.metadata));
        } else {
            let zones = frame.beside(&zone);
            zones.patch_status(&mut zone.metadata, &old, &new).await?;
        }
    }
    Ok(is_current)
}
