//! Streams that say which objects to reconcile because something else changed, on this cluster or
//! on another, for ever: a watch that ends begins again.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, stream};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::watcher::{self, Event};
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;

/// Pause before a watch that failed begins again.
const PAUSE: Duration = Duration::from_secs(5);

/// A kind whose objects can be watched.
pub trait Watched: Resource + Clone + DeserializeOwned + Debug + Send + 'static {}

impl<W: Resource + Clone + DeserializeOwned + Debug + Send + 'static> Watched for W {}

/// A kind whose objects can be named as what to reconcile.
pub trait Woken: Resource<DynamicType: Clone + Eq + Hash + Send + Sync> + 'static {}

impl<K: Resource<DynamicType: Clone + Eq + Hash + Send + Sync> + 'static> Woken for K {}

/// Objects of `K` to reconcile whenever an object of `api` changes. A watch that fails begins again
/// after 5 s. Ends at `shutdown`.
pub fn refs<K: Woken, W: Watched>(
    api: Api<W>,
    watch: watcher::Config,
    map: impl Fn(&W) -> Vec<ObjectRef<K>> + Send + Sync + 'static,
    shutdown: CancellationToken,
) -> BoxStream<'static, ObjectRef<K>> {
    let map = move |object: &W| (map(object), None);
    stream_of(always(api), watch, Arc::new(map), shutdown)
}

/// As [`refs`], passing over changes of an object that leave `what` (the part that matters) as it was.
pub fn refs_on_change<K: Woken, W: Watched>(
    api: Api<W>,
    watch: watcher::Config,
    what: impl Fn(&W) -> String + Send + Sync + 'static,
    map: impl Fn(&W) -> Vec<ObjectRef<K>> + Send + Sync + 'static,
    shutdown: CancellationToken,
) -> BoxStream<'static, ObjectRef<K>> {
    let map = move |object: &W| (map(object), Some(what(object)));
    stream_of(always(api), watch, Arc::new(map), shutdown)
}

/// As [`refs`], asking `connect` for the API before each watch; an error says why there is none.
pub(crate) fn from_sessions<K: Woken, W: Watched>(
    connect: Connect<W>,
    watch: watcher::Config,
    map: impl Fn(&W) -> Vec<ObjectRef<K>> + Send + Sync + 'static,
    shutdown: CancellationToken,
) -> BoxStream<'static, ObjectRef<K>> {
    let map = move |object: &W| (map(object), None);
    stream_of(connect, watch, Arc::new(map), shutdown)
}

/// Gives the API to watch.
pub(crate) type Connect<W> =
    Box<dyn Fn() -> BoxFuture<'static, Result<Api<W>, String>> + Send + Sync>;

/// The API of this cluster needs no new connection for each watch.
fn always<W: Watched>(api: Api<W>) -> Connect<W> {
    Box::new(move || std::future::ready(Ok(api.clone())).boxed())
}

type Key = (String, String);
/// Whom an object concerns, and the part of it that matters to them; `None`: all of it.
type Mapped<K> = (Vec<ObjectRef<K>>, Option<String>);
type Map<K, W> = Arc<dyn Fn(&W) -> Mapped<K> + Send + Sync>;

/// What a watch has shown, without the object.
enum Change<K: Woken> {
    ListBegins,
    Seen(Key, Mapped<K>),
    ListEnds,
    Gone(Key, Mapped<K>),
}

type Changes<K> = BoxStream<'static, watcher::Result<Change<K>>>;
type Open<K> = Box<dyn Fn() -> BoxFuture<'static, Result<Changes<K>, String>> + Send + Sync>;

/// The one part that is compiled for each kind that is watched: it is boxed for that.
fn stream_of<K: Woken, W: Watched>(
    connect: Connect<W>,
    watch: watcher::Config,
    map: Map<K, W>,
    shutdown: CancellationToken,
) -> BoxStream<'static, ObjectRef<K>> {
    let open = move || {
        let (connecting, watch, map) = (connect(), watch.clone(), map.clone());
        let open = async move {
            let events = watcher::watcher(connecting.await?, watch.page_size(crate::list::PAGE));
            let changes = events.map(move |event| Ok(change(event?, &map)));
            Ok(changes.boxed())
        };
        open.boxed()
    };
    woken(Box::new(open), shutdown)
}

fn change<K: Woken, W: Watched>(event: Event<W>, map: &Map<K, W>) -> Change<K> {
    let key = |object: &W| (object.namespace().unwrap_or_default(), object.name_any());
    match event {
        Event::Init => Change::ListBegins,
        Event::InitApply(object) | Event::Apply(object) => Change::Seen(key(&object), map(&object)),
        Event::InitDone => Change::ListEnds,
        Event::Delete(object) => Change::Gone(key(&object), map(&object)),
    }
}

fn woken<K: Woken>(open: Open<K>, shutdown: CancellationToken) -> BoxStream<'static, ObjectRef<K>> {
    let state = Sessions {
        open,
        known: Known::default(),
        queue: VecDeque::new(),
        changes: None,
        first: true,
    };
    stream::unfold(state, |mut state| async move {
        let next = state.next().await;
        Some((next, state))
    })
    .take_until(shutdown.cancelled_owned())
    .boxed()
}

struct Sessions<K: Woken> {
    open: Open<K>,
    known: Known<K>,
    queue: VecDeque<ObjectRef<K>>,
    changes: Option<Changes<K>>,
    first: bool,
}

impl<K: Woken> Sessions<K> {
    async fn next(&mut self) -> ObjectRef<K> {
        loop {
            if let Some(next) = self.queue.pop_front() {
                return next;
            }
            let Some(changes) = &mut self.changes else {
                self.begin().await;
                continue;
            };
            match changes.next().await {
                Some(Ok(change)) => self.take(change),
                Some(Err(error)) => {
                    tracing::debug!(%error, "watch failed; it begins again in {} s", PAUSE.as_secs());
                    self.changes = None;
                }
                None => self.changes = None,
            }
        }
    }

