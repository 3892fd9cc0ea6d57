//! The test-failover-controller.

mod act;
mod networks;
mod observe;

use farshore_runtime::frame::{Controller, Frame};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::TestFailover;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_core::test_failover::decide;
use kube::ResourceExt;

use crate::hub::Hub;

pub fn controller(hub: &Hub) -> Controller {
    Controller::new(hub, |hub, test| Box::pin(reconcile(hub, test)))
        .named(managers::TEST_FAILOVER)
        .concurrency(4)
}

/// Only its own changes wake a test. It polls each second while it progresses, and every ten while its VMs run.
async fn reconcile(hub: &Hub, test: TestFailover) -> Result<Requeue, ReconcileError> {
    // Most of what it reads has no cache, and would be read twice.
    hub.confirm().await;
    let (seen, cluster) = observe::observe(&hub.with(Frame::unwatched), test).await?;
    let decision = decide(&seen, hub.now());
    let mut metadata = seen.test.metadata.clone();
    hub.beside(&seen.test)
        .patch_status(&mut metadata, &seen.test.status, &decision.status)
        .await?;
    hub.publish(&seen.test, &decision.notes).await;
    let acted = async {
        // After the status, which records that a test was restored: these writes remove the evidence.
        // The mirror comes first: a refusal asks the user to delete the test, and then the patch fails.
        if let Some((cluster, mirror)) = cluster.as_ref().zip(seen.target.mirror.present())
            && let Some(patch) = seen.origin().reminder(mirror, hub.now())
        {
            hub.mirrors(cluster)
                .merge(&mirror.name_any(), &patch)
                .await?;
        }
        if let Some(patch) = seen.origin().mark() {
            hub.beside(&seen.test).patch(&mut metadata, patch).await?;
        }
        for step in &decision.steps {
            act::run(hub, cluster.as_ref(), &mut metadata, step).await?;
        }
        Ok(())
    };
    let acted = acted.await;
    hub.record_steps(&acted);
    acted.map(|()| decision.requeue.into())
}
