//! The runs that the operator creates: scheduled tests and automatic runs. They have the permissions of the plan's author.

use farshore_common::meta;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::User;
use farshore_plan_api::{AUTHOR, RESTORED, RecoveryPlan};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::facts::{Key, RUN};

/// None for a plan that is being deleted: the webhook no longer guards its annotations.
pub(crate) fn author(plan: &RecoveryPlan) -> Option<User> {
    if plan.metadata.deletion_timestamp.is_some() {
        return None;
    }
    serde_json::from_str(meta::annotation(&plan.metadata, AUTHOR)).ok()
}

/// Whether the plan was rebuilt from a site's copy, and nobody has answered for its steps since.
pub(crate) fn awaits_author(plan: &RecoveryPlan) -> bool {
    !meta::annotation(&plan.metadata, RESTORED).is_empty()
        && meta::annotation(&plan.metadata, AUTHOR).is_empty()
}

/// It follows from its cause, so that a repeated decision creates no second run.
pub(crate) fn run_name(plan: &RecoveryPlan, cause: &str) -> String {
    let name = meta::name(&plan.metadata);
    let short = match name.len() {
        ..=40 => name.into(),
        _ => format!(
            "{}{:.8}",
            format!("{name:.32}").replace('.', "-"),
            hex::encode(Sha256::digest(name))
        ),
    };
    format!("{short}-{cause}")
}

/// The run's key and manifest.
pub(crate) fn own_run(
    plan: &RecoveryPlan,
    mode: Mode,
    run_name: &str,
    author: &User,
    reason: &str,
) -> (Key, Value) {
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let key = Key::new(RUN, namespace, run_name);
    let run = json!({
        "apiVersion": RUN.api_version, "kind": RUN.kind, "metadata": { "name": key.name },
        "spec": {
            "planRef": { "name": name }, "planGeneration": plan.metadata.generation, "mode": mode,
            "planUid": plan.metadata.uid, "reason": reason, "requestedBy": author,
        },
    });
    (key, run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_that_is_being_deleted_has_no_author() {
        let has_author = |deleted: Option<&str>| {
            let site = json!({ "name": "east" });
            let plan = json!({
                "metadata": { "annotations": { AUTHOR: r#"{"username":"ann"}"# }, "deletionTimestamp": deleted },
                "spec": { "primary": site, "recovery": site, "steps": [] },
            });
            author(&serde_json::from_value(plan).unwrap()).is_some()
        };
        assert!(has_author(None));
        assert!(!has_author(Some("2026-01-01T00:00:00Z")));
    }
}
