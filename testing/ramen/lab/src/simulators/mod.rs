//! The controllers around Ramen, and the one loop that runs each of them.

mod attacher;
mod binder;
mod ceph;
mod fence;
pub(super) mod gitops;
mod registration;
mod snapshots;
mod vendor;
mod vendor_status;
mod view;
pub(super) mod volsync;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{
    Objects, condition, has_finalizer, items, name_of, namespace_of, text,
};
use farshore_runtime::Clock;
use futures::StreamExt;
use futures::future::BoxFuture;
use kube::Client;
use kube::runtime::watcher::Event;
use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Array;
use super::knobs::Setting;

/// After an error, and between two looks at what no event announces.
const RETRY: Duration = Duration::from_secs(1);

/// Kind, namespace, name.
pub(super) type Key = (&'static str, String, String);

pub(super) fn key(kind: &'static str, namespace: &str, name: &str) -> Key {
    (kind, namespace.into(), name.into())
}

/// The cluster on which a simulator runs, and what it can reach from there.
#[derive(Clone)]
pub(super) struct Site {
    pub name: &'static str,
    pub client: Client,
    pub hub: Client,
    pub array: Array,
    /// Whether other engines have volumes here too.
    pub shared: bool,
    pub setting: Arc<Setting>,
    pub clock: Clock,
    pub shutdown: CancellationToken,
}

impl Site {
    /// Starts what east and west have with either transport.
    pub fn start_storage(&self) {
        binder::start(self);
        attacher::start(self);
        vendor::start(self);
        fence::start(self);
        snapshots::start(self);
    }

    /// Starts VolSync on east or west.
    pub fn start_volsync(&self, network: volsync::Network) {
        volsync::start(self, network);
    }

    /// Starts GitOps on east or west.
    pub fn start_gitops(&self) {
        gitops::start(self);
    }

    /// Starts Open Cluster Management's agents on east or west. The work agent writes with the rights of `worker`.
    pub fn start_agents(&self, worker: Client) {
        work::start(self, worker);
        view::start(self);
    }

    /// Starts Open Cluster Management's controller on the hub.
    pub fn start_registration(&self) {
        registration::start(self);
    }

    fn objects(&self, kind: &str, namespace: &str) -> Objects {
        Objects::new(&self.client, kind, namespace)
    }

    fn on_hub(&self, kind: &str, namespace: &str) -> Objects {
        Objects::new(&self.hub, kind, namespace)
    }

    /// Whether a claim is left to the lab's own binder, because its class is not one of the array.
    async fn is_left_to_lab(&self, claim: &Value) -> Result<bool> {
        let class = text(&claim["spec"]["storageClassName"]);
        if !self.shared || class.is_empty() {
            return Ok(self.shared);
        }
        let class = self.objects("StorageClass", "").get(class).await?;
        Ok(class["provisioner"] != crate::classes::PROVISIONER)
    }

    /// A condition of an object, with the time of its last transition.
    fn condition(&self, object: &Value, [kind, status, reason, message]: [&str; 4]) -> Value {
        let before = condition(object, kind);
        let since = match before["status"] == status {
            true => before["lastTransitionTime"].clone(),
            false => json!(self.clock.time()),
        };
        json!({
            "type": kind, "status": status, "reason": reason, "message": message,
            "lastTransitionTime": since, "observedGeneration": object["metadata"]["generation"],
        })
    }

    /// Runs a simulator until the lab ends.
    fn run(&self, simulator: impl Simulator, watched: Vec<Objects>) {
        let running = drive(self.clone(), Box::new(simulator), watched);
        tokio::spawn(self.shutdown.clone().run_until_cancelled_owned(running));
    }
}

/// The last state of watched objects.
#[derive(Default)]
pub(super) struct Seen(pub BTreeMap<Key, Value>);

impl Seen {
    /// One object, or `null`.
    pub fn get(&self, kind: &'static str, namespace: &str, name: &str) -> &Value {
        self.0
            .get(&key(kind, namespace, name))
            .unwrap_or(&Value::Null)
    }

    /// The objects of a kind in a namespace; `""` is all.
    pub fn within<'a>(
        &'a self,
        kind: &'static str,
        namespace: &'a str,
    ) -> impl Iterator<Item = &'a Value> {
        let from = self.0.range(key(kind, namespace, "")..);
        from.take_while(move |(key, _)| {
            key.0 == kind && (namespace.is_empty() || key.1 == namespace)
        })
        .map(|(_, object)| object)
    }
}

/// A watched object has changed, or a knob has.
struct Change<'a> {
    key: &'a Key,
    /// Its last state, also if it is gone.
    object: &'a Value,
    /// Its state before; `null` if it is new or gone, or a knob was turned.
    before: &'a Value,
    seen: &'a Seen,
}

/// When to look again, if no event comes.
type Again = Result<Option<Duration>>;

trait Simulator: Send + 'static {
    /// Says what is to be reconciled.
    fn changed(&mut self, change: &Change<'_>, queue: &mut Queue);
    fn reconcile<'a>(&'a mut self, key: &'a Key, seen: &'a Seen) -> BoxFuture<'a, Again>;
}

