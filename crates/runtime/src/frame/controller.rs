//! Runs a function for every object of a kind.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::channel::mpsc::UnboundedReceiver;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher;

use super::context::{Frame, Own};
use super::head::{Collection, Head};
use super::readers::{Reader, Source};
use super::{Result, watches};
use crate::controller::{self, Reconciler, Requeue};

/// Reconciles of one kind at a time.
const CONCURRENCY: u16 = 16;
/// Longest pause after a reconcile that could not read something: no watch says when a cluster answers again.
const RETRY_UNKNOWN: Duration = Duration::from_secs(15);

type Reconciling<'a> = BoxFuture<'a, Result<Requeue>>;
type ByName = dyn Fn(Frame, Reader) -> Reconciling<'static> + Send + Sync;

/// A kind with its reconciler.
pub struct Controller {
    collection: fn(&str) -> Collection,
    name: &'static str,
    pace: Duration,
    reconcile: Box<ByName>,
}

impl Controller {
    /// `reconcile` is given the object as the API server has it now, never an older one from a cache, and the process's
    /// own context with the frame of this one reconcile in it.
    pub fn new<C, K>(context: &C, reconcile: for<'a> fn(&'a C, K) -> Reconciling<'a>) -> Self
    where
        C: AsMut<Frame> + Clone + Send + Sync + 'static,
        K: Own,
    {
        let context = context.clone();
        Self {
            collection: Collection::of::<K>,
            name: K::crd_name(),
            pace: Duration::ZERO,
            reconcile: Box::new(move |frame, reader| {
                let objects = frame.unwatched().own::<K>(&reader.namespace);
                let mut context = context.clone();
                *context.as_mut() = frame;
                Box::pin(async move {
                    match objects.get(&reader.name).await? {
                        Some(object) => reconcile(&context, object).await,
                        None => Ok(Requeue::Change),
                    }
                })
            }),
        }
    }

    /// Leaves so long between two looks at an object: for one that reads many others.
    #[must_use]
    pub fn paced(self, pace: Duration) -> Self {
        Self { pace, ..self }
    }
}

struct Running {
    cx: Frame,
    kind: String,
    controller: Controller,
}

impl Reconciler<Head> for Running {
    fn name(&self) -> &'static str {
        self.controller.name
    }

    fn pace(&self, _: &Head) -> Duration {
        self.controller.pace
    }

    async fn reconcile(&self, object: Arc<Head>) -> Result<Requeue> {
        let reader = Reader {
            kind: self.kind.clone(),
            namespace: object.namespace().unwrap_or_default(),
            name: object.name_any(),
        };
        let cx = self.cx.for_reader(reader.clone());
        let requeue = (self.controller.reconcile)(cx.clone(), reader).await?;
        Ok(match requeue {
            _ if !cx.missed.load(Ordering::Relaxed) => requeue,
            Requeue::After(pause) => Requeue::After(pause.min(RETRY_UNKNOWN)),
            Requeue::Change => Requeue::After(RETRY_UNKNOWN),
        })
    }
}

/// The watches that reconciles ask for.
pub struct Watches(pub(super) UnboundedReceiver<Source>);

/// Runs the controllers until the process shuts down.
pub fn run(cx: &Frame, watches: Watches, controllers: Vec<Controller>) -> BoxFuture<'_, ()> {
    Box::pin(run_all(cx, watches, controllers))
}

async fn run_all(cx: &Frame, watches: Watches, controllers: Vec<Controller>) {
    let process = cx.process();
    let namespace = if cx.shared.engine.all_namespaces {
        ""
    } else {
        &process.namespace
    };
    let all = FuturesUnordered::new();
    for controller in controllers {
        let collection = (controller.collection)(namespace);
        let api = collection.api::<Head>(process.client.clone(), &collection);
        let kind = collection.kind.to_string();
        // Also where nobody reads the kind: the watch says which readers are gone.
        cx.watch(&Source {
            cluster: None,
            collection,
        });
        let triggers = cx
            .queue(&kind)
            .map(|reader| match reader.namespace.as_str() {
                "" => ObjectRef::new(&reader.name),
                namespace => ObjectRef::new(&reader.name).within(namespace),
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
        .for_each_concurrent(None, |source| watches::watch(cx, source));
    tokio::select! {
        biased;
        () = watching => {}
        _ = all.count() => {}
    }
}
