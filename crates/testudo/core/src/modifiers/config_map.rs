//! The content of Velero's resource modifier ConfigMap.

use farshore_testudo_api::restore_policy::ResourceModifierRule;
use serde_json::json;

use super::trafficless::{self, BackedUpPod};
use super::translate::translate;
use super::{Refusal, reject};

/// A ConfigMap holds 1 MiB.
const MAX_BYTES: usize = 1_000_000;

/// The one value of a resource modifier ConfigMap; `None` without rules, which Velero would refuse.
///
/// With a trafficless rule, `pods` must be every pod of the backup: init containers are removed by name.
/// Refused if the result does not fit into a ConfigMap.
pub fn for_velero(
    rules: &[ResourceModifierRule],
    pods: &[BackedUpPod],
) -> Result<Option<String>, Refusal> {
    let mut all = Vec::new();
    for rule in rules {
        match trafficless::Rule::of(rule) {
            Some(trafficless) => {
                // First, so that a user's rule can place the pod again.
                all.splice(..0, trafficless::place(pods));
                all.extend(trafficless.neutralise(pods));
            }
            None => all.extend(translate(rule)),
        }
    }
    if all.is_empty() {
        return Ok(None);
    }
    let text = json!({"version": "v1", "resourceModifierRules": all}).to_string();
    if text.len() > MAX_BYTES {
        return reject(format!(
            "the resource modifiers for {} rules and {} pods take {} bytes, which exceeds the ConfigMap size limit; split the application into several DisasterInstances",
            rules.len(),
            pods.len(),
            text.len()
        ));
    }
    Ok(Some(text))
}
