//! Compares the credential for each site with what its access file grants. It only reports: no run waits for it.

use farshore_common::conditions::{self, Truth};
use farshore_common::credential::INSUFFICIENT_PERMISSIONS;
use farshore_common::permissions::allows;
use farshore_common::{Cause, words};
use farshore_plan_api::plan::{RecoveryPlanSpec, condition, reason};
use farshore_plan_api::{RecoveryPlan, SITE_NAMESPACE};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::{Value, json};

use crate::facts::{Facts, Key, Query, RULES_REVIEW};
use crate::sites::{self, Identity};

/// The API group, resources and verbs that `charts/plan-access.yaml` grants in [`SITE_NAMESPACE`].
pub const GRANTED: &[(&str, &[&str], &[&str])] = &[
    ("", &["configmaps"], &["get", "create", "patch", "delete"]),
    ("", &["namespaces", "serviceaccounts"], &["get"]),
    ("", &["persistentvolumeclaims", "services"], &["get"]),
    ("", &["pods"], &["list", "create"]),
    ("", &["secrets"], &["create"]),
    ("apps", &["deployments", "statefulsets"], &["list"]),
    ("batch", &["cronjobs"], &["list"]),
    ("batch", &["jobs"], &["get", "create", "delete"]),
    ("kubevirt.io", &["virtualmachineinstances"], &["get"]),
    ("kubevirt.io", &["virtualmachines"], &["list"]),
    ("node.k8s.io", &["runtimeclasses"], &["get"]),
    ("scheduling.k8s.io", &["priorityclasses"], &["get"]),
    ("storage.k8s.io", &["csidrivers"], &["get"]),
];

/// Each permission of [`GRANTED`] that none of these rules allows, such as `list pods`.
pub fn missing(rules: &Value) -> Vec<String> {
    let mut all = Vec::new();
    for (group, resources, verbs) in GRANTED {
        for resource in *resources {
            for verb in *verbs {
                if !allows(rules, group, resource, verb) {
                    all.push(format!("{verb} {resource}"));
                }
            }
        }
    }
    all
}

/// The status of the credential's SelfSubjectRulesReview.
fn review(plan: &RecoveryPlanSpec, site: &str, key: Key, facts: &Facts) -> Result<Value, Cause> {
    if let Identity::Wrong(cause) | Identity::Unknown(cause) = sites::identity(plan, site, facts) {
        return Err(cause);
    }
    let asked = RULES_REVIEW.manifest(json!({ "spec": { "namespace": SITE_NAMESPACE } }));
    let answer = facts.ask::<Value>(Query::DryRun(key, asked.to_string()));
    Ok(answer.known()?.unwrap_or_default()["status"].take())
}

/// Sets the condition `PermissionsComplete`. A plan without kubeconfigs has none.
pub(crate) fn report(plan: &RecoveryPlan, all: &mut Vec<Condition>, facts: &Facts, now: Timestamp) {
    let mut reports = Vec::new();
    for site in [&plan.spec.recovery, &plan.spec.primary] {
        if let Some(key) = Key::on(site, RULES_REVIEW, "", "") {
            reports.push(judge(
                &site.name,
                review(&plan.spec, &site.name, key, facts),
            ));
        }
    }
    let rank = |truth: Truth| (truth != Truth::False, truth == Truth::True);
    let Some((truth, reason, message)) = reports.into_iter().min_by_key(|it| rank(it.0)) else {
        return conditions::remove(all, condition::PERMISSIONS_COMPLETE);
    };
    let (type_, generation) = (condition::PERMISSIONS_COMPLETE, plan.metadata.generation);
    conditions::set(all, type_, truth, reason, message, generation, now);
}

fn judge(site: &str, review: Result<Value, Cause>) -> (Truth, &'static str, String) {
    let review = match review {
        Ok(review) => review,
        Err(cause) => {
            let message = format!("Cannot check the permissions on {site}: {cause}.");
            return (Truth::Unknown, reason::NOT_CHECKED, message);
        }
    };
    let missing = missing(&review["resourceRules"]);
    if missing.is_empty() {
        let message = "The sites' credentials have all permissions.";
        return (Truth::True, reason::GRANTED, message.into());
    }
    // An authorizer other than RBAC may allow more than it lists.
    let truth = if review["incomplete"] == true {
        Truth::Unknown
    } else {
        Truth::False
    };
    let (missing, fix) = (words::list(&missing), sites::grant(Some(site)));
    let message = format!("The role on {site} lacks these permissions: {missing}. {fix}");
    (truth, INSUFFICIENT_PERMISSIONS, message)
}
