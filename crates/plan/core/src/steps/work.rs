//! What the engines report of the long work that an action waits for.

use std::collections::BTreeSet;

use farshore_common::conditions;
use farshore_common::hold::HELD;
use farshore_common::progress::Progress;
use farshore_plan_api::plan::ObjectRef;
use farshore_plan_api::run::Action;
use farshore_ramen_api::conditions::SYNCING;
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use farshore_testudo_api::{DisasterInstance, DisasterOperation};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use serde::Deserialize;

use super::automatic::group_of;
use super::request::{Context, Scope};
use crate::facts::{DRILL, DRPC, FAILOVER, Facts, INSTANCE, Key, OPERATION, PROTECTION, TEST};
use crate::graph::is_in;

/// The work behind one action.
#[derive(Default)]
pub(crate) struct Work {
    /// The copies that are under way.
    pub copies: Vec<Progress>,
    pub last_progress: Option<Timestamp>,
    /// The engine's fixed deadline, once it has begun to stop the workload.
    pub rollback_time: Option<Timestamp>,
}

/// A request of any engine.
#[derive(Deserialize)]
struct Request {
    #[serde(default)]
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    progress: Option<Progress>,
    /// When the engine itself ends the work, by its name in Site Recovery, Testudo and Ramen.
    #[serde(alias = "rollbackDeadline", alias = "rollbackTime")]
    deadline: Option<Time>,
    conditions: Vec<Condition>,
}

pub(super) fn requests(cx: &Context, action: Action) -> Vec<Key> {
    let (of_group, of_instance) = match action {
        Action::Test | Action::Verify | Action::Cleanup => (TEST, DRILL),
        _ => (FAILOVER, OPERATION),
    };
    match (&cx.step.protection_group, &cx.step.disaster_instance) {
        (Some(at), _) => vec![cx.key(of_group, &at.namespace, action)],
        (_, Some(at)) => vec![cx.key(of_instance, &at.namespace, action)],
        _ if action == Action::Test => super::drpc::test::requests(cx),
        // A DRPC outlives its action. The resync that follows a failover is not what a start waits for.
        _ if matches!(action, Action::Stop | Action::Rollback) => cx
            .step
            .dr_placement_controls
            .iter()
            .map(|at| Key::of(DRPC, at))
            .collect(),
        _ => Vec::new(),
    }
}

/// Reads only what the action has read already. A request that cannot be read shows no progress.
pub(crate) fn observe(cx: &Context, action: Action) -> Work {
    let (mut work, now) = (Work::default(), cx.scope.now);
    for key in requests(cx, action) {
        let Ok(Some(Request { status })) = cx.earlier::<Request>(&key) else {
            continue;
        };
        // Until its engine has seen the release, the deadline counts from the end of the hold, which may be never.
        if action == Action::Start && conditions::is_true(&status.conditions, HELD) {
            continue;
        }
        // The deadline of a FailoverRequest is not fixed while it waits for a resync.
        if key.kind != FAILOVER || status.progress.as_ref().is_none_or(Progress::is_complete) {
            work.rollback_time = work
                .rollback_time
                .max(status.deadline.as_ref().map(|time| time.0));
        }
        // Guests that shut down and arrays that sync report no bytes. Their engine decides how long they may take.
        let is_allowed = status.deadline.is_some_and(|deadline| now < deadline.0)
            || (key.kind == DRPC && conditions::is_true(&status.conditions, SYNCING));
        let last = if is_allowed {
            Some(now)
        } else {
            status.progress.as_ref().map(Progress::last_progress)
        };
        work.last_progress = work.last_progress.max(last);
        work.copies
            .extend(status.progress.filter(|copy| !copy.is_complete()));
    }
    work
}

/// The operations of an instance that have not ended.
pub(crate) fn open_operations(at: &ObjectRef, facts: &Facts) -> Vec<DisasterOperation> {
    let all = facts.list_shared::<DisasterOperation>(OPERATION, &at.namespace);
    let all = all.present().into_iter().flat_map(|it| it.iter());
    all.filter(|it| it.spec.instance_name.as_ref() == Some(&at.name) && !it.has_ended())
        .cloned()
        .collect()
}

/// The copies that give the restored workloads of a run a standby again. What cannot be read shows no progress.
pub(crate) fn of_reprotection(scope: &Scope) -> Work {
    let (facts, mut copies) = (scope.facts, Vec::<Progress>::new());
    for step in scope.plan.steps.iter().filter(|it| is_in(it, scope.mode)) {
        if let Some(at) = &step.protection_group {
            let status = group_of(step, facts).and_then(|it| it.status);
            let vms = status.unwrap_or_default().vms;
            let members =
                BTreeSet::from_iter(vms.iter().map(|it| VmRef::new(&it.namespace, &it.name)));
            let all = facts.list_shared::<ProtectionRequest>(PROTECTION, &at.namespace);
            let all = all.present().into_iter().flat_map(|it| it.iter());
            let own = all.filter(|it| members.contains(&it.vm()));
            copies.extend(own.filter_map(|it| it.status.as_ref()?.progress.clone()));
        } else if let Some(at) = &step.disaster_instance {
            let instance = facts.get_shared::<DisasterInstance>(&Key::of(INSTANCE, at));
            let status = instance.present().and_then(|it| it.status.as_ref());
            copies.extend(status.and_then(|it| it.progress.clone()));
            let operations = open_operations(at, facts).into_iter();
            copies.extend(operations.filter_map(|it| it.status?.progress));
        }
    }
    let last_progress = copies.iter().map(Progress::last_progress).max();
    copies.retain(|copy| !copy.is_complete());
    Work {
        copies,
        last_progress,
        rollback_time: None,
    }
}
