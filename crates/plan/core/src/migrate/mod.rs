//! What earlier releases have stored of plans, runs and their copies. See [`farshore_common::migrate`].

#[cfg(test)]
mod tests;

use farshore_common::migrate::{Notice, Step};
use farshore_common::object::{items, text};
use farshore_plan_api::RecoveryPlan;
use farshore_plan_api::plan::{RecoveryPlanSpec, condition, reason};
use farshore_plan_api::run::{Action, Task, has_seen_guests};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::facts::{PLAN, RUN};

/// The steps, the oldest first.
pub const STEPS: &[Step] = &[
    Step {
        kind: RUN.kind,
        marks: &["\"rtoSeconds\""],
        apply: remove_rto_of_unseen_guests,
    },
    Step {
        kind: RUN.kind,
        marks: &["\"dns\""],
        apply: give_dns_steps_their_field_and_action,
    },
    Step {
        kind: PLAN.kind,
        marks: &[reason::RUN_STARTED],
        apply: name_automatic_run,
    },
];

/// No stored plan or run behaves differently after an upgrade.
pub const NOTICES: &[Notice] = &[];

/// A test once had an RTO as soon as its VMs were powered on, whether or not their guests had booted.
fn remove_rto_of_unseen_guests(run: &mut Value) {
    let plan = RecoveryPlanSpec::deserialize(&run["status"]["plan"]);
    let tasks = Vec::<Task>::deserialize(&run["status"]["steps"]);
    if let (Ok(plan), Ok(tasks)) = (plan, tasks)
        && !has_seen_guests(&plan, &tasks)
        && let Some(status) = run["status"].as_object_mut()
    {
        status.remove("rtoSeconds");
    }
}

/// Up to format 4, a run had a step's `dns` only in `status.dns`, and changed the name in an action Job.
fn give_dns_steps_their_field_and_action(run: &mut Value) {
    let names = run["status"]["dns"].clone();
    for step in list_at(run, "/status/plan/steps") {
        if let Some(dns) = names.get(text(&step["name"])) {
            step["dns"] = dns.clone();
        }
    }
    for task in list_at(run, "/status/steps") {
        if text(&task["name"]).starts_with("dns/") {
            task["action"] = json!(Action::Dns);
        }
    }
}

fn list_at<'a>(object: &'a mut Value, pointer: &str) -> impl Iterator<Item = &'a mut Value> {
    let list = object.pointer_mut(pointer).and_then(Value::as_array_mut);
    list.into_iter().flatten()
}

/// Up to format 4, the run for a failover that is due was only the last word of the condition's message.
fn name_automatic_run(plan: &mut Value) {
    let has_started =
        |it: &&Value| it["type"] == condition::AUTOMATIC && it["reason"] == reason::RUN_STARTED;
    let started = items(&plan["status"]["conditions"]).find(has_started);
    if let Some((_, run)) = started.and_then(|it| text(&it["message"]).rsplit_once(' '))
        && plan["status"]["automaticRun"].is_null()
    {
        plan["status"]["automaticRun"] = json!(run);
    }
}

/// What a copy shows of the hub that wrote it, if it does not name that hub.
#[derive(Default)]
pub(crate) struct UnsignedCopy {
    /// The epoch of a later hub, or 0.
    pub claimed: i64,
    pub is_own: bool,
}

impl UnsignedCopy {
    /// The first copies knew a hub only by the time at which it had `created` the plan.
    pub fn judge(created: Option<Timestamp>, plan: &RecoveryPlan) -> Self {
        let (Some(created), Some(own)) = (created, &plan.metadata.creation_timestamp) else {
            return Self::default();
        };
        Self {
            claimed: if created > own.0 {
                created.as_second()
            } else {
                0
            },
            is_own: created == own.0,
        }
    }
}
