//! Which objects of a collection a read is about: by labels, or by the values of an index.

use std::borrow::Cow;

use super::object::{Key, Object};
use super::raw::Outline;

/// Fields by which a cache finds objects, and a change finds its readers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Index {
    fields: Indexed,
    pub(super) is_unique: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Indexed {
    /// Every object has the empty value.
    Nothing,
    Name,
    /// Its JSON pointer.
    Label(String),
    Pointers(&'static [&'static str]),
}

impl Index {
    /// The objects' names.
    pub const NAME: Self = Self {
        fields: Indexed::Name,
        is_unique: true,
    };
    pub(super) const ALL: Self = Self {
        fields: Indexed::Nothing,
        is_unique: false,
    };

    /// The values at these JSON pointers, in which one `*` may stand for every item of a list. Without a cache, a read by
    /// it lists the whole collection.
    pub const fn of(pointers: &'static [&'static str]) -> Self {
        Self {
            fields: Indexed::Pointers(pointers),
            is_unique: false,
        }
    }

    /// As [`Self::of`], for values that at most one object of a namespace has, beside those that are being deleted. A live
    /// read then asks for the objects that the cache names, and lists only if one is missing or being deleted.
    pub const fn unique(pointers: &'static [&'static str]) -> Self {
        Self {
            fields: Indexed::Pointers(pointers),
            is_unique: true,
        }
    }

    fn label(key: &str) -> Self {
        Self {
            fields: Indexed::Label(format!("/metadata/labels/{}", key.replace('/', "~1"))),
            is_unique: false,
        }
    }

    pub(super) fn values<'a>(&self, key: &'a Key, object: &mut Outline<'a>) -> Vec<Cow<'a, str>> {
        match &self.fields {
            Indexed::Nothing => vec!["".into()],
            Indexed::Name => vec![key.1.as_str().into()],
            Indexed::Label(pointer) => object.values(pointer),
            Indexed::Pointers(all) => all.iter().flat_map(|at| object.values(at)).collect(),
        }
    }

    /// Whether two versions of an object have the same values. It does not take their lists apart.
    pub(super) fn is_same(&self, old: &mut Outline, new: &mut Outline) -> bool {
        match &self.fields {
            Indexed::Nothing | Indexed::Name => true,
            Indexed::Label(pointer) => old.at(pointer) == new.at(pointer),
            Indexed::Pointers(all) => all.iter().all(|at| old.at(at) == new.at(at)),
        }
    }
}

/// The objects that have one of some values in an index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Selection {
    pub index: Index,
    /// Each value after its namespace, which is empty for all. Sorted, and each once.
    pub places: Box<[Key]>,
}

impl Selection {
    pub fn new(index: Index, mut places: Vec<Key>) -> Self {
        places.sort();
        places.dedup();
        let places = places.into();
        Self { index, places }
    }

    pub fn one(index: Index, namespace: &str, value: &str) -> Self {
        Self {
            index,
            places: [(namespace.into(), value.into())].into(),
        }
    }

    /// The places that an object is at.
    pub fn places_of(&self, object: &Object) -> Vec<Key> {
        let json = object.json();
        let values = self.index.values(&object.key, &mut Outline::new(&json));
        let both = |value: Cow<str>| {
            [&*object.key.0, ""].map(|namespace| (namespace.to_owned(), value.to_string()))
        };
        let all = values.into_iter().flat_map(both);
        all.filter(|place| self.places.binary_search(place).is_ok())
            .collect()
    }

    pub fn selects(&self, object: &Object) -> bool {
        !self.places_of(object).is_empty()
    }
}

/// A label selector of terms `key` and `key=value`.
#[derive(Default)]
pub(super) struct Terms(Vec<(Index, Option<String>)>);

impl Terms {
    /// None if the selector has other terms.
    pub fn parse(selector: &str) -> Option<Self> {
        let plain = !selector.contains(['!', ' ', '(']) && !selector.contains("==");
        let term = |term: &str| match term.split_once('=') {
            Some((key, value)) => (Index::label(key), Some(value.to_owned())),
            None => (Index::label(term), None),
        };
        let terms = selector.split(',').filter(|term| !term.is_empty());
        plain.then(|| Self(terms.map(term).collect()))
    }

    pub fn selects(&self, object: &Object) -> bool {
        if self.0.is_empty() {
            return true;
        }
        let json = object.json();
        let mut outline = Outline::new(&json);
        self.0.iter().all(|(label, wanted)| {
            let mut values = label.values(&object.key, &mut outline).into_iter();
            values.any(|value| wanted.as_ref().is_none_or(|wanted| value == **wanted))
        })
    }

    /// Whether `wider` selects every object that this does.
    pub fn implies(&self, wider: &Self) -> bool {
        let has = |(label, value): &(Index, Option<String>)| {
            (self.0.iter()).any(|(l, v)| l == label && (value.is_none() || v == value))
        };
        wider.0.iter().all(has)
    }

    /// Takes out the last equality, which by habit is the narrowest. Without one, all of the namespace are selected.
    pub fn take_narrowest(&mut self, namespace: &str) -> Selection {
        let last = self.0.iter().rposition(|(_, value)| value.is_some());
        let (index, value) = last.map_or((Index::ALL, None), |at| self.0.remove(at));
        Selection::one(index, namespace, &value.unwrap_or_default())
    }
}