/// What is to be reconciled, in the order of time and arrival.
#[derive(Default)]
struct Queue {
    order: BTreeMap<(Instant, u64), Key>,
    places: BTreeMap<Key, (Instant, u64)>,
    arrivals: u64,
}

impl Queue {
    fn now(&mut self, key: Key) {
        self.after(Duration::ZERO, key);
    }

    /// The earlier of two wishes holds.
    fn after(&mut self, delay: Duration, key: Key) {
        self.arrivals += 1;
        let place = (Instant::now() + delay, self.arrivals);
        if self
            .places
            .get(&key)
            .is_some_and(|earlier| *earlier < place)
        {
            return;
        }
        if let Some(later) = self.places.insert(key.clone(), place) {
            self.order.remove(&later);
        }
        self.order.insert(place, key);
    }

    async fn next(&mut self) -> Option<Key> {
        let (due, _) = *self.order.keys().next()?;
        if due > Instant::now() {
            tokio::time::sleep_until(due).await;
        }
        let (_, key) = self.order.pop_first()?;
        self.places.remove(&key);
        Some(key)
    }
}

async fn drive(site: Site, mut simulator: Box<dyn Simulator>, watched: Vec<Objects>) {
    let streams = watched.iter().filter_map(|objects| {
        let kind = Objects::known(objects.kind())?;
        Some(objects.events().map(move |event| (kind, event)))
    });
    let mut events = futures::stream::select_all(streams);
    let turned = site.setting.listen();
    let (mut seen, mut queue) = (Seen::default(), Queue::default());
    // What a list that is under way has not brought yet; at its end that is gone.
    let mut unlisted = BTreeSet::<Key>::new();
    loop {
        let powered = site.setting.down_for(site.name).is_none();
        tokio::select! {
            biased;
            () = turned.notified() => for (key, object) in &seen.0 {
                simulator.changed(&Change { key, object, before: &Value::Null, seen: &seen }, &mut queue);
            },
            Some((kind, event)) = events.next() => {
                let key_of = |object: &Value| key(kind, namespace_of(object), name_of(object));
                let mut gone = Vec::new();
                match event {
                    Event::Init => unlisted.extend(seen.within(kind, "").map(key_of)),
                    Event::InitDone => gone.extend(unlisted.iter().filter(|key| key.0 == kind).cloned()),
                    Event::Delete(object) => gone.push(key_of(&object)),
                    Event::Apply(object) | Event::InitApply(object) => {
                        let key = &key_of(&object);
                        unlisted.remove(key);
                        let before = &seen.0.insert(key.clone(), object).unwrap_or_default();
                        simulator.changed(&Change { key, object: &seen.0[key], before, seen: &seen }, &mut queue);
                    }
                }
                for key in &gone {
                    unlisted.remove(key);
                    let object = &seen.0.remove(key).unwrap_or_default();
                    simulator.changed(&Change { key, object, before: &Value::Null, seen: &seen }, &mut queue);
                }
            }
            Some(key) = queue.next(), if powered => match simulator.reconcile(&key, &seen).await {
                Ok(None) => {}
                Ok(Some(delay)) => queue.after(delay, key),
                Err(error) => {
                    tracing::debug!(cluster = site.name, ?key, %error, "simulator will retry");
                    queue.after(RETRY, key);
                }
            },
        }
    }
}

/// Gives an object this status, unless it has it.
async fn report(objects: &Objects, object: &Value, status: Value) -> Result<()> {
    if object["status"] != status {
        let mut object = object.clone();
        object["status"] = status;
        objects.replace_status(&object).await?;
    }
    Ok(())
}

/// Adds or removes a finalizer. Returns whether that was a change, after which the object is out of date.
async fn set_finalizer(
    objects: &Objects,
    object: &Value,
    finalizer: &str,
    on: bool,
) -> Result<bool> {
    if has_finalizer(object, finalizer) == on {
        return Ok(false);
    }
    let metadata = &object["metadata"];
    let others = items(&metadata["finalizers"])
        .map(text)
        .filter(|f| *f != finalizer);
    let all = Vec::from_iter(others.chain(on.then_some(finalizer)));
    let patch = json!({ "metadata": { "resourceVersion": metadata["resourceVersion"], "finalizers": all } });
    objects.patch(name_of(object), patch).await?;
    Ok(true)
}

/// Creates an object, unless one of its name is there. Returns the one that is.
async fn ensure(objects: &Objects, object: Value) -> Result<Value> {
    match objects.get(name_of(&object)).await? {
        Value::Null => Ok(objects.create(object).await?),
        present => Ok(present),
    }
}

/// The bytes of a quantity; 0 if it is none.
fn bytes(quantity: &Value) -> u64 {
    let bytes = farshore_common::quantity::bytes(text(quantity));
    bytes.unwrap_or(0).unsigned_abs()
}

/// The names of the claims of a pod.
pub(super) fn claims_of(pod: &Value) -> impl Iterator<Item = &str> {
    items(&pod["spec"]["volumes"])
        .filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())
}
