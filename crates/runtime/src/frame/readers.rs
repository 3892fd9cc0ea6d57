//! Which reconciled object has read what, so that a change wakes exactly those.
//!
//! Most runs read what the run before has read. So a subscription stays in the tables, and only counts for the run that
//! has renewed it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::cache::Change;
use super::object::{Key, Object};
use super::raw::Outline;
use super::selection::{Index, Selection};
use super::source::Source;

/// An object that is reconciled.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Reader {
    pub kind: String,
    /// Empty for a kind without one.
    pub namespace: String,
    pub name: String,
}

/// The JSON pointers whose changes matter. If there are none, all do.
pub(super) type Matters = &'static [&'static str];

/// Whether an object was created, deleted, or changed where it matters.
pub(super) fn matters(fields: Matters, change: &mut [Option<Outline>; 2]) -> bool {
    let [Some(old), Some(new)] = change else {
        return true;
    };
    fields.is_empty() || fields.iter().any(|field| old.at(field) != new.at(field))
}

struct Subscription {
    source: Arc<Source>,
    matters: Matters,
    selection: Arc<Selection>,
    /// Whether the reader's present run has made it.
    renewed: bool,
}

struct Subscriber {
    reader: Arc<Reader>,
    /// By a number that is never used again.
    subscriptions: BTreeMap<u64, Subscription>,
}

/// The readers of each place, with the number of the subscription.
type Places = BTreeMap<Key, Vec<(Arc<Reader>, u64)>>;

#[derive(Default)]
pub(super) struct Readers {
    of: BTreeMap<Arc<Source>, BTreeMap<(Index, Matters), Places>>,
    subscribers: BTreeMap<Arc<Reader>, Subscriber>,
    numbers: u64,
}

impl Readers {
    pub fn any_of(&self, source: &Source) -> bool {
        let filters = self.of.get(source).into_iter().flat_map(BTreeMap::values);
        let mut all = filters.flat_map(BTreeMap::values).flatten();
        all.any(|(reader, number)| self.is_renewed(reader, *number))
    }

    fn is_renewed(&self, reader: &Reader, number: u64) -> bool {
        self.subscribers.get(reader).is_some_and(|subscriber| {
            let subscription = subscriber.subscriptions.get(&number);
            subscription.is_some_and(|it| it.renewed)
        })
    }

    /// Begins a run. What the reader has read before no longer wakes it.
    pub fn begin(&mut self, reader: &Reader) {
        let Some(subscriber) = self.subscribers.get_mut(reader) else {
            return;
        };
        let all = &mut subscriber.subscriptions;
        let unused = all.extract_if(.., |_, it| !std::mem::take(&mut it.renewed));
        for (number, subscription) in Vec::from_iter(unused) {
            self.remove(number, &subscription);
        }
    }

    /// To be called before the read, so that no change falls between it and this.
    pub fn add(
        &mut self,
        reader: &Arc<Reader>,
        source: &Arc<Source>,
        selection: &Arc<Selection>,
        matters: Matters,
    ) {
        let new = || Subscriber {
            reader: reader.clone(),
            subscriptions: BTreeMap::new(),
        };
        let subscriber = self.subscribers.entry(reader.clone()).or_insert_with(new);
        let is_same = |it: &&mut Subscription| {
            Arc::ptr_eq(&it.source, source) && it.selection == *selection && it.matters == matters
        };
        if let Some(known) = subscriber.subscriptions.values_mut().find(is_same) {
            known.renewed = true;
            return;
        }
        self.numbers += 1;
        let filters = self.of.entry(source.clone()).or_default();
        let places = filters.entry((selection.index.clone(), matters));
        let places = places.or_default();
        for place in &selection.places {
            // Most places have one reader.
            let readers = (places.entry(place.clone())).or_insert_with(|| Vec::with_capacity(1));
            readers.push((subscriber.reader.clone(), self.numbers));
        }
        let subscription = Subscription {
            source: source.clone(),
            matters,
            selection: selection.clone(),
            renewed: true,
        };
        subscriber.subscriptions.insert(self.numbers, subscription);
    }

    pub fn forget(&mut self, reader: &Reader) {
        let subscriber = self.subscribers.remove(reader);
        for (number, subscription) in subscriber.into_iter().flat_map(|it| it.subscriptions) {
            self.remove(number, &subscription);
        }
    }

    fn remove(&mut self, number: u64, subscription: &Subscription) {
        let filter = (subscription.selection.index.clone(), subscription.matters);
        let Some(filters) = self.of.get_mut(&subscription.source) else {
            return;
        };
        let places = filters.entry(filter.clone()).or_default();
        for place in &subscription.selection.places {
            if let Some(readers) = places.get_mut(place) {
                readers.retain(|(_, other)| *other != number);
                if readers.is_empty() {
                    places.remove(place);
                }
            }
        }
        if places.is_empty() {
            filters.remove(&filter);
        }
    }

    /// The readers that a change concerns; without one, all of the source.
    pub fn concerned(&self, source: &Source, change: Option<&Change>) -> BTreeSet<Arc<Reader>> {
        let objects = change.map_or([None, None], |both| both.each_ref().map(Option::as_deref));
        let mut outlines = objects.map(|object| object.map(Object::outline));
        let mut woken = BTreeSet::new();
        for ((index, fields), places) in self.of.get(source).into_iter().flatten() {
            let mut concerned = Vec::new();
            if change.is_none() {
                concerned.extend(places.values().flatten());
            }
            for (object, outline) in objects.iter().zip(&mut outlines) {
                let Some((object, outline)) = object.zip(outline.as_mut()) else {
                    continue;
                };
                for value in index.values(&object.key, outline) {
                    for namespace in ["", &object.key.0] {
                        let place = (namespace.to_owned(), value.to_string());
                        concerned.extend(places.get(&place).into_iter().flatten());
                    }
                }
            }
            concerned.retain(|(reader, number)| self.is_renewed(reader, *number));
            if !concerned.is_empty() && matters(fields, &mut outlines) {
                woken.extend(concerned.into_iter().map(|(reader, _)| reader.clone()));
            }
        }
        woken
    }
}
