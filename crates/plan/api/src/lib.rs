//! The kinds of `farshore.io/v1alpha1`: a RecoveryPlan, and the RecoveryRun that executes it.

// Clippy takes the printer columns for repeated attributes.
#![allow(clippy::duplicated_attributes)]

pub mod dns;
mod outcome;
pub mod plan;
pub mod run;

use farshore_common::crds::finished;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;
pub use plan::RecoveryPlan;
pub use run::RecoveryRun;

/// The API group.
pub const GROUP: &str = "farshore.io";
/// The operator's image.
pub const IMAGE: &str = "farshore/plan-operator";
/// The operator's chart, and the name of its Deployment, ServiceAccount, Service and Lease.
pub const OPERATOR: &str = "plan-operator";
/// The Secret with the webhooks' certificate, which the operator creates in its namespace.
pub const WEBHOOK_SECRET: &str = "plan-operator-webhook";
/// The operator's usual namespace.
pub const NAMESPACE: &str = "farshore-system";
/// The namespace on a site that has the plans' ServiceAccount and their copies.
pub const SITE_NAMESPACE: &str = "farshore-access";

/// Label on a site's ConfigMap with the copy of a plan, and finalizer of that plan.
pub const COPY: &str = "farshore.io/plan-copy";
/// Annotation on a plan: the user who last changed its spec, as JSON. Scheduled tests run with that user's permissions.
pub const AUTHOR: &str = "farshore.io/author";
/// Annotation on a run: the user who set `spec.abort`.
pub const ABORTED_BY: &str = "farshore.io/aborted-by";
/// Annotation on a plan that `kubectl dr recover` creates. Such a plan has no [`AUTHOR`]: its Jobs were written by somebody else.
pub const RESTORED: &str = "farshore.io/restored";
/// Label on what a run creates, and annotation on a DRPC whose action it has set: the run's UID.
pub const RUN: &str = "farshore.io/run";
/// Label on the DNSEndpoint of a plan, which has the plan's name.
pub const DNS: &str = "farshore.io/plan-dns";
/// Label on a run that the schedule has started.
pub const SCHEDULED: &str = "farshore.io/scheduled";
/// Finalizer of a run that has not ended.
pub const FINALIZER: &str = "farshore.io/run";

/// Both CRDs. They are installed on the hub.
pub fn crds() -> Vec<CustomResourceDefinition> {
    finished("farshore", vec![RecoveryPlan::crd(), RecoveryRun::crd()])
}
