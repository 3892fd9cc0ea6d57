//! The objects of one watch, and whether they may be used.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::object::{name, namespace, text};
use serde_json::Value;
use tokio::time::Instant;

use super::source::Watch;

/// Namespace and name.
pub(super) type Key = (String, String);

/// An object before and after a change. None: it is not in the cache.
pub(super) type Change = [Option<Value>; 2];

pub(super) fn key(object: &Value) -> Key {
    (namespace(object).into(), name(object).into())
}

/// The resourceVersion as a number, which orders the versions of one kind on one server. 0 if it is none.
pub(super) fn version(object: &Value) -> u64 {
    text(&object["metadata"]["resourceVersion"])
        .parse()
        .unwrap_or(0)
}

/// The terms of a label selector, as the JSON pointer of a label and the value that it must have. None if it has other
/// terms than `key` and `key=value`.
pub(super) fn terms(selector: &str) -> Option<Vec<(String, Option<&str>)>> {
    let plain = !selector.contains(['!', ' ', '(']) && !selector.contains("==");
    let terms = selector
        .split(',')
        .filter(|term| !term.is_empty())
        .map(|term| {
            let (key, value) = term
                .split_once('=')
                .map_or((term, None), |(key, value)| (key, Some(value)));
            (
                format!("/metadata/labels/{}", key.replace('/', "~1")),
                value,
            )
        });
    plain.then(|| terms.collect())
}

pub(super) fn selects(terms: &[(String, Option<&str>)], object: &Value) -> bool {
    terms.iter().all(|(pointer, wanted)| {
        object
            .pointer(pointer)
            .is_some_and(|value| wanted.is_none_or(|wanted| value == wanted))
    })
}

pub(super) fn parse(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_default()
}

struct Entry {
    version: u64,
    /// As text, an object takes a tenth of the memory that it takes parsed.
    json: Arc<str>,
    /// The parts that lists have asked for.
    parts: RefCell<Vec<(Fields, Arc<str>)>>,
}

/// JSON pointers.
type Fields = &'static [&'static str];

impl Entry {
    fn part(&self, fields: Fields) -> Arc<str> {
        if fields.is_empty() {
            return self.json.clone();
        }
        let mut parts = self.parts.borrow_mut();
        if let Some((_, part)) = parts.iter().find(|(known, _)| *known == fields) {
            return part.clone();
        }
        let (mut whole, mut part) = (parse(&self.json), Value::Null);
        for pointer in ["/metadata/name", "/metadata/namespace"]
            .iter()
            .chain(fields)
        {
            if let Some(value) = whole.pointer_mut(pointer) {
                let keys = pointer.split('/').skip(1);
                *keys.fold(&mut part, |object, key| &mut object[key]) = value.take();
            }
        }
        let part = Arc::<str>::from(part.to_string());
        parts.push((fields, part.clone()));
        part
    }
}

