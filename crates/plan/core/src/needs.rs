//! What a plan's Jobs need on the hub, which no site keeps a copy of.

use std::collections::BTreeSet;

use farshore_common::pod::{self, Reference};
use farshore_plan_api::plan::RecoveryPlanSpec;

use crate::steps::job::pod_of;

/// The Secrets, ServiceAccounts, ConfigMaps, PVCs and classes that the Jobs on the hub name. `namespace` is the plan's.
pub fn on_hub(plan: &RecoveryPlanSpec, namespace: &str) -> BTreeSet<Reference> {
    let jobs = plan.steps.iter().filter_map(|step| step.job.as_ref());
    jobs.filter(|job| job.namespace.is_none())
        .flat_map(|job| pod::dependencies(&pod_of(&job.template, namespace)))
        .map(|dependency| dependency.reference)
        .collect()
}
