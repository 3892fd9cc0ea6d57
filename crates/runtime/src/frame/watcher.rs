//! Keeps each cache current: one list, then watches from its version for as long as they work.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::{Cause, CauseKind};
use futures::future::BoxFuture;
use futures::{AsyncBufReadExt, StreamExt};
use kube::api::{ListParams, WatchParams};
use kube::core::Request;
use tokio::time::{Instant, sleep, timeout_at};

use super::cache::Cache;
use super::caches::Caches;
use super::context::Frame;
use super::object::{Key, Object};
use super::requests::Requests;
use super::source::Source;
use crate::connection::lock;
use crate::failure;

/// Length of one watch request on the process's own cluster. Its regular end confirms the cache.
const HOME_SECONDS: u32 = 30;
/// The same on another cluster, whose loss must show soon.
const REMOTE_SECONDS: u32 = 15;
/// How much later than its length a watch may end.
const GRACE: Duration = Duration::from_secs(8);
/// Pause after a failure.
const PAUSE: Duration = Duration::from_secs(5);
/// Longest pause after a watch that is forbidden.
const FORBIDDEN_PAUSE: Duration = Duration::from_secs(600);
/// Longest pause after other refusals, such as of a kind that is not served. Each attempt is a full list.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// A watch ends when it has not been used for so long, which is longer than any resync interval.
const IDLE: Duration = Duration::from_secs(1800);

/// Does the work of a process, and runs the watches that its reads ask for meanwhile.
pub async fn with_watches<Done>(frame: &Frame, work: impl Future<Output = Done>) -> Done {
    tokio::select! {
        biased;
        done = work => done,
        never = watch_all(frame) => match never {},
    }
}

fn watch_all(frame: &Frame) -> BoxFuture<'_, Infallible> {
    Box::pin(async move {
        let sources = lock(&frame.scope.shared.caches).to_watch.take();
        let sources = futures::stream::iter(sources).flatten();
        sources
            .for_each_concurrent(None, |source| Watcher::new(frame, source).run())
            .await;
        std::future::pending().await
    })
}

struct Watcher<'a> {
    frame: &'a Frame,
    source: Arc<Source>,
    fields: String,
    /// A watch has not ended in time. Lists may work while watches hang, so only a watch can confirm the cache again.
    overdue: bool,
    /// After the next failure.
    pause: Duration,
    /// What the cache had before a list. No event tells of those that were deleted between two watches.
    former: BTreeSet<Key>,
}

impl<'a> Watcher<'a> {
    fn new(frame: &'a Frame, source: Arc<Source>) -> Self {
        Self {
            frame,
            fields: source.watch.fields.clone(),
            source,
            overdue: false,
            pause: PAUSE,
            former: BTreeSet::new(),
        }
    }

    fn caches<T>(&self, with: impl FnOnce(&mut Caches, &Source) -> T) -> T {
        with(&mut lock(&self.frame.scope.shared.caches), &self.source)
    }

    fn seconds(&self) -> u32 {
        if self.source.cluster.is_some() {
            REMOTE_SECONDS
        } else {
            HOME_SECONDS
        }
    }

    fn deadline(&self) -> Instant {
        Instant::now() + Duration::from_secs(self.seconds().into()) + GRACE
    }

    fn confirm(&self) {
        let until = (!self.overdue).then(|| self.deadline());
        self.caches(|caches, source| {
            caches
                .cache(source)
                .map(|cache| cache.set_valid_until(until))
        });
    }

    async fn run(mut self) {
        while let Err(cause) = self.session().await {
            tracing::debug!(%cause, source = ?self.source, "watch failed");
            self.caches(|caches, source| {
                // They have relied on the cache, and must find out live what has become of the cluster.
                if caches
                    .cache(source)
                    .is_some_and(|cache| cache.set_valid_until(None))
                {
                    caches.wake_all(source);
                }
            });
            let longest = match cause.kind {
                CauseKind::Forbidden => FORBIDDEN_PAUSE,
                CauseKind::Other => LONGEST_PAUSE,
                // It costs the server nothing, and a cluster that is back must show soon.
                _ => PAUSE,
            };
            sleep(self.pause.min(longest)).await;
            self.pause = longest.min(self.pause * 2);
            if self.caches(|caches, source| caches.close_unused(source, PAUSE)) {
                return;
            }
        }
    }

