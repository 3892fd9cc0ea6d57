//! The checkers' view of the clusters: the newest committed state of each object.

use std::collections::BTreeMap;

use serde_json::Value;

/// Newest states, by cluster, kind and `namespace/name`.
#[derive(Default)]
pub struct Model(BTreeMap<(String, String, String), Value>);

/// A text field, empty if absent.
pub fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or("")
}

/// A number field, 0 if absent.
pub fn number(object: &Value, pointer: &str) -> i64 {
    object.pointer(pointer).and_then(Value::as_i64).unwrap_or(0)
}

/// `namespace/name`.
pub fn key(object: &Value) -> String {
    format!(
        "{}/{}",
        text(object, "/metadata/namespace"),
        text(object, "/metadata/name")
    )
}

impl Model {
    /// Takes in a change, and returns the state before it.
    pub fn keep(&mut self, cluster: &str, object: &Value, deleted: bool) -> Option<Value> {
        let place = (cluster.into(), text(object, "/kind").into(), key(object));
        if deleted {
            self.0.remove(&place)
        } else {
            self.0.insert(place, object.clone())
        }
    }

    /// An object.
    pub fn get(&self, cluster: &str, kind: &str, key: &str) -> Option<&Value> {
        self.0.get(&(cluster.into(), kind.into(), key.into()))
    }

    /// All objects of a kind on a cluster.
    pub fn all(&self, cluster: &str, kind: &str) -> impl Iterator<Item = &Value> {
        let (cluster, kind) = (cluster.to_owned(), kind.to_owned());
        let from = (cluster.clone(), kind.clone(), String::new());
        self.0
            .range(from..)
            .take_while(move |((c, k, _), _)| *c == cluster && *k == kind)
            .map(|(_, object)| object)
    }
}
