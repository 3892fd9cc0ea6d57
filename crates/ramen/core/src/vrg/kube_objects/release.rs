//! Deletes what was created for `kubeObjectProtection`.

use farshore_common::converge::Write;
use farshore_common::object::is_deleted;
use farshore_common::{Note, Problem};
use farshore_ramen_api::conditions::KUBE_OBJECTS_PROTECTED;
use jiff::SignedDuration;

use super::super::{POLL, Pass, upload};
use super::runs::interrupt;
use super::{Attempt, Step, Task, age, velero};
use crate::kinds::RECIPE;

/// How long a failing cleanup holds up the deletion.
const DELETION_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

pub(super) fn delete_recipe_copy(pass: &mut Pass) {
    let o = pass.o;
    if let Some(copy) = o
        .kube_objects
        .recipe
        .present()
        .filter(|recipe| o.owns(recipe) && !is_deleted(recipe))
    {
        pass.kube_step(Step::Write(Write::delete(RECIPE, copy)));
    }
}

/// Deletes all that was created for the VRG, and its captures in these stores. An error says what is left.
pub(super) fn release_objects(pass: &mut Pass, profiles: Vec<String>) -> Result<(), String> {
    let o = pass.o;
    let k = &o.kube_objects;
    if let Some(cause) = k.locations.unknown() {
        return Err(cause.to_string());
    }
    let before = pass.steps.len();
    velero::delete_requests(pass);
    velero::delete_locations(pass, &[]);
    if pass.steps.len() > before {
        pass.look_again(POLL);
        return Err(k
            .error
            .clone()
            .unwrap_or_else(|| "Velero's objects are being deleted".into()));
    }
    let key = format!(
        "release/{}/{}",
        o.vrg.metadata.generation.unwrap_or_default(),
        profiles.join(",")
    );
    let left = match k.attempt(&key) {
        Some(Attempt::Done(Ok(_))) => return Ok(()),
        Some(Attempt::Done(Err(why))) => why.clone(),
        _ => "the captures are being deleted".into(),
    };
    pass.kube_step(Step::Start(
        key,
        Task::Release {
            profiles,
            prefix: velero::captures(o),
        },
    ));
    pass.look_again(POLL);
    Err(left)
}

/// For a VRG that is being deleted. Returns whether the deletion may go on.
pub(in crate::vrg) fn release(pass: &mut Pass) -> bool {
    let o = pass.o;
    if !o.has_started() {
        return true;
    }
    if !interrupt(pass, "the VRG is being deleted") {
        return false;
    }
    // In the middle of a move, the captures are the only way back to the resources.
    let owns_captures = o.is_home()
        && !o.is_recovering()
        && upload::superseded(o).is_none()
        && !o.is_own_namespace_deleted();
    let stores = o
        .stores
        .iter()
        .filter(|(_, seen)| owns_captures && seen.unknown().is_none());
    let Err(left) = release_objects(pass, stores.map(|(profile, _)| profile.clone()).collect())
    else {
        return true;
    };
    let problem = Problem::new("kubeObjectProtection is not released", left);
    pass.look_again(POLL);
    if age(pass, &o.vrg.metadata.deletion_timestamp) < DELETION_TIMEOUT {
        pass.report
            .set(KUBE_OBJECTS_PROTECTED, false, "Deleting", problem);
        return false;
    }
    pass.notes.push(Note::warning(
        "CleanupIncomplete",
        problem.advise("Delete the rest manually"),
    ));
    true
}
