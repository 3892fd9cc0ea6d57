//! A primary restores once after a move, and then captures on its interval.

use std::time::Duration;

use farshore_common::object::{is_deleted, path};
use farshore_common::time::{self, InvalidDuration};
use farshore_common::words::moment;
use farshore_common::{Problem, conditions};
use farshore_ramen_api::conditions::{KUBE_OBJECTS_PROTECTED, KUBE_OBJECTS_READY};
use farshore_ramen_api::kube_objects::KubeObjectProtection;
use farshore_ramen_api::vrg::State;
use jiff::SignedDuration;

use super::super::{POLL, Pass, pvc, removed, upload};
use super::record::record;
use super::runs::{proceed, start};
use super::{CAPTURE_ERROR, RESTORED, Step, Unprotected, age, last_capture, unprotected, velero};
use crate::recipe::Plan;

const DEFAULT_INTERVAL: SignedDuration = SignedDuration::from_mins(5);
const SHORTEST_INTERVAL: SignedDuration = SignedDuration::from_secs(10);

pub(super) fn run(
    pass: &mut Pass,
    spec: Result<KubeObjectProtection, String>,
    stores: &velero::Locations,
) -> Result<String, Unprotected> {
    let o = pass.o;
    copy_recipe(pass);
    let mut recovering = o.needs_recovery();
    // Resources that are half removed, or half restored, must not replace the last capture.
    let has_lost_claim =
        (o.members()).any(|claim| is_deleted(claim) && !removed::is_listed(pass, claim));
    let removed = o.is_vacated() && (o.is_recovering() || has_lost_claim);
    let mut waiting = String::new();
    if let Some(run) = o.run() {
        let obsolete = match () {
            () if upload::superseded(o).is_some() => Some("the other cluster was promoted"),
            () if !run.restores && recovering => Some("the application is being restored"),
            () if removed || (run.restores && !o.is_home()) => {
                Some("the application is being moved")
            }
            () => None,
        };
        match proceed(pass, run.clone(), stores, obsolete) {
            Ok(restored) => recovering &= !restored,
            Err(cause) => waiting = cause,
        }
        pass.look_again(if waiting.is_empty() {
            Duration::ZERO
        } else {
            POLL
        });
    }
    if recovering {
        let (reason, problem) = recover(pass, spec, stores, waiting);
        pass.report.set(KUBE_OBJECTS_READY, false, reason, problem);
        let problem = Problem::new(
            "kubeObjectProtection is not capturing",
            "the resources are not restored yet; see KubeObjectsReady",
        );
        return Err(unprotected("Uploading", problem));
    }
    if conditions::is_true(&pass.report.conditions, KUBE_OBJECTS_READY) {
        pass.keep(KUBE_OBJECTS_READY, "");
    }
    if pass
        .report
        .current(KUBE_OBJECTS_READY)
        .is_none_or(|ready| ready.reason != RESTORED)
    {
        pass.report
            .set(KUBE_OBJECTS_READY, true, RESTORED, "Nothing to restore");
    }
    let prepared = o
        .vrg
        .status
        .as_ref()
        .is_some_and(|status| status.prepare_for_final_sync_complete);
    if o.is_vacated() && (removed || (prepared && o.run().is_none())) {
        if removed {
            pass.report.set(
                KUBE_OBJECTS_READY,
                false,
                "Progressing",
                "The application is being removed for a relocation",
            );
        }
        return Ok("kubeObjectProtection has made its last capture before the relocation".into());
    }
    let verdict = capture(pass, spec, stores, waiting);
    if o.is_vacated() && verdict.is_err() {
        pass.status.prepare_for_final_sync_complete = false;
        pass.status.final_sync_complete = false;
    }
    // An application may have no PVC. With a mistyped selector, it would come up without its data.
    let unclaimed = o
        .claims
        .iter()
        .find(|claim| !pvc::is_protected(claim) && !pvc::is_for_replication(claim));
    match unclaimed.filter(|_| verdict.is_ok() && o.is_home() && o.members().next().is_none()) {
        Some(claim) => {
            let cause = format!(
                "its selector of PVCs matches none, although there is PVC {}",
                path(claim)
            );
            Err(unprotected(
                "Error",
                Problem::new(
                    "kubeObjectProtection would restore the application without data",
                    cause,
                ),
            ))
        }
        None => verdict,
    }
}

