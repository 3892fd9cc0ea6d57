//! What the tests of the engines share.

use jiff::Timestamp;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::loss::{Lost, Places, parse};

/// Five minutes before [`now`].
pub const EARLIER: &str = "2026-01-01T00:00:00Z";

pub fn now() -> Timestamp {
    "2026-01-01T00:05:00Z".parse().unwrap()
}

/// The words of `--lose`, with any names.
pub fn lost(words: &str) -> Lost {
    let places = Places {
        is_partial: true,
        ..Places::default()
    };
    let words = Vec::from_iter(words.split(' ').map(String::from));
    Lost::of(&parse(&words).unwrap(), &places).unwrap()
}

pub fn object<K: DeserializeOwned>(namespace: &str, name: &str, spec: Value, status: Value) -> K {
    let metadata = json!({ "namespace": namespace, "name": name });
    serde_json::from_value(json!({ "metadata": metadata, "spec": spec, "status": status })).unwrap()
}

/// Conditions from `Type=Status` or `Type=Status/Reason`. Each has its own text as its message.
pub fn conditions<T: DeserializeOwned>(all: &str) -> T {
    let all = all.split(' ').map(|text| {
        let (type_, rest) = text.split_once('=').unwrap();
        let (status, reason) = rest.split_once('/').unwrap_or((rest, "Reason"));
        json!({ "type": type_, "status": status, "reason": reason, "message": text, "lastTransitionTime": EARLIER })
    });
    serde_json::from_value(all.collect()).unwrap()
}

pub fn add<K: Clone + Send + Sync + 'static>(hub: &mut crate::board::HubObjects, all: &[K]) {
    for object in all {
        hub.add(std::sync::Arc::new(object.clone()));
    }
}
