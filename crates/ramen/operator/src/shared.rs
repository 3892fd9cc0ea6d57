//! What both processes do alike.

use std::sync::Arc;
use std::time::Duration;

use farshore_common::converge::Write;
use farshore_common::object::text;
use farshore_ramen_api::GROUP;
use farshore_ramen_api::config::{self, RamenConfig};
use farshore_ramen_core::{kinds, migrate};
use farshore_runtime::frame::{Collection, Engine, FindKubeconfig, Frame, Readable, Watch};
use farshore_runtime::reconcile::Requeue;
use farshore_runtime::{Process, converge};
use futures::future::BoxFuture;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::crds::{Crds, Guarded};
use crate::store::{Buckets, Store};
use crate::{ReconcileError, Result};

/// The context of one reconcile. `S` is the state that only this process has.
#[derive(Clone)]
pub(crate) struct Context<S> {
    pub frame: Frame,
    pub state: S,
    pub crds: Arc<Crds>,
    buckets: Arc<Buckets>,
    config_map: &'static str,
}

impl<S> AsMut<Frame> for Context<S> {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

impl<S: Sync> Context<S> {
    pub fn new(frame: Frame, config_map: &'static str, state: S) -> Self {
        Self {
            frame,
            state,
            crds: Arc::default(),
            buckets: Arc::default(),
            config_map,
        }
    }

    pub async fn config(&self) -> Result<RamenConfig> {
        config(&self.frame, self.config_map).await
    }

    /// Reconciles an object, if the installed CRDs allow it.
    pub fn guarded<'a, K: Guarded>(
        &'a self,
        object: K,
        reconcile: fn(&'a Self, K) -> BoxFuture<'a, Result<Requeue>>,
    ) -> BoxFuture<'a, Result<Requeue>> {
        Box::pin(async move {
            if !self.crds.allow(&self.frame, &object).await? {
                return Ok(Requeue::Change);
            }
            reconcile(self, object).await
        })
    }

    pub fn store<'a>(&'a self, config: &'a RamenConfig) -> Store<'a> {
        Store {
            frame: &self.frame,
            buckets: &self.buckets,
            config,
        }
    }
}

/// The frame of a process. `kubeconfig` finds that of another cluster.
pub(crate) fn frame(
    process: &Process,
    manager: &'static str,
    kubeconfig: Option<FindKubeconfig>,
) -> Frame {
    let is_hub = kubeconfig.is_some();
    let engine = Engine {
        manager,
        group: GROUP,
        all_namespaces: true,
        watch: Box::new(move |_, read| watch(read, is_hub)),
        kubeconfig,
        remote_read_timeout: Duration::from_secs(10),
        strict: true,
        migrations: migrate::STEPS,
    };
    Frame::new(process, engine)
}

/// One watch for each kind, over all namespaces: applications are in hundreds. Secrets have none.
fn watch(read: &Collection, is_hub: bool) -> Option<Watch> {
    match &*read.kind {
        "StatefulSet" | "Secret" | "ApplicationSet" => None,
        "Namespace" if is_hub => None,
        "ConfigMap" => Some(Watch::cache(read.clone())),
        // Only their volumes matter. The rest of a pod is large, and may hold secrets.
        "Pod" => Some(Watch::cache(read.everywhere()).without(&[
            "/metadata/annotations",
            "/metadata/labels",
            "/metadata/ownerReferences",
            "/spec/affinity",
            "/spec/containers",
            "/spec/ephemeralContainers",
            "/spec/initContainers",
            "/spec/tolerations",
            "/status",
        ])),
        // Those of other products are many, and large.
        "CustomResourceDefinition" => Some(Watch::metadata(read.clone())),
        _ => Some(Watch::cache(read.everywhere())),
    }
}

/// A ConfigMap, read for the settings in it. A cache parses those once.
#[derive(Clone, Deserialize)]
#[serde(from = "Value", bound = "T: DeserializeOwned")]
struct Settings<T>(std::result::Result<T, String>);

impl<T: DeserializeOwned> From<Value> for Settings<T> {
    fn from(map: Value) -> Self {
        let parsed = serde_saphyr::from_str(text(&map["data"][config::KEY]));
        Self(parsed.map_err(|why| why.to_string()))
    }
}

/// The settings in this ConfigMap of the operator's namespace.
pub(crate) async fn config<T: Readable>(frame: &Frame, name: &str) -> Result<T> {
    let namespace = &frame.process().namespace;
    let maps = frame.cached().local(kinds::CONFIG_MAP, namespace);
    let Settings(settings) = maps.require(name).await?;
    settings.map_err(|why| {
        ReconcileError::new(format!(
            "key {} of ConfigMap {namespace}/{name} is invalid: {why}",
            config::KEY
        ))
    })
}

/// Carries out a write on the process's own cluster.
pub(crate) async fn write(frame: &Frame, write: &Write) -> Result<()> {
    let cluster = |kind, namespace: &str| frame.local(kind, namespace);
    converge::write(&cluster, std::slice::from_ref(write)).await
}
