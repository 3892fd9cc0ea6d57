//! Jobs that verify the test VMs. They run in the test namespace, one after the other.

use farshore_common::conditions;
use farshore_common::words;
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::names;
use jiff::SignedDuration;

use super::objects::{JOB, title};
use super::{Decision, Next, Step, TestContext, set};
use crate::failover::hooks;
use crate::new_condition::NewCondition;

/// `Verifying`: runs them, and says how they ended. What a failed one says is worth a look at the copies, so they stay
/// until the test ends.
pub(super) fn follow(ctx: &TestContext, decision: &mut Decision) -> Next {
    let all = ctx
        .seen
        .test
        .spec
        .hooks
        .as_ref()
        .map_or(&[][..], |h| &h.verify);
    let said = conditions::get(&decision.status.conditions, condition::VERIFIED);
    if all.is_empty() || said.is_some_and(|c| c.status != "Unknown") {
        return Next::Done;
    }
    let mut failed = vec![];
    for (index, hook) in all.iter().enumerate() {
        let name = format!("test-{}-verify-{index}", names::test_mark(ctx.uid()));
        let made = ctx.seen.target.made.present();
        let timeout = SignedDuration::from_secs(hook.timeout_seconds.into());
        let record = hooks::record_type("verify", index);
        let Some(job) = made.and_then(|m| m.get(JOB, &ctx.namespace, &name)) else {
            if let Some(outcome) = hooks::outcome_of_deleted(&decision.status.conditions, &record) {
                let failure = |why| {
                    format!(
                        "Hook {}: Job {}/{name} failed: {why}",
                        hook.name, ctx.namespace
                    )
                };
                failed.extend(outcome.err().map(failure));
                continue;
            }
            let marks = ctx.labels();
            let marks = marks
                .iter()
                .map(|(key, value)| (key.as_str(), value.clone()));
            let job = hooks::manifest(
                (&hook.job_template, hook.timeout_seconds),
                (&ctx.namespace, &name),
                marks,
                ctx.now + timeout,
            );
            return running(
                ctx,
                decision,
                format!("Starting hook {}.", hook.name),
                vec![Step::Create(job)],
            );
        };
        let ended = serde_json::from_value(job.clone()).ok().and_then(|job| {
            set(ctx, decision, &record, hooks::record(&job));
            let late = hooks::deadline(&job).is_some_and(|at| at <= ctx.now);
            let in_time =
                || late.then(|| Err(format!("timed out after {} s", hook.timeout_seconds)));
            hooks::outcome(&job).or_else(in_time)
        });
        match ended {
            Some(Ok(())) => {}
            Some(Err(why)) => {
                failed.push(format!("Hook {}: {} failed: {why}", hook.name, title(job)))
            }
            None => {
                return running(
                    ctx,
                    decision,
                    format!("{} is running for hook {}.", title(job), hook.name),
                    vec![],
                );
            }
        }
    }
    if failed.is_empty() {
        let message = format!("{} succeeded.", words::count(all.len(), "Job"));
        let verified = NewCondition::met("Succeeded", message);
        set(ctx, decision, condition::VERIFIED, verified);
    } else {
        let verified = NewCondition::unmet(condition::HOOK_FAILED, words::list(&failed));
        set(ctx, decision, condition::VERIFIED, verified);
    }
    Next::Done
}

fn running(ctx: &TestContext, decision: &mut Decision, what: String, steps: Vec<Step>) -> Next {
    let verified = NewCondition::unknown(condition::IN_PROGRESS, &what);
    set(ctx, decision, condition::VERIFIED, verified);
    Next::Wait(what, steps)
}
