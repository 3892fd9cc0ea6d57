//! How the CLIs and the console read what an earlier release has stored, on a hub or in a support bundle.

mod redaction;
mod requester;

use farshore_common::migrate::{self, Step};
use farshore_common::object::text;
use serde_json::Value;

pub use self::redaction::redacted;
pub use self::requester::REQUESTER_CHECKED;
pub(crate) use self::requester::has_checked_requester;

/// The steps of each engine, by its API group. Two engines may have kinds of the same name.
const ENGINES: [(&str, &[Step]); 4] = [
    (
        farshore_site_recovery_api::GROUP,
        farshore_site_recovery_core::migrate::STEPS,
    ),
    (
        farshore_testudo_api::GROUP,
        farshore_testudo_core::migrate::STEPS,
    ),
    (
        farshore_ramen_api::GROUP,
        farshore_ramen_core::migrate::STEPS,
    ),
    (farshore_plan_api::GROUP, farshore_plan_core::migrate::STEPS),
];

/// Brings an object, or each object of a list, to the current format. A step may read its `managedFields`.
pub fn open(object: &mut Value) {
    if let Some(Value::Array(items)) = object.get_mut("items") {
        return items.iter_mut().for_each(open);
    }
    let group = text(&object["apiVersion"]).split('/').next();
    if let Some((_, steps)) = ENGINES.iter().find(|(own, _)| group == Some(own)) {
        migrate::open_within(steps, object);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_and_a_list_are_opened_by_the_steps_of_their_own_group() {
        let instance = |api: &str, reason: &str| {
            let status = json!({"onDemandPoints": {"a": "2026-01-01T00:00:00Z"}, "recoveryPoints": [{"name": "a", "reason": reason}]});
            json!({"apiVersion": api, "kind": "DisasterInstance", "metadata": {}, "status": status})
        };
        let list = |api: &str, reason: &str| json!({"items": [instance(api, reason)]});
        for (api, reason) in [
            (farshore_testudo_api::API_VERSION, "Requested"),
            ("example.com/v1", "Scheduled"),
        ] {
            let mut all = [instance(api, "Scheduled"), list(api, "Scheduled")];
            all.iter_mut().for_each(open);
            assert_eq!(all, [instance(api, reason), list(api, reason)]);
        }
    }
}
