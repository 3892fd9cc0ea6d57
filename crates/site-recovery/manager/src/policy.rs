//! The controller of DRBDReplicationPolicies: reports which policy governs and how many requests it serves.

use std::time::Duration;

use farshore_runtime::frame::{Controller, Evidence, Pace};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionRequest};
use farshore_site_recovery_core::protection::policy;
use kube::ResourceExt;

use crate::hub::Hub;
use crate::migrate::defaults;

/// Each new request wakes it, and each reconcile counts them all.
const PACE: Duration = Duration::from_secs(2);

pub fn controller(hub: &Hub) -> Controller {
    Controller::new(hub, |hub, policy| Box::pin(reconcile(hub, policy)))
        .named(managers::POLICY)
        .paced(Pace::every(PACE))
        .concurrency(1)
}

async fn reconcile(hub: &Hub, mut own: DRBDReplicationPolicy) -> Result<Requeue, ReconcileError> {
    // The status only informs.
    hub.rests_on(Evidence::NONE).await;
    let policies = hub.objects().wake_on(&["/spec/isDefault"]);
    defaults::of_policy(hub, &mut own).await?;
    let all = policies.list("").await?;
    let requests = hub.objects::<ProtectionRequest>().shared();
    let requests = requests.wake_on(&["/metadata/uid"]).list("").await?.len();
    if let Some(status) =
        policy::statuses(&all, requests, &hub.zone, hub.now()).get(&own.name_any())
    {
        policies
            .patch_status(&mut own.metadata, &own.status, status)
            .await?;
    }
    Ok(Requeue::Change)
}