pub(super) struct Cache {
    watch: Watch,
    objects: BTreeMap<Key, Entry>,
    /// For each label that a list has selected by: the objects by its value.
    indexes: BTreeMap<String, BTreeMap<String, BTreeSet<Key>>>,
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
            watch,
            objects: BTreeMap::new(),
            indexes: BTreeMap::new(),
            outdated: BTreeSet::new(),
            position: 0,
            valid_until: None,
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.objects.keys()
    }

    /// Takes a complete list in place of what is there, but for what was written or read live while it was being made.
    pub fn replace(&mut self, mut listed: Self, position: u64) {
        let later = std::mem::take(&mut self.objects)
            .into_iter()
            .filter(|(_, entry)| entry.version > position);
        listed.objects.extend(later);
        *self = Self { position, ..listed };
    }

    /// Sets until when reads are served. Returns whether they were until now.
    pub fn set_valid_until(&mut self, until: Option<Instant>) -> bool {
        self.outdated.clear();
        std::mem::replace(&mut self.valid_until, until).is_some() && self.watch.serves_reads
    }

    fn is_usable(&self) -> bool {
        self.watch.serves_reads && self.valid_until.is_some_and(|until| Instant::now() < until)
    }

    /// The object, or that there is none. None if the cache cannot tell.
    pub fn get(&self, key: &Key) -> Option<Option<Arc<str>>> {
        if !self.is_usable() || self.outdated.contains(key) {
            return None;
        }
        let found = self.objects.get(key).map(|entry| entry.json.clone());
        let complete = self.watch.labels.is_empty() && self.watch.fields.is_empty();
        (found.is_some() || complete).then_some(found)
    }

    /// The version of an object, as far as the watch has reported it.
    pub fn version_of(&self, key: &Key) -> Option<u64> {
        Some(self.objects.get(key)?.version)
    }

    /// At least the objects of a namespace that the terms select. None if the cache cannot tell.
    pub fn candidates(
        &mut self,
        namespace: &str,
        wanted: &[(String, Option<&str>)],
        fields: Fields,
    ) -> Option<Vec<Arc<str>>> {
        let implied = |(pointer, value): &(String, Option<&str>)| {
            wanted
                .iter()
                .any(|(p, v)| p == pointer && (value.is_none() || v == value))
        };
        let watched = terms(&self.watch.labels)?;
        let inside = |key: &&Key| namespace.is_empty() || key.0 == namespace;
        let covered = self.watch.fields.is_empty() && watched.iter().all(implied);
        if !self.is_usable() || !covered || self.outdated.iter().any(|key| inside(&key)) {
            return None;
        }
        let json = |key: &Key| Some(self.objects.get(key)?.part(fields));
        let narrower = wanted.iter().rev().filter(|term| !watched.contains(term));
        let Some((pointer, value)) = narrower
            .filter_map(|(pointer, value)| Some((pointer, (*value)?)))
            .next()
        else {
            let from = self.objects.range((namespace.to_owned(), String::new())..);
            return Some(
                from.take_while(|(key, _)| inside(key))
                    .map(|(_, entry)| entry.part(fields))
                    .collect(),
            );
        };
        let index = self.indexes.entry(pointer.clone()).or_insert_with(|| {
            let mut index = BTreeMap::<String, BTreeSet<Key>>::new();
            for (key, entry) in &self.objects {
                if let Some(value) = parse(&entry.json).pointer(pointer) {
                    index
                        .entry(text(value).into())
                        .or_default()
                        .insert(key.clone());
                }
            }
            index
        });
        Some(
            index
                .get(value)
                .into_iter()
                .flatten()
                .filter(inside)
                .filter_map(json)
                .collect(),
        )
    }

    /// Takes an event of the watch.
    pub fn event(&mut self, object: Value, deleted: bool) -> Option<Change> {
        let (key, version) = (key(&object), version(&object));
        self.position = self.position.max(version);
        let known = self.objects.get(&key).map_or(0, |entry| entry.version);
        if version != 0 && (version < known || (version == known && !deleted)) {
            return None;
        }
        self.set(key, (!deleted).then_some(object))
    }

    /// Takes an object from a response of the server, if the watch has not come that far.
    pub fn learn(&mut self, object: &Value) -> Option<Change> {
        let (key, version) = (key(object), version(object));
        let known = self.objects.get(&key).map(|entry| entry.version);
        if known == Some(version) {
            self.outdated.remove(&key);
        }
        let selected = (known.is_some() || self.watch.fields.is_empty())
            && ["", key.0.as_str()].contains(&self.watch.collection.namespace.as_str());
        let news =
            self.watch.serves_reads && selected && version > self.position.max(known.unwrap_or(0));
        if !news {
            return None;
        }
        if !selects(&terms(&self.watch.labels)?, object) {
            self.outdate(&key, false);
            return None;
        }
        self.set(key, Some(object.clone()))
    }

    /// Has an object read live until the watch delivers it or is confirmed. `may_exist`: also if the cache lacks it.
    pub fn outdate(&mut self, key: &Key, may_exist: bool) {
        if may_exist || self.objects.contains_key(key) {
            self.outdated.insert(key.clone());
        }
    }

    fn set(&mut self, key: Key, mut new: Option<Value>) -> Option<Change> {
        self.outdated.remove(&key);
        let old = self.objects.remove(&key).map(|entry| parse(&entry.json));
        if let Some(object) = &mut new {
            for (parent, field) in self
                .watch
                .unused
                .iter()
                .filter_map(|pointer| pointer.rsplit_once('/'))
            {
                if let Some(Value::Object(fields)) = object.pointer_mut(parent) {
                    fields.remove(field);
                }
            }
            let entry = Entry {
                version: version(object),
                json: object.to_string().into(),
                parts: RefCell::default(),
            };
            self.objects.insert(key.clone(), entry);
        }
        for (pointer, index) in &mut self.indexes {
            let value =
                |object: &Option<Value>| Some(text(object.as_ref()?.pointer(pointer)?).to_owned());
            if let Some(value) = value(&old)
                && index
                    .get_mut(&value)
                    .is_some_and(|keys| keys.remove(&key) && keys.is_empty())
            {
                index.remove(&value);
            }
            if let Some(value) = value(&new) {
                index.entry(value).or_default().insert(key.clone());
            }
        }
        let mut change = [old, new];
        for object in change.iter_mut().flatten() {
            object["metadata"]["resourceVersion"].take();
        }
        // In a watch of metadata, the version is all that shows a change of the rest.
        (change[0] != change[1] || !self.watch.serves_reads).then_some(change)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::frame::Collection;

    #[tokio::test(start_paused = true)]
    async fn the_part_of_an_object_follows_its_changes() {
        let mut cache = Cache::new(Watch::cache(Collection::default()));
        cache.set_valid_until(Some(Instant::now() + std::time::Duration::from_secs(1)));
        for port in [1, 2] {
            let metadata = json!({"name": "a", "resourceVersion": port.to_string()});
            cache.event(
                json!({"metadata": metadata, "spec": {"port": port, "rest": 0}}),
                false,
            );
            let parts = cache
                .candidates("", &[], &["/spec/port", "/status/absent"])
                .unwrap();
            assert_eq!(
                parse(&parts[0]),
                json!({"metadata": {"name": "a"}, "spec": {"port": port}})
            );
        }
    }
}
