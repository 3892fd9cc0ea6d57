//! An operation on a group: one operation for each member, level by level. In a disaster, no member that has failed or is stuck
//! holds the others.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::queue;
use farshore_common::conditions::{self, Truth};
use farshore_common::meta::{name, named, namespace, time};
use farshore_common::progress::Progress;
use farshore_common::{Note, words};
use farshore_testudo_api::group::{DisasterGroup, FailPolicy, GroupPolicy};
use farshore_testudo_api::instance::{DisasterInstance, FsmState};
use farshore_testudo_api::names;
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationSpec, GroupProgress, LevelStatus, OperationState,
    OperationType, reason,
};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::{Action, Decision, checks, deadline, lossless, step_at_work, warnings};
use crate::recoverable::Report;
use crate::{fence, group};

/// In a disaster, how long the others wait for a member that makes no progress. A forced step gives up on its source sooner.
const STUCK_AFTER: Duration = Duration::from_mins(10);

/// What an operation on a group goes by.
#[derive(Clone, Debug)]
pub struct Observed {
    pub operation: DisasterOperation,
    pub group: Option<DisasterGroup>,
    /// The members that exist.
    pub instances: Vec<DisasterInstance>,
    /// The checks of the members that [`checks::needs_member`] accepts, by name.
    pub standbys: Vec<(String, Report)>,
    /// All operations of the namespace.
    pub operations: Vec<DisasterOperation>,
}

/// Takes an operation on a group at most one level further.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let operation = &seen.operation;
    let mut out = Decision::about(operation);
    if operation.has_ended() {
        return out;
    }
    repeat_warnings(seen, &mut out, now);
    let children = seen.operations.iter().filter(|op| is_child(op, operation));
    let current = Progress::sum(children.filter_map(|op| op.status.as_ref()?.progress.as_ref()));
    out.status.progress = deadline::record(out.status.progress.as_ref(), current);
    if let Some(new) = seen
        .operations
        .iter()
        .find(|new| supersedes(new, operation))
    {
        out.supersede(new, now);
    } else if let Some(mut progress) = out.status.group_status.take() {
        advance(seen, &mut progress, &mut out, now);
        out.status.group_status = Some(progress);
    } else {
        begin(seen, &mut out, now);
    }
    conditions::observed(&mut out.status.conditions, operation.metadata.generation);
    out
}

/// A cancel and a forced failover of the same second would each give way to the other: the cancel stays.
fn supersedes(new: &DisasterOperation, running: &DisasterOperation) -> bool {
    new.spec.group_name == running.spec.group_name
        && queue::supersedes(new, running)
        && !(running.spec.operation_type == OperationType::Cancel
            && queue::supersedes(running, new))
}

/// Whoever moves a group reads its operation, not those of the members.
fn repeat_warnings(seen: &Observed, out: &mut Decision, now: Timestamp) {
    let mut by_type = BTreeMap::<_, Vec<_>>::new();
    for child in seen
        .operations
        .iter()
        .filter(|op| op.has_ended() && is_child(op, &seen.operation))
    {
        let member = child.spec.instance_name.as_deref().unwrap_or_default();
        let not_rolled_back = child
            .status
            .iter()
            .filter(|status| status.auto_cancel_status != Some(OperationState::Completed));
        for warning in not_rolled_back.flat_map(warnings::of) {
            by_type
                .entry(&warning.type_)
                .or_default()
                .push((member, warning));
        }
    }
    for (type_, mut all) in by_type {
        // What is known to run comes before what may.
        all.sort_by_key(|(member, warning)| (warning.status != "False", *member));
        let (member, first) = all[0];
        let mut message = format!("Member {member}: {}", first.message);
        if all.len() > 1 {
            let others = words::list_by(&all[1..], |(member, _)| (*member).into());
            message += &format!(" See also {type_} in the operations of {others}.");
        }
        let truth = match &*first.status {
            "Unknown" => Truth::Unknown,
            known => (known == "True").into(),
        };
        if conditions::get(&out.status.conditions, type_).is_none() {
            out.notes.push(Note::warning(&first.reason, &message));
        }
        out.set(type_, truth, &first.reason, &message, now);
    }
}

