//! Finds fields in JSON text. That takes a fraction of the time and memory that a parsed tree takes.
//!
//! [`fields`] and [`Document::parse`] validate a response, once. All else takes valid text, and only looks for where its values end.

use std::borrow::Cow;
use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, MapAccess, Visitor};
use serde_json::value::RawValue;

/// The keys of an object without their quotes, each with the text of its value.
pub(super) type Fields<'a> = Vec<(&'a str, &'a str)>;

/// An object whose value at one key is split too, and so on along a path. Splitting one level at a time would go through the
/// `managedFields`, which are half of the text, once for each level.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Document<'a> {
    /// Without that key.
    pub fields: Fields<'a>,
    /// What is at that key.
    pub inner: Option<Box<Self>>,
}

impl<'a> Document<'a> {
    /// An error if the text, or what it has along the path, is not a JSON object.
    pub fn parse(json: &'a str, path: &[&str]) -> Result<Self, String> {
        let split = Split(path).deserialize(&mut serde_json::Deserializer::from_str(json));
        split.map_err(|why| format!("the response is not a JSON object: {why}"))
    }
}

struct Split<'p>(&'p [&'p str]);

impl<'a> DeserializeSeed<'a> for Split<'_> {
    type Value = Document<'a>;

    fn deserialize<D: Deserializer<'a>>(self, from: D) -> Result<Document<'a>, D::Error> {
        from.deserialize_map(self)
    }
}

impl<'a> Visitor<'a> for Split<'_> {
    type Value = Document<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Document<'a>, M::Error> {
        let (mut fields, mut inner) = (Vec::with_capacity(12), None);
        while let Some(key) = map.next_key::<&RawValue>()? {
            let key = &key.get()[1..key.get().len() - 1];
            match self.0 {
                [next, rest @ ..] if *next == key => {
                    inner = Some(Box::new(map.next_value_seed(Split(rest))?));
                }
                _ => fields.push((key, map.next_value::<&RawValue>()?.get())),
            }
        }
        Ok(Document { fields, inner })
    }
}

/// An error if the text is not a JSON object.
pub(super) fn fields(json: &str) -> Result<Fields<'_>, String> {
    Document::parse(json, &[]).map(|it| it.fields)
}

/// As [`fields`], for text that is known to be valid JSON.
pub(super) fn split(json: &str) -> Result<Fields<'_>, String> {
    if !json.starts_with('{') {
        return fields(json);
    }
    let (mut parts, mut all) = (Parts::within(json, '{'), Vec::with_capacity(12));
    all.extend(std::iter::from_fn(|| parts.next_field()));
    Ok(all)
}

/// What is left of a list's items, or of an object's keys and values.
struct Parts<'a>(&'a str);

impl<'a> Parts<'a> {
    /// None unless the text opens with this bracket.
    fn within(json: &'a str, bracket: char) -> Self {
        let inside = json.trim_ascii_start().strip_prefix(bracket);
        Self(inside.unwrap_or_default())
    }

    fn next_field(&mut self) -> Option<(&'a str, &'a str)> {
        let key = self.next()?;
        Some((key.get(1..key.len() - 1)?, self.next()?))
    }
}

impl<'a> Iterator for Parts<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let is_between = |byte: u8| byte == b',' || byte == b':' || byte.is_ascii_whitespace();
        let rest = &self.0[self.0.bytes().position(|byte| !is_between(byte))?..];
        let (part, rest) = rest.split_at(end_of_value(rest.as_bytes()));
        self.0 = rest;
        (!part.is_empty()).then_some(part)
    }
}

/// The length of the value with which the text begins; 0 at a closing bracket.
fn end_of_value(json: &[u8]) -> usize {
    let (mut at, mut depth) = (0, 0_usize);
    while let Some(byte) = json.get(at) {
        match byte {
            b'"' if depth == 0 => return end_of_string(json, at),
            b'"' => at = end_of_string(json, at) - 1,
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth > 1 => depth -= 1,
            b'}' | b']' if depth == 1 => return at + 1,
            b'}' | b']' | b',' | b' ' | b'\n' | b'\r' | b'\t' if depth == 0 => return at,
            _ => {}
        }
        at += 1;
    }
    json.len()
}

