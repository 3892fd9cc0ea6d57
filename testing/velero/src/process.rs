//! One run of the server or of the node agents: its caches and its tasks, which all end when it is killed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::api::{self, Api, RETRY, Result, unless};
use crate::discovery::Resources;
use crate::object::{Object, duration, stamp};
use crate::{NAMESPACE, Nodes, Now, ObjectStore, Switches, Version, lock};

pub const BACKUPS: &str = "backups";
pub const RESTORES: &str = "restores";
pub const LOCATIONS: &str = "backupstoragelocations";
pub const VOLUME_BACKUPS: &str = "podvolumebackups";
pub const VOLUME_RESTORES: &str = "podvolumerestores";
pub const DELETE_REQUESTS: &str = "deletebackuprequests";
pub const SCHEDULES: &str = "schedules";
pub const SECRETS: &str = "secrets";
pub const DEPLOYMENTS: &str = "deployments";
pub const AGENT_PODS: &str = "agent pods";
pub const RESTORED_PODS: &str = "restored pods";

/// How long Velero goes without noticing a new definition.
const DISCOVERY_REFRESH: Duration = Duration::from_secs(300);

/// What outlives a process.
pub struct Shared {
    pub api: Api,
    pub now: Now,
    pub nodes: Arc<dyn Nodes>,
    pub object_store: ObjectStore,
    pub switches: Mutex<Arc<Switches>>,
    /// The latest snapshot with bulk of each source, by its location, namespace and name.
    pub uploads: Mutex<BTreeMap<[String; 3], String>>,
    /// A cache or a switch has changed.
    pub changed: Notify,
}

impl Shared {
    pub fn switch(&self, change: impl FnOnce(&mut Switches)) {
        change(Arc::make_mut(&mut lock(&self.switches)));
        self.changed.notify_waiters();
    }
}

/// Gives each object that needs work a task, which calls `work` until the object needs none.
#[derive(Clone, Copy)]
pub struct Controller {
    pub needs_work: fn(&Value) -> bool,
    pub work: fn(&Process, Value) -> BoxFuture<'_, Result>,
}

type Cache = BTreeMap<String, Arc<Value>>;

pub struct Process {
    shared: Arc<Shared>,
    killed: CancellationToken,
    /// Where its own objects are.
    pub namespace: String,
    /// A cache is there once its collection has been listed.
    caches: Mutex<BTreeMap<&'static str, Cache>>,
    /// The uids of the objects that have a task.
    busy: Mutex<BTreeSet<String>>,
    pub discovered: Mutex<Option<(Instant, Arc<Resources>)>>,
    /// The names of the Backups that wait for their turn.
    pub backup_queue: Mutex<Vec<String>>,
    pub backup_turn: tokio::sync::Mutex<()>,
    pub restore_turn: tokio::sync::Mutex<()>,
    pub finalizer_turn: tokio::sync::Mutex<()>,
}

impl std::ops::Deref for Process {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

/// Restored pods are in many namespaces and are found by uid; everything else by name.
fn key(cache: &str, object: &Value) -> String {
    if cache == RESTORED_PODS {
        object.uid()
    } else {
        object.name()
    }
    .to_owned()
}

impl Process {
    pub fn new(shared: Arc<Shared>, killed: CancellationToken) -> Arc<Self> {
        let namespace = lock(&shared.switches).namespace.clone();
        Arc::new(Self {
            shared,
            killed,
            namespace: namespace.unwrap_or_else(|| NAMESPACE.into()),
            caches: Mutex::default(),
            busy: Mutex::default(),
            discovered: Mutex::default(),
            backup_queue: Mutex::default(),
            backup_turn: tokio::sync::Mutex::default(),
            restore_turn: tokio::sync::Mutex::default(),
            finalizer_turn: tokio::sync::Mutex::default(),
        })
    }

    /// Another process, which ends with this one at the latest.
    pub fn child(&self) -> Arc<Self> {
        Self::new(self.shared.clone(), self.killed.child_token())
    }

    pub fn kill(&self) {
        self.killed.cancel();
    }

    /// The collection of one of Velero's kinds.
    pub fn own(&self, plural: &str) -> String {
        api::collection("velero.io/v1", &self.namespace, plural)
    }

    /// Creates an object of one of Velero's kinds.
    pub async fn create(&self, kind: &str, mut metadata: Value, spec: Value) -> Result<Value> {
        metadata["namespace"] = self.namespace.as_str().into();
        let object =
            json!({"apiVersion": "velero.io/v1", "kind": kind, "metadata": metadata, "spec": spec});
        self.api.add(&object).await
    }

