//! The audit trail. Every attempt is a log line with the target `audit`; one that the hub accepted is also an Event
//! on the object.

use farshore_common::object::{name, namespace};
use k8s_openapi::api::core::v1::Event;
use serde_json::{Value, json};

use crate::error::ApiError;
use crate::hub::Hub;
use crate::{Console, NAME};

/// Reason of the Events.
const REASON: &str = "RequestedInConsole";

/// Characters of a text from outside that are logged.
const LONGEST: usize = 1000;

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(LONGEST)]
}

/// `terms` is the body of the request. `outcome` has the id of what was written, if anything.
pub fn log(user: &str, action: &str, path: &str, terms: &str, outcome: Result<&str, &ApiError>) {
    let (outcome, object, why) = match outcome {
        Ok(object) => ("done", object, ""),
        // Nobody has heard whether it arrived, or only a part did.
        Err(error) if error.code >= 500 => ("unknown", "", &*error.message),
        Err(error) => ("refused", "", &*error.message),
    };
    tracing::info!(target: "audit", user, action, path = cut(path), outcome, object, terms = cut(terms), why = cut(why));
}

/// An unauthenticated attempt. These share one rate limit, so that they cannot flood the log.
pub fn unauthenticated(console: &Console, action: &str, path: &str, error: &ApiError) {
    if console.limit.admit("").is_ok() {
        log("", action, path, "", Err(error));
    }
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
        "type": "Normal", "reason": REASON, "message": format!("{action}: requested by {}.", hub.user),
        "source": {"component": NAME}, "count": 1, "firstTimestamp": now, "lastTimestamp": now,
    });
    if let Err(error) = hub.create::<Event>(namespace(object), event).await {
        tracing::warn!(target: "audit", user = &*hub.user, action, why = error.message, "cannot create the Event");
    }
}
