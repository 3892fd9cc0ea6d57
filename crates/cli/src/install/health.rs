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
    let (state, good, told) = match kind {
        "Cluster" | "DisasterConfig" => (&status["status"], "Ready", status),
        "StorageRepository" => (&status["status"], "Available", status),
        "ProtectionZone" | "DRCluster" | "DRPolicy" => {
            let own = condition(
                object,
                if kind == "ProtectionZone" {
                    "Ready"
                } else {
                    "Validated"
                },
            );
            (&own["status"], "True", own)
        }
        _ => return None,
    };
    let why = [&told["message"], &told["reason"], state].map(text);
    Some(match text(state) {
        state if state == good => Health::Ready,
        "" | "Pending" => Health::Pending,
        _ => Health::NotReady(
            why.into_iter()
                .find(|why| !why.is_empty())
                .unwrap_or_default()
                .into(),
        ),
    })
}
