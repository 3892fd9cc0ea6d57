//! One watch for each kind and cluster that somebody reads, however many do. It keeps no objects.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::channel::mpsc::UnboundedSender;
use kube::ResourceExt;
use kube::api::ObjectMeta;
use kube::runtime::watcher::{self, Event};

use super::context::{Context, lock};
use super::head::Head;
use super::readers::{Reader, Source};

/// Pause before a watch that failed begins again.
const PAUSE: Duration = Duration::from_secs(5);
/// Length of one request: so long does a cluster that went silent go unnoticed.
const WATCH_SECONDS: u32 = 60;

/// For each reconciled kind, where to say the names to reconcile.
pub(super) type Queues = BTreeMap<String, UnboundedSender<String>>;

/// Wakes the readers of a source. Ends when its cluster is away and nobody reads it.
pub(super) async fn watch(cx: &Context, source: Source, queues: &Queues) {
    loop {
        session(cx, &source, queues).await;
        tokio::time::sleep(PAUSE).await;
        if source.cluster.is_some() && lock(&cx.shared.readers).close_unread(&source) {
            return;
        }
    }
}

async fn session(cx: &Context, source: &Source, queues: &Queues) {
    let connection = match &source.cluster {
        Some(name) => cx.connection(name).await,
        None => Ok(cx.shared.hub.clone()),
    };
    let Ok(connection) = connection else { return };
    let wake = |changed: Option<&ObjectMeta>| {
        for reader in lock(&cx.shared.readers).take(source, changed) {
            // A queue is closed only at shutdown.
            let _ = queues[&reader.kind].unbounded_send(reader.name);
        }
    };
    let api = source
        .collection
        .api::<Head>(connection.client.clone(), &source.collection);
    let config = watcher::Config::default()
        .timeout(WATCH_SECONDS)
        .page_size(100);
    let mut events = watcher::watcher(api, config)
        .take_until(connection.replaced.cancelled())
        .boxed();
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init | Event::InitApply(_)) => {}
            Ok(Event::InitDone) => wake(None),
            Ok(Event::Apply(object)) => wake(Some(&object.metadata)),
            Ok(Event::Delete(object)) => {
                wake(Some(&object.metadata));
                let gone = Reader {
                    kind: source.collection.kind.to_string(),
                    name: object.name_any(),
                };
                if let Some(queue) = queues.get(&gone.kind) {
                    lock(&cx.shared.readers).forget(&gone);
                    // An object that has taken the name meanwhile must say again what it reads.
                    let _ = queue.unbounded_send(gone.name);
                }
            }
            Err(error) => {
                tracing::debug!(%error, ?source, "watch failed; it begins again in {} s", PAUSE.as_secs());
                return;
            }
        }
    }
}
