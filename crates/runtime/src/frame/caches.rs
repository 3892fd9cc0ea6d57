//! All caches of a process, and the wake-ups that their changes cause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use serde_json::Value;
use tokio::time::Instant;

use super::cache::{Cache, Change, Key, key};
use super::readers::{Reader, Readers};
use super::source::{ClusterRef, Collection, Source};

pub(super) struct Caches {
    /// Each with the time of its last use.
    all: BTreeMap<Arc<Source>, (Cache, Instant)>,
    pub readers: Readers,
    /// The sources whose objects a controller reconciles.
    reconciled: BTreeSet<Arc<Source>>,
    /// The work queue of each kind of reader.
    queues: BTreeMap<String, UnboundedSender<Reader>>,
    opened: UnboundedSender<Arc<Source>>,
    /// The sources that need a watch, until [`super::with_watches`] takes them.
    pub to_watch: Option<UnboundedReceiver<Arc<Source>>>,
}

impl Default for Caches {
    fn default() -> Self {
        let (opened, to_watch) = mpsc::unbounded();
        Self {
            all: BTreeMap::new(),
            readers: Readers::default(),
            reconciled: BTreeSet::new(),
            queues: BTreeMap::new(),
            opened,
            to_watch: Some(to_watch),
        }
    }
}

impl Caches {
    /// Has a source watched, if it is not yet. Returns the one instance of it.
    pub fn open(&mut self, source: Source) -> Arc<Source> {
        if let Some((_, used)) = self.all.get_mut(&source) {
            *used = Instant::now();
        }
        if let Some((source, _)) = self.all.get_key_value(&source) {
            return source.clone();
        }
        let source = Arc::new(source);
        self.all.insert(
            source.clone(),
            (Cache::new(source.watch.clone()), Instant::now()),
        );
        // Closed only at shutdown.
        let _ = self.opened.unbounded_send(source.clone());
        source
    }

    /// Drops a cache if it has no readers and has not been used for `idle`. Returns whether it did.
    pub fn close_unused(&mut self, source: &Source, idle: Duration) -> bool {
        !self.reconciled.contains(source)
            && !self.readers.any_of(source)
            && self
                .all
                .get(source)
                .is_some_and(|(_, used)| used.elapsed() >= idle)
            && self.all.remove(source).is_some()
    }

    pub fn cache(&mut self, source: &Source) -> Option<&mut Cache> {
        self.all.get_mut(source).map(|(cache, _)| cache)
    }

    /// A new work queue for the readers of a kind.
    pub fn queue(&mut self, kind: &str) -> UnboundedReceiver<Reader> {
        let (queue, woken) = mpsc::unbounded();
        self.queues.insert(kind.into(), queue);
        woken
    }

    /// A work queue that gets every object of a source, now and whenever it changes.
    pub fn reconcile(&mut self, source: Source) -> UnboundedReceiver<Reader> {
        let source = self.open(source);
        let queue = self.queue(&source.watch.collection.kind);
        self.reconciled.insert(source.clone());
        self.wake_all(&source);
        queue
    }

    pub fn enqueue(&mut self, reader: Reader) {
        let kind = reader.kind.clone();
        if self
            .queues
            .get(&kind)
            .is_some_and(|queue| queue.unbounded_send(reader).is_err())
        {
            self.queues.remove(&kind);
        }
    }

    /// Wakes everything that depends on a source.
    pub fn wake_all(&mut self, source: &Source) {
        let keys = self
            .cache(source)
            .map(|cache| cache.keys().cloned().collect());
        self.wake(source, None, keys.unwrap_or_default());
    }

    /// Wakes everything that has read from a cluster.
    pub fn wake_cluster(&mut self, cluster: &ClusterRef) {
        let sources = self
            .all
            .keys()
            .filter(|source| source.cluster.as_deref() == Some(cluster));
        for source in Vec::from_iter(sources.cloned()) {
            self.wake_all(&source);
        }
    }

    pub fn changed(&mut self, source: &Source, change: Option<Change>) {
        if let Some(change) = change {
            self.wake(
                source,
                Some(&change),
                change.iter().flatten().take(1).map(key).collect(),
            );
        }
    }

    fn wake(&mut self, source: &Source, change: Option<&Change>, keys: Vec<Key>) {
        if self.reconciled.contains(source) {
            for (namespace, name) in keys {
                let kind = source.watch.collection.kind.to_string();
                self.enqueue(Reader {
                    kind,
                    namespace,
                    name,
                });
            }
        }
        for reader in self.readers.take(source, change) {
            self.enqueue(Arc::unwrap_or_clone(reader));
        }
    }

    fn of_kind<'a>(
        &'a mut self,
        cluster: Option<&'a ClusterRef>,
        of: &'a Collection,
    ) -> impl Iterator<Item = (&'a Arc<Source>, &'a mut Cache)> {
        let all = self
            .all
            .iter_mut()
            .map(|(source, (cache, _))| (source, cache));
        all.filter(move |(source, _)| {
            let watched = &source.watch.collection;
            watched.kind == of.kind
                && watched.api_version == of.api_version
                && source.cluster.as_deref() == cluster
        })
    }

    /// See [`Cache::version_of`].
    pub fn version_of(
        &mut self,
        cluster: Option<&ClusterRef>,
        of: &Collection,
        key: &Key,
    ) -> Option<u64> {
        self.of_kind(cluster, of)
            .find_map(|(_, cache)| cache.version_of(key))
    }

    /// See [`Cache::learn`]. This is how a reconciler sees its own writes.
    pub fn learn(&mut self, cluster: Option<&ClusterRef>, of: &Collection, object: &Value) {
        let learned = self
            .of_kind(cluster, of)
            .filter_map(|(source, cache)| Some((source.clone(), cache.learn(object)?)));
        for (source, change) in Vec::from_iter(learned) {
            self.changed(&source, Some(change));
        }
    }

    /// See [`Cache::outdate`].
    pub fn outdate(
        &mut self,
        cluster: Option<&ClusterRef>,
        of: &Collection,
        name: &str,
        may_exist: bool,
    ) {
        let key = (of.namespace.clone(), name.to_owned());
        self.of_kind(cluster, of)
            .for_each(|(_, cache)| cache.outdate(&key, may_exist));
    }
}
