//! Finds fields in JSON text. That takes a fraction of the time and memory that a parsed tree takes.

use std::borrow::Cow;
use std::fmt;

use serde::Deserializer;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;

/// The keys of an object without their quotes, each with the text of its value.
pub(super) type Fields<'a> = Vec<(&'a str, &'a str)>;

struct Split;

impl<'a> Visitor<'a> for Split {
    type Value = Fields<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Fields<'a>, M::Error> {
        let mut fields = Vec::with_capacity(12);
        while let Some((key, value)) = map.next_entry::<&RawValue, &RawValue>()? {
            let key = key.get();
            fields.push((&key[1..key.len() - 1], value.get()));
        }
        Ok(fields)
    }
}

/// An error if the text is not a JSON object.
pub(super) fn fields(json: &str) -> Result<Fields<'_>, String> {
    let split = serde_json::Deserializer::from_str(json).deserialize_map(Split);
    split.map_err(|why| format!("the response is not a JSON object: {why}"))
}

/// The value of a key.
pub(super) fn field<'a>(fields: &Fields<'a>, key: &str) -> Option<&'a str> {
    let found = fields.iter().find(|(name, _)| *name == key);
    found.map(|(_, value)| *value)
}

/// The items of a list; none of anything else.
pub(super) fn items(json: &str) -> Vec<&str> {
    let all: Vec<&RawValue> = serde_json::from_str(json).unwrap_or_default();
    all.into_iter().map(RawValue::get).collect()
}

/// The content of a string, or a number as it is written. Empty for null.
pub(super) fn text(json: &str) -> Cow<'_, str> {
    let quoted = json
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    match quoted {
        Some(plain) if !plain.contains('\\') => plain.into(),
        Some(_) => serde_json::from_str::<String>(json)
            .unwrap_or_default()
            .into(),
        None if json == "null" => "".into(),
        None => json.into(),
    }
}

/// A JSON text, of which each object is split at most once.
pub(super) struct Outline<'a> {
    root: &'a str,
    split: Vec<(&'a str, Fields<'a>)>,
}

impl<'a> Outline<'a> {
    pub fn new(root: &'a str) -> Self {
        Self {
            root,
            split: Vec::new(),
        }
    }

    fn child(&mut self, parent: &'a str, key: &str) -> Option<&'a str> {
        let known = (self.split.iter()).position(|(text, _)| std::ptr::eq(*text, parent));
        let at = known.unwrap_or_else(|| {
            self.split
                .push((parent, fields(parent).unwrap_or_default()));
            self.split.len() - 1
        });
        match key.contains('~') {
            true => field(&self.split[at].1, &key.replace("~1", "/")),
            false => field(&self.split[at].1, key),
        }
    }

    /// The text at a JSON pointer. If that has a `*`, the list before it.
    pub fn at(&mut self, pointer: &str) -> Option<&'a str> {
        let mut keys = pointer.split('/').skip(1).take_while(|key| *key != "*");
        keys.try_fold(self.root, |parent, key| self.child(parent, key))
    }

    /// The [`text`] of each value at a JSON pointer, in which one `*` may stand for every item of a list.
    pub fn values(&mut self, pointer: &str) -> Vec<Cow<'a, str>> {
        let found = self.at(pointer);
        let Some((_, below)) = pointer.split_once("/*") else {
            return Vec::from_iter(found.map(text));
        };
        let all = found.map(items).unwrap_or_default();
        let value = |item| Outline::new(item).at(below).map(text);
        all.into_iter().filter_map(value).collect()
    }

    /// The [`text`] at a JSON pointer; empty if there is none.
    pub fn text(&mut self, pointer: &str) -> Cow<'a, str> {
        self.at(pointer).map(text).unwrap_or_default()
    }
}