fn begin(seen: &Observed, out: &mut Decision, now: Timestamp) {
    let spec = &seen.operation.spec;
    let Some(group) = &seen.group else {
        let (namespace, name) = (
            namespace(&seen.operation.metadata),
            spec.group_name.as_deref().unwrap_or_default(),
        );
        return out.fail(reason::RESOURCE_NOT_FOUND, format!("DisasterGroup {name} does not exist. Run: kubectl -n {namespace} get disastergroups"), now);
    };
    if let Some(why) = group::spec_error(group).or_else(|| crossing(seen)) {
        return out.fail(reason::INVALID_STATE, why, now);
    }
    let is_lossless = lossless::is_wanted(&seen.operation);
    if let Some((reason, why)) = checks::refuse_group(&seen.operation, is_lossless, &seen.standbys)
    {
        return out.fail(reason, why, now);
    }
    let level = |(index, members): (i32, &Vec<String>)| LevelStatus {
        index,
        state: OperationState::Pending,
        instances: members.clone(),
        failed_instances: Vec::new(),
        start_time: None,
        completion_time: None,
    };
    out.start(spec.operation_type, now);
    out.status.group_status = Some(GroupProgress {
        current_level_index: 0,
        total_levels: group.spec.levels.len() as i32,
        level_statuses: (0..).zip(&group.spec.levels).map(level).collect(),
    });
}

fn advance(seen: &Observed, progress: &mut GroupProgress, out: &mut Decision, now: Timestamp) {
    let kind = seen.operation.spec.operation_type;
    let policy = seen
        .group
        .as_ref()
        .and_then(|group| group.spec.policy.clone())
        .unwrap_or_default();
    let stops = stops_at_failure(&seen.operation.spec, &policy);
    let look = format!(
        "Run: kubectl -n {} get disasteroperations",
        namespace(&seen.operation.metadata)
    );
    let levels = &mut progress.level_statuses;
    let failed: Vec<_> = levels
        .iter()
        .filter(|level| level.completion_time.is_some())
        .flat_map(|level| level.failed_instances.clone())
        .collect();
    let is_open = |level: &LevelStatus| level.completion_time.is_none();
    if !levels.iter().any(is_open) || (stops && !failed.is_empty()) {
        let warned = warnings::of(&out.status)
            .fold(String::new(), |all, warning| all + " " + &warning.message);
        if failed.is_empty() {
            return out.complete(
                format!(
                    "The {kind} completed for all members.{warned}{}",
                    passed_over(seen)
                ),
                now,
            );
        }
        let message = format!(
            "The {kind} failed for {}. Completed members are not rolled back.{warned} {look}",
            words::list(&failed)
        );
        return out.fail(reason::OPERATION_FAILED, message, now);
    }
    let mut may_begin = true;
    for level in levels.iter_mut().filter(|level| is_open(level)) {
        // One that has begun goes on, even if the member that was stuck before it makes progress again.
        if !may_begin && level.start_time.is_none() {
            break;
        }
        progress.current_level_index = level.index;
        may_begin &= advance_level(seen, level, &policy, out, now);
    }
}

/// Whether the members are down until the operation has started them.
fn is_disaster(spec: &DisasterOperationSpec) -> bool {
    spec.force
        && matches!(
            spec.operation_type,
            OperationType::Failover | OperationType::Undo
        )
}

/// A cancel must reach the level at work, whatever the levels before it say.
fn stops_at_failure(spec: &DisasterOperationSpec, policy: &GroupPolicy) -> bool {
    policy.fail_policy != Some(FailPolicy::Continue)
        && spec.operation_type != OperationType::Cancel
        && !is_disaster(spec)
}

/// Whether a member's operation has neither begun a step nor copied anything for long.
fn is_stuck(child: &DisasterOperation, now: Timestamp) -> bool {
    let status = child.status.as_ref();
    let step = status.and_then(|it| step_at_work(it)?.start_time.as_ref());
    let began = step.or(child.metadata.creation_timestamp.as_ref());
    let copied = status
        .and_then(|it| it.progress.as_ref())
        .map(Progress::last_progress);
    let last = began.map(|at| at.0).max(copied);
    last.is_some_and(|at| now >= at + STUCK_AFTER)
}

/// Returns whether only stuck members keep the level open, so that the next one begins beside it.
fn advance_level(
    seen: &Observed,
    level: &mut LevelStatus,
    policy: &GroupPolicy,
    out: &mut Decision,
    now: Timestamp,
) -> bool {
    let spec = &seen.operation.spec;
    level.start_time.get_or_insert(time(now));
    let (mut running, mut waiting, mut stuck) = (Vec::new(), Vec::new(), 0);
    for member in &level.instances {
        let wanted = child(&seen.operation, member, policy);
        match named(&seen.operations, name(&wanted.metadata)) {
            _ if level.failed_instances.contains(member) => {}
            None if has_arrived(seen, member) => {}
            None => waiting.push((member, wanted)),
            // A stranger under the child's name says nothing about this operation.
            Some(found)
                if found.state() == OperationState::Failed || !is_child(found, &seen.operation) =>
            {
                level.failed_instances.push(member.clone())
            }
            Some(found) if found.has_ended() => {}
            Some(found) => {
                running.push(member);
                stuck += usize::from(is_disaster(spec) && is_stuck(found, now));
                out.actions
                    .extend(pass_on_switches(json!(wanted.spec), found));
            }
        }
    }
    if level.failed_instances.is_empty() || !stops_at_failure(spec, policy) {
        let limit = policy
            .parallelism
            .filter(|n| *n > 0)
            .map_or(usize::MAX, |n| n as usize);
        for (member, child) in waiting
            .into_iter()
            .take(limit.saturating_sub(running.len() - stuck))
        {
            running.push(member);
            out.actions.push(Action::CreateOperation(Box::new(child)));
        }
    }
    if running.is_empty() {
        level.completion_time = Some(time(now));
        level.state = if level.failed_instances.is_empty() {
            OperationState::Completed
        } else {
            OperationState::Failed
        };
    } else {
        level.state = OperationState::Running;
        out.status.message = Some(format!(
            "Running level {}: {}.",
            level.index,
            words::list(&running)
        ));
    }
    stuck > 0 && stuck == running.len()
}

