//! An operation on a group: one operation for each member, level by level.

use farshore_api::testudo::group::{DisasterGroup, FailPolicy, GroupPolicy};
use farshore_api::testudo::instance::{DisasterInstance, FsmState};
use farshore_api::testudo::names;
use farshore_api::testudo::operation::{
    DisasterOperation, DisasterOperationSpec, GroupProgress, LevelStatus, OperationState,
    OperationType, reason,
};
use jiff::Timestamp;
use serde_json::json;

use super::{Action, Decision, name, namespace, scaling, time, turn};
use crate::testudo::group;
use crate::{conditions, words};

/// What an operation on a group goes by.
#[derive(Clone, Debug)]
pub struct Observed {
    pub operation: DisasterOperation,
    pub group: Option<DisasterGroup>,
    /// The members that exist.
    pub instances: Vec<DisasterInstance>,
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
    if let Some(new) = seen
        .operations
        .iter()
        .find(|new| supersedes(new, operation))
    {
        out.give_way(new, now);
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
        && turn::supersedes(new, running)
        && !(running.spec.operation_type == OperationType::Cancel && turn::supersedes(running, new))
}

fn begin(seen: &Observed, out: &mut Decision, now: Timestamp) {
    let spec = &seen.operation.spec;
    let Some(group) = &seen.group else {
        let (namespace, name) = (
            namespace(&seen.operation.metadata),
            spec.group_name.as_deref().unwrap_or_default(),
        );
        return out.fail(reason::RESOURCE_NOT_FOUND, format!("DisasterGroup {name} does not exist. Look with: kubectl -n {namespace} get disastergroups"), now);
    };
    if let Some(why) = group::flaw(group) {
        return out.fail(reason::INVALID_STATE, why, now);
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
    // A cancel must reach the level at work, whatever the levels before it say.
    let stops = policy.fail_policy != Some(FailPolicy::Continue) && kind != OperationType::Cancel;
    let look = format!(
        "Look with: kubectl -n {} get disasteroperations",
        namespace(&seen.operation.metadata)
    );
    let levels = &mut progress.level_statuses;
    let failed: Vec<_> = levels
        .iter()
        .filter(|level| level.completion_time.is_some())
        .flat_map(|level| level.failed_instances.clone())
        .collect();
    let open = levels
        .iter_mut()
        .find(|level| level.completion_time.is_none());
    let Some(level) = open.filter(|_| failed.is_empty() || !stops) else {
        if failed.is_empty() {
            return out.complete(format!("The {kind} has completed for all members."), now);
        }
        let message = format!(
            "The {kind} failed for {}. Members that have completed stay as they are. {look}",
            words::list(&failed)
        );
        return out.fail(reason::OPERATION_FAILED, message, now);
    };
    progress.current_level_index = level.index;
    level.start_time.get_or_insert(time(now));

    let (mut running, mut waiting) = (Vec::new(), Vec::new());
    for member in &level.instances {
        let wanted = child(&seen.operation, member, &policy);
        match seen
            .operations
            .iter()
            .find(|op| op.metadata.name == wanted.metadata.name)
        {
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
                out.actions.extend(pass_on_switches(&wanted.spec, found));
            }
        }
    }
    if level.failed_instances.is_empty() || !stops {
        let limit = policy
            .parallelism
            .filter(|n| *n > 0)
            .map_or(usize::MAX, |n| n as usize);
        for (member, child) in waiting
            .into_iter()
            .take(limit.saturating_sub(running.len()))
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
            "Level {} waits for {}. {look}",
            level.index,
            words::list(&running)
        ));
    }
}

/// Whether a member is where the operation would take it. So an operation that failed halfway can be repeated.
fn has_arrived(seen: &Observed, member: &str) -> bool {
    let instance = seen
        .instances
        .iter()
        .find(|instance| name(&instance.metadata) == member);
    instance.is_some_and(|instance| match seen.operation.spec.operation_type {
        OperationType::Failover => instance.state() == FsmState::Active,
        OperationType::Reprotect | OperationType::Undo => instance.state() == FsmState::Protected,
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
        skip_scale_down_source: scaling::skips_scale_down(parent),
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
    child.metadata.labels = super::rehearsal::drill_of(parent).map(super::rehearsal::labelled);
    child
}

/// Switches that were turned on since a member began. Those that a person has turned on for one member stay.
fn pass_on_switches(wanted: &DisasterOperationSpec, child: &DisasterOperation) -> Option<Action> {
    let has = json!(child.spec);
    let mut patch = json!(wanted);
    patch.as_object_mut()?.retain(|field, value| {
        (*value == true || value["confirmed"] == true) && has[field] != *value
    });
    (patch != json!({})).then(|| Action::PatchOperation(name(&child.metadata).into(), patch))
}