/// The workflows and what they were made from, or why there are none.
fn planned<'a>(
    pass: &Pass<'a>,
    spec: Result<KubeObjectProtection, String>,
) -> Result<(KubeObjectProtection, &'a Plan), String> {
    let k = &pass.o.kube_objects;
    let spec = spec?;
    match (&k.plan, &k.error) {
        (Some(Ok(plan)), _) => Ok((spec, plan)),
        (Some(Err(why)), Some(error)) if k.recipe.is_absent() => Err(format!(
            "{why}. The last attempt to copy it failed: {error}"
        )),
        (Some(Err(why)), _) => Err(why.clone()),
        (None, _) => Err("its Recipe has not been read".into()),
    }
}

/// Starts a restore when it can. Returns why the resources are not there yet.
fn recover(
    pass: &mut Pass,
    spec: Result<KubeObjectProtection, String>,
    stores: &velero::Locations,
    waiting: String,
) -> Unprotected {
    let o = pass.o;
    let progressing = |cause: &str| {
        unprotected(
            "Progressing",
            Problem::new("Restoring the resources of kubeObjectProtection", cause),
        )
    };
    let skip = "To continue without them, remove spec.kubeObjectProtection from the DRPC";
    let fact = "kubeObjectProtection cannot restore the resources";
    let failed = |cause: &str| unprotected("Error", Problem::new(fact, cause).advise(skip));
    if !o.is_home() || o.vrg.state() != Some(State::Primary) {
        return progressing("the volumes must be primary and the application placed first");
    }
    if o.run().is_none() {
        let (spec, plan) = match planned(pass, spec) {
            Ok(planned) => planned,
            Err(why) => return failed(&why),
        };
        let Some(number) = last_capture(&pass.status).map(|capture| capture.number) else {
            return failed("no S3 store that can be read has a capture");
        };
        if velero::sources(pass, stores, number).is_empty() {
            return match stores.all(fact) {
                Err(cause) => cause,
                Ok(()) => failed(&format!(
                    "no S3 store that can be read has capture {number}"
                )),
            };
        }
        start(pass, spec, plan, number, true);
    }
    match &pass.captures().progress.failure {
        Some(failure) => unprotected(
            "Error",
            Problem::new(fact, &*failure.message)
                .advise("It is retried")
                .advise(skip),
        ),
        None if waiting.is_empty() => progressing("the workflow is starting"),
        None => progressing(&waiting),
    }
}