/// Names two members that a failover would leave on opposite clusters.
fn crossing(seen: &Observed) -> Option<String> {
    if seen.operation.spec.operation_type != OperationType::Failover {
        return None;
    }
    let mut moves = BTreeMap::new();
    let (member, other, from, to) = seen.instances.iter().find_map(|instance| {
        let (member, (primary, secondary)) = (name(&instance.metadata), instance.roles()?);
        let (from, to) = if has_arrived(seen, member) {
            (secondary, primary)
        } else {
            (primary, secondary)
        };
        moves.insert((from, to), member);
        Some((member, *moves.get(&(to, from))?, from, to))
    })?;
    Some(format!(
        "Member {member} would end on cluster {to} and {other} on {from}. Fail over the members one by one with spec.instanceName."
    ))
}

/// A sentence, after a space, on the members that got no operation; empty if all did.
fn passed_over(seen: &Observed) -> String {
    let has_child = |member: &DisasterInstance| {
        seen.operations.iter().any(|op| {
            is_child(op, &seen.operation) && op.spec.instance_name == member.metadata.name
        })
    };
    let passed: Vec<_> = seen
        .instances
        .iter()
        .filter(|member| !has_child(member))
        .filter_map(|member| {
            Some(format!(
                "{} on cluster {}",
                name(&member.metadata),
                member.roles()?.0
            ))
        })
        .collect();
    if passed.is_empty() {
        return String::new();
    }
    format!(
        " Skipped, as nothing had to be done: {}.",
        words::list(&passed)
    )
}

/// Whether a member is where the operation would take it. So an operation that failed halfway can be repeated.
fn has_arrived(seen: &Observed, member: &str) -> bool {
    let instance = named(&seen.instances, member);
    instance.is_some_and(|instance| match seen.operation.spec.operation_type {
        OperationType::Failover => instance.state() == FsmState::Active,
        OperationType::Undo => {
            !instance.standby_locked() && instance.state() != FsmState::FailingOver
        }
        OperationType::Reprotect => instance.state() == FsmState::Protected,
        OperationType::Reset => instance.state() != FsmState::Failed,
        _ => false,
    })
}

fn is_child(operation: &DisasterOperation, parent: &DisasterOperation) -> bool {
    let mut owners = operation.metadata.owner_references.iter().flatten();
    owners.any(|owner| Some(&owner.uid) == parent.metadata.uid.as_ref())
}

fn child(parent: &DisasterOperation, member: &str, policy: &GroupPolicy) -> DisasterOperation {
    let spec = DisasterOperationSpec {
        instance_name: Some(member.into()),
        group_name: None,
        skip_scale_down_source: fence::skips_scale_down(parent),
        timeout_minutes: parent
            .spec
            .timeout_minutes
            .filter(|minutes| *minutes > 0)
            .or(policy.timeout_min),
        retry_policy: parent
            .spec
            .retry_policy
            .clone()
            .or(policy.retry_policy.clone()),
        ..parent.spec.clone()
    };
    let mut child = DisasterOperation::new(
        &names::child_operation(name(&parent.metadata), member),
        spec,
    );
    child.metadata.labels = super::drill_steps::drill_of(parent).map(super::drill_steps::labelled);
    child
}

/// Switches that were turned on since a member began. Those that a person has turned on for one member stay.
fn pass_on_switches(mut patch: Value, child: &DisasterOperation) -> Option<Action> {
    let has = json!(child.spec);
    patch.as_object_mut()?.retain(|field, value| {
        let is_opt_out = field == "lossless" && has[field].is_null();
        (*value == true || value["confirmed"] == true || is_opt_out) && has[field] != *value
    });
    (patch != json!({})).then(|| Action::PatchOperation(name(&child.metadata).into(), patch))
}