    /// Ends without an error when the source is no longer used.
    async fn session(&mut self) -> Result<(), Cause> {
        let cluster = match &self.source.cluster {
            Some(cluster) => self.frame.cluster(cluster.as_ref().clone()).await,
            None => self.frame.home(),
        };
        let requests = cluster.requests(self.source.watch.collection.clone());
        let replaced = requests.connection.as_ref()?.replaced.clone();
        let following = async {
            let mut version = self.list(&requests).await?;
            while !self.caches(|caches, source| caches.close_unused(source, IDLE)) {
                let began = Instant::now();
                let watched =
                    timeout_at(self.deadline(), self.watch(&requests, &mut version)).await;
                self.overdue |= watched.is_err();
                watched.map_err(|_| "the watch did not end in time")??;
                if began.elapsed() < Duration::from_secs(1) {
                    return Err("the watch ended at once".into());
                }
                (self.overdue, self.pause) = (false, PAUSE);
                self.confirm();
            }
            Ok(())
        };
        replaced
            .run_until_cancelled(following)
            .await
            .unwrap_or_else(|| Err("the credential was replaced".into()))
    }

    /// Returns the version from which to watch.
    async fn list(&mut self, requests: &Requests) -> Result<String, Cause> {
        let watch = self.source.watch.clone();
        // A server that was restored counts its versions from an earlier point.
        let old = self.caches(|caches, source| {
            let cache = caches.cache(source)?;
            Some(std::mem::replace(cache, Cache::new(watch.clone())))
        });
        (self.former).extend(old.iter().flat_map(Cache::keys).cloned());
        drop(old);
        let mut listed = Cache::new(watch.clone());
        let version = loop {
            let params = ListParams::default()
                .labels(&watch.labels)
                .fields(&self.fields);
            let unsupported: &[&str] = if self.fields.is_empty() {
                &[]
            } else {
                &["BadRequest"]
            };
            let mut keep = |json: &str| {
                listed.event(Object::new(json, requests.format(watch.kept))?, false);
                Ok(())
            };
            match requests
                .pages(params, !watch.serves_reads, unsupported, &mut keep)
                .await?
            {
                Some(version) => break version,
                None => self.fields.clear(),
            }
        };
        let position = version.parse().unwrap_or(u64::MAX);
        self.caches(|caches, source| {
            caches
                .cache(source)
                .map(|cache| cache.replace(listed, position))
        });
        self.confirm();
        self.caches(Caches::wake_all);
        let former = Vec::from_iter(std::mem::take(&mut self.former));
        self.caches(|caches, source| caches.wake(source, former, BTreeSet::new()));
        Ok(version)
    }

    async fn watch(&self, requests: &Requests, version: &mut String) -> Result<(), Cause> {
        let watch = &self.source.watch;
        let params = WatchParams::default()
            .labels(&watch.labels)
            .fields(&self.fields)
            .timeout(self.seconds());
        let request = Request::new(watch.collection.path());
        let request = match watch.serves_reads {
            true => request.watch(&params, version),
            false => request.watch_metadata(&params, version),
        };
        let client = &requests.connection.as_ref()?.client;
        let stream = client
            .request_stream(request.map_err(|why| why.to_string())?)
            .await;
        let mut lines = Box::pin(stream.map_err(|error| failure::cause_of(&error))?).lines();
        while let Some(line) = lines.next().await {
            let line = line.map_err(|why| why.to_string())?;
            let (kind, object) = Object::from_event(&line, requests.format(watch.kept))?;
            *version = object.resource_version();
            if kind != "BOOKMARK" {
                self.caches(|caches, source| {
                    let change = caches
                        .cache(source)
                        .and_then(|cache| cache.event(object, kind == "DELETED"));
                    caches.changed(source, change);
                });
            }
        }
        Ok(())
    }
}
