//! The objects of one watch, and whether they may be used.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::time::Instant;

use super::object::{Format, Key, Object};
use super::raw::Outline;
use super::selection::{Index, Selection, Terms};
use super::source::{Kept, Watch};

/// An object before and after a change. None: it is not in the cache.
pub(super) type Change = [Option<Arc<Object>>; 2];

/// A cache with more objects compresses their texts.
const UNCOMPRESSED: usize = 32;

/// The objects by each of their values.
type Indexed = BTreeMap<String, Vec<Arc<Key>>>;

fn insert(indexed: &mut Indexed, value: String, key: &Arc<Key>) {
    // Most values have one object.
    let keys = indexed
        .entry(value)
        .or_insert_with(|| Vec::with_capacity(1));
    keys.push(key.clone());
}

/// What a cache has of a selection.
pub(super) struct Found {
    /// In the order of their keys.
    pub objects: Vec<Arc<Object>>,
    /// The objects that may belong to it too, of which only the server can tell.
    pub doubtful: Vec<Key>,
}

pub(super) struct Cache {
    watch: Watch,
    /// None for a selector that only the server understands.
    labels: Option<Terms>,
    objects: BTreeMap<Arc<Key>, Arc<Object>>,
    dictionary: Arc<str>,
    /// Each is built when it is first read by.
    indexes: BTreeMap<Index, Indexed>,
    /// Objects that this process has deleted, or has written with an unknown result.
    outdated: BTreeSet<Key>,
    /// The watch has delivered every change up to this version.
    position: u64,
    /// Until when the last confirmation of the watch holds.
    valid_until: Option<Instant>,
}

