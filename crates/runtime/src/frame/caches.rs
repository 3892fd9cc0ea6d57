//! All caches of a process, and the wake-ups that their changes cause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::time::Instant;

use super::cache::{Cache, Change};
use super::object::{Format, Key, Object};
use super::raw::Outline;
use super::readers::{Matters, Reader, Readers, matters};
use super::selection::Selection;
use super::source::{ClusterRef, Collection, Kept, Source};

pub(super) struct Caches {
    /// Each with the time of its last use.
    all: BTreeMap<Arc<Source>, (Cache, Instant)>,
    pub readers: Readers,
    /// The sources whose objects a controller reconciles, with the changes that it does so for.
    reconciled: BTreeMap<Arc<Source>, Matters>,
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
            reconciled: BTreeMap::new(),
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
        !self.reconciled.contains_key(source)
            && self
                .all
                .get(source)
                .is_some_and(|(_, used)| used.elapsed() >= idle)
            && !self.readers.any_of(source)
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
    pub fn reconcile(&mut self, source: Source, fields: Matters) -> UnboundedReceiver<Reader> {
        let source = self.open(source);
        let queue = self.queue(&source.watch.collection.kind);
        self.reconciled.insert(source.clone(), fields);
        self.wake_all(&source);
        queue
    }

    pub fn enqueue(&mut self, reader: Reader) {
        let queue = self.queues.get(&reader.kind);
        // A task that follows something closes its queue at the first change, and may never come back.
        if let Some(Err(unsent)) = queue.map(|queue| queue.unbounded_send(reader)) {
            let reader = unsent.into_inner();
            self.queues.remove(&reader.kind);
            self.readers.forget(&reader);
        }
    }

    /// Wakes everything that depends on a source.
    pub fn wake_all(&mut self, source: &Source) {
        let keys = self
            .cache(source)
            .map(|cache| cache.keys().cloned().collect());
        let readers = self.readers.all_of(source);
        self.wake(source, keys.unwrap_or_default(), readers);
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
        let Some(object) = change.iter().flatten().flatten().next() else {
            return;
        };
        let both = change.as_ref().unwrap_or(&[None, None]).each_ref();
        let texts = both.map(|it| it.as_deref().map(Object::json));
        let mut versions = texts.each_ref().map(|it| it.as_deref().map(Outline::new));
        let fields = self.reconciled.get(source);
        let is_due = fields.is_some_and(|fields| matters(fields, &mut versions));
        let keys = Vec::from_iter(is_due.then(|| Key::clone(&object.key)));
        let readers = self.readers.concerned(source, &object.key, &mut versions);
        self.wake(source, keys, readers);
    }

    /// Wakes these readers, and these objects if they are reconciled.
    pub fn wake(&mut self, source: &Source, keys: Vec<Key>, readers: BTreeSet<Arc<Reader>>) {
        if self.reconciled.contains_key(source) {
            for (namespace, name) in keys {
                let kind = source.watch.collection.kind.to_string();
                self.enqueue(Reader {
                    kind,
                    namespace,
                    name,
                });
            }
        }
        for reader in readers {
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

    /// See [`Cache::last_known`]; on the process's own cluster.
    pub fn last_known(&mut self, of: &Collection, key: &Key) -> Option<Arc<Object>> {
        self.of_kind(None, of)
            .find_map(|(_, cache)| cache.last_known(key).cloned())
    }

    /// The objects that a cache last had at the places of a selection. None if it had none at one of them.
    pub fn keys_of(
        &mut self,
        cluster: Option<&ClusterRef>,
        of: &Collection,
        selection: &Selection,
    ) -> Option<Vec<Key>> {
        self.of_kind(cluster, of).find_map(|(_, cache)| {
            let mut keys = Vec::new();
            for place in &selection.places {
                let found = cache.at(&selection.index, place);
                found.first()?;
                keys.extend(found.iter().map(|object| Key::clone(&object.key)));
            }
            keys.sort();
            keys.dedup();
            Some(keys)
        })
    }

    /// See [`Cache::learn`]. This is how a reconciler sees its own writes. Returns the object, as a cache's if one has the
    /// same: that may be decoded already.
    pub fn learn(
        &mut self,
        cluster: Option<&ClusterRef>,
        mut object: Arc<Object>,
        format: Format,
    ) -> Arc<Object> {
        let mut learned = Vec::new();
        for (source, cache) in self.of_kind(cluster, format.collection) {
            if let Some(known) = cache.last_known(&object.key)
                && source.watch.kept == Kept::default()
                && known.version == object.version
                && known.json() == object.json()
            {
                object = known.clone();
            }
            learned.push((source.clone(), cache.learn(&object, format)));
        }
        for (source, change) in learned {
            self.changed(&source, change);
        }
        object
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
