//! The work that concerns all groups of the zone. A kind has only one reconciler, so this one serves both jobs.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_runtime::frame::{Controller, Frame, Pace};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::meta::managers;
use kube::ResourceExt;

use crate::hub::Hub;
use crate::{rule, site_groups};

/// Each reconcile reads all groups.
const PACE: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct Zone {
    hub: Hub,
    rejected: Arc<Mutex<rule::Rejected>>,
}

impl AsMut<Frame> for Zone {
    fn as_mut(&mut self) -> &mut Frame {
        self.hub.as_mut()
    }
}

pub fn controller(hub: &Hub) -> Controller {
    let context = Zone {
        hub: hub.clone(),
        rejected: Arc::default(),
    };
    Controller::new(&context, |cx, zone| Box::pin(reconcile(cx, zone)))
        .named(managers::PG_SYNC)
        .paced(Pace::every(PACE))
        .concurrency(1)
}

async fn reconcile(cx: &Zone, zone: ProtectionZone) -> Result<Requeue, ReconcileError> {
    if zone.name_any() != cx.hub.zone {
        return Ok(Requeue::Change);
    }
    // In this order: the rules name what their writes rest on, which would also hold for any write after them.
    let adopted = site_groups::reconcile(&cx.hub, &zone).await;
    let followed = Box::pin(rule::reconcile(&cx.hub, &zone, &cx.rejected)).await?;
    let adopted = match adopted? {
        Requeue::After(pause) => Some(pause),
        Requeue::Change => None,
    };
    Ok(adopted.into_iter().chain(followed).min().into())
}
