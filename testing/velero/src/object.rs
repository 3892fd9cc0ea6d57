//! Reading and changing API objects as plain JSON. As in Go, what is absent reads as empty.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

pub const BACKUP_NAME: &str = "velero.io/backup-name";
pub const BACKUP_UID: &str = "velero.io/backup-uid";
pub const RESTORE_NAME: &str = "velero.io/restore-name";
pub const STORAGE_LOCATION: &str = "velero.io/storage-location";
pub const SCHEDULE_NAME: &str = "velero.io/schedule-name";
pub const PVC_NAME: &str = "velero.io/pvc-name";
pub const PVC_UID: &str = "velero.io/pvc-uid";

/// Paths are field names joined by dots.
pub trait Object {
    fn at(&self, path: &str) -> &Value;
    fn at_mut(&mut self, path: &str) -> Option<&mut Value>;

    fn text(&self, path: &str) -> &str {
        self.at(path).as_str().unwrap_or_default()
    }
    fn has(&self, path: &str) -> bool {
        !self.at(path).is_null()
    }
    fn list(&self, path: &str) -> &[Value] {
        self.at(path).as_array().map_or(&[], Vec::as_slice)
    }
    fn list_mut(&mut self, path: &str) -> &mut [Value] {
        self.at_mut(path)
            .and_then(Value::as_array_mut)
            .map_or(&mut [], Vec::as_mut_slice)
    }
    fn texts(&self, path: &str) -> Vec<&str> {
        self.list(path).iter().filter_map(Value::as_str).collect()
    }
    fn time(&self, path: &str) -> Option<Timestamp> {
        self.text(path).parse().ok()
    }
    fn name(&self) -> &str {
        self.text("metadata.name")
    }
    fn namespace(&self) -> &str {
        self.text("metadata.namespace")
    }
    fn uid(&self) -> &str {
        self.text("metadata.uid")
    }
    fn phase(&self) -> &str {
        self.text("status.phase")
    }
    fn is_new(&self) -> bool {
        matches!(self.phase(), "" | "New")
    }
    fn is_deleted(&self) -> bool {
        self.has("metadata.deletionTimestamp")
    }
    fn label(&self, key: &str) -> &str {
        self.at("metadata.labels")[key].as_str().unwrap_or_default()
    }
    fn annotation(&self, key: &str) -> &str {
        self.at("metadata.annotations")[key]
            .as_str()
            .unwrap_or_default()
    }
    fn finalizers_without(&self, finalizer: &str) -> Vec<&str> {
        let mut all = self.texts("metadata.finalizers");
        all.retain(|other| *other != finalizer);
        all
    }
    /// Removes keys from the map at a path, and the map if that empties it (Go's `omitempty`).
    fn unset(&mut self, path: &str, keys: &[&str]) {
        let Some(Value::Object(map)) = self.at_mut(path) else {
            return;
        };
        map.retain(|key, _| !keys.contains(&key.as_str()));
        if map.is_empty()
            && let Some((parent, field)) = path.rsplit_once('.')
            && let Some(Value::Object(parent)) = self.at_mut(parent)
        {
            parent.remove(field);
        }
    }
    /// Filters the list at a path, and removes it if that empties it.
    fn keep(&mut self, path: &str, wanted: &dyn Fn(&Value) -> bool) {
        let Some(Value::Array(items)) = self.at_mut(path) else {
            return;
        };
        items.retain(wanted);
        if items.is_empty() {
            let (parent, field) = path.rsplit_once('.').unwrap_or(("", path));
            self.unset(parent, &[field]);
        }
    }
}

impl Object for Value {
    fn at(&self, path: &str) -> &Value {
        path.split_terminator('.')
            .fold(self, |value, field| &value[field])
    }
    fn at_mut(&mut self, path: &str) -> Option<&mut Value> {
        path.split_terminator('.')
            .try_fold(self, |value, field| value.get_mut(field))
    }
}

/// A Go duration such as `1h30m`.
pub fn duration(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    text.parse::<SignedDuration>().ok()?.try_into().ok()
}

/// A time as objects carry it: in whole seconds.
pub fn stamp(time: Timestamp) -> String {
    format!("{time:.0}")
}

pub fn sha256(text: impl AsRef<[u8]>) -> String {
    hex::encode(Sha256::digest(text))
}

/// A name as Velero writes it into a label.
pub fn label_value(name: &str) -> String {
    match name.get(..57) {
        Some(head) if name.len() > 63 => format!("{head}{}", &sha256(name)[..6]),
        _ => name.to_owned(),
    }
}

pub fn owned_by(owner: &Value) -> Value {
    json!([{"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": owner.name(), "uid": owner.uid(), "controller": true}])
}

pub fn pod_reference(pod: &Value) -> Value {
    json!({"kind": "Pod", "namespace": pod.namespace(), "name": pod.name(), "uid": pod.uid()})
}

/// The item of a list that has this name; null if there is none.
pub fn named<'a>(items: &'a [Value], name: &str) -> &'a Value {
    items
        .iter()
        .find(|item| item["name"] == name)
        .unwrap_or(&Value::Null)
}

/// The JSON merge patch that turns one value into the other.
pub fn difference(from: &Value, to: &Value) -> Value {
    let (Value::Object(old), Value::Object(new)) = (from, to) else {
        return to.clone();
    };
    let removed = old
        .keys()
        .filter(|key| !new.contains_key(*key))
        .map(|key| (key.clone(), Value::Null));
    let changed = new
        .iter()
        .filter(|(key, value)| from[key] != **value)
        .map(|(key, value)| (key.clone(), difference(&from[key], value)));
    Value::Object(removed.chain(changed).collect())
}

pub fn from_json(bytes: &[u8]) -> Result<Value, String> {
    String::from_utf8_lossy(bytes)
        .parse()
        .map_err(|error: serde_json::Error| error.to_string())
}

pub fn from_yaml(text: &str) -> Result<Value, String> {
    text.parse()
        .or_else(|_| serde_saphyr::from_str(text).map_err(|error| error.to_string()))
}

/// The value of a ConfigMap that has exactly one.
pub fn only_value(config_map: &Value) -> Option<&str> {
    config_map["data"]
        .as_object()
        .filter(|data| data.len() == 1)?
        .values()
        .next()?
        .as_str()
}

/// Appends to a list that may be absent.
pub fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        absent => *absent = Value::Array(vec![item]),
    }
}
