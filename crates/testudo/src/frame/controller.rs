//! Runs a function for every object of a kind.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use farshore_runtime::controller::{self, Reconciler};
use futures::StreamExt;
use futures::channel::mpsc::{self, UnboundedReceiver};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;

use super::context::{Context, Own};
use super::head::{Collection, Head};
use super::readers::{Reader, Source};
use super::watches::{self, Queues};
use crate::{Requeue, Result};

/// Reconciles of one kind at a time.
const CONCURRENCY: u16 = 16;
/// Longest pause after a reconcile that could not read something: no watch says when a cluster answers again.
const RETRY_UNKNOWN: Duration = Duration::from_secs(15);

type Reconciling<'a> = BoxFuture<'a, Result<Requeue>>;
type ByName = dyn for<'a> Fn(&'a Context, &'a str) -> Reconciling<'a> + Send + Sync;

/// A kind with its reconciler.
pub(crate) struct Controller {
    collection: fn(&str) -> Collection,
    name: &'static str,
    reconcile: Box<ByName>,
}

impl Controller {
    /// `reconcile` is given the object as the API server has it now, never an older one from a cache.
    pub fn new<K: Own>(reconcile: for<'a> fn(&'a Context, K) -> Reconciling<'a>) -> Self {
        Self {
            collection: Collection::of::<K>,
            name: K::crd_name(),
            reconcile: Box::new(move |cx, name| {
                Box::pin(async move {
                    match cx.unwatched().hub::<K>().get(name).await? {
                        Some(object) => reconcile(cx, object).await,
                        None => Ok(Requeue::Change),
                    }
                })
            }),
        }
    }
}

struct Running {
    cx: Context,
    kind: String,
    controller: Controller,
}

impl Reconciler<Head> for Running {
    fn name(&self) -> &'static str {
        self.controller.name
    }

    async fn reconcile(&self, object: Arc<Head>) -> Result<Requeue> {
        let name = object.name_any();
        let cx = self.cx.for_reader(Reader {
            kind: self.kind.clone(),
            name: name.clone(),
        });
        let requeue = (self.controller.reconcile)(&cx, &name).await?;
        Ok(match requeue {
            _ if !cx.missed.load(Ordering::Relaxed) => requeue,
            Requeue::After(pause) => Requeue::After(pause.min(RETRY_UNKNOWN)),
            Requeue::Change => Requeue::After(RETRY_UNKNOWN),
        })
    }
}

/// The watches that reconciles ask for.
pub(crate) struct Watches(pub(super) UnboundedReceiver<Source>);

/// Runs the controllers until the process shuts down.
pub(crate) async fn run(cx: &Context, watches: Watches, controllers: Vec<Controller>) {
    let process = cx.process();
    let (mut queues, all) = (Queues::new(), FuturesUnordered::new());
    for controller in controllers {
        let collection = (controller.collection)(&process.namespace);
        let api = collection.api::<Head>(process.client.clone(), &collection);
        let kind = collection.kind.to_string();
        let (queue, names) = mpsc::unbounded::<String>();
        queues.insert(kind.clone(), queue);
        // Also where nobody reads the kind: the watch says which readers are gone.
        cx.watch(&Source {
            cluster: None,
            collection: collection.clone(),
        });
        let triggers = names.map(move |name| match collection.namespace() {
            Some(namespace) => ObjectRef::new(&name).within(namespace),
            None => ObjectRef::new(&name),
        });
        let running = Running {
            cx: cx.clone(),
            kind,
            controller,
        };
        let every = watcher::Config::default();
        all.push(controller::run(
            process,
            api,
            every,
            running,
            triggers.boxed(),
            CONCURRENCY,
        ));
    }
    let watching = watches
        .0
        .for_each_concurrent(None, |source| watches::watch(cx, source, &queues));
    tokio::select! {
        biased;
        () = watching => {}
        _ = all.count() => {}
    }
}
