//! The runs that the operator creates: scheduled tests and automatic runs. They have the permissions of the plan's author.

use farshore_common::meta;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::User;
use farshore_plan_api::{AUTHOR, RecoveryPlan};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::facts::{Key, RUN};

pub(crate) fn author(plan: &RecoveryPlan) -> Option<User> {
    serde_json::from_str(meta::annotation(&plan.metadata, AUTHOR)).ok()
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
