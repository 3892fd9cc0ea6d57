//! One watch for each kind and cluster that somebody reads, however many do. It keeps no objects.

use std::time::Duration;

use futures::StreamExt;
use kube::ResourceExt;
use kube::api::ObjectMeta;
use kube::runtime::watcher::{self, Event};

use super::context::{Frame, lock};
use super::head::Head;
use super::readers::{Reader, Source};

/// Pause before a watch that failed begins again.
const PAUSE: Duration = Duration::from_secs(5);
/// Length of one request: so long does a cluster that went silent go unnoticed.
const WATCH_SECONDS: u32 = 60;

/// Wakes the readers of a source. Ends when its cluster is away and nobody reads it.
pub(super) async fn watch(cx: &Frame, source: Source) {
    loop {
        session(cx, &source).await;
        tokio::time::sleep(PAUSE).await;
        if source.cluster.is_some() && lock(&cx.shared.readers).close_unread(&source) {
            return;
        }
    }
}

async fn session(cx: &Frame, source: &Source) {
    let connection = match &source.cluster {
        Some(name) => cx.connection(name).await,
        None => Ok(cx.shared.home.clone()),
    };
    let Ok(connection) = connection else { return };
    let wake = |changed: Option<&ObjectMeta>| {
        let woken = lock(&cx.shared.readers).take(source, changed);
        for reader in woken {
            cx.enqueue(reader);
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
                    namespace: object.namespace().unwrap_or_default(),
                    name: object.name_any(),
                };
                lock(&cx.shared.readers).forget(&gone);
                // An object that has taken the name meanwhile must say again what it reads.
                cx.enqueue(gone);
            }
            Err(error) => {
                tracing::debug!(%error, ?source, "watch failed; it begins again in {} s", PAUSE.as_secs());
                return;
            }
        }
    }
}
