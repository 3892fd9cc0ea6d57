//! The start and the end of a workflow, as the status shows them.

use std::time::Duration;

use farshore_common::{Note, conditions};
use farshore_ramen_api::conditions::{HOOKS_READY, KUBE_OBJECTS_READY};
use farshore_ramen_api::kube_objects::Capture;
use farshore_ramen_api::kube_objects::{Failure, KubeObjectProtection, Run};
use jiff::SignedDuration;

use super::super::{POLL, Pass};
use super::{CAPTURE_ERROR, RESTORED, age, now, velero, workflow};
use crate::recipe::Plan;

/// The pause after a failure doubles up to the second.
const FIRST_RETRY: SignedDuration = SignedDuration::from_secs(10);
const LAST_RETRY: SignedDuration = SignedDuration::from_mins(5);

/// Records a new run, unless the last one failed a short time ago. Its first step follows once the record is seen.
pub(super) fn start(
    pass: &mut Pass,
    spec: KubeObjectProtection,
    plan: &Plan,
    number: i64,
    restores: bool,
) {
    let (o, digest) = (pass.o, pass.o.plan_digest(plan));
    let failure = pass.captures().progress.failure.clone();
    if let Some(failure) = failure.filter(|failure| failure.plan == digest) {
        let pause =
            (FIRST_RETRY * (1 << failure.count.saturating_sub(1).clamp(0, 5))).min(LAST_RETRY);
        let since = age(pass, &failure.time);
        if since < pause {
            return pass.look_again((pause - since).unsigned_abs());
        }
    }
    let run = Run {
        restores,
        number,
        start_time: now(pass),
        start_generation: o.vrg.metadata.generation.unwrap_or_default(),
        spec,
        plan: digest,
        ..Run::default()
    };
    pass.captures().progress.run = Some(run);
    pass.look_again(Duration::ZERO);
}

/// Advances a run, and records its end. Ok(true) is a complete restore; an error says what it waits for.
pub(super) fn proceed(
    pass: &mut Pass,
    mut run: Run,
    stores: &velero::Locations,
    obsolete: Option<&str>,
) -> Result<bool, String> {
    let ended = workflow::advance(pass, &mut run, stores, obsolete);
    pass.captures().progress.run = ended.is_err().then(|| run.clone());
    ended?;
    let (end_time, succeeded) = (now(pass), run.error.is_empty());
    let progress = &mut pass.captures().progress;
    // Only a complete workflow shows that what an earlier one has left quiesced runs again.
    if succeeded || !run.not_reverted.is_empty() {
        progress.not_reverted.clone_from(&run.not_reverted);
    }
    let quiesced = Some(progress.not_reverted.join("; ")).filter(|causes| !causes.is_empty());
    let quiesced = quiesced.map(|causes| format!("Pods may be left quiesced: {causes}"));
    let count = progress
        .failure
        .take()
        .map_or(0, |failure| failure.count)
        .saturating_add(1);
    if succeeded {
        progress.warnings.clone_from(&run.warnings);
    } else if obsolete.is_none() {
        let message = quiesced.as_ref().map_or(run.error.clone(), |quiesced| {
            format!("{}. {quiesced}", run.error)
        });
        progress.failure = Some(Failure {
            message: message.clone(),
            time: end_time.clone(),
            count,
            plan: run.plan.clone(),
        });
        pass.notes.push(Note::warning(
            if run.restores {
                "KubeObjectsRestoreError"
            } else {
                CAPTURE_ERROR
            },
            message,
        ));
    }
    let workflow = if run.restores { "Recovery" } else { "Capture" };
    match quiesced {
        Some(message) => {
            pass.notes
                .push(Note::warning("HookNotReverted", message.clone()));
            pass.report
                .set(HOOKS_READY, false, "HookNotReverted", message);
        }
        None if !run.hook_error.is_empty() => {
            pass.report
                .set(HOOKS_READY, false, "HookFailed", &*run.hook_error)
        }
        None if succeeded && workflow::has_hooks(pass, &run) => pass.report.set(
            HOOKS_READY,
            true,
            "HookExecuted",
            format!("{workflow} hooks executed successfully"),
        ),
        // An earlier failure of a hook must not hide the cause of this one.
        None if !conditions::is_true(&pass.report.conditions, HOOKS_READY) => pass
            .report
            .unused(HOOKS_READY, "No hook of the last workflow has failed"),
        None => {}
    }
    if succeeded && run.restores {
        let message = match &run.warnings[..] {
            [] => "Kube objects restored".into(),
            warnings => format!(
                "Kube objects restored, with warnings: {}",
                warnings.join("; ")
            ),
        };
        if !run.warnings.is_empty() {
            pass.notes
                .push(Note::warning("KubeObjectsRestoreWarning", message.clone()));
        }
        pass.report.set(KUBE_OBJECTS_READY, true, RESTORED, message);
        pass.captures().progress.captured_plan.clear();
    } else if succeeded {
        let status = pass.captures();
        status.progress.captured_plan = run.plan;
        status.capture_to_recover_from = Some(Capture {
            number: run.number,
            start_time: run.start_time,
            end_time,
            start_generation: Some(run.start_generation),
        });
    }
    Ok(succeeded && run.restores)
}

/// Ends the workflow that is running, with its inverse operations. Returns whether none is.
pub(in crate::vrg) fn interrupt(pass: &mut Pass, why: &str) -> bool {
    let Some(run) = pass.o.run() else { return true };
    let ended = proceed(pass, run.clone(), &velero::Locations::default(), Some(why));
    pass.look_again(if ended.is_ok() { Duration::ZERO } else { POLL });
    false
}