/// The position after the string whose quote opens at `start`.
fn end_of_string(json: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while let Some(byte) = json.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    json.len()
}

/// The value of a key.
pub(super) fn field<'a>(fields: &Fields<'a>, key: &str) -> Option<&'a str> {
    let found = fields.iter().find(|(name, _)| *name == key);
    found.map(|(_, value)| *value)
}

/// The items of a list; none of anything else.
pub(super) fn items(json: &str) -> Vec<&str> {
    Parts::within(json, '[').collect()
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

/// A valid JSON text, of which each object is split at most once, and only as far as a key is looked for.
pub(super) struct Outline<'a> {
    root: &'a str,
    split: Vec<(&'a str, Fields<'a>, Parts<'a>)>,
}

impl<'a> Outline<'a> {
    pub fn new(root: &'a str) -> Self {
        Self {
            root,
            split: Vec::new(),
        }
    }

    fn child(&mut self, parent: &'a str, key: &str) -> Option<&'a str> {
        let known = (self.split.iter()).position(|(text, ..)| std::ptr::eq(*text, parent));
        let at = known.unwrap_or_else(|| {
            let parts = Parts::within(parent, '{');
            self.split.push((parent, Vec::with_capacity(12), parts));
            self.split.len() - 1
        });
        let key: Cow<str> = if key.contains('~') {
            key.replace("~1", "/").into()
        } else {
            key.into()
        };
        let (_, passed, rest) = &mut self.split[at];
        if let Some(value) = field(passed, &key) {
            return Some(value);
        }
        while let Some((name, value)) = rest.next_field() {
            passed.push((name, value));
            if name == key {
                return Some(value);
            }
        }
        None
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

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn awkward() -> Value {
        json!({
            "": "", "a\"}": "\\", "b": "],:{\"ä\\\"", "empty": {}, "list": [1, [], {"c": [null]}, "]", true],
            "number": -1.5e30, "z": null,
        })
    }

    #[test]
    fn valid_text_is_split_as_the_parser_splits_it() {
        for json in [awkward().to_string(), format!("{:#}", awkward())] {
            let all = fields(&json).unwrap();
            assert_eq!(split(&json).unwrap(), all);
            let list = field(&all, "list").unwrap();
            let parsed: Vec<&RawValue> = serde_json::from_str(list).unwrap();
            assert_eq!(
                items(list),
                Vec::from_iter(parsed.iter().map(|it| it.get()))
            );
            assert!(items(&json).is_empty());
            assert_eq!(split(list), fields(list));
        }
    }

    #[test]
    fn a_document_is_split_along_its_path() {
        let json =
            r#"{"object": {"spec": {"metadata": 1}, "metadata": {"name": "a"}}, "type": "ADDED"}"#;
        let event = Document::parse(json, &["object", "metadata"]).unwrap();
        assert_eq!(event.fields, [("type", r#""ADDED""#)]);
        let object = event.inner.unwrap();
        assert_eq!(object.fields, [("spec", r#"{"metadata": 1}"#)]);
        assert_eq!(object.inner.unwrap().fields, [("name", r#""a""#)]);
        assert_eq!(Document::parse(json, &["absent"]).unwrap().inner, None);
        assert!(Document::parse(json, &["type"]).is_err());
        assert!(Document::parse(&json[..50], &["object", "metadata"]).is_err());
    }

    #[test]
    fn an_outline_finds_keys_in_any_order() {
        let json = awkward().to_string();
        let mut outline = Outline::new(&json);
        assert_eq!(outline.at("/empty"), Some("{}"));
        assert_eq!(outline.text("/b"), "],:{\"ä\\\"");
        assert_eq!(outline.at("/missing"), None);
        assert_eq!(outline.at("/z"), Some("null"));
        assert_eq!(outline.at("/list/c"), None);
        assert_eq!(outline.values("/list/*/c"), ["[null]"]);
    }
}
