//! Who asked for what. Every attempt is a line in the log, under the target `audit`; one that the hub took is also an Event
//! on the object.

use farshore_common::object::{name, namespace};
use k8s_openapi::api::core::v1::Event;
use serde_json::{Value, json};

use crate::hub::Hub;
use crate::problem::Problem;
use crate::{Console, NAME};

/// Reason of the Events.
const REASON: &str = "RequestedInConsole";

/// Characters of a text from outside that are logged.
const LONGEST: usize = 1000;

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(LONGEST)]
}

/// `terms` is the body of the request. `outcome` has the id of what was written, if anything.
pub fn log(user: &str, action: &str, path: &str, terms: &str, outcome: Result<&str, &Problem>) {
    let (outcome, object, why) = match outcome {
        Ok(object) => ("done", object, ""),
        // Nobody has heard whether it arrived, or only a part did.
        Err(problem) if problem.code >= 500 => ("unknown", "", &*problem.message),
        Err(problem) => ("refused", "", &*problem.message),
    };
    tracing::info!(target: "audit", user, action, path = cut(path), outcome, object, terms = cut(terms), why = cut(why));
}

/// An attempt of somebody unknown. They share one rate limit, or they could push everybody else out of the log.
pub fn stranger(console: &Console, action: &str, path: &str, problem: &Problem) {
    if console.limit.admit("").is_ok() {
        log("", action, path, "", Err(problem));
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
        "type": "Normal", "reason": REASON, "message": format!("{} asked for this: {action}.", hub.user),
        "source": {"component": NAME}, "count": 1, "firstTimestamp": now, "lastTimestamp": now,
    });
    if let Err(problem) = hub.create::<Event>(namespace(object), event).await {
        tracing::warn!(target: "audit", user = &*hub.user, action, why = problem.message, "no Event was made");
    }
}
