//! Who has read what. A reconcile runs again when something changes that its last run asked for, so no reconciler lists
//! its triggers, and none can forget one.

use std::collections::{BTreeMap, BTreeSet};

use kube::api::ObjectMeta;

use super::head::Collection;

/// An object that is reconciled.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Reader {
    pub kind: String,
    /// Empty for a kind without one.
    pub namespace: String,
    pub name: String,
}

/// What one watch shows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    /// None is the hub.
    pub cluster: Option<String>,
    pub collection: Collection,
}

/// Which of its objects were asked for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Interest {
    All,
    Name(String),
    /// As `key=value`.
    Label(String),
}

impl Interest {
    /// At least what a label selector selects: its last equality, which by habit is the narrowest.
    pub fn selected(selector: &str) -> Self {
        let plain = |term: &&str| term.matches('=').count() == 1 && !term.contains(['!', ' ']);
        selector
            .rsplit(',')
            .find(plain)
            .map_or(Self::All, |term| Self::Label(term.into()))
    }

    /// Every interest that an object meets.
    pub fn met_by(object: &ObjectMeta) -> impl Iterator<Item = Self> {
        let labels = object.labels.iter().flatten();
        let labels = labels.map(|(key, value)| Self::Label(format!("{key}={value}")));
        labels
            .chain(object.name.clone().map(Self::Name))
            .chain([Self::All])
    }
}

/// An interest in one namespace; with an empty one, in all that the watch shows.
type Scoped = (String, Interest);

#[derive(Default)]
pub(super) struct Readers {
    of: BTreeMap<Source, BTreeMap<Scoped, BTreeSet<Reader>>>,
    read: BTreeMap<Reader, Vec<(Source, Scoped)>>,
}

impl Readers {
    /// Counts a source as watched. Returns whether it was not.
    pub fn open(&mut self, source: &Source) -> bool {
        !self.of.contains_key(source) && self.of.insert(source.clone(), BTreeMap::new()).is_none()
    }

    /// Counts a source as no longer watched, if nobody reads it. Returns whether it did.
    pub fn close_unread(&mut self, source: &Source) -> bool {
        self.of.get(source).is_some_and(BTreeMap::is_empty) && self.of.remove(source).is_some()
    }

    /// To be called before the request, so that no change falls between the answer and this.
    pub fn add(&mut self, reader: &Reader, source: &Source, interest: Scoped) {
        let interests = self.of.entry(source.clone()).or_default();
        if interests
            .entry(interest.clone())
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
            if let Some(interests) = self.of.get_mut(&source)
                && let Some(readers) = interests.get_mut(&interest)
                && readers.remove(reader)
                && readers.is_empty()
            {
                interests.remove(&interest);
            }
        }
    }

    /// Who must look again because this object changed; without one, any may have. They are forgotten until they read anew.
    pub fn take(&mut self, source: &Source, changed: Option<&ObjectMeta>) -> BTreeSet<Reader> {
        let woken: BTreeSet<Reader> = match (self.of.get(source), changed) {
            (Some(of), Some(object)) => Interest::met_by(object)
                .flat_map(|i| {
                    [
                        (object.namespace.clone().unwrap_or_default(), i.clone()),
                        (String::new(), i),
                    ]
                })
                .filter_map(|i| of.get(&i))
                .flatten()
                .cloned()
                .collect(),
            (Some(of), None) => of.values().flatten().cloned().collect(),
            (None, _) => BTreeSet::new(),
        };
        woken.iter().for_each(|reader| self.forget(reader));
        woken
    }
}
