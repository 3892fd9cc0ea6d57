//! The namespace of a DRPC's VRGs. An ApplicationSet or an annotation may name it late; the VRGs follow for as long as they
//! have protected nothing.

use farshore_common::Problem;
use farshore_common::meta::{self, annotation};
use farshore_common::object::text;
use farshore_ramen_api::conditions::{PROTECTED, REACHES_OTHER_NAMESPACE};
use farshore_ramen_api::meta::annotations::APP_NAMESPACE;
use serde_json::json;

use super::{Observed, Outcome, Pass, Step, delete, is_namespace, placement, refused, routine};

/// Reason of `Protected` while no PVC matches.
pub(super) const NO_PVCS: &str = "NoPVCs";

impl Observed {
    /// Whether [`Self::application_sets`] must be read.
    pub fn reads_application_sets(&self) -> bool {
        let protected = self.drpc.condition(PROTECTED);
        // Admission has checked less of an author who has named the namespace, so that choice stays.
        let is_default = self.namespace() == Some(meta::namespace(&self.drpc.metadata))
            && self.status().is_some_and(|it| it.awaits_application_set);
        self.drpc.spec.protected_namespaces.is_empty()
            && (self.namespace().is_none()
                || (is_default && protected.is_some_and(|said| said.reason == NO_PVCS)))
    }
}

/// The annotation, if it names another namespace than that of the VRGs.
fn asked(o: &Observed) -> Option<&str> {
    let asked = annotation(&o.drpc.metadata, APP_NAMESPACE);
    (!asked.is_empty() && o.namespace().is_some_and(|used| used != asked)).then_some(asked)
}

fn may_change(pass: &Pass) -> bool {
    let spec = &pass.o.drpc.spec;
    spec.action.is_none()
        && spec.protected_namespaces.is_empty()
        && (pass.o.primary()).is_some_and(|primary| primary.action.is_none())
        && !pass.status.knows_pvcs()
        && !pass.o.has_capture()
}

/// Whether the annotation has no effect.
pub(super) fn is_ignored(pass: &Pass) -> bool {
    asked(pass.o).is_some_and(|name| !may_change(pass) || !is_namespace(name))
}

/// Admission checks who may choose another namespace, but never saw the DRPCs that were stored before it. So all are named.
pub(super) fn report(pass: &mut Pass) {
    let (o, spec) = (pass.o, &pass.o.drpc.spec);
    let own = meta::namespace(&o.drpc.metadata);
    let used = o.namespace().unwrap_or(own);
    let protection = json!(spec.kube_object_protection);
    let of_recipe = text(&protection["recipeRef"]["namespace"]);
    let is_in_scope = ["", used].contains(&of_recipe)
        || spec.protected_namespaces.iter().any(|it| it == of_recipe);
    let mut found = Vec::new();
    if used != own {
        let fact = format!("Whoever may edit this DRPC acts in namespace {used}.");
        found.push(("AppNamespace", fact));
    }
    if !is_in_scope {
        let fact = format!("Its Recipe is in namespace {of_recipe}, which it does not protect.");
        found.push(("RecipeNamespace", fact));
    }
    let Some((reason, _)) = found.first() else {
        return pass.report.remove(REACHES_OTHER_NAMESPACE);
    };
    let message = Vec::from_iter(found.iter().map(|(_, fact)| fact.as_str())).join(" ");
    pass.report
        .set(REACHES_OTHER_NAMESPACE, true, reason, message);
}

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    if pass.status.knows_pvcs() || !o.drpc.spec.protected_namespaces.is_empty() {
        pass.status.awaits_application_set = false;
    }
    if !may_change(pass) || is_ignored(pass) {
        return Ok(());
    }
    let Some(asked) = asked(o) else {
        let late = placement::deployed_to(o)
            .filter(|name| pass.status.awaits_application_set && o.namespace() != Some(name));
        let patch = |name| Step::PatchMetadata(json!({"annotations": {APP_NAMESPACE: name}}));
        pass.steps.extend(late.map(patch));
        return Ok(());
    };
    let fact = format!("Recreating the VRGs in namespace {asked}");
    if let Err(blocked) = delete::withdraw(pass) {
        let wait = Problem {
            fact,
            ..blocked.problem
        };
        return routine(blocked.routine, refused("Initiating", wait));
    }
    let clean_up = o.sites.iter().map(|site| Step::CleanUp(site.name.clone()));
    pass.steps.extend(clean_up);
    let status = &mut pass.status;
    (status.primary, status.preferred_decision) = (None, None);
    status.resource_conditions = None;
    let wait = Problem::new(fact, "the old ones are deleted");
    routine(true, refused("Initiating", wait))
}