    pub async fn config_map(&self, name: &str) -> Result<Value> {
        self.api
            .get(&api::core(&self.namespace, "configmaps"), name)
            .await
    }

    pub fn spawn(&self, task: BoxFuture<'static, ()>) {
        let killed = self.killed.clone();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = killed.cancelled() => {}
                () = task => {}
            }
        });
    }

    /// Keeps a cache up to date from now on. Returns when it is filled.
    pub async fn follow(self: &Arc<Self>, cache: &'static str, controller: Option<Controller>) {
        let collection = match cache {
            SECRETS => api::core(&self.namespace, SECRETS),
            AGENT_PODS => api::core(&self.namespace, "pods?labelSelector=name%3Dnode-agent"),
            RESTORED_PODS => api::core("", "pods?labelSelector=velero.io%2Frestore-name"),
            DEPLOYMENTS => api::collection("apps/v1", &self.namespace, DEPLOYMENTS),
            plural => self.own(plural),
        };
        let this = self.clone();
        self.spawn(Box::pin(async move {
            loop {
                if let Ok(list) = this.api.read(&collection).await {
                    let version = list.text("metadata.resourceVersion").to_owned();
                    let mut items = api::items(list);
                    items.sort_by_cached_key(|item| item.time("metadata.creationTimestamp"));
                    let items: Vec<_> = items.into_iter().map(slim).collect();
                    let listed = items.iter().map(|item| (key(cache, item), item.clone()));
                    lock(&this.caches).insert(cache, listed.collect());
                    this.changed.notify_waiters();
                    for item in items {
                        this.dispatch(cache, controller, item);
                    }
                    let seen =
                        |event: &str, object| this.seen(cache, controller, event, slim(object));
                    this.api.watch(&collection, version, &seen).await;
                }
                tokio::time::sleep(RETRY).await;
            }
        }));
        self.until(&|| lock(&self.caches).contains_key(cache)).await;
    }

    fn seen(
        self: &Arc<Self>,
        cache: &'static str,
        controller: Option<Controller>,
        event: &str,
        object: Arc<Value>,
    ) {
        let key = key(cache, &object);
        if event == "DELETED" {
            lock(&self.caches).entry(cache).or_default().remove(&key);
        } else {
            lock(&self.caches)
                .entry(cache)
                .or_default()
                .insert(key, object.clone());
            self.dispatch(cache, controller, object);
        }
        self.changed.notify_waiters();
    }

    fn dispatch(
        self: &Arc<Self>,
        cache: &'static str,
        controller: Option<Controller>,
        object: Arc<Value>,
    ) {
        let Some(Controller { needs_work, work }) = controller else {
            return;
        };
        if !needs_work(&object) || !lock(&self.busy).insert(object.uid().into()) {
            return;
        }
        let this = self.clone();
        self.spawn(Box::pin(async move {
            let mut cached = this.cached(cache, object.name());
            while let Some(live) = this.live(&object).await.filter(needs_work) {
                if let Err(error) = unless(404, work(&this, live).await) {
                    tracing::debug!(%error, kind = cache, name = object.name(), "Velero will retry");
                    tokio::time::sleep(RETRY).await;
                }
                // Virtual time stands still for a loop that never sleeps.
                tokio::time::sleep(Duration::from_millis(1)).await;
                cached = this.cached(cache, object.name());
            }
            lock(&this.busy).remove(object.uid());
            // An event during the last read found the object busy.
            if let Some(newer) = this.cached(cache, object.name()) && cached.is_none_or(|cached| !Arc::ptr_eq(&cached, &newer)) {
                this.dispatch(cache, controller, newer);
            }
        }));
    }

    /// An object of Velero's as the API server has it now.
    pub async fn live(&self, object: &Value) -> Option<Value> {
        let live = self.api.get(&api::home(object), object.name()).await;
        live.ok().filter(|live| live.uid() == object.uid())
    }

    pub fn cached(&self, cache: &str, key: &str) -> Option<Arc<Value>> {
        lock(&self.caches).get(cache)?.get(key).cloned()
    }

    pub fn select(&self, cache: &str, wanted: &dyn Fn(&Value) -> bool) -> Vec<Arc<Value>> {
        let caches = lock(&self.caches);
        let all = caches.get(cache).into_iter().flat_map(Cache::values);
        all.filter(|object| wanted(object)).cloned().collect()
    }

    /// Puts a new object into its cache ahead of the watch, so that its absence means that it was deleted.
    pub fn remember(&self, cache: &'static str, object: &Value) {
        let mut caches = lock(&self.caches);
        caches
            .entry(cache)
            .or_default()
            .entry(key(cache, object))
            .or_insert_with(|| slim(object.clone()));
    }

    /// Waits for a condition on caches and switches.
    pub async fn until(&self, holds: &(dyn Fn() -> bool + Sync)) {
        loop {
            let changed = self.changed.notified();
            if holds() {
                return;
            }
            changed.await;
        }
    }

    /// The same with a deadline. Returns whether the condition holds.
    pub async fn before(&self, deadline: Instant, holds: &(dyn Fn() -> bool + Sync)) -> bool {
        tokio::time::timeout_at(deadline, self.until(holds))
            .await
            .is_ok()
    }

    /// The cluster's resources, as last discovered.
    pub async fn resources(&self) -> Result<Arc<Resources>> {
        if let Some((at, known)) = &*lock(&self.discovered)
            && at.elapsed() < DISCOVERY_REFRESH
        {
            return Ok(known.clone());
        }
        let found = Arc::new(Resources::read(&self.api).await?);
        *lock(&self.discovered) = Some((Instant::now(), found.clone()));
        Ok(found)
    }

    pub fn switches(&self) -> Arc<Switches> {
        lock(&self.switches).clone()
    }

    pub fn version(&self) -> Version {
        self.switches().version
    }

    pub fn stamp(&self) -> String {
        stamp((self.now)())
    }

    /// Stays in the object's phase long enough for it to be seen, and for as long as a switch holds it there.
    pub async fn dwell(&self, object: &Value) {
        tokio::time::sleep(self.switches().timings.phase).await;
        self.until(&|| self.held_in(object).as_deref() != Some(object.phase()))
            .await;
    }

    fn held_in(&self, object: &Value) -> Option<String> {
        match object.text("kind") {
            "Backup" => self.switches().hold_backups_in.clone(),
            "Restore" => self.switches().hold_restores_in.clone(),
            _ => None,
        }
    }

    /// Goes through the phase that a switch names, if file-system backup has no such phase.
    pub async fn detour(&self, object: &Value) -> Result {
        let usual = [
            "",
            "New",
            "Queued",
            "ReadyToStart",
            "InProgress",
            "Finalizing",
            "FinalizingPartiallyFailed",
        ];
        if let Some(phase) = self
            .held_in(object)
            .filter(|phase| !usual.contains(&phase.as_str()))
        {
            self.dwell(&self.api.report(object, json!({"phase": phase})).await?)
                .await;
        }
        Ok(())
    }

    /// When a Backup or Restore that starts now stops waiting for its volumes.
    pub fn volume_deadline(&self, object: &Value) -> Instant {
        let own = duration(object.annotation("velero.io/pod-volume-timeout"));
        Instant::now() + own.unwrap_or(self.switches().timings.pod_volume_timeout)
    }

    pub fn has_agent(&self, node: &str) -> bool {
        let runs_there = |pod: &Value| {
            pod.text("spec.nodeName") == node && pod.phase() == "Running" && !pod.is_deleted()
        };
        !self.switches().nodes_without_agent.contains(node)
            && !self.select(AGENT_PODS, &runs_there).is_empty()
    }

    /// A value of a Secret in Velero's namespace.
    pub fn secret(&self, name: &str, key: &str) -> Result<String> {
        let secret = self
            .cached(SECRETS, name)
            .ok_or_else(|| format!("unable to get key for secret: Secret {name:?} not found"))?;
        let value = secret["data"][key]
            .as_str()
            .and_then(|value| BASE64_STANDARD.decode(value).ok());
        let value =
            value.ok_or_else(|| format!("{name:?} secret is missing data for key {key:?}"))?;
        Ok(String::from_utf8_lossy(&value).into())
    }
}

fn slim(mut object: Value) -> Arc<Value> {
    object.unset("metadata", &["managedFields"]);
    Arc::new(object)
}

/// Ends a Backup or Restore as Failed.
pub async fn fail(server: &Process, object: &Value, reason: &str) -> Result {
    let status =
        json!({"phase": "Failed", "failureReason": reason, "completionTimestamp": server.stamp()});
    server.api.report(object, status).await.map(drop)
}
