//! Keeps the CRDs current, and keeps reconcilers from acting on a status that a CRD of RamenDR or OLM would not keep.

use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use farshore_common::kind::Kind;
use farshore_common::object::{name, namespace, text};
use farshore_ramen_api::conditions::CRD_CURRENT;
use farshore_ramen_api::{
    DRCluster, DRClusterConfig, DRPlacementControl, DRPolicy, VolumeReplicationGroup, crds,
};
use farshore_ramen_core::crds::{Mismatch, conditions, is_ramendrs};
use farshore_ramen_core::kinds::{DR_CLUSTER, DR_CLUSTER_CONFIG, DR_POLICY, DRPC, VRG};
use farshore_runtime::ProcessError;
use farshore_runtime::definitions::Definitions;
use farshore_runtime::frame::{self, Controller, Frame, Own, lock};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::{ReconcileError, Result};

/// Pause after the CRDs could not be applied.
const RETRY: Duration = Duration::from_secs(2);
/// The same, if the controllers run meanwhile.
const RETRY_OTHERS: Duration = Duration::from_secs(30);
/// After so many failures at the start the process ends. One that only waited would look healthy while no failover works.
const ATTEMPTS: u32 = 15;

/// The CRDs of a chart.
pub(crate) struct Chart {
    name: &'static str,
    /// The kinds whose status the decisions rest on.
    kinds: &'static [Kind],
    /// The CRDs of those.
    essential: Definitions,
    others: Definitions,
}

impl Chart {
    pub fn hub() -> Self {
        static HUB: LazyLock<Chart> =
            LazyLock::new(|| Chart::new("ramen-hub", crds::hub(), &[DR_POLICY, DR_CLUSTER, DRPC]));
        HUB.share()
    }

    pub fn cluster() -> Self {
        static CLUSTER: LazyLock<Chart> = LazyLock::new(|| {
            Chart::new(
                "ramen-dr-cluster",
                crds::cluster(),
                &[DR_CLUSTER_CONFIG, VRG],
            )
        });
        CLUSTER.share()
    }

    /// A lab starts many operators in one process, and each would serialize all schemas again.
    fn share(&self) -> Self {
        Self {
            name: self.name,
            kinds: self.kinds,
            essential: self.essential.share(),
            others: self.others.share(),
        }
    }

    fn new(name: &'static str, all: Vec<CustomResourceDefinition>, kinds: &'static [Kind]) -> Self {
        let (essential, others) = all
            .into_iter()
            .partition(|crd| kinds.iter().any(|it| it.kind == crd.spec.names.kind));
        let [essential, others] =
            [essential, others].map(|crds| Definitions::new(crds).unless(is_ramendrs));
        Self {
            name,
            kinds,
            essential,
            others,
        }
    }

    /// Also returns whether it must be repeated. Only an error with an essential CRD may keep a failover from running.
    async fn apply(&self, frame: &Frame) -> Result<(Option<Mismatch>, bool)> {
        let essential = self.essential.apply(&frame.home()).await?.outdated;
        let (others, has_failed) = match self.others.apply(&frame.home()).await {
            Ok(applied) => (applied.outdated, false),
            Err(error) => (vec![error.to_string()], true),
        };
        Ok((Mismatch::new(self.name, &essential, &others), has_failed))
    }

    /// Has every object of the essential kinds reconciled again.
    async fn wake(&self, frame: &Frame) -> Result<()> {
        for kind in self.kinds {
            let wake = |object: Value| {
                frame.wake(kind.kind, namespace(&object), name(&object));
                None::<()>
            };
            frame
                .local(*kind, "")
                .filter_map_if_served("", wake)
                .await?;
        }
        Ok(())
    }
}

/// A kind whose objects show what is wrong with the CRDs. Each reconcile looks for that, so it must not serialize the object.
pub(crate) trait Guarded: Own {
    fn status_conditions(&self) -> &[Condition];
}

macro_rules! guarded {
    ($($kind:ty),*) => {$(
        impl Guarded for $kind {
            fn status_conditions(&self) -> &[Condition] {
                self.status.as_ref().map_or(&[], |it| &it.conditions)
            }
        }
    )*};
}

guarded!(
    DRCluster,
    DRClusterConfig,
    DRPlacementControl,
    DRPolicy,
    VolumeReplicationGroup
);

/// What is wrong with the installed CRDs.
#[derive(Default)]
pub(crate) struct Crds {
    mismatch: Mutex<Option<Mismatch>>,
    compared: Notify,
}

impl Crds {
    /// Runs the controllers, once the CRDs have been applied or compared.
    pub async fn run(
        &self,
        frame: &Frame,
        chart: &Chart,
        controllers: Vec<Controller>,
    ) -> Result<(), ProcessError> {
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
            error = self.follow(frame, chart) => Err(error),
            () = run => Ok(()),
        }
    }

    /// Applies the CRDs again whenever one of them changes. It returns only if the controllers cannot start.
    async fn follow(&self, frame: &Frame, chart: &Chart) -> ProcessError {
        let (mut running, mut stale, mut attempt) = (false, false, 0);
        loop {
            attempt += u32::from(!running);
            let (following, changed) = frame.following("the CRDs");
            let checked = async {
                let (found, has_failed) = chart.apply(&following).await?;
                let same = std::mem::replace(&mut *lock(&self.mismatch), found.clone()) == found;
                stale |= running && !same;
                running = true;
                self.compared.notify_one();
                match &found {
                    _ if same => {}
                    Some(mismatch) if mismatch.pauses => tracing::error!("{}", mismatch.message),
                    Some(mismatch) => tracing::warn!("{}", mismatch.message),
                    None => tracing::info!("the CRDs are current"),
                }
                if stale {
                    chart.wake(frame).await?;
                }
                stale = false;
                Ok::<_, ReconcileError>(has_failed)
            };
            match checked.await {
                Ok(false) => changed.await,
                Ok(true) => timeout(RETRY_OTHERS, changed).await.unwrap_or_default(),
                Err(error) if !running && attempt == ATTEMPTS => {
                    return ProcessError::new(format!(
                        "cannot start without current CRDs: {error}"
                    ));
                }
                Err(error) => {
                    tracing::error!(%error, "cannot apply the CRDs; retrying in {} s", RETRY.as_secs());
                    sleep(RETRY).await;
                }
            }
        }
    }

    /// Whether the CRDs allow the object to be reconciled. What is wrong with them is shown on it first.
    pub async fn allow<K: Guarded>(&self, frame: &Frame, object: &K) -> Result<bool> {
        let mismatch = lock(&self.mismatch).clone();
        let kind = K::kind(&());
        // These are deleted without regard to their status.
        let leaves = object.meta().deletion_timestamp.is_some()
            && !matches!(&*kind, "DRPlacementControl" | "VolumeReplicationGroup");
        let is_marked = object
            .status_conditions()
            .iter()
            .any(|c| c.type_ == CRD_CURRENT);
        if !leaves && (mismatch.is_some() || is_marked) {
            let whole = json!(object);
            let written = show(frame, &K::plural(&()), &whole, mismatch.as_ref()).await?;
            return Ok(!written && mismatch.is_none_or(|mismatch| !mismatch.pauses));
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
