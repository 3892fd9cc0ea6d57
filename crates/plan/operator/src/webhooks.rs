//! The admission webhooks of plans and runs.

use farshore_common::admission::{Asked, Verdict};
use farshore_plan_api::run::User;
use farshore_plan_api::{OPERATOR, RecoveryPlan, RecoveryRun};
use farshore_plan_core::Facts;
use farshore_plan_core::admission::{self, Admission};
use farshore_runtime::frame::Frame;
use farshore_runtime::webhook::{Mutation, Webhooks};
use serde_json::Value;

use crate::facts;

pub fn all(frame: &Frame) -> Webhooks {
    let (for_plans, for_runs) = (frame.clone(), frame.clone());
    let operator = format!(
        "system:serviceaccount:{}:{OPERATOR}",
        frame.process().namespace
    );
    Webhooks::new()
        .mutating("/recoveryplans", move |asked: Asked<RecoveryPlan>, user| {
            let warning = admission::plan_warning(&asked.change);
            admit(for_plans.clone(), user, warning, move |user, facts| {
                admission::plan(&asked.change, user, facts)
            })
        })
        .mutating("/recoveryruns", move |asked: Asked<RecoveryRun>, user| {
            let (operator, now) = (operator.clone(), for_runs.now());
            admit(for_runs.clone(), user, None, move |user, facts| {
                admission::run_at(&asked.change, user, &operator, facts, now)
            })
        })
}

async fn admit(
    frame: Frame,
    user: Value,
    warning: Option<String>,
    judge: impl Fn(&User, &Facts) -> Admission,
) -> Mutation {
    let user = serde_json::from_value(user).unwrap_or_default();
    // It reads no site, so it needs no owner.
    let decided = facts::decide(&frame, &Default::default(), |facts| judge(&user, facts)).await;
    let (refusal, patch) = match decided {
        Ok(patch) => (None, patch),
        Err(refusal) => (Some(refusal), Vec::new()),
    };
    let warnings = Vec::from_iter(warning);
    (Verdict { refusal, warnings }, patch)
}
