//! Follows the installed CRDs, and keeps reconcilers from acting on a status that the API server would not keep.

use std::convert::Infallible;
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use farshore_common::object::{items, name, namespace, text};
use farshore_common::{CauseKind, Seen};
use farshore_ramen_api::conditions::CRD_CURRENT;
use farshore_ramen_api::{
    API_VERSION, DRCluster, DRClusterConfig, DRPlacementControl, DRPolicy, VolumeReplicationGroup,
    crds,
};
use farshore_ramen_core::crds::{Mismatch, Wanted, compare, conditions};
use farshore_ramen_core::kinds;
use farshore_runtime::frame::{self, Controller, Frame, Own, lock};
use kube::CustomResourceExt;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::{ReconcileError, Result};

/// Pause after the CRDs could not be read.
const RETRY: Duration = Duration::from_secs(2);

/// The CRDs of a chart. Of each kind that is reconciled, the fields of release 0.1.0 are essential.
pub(crate) struct Chart(&'static str, Vec<Wanted>);

pub(crate) static HUB: LazyLock<Chart> = LazyLock::new(|| {
    let essential = json!([DRPolicy::crd(), DRCluster::crd(), DRPlacementControl::crd()]);
    Chart::new("ramen-hub", &json!(crds::hub()), &essential)
});

pub(crate) static CLUSTER: LazyLock<Chart> = LazyLock::new(|| {
    let essential = json!([DRClusterConfig::crd(), VolumeReplicationGroup::crd()]);
    Chart::new("ramen-dr-cluster", &json!(crds::cluster()), &essential)
});

impl Chart {
    fn new(chart: &'static str, all: &Value, essential: &Value) -> Self {
        let wanted = |whole: &Value| Wanted {
            essential: items(essential)
                .find(|crd| name(crd) == name(whole))
                .cloned()
                .unwrap_or_default(),
            whole: whole.clone(),
        };
        Self(chart, items(all).map(wanted).collect())
    }

    async fn compare(&self, frame: &Frame) -> Result<Option<Mismatch>> {
        let (installed, mut all) = (frame.local::<Value>(kinds::DEFINITION, ""), Vec::new());
        for wanted in &self.1 {
            match installed.look(name(&wanted.whole)).await {
                Seen::Unknown(cause) if cause.kind != CauseKind::Forbidden => {
                    return Err(cause.into());
                }
                seen => all.push((wanted, seen)),
            }
        }
        Ok(compare(self.0, &all))
    }

    /// Has every object of the reconciled kinds reconciled again.
    async fn wake(&self, frame: &Frame) -> Result<()> {
        for wanted in self.1.iter().filter(|wanted| !wanted.essential.is_null()) {
            let names = &wanted.essential["spec"]["names"];
            let (kind, plural) = (text(&names["kind"]), text(&names["plural"]));
            let objects = frame
                .home()
                .of_resource(plural, &json!({"apiVersion": API_VERSION, "kind": kind}));
            let wake = |object: Value| {
                frame.wake(kind, namespace(&object), name(&object));
                None::<()>
            };
            objects.filter_map_if_served("", wake).await?;
        }
        Ok(())
    }
}

/// What is wrong with the installed CRDs.
#[derive(Default)]
pub(crate) struct Crds {
    mismatch: Mutex<Option<Mismatch>>,
    compared: Notify,
}

impl Crds {
    /// Runs the controllers, once the CRDs have been compared.
    pub async fn run(&self, frame: &Frame, chart: &Chart, controllers: Vec<Controller>) {
        let run = async {
            let shutdown = &frame.process().shutdown;
            if shutdown
                .run_until_cancelled(self.compared.notified())
                .await
                .is_some()
            {
                frame::run(frame, controllers).await;
            }
        };
        tokio::select! {
            biased;
            never = self.follow(frame, chart) => match never {},
            () = run => {}
        }
    }

    /// Compares the CRDs whenever one of them changes.
    async fn follow(&self, frame: &Frame, chart: &Chart) -> Infallible {
        let (mut running, mut stale) = (false, false);
        loop {
            let (following, changed) = frame.following("the CRDs");
            let checked = async {
                let found = chart.compare(&following).await?;
                let same = std::mem::replace(&mut *lock(&self.mismatch), found.clone()) == found;
                stale |= running && !same;
                running = true;
                self.compared.notify_one();
                match &found {
                    _ if same => {}
                    Some(mismatch) if mismatch.pauses() => tracing::error!("{}", mismatch.message),
                    Some(mismatch) => tracing::warn!("{}", mismatch.message),
                    None => tracing::info!("the CRDs are current"),
                }
                if stale {
                    chart.wake(frame).await?;
                }
                stale = false;
                Ok::<_, ReconcileError>(())
            };
            match checked.await {
                Ok(()) => changed.await,
                Err(error) => {
                    tracing::warn!(%error, "cannot check the CRDs; retrying in {} s", RETRY.as_secs());
                    sleep(RETRY).await;
                }
            }
        }
    }

    /// Whether the CRDs allow the object to be reconciled. What is wrong with them is shown on it first.
    pub async fn allow<K: Own>(&self, frame: &Frame, object: &K) -> Result<bool> {
        let mismatch = lock(&self.mismatch).clone();
        let kind = K::kind(&());
        // These are deleted without regard to their status.
        let leaves = object.meta().deletion_timestamp.is_some()
            && !matches!(&*kind, "DRPlacementControl" | "VolumeReplicationGroup");
        let whole = json!(object);
        let is_marked = items(&whole["status"]["conditions"]).any(|c| c["type"] == CRD_CURRENT);
        if !leaves && (mismatch.is_some() || is_marked) {
            let written = show(frame, &K::plural(&()), &whole, mismatch.as_ref()).await?;
            return Ok(!written && mismatch.is_none_or(|mismatch| !mismatch.pauses()));
        }
        Ok(true)
    }
}

/// Writes the conditions, and returns whether it had to. It reads the object as JSON, so that the rest of its status stays.
async fn show(
    frame: &Frame,
    plural: &str,
    object: &Value,
    mismatch: Option<&Mismatch>,
) -> Result<bool> {
    let objects = frame.home().of_resource(plural, object);
    let mut object = objects.require(name(object)).await?;
    let old = Vec::deserialize(&object["status"]["conditions"]).unwrap_or_default();
    let (kind, generation) = (
        text(&object["kind"]),
        object["metadata"]["generation"].as_i64(),
    );
    let Some(new) = conditions(mismatch, kind, &old, generation, frame.now()) else {
        return Ok(false);
    };
    object["status"]["conditions"] = json!(new);
    objects.replace(&object, Some("status")).await.map(|_| true)
}
