//! FailoverRequests.
//!
//! | rule | what |
//! | --- | --- |
//! | FR-1 | `drainTimeoutSeconds` has a range |
//! | FR-2 | the group exists |
//! | FR-3 | the target is a cluster of the zone, and the group is not there already |
//! | FR-4 | the spec stays, but for `abort` |
//! | FR-5 | a second request for a group is accepted and waits for its turn |
//! | FR-6 | a recovery point exists on the target, where the group may be already, and the restore's annotations stay |
//! | FR-7 | the VMs of a failover are members of the group |
//!
//! A request comes in a disaster, so only what is surely wrong is refused. A zone that is not validated
//! does not count: its source may be what was lost. "There already" is said only of a group at rest there
//! that no failover moves: a request to the same target is how one that ended half way goes on, and one
//! that waits for its turn is judged when it has it. FR-1 and FR-4 are in the CRD too; API
//! servers before Kubernetes 1.25 do not know such rules. Deletion needs no
//! rule: the finalizer brings the failover to an end.

use farshore_common::{Seen, meta};
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, restore,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::{Asked, Change, Denial, Verdict, any_zone, beside, known, known_all, name, namespace};
use crate::failover::resolve_members;

/// What the answers depend on. Creation: zone and group; the failover and the requests where the group is
/// on the target, and the requests for `spec.vms`. The rest needs none.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The zone of the namespace.
    pub zone: Seen<ProtectionZone>,
    /// The group that the request names.
    pub group: Seen<ProtectionGroup>,
    /// ProtectionRequests of the namespace.
    pub requests: Seen<Vec<ProtectionRequest>>,
    /// Another FailoverRequest that may move the group now, as `group::hub::locked_by` finds it.
    pub failover: Seen<String>,
}

/// Answers.
pub fn judge(asked: &Asked<FailoverRequest>, facts: &Facts) -> Verdict {
    if let Change::Update { old, new } = &asked.change
        && let Err(denial) = point_kept(&old.metadata, &new.metadata)
    {
        return super::verdict(Err(denial), Vec::new());
    }
    if asked.passes() {
        return Verdict::default();
    }
    match &asked.change {
        Change::Create { new } => super::verdict(create(new, facts), creation_warnings(new, facts)),
        Change::Update { old, new } => super::verdict(update(old, new), abort_warnings(old, new)),
        Change::Delete { .. } => Verdict::default(),
    }
}

fn create(new: &FailoverRequest, facts: &Facts) -> Result<(), Denial> {
    let seconds = new.spec.drain_timeout_seconds;
    if seconds.is_some_and(|s| !(0..=3600).contains(&s)) {
        let message = "spec.drainTimeoutSeconds must be between 0 and 3600";
        return Err(Denial::invalid("spec.drainTimeoutSeconds", message));
    }
    let group = existing_group(
        &facts.group,
        &new.spec.protection_group_ref.name,
        namespace(&new.metadata),
    )?;
    let target = &new.spec.target_cluster;
    let zone = any_zone(&facts.zone, namespace(&new.metadata))?;
    super::in_zone("spec.targetCluster", target, zone)?;
    restore_options(new)?;
    if let Some(point) = new.point() {
        return existing_point(group, point, new.spec.point.as_deref(), Some(target));
    }
    if at_rest_on(target, group, facts)? {
        return Err(already_active(target, group));
    }
    are_members(new, group, facts)
}

/// FR-7.
fn are_members(
    new: &FailoverRequest,
    group: &ProtectionGroup,
    facts: &Facts,
) -> Result<(), Denial> {
    let Some(vms) = &new.spec.vms else {
        return Ok(());
    };
    let what = beside(&group.metadata, "ProtectionRequests");
    let (members, _) = resolve_members(group, known_all(&facts.requests, &what)?);
    let members = Vec::from_iter(members.iter().map(ProtectionRequest::vm));
    let Some(stranger) = vms.iter().find(|vm| !members.contains(vm)) else {
        return Ok(());
    };
    let (group, namespace) = (name(&group.metadata), namespace(&group.metadata));
    let message = format!("VM {stranger} is not a protected member of ProtectionGroup {group}");
    Err(Denial::invalid("spec.vms", message)
        .help(format!("Run: kubectl dr group show {group} -n {namespace}")))
}

fn annotation_field(key: &str) -> String {
    format!("metadata.annotations[{key}]")
}

/// FR-6.
pub(super) fn existing_point(
    group: &ProtectionGroup,
    point: &str,
    in_spec: Option<&str>,
    target: Option<&str>,
) -> Result<(), Denial> {
    let field = in_spec.map_or_else(|| annotation_field(restore::POINT), |_| "spec.point".into());
    let found = restore::find(group, point, target).map(drop);
    found.map_err(|problem| Denial::invalid(&field, problem.to_string()))
}

fn differs(field: &str, key: &str) -> Denial {
    let message = format!("{field} differs from the annotation {key}");
    Denial::invalid(field, message).help("Remove one of them.")
}

/// FR-6.
pub(super) fn one_point(in_spec: Option<&str>, metadata: &ObjectMeta) -> Result<(), Denial> {
    let both = in_spec.zip(meta::entry(&metadata.annotations, restore::POINT));
    if both.is_some_and(|(field, annotation)| field != annotation) {
        return Err(differs("spec.point", restore::POINT));
    }
    Ok(())
}

/// FR-6.
pub(super) fn point_kept(old: &ObjectMeta, new: &ObjectMeta) -> Result<(), Denial> {
    for key in [
        restore::POINT,
        restore::RESTORE_VMS,
        restore::SKIP_UNDO_POINT,
    ] {
        if meta::entry(&old.annotations, key) != meta::entry(&new.annotations, key) {
            let field = annotation_field(key);
            return Err(Denial::invalid(&field, format!("{field} is immutable"))
                .help("Create a new request."));
        }
    }
    Ok(())
}

