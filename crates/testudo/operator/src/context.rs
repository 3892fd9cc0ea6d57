//! What a reconcile is given: the frame, the settings and the object stores.

use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use farshore_common::kind::Kind;
use farshore_runtime::Process;
use farshore_runtime::frame::{Engine, Frame, Objects, Own, Remote, Watches, kubeconfig, lock};
use farshore_testudo_api::meta::MANAGER;
use farshore_testudo_api::{API_VERSION, Cluster, GROUP, velero};
use farshore_testudo_core::settings::Settings;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::store::Stores;

/// The world, for one reconcile. Objects of Testudo and Velero wake who has read them; other kinds must be polled.
#[derive(Clone)]
pub(crate) struct Context {
    frame: Frame,
    settings: Arc<Mutex<Settings>>,
    stores: Arc<Mutex<Stores>>,
}

impl Deref for Context {
    type Target = Frame;

    fn deref(&self) -> &Frame {
        &self.frame
    }
}

impl AsMut<Frame> for Context {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

impl Context {
    pub fn new(process: &Process) -> (Self, Watches) {
        let engine = Engine {
            manager: MANAGER,
            group: GROUP,
            all_namespaces: false,
            watch: |read| {
                [API_VERSION, velero::API_VERSION]
                    .contains(&&*read.api_version)
                    .then(|| read.clone())
            },
            kubeconfig: |frame, name| {
                Box::pin(async move {
                    let cluster = frame.own::<Cluster>("").require(&name).await;
                    kubeconfig_of(&frame, &cluster.map_err(|e| e.to_string())?).await
                })
            },
        };
        let (frame, watches) = Frame::new(process, engine);
        (
            Self {
                frame,
                settings: Arc::default(),
                stores: Arc::default(),
            },
            watches,
        )
    }

    /// See [`Frame::unwatched`].
    pub fn unwatched(&self) -> Self {
        Self {
            frame: self.frame.unwatched(),
            ..self.clone()
        }
    }

    pub fn settings(&self) -> Settings {
        *lock(&self.settings)
    }

    pub fn set_settings(&self, settings: Settings) {
        *lock(&self.settings) = settings;
    }

    pub fn stores(&self) -> MutexGuard<'_, Stores> {
        lock(&self.stores)
    }

    /// Objects of one of our kinds.
    pub fn hub<K: Own>(&self) -> Objects<K> {
        self.own(&self.process().namespace)
    }

    /// Objects of another kind in the operator's namespace.
    pub fn hub_json(&self, kind: Kind) -> Objects<Value> {
        self.local(kind, &self.process().namespace)
    }
}

/// The kubeconfig of a cluster, from wherever its spec has it. An error is a sentence.
pub(crate) async fn kubeconfig_of(frame: &Frame, cluster: &Cluster) -> Result<Vec<u8>, String> {
    let spec = &cluster.spec;
    if let Some(secret) = &spec.kube_config_secret_ref {
        let key = secret.key.as_deref().unwrap_or("kubeconfig");
        let [file] = frame.secret(&secret.name, [key]).await?;
        return Ok(file);
    }
    match spec.kube_config.as_deref().map(str::trim) {
        None | Some("") => Ok(kubeconfig(
            &json!({"server": spec.endpoint}),
            &json!({"token": spec.token}),
        )),
        Some(text) => BASE64_STANDARD.decode(text.replace('\n', "")).map_err(|_| {
            format!(
                "spec.kubeConfig of Cluster {} is not base64; use kubeConfigSecretRef",
                cluster.name_any()
            )
        }),
    }
}

/// A workload cluster's Velero.
pub(crate) trait Velero {
    /// Objects in its namespace.
    fn velero<T>(&self, kind: Kind) -> Objects<T>;
}

impl Velero for Remote {
    fn velero<T>(&self, kind: Kind) -> Objects<T> {
        self.view(kind, velero::NAMESPACE)
    }
}
