//! A plan with `spec.automatic`. The witness of a group decides that its site is lost; the plan only follows.
//!
//! [`trigger`] creates the run. In it, each workload has an approval of its loss of data, which a witness makes needless.

pub(crate) mod run;
pub(crate) mod trigger;

use farshore_common::conditions;
use farshore_common::extension::Extended;
use farshore_plan_api::plan::Step;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::witness::{FAILOVER_DUE, WitnessFailover};
use jiff::Timestamp;

use crate::facts::{Facts, GROUP, Key};

type Group = Extended<ProtectionGroup>;

/// None if the step has no group, or that cannot be read.
fn group_of(step: &Step, facts: &Facts) -> Option<Group> {
    let key = Key::of(GROUP, step.protection_group.as_ref()?);
    facts.get(&key).known().ok()?
}

/// With `failover: Automatic`, the group creates its own request, whatever the plan's order.
fn leaves_failover_to_plans(group: &Group) -> bool {
    let witness = group.extension.spec.witness.as_ref();
    witness.is_some_and(|it| it.failover == WitnessFailover::Manual)
}

/// Since when the group waits for a failover that loses nothing.
fn due_since(group: &Group) -> Option<Timestamp> {
    let due = conditions::get(&group.status.as_ref()?.conditions, FAILOVER_DUE)?;
    (due.status == "True" && leaves_failover_to_plans(group)).then_some(due.last_transition_time.0)
}
