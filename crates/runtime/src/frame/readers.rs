//! Which reconciled object has read what, so that a change wakes exactly those.
//!
//! Most runs read what the run before has read. So a subscription stays in the tables, and only counts for the run that
//! has renewed it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use super::object::Key;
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

/// The hash of a namespace and a value. A collision only wakes a reader in vain.
type Place = u64;

fn place(namespace: &str, value: &str) -> Place {
    let mut hasher = DefaultHasher::new();
    (namespace, value).hash(&mut hasher);
    hasher.finish()
}

/// How a change is matched with subscriptions.
type Filter = Arc<(Index, Matters)>;

/// Each place with the number of a subscription to it.
type Places = BTreeSet<(Place, u64)>;

struct Subscription {
    reader: Arc<Reader>,
    source: Arc<Source>,
    filter: Filter,
    places: Box<[Place]>,
    /// Whether the reader's present run has made it.
    renewed: bool,
}

/// Subscriptions have a number that is never used again.
#[derive(Default)]
pub(super) struct Readers {
    subscriptions: BTreeMap<u64, Subscription>,
    by_place: BTreeMap<Arc<Source>, BTreeMap<Filter, Places>>,
    by_reader: BTreeMap<Arc<Reader>, Vec<u64>>,
    numbers: u64,
}

impl Readers {
    fn renewed<'a>(
        &'a self,
        places: impl Iterator<Item = &'a (Place, u64)>,
    ) -> impl Iterator<Item = &'a Arc<Reader>> {
        let all = places.filter_map(|(_, number)| self.subscriptions.get(number));
        all.filter(|it| it.renewed).map(|it| &it.reader)
    }

    fn of(&self, source: &Source) -> impl Iterator<Item = &Arc<Reader>> {
        let filters = self.by_place.get(source).into_iter();
        self.renewed(filters.flat_map(BTreeMap::values).flatten())
    }

    pub fn any_of(&self, source: &Source) -> bool {
        self.of(source).next().is_some()
    }

    pub fn all_of(&self, source: &Source) -> BTreeSet<Arc<Reader>> {
        self.of(source).cloned().collect()
    }

    /// Begins a run. What the reader has read before no longer wakes it.
    pub fn begin(&mut self, reader: &Reader) {
        let Some(numbers) = self.by_reader.get_mut(reader) else {
            return;
        };
        let unused = numbers.extract_if(.., |number| {
            let subscription = self.subscriptions.get_mut(number);
            subscription.is_none_or(|it| !std::mem::take(&mut it.renewed))
        });
        for number in Vec::from_iter(unused) {
            self.remove(number);
        }
    }

    /// To be called before the read, so that no change falls between it and this.
    pub fn add(
        &mut self,
        reader: &Arc<Reader>,
        source: &Arc<Source>,
        selection: &Selection,
        matters: Matters,
    ) {
        let places = selection.places.iter();
        let places = Box::from_iter(places.map(|(namespace, value)| place(namespace, value)));
        let filter = (selection.index.clone(), matters);
        let entry = self.by_reader.entry(reader.clone());
        let (reader, numbers) = (entry.key().clone(), entry.or_default());
        for number in &*numbers {
            if let Some(known) = self.subscriptions.get_mut(number)
                && Arc::ptr_eq(&known.source, source)
                && (&known.places, &*known.filter) == (&places, &filter)
            {
                known.renewed = true;
                return;
            }
        }
        self.numbers += 1;
        numbers.push(self.numbers);
        let filters = self.by_place.entry(source.clone()).or_default();
        let entry = filters.entry(Arc::new(filter));
        let (filter, all) = (entry.key().clone(), entry.or_default());
        all.extend(places.iter().map(|place| (*place, self.numbers)));
        let subscription = Subscription {
            reader,
            source: source.clone(),
            filter,
            places,
            renewed: true,
        };
        self.subscriptions.insert(self.numbers, subscription);
    }

    pub fn forget(&mut self, reader: &Reader) {
        for number in self.by_reader.remove(reader).unwrap_or_default() {
            self.remove(number);
        }
    }

    fn remove(&mut self, number: u64) {
        if let Some(old) = self.subscriptions.remove(&number)
            && let Some(filters) = self.by_place.get_mut(&old.source)
            && let Some(all) = filters.get_mut(&old.filter)
        {
            for place in old.places {
                all.remove(&(place, number));
            }
            if all.is_empty() {
                filters.remove(&old.filter);
            }
        }
    }

    /// The readers that the change of an object concerns.
    pub fn concerned<'a>(
        &self,
        source: &Source,
        key: &'a Key,
        versions: &mut [Option<Outline<'a>>; 2],
    ) -> BTreeSet<Arc<Reader>> {
        let mut woken = BTreeSet::new();
        for (filter, all) in self.by_place.get(source).into_iter().flatten() {
            let (index, fields) = &**filter;
            let values = versions.iter_mut().flatten();
            let values = values.flat_map(|version| index.values(key, version));
            let places = values.flat_map(|value| [place("", &value), place(&key.0, &value)]);
            let found = places.flat_map(|place| all.range((place, 0)..=(place, u64::MAX)));
            let concerned = Vec::from_iter(self.renewed(Vec::from_iter(found).into_iter()));
            if !concerned.is_empty() && matters(fields, versions) {
                woken.extend(concerned.into_iter().cloned());
            }
        }
        woken
    }
}
