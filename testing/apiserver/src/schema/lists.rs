//! Lists of type `set` (whole items) and `map` (the keys of items): no item twice, and what counts as a change.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::node::{Additional, ListType, Node};
use crate::field_error::{FieldError, child, index, key};

/// All repeated items below a value.
pub(crate) fn check(node: &Node, value: &Value, path: &str, errors: &mut Vec<FieldError>) {
    match value {
        Value::Object(map) => {
            for (name, sub) in map {
                if let Some(known) = node.properties.get(name) {
                    check(known, sub, &child(path, name), errors);
                } else if let Additional::Schema(known) = &node.additional {
                    check(known, sub, &key(path, name), errors);
                }
            }
        }
        Value::Array(items) => {
            match node.list_type {
                ListType::Atomic => {}
                ListType::Set => repeated(items.to_vec(), path, errors),
                ListType::Map => map_keys(node, items, path, errors),
            }
            if let Some(known) = node.items.as_deref() {
                for (n, item) in items.iter().enumerate() {
                    check(known, item, &index(path, n), errors);
                }
            }
        }
        _ => {}
    }
}

/// Whether a value is what it was. Where items have keys their order says nothing. Of a field without a schema the
/// server cannot tell, and takes it for changed.
pub(crate) fn unchanged(node: &Node, old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            old.len() == new.len()
                && new.iter().all(|(name, new)| {
                    let known = node.member(name).zip(old.get(name));
                    known.is_some_and(|(known, old)| unchanged(known, old, new))
                })
        }
        (Value::Array(before), Value::Array(after)) if node.list_type == ListType::Map => {
            let earlier = OldItems::of(node, Some(old));
            let same = |new| {
                let known = node.items.as_deref().zip(earlier.item(new));
                known.is_some_and(|(known, old)| unchanged(known, old, new))
            };
            before.len() == after.len() && after.iter().all(same)
        }
        _ => old == new,
    }
}

/// The items that a list had before. Only lists of type `map` tell which item was which.
pub(crate) struct OldItems<'a> {
    node: &'a Node,
    by_key: BTreeMap<String, &'a Value>,
}

impl<'a> OldItems<'a> {
    pub fn of(node: &'a Node, old: Option<&'a Value>) -> Self {
        let old = old.filter(|_| node.list_type == ListType::Map);
        let items = old.and_then(Value::as_array).into_iter().flatten();
        let by_key = items.filter_map(|item| Some((identity(node, item)?, item)));
        let by_key = by_key.collect();
        Self { node, by_key }
    }

    /// What this item was.
    pub fn item(&self, item: &Value) -> Option<&'a Value> {
        if self.by_key.is_empty() {
            return None;
        }
        self.by_key.get(&identity(self.node, item)?).copied()
    }
}

/// What tells an item from the others: nothing does where one of its keys is missing.
fn identity(node: &Node, item: &Value) -> Option<String> {
    let key = key_of(node, item);
    (key.len() == node.list_map_keys.len()).then(|| Value::Object(key).to_string())
}

fn map_keys(node: &Node, items: &[Value], path: &str, errors: &mut Vec<FieldError>) {
    if let Some((n, item)) = items
        .iter()
        .enumerate()
        .find(|(_, item)| !item.is_object() && !item.is_null())
    {
        errors.push(FieldError::invalid(
            index(path, n),
            item.clone(),
            "must be an object for an array of list-type map",
        ));
        return;
    }
    let keys = items
        .iter()
        .map(|item| Value::Object(key_of(node, item)))
        .collect();
    repeated(keys, path, errors);
}

/// The keys of an item of a list of type `map`.
pub(crate) fn key_of(node: &Node, item: &Value) -> Map<String, Value> {
    node.list_map_keys
        .iter()
        .filter_map(|name| Some((name.clone(), item.get(name)?.clone())))
        .collect()
}

/// Reports the second occurrence of each repeated value; further ones add nothing.
fn repeated(values: Vec<Value>, path: &str, errors: &mut Vec<FieldError>) {
    let mut seen = BTreeMap::new();
    for (n, value) in values.into_iter().enumerate() {
        let times = seen.entry(value.to_string()).or_insert(0);
        *times += 1;
        if *times == 2 {
            errors.push(FieldError::duplicate(index(path, n), value));
        }
    }
}