    async fn begin(&mut self) {
        if !std::mem::take(&mut self.first) {
            tokio::time::sleep(PAUSE).await;
        }
        match (self.open)().await {
            Ok(changes) => self.changes = Some(changes),
            Err(error) => {
                tracing::debug!(%error, "no connection; tried again in {} s", PAUSE.as_secs())
            }
        }
    }

    fn take(&mut self, change: Change<K>) {
        match change {
            Change::ListBegins => self.known.relist(),
            Change::Seen(key, mapped) => self.queue.extend(self.known.seen(key, mapped)),
            Change::ListEnds => self.queue.extend(self.known.relisted()),
            Change::Gone(key, mapped) => self.queue.extend(self.known.last(&key, mapped)),
        }
    }
}

/// Which objects the watch has shown, with what they map to: whoever an object mapped to must also
/// hear of it when it maps to somebody else, or vanished while nobody watched.
struct Known<K: Woken> {
    objects: BTreeMap<Key, Mapped<K>>,
    /// Objects shown by the running list.
    listed: BTreeSet<Key>,
}

impl<K: Woken> Default for Known<K> {
    fn default() -> Self {
        Self {
            objects: BTreeMap::new(),
            listed: BTreeSet::new(),
        }
    }
}

impl<K: Woken> Known<K> {
    fn relist(&mut self) {
        self.listed.clear();
    }

    fn seen(&mut self, key: Key, mapped: Mapped<K>) -> Vec<ObjectRef<K>> {
        self.listed.insert(key.clone());
        let (old, part) = self.objects.remove(&key).unwrap_or_default();
        let told = if mapped.1.is_some() && mapped.1 == part {
            // What a zone concerns grows with each request: only the new one has not heard of it.
            let gone = without(&old, &mapped.0);
            without(&mapped.0, &old).chain(gone).collect()
        } else {
            union(&mapped.0, &old)
        };
        if !mapped.0.is_empty() {
            self.objects.insert(key, mapped);
        }
        told
    }

    /// The object is gone; `mapped` is whom it concerned at last.
    fn last(&mut self, key: &Key, mapped: Mapped<K>) -> Vec<ObjectRef<K>> {
        let before = self.gone(key);
        union(&mapped.0, &before)
    }

    fn gone(&mut self, key: &Key) -> Vec<ObjectRef<K>> {
        self.listed.remove(key);
        self.objects.remove(key).map(|m| m.0).unwrap_or_default()
    }

    fn relisted(&mut self) -> Vec<ObjectRef<K>> {
        let vanished: Vec<Key> = self
            .objects
            .keys()
            .filter(|k| !self.listed.contains(*k))
            .cloned()
            .collect();
        vanished.iter().flat_map(|k| self.gone(k)).collect()
    }
}

fn union<K: Woken>(new: &[ObjectRef<K>], old: &[ObjectRef<K>]) -> Vec<ObjectRef<K>> {
    new.iter().cloned().chain(without(old, new)).collect()
}

/// Those of `all` that are not among `others`.
fn without<K: Woken>(
    all: &[ObjectRef<K>],
    others: &[ObjectRef<K>],
) -> impl Iterator<Item = ObjectRef<K>> {
    let others: HashSet<&ObjectRef<K>> = others.iter().collect();
    all.iter().filter(move |o| !others.contains(o)).cloned()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;

    use super::*;

    fn key(name: &str) -> Key {
        ("ns".into(), name.into())
    }

    fn refs(names: &[&str]) -> Vec<ObjectRef<ConfigMap>> {
        names
            .iter()
            .map(|n| ObjectRef::new(n).within("ns"))
            .collect()
    }

    fn to(names: &[&str]) -> Mapped<ConfigMap> {
        (refs(names), None)
    }

    #[test]
    fn who_an_object_mapped_to_before_hears_of_the_change() {
        let mut known = Known::<ConfigMap>::default();
        assert_eq!(known.seen(key("pod"), to(&["a"])), refs(&["a"]));
        assert_eq!(known.seen(key("pod"), to(&["b"])), refs(&["b", "a"]));
        assert_eq!(known.seen(key("pod"), to(&["b"])), refs(&["b"]));
        assert_eq!(known.last(&key("pod"), to(&["c"])), refs(&["c", "b"]));
    }

    #[test]
    fn a_change_that_does_not_matter_is_passed_over() {
        let mut known = Known::<ConfigMap>::default();
        let with = |names: &[&str], what: &str| (refs(names), Some(what.to_string()));
        assert_eq!(known.seen(key("pod"), with(&["a"], "x")), refs(&["a"]));
        assert_eq!(known.seen(key("pod"), with(&["a"], "x")), refs(&[]));
        assert_eq!(known.seen(key("pod"), with(&["a"], "y")), refs(&["a"]));
        assert_eq!(known.seen(key("pod"), with(&["b"], "y")), refs(&["b", "a"]));
        assert_eq!(
            known.seen(key("pod"), with(&["b", "c"], "y")),
            refs(&["c"]),
            "who has heard of it hears nothing more when it concerns others too"
        );
    }

    #[test]
    fn what_vanished_while_nobody_watched_is_told_after_the_next_list() {
        let mut known = Known::<ConfigMap>::default();
        known.seen(key("one"), to(&["a"]));
        known.seen(key("two"), to(&["b"]));
        known.relist();
        known.seen(key("two"), to(&["b"]));
        assert_eq!(known.relisted(), refs(&["a"]));
    }
}
