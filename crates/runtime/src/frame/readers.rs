//! Which reconciled object has read what, so that a change wakes exactly those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::object::{namespace, text};

use super::cache::Change;
use super::source::Source;

/// An object that is reconciled.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Reader {
    pub kind: String,
    /// Empty for a kind without one.
    pub namespace: String,
    pub name: String,
}

/// The objects that have a value at a JSON pointer. The empty pointer with the empty value selects all.
#[derive(Clone, Debug)]
pub(super) struct Interest {
    pub filter: Filter,
    /// The namespace, which is empty for all, and the value.
    pub place: (String, String),
}

/// The pointer that selects, and the pointers whose changes matter. If there are none, all do.
pub(super) type Filter = (String, &'static [&'static str]);

type Interested = BTreeMap<(String, String), BTreeSet<Arc<Reader>>>;

#[derive(Default)]
pub(super) struct Readers {
    of: BTreeMap<Arc<Source>, BTreeMap<Filter, Interested>>,
    read: BTreeMap<Arc<Reader>, Vec<(Arc<Source>, Interest)>>,
}

impl Readers {
    pub fn any_of(&self, source: &Source) -> bool {
        self.of
            .get(source)
            .is_some_and(|filters| filters.values().any(|interested| !interested.is_empty()))
    }

    /// To be called before the read, so that no change falls between it and this.
    pub fn add(&mut self, reader: &Arc<Reader>, source: &Arc<Source>, interest: Interest) {
        let interested = self
            .of
            .entry(source.clone())
            .or_default()
            .entry(interest.filter.clone())
            .or_default();
        if interested
            .entry(interest.place.clone())
            .or_default()
            .insert(reader.clone())
        {
            self.read
                .entry(reader.clone())
                .or_default()
                .push((source.clone(), interest));
        }
    }

    pub fn forget(&mut self, reader: &Reader) {
        for (source, interest) in self.read.remove(reader).unwrap_or_default() {
            if let Some(interested) = self
                .of
                .get_mut(&source)
                .and_then(|of| of.get_mut(&interest.filter))
                && interested
                    .get_mut(&interest.place)
                    .is_some_and(|all| all.remove(reader) && all.is_empty())
            {
                interested.remove(&interest.place);
            }
        }
    }

    /// The readers that a change concerns; without one, all of the source. They are forgotten until they read again.
    pub fn take(&mut self, source: &Source, change: Option<&Change>) -> BTreeSet<Arc<Reader>> {
        let mut woken = BTreeSet::new();
        for ((pointer, matters), interested) in self.of.get(source).into_iter().flatten() {
            let Some(change) = change else {
                woken.extend(interested.values().flatten().cloned());
                continue;
            };
            if let [Some(old), Some(new)] = change
                && !matters.is_empty()
                && matters
                    .iter()
                    .all(|field| old.pointer(field) == new.pointer(field))
            {
                continue;
            }
            for object in change.iter().flatten() {
                let value = object.pointer(pointer).map_or("", text);
                for namespace in ["", namespace(object)] {
                    woken.extend(
                        interested
                            .get(&(namespace.into(), value.into()))
                            .into_iter()
                            .flatten()
                            .cloned(),
                    );
                }
            }
        }
        woken.iter().for_each(|reader| self.forget(reader));
        woken
    }
}