/// FR-6. Without a point, the request would fail the damaged data over.
fn restore_options(new: &FailoverRequest) -> Result<(), Denial> {
    for key in [restore::RESTORE_VMS, restore::SKIP_UNDO_POINT] {
        let fault = match meta::entry(&new.metadata.annotations, key) {
            Some(_) if new.point().is_none() => Some(format!(
                "the annotation {key} needs the annotation {}",
                restore::POINT
            )),
            Some(_) if key == restore::RESTORE_VMS => new.restored_vms().err(),
            None | Some("true" | "false") => None,
            Some(_) => Some(format!("the annotation {key} must be true or false")),
        };
        if let Some(message) = fault {
            return Err(Denial::invalid(&annotation_field(key), message));
        }
    }
    let spec = &new.spec;
    one_point(spec.point.as_deref(), &new.metadata)?;
    if new.point().is_none() && spec.skip_undo_point == Some(true) {
        return Err(Denial::invalid(
            "spec.point",
            "spec.skipUndoPoint needs spec.point",
        ));
    }
    if new.point().is_none() && spec.fail_back == Some(true) {
        return Err(Denial::invalid(
            "spec.point",
            "spec.failBack needs spec.point",
        ));
    }
    if spec.vms.is_some() && spec.vms != new.restored_vms().ok() {
        return Err(differs("spec.vms", restore::RESTORE_VMS));
    }
    let skips = meta::entry(&new.metadata.annotations, restore::SKIP_UNDO_POINT);
    if skips.is_some_and(|text| (text == "true") != new.skips_undo_point()) {
        return Err(differs("spec.skipUndoPoint", restore::SKIP_UNDO_POINT));
    }
    Ok(())
}

/// FR-2.
pub(super) fn existing_group<'a>(
    group: &'a Seen<ProtectionGroup>,
    named: &str,
    namespace: &str,
) -> Result<&'a ProtectionGroup, Denial> {
    known(group, &format!("ProtectionGroup {named}"))?.ok_or_else(|| {
        let message = format!("ProtectionGroup {named} not found in namespace {namespace}");
        Denial::invalid("spec.protectionGroupRef.name", message).help(format!(
            "Name an existing group. Run: kubectl -n {namespace} get protectiongroups"
        ))
    })
}

/// FR-3.
pub(super) fn already_active(target: &str, group: &ProtectionGroup) -> Denial {
    let message = format!(
        "spec.targetCluster \"{target}\" is already the active cluster of ProtectionGroup {}",
        name(&group.metadata)
    );
    Denial::invalid("spec.targetCluster", message)
}

/// Whether the group is where the request wants it and nothing is left to do there.
fn at_rest_on(target: &str, group: &ProtectionGroup, facts: &Facts) -> Result<bool, Denial> {
    let Some(status) = &group.status else {
        return Ok(false);
    };
    if status.active_cluster.as_deref() != Some(target) || !facts.failover.is_absent() {
        return Ok(false);
    }
    let what = beside(&group.metadata, "ProtectionRequests");
    let (members, missing) = resolve_members(group, known_all(&facts.requests, &what)?);
    let there = |r: &ProtectionRequest| r.spec.source_cluster == target;
    let promoted = |r: &ProtectionRequest| {
        let phase = r.status.as_ref().and_then(|s| s.phase);
        phase == Some(ProtectionPhase::Protected)
    };
    let settled = match (group.spec.desired_state, status.current_state) {
        (DesiredState::Running, Some(CurrentState::Running)) => true,
        // A group that is stopped shows nothing: its disks may not have changed sides yet.
        (DesiredState::Stopped, Some(CurrentState::Stopped)) => members.iter().all(promoted),
        _ => false,
    };
    Ok(settled && missing.is_empty() && !members.is_empty() && members.iter().all(there))
}

fn creation_warnings(new: &FailoverRequest, facts: &Facts) -> Vec<String> {
    let mut warnings = Vec::new();
    if new.spec.drain_timeout_seconds.is_some() {
        // This text is part of the API.
        warnings.push("spec.drainTimeoutSeconds has no effect".into());
    }
    if let Seen::Present(failover) = &facts.failover {
        warnings.push(format!(
            "FailoverRequest {failover} holds the lock of ProtectionGroup {}: this request waits for its turn",
            new.spec.protection_group_ref.name
        ));
    }
    warnings
}

/// FR-4.
fn update(old: &FailoverRequest, new: &FailoverRequest) -> Result<(), Denial> {
    let mut kept = new.spec.clone();
    kept.abort = old.spec.abort;
    if kept != old.spec {
        let message = "FailoverRequest spec is immutable";
        return Err(Denial::invalid("spec", message)
            .help("Create a new FailoverRequest. To stop this one, set spec.abort to true."));
    }
    if old.spec.abort && !new.spec.abort {
        let message = "spec.abort cannot be taken back";
        return Err(Denial::invalid("spec.abort", message));
    }
    Ok(())
}

fn abort_warnings(old: &FailoverRequest, new: &FailoverRequest) -> Vec<String> {
    let state = new.status.as_ref().and_then(|s| s.state);
    // While the target is promoted, the roles may still go back: the failover says whether they do.
    let late = state.is_some_and(|s| {
        s != FailoverState::PromotingTarget && s.is_past_flip() || s.is_terminal(new.spec.queue)
    });
    if new.spec.abort && !old.spec.abort && late && new.point().is_none() {
        let state = state.map_or("", |s| s.as_str());
        return vec![format!(
            "spec.abort is ignored: the failover is already in state {state}"
        )];
    }
    Vec::new()
}