/// Starts a capture when one is due. Returns whether the last one is good.
fn capture(
    pass: &mut Pass,
    spec: Result<KubeObjectProtection, String>,
    stores: &velero::Locations,
    mut waiting: String,
) -> Result<String, Unprotected> {
    let o = pass.o;
    let fact = "kubeObjectProtection cannot capture the resources";
    let failed = |cause: String| unprotected(CAPTURE_ERROR, Problem::new(fact, cause));
    let (spec, plan) = planned(pass, spec).map_err(failed)?;
    let interval = interval(&spec.capture_interval).map_err(failed)?;
    let stop = spec
        .recipe_parameters
        .get("STOP_RECIPE_RECONCILE")
        .and_then(|values| values.first());
    if stop.is_some_and(|stop| stop.eq_ignore_ascii_case("true")) {
        return Err(failed("recipeParameters has STOP_RECIPE_RECONCILE".into()));
    }
    let unrecorded = record(pass);
    stores.all(fact)?;
    let status = pass.captures().clone();
    let (last, progress) = (status.capture_to_recover_from, status.progress);
    let outdated = match &last {
        None => Some("kubeObjectProtection has no capture yet"),
        Some(_) if progress.captured_plan != o.plan_digest(plan) => {
            Some("kubeObjectProtection has no capture of the current spec from this cluster yet")
        }
        Some(last) if o.is_vacated() && last.start_generation != o.vrg.metadata.generation => {
            Some("kubeObjectProtection has not made its last capture before the relocation yet")
        }
        Some(_) => None,
    };
    let since = age(
        pass,
        &last.as_ref().and_then(|last| last.start_time.clone()),
    );
    if o.run().is_none() {
        if progress.failure.is_none() {
            velero::delete_requests(pass);
        }
        if outdated.is_none() && progress.failure.is_none() && since < interval {
            pass.look_again((interval - since).unsigned_abs());
        } else if unrecorded.is_none() {
            // The original's first capture is number 1.
            let number = i64::from(last.as_ref().is_none_or(|last| last.number == 0));
            start(pass, spec, plan, number, false);
        }
    }
    if let Some(failure) = progress.failure {
        return Err(unprotected(
            CAPTURE_ERROR,
            Problem::new(fact, failure.message).advise("It is retried"),
        ));
    }
    if waiting.is_empty() {
        waiting = unrecorded
            .clone()
            .unwrap_or_else(|| "the workflow is starting".into());
    }
    if let Some(fact) = outdated {
        return Err(unprotected("Uploading", Problem::new(fact, waiting)));
    }
    if since > (interval * 3).max(DEFAULT_INTERVAL) {
        let at = last
            .and_then(|last| last.start_time)
            .map_or("an unknown time".into(), |time| moment(time.0));
        return Err(unprotected(
            "Stale",
            Problem::new(
                format!("The last capture of kubeObjectProtection is from {at}"),
                waiting,
            ),
        ));
    }
    // A routine capture does not unprotect anything for the moment that its record takes.
    let was_protected = conditions::is_true(&pass.report.conditions, KUBE_OBJECTS_PROTECTED);
    match unrecorded {
        Some(why) if !was_protected || o.is_vacated() => Err(unprotected(
            "Uploading",
            Problem::new("kubeObjectProtection has not recorded its capture yet", why),
        )),
        _ if progress.warnings.is_empty() => {
            Ok("kubeObjectProtection has a capture in every S3 store".into())
        }
        _ => Ok(format!(
            "kubeObjectProtection has a capture in every S3 store. Its Recipe tolerated: {}",
            progress.warnings.join("; ")
        )),
    }
}

fn interval(text: &str) -> Result<SignedDuration, String> {
    const PATH: &str = "spec.kubeObjectProtection.captureInterval";
    if text.is_empty() {
        return Ok(DEFAULT_INTERVAL);
    }
    // Releases have clamped every value that is out of range.
    let interval = match time::signed_duration(text) {
        Err(InvalidDuration::Negative) => SignedDuration::ZERO,
        Err(InvalidDuration::TooLong) => SignedDuration::MAX,
        read => read.map_err(|why| why.in_field(PATH, text))?,
    };
    Ok(interval.clamp(SHORTEST_INTERVAL, SignedDuration::from_hours(24 * 365)))
}

/// A Recipe travels with its captures, since its cluster may be lost by the time that it is needed.
fn copy_recipe(pass: &mut Pass) {
    let o = pass.o;
    let wanted = o
        .recipe_ref()
        .filter(|_| o.kube_objects.recipe.is_absent() && o.needs_recovery() && o.may_copy_recipe());
    let Some(((namespace, name), capture)) = wanted.zip(last_capture(&pass.status)) else {
        return;
    };
    let readable = o.stores.iter().filter(|(_, seen)| seen.present().is_some());
    let profiles: Vec<String> = readable.map(|(profile, _)| profile.clone()).collect();
    if !profiles.is_empty() {
        pass.kube_step(Step::CopyRecipe {
            profiles,
            key: velero::recipe_key(o, capture.number),
            metadata: velero::metadata(o, &namespace, &name),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_is_read_in_days_and_clamped() {
        assert_eq!(interval("1d"), Ok(SignedDuration::from_hours(24)));
        assert_eq!(interval("-1h"), Ok(SHORTEST_INTERVAL));
    }
}
