//! The metrics of plans, from their status.

use farshore_common::{conditions, meta};
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{RecoveryPlanStatus, condition};
use farshore_runtime::frame::Frame;
use farshore_runtime::metrics::{Figures, labels};

use crate::Result;

type Read = fn(&RecoveryPlanStatus) -> Option<i64>;

const GAUGES: [(&str, &str, Read); 6] = [
    (
        "farshore_plan_ready",
        "Whether every check of the plan passes",
        |status| Some(conditions::is_true(&status.conditions, condition::READY).into()),
    ),
    (
        "farshore_plan_verified",
        "Whether the last test passed, and nothing has changed since",
        |status| Some(conditions::is_true(&status.conditions, condition::VERIFIED).into()),
    ),
    (
        "farshore_plan_last_verified_timestamp_seconds",
        "When the last test that passed ended; 0 if there is none",
        |status| {
            Some(
                status
                    .last_verified
                    .as_ref()
                    .map_or(0, |last| last.time.0.as_second()),
            )
        },
    ),
    (
        "farshore_plan_steps_changed_since_verified",
        "Steps that have changed since that test",
        |status| status.changed_since_verified.len().try_into().ok(),
    ),
    (
        "farshore_plan_steps_not_tested",
        "Steps that this test could not cover",
        |status| {
            status
                .last_verified
                .as_ref()?
                .not_tested
                .len()
                .try_into()
                .ok()
        },
    ),
    (
        "farshore_plan_predicted_rto_seconds",
        "Predicted time of an unplanned run; absent without measurements",
        |status| status.prediction.as_ref()?.rto_seconds,
    ),
];

pub async fn read(frame: Frame) -> Result<Figures> {
    let plans = frame.own::<RecoveryPlan>("").list("").await?;
    let mut figures = Figures::default();
    for (name, help, read) in GAUGES {
        let samples = plans.iter().filter_map(|plan| {
            let (namespace, name) = meta::namespace_and_name(&plan.metadata);
            Some((
                labels([("namespace", namespace), ("plan", name)]),
                read(plan.status.as_ref()?)?,
            ))
        });
        figures.gauge(name, help, samples);
    }
    Ok(figures)
}