impl Cache {
    pub fn new(watch: Watch) -> Self {
        Self {
            labels: Terms::parse(&watch.labels),
            watch,
            objects: BTreeMap::new(),
            dictionary: Arc::default(),
            indexes: BTreeMap::new(),
            outdated: BTreeSet::new(),
            position: 0,
            valid_until: None,
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.objects.keys().map(|key| &**key)
    }

    /// Takes a complete list in place of what is there, but for what was written or read live while it was being made.
    pub fn replace(&mut self, mut listed: Self, position: u64) {
        let later = std::mem::take(&mut self.objects)
            .into_iter()
            .filter(|(_, object)| object.version > position);
        listed.objects.extend(later);
        *self = Self { position, ..listed };
    }

    /// Sets until when reads are served. Returns whether they were until now.
    pub fn set_valid_until(&mut self, until: Option<Instant>) -> bool {
        self.outdated.clear();
        std::mem::replace(&mut self.valid_until, until).is_some() && self.watch.serves_reads
    }

    pub fn is_usable(&self) -> bool {
        self.watch.serves_reads && self.valid_until.is_some_and(|until| Instant::now() < until)
    }

    /// Whether it has every object that these terms select.
    fn covers(&self, wanted: &Terms) -> bool {
        self.watch.fields.is_empty()
            && (self.labels.as_ref()).is_some_and(|own| wanted.implies(own))
    }

    fn selects(&self, object: &Object) -> bool {
        self.labels.as_ref().is_some_and(|own| own.selects(object))
    }

    /// An object as the cache last had it, however old that is.
    pub fn last_known(&self, key: &Key) -> Option<&Arc<Object>> {
        self.objects.get(key)
    }

    /// Whether the object would be here if it matched the watch's selectors.
    pub fn would_report(&self, key: &Key) -> bool {
        self.is_usable() && !self.outdated.contains(key)
    }

    /// Whether it serves reads, and its watch selects an object like this one.
    pub fn would_have(&self, object: &Object) -> bool {
        let mut terms = (self.watch.fields.split(',')).filter_map(|term| term.split_once('='));
        let has = |(field, value): (&str, &str)| {
            let pointer = format!("/{}", field.replace('.', "/"));
            Outline::new(&object.json()).text(&pointer) == value
        };
        self.is_usable() && self.selects(object) && terms.all(has)
    }

    /// The object, or that there is none. None if the cache cannot tell.
    pub fn get(&self, key: &Key) -> Option<Option<Arc<Object>>> {
        if !self.is_usable() || self.outdated.contains(key) {
            return None;
        }
        let found = self.objects.get(key).cloned();
        (found.is_some() || self.covers(&Terms::default())).then_some(found)
    }

    /// At least the objects of a selection that have these labels. None if the cache cannot tell.
    pub fn select(&mut self, selection: &Selection, labels: &Terms) -> Option<Found> {
        if !self.is_usable() {
            return None;
        }
        if selection.index == Index::NAME {
            let (mut objects, mut doubtful) = (Vec::new(), Vec::new());
            for key in &selection.places {
                match self.get(key) {
                    Some(found) => objects.extend(found),
                    None => doubtful.push(key.clone()),
                }
            }
            return Some(Found { objects, doubtful });
        }
        if !self.covers(labels) {
            return None;
        }
        let mut objects = Vec::new();
        for place in &selection.places {
            objects.extend(self.at(&selection.index, place));
        }
        // A whole collection is in order already, and comparing its keys costs more than collecting it.
        if selection.index != Index::ALL || selection.places.len() > 1 {
            objects.sort_by(|a, b| a.key.cmp(&b.key));
            objects.dedup_by(|a, b| Arc::ptr_eq(a, b));
        }
        objects.retain(|object| !self.outdated.contains(&*object.key));
        let inside = |key: &&Key| {
            let mut namespaces = selection.places.iter().map(|(namespace, _)| namespace);
            namespaces.any(|namespace| namespace.is_empty() || *namespace == key.0)
        };
        let doubtful = self.outdated.iter().filter(inside).cloned().collect();
        Some(Found { objects, doubtful })
    }

    /// The objects that had a value when the cache last had them.
    pub fn at(&mut self, index: &Index, (namespace, value): &Key) -> Vec<Arc<Object>> {
        let inside = |key: &Key| namespace.is_empty() || key.0 == *namespace;
        if *index == Index::ALL {
            let from = (self.objects).range::<Key, _>((namespace.clone(), String::new())..);
            let all = from.take_while(|(key, _)| inside(key));
            return all.map(|(_, object)| object.clone()).collect();
        }
        if !self.indexes.contains_key(index) {
            let mut new = Indexed::new();
            for (key, object) in &self.objects {
                for value in index.values(key, &mut Outline::new(&object.json())) {
                    insert(&mut new, value.into(), key);
                }
            }
            self.indexes.insert(index.clone(), new);
        }
        let keys = self.indexes[index].get(value).into_iter().flatten();
        let keys = keys.filter(|key| inside(key));
        keys.filter_map(|key| self.objects.get(key).cloned())
            .collect()
    }

    /// Takes an event of the watch.
    pub fn event(&mut self, object: Arc<Object>, deleted: bool) -> Option<Change> {
        let (key, version) = (object.key.clone(), object.version);
        self.position = self.position.max(version);
        let known = self.objects.get(&key).map_or(0, |known| known.version);
        if version != 0 && (version < known || (version == known && !deleted)) {
            return None;
        }
        self.set(key, (!deleted).then_some(object))
    }

    /// Takes an object from a response of the server, if the watch has not come that far.
    pub fn learn(&mut self, object: &Arc<Object>, format: Format) -> Option<Change> {
        let (key, version) = (&*object.key, object.version);
        let known = self.objects.get(key).map(|known| known.version);
        if known.is_none_or(|known| known == version) {
            self.outdated.remove(key);
        }
        let selected = (known.is_some() || self.watch.fields.is_empty())
            && ["", key.0.as_str()].contains(&self.watch.collection.namespace.as_str());
        let news =
            self.watch.serves_reads && selected && version > self.position.max(known.unwrap_or(0));
        if !news {
            return None;
        }
        if !self.selects(object) {
            self.outdate(key, false);
            return None;
        }
        let kept = self.watch.kept;
        let object = match kept == Kept::default() {
            true => object.clone(),
            false => object.reduced(Format { kept, ..format }).ok()?,
        };
        self.set(object.key.clone(), Some(object))
    }

    /// Has an object read live until the watch delivers it or is confirmed. `may_exist`: also if the cache lacks it.
    pub fn outdate(&mut self, key: &Key, may_exist: bool) {
        if may_exist || self.objects.contains_key(key) {
            self.outdated.insert(key.clone());
        } else {
            self.outdated.remove(key);
        }
    }

    fn set(&mut self, key: Arc<Key>, new: Option<Arc<Object>>) -> Option<Change> {
        self.outdated.remove(&*key);
        // Removed first, so that the map shares the key of the new object.
        let old = self.objects.remove(&key);
        self.objects
            .extend(new.clone().map(|new| (key.clone(), new)));
        let texts = [&old, &new].map(|it| it.as_deref().map(Object::json));
        let [mut before, mut after] = texts.each_ref().map(|it| it.as_deref().map(Outline::new));
        for (index, indexed) in &mut self.indexes {
            if let (Some(before), Some(after)) = (&mut before, &mut after)
                && index.is_same(before, after)
            {
                continue;
            }
            for value in before.iter_mut().flat_map(|it| index.values(&key, it)) {
                let keys = indexed.entry(value.to_string()).or_default();
                keys.retain(|other| *other != key);
                if keys.is_empty() {
                    indexed.remove(&*value);
                }
            }
            for value in after.iter_mut().flat_map(|it| index.values(&key, it)) {
                insert(indexed, value.into(), &key);
            }
        }
        let is_same = match (&old, &new) {
            (Some(old), Some(new)) => old.has_content_of(new),
            (old, new) => old.is_none() && new.is_none(),
        };
        if let Some(new) = new.as_ref().filter(|_| self.objects.len() > UNCOMPRESSED) {
            new.compress(&mut self.dictionary);
        }
        // In a watch of metadata, the version is all that shows a change of the rest.
        (!is_same || !self.watch.serves_reads).then_some([old, new])
    }
}
