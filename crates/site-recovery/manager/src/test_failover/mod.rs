//! The testfailover reconciler, known as test-failover-controller (S2).

mod act;
mod observe;

use std::sync::Arc;

use farshore_runtime::apply;
use farshore_runtime::controller::{self, During, ReconcileError, Reconciler, Requeue};
use farshore_runtime::events::Recorder;
use farshore_site_recovery_api::TestFailover;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_core::test_failover;
use futures::StreamExt;
use kube::ResourceExt;
use kube::runtime::watcher;

use crate::hub::{Hub, Troubles};

/// Tests at a time.
const CONCURRENCY: u16 = 4;

struct TestFailovers {
    hub: Hub,
    recorder: Recorder,
    troubles: Troubles,
}

impl Reconciler<TestFailover> for TestFailovers {
    fn name(&self) -> &'static str {
        managers::TEST_FAILOVER
    }

    async fn reconcile(&self, object: Arc<TestFailover>) -> Result<Requeue, ReconcileError> {
        let (name, namespace) = (object.name_any(), &self.hub.namespace);
        let Some((seen, client)) =
            observe::observe(&self.hub, &name, self.troubles.of(&name)).await?
        else {
            return Ok(Requeue::Change);
        };
        let decision = test_failover::decide(&seen, self.hub.process.clock.now());
        let api = self.hub.api::<TestFailover>();
        apply::status(
            &api,
            &name,
            managers::TEST_FAILOVER,
            &seen.test.status,
            &decision.status,
        )
        .await
        .during(format!(
            "writing the status of TestFailover {namespace}/{name}"
        ))?;
        for note in &decision.notes {
            self.recorder.publish(&seen.test, note).await;
        }
        let acted = act::act(&self.hub, client.as_ref(), &seen, &decision.steps).await;
        self.troubles.note(&name, &acted);
        acted?;
        Ok(decision.requeue.into())
    }
}

/// Runs the reconciler until the process shuts down. Nothing wakes a test: it looks each second while it moves, and
/// every ten while its copies stand.
pub async fn run(hub: &Hub) {
    let recorder = hub.recorder(managers::TEST_FAILOVER);
    controller::run(
        &hub.process,
        hub.api::<TestFailover>(),
        watcher::Config::default(),
        TestFailovers {
            hub: hub.clone(),
            recorder,
            troubles: Troubles::default(),
        },
        futures::stream::pending().boxed(),
        CONCURRENCY,
    )
    .await;
}
