//! Velero would create a namespace with the source's user ranges, although another namespace of the target may have them. So a
//! namespace that has ranges is created before the restore. Velero leaves a namespace that exists as it is.

use farshore_common::object::{find, name};
use farshore_common::users::{self, UserRanges};
use farshore_testudo_api::app_restore::reason;
use farshore_testudo_api::velero::RestoreSpec;
use serde_json::{Value, json};

use super::plan::{mapped, takes_namespace};
use super::{Pass, Plan, Step, Target};
use crate::kinds::NAMESPACE;
use crate::readiness::Fault;

/// The backup's namespaces with ranges that are restored and are not among `existing`, each with its name on the target.
fn missing<'a>(
    template: &'a RestoreSpec,
    plan: &'a Plan,
    existing: &[Value],
) -> Vec<(&'a Value, &'a str)> {
    let mut all = Vec::new();
    for saved in plan.contents.resource(NAMESPACE.plural) {
        let there = mapped(template, name(saved));
        if UserRanges::read(saved).is_some()
            && takes_namespace(template, name(saved))
            && find(existing, "", there).is_none()
        {
            all.push((saved, there));
        }
    }
    all
}

/// Whether [`Target::all_namespaces`] must be read, once [`Target::namespaces`] are.
pub fn needs_all(template: &RestoreSpec, plan: &Plan, target: &Target) -> bool {
    !missing(template, plan, &target.namespaces).is_empty()
}

fn manifest(saved: &Value, there: &str, cluster: &[Value]) -> Value {
    let entries = |field: &str| {
        saved["metadata"][field]
            .as_object()
            .cloned()
            .unwrap_or_default()
    };
    let mut annotations = entries("annotations");
    annotations.retain(|key, _| !users::is_range_key(key));
    for (key, value) in users::annotations_for_copy(saved, cluster) {
        annotations.insert(key, value.into());
    }
    let metadata = json!({"name": there, "labels": entries("labels"), "annotations": annotations});
    NAMESPACE.manifest(json!({"metadata": metadata}))
}

impl Target {
    /// The user of a trafficless pod in one of [`Self::namespaces`], if the application names none.
    pub(super) fn pod_user(&self, namespace: &str) -> i64 {
        let found = find(&self.namespaces, "", namespace);
        users::pod_user(
            found.and_then(|found| UserRanges::read(found)).as_ref(),
            None,
        )
    }
}

impl Pass<'_> {
    /// Creates one at a time, so that the next is compared with it too.
    pub(super) fn create_namespaces(&mut self, plan: &Plan, target: &Target) -> Result<(), Fault> {
        let observed = self.observed;
        let mut due = missing(&observed.restore.spec.template, plan, &target.namespaces);
        due.retain(|(_, there)| find(&target.all_namespaces, "", there).is_none());
        let Some((saved, there)) = due.first() else {
            return Ok(());
        };
        let namespace = manifest(saved, there, &target.all_namespaces);
        self.out.steps.push(Step::CreateNamespace(namespace));
        self.poll_pods();
        let why = format!("namespace {there} is not created yet");
        Err(Fault::new(reason::TIMEOUT_EXCEEDED, why))
    }
}

#[cfg(test)]
mod tests {
    use farshore_common::users::UID_RANGE;

    use super::*;

    #[test]
    fn a_namespace_gets_its_marks_and_only_a_range_that_no_other_has() {
        let namespace = |name: &str| {
            let annotations = json!({UID_RANGE: "5000/100", "note": "x"});
            json!({"metadata": {"name": name, "labels": {"team": "a"}, "annotations": annotations}})
        };
        let free = manifest(&namespace("shop"), "shop", &[]);
        assert_eq!(free["metadata"]["annotations"][UID_RANGE], "5000/100");
        assert_eq!(
            manifest(&namespace("shop"), "shop", &[namespace("other")])["metadata"],
            json!({"name": "shop", "labels": {"team": "a"}, "annotations": {"note": "x"}})
        );
    }
}
