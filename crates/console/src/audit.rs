//! Who asked for what. Every attempt is a line in the log, under the target `audit`; one that the hub took is also an Event
//! on the object.

use farshore_core::object::{name, namespace};
use k8s_openapi::api::core::v1::Event;
use serde_json::{Value, json};

use crate::hub::Hub;
use crate::problem::Problem;
use crate::{Console, NAME};

/// Reason of the Events.
const REASON: &str = "RequestedInConsole";

/// `user` is empty where nobody is known.
pub fn log(user: &str, action: &str, path: &str, refusal: Option<&Problem>) {
    let (outcome, why) = refusal.map_or(("done", ""), |problem| ("refused", &problem.message));
    tracing::info!(target: "audit", user, action, path, outcome, why);
}

/// An operation does not fail for want of its Event: the user may lack the right to make one.
pub async fn event(console: &Console, hub: &Hub, action: &str, object: &Value) {
    let now = console.clock.time();
    let event = json!({
        "metadata": {"generateName": "console-"},
        "involvedObject": {
            "apiVersion": object["apiVersion"], "kind": object["kind"], "uid": object["metadata"]["uid"],
            "namespace": namespace(object), "name": name(object),
        },
        "type": "Normal", "reason": REASON, "message": format!("{} asked for this: {action}.", hub.user),
        "source": {"component": NAME}, "count": 1, "firstTimestamp": now, "lastTimestamp": now,
    });
    if let Err(problem) = hub.create::<Event>(namespace(object), event).await {
        tracing::warn!(target: "audit", user = &*hub.user, action, why = problem.message, "no Event was made");
    }
}
