//! What the operators report of the objects that configure an engine: clusters, stores and policies.

use farshore_common::object::text;
use serde_json::Value;

use super::rollout::condition;

/// Whether such an object is usable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    Ready,
    /// Its operator has not judged it yet.
    Pending,
    /// With the operator's message.
    NotReady(String),
}

/// `None` for other kinds.
pub fn of(kind: &str, object: &Value) -> Option<Health> {
    let status = &object["status"];
    let (told, good) = match kind {
        "Cluster" | "DisasterConfig" => (status, "Ready"),
        "StorageRepository" => (status, "Available"),
        "ProtectionZone" => (condition(object, "Ready"), "True"),
        "DRCluster" | "DRPolicy" => (condition(object, "Validated"), "True"),
        _ => return None,
    };
    let state = text(&told["status"]);
    let mut why = [&told["message"], &told["reason"]].map(text).into_iter();
    Some(match state {
        _ if state == good => Health::Ready,
        "" | "Pending" => Health::Pending,
        _ => Health::NotReady(why.find(|why| !why.is_empty()).unwrap_or(state).into()),
    })
}
